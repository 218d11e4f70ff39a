//! Checks offsets without a record. They are legitimate where transaction markers take offsets or compaction
//! has removed records. The client library shows neither, so this reads the headers of the batches.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use kafka_protocol::messages::{ApiKey, FetchResponse};

use crate::connection::{Connection, RESPONSE_TIMEOUT};
use crate::wire::{self, LAST_OFFSET_DELTA_AT, LENGTH_ENDS_AT};

/// Offsets from the start to before the end.
pub(crate) type OffsetRange = Range<u64>;

/// Bytes of batches to fetch at a time. Only their headers are needed, but no request returns these alone.
const FETCH_BYTES: i32 = 1 << 20;

/// Returns the parts of `gaps` that no batch covers. The gaps are in order and below the end of the
/// partition.
pub(crate) fn missing_offsets(
    bootstrap: &str,
    topic: &str,
    partition: i32,
    gaps: Vec<OffsetRange>,
) -> io::Result<Vec<OffsetRange>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let leader = leader(bootstrap, topic, partition).await?;
        let mut connection = Connection::open(&leader).await?;
        let mut left = VecDeque::from(gaps);
        let mut missing = Vec::new();
        while let Some(gap) = left.front() {
            let batches = batches_from(&mut connection, topic, partition, gap.start).await?;
            if !resolve_gaps(&mut left, &batches, &mut missing) {
                missing.extend(left.drain(..));
            }
        }
        Ok(missing)
    })
}

/// The address (`HOST:PORT`) of the partition's leader, from the first broker that responds.
async fn leader(bootstrap: &str, topic: &str, partition: i32) -> io::Result<String> {
    let mut last = wire::invalid_data("no address is given");
    for address in bootstrap.split(',') {
        let attempt = async { Connection::open(address.trim()).await?.leaders(topic).await };
        match attempt.await {
            Ok(leaders) => {
                let led = leaders.into_iter().find(|led| led.partition == partition);
                return led
                    .and_then(|led| led.leader)
                    .ok_or_else(|| wire::invalid_data(format!("{topic}-{partition} has no leader")));
            }
            Err(error) => last = error,
        }
    }
    Err(last)
}

/// The ranges of the batches from an offset on.
async fn batches_from(
    connection: &mut Connection,
    topic: &str,
    partition: i32,
    offset: u64,
) -> io::Result<Vec<OffsetRange>> {
    let partition = FetchPartition::default()
        .with_partition(partition)
        .with_fetch_offset(i64::try_from(offset).map_err(wire::invalid_data)?)
        .with_partition_max_bytes(FETCH_BYTES);
    let topic = FetchTopic::default().with_topic(wire::topic_name(topic)).with_partitions(vec![partition]);
    let request =
        FetchRequest::default().with_session_epoch(-1).with_max_bytes(FETCH_BYTES).with_topics(vec![topic]);
    let response: FetchResponse =
        connection.call(ApiKey::Fetch, wire::FETCH_VERSION, &request, RESPONSE_TIMEOUT).await?;
    let mut partitions = response.responses.into_iter().flat_map(|topic| topic.partitions);
    let partition = partitions.next().ok_or_else(|| wire::invalid_data("a response without a partition"))?;
    match partition.error_code {
        0 => Ok(batch_ranges(partition.records.unwrap_or_default())),
        code => Err(io::Error::other(format!("the broker returned error {code} to Fetch"))),
    }
}

/// The range of offsets of each of these batches. The last batch may be truncated.
fn batch_ranges(mut records: Bytes) -> Vec<OffsetRange> {
    let mut batches = Vec::new();
    while records.len() >= LAST_OFFSET_DELTA_AT + 4 {
        let base = (&records[..8]).get_u64();
        let length = (&records[8..LENGTH_ENDS_AT]).get_u32() as usize;
        let last = base.saturating_add(u64::from((&records[LAST_OFFSET_DELTA_AT..]).get_u32()));
        batches.push(base..last.saturating_add(1));
        records.advance(records.len().min(LENGTH_ENDS_AT + length));
    }
    batches
}

/// Removes the gaps, or parts of them, that lie before the end of the last batch, and adds what no batch
/// covers to `missing`. Returns false if the batches reach none of the gaps.
fn resolve_gaps(
    left: &mut VecDeque<OffsetRange>,
    batches: &[OffsetRange],
    missing: &mut Vec<OffsetRange>,
) -> bool {
    let reached = batches.last().map_or(0, |batch| batch.end);
    let mut any = false;
    while let Some(gap) = left.pop_front() {
        if gap.start >= reached {
            left.push_front(gap);
            break;
        }
        any = true;
        let mut from = gap.start;
        let end = gap.end.min(reached);
        for batch in batches.iter().filter(|batch| batch.end > gap.start && batch.start < end) {
            if from < batch.start {
                missing.push(from..batch.start);
            }
            from = batch.end;
        }
        if from < end {
            missing.push(from..end);
        }
        if end < gap.end {
            left.push_front(end..gap.end);
        }
    }
    any
}

#[cfg(test)]
#[allow(clippy::single_range_in_vec_init, reason = "these are lists of ranges")]
mod tests {
    use super::*;

    fn resolved(gaps: &[OffsetRange], batches: &[OffsetRange]) -> (bool, Vec<OffsetRange>, Vec<OffsetRange>) {
        let (mut left, mut missing) = (gaps.iter().cloned().collect(), Vec::new());
        let any = resolve_gaps(&mut left, batches, &mut missing);
        (any, left.into(), missing)
    }

    #[test]
    fn offsets_that_a_batch_covers_are_not_missing() {
        let batches = [0..5, 5..6, 9..20];
        assert_eq!(resolved(&[3..4, 5..6], &batches), (true, vec![], vec![]));
        assert_eq!(resolved(&[5..9], &batches), (true, vec![], vec![6..9]));
        assert_eq!(resolved(&[7..8, 19..25, 30..31], &batches), (true, vec![20..25, 30..31], vec![7..8]));
    }

    #[test]
    fn gaps_beyond_the_last_batch_stay_undecided() {
        assert_eq!(resolved(&[20..21], &[]), (false, vec![20..21], vec![]));
        assert_eq!(resolved(&[20..21], &[0..20]), (false, vec![20..21], vec![]));
    }

    #[test]
    fn the_headers_of_batches_give_their_ranges() {
        let two = [wire::records(3, 10, 1).unwrap(), wire::records(1, 10, 2).unwrap()].concat();
        assert_eq!(batch_ranges(two.clone().into()), [0..3, 0..1]);
        let cut = two[..two.len() - 30].to_vec();
        assert_eq!(batch_ranges(cut.into()).len(), 2, "the header is enough");
        assert!(batch_ranges(Bytes::from_static(&[0; 20])).is_empty());
    }
}
