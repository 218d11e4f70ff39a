//! The members and offsets of share groups, and group ids of another type.

use kafka_protocol::messages::{ApiKey, DescribeGroupsRequest, ListGroupsRequest};

use super::super::super::case::{Case, call};
use super::super::common::{group, text, then};
use super::super::consumers::member::{Group, LEAVES};
use super::super::membership::{heartbeat_request, join, join_and_sync, leave_request, sync};
use super::super::offsets::{commit_offset, offset_delete_of, offset_fetch_of};
use super::steps::{ACCEPT, JOBS, Member, Scene, describe_groups};

pub(super) const HEARTBEATS: &[Scene] = &[
    ("new group", |me| {
        let assigned = me.join().until("assignment.topic_partitions[0].partitions[0]", "0");
        vec![assigned, me.fetch("opens at the end", 0, &[])]
    }),
    ("two members", |me| {
        let (other, beat) = (me.named("second"), || me.beat("beats", None, None));
        then(me.joined(), [beat(), other.join(), beat(), me.describe(), other.leave(), beat(), me.leave()])
    }),
    ("subscriptions", |me| {
        let lists: [&[&str]; 5] = [&[JOBS], &[JOBS, "empty"], &["empty"], &["nowhere"], &[]];
        let cases = vec![me.alter("start at 0", &[(JOBS, 0, 0), ("empty", 0, 0)]), me.join()];
        then(cases, lists.map(|names| me.beat(&format!("subscribes to {names:?}"), None, Some(names))))
    }),
    ("epochs", |me| {
        let claims =
            [99, -2, -1, -1, 1].map(|epoch| me.beat(&format!("sends epoch {epoch}"), Some(epoch), None));
        then(then(me.joined(), [me.join()]), claims)
    }),
    ("no group", |me| {
        vec![
            me.beat("beats", Some(1), None),
            me.leave(),
            me.beat("joins without a subscription", Some(0), None),
            me.beat("joins without topics", Some(0), Some(&[])),
            me.named("").beat("has no member id", Some(0), Some(&[JOBS])),
            me.with(|it| it.group.clear()).beat("has no group id", Some(0), Some(&[JOBS])),
            me.describe(),
        ]
    }),
];

pub(super) const DESCRIPTIONS: &[Scene] = &[
    ("stable", |me| {
        let steps = [
            describe_groups("operations", &[&me.group, "unknown-group"], true),
            describe_groups("the same twice", &[&me.group, &me.group], false),
            describe_groups("empty group id", &[""], false),
            describe_groups("none", &[], false),
        ];
        then(me.joined(), steps)
    }),
    ("empty", |me| then(me.joined(), [me.leave(), me.describe(), list(&[]), list(&["Empty"])])),
    ("other APIs", |me| then(me.joined(), as_other_type(me))),
    ("other APIs when empty", |me| then(then(me.joined(), [me.leave()]), as_other_type(me))),
    ("id of a classic group", |me| then(join_and_sync(&me.group, "classic member"), as_share_group(me))),
    ("id with offsets", |me| then(vec![commit_offset(&me.group, JOBS, 0, 1)], as_share_group(me))),
    ("id of a consumer group", |me| then(vec![consumers(me).member("consumer").join()], as_share_group(me))),
    ("id of an empty consumer group", |me| {
        let consumer = consumers(me).member("consumer");
        then(vec![consumer.join(), consumer.leave(LEAVES)], as_share_group(me))
    }),
];

fn list(states: &[&str]) -> Case {
    let request = ListGroupsRequest::default().with_states_filter(states.iter().map(|it| text(it)).collect());
    call(&format!("list {states:?}"), 5, request.with_types_filter(vec![text("share")]))
}

fn consumers(me: &Member) -> Group {
    Group::new(&me.group, JOBS, me.tested)
}

fn as_other_type(me: &Member) -> Vec<Case> {
    let id = &me.group;
    let describe = || DescribeGroupsRequest::default().with_groups(vec![group(id)]);
    vec![
        call("describe as classic", 5, describe()),
        call("describe as classic", 6, describe()),
        consumers(me).describe(),
        call("sync", 5, sync(5, id, 1, text(me.id))),
        call("beat", 4, heartbeat_request(id, 1, text(me.id))),
        call("leave", 5, leave_request(5, id, &[text(me.id)])),
        commit_offset(id, JOBS, 0, 1),
        call("fetch offsets", 9, offset_fetch_of(9, &[(id, Some(&[(JOBS, &[0])]))])),
        call("delete offsets", 0, offset_delete_of(id, &[(JOBS, &[0])])),
        call("join", 9, join(9, id, text(""))),
        consumers(me).member("consumer").join(),
        me.delete_group(),
        me.describe(),
        me.offsets(),
    ]
}

fn as_share_group(me: &Member) -> Vec<Case> {
    let named = me.offsets_of("one offset", Some(&[(JOBS, 0)]));
    then(vec![me.describe(), me.offsets(), named, me.delete("delete offsets", &[JOBS])], me.holding())
}

pub(super) const OFFSETS: &[Scene] = &[
    ("progress", |me| {
        let cases = then(me.joined(), [me.offsets(), me.open(), me.offsets()]);
        let cases = then(cases, [me.send("accepts the middle", 1, &[(5, 6, &[ACCEPT])]), me.offsets()]);
        then(cases, [me.send("accepts the start", 2, &[(0, 2, &[ACCEPT])]), me.offsets()])
    }),
    ("named partitions", |me| {
        // Kafka does not respond in time for a partition that the topic lacks.
        let lists: [&[_]; 4] = [&[(JOBS, 0)], &[("empty", 0)], &[("nowhere", 0)], &[]];
        then(me.joined(), lists.map(|list| me.offsets_of(&format!("{list:?}"), Some(list))))
    }),
    ("no group", |me| {
        let nameless = me.with(|it| it.group.clear()).offsets_of("empty group id", None);
        vec![me.offsets(), me.offsets_of("one offset", Some(&[(JOBS, 0)])), nameless]
    }),
];

pub(super) const ALTERATIONS: &[Scene] = &[
    ("reset", |me| {
        let reset = || me.alter("start at 3", &[(JOBS, 0, 3)]);
        // After an earlier session, Kafka may not deliver from the new start.
        then(me.joined(), [reset(), me.leave(), reset(), me.offsets(), me.join(), me.open()])
    }),
    ("odd starts", |me| {
        let lists: [&[_]; 5] =
            [&[], &[(JOBS, 0, 99)], &[(JOBS, 0, -1)], &[(JOBS, 9, 0)], &[("nowhere", 0, 0), (JOBS, 0, 1)]];
        let cases = lists.iter().flat_map(|list| [me.alter(&format!("{list:?}"), list), me.offsets()]);
        let nameless = me.with(|it| it.group.clear()).alter("empty group id", &[(JOBS, 0, 0)]);
        cases.chain([me.describe(), nameless]).collect()
    }),
];

pub(super) const DELETIONS: &[Scene] = &[
    ("deletion", |me| {
        let lists: [&[&str]; 5] = [&[], &["empty"], &["nowhere"], &[JOBS, "nowhere"], &[JOBS]];
        let cases = then(me.joined(), [me.delete("with a member", &[JOBS]), me.leave()]);
        then(
            then(cases, lists.map(|list| me.delete(&format!("{list:?}"), list))),
            [me.offsets(), me.describe()],
        )
    }),
    ("no group", |me| {
        vec![me.delete("delete", &[JOBS]), me.with(|it| it.group.clear()).delete("empty group id", &[JOBS])]
    }),
];

/// What a client with all rights prepares, and what a client that lacks one then sends.
pub(super) fn guarded_steps(me: &Member) -> (Vec<Case>, Vec<Case>) {
    let start = || vec![me.alter("start at 1", &[(JOBS, 0, 1), ("empty", 0, 0)])];
    match me.tested.0 {
        ApiKey::ShareGroupHeartbeat => {
            (me.joined(), vec![me.beat("beats", None, None), me.join(), me.leave()])
        }
        ApiKey::ShareGroupDescribe => {
            (me.joined(), vec![describe_groups("describe", &[&me.group, "guarded-unknown"], true)])
        }
        ApiKey::ShareFetch => {
            let fetch = me.waiting().fetch("accepts and fetches", 1, &[(0, 4, &[ACCEPT])]);
            (me.with(|it| it.max_records = 5).holding(), vec![fetch])
        }
        ApiKey::ShareAcknowledge => (me.holding(), vec![me.send("accepts", 1, &[(0, 4, &[ACCEPT])])]),
        ApiKey::DescribeShareGroupOffsets => {
            (start(), vec![me.offsets(), me.offsets_of("named", Some(&[(JOBS, 0), ("guarded-nowhere", 0)]))])
        }
        ApiKey::AlterShareGroupOffsets => (Vec::new(), start()),
        _ => (start(), vec![me.delete("delete", &[JOBS, "empty"]), me.delete_group()]),
    }
}
