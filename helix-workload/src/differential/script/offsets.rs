//! OffsetCommit, OffsetFetch, OffsetDelete.

use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest};
use kafka_protocol::protocol::StrBytes;

use super::super::case::{Case, call, call_with};
use super::common::{Timestamps, group, text, topic};
use super::membership::{join_alone, join_and_sync};

/// The version of OffsetCommit that cases of other APIs use.
const COMMIT: i16 = 9;
/// One byte more than the metadata of an offset may have.
pub(super) const TOO_MUCH_METADATA: usize = 4_097;

pub(super) fn commit(of: &str, topics: Vec<OffsetCommitRequestTopic>) -> OffsetCommitRequest {
    OffsetCommitRequest::default()
        .with_group_id(group(of))
        .with_generation_id_or_member_epoch(-1)
        .with_topics(topics)
}

pub(super) fn offsets(name: &str, partitions: Vec<OffsetCommitRequestPartition>) -> OffsetCommitRequestTopic {
    OffsetCommitRequestTopic::default().with_name(topic(name)).with_partitions(partitions)
}

pub(super) fn offset(partition: i32, offset: i64) -> OffsetCommitRequestPartition {
    OffsetCommitRequestPartition::default()
        .with_partition_index(partition)
        .with_committed_offset(offset)
        .with_committed_metadata(Some(text("metadata")))
}

/// A case in which a group without members commits offsets.
pub(super) fn commit_offsets(of: &str, at: i64) -> Case {
    let topics =
        vec![offsets("orders", vec![offset(0, at), offset(1, at + 1)]), offsets("empty", vec![offset(0, 0)])];
    call(&format!("{of} commits"), COMMIT, commit(of, topics))
}

/// The same for one partition.
pub(super) fn commit_offset(of: &str, name: &str, partition: i32, at: i64) -> Case {
    call(&format!("commit offset {at}"), COMMIT, commit(of, vec![offsets(name, vec![offset(partition, at)])]))
}

/// The first version of OffsetCommit with the leader's epoch.
const EPOCH_FROM: i16 = 6;
/// The first version of OffsetCommit with static members.
pub(super) const INSTANCE_FROM: i16 = 7;
/// The last version of OffsetCommit with a retention time.
const RETENTION_UNTIL: i16 = 4;

pub(super) fn offset_commit(version: i16, _: &Timestamps) -> Vec<Case> {
    let of = format!("committed-{version}");
    let one = |what: &str, name: &str, partitions: Vec<OffsetCommitRequestPartition>| {
        call(what, version, commit(&of, vec![offsets(name, partitions)]))
    };
    let good = || vec![offsets("orders", vec![offset(0, 3)])];
    let mut cases = vec![
        one("without members", "orders", vec![offset(0, 3), offset(1, 4)]),
        one("unknown topic", "nowhere", vec![offset(0, 3)]),
        one("illegal topic", "a b", vec![offset(0, 3)]),
        one("empty topic", "", vec![offset(0, 3)]),
        one("unknown partition", "orders", vec![offset(99, 3)]),
        one("negative partition", "orders", vec![offset(-1, 3)]),
        one("beyond the end", "orders", vec![offset(2, 1_000_000)]),
        one("negative offset", "orders", vec![offset(2, -1)]),
        one("very negative offset", "orders", vec![offset(2, -5)]),
        one("null metadata", "orders", vec![offset(0, 3).with_committed_metadata(None)]),
        one(
            "too much metadata",
            "orders",
            vec![
                offset(0, 3).with_committed_metadata(Some(text(&"m".repeat(TOO_MUCH_METADATA)))),
                offset(1, 4),
            ],
        ),
        one(
            "as much metadata as allowed",
            "orders",
            vec![offset(0, 3).with_committed_metadata(Some(text(&"m".repeat(TOO_MUCH_METADATA - 1))))],
        ),
        one("the same partition twice", "orders", vec![offset(0, 3), offset(0, 4)]),
        one("no partitions", "orders", Vec::new()),
        call("no topics", version, commit(&of, Vec::new())),
        call(
            "known and unknown topic",
            version,
            commit(&of, vec![offsets("orders", vec![offset(0, 3)]), offsets("nowhere", vec![offset(0, 3)])]),
        ),
        call(
            "the same topic twice",
            version,
            commit(&of, vec![offsets("orders", vec![offset(0, 3)]), offsets("orders", vec![offset(1, 3)])]),
        ),
        call("empty group id", version, commit("", good())),
        call(
            "a generation of an unknown group",
            version,
            commit("unknown-group", good())
                .with_generation_id_or_member_epoch(3)
                .with_member_id(text("unknown")),
        ),
        call(
            "a member of a group without members",
            version,
            commit(&of, good()).with_generation_id_or_member_epoch(3).with_member_id(text("unknown")),
        ),
        call("a member without a generation", version, commit(&of, good()).with_member_id(text("unknown"))),
        call("very negative generation", version, commit(&of, good()).with_generation_id_or_member_epoch(-5)),
    ];
    if version <= RETENTION_UNTIL {
        for (what, ms) in [("a retention", 60_000), ("no retention", 0), ("negative retention", -5)] {
            cases.push(call(what, version, commit(&of, good()).with_retention_time_ms(ms)));
        }
    }
    if version >= EPOCH_FROM {
        for (what, epoch) in [("an epoch", 3), ("very negative epoch", -5)] {
            let partition = offset(0, 3).with_committed_leader_epoch(epoch);
            cases.push(one(what, "orders", vec![partition]));
        }
    }
    cases.extend(commit_as_member(version));
    cases
}

fn commit_as_member(version: i16) -> Vec<Case> {
    let of = format!("committed-by-member-{version}");
    let member = format!("member of {of}");
    let good = || vec![offsets("orders", vec![offset(0, 3)])];
    let by = |what: &str, change: fn(OffsetCommitRequest) -> OffsetCommitRequest| {
        let (of, member) = (of.clone(), member.clone());
        call_with(what, version, move |vars| {
            let request = commit(&of, vec![offsets("orders", vec![offset(0, 3)])])
                .with_generation_id_or_member_epoch(vars.number(&format!("generation of {of}"))?)
                .with_member_id(vars.text(&member)?);
            Ok(change(request))
        })
    };
    let mut cases = join_alone(&of, &member);
    cases.push(by("before the assignment", |request| request));
    cases.extend(join_and_sync(&of, &member).pop());
    cases.extend([
        by("by a member", |request| request),
        by("wrong generation", |request| request.with_generation_id_or_member_epoch(9)),
        by("negative generation", |request| request.with_generation_id_or_member_epoch(-1)),
        by("no member", |request| request.with_member_id(StrBytes::default())),
        call("without a member id while the group has members", version, commit(&of, good())),
        call(
            "unknown member",
            version,
            commit(&of, good()).with_generation_id_or_member_epoch(1).with_member_id(text("unknown")),
        ),
    ]);
    if version >= INSTANCE_FROM {
        cases.push(by("unknown instance", |request| request.with_group_instance_id(Some(text("two")))));
        cases.push(call(
            "an instance while the group has members",
            version,
            commit(&of, good()).with_group_instance_id(Some(text("two"))),
        ));
    }
    cases
}

/// The first version of OffsetFetch with several groups.
const FETCH_BATCHED_FROM: i16 = 8;
/// The first version of OffsetFetch that can request all topics.
pub(super) const ALL_FROM: i16 = 2;
/// The first version of OffsetFetch that can refuse offsets while a transaction has newer ones.
pub(super) const STABLE_FROM: i16 = 7;
/// The first version of OffsetFetch that names the member.
pub(super) const MEMBER_FROM: i16 = 9;

type RequestedTopics<'a> = Option<&'a [(&'a str, &'a [i32])]>;

pub(super) fn offset_fetch(version: i16, _: &Timestamps) -> Vec<Case> {
    let of = format!("fetched-{version}");
    let mut cases = vec![commit_offsets(&of, 7)];
    let requests: [(&str, &str, RequestedTopics<'_>); 11] = [
        ("known", &of, Some(&[("orders", &[0, 1])])),
        ("nothing committed", &of, Some(&[("orders", &[2])])),
        ("unknown partition", &of, Some(&[("orders", &[99, 0])])),
        ("negative partition", &of, Some(&[("orders", &[-1])])),
        ("unknown topic", &of, Some(&[("nowhere", &[0])])),
        ("empty topic", &of, Some(&[("", &[0])])),
        ("the same partition twice", &of, Some(&[("orders", &[0, 0])])),
        ("no partitions", &of, Some(&[("orders", &[])])),
        ("no topics", &of, Some(&[])),
        ("unknown group", "unknown-group", Some(&[("orders", &[0])])),
        ("empty group id", "", Some(&[("orders", &[0])])),
    ];
    for (what, of, topics) in requests {
        cases.push(call(what, version, offset_fetch_of(version, &[(of, topics)])));
    }
    if version >= ALL_FROM {
        cases.push(call("all topics", version, offset_fetch_of(version, &[(&of, None)])));
        cases.push(call(
            "all topics of an unknown group",
            version,
            offset_fetch_of(version, &[("unknown-group", None)]),
        ));
        cases.push(call("all topics of an empty group id", version, offset_fetch_of(version, &[("", None)])));
    }
    if version >= STABLE_FROM {
        let request = offset_fetch_of(version, &[(&of, None)]).with_require_stable(true);
        cases.push(call("stable offsets", version, request));
    }
    if version >= FETCH_BATCHED_FROM {
        let vars: RequestedTopics<'_> = Some(&[("orders", &[0])]);
        cases.extend([
            call(
                "several groups",
                version,
                offset_fetch_of(version, &[(&of, vars), ("unknown-group", vars)]),
            ),
            call("the same group twice", version, offset_fetch_of(version, &[(&of, vars), (&of, None)])),
            call("no groups", version, offset_fetch_of(version, &[])),
        ]);
    }
    if version >= MEMBER_FROM {
        cases.extend(offset_fetch_by_member(version, &of));
    }
    cases
}

pub(super) fn offset_fetch_of(version: i16, groups: &[(&str, RequestedTopics<'_>)]) -> OffsetFetchRequest {
    if version < FETCH_BATCHED_FROM {
        let Some((of, topics)) = groups.first() else { return OffsetFetchRequest::default() };
        let one = |(name, partitions): &(&str, &[i32])| {
            OffsetFetchRequestTopic::default()
                .with_name(topic(name))
                .with_partition_indexes(partitions.to_vec())
        };
        return OffsetFetchRequest::default()
            .with_group_id(group(of))
            .with_topics(topics.map(|topics| topics.iter().map(one).collect()));
    }
    let one = |(name, partitions): &(&str, &[i32])| {
        OffsetFetchRequestTopics::default().with_name(topic(name)).with_partition_indexes(partitions.to_vec())
    };
    let of_group = |(of, topics): &(&str, RequestedTopics<'_>)| {
        OffsetFetchRequestGroup::default()
            .with_group_id(group(of))
            .with_topics(topics.map(|topics| topics.iter().map(one).collect()))
    };
    OffsetFetchRequest::default().with_groups(groups.iter().map(of_group).collect())
}

fn offset_fetch_by_member(version: i16, of: &str) -> Vec<Case> {
    let request = |of: &str, member: Option<&str>, epoch: i32| {
        let mut request = offset_fetch_of(version, &[(of, Some(&[("orders", &[0])]))]);
        for group in &mut request.groups {
            group.member_id = member.map(text);
            group.member_epoch = epoch;
        }
        request
    };
    vec![
        call("by an unknown member", version, request(of, Some("unknown"), 3)),
        call("by a member of an unknown group", version, request("unknown-group", Some("unknown"), 3)),
        call("by an epoch only", version, request(of, None, 3)),
        call("by an empty member", version, request(of, Some(""), -1)),
    ]
}

pub(super) fn offset_delete_of(of: &str, topics: &[(&str, &[i32])]) -> OffsetDeleteRequest {
    let partition = |number: &i32| OffsetDeleteRequestPartition::default().with_partition_index(*number);
    let one = |(name, partitions): &(&str, &[i32])| {
        OffsetDeleteRequestTopic::default()
            .with_name(topic(name))
            .with_partitions(partitions.iter().map(partition).collect())
    };
    OffsetDeleteRequest::default().with_group_id(group(of)).with_topics(topics.iter().map(one).collect())
}

pub(super) fn offset_delete(version: i16, _: &Timestamps) -> Vec<Case> {
    let (free, full) = (format!("forgotten-{version}"), format!("forgotten-full-{version}"));
    let request = offset_delete_of;
    let mut cases = vec![commit_offsets(&free, 7)];
    cases.extend(join_and_sync(&full, &format!("member of {full}")));
    cases.extend([
        call("known", version, request(&free, &[("orders", &[0])])),
        call("already deleted", version, request(&free, &[("orders", &[0])])),
        call("unknown partition", version, request(&free, &[("orders", &[99, 1])])),
        call("negative partition", version, request(&free, &[("orders", &[-1])])),
        call("unknown topic", version, request(&free, &[("nowhere", &[0]), ("orders", &[2])])),
        call("the same twice", version, request(&free, &[("orders", &[2, 2])])),
        call("no partitions", version, request(&free, &[("orders", &[])])),
        call("no topics", version, request(&free, &[])),
        call("subscribed", version, request(&full, &[("orders", &[0])])),
        call("not subscribed", version, request(&full, &[("empty", &[0])])),
        call("unknown group", version, request("unknown-group", &[("orders", &[0])])),
        call("empty group id", version, request("", &[("orders", &[0])])),
    ]);
    cases
}
