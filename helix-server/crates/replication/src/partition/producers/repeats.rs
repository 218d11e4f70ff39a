//! Finds out whether a steered producer has gone back to its first unacknowledged batch.
//!
//! A partition that does not know a producer accepts any first sequence, so it must not accept a batch that has
//! overtaken another. The batches of a steered producer reach the leader through other nodes, which may refuse,
//! lose or delay some. The leader can't tell that, so [`super::refusals`] doesn't help.
//!
//! The node at the producer's connection sees every batch in order, also those that it refuses. A producer
//! repeats batches from its first unacknowledged one on. So if a connection goes back to an earlier batch, or a
//! new connection begins with one, no other batch must precede it. That stays true however long the batch
//! travels, and whichever leader gets it.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::is_before;
use super::refusals::{Arrival, SentBatch};

/// A producer is forgotten after at least this many others, or this time. That costs it one more retry.
const KEPT_PRODUCERS: usize = 1024;
const KEPT_TIME: Duration = Duration::from_secs(60);

/// Who decides whether a batch may be the first of its producer in a partition.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Origin {
    /// The leader does, because the producer sends to it alone.
    #[default]
    Direct,
    /// The node at the connection does, because the producer names its rack.
    Steered {
        /// The producer has gone back to this batch.
        is_repeat: bool,
    },
}

/// The last batch of each steered producer that has reached this replica.
#[derive(Debug, Default)]
pub struct Repeats {
    recent: BTreeMap<i64, (SentBatch, Arrival)>,
    /// Those that are forgotten next.
    earlier: BTreeMap<i64, (SentBatch, Arrival)>,
    recent_since: Option<Instant>,
}

impl Repeats {
    /// Notes a batch, and returns whether its producer has gone back to it.
    pub fn note(&mut self, batch: SentBatch, arrival: Arrival, now: Instant) -> bool {
        let last = self.recent.insert(batch.producer_id, (batch, arrival));
        let last = last.or_else(|| self.earlier.remove(&batch.producer_id));
        self.expire(now);
        last.is_some_and(|(last, last_arrival)| {
            // Any other connection may be one that the producer has given up, and be in the middle of its copies.
            let follows_last =
                arrival.connection == last_arrival.connection || arrival.connection > last_arrival.request;
            follows_last && last.epoch == batch.epoch && !is_before(last.first_sequence, batch.first_sequence)
        })
    }

    /// Forgets the earlier producers, if it is time for that.
    pub(crate) fn expire(&mut self, now: Instant) {
        if self.recent.len() >= KEPT_PRODUCERS || now - *self.recent_since.get_or_insert(now) >= KEPT_TIME {
            (self.earlier, self.recent_since) = (std::mem::take(&mut self.recent), Some(now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(producer_id: i64, first_sequence: i32) -> SentBatch {
        SentBatch { producer_id, epoch: 0, first_sequence }
    }

    /// Each step is a connection and a sequence. Requests are numbered from 10 on.
    fn repeats(steps: &[(u64, i32)]) -> Vec<bool> {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        let note = |(request, (connection, sequence)): (u64, &(u64, i32))| {
            repeats.note(sent(1, *sequence), Arrival { connection: *connection, request }, now)
        };
        (10..).zip(steps).map(note).collect()
    }

    #[test]
    fn only_the_batch_to_which_a_connection_goes_back_is_a_repeat() {
        let found = repeats(&[(1, 5), (1, 6), (1, 5), (1, 6), (1, 6), (1, 7)]);
        assert_eq!(found, [false, false, true, false, true, false]);
    }

    #[test]
    fn a_quiet_partition_forgets_its_producers() {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        repeats.note(sent(1, 0), Arrival::default(), now);
        let kept = [1, 2].map(|times| {
            repeats.expire(now + times * KEPT_TIME);
            repeats.recent.len() + repeats.earlier.len()
        });
        assert_eq!(kept, [1, 0]);
    }

    #[test]
    fn a_new_connection_repeats_only_with_its_first_batch() {
        assert_eq!(repeats(&[(1, 5), (1, 6), (12, 5), (12, 6)]), [false, false, true, false]);
        assert_eq!(repeats(&[(1, 5), (11, 6)]), [false, false], "the batch before may wait at another node");
    }

    #[test]
    fn copies_from_old_connections_are_no_repeats() {
        assert_eq!(repeats(&[(1, 5), (2, 5), (1, 6), (2, 6), (3, 6)]), [false; 5]);
    }

    #[test]
    fn memory_is_bounded_and_a_recent_producer_is_remembered() {
        let (mut repeats, now) = (Repeats::default(), Instant::now());
        for producer_id in 0..10_000 {
            repeats.note(sent(producer_id, 5), Arrival::default(), now);
        }
        assert!(repeats.recent.len() + repeats.earlier.len() < 2 * KEPT_PRODUCERS);
        assert!(repeats.note(sent(9000, 5), Arrival::default(), now));
        assert!(!repeats.note(sent(0, 5), Arrival::default(), now));
    }
}
