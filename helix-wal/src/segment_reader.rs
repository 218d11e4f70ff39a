//! Reads frames of one segment.
//!
//! Groups that are written together are interleaved in the file. Where the wanted entries fill most of a span
//! of the file, the span is read into its own buffer, and the payloads are slices of that. Small entries that
//! lie far apart come from the chunk cache, and their payloads are copied. So the result of a read never
//! holds much more memory than its frames need.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};

use crate::cache::chunk_cache::{ChunkCache, ChunkReader};
use crate::cache::extents::Extent;
use crate::error::ReadError;
use crate::format::frame::{FRAME_HEADER_BYTES, FrameHeader, FrameKind};
use crate::format::meta::{EntryMeta, StateMeta};
use crate::format::segment::Segment;
use crate::payload::Payload;
use crate::record::{Record, RecordKind, StoredRecord};
use crate::types::{GroupId, LogIndex, SegmentId};

/// Frames of other groups between two wanted ones are read too, up to this size.
const MAX_GAP_BYTES: u64 = 16 << 10;
/// Approximate limit of one read call, unless a single frame is longer.
pub(crate) const MAX_CALL_BYTES: u64 = 4 << 20;
/// Longer frames are never copied.
const MAX_COPIED_BYTES: u64 = 64 << 10;

/// The extents that a plan has read, by position.
pub(crate) type Loaded = BTreeMap<SegmentId, Vec<LoadedExtent>>;

pub(crate) struct LoadedExtent {
    pub(crate) extent: Arc<Extent>,
    /// Most of it was prefetched for others.
    pub(crate) is_copied: bool,
}

impl LoadedExtent {
    fn holding<'a>(all: &'a [Self], entry: &EntryMeta) -> Option<&'a Self> {
        let before = &all[..all.partition_point(|it| it.extent.position <= entry.position)];
        before.last().filter(|it| it.holds(entry))
    }

    fn holds(&self, entry: &EntryMeta) -> bool {
        self.extent.position <= entry.position && entry.position + entry.frame_bytes() <= self.extent.end
    }

    fn frame(
        &self,
        segment: &Segment,
        entry: &EntryMeta,
    ) -> Result<Option<(FrameHeader, Payload)>, ReadError> {
        let verified = self
            .extent
            .verified_frame(entry.position)
            .filter(|(header, _)| header.payload_len == entry.payload_len)
            .map(|(header, bytes)| (header, Payload::from_bytes_verified(bytes, header.payload_crc)));
        // A prefetched extent may also hold frames that it was not read for.
        let decode = || {
            decode_frame(
                segment,
                self.extent.bytes()?,
                self.extent.position,
                entry.position,
                entry.payload_len,
            )
        };
        match verified.or_else(decode) {
            Some((header, payload)) if self.is_copied => Ok(Some((
                header,
                Payload::from_bytes_verified(Bytes::copy_from_slice(&payload.to_bytes()), header.payload_crc),
            ))),
            // Only the file can prove damage.
            None => read_decoded(segment, entry.position, entry.payload_len),
            frame => Ok(frame),
        }
    }
}

/// How entries are read.
#[derive(Clone, Copy)]
pub(crate) struct ReadMode<'a> {
    /// Cache for small entries that lie far apart. `None`: read everything directly from the file.
    pub(crate) chunks: Option<&'a ChunkCache>,
    /// The read ends when frames of other groups exceed this.
    pub(crate) max_foreign_bytes: u64,
    /// If present, all else is in the page cache or on its way.
    pub(crate) loaded: Option<&'a Loaded>,
}

impl ReadMode<'_> {
    /// Reads directly from the file, for a check or a copy. The results should not be kept, since they hold
    /// the memory of everything between the entries.
    pub(crate) const UNCACHED: Self = Self { chunks: None, max_foreign_bytes: u64::MAX, loaded: None };
}

/// Entries that are read together.
pub(crate) struct Span {
    pub(crate) position: u64,
    pub(crate) end: u64,
    pub(crate) count: usize,
    /// Bytes of their frames; the rest belongs to other groups.
    pub(crate) wanted_bytes: u64,
    /// The payloads are copied from the chunk cache.
    copied: bool,
}

impl Span {
    fn of(entry: &EntryMeta) -> Self {
        let bytes = entry.frame_bytes();
        Self {
            position: entry.position,
            end: entry.position + bytes,
            count: 1,
            wanted_bytes: bytes,
            copied: false,
        }
    }

    /// Bytes between this span and an entry close enough to be read with it.
    fn gap_to(&self, entry: &EntryMeta) -> Option<u64> {
        let gap = entry.position.checked_sub(self.end)?;
        let end = entry.position + entry.frame_bytes();
        (gap <= MAX_GAP_BYTES && end - self.position <= MAX_CALL_BYTES).then_some(gap)
    }

    /// Adds a close entry. False if it should be read separately.
    fn take(&mut self, entry: &EntryMeta, may_copy: bool) -> bool {
        let (bytes, end) = (entry.frame_bytes(), entry.position + entry.frame_bytes());
        let is_full = 2 * (self.wanted_bytes + bytes) >= end - self.position;
        if may_copy && (self.copied || !is_full) {
            if bytes > MAX_COPIED_BYTES || (!self.copied && self.wanted_bytes > MAX_COPIED_BYTES) {
                return false;
            }
            self.copied = true;
        }
        self.end = end;
        self.count += 1;
        self.wanted_bytes += bytes;
        true
    }
}

/// Groups consecutive entries into spans, to read them with few calls. Ends early if more than
/// `max_foreign_bytes` of other groups would be read.
pub(crate) fn spans(entries: &[EntryMeta], may_copy: bool, max_foreign_bytes: u64) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    let mut foreign_bytes = 0;
    for entry in entries {
        if let Some(span) = spans.last_mut()
            && let Some(gap) = span.gap_to(entry)
        {
            if foreign_bytes + gap > max_foreign_bytes {
                break;
            }
            if span.take(entry, may_copy) {
                foreign_bytes += gap;
                continue;
            }
        }
        spans.push(Span::of(entry));
    }
    spans
}

/// Reads consecutive entries, at least the first one. After an error, `records` holds the entries before the
/// damaged one.
pub(crate) fn read_entries(
    segment: &Segment,
    group: GroupId,
    first: LogIndex,
    entries: &[EntryMeta],
    mode: ReadMode<'_>,
    records: &mut Vec<StoredRecord>,
) -> Result<(), ReadError> {
    let mut index = first;
    let mut take = |entry: &EntryMeta, frame: Option<(FrameHeader, Payload)>| {
        let is_wanted =
            |header: &FrameHeader| header.group == group && header.index == index && header.lsn == entry.lsn;
        let frame = frame.filter(|(header, _)| is_wanted(header));
        let record = frame.and_then(|(header, payload)| stored(&header, payload));
        records.push(record.ok_or(ReadError::Damaged { group, index })?);
        index = index.next();
        Ok(())
    };
    let extents = mode.loaded.and_then(|all| all.get(&segment.id)).map_or(&[][..], Vec::as_slice);
    let mut rest = entries;
    while let Some(entry) = rest.first() {
        if let Some(extent) = LoadedExtent::holding(extents, entry) {
            let (held, later) = rest.split_at(rest.iter().take_while(|it| extent.holds(it)).count());
            held.iter().try_for_each(|entry| take(entry, extent.frame(segment, entry)?))?;
            rest = later;
            continue;
        }
        let count = rest.iter().take_while(|it| LoadedExtent::holding(extents, it).is_none()).count();
        if !read_spans(segment, &rest[..count], mode, &mut take)? {
            break;
        }
        rest = &rest[count..];
    }
    Ok(())
}

/// Returns whether it has read all.
fn read_spans(
    segment: &Segment,
    entries: &[EntryMeta],
    mode: ReadMode<'_>,
    take: &mut Take<'_>,
) -> Result<bool, ReadError> {
    let spans = spans(entries, mode.chunks.is_some(), mode.max_foreign_bytes);
    // Lets the disk load all spans while the first one is read. The chunk cache reads ahead by itself.
    for span in spans.iter().skip(1).filter(|span| !span.copied && mode.loaded.is_none()) {
        if let Err(error) = segment.file.will_read(span.position, span.end - span.position) {
            tracing::debug!(%error, segment = %segment.id, "reading ahead");
        }
    }
    let mut rest = entries;
    for span in spans {
        let (together, others) = rest.split_at(span.count);
        match mode.chunks.filter(|_| span.copied) {
            Some(chunks) => copy_span(segment, chunks, &span, together, take)?,
            None => slice_span(segment, &span, together, take)?,
        }
        rest = others;
    }
    Ok(rest.is_empty())
}

type Take<'a> = dyn FnMut(&EntryMeta, Option<(FrameHeader, Payload)>) -> Result<(), ReadError> + 'a;

/// Reads entries into one buffer that their payloads share.
fn slice_span(
    segment: &Segment,
    span: &Span,
    entries: &[EntryMeta],
    take: &mut Take<'_>,
) -> Result<(), ReadError> {
    let bytes = read_bytes(segment, span.position, span.end - span.position)?;
    for entry in entries {
        let frame = bytes
            .as_ref()
            .and_then(|bytes| decode_frame(segment, bytes, span.position, entry.position, entry.payload_len));
        take(entry, frame)?;
    }
    Ok(())
}

/// Copies the payloads of small entries from the chunk cache.
fn copy_span(
    segment: &Segment,
    chunks: &ChunkCache,
    span: &Span,
    entries: &[EntryMeta],
    take: &mut Take<'_>,
) -> Result<(), ReadError> {
    let mut memory = BytesMut::with_capacity(entries.iter().map(|entry| entry.payload_len as usize).sum());
    let mut reader = chunks.reader(segment, span.end);
    for entry in entries {
        let frame = match copy_frame(segment, &mut reader, entry, &mut memory) {
            Ok(Some(frame)) => Some(frame),
            // The chunk may be older than the frame, or damage in it may be of other groups: read the file
            // itself.
            _ => {
                memory.clear();
                reader.forget(entry.position, entry.frame_bytes());
                read_decoded(segment, entry.position, entry.payload_len)?
            }
        };
        take(entry, frame)?;
    }
    Ok(())
}

fn copy_frame(
    segment: &Segment,
    reader: &mut ChunkReader<'_>,
    entry: &EntryMeta,
    memory: &mut BytesMut,
) -> std::io::Result<Option<(FrameHeader, Payload)>> {
    let mut header = [0; FRAME_HEADER_BYTES];
    let mut filled = 0;
    let has_header = reader.read(entry.position, FRAME_HEADER_BYTES, |part| {
        header[filled..filled + part.len()].copy_from_slice(part);
        filled += part.len();
    })?;
    let header = FrameHeader::decode(&header, &segment.seed, entry.position)
        .filter(|header| has_header && header.payload_len == entry.payload_len);
    let Some(header) = header else { return Ok(None) };
    let payload_at = entry.position + FRAME_HEADER_BYTES as u64;
    let is_whole =
        reader.read(payload_at, entry.payload_len as usize, |part| memory.extend_from_slice(part))?;
    if !is_whole || crc32fast::hash(memory) != header.payload_crc {
        return Ok(None);
    }
    let payload = Payload::from_bytes_verified(memory.split().freeze(), header.payload_crc);
    Ok(Some((header, payload)))
}

/// Reads `len` bytes; `None` if the file ends before.
pub(crate) fn read_bytes(segment: &Segment, position: u64, len: u64) -> Result<Option<Bytes>, ReadError> {
    // Check the file size before allocating memory for a very large frame.
    if len > MAX_CALL_BYTES && segment.file.len_bytes()?.saturating_sub(position) < len {
        return Ok(None);
    }
    let Ok(len) = usize::try_from(len) else { return Ok(None) };
    let buffer = segment.file.read_new(len, position)?;
    Ok((buffer.len() == len).then_some(buffer))
}

/// Decodes and verifies the frame at `position`; `bytes` begin at `from`.
fn decode_frame(
    segment: &Segment,
    bytes: &Bytes,
    from: u64,
    position: u64,
    payload_len: u32,
) -> Option<(FrameHeader, Payload)> {
    let at = usize::try_from(position - from).ok()?;
    let header = FrameHeader::decode(bytes.get(at..)?, &segment.seed, position)?;
    if header.payload_len != payload_len {
        return None;
    }
    let payload_at = at + FRAME_HEADER_BYTES;
    let payload_end = payload_at + payload_len as usize;
    if payload_end > bytes.len() {
        return None;
    }
    let payload = Payload::from_bytes_verified(bytes.slice(payload_at..payload_end), header.payload_crc);
    payload.verify().then_some((header, payload))
}

fn stored(header: &FrameHeader, payload: Payload) -> Option<StoredRecord> {
    let FrameKind::Record(kind) = header.kind else { return None };
    let record = Record {
        group: header.group,
        kind,
        index: header.index,
        term: header.term,
        prev_term: header.prev_term,
        base_offset: header.base_offset,
        offset_count: header.offset_count,
        max_timestamp_ms: header.max_timestamp_ms,
        payload,
    };
    Some(StoredRecord { record, lsn: header.lsn })
}

fn read_decoded(
    segment: &Segment,
    position: u64,
    payload_len: u32,
) -> Result<Option<(FrameHeader, Payload)>, ReadError> {
    let bytes = read_bytes(segment, position, crate::format::frame::frame_bytes(payload_len))?;
    Ok(bytes.and_then(|bytes| decode_frame(segment, &bytes, position, position, payload_len)))
}

/// Reads one frame of any kind: its header and the record. `None` if it is damaged.
pub(crate) fn read_frame(
    segment: &Segment,
    position: u64,
    payload_len: u32,
) -> Result<Option<(FrameHeader, StoredRecord)>, ReadError> {
    let frame = read_decoded(segment, position, payload_len)?;
    Ok(frame.and_then(|(header, payload)| Some((header, stored(&header, payload)?))))
}

/// Reads a snapshot, checkpoint or delete record. `None` if it is damaged.
pub(crate) fn read_state(segment: &Segment, meta: &StateMeta) -> Result<Option<StoredRecord>, ReadError> {
    let frame = read_frame(segment, meta.position, meta.payload_len)?;
    Ok(frame
        .filter(|(header, _)| header.lsn == meta.lsn && header.group == meta.group)
        .filter(|(header, _)| !matches!(header.kind, FrameKind::Record(RecordKind::Entry { .. })))
        .map(|(_, record)| record))
}

#[cfg(test)]
#[path = "segment_reader_tests.rs"]
mod tests;
