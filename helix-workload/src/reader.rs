//! Reads ranges of partitions, each record once and in order.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaError;
use rdkafka::message::Message;
use rdkafka::{Offset, TopicPartitionList};

use crate::client::{ClientError, ClusterClient, REQUEST_TIMEOUT, reader_config};
use crate::wait;

/// Reading fails after this time without a record.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
const PROGRESS_INTERVAL: Duration = Duration::from_millis(20);
const POLL_TIMEOUT: Duration = Duration::from_millis(200);

/// A range of offsets of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Range {
    /// The partition.
    pub partition: i32,
    /// The first offset.
    pub start: u64,
    /// The offset after the last one.
    pub end: u64,
}

/// Counts records and bytes while readers run, to show progress.
#[derive(Debug, Default)]
pub struct ReadCounters {
    /// The number of records.
    pub records: AtomicU64,
    /// The size of their values in bytes.
    pub bytes: AtomicU64,
}

/// A topic could not be read completely.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The client could not be created, or its request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The client library failed.
    #[error("reading {topic}: {source}")]
    Kafka {
        /// The topic.
        topic: String,
        /// The error of the library.
        source: Box<KafkaError>,
    },
    /// The headers of the batches could not be read.
    #[error("reading the batch headers of {topic}-{partition} where it has no records: {source}")]
    Batches {
        /// The topic.
        topic: String,
        /// The partition.
        partition: i32,
        /// The error.
        source: io::Error,
    },
    /// No record arrived for a long time.
    #[error(
        "no record of {topic} arrived for {STALL_TIMEOUT:?}: partition {partition} is at offset {next} of {end}; \
         last error of the client: {last_error}"
    )]
    Stalled {
        /// The topic.
        topic: String,
        /// A partition that is not finished.
        partition: i32,
        /// The next expected offset.
        next: u64,
        /// The end of its range.
        end: u64,
        /// The last error of the library.
        last_error: String,
    },
}

/// The ranges from the first to the last record that each partition of a topic has now.
pub fn whole_topic(client: &ClusterClient, topic: &str) -> Result<Vec<Range>, ReadError> {
    client.require_topic(topic)?;
    let view = client.await_leaders(topic, Duration::from_secs(30))?;
    let mut ranges = Vec::new();
    for led in view.partitions {
        let what = format!("the offsets of {topic}-{}", led.partition);
        let (start, end) = wait::until(what, Duration::from_secs(30), || {
            client.watermarks(topic, led.partition).map_err(|error| error.to_string())
        })
        .map_err(ClientError::from)?;
        ranges.push(Range { partition: led.partition, start, end });
    }
    Ok(ranges)
}

/// Reads all ranges on up to `readers` threads, each record once and in the order of its partition. Calls
/// `on_progress` regularly.
pub fn read_in_parallel(
    bootstrap: &str,
    topic: &str,
    ranges: &[Range],
    readers: usize,
    counters: &ReadCounters,
    mut on_progress: impl FnMut(),
) -> Result<(), ReadError> {
    std::thread::scope(|scope| {
        let readers: Vec<_> = distribute(ranges, readers)
            .into_iter()
            .map(|share| scope.spawn(move || read(bootstrap, topic, &share, counters, |_, _, _| {})))
            .collect();
        while readers.iter().any(|reader| !reader.is_finished()) {
            std::thread::sleep(PROGRESS_INTERVAL);
            on_progress();
        }
        readers.into_iter().try_for_each(|reader| match reader.join() {
            Ok(outcome) => outcome,
            Err(panic) => std::panic::resume_unwind(panic),
        })
    })
}

/// Distributes the ranges over at most `readers` readers so that each gets about as many records.
pub fn distribute(ranges: &[Range], readers: usize) -> Vec<Vec<Range>> {
    let mut sorted = ranges.to_vec();
    sorted.sort_by_key(|range| std::cmp::Reverse(range.end.saturating_sub(range.start)));
    let mut shares = vec![Vec::new(); readers.clamp(1, ranges.len().max(1))];
    for range in sorted {
        if let Some(share) = shares.iter_mut().min_by_key(|share: &&mut Vec<Range>| {
            share.iter().map(|range| range.end - range.start).sum::<u64>()
        }) {
            share.push(range);
        }
    }
    shares
}

/// Reads all of `ranges` with one client and passes each record (partition, offset, value) to `on_record`.
pub fn read(
    bootstrap: &str,
    topic: &str,
    ranges: &[Range],
    counters: &ReadCounters,
    mut on_record: impl FnMut(i32, u64, &[u8]),
) -> Result<(), ReadError> {
    let failed = |source| ReadError::Kafka { topic: topic.to_owned(), source: Box::new(source) };
    let mut remaining = Remaining::of(ranges);
    if remaining.open.is_empty() {
        return Ok(());
    }
    let mut config = reader_config(bootstrap);
    // If records are deleted during the read, the client starts again at the earliest offset; records read
    // twice are then skipped.
    config.set("enable.partition.eof", "true").set("auto.offset.reset", "earliest");
    // By default the client pauses for a second whenever its queue is full.
    config.set("fetch.queue.backoff.ms", "5");
    let consumer: BaseConsumer = config.create().map_err(failed)?;
    assign(&consumer, topic, remaining.open.values()).map_err(failed)?;
    let mut last_record = Instant::now();
    let mut last_error = String::from("none");
    while !remaining.open.is_empty() {
        match consumer.poll(POLL_TIMEOUT) {
            Some(Ok(record)) => {
                last_record = Instant::now();
                let offset = u64::try_from(record.offset()).unwrap_or(0);
                if remaining.take(record.partition(), offset) {
                    let value = record.payload().unwrap_or_default();
                    counters.records.fetch_add(1, Ordering::Relaxed);
                    counters.bytes.fetch_add(value.len() as u64, Ordering::Relaxed);
                    on_record(record.partition(), offset, value);
                }
            }
            Some(Err(KafkaError::PartitionEOF(partition))) => {
                if let Err(error) = remaining.partition_ended(&consumer, topic, partition) {
                    last_error = error.to_string();
                }
            }
            Some(Err(error)) => last_error = error.to_string(),
            None => {}
        }
        if last_record.elapsed() > STALL_TIMEOUT
            && let Some(range) = remaining.open.values().min_by_key(|range| range.partition)
        {
            let Range { partition, start: next, end } = *range;
            return Err(ReadError::Stalled { topic: topic.to_owned(), partition, next, end, last_error });
        }
    }
    Ok(())
}

/// The records still to be read.
struct Remaining {
    /// The remaining range of each partition.
    open: HashMap<i32, Range>,
    /// Partitions whose leaders have confirmed that they reach the end of their ranges. The client reads such
    /// a partition again from its position, and has finished it when it reaches the end a second time.
    reaches_end: HashSet<i32>,
}

impl Remaining {
    fn of(ranges: &[Range]) -> Self {
        let open = ranges.iter().filter(|range| range.start < range.end);
        Self { open: open.map(|range| (range.partition, *range)).collect(), reaches_end: HashSet::new() }
    }

    /// Whether this record is still to be read. If it is, the range then starts at the offset after it.
    fn take(&mut self, partition: i32, offset: u64) -> bool {
        let Some(range) = self.open.get_mut(&partition) else { return false };
        let wanted = (range.start..range.end).contains(&offset);
        if wanted {
            range.start = offset + 1;
        }
        // The last offsets of a range may have no record. A record after them then shows that the range is
        // finished.
        if offset + 1 >= range.end {
            self.open.remove(&partition);
        }
        wanted
    }

    /// Handles the end of a partition when the last offset of its range had no record: there is a transaction
    /// marker, or compaction has removed the record.
    ///
    /// For a moment after a failover a partition may seem to end too early. So this first asks the leader
    /// whether the partition reaches the end of the range.
    fn partition_ended(
        &mut self,
        consumer: &BaseConsumer,
        topic: &str,
        partition: i32,
    ) -> Result<(), KafkaError> {
        let Some(range) = self.open.get(&partition) else { return Ok(()) };
        if self.reaches_end.contains(&partition) {
            self.open.remove(&partition);
            return Ok(());
        }
        let (_, end) = consumer.fetch_watermarks(topic, partition, REQUEST_TIMEOUT)?;
        if u64::try_from(end).unwrap_or(0) >= range.end {
            self.reaches_end.insert(partition);
        }
        let next = Offset::Offset(i64::try_from(range.start).unwrap_or(i64::MAX));
        consumer.seek(topic, partition, next, REQUEST_TIMEOUT)
    }
}

fn assign<'a>(
    consumer: &BaseConsumer,
    topic: &str,
    ranges: impl Iterator<Item = &'a Range>,
) -> Result<(), KafkaError> {
    let mut assignment = TopicPartitionList::new();
    for range in ranges {
        let start = Offset::Offset(i64::try_from(range.start).unwrap_or(i64::MAX));
        assignment.add_partition_offset(topic, range.partition, start)?;
    }
    consumer.assign(&assignment)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_are_distributed_evenly_and_each_one_once() {
        let ranges: Vec<Range> = (0..5).map(|partition| Range { partition, start: 0, end: 100 }).collect();
        let shares = distribute(&ranges, 2);
        assert_eq!(shares.len(), 2);
        let mut dealt: Vec<i32> = shares.iter().flatten().map(|range| range.partition).collect();
        dealt.sort_unstable();
        assert_eq!(dealt, [0, 1, 2, 3, 4]);
        assert!(shares.iter().all(|share| share.len() >= 2));
        assert_eq!(distribute(&ranges[..1], 4).len(), 1);
        assert_eq!(distribute(&[], 4), vec![Vec::new()]);
    }
}
