//! Refuses framings of compressed records that our decompressors read, but consumers don't. One such batch
//! would stop every consumer of its partition. Pure.

use super::compression::XERIAL_MAGIC;
use super::decompress::LZ4_MAGIC;
use super::{BatchError, Compression};

const LZ4_INDEPENDENT_BLOCKS: u8 = 0x20;
const LZ4_BLOCK_CHECKSUMS: u8 = 0x10;
const LZ4_CONTENT_SIZE: u8 = 0x08;
const LZ4_CONTENT_CHECKSUM: u8 = 0x04;
const LZ4_UNCOMPRESSED_BLOCK: u32 = 1 << 31;

pub(super) fn check(compression: Compression, records: &[u8]) -> Result<(), BatchError> {
    let checked = match compression {
        Compression::Lz4 => check_lz4(records),
        Compression::Snappy => check_snappy(records),
        Compression::None | Compression::Gzip | Compression::Zstd => Ok(()),
    };
    checked.map_err(|reason| BatchError::Decompress { reason: reason.to_owned() })
}

fn check_snappy(records: &[u8]) -> Result<(), &'static str> {
    match records.strip_prefix(&XERIAL_MAGIC).and_then(<[u8]>::first_chunk) {
        Some(version) if i32::from_be_bytes(*version) < 1 => Err("the snappy framing has a version below 1"),
        _ => Ok(()),
    }
}

/// There must be exactly one frame. Java ends it at an empty block, and librdkafka does not.
fn check_lz4(records: &[u8]) -> Result<(), &'static str> {
    const CUT: &str = "the LZ4 frame lacks its end mark";
    let Some([flags, rest @ ..]) = records.strip_prefix(&LZ4_MAGIC) else {
        return Err("LZ4 records must be in the frame format");
    };
    if flags & LZ4_INDEPENDENT_BLOCKS == 0 {
        return Err("the blocks of an LZ4 frame must be independent");
    }
    let bytes_if = |flag: u8, bytes: usize| if flags & flag == 0 { 0 } else { bytes };
    // The size of blocks and the header's checksum take one byte each.
    let (mut rest, mut was_empty) = (rest.get(2 + bytes_if(LZ4_CONTENT_SIZE, 8)..).ok_or(CUT)?, false);
    loop {
        let (size, after) = rest.split_first_chunk().ok_or(CUT)?;
        let size = u32::from_le_bytes(*size);
        if size == 0 {
            let is_whole = after.len() == bytes_if(LZ4_CONTENT_CHECKSUM, 4);
            return if is_whole { Ok(()) } else { Err("the LZ4 frame does not end with the batch") };
        }
        if std::mem::replace(&mut was_empty, matches!(size, 1 | LZ4_UNCOMPRESSED_BLOCK)) {
            return Err("the LZ4 frame continues after an empty block");
        }
        let block_bytes = (size & !LZ4_UNCOMPRESSED_BLOCK) as usize + bytes_if(LZ4_BLOCK_CHECKSUMS, 4);
        rest = after.get(block_bytes..).ok_or(CUT)?;
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};

    use super::super::testing::{BatchBuilder, SnappyFraming, lenient_rules, with_checksum};
    use super::super::{BATCH_HEADER_BYTES, validate_produce};
    use super::*;
    use crate::batch::StoredCompression;

    fn records(compression: Compression) -> Vec<u8> {
        let batch = BatchBuilder::new().compression(compression, SnappyFraming::Xerial).build();
        batch[BATCH_HEADER_BYTES..].to_vec()
    }

    fn lz4(info: FrameInfo) -> Vec<u8> {
        let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
        encoder.write_all(&records(Compression::None)).unwrap();
        encoder.finish().unwrap()
    }

    fn produce(compression: Compression, records: &[u8]) -> Result<(), String> {
        let header = BatchBuilder::new().compression(compression, SnappyFraming::Xerial).build();
        let mut batch = [&header[..BATCH_HEADER_BYTES], records].concat();
        let length = batch.len() as i32 - 12;
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        let valid = validate_produce(&with_checksum(batch), &lenient_rules(StoredCompression::AsProduced));
        valid.map(drop).map_err(|error| error.to_string())
    }

    #[test]
    fn only_lz4_frames_that_all_consumers_read_are_accepted() {
        let (plain, size) = (lz4(FrameInfo::new()), records(Compression::None).len() as u64);
        let (blocks, end) = plain.split_at(plain.len() - 4);
        let empty = LZ4_UNCOMPRESSED_BLOCK.to_le_bytes();
        let checked = FrameInfo::new().block_checksums(true).content_checksum(true).content_size(Some(size));
        for frame in [plain.clone(), lz4(checked), [blocks, &empty, end].concat()] {
            assert_eq!(produce(Compression::Lz4, &frame), Ok(()));
        }
        let block = lz4_flex::block::compress(&records(Compression::None));
        let legacy = [&[0x02, 0x21, 0x4C, 0x18], &(block.len() as u32).to_le_bytes(), &block[..]].concat();
        for (frame, reason) in [
            (lz4(FrameInfo::new().block_mode(BlockMode::Linked)), "independent"),
            (legacy, "frame format"),
            (blocks.to_vec(), "end mark"),
            ([&plain[..], b"more"].concat(), "does not end with the batch"),
            ([blocks, &empty, &[1, 0, 0, 0x80, b'x'], end].concat(), "after an empty block"),
        ] {
            let error = produce(Compression::Lz4, &frame).unwrap_err();
            assert!(error.contains(reason), "{error}");
        }
    }

    #[test]
    fn the_snappy_framing_needs_a_version_that_java_reads() {
        let mut framed = records(Compression::Snappy);
        assert_eq!(produce(Compression::Snappy, &framed), Ok(()));
        framed[11] = 0;
        assert!(produce(Compression::Snappy, &framed).unwrap_err().contains("version below 1"));
    }
}
