//! Produce, InitProducerId, and the records that the cases of other APIs need.

use bytes::Bytes;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{InitProducerIdRequest, ProduceRequest, ProducerId, TransactionalId};
use uuid::Uuid;

use super::super::case::{Case, call, call_with};
use super::common::{Timestamps, create_topic, text, topic, unknown_id};
use super::records::{Batch, Producer};

const TIMEOUT_MS: i32 = 30_000;
/// The first version that identifies topics by id.
const IDS_FROM: i16 = 13;
/// The last version that identifies topics by name; cases of other APIs use it.
const NAMES_UNTIL: i16 = 12;
/// Brokers accept timestamps up to an hour in the future.
const TOO_FAR_MS: i64 = 3 * 3_600_000;
/// More than the largest message.
const TOO_LARGE: usize = 1_100_000;

/// Writes two batches to the first partition of `orders`: three records from the first timestamp on, and two
/// a second later.
pub(super) fn before_all(times: &Timestamps) -> Vec<Case> {
    let produces = ProduceCases { version: NAMES_UNTIL };
    let store = |what: &str, name: &'static str, batch: Batch| {
        produces.call(what, name, vec![(0, Some(batch.bytes()))])
    };
    vec![
        call("until there are producer ids", 0, init_request()).until("error_code", "0"),
        store("three records", "orders", Batch::of(&["a", "b", "c"], times.at(0))),
        store("two records", "orders", Batch::of(&["d", "e"], times.at(1_000))),
        store("two records with append timestamps", "log-append", Batch::of(&["f", "g"], times.at(0))),
    ]
}

/// A case that writes five records to a partition.
pub(super) fn write_records(what: &str, name: &str, partition: i32, times: &Timestamps) -> Case {
    let batch = Batch::of(&["a", "b", "c", "d", "e"], times.at(0));
    ProduceCases { version: NAMES_UNTIL }.call(what, name, vec![(partition, Some(batch.bytes()))])
}

/// Cases that write records of two producers to the first partition of a topic. The first producer also uses
/// its next epoch.
pub(super) fn write_as_producers(name: &str, times: &Timestamps) -> Vec<Case> {
    let produces = ProduceCases { version: NAMES_UNTIL };
    let by = |what: &str, producer: &'static str, epoch: i16, sequence: i32| {
        produces.call_as_producer(what, name, producer, epoch, sequence, times.at(2_000))
    };
    vec![
        call("first producer", 0, init_request()).save("first producer", "producer_id"),
        call("second producer", 0, init_request()).save("second producer", "producer_id"),
        by("first producer begins", "first producer", 0, 0),
        by("second producer begins", "second producer", 0, 0),
        by("second producer continues", "second producer", 0, 2),
        by("first producer continues", "first producer", 1, 0),
    ]
}

#[derive(Clone, Copy)]
pub(super) struct ProduceCases {
    pub(super) version: i16,
}

impl ProduceCases {
    pub(super) fn of(self, name: &str, id: Uuid, partitions: &[(i32, Option<Bytes>)]) -> TopicProduceData {
        let data = partitions.iter().map(|(number, records)| {
            PartitionProduceData::default().with_index(*number).with_records(records.clone())
        });
        let out = TopicProduceData::default().with_partition_data(data.collect());
        if self.version >= IDS_FROM { out.with_topic_id(id) } else { out.with_name(topic(name)) }
    }

    pub(super) fn request(topics: Vec<TopicProduceData>) -> ProduceRequest {
        ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS).with_topic_data(topics)
    }

    fn call(self, what: &str, name: &str, partitions: Vec<(i32, Option<Bytes>)>) -> Case {
        self.call_modified(what, name, partitions, |request| request)
    }

    fn call_modified(
        self,
        what: &str,
        name: &str,
        partitions: Vec<(i32, Option<Bytes>)>,
        change: impl Fn(ProduceRequest) -> ProduceRequest + 'static,
    ) -> Case {
        let name = name.to_owned();
        call_with(what, self.version, move |vars| {
            let topic = self.of(&name, vars.id(&format!("id of {name}"))?, &partitions);
            Ok(change(Self::request(vec![topic])))
        })
    }

    /// Produces as an idempotent producer.
    fn call_as_producer(
        self,
        what: &str,
        name: &str,
        producer: &'static str,
        epoch: i16,
        sequence: i32,
        at_ms: i64,
    ) -> Case {
        let name = name.to_owned();
        call_with(what, self.version, move |vars| {
            let id = if producer.is_empty() { 987_654 } else { vars.number(producer)? };
            let batch = Batch::by(Producer { id, epoch, sequence }, &["x", "y"], at_ms);
            let topic = self.of(&name, vars.id(&format!("id of {name}"))?, &[(0, Some(batch.bytes()))]);
            Ok(Self::request(vec![topic]))
        })
        // Uses a separate connection, because Helix treats batches after a refusal on the same connection
        // differently.
        .on(what)
    }
}

pub(super) fn produce(version: i16, times: &Timestamps) -> Vec<Case> {
    let produces = ProduceCases { version };
    let name = format!("produced-{version}");
    let batch = || Batch::of(&["a", "b"], times.at(0));
    let good = || Some(batch().bytes());
    let nowhere = produces.of("nowhere", unknown_id(), &[(0, good())]);
    // More replicas in sync than the topic has are not demanded.
    let mut cases = create_topic(&name, 5, &[("min.insync.replicas", "2")]);
    cases.extend([
        produces.call("two records", &name, vec![(0, good())]),
        produces.call_modified("acknowledged by the leader", &name, vec![(0, good())], |r| r.with_acks(1)),
        produces.call_modified("acknowledged by two", &name, vec![(0, good())], |r| r.with_acks(2)),
        produces.call_modified("very negative acks", &name, vec![(0, good())], |r| r.with_acks(-2)),
        produces
            .call_modified("without acknowledgement", &name, vec![(1, good())], |r| r.with_acks(0))
            .without_response(),
        produces
            .call_modified("refused without acknowledgement", &name, vec![(99, good())], |r| r.with_acks(0))
            .without_response(),
        produces.call("after one without acknowledgement", &name, vec![(1, good())]),
        call("unknown topic", version, ProduceCases::request(vec![nowhere])),
        produces.call("known and unknown partition", &name, vec![(0, good()), (99, good())]),
        produces.call("negative partition", &name, vec![(-1, good())]),
        produces.call("the same partition twice", &name, vec![(2, good()), (2, good())]),
        produces.call("no records", &name, vec![(0, Some(Bytes::new()))]),
        produces.call("no partitions", &name, Vec::new()),
        call("no topics", version, ProduceCases::request(Vec::new())),
        produces.call_modified("negative timeout", &name, vec![(3, good())], |r| r.with_timeout_ms(-1)),
        produces.call("internal topic", "__consumer_offsets", vec![(0, good())]),
        produces.call("topic with append timestamps", "log-append", vec![(0, good())]),
    ]);
    // Apache Kafka never responds to this, so it is tested with one version only.
    if version == NAMES_UNTIL {
        cases.push(produces.call("null records", &name, vec![(0, None)]).on("blocked"));
    }
    cases.extend(damaged(produces, &batch, times));
    cases.extend(transactional(produces, &name, good()));
    cases.extend(idempotent(produces, &name, times));
    cases
}

/// Each case uses its own partition, because a batch that only one broker accepts would shift the offsets of
/// the others.
fn damaged(produces: ProduceCases, batch: &dyn Fn() -> Batch, times: &Timestamps) -> Vec<Case> {
    let large = "x".repeat(TOO_LARGE);
    let all = [
        ("a damaged byte", batch().damaged()),
        ("cut short", batch().cut()),
        ("two batches", batch().and(batch())),
        ("magic 0", batch().magic(0)),
        ("magic 1", batch().magic(1)),
        ("magic 3", batch().magic(3)),
        ("claims more records", batch().claims(3)),
        ("claims fewer records", batch().claims(1)),
        ("claims no records", batch().claims(0)),
        ("claims negative records", batch().claims(-1)),
        ("a wrong last offset", batch().ends_at(5)),
        ("a negative last offset", batch().ends_at(-1)),
        ("control records", batch().attributes(0x20)),
        ("transactional records", batch().attributes(0x10)),
        ("claims append timestamps", batch().attributes(0x08)),
        ("unknown compression", batch().attributes(0x07)),
        ("claims to be compressed with gzip", batch().attributes(0x01)),
        ("claims to be compressed with zstd", batch().attributes(0x04)),
        ("compressed", batch().snappy()),
        ("compressed records with one offset", batch().record_byte(3, 2).snappy()),
        ("a compressed key longer than its record", batch().record_byte(4, 120).snappy()),
        ("a compressed value longer than its record", batch().record_byte(8, 120).snappy()),
        ("no timestamp", Batch::of(&["a"], -1)),
        ("a negative timestamp", Batch::of(&["a"], -5)),
        ("an old timestamp", Batch::of(&["a"], 1)),
        ("a timestamp too far in the future", Batch::of(&["a"], times.at(TOO_FAR_MS))),
        ("too large", Batch::of(&[&large], times.at(0))),
    ];
    let name = format!("damaged-{}", produces.version);
    let mut cases = create_topic(&name, i32::try_from(all.len()).unwrap_or(i32::MAX), &[]);
    let one = |(partition, (what, batch)): (i32, (&str, Batch))| {
        produces.call(what, &name, vec![(partition, Some(batch.bytes()))])
    };
    cases.extend((0..).zip(all).map(one));
    cases
}

fn transactional(produces: ProduceCases, name: &str, good: Option<Bytes>) -> Vec<Case> {
    vec![produces.call_modified("in an unknown transaction", name, vec![(4, good)], |request| {
        request.with_transactional_id(Some(TransactionalId(text("transaction"))))
    })]
}

fn idempotent(produces: ProduceCases, name: &str, times: &Timestamps) -> Vec<Case> {
    let by = |what: &str, epoch: i16, sequence: i32| {
        produces.call_as_producer(what, name, "producer", epoch, sequence, times.at(2_000))
    };
    vec![
        call("a producer", 0, init_request()).save("producer", "producer_id"),
        by("first sequence", 0, 0),
        by("first sequence again", 0, 0),
        by("a gap", 0, 5),
        by("next sequence", 0, 2),
        by("an overlap", 0, 3),
        by("negative sequence", 0, -2),
        by("no sequence", 0, -1),
        by("next epoch from the middle", 1, 7),
        by("next epoch", 1, 0),
        by("former epoch", 0, 4),
        by("negative epoch", -1, 0),
        produces.call_as_producer("unknown producer", name, "", 0, 0, times.at(2_000)),
        produces.call_as_producer("unknown producer, then a gap", name, "", 0, 9, times.at(2_000)),
        call("another producer", 0, init_request()).save("another producer", "producer_id"),
        produces.call_as_producer("begins in the middle", name, "another producer", 0, 4, times.at(2_000)),
        produces.call_as_producer("largest sequence", name, "another producer", 0, i32::MAX, times.at(2_000)),
    ]
}

/// A request without transactional id; the library's default is an empty one.
fn init_request() -> InitProducerIdRequest {
    InitProducerIdRequest::default().with_transactional_id(None)
}

/// The first version of InitProducerId with the current producer id.
pub(super) const PRODUCER_FROM: i16 = 3;

pub(super) fn init_producer_id(version: i16, _: &Timestamps) -> Vec<Case> {
    let plain = init_request();
    let transactional = |id: &str| plain.clone().with_transactional_id(Some(TransactionalId(text(id))));
    let mut cases = vec![
        call("plain", version, plain.clone()),
        call("with a timeout", version, plain.clone().with_transaction_timeout_ms(60_000)),
        call("negative timeout", version, plain.clone().with_transaction_timeout_ms(-1)),
        call("empty transactional id", version, transactional("").with_transaction_timeout_ms(60_000)),
        call(
            "transactional id without a timeout",
            version,
            transactional("t").with_transaction_timeout_ms(0),
        ),
    ];
    if version >= PRODUCER_FROM {
        let was = |what: &str, id: i64, epoch: i16| {
            let request = plain.clone().with_producer_id(ProducerId(id)).with_producer_epoch(epoch);
            call(what, version, request)
        };
        cases.push(was("was another producer", 987_654, 3));
        cases.push(was("was a producer without an epoch", 987_654, -1));
        cases.push(was("was no producer, but has an epoch", -1, 3));
        cases.push(was("negative producer", -5, -5));
    }
    cases
}
