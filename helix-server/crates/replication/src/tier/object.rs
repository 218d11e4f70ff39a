//! The object of a segment: pages of settled batches, then a footer that lists them. Pure.

use std::ops::Range;

use bytes::Bytes;
use helix_kafka::batch::codec::FetchedBatch;
use helix_kafka::batch::settle::settle;
use helix_kafka::batch::{BATCH_PREFIX_BYTES, BatchHeader, patch_prefix};
use helix_platform::store::StoreError;
use helix_platform::store::object::{frame, unframe};
use helix_raft::{GroupId, planted};
use helix_wal::Payload;
use serde::{Deserialize, Serialize};

use crate::controller::image::attachments::Folder;
use crate::partition::tier::segments::Segment;

pub const SEGMENTS: &str = "segments";
/// Far more than a footer has.
pub(super) const MAX_FOOTER_BYTES: u64 = 1 << 20;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Page {
    /// The offset after its last batch.
    pub end: i64,
    pub max_timestamp_ms: i64,
    /// Its place in the object.
    pub(super) bytes: Range<u64>,
    checksum: u32,
}

impl Page {
    pub(super) fn check(&self, name: &str, batches: Bytes) -> Result<Payload, StoreError> {
        if batches.len() as u64 != self.bytes.end - self.bytes.start
            || crc32fast::hash(&batches) != self.checksum
        {
            return Err(StoreError::damaged(name));
        }
        Ok(Payload::from_parts_verified(vec![batches], self.checksum))
    }
}

/// Another partition's leader epochs would make clients distrust the leader of this one.
pub(super) fn without_epochs(page: &Payload) -> Payload {
    let (mut bytes, mut at) = (page.chunks().concat(), 0);
    while let Some(header) = bytes.get(at..).and_then(|rest| BatchHeader::parse(rest).ok()) {
        bytes[at..][..BATCH_PREFIX_BYTES].copy_from_slice(&patch_prefix(
            header.base_offset,
            header.length,
            -1,
        ));
        at += header.total_bytes();
    }
    Payload::from_chunks(vec![bytes.into()])
}

pub fn name(folder: Folder, segment: &Segment) -> String {
    let id = if planted("uploads-share-a-name") { 0 } else { segment.id };
    format!("{}/{:020}-{id:016x}", folder.path(SEGMENTS), segment.end)
}

/// The group and the end of the segment with this name.
pub fn parse_name(name: &str) -> Option<(GroupId, i64)> {
    let (group, file) = name.split_once("/segments/")?.1.split_once('/')?;
    let (end, _) = file.split_once('-').filter(|(end, id)| (end.len(), id.len()) == (20, 16))?;
    Some((GroupId(group.parse().ok()?), end.parse().ok()?))
}

/// The id of the segment with this name.
pub fn parse_id(name: &str) -> Option<u64> {
    u64::from_str_radix(name.rsplit_once('-')?.1, 16).ok()
}

/// The pages that a footer lists. They fill the segment, in order.
pub(crate) fn pages(name: &str, segment: &Segment, footer: &Bytes) -> Result<Vec<Page>, StoreError> {
    let (pages, _) = unframe::<Vec<Page>>(name, footer)?;
    let next = |(end, at), it: &Page| {
        (it.end > end && it.bytes.start == at && it.bytes.end > at).then_some((it.end, it.bytes.end))
    };
    let is_whole = pages.iter().try_fold((segment.start, 0), next) == Some((segment.end, segment.bytes));
    if is_whole { Ok(pages) } else { Err(StoreError::damaged(name)) }
}

/// The same batches always give the same object, so an upload may be repeated under its name.
#[derive(Default)]
pub(super) struct Builder {
    pub(super) segment: Segment,
    /// With the aborted batches.
    pub(super) read_bytes: u64,
    page_bytes: usize,
    open: Vec<FetchedBatch>,
    open_bytes: usize,
    pages: Vec<Page>,
    chunks: Vec<Bytes>,
}

impl Builder {
    pub(super) fn new(id: u64, start: i64, page_bytes: usize) -> Self {
        let segment = Segment { id, start, end: start, max_timestamp_ms: -1, ..Segment::default() };
        Self { segment, page_bytes, ..Self::default() }
    }

    pub(super) fn add(&mut self, batch: FetchedBatch, written_ms: i64) {
        if self.open_bytes + batch.bytes.len() > self.page_bytes {
            self.close_page();
        }
        self.segment.end = batch.header.next_offset();
        self.segment.written_ms = self.segment.written_ms.max(written_ms);
        if batch.has_records() {
            self.segment.records_end = self.segment.end;
        }
        self.read_bytes += batch.bytes.len() as u64;
        self.open_bytes += batch.bytes.len();
        self.open.push(batch);
    }

    fn close_page(&mut self) {
        if self.open.is_empty() {
            return;
        }
        let kept = self.open.iter().filter(|it| !it.is_aborted && it.header.record_count > 0);
        // The first releases stored the maximum that a producer sent, and some send none.
        let times = kept.map(|it| {
            if it.header.max_timestamp_ms < 0 {
                it.header.base_timestamp_ms
            } else {
                it.header.max_timestamp_ms
            }
        });
        let (max_timestamp_ms, batches) = (times.max().unwrap_or(-1), settle(&self.open));
        let segment = &mut self.segment;
        let bytes = segment.bytes..segment.bytes + batches.len() as u64;
        (segment.bytes, segment.max_timestamp_ms) =
            (bytes.end, segment.max_timestamp_ms.max(max_timestamp_ms));
        self.pages.push(Page {
            end: segment.end,
            max_timestamp_ms,
            bytes,
            checksum: crc32fast::hash(&batches),
        });
        self.chunks.push(batches.into());
        self.open.clear();
        self.open_bytes = 0;
    }

    pub(super) fn finish(mut self, name: &str) -> (Segment, Vec<Bytes>) {
        self.close_page();
        self.chunks.push(frame(name, &self.pages));
        (self.segment, self.chunks)
    }
}
