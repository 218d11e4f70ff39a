//! Fetch and ListOffsets in partitions with transactions.

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{ApiKey, BrokerId, ListOffsetsRequest};

use super::super::super::case::{Case, call};
use super::super::common::{Timestamps, then, topic};
use super::super::log::{FetchCases, LIST_ISOLATION_FROM};
use super::super::produce::write_records;
use super::scenes::Scenes;
use super::transactor::Outcome::{Abort, Commit};
use super::transactor::{Protocol, Transactor};

const READ_UNCOMMITTED: i8 = 0;
const READ_COMMITTED: i8 = 1;

pub(super) fn fetch(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::Fetch, version, times);
    let read = |producer: &Transactor, what: &str, offset: i64, level: i8, max_bytes: i32| {
        let partition = FetchCases::partition(producer.partition, offset).with_partition_max_bytes(max_bytes);
        FetchCases { version }.call_modified(what, &producer.topic, vec![partition], move |request| {
            request.with_isolation_level(level)
        })
    };
    let committed =
        |producer: &Transactor, what: &str, offset| read(producer, what, offset, READ_COMMITTED, 1 << 20);
    scenes.add("interleaved", |producer| {
        let places = [
            ("from the start", 0),
            ("from inside an aborted transaction", 3),
            ("from an abort marker", 4),
            ("from after an abort marker", 5),
            ("from after the last abort", 9),
            ("from the last stable offset", 14),
            ("from beyond the last stable offset", 16),
            ("from the end", 21),
            ("from beyond the end", 22),
        ];
        let mut cases = interleaved(producer, times);
        cases.extend(places.map(|(what, offset)| committed(producer, what, offset)));
        cases.push(read(producer, "one batch", 0, READ_COMMITTED, 1));
        cases.push(read(producer, "uncommitted", 0, READ_UNCOMMITTED, 1 << 20));
        cases
    });
    scenes.add("replaced", |producer| {
        let steps = [
            committed(producer, "while open", 0),
            producer.successor().init(),
            committed(producer, "afterwards", 0),
        ];
        then(producer.opened(), steps)
    });
    scenes.add("timed out without records", |producer| {
        then(producer.timed_out(), [committed(producer, "read", 0)])
    });
    scenes.into_cases()
}

/// Offsets 0 and 1 are aborted at 4, 2 and 3 committed at 5, 6 and 7 aborted at 8. 14 and 15 stay open. Plain
/// records are at 9 to 13 and 16 to 20.
fn interleaved(old: &Transactor, times: &Timestamps) -> Vec<Case> {
    let new = old.neighbour("neighbour").using(Protocol::New);
    let plain = || vec![write_records("plain records", &old.topic, old.partition, times)];
    let steps = [
        old.opened(),
        new.opened(),
        old.finish(Abort),
        new.finish(Commit),
        new.begin(0),
        new.finish(Abort),
        plain(),
        old.begin(2),
        plain(),
    ];
    steps.into_iter().flatten().collect()
}

pub(super) fn list_offsets(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::ListOffsets, version, times);
    let lists = |producer: &Transactor| {
        let timestamps =
            [("latest", -1), ("earliest", -2), ("largest timestamp", -3), ("by time", times.at(1_000))];
        let levels = [("uncommitted", READ_UNCOMMITTED), ("committed", READ_COMMITTED)];
        let levels = &levels[..if version >= LIST_ISOLATION_FROM { 2 } else { 1 }];
        let list = |(what, timestamp), (how, level): &(&str, i8)| {
            call(
                &format!("{what}, {how}"),
                version,
                list_request(producer, timestamp).with_isolation_level(*level),
            )
        };
        levels.iter().flat_map(|level| timestamps.map(|timestamp| list(timestamp, level))).collect::<Vec<_>>()
    };
    for (what, outcome) in [("open", None), ("committed", Some(Commit)), ("aborted", Some(Abort))] {
        scenes.add(what, |producer| {
            let mut producer = producer.clone();
            producer.at_ms = times.at(1_000);
            let plain = write_records("plain records", &producer.topic, producer.partition, times);
            let ended = outcome.map(|outcome| producer.finish(outcome)).unwrap_or_default();
            [vec![plain], producer.opened(), ended, lists(&producer)].into_iter().flatten().collect()
        });
    }
    scenes.into_cases()
}

fn list_request(producer: &Transactor, timestamp: i64) -> ListOffsetsRequest {
    let partition =
        ListOffsetsPartition::default().with_partition_index(producer.partition).with_timestamp(timestamp);
    let of = ListOffsetsTopic::default().with_name(topic(&producer.topic)).with_partitions(vec![partition]);
    ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![of])
}
