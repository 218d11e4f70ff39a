//! Creates records and batches as producers send them.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

use std::io::Write;

use bytes::{Bytes, BytesMut};
use helix_kafka::batch::{BATCH_HEADER_BYTES, BatchHeader};
use kafka_protocol::records::{Compression, Record, RecordBatchEncoder, RecordEncodeOptions, TimestampType};

/// A record of a producer that is not idempotent.
pub(crate) fn record(offset: i64, timestamp_ms: i64, key: Option<&'static str>) -> Record {
    Record {
        transactional: false,
        control: false,
        delete_horizon: false,
        partition_leader_epoch: -1,
        producer_id: -1,
        producer_epoch: -1,
        timestamp_type: TimestampType::Creation,
        offset,
        sequence: offset as i32 - 1, // the first one has none
        timestamp: timestamp_ms,
        key: key.map(|key| Bytes::from_static(key.as_bytes())),
        value: None,
        headers: Default::default(),
    }
}

pub(crate) fn batch(records: &[Record]) -> Bytes {
    let options = RecordEncodeOptions { version: 2, compression: Compression::None };
    let mut batch = BytesMut::new();
    RecordBatchEncoder::encode(&mut batch, records, &options).unwrap();
    batch.freeze()
}

/// The same batch, compressed with zstd in a window of 8 MiB.
pub(crate) fn packed(batch: &[u8]) -> Bytes {
    let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
    encoder.window_log(23).unwrap();
    encoder.long_distance_matching(true).unwrap();
    encoder.write_all(&batch[BATCH_HEADER_BYTES..]).unwrap();
    with_zstd(batch, &encoder.finish().unwrap())
}

/// A small batch with a record for each key. Each has a value of so many MiB, and empty headers of so many.
pub(crate) fn expanding(keys: &[&str], timestamp_ms: i64, value_mib: usize, headers_mib: usize) -> Bytes {
    let frame = |bytes: &[u8]| zstd::bulk::compress(bytes, 1).unwrap();
    let (zeros, mut frames) = (frame(&vec![0; 1 << 20]), Vec::new());
    for (delta, key) in keys.iter().enumerate() {
        let front =
            [&[0, 0], &varint(delta)[..], &varint(key.len()), key.as_bytes(), &varint(value_mib << 20)]
                .concat();
        let count = varint(headers_mib << 19);
        let length = varint(front.len() + count.len() + ((value_mib + headers_mib) << 20));
        frames.extend([
            frame(&[length, front].concat()),
            zeros.repeat(value_mib),
            frame(&count),
            zeros.repeat(headers_mib),
        ]);
    }
    let records: Vec<Record> =
        (0..keys.len() as i64).map(|offset| record(offset, timestamp_ms, None)).collect();
    with_zstd(&batch(&records), &frames.concat())
}

fn varint(value: usize) -> Vec<u8> {
    postcard::to_vec(&(value as i64)).unwrap()
}

fn with_zstd(batch: &[u8], frames: &[u8]) -> Bytes {
    let length = (BATCH_HEADER_BYTES - 12 + frames.len()) as i32;
    let header = BatchHeader { length, attributes: 4, ..BatchHeader::parse(batch).unwrap() };
    [&BatchHeader { checksum: header.compute_checksum(frames), ..header }.encode()[..], frames]
        .concat()
        .into()
}
