//! TxnOffsetCommit, and OffsetFetch while offsets are pending.

use kafka_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequestPartition;
use kafka_protocol::messages::{ApiKey, TxnOffsetCommitRequest};

use super::super::super::case::{Case, call};
use super::super::common::{Timestamps, group, text, then};
use super::super::consumers::member::Group;
use super::super::membership::join_and_sync;
use super::super::offsets::{ALL_FROM, STABLE_FROM, TOO_MUCH_METADATA, commit_offset, offset_fetch_of};
use super::coordinator::on_older_connection;
use super::scenes::{IMPOSTORS, Scenes};
use super::transactor::Outcome::{Abort, Commit};
use super::transactor::{Partitions, Transactor};

/// The first version of TxnOffsetCommit with the leader's epoch.
const EPOCH_FROM: i16 = 2;
/// The first version of TxnOffsetCommit with the member (KIP-447).
const MEMBER_FROM: i16 = 3;

pub(super) fn txn_offset_commit(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::TxnOffsetCommit, version, times);
    scenes.in_every_state(|producer| producer.send_offset(3));
    scenes.add("group added", |producer| {
        let impostors = IMPOSTORS.map(|(what, change)| producer.claiming(what, change).send_offset(4));
        let cases = then(then(producer.started(), producer.group_added()), impostors);
        stored(then(cases, [producer.send_offset(3)]), producer)
    });
    for (what, change) in IMPOSTORS {
        scenes.add(&format!("second offset with {what}"), |producer| {
            let cases = then(producer.started(), producer.begin_with_offset(3));
            then(cases, [producer.claiming(what, change).send_offset(4)])
        });
    }
    scenes.add("odd offsets", |producer| {
        stored(then(ready(producer), odd_offsets(producer, version)), producer)
    });
    scenes.add("empty group id", |producer| {
        let mut producer = producer.clone();
        producer.group.clear();
        then(then(ready(&producer), [producer.send_offset(3)]), producer.finish(Abort))
    });
    scenes.add("older connection", |producer| on_older_connection(producer, producer.send_offset(3)));
    scenes.add("consumer group", |producer| stored(in_consumer_group(producer, version), producer));
    if version >= MEMBER_FROM {
        scenes.add("group with a member", |producer| stored(as_member(producer), producer));
        scenes.add("unknown group", |producer| {
            let send = |what, change| changed(producer, what, change);
            let steps = [
                send("a generation", |request| {
                    request.with_generation_id_or_member_epoch(3).with_member_id(text("unknown"))
                }),
                send("a member", |request| request.with_member_id(text("unknown"))),
            ];
            then(ready(producer), steps)
        });
    }
    scenes.into_cases()
}

fn ready(producer: &Transactor) -> Vec<Case> {
    then(vec![producer.init()], producer.group_added())
}

/// After these cases, commits and fetches all offsets of the group.
fn stored(cases: Vec<Case>, producer: &Transactor) -> Vec<Case> {
    then(then(cases, producer.finish(Commit)), [all_offsets(producer)])
}

pub(super) fn all_offsets(producer: &Transactor) -> Case {
    let request = offset_fetch_of(STABLE_FROM, &[(&producer.group, None)]).with_require_stable(true);
    call("all offsets", STABLE_FROM, request)
}

fn changed(
    producer: &Transactor,
    what: &str,
    change: fn(TxnOffsetCommitRequest) -> TxnOffsetCommitRequest,
) -> Case {
    producer.send_offsets(what, &[("orders", &[0])], 3, move |request, _| Ok(change(request)))
}

fn odd_offsets(producer: &Transactor, version: i16) -> Vec<Case> {
    let send = |what, partitions: Partitions<'_>, offset| {
        producer.send_offsets(what, partitions, offset, |r, _| Ok(r))
    };
    let with = |what, number: i32, change: fn(&mut TxnOffsetCommitRequestPartition)| {
        producer.send_offsets(what, &[("orders", &[number])], 3, move |mut request, _| {
            request.topics.iter_mut().flat_map(|topic| &mut topic.partitions).for_each(change);
            Ok(request)
        })
    };
    let mut cases = vec![
        send("known and unknown topic", &[("orders", &[0]), ("nowhere", &[0])], 3),
        send("known and unknown partition", &[("orders", &[0, 99, -1])], 3),
        send("illegal topic", &[("a b", &[0]), ("", &[0])], 3),
        send("the same partition twice", &[("orders", &[0, 0])], 3),
        send("negative offset", &[("empty", &[0])], -5),
        send("no partitions", &[("orders", &[])], 3),
        send("no topics", &[], 3),
        with("null metadata", 0, |one| one.committed_metadata = None),
        with("metadata", 1, |one| one.committed_metadata = Some(text("metadata"))),
        with("too much metadata", 1, |one| {
            one.committed_metadata = Some(text(&"m".repeat(TOO_MUCH_METADATA)));
        }),
    ];
    if version >= EPOCH_FROM {
        cases.push(with("an epoch", 2, |one| one.committed_leader_epoch = 3));
    }
    cases
}

fn as_member(producer: &Transactor) -> Vec<Case> {
    let (member, generation) =
        (format!("member of {}", producer.group), format!("generation of {}", producer.group));
    let by = |what, change: fn(TxnOffsetCommitRequest) -> TxnOffsetCommitRequest| {
        let (member, generation) = (member.clone(), generation.clone());
        producer.send_offsets(what, &[("orders", &[0])], 3, move |request, vars| {
            Ok(change(
                request
                    .with_member_id(vars.text(&member)?)
                    .with_generation_id_or_member_epoch(vars.number(&generation)?),
            ))
        })
    };
    let steps = [
        by("by the member", |request| request),
        by("wrong generation", |request| request.with_generation_id_or_member_epoch(9)),
        by("no generation", |request| request.with_generation_id_or_member_epoch(-1)),
        by("unknown member", |request| request.with_member_id(text("unknown"))),
        by("no member", |request| request.with_member_id(text(""))),
        by("unknown instance", |request| request.with_group_instance_id(Some(text("two")))),
        changed(producer, "neither member nor generation", |request| request),
        changed(producer, "another group", |request| request.with_group_id(group("not added"))),
    ];
    then(then(join_and_sync(&producer.group, &member), ready(producer)), steps)
}

fn in_consumer_group(producer: &Transactor, version: i16) -> Vec<Case> {
    let of = Group::new(&producer.group, "orders", (ApiKey::TxnOffsetCommit, version));
    let mut cases = then(of.shared(), ready(producer));
    cases.push(changed(producer, "neither member nor epoch", |request| request));
    // The epoch is `shift` away from that of the first member.
    let by = |what, id: &'static str, shift: i32, partition: i32| {
        let first = of.member("first");
        producer.send_offsets(what, &[("orders", &[partition])], 3, move |request, vars| {
            Ok(request
                .with_member_id(text(id))
                .with_generation_id_or_member_epoch(first.epoch(vars)? + shift))
        })
    };
    if version >= MEMBER_FROM {
        cases.extend([
            by("by a member", "first", 0, 0),
            by("the next epoch", "first", 1, 0),
            by("the previous epoch", "first", -1, 1),
            by("the previous epoch and a revoked partition", "first", -1, 2),
            by("an epoch before the partition", "second", -1, 2),
            by("unknown member", "unknown", 0, 0),
            by("no member", "", 0, 0),
            changed(producer, "no epoch", |request| request.with_member_id(text("first"))),
        ]);
    }
    cases
}

pub(super) fn offset_fetch(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::OffsetFetch, version, times);
    let plain = |producer: &Transactor, offset| {
        commit_offset(&producer.group, &producer.topic, producer.partition, offset)
    };
    for (what, outcome) in [("committed", Commit), ("aborted", Abort)] {
        // The steps up to the end of the transaction, and what follows them.
        let mut add = |scene: &str, steps: &dyn Fn(&Transactor) -> Vec<Case>| {
            scenes.add(&format!("{scene}, {what}"), |producer| {
                let (pending, ended) =
                    (fetches(producer, "pending", version), fetches(producer, "ended", version));
                [vec![producer.init()], steps(producer), pending, producer.finish(outcome), ended]
                    .into_iter()
                    .flatten()
                    .collect()
            });
        };
        add("first offset", &|producer| producer.begin_with_offset(5));
        add("after a plain offset", &|producer| {
            then(vec![plain(producer, 2)], producer.begin_with_offset(5))
        });
        add("before a plain offset", &|producer| then(producer.begin_with_offset(5), [plain(producer, 9)]));
    }
    scenes.into_cases()
}

/// Every way in which this version can fetch the offset of the scene's partition.
fn fetches(producer: &Transactor, when: &str, version: i16) -> Vec<Case> {
    let named: Partitions<'_> = &[(&producer.topic, &[producer.partition]), ("orders", &[0])];
    let lists = [("named", Some(named))].into_iter().chain((version >= ALL_FROM).then_some(("all", None)));
    let mut cases = Vec::new();
    for (what, topics) in lists {
        let request = offset_fetch_of(version, &[(&producer.group, topics)]);
        cases.push(call(&format!("{when}, {what}"), version, request.clone()));
        if version >= STABLE_FROM {
            cases.push(call(&format!("{when}, {what}, stable"), version, request.with_require_stable(true)));
        }
    }
    cases
}
