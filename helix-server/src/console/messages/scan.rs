//! Looks through fetched batches for the messages that a filter finds. It runs on a blocking thread.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use super::filter::{Filter, Workspace};
use super::selection::{Direction, MAX_PAGE_BYTES};
use crate::partition::batch::codec::{Record, committed_batches};
use crate::partition::batch::thin::{self, StoredRecord};
use crate::partition::batch::{BATCH_HEADER_BYTES, BatchError, BatchHeader};

/// After this many bytes, a scan lets threads run that wait for its core, such as those that serve producers.
const YIELD_BYTES: usize = 128 << 10;

/// The batches of one fetch.
#[derive(Debug)]
pub(super) struct Fetched {
    pub(super) batches: Bytes,
    /// The first offsets and the producers of their aborted transactions.
    pub(super) aborted: Vec<(i64, i64)>,
}

impl Fetched {
    /// The offsets of its whole batches; `None` without any.
    pub(super) fn offsets(&self) -> Option<Range<i64>> {
        let all = committed_batches(self.batches.clone(), Vec::new()).flatten();
        let all = all.map(|batch| batch.header.base_offset..batch.header.next_offset());
        all.reduce(|first, last| first.start..last.end)
    }
}

/// Some offsets of a partition, with the batches that hold them.
#[derive(Debug)]
pub(super) struct Window {
    pub(super) parts: Vec<Fetched>,
    pub(super) offsets: Range<i64>,
    pub(super) direction: Direction,
    /// The most messages that can be of use.
    pub(super) limit: usize,
}

#[derive(Debug, Default)]
pub(super) struct Scanned {
    /// In the order of reading.
    pub(super) found: VecDeque<Record>,
    found_bytes: usize,
    /// Where reading continues, if more was found than fits.
    pub(super) stopped_at: Option<i64>,
    /// The timestamp of the last message in the order of reading, whether found or not.
    pub(super) reached_ms: Option<i64>,
    pub(super) searched: usize,
    /// Batches that are damaged or too large.
    pub(super) unreadable: usize,
}

impl Window {
    pub(super) fn scan(&self, filter: &Filter, work: &mut Workspace) -> Scanned {
        let (mut scanned, mut unyielded_bytes) = (Scanned::default(), 0);
        let batches =
            self.parts.iter().flat_map(|it| committed_batches(it.batches.clone(), it.aborted.clone()));
        for batch in batches {
            let Ok(batch) = batch else {
                scanned.unreadable += 1;
                continue;
            };
            let header = &batch.header;
            let is_inside =
                header.base_offset < self.offsets.end && self.offsets.start < header.next_offset();
            if !is_inside || batch.is_aborted || header.is_control() {
                continue;
            }
            let visit = |stored: StoredRecord<'_>| {
                self.visit(header, &stored, filter, work, &mut scanned);
                unyielded_bytes += stored.encoded.len();
                if unyielded_bytes >= YIELD_BYTES {
                    unyielded_bytes = 0;
                    std::thread::yield_now();
                }
                Ok::<(), BatchError>(())
            };
            let is_intact = header.compute_checksum(&batch.bytes[BATCH_HEADER_BYTES..]) == header.checksum;
            if !is_intact || thin::for_each_record(&batch.bytes, visit).is_err() {
                scanned.unreadable += 1;
            }
        }
        scanned
    }

    fn visit(
        &self,
        header: &BatchHeader,
        stored: &StoredRecord<'_>,
        filter: &Filter,
        work: &mut Workspace,
        scanned: &mut Scanned,
    ) {
        let is_forwards = self.direction == Direction::Forwards;
        if !self.offsets.contains(&stored.offset) || (is_forwards && scanned.stopped_at.is_some()) {
            return;
        }
        scanned.searched += 1;
        if is_forwards || scanned.reached_ms.is_none() {
            let appended_ms = header.has_log_append_time().then_some(header.max_timestamp_ms);
            scanned.reached_ms = Some(appended_ms.unwrap_or(stored.timestamp_ms));
        }
        let Some(record) = filter.find(header, stored, work) else { return };
        scanned.found_bytes += record.size();
        match self.direction {
            Direction::Forwards => scanned.found.push_back(record),
            Direction::Backwards => scanned.found.push_front(record),
        }
        while scanned.found.len() > self.limit
            || (scanned.found_bytes > MAX_PAGE_BYTES && scanned.found.len() > 1)
        {
            let Some(excess) = scanned.found.pop_back() else { return };
            scanned.found_bytes -= excess.size();
            scanned.stopped_at = Some(self.direction.edge_before(excess.offset));
        }
    }
}
