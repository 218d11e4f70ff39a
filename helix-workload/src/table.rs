//! A table in a compacted topic with one partition. Its updates follow from their numbers, and one idempotent
//! producer writes them, so each has its number as offset. A reader can therefore tell from any records whether they
//! make up the right table.

use std::ops::Range;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseRecord, DeliveryResult, Producer, ProducerContext, ThreadedProducer};
use rdkafka::{ClientConfig, ClientContext, Message};

use crate::client::{ClientError, ClusterClient, TopicSpec};
use crate::cluster::DEADLINE;
use crate::reader::{self, ReadCounters, ReadError};
use crate::wait::{self, TimedOut};

/// A writer that is ahead of its rate, or whose queue is full, waits this long.
const PACE: Duration = Duration::from_millis(1);
/// The latency of one in this many updates is recorded.
const SAMPLED: u64 = 16;

/// The table could not be written or read, or is wrong.
#[derive(Debug, thiserror::Error)]
pub enum TableError {
    /// The topic could not be created.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The producer has failed.
    #[error("writing the table: {0}")]
    Write(#[from] KafkaError),
    /// The consumer has failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// It was not compacted in time.
    #[error(transparent)]
    TimedOut(#[from] TimedOut),
    /// A reader has got a value, and not the tombstone after it. That may happen if it changes to another replica.
    #[error("key {key} is deleted at offset {deleted}, and is back with its value at {found}")]
    Back {
        /// The key.
        key: u64,
        /// The offset of the tombstone.
        deleted: u64,
        /// The offset of the value.
        found: u64,
    },
    /// Any other wrong result.
    #[error("{0}")]
    Wrong(String),
}

/// The shape of a table.
#[derive(Debug, Clone)]
pub struct Table {
    /// Its topic, with one partition.
    pub topic: TopicSpec,
    /// So many keys are in use at a time. The first updates set one after the other, the later ones any of them.
    pub keys: u64,
    /// After so many updates, the oldest key is left as it is for good, and a new one comes into use.
    pub new_key_every: u64,
    /// At least 8.
    pub value_bytes: usize,
    /// Whether a quarter of the updates delete their keys.
    pub has_tombstones: bool,
    /// The producer's `compression.type`.
    pub compression: &'static str,
}

/// What a reader has found.
#[derive(Debug, Clone, Copy)]
pub struct Restored {
    /// The offset after the last record.
    pub end: u64,
    /// The records that it got.
    pub records: u64,
    /// The keys that were ever written, up to `end`.
    pub keys: u64,
    /// How long the reading took.
    pub took: Duration,
}

struct Deliveries {
    latency_us: Mutex<Histogram<u64>>,
    first_error: Mutex<Option<TableError>>,
}

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    /// The number of the update, and for some the time at which it was sent.
    type DeliveryOpaque = Box<(u64, Option<Instant>)>;

    fn delivery(&self, result: &DeliveryResult<'_>, sent: Self::DeliveryOpaque) {
        let (number, sent) = *sent;
        let error = match result {
            // The offset of a batch that was sent twice may be unknown.
            Ok(message) if u64::try_from(message.offset()).is_ok_and(|offset| offset != number) => {
                TableError::Wrong(format!("update {number} has got offset {}", message.offset()))
            }
            Ok(_) => {
                if let Some(sent) = sent {
                    self.latency_us.lock().saturating_record(sent.elapsed().as_micros() as u64);
                }
                return;
            }
            Err((error, _)) => error.clone().into(),
        };
        self.first_error.lock().get_or_insert(error);
    }
}

/// Spreads consecutive numbers evenly.
const fn mix(number: u64) -> u64 {
    let mixed = (number ^ number >> 31).wrapping_mul(0x9E37_79B9_7F4A_7C15);
    (mixed ^ mixed >> 29).wrapping_mul(0xBF58_476D_1CE4_E5B9) >> 16
}

impl Table {
    /// A small table with tombstones, whose topic has these configurations besides its policy.
    pub fn small(name: &str, replicas: u32, settings: &[(&str, &str)]) -> Self {
        let settings = [("cleanup.policy", "compact")].iter().chain(settings);
        let settings = settings.map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let topic = TopicSpec { settings, ..TopicSpec::new(name, 1, Some(replicas)) };
        Self {
            topic,
            keys: 100,
            new_key_every: 20,
            value_bytes: 200,
            has_tombstones: true,
            compression: "lz4",
        }
    }

    const fn key(&self, number: u64) -> u64 {
        (if number < self.keys { number } else { mix(number) % self.keys }) + number / self.new_key_every
    }

    const fn is_tombstone(&self, number: u64) -> bool {
        self.has_tombstones && mix(!number).is_multiple_of(4)
    }

    /// Creates the topic.
    pub fn create(&self, bootstrap: &str) -> Result<(), TableError> {
        ClusterClient::new(bootstrap)?.ensure_topic(&self.topic, DEADLINE)?;
        Ok(())
    }

    /// Writes these updates, which must be the next ones, at a rate or as fast as possible. Returns their latency.
    pub fn write(
        &self,
        bootstrap: &str,
        numbers: Range<u64>,
        per_s: Option<u64>,
    ) -> Result<Histogram<u64>, TableError> {
        self.write_while(bootstrap, numbers, per_s, |_| true)
    }

    /// The same, but asks `proceeds` before each update.
    pub fn write_while(
        &self,
        bootstrap: &str,
        numbers: Range<u64>,
        per_s: Option<u64>,
        proceeds: impl Fn(u64) -> bool,
    ) -> Result<Histogram<u64>, TableError> {
        let latency_us = Histogram::new_with_max(1 << 32, 3).expect("three digits are allowed");
        let producer: ThreadedProducer<Deliveries> = ClientConfig::new()
            .set("bootstrap.servers", bootstrap)
            .set("enable.idempotence", "true")
            .set("compression.type", self.compression)
            .create_with_context(Deliveries { latency_us: latency_us.into(), first_error: None.into() })?;
        let (begun, first) = (Instant::now(), numbers.start);
        let mut value: Vec<u8> = (0..self.value_bytes as u64).map(|at| mix(at) as u8).collect();
        for number in numbers.take_while(|number| proceeds(*number)) {
            while per_s
                .is_some_and(|per_s| begun.elapsed().as_millis() as u64 * per_s < (number - first) * 1000)
            {
                std::thread::sleep(PACE);
            }
            value[..8].copy_from_slice(&number.to_le_bytes());
            let key = self.key(number).to_be_bytes();
            let sent = Box::new((number, number.is_multiple_of(SAMPLED).then(Instant::now)));
            let mut record = BaseRecord::with_opaque_to(&self.topic.name, sent).partition(0).key(&key[..]);
            record.payload = (!self.is_tombstone(number)).then_some(&value[..]);
            while let Err((error, refused)) = producer.send(record) {
                if error != KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull) {
                    return Err(error.into());
                }
                record = refused;
                std::thread::sleep(PACE);
            }
        }
        producer.flush(DEADLINE)?;
        let Deliveries { latency_us, first_error } = &**producer.context();
        first_error.lock().take().map_or_else(|| Ok(latency_us.lock().clone()), Err)
    }

    /// Reads the topic from its start, and checks the table. `sent` tells how many updates may have been written:
    /// those that come too late for the reader may still have superseded others.
    pub fn restore(&self, bootstrap: &str, sent: impl Fn() -> u64) -> Result<Restored, TableError> {
        let ranges = reader::whole_topic(&ClusterClient::new(bootstrap)?, &self.topic.name)?;
        let end = ranges.first().map_or(0, |range| range.end);
        let (mut read, mut wrong) = (Vec::new(), None);
        let (counters, begun) = (ReadCounters::default(), Instant::now());
        reader::read(bootstrap, &self.topic.name, &ranges, &counters, |_, offset, value| {
            if value.first_chunk() != (!self.is_tombstone(offset)).then_some(&offset.to_le_bytes()) {
                wrong.get_or_insert(offset);
            }
            self.note(&mut read, offset);
        })?;
        let took = begun.elapsed();
        if let Some(offset) = wrong {
            return Err(TableError::Wrong(format!(
                "the record at offset {offset} is not the one that was written"
            )));
        }
        let keys = self.check(&read, end, sent().max(end))?;
        Ok(Restored { end, records: counters.records.into_inner(), keys, took })
    }

    /// Keeps for each key the offset after its newest update; 0 stands for none.
    fn note(&self, newest: &mut Vec<u64>, number: u64) {
        let key = self.key(number) as usize;
        newest.resize(newest.len().max(key + 1), 0);
        newest[key] = number + 1;
    }

    /// Returns the number of keys.
    fn check(&self, read: &[u64], end: u64, sent: u64) -> Result<u64, TableError> {
        let mut newest = Vec::new();
        (0..sent).for_each(|number| self.note(&mut newest, number));
        let mut keys = 0;
        for (key, after) in (0..).zip(newest).filter(|(_, after)| (1..=end).contains(after)) {
            keys += 1;
            let (newest, found) = (after - 1, read.get(key as usize).and_then(|after| after.checked_sub(1)));
            if !self.is_tombstone(newest) && found != Some(newest) {
                return Err(TableError::Wrong(format!(
                    "key {key} is set at offset {newest}, but a reader gets {found:?}"
                )));
            }
            if let Some(found) = found.filter(|found| self.is_tombstone(newest) && !self.is_tombstone(*found))
            {
                return Err(TableError::Back { key, deleted: newest, found });
            }
        }
        Ok(keys)
    }

    /// Waits until no key has more than one record. Nobody may write meanwhile.
    pub fn await_compacted(&self, bootstrap: &str) -> Result<Restored, TableError> {
        wait::until(format!("the compaction of {}", self.topic.name), DEADLINE, || {
            match self.restore(bootstrap, || 0) {
                Ok(found) if found.records > found.keys => Err(format!("{found:?}")),
                outcome => Ok(outcome),
            }
        })?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_value_and_a_key_that_is_back_are_found() {
        let table = Table::small("t", 1, &[]);
        let check_without = |is_missing: &dyn Fn(u64) -> bool, end, sent| {
            let mut read = Vec::new();
            (0..end).filter(|number| !is_missing(*number)).for_each(|number| table.note(&mut read, number));
            table.check(&read, end, sent)
        };
        let is_superseded = |number| (number + 1..2000).any(|later| table.key(later) == table.key(number));
        assert!(
            check_without(&|number| is_superseded(number) || table.is_tombstone(number), 2000, 2000).is_ok()
        );
        assert!(check_without(&is_superseded, 1500, 2000).is_ok());
        assert!(matches!(check_without(&is_superseded, 1500, 1500), Err(TableError::Wrong(_))));
        let without_tombstones = check_without(&|number| table.is_tombstone(number), 2000, 2000);
        assert!(matches!(without_tombstones, Err(TableError::Back { .. })));
    }
}
