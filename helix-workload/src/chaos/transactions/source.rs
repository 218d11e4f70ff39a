//! The consumer from which a worker takes its inputs. Only committed offsets tell it where to continue.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::consumer::{BaseConsumer, Consumer, ConsumerContext, ConsumerGroupMetadata, Rebalance};
use rdkafka::error::{KafkaError, KafkaResult};
use rdkafka::{ClientConfig, ClientContext, Message, Offset, TopicPartitionList};

use super::shared::{Failure, STEP_TIMEOUT};
use super::topics::{self, INPUT_PARTITIONS, INPUTS};
use crate::chaos::subscriber::Subscriber;
use crate::client::{ClusterClient, REQUEST_TIMEOUT, reader_config};
use crate::cluster::DEADLINE;
use crate::wait;

/// How long inputs are collected for one transaction.
const BATCH_TIME: Duration = Duration::from_millis(150);
/// Enough to catch up quickly after a fault.
const MAX_BATCH_INPUTS: usize = 1000;
/// librdkafka recovers from most errors, but never starts a partition whose offset it has failed to fetch. A
/// consumer that gets no input for so long after an error is replaced.
const RECOVERY_TIME: Duration = Duration::from_secs(8);

/// The inputs of one transaction.
#[derive(Default)]
pub(super) struct Batch {
    pub(super) inputs: Vec<u32>,
    /// By partition, the offset after them.
    pub(super) next_offsets: BTreeMap<i32, i64>,
    /// The member and generation that have read them.
    pub(super) membership: Option<Arc<ConsumerGroupMetadata>>,
}

impl Batch {
    pub(super) fn offsets(&self, topic: &str) -> KafkaResult<TopicPartitionList> {
        let mut offsets = TopicPartitionList::new();
        for (partition, offset) in &self.next_offsets {
            offsets.add_partition_offset(topic, *partition, Offset::Offset(*offset))?;
        }
        Ok(offsets)
    }
}

#[derive(Default)]
struct Context {
    has_rebalanced: AtomicBool,
    /// Taken at the assignment: the library forgets it when the member is removed, and a coordinator can't
    /// fence a commit without it.
    membership: Mutex<Option<Arc<ConsumerGroupMetadata>>>,
}

impl ClientContext for Context {}

impl ConsumerContext for Context {
    fn post_rebalance(&self, consumer: &BaseConsumer<Self>, rebalance: &Rebalance<'_>) {
        self.has_rebalanced.store(true, Ordering::Relaxed);
        if matches!(rebalance, Rebalance::Assign(_)) {
            *self.membership.lock() = consumer.group_metadata().map(Arc::new);
        }
    }
}

pub(super) struct Source {
    consumer: Subscriber<Context>,
    topic: &'static str,
    /// The first error since the last input.
    failed: Option<(Instant, KafkaError)>,
}

/// The group of an input topic has the topic's name.
fn config(bootstrap: &str, topic: &str) -> ClientConfig {
    let mut config = reader_config(bootstrap);
    config
        .set("group.id", topic)
        // This also makes the consumer wait for offsets whose transaction has not ended.
        .set("isolation.level", "read_committed")
        .set("auto.offset.reset", "earliest")
        .set("session.timeout.ms", "6000")
        .set("heartbeat.interval.ms", "500")
        .set("max.poll.interval.ms", "15000")
        .set("fetch.wait.max.ms", "100")
        .set("socket.timeout.ms", STEP_TIMEOUT.as_millis().to_string());
    config
}

impl Source {
    /// Joins the group of the shared inputs.
    pub(super) fn shared(bootstrap: &str) -> KafkaResult<Self> {
        let source = Self::new(bootstrap, INPUTS[0])?;
        source.consumer.subscribe(&[source.topic])?;
        Ok(source)
    }

    /// Reads a partition that no other worker does.
    pub(super) fn own(bootstrap: &str, partition: i32) -> KafkaResult<Self> {
        let source = Self::new(bootstrap, INPUTS[1])?;
        let mut assignment = TopicPartitionList::new();
        assignment.add_partition_offset(source.topic, partition, Offset::Stored)?;
        source.consumer.assign(&assignment)?;
        Ok(source)
    }

    fn new(bootstrap: &str, topic: &'static str) -> KafkaResult<Self> {
        let consumer = config(bootstrap, topic).create_with_context(Context::default())?;
        Ok(Self { consumer: Subscriber::new(consumer), topic, failed: None })
    }

    /// The next inputs, if there are any.
    pub(super) fn next_batch(&mut self) -> Result<Batch, Failure> {
        let (until, context) = (Instant::now() + BATCH_TIME, self.consumer.context());
        let mut batch = Batch::default();
        while batch.inputs.len() < MAX_BATCH_INPUTS
            && let Some(left) = until.checked_duration_since(Instant::now())
        {
            let polled = self.consumer.poll(left);
            // All partitions begin at their committed offsets again.
            if context.has_rebalanced.swap(false, Ordering::Relaxed) {
                batch = Batch::default();
            }
            match polled {
                None => {}
                Some(Err(error)) => _ = self.failed.get_or_insert((Instant::now(), error)),
                Some(Ok(record)) => {
                    self.failed = None;
                    batch.inputs.push(topics::number(record.payload()).ok_or("an input is not a number")?);
                    batch.next_offsets.insert(record.partition(), record.offset() + 1);
                }
            }
        }
        if let Some((_, error)) = self.failed.take_if(|(since, _)| since.elapsed() > RECOVERY_TIME) {
            return Err(format!("the consumer has got no input since this error: {error}").into());
        }
        batch.membership.clone_from(&context.membership.lock());
        Ok(batch)
    }

    /// Goes back to the committed offsets in the partitions of a batch.
    pub(super) fn rewind(&self, batch: &Batch) -> Result<(), Failure> {
        for one in self.consumer.committed_offsets(batch.offsets(self.topic)?, STEP_TIMEOUT)?.elements() {
            one.error()?;
            let offset = Offset::Offset(next_offset(one.offset()));
            self.consumer.seek(self.topic, one.partition(), offset, STEP_TIMEOUT)?;
        }
        Ok(())
    }
}

/// Without a committed offset, a partition begins at 0.
fn next_offset(committed: Offset) -> i64 {
    if let Offset::Offset(offset) = committed { offset } else { 0 }
}

/// Waits until the committed offsets of a topic's group are at its end, and none waits for a transaction.
pub(super) fn await_consumed(client: &ClusterClient, topic: &str) -> Result<(), Failure> {
    let consumer: BaseConsumer = config(client.bootstrap(), topic).create()?;
    Ok(wait::until(format!("the workers to consume {topic}"), DEADLINE, || {
        check_consumed(client, &consumer, topic).map_err(|error| error.to_string())
    })?)
}

fn check_consumed(client: &ClusterClient, consumer: &BaseConsumer, topic: &str) -> Result<(), Failure> {
    let mut partitions = TopicPartitionList::new();
    partitions.add_partition_range(topic, 0, INPUT_PARTITIONS as i32 - 1);
    for one in consumer.committed_offsets(partitions, REQUEST_TIMEOUT)?.elements() {
        one.error()?;
        let (next, (_, end)) = (next_offset(one.offset()), client.watermarks(topic, one.partition())?);
        if u64::try_from(next) != Ok(end) {
            return Err(format!("partition {} is at offset {next} of {end}", one.partition()).into());
        }
    }
    Ok(())
}
