//! InitProducerId with a transactional id, AddPartitionsToTxn, AddOffsetsToTxn, EndTxn.

use kafka_protocol::messages::{ApiKey, ProducerId};

use super::super::super::case::{Case, call};
use super::super::common::{Timestamps, then};
use super::super::produce::PRODUCER_FROM;
use super::scenes::{STATES, Scenes};
use super::transactor::Outcome::{Abort, Commit};
use super::transactor::{Partitions, Protocol, TIMEOUT_MS, Transactor, init_request};

pub(super) fn init_producer_id(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::InitProducerId, version, times);
    scenes.add("timeouts", |producer| {
        let timeouts =
            [("negative", -1), ("zero", 0), ("too long", TIMEOUT_MS + 1), ("short", 1), ("another", 5_000)];
        let each = timeouts.map(|(what, ms)| [producer.init_with_timeout(what, ms), producer.describe()]);
        each.into_iter().flatten().collect()
    });
    scenes.add("odd ids", |producer| {
        let init = |what, id: String| call(what, version, init_request(&id));
        vec![
            init("blanks and accents", format!("{} é/\n", producer.id)),
            init("long", format!("{}{}", producer.id, "x".repeat(1_000))),
        ]
    });
    for (state, reach) in STATES {
        scenes.add(&format!("{state}, then a new producer"), |producer| {
            then(reach(producer), [producer.successor().init(), producer.describe(), producer.end(Commit)])
        });
    }
    if version >= PRODUCER_FROM {
        resumptions(&mut scenes, version);
    }
    scenes.into_cases()
}

/// A producer names the id and the epoch that it has (KIP-360).
fn resumptions(scenes: &mut Scenes, version: i16) {
    scenes.in_every_state(Transactor::resume);
    for (state, reach) in STATES {
        scenes.add(&format!("{state}, response lost"), |producer| {
            then(reach(producer), [producer.resume(), producer.resume(), producer.describe()])
        });
    }
    scenes.add("resumed, then replaced", |producer| {
        then(producer.started(), [producer.resume(), producer.successor().init(), producer.resume()])
    });
    scenes.add("resumed and begun", |producer| {
        let cases = then(producer.started(), [producer.adopting(producer.resume())]);
        let late = producer.claiming("the previous epoch", |claim| claim.epoch -= 1);
        then(then(cases, producer.begin(0)), [late.resume(), producer.describe()])
    });
    scenes.add("half a producer", |producer| {
        let request = || init_request(&producer.id);
        vec![
            call("no epoch", version, request().with_producer_id(ProducerId(5))),
            call("no producer id", version, request().with_producer_epoch(5)),
        ]
    });
}

pub(super) fn add_partitions_to_txn(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::AddPartitionsToTxn, version, times);
    scenes.in_every_state(Transactor::add_partition);
    let lists: [(&str, Partitions<'_>); 11] = [
        ("several", &[("orders", &[1]), ("empty", &[0])]),
        ("the same partition twice", &[("orders", &[1, 1])]),
        ("the same topic twice", &[("orders", &[1]), ("orders", &[1])]),
        ("known and unknown partition", &[("orders", &[1, 99])]),
        ("negative partition", &[("orders", &[-1])]),
        ("known and unknown topic", &[("orders", &[1]), ("nowhere", &[0])]),
        ("illegal topic", &[("a b", &[0])]),
        ("topic of the groups", &[("__consumer_offsets", &[0])]),
        ("topic of the transactions", &[("__transaction_state", &[0])]),
        ("no partitions", &[("orders", &[])]),
        ("no topics", &[]),
    ];
    for (what, list) in lists {
        scenes.add(what, |producer| {
            vec![producer.init(), producer.add_partitions("add", list), producer.describe()]
        });
    }
    scenes.add("older connection", |producer| on_older_connection(producer, producer.add_partition()));
    scenes.into_cases()
}

pub(super) fn add_offsets_to_txn(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::AddOffsetsToTxn, version, times);
    scenes.in_every_state(Transactor::add_group);
    scenes.add("twice", |producer| {
        vec![producer.init(), producer.add_group(), producer.add_group(), producer.describe()]
    });
    scenes.add("empty group id", |producer| {
        let mut producer = producer.clone();
        producer.group.clear();
        vec![producer.init(), producer.add_group(), producer.describe()]
    });
    scenes.add("older connection", |producer| on_older_connection(producer, producer.add_group()));
    scenes.into_cases()
}

pub(super) fn end_txn(version: i16, times: &Timestamps) -> Vec<Case> {
    let mut scenes = Scenes::new(ApiKey::EndTxn, version, times);
    for (suffix, outcome, opposite) in [(", to commit", Commit, Abort), (", to abort", Abort, Commit)] {
        scenes.in_every_state_as(suffix, |producer| producer.end(outcome));
        scenes.add(&format!("repeated{suffix}"), |producer| {
            let ends = [outcome, outcome, opposite, outcome].map(|outcome| producer.end(outcome));
            then(then(producer.opened(), ends), [producer.describe()])
        });
        scenes.add(&format!("repeated after a new producer{suffix}"), |producer| {
            let steps = [producer.end(outcome), producer.successor().init(), producer.end(outcome)];
            then(then(producer.opened(), steps), [producer.describe()])
        });
        scenes.add(&format!("only offsets{suffix}"), |producer| {
            then(then(producer.started(), producer.begin_with_offset(3)), producer.finish(outcome))
        });
        // Flink commits in this way after a restart.
        scenes.add(&format!("begun in the other protocol{suffix}"), |producer| {
            let other = if producer.protocol == Protocol::Old { Protocol::New } else { Protocol::Old };
            let steps = [producer.end(outcome), producer.describe(), producer.end(outcome)];
            then(producer.using(other).opened(), steps)
        });
    }
    scenes.add("nothing begun, repeated", |producer| {
        then(producer.started(), [producer.end(Abort), producer.end(Abort), producer.describe()])
    });
    scenes.add("older connection", |producer| on_older_connection(producer, producer.end(Commit)));
    scenes.into_cases()
}

/// The request arrives on a connection that the producer has used before its current one.
pub(super) fn on_older_connection(producer: &Transactor, request: Case) -> Vec<Case> {
    let (older, younger) = (format!("older of {}", producer.id), format!("younger of {}", producer.id));
    let mut late = request.on(&older);
    late.name = "late request".to_owned();
    vec![producer.init().on(&older), producer.add_group().on(&younger), late]
}
