//! Decompresses the records of a batch as a stream, in bounded memory.

use std::io::{self, Cursor, Read};

use zstd::zstd_safe;

use super::allowance::{Effort, USUAL_GROWTH};
use super::compression::XERIAL_MAGIC;
use super::{BATCH_HEADER_BYTES, BatchError, BatchHeader, Compression, zstd_contexts};

/// The magic of snappy-java is followed by two version numbers of 4 bytes each.
const XERIAL_HEADER_BYTES: usize = 16;
pub(super) const LZ4_MAGIC: [u8; 4] = [0x04, 0x22, 0x4D, 0x18];
const LZ4_LEGACY_BLOCK_BYTES: usize = 8 << 20;
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xB5, 0x2F, 0xFD];
/// The tables and small buffers of any decompressor.
const FIXED_BYTES: usize = 512 << 10;

/// The decompressed records, and how many bytes of them the caller may read. It must stop at the first end of
/// the stream, because another LZ4 frame could have larger blocks.
pub(super) fn open(
    compression: Compression,
    records: &[u8],
    effort: Effort,
) -> Result<(Box<dyn Read + '_>, u64), BatchError> {
    let (most_held, mut limit) = (effort.held_bytes(records.len()), effort.unpacked_bytes(records.len()));
    let held = held_bytes(compression, records);
    if held > most_held {
        limit = limit.min(most_held as u64);
        // Only zstd takes its memory as the output arrives.
        if compression != Compression::Zstd {
            return Err(BatchError::DecompressedTooLarge { limit });
        }
    }
    let input: Box<dyn Read> = match compression {
        Compression::None => Box::new(records),
        Compression::Gzip => Box::new(flate2::bufread::MultiGzDecoder::new(records)),
        Compression::Lz4 => Box::new(lz4_flex::frame::FrameDecoder::new(records)),
        Compression::Zstd => zstd_contexts::reader(records, held).map_err(|it| failed(&it))?,
        Compression::Snappy => {
            Box::new(SnappyReader { blocks: snappy_blocks(records), block: Cursor::default() })
        }
    };
    Ok((input, limit))
}

pub(super) fn failed(error: &io::Error) -> BatchError {
    BatchError::Decompress { reason: error.to_string() }
}

/// The most memory that a node takes to decompress a stored batch.
pub fn decompressor_bytes(batch: &[u8]) -> usize {
    match BatchHeader::parse(batch).and_then(|header| header.compression()) {
        Ok(Compression::None) | Err(_) => 0,
        Ok(compression) => {
            let records = &batch[BATCH_HEADER_BYTES..];
            FIXED_BYTES + held_bytes(compression, records).min(Effort::Full.held_bytes(records.len()))
        }
    }
}

/// The blocks or the window that the producer has chosen.
fn held_bytes(compression: Compression, records: &[u8]) -> usize {
    match compression {
        Compression::None | Compression::Gzip => 0,
        Compression::Snappy => {
            snappy_blocks(records).map_while(Result::ok).map(|(_, bytes)| bytes).max().unwrap_or(0)
        }
        Compression::Lz4 => {
            let (block_bytes, blocks) = match records.strip_prefix(&LZ4_MAGIC) {
                Some([flags, size, ..]) => {
                    (256 << (2 * (size >> 4 & 7)), if flags & 0x20 == 0 { 2 } else { 1 })
                }
                _ => (LZ4_LEGACY_BLOCK_BYTES, 1),
            };
            blocks * block_bytes + records.len().min(block_bytes)
        }
        Compression::Zstd => {
            let frames = std::iter::successors(Some(records), |frame| {
                frame.get(zstd_safe::find_frame_compressed_size(frame).ok()?..)
            });
            frames.map(zstd_window_bytes).max().unwrap_or(0)
        }
    }
}

/// RFC 8878, 3.1.1.1. A frame of a single segment has its whole content as the window.
fn zstd_window_bytes(frame: &[u8]) -> usize {
    let Some([flags, window, ..]) = frame.strip_prefix(&ZSTD_MAGIC) else { return 0 };
    let window_bytes =
        if flags & 0x20 == 0 { (8 + u64::from(window & 7)) << (7 + (window >> 3)) } else { u64::MAX };
    let content_bytes = zstd_safe::get_frame_content_size(frame).ok().flatten().unwrap_or(u64::MAX);
    usize::try_from(window_bytes.min(content_bytes)).unwrap_or(usize::MAX)
}

/// The blocks, each with its decompressed size. The framing of snappy-java has many, each after its length.
fn snappy_blocks(records: &[u8]) -> impl Iterator<Item = io::Result<(&[u8], usize)>> {
    let is_framed = records.starts_with(&XERIAL_MAGIC);
    let mut rest = if is_framed { records.get(XERIAL_HEADER_BYTES..).unwrap_or_default() } else { records };
    std::iter::from_fn(move || (!rest.is_empty()).then(|| take_snappy_block(&mut rest, is_framed)))
}

fn take_snappy_block<'a>(rest: &mut &'a [u8], is_framed: bool) -> io::Result<(&'a [u8], usize)> {
    let mut block = std::mem::take(rest);
    if is_framed {
        (block, *rest) = block
            .split_first_chunk()
            .and_then(|(length, rest)| rest.split_at_checked(u32::from_be_bytes(*length) as usize))
            .ok_or_else(|| io::Error::other("snappy framing ends in the middle of a block"))?;
    }
    let bytes = snap::raw::decompress_len(block)?;
    if bytes > block.len().saturating_mul(USUAL_GROWTH) {
        return Err(io::Error::other(format!("a snappy block of {} bytes can't hold {bytes}", block.len())));
    }
    Ok((block, bytes))
}

struct SnappyReader<B> {
    blocks: B,
    block: Cursor<Vec<u8>>,
}

impl<'a, B: Iterator<Item = io::Result<(&'a [u8], usize)>>> Read for SnappyReader<B> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let read = self.block.read(out)?;
            if read > 0 || out.is_empty() {
                return Ok(read);
            }
            let Some((block, _)) = self.blocks.next().transpose()? else { return Ok(0) };
            self.block = Cursor::new(snap::raw::Decoder::new().decompress_vec(block)?);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

    use super::*;

    fn zstd_frame(window_log: u32) -> Vec<u8> {
        let mut encoder = zstd::Encoder::new(Vec::new(), 1).unwrap();
        encoder.window_log(window_log).unwrap();
        encoder.write_all(b"records").unwrap();
        encoder.finish().unwrap()
    }

    #[test]
    fn a_large_window_in_any_frame_lowers_the_limit() {
        let limit = |frames: &[u8]| open(Compression::Zstd, frames, Effort::Full).unwrap().1;
        assert_eq!(held_bytes(Compression::Zstd, &zstd_frame(21)), 2 << 20);
        assert_eq!(held_bytes(Compression::Zstd, &zstd::bulk::compress(&[0; 700], 3).unwrap()), 700);
        assert_eq!(limit(&zstd_frame(24)), 128 << 20);
        assert_eq!(limit(&[zstd_frame(21), zstd_frame(27)].concat()), 16 << 20);
    }

    #[test]
    fn large_blocks_need_the_full_effort() {
        let info = FrameInfo::new().block_size(BlockSize::Max4MB).block_mode(BlockMode::Linked);
        let mut lz4 = FrameEncoder::with_frame_info(info, Vec::new());
        lz4.write_all(b"records").unwrap();
        let snappy = snap::raw::Encoder::new().compress_vec(&vec![0; 7 << 20]).unwrap();
        for (compression, records) in
            [(Compression::Lz4, lz4.finish().unwrap()), (Compression::Snappy, snappy)]
        {
            let usual = open(compression, &records, Effort::Usual { memory_bytes: 192 << 20 });
            assert_eq!(usual.err(), Some(BatchError::DecompressedTooLarge { limit: 6 << 20 }));
            assert!(open(compression, &records, Effort::Full).is_ok());
        }
    }
}
