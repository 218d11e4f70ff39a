//! The batches that wait for shared objects. Pure.
//!
//! Each *round* gathers the batches of one object. Uploads overlap, but rounds end in order, so the batches of a
//! partition leave in the order of their arrival.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use helix_kafka::batch::reference::{ObjectId, Replicas};
use helix_platform::ops::metrics::via_store::Bypass;
use helix_raft::{GroupId, ReplicaId, planted};
use tokio::time::Instant;

/// A round takes no further batch at this size.
const FULL_OBJECT_BYTES: usize = 8 << 20;

/// A batch in the queue.
#[derive(Debug)]
pub struct Waiting<T> {
    pub group: GroupId,
    /// Those that should download the batch. Without any, the batch only waits for earlier ones.
    pub receivers: Replicas,
    /// What the batch adds to its object.
    pub bytes: usize,
    /// The size of its request, if no other batch in the queue counts for that request.
    pub request_bytes: Option<usize>,
    /// Where its object has it, once the round is closed.
    pub position: Option<u32>,
    pub batch: T,
}

/// How a round has ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// No receiver has the object.
    Bypassed(Bypass),
    /// The store has the object.
    Uploaded {
        object: ObjectId,
        /// For each receiver, whether it has its batches.
        downloads: Vec<(ReplicaId, Result<(), Bypass>)>,
        /// Later, the receivers may have dropped them.
        until: Instant,
    },
}

impl Outcome {
    pub fn of(&self, receiver: ReplicaId) -> Result<(), Bypass> {
        match self {
            Self::Bypassed(reason) => Err(*reason),
            Self::Uploaded { downloads, .. } => {
                downloads.iter().find(|(it, _)| *it == receiver).map_or(Err(Bypass::Slow), |(_, it)| *it)
            }
        }
    }
}

/// What waiting requests hold of the limits for produce requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Held {
    pub bytes: usize,
    pub requests: usize,
}

#[derive(Debug)]
struct Round<T> {
    number: u64,
    opened: Instant,
    object_bytes: usize,
    batches: Vec<Waiting<T>>,
    stage: Stage,
}

#[derive(Debug, PartialEq, Eq)]
enum Stage {
    Open,
    Uploading,
    Ended(Outcome),
}

#[derive(Debug)]
pub struct Queue<T> {
    /// The oldest first. Their numbers have no gaps.
    rounds: VecDeque<Round<T>>,
    next_number: u64,
    /// The round with the last batch of each partition.
    last_rounds: BTreeMap<GroupId, u64>,
    held: Held,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { rounds: VecDeque::new(), next_number: 0, last_rounds: BTreeMap::new(), held: Held::default() }
    }
}

impl<T> Queue<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.rounds.is_empty()
    }

    /// Adds a batch, and returns whether a round has opened or become full. Returns the batch itself if it
    /// has no reason to wait.
    pub fn push(&mut self, waiting: Waiting<T>, now: Instant) -> Result<bool, Waiting<T>> {
        let number = if waiting.receivers.is_empty() {
            // In the newest round, such batches would keep each other waiting for ever.
            match self.last_rounds.get(&waiting.group).filter(|_| !planted("direct-batch-overtakes")) {
                Some(number) => *number,
                None => return Err(waiting),
            }
        } else {
            self.open_round(now)
        };
        self.last_rounds.insert(waiting.group, number);
        if let Some(bytes) = waiting.request_bytes {
            self.held = Held { bytes: self.held.bytes + bytes, requests: self.held.requests + 1 };
        }
        let round = self.round(number).expect("a partition's last round ends with its last batch");
        if waiting.receivers.is_empty() {
            round.batches.push(waiting);
            return Ok(false);
        }
        round.object_bytes += waiting.bytes;
        round.batches.push(waiting);
        Ok(round.batches.len() == 1 || round.is_full())
    }

    fn open_round(&mut self, now: Instant) -> u64 {
        if self.rounds.back().is_none_or(|last| last.stage != Stage::Open || last.is_full()) {
            let (number, stage) = (self.next_number, Stage::Open);
            self.rounds.push_back(Round { number, opened: now, object_bytes: 0, batches: Vec::new(), stage });
            self.next_number += 1;
        }
        self.next_number - 1
    }

    fn round(&mut self, number: u64) -> Option<&mut Round<T>> {
        let place = number.checked_sub(self.rounds.front()?.number)?;
        self.rounds.get_mut(usize::try_from(place).ok()?)
    }

    /// When the next round is to be closed.
    pub fn next_due(&self, linger: Duration) -> Option<Instant> {
        self.rounds.iter().find(|round| round.stage == Stage::Open).map(|round| round.due(linger))
    }

    /// Closes a round that is due. Returns its number, and its batches.
    pub fn close_due(&mut self, linger: Duration, now: Instant) -> Option<(u64, &mut [Waiting<T>])> {
        let round = self.rounds.iter_mut().find(|it| it.stage == Stage::Open && it.due(linger) <= now)?;
        round.stage = Stage::Uploading;
        Some((round.number, &mut round.batches))
    }

    /// Notes the outcome of a round, unless it has ended already.
    pub fn end(&mut self, number: u64, outcome: Outcome) {
        if let Some(round) = self.round(number).filter(|round| !matches!(round.stage, Stage::Ended(_))) {
            round.stage = Stage::Ended(outcome);
        }
    }

    /// Ends all rounds.
    pub fn end_all(&mut self, reason: Bypass) {
        for number in self.next_number - self.rounds.len() as u64..self.next_number {
            self.end(number, Outcome::Bypassed(reason));
        }
    }

    /// Takes the oldest round if it has ended, or if the queue holds more than the limit.
    pub fn pop(&mut self, limit: Held) -> Option<(Vec<Waiting<T>>, Outcome)> {
        let is_over = self.held.bytes > limit.bytes || self.held.requests > limit.requests;
        let is_over = is_over && !planted("queue-takes-all-memory");
        if !is_over && !matches!(self.rounds.front()?.stage, Stage::Ended(_)) {
            return None;
        }
        let round = self.rounds.pop_front()?;
        self.last_rounds.retain(|_, last| *last != round.number);
        self.forget(&round.batches);
        let outcome = match round.stage {
            Stage::Ended(outcome) => outcome,
            Stage::Open | Stage::Uploading => Outcome::Bypassed(Bypass::NoMemory),
        };
        Some((round.batches, outcome))
    }

    /// Takes the batches of a partition that `is_taken` selects, in order.
    pub(crate) fn take_of(&mut self, group: GroupId, is_taken: impl Fn(&T) -> bool) -> Vec<Waiting<T>> {
        let mut taken = Vec::new();
        if self.last_rounds.contains_key(&group) {
            for round in &mut self.rounds {
                taken.extend(round.batches.extract_if(.., |it| it.group == group && is_taken(&it.batch)));
            }
        }
        self.forget(&taken);
        taken
    }

    fn forget(&mut self, batches: &[Waiting<T>]) {
        for bytes in batches.iter().filter_map(|it| it.request_bytes) {
            self.held = Held { bytes: self.held.bytes - bytes, requests: self.held.requests - 1 };
        }
    }
}

impl<T> Round<T> {
    const fn is_full(&self) -> bool {
        self.object_bytes >= FULL_OBJECT_BYTES
    }

    fn due(&self, linger: Duration) -> Instant {
        if self.is_full() { self.opened } else { self.opened + linger }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINGER: Duration = Duration::from_millis(250);
    const NO_LIMIT: Held = Held { bytes: usize::MAX, requests: usize::MAX };
    const FAILED: Outcome = Outcome::Bypassed(Bypass::UploadFailed);

    fn shared(group: u64, batch: char, bytes: usize) -> Waiting<char> {
        let receivers = [ReplicaId(2)].into_iter().collect();
        Waiting { group: GroupId(group), receivers, bytes, request_bytes: Some(bytes), position: None, batch }
    }

    fn direct(group: u64, batch: char) -> Waiting<char> {
        Waiting { receivers: Replicas::new(), ..shared(group, batch, 1) }
    }

    fn pop_all(queue: &mut Queue<char>, limit: Held) -> String {
        std::iter::from_fn(|| queue.pop(limit)).flat_map(|(batches, _)| batches).map(|it| it.batch).collect()
    }

    /// Closes the round that is due, and returns its number.
    fn close(queue: &mut Queue<char>, now: Instant) -> Option<u64> {
        queue.close_due(LINGER, now).map(|(number, _)| number)
    }

    #[test]
    fn a_round_closes_after_its_time_or_when_it_is_full() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        let mut push = |batch, bytes| queue.push(shared(1, batch, bytes), now).unwrap();
        assert_eq!(
            [push('a', 1), push('b', 1), push('c', FULL_OBJECT_BYTES), push('d', 1)],
            [true, false, true, true]
        );
        assert_eq!([close(&mut queue, now), close(&mut queue, now)], [Some(0), None]);
        assert_eq!(queue.next_due(LINGER), Some(now + LINGER));
        assert_eq!((close(&mut queue, now + LINGER), queue.next_due(LINGER)), (Some(1), None));
    }

    #[test]
    fn batches_leave_in_order_whichever_upload_ends_first() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        queue.push(shared(1, 'a', 1), now).unwrap();
        let first = close(&mut queue, now + LINGER).unwrap();
        queue.push(shared(1, 'b', 1), now).unwrap();
        let second = close(&mut queue, now + LINGER).unwrap();
        queue.end(second, FAILED);
        assert_eq!(pop_all(&mut queue, NO_LIMIT), "");
        queue.end(first, FAILED);
        assert_eq!(pop_all(&mut queue, NO_LIMIT), "ab");
        assert_eq!((queue.is_empty(), queue.held), (true, Held::default()));
    }

    #[test]
    fn a_direct_batch_waits_only_for_earlier_ones_of_its_partition() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        queue.push(shared(1, 'a', 1), now).unwrap();
        let first = close(&mut queue, now + LINGER).unwrap();
        queue.push(shared(2, 'x', 1), now).unwrap();
        queue.push(direct(1, 'b'), now).unwrap();
        assert!(queue.push(direct(3, 'y'), now).is_err());
        queue.end(first, FAILED);
        assert_eq!(pop_all(&mut queue, NO_LIMIT), "ab");
        assert!(queue.push(direct(1, 'c'), now).is_err());
    }

    #[test]
    fn beyond_a_limit_the_oldest_round_leaves() {
        for limit in [Held { bytes: 25, ..NO_LIMIT }, Held { requests: 2, ..NO_LIMIT }] {
            let (mut queue, now) = (Queue::default(), Instant::now());
            for batch in ['a', 'b', 'c'] {
                queue.push(shared(1, batch, 10), now).unwrap();
                close(&mut queue, now + LINGER);
            }
            assert_eq!(pop_all(&mut queue, limit), "a");
            queue.end(0, FAILED);
            queue.end_all(Bypass::HandOver);
            assert_eq!(pop_all(&mut queue, limit), "bc");
        }
    }

    #[test]
    fn a_partition_leaves_early_and_the_others_stay() {
        let (mut queue, now) = (Queue::default(), Instant::now());
        for (group, batch) in [(1, 'a'), (2, 'x'), (1, 'b')] {
            queue.push(shared(group, batch, 10), now).unwrap();
            close(&mut queue, now + LINGER);
        }
        let taken: String = queue.take_of(GroupId(1), |_| true).iter().map(|it| it.batch).collect();
        assert_eq!((taken.as_str(), queue.held), ("ab", Held { bytes: 10, requests: 1 }));
    }
}
