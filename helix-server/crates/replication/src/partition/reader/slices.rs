//! Splits stored payloads into whole record batches, without copying records.
//!
//! A stored payload is a sequence of record batches in a chain of chunks. Its bytes were validated before
//! they got offsets, so a batch with impossible lengths is damage and ends the slice.

use bytes::Bytes;
use helix_kafka::batch::{BATCH_HEADER_BYTES, BatchHeader};
use helix_wal::{Payload, Record};

/// Bytes of a record batch that its length field does not count: base offset and the length itself.
const LENGTH_PREFIX_BYTES: usize = 12;
/// The end of the last offset delta within a batch.
const PEEK_BYTES: usize = 27;
/// Shorter chunks are copied together, because each chunk needs extra memory and an entry in the system call
/// that writes it.
pub const SMALL_CHUNK_BYTES: usize = 4096;

/// Half the least gap after a loss.
const LEAST_GAP_OFFSETS: i64 = 500_000;

/// Record batches for one partition of a fetch response.
#[derive(Debug, Default, Clone)]
pub struct Slice {
    /// The bytes of the batches, in order.
    pub chunks: Vec<Bytes>,
    /// Their total length.
    pub bytes: usize,
    /// Whether a limit has left out further batches.
    pub cut: bool,
}

impl Slice {
    /// The same bytes, with small chunks [gathered](gather).
    #[must_use]
    pub fn gathered(self) -> Self {
        Self { chunks: gather(&self.chunks), ..self }
    }

    fn push_whole(&mut self, payload: &Payload) {
        self.chunks.extend(payload.chunks().iter().cloned());
        self.bytes += payload.len();
    }

    /// The headers of the batches.
    pub fn headers(&self) -> impl Iterator<Item = BatchHeader> {
        let mut cursor = ChunkCursor::new(&self.chunks);
        std::iter::from_fn(move || cursor.skip_batch())
    }

    /// The offset after it, if it is only an empty batch that leads from `offset` over a gap after a loss.
    pub fn lone_gap_end(&self, offset: i64) -> Option<i64> {
        let header = (self.bytes == BATCH_HEADER_BYTES).then(|| self.headers().next())??;
        Some(header.next_offset()).filter(|end| end - offset >= LEAST_GAP_OFFSETS)
    }

    /// Without the batches from `end` on.
    pub fn before(self, end: i64) -> Self {
        let kept = self.headers().take_while(|header| header.base_offset < end);
        let bytes = kept.map(|header| header.total_bytes()).sum();
        if bytes == self.bytes {
            return self;
        }
        let mut chunks = Vec::new();
        ChunkCursor::new(&self.chunks).take(bytes, &mut chunks);
        Self { chunks, bytes, cut: false }
    }

    /// With only those batches that `is_kept` accepts.
    pub fn only(&self, mut is_kept: impl FnMut(&BatchHeader) -> bool) -> Self {
        let batches = Vec::from_iter(self.headers().map(|it| (is_kept(&it), it.total_bytes())));
        let (mut cursor, mut kept) = (ChunkCursor::new(&self.chunks), Self::default());
        for run in batches.chunk_by(|one, next| one.0 == next.0) {
            let bytes = run.iter().map(|(_, bytes)| bytes).sum();
            if run[0].0 {
                cursor.take(bytes, &mut kept.chunks);
                kept.bytes += bytes;
            } else {
                cursor.skip(bytes);
            }
        }
        kept
    }

    /// The bytes as one chunk; copies only if there is more than one.
    pub fn into_bytes(mut self) -> Bytes {
        if self.chunks.len() > 1 {
            Bytes::from(self.chunks.concat())
        } else {
            self.chunks.pop().unwrap_or_default()
        }
    }
}

/// [`take_batches`] for an entry of the log. Its base offset spares a look at its bytes, which are not in the
/// processor's cache.
pub(crate) fn take_entry(
    entry: &Record,
    offset: i64,
    max_bytes: usize,
    at_least_one: bool,
    out: &mut Slice,
) -> bool {
    let payload = &entry.payload;
    let is_taken_whole = entry.base_offset.0 as i64 >= offset
        && payload.len() > BATCH_HEADER_BYTES
        && out.bytes + payload.len() <= max_bytes;
    if is_taken_whole {
        out.push_whole(payload);
    }
    is_taken_whole || take_batches(payload, offset, max_bytes, at_least_one, out)
}

/// Appends to `out` the batches of `payload` that end after `offset`, until `max_bytes` would be exceeded.
///
/// With `at_least_one`, an empty `out` gets the first batch whatever its size (KIP-74). Returns whether there
/// is room for more.
pub(crate) fn take_batches(
    payload: &Payload,
    offset: i64,
    max_bytes: usize,
    at_least_one: bool,
    out: &mut Slice,
) -> bool {
    let mut cursor = ChunkCursor::new(payload.chunks());
    // A mirror has entries of one empty batch, and kafka-go panics at two such batches in a row.
    if payload.len() == BATCH_HEADER_BYTES && out.bytes > 0 {
        if out.bytes > BATCH_HEADER_BYTES {
            out.cut = true;
            return false;
        }
        *out = Slice::default();
    }
    if let Some(first) = cursor.peek_batch()
        && first.base_offset >= offset
        && out.bytes + payload.len() <= max_bytes
    {
        out.push_whole(payload);
        return true;
    }
    while let Some(batch) = cursor.peek_batch() {
        if batch.last_offset < offset {
            cursor.skip(batch.bytes);
            continue;
        }
        let first = out.bytes == 0 && at_least_one;
        if !first && out.bytes + batch.bytes > max_bytes {
            out.cut = true;
            return false;
        }
        cursor.take(batch.bytes, &mut out.chunks);
        out.bytes += batch.bytes;
    }
    out.bytes < max_bytes
}

/// Copies neighbouring small chunks into one of exactly their size. They then no longer keep alive the
/// buffers that they are slices of.
pub(crate) fn gather(chunks: &[Bytes]) -> Vec<Bytes> {
    let runs = chunks.chunk_by(|one, next| is_small(one) && is_small(next));
    let gathered = runs.map(|run| match run {
        [only] => only.clone(),
        many => Bytes::from(many.concat()),
    });
    gathered.collect()
}

/// A payload of [gathered](gather) chunks with this checksum.
pub(crate) fn gather_payload(chunks: &[Bytes], crc32: u32) -> Payload {
    if chunks.iter().all(is_small) {
        Payload::from_bytes_verified(chunks.concat().into(), crc32)
    } else {
        Payload::from_parts_verified(gather(chunks), crc32)
    }
}

fn is_small(chunk: &Bytes) -> bool {
    chunk.len() < SMALL_CHUNK_BYTES
}

/// The batches of a payload, each as one buffer. Copies only batches that span chunks.
pub fn batches(payload: &Payload) -> impl Iterator<Item = Bytes> {
    let mut cursor = ChunkCursor::new(payload.chunks());
    std::iter::from_fn(move || {
        let batch = cursor.peek_batch()?;
        let mut chunks = Vec::with_capacity(2);
        cursor.take(batch.bytes, &mut chunks);
        Some(if chunks.len() == 1 { chunks.remove(0) } else { Bytes::from(chunks.concat()) })
    })
}

/// The control batches of a payload. Copies no others.
pub(crate) fn control_batches(payload: &Payload) -> impl Iterator<Item = Bytes> {
    let mut cursor = ChunkCursor::new(payload.chunks());
    std::iter::from_fn(move || {
        loop {
            let mut start = cursor.clone();
            if let Some(header) = Some(cursor.skip_batch()?).filter(BatchHeader::is_control) {
                let mut chunks = Vec::with_capacity(2);
                start.take(header.total_bytes(), &mut chunks);
                return Some(Bytes::from(chunks.concat()));
            }
        }
    })
}

/// The first `N` bytes of every batch of a payload.
pub(crate) fn headers<const N: usize>(payload: &Payload) -> impl Iterator<Item = [u8; N]> {
    let mut cursor = ChunkCursor::new(payload.chunks());
    std::iter::from_fn(move || {
        let batch = cursor.peek_batch()?;
        let header = cursor.peek::<N>()?;
        cursor.skip(batch.bytes);
        Some(header)
    })
}

/// What the start of a batch says about it.
struct BatchPeek {
    base_offset: i64,
    last_offset: i64,
    bytes: usize,
}

/// A position in a chain of chunks.
#[derive(Clone)]
struct ChunkCursor<'a> {
    chunks: &'a [Bytes],
    at: usize,
    remaining: usize,
}

impl<'a> ChunkCursor<'a> {
    fn new(chunks: &'a [Bytes]) -> Self {
        Self { chunks, at: 0, remaining: chunks.iter().map(Bytes::len).sum() }
    }

    fn peek<const N: usize>(&self) -> Option<[u8; N]> {
        if self.remaining < N {
            return None;
        }
        let mut out = [0; N];
        let mut filled = 0;
        let mut at = self.at;
        for chunk in self.chunks {
            let part = &chunk[at..];
            let n = part.len().min(N - filled);
            out[filled..filled + n].copy_from_slice(&part[..n]);
            filled += n;
            at = 0;
            if filled == N {
                break;
            }
        }
        Some(out)
    }

    fn peek_batch(&self) -> Option<BatchPeek> {
        let head = self.peek::<PEEK_BYTES>()?;
        let base_offset = i64::from_be_bytes(head[..8].try_into().ok()?);
        let length = i32::from_be_bytes(head[8..12].try_into().ok()?);
        let last_offset_delta = i32::from_be_bytes(head[23..27].try_into().ok()?);
        let bytes = LENGTH_PREFIX_BYTES + usize::try_from(length).ok()?;
        (bytes >= PEEK_BYTES && bytes <= self.remaining).then(|| BatchPeek {
            base_offset,
            last_offset: base_offset + i64::from(last_offset_delta),
            bytes,
        })
    }

    fn skip_batch(&mut self) -> Option<BatchHeader> {
        let header = BatchHeader::parse(&self.peek::<BATCH_HEADER_BYTES>()?).ok()?;
        self.skip(self.peek_batch()?.bytes);
        Some(header)
    }

    fn skip(&mut self, mut bytes: usize) {
        self.remaining -= bytes;
        while bytes > 0 {
            let left = self.chunks[0].len() - self.at;
            if bytes < left {
                self.at += bytes;
                return;
            }
            bytes -= left;
            self.chunks = &self.chunks[1..];
            self.at = 0;
        }
    }

    fn take(&mut self, mut bytes: usize, out: &mut Vec<Bytes>) {
        self.remaining -= bytes;
        while bytes > 0 {
            let left = self.chunks[0].len() - self.at;
            let n = bytes.min(left);
            if n > 0 {
                out.push(self.chunks[0].slice(self.at..self.at + n));
            }
            bytes -= n;
            self.at += n;
            if self.at == self.chunks[0].len() {
                self.chunks = &self.chunks[1..];
                self.at = 0;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn batch(base_offset: i64, records: i32, body: usize) -> Vec<u8> {
        let mut bytes = vec![0u8; 61 + body];
        bytes[..8].copy_from_slice(&base_offset.to_be_bytes());
        bytes[8..12].copy_from_slice(&((49 + body) as i32).to_be_bytes());
        bytes[23..27].copy_from_slice(&(records - 1).to_be_bytes());
        bytes
    }

    fn chop(bytes: &[u8], cuts: &[usize]) -> Payload {
        let bytes = Bytes::copy_from_slice(bytes);
        let mut cuts: Vec<usize> = cuts.iter().map(|c| c % (bytes.len() + 1)).collect();
        cuts.extend([0, bytes.len()]);
        cuts.sort_unstable();
        cuts.dedup();
        Payload::from_chunks(cuts.windows(2).map(|w| bytes.slice(w[0]..w[1])).collect())
    }

    #[test]
    fn no_two_empty_batches_follow_each_other() {
        use helix_kafka::batch::testing::BatchBuilder;
        use helix_kafka::batch::thin::empty_at;
        let empty = |offset| Bytes::from(empty_at(offset, 0).to_vec());
        let full = |offset| BatchBuilder::new().base_offset(offset).records(1).build();
        let log = [vec![full(0), empty(1)], vec![empty(2)], vec![empty(3)], vec![full(4)]]
            .map(Payload::from_chunks);
        for (offset, expected) in [(0, [0, 1]), (1, [3, 4]), (3, [3, 4])] {
            let mut out = Slice::default();
            let has_room = log.iter().all(|entry| take_batches(entry, offset, 1000, true, &mut out));
            assert_eq!(Vec::from_iter(out.headers().map(|it| it.base_offset)), expected);
            assert_eq!(out.cut, !has_room);
        }
    }

    #[test]
    fn small_neighbouring_chunks_are_merged() {
        let chunk = |byte: u8, len: usize| Bytes::from(vec![byte; len]);
        let large = chunk(3, SMALL_CHUNK_BYTES);
        let chunks = vec![chunk(1, 16), chunk(2, 100), large.clone(), chunk(4, 16), large.clone()];
        let gathered = gather(&chunks);
        assert_eq!(gathered.iter().map(Bytes::len).collect::<Vec<_>>(), [116, 4096, 16, 4096]);
        assert_eq!(gathered.concat(), chunks.concat());
        assert_eq!(gathered[1].as_ptr(), large.as_ptr(), "large chunks are not copied");
    }

    proptest! {
        #[test]
        fn slices_hold_whole_batches_from_the_offset_on(
            sizes in prop::collection::vec((1i32..5, 0usize..200), 1..6),
            cuts in prop::collection::vec(0usize..2000, 0..6),
            from in 0i64..20,
            max in 0usize..1500,
            at_least_one: bool,
        ) {
            let mut bytes = Vec::new();
            let mut all = Vec::new();
            let mut base = 0;
            for (records, body) in sizes {
                let b = batch(base, records, body);
                bytes.extend_from_slice(&b);
                base += i64::from(records);
                all.push((base - 1, b));
            }
            let payload = chop(&bytes, &cuts);
            prop_assert_eq!(batches(&payload).collect::<Vec<_>>().concat(), bytes);
            prop_assert_eq!(headers::<61>(&payload).count(), all.len());

            let mut expected: Vec<u8> = Vec::new();
            for (last, b) in all.iter().filter(|(last, _)| *last >= from) {
                let first = expected.is_empty() && at_least_one;
                if !first && expected.len() + b.len() > max { break; }
                expected.extend_from_slice(b);
                prop_assert!(*last >= from);
            }
            let mut out = Slice::default();
            take_batches(&payload, from, max, at_least_one, &mut out);
            prop_assert_eq!(out.chunks.concat(), expected);
            prop_assert_eq!(out.bytes, out.chunks.iter().map(Bytes::len).sum::<usize>());
        }
    }
}
