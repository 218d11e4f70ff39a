//! Reads the committed records of partitions.

use std::collections::{BTreeMap, HashSet};
use std::io;
use std::time::Duration;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse};
use kafka_protocol::records::RecordBatchDecoder;

use super::brokers::Brokers;
use super::error::RequestError;
use crate::wire::{self, LAST_OFFSET_DELTA_AT, LENGTH_ENDS_AT, invalid_data, topic_name};

const READ_COMMITTED: i8 = 1;
const PARTITION_FETCH_BYTES: i32 = 1 << 20;
const FETCH_BYTES: i32 = 8 << 20;
/// The key of an abort marker: version 0, type 0.
const ABORT_KEY: [u8; 4] = [0; 4];

/// A record of a committed transaction, or of none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommittedRecord {
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: i64,
    /// Its value; empty for a tombstone.
    pub value: Bytes,
}

/// Reads partitions of one topic, and drops markers and aborted records.
#[derive(Debug, Clone)]
pub struct CommittedReader {
    topic: String,
    positions: BTreeMap<i32, i64>,
    /// The partitions in which the last fetch reached the high watermark.
    at_end: HashSet<i32>,
}

impl CommittedReader {
    /// A reader of these partitions, each from the offset given.
    pub fn new(topic: &str, positions: impl IntoIterator<Item = (i32, i64)>) -> Self {
        Self { topic: topic.to_owned(), positions: positions.into_iter().collect(), at_end: HashSet::new() }
    }

    /// The offset to read next, by partition.
    pub fn positions(&self) -> &BTreeMap<i32, i64> {
        &self.positions
    }

    /// Whether the last poll reached the high watermark of every partition, so that no transaction was open.
    pub fn is_at_end(&self) -> bool {
        self.at_end.len() == self.positions.len()
    }

    /// Fetches once from every leader and waits for all of them. A leader without news responds after
    /// `max_wait`, so use one reader per leader where latency matters. An error or a cancelled call leaves the
    /// positions as they were.
    pub async fn poll(
        &mut self,
        brokers: &mut Brokers,
        max_wait: Duration,
    ) -> Result<Vec<CommittedRecord>, RequestError> {
        let mut fetched = Vec::new();
        let outcomes = |response: FetchResponse| {
            let partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
            let outcome = |one: PartitionData| {
                let outcome = (one.partition_index, one.error_code);
                fetched.extend((one.error_code == 0).then_some(one));
                outcome
            };
            partitions.map(outcome).collect()
        };
        let partitions = self.positions.keys().copied().collect();
        let request = |led: &[i32]| self.request(led, max_wait);
        brokers.call_leaders(&self.topic, partitions, wire::FETCH_VERSION, request, outcomes).await?;
        let (mut positions, mut at_end, mut records) = (self.positions.clone(), HashSet::new(), Vec::new());
        for data in fetched {
            let (partition, high_watermark) = (data.partition_index, data.high_watermark);
            let Some(position) = positions.get_mut(&partition) else { continue };
            take_committed(data, position, &mut records).map_err(|error| RequestError {
                api: ApiKey::Fetch,
                refusal: Some(kafka_protocol::ResponseError::CorruptMessage),
                in_doubt: false,
                reason: format!("{}-{partition} at offset {position}: {error}", self.topic),
            })?;
            at_end.extend((*position >= high_watermark).then_some(partition));
        }
        (self.positions, self.at_end) = (positions, at_end);
        Ok(records)
    }

    fn request(&self, partitions: &[i32], max_wait: Duration) -> FetchRequest {
        let partitions = partitions.iter().map(|partition| {
            FetchPartition::default()
                .with_partition(*partition)
                .with_fetch_offset(self.positions[partition])
                .with_partition_max_bytes(PARTITION_FETCH_BYTES)
        });
        let topic =
            FetchTopic::default().with_topic(topic_name(&self.topic)).with_partitions(partitions.collect());
        FetchRequest::default()
            .with_session_epoch(-1)
            .with_isolation_level(READ_COMMITTED)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_max_wait_ms(i32::try_from(max_wait.as_millis()).unwrap_or(i32::MAX))
            .with_topics(vec![topic])
    }
}

/// Adds the committed records from `position` on to `records`, and moves it past the last whole batch.
fn take_committed(
    data: PartitionData,
    position: &mut i64,
    records: &mut Vec<CommittedRecord>,
) -> io::Result<()> {
    let mut aborted = data.aborted_transactions.unwrap_or_default();
    aborted.sort_by_key(|one| one.first_offset);
    let mut aborted = aborted.into_iter().peekable();
    // The producers whose aborted transaction has begun, and whose marker is still to come.
    let mut dropping = HashSet::new();
    let mut batches = data.records.unwrap_or_default();
    while let Some(mut batch) = next_batch(&mut batches) {
        let last = (&batch[..]).get_i64() + i64::from((&batch[LAST_OFFSET_DELTA_AT..]).get_i32());
        while let Some(begun) = aborted.next_if(|one| one.first_offset <= last) {
            dropping.insert(begun.producer_id.0);
        }
        for record in RecordBatchDecoder::decode(&mut batch).map_err(invalid_data)?.records {
            let is_aborted = record.transactional && dropping.contains(&record.producer_id);
            if record.control && record.key.is_some_and(|key| key[..] == ABORT_KEY) {
                dropping.remove(&record.producer_id);
            } else if !record.control && !is_aborted && record.offset >= *position {
                let value = record.value.unwrap_or_default();
                records.push(CommittedRecord {
                    partition: data.partition_index,
                    offset: record.offset,
                    value,
                });
            }
        }
        *position = (*position).max(last + 1);
    }
    Ok(())
}

/// Splits off the first batch, unless the response has only a part of it.
fn next_batch(batches: &mut Bytes) -> Option<Bytes> {
    let length = LENGTH_ENDS_AT + batches.get(8..LENGTH_ENDS_AT)?.get_u32() as usize;
    (LAST_OFFSET_DELTA_AT + 4..=batches.len()).contains(&length).then(|| batches.split_to(length))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::ProducerId;
    use kafka_protocol::messages::fetch_response::AbortedTransaction;
    use kafka_protocol::records::Record;

    use super::*;

    #[test]
    fn only_whole_batches_of_committed_transactions_are_read() {
        let (abort, commit) = (Some(&[0, 0, 0, 0]), Some(&[0, 0, 0, 1]));
        let log = [(1, None), (2, None), (1, abort), (1, None), (2, commit), (1, commit), (2, None)];
        let batches = (0..).zip(log).map(|(offset, (producer_id, marker))| {
            let key = marker.map(|key: &[u8; 4]| Bytes::copy_from_slice(key));
            let plain = wire::record(offset, Bytes::new());
            wire::batch(&[Record { transactional: true, control: key.is_some(), producer_id, key, ..plain }])
                .unwrap()
        });
        let mut batches = batches.collect::<Vec<_>>().concat();
        batches.pop();
        let aborted = AbortedTransaction::default().with_producer_id(ProducerId(1));
        let data = PartitionData::default()
            .with_records(Some(batches.into()))
            .with_aborted_transactions(Some(vec![aborted]));
        let (mut position, mut records) = (0, Vec::new());
        take_committed(data, &mut position, &mut records).unwrap();
        assert_eq!(records.iter().map(|record| record.offset).collect::<Vec<_>>(), [1, 3]);
        assert_eq!(position, 6);
    }
}
