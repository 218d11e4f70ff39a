//! Finds records of a stored batch by timestamp, in any compression.

use std::cell::Cell;
use std::cmp::Reverse;

use bytes::Bytes;

use super::stream::{RecordStream, StreamedRecord};
use super::{Allowance, BatchError, BatchHeader, Compression, Effort, NO_TIMESTAMP};

/// After this many unpacked bytes, a look-up believes the headers that rule a batch out.
const MAX_DOUBTING_BYTES: u64 = 32 << 20;

/// A record's offset and timestamp.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampedOffset {
    /// Offset of the record.
    pub offset: i64,
    /// Its timestamp.
    pub timestamp_ms: i64,
}

impl From<StreamedRecord> for TimestampedOffset {
    fn from(record: StreamedRecord) -> Self {
        Self { offset: record.offset, timestamp_ms: record.timestamp_ms }
    }
}

/// Whether the header's largest timestamp is reliable. For compressed records, earlier releases stored what
/// the producer sent.
fn has_reliable_max_timestamp(header: &BatchHeader) -> bool {
    header.has_log_append_time() || header.compression() == Ok(Compression::None)
}

/// The first record of a stored batch at or after `min_offset` whose timestamp is at least `target_ms`.
pub fn first_at_or_after(
    batch: &[u8],
    target_ms: i64,
    min_offset: i64,
    allowance: &Allowance,
) -> Result<Option<TimestampedOffset>, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let too_old = header.max_timestamp_ms < target_ms && has_reliable_max_timestamp(&header);
    if too_old || header.last_offset() < min_offset {
        return Ok(None);
    }
    let mut records = RecordStream::open(batch, allowance)?;
    while let Some(record) = records.next_in_order()? {
        if record.timestamp_ms >= target_ms && record.offset >= min_offset {
            return Ok(Some(record.into()));
        }
    }
    Ok(None)
}

/// The first record of a stored batch that has the batch's largest timestamp; `None` if the batch has no
/// records or no timestamps.
pub fn newest_record(batch: &[u8], allowance: &Allowance) -> Result<Option<TimestampedOffset>, BatchError> {
    let header = BatchHeader::parse(batch)?;
    let is_reliable = has_reliable_max_timestamp(&header);
    if is_reliable && header.max_timestamp_ms == NO_TIMESTAMP {
        return Ok(None);
    }
    let mut records = RecordStream::open(batch, allowance)?;
    let mut best: Option<TimestampedOffset> = None;
    while let Some(record) = records.next_in_order()? {
        if best.is_none_or(|best| best.timestamp_ms < record.timestamp_ms) {
            best = Some(record.into());
        }
        if is_reliable && record.timestamp_ms == header.max_timestamp_ms {
            break;
        }
    }
    Ok(best.filter(|best| best.timestamp_ms != NO_TIMESTAMP))
}

/// One look-up through many batches. It uses the header of a batch that can't be read, so that no consumer
/// skips it.
pub struct Lookup {
    allowance: Allowance,
    needs_more: Cell<bool>,
}

impl Lookup {
    pub const fn new(effort: Effort) -> Self {
        Self { allowance: Allowance::new(effort), needs_more: Cell::new(false) }
    }

    /// Whether more effort could give a more exact result.
    pub fn needs_more(&self) -> bool {
        self.needs_more.get()
    }

    /// Like [`first_at_or_after`].
    pub fn first(&self, batch: &[u8], target_ms: i64, min_offset: i64) -> Option<TimestampedOffset> {
        let header = BatchHeader::parse(batch).ok()?;
        let found = self
            .read(&header, target_ms, || first_at_or_after(batch, target_ms, min_offset, &self.allowance))?;
        Some(TimestampedOffset { offset: found.offset.max(min_offset), ..found })
    }

    /// The first record with the largest timestamp of these batches.
    pub fn newest(&self, batches: impl Iterator<Item = Bytes>) -> Option<TimestampedOffset> {
        let mut batches: Vec<_> =
            batches.filter_map(|it| Some((BatchHeader::parse(&it).ok()?, it))).collect();
        batches.sort_by_key(|(header, _)| Reverse(header.max_timestamp_ms));
        batches.iter().fold(None, |best: Option<TimestampedOffset>, (header, batch)| {
            let Some(least_ms) = best.map_or(Some(0), |best| best.timestamp_ms.checked_add(1)) else {
                return best;
            };
            let found = self.read(header, least_ms, || newest_record(batch, &self.allowance));
            best.into_iter().chain(found).max_by_key(|it| (it.timestamp_ms, Reverse(it.offset)))
        })
    }

    fn read(
        &self,
        header: &BatchHeader,
        least_ms: i64,
        read: impl FnOnce() -> Result<Option<TimestampedOffset>, BatchError>,
    ) -> Option<TimestampedOffset> {
        let is_promising = header.max_timestamp_ms >= least_ms;
        if !is_promising && self.allowance.spent_bytes() > MAX_DOUBTING_BYTES {
            return None;
        }
        read().unwrap_or_else(|error| {
            if is_promising && matches!(error, BatchError::DecompressedTooLarge { .. }) {
                self.needs_more.set(true);
            }
            is_promising.then_some(TimestampedOffset {
                offset: header.base_offset,
                timestamp_ms: header.max_timestamp_ms,
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::testing::{ALL_COMPRESSIONS, BatchBuilder, SnappyFraming, claiming_max_timestamp};
    use super::*;

    #[test]
    fn the_first_of_equal_timestamps_is_found() {
        for (compression, framing) in ALL_COMPRESSIONS {
            let batch = BatchBuilder::new()
                .base_offset(100)
                .timestamps_ms(&[50, 70, 60, 70])
                .compression(compression, framing)
                .build();
            let newest = newest_record(&batch, &Allowance::full()).expect("readable");
            assert_eq!(newest, Some(TimestampedOffset { offset: 101, timestamp_ms: 70 }));
            let found =
                |target, from| first_at_or_after(&batch, target, from, &Allowance::full()).expect("readable");
            assert_eq!(found(55, 0).map(|hit| hit.offset), Some(101));
            assert_eq!(found(55, 102).map(|hit| hit.offset), Some(102));
            assert_eq!(found(71, 0), None);
        }
    }

    #[test]
    fn log_append_time_applies_to_every_record() {
        let batch = BatchBuilder::new().timestamps_ms(&[50, 70]).stored_log_append_time(900).build();
        let hit = first_at_or_after(&batch, 899, 1, &Allowance::full()).expect("readable");
        assert_eq!(hit, Some(TimestampedOffset { offset: 1, timestamp_ms: 900 }));
    }

    #[test]
    fn records_without_timestamps_are_not_found() {
        let batch = BatchBuilder::new().timestamps_ms(&[-1, -1]).build();
        assert_eq!(newest_record(&batch, &Allowance::full()).expect("readable"), None);
    }

    #[test]
    fn stored_max_timestamps_of_compressed_records_are_not_trusted() {
        for (compression, framing) in ALL_COMPRESSIONS.into_iter().skip(1) {
            for claimed_ms in [-1, 50, 90] {
                let sent =
                    BatchBuilder::new().timestamps_ms(&[50, 70]).compression(compression, framing).build();
                let stored = claiming_max_timestamp(&sent, claimed_ms);
                let newest = Some(TimestampedOffset { offset: 1, timestamp_ms: 70 });
                assert_eq!(first_at_or_after(&stored, 60, 0, &Allowance::full()).expect("readable"), newest);
                assert_eq!(newest_record(&stored, &Allowance::full()).expect("readable"), newest);
            }
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn lookups_agree_with_a_scan(
            timestamps in prop::collection::vec(0_i64..50, 1..30),
            target in 0_i64..55,
            which in 0_usize..ALL_COMPRESSIONS.len(),
        ) {
            let (compression, framing) = ALL_COMPRESSIONS[which];
            let batch =
                BatchBuilder::new().base_offset(7).timestamps_ms(&timestamps).compression(compression, framing).build();
            let place = |at: usize| TimestampedOffset { offset: 7 + at as i64, timestamp_ms: timestamps[at] };
            let expected = timestamps.iter().position(|&ts| ts >= target).map(place);
            prop_assert_eq!(first_at_or_after(&batch, target, 0, &Allowance::full()).expect("readable"), expected);
            let newest = timestamps.iter().max().and_then(|max| timestamps.iter().position(|ts| ts == max)).map(place);
            prop_assert_eq!(newest_record(&batch, &Allowance::full()).expect("readable"), newest);
        }

        #[test]
        fn damaged_batches_never_panic(
            which in 0_usize..ALL_COMPRESSIONS.len(),
            at in any::<prop::sample::Index>(),
            byte in any::<u8>(),
        ) {
            let (compression, framing) = ALL_COMPRESSIONS[which];
            let batch = BatchBuilder::new().records(5).compression(compression, framing).build();
            let mut bytes = batch.to_vec();
            let at = at.index(bytes.len());
            bytes[at] = byte;
            let _ = first_at_or_after(&bytes, 0, 0, &Allowance::full());
            let _ = newest_record(&bytes, &Allowance::full());
        }
    }

    fn packed(value_bytes: usize) -> BatchBuilder {
        let builder =
            BatchBuilder::new().base_offset(10).timestamps_ms(&[50, 70]).record_value_bytes(value_bytes);
        builder.compression(Compression::Zstd, SnappyFraming::Raw)
    }

    #[test]
    fn a_look_up_never_skips_a_batch_that_it_cannot_read() {
        let (large, malformed) = (packed(1 << 20).build(), packed(0).around(b"no records"));
        for (batch, effort, offset, needs_more) in [
            (&large, Effort::Quick, 10, true),
            (&large, Effort::Full, 11, false),
            (&malformed, Effort::Quick, 10, false),
        ] {
            let (lookup, found) = (Lookup::new(effort), Some(TimestampedOffset { offset, timestamp_ms: 70 }));
            assert_eq!((lookup.first(batch, 71, 0), lookup.needs_more()), (None, false));
            assert_eq!((lookup.first(batch, 60, 0), lookup.needs_more()), (found, needs_more));
            assert_eq!(lookup.newest([batch.clone()].into_iter()), found);
        }
    }

    #[test]
    fn a_look_up_unpacks_few_of_many_batches() {
        let (batches, lookup) = (vec![packed(1 << 20).build(); 200], Lookup::new(Effort::Full));
        assert!(batches.iter().all(|batch| lookup.first(batch, 71, 0).is_none()));
        assert_eq!(lookup.newest(batches.into_iter()).map(|found| found.offset), Some(11));
        assert!(lookup.allowance.spent_bytes() < 40 << 20);
    }
}
