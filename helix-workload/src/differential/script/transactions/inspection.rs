//! DescribeTransactions, ListTransactions, and DescribeProducers with transactions.

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::{ApiKey, DescribeProducersRequest, ListTransactionsRequest, ProducerId};

use super::super::super::case::{Case, call};
use super::super::common::{Timestamps, text, then, topic};
use super::scenes::{STATES, Scenes};
use super::transactor::{Protocol, Transactor, describe_request};

/// The first version of ListTransactions that filters by duration.
const DURATION_FROM: i16 = 1;
/// The first version of ListTransactions that filters by a pattern.
const PATTERN_FROM: i16 = 2;

/// Adds a scene for each state in each protocol.
fn in_both_protocols(scenes: &mut Scenes, request: impl Fn(&Transactor) -> Case) {
    for (name, protocol) in [("old", Protocol::Old), ("new", Protocol::New)] {
        for (state, reach) in STATES {
            scenes.add(&format!("{state}, {name} protocol"), |producer| {
                let producer = producer.using(protocol);
                then(reach(&producer), [request(&producer)])
            });
        }
    }
}

pub(super) fn describe_transactions(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::DescribeTransactions, version, times);
    in_both_protocols(&mut scenes, Transactor::describe);
    scenes.add("lists", |producer| {
        let some = |what, ids: &[&str]| call(what, version, describe_request(ids));
        let steps = [
            some("none", &[]),
            some("unknown id", &["payments"]),
            some("empty id", &[""]),
            some("known and unknown id", &[&producer.id, "payments"]),
            some("the same id twice", &[&producer.id, &producer.id]),
        ];
        then(then(producer.opened(), producer.begin_with_offset(3)), steps)
    });
    scenes.into_cases()
}

pub(super) fn describe_producers(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::DescribeProducers, version, times);
    in_both_protocols(&mut scenes, producers);
    scenes.into_cases()
}

/// Describes the producers of the scene's partition.
pub(super) fn producers(producer: &Transactor) -> Case {
    let of = TopicRequest::default()
        .with_name(topic(&producer.topic))
        .with_partition_indexes(vec![producer.partition]);
    call("producers", 0, DescribeProducersRequest::default().with_topics(vec![of]))
}

pub(super) fn list_transactions(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::ListTransactions, version, times);
    in_both_protocols(&mut scenes, |producer| list_by_producer(producer, &[]));
    scenes.add("filters", |producer| {
        let all = ListTransactionsRequest::default;
        let states = |what, states: &[&str]| {
            call(what, version, all().with_state_filters(states.iter().map(|state| text(state)).collect()))
        };
        let mut cases = then(
            producer.opened(),
            [
                states("all", &[]),
                states("one state", &["Ongoing"]),
                states("several states", &["Empty", "CompleteCommit", "CompleteAbort"]),
                states("passing states", &["PrepareCommit", "PrepareAbort", "PrepareEpochFence", "Dead"]),
                states("known and unknown state", &["Ongoing", "ongoing"]),
                states("only an unknown state", &["Open"]),
                call("unknown producer", version, all().with_producer_id_filters(vec![ProducerId(987_654)])),
                list_by_producer(producer, &["Empty"]),
            ],
        );
        if version >= DURATION_FROM {
            let durations = [("longer than an hour", 3_600_000), ("negative duration", -5)];
            cases.extend(durations.map(|(what, ms)| call(what, version, all().with_duration_filter(ms))));
        }
        if version >= PATTERN_FROM {
            cases.extend(PATTERNS.map(|(what, pattern)| {
                call(what, version, all().with_transactional_id_pattern(Some(text(pattern))))
            }));
        }
        cases
    });
    scenes.into_cases()
}

const PATTERNS: [(&str, &str); 7] = [
    ("pattern", "txn-List.*-1[0-9]?"),
    ("pattern for a part of the id", "List"),
    ("pattern with alternatives", "a|b|txn"),
    ("pattern that ignores case", "(?i)A"),
    ("empty pattern", ""),
    ("invalid pattern", "("),
    ("pattern with a backreference", r"(a)\1"),
];

pub(super) fn list_by_producer(producer: &Transactor, states: &'static [&'static str]) -> Case {
    producer.step("by producer", |claim, _| {
        let request =
            ListTransactionsRequest::default().with_producer_id_filters(vec![ProducerId(claim.producer_id)]);
        Ok(request.with_state_filters(states.iter().map(|state| text(state)).collect()))
    })
}
