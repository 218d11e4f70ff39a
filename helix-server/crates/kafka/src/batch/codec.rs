//! Encodes and decodes whole batches, for clients and for people who look at messages. The broker itself
//! leaves records as they are.

use std::collections::BTreeSet;
use std::io;

use bytes::{Buf, Bytes};

use super::compression::Encoder;
use super::stored::StoredRecords;
use super::{Allowance, BATCH_HEADER_BYTES, BatchError, BatchHeader, Compression, LENGTH_OVERHEAD_BYTES};
use crate::batch::StoredCompression;
use crate::varint;

/// A record.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Record {
    /// The offset; unknown before the record is stored.
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
    /// The headers in their order. A name may occur several times.
    pub headers: Vec<(String, Option<Bytes>)>,
}

impl Record {
    /// About how many bytes the record takes in a batch.
    pub fn size(&self) -> usize {
        const OVERHEAD_BYTES: usize = 32;
        let length = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
        let headers: usize = self.headers.iter().map(|(name, value)| name.len() + length(value) + 10).sum();
        OVERHEAD_BYTES + length(&self.key) + length(&self.value) + headers
    }
}

/// The producer of a batch, so that brokers store a repeated batch once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Sequence {
    pub producer_id: i64,
    pub producer_epoch: i16,
    /// The number of the first record.
    pub base: i32,
}

impl Sequence {
    /// The producer doesn't number its records.
    pub const NONE: Self = Self { producer_id: -1, producer_epoch: -1, base: -1 };
}

/// Encodes records as one batch.
pub fn encode(records: &[Record], sequence: Sequence, compression: StoredCompression) -> Bytes {
    let times = || records.iter().map(|record| record.timestamp_ms);
    let base_timestamp_ms = times().min().unwrap_or_default();
    let mut body = Vec::new();
    for (record, delta) in records.iter().zip(0..) {
        let encoded = encode_record(record, delta, record.timestamp_ms - base_timestamp_ms);
        varint::put_i64(&mut body, encoded.len() as i64);
        body.extend_from_slice(&encoded);
    }
    let body = compress(&body, compression).expect("memory can be written");
    let mut header = BatchHeader {
        base_offset: 0,
        length: (BATCH_HEADER_BYTES - LENGTH_OVERHEAD_BYTES + body.len()) as i32,
        leader_epoch: -1,
        checksum: 0,
        attributes: 0,
        last_offset_delta: records.len() as i32 - 1,
        base_timestamp_ms,
        max_timestamp_ms: times().max().unwrap_or_default(),
        producer_id: sequence.producer_id,
        producer_epoch: sequence.producer_epoch,
        base_sequence: sequence.base,
        record_count: records.len() as i32,
    };
    header.attributes = header.attributes_with(Compression::None.stored_as(compression));
    header.checksum = header.compute_checksum(&body);
    [&header.encode()[..], &body].concat().into()
}

fn compress(records: &[u8], compression: StoredCompression) -> io::Result<Vec<u8>> {
    let mut encoder = Encoder::new(compression, Vec::new())?;
    encoder.write_all(records)?;
    encoder.finish()
}

fn encode_record(record: &Record, offset_delta: i64, timestamp_delta_ms: i64) -> Vec<u8> {
    let mut out = vec![0]; // attributes: none are defined
    varint::put_i64(&mut out, timestamp_delta_ms);
    varint::put_i64(&mut out, offset_delta);
    put_field(&mut out, record.key.as_deref());
    put_field(&mut out, record.value.as_deref());
    varint::put_i64(&mut out, record.headers.len() as i64);
    for (name, value) in &record.headers {
        put_field(&mut out, Some(name.as_bytes()));
        put_field(&mut out, value.as_deref());
    }
    out
}

fn put_field(out: &mut Vec<u8>, field: Option<&[u8]>) {
    varint::put_i64(out, field.map_or(-1, |field| field.len() as i64));
    out.extend_from_slice(field.unwrap_or_default());
}

/// A whole batch of a fetch response.
pub struct FetchedBatch {
    pub header: BatchHeader,
    /// With the header.
    pub bytes: Bytes,
    pub is_aborted: bool,
}

impl FetchedBatch {
    /// Whether consumers get records of it.
    pub fn has_records(&self) -> bool {
        !self.is_aborted && !self.header.is_control() && self.header.record_count > 0
    }

    /// Its records, if the checksum is right.
    pub fn records<'a>(&'a self, allowance: &'a Allowance) -> Result<StoredRecords<'a>, BatchError> {
        let (stored, computed) =
            (self.header.checksum, self.header.compute_checksum(&self.bytes[BATCH_HEADER_BYTES..]));
        if stored != computed {
            return Err(BatchError::Checksum { stored, computed });
        }
        StoredRecords::open(&self.bytes, allowance)
    }
}

/// Splits a fetch response into whole batches; its last one may be cut off. Each aborted transaction is given
/// by its first offset and its producer id.
pub fn committed_batches(
    mut batches: Bytes,
    mut aborted: Vec<(i64, i64)>,
) -> impl Iterator<Item = Result<FetchedBatch, BatchError>> {
    aborted.sort_unstable();
    let (mut coming, mut aborting) = (aborted.into_iter().peekable(), BTreeSet::new());
    std::iter::from_fn(move || {
        let header = match BatchHeader::parse(batches.get(..BATCH_HEADER_BYTES)?) {
            Ok(header) if header.total_bytes() > batches.len() => return None,
            Ok(header) => header,
            // It hides where the next batch begins.
            Err(error) => {
                batches.clear();
                return Some(Err(error));
            }
        };
        while let Some((_, producer_id)) =
            coming.next_if(|(first_offset, _)| *first_offset < header.next_offset())
        {
            aborting.insert(producer_id);
        }
        if header.is_control() {
            aborting.remove(&header.producer_id);
        }
        let is_aborted = header.is_transactional() && aborting.contains(&header.producer_id);
        Some(Ok(FetchedBatch { header, bytes: batches.split_to(header.total_bytes()), is_aborted }))
    })
}

/// The first record of an uncompressed batch.
pub(super) fn first_record(header: &BatchHeader, mut body: Bytes) -> Option<Record> {
    decode_record(header, take_field(&mut body)??)
}

fn decode_record(header: &BatchHeader, mut record: Bytes) -> Option<Record> {
    record.try_get_u8().ok()?; // attributes: none are defined
    let timestamp_delta_ms = varint::take_i64(&mut record)?;
    let offset_delta = varint::take_i64(&mut record)?;
    let (key, value) = (take_field(&mut record)?, take_field(&mut record)?);
    let mut headers = Vec::new();
    for _ in 0..varint::take_i64(&mut record)? {
        let name = String::from_utf8_lossy(&take_field(&mut record)??).into_owned();
        headers.push((name, take_field(&mut record)?));
    }
    let timestamp_ms = if header.has_log_append_time() {
        header.max_timestamp_ms
    } else {
        header.base_timestamp_ms.saturating_add(timestamp_delta_ms)
    };
    let offset = header.base_offset.saturating_add(offset_delta);
    Some(Record { offset, timestamp_ms, key, value, headers })
}

/// Takes a field with its length in front. The outer `None` means that it is malformed.
fn take_field(bytes: &mut Bytes) -> Option<Option<Bytes>> {
    match varint::take_i64(bytes)? {
        -1 => Some(None),
        length => {
            let length = usize::try_from(length).ok().filter(|length| *length <= bytes.len())?;
            Some(Some(bytes.split_to(length)))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::Effort;
    use super::super::testing::{ALL_COMPRESSIONS, BatchBuilder, read_records};
    use super::*;

    const SEQUENCE: Sequence = Sequence { producer_id: 7, producer_epoch: 1, base: 30 };
    const PLAIN: StoredCompression = StoredCompression::Uncompressed;

    fn record(offset: i64, key: Option<&'static str>, value: Option<&'static str>) -> Record {
        let bytes = |text: &'static str| Bytes::from_static(text.as_bytes());
        let headers = vec![
            ("a".to_owned(), Some(bytes("1"))),
            ("a".to_owned(), None),
            ("b".to_owned(), Some(Bytes::new())),
        ];
        Record { offset, timestamp_ms: 1000 - offset, key: key.map(bytes), value: value.map(bytes), headers }
    }

    fn split(batches: Vec<u8>) -> Vec<Result<FetchedBatch, BatchError>> {
        committed_batches(batches.into(), Vec::new()).collect()
    }

    #[test]
    fn records_survive_a_round_trip() {
        let sent = [record(0, Some("k"), Some("v")), record(1, None, None), record(2, Some(""), Some(""))];
        let batch = encode(&sent, SEQUENCE, PLAIN);
        assert_eq!(read_records(&batch), sent);
        let two = [&batch[..], &batch[..batch.len() - 1]].concat();
        assert_eq!(split(two).len(), 1, "a batch that is cut off is left out");
    }

    #[test]
    fn damaged_batches_give_errors() {
        let batch = encode(&[record(0, Some("k"), Some("v"))], SEQUENCE, PLAIN);
        let mut damaged = batch.to_vec();
        *damaged.last_mut().unwrap() ^= 1;
        let all = split([&damaged[..], &batch, &[0xff; 2 * BATCH_HEADER_BYTES]].concat());
        let allowance = Allowance::new(Effort::Command);
        let opened: Vec<_> =
            all.into_iter().map(|batch| batch.and_then(|it| it.records(&allowance).map(drop))).collect();
        assert!(matches!(
            opened[..],
            [Err(BatchError::Checksum { .. }), Ok(()), Err(BatchError::Magic { .. })]
        ));
    }

    #[test]
    fn the_broker_accepts_the_batches() {
        use super::super::testing::lenient_rules;
        use super::super::validate_produce;
        let sent = [record(0, None, Some("v")), record(1, Some("k"), None)];
        for (compression, expected) in [
            (PLAIN, Compression::None),
            (StoredCompression::Gzip(6), Compression::Gzip),
            (StoredCompression::Snappy, Compression::Snappy),
            (StoredCompression::Lz4, Compression::Lz4),
            (StoredCompression::Zstd(3), Compression::Zstd),
        ] {
            let batch = encode(&sent, SEQUENCE, compression);
            validate_produce(&batch, &lenient_rules(StoredCompression::AsProduced)).unwrap();
            let header = BatchHeader::parse(&batch).unwrap();
            assert_eq!(header.compression().unwrap(), expected);
            assert_eq!((header.producer_id, header.base_sequence, header.last_sequence()), (7, 30, 31));
            assert_eq!(read_records(&batch), sent);
        }
    }

    #[test]
    fn all_compressions_can_be_read() {
        for (compression, framing) in ALL_COMPRESSIONS {
            let batch =
                BatchBuilder::new().base_offset(5).records(3).compression(compression, framing).build();
            let offsets: Vec<i64> = read_records(&batch).iter().map(|record| record.offset).collect();
            assert_eq!(offsets, [5, 6, 7], "{compression:?}");
        }
    }

    #[test]
    fn aborted_transactions_are_left_out_up_to_their_markers() {
        use super::super::{Marker, Producer};
        let data =
            |offset, id| BatchBuilder::new().base_offset(offset).producer(id, 0, 0).transactional().build();
        let abort = Marker {
            producer: Producer { id: 7, epoch: 0 },
            coordinator_epoch: 0,
            is_commit: false,
            number: 1,
            first_offset: Some(1),
        };
        let marker = Bytes::from(abort.batch(0).chunks(4, 0).concat());
        let log = Bytes::from([data(0, 7), data(1, 7), data(2, 8), data(3, 7), marker, data(5, 7)].concat());
        let offsets = |aborted| {
            let batches = committed_batches(log.clone(), aborted).flatten().filter(FetchedBatch::has_records);
            batches.map(|batch| batch.header.base_offset).collect::<Vec<_>>()
        };
        assert_eq!(offsets(vec![(1, 7)]), [0, 2, 5]);
        assert_eq!(offsets(Vec::new()), [0, 1, 2, 3, 5]);
    }
}
