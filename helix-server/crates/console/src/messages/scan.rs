//! Looks through fetched batches for the messages that a filter finds. It runs on a blocking thread.
//!
//! A scan stops when its time is over, and says where the next one continues. It always gets a little
//! further.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use helix_kafka::batch::codec::{FetchedBatch, committed_batches};
use helix_kafka::batch::stored::{StoredRecord, Visited, for_each_within};
use helix_kafka::batch::{BATCH_HEADER_BYTES, BatchError, BatchHeader, decompressor_bytes};
use tokio::time::Instant;

use super::filter::{Filter, Workspace};
use super::found::{Found, Limits};
use super::selection::{Direction, MAX_PAGE_BYTES};
use crate::login::viewer::Awaited;

/// After this many bytes, a scan lets threads run that wait for its core, such as those that serve producers.
const YIELD_BYTES: usize = 128 << 10;
/// It looks at the clock then, and after this many records: a few bytes can take long to decode.
const CLOCK_RECORDS: usize = 16;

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
    pub(super) limits: Limits,
    /// How long a scan begins further batches, and how long it looks at the records of one.
    pub(super) time: Duration,
}

#[derive(Debug, Default)]
pub(super) struct Scanned {
    /// In the order of reading.
    pub(super) found: VecDeque<Found>,
    found_bytes: usize,
    /// Where reading continues, if more was found than fits or the time was over.
    pub(super) stopped_at: Option<i64>,
    /// The timestamp of the last message in the order of reading, whether found or not.
    pub(super) reached_ms: Option<i64>,
    pub(super) searched: usize,
    /// Batches that are damaged or too large.
    pub(super) unreadable: usize,
}

impl Window {
    pub(super) fn scan(&self, filter: &Filter, work: &mut Workspace, awaited: &Awaited) -> Scanned {
        let mut scan = Scan { window: self, filter, work, awaited, unyielded_bytes: 0 };
        let (mut all, mut began) = (Scanned::default(), None);
        for batch in self.batches() {
            let Ok(batch) = batch else {
                all.unreadable += 1;
                continue;
            };
            let header = &batch.header;
            let offsets =
                header.base_offset.max(self.offsets.start)..header.next_offset().min(self.offsets.end);
            if offsets.is_empty() || batch.is_aborted || header.is_control() {
                continue;
            }
            if began.is_some_and(|began: Instant| began.elapsed() >= self.time) {
                all.stopped_at = Some(if self.is_forwards() { offsets.start } else { offsets.end });
                break;
            }
            began.get_or_insert_with(Instant::now);
            all.append(scan.batch(&batch, offsets));
            self.trim(&mut all);
            if all.stopped_at.is_some() || awaited.is_abandoned() {
                break;
            }
        }
        all
    }

    fn is_forwards(&self) -> bool {
        self.direction == Direction::Forwards
    }

    /// In the order of reading.
    fn batches(&self) -> Vec<Result<FetchedBatch, BatchError>> {
        let all = self.parts.iter().flat_map(|it| committed_batches(it.batches.clone(), it.aborted.clone()));
        let mut all: Vec<_> = all.collect();
        if !self.is_forwards() {
            all.reverse();
        }
        all
    }

    /// Leaves what doesn't fit on a page to the next scan.
    fn trim(&self, scanned: &mut Scanned) {
        while scanned.found.len() > self.limit
            || (scanned.found_bytes > MAX_PAGE_BYTES && scanned.found.len() > 1)
        {
            let Some(excess) = scanned.found.pop_back() else { return };
            scanned.found_bytes -= excess.bytes;
            scanned.stopped_at = Some(self.direction.edge_before(excess.offset));
        }
    }
}

impl Scanned {
    fn append(&mut self, next: Self) {
        self.found.extend(next.found);
        self.found_bytes += next.found_bytes;
        self.stopped_at = next.stopped_at;
        self.reached_ms = next.reached_ms.or(self.reached_ms);
        self.searched += next.searched;
        self.unreadable += next.unreadable;
    }
}

/// Why a pass ends before its batch does.
enum Stop {
    /// The rest is of no use.
    Done,
    /// The time was over before this offset.
    Late(i64),
    Unreadable,
}

impl From<BatchError> for Stop {
    fn from(_: BatchError) -> Self {
        Self::Unreadable
    }
}

struct Scan<'a> {
    window: &'a Window,
    filter: &'a Filter,
    work: &'a mut Workspace,
    awaited: &'a Awaited,
    unyielded_bytes: usize,
}

impl Scan<'_> {
    /// Scans these offsets of a batch, or the first of them in the order of reading.
    fn batch(&mut self, batch: &FetchedBatch, mut offsets: Range<i64>) -> Scanned {
        let (mut scanned, undecoded) = (Scanned::default(), self.work.undecoded.clone());
        loop {
            match self.pass(batch, &offsets, &mut scanned) {
                Ok(()) | Err(Stop::Done) => {}
                Err(Stop::Unreadable) => scanned.unreadable = 1,
                Err(Stop::Late(offset)) if self.window.is_forwards() => scanned.stopped_at = Some(offset),
                // A batch unpacks only forwards. The next pass takes its end: half as much as this one
                // managed.
                Err(Stop::Late(offset)) => {
                    offsets.start = offsets.end - ((offset - offsets.start) / 2).max(1);
                    scanned = Scanned { stopped_at: Some(offsets.start), ..Scanned::default() };
                    self.work.undecoded.clone_from(&undecoded);
                    continue;
                }
            }
            return scanned;
        }
    }

    fn pass(
        &mut self,
        batch: &FetchedBatch,
        offsets: &Range<i64>,
        scanned: &mut Scanned,
    ) -> Result<(), Stop> {
        let (header, window) = (&batch.header, self.window);
        if header.compute_checksum(&batch.bytes[BATCH_HEADER_BYTES..]) != header.checksum {
            return Err(Stop::Unreadable);
        }
        if decompressor_bytes(&batch.bytes) > window.limits.decompressor_bytes() {
            scanned.found.push_back(Found::too_large(offsets.start, header.max_timestamp_ms));
            return Err(Stop::Unreadable);
        }
        let (mut began, record_bytes) = (None, window.limits.in_batch(batch.bytes.len()).record_bytes);
        for_each_within(&batch.bytes, record_bytes, |visited| {
            let (offset, timestamp_ms, bytes, stored) = match visited {
                Visited::Whole(it) => (it.offset, it.timestamp_ms, it.encoded.len(), Some(it)),
                Visited::TooLarge { offset, timestamp_ms, bytes } => (offset, timestamp_ms, bytes, None),
            };
            let is_full = window.is_forwards() && scanned.stopped_at.is_some();
            if is_full || offset >= offsets.end || self.awaited.is_abandoned() {
                return Err(Stop::Done);
            }
            let is_due = self.give_way(bytes) || scanned.searched.is_multiple_of(CLOCK_RECORDS);
            if offset < offsets.start {
                return Ok(());
            }
            if is_due && began.is_some_and(|began: Instant| began.elapsed() >= window.time) {
                return Err(Stop::Late(offset));
            }
            began.get_or_insert_with(Instant::now);
            let time_ms = if header.has_log_append_time() { header.max_timestamp_ms } else { timestamp_ms };
            self.visit(header, (offset, time_ms), stored.filter(|_| bytes <= record_bytes), scanned);
            Ok(())
        })
    }

    /// Returns whether it has let other threads run.
    fn give_way(&mut self, bytes: usize) -> bool {
        self.unyielded_bytes += bytes;
        let is_due = self.unyielded_bytes >= YIELD_BYTES;
        if is_due {
            self.unyielded_bytes = 0;
            std::thread::yield_now();
        }
        is_due
    }

    /// `stored` is `None` for a record that is too large to search.
    fn visit(
        &mut self,
        header: &BatchHeader,
        (offset, time_ms): (i64, i64),
        stored: Option<StoredRecord<'_>>,
        scanned: &mut Scanned,
    ) {
        scanned.searched += 1;
        if self.window.is_forwards() || scanned.reached_ms.is_none() {
            scanned.reached_ms = Some(time_ms);
        }
        if stored.is_some_and(|stored| !self.filter.matches(&stored, time_ms, self.work)) {
            return;
        }
        let limits = self.window.limits.in_batch(header.total_bytes());
        let found = match stored.and_then(|stored| Some((stored, limits.weigh(&stored)?))) {
            None => Found::too_large(offset, time_ms),
            Some((stored, bytes)) => {
                let Some(record) = stored.decode(header) else {
                    scanned.unreadable = 1;
                    return;
                };
                Found { offset, timestamp_ms: time_ms, record: Some(record), bytes }
            }
        };
        scanned.found_bytes += found.bytes;
        match self.window.direction {
            Direction::Forwards => scanned.found.push_back(found),
            Direction::Backwards => scanned.found.push_front(found),
        }
        self.window.trim(scanned);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Weak};

    use helix_kafka::batch::testing::BatchBuilder;

    use super::super::found::Form;
    use super::*;

    fn scan(offsets: Range<i64>, direction: Direction, time: Duration, caller: Weak<()>) -> Scanned {
        let part = |(base, count)| Fetched {
            batches: BatchBuilder::new().base_offset(base).records(count).build(),
            aborted: Vec::new(),
        };
        let (parts, limits) = ([(0, 3), (3, 94), (97, 3)].map(part).into(), Limits::new(0, Form::Shown));
        let window = Window { parts, offsets, direction, limit: 200, limits, time };
        window.scan(&Filter::default(), &mut Workspace::default(), &Awaited(caller))
    }

    #[test]
    fn scans_that_run_out_of_time_cover_each_record_once() {
        for direction in [Direction::Forwards, Direction::Backwards] {
            let (caller, mut left, mut found) = (Arc::new(()), 0..100, Vec::new());
            loop {
                let scanned = scan(left.clone(), direction, Duration::ZERO, Arc::downgrade(&caller));
                assert!((1..=CLOCK_RECORDS).contains(&scanned.searched), "{scanned:?}");
                found.extend(scanned.found.iter().map(|it| it.offset));
                let Some(edge) = scanned.stopped_at else { break };
                left = if direction == Direction::Forwards { edge..left.end } else { left.start..edge };
            }
            let mut expected: Vec<i64> = (0..100).collect();
            expected.sort_by_key(|offset| direction.rising(*offset));
            assert_eq!(found, expected);
        }
    }

    #[test]
    fn a_scan_ends_with_its_caller() {
        let searched = |caller| scan(0..100, Direction::Forwards, Duration::MAX, caller).searched;
        assert_eq!([searched(Arc::downgrade(&Arc::new(()))), searched(Weak::new())], [100, 0]);
    }
}
