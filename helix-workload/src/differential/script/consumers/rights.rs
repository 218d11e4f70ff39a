//! Requests of clients that lack a single right. A client with all rights prepares each scene and looks at the
//! result.

use std::net::IpAddr;

use kafka_protocol::messages::{ApiKey, ListGroupsRequest};

use super::super::super::case::{Case, call};
use super::super::api::{Api, api};
use super::super::common::{Timestamps, create_topic, in_scene, then};
use super::super::denials::{
    ALL, ALTER_CONFIGS, CLUSTER, Clients, DELETE, DESCRIBE, DESCRIBE_CONFIGS, GROUP, GUARDED, READ, TOPIC,
};
use super::heartbeats::{PATTERNS_FROM, subscribing};
use super::member::{Group, LEAVES, describe_request};
use super::{configs, inspection, offsets};

const GUARDED_TOPIC: &str = "guarded-consumed";

pub(in super::super) const CLIENTS: Clients = Clients {
    network: 2,
    lacks: &[
        ("Read on the group", &[(GROUP, READ)]),
        ("Describe on the group", &[(GROUP, DESCRIBE)]),
        ("Delete on the group", &[(GROUP, DELETE)]),
        ("DescribeConfigs on the group", &[(GROUP, DESCRIBE_CONFIGS)]),
        ("AlterConfigs on the group", &[(GROUP, ALTER_CONFIGS)]),
        ("Read on the topic", &[(TOPIC, READ)]),
        ("Describe on the topic", &[(TOPIC, DESCRIBE)]),
        // These show which error comes first, and what a right on the cluster replaces.
        ("rights on group and topic", &[(GROUP, ALL), (TOPIC, ALL)]),
        ("rights on group and cluster", &[(GROUP, ALL), (CLUSTER, ALL)]),
    ],
};

/// The APIs whose rights are tested one by one.
pub(in super::super::super) const APIS: &[Api] = &[
    // This comes first, while no session can have timed out.
    Api { key: ApiKey::ListGroups, first: 5, cases: list_groups },
    api(ApiKey::ConsumerGroupHeartbeat, consumer_group_heartbeat),
    api(ApiKey::ConsumerGroupDescribe, consumer_group_describe),
    // Members of the consumer protocol send no earlier versions.
    Api { key: ApiKey::OffsetCommit, first: 9, cases: offset_commit },
    Api { key: ApiKey::OffsetFetch, first: 9, cases: offset_fetch },
    api(ApiKey::OffsetDelete, offset_delete),
    api(ApiKey::DeleteGroups, delete_groups),
    api(ApiKey::DescribeConfigs, describe_configs),
    api(ApiKey::AlterConfigs, alter_configs),
    api(ApiKey::IncrementalAlterConfigs, incremental_alter_configs),
];

/// Gives the clients their rights, and creates the topic.
pub(in super::super) fn grant() -> Vec<Case> {
    then(CLIENTS.grant(), create_topic(GUARDED_TOPIC, 3, &[]))
}

/// A scene for each client, whose steps get the client's address.
fn for_each_client(key: ApiKey, version: i16, steps: impl Fn(&Group, IpAddr) -> Vec<Case>) -> Vec<Case> {
    let cases = CLIENTS.each().enumerate().flat_map(|(number, (lack, address))| {
        let id = format!("{GUARDED}-consumers-{key:?}-{version}-{number}");
        in_scene(&format!("without {lack}"), steps(&Group::new(&id, GUARDED_TOPIC, (key, version)), address))
    });
    cases.collect()
}

fn list_groups(version: i16, _: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::ListGroups, version, |of, client| {
        then(of.stable(), [call("all", version, ListGroupsRequest::default()).sent_from(client)])
    })
}

fn consumer_group_heartbeat(version: i16, _: &Timestamps) -> Vec<Case> {
    let key = ApiKey::ConsumerGroupHeartbeat;
    let mut cases = for_each_client(key, version, |of, client| {
        let (first, second) = (of.member("first"), of.member("second"));
        let steps = [
            first.attempt("beats", |request| request),
            first.attempt("repeats its subscription", subscribing(&[GUARDED_TOPIC])),
            second.join_with("joins for an unknown topic", subscribing(&["guarded-nowhere", "nowhere"])),
            second.join_with("joins without a timeout", |request| request.with_rebalance_timeout_ms(-1)),
            first.leave(LEAVES),
        ];
        then(then(of.stable(), steps.map(|case| case.sent_from(client))), [of.describe()])
    });
    // Only these clients get partitions to wait for.
    let clients = CLIENTS.each().filter(|(lack, _)| version >= PATTERNS_FROM && lack.ends_with("the topic"));
    for (number, (lack, client)) in clients.enumerate() {
        let of = Group::new(&format!("{GUARDED}-pattern-{version}-{number}"), GUARDED_TOPIC, (key, version));
        let steps = of.member("first").join_by_pattern("guarded-consumed|orders");
        let steps = steps.into_iter().map(|case| case.sent_from(client)).chain([of.describe()]);
        cases.extend(in_scene(&format!("pattern without {lack}"), steps.collect()));
    }
    cases
}

fn consumer_group_describe(version: i16, _: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::ConsumerGroupDescribe, version, |of, client| {
        let request = describe_request(&[&of.id, "guarded-unknown", "unknown-group"]);
        let describe = || {
            of.describe_with("describe", request.clone().with_include_authorized_operations(true))
                .sent_from(client)
        };
        let idle = of.member("second").join_with("joins", subscribing(&["guarded-nowhere"]));
        then(of.stable(), [describe(), of.member("first").leave(LEAVES), idle, describe()])
    })
}

fn offset_commit(version: i16, _: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::OffsetCommit, version, |of, client| {
        let commit = offsets::commit_as(&of.member("first"), "commit", 0, &[0]);
        then(of.stable(), [commit.sent_from(client), offsets::all(of)])
    })
}

/// A member has committed an offset.
fn committed(of: &Group) -> Vec<Case> {
    then(of.stable(), [offsets::commit_as(&of.member("first"), "commit", 0, &[0])])
}

fn offset_fetch(version: i16, _: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::OffsetFetch, version, |of, client| {
        let steps = [offsets::fetch_as(of, "by a member", Some("first"), |epoch| epoch), offsets::all(of)];
        then(committed(of), steps.map(|case| case.sent_from(client)))
    })
}

fn offset_delete(version: i16, _: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::OffsetDelete, version, |of, client| {
        let delete = offsets::delete(of).sent_from(client);
        then(committed(of), [of.member("first").leave(LEAVES), delete, offsets::all(of)])
    })
}

fn delete_groups(version: i16, _: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::DeleteGroups, version, |of, client| {
        then(of.abandoned(), [inspection::delete(of).sent_from(client), of.describe()])
    })
}

fn describe_configs(version: i16, _: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::DescribeConfigs, version, |of, client| {
        vec![configs::describe(of).sent_from(client)]
    })
}

fn alter_configs(version: i16, _: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::AlterConfigs, version, |of, client| {
        vec![configs::replace_one(of).sent_from(client)]
    })
}

fn incremental_alter_configs(version: i16, _: &Timestamps) -> Vec<Case> {
    for_each_client(ApiKey::IncrementalAlterConfigs, version, |of, client| {
        vec![configs::set(of).sent_from(client)]
    })
}
