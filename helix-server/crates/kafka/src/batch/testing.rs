//! Builds record batches for tests.

use std::io::Write;

use bytes::Bytes;

use super::{BATCH_HEADER_BYTES, BatchHeader, Compression, ProduceRules};
use crate::batch::{StoredCompression, TimestampRule};
use crate::varint;

/// The framing of snappy blocks.
#[derive(Debug, Clone, Copy)]
pub enum SnappyFraming {
    /// One block without framing, as librdkafka writes it.
    Raw,
    /// The framing of the Java client.
    Xerial,
}

/// All compressions; the first is none.
pub const ALL_COMPRESSIONS: [(Compression, SnappyFraming); 6] = [
    (Compression::None, SnappyFraming::Raw),
    (Compression::Gzip, SnappyFraming::Raw),
    (Compression::Snappy, SnappyFraming::Raw),
    (Compression::Snappy, SnappyFraming::Xerial),
    (Compression::Lz4, SnappyFraming::Raw),
    (Compression::Zstd, SnappyFraming::Raw),
];

/// Builds one batch; the default holds one record.
#[derive(Debug, Clone)]
pub struct BatchBuilder {
    base_offset: i64,
    producer: (i64, i16, i32),
    attributes: i16,
    timestamps_ms: Vec<i64>,
    keyed: bool,
    value_bytes: usize,
    compression: (Compression, SnappyFraming),
    log_append_time_ms: Option<i64>,
}

impl BatchBuilder {
    pub fn new() -> Self {
        Self {
            base_offset: 0,
            producer: (-1, -1, -1),
            attributes: 0,
            timestamps_ms: vec![1000],
            keyed: false,
            value_bytes: 5,
            compression: (Compression::None, SnappyFraming::Raw),
            log_append_time_ms: None,
        }
    }

    pub fn base_offset(mut self, offset: i64) -> Self {
        self.base_offset = offset;
        self
    }

    pub fn producer(mut self, id: i64, epoch: i16, first_sequence: i32) -> Self {
        self.producer = (id, epoch, first_sequence);
        self
    }

    pub fn transactional(mut self) -> Self {
        self.attributes |= 0x10;
        self
    }

    pub fn records(mut self, count: usize) -> Self {
        self.timestamps_ms = (0..count as i64).map(|n| 1000 + n).collect();
        self
    }

    pub fn timestamps_ms(mut self, timestamps_ms: &[i64]) -> Self {
        self.timestamps_ms = timestamps_ms.to_vec();
        self
    }

    /// Gives each record an empty key.
    pub fn keyed(mut self) -> Self {
        self.keyed = true;
        self
    }

    pub fn record_value_bytes(mut self, bytes: usize) -> Self {
        self.value_bytes = bytes;
        self
    }

    pub fn compression(mut self, compression: Compression, framing: SnappyFraming) -> Self {
        self.compression = (compression, framing);
        self
    }

    /// Builds the batch as a broker with `LogAppendTime` stores it.
    pub fn stored_log_append_time(mut self, now_ms: i64) -> Self {
        self.log_append_time_ms = Some(now_ms);
        self
    }

    pub fn build(&self) -> Bytes {
        let base_timestamp_ms = self.timestamps_ms[0];
        let mut records = Vec::new();
        for (ordinal, timestamp_ms) in self.timestamps_ms.iter().enumerate() {
            put_record(
                &mut records,
                timestamp_ms - base_timestamp_ms,
                ordinal,
                (self.keyed, self.value_bytes),
            );
        }
        self.around(&records)
    }

    /// The batch with these bytes in place of its records.
    pub(crate) fn around(&self, records: &[u8]) -> Bytes {
        let (records, base_timestamp_ms) = (compress(records, self.compression), self.timestamps_ms[0]);
        let (producer_id, producer_epoch, base_sequence) = self.producer;
        let id = match self.compression.0 {
            Compression::None => 0,
            Compression::Gzip => 1,
            Compression::Snappy => 2,
            Compression::Lz4 => 3,
            Compression::Zstd => 4,
        };
        let newest_ms = self.timestamps_ms.iter().copied().max().expect("at least one record");
        let header = BatchHeader {
            base_offset: self.base_offset,
            length: (BATCH_HEADER_BYTES - 12 + records.len()) as i32,
            leader_epoch: -1,
            checksum: 0,
            attributes: self.attributes | id | if self.log_append_time_ms.is_some() { 8 } else { 0 },
            last_offset_delta: self.timestamps_ms.len() as i32 - 1,
            base_timestamp_ms,
            max_timestamp_ms: self.log_append_time_ms.unwrap_or(newest_ms),
            producer_id,
            producer_epoch,
            base_sequence,
            record_count: self.timestamps_ms.len() as i32,
        };
        let mut batch = header.encode().to_vec();
        batch.extend_from_slice(&records);
        with_checksum(batch)
    }
}

/// The records of a batch whose checksum is correct.
pub fn read_records(batch: &[u8]) -> Vec<super::codec::Record> {
    let (header, mut records) = (BatchHeader::parse(batch).expect("a header"), Vec::new());
    assert_eq!(header.compute_checksum(&batch[BATCH_HEADER_BYTES..]), header.checksum);
    let read = super::stored::for_each_record::<super::BatchError>(batch, |record| {
        records.push(record.decode(&header).expect("a record"));
        Ok(())
    });
    read.map(|()| records).expect("a sound batch")
}

/// Rules that accept nearly everything.
pub fn lenient_rules(compression: StoredCompression) -> ProduceRules {
    ProduceRules {
        segment_bytes: 1 << 30,
        max_batch_bytes: 1 << 20,
        timestamps: TimestampRule::CreateTime { before_max_ms: i64::MAX, after_max_ms: i64::MAX },
        now_ms: 0,
        produce_version: 9,
        compression,
        keyed: false,
    }
}

/// The batch with another largest timestamp in its header, as from a producer that sends a wrong one.
pub fn claiming_max_timestamp(batch: &Bytes, claimed_ms: i64) -> Bytes {
    let mut batch = batch.to_vec();
    batch[35..43].copy_from_slice(&claimed_ms.to_be_bytes());
    with_checksum(batch)
}

/// The batch with a correct checksum.
pub(crate) fn with_checksum(mut batch: Vec<u8>) -> Bytes {
    let checksum = crc32c::crc32c(&batch[21..]);
    batch[17..21].copy_from_slice(&checksum.to_be_bytes());
    batch.into()
}

fn put_record(out: &mut Vec<u8>, timestamp_delta: i64, ordinal: usize, (keyed, value_bytes): (bool, usize)) {
    let mut record = vec![0];
    varint::put_i64(&mut record, timestamp_delta);
    varint::put_i64(&mut record, ordinal as i64);
    varint::put_i64(&mut record, if keyed { 0 } else { -1 });
    varint::put_i64(&mut record, value_bytes as i64);
    record.resize(record.len() + value_bytes, b'v');
    varint::put_i64(&mut record, 1);
    varint::put_i64(&mut record, 1);
    record.push(b'h');
    varint::put_i64(&mut record, -1); // the header has no value
    varint::put_i64(out, record.len() as i64);
    out.extend_from_slice(&record);
}

fn compress(records: &[u8], (compression, framing): (Compression, SnappyFraming)) -> Vec<u8> {
    let block = |bytes: &[u8]| snap::raw::Encoder::new().compress_vec(bytes).expect("snappy compresses");
    match (compression, framing) {
        (Compression::None, _) => records.to_vec(),
        (Compression::Gzip, _) => {
            let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
            encoder.write_all(records).expect("writing to memory");
            encoder.finish().expect("writing to memory")
        }
        (Compression::Lz4, _) => {
            let mut encoder = lz4_flex::frame::FrameEncoder::new(Vec::new());
            encoder.write_all(records).expect("writing to memory");
            encoder.finish().expect("writing to memory")
        }
        (Compression::Zstd, _) => zstd::stream::encode_all(records, 1).expect("writing to memory"),
        (Compression::Snappy, SnappyFraming::Raw) => block(records),
        (Compression::Snappy, SnappyFraming::Xerial) => {
            let mut out = b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01".to_vec();
            for piece in records.chunks(11) {
                let piece = block(piece);
                out.extend_from_slice(&(piece.len() as u32).to_be_bytes());
                out.extend_from_slice(&piece);
            }
            out
        }
    }
}
