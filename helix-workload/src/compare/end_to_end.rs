//! A librdkafka producer and consumers at the same time. Each message carries the time at which it was
//! sent or due.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng};
use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::{KafkaError, RDKafkaErrorCode};
use rdkafka::producer::{BaseProducer, BaseRecord, DeliveryResult, Producer, ProducerContext};
use rdkafka::{ClientConfig, ClientContext, Message, Offset, TopicPartitionList};

use super::disk_writes::DiskWrites;
use super::error::CompareError;
use super::system::ClusterInfo;
use crate::client::{ClusterClient, TopicSpec, reader_config};
use crate::cluster::DEADLINE;
use crate::process::{Usage, reset_peak, usage, usage_of_all};
use crate::reader::{self, Range};
use crate::wait;

/// A producer with a rate sends what is due this often.
const PACE: Duration = Duration::from_millis(1);
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// What the clients do.
#[derive(Debug, Clone, Copy)]
pub(super) struct Traffic {
    /// `None`: as fast as possible.
    pub(super) messages_per_s: Option<u32>,
    /// Latency counts from when a message was due, so it includes the wait for a backed-up producer.
    pub(super) counts_from_due: bool,
    /// Messages that the producer holds until they are acknowledged.
    pub(super) in_flight: u32,
    pub(super) message_bytes: usize,
    pub(super) linger_ms: u32,
    /// Keys spread the messages over all partitions. Without them, the client fills one batch after the other.
    pub(super) has_keys: bool,
    /// Each one reads every message.
    pub(super) consumers: u32,
}

impl Traffic {
    /// The time that the message with this index carries, or `None` if it is not due yet.
    fn stamp_us(&self, index: u64, start_us: u64, now_us: u64) -> Option<u64> {
        let due_us =
            self.messages_per_s.map_or(now_us, |rate| start_us + index * 1_000_000 / u64::from(rate));
        (due_us <= now_us).then_some(if self.counts_from_due { due_us } else { now_us })
    }
}

/// What happened during the measurement.
pub(super) struct Measured {
    pub(super) seconds: f64,
    pub(super) written_bytes: f64,
    /// By all consumers together.
    pub(super) read_bytes: f64,
    /// From the producer to a consumer.
    pub(super) latency_us: Histogram<u64>,
    pub(super) broker_cpu: Duration,
    pub(super) client_cpu: Duration,
    pub(super) peak_bytes: u64,
    pub(super) disk_per_byte: Option<f64>,
}

impl Measured {
    pub(super) fn latency_ms(&self, quantile: f64) -> f64 {
        self.latency_us.value_at_quantile(quantile) as f64 / 1000.0
    }

    /// The brokers' CPU time per GB that goes in or out.
    pub(super) fn cpu_s_per_gb(&self) -> f64 {
        self.broker_cpu.as_secs_f64() / ((self.written_bytes + self.read_bytes) / 1e9)
    }
}

#[derive(Default)]
struct Deliveries {
    acknowledged: AtomicU64,
    first_error: Mutex<Option<KafkaError>>,
}

impl ClientContext for Deliveries {}

impl ProducerContext for Deliveries {
    type DeliveryOpaque = ();

    fn delivery(&self, result: &DeliveryResult<'_>, (): ()) {
        match result {
            Ok(_) => drop(self.acknowledged.fetch_add(1, Relaxed)),
            Err((error, _)) => drop(self.first_error.lock().get_or_insert_with(|| error.clone())),
        }
    }
}

struct Run<'a> {
    info: &'a ClusterInfo,
    topic: &'a TopicSpec,
    traffic: Traffic,
    producer: BaseProducer<Deliveries>,
    begun: Instant,
    is_measured: AtomicBool,
    stops_writing: AtomicBool,
    stops_reading: AtomicBool,
    read: AtomicU64,
}

fn invalid(error: impl std::fmt::Display) -> CompareError {
    CompareError::Invalid(format!("a client failed: {error}"))
}

/// Measures from the end of a topic. Fails unless every consumer gets every new message.
pub(super) fn measure(
    info: &ClusterInfo,
    topic: &TopicSpec,
    traffic: Traffic,
    [warm_up, measured]: [Duration; 2],
) -> Result<Measured, CompareError> {
    let earlier = reader::whole_topic(&ClusterClient::new(&info.bootstrap)?, &topic.name)?;
    let producer = ClientConfig::new()
        .set("bootstrap.servers", &info.bootstrap)
        .set("enable.idempotence", "true")
        .set("linger.ms", traffic.linger_ms.to_string())
        .set("queue.buffering.max.messages", traffic.in_flight.to_string())
        .create_with_context(Deliveries::default())
        .map_err(invalid)?;
    let [is_measured, stops_writing, stops_reading] = [false; 3].map(AtomicBool::new);
    let (begun, read) = (Instant::now(), AtomicU64::new(0));
    let run = Run { info, topic, traffic, producer, begun, is_measured, stops_writing, stops_reading, read };
    thread::scope(|scope| {
        let consumers: Vec<_> =
            (0..traffic.consumers).map(|_| scope.spawn(|| run.consume(&earlier))).collect();
        let outcome = run.connect().and_then(|()| run.load(warm_up, measured));
        run.stops_reading.store(true, Relaxed);
        let latencies: Vec<_> = consumers.into_iter().map(joined).collect::<Result<_, _>>()?;
        let mut outcome = outcome?;
        latencies.iter().try_for_each(|latency_us| outcome.latency_us.add(latency_us)).map_err(invalid)?;
        Ok(outcome)
    })
}

fn joined<T>(thread: thread::ScopedJoinHandle<'_, T>) -> T {
    thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn histogram() -> Result<Histogram<u64>, CompareError> {
    Histogram::new(3).map_err(invalid)
}

impl Run<'_> {
    /// Passes a message through each partition. Otherwise the load would begin with a backlog, because the
    /// clients need up to a second to start.
    fn connect(&self) -> Result<(), CompareError> {
        let value = vec![0; self.traffic.message_bytes];
        for partition in 0..self.topic.partitions as i32 {
            let record = BaseRecord::<[u8], [u8]>::to(&self.topic.name).partition(partition);
            self.producer.send(record.payload(&value[..])).map_err(|(error, _)| invalid(error))?;
        }
        self.flush()?;
        self.await_consumers()
    }

    fn load(&self, warm_up: Duration, measured: Duration) -> Result<Measured, CompareError> {
        thread::scope(|scope| {
            let producer = scope.spawn(|| self.produce());
            thread::sleep(warm_up);
            let outcome = self.watch(measured);
            self.stops_writing.store(true, Relaxed);
            let complete = joined(producer).and_then(|()| self.await_consumers());
            outcome.and_then(|outcome| complete.map(|()| outcome))
        })
    }

    fn watch(&self, time: Duration) -> Result<Measured, CompareError> {
        let counts = || [&self.producer.context().acknowledged, &self.read].map(|count| count.load(Relaxed));
        self.info.pids.iter().try_for_each(|pid| reset_peak(*pid))?;
        let (cpu, [written, read], started) = (usage_of_all(&self.info.pids)?.cpu, counts(), Instant::now());
        let (disk, client_cpu) = (DiskWrites::begin(&self.info.pids), usage(std::process::id())?.cpu);
        self.is_measured.store(true, Relaxed);
        thread::sleep(time);
        self.is_measured.store(false, Relaxed);
        let (Usage { cpu: cpu_after, peak_bytes, .. }, after) = (usage_of_all(&self.info.pids)?, counts());
        let bytes = |messages: u64| messages as f64 * self.traffic.message_bytes as f64;
        Ok(Measured {
            seconds: started.elapsed().as_secs_f64(),
            written_bytes: bytes(after[0] - written),
            read_bytes: bytes(after[1] - read),
            latency_us: histogram()?,
            broker_cpu: cpu_after - cpu,
            client_cpu: usage(std::process::id())?.cpu - client_cpu,
            peak_bytes,
            disk_per_byte: disk.per_byte(bytes(after[0] - written)),
        })
    }

    fn now_us(&self) -> u64 {
        self.begun.elapsed().as_micros() as u64
    }

    fn produce(&self) -> Result<(), CompareError> {
        let mut random = rand::rngs::SmallRng::seed_from_u64(1);
        let mut value = vec![0; self.traffic.message_bytes];
        random.fill(&mut value[..]);
        let (mut sent, start_us) = (0, self.now_us());
        while !self.stops_writing.load(Relaxed) {
            let Some(stamp_us) = self.traffic.stamp_us(sent, start_us, self.now_us()) else {
                self.take_deliveries();
                continue;
            };
            value[..8].copy_from_slice(&stamp_us.to_le_bytes());
            let key: [u8; 4] = random.random();
            let record = BaseRecord::<[u8], [u8]>::to(&self.topic.name).payload(&value[..]);
            match self.producer.send(if self.traffic.has_keys { record.key(&key[..]) } else { record }) {
                Ok(()) => sent += 1,
                Err((KafkaError::MessageProduction(RDKafkaErrorCode::QueueFull), _)) => {
                    self.take_deliveries();
                }
                Err((error, _)) => return Err(invalid(error)),
            }
        }
        self.flush()
    }

    fn flush(&self) -> Result<(), CompareError> {
        self.producer.flush(DEADLINE).map_err(invalid)?;
        self.producer.context().first_error.lock().take().map_or(Ok(()), |error| Err(invalid(error)))
    }

    /// Waits a moment. The library's own wait spins for the last millisecond.
    fn take_deliveries(&self) {
        thread::sleep(PACE);
        let acknowledged = || self.producer.context().acknowledged.load(Relaxed);
        let mut before = None;
        while before.replace(acknowledged()) != Some(acknowledged()) {
            self.producer.poll(Duration::ZERO);
        }
    }

    fn consume(&self, earlier: &[Range]) -> Result<Histogram<u64>, CompareError> {
        let mut config = reader_config(&self.info.bootstrap);
        let consumer: BaseConsumer = config.set("fetch.queue.backoff.ms", "5").create().map_err(invalid)?;
        let mut all = TopicPartitionList::new();
        for range in earlier {
            let end = Offset::Offset(range.end as i64);
            all.add_partition_offset(&self.topic.name, range.partition, end).map_err(invalid)?;
        }
        consumer.assign(&all).map_err(invalid)?;
        let mut latency_us = histogram()?;
        while !self.stops_reading.load(Relaxed) {
            // The client recovers from errors by itself. If it does not, messages are missing at the end.
            let Some(Ok(message)) = consumer.poll(POLL_TIMEOUT) else { continue };
            let sent_us =
                message.payload().and_then(|value| value.first_chunk()).ok_or_else(|| invalid("no time"))?;
            self.read.fetch_add(1, Relaxed);
            if self.is_measured.load(Relaxed) {
                latency_us
                    .record(self.now_us().saturating_sub(u64::from_le_bytes(*sent_us)))
                    .map_err(invalid)?;
            }
        }
        Ok(latency_us)
    }

    fn await_consumers(&self) -> Result<(), CompareError> {
        let expected = self.producer.context().acknowledged.load(Relaxed) * u64::from(self.traffic.consumers);
        Ok(wait::until("the consumers to get every message once", DEADLINE, || {
            match self.read.load(Relaxed) {
                read if read == expected => Ok(()),
                read => Err(format!("they have {read} of {expected}")),
            }
        })?)
    }
}

#[cfg(test)]
mod tests {
    use super::super::rows_consumers::QUIET;
    use super::*;

    #[test]
    fn a_late_message_can_carry_the_time_at_which_it_was_due() {
        let sent = Traffic { messages_per_s: Some(1000), counts_from_due: false, ..QUIET };
        let due = Traffic { counts_from_due: true, ..sent };
        assert_eq!([sent, due].map(|traffic| traffic.stamp_us(3, 500, 9000)), [Some(9000), Some(3500)]);
        assert_eq!([sent, due].map(|traffic| traffic.stamp_us(3, 500, 3499)), [None, None]);
        assert_eq!(Traffic { messages_per_s: None, ..due }.stamp_us(3, 500, 600), Some(600));
    }
}
