//! Where the consumers of a partition are, as far as their fetches tell. What they have yet to read is kept in
//! memory and in the page cache.

use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::time::Instant;

/// A consumer is expected back for this long, the default of `max.poll.interval.ms`.
const EXPECTED_FOR: Duration = Duration::from_secs(300);
/// A consumer that has fetched within this time is still reading.
const READING_FOR: Duration = Duration::from_secs(5);
/// Of more consumers, those furthest behind are remembered.
const MAX_CONSUMERS: usize = 8;

/// The connection of a consumer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConsumerId(u64);

impl ConsumerId {
    pub fn unique() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        Self(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

#[derive(Debug, Clone, Copy)]
struct Fetched {
    offset: i64,
    at: Instant,
}

#[derive(Debug, Clone, Copy)]
struct Consumer {
    id: ConsumerId,
    first: Fetched,
    last: Fetched,
}

impl Consumer {
    /// Whether this one began after `other` had stopped, and has read what that one left. So it is the same
    /// application after a restart, a rebalance or a lost connection.
    fn has_replaced(&self, other: &Self) -> bool {
        other.last.at < self.first.at && (self.first.offset..self.last.offset).contains(&other.last.offset)
    }
}

/// The consumers of one partition.
#[derive(Debug, Default)]
pub struct Consumers(Vec<Consumer>);

impl Consumers {
    pub fn note_fetch(&mut self, id: ConsumerId, offset: i64, now: Instant) {
        let last = Fetched { offset, at: now };
        let first = self.0.iter().find(|known| known.id == id).map_or(last, |known| known.first);
        let consumer = Consumer { id, first, last };
        self.0.retain(|other| {
            other.id != id && !consumer.has_replaced(other) && now < other.last.at + EXPECTED_FOR
        });
        self.0.push(consumer);
        if self.0.len() > MAX_CONSUMERS {
            self.0.sort_unstable_by_key(|known| known.last.offset);
            self.0.pop();
        }
    }

    fn offsets_within(&self, time: Duration, now: Instant) -> impl Iterator<Item = i64> {
        self.0.iter().filter(move |known| now < known.last.at + time).map(|known| known.last.offset)
    }

    /// The lowest offset that a consumer is expected to fetch.
    pub fn first_unread(&self, now: Instant) -> Option<i64> {
        self.offsets_within(EXPECTED_FOR, now).min()
    }

    /// Whether a consumer is reading these offsets now.
    pub(crate) fn is_reading(&self, offsets: &Range<i64>, now: Instant) -> bool {
        self.offsets_within(READING_FOR, now).any(|offset| offsets.contains(&offset))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each fetch is a consumer, an offset and a second.
    fn after(fetches: &[(u64, i64, u64)]) -> (Consumers, impl Fn(u64) -> Instant + use<>) {
        let (mut consumers, start) = (Consumers::default(), Instant::now());
        let at = move |second| start + Duration::from_secs(second);
        fetches
            .iter()
            .for_each(|(id, offset, second)| consumers.note_fetch(ConsumerId(*id), *offset, at(*second)));
        (consumers, at)
    }

    #[test]
    fn a_consumer_that_stops_is_expected_back_for_a_while() {
        let (consumers, at) = after(&[(1, 10, 0), (2, 10, 0), (2, 90, 100)]);
        let unread = [100, 299, 300, 400].map(|second| consumers.first_unread(at(second)));
        assert_eq!(unread, [Some(10), Some(10), Some(90), None]);
        assert!(consumers.is_reading(&(90..91), at(104)) && !consumers.is_reading(&(90..91), at(105)));
        assert!(!consumers.is_reading(&(0..90), at(100)));
    }

    #[test]
    fn only_a_consumer_that_reads_what_another_has_left_replaces_it() {
        let unread = |fetches: &[_]| {
            let (consumers, at) = after(fetches);
            consumers.first_unread(at(9))
        };
        assert_eq!(unread(&[(1, 10, 0), (2, 8, 1), (2, 50, 2)]), Some(50));
        assert_eq!(unread(&[(1, 10, 0), (2, 11, 1), (2, 50, 2)]), Some(10));
    }

    #[test]
    fn of_many_consumers_the_slowest_are_remembered() {
        let fetches: Vec<_> = (0..100).map(|id| (id, (id as i64 * 37 + 50) % 101, 0)).collect();
        let (consumers, at) = after(&fetches);
        assert_eq!((consumers.0.len(), consumers.first_unread(at(1))), (MAX_CONSUMERS, Some(0)));
    }
}
