//! Remembers idempotent producers whose batches were refused, so that no later batch is appended before the
//! refused one.
//!
//! Producers send several batches without waiting for responses. When the broker refuses one, the next are
//! already on their way. A partition that knows the producer notices the gap. One that does not know it
//! accepts any first sequence, as Kafka does, and would append the later batch first. The refused one could
//! then never be appended.
//!
//! A producer that learns of a refusal repeats all batches from the first refused one, in order. Batches that
//! it sent before it learned of the refusal only continue forward. So after a refusal, the partition refuses
//! a producer's batches until the producer has returned to the first refused one.
//!
//! A producer may abandon a refused batch. Only a single connection that goes back to a later batch shows
//! that: connections that the producer has given up may still deliver copies, in any number.
//!
//! A new leader does not know which batches were refused before it led, by the old leader or by this node
//! while it could not serve yet. For the first minute it therefore refuses every unknown producer once,
//! unless the batch starts at sequence 0. If an earlier batch was refused elsewhere, the producer now repeats
//! that one first. Otherwise it repeats the same batch, which is then appended. The cost is one retry. A copy
//! on another connection is no such retry, unless that connection was opened after the refusal.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_kafka::batch::{BatchHeader, add_sequence};
use helix_raft::planted;
use tokio::time::Instant;

use super::{ProducerBatch, is_before};

/// How long a refusal is remembered. By then every client has stopped waiting for responses (librdkafka's
/// `socket.timeout.ms` is 60 s) and sends everything again, in order.
const REFUSAL_LIFETIME: Duration = Duration::from_secs(60);
/// The most producers remembered per partition. Further ones are refused until earlier ones have repeated
/// their batches.
const MAX_PRODUCERS: usize = 1024;

/// The position of a batch in the sequence of its producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SentBatch {
    /// Producer id.
    pub producer_id: i64,
    /// Producer epoch.
    pub epoch: i16,
    /// Sequence of the first record.
    pub first_sequence: i32,
}

impl SentBatch {
    /// The position of the batch with this header; `None` if it is not from an idempotent producer.
    pub fn of(header: &BatchHeader) -> Option<Self> {
        header.has_sequence().then_some(Self {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            first_sequence: header.base_sequence,
        })
    }

    /// Like [`Self::of`], for bytes that may not contain a batch.
    pub fn in_bytes(bytes: &[u8]) -> Option<Self> {
        BatchHeader::parse(bytes).ok().as_ref().and_then(Self::of)
    }
}

/// How a batch has reached the node. By default, all batches come in order on one connection.
#[derive(Debug, Clone, Copy, Default)]
pub struct Arrival {
    pub connection: u64,
    /// The number of its request. Later requests, and connections that are opened later, have higher numbers.
    pub request: u64,
}

/// The refusals of one partition.
#[derive(Debug, Default)]
pub struct Refusals {
    producers: BTreeMap<i64, Refused>,
    /// When refusals may last have been missed, because this replica started to lead or there was no room.
    missed_since: Option<Instant>,
}

/// The refused batches of one producer.
#[derive(Debug, Clone, Copy)]
struct Refused {
    epoch: i16,
    /// The sequence that must be appended first.
    first: i32,
    /// When the producer last showed that it begins there.
    since: Instant,
    /// The request that was refused first.
    first_request: u64,
    /// The sequence of the batch that arrived last.
    last: i32,
    last_arrival: Arrival,
}

impl Refusals {
    /// Resets the state when this replica starts to lead: earlier refusals are unknown.
    pub(crate) fn start_leadership(&mut self, now: Instant) {
        self.producers.clear();
        self.missed_since = Some(now);
    }

    /// Records a batch that the shard has refused, after all earlier ones of its connection.
    pub(crate) fn note(&mut self, batch: SentBatch, arrival: Arrival, now: Instant) {
        if let Some(refused) = self.producers.get_mut(&batch.producer_id)
            && refused.is_for(&batch, now)
            && refused.goes_back(&batch, arrival)
        {
            refused.first = batch.first_sequence;
        }
        self.note_early(batch, arrival, now);
    }

    /// Records a batch that was refused before it reached the shard. Earlier batches of its connection may
    /// still wait there, so it doesn't show that they were abandoned.
    pub fn note_early(&mut self, batch: SentBatch, arrival: Arrival, now: Instant) {
        match self.producers.get_mut(&batch.producer_id) {
            Some(refused) if batch.epoch < refused.epoch => {}
            Some(refused) if refused.is_for(&batch, now) => refused.add(&batch, arrival, now),
            known => {
                let is_new = known.is_none();
                if is_new && !self.make_room(now) {
                    self.missed_since = Some(now);
                    return;
                }
                self.producers.insert(batch.producer_id, Refused::new(&batch, arrival, now));
            }
        }
    }

    /// Whether this batch must wait, because an earlier one of its producer was refused, or may have been.
    pub(crate) fn blocks(&self, batch: &SentBatch, arrival: Arrival, now: Instant) -> bool {
        let may_follow_missed =
            batch.first_sequence != 0 && self.missed_since.is_some_and(|since| is_fresh(since, now));
        match self.producers.get(&batch.producer_id).filter(|refused| refused.is_for(batch, now)) {
            Some(refused) => {
                is_before(refused.first, batch.first_sequence)
                    || (may_follow_missed && !refused.is_retried_by(batch, arrival))
            }
            None => may_follow_missed,
        }
    }

    /// Forgets the refusals of a producer whose batch has been appended: it has repeated the refused ones.
    pub(crate) fn clear(&mut self, producer_id: i64) {
        self.producers.remove(&producer_id);
    }

    /// Like [`Self::clear`], unless later batches were refused while this one waited for its turn.
    pub(crate) fn note_appended(&mut self, batch: &ProducerBatch) {
        match self.producers.get_mut(&batch.producer_id) {
            Some(refused) if refused.epoch == batch.epoch && is_before(batch.last_sequence, refused.last) => {
                refused.first = add_sequence(batch.last_sequence, 1);
            }
            _ => self.clear(batch.producer_id),
        }
    }

    /// Removes expired refusals.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.producers.retain(|_, refused| is_fresh(refused.since, now));
    }

    fn make_room(&mut self, now: Instant) -> bool {
        if self.producers.len() >= MAX_PRODUCERS {
            self.expire(now);
        }
        self.producers.len() < MAX_PRODUCERS
    }
}

impl Refused {
    fn new(batch: &SentBatch, arrival: Arrival, now: Instant) -> Self {
        Self {
            epoch: batch.epoch,
            first: batch.first_sequence,
            since: now,
            first_request: arrival.request,
            last: batch.first_sequence,
            last_arrival: arrival,
        }
    }

    fn is_for(&self, batch: &SentBatch, now: Instant) -> bool {
        self.epoch == batch.epoch && is_fresh(self.since, now)
    }

    fn add(&mut self, batch: &SentBatch, arrival: Arrival, now: Instant) {
        if !is_before(self.first, batch.first_sequence) {
            (self.first, self.since) = (batch.first_sequence, now);
        }
        if arrival.request >= self.last_arrival.request {
            (self.last, self.last_arrival) = (batch.first_sequence, arrival);
        }
    }

    /// Whether the connection of the last batch starts again with this one.
    fn goes_back(&self, batch: &SentBatch, arrival: Arrival) -> bool {
        let is_same = arrival.connection == self.last_arrival.connection || planted("any-copy-repeats");
        is_same && arrival.request >= self.last_arrival.request && !is_before(self.last, batch.first_sequence)
    }

    /// Whether the producer has started again since the first refusal, so that no batch was missed.
    fn is_retried_by(&self, batch: &SentBatch, arrival: Arrival) -> bool {
        self.goes_back(batch, arrival) || arrival.connection > self.first_request
    }
}

fn is_fresh(since: Instant, now: Instant) -> bool {
    now.saturating_duration_since(since) < REFUSAL_LIFETIME
}

#[cfg(test)]
mod model;

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(producer_id: i64, first_sequence: i32) -> SentBatch {
        SentBatch { producer_id, epoch: 0, first_sequence }
    }

    #[test]
    fn a_producer_must_repeat_from_the_first_refused_batch() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        assert!(!refusals.blocks(&sent(1, 7), Arrival::default(), now), "nothing was refused");
        for sequence in [7, 8, 9] {
            refusals.note(sent(1, sequence), Arrival::default(), now);
        }
        assert!(!refusals.blocks(&sent(1, 7), Arrival::default(), now));
        assert!(
            refusals.blocks(&sent(1, 8), Arrival::default(), now)
                && refusals.blocks(&sent(1, 10), Arrival::default(), now)
        );
        assert!(!refusals.blocks(&sent(2, 10), Arrival::default(), now), "another producer");
        assert!(
            !refusals.blocks(&SentBatch { epoch: 1, ..sent(1, 10) }, Arrival::default(), now),
            "a new epoch begins again"
        );
        refusals.clear(1);
        assert!(!refusals.blocks(&sent(1, 8), Arrival::default(), now));
    }

    #[test]
    fn a_batch_that_the_producer_abandons_does_not_block_it() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        for sequence in [7, 8, 9] {
            refusals.note(sent(1, sequence), Arrival::default(), now);
        }
        // The producer has abandoned the batch at 7. The next one is refused once more and then counts as the
        // first.
        assert!(refusals.blocks(&sent(1, 8), Arrival::default(), now));
        refusals.note(sent(1, 8), Arrival::default(), now);
        assert!(!refusals.blocks(&sent(1, 8), Arrival::default(), now));
    }

    #[test]
    fn only_one_connection_that_goes_back_shows_that_a_batch_was_abandoned() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        let mut requests = 100..;
        let mut on = |connection| Arrival { connection, request: requests.next().unwrap() };
        for sequence in [0, 1] {
            (0..50).for_each(|connection| refusals.note(sent(1, sequence), on(connection), now));
        }
        assert!(refusals.blocks(&sent(1, 1), on(50), now));
        assert!(!refusals.blocks(&sent(1, 1), on(50), now + REFUSAL_LIFETIME), "no copy prolongs it");
        refusals.note(sent(1, 1), on(49), now);
        assert!(!refusals.blocks(&sent(1, 1), on(49), now));
    }

    #[test]
    fn a_new_leader_takes_a_retry_on_a_new_connection_but_no_copy_on_an_old_one() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        refusals.start_leadership(now);
        refusals.note(sent(1, 5), Arrival { connection: 1, request: 10 }, now);
        let blocks = |connection| refusals.blocks(&sent(1, 5), Arrival { connection, request: 12 }, now);
        assert_eq!([1, 2, 11].map(blocks), [false, true, false]);
    }

    #[test]
    fn a_new_leader_makes_unknown_producers_repeat() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        refusals.start_leadership(now);
        assert!(!refusals.blocks(&sent(1, 0), Arrival::default(), now), "nothing comes before sequence 0");
        assert!(refusals.blocks(&sent(1, 5), Arrival::default(), now));
        refusals.note(sent(1, 5), Arrival::default(), now);
        assert!(!refusals.blocks(&sent(1, 5), Arrival::default(), now), "it has nothing earlier to send");
        assert!(
            !refusals.blocks(&sent(1, 4), Arrival::default(), now),
            "an earlier batch was refused elsewhere"
        );
        assert!(
            !refusals.blocks(&sent(2, 5), Arrival::default(), now + REFUSAL_LIFETIME),
            "refused producers have repeated their batches by now"
        );
    }

    #[test]
    fn memory_is_bounded_and_every_producer_gets_a_turn() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        let all = 3 * MAX_PRODUCERS as i64;
        let mut waiting: Vec<i64> = (0..all).collect();
        refusals.start_leadership(now);
        for _ in 0..6 {
            waiting.retain(|&id| {
                let refused = refusals.blocks(&sent(id, 5), Arrival::default(), now);
                if refused {
                    refusals.note(sent(id, 5), Arrival::default(), now);
                } else {
                    refusals.clear(id);
                }
                refused
            });
            assert!(refusals.producers.len() <= MAX_PRODUCERS);
        }
        assert!(waiting.is_empty(), "{} producers still wait", waiting.len());
        refusals.note(sent(1, 5), Arrival::default(), now);
        refusals.expire(now + REFUSAL_LIFETIME);
        assert!(refusals.producers.is_empty());
    }
}
