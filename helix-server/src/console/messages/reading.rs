//! Reads the partitions of a topic until a page is certain, or the time for one answer is over.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::Instant;

use super::decoder::{Decoder, Undecoded};
use super::filter::{Filter, Workspace};
use super::lane::{Lane, Source};
use super::scan::{Scanned, Window};
use super::selection::{Direction, Rank, Selection};
use crate::budget::Budget;
use crate::console::refusal::Refusal;
use crate::schemas::Registry;

/// A search answers after this time, so that the page can show its progress and stop it.
const SEARCH_TIME: Duration = Duration::from_millis(500);
/// A list without a search is of little use before all partitions have been looked at.
const LIST_TIME: Duration = Duration::from_secs(4);
/// Partitions that are read at a time: large windows for a search, small ones for a list.
const SEARCH_LANES: usize = 3;
const LIST_LANES: usize = 8;
/// Searches leave this many cores to the broker for each one that they use.
const CORES_PER_SCAN: usize = 4;
/// How long a search waits for schemas. The registry's client gives up earlier.
const SCHEMA_PATIENCE: Duration = Duration::from_secs(4);

/// What all who read messages on a node share.
pub(in crate::console) struct Readers {
    registry: Option<Arc<Registry>>,
    /// Windows that are in memory, and those of them that are being scanned.
    windows: Budget,
    scans: Budget,
}

impl Readers {
    pub(in crate::console) fn new(registry: Option<Registry>) -> Self {
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let scans = Budget::new((cores / CORES_PER_SCAN).max(1));
        Self { registry: registry.map(Arc::new), windows: Budget::new(2 * LIST_LANES), scans }
    }

    pub(super) fn decoder(&self) -> Decoder {
        Decoder::new(self.registry.clone())
    }
}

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
    pub(super) readers: &'a Readers,
    pub(super) source: Source<'a>,
    pub(super) filter: Arc<Filter>,
    pub(super) limit: usize,
}

impl Reading<'_> {
    fn is_search(&self) -> bool {
        !matches!(*self.filter, Filter::All)
    }

    /// The offsets of a lane's first window.
    pub(super) fn first_span(&self, partitions: usize) -> i64 {
        let span =
            if self.is_search() { 512 } else { (2 * self.limit / partitions.max(1)).clamp(1, self.limit) };
        span as i64
    }

    /// Where a lane's next message may be at best. Among those not read yet the longest come first, so that a
    /// search over very many partitions gets further with each answer.
    fn frontier(&self, lane: &Lane) -> Rank {
        let direction = self.source.direction;
        lane.time
            .map_or((i64::MIN, -lane.left(direction), 0), |time| direction.rank(time, lane.number, lane.edge))
    }

    /// Fills a page, and leaves each lane at the edge where the next page begins.
    pub(super) async fn run(&self, lanes: &mut [Lane], tally: &mut Tally) -> Selection {
        let (time, width) =
            if self.is_search() { (SEARCH_TIME, SEARCH_LANES) } else { (LIST_TIME, LIST_LANES) };
        let (deadline, direction) = (Instant::now() + time, self.source.direction);
        let mut page = Selection::new(direction, self.limit);
        let mut idle: Vec<Option<&mut Lane>> = lanes.iter_mut().map(Some).collect();
        let entry =
            |at: usize, lane: &Lane| (lane.left(direction) > 0).then(|| Reverse((self.frontier(lane), at)));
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
            let steps: Vec<_> = round.iter_mut().map(|(_, lane)| self.step(lane)).collect();
            for (step, (at, lane)) in join_all(steps).await.into_iter().zip(round) {
                match step {
                    Ok(step) => {
                        step.into_iter().for_each(|step| take(direction, step, lane, &mut page, tally));
                        queue.extend(entry(at, lane));
                    }
                    Err(refusal) => drop(tally.missing.insert(lane.number, refusal.reason)),
                }
                idle[at] = Some(lane);
            }
        }
        for lane in lanes {
            lane.edge = page.left_over.get(&lane.number).copied().unwrap_or(lane.edge);
        }
        page
    }

    async fn step(&self, lane: &mut Lane) -> Result<Option<Step>, Refusal> {
        let memory = self.readers.windows.acquire(1).await;
        let Some((offsets, parts)) = lane.next_window(&self.source, self.is_search()).await? else {
            return Ok(None);
        };
        let (direction, bytes) = (self.source.direction, parts.iter().map(|part| part.batches.len()).sum());
        let end = if direction == Direction::Forwards { offsets.end } else { offsets.start };
        let window = Arc::new(Window { parts, offsets, direction, limit: self.limit });
        let (mut scanned, mut work) = self.scan(&window, self.readers.decoder()).await?;
        // A slow registry must not hold up others who read.
        drop(memory);
        if work.decoder.load_lacking(self.source.viewer.broker().env(), SCHEMA_PATIENCE).await {
            (scanned, work) = self.scan(&window, work.decoder).await?;
        }
        Ok(Some(Step { edge: scanned.stopped_at.unwrap_or(end), scanned, bytes, undecoded: work.undecoded }))
    }

    async fn scan(&self, window: &Arc<Window>, decoder: Decoder) -> Result<(Scanned, Workspace), Refusal> {
        let turn = self.readers.scans.acquire(1).await;
        let (window, filter) = (Arc::clone(window), Arc::clone(&self.filter));
        let scan = move || {
            // The thread continues even if the user has stopped the search, so it holds the turn.
            let (_turn, mut work) = (turn, Workspace::new(decoder));
            (window.scan(&filter, &mut work), work)
        };
        self.source.viewer.blocking(scan).await
    }
}

/// Offers what a window has found to the page, and moves the lane past it.
fn take(direction: Direction, step: Step, lane: &mut Lane, page: &mut Selection, tally: &mut Tally) {
    let Step { scanned, edge, bytes, undecoded } = step;
    let mut reach = |time_ms| {
        let time = direction.rising(time_ms).max(lane.time.unwrap_or(i64::MIN + 1));
        lane.time = Some(time);
        time
    };
    for record in scanned.found {
        page.offer(reach(record.timestamp_ms), lane.number, record);
    }
    if let Some(reached_ms) = scanned.reached_ms.filter(|_| scanned.stopped_at.is_none()) {
        reach(reached_ms);
    }
    lane.edge = edge;
    tally.searched += scanned.searched;
    tally.read_bytes += bytes;
    tally.unreadable += scanned.unreadable;
    if let Some((count, why)) = undecoded {
        tally.undecoded = Some((count + tally.undecoded.as_ref().map_or(0, |known| known.0), why));
    }
}
