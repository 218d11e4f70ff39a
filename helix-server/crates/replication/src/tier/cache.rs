//! What has been read from the store, or is being read. Pure.
//!
//! The cache keeps a new part for a moment, so that its reader can take it before others displace it.
//! Readers can't extend that time, so a slow reader doesn't block the rest.

use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll;
use std::time::Duration;

use helix_platform::store::StoreError;
use helix_raft::GroupId;
use tokio::time::Instant;

use super::remote::{PATIENCE, SLOW};

/// How long a new part waits for its reader. A failed load is repeated after this time.
pub(super) const RESERVED: Duration = Duration::from_secs(1);
/// Reading ahead evicts no part that was asked for within this time, unless it is finished.
const RECENT: Duration = Duration::from_secs(10);
/// Covers a slot, and a whole footer.
const OVERHEAD_BYTES: usize = 2048;
const MAX_LOADING: usize = 4096;

/// A partition, the end and the id of a segment, and the number of a page.
pub(super) type Key = (GroupId, i64, u64, usize);
pub type Loaded<T> = Poll<Result<T, StoreError>>;

struct Slot<T> {
    value: Option<Result<T, StoreError>>,
    /// 0 while it waits for room.
    bytes: usize,
    /// When reading ahead may evict it. While it loads: when that counts as slow.
    due: Instant,
}

pub(super) struct Cache<T> {
    slots: BTreeMap<Key, Slot<T>>,
    loaded: BTreeSet<(Instant, Key)>,
    bytes: usize,
    limit_bytes: usize,
}

impl<T: Clone> Cache<T> {
    pub(super) const fn new(limit_bytes: usize) -> Self {
        Self { slots: BTreeMap::new(), loaded: BTreeSet::new(), bytes: 0, limit_bytes }
    }

    /// Whether the caller must load the part, once it [has room](Self::make_room). Reading ahead
    /// doesn't wait, and leaves half of the room to others.
    pub(super) fn begin(&mut self, key: Key, bytes: usize, is_ahead: bool, now: Instant) -> bool {
        if let Some(slot) = self.slots.get(&key) {
            // Readers get the last error until a load succeeds.
            return matches!(slot.value, Some(Err(_)))
                && slot.due <= now + RECENT
                && self.loaded.remove(&(slot.due, key));
        }
        if self.slots.len() - self.loaded.len() >= MAX_LOADING
            || (is_ahead && !self.evict(self.limit_bytes / 2, now))
        {
            return false;
        }
        self.slots.insert(key, Slot { value: None, bytes: 0, due: now + PATIENCE });
        !is_ahead || self.make_room(key, bytes, now)
    }

    pub(super) fn make_room(&mut self, key: Key, bytes: usize, now: Instant) -> bool {
        let has_room = self.evict(self.limit_bytes, now + RECENT);
        let Some(slot) = self.slots.get_mut(&key).filter(|it| it.bytes == 0) else { return true };
        slot.bytes = if has_room { bytes + OVERHEAD_BYTES } else { 0 };
        self.bytes += slot.bytes;
        has_room
    }

    pub(super) fn has_room(&self, key: Key) -> bool {
        self.slots.get(&key).is_some_and(|it| it.bytes > 0)
    }

    pub(super) fn fill(&mut self, key: Key, value: Result<T, StoreError>, now: Instant) {
        if let Some(slot) = self.slots.get_mut(&key) {
            if value.is_err() {
                // Many damaged parts must not keep the room from others.
                self.bytes -= std::mem::take(&mut slot.bytes);
            }
            (slot.due, slot.value) = (now + RESERVED + RECENT, Some(value));
            self.loaded.insert((slot.due, key));
        }
    }

    pub(super) fn get(&mut self, key: Key, now: Instant) -> Loaded<T> {
        self.set_due(key, |due| due.max(now + RECENT));
        match self.slots.get(&key) {
            Some(Slot { value: Some(value), .. }) => Poll::Ready(value.clone()),
            Some(slot) if slot.due <= now => Poll::Ready(Err(StoreError::Failed(SLOW.to_owned()))),
            _ => Poll::Pending,
        }
    }

    /// A reader has taken some of this part, so others need not wait for its room.
    pub(super) fn release(&mut self, key: Key, now: Instant) {
        self.set_due(key, |_| now + RECENT);
    }

    /// A reader needs this part no more.
    pub(super) fn finish(&mut self, key: Key, now: Instant) {
        self.set_due(key, |_| now);
    }

    fn set_due(&mut self, key: Key, due: impl FnOnce(Instant) -> Instant) {
        if let Some(slot) = self.slots.get_mut(&key).filter(|it| matches!(it.value, Some(Ok(_)))) {
            self.loaded.remove(&(slot.due, key));
            slot.due = due(slot.due);
            self.loaded.insert((slot.due, key));
        }
    }

    /// Evicts what is due, until fewer than these bytes are left. Returns true if it gets there.
    pub(super) fn evict(&mut self, kept_bytes: usize, now: Instant) -> bool {
        while self.bytes >= kept_bytes && self.loaded.first().is_some_and(|(due, _)| *due <= now) {
            self.bytes -=
                self.loaded.pop_first().and_then(|(_, key)| self.slots.remove(&key)).map_or(0, |it| it.bytes);
        }
        self.bytes < kept_bytes
    }
}

#[test]
fn a_full_cache_keeps_a_part_until_it_is_finished_or_its_time_is_over() {
    const PAGE: usize = 1 << 20;
    let (mut cache, now, key) = (Cache::new(3 * PAGE), Instant::now(), |page| (GroupId(1), 0, 0, page));
    assert_eq!([0, 0, 1, 2].map(|it| cache.begin(key(it), PAGE, true, now)), [true, false, true, false]);
    assert!((2..5).all(|it| cache.begin(key(it), PAGE, false, now)));
    (0..2).for_each(|it| cache.fill(key(it), Ok(it), now));
    assert_eq!([2, 3].map(|it| cache.make_room(key(it), PAGE, now)), [true, false]);
    cache.finish(key(1), now);
    assert_eq!([3, 4].map(|it| cache.make_room(key(it), PAGE, now)), [true, false]);
    let later = now + PATIENCE;
    assert!(matches!(
        [0, 1, 2].map(|it| cache.get(key(it), later)),
        [Poll::Ready(Ok(0)), Poll::Pending, Poll::Ready(Err(_))]
    ));
    assert!(cache.make_room(key(4), PAGE, later), "a slow reader keeps its part");
    cache.fill(key(4), Ok(4), later);
    cache.release(key(4), later);
    assert!(cache.begin(key(5), PAGE, false, later) && cache.make_room(key(5), PAGE, later));
}
