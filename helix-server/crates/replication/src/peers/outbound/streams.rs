//! Spreads the groups that a node leads over its streams to another node. A group keeps its stream, so its
//! entries stay in order.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};

use helix_raft::GroupId;

pub(crate) const MAX_STREAMS: usize = 16;
/// Groups share places from this number on. It is prime, because the ids of a leader's groups have a stride.
const PLACES: u64 = 2039;

pub(crate) struct StreamChoice {
    streams: usize,
    turns: AtomicUsize,
    chosen: Box<[OnceLock<u8>]>,
}

impl StreamChoice {
    pub(crate) fn new(streams: usize) -> Self {
        Self { streams, turns: AtomicUsize::new(0), chosen: (0..PLACES).map(|_| OnceLock::new()).collect() }
    }

    /// Groups get the streams in turn with their first records: a hash would be uneven if few are busy.
    pub(crate) fn of(&self, group: GroupId, has_records: bool) -> usize {
        let place = &self.chosen[(group.0 % PLACES) as usize];
        let next = || (self.turns.fetch_add(1, Ordering::Relaxed) % self.streams) as u8;
        usize::from(*if has_records { place.get_or_init(next) } else { place.get().unwrap_or(&0) })
    }
}
