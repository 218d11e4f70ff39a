//! Validates the records of an uncompressed batch without allocating, as strictly as Kafka does.

use super::inspect::Inspection;
use super::{BatchError, BatchHeader, ProduceRules};
use crate::partition::batch::varint::{read_varint, read_varlong};

/// The size of the smallest record: attributes, two deltas, key and value length, header count.
const RECORD_MIN_BYTES: usize = 6;

/// The properties of a valid record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Checked {
    pub(super) timestamp_ms: i64,
    pub(super) has_key: bool,
}

/// Checks all records after `header` and returns their largest timestamp.
pub(super) fn check_records(
    header: &BatchHeader,
    records: &[u8],
    rules: &ProduceRules,
) -> Result<i64, BatchError> {
    let mut rest = Cursor { rest: records };
    let mut inspection = Inspection::new(rules);
    for ordinal in 0..header.record_count {
        let malformed = |reason| BatchError::Record { ordinal, reason };
        let checked = check_record(&mut rest, header.base_timestamp_ms, ordinal).map_err(malformed)?;
        inspection.check(ordinal, checked.timestamp_ms, checked.has_key);
    }
    if rest.rest.is_empty() {
        inspection.finish()
    } else {
        Err(BatchError::Record { ordinal: header.record_count, reason: "bytes follow the last record" })
    }
}

/// Checks one record, which starts with its length.
pub(super) fn check_one(
    record: &[u8],
    base_timestamp_ms: i64,
    ordinal: i32,
) -> Result<Checked, &'static str> {
    check_record(&mut Cursor { rest: record }, base_timestamp_ms, ordinal)
}

fn check_record(
    batch: &mut Cursor<'_>,
    base_timestamp_ms: i64,
    ordinal: i32,
) -> Result<Checked, &'static str> {
    let length = usize::try_from(batch.varint()?).map_err(|_| "negative length")?;
    if length < RECORD_MIN_BYTES {
        return Err("length too small for a record");
    }
    let mut record = Cursor { rest: batch.take(length)? };
    record.take(1)?; // attributes: none are defined
    let timestamp_ms =
        base_timestamp_ms.checked_add(record.varlong()?).ok_or("timestamp delta overflows the timestamp")?;
    if record.varint()? != ordinal {
        return Err("offset delta is not the record's position in the batch");
    }
    let has_key = record.skip_nullable()?;
    record.skip_nullable()?;
    let headers = usize::try_from(record.varint()?).map_err(|_| "negative header count")?;
    for _ in 0..headers {
        let key = usize::try_from(record.varint()?).map_err(|_| "negative header key length")?;
        record.take(key)?;
        record.skip_nullable()?;
    }
    if record.rest.is_empty() {
        Ok(Checked { timestamp_ms, has_key })
    } else {
        Err("length does not match the record's content")
    }
}

/// The fields of a stored record that compaction and searches need.
pub(super) struct Fields<'a> {
    pub(super) timestamp_delta_ms: i64,
    pub(super) offset_delta: i32,
    pub(super) key: Option<&'a [u8]>,
    pub(super) value: Option<&'a [u8]>,
    /// The size of the record with the length in front.
    pub(super) bytes: usize,
}

/// Reads the first of some records.
pub(super) fn fields(records: &[u8]) -> Result<Fields<'_>, &'static str> {
    let mut batch = Cursor { rest: records };
    let mut record = Cursor { rest: batch.nullable()?.ok_or("negative length")? };
    record.take(1)?; // attributes: none are defined
    Ok(Fields {
        timestamp_delta_ms: record.varlong()?,
        offset_delta: record.varint()?,
        key: record.nullable()?,
        value: record.nullable()?,
        bytes: records.len() - batch.rest.len(),
    })
}

struct Cursor<'a> {
    rest: &'a [u8],
}

impl<'a> Cursor<'a> {
    fn take(&mut self, count: usize) -> Result<&'a [u8], &'static str> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or("a length reaches past the end")?;
        self.rest = rest;
        Ok(taken)
    }

    /// Skips a nullable field. Returns whether it is present; it may be empty.
    fn skip_nullable(&mut self) -> Result<bool, &'static str> {
        Ok(self.nullable()?.is_some())
    }

    fn nullable(&mut self) -> Result<Option<&'a [u8]>, &'static str> {
        match self.varint()? {
            -1 => Ok(None),
            length => self.take(usize::try_from(length).map_err(|_| "negative length")?).map(Some),
        }
    }

    fn varint(&mut self) -> Result<i32, &'static str> {
        read_varint(|| self.byte())
    }

    fn varlong(&mut self) -> Result<i64, &'static str> {
        read_varlong(|| self.byte())
    }

    fn byte(&mut self) -> Result<u8, &'static str> {
        let (&first, rest) = self.rest.split_first().ok_or("ends in the middle of a record")?;
        self.rest = rest;
        Ok(first)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::testing::{BatchBuilder, lenient_rules, put_varlong};
    use super::super::{BatchHeader, StoredCompression};
    use super::{Cursor, check_records};

    #[test]
    fn truncated_records_are_malformed() {
        let batch = BatchBuilder::new().records(3).build();
        let header = BatchHeader::parse(&batch).expect("valid");
        let records = &batch[61..];
        check_records(&header, records, &lenient_rules(StoredCompression::AsProduced))
            .expect("the whole is well formed");
        for end in 0..records.len() {
            check_records(&header, &records[..end], &lenient_rules(StoredCompression::AsProduced))
                .expect_err("a cut is malformed");
        }
        let longer = [records, &[0]].concat();
        check_records(&header, &longer, &lenient_rules(StoredCompression::AsProduced))
            .expect_err("a byte too many is malformed");
    }

    proptest! {
        #[test]
        fn varints_round_trip(value in any::<i64>()) {
            let mut bytes = Vec::new();
            put_varlong(&mut bytes, value);
            prop_assert_eq!(Cursor { rest: &bytes }.varlong(), Ok(value));
            if let Ok(small) = i32::try_from(value) {
                prop_assert_eq!(Cursor { rest: &bytes }.varint(), Ok(small));
            }
        }

        #[test]
        fn small_varints_round_trip(value in any::<i32>()) {
            let mut bytes = Vec::new();
            put_varlong(&mut bytes, i64::from(value));
            prop_assert_eq!(Cursor { rest: &bytes }.varint(), Ok(value));
        }

        #[test]
        fn random_records_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..100), count in 1_i32..5) {
            let batch = BatchBuilder::new().records(1).build();
            let header = BatchHeader { record_count: count, ..BatchHeader::parse(&batch).expect("valid") };
            let _ = check_records(&header, &bytes, &lenient_rules(StoredCompression::AsProduced));
        }
    }
}
