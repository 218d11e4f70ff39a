//! Reads everything back and compares it with what was acknowledged.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::check::{Findings, PartitionCheck, SeenMessages, conclude};
use crate::client::ClusterClient;
use crate::gaps::{self, OffsetRange};
use crate::history::History;
use crate::message::Messages;
use crate::progress::Progress;
use crate::reader::{self, Range, ReadCounters, ReadError};

/// The result of a verification.
#[derive(Debug)]
pub struct VerifyOutcome {
    /// The errors found.
    pub findings: Findings,
    /// The number of records read.
    pub records: u64,
    /// Bytes of their values.
    pub bytes: u64,
    /// The duration of the verification.
    pub took: Duration,
}

/// The largest number of parallel readers.
const READERS: usize = 2;

/// Reads the history's topic from its first record to its last and checks every record.
pub fn verify(
    client: &ClusterClient,
    history: &History,
    progress: &Progress,
) -> Result<VerifyOutcome, ReadError> {
    let started = Instant::now();
    let ranges = reader::whole_topic(client, &history.topic)?;
    let records: u64 = ranges.iter().map(|range| range.end - range.start).sum();
    let messages = Messages::new(history.run_id(), history.message_size);
    let seen = SeenMessages::new(history);
    let counters = ReadCounters::default();
    let bar = progress.stage("reading back", Some(records));
    let parts = std::thread::scope(|scope| {
        let readers: Vec<_> = reader::distribute(&ranges, READERS)
            .into_iter()
            .map(|ranges| {
                let (messages, seen, counters) = (&messages, &seen, &counters);
                scope.spawn(move || check_ranges(client, history, &ranges, messages, seen, counters))
            })
            .collect();
        while readers.iter().any(|reader| !reader.is_finished()) {
            bar.set(counters.records.load(Ordering::Relaxed));
            std::thread::sleep(Duration::from_millis(20));
        }
        let mut parts = Vec::new();
        for reader in readers {
            match reader.join() {
                Ok(findings) => parts.extend(findings?),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        Ok::<_, ReadError>(parts)
    })?;
    bar.finish();
    Ok(VerifyOutcome {
        findings: conclude(history, &seen, parts),
        records: counters.records.into_inner(),
        bytes: counters.bytes.into_inner(),
        took: started.elapsed(),
    })
}

fn check_ranges(
    client: &ClusterClient,
    history: &History,
    ranges: &[Range],
    messages: &Messages,
    seen: &SeenMessages,
    counters: &ReadCounters,
) -> Result<Vec<Findings>, ReadError> {
    let mut checks: Vec<(Range, PartitionCheck<'_>)> = ranges
        .iter()
        .map(|range| (*range, PartitionCheck::new(range.partition, range.start, history, messages, seen)))
        .collect();
    reader::read(client.bootstrap(), &history.topic, ranges, counters, |partition, offset, value| {
        if let Some((_, check)) = checks.iter_mut().find(|(range, _)| range.partition == partition) {
            check.record(offset, value);
        }
    })?;
    let finish = |(range, mut check): (Range, PartitionCheck<'_>)| {
        let missing = missing(client, &history.topic, range.partition, check.gaps(range.end))?;
        Ok(check.finish(range.end, &missing))
    };
    checks.into_iter().map(finish).collect()
}

/// The offsets without a record that should have one.
fn missing(
    client: &ClusterClient,
    topic: &str,
    partition: i32,
    gaps: Vec<OffsetRange>,
) -> Result<Vec<OffsetRange>, ReadError> {
    if gaps.is_empty() {
        return Ok(gaps);
    }
    let missing = gaps::missing_offsets(client.bootstrap(), topic, partition, gaps)
        .map_err(|source| ReadError::Batches { topic: topic.to_owned(), partition, source })?;
    if missing.is_empty() || client.is_compacted(topic) { Ok(Vec::new()) } else { Ok(missing) }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use bytes::{Bytes, BytesMut};
    use kafka_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
    use kafka_protocol::messages::{ApiKey, ProduceResponse};
    use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions};
    use rdkafka::mocking::MockCluster;
    use rdkafka::producer::DefaultProducerContext;

    use super::*;
    use crate::client::ClientError;
    use crate::connection::{Connection, RESPONSE_TIMEOUT};
    use crate::history::{ProducerHistory, ReadLog};
    use crate::message::{Identity, RunId};
    use crate::wire;

    const TOPIC: &str = "marked";
    const SIZE: usize = 64;

    /// A batch to append to the topic's only partition.
    enum Append {
        Message,
        /// The end marker of a transaction, which consumers never see.
        Marker,
    }
    use Append::{Marker, Message};

    fn cluster() -> MockCluster<'static, DefaultProducerContext> {
        let cluster = MockCluster::new(1).unwrap();
        cluster.create_topic(TOPIC, 1, 1).unwrap();
        cluster
    }

    fn batch(template: &Record, key: Option<Bytes>, value: Bytes) -> Bytes {
        let marker = key.is_some();
        let record =
            Record { control: marker, transactional: marker, key, value: Some(value), ..template.clone() };
        let options = RecordEncodeOptions { version: 2, compression: Compression::None };
        let mut batch = BytesMut::new();
        RecordBatchEncoder::encode(&mut batch, [&record], &options).unwrap();
        batch.freeze()
    }

    /// Stores one batch per element and returns the history that a producer would have recorded.
    fn store(bootstrap: &str, appends: &[Append]) -> History {
        let messages = Messages::new(RunId(7), SIZE);
        let mut producer = ProducerHistory::default();
        let template = wire::record(0, Bytes::new());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        for (offset, append) in (0..).zip(appends) {
            let records = match append {
                Marker => {
                    batch(&template, Some(Bytes::from_static(&[0, 0, 0, 1])), Bytes::from_static(&[0; 6]))
                }
                Message => {
                    let mut value = Vec::new();
                    messages.write(Identity { producer: 0, seq: producer.sent }, &mut value);
                    producer.acks.acknowledge(0, producer.sent, Some(offset));
                    producer.sent += 1;
                    batch(&template, None, value.into())
                }
            };
            let data = PartitionProduceData::default().with_records(Some(records));
            let data = TopicProduceData::default()
                .with_name(wire::topic_name(TOPIC))
                .with_partition_data(vec![data]);
            let request =
                ProduceRequest::default().with_acks(-1).with_timeout_ms(1000).with_topic_data(vec![data]);
            let response: ProduceResponse = runtime.block_on(async {
                let mut connection = Connection::open(bootstrap).await.unwrap();
                connection.call(ApiKey::Produce, 7, &request, RESPONSE_TIMEOUT).await.unwrap()
            });
            assert_eq!(response.responses[0].partition_responses[0].base_offset, offset as i64);
        }
        History {
            run: 7,
            topic: TOPIC.to_owned(),
            message_size: SIZE,
            idempotent: false,
            producers: vec![producer],
            reads: ReadLog::default(),
        }
    }

    #[test]
    fn transaction_markers_are_neither_awaited_nor_reported_as_missing() {
        let cluster = cluster();
        let bootstrap = cluster.bootstrap_servers();
        let history = store(&bootstrap, &[Message, Marker, Message, Message, Marker, Marker]);
        let client = ClusterClient::connect(&bootstrap).unwrap();
        let verified = verify(&client, &history, &Progress::detect()).unwrap();
        assert!(verified.findings.is_clean(), "{:?}", verified.findings);
        assert_eq!((verified.records, verified.findings.stored), (3, 3));
    }

    #[test]
    fn a_topic_that_does_not_exist_is_reported() {
        let cluster = cluster();
        let client = ClusterClient::connect(&cluster.bootstrap_servers()).unwrap();
        let error = reader::whole_topic(&client, "unknown").unwrap_err();
        assert!(matches!(error, ReadError::Client(ClientError::UnknownTopic { .. })), "{error}");
        client.await_leaders(TOPIC, Duration::from_secs(10)).unwrap();
    }
}
