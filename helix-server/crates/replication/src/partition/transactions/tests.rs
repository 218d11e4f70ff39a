use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures_util::FutureExt;
use helix_kafka::batch::testing::{BatchBuilder, lenient_rules};
use helix_kafka::batch::{StoredCompression, ValidBatch, validate_produce};
use helix_platform::config::BrokerConfig;
use helix_platform::config::topic::TopicConfig;
use helix_platform::entry::Command;
use helix_raft::{GroupId, Index, Term};
use helix_wal::Offset;
use helix_wal::disk::{Disk, FaultyDisk};
use proptest::prelude::{ProptestConfig, any, proptest};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::*;
use crate::partition::Partition;
use crate::partition::append::batcher::BatcherLimits;
use crate::partition::append::request::{
    Acks, AppendError, AppendOutcome, AppendRequest, Role, append_replies,
};
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::producers::SequenceError;
use crate::partition::reader::aborted::{among, within};
use crate::partition::reader::slices::Slice;
use crate::partition::view::PartitionView;

const TERM: Term = Term(3);
const A: Producer = Producer { id: 1, epoch: 0 };
const NEXT_A: Producer = Producer { epoch: 1, ..A };
const B: Producer = Producer { id: 2, epoch: 0 };

fn replica(checkpoint: PartitionCheckpoint) -> Partition {
    let limits = BatcherLimits { linger: Duration::ZERO, max_bytes: 1 << 20, max_requests: 100 };
    let config = Arc::new(TopicConfig::resolve(&Default::default(), &BrokerConfig::default()));
    Partition::new(GroupId(7), config, limits, checkpoint)
}

/// A leader and its committed entries.
struct Leader(Partition, Vec<Command>);

impl Leader {
    fn new() -> Self {
        let mut partition = replica(PartitionCheckpoint::default());
        partition.view().set_quorum_contact(true, 1);
        partition.start_serving(TERM);
        Self(partition, Vec::new())
    }

    fn gather(&mut self, batch: ValidBatch, role: Role) -> AppendOutcome {
        let (mut replies, outcome) = append_replies(1, Vec::new());
        let (group, pending, reply) = (self.0.view().group, self.0.view().add_pending(1), replies.remove(0));
        let request =
            AppendRequest { group, batch, role, acks: Acks::All, leader_epoch: None, reply, pending };
        self.0.gather(request, Instant::now());
        outcome
    }

    /// Gathers one record, with the permission for the transaction of this number, if any.
    fn record(&mut self, producer: Producer, sequence: i32, number: Option<u64>) -> AppendOutcome {
        let batch = BatchBuilder::new().producer(producer.id, producer.epoch, sequence).transactional();
        let permission = number.map(|number| Permission { producer, number, starts_at_zero: false });
        self.gather(valid(&batch), permission.map_or(Role::Plain, Role::Permitted))
    }

    fn marker(&mut self, producer: Producer, number: u64, is_commit: bool) -> AppendOutcome {
        let marker = Marker { producer, coordinator_epoch: 0, is_commit, number, first_offset: None };
        self.gather(marker.batch(0), Role::Marker(marker))
    }

    /// Commits all that is gathered as one entry.
    fn commit(&mut self) {
        let (index, offset) = (self.0.applied().next(), Offset(self.0.view().high_watermark() as u64));
        let later = Instant::now() + Duration::from_secs(3600);
        if let Some((command, waiting)) = self.0.prepare(index, TERM, offset, later).map(|it| it.into_parts())
        {
            self.0.proposed(index, TERM, waiting);
            self.0.apply(index, TERM, &command, 0);
            self.1.push(command);
        }
    }

    fn offsets<const N: usize>(&mut self, outcomes: [AppendOutcome; N]) -> [Result<i64, AppendError>; N] {
        self.commit();
        outcomes.map(|it| Ok(it.wait(Duration::MAX).now_or_never().unwrap().remove(0)?.base_offset))
    }
}

fn valid(batch: &BatchBuilder) -> ValidBatch {
    validate_produce(&batch.build(), &lenient_rules(StoredCompression::AsProduced)).unwrap()
}

fn aborted(partition: &Partition, offsets: std::ops::Range<i64>) -> Option<Vec<(i64, i64)>> {
    let found = partition.view().transactions().aborted_in(offsets)?;
    Some(found.iter().map(|it| (it.producer_id, it.first_offset)).collect())
}

fn refused(refusal: TransactionRefusal) -> Result<i64, AppendError> {
    Err(refusal.into())
}

#[tokio::test]
async fn readers_stop_at_the_oldest_open_transaction_and_learn_of_aborted_ones() {
    let mut leader = Leader::new();
    let sent = [leader.record(A, 0, Some(1)), leader.record(B, 0, Some(1)), leader.record(A, 1, None)];
    assert_eq!(leader.offsets(sent), [Ok(0), Ok(1), Ok(2)]);
    assert_eq!(leader.0.view().last_stable(), 0);
    let sent = [leader.marker(B, 1, false), leader.record(B, 1, Some(2)), leader.marker(A, 1, false)];
    assert_eq!(leader.offsets(sent), [Ok(3), Ok(4), Ok(5)]);
    assert_eq!((leader.0.view().last_stable(), leader.0.view().stable_end()), (4, 3));
    assert_eq!(aborted(&leader.0, 0..4), Some(vec![(1, 0), (2, 1)]));
    assert_eq!(aborted(&leader.0, 0..1), Some(vec![(1, 0)]));
    assert_eq!(aborted(&leader.0, 4..5), Some(vec![(1, 0)]), "B's next transaction is not aborted");
    leader.0.view().transactions().forget_below(4);
    assert_eq!((aborted(&leader.0, 3..5), aborted(&leader.0, 4..5)), (None, Some(vec![(1, 0)])));
}

#[tokio::test]
async fn a_late_marker_ends_nothing() {
    let mut leader = Leader::new();
    let sent = [leader.record(A, 0, Some(1)), leader.marker(A, 1, true), leader.marker(A, 1, true)];
    assert_eq!(leader.offsets(sent), [Ok(0), Ok(1), Ok(-1)]);
    let sent = [leader.record(A, 1, Some(2)), leader.marker(A, 1, true)];
    assert_eq!(leader.offsets(sent), [Ok(2), Ok(-1)]);
    assert_eq!(leader.0.view().last_stable(), 2);
}

#[tokio::test]
async fn an_operator_aborts_only_the_transaction_that_was_found_hanging() {
    let mut leader = Leader::new();
    let abort = |first_offset| Marker {
        producer: A,
        coordinator_epoch: -1,
        is_commit: false,
        number: Marker::BY_OPERATOR,
        first_offset,
    };
    let (other, hanging) = (abort(Some(0)), abort(Some(1)));
    let sent = [
        leader.marker(A, 5, true),
        leader.record(A, 0, Some(6)),
        leader.gather(other.batch(0), Role::Marker(other)),
        leader.gather(hanging.batch(0), Role::Marker(hanging)),
        leader.marker(A, 5, true),
    ];
    assert_eq!(leader.offsets(sent), [Ok(0), Ok(1), Ok(-1), Ok(2), Ok(-1)]);
    assert_eq!((leader.0.view().last_stable(), aborted(&leader.0, 0..3)), (3, Some(vec![(A.id, 1)])));
}

#[tokio::test]
async fn a_late_permission_opens_nothing() {
    let mut leader = Leader::new();
    let sent = [leader.marker(A, 1, false), leader.record(A, 0, Some(1)), leader.record(B, 0, None)];
    let unconfirmed = || refused(TransactionRefusal::Unconfirmed);
    assert_eq!(leader.offsets(sent), [Ok(0), unconfirmed(), unconfirmed()]);
    assert_eq!(leader.0.view().last_stable(), 1);
}

#[tokio::test]
async fn only_batches_of_the_same_epoch_continue_a_transaction() {
    let mut leader = Leader::new();
    let first = leader.record(A, 0, Some(1));
    let plain = leader.gather(valid(&BatchBuilder::new().producer(A.id, 0, 1)), Role::Plain);
    let sent = [
        first,
        plain,
        leader.record(NEXT_A, 0, None),
        leader.marker(NEXT_A, 1, true),
        leader.record(A, 1, None),
    ];
    let fenced = Err(SequenceError::InvalidProducerEpoch.into());
    let expected = [
        Ok(0),
        refused(TransactionRefusal::OtherIsOpen),
        refused(TransactionRefusal::Unconfirmed),
        Ok(1),
        fenced,
    ];
    assert_eq!(leader.offsets(sent), expected);
}

#[tokio::test]
async fn a_leader_that_lacks_a_marker_does_not_fail_the_next_transaction() {
    let mut deposed = Leader::new();
    let sent = [deposed.record(A, 0, Some(1)), deposed.record(NEXT_A, 0, Some(2))];
    assert_eq!(deposed.offsets(sent), [Ok(0), refused(TransactionRefusal::Unconfirmed)]);
}

#[tokio::test]
async fn a_transaction_does_not_begin_with_its_second_batch() {
    let mut leader = Leader::new();
    let sent =
        [leader.marker(NEXT_A, 1, false), leader.record(NEXT_A, 1, Some(2)), leader.record(B, 7, Some(1))];
    assert_eq!(
        leader.offsets(sent),
        [Ok(0), Err(SequenceError::OutOfOrder.into()), Ok(1)],
        "B may have expired"
    );
}

#[tokio::test]
async fn markers_pass_when_records_are_refused() {
    let mut leader = Leader::new();
    let sent = [leader.record(A, 0, Some(1)), leader.marker(B, 1, true)];
    leader.0.refuse_uncritical(&AppendError::DiskFull, Instant::now());
    leader.0.view().set_quorum_contact(true, 0);
    assert_eq!(leader.offsets(sent), [Err(AppendError::DiskFull), Ok(0)]);
}

#[tokio::test]
async fn a_producer_expires_only_a_day_after_its_marker() {
    let mut leader = Leader::new();
    let sent = [leader.record(A, 0, Some(1)), leader.marker(B, 1, true)];
    assert_eq!(leader.offsets(sent), [Ok(0), Ok(1)]);
    assert!(leader.0.expiry_command(ENDED_KEPT_MS, 1, Offset(2)).is_none());
    let command = leader.0.expiry_command(ENDED_KEPT_MS + 1, 1, Offset(2)).unwrap();
    leader.0.apply(Index(2), TERM, &command, 0);
    assert_eq!(leader.0.view().transactions().producers().keys().collect::<Vec<_>>(), [&A.id]);
}

#[tokio::test]
async fn too_many_producers_go_early_and_a_late_marker_still_ends_nothing() {
    let mut leader = Leader::new();
    drop(leader.record(B, 0, Some(1)));
    for id in [A.id].into_iter().chain(10..10 + MAX_PRODUCERS as i64) {
        drop(leader.marker(Producer { id, epoch: 0 }, 1, true));
        leader.commit();
    }
    let end = leader.0.view().high_watermark();
    assert!(leader.0.excess_command(LEAST_KEPT_MS, Offset(end as u64)).is_none());
    let command = leader.0.excess_command(LEAST_KEPT_MS + 1, Offset(end as u64)).unwrap();
    leader.0.apply(leader.0.applied().next(), TERM, &command, 0);
    let kept: Vec<i64> = leader.0.view().transactions().producers().keys().copied().collect();
    assert_eq!((kept.len(), &kept[..2]), (MAX_PRODUCERS, &[B.id, 11][..]));
    let sent = [leader.record(A, 5, Some(2)), leader.marker(A, 1, true), leader.marker(A, 2, true)];
    assert_eq!(leader.offsets(sent), [Ok(end), Ok(-1), Ok(end + 1)]);
}

#[tokio::test]
async fn a_reader_that_wakes_at_once_sees_the_open_transaction() {
    struct Reader(Arc<PartitionView>, AtomicI64);
    impl Wake for Reader {
        fn wake(self: Arc<Self>) {
            self.1.store(self.0.last_stable(), Ordering::Relaxed);
        }
    }
    let (mut leader, notify) = (Leader::new(), Arc::new(Notify::new()));
    let reader = Arc::new(Reader(Arc::clone(leader.0.view()), AtomicI64::new(-1)));
    let _watch = reader.0.watch(&notify);
    let (mut woken, waker) = (pin!(notify.notified()), Waker::from(Arc::clone(&reader)));
    assert!(woken.poll_unpin(&mut Context::from_waker(&waker)).is_pending());
    let sent = [leader.record(A, 0, Some(1))];
    assert_eq!((leader.offsets(sent), reader.1.load(Ordering::Relaxed)), ([Ok(0)], 0));
}

proptest! {
    // It fails on purpose with a planted bug.
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn a_log_may_begin_at_any_entry(steps in proptest::collection::vec((0..3_usize, 0..5_u8, any::<bool>()), 1..40), start: proptest::sample::Index) {
        let (mut leader, mut producers) = (Leader::new(), [(0, 1); 3]);
        for (id, kind, ends_entry) in steps {
            let ((sequence, number), producer) = (&mut producers[id], Producer { id: id as i64, epoch: 0 });
            drop(if kind < 2 { leader.marker(producer, *number, kind == 0) } else { leader.record(producer, *sequence, Some(*number)) });
            if kind < 2 { *number += 1 } else { *sequence += 1 }
            if ends_entry {
                leader.commit();
            }
        }
        leader.commit();
        let (whole, first) = (leader.0.checkpoint(), start.index(leader.1.len()));
        let (offset, end) = (leader.1[first].base_offset.0 as i64, whole.next_offset);
        let snapshot = whole.clone().back_to(Index(first as u64), 2, offset).encode().concat();
        let mut follower = replica(PartitionCheckpoint::decode(&snapshot, 0).unwrap());
        for (index, command) in (1..).zip(&leader.1).skip(first) {
            follower.apply(Index(index), TERM, command, 0);
        }
        assert_eq!(follower.checkpoint().transactions.producers, whole.transactions.producers);
        assert_eq!(follower.view().last_stable(), leader.0.view().last_stable());
        assert_eq!(aborted(&follower, offset..end), aborted(&leader.0, offset..end));
    }
}

#[tokio::test]
async fn a_forgotten_producer_continues_after_an_abort_without_a_batch() {
    let mut leader = Leader::new();
    leader.0.view().transactions().remove(&[A.id]);
    let sent = [leader.marker(A, 5, false), leader.record(A, 7, Some(6))];
    assert_eq!(leader.offsets(sent), [Ok(0), Ok(1)]);
}

/// A WAL with all that the leader has committed.
fn stored(leader: &Leader, disk: &FaultyDisk) -> helix_wal::Wal {
    let options = helix_wal::WalOptions { segment_bytes: 1 << 20, ..Default::default() };
    let (wal, _) = helix_wal::Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
    let records = (1..).map(Index).zip(&leader.1).map(|(index, command)| {
        let entry = helix_raft::Entry {
            index,
            term: TERM,
            prev_term: TERM,
            body: helix_raft::Body::Data(command.clone()),
        };
        helix_platform::entry::to_record(leader.0.view().group, &entry, command.base_offset)
    });
    wal.append(records.collect(), helix_wal::Durability::PageCache, Result::unwrap);
    wal.step_until_idle();
    wal
}

#[tokio::test]
async fn old_aborts_leave_memory_and_checkpoints_and_readers_still_learn_of_them() {
    let mut leader = Leader::new();
    for number in 1..=9000 {
        // B's first transaction is a long one, and its second barely short.
        match number {
            1 => drop(leader.record(B, 0, Some(1))),
            3000 => drop([leader.marker(B, 1, false), leader.record(B, 1, Some(2))]),
            5047 => drop(leader.marker(B, 2, false)),
            _ => {}
        }
        drop([leader.record(A, number as i32 - 1, Some(number)), leader.marker(A, number, number % 3 == 0)]);
        leader.commit();
    }
    let (wal, complete) = (stored(&leader, &FaultyDisk::new(1)), replica(leader.0.checkpoint()));
    assert_eq!(aborted(&complete, 0..18_004).unwrap().len(), 6002);
    leader.0.view().transactions().unlist_aborted(10);
    let checkpoint = leader.0.checkpoint().encode().concat();
    assert!(checkpoint.len() < 1000, "{}", checkpoint.len());

    let restarted = replica(PartitionCheckpoint::decode(&checkpoint, 0).unwrap());
    assert_eq!(aborted(&restarted, 0..1), None);
    for first in [6000, 17_900].into_iter().chain((0..18_000).step_by(37)) {
        for offsets in [first..first + 1, first..18_004.min(first + 100)] {
            let found = within(
                &wal,
                restarted.view(),
                offsets.clone(),
                &[A.id, B.id].map(|id| (id, offsets.end - 1)).into(),
            )
            .unwrap();
            let found =
                found.map(|all| Vec::from_iter(all.iter().map(|it| (it.producer_id, it.first_offset))));
            assert_eq!(found, aborted(&complete, offsets), "from {first}");
        }
    }
}

#[tokio::test]
async fn damage_hides_only_the_old_transaction_whose_marker_it_has_taken() {
    let (mut leader, disk) = (Leader::new(), FaultyDisk::new(1));
    for offset in 0..12 {
        let number = offset as u64 / 3 + 1;
        drop(if offset % 3 == 2 {
            leader.marker(A, number, number == 4)
        } else {
            leader.record(A, offset - offset / 3, Some(number))
        });
        leader.commit();
    }
    let (wal, view) = (stored(&leader, &disk), leader.0.view());
    view.transactions().unlist_aborted(0);
    // The second record of the first transaction, and the marker of the third.
    for lost in [1, 8].map(|offset| leader.1[offset].payload.to_bytes()) {
        for name in disk.list().unwrap() {
            let at = disk.contents(&name).unwrap().windows(lost.len()).position(|it| it == lost);
            at.map(|at| disk.flip_bit(&name, at as u64, 0));
        }
    }
    let read = |offsets: std::ops::Range<usize>| {
        let chunks = Vec::from_iter(leader.1[offsets].iter().map(|it| it.payload.to_bytes()));
        let slice = Slice { bytes: chunks.concat().len(), chunks, cut: false };
        let (slice, found) = among(&wal, view, slice, 0).ok()?.unwrap();
        Some((slice.headers().count(), Vec::from_iter(found.iter().map(|it| it.first_offset))))
    };
    assert_eq!([0..1, 2..8, 6..8].map(read), [Some((1, vec![0])), Some((3, vec![3])), None]);
}

#[test]
fn a_transaction_that_was_open_at_a_forced_takeover_takes_no_more_records() {
    let mut leader = Leader::new();
    let first = [leader.record(A, 0, Some(1))];
    assert_eq!(leader.offsets(first), [Ok(0)]);
    leader.0.note_cut(Term(TERM.0 + 1));
    leader.0.locate_cut();
    let later = [leader.record(B, 0, Some(1)), leader.record(B, 1, None), leader.record(A, 1, None)];
    assert_eq!(leader.offsets(later), [Ok(1), Ok(2), refused(TransactionRefusal::NotJoined)]);
    let next =
        [leader.marker(NEXT_A, 2, false), leader.record(NEXT_A, 0, Some(3)), leader.record(NEXT_A, 1, None)];
    assert_eq!(leader.offsets(next), [Ok(3), Ok(4), Ok(5)]);
}

/// Otherwise the decision for the hanging transaction would count for the next one too.
#[test]
fn the_marker_of_a_hanging_transaction_leaves_the_last_number_unknown() {
    let marker = |number, coordinator_epoch| Marker {
        producer: Producer { id: 7, epoch: 0 },
        coordinator_epoch,
        is_commit: true,
        number,
        first_offset: None,
    };
    let usual = ProducerTransactions::default().after(&marker(10, 3), 1);
    let healed = usual.after(&marker(Marker::BY_OPERATOR, Marker::NO_COORDINATOR), 2);
    let next = healed.after(&marker(12, 3), 3);
    assert_eq!([usual, healed, next].map(|it| it.last_ended()), [Some(10), None, Some(12)]);
}
