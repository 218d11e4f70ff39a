//! ConsumerGroupDescribe, and DescribeGroups, ListGroups and DeleteGroups for groups of the consumer protocol.

use kafka_protocol::messages::{ApiKey, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest};

use super::super::super::case::{Case, call};
use super::super::common::{Timestamps, group, text, then};
use super::super::groups::{STATES_FROM, TYPES_FROM};
use super::classic::Classic;
use super::member::{Group, LEAVES, describe_request};
use super::offsets::{self, with_offsets};
use super::scenes::{Scene, play};

pub(super) fn consumer_group_describe(version: i16, _: &Timestamps) -> Vec<Case> {
    let scenes: [Scene; 7] = [
        ("stable", |of| then(of.shared(), odd_descriptions(of))),
        ("reconciling", |of| then(of.revoking(), [of.describe()])),
        ("assigning", |of| then(assigning(of), [of.describe()])),
        ("empty", |of| then(of.abandoned(), [of.describe()])),
        ("offsets only", |of| then(with_offsets(of), [of.describe()])),
        ("classic group", |of| then(Classic(of.clone()).found(None), [of.describe()])),
        ("mixed group", |of| then(Classic(of.clone()).mixed(), [of.describe()])),
    ];
    play(ApiKey::ConsumerGroupDescribe, version, &scenes)
}

/// A member has left, and no heartbeat has come since.
fn assigning(of: &Group) -> Vec<Case> {
    then(of.shared(), [of.member("second").leave(LEAVES)])
}

fn odd_descriptions(of: &Group) -> Vec<Case> {
    let several = || describe_request(&[&of.id, "unknown-group"]);
    vec![
        of.describe(),
        of.describe_with("unknown", describe_request(&["unknown-group"])),
        of.describe_with("empty group id", describe_request(&[""])),
        of.describe_with("several", several()),
        of.describe_with("the same twice", describe_request(&[&of.id, &of.id])),
        of.describe_with("none", describe_request(&[])),
        of.describe_with("operations", several().with_include_authorized_operations(true)),
    ]
}

pub(super) fn describe_as_classic(of: &Group) -> Case {
    let request = DescribeGroupsRequest::default().with_groups(vec![group(&of.id)]);
    call("describe as classic", of.version(ApiKey::DescribeGroups), request)
}

pub(super) fn describe_groups(version: i16, _: &Timestamps) -> Vec<Case> {
    let scenes: [Scene; 3] = [
        ("consumer group", |of| then(of.stable(), [describe_as_classic(of)])),
        ("empty consumer group", |of| then(of.abandoned(), [describe_as_classic(of)])),
        ("mixed group", |of| then(Classic(of.clone()).mixed(), [describe_as_classic(of)])),
    ];
    play(ApiKey::DescribeGroups, version, &scenes)
}

pub(super) fn list_groups(version: i16, _: &Timestamps) -> Vec<Case> {
    let scenes: [Scene; 6] = [
        ("stable", Group::stable),
        ("reconciling", Group::revoking),
        ("assigning", assigning),
        ("empty", Group::abandoned),
        ("mixed group", |of| Classic(of.clone()).mixed()),
        ("consumer groups", |of| lists(of.version(ApiKey::ListGroups))),
    ];
    play(ApiKey::ListGroups, version, &scenes)
}

fn lists(version: i16) -> Vec<Case> {
    let list = |states: &[&str], types: &[&str]| {
        let texts = |words: &[&str]| words.iter().map(|word| text(word)).collect();
        let request = ListGroupsRequest::default().with_states_filter(texts(states));
        call(&format!("states {states:?}, types {types:?}"), version, request.with_types_filter(texts(types)))
    };
    let mut cases = vec![list(&[], &[])];
    if version >= STATES_FROM {
        cases.extend(["Stable", "Reconciling", "assigning", "Empty"].map(|state| list(&[state], &[])));
    }
    if version >= TYPES_FROM {
        cases.extend(["consumer", "CONSUMER", "classic", "share"].map(|kind| list(&[], &[kind])));
        cases.extend([list(&[], &["classic", "consumer"]), list(&["Empty"], &["consumer"])]);
    }
    cases
}

pub(super) fn delete(of: &Group) -> Case {
    let request = DeleteGroupsRequest::default().with_groups_names(vec![group(&of.id)]);
    call("delete", of.version(ApiKey::DeleteGroups), request)
}

pub(super) fn delete_groups(version: i16, _: &Timestamps) -> Vec<Case> {
    let scenes: [Scene; 3] = [
        ("consumer group", |of| then(of.stable(), [delete(of), of.describe()])),
        ("mixed group", |of| then(Classic(of.clone()).converted(), [delete(of)])),
        ("empty consumer group", |of| {
            let steps = [delete(of), delete(of), of.describe(), offsets::all(of), of.member("first").join()];
            then(then(with_offsets(of), of.abandoned()), steps)
        }),
    ];
    play(ApiKey::DeleteGroups, version, &scenes)
}
