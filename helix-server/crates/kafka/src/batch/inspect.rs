//! Checks the records of a produced batch against the rules of their topic, one by one. The client learns
//! which records are invalid. The header gets the actual largest timestamp, because some clients send a wrong
//! one and lookups by timestamp would then skip records.

use super::error::{InvalidRecord, InvalidRecords, RecordFault};
use super::schema_ids::SchemaIds;
use super::stream::{RecordStream, StreamedRecord};
use super::{Allowance, BATCH_HEADER_BYTES, BatchError, BatchHeader, NO_TIMESTAMP, ProduceRules, framing};
use crate::batch::TimestampRule;

/// Checks the records of a batch in any compression. Returns their largest timestamp.
pub(super) fn check_records(
    header: &BatchHeader,
    batch: &[u8],
    rules: &ProduceRules,
    allowance: &Allowance,
    ids: &mut SchemaIds,
) -> Result<i64, BatchError> {
    let (mut max_timestamp_ms, mut invalid) = (NO_TIMESTAMP, InvalidRecords::default());
    let mut records = RecordStream::open(batch, allowance)?;
    while let Some(StreamedRecord { front, .. }) = records.next()? {
        let ordinal = records.ordinal();
        let Some(timestamp_ms) = header.base_timestamp_ms.checked_add(front.timestamp_delta_ms) else {
            return Err(records.malformed("timestamp delta overflows the timestamp"));
        };
        if front.offset_delta != ordinal {
            return Err(records.malformed("offset delta is not the record's position in the batch"));
        }
        let lacks_key = !ids.check(&mut records, front)? && rules.keyed;
        let fault =
            if lacks_key { Some(RecordFault::WithoutKey) } else { fault_of_timestamp(timestamp_ms, rules) };
        if let Some(fault) = fault {
            invalid.push(InvalidRecord { ordinal, fault });
        }
        max_timestamp_ms = max_timestamp_ms.max(timestamp_ms);
    }
    records.expect_end()?;
    framing::check(header.compression()?, &batch[BATCH_HEADER_BYTES..header.total_bytes()])?;
    if invalid.is_empty() { Ok(max_timestamp_ms) } else { Err(BatchError::Invalid(invalid)) }
}

fn fault_of_timestamp(timestamp_ms: i64, rules: &ProduceRules) -> Option<RecordFault> {
    let TimestampRule::CreateTime { before_max_ms, after_max_ms } = rules.timestamps else { return None };
    let age_ms = rules.now_ms.saturating_sub(timestamp_ms);
    let in_range = age_ms <= before_max_ms && age_ms.saturating_neg() <= after_max_ms;
    (timestamp_ms != NO_TIMESTAMP && !in_range).then(|| RecordFault::Timestamp {
        timestamp_ms,
        earliest_ms: rules.now_ms.saturating_sub(before_max_ms),
        latest_ms: rules.now_ms.saturating_add(after_max_ms),
    })
}
