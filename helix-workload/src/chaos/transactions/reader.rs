//! A `read_committed` consumer of all outputs, which passes every record to the checker.

use std::collections::BTreeSet;
use std::time::Duration;

use rdkafka::consumer::{BaseConsumer, Consumer};
use rdkafka::error::KafkaResult;
use rdkafka::{Message, Offset, TopicPartitionList};

use super::checker::Reader;
use super::shared::Shared;
use super::topics::{END, InputCopy, OUTPUT_PARTITIONS, OUTPUTS};
use crate::client::reader_config;

const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// Reads until every partition has ended, or until it is told to stop. Returns the partitions that have not.
pub(super) fn read(shared: &Shared, reader: Reader) -> KafkaResult<BTreeSet<(&'static str, i32)>> {
    let partitions = |topic| (0..OUTPUT_PARTITIONS as i32).map(move |partition| (topic, partition));
    let mut unfinished: BTreeSet<(&str, i32)> = OUTPUTS.into_iter().flat_map(partitions).collect();
    let mut assignment = TopicPartitionList::new();
    for (topic, partition) in &unfinished {
        assignment.add_partition_offset(topic, *partition, Offset::Offset(0))?;
    }
    let consumer: BaseConsumer =
        reader_config(&shared.bootstrap).set("isolation.level", "read_committed").create()?;
    consumer.assign(&assignment)?;
    while !unfinished.is_empty() && !shared.stop_readers.is_requested() {
        // The library recovers from unreachable brokers. After any other error the partition stays unfinished.
        let Some(Ok(record)) = consumer.poll(POLL_TIMEOUT) else { continue };
        let output = usize::from(record.topic() == OUTPUTS[1]);
        if record.key() == Some(END) {
            unfinished.remove(&(OUTPUTS[output], record.partition()));
        } else {
            shared.checker.lock().read(reader, output, InputCopy::parse(record.key(), record.payload()));
        }
    }
    Ok(unfinished)
}
