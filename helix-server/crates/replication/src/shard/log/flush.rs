//! Finds the syncs that `flush.messages` and `flush.ms` demand. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_platform::config::topic::flush::FlushLimits;
use helix_raft::Durability;
use tokio::time::Instant;

/// The records that a replica has written since its last synced write.
#[derive(Debug, Default)]
pub(crate) struct Unsynced {
    pub(crate) limits: FlushLimits,
    records: u64,
}

impl Unsynced {
    /// Counts a write, and returns its durability. As in Kafka, the write that reaches the limit is synced.
    pub(crate) fn add(&mut self, records: u64, required: Durability) -> Durability {
        self.records += records;
        let is_full = self.limits.records.is_some_and(|most| self.records >= most);
        if is_full || required == Durability::Synced {
            self.records = 0;
            return Durability::Synced;
        }
        required
    }
}

/// The time by which each log directory must be synced.
#[derive(Debug, Default)]
pub(crate) struct SyncDeadlines(BTreeMap<usize, Instant>);

impl SyncDeadlines {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// A write to this directory must be synced within `limit`.
    pub(crate) fn add(&mut self, dir: usize, now: Instant, limit: Duration) {
        let Some(deadline) = now.checked_add(limit) else { return };
        self.0.entry(dir).and_modify(|earlier| *earlier = deadline.min(*earlier)).or_insert(deadline);
    }

    /// Removes the directories whose deadline is not after `time`.
    pub(crate) fn take_through(&mut self, time: Instant) -> Vec<usize> {
        self.0.extract_if(.., |_, deadline| *deadline <= time).map(|(dir, _)| dir).collect()
    }
}

#[cfg(test)]
mod tests {
    use Durability::{PageCache, Synced};

    use super::*;

    #[test]
    fn the_write_that_reaches_the_limit_is_synced() {
        let mut unsynced = Unsynced { limits: FlushLimits { records: Some(10), time: None }, records: 0 };
        let writes =
            [(9, PageCache), (1, PageCache), (9, PageCache), (0, Synced), (9, PageCache), (50, PageCache)];
        let durabilities = writes.map(|(records, required)| unsynced.add(records, required));
        assert_eq!(durabilities, [PageCache, Synced, PageCache, Synced, PageCache, Synced]);
        assert_eq!(Unsynced::default().add(1 << 40, PageCache), PageCache);
    }

    #[test]
    fn the_earliest_deadline_of_a_directory_counts() {
        let (mut deadlines, now, ms) = (SyncDeadlines::default(), Instant::now(), Duration::from_millis);
        for (dir, limit) in [(0, ms(500)), (0, ms(100)), (0, ms(900)), (1, ms(300)), (2, Duration::MAX)] {
            deadlines.add(dir, now, limit);
        }
        assert!(deadlines.take_through(now + ms(99)).is_empty());
        assert_eq!(deadlines.take_through(now + ms(100)), [0]);
        assert_eq!(deadlines.take_through(now + ms(1000)), [1]);
        assert!(deadlines.is_empty());
    }
}
