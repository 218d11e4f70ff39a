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
//! a producer's batches until the producer has returned to the first of those refused last.
//!
//! A new leader does not know which batches were refused before it led, by the old leader or by this node
//! while it could not serve yet. For the first minute it therefore refuses every unknown producer once,
//! unless the batch starts at sequence 0. If an earlier batch was refused elsewhere, the producer now repeats
//! that one first. Otherwise it repeats the same batch, which is then appended. The cost is one retry.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::is_before;
use crate::partition::batch::BatchHeader;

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

/// The refusals of one partition.
#[derive(Debug, Default)]
pub struct Refusals {
    producers: BTreeMap<i64, Refused>,
    /// When refusals may last have been missed, because this replica started to lead or there was no room.
    missed_since: Option<Instant>,
}

/// Consecutive refused batches of one producer.
#[derive(Debug, Clone, Copy)]
struct Refused {
    epoch: i16,
    first: i32,
    last: i32,
    since: Instant,
}

impl Refusals {
    /// Resets the state when this replica starts to lead: earlier refusals are unknown.
    pub fn start_leadership(&mut self, now: Instant) {
        self.producers.clear();
        self.missed_since = Some(now);
    }

    /// Records a refused batch that its producer will send again.
    pub fn note(&mut self, batch: SentBatch, now: Instant) {
        let SentBatch { producer_id, epoch, first_sequence } = batch;
        match self.producers.get_mut(&producer_id) {
            Some(refused) if epoch < refused.epoch => {}
            Some(refused) if refused.continues_with(&batch) && is_fresh(refused.since, now) => {
                refused.last = first_sequence;
            }
            known => {
                let is_new = known.is_none();
                if is_new && !self.make_room(now) {
                    self.missed_since = Some(now);
                    return;
                }
                let refused = Refused { epoch, first: first_sequence, last: first_sequence, since: now };
                self.producers.insert(producer_id, refused);
            }
        }
    }

    /// Whether this batch must wait, because an earlier one of its producer was refused, or may have been.
    pub fn blocks(&self, batch: &SentBatch, now: Instant) -> bool {
        let refused = self
            .producers
            .get(&batch.producer_id)
            .filter(|refused| refused.epoch == batch.epoch && is_fresh(refused.since, now));
        match refused {
            Some(refused) => is_before(refused.first, batch.first_sequence),
            None => batch.first_sequence != 0 && self.missed_since.is_some_and(|since| is_fresh(since, now)),
        }
    }

    /// Forgets the refusals of a producer whose batch has been appended: it has repeated the refused ones.
    pub fn clear(&mut self, producer_id: i64) {
        self.producers.remove(&producer_id);
    }

    /// Removes expired refusals.
    pub fn expire(&mut self, now: Instant) {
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
    fn continues_with(&self, batch: &SentBatch) -> bool {
        self.epoch == batch.epoch && is_before(self.last, batch.first_sequence)
    }
}

fn is_fresh(since: Instant, now: Instant) -> bool {
    now.saturating_duration_since(since) < REFUSAL_LIFETIME
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sent(producer_id: i64, first_sequence: i32) -> SentBatch {
        SentBatch { producer_id, epoch: 0, first_sequence }
    }

    #[test]
    fn a_producer_must_repeat_from_the_first_refused_batch() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        assert!(!refusals.blocks(&sent(1, 7), now), "nothing was refused");
        for sequence in [7, 8, 9] {
            refusals.note(sent(1, sequence), now);
        }
        assert!(!refusals.blocks(&sent(1, 7), now));
        assert!(refusals.blocks(&sent(1, 8), now) && refusals.blocks(&sent(1, 10), now));
        assert!(!refusals.blocks(&sent(2, 10), now), "another producer");
        assert!(!refusals.blocks(&SentBatch { epoch: 1, ..sent(1, 10) }, now), "a new epoch begins again");
        refusals.clear(1);
        assert!(!refusals.blocks(&sent(1, 8), now));
    }

    #[test]
    fn a_batch_that_the_producer_abandons_does_not_block_it() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        for sequence in [7, 8, 9] {
            refusals.note(sent(1, sequence), now);
        }
        // The producer has abandoned the batch at 7. The next one is refused once more and then counts as the
        // first.
        assert!(refusals.blocks(&sent(1, 8), now));
        refusals.note(sent(1, 8), now);
        assert!(!refusals.blocks(&sent(1, 8), now));
    }

    #[test]
    fn a_new_leader_makes_unknown_producers_repeat() {
        let (mut refusals, now) = (Refusals::default(), Instant::now());
        refusals.start_leadership(now);
        assert!(!refusals.blocks(&sent(1, 0), now), "nothing comes before sequence 0");
        assert!(refusals.blocks(&sent(1, 5), now));
        refusals.note(sent(1, 5), now);
        assert!(!refusals.blocks(&sent(1, 5), now), "it has nothing earlier to send");
        assert!(!refusals.blocks(&sent(1, 4), now), "an earlier batch was refused elsewhere");
        assert!(
            !refusals.blocks(&sent(2, 5), now + REFUSAL_LIFETIME),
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
                let refused = refusals.blocks(&sent(id, 5), now);
                if refused {
                    refusals.note(sent(id, 5), now);
                } else {
                    refusals.clear(id);
                }
                refused
            });
            assert!(refusals.producers.len() <= MAX_PRODUCERS);
        }
        assert!(waiting.is_empty(), "{} producers still wait", waiting.len());
        refusals.note(sent(1, 5), now);
        refusals.expire(now + REFUSAL_LIFETIME);
        assert!(refusals.producers.is_empty());
    }
}
