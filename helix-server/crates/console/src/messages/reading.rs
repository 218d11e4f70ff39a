//! Reads the partitions of a topic until a page is certain, or the time for one answer is over.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use super::cursor::{PartitionCursor, Source};
use super::decoder::{Decoder, Undecoded};
use super::filter::{Filter, Workspace};
use super::found::Limits;
use super::readers::Pool;
use super::scan::{Scanned, Window};
use super::selection::{Direction, Rank, Selection};
use crate::http::refusal::Refusal;
use crate::login::viewer::Awaited;

/// A search answers after this time, so that the page can show its progress and stop it.
const SEARCH_TIME: Duration = Duration::from_millis(500);
/// A list without a search is of little use before all partitions have been looked at.
const LIST_TIME: Duration = Duration::from_secs(4);
/// Partitions that are read at a time: large windows for a search, small ones for a list.
const SEARCH_CURSORS: usize = 3;
const LIST_CURSORS: usize = 8;
/// Fewer are read at a time if a batch of each could be more than this.
const ROUND_BYTES: usize = 9 << 20;
/// After this time a scan leaves its thread to others.
const SCAN_TIME: Duration = Duration::from_millis(200);
/// An answer that is this late drops the windows that it has not scanned yet.
const GRACE: Duration = Duration::from_secs(1);
/// How long a search waits for schemas. The registry's client gives up earlier.
const SCHEMA_PATIENCE: Duration = Duration::from_secs(4);

/// The work of one answer, and what it has had to leave out.
#[derive(Debug, Default)]
pub(super) struct Tally {
    pub(super) searched: usize,
    pub(super) read_bytes: usize,
    pub(super) unreadable: usize,
    pub(super) undecoded: Option<(usize, Undecoded)>,
    /// Why partitions couldn't be read.
    pub(super) missing: BTreeMap<i32, String>,
    /// The time was over before it was certain that no other message belongs on the page.
    pub(super) is_cut_short: bool,
}

/// One window's result.
struct Step {
    scanned: Scanned,
    edge: i64,
    bytes: usize,
    undecoded: Option<(usize, Undecoded)>,
}

pub(super) struct Reading<'a> {
    pub(super) decoder: Decoder,
    pub(super) pool: &'a Pool,
    pub(super) limits: Limits,
    pub(super) max_batch_bytes: usize,
    pub(super) source: Source<'a>,
    pub(super) filter: Arc<Filter>,
    pub(super) limit: usize,
}

impl Reading<'_> {
    fn is_search(&self) -> bool {
        self.filter.is_search()
    }

    /// The offsets of a cursor's first window.
    pub(super) fn first_span(&self, partitions: usize) -> i64 {
        let span =
            if self.is_search() { 512 } else { (2 * self.limit / partitions.max(1)).clamp(1, self.limit) };
        span as i64
    }

    /// Where a cursor's next message may be at best. Among those not read yet the longest come first, so that
    /// a search over very many partitions gets further with each answer.
    fn frontier(&self, cursor: &PartitionCursor) -> Rank {
        let direction = self.source.direction;
        cursor.time.map_or((i64::MIN, -cursor.left(direction), 0), |time| {
            direction.rank(time, cursor.number, cursor.edge)
        })
    }

    /// Fills a page, and leaves each cursor at the edge where the next page begins.
    pub(super) async fn run(&self, cursors: &mut [PartitionCursor], tally: &mut Tally) -> Selection {
        let (time, width) =
            if self.is_search() { (SEARCH_TIME, SEARCH_CURSORS) } else { (LIST_TIME, LIST_CURSORS) };
        let width = (ROUND_BYTES / self.max_batch_bytes.max(1)).clamp(1, width);
        let (deadline, direction) = (Instant::now() + time, self.source.direction);
        let mut page = Selection::new(direction, self.limit);
        let mut idle: Vec<Option<&mut PartitionCursor>> = cursors.iter_mut().map(Some).collect();
        let entry = |at: usize, cursor: &PartitionCursor| {
            (cursor.left(direction) > 0).then(|| Reverse((self.frontier(cursor), at)))
        };
        let mut queue: BinaryHeap<_> =
            idle.iter().flatten().enumerate().filter_map(|(at, it)| entry(at, it)).collect();
        while queue.peek().is_some_and(|Reverse((rank, _))| page.wants(*rank)) {
            if Instant::now() >= deadline {
                tally.is_cut_short = true;
                break;
            }
            let mut round = Vec::new();
            while round.len() < width && queue.peek().is_some_and(|Reverse((rank, _))| page.wants(*rank)) {
                round.extend(queue.pop().and_then(|Reverse((_, at))| Some((at, idle[at].take()?))));
            }
            self.read_round(&mut round, deadline + GRACE, &mut page, tally).await;
            for (at, cursor) in round {
                queue.extend(entry(at, cursor).filter(|_| !tally.missing.contains_key(&cursor.number)));
                idle[at] = Some(cursor);
            }
        }
        for cursor in cursors {
            cursor.edge = page.left_over.get(&cursor.number).copied().unwrap_or(cursor.edge);
            // What was read beyond the page is read again for the next one.
            tally.searched += cursor.searched.min(cursor.edge.abs_diff(cursor.began) as usize);
        }
        page
    }

    /// Reads a window of each cursor. The page takes each result at once, so that they don't pile up.
    async fn read_round(
        &self,
        round: &mut [(usize, &mut PartitionCursor)],
        deadline: Instant,
        page: &mut Selection,
        tally: &mut Tally,
    ) {
        let mut steps = FuturesUnordered::new();
        for (_, cursor) in round {
            steps.push(async move { (self.step(cursor).await, cursor) });
        }
        while let Some((step, cursor)) = steps.next().await {
            match step {
                Ok(Some(step)) => {
                    take(self.source.direction, step, cursor, page, tally);
                    if Instant::now() >= deadline {
                        return;
                    }
                }
                Ok(None) => {}
                Err(refusal) => drop(tally.missing.insert(cursor.number, refusal.reason)),
            }
        }
    }

    async fn step(&self, cursor: &mut PartitionCursor) -> Result<Option<Step>, Refusal> {
        let Some((offsets, parts)) = cursor.next_window(&self.source, self.is_search()).await? else {
            return Ok(None);
        };
        let (direction, limit, limits) = (self.source.direction, self.limit, self.limits);
        let window = Arc::new(Window { parts, offsets, direction, limit, limits, time: SCAN_TIME });
        let (step, decoder) = self.scan(Arc::clone(&window)).await?;
        if !decoder.lacks_schemas() {
            return Ok(Some(step));
        }
        drop(step);
        decoder.load_lacking(self.source.viewer.broker().env(), SCHEMA_PATIENCE).await;
        Ok(Some(self.scan(window).await?.0))
    }

    async fn scan(&self, window: Arc<Window>) -> Result<(Step, Decoder), Refusal> {
        let (filter, mut work) = (Arc::clone(&self.filter), Workspace::new(self.decoder.clone()));
        let scan = move |awaited: &Awaited| {
            let (scanned, offsets) = (window.scan(&filter, &mut work, awaited), &window.offsets);
            let end = if window.direction == Direction::Forwards { offsets.end } else { offsets.start };
            let bytes = window.parts.iter().map(|part| part.batches.len()).sum();
            let edge = scanned.stopped_at.unwrap_or(end);
            (Step { scanned, edge, bytes, undecoded: work.undecoded }, work.decoder.emptied())
        };
        self.pool.run(self.source.viewer, scan).await
    }
}

/// Offers what a window has found to the page, and moves the cursor past it.
fn take(
    direction: Direction,
    step: Step,
    cursor: &mut PartitionCursor,
    page: &mut Selection,
    tally: &mut Tally,
) {
    let Step { scanned, edge, bytes, undecoded } = step;
    let mut reach = |time_ms| {
        let time = direction.rising(time_ms).max(cursor.time.unwrap_or(i64::MIN + 1));
        cursor.time = Some(time);
        time
    };
    for record in scanned.found {
        page.offer(reach(record.timestamp_ms), cursor.number, record);
    }
    if let Some(reached_ms) = scanned.reached_ms.filter(|_| scanned.stopped_at.is_none()) {
        reach(reached_ms);
    }
    cursor.edge = edge;
    cursor.searched += scanned.searched;
    tally.read_bytes += bytes;
    tally.unreadable += scanned.unreadable;
    if let Some((count, why)) = undecoded {
        tally.undecoded = Some((count + tally.undecoded.as_ref().map_or(0, |known| known.0), why));
    }
}
