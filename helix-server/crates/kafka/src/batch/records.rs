//! The layout of a record. Checks it without allocating, as strictly as Kafka does.

use crate::varint;

pub(super) const PAST_END: &str = "a length reaches past the end";

/// The bytes of one record: in memory, or as a decompressor yields them.
pub(super) trait Source {
    fn byte(&mut self) -> Result<u8, &'static str>;

    /// Goes past some bytes, which `see` gets in parts.
    fn pass(&mut self, bytes: usize, see: impl FnMut(&[u8])) -> Result<(), &'static str>;

    fn is_at_end(&self) -> bool;

    #[inline(always)]
    fn varint(&mut self) -> Result<i32, &'static str> {
        varint::read_i32(|| self.byte())?.ok_or("a varint is longer than 5 bytes")
    }

    /// The length of a field; `None` if the field is null.
    #[inline(always)]
    fn length(&mut self) -> Result<Option<usize>, &'static str> {
        match self.varint()? {
            -1 => Ok(None),
            length => usize::try_from(length).map(Some).map_err(|_| "negative length"),
        }
    }

    /// Goes past a field. Returns whether it is present; it may be empty.
    #[inline(always)]
    fn field(&mut self, see: impl FnMut(&[u8])) -> Result<bool, &'static str> {
        self.length()?.map_or(Ok(false), |bytes| self.pass(bytes, see).map(|()| true))
    }
}

/// The fields before the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Front {
    pub(super) timestamp_delta_ms: i64,
    pub(super) offset_delta: i32,
    /// The size of these fields.
    pub(super) bytes: usize,
    /// The size of the record with the length in front.
    pub(super) record_bytes: usize,
}

impl Front {
    #[inline(always)]
    pub(super) fn read(record: &[u8]) -> Result<Self, &'static str> {
        let mut cursor = Cursor { rest: record };
        let length = cursor.length()?.ok_or("negative length")?;
        let record_bytes = length + record.len() - cursor.rest.len();
        cursor.byte()?; // attributes: none are defined
        let (timestamp_delta_ms, offset_delta) = (cursor.varlong()?, cursor.varint()?);
        let bytes = record.len() - cursor.rest.len();
        if bytes > record_bytes {
            return Err("length too small for a record");
        }
        Ok(Self { timestamp_delta_ms, offset_delta, bytes, record_bytes })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Content {
    pub(super) has_key: bool,
    pub(super) has_value: bool,
}

/// The most records and headers of a batch. Each takes far longer to check than to unpack.
pub(super) const MAX_ITEMS: usize = 64 << 20;

/// A name or a value may come in several of these.
#[derive(Clone, Copy)]
pub(super) enum HeaderPart<'a> {
    Name(&'a [u8]),
    Value(&'a [u8]),
    End { has_value: bool },
}

/// Checks a record from its key on. `key` gets the key, in parts. The record and its headers count against
/// `items_left`.
#[inline(always)]
pub(super) fn check_content(
    record: &mut impl Source,
    key: impl FnMut(&[u8]),
    value: impl FnMut(&[u8]),
    header: impl FnMut(HeaderPart<'_>),
    items_left: &mut usize,
) -> Result<Content, &'static str> {
    let content = Content { has_key: record.field(key)?, has_value: record.field(value)? };
    check_headers(record, header, items_left)?;
    if record.is_at_end() { Ok(content) } else { Err("length does not match the record's content") }
}

#[inline(always)]
pub(super) fn check_headers(
    record: &mut impl Source,
    mut see: impl FnMut(HeaderPart<'_>),
    items_left: &mut usize,
) -> Result<(), &'static str> {
    let headers = usize::try_from(record.varint()?).map_err(|_| "negative header count")?;
    *items_left = items_left.checked_sub(1 + headers).ok_or("the batch has too many records and headers")?;
    for _ in 0..headers {
        if !record.field(|part| see(HeaderPart::Name(part)))? {
            return Err("negative header key length");
        }
        let has_value = record.field(|part| see(HeaderPart::Value(part)))?;
        see(HeaderPart::End { has_value });
    }
    Ok(())
}

#[derive(Clone)]
pub(super) struct Cursor<'a> {
    pub(super) rest: &'a [u8],
}

impl<'a> Cursor<'a> {
    #[inline(always)]
    fn take(&mut self, count: usize) -> Result<&'a [u8], &'static str> {
        let (taken, rest) = self.rest.split_at_checked(count).ok_or(PAST_END)?;
        self.rest = rest;
        Ok(taken)
    }

    #[inline]
    pub(super) fn nullable(&mut self) -> Result<Option<&'a [u8]>, &'static str> {
        self.length()?.map(|bytes| self.take(bytes)).transpose()
    }

    #[inline(always)]
    fn varlong(&mut self) -> Result<i64, &'static str> {
        varint::read_i64(|| self.byte())?.ok_or("a varint is longer than 10 bytes")
    }
}

impl Source for Cursor<'_> {
    #[inline(always)]
    fn byte(&mut self) -> Result<u8, &'static str> {
        let (&first, rest) = self.rest.split_first().ok_or("ends in the middle of a record")?;
        self.rest = rest;
        Ok(first)
    }

    #[inline(always)]
    fn pass(&mut self, bytes: usize, see: impl FnMut(&[u8])) -> Result<(), &'static str> {
        self.take(bytes).map(see)
    }

    fn is_at_end(&self) -> bool {
        self.rest.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::testing::{ALL_COMPRESSIONS, BatchBuilder, lenient_rules};
    use super::super::{BatchError, ProduceRules, StoredCompression, validate_produce};
    use super::{Cursor, Source};
    use crate::batch::TimestampRule;
    use crate::varint;

    /// Whether the records are accepted. All compressions and both types of timestamps must agree.
    fn is_accepted(records: &[u8], count: usize) -> bool {
        let usual = lenient_rules(StoredCompression::AsProduced);
        let verdicts = ALL_COMPRESSIONS.map(|(compression, framing)| {
            let batch = BatchBuilder::new().records(count).compression(compression, framing).around(records);
            [usual, ProduceRules { timestamps: TimestampRule::LogAppendTime, ..usual }]
                .map(|rules| matches!(validate_produce(&batch, &rules), Ok(_) | Err(BatchError::Invalid(_))))
        });
        assert_eq!(verdicts, [[verdicts[0][0]; 2]; 6]);
        verdicts[0][0]
    }

    #[test]
    fn truncated_records_are_malformed() {
        let records = &BatchBuilder::new().records(3).build()[61..];
        assert!(is_accepted(records, 3));
        assert!((0..records.len()).all(|end| !is_accepted(&records[..end], 3)));
        assert!(!is_accepted(&[records, &[0]].concat(), 3));
    }

    #[test]
    fn wrong_offsets_and_lengths_are_refused_in_every_compression() {
        // The larger record does not fit in the buffer of a stream.
        for (value_bytes, length_bytes) in [(5, 1), (20_000, 3)] {
            let record = &BatchBuilder::new().keyed().record_value_bytes(value_bytes).build()[61..];
            assert!(is_accepted(record, 1));
            assert!(!is_accepted(&record.repeat(3), 3), "three records share an offset");
            let [offset, key, value] = [2, 3, 4].map(|at| length_bytes + at);
            let [headers, header_key, header_value] = [4, 3, 1].map(|back| record.len() - back);
            for at in [offset, key, value, headers, header_key, header_value] {
                let mut wrong = record.to_vec();
                wrong[at] ^= 0x30;
                assert!(!is_accepted(&wrong, 1), "byte {at} of {}", record.len());
            }
        }
    }

    proptest! {
        #[test]
        fn varints_round_trip(value in any::<i64>()) {
            let mut bytes = Vec::new();
            varint::put_i64(&mut bytes, value);
            prop_assert_eq!(Cursor { rest: &bytes }.varlong(), Ok(value));
            if let Ok(small) = i32::try_from(value) {
                prop_assert_eq!(Cursor { rest: &bytes }.varint(), Ok(small));
            }
        }

        #[test]
        fn small_varints_round_trip(value in any::<i32>()) {
            let mut bytes = Vec::new();
            varint::put_i64(&mut bytes, i64::from(value));
            prop_assert_eq!(Cursor { rest: &bytes }.varint(), Ok(value));
        }

        #[test]
        fn random_records_get_one_verdict(bytes in prop::collection::vec(0_u8..16, 0..30), count in 1_usize..3) {
            is_accepted(&bytes, count);
        }
    }
}
