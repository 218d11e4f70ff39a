//! Reads the records of a stored batch, one at a time. Pure.

use bytes::Bytes;

use super::allowance::{Allowance, Effort};
use super::records::{self, Cursor, Source};
use super::stream::{RecordStream, StreamedRecord};
use super::{BatchError, BatchHeader, MAX_DECOMPRESSED_BYTES, codec};

/// A record of a stored batch.
#[derive(Debug, Clone, Copy)]
pub struct StoredRecord<'a> {
    /// Its offset.
    pub offset: i64,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// It has no value, so it deletes its key.
    pub is_tombstone: bool,
    pub value: Option<&'a [u8]>,
    pub timestamp_ms: i64,
    /// All of it, with the length in front.
    pub encoded: &'a [u8],
    /// The headers, with their number in front.
    pub encoded_headers: &'a [u8],
}

impl<'a> StoredRecord<'a> {
    #[inline]
    fn parse(record: StreamedRecord, encoded: &'a [u8]) -> Result<Self, &'static str> {
        let StreamedRecord { offset, timestamp_ms, front } = record;
        let mut rest = Cursor { rest: &encoded[front.bytes..] };
        let (key, value, encoded_headers) = (rest.nullable()?, rest.nullable()?, rest.rest);
        records::check_headers(&mut rest, |_| (), &mut { records::MAX_ITEMS })?;
        Ok(Self { offset, key, is_tombstone: value.is_none(), value, timestamp_ms, encoded, encoded_headers })
    }

    /// The names and values of its headers.
    pub fn headers(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone + use<'a> {
        let mut rest = Cursor { rest: self.encoded_headers };
        (0..rest.varint().unwrap_or(0))
            .map_while(move |_| Some((rest.nullable().ok()??, rest.nullable().ok()?)))
    }

    /// The most memory that [`Self::decode`] takes. An invalid byte of a name becomes three.
    pub fn decoded_bytes(&self) -> usize {
        let header_bytes = |(name, _): (&[u8], _)| 2 * size_of::<(String, Option<Bytes>)>() + 3 * name.len();
        self.encoded.len() + self.headers().map(header_bytes).sum::<usize>()
    }

    /// A copy with all fields; `None` if its headers are malformed.
    pub fn decode(&self, header: &BatchHeader) -> Option<codec::Record> {
        codec::first_record(header, Bytes::copy_from_slice(self.encoded))
    }
}

/// A record, or what is known of one that is too large to unpack.
#[derive(Debug, Clone, Copy)]
pub enum Visited<'a> {
    Whole(StoredRecord<'a>),
    TooLarge { offset: i64, timestamp_ms: i64, bytes: usize },
}

/// The records of a batch. Memory holds one of them.
pub struct StoredRecords<'a> {
    stream: RecordStream<'a>,
    spare: Vec<u8>,
}

impl<'a> StoredRecords<'a> {
    pub fn open(batch: &'a [u8], allowance: &'a Allowance) -> Result<Self, BatchError> {
        Ok(Self { stream: RecordStream::open(batch, allowance)?, spare: Vec::new() })
    }

    /// The next record, with any offset of its batch. Earlier releases stored compressed records that share
    /// one, or claim one outside the batch, at which a reader would skip them or stop.
    #[expect(clippy::should_implement_trait, reason = "the record borrows from the reader")]
    pub fn next(&mut self) -> Result<Option<StoredRecord<'_>>, BatchError> {
        let Some(mut record) = self.stream.next()? else { return Ok(None) };
        let header = self.stream.header();
        record.offset = record.offset.min(header.last_offset()).max(header.base_offset);
        match self.read(record, MAX_DECOMPRESSED_BYTES as usize)? {
            Visited::Whole(record) => Ok(Some(record)),
            Visited::TooLarge { .. } => {
                Err(BatchError::DecompressedTooLarge { limit: MAX_DECOMPRESSED_BYTES })
            }
        }
    }

    #[inline]
    fn read(&mut self, record: StreamedRecord, max_bytes: usize) -> Result<Visited<'_>, BatchError> {
        let (bytes, ordinal) = (record.front.record_bytes, self.stream.ordinal());
        if bytes > max_bytes && self.stream.is_compressed() {
            return Ok(Visited::TooLarge { offset: record.offset, timestamp_ms: record.timestamp_ms, bytes });
        }
        let parsed = StoredRecord::parse(record, self.stream.take(&mut self.spare)?);
        parsed.map(Visited::Whole).map_err(|reason| BatchError::Record { ordinal, reason })
    }
}

/// Calls `visit` for each record of a batch.
///
/// # Errors
/// If `visit` fails, or the batch is malformed; offsets that do not rise are, too.
pub fn for_each_record<E: From<BatchError>>(
    batch: &[u8],
    mut visit: impl FnMut(StoredRecord<'_>) -> Result<(), E>,
) -> Result<(), E> {
    for_each_within(batch, usize::MAX, |visited| match visited {
        Visited::Whole(record) => visit(record),
        Visited::TooLarge { .. } => unreachable!("no record is that large"),
    })
}

/// Like [`for_each_record`], but holds no compressed record above `max_record_bytes`.
pub fn for_each_within<E: From<BatchError>>(
    batch: &[u8],
    max_record_bytes: usize,
    mut visit: impl FnMut(Visited<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let allowance = Allowance::new(Effort::Full);
    let mut records = StoredRecords::open(batch, &allowance)?;
    while let Some(record) = records.stream.next_in_order()? {
        visit(records.read(record, max_record_bytes)?)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::testing::BatchBuilder;
    use super::*;

    #[test]
    fn offsets_stay_within_their_batch() {
        // Empty records with the offset deltas -5 and 50.
        let encoded = [12, 0, 0, 9, 0, 0, 0, 12, 0, 0, 100, 0, 0, 0];
        let batch = BatchBuilder::new().base_offset(7).records(2).around(&encoded);
        let allowance = Allowance::new(Effort::Command);
        let mut records = StoredRecords::open(&batch, &allowance).unwrap();
        for offset in [7, 8] {
            assert_eq!(records.next().unwrap().unwrap().offset, offset);
        }
    }
}
