//! Streams the records of a batch in any compression, without holding a whole record.

use std::borrow::Cow;
use std::io::{self, Read};

use super::allowance::Allowance;
use super::records::{self, Content, Cursor, Front, Source};
use super::{BATCH_HEADER_BYTES, BatchError, BatchHeader, Compression, decompress};

const BUFFER_BYTES: usize = 16 << 10;
/// The maximum size of the fields before the key: length, attributes and two deltas.
const FRONT_BYTES: usize = 5 + 1 + 10 + 5;
const CUT: &str = "ends in the middle of a record";

/// What the first bytes of a record tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct StreamedRecord {
    pub(super) offset: i64,
    pub(super) timestamp_ms: i64,
    pub(super) front: Front,
}

/// The records of one batch. After [`Self::next`], the caller may check, copy or take the record, but only
/// once.
pub(super) struct RecordStream<'a> {
    header: BatchHeader,
    ordinal: i32,
    /// `None` at its end. Uncompressed records are the buffer.
    input: Option<Box<dyn Read + 'a>>,
    /// Why the input has ended early.
    failure: Option<io::Error>,
    buffer: Cow<'a, [u8]>,
    /// The unread part of the buffer begins here ...
    at: usize,
    /// ... and ends here.
    end: usize,
    /// The unread bytes of the current record.
    left_bytes: usize,
    /// The size of the records up to and including the current one.
    records_bytes: u64,
    limit_bytes: u64,
    items_left: usize,
    last_delta: i32,
    allowance: &'a Allowance,
}

impl<'a> RecordStream<'a> {
    pub(super) fn open(batch: &'a [u8], allowance: &'a Allowance) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(batch)?;
        let needed = header.total_bytes();
        let records = batch
            .get(BATCH_HEADER_BYTES..needed)
            .ok_or(BatchError::Truncated { needed, available: batch.len() })?;
        let (input, limit_bytes, buffer, end) = match header.compression()? {
            Compression::None => (None, u64::MAX, Cow::Borrowed(records), records.len()),
            compression => {
                let (input, limit_bytes) = decompress::open(compression, records, allowance.effort)?;
                (Some(input), limit_bytes, Cow::Owned(vec![0; BUFFER_BYTES]), 0)
            }
        };
        Ok(Self {
            header,
            ordinal: -1,
            input,
            failure: None,
            buffer,
            at: 0,
            end,
            left_bytes: 0,
            records_bytes: 0,
            limit_bytes,
            items_left: records::MAX_ITEMS,
            last_delta: -1,
            allowance,
        })
    }

    /// Goes to the start of the next record.
    #[inline]
    pub(super) fn next(&mut self) -> Result<Option<StreamedRecord>, BatchError> {
        self.pass(self.left_bytes, |_| ()).map_err(|reason| self.malformed(reason))?;
        self.ordinal = self.ordinal.saturating_add(1);
        if self.ordinal >= self.header.record_count {
            return Ok(None);
        }
        let front = Front::read(self.fill(FRONT_BYTES)).map_err(|reason| self.malformed(reason))?;
        self.left_bytes = front.record_bytes;
        self.records_bytes += front.record_bytes as u64;
        if self.records_bytes > self.limit_bytes {
            return Err(BatchError::DecompressedTooLarge { limit: self.limit_bytes });
        }
        let timestamp_ms = if self.header.has_log_append_time() {
            self.header.max_timestamp_ms
        } else {
            self.header.base_timestamp_ms.saturating_add(front.timestamp_delta_ms)
        };
        let offset = self.header.base_offset.saturating_add(i64::from(front.offset_delta));
        Ok(Some(StreamedRecord { offset, timestamp_ms, front }))
    }

    /// Like [`Self::next`], for readers that need rising offsets within the bounds of the batch.
    #[inline]
    pub(super) fn next_in_order(&mut self) -> Result<Option<StreamedRecord>, BatchError> {
        let Some(record) = self.next()? else { return Ok(None) };
        let delta = record.front.offset_delta;
        if delta <= self.last_delta || delta > self.header.last_offset_delta || record.offset == i64::MAX {
            return Err(self.malformed("its offset is out of order"));
        }
        self.last_delta = delta;
        Ok(Some(record))
    }

    /// Checks all lengths in the record. `key` gets its key, in parts.
    #[inline]
    pub(super) fn check(&mut self, front: Front, key: impl FnMut(&[u8])) -> Result<Content, BatchError> {
        self.check_all(front, key, |_| (), |_| ())
    }

    /// The same with its value and headers.
    #[inline]
    pub(super) fn check_all(
        &mut self,
        front: Front,
        key: impl FnMut(&[u8]),
        value: impl FnMut(&[u8]),
        header: impl FnMut(records::HeaderPart<'_>),
    ) -> Result<Content, BatchError> {
        let mut items_left = self.items_left;
        let checked = if self.is_buffered() {
            let rest = &self.consume(self.left_bytes)[front.bytes..];
            records::check_content(&mut Cursor { rest }, key, value, header, &mut items_left)
        } else {
            self.consume(front.bytes);
            records::check_content(self, key, value, header, &mut items_left)
        };
        self.items_left = items_left;
        checked.map_err(|reason| self.malformed(reason))
    }

    /// Hands over all of the record, in parts.
    pub(super) fn copy(
        &mut self,
        mut write: impl FnMut(&[u8]) -> Result<(), BatchError>,
    ) -> Result<(), BatchError> {
        while self.left_bytes > 0 {
            match self.fill(1).len().min(self.left_bytes) {
                0 => return Err(self.malformed(CUT)),
                bytes => write(self.consume(bytes))?,
            }
        }
        Ok(())
    }

    /// All of the record. If it is not in memory yet, `spare` grows to hold it.
    #[inline]
    pub(super) fn take<'b>(&'b mut self, spare: &'b mut Vec<u8>) -> Result<&'b [u8], BatchError> {
        if self.is_buffered() {
            return Ok(self.consume(self.left_bytes));
        }
        if self.input.is_none() {
            return Err(self.malformed(CUT));
        }
        spare.clear();
        spare.reserve_exact(self.left_bytes);
        self.copy(|part| {
            spare.extend_from_slice(part);
            Ok(())
        })?;
        Ok(spare)
    }

    /// Checks that nothing follows the last record.
    pub(super) fn expect_end(&mut self) -> Result<(), BatchError> {
        let is_end = self.fill(1).is_empty() && self.failure.is_none();
        if is_end { Ok(()) } else { Err(self.malformed("bytes follow the last record")) }
    }

    pub(super) const fn header(&self) -> &BatchHeader {
        &self.header
    }

    pub(super) const fn is_compressed(&self) -> bool {
        matches!(self.buffer, Cow::Owned(_))
    }

    /// The position of the current record in the batch.
    pub(super) const fn ordinal(&self) -> i32 {
        self.ordinal
    }

    #[cold]
    pub(super) fn malformed(&self, reason: &'static str) -> BatchError {
        self.failure.as_ref().map_or(BatchError::Record { ordinal: self.ordinal, reason }, decompress::failed)
    }

    const fn is_buffered(&self) -> bool {
        self.left_bytes <= self.end - self.at
    }

    #[inline]
    fn consume(&mut self, bytes: usize) -> &[u8] {
        self.at += bytes;
        self.left_bytes -= bytes;
        &self.buffer[self.at - bytes..self.at]
    }

    /// The unread bytes. They are fewer than `least` only at the end of the input.
    #[inline]
    fn fill(&mut self, least: usize) -> &[u8] {
        if self.end - self.at < least {
            self.refill(least);
        }
        &self.buffer[self.at..self.end]
    }

    #[cold]
    fn refill(&mut self, least: usize) {
        let Cow::Owned(buffer) = &mut self.buffer else { return };
        buffer.copy_within(self.at..self.end, 0);
        (self.at, self.end) = (0, self.end - self.at);
        while self.end < least
            && let Some(input) = &mut self.input
        {
            match input.read(&mut buffer[self.end..]) {
                Ok(bytes @ 1..) => {
                    self.end += bytes;
                    self.allowance.spend(bytes);
                }
                ended => (self.input, self.failure) = (None, ended.err()),
            }
        }
    }
}

impl Source for RecordStream<'_> {
    #[inline]
    fn byte(&mut self) -> Result<u8, &'static str> {
        if self.left_bytes == 0 || self.fill(1).is_empty() { Err(CUT) } else { Ok(self.consume(1)[0]) }
    }

    #[inline]
    fn pass(&mut self, bytes: usize, mut see: impl FnMut(&[u8])) -> Result<(), &'static str> {
        let left_after = self.left_bytes.checked_sub(bytes).ok_or(records::PAST_END)?;
        while self.left_bytes > left_after {
            match self.fill(1).len().min(self.left_bytes - left_after) {
                0 => return Err(CUT),
                bytes => see(self.consume(bytes)),
            }
        }
        Ok(())
    }

    fn is_at_end(&self) -> bool {
        self.left_bytes == 0
    }
}

#[cfg(test)]
mod tests {
    use super::super::Effort;
    use super::super::testing::{ALL_COMPRESSIONS, BatchBuilder};
    use super::*;

    #[test]
    fn records_and_headers_share_one_limit() {
        let (batch, allowance) = (BatchBuilder::new().records(3).build(), Allowance::new(Effort::Check));
        let mut records = RecordStream { items_left: 5, ..RecordStream::open(&batch, &allowance).unwrap() };
        let mut check = || records.next().and_then(|it| records.check(it.unwrap().front, |_| ()));
        assert!(check().is_ok() && check().is_ok());
        assert!(check().unwrap_err().to_string().contains("too many records and headers"));
    }

    #[test]
    fn decompression_stops_at_the_limit() {
        for (compression, framing) in ALL_COMPRESSIONS.into_iter().skip(1) {
            let read_all = |count| {
                let batch = BatchBuilder::new().record_value_bytes(50_000).records(count);
                let (batch, allowance) =
                    (batch.compression(compression, framing).build(), Allowance::new(Effort::Quick));
                let mut records = RecordStream::open(&batch, &allowance)?;
                while records.next()?.is_some() {}
                records.expect_end().map(|()| allowance.spent_bytes() / 1000)
            };
            assert_eq!(read_all(2), Ok(100));
            assert_eq!(read_all(3), Err(BatchError::DecompressedTooLarge { limit: 128 << 10 }));
        }
    }
}
