use proptest::prelude::*;

use super::*;

const DAY_MS: i64 = 86_400_000;

fn claim(producer_id: i64, epoch: i16, first_sequence: i32, record_count: i32) -> SequenceClaim {
    SequenceClaim { producer_id, epoch, first_sequence, record_count, after_rejection: false }
}

fn batch_of(claim: &SequenceClaim, base_offset: i64) -> ProducerBatch {
    ProducerBatch {
        producer_id: claim.producer_id,
        epoch: claim.epoch,
        first_sequence: claim.first_sequence,
        last_sequence: claim.last_sequence(),
        base_offset,
        last_offset: base_offset + i64::from(claim.record_count) - 1,
        timestamp_ms: base_offset * 10,
    }
}

/// Producer state after committing these batches, one entry each, from index 1 on.
fn committed(claims: &[SequenceClaim]) -> Producers {
    let mut producers = Producers::default();
    for (at, claim) in claims.iter().enumerate() {
        assert_eq!(producers.decide(claim), Decision::Append, "{claim:?}");
        producers.commit(at as u64 + 1, &[batch_of(claim, at as i64 * 100)], 0);
    }
    producers
}

fn rejected(error: SequenceError) -> Decision {
    Decision::Reject(error)
}

#[test]
fn sequences_must_be_dense() {
    let producers = committed(&[claim(1, 0, 0, 5)]);
    assert_eq!(producers.decide(&claim(1, 0, 5, 1)), Decision::Append);
    assert_eq!(producers.decide(&claim(1, 0, 6, 1)), rejected(SequenceError::OutOfOrder));
    assert_eq!(producers.decide(&claim(1, 0, 3, 5)), rejected(SequenceError::OutOfOrder), "half a duplicate");
    let after_rejection = SequenceClaim { after_rejection: true, ..claim(1, 0, 6, 1) };
    assert_eq!(producers.decide(&after_rejection), rejected(SequenceError::AfterRejection));
}

#[test]
fn sequences_wrap() {
    let mut producers = Producers::default();
    let near_end = claim(1, 0, i32::MAX - 1, 2);
    producers.commit(1, &[batch_of(&near_end, 7)], 0);
    assert_eq!(producers.decide(&claim(1, 0, 0, 3)), Decision::Append);
    assert_eq!(producers.decide(&claim(1, 0, 1, 3)), rejected(SequenceError::OutOfOrder));

    let across = claim(2, 0, i32::MAX, 3);
    producers.commit(2, &[batch_of(&across, 9)], 0);
    assert_eq!(producers.decide(&claim(2, 0, 2, 1)), Decision::Append);
    assert_eq!(producers.decide(&across), Decision::DuplicateCommitted { base_offset: 9, timestamp_ms: 90 });
}

#[test]
fn epochs_fence() {
    let producers = committed(&[claim(1, 3, 0, 5)]);
    assert_eq!(producers.decide(&claim(1, 2, 5, 1)), rejected(SequenceError::InvalidProducerEpoch));
    assert_eq!(producers.decide(&claim(1, 4, 0, 1)), Decision::Append);
    assert_eq!(producers.decide(&claim(1, 4, 5, 1)), rejected(SequenceError::OutOfOrder));
}

#[test]
fn an_uncommitted_epoch_fences_too() {
    let mut producers = committed(&[claim(1, 3, 0, 5)]);
    producers.append_pending(2, batch_of(&claim(1, 4, 0, 1), 200));
    assert_eq!(producers.decide(&claim(1, 3, 5, 1)), rejected(SequenceError::InvalidProducerEpoch));
    assert_eq!(producers.decide(&claim(1, 4, 1, 1)), Decision::Append);
    producers.drop_overlay();
    assert_eq!(producers.decide(&claim(1, 3, 5, 1)), Decision::Append);
}

#[test]
fn a_duplicate_of_a_pending_batch_waits_for_it() {
    let mut producers = Producers::default();
    let first = claim(1, 0, 0, 2);
    producers.append_pending(8, batch_of(&first, 40));
    let pending = Decision::DuplicatePending { index: 8, base_offset: 40, timestamp_ms: 400 };
    assert_eq!(producers.decide(&first), pending);
    producers.commit(8, &[batch_of(&first, 40)], 0);
    assert_eq!(producers.decide(&first), Decision::DuplicateCommitted { base_offset: 40, timestamp_ms: 400 });
}

#[test]
fn only_the_last_five_batches_are_recognised_as_duplicates() {
    let claims: Vec<_> = (0..7).map(|n| claim(1, 0, n * 2, 2)).collect();
    let producers = committed(&claims);
    assert_eq!(producers.decide(&claims[1]), rejected(SequenceError::OutOfOrder), "they may be new records");
    let after_rejection = SequenceClaim { after_rejection: true, ..claims[1] };
    assert_eq!(producers.decide(&after_rejection), rejected(SequenceError::OutOfOrder), "no reject_gap");
    assert_eq!(
        producers.decide(&claims[2]),
        Decision::DuplicateCommitted { base_offset: 200, timestamp_ms: 2000 }
    );
    assert_eq!(
        producers.decide(&claim(1, 0, 3, 2)),
        rejected(SequenceError::OutOfOrder),
        "reaches into a kept one"
    );
}

#[test]
fn a_producer_whose_batches_are_lost_may_continue() {
    let claims: Vec<_> = (0..7).map(|n| claim(1, 0, n * 2, 2)).collect();
    let before = committed(&claims).table().clone().back_to(1, 100);
    let producers = Producers::new(before);
    assert_eq!(producers.decide(&claim(1, 0, 14, 2)), Decision::Append);
    assert_eq!(producers.decide(&claims[6]), Decision::Append, "the batch is lost, so it is no duplicate");
    let after_rejection = SequenceClaim { after_rejection: true, ..claim(1, 0, 14, 2) };
    assert_eq!(producers.decide(&after_rejection), rejected(SequenceError::AfterRejection));
}

#[test]
fn a_producer_whose_batches_are_lost_still_fences() {
    let producers = Producers::new(committed(&[claim(1, 3, 0, 1)]).table().clone().back_to(0, 0));
    assert_eq!(producers.decide(&claim(1, 2, 0, 1)), rejected(SequenceError::InvalidProducerEpoch));
}

#[test]
fn an_unknown_producer_may_start_at_any_sequence_unless_a_batch_was_refused() {
    let producers = Producers::default();
    assert_eq!(producers.decide(&claim(1, 0, 5, 1)), Decision::Append);
    assert_eq!(producers.decide(&claim(1, 7, 0, 1)), Decision::Append);
    let after_rejection = SequenceClaim { after_rejection: true, ..claim(1, 0, 5, 1) };
    assert_eq!(producers.decide(&after_rejection), rejected(SequenceError::AfterRejection));
}

#[test]
fn an_expired_producer_may_continue() {
    let mut producers = committed(&[claim(1, 0, 0, 5)]);
    assert!(producers.expired(DAY_MS, DAY_MS).is_empty());
    assert_eq!(producers.expired(DAY_MS + 1, DAY_MS), [1]);
    producers.remove(2, &[1]);
    assert_eq!(producers.table().len(), 0);
    let next = claim(1, 0, 5, 5);
    let refused_before = SequenceClaim { after_rejection: true, ..next };
    assert_eq!(producers.decide(&refused_before), rejected(SequenceError::AfterRejection));
    assert_eq!(producers.decide(&next), Decision::Append);

    // The partition no longer knows the outcome of the earlier sequences.
    producers.append_pending(3, batch_of(&next, 300));
    assert_eq!(producers.decide(&claim(1, 0, 3, 2)), rejected(SequenceError::OutOfOrder));
    producers.commit(3, &[batch_of(&next, 300)], 0);
    for n in 1..=6 {
        producers.commit(3 + n, &[batch_of(&claim(1, 0, 5 + n as i32 * 5, 5), 300)], 0);
    }
    assert_eq!(producers.decide(&next), rejected(SequenceError::OutOfOrder));
}

#[test]
fn a_producer_that_expired_long_ago_may_continue() {
    let mut producers = Producers::default();
    let ids: Vec<i64> = (0..2000).collect();
    for (index, &id) in (1..).zip(&ids) {
        producers.commit(index, &[batch_of(&claim(id, 0, 0, 1), 0)], 0);
    }
    producers.remove(3000, &ids);
    for id in [0, 1999] {
        assert_eq!(producers.decide(&claim(id, 0, 1, 1)), Decision::Append);
    }
}

#[test]
fn a_producer_with_pending_batches_is_not_expired() {
    let mut producers = committed(&[claim(1, 0, 0, 5)]);
    producers.append_pending(2, batch_of(&claim(1, 0, 5, 1), 200));
    assert!(producers.expired(DAY_MS * 2, DAY_MS).is_empty());
}

#[test]
fn entries_are_applied_once() {
    let mut producers = committed(&[claim(1, 0, 0, 5), claim(1, 0, 5, 5)]);
    let before = producers.table().clone();
    producers.commit(1, &[batch_of(&claim(1, 0, 0, 5), 0)], 0);
    producers.remove(2, &[1]);
    assert_eq!(producers.table(), &before);
}

/// The complete history of one producer, which determines every decision.
#[derive(Debug, Default)]
struct Model {
    batches: Vec<ProducerBatch>,
    committed: usize,
}

impl Model {
    fn decide(&self, claim: &SequenceClaim) -> Decision {
        let Some(last) = self.batches.last() else {
            return if claim.after_rejection { reject_gap(claim) } else { Decision::Append };
        };
        if claim.epoch < last.epoch {
            return rejected(SequenceError::InvalidProducerEpoch);
        }
        if claim.epoch > last.epoch {
            return if claim.first_sequence == 0 { Decision::Append } else { reject_gap(claim) };
        }
        let first_kept = self.committed.saturating_sub(KEPT_BATCHES);
        for (at, batch) in self.batches.iter().enumerate().skip(first_kept).rev() {
            let same = (batch.epoch, batch.first_sequence, batch.last_sequence);
            let &ProducerBatch { base_offset, timestamp_ms, .. } = batch;
            if same == (claim.epoch, claim.first_sequence, claim.last_sequence()) {
                return if at < self.committed {
                    Decision::DuplicateCommitted { base_offset, timestamp_ms }
                } else {
                    Decision::DuplicatePending { index: at as u64 + 1, base_offset, timestamp_ms }
                };
            }
        }
        if claim.first_sequence == last.last_sequence + 1 {
            return Decision::Append;
        }
        if claim.first_sequence <= last.last_sequence {
            rejected(SequenceError::OutOfOrder)
        } else {
            reject_gap(claim)
        }
    }
}

#[derive(Debug, Clone)]
enum Step {
    Claim(SequenceClaim),
    Next { count: i32 },
    Commit,
    Idle,
    LoseLeadership,
    Restart,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => (0_i16..3, 0_i32..20, 1_i32..4, any::<bool>()).prop_map(|(epoch, first, count, after_rejection)| {
            Step::Claim(SequenceClaim { after_rejection, ..claim(1, epoch, first, count) })
        }),
        5 => (1_i32..4).prop_map(|count| Step::Next { count }),
        4 => Just(Step::Commit),
        2 => Just(Step::Idle),
        1 => Just(Step::LoseLeadership),
        1 => Just(Step::Restart),
    ]
}

proptest! {
    #[test]
    fn decisions_agree_with_the_whole_history(steps in prop::collection::vec(step(), 0..60)) {
        let mut model = Model::default();
        let mut producers = Producers::default();
        for step in steps {
            match step {
                Step::Claim(_) | Step::Next { .. } => {
                    let last = model.batches.last();
                    let claim = match step {
                        Step::Claim(claim) => claim,
                        Step::Next { count } => {
                            claim(1, last.map_or(0, |b| b.epoch), last.map_or(0, |b| b.last_sequence + 1), count)
                        }
                        _ => unreachable!("matched above"),
                    };
                    let decision = producers.decide(&claim);
                    prop_assert_eq!(decision, model.decide(&claim), "{:?}", claim);
                    if decision == Decision::Append {
                        let batch = batch_of(&claim, model.batches.len() as i64 * 10);
                        model.batches.push(batch);
                        producers.append_pending(model.batches.len() as u64, batch);
                    }
                }
                Step::Commit => {
                    if let Some(batch) = model.batches.get(model.committed) {
                        model.committed += 1;
                        producers.commit(model.committed as u64, &[*batch], 0);
                    }
                }
                Step::Idle => _ = producers.pack_idle(DAY_MS),
                Step::LoseLeadership => {
                    model.batches.truncate(model.committed);
                    producers.drop_overlay();
                }
                Step::Restart => {
                    model.batches.truncate(model.committed);
                    let checkpoint = producers.table().encode().concat();
                    producers = Producers::new(ProducerTable::decode(&checkpoint, 0).expect("just written"));
                }
            }
        }
    }

    #[test]
    fn checkpoints_round_trip(
        batches in prop::collection::vec((0_i64..6, 0_i16..3, any::<i32>(), 1_i32..9), 0..40),
        removed in prop::collection::vec(0_i64..6, 0..4),
    ) {
        let mut table = ProducerTable::default();
        for (index, &(id, epoch, first, count)) in (1..).zip(&batches) {
            table.apply(index, &[batch_of(&claim(id, epoch, first & i32::MAX, count), index as i64)], 5);
        }
        table.remove(100, &removed);
        let bytes = table.encode().concat();
        prop_assert_eq!(ProducerTable::decode(&bytes, 5), Ok(table));
        for end in 0..bytes.len() {
            prop_assert!(ProducerTable::decode(&bytes[..end], 5).is_err());
        }
    }

    #[test]
    fn random_bytes_never_break_the_decoder(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let mut bytes = bytes;
        if let Some(version) = bytes.first_mut() {
            *version = 1;
        }
        if let Ok(table) = ProducerTable::decode(&bytes, 0) {
            prop_assert_eq!(ProducerTable::decode(&table.encode().concat(), 0), Ok(table));
        }
    }
}

#[test]
fn producers_expire_although_their_node_restarts_daily() {
    let start_ms = 10 * DAY_MS;
    let stamped = |id, timestamp_ms| ProducerBatch { timestamp_ms, ..batch_of(&claim(id, 0, 0, 1), id) };
    let mut table = ProducerTable::default();
    table.apply(1, &[stamped(1, 5), stamped(2, start_ms), stamped(3, -1), stamped(4, 5)], 0);
    let stored = table.encode().concat();
    let mut producers = Producers::new(ProducerTable::decode(&stored, start_ms).unwrap());
    producers.commit(2, &[stamped(4, 5)], start_ms + 1);
    assert!(producers.expired(start_ms + 60_000, DAY_MS).is_empty());
    assert_eq!(producers.expired(start_ms + DAY_MS / 2, DAY_MS), [1]);
}

#[test]
fn a_producer_may_skip_sequences_once_after_records_were_given_up() {
    let stored = |sequence: i32| {
        let offset = sequence.into();
        ProducerBatch {
            producer_id: 1,
            epoch: 0,
            first_sequence: sequence,
            last_sequence: sequence,
            base_offset: offset,
            last_offset: offset,
            timestamp_ms: 0,
        }
    };
    let sent = |first_sequence| SequenceClaim {
        producer_id: 1,
        epoch: 0,
        first_sequence,
        record_count: 1,
        after_rejection: false,
    };
    let mut producers = Producers::default();
    producers.commit(1, &[stored(0)], 0);
    producers.note_loss(1);
    assert_eq!(producers.decide(&sent(2)), Decision::Append);
    producers.append_pending(3, stored(2));
    assert_eq!(producers.decide(&sent(4)), Decision::Reject(SequenceError::OutOfOrder));
}

/// A table in which each of these producers has written one batch, at the offset and time of its id.
fn one_batch_each(ids: impl Iterator<Item = i64>) -> ProducerTable {
    let mut table = ProducerTable::default();
    for (index, id) in (1..).zip(ids) {
        table.apply(index, &[batch_of(&claim(id, 0, 0, 1), id)], id);
    }
    table
}

#[test]
fn idle_producers_take_little_memory_and_their_retries_are_recognised() {
    // Three nodes hand out ids in blocks.
    let ids = (0..30_000).map(|number| number % 3 * 10_000 + number / 3);
    let mut producers = Producers::new(one_batch_each(ids));
    producers.pack_idle(DAY_MS);
    assert!(producers.table().memory_bytes() < 30_000 * 60, "{}", producers.table().memory_bytes());
    for id in 0..30_000 {
        let duplicate = Decision::DuplicateCommitted { base_offset: id, timestamp_ms: id * 10 };
        assert_eq!(producers.decide(&claim(id, 0, 0, 1)), duplicate);
    }
}

#[test]
fn a_checkpoint_encodes_only_the_page_that_has_changed() {
    let mut table = one_batch_each(0..30_000);
    table.pack_idle(DAY_MS);
    let before = table.encode();
    table.apply(40_000, &[batch_of(&claim(777, 0, 1, 1), 30_000)], DAY_MS);
    let after = table.encode();
    let new = after.iter().filter(|chunk| before.iter().all(|old| old.as_ptr() != chunk.as_ptr()));
    assert_eq!(new.count(), 2, "the head and one page");
    assert_eq!(after.concat().len(), before.concat().len() + 32);
}

#[test]
fn a_packed_producer_that_writes_again_does_not_expire() {
    let mut producers = Producers::new(one_batch_each(0..3));
    assert_eq!(producers.pack_idle(DAY_MS), 3);
    producers.commit(9, &[batch_of(&claim(1, 0, 1, 1), 3)], DAY_MS);
    assert_eq!(producers.expired(DAY_MS + 10, DAY_MS), [0, 2]);
}

#[test]
fn the_unused_fields_of_earlier_releases_are_skipped() {
    let stored = [
        &[1][..],
        &9_u64.to_be_bytes(),
        &[1, 0, 0, 0, 1],
        &4_i64.to_be_bytes(),
        &[0, 0, 0, 1],
        &7_i64.to_be_bytes(),
        &[0, 3, 0, 0, 0, 99, 1],
        &[0, 0, 0, 99, 0, 0, 0, 100],
        &[50_i64, 51, 500].map(i64::to_be_bytes).concat(),
    ];
    let table = ProducerTable::decode(&stored.concat(), 0).unwrap();
    assert_eq!(table.last_batches(), [batch_of(&claim(7, 3, 99, 2), 50)]);
}

proptest! {
    #[test]
    fn pages_hold_what_a_map_would(
        runs in prop::collection::vec((0_i64..900, 1_i64..300, 0_u8..4), 1..12),
        cut in 0_i64..2000,
    ) {
        let (mut table, mut offset) = (ProducerTable::default(), 0);
        let mut model = std::collections::BTreeMap::<i64, Vec<ProducerBatch>>::new();
        for (index, (first, count, action)) in (1..).zip(runs) {
            let ids = Vec::from_iter((first..first + count).rev());
            if action == 0 {
                table.remove(index, &ids);
                model.retain(|id, _| !ids.contains(id));
                continue;
            }
            let batches = Vec::from_iter((offset..).zip(&ids).map(|(at, id)| batch_of(&claim(*id, 0, 0, 1), at)));
            offset += count;
            table.apply(index, &batches, 0);
            for batch in batches {
                model.entry(batch.producer_id).or_default().push(batch);
            }
            if action > 1 {
                table.pack_idle(DAY_MS);
            }
        }
        let earlier = table.clone().back_to(0, cut);
        prop_assert_eq!(table.len(), model.len());
        for (id, all) in model {
            let mut kept = all[all.len().saturating_sub(KEPT_BATCHES)..].to_vec();
            prop_assert_eq!(&Vec::from_iter(table.get(id).unwrap().batches()), &kept);
            kept.retain(|batch| batch.base_offset < cut);
            let left = earlier.get(id).map(|state| Vec::from_iter(state.batches()));
            prop_assert_eq!(left, Some(kept).filter(|it| !it.is_empty()));
        }
    }
}
