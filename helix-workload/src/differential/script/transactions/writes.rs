//! Produce in transactions, WriteTxnMarkers.

use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::{ApiKey, ProducerId, WriteTxnMarkersRequest};

use super::super::super::case::{Case, call};
use super::super::common::{Timestamps, then, topic};
use super::scenes::{IMPOSTORS, STATES, Scenes};
use super::transactor::Outcome::{self, Abort, Commit};
use super::transactor::{Partitions, Protocol, Transactor};

pub(super) fn produce(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::Produce, version, times);
    for (state, reach) in STATES {
        scenes.add(state, |producer| {
            let sequence = match state {
                "nothing begun" | "timed out" => 0,
                "committed" | "aborted" => producer.second_sequence(),
                _ => 2,
            };
            then(reach(producer), [producer.write(sequence), producer.describe()])
        });
    }
    // Each has its own scene, because a batch that only one broker accepts shifts the offsets.
    for (what, change) in IMPOSTORS {
        scenes.add(&format!("first batch with {what}"), |producer| {
            then(added(producer), [producer.claiming(what, change).write(0), producer.describe()])
        });
        scenes.add(&format!("second batch with {what}"), |producer| {
            then(producer.opened(), [producer.claiming(what, change).write(2)])
        });
    }
    sequences(&mut scenes);
    odd_requests(&mut scenes);
    scenes.into_cases()
}

/// Starts, and adds the partition if the protocol demands it.
fn added(producer: &Transactor) -> Vec<Case> {
    then(producer.started(), (producer.protocol == Protocol::Old).then(|| producer.add_partition()))
}

fn sequences(scenes: &mut Scenes) {
    scenes.add("sequences", |producer| then(producer.opened(), [0, 2, 0, 4].map(|at| producer.write(at))));
    scenes.add("a gap", |producer| then(producer.opened(), [producer.write(7)]));
    scenes.add("begins in the middle", |producer| then(producer.started(), producer.begin(4)));
    for (what, sequence) in [("restarts", 0), ("continues", 2), ("has a gap", 7)] {
        scenes.add(&format!("second transaction {what}"), |producer| {
            then(then(producer.opened(), producer.finish(Commit)), producer.begin(sequence))
        });
    }
    scenes.add("batch repeated after the commit", |producer| {
        then(producer.opened(), [producer.end(Commit), producer.describe(), producer.write(0)])
    });
    scenes.add("late batch after the abort", |producer| {
        then(producer.opened(), [producer.end(Abort), producer.describe(), producer.write(2)])
    });
}

fn odd_requests(scenes: &mut Scenes) {
    scenes.add("another partition added", |producer| {
        then(producer.started(), [producer.add_partitions("add", &[("empty", &[0])]), producer.write(0)])
    });
    scenes.add("acknowledged by the leader", |producer| {
        then(added(producer), [producer.write_changed("write", 0, |request| request.with_acks(1))])
    });
    scenes.add("without acknowledgement", |producer| {
        let write = producer.write_changed("write", 0, |request| request.with_acks(0));
        then(added(producer), [write.without_response().on(&producer.id)])
    });
    scenes.add("no transactional id", |producer| {
        let write = producer.write_changed("write", 0, |request| request.with_transactional_id(None));
        then(added(producer), [write])
    });
    scenes.add("unknown partition", |producer| {
        let mut astray = producer.clone();
        astray.partition = 999;
        then(producer.started(), [astray.write(0), producer.describe()])
    });
    scenes
        .add("plain batch in a transaction", |producer| then(producer.opened(), [producer.write_outside(2)]));
    scenes.add("plain batch after a transaction", |producer| {
        let plain = producer.write_outside(producer.second_sequence());
        then(then(producer.opened(), producer.finish(Commit)), [plain])
    });
}

pub(super) fn write_txn_markers(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::WriteTxnMarkers, version, times);
    scenes.add("open, to abort", |producer| then(producer.opened(), [marker(producer, Abort)]));
    scenes.add("open, to commit", |producer| then(producer.opened(), [marker(producer, Commit)]));
    scenes.add("nothing begun", |producer| then(producer.started(), [marker(producer, Abort)]));
    scenes.add("open, old epoch", |producer| {
        let old = producer.claiming("the first epoch", |claim| claim.epoch = 0);
        then(producer.opened(), [marker(&old, Abort)])
    });
    scenes.add("no such place", |producer| {
        vec![
            producer.init(),
            markers(producer, "unknown topic", &[("nowhere", &[0])], Abort),
            markers(producer, "unknown partition", &[("orders", &[99, -1])], Abort),
            markers(producer, "no topics", &[], Abort),
            call("no markers", version, WriteTxnMarkersRequest::default()),
        ]
    });
    scenes.into_cases()
}

/// An operator's marker for the scene's partition.
fn marker(producer: &Transactor, outcome: Outcome) -> Case {
    markers(producer, "marker", &[(&producer.topic, &[producer.partition])], outcome)
}

pub(super) fn markers(
    producer: &Transactor,
    what: &str,
    partitions: Partitions<'_>,
    outcome: Outcome,
) -> Case {
    let one = |(name, numbers): &(&str, &[i32])| {
        WritableTxnMarkerTopic::default().with_name(topic(name)).with_partition_indexes(numbers.to_vec())
    };
    let topics: Vec<_> = partitions.iter().map(one).collect();
    producer.step(what, move |claim, _| {
        let marker = WritableTxnMarker::default()
            .with_producer_id(ProducerId(claim.producer_id))
            .with_producer_epoch(claim.epoch)
            .with_transaction_result(outcome == Commit)
            .with_topics(topics.clone());
        Ok(WriteTxnMarkersRequest::default().with_markers(vec![marker]))
    })
}
