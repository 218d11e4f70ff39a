use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use helix_kafka::batch::testing::BatchBuilder;
use helix_kafka::batch::{ProduceRules, StoredCompression, TimestampRule, validate_produce};
use helix_platform::config::BrokerConfig;
use helix_platform::config::topic::TopicConfig;
use helix_raft::GroupId;

use super::*;
use crate::partition::append::batcher::BatcherLimits;
use crate::partition::append::request::{AppendOutcome, AppendResult, append_replies};
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::producers::SequenceError;

const TERM: Term = Term(3);

/// The leader of a partition whose topic requires two in-sync replicas.
fn leader() -> Partition {
    let limits = BatcherLimits { linger: Duration::ZERO, max_bytes: 1 << 20, max_requests: 100 };
    let own = BTreeMap::from([("min.insync.replicas".to_owned(), "2".to_owned())]);
    let config = Arc::new(TopicConfig::resolve(&own, &BrokerConfig::default()));
    let mut partition = Partition::new(GroupId(7), config, limits, PartitionCheckpoint::default());
    partition.view().set_quorum_contact(true, 2);
    partition.start_serving(TERM);
    partition
}

/// Adds a batch of two records from producer 9.
fn gather(partition: &mut Partition, first_sequence: i32, now: Instant) -> AppendOutcome {
    gather_for(partition, first_sequence, None, now)
}

/// Like [`gather`], but only for this leader epoch.
fn gather_for(
    partition: &mut Partition,
    first_sequence: i32,
    leader_epoch: Option<i32>,
    now: Instant,
) -> AppendOutcome {
    let builder = BatchBuilder::new().producer(9, 0, first_sequence);
    gather_batch(partition, builder, Acks::All, leader_epoch, now)
}

fn gather_batch(
    partition: &mut Partition,
    builder: BatchBuilder,
    acks: Acks,
    leader_epoch: Option<i32>,
    now: Instant,
) -> AppendOutcome {
    let records = builder.records(2).build();
    let rules = ProduceRules {
        segment_bytes: 1 << 30,
        max_batch_bytes: 1 << 20,
        timestamps: TimestampRule::CreateTime { before_max_ms: i64::MAX, after_max_ms: i64::MAX },
        now_ms: 0,
        produce_version: 9,
        compression: StoredCompression::AsProduced,
        keyed: false,
    };
    let (mut replies, outcome) = append_replies(1, Vec::new());
    let request = AppendRequest {
        group: partition.view().group,
        batch: validate_produce(&records, &rules).unwrap(),
        role: Role::Plain,
        acks,
        leader_epoch,
        reply: replies.remove(0),
        pending: partition.view().add_pending(100),
    };
    partition.gather(request, now);
    outcome
}

fn prepare(partition: &mut Partition, now: Instant) -> Option<Prepared> {
    partition.prepare(Index(1), TERM, Offset(0), now)
}

fn result(outcome: AppendOutcome) -> AppendResult {
    let mut results = outcome.wait(Duration::from_secs(60)).now_or_never().expect("it is decided");
    results.remove(0)
}

/// Adds a batch, makes an entry of it and commits that. Returns the error, if any.
fn append(partition: &mut Partition, first_sequence: i32, now: Instant) -> Option<AppendError> {
    let outcome = gather(partition, first_sequence, now);
    let (index, next_offset) = (partition.applied().next(), partition.view().high_watermark());
    match partition.prepare(index, TERM, Offset(next_offset as u64), now) {
        None => result(outcome).err(),
        Some(prepared) => {
            let (command, waiting) = prepared.into_parts();
            partition.proposed(index, TERM, waiting);
            partition.apply(index, TERM, &command, 0);
            result(outcome).err()
        }
    }
}

const AFTER_REJECTION: Option<AppendError> = Some(AppendError::Sequence(SequenceError::AfterRejection));
const OUT_OF_ORDER: Option<AppendError> = Some(AppendError::Sequence(SequenceError::OutOfOrder));

#[tokio::test]
async fn a_refused_batch_is_not_overtaken_by_later_ones() {
    let (mut partition, now) = (leader(), Instant::now() + Duration::from_secs(3600));
    partition.view().set_quorum_contact(true, 1);
    let too_few = Some(AppendError::NotEnoughReplicas { in_sync: 1, required: 2 });
    assert_eq!(append(&mut partition, 0, now), too_few);
    // The replica is back in sync before the client learns of the refusal, so the client's later batches
    // arrive first.
    partition.view().set_quorum_contact(true, 2);
    assert_eq!(append(&mut partition, 2, now), AFTER_REJECTION);
    assert_eq!(append(&mut partition, 4, now), AFTER_REJECTION);
    for sequence in [0, 2, 4] {
        assert_eq!(append(&mut partition, sequence, now), None, "sequence {sequence}");
    }
    assert_eq!(append(&mut partition, 8, now), OUT_OF_ORDER, "this gap is the producer's own");
}

#[tokio::test]
async fn an_unknown_producer_may_continue_after_one_retry() {
    let (mut partition, now) = (leader(), Instant::now());
    // The topic was just created again. An earlier batch may have been refused before this replica led; it
    // would come now.
    assert_eq!(append(&mut partition, 14, now), AFTER_REJECTION);
    assert_eq!(append(&mut partition, 16, now), AFTER_REJECTION);
    assert_eq!(append(&mut partition, 14, now), None);
    assert_eq!(append(&mut partition, 16, now), None);
    let (mut partition, later) = (leader(), now + Duration::from_secs(3600));
    assert_eq!(append(&mut partition, 14, later), None, "no recent refusals");
}

#[tokio::test]
async fn a_reused_sequence_is_not_a_duplicate() {
    let (mut partition, now) = (leader(), Instant::now());
    for batch in 0..8 {
        assert_eq!(append(&mut partition, batch * 2, now), None);
    }
    assert_eq!(append(&mut partition, 14, now), None, "the last batch is recognised as a duplicate");
    assert_eq!(append(&mut partition, 0, now), OUT_OF_ORDER);
}

#[tokio::test]
async fn only_acks_all_requires_replicas_in_sync() {
    let (mut partition, now) = (leader(), Instant::now());
    partition.view().set_quorum_contact(true, 1);
    for acks in [Acks::None, Acks::Leader] {
        let _outcome = gather_batch(&mut partition, BatchBuilder::new(), acks, None, now);
        assert_eq!(prepare(&mut partition, now).expect("it is accepted").batches, 1, "{acks:?}");
    }
    let refused = gather_batch(&mut partition, BatchBuilder::new(), Acks::All, None, now);
    assert!(prepare(&mut partition, now).is_none());
    assert!(matches!(result(refused), Err(AppendError::NotEnoughReplicas { in_sync: 1, required: 2 })));
}

#[tokio::test]
async fn a_gap_from_before_a_leader_served_is_not_blamed_on_the_producer() {
    let (mut partition, now) = (leader(), Instant::now());
    // Clients that found no leader never reached this replica, so it has no record of their batches.
    let late = gather(&mut partition, 4, now);
    assert!(prepare(&mut partition, now).is_none());
    assert_eq!(result(late), Err(AppendError::Sequence(SequenceError::AfterRejection)));
}

#[tokio::test]
async fn an_entry_has_no_more_offsets_than_its_field_can_count() {
    let mut entry = EntryBuilder {
        index: Index(1),
        leader_epoch: TERM.0 as i32,
        base_offset: 10,
        next_offset: 10,
        max_timestamp_ms: -1,
        hasher: crc32fast::Hasher::new(),
        chunks: SmallVec::new(),
        payload_bytes: 0,
        downloaded: Vec::new(),
        waiting: Vec::new(),
        batches: 0,
    };
    let records = BatchBuilder::new().records(1).build();
    let header = BatchHeader::parse(&records).unwrap();
    let huge = BatchHeader { last_offset_delta: i32::MAX - 1, ..header };
    for fits in [true, true, false] {
        assert_eq!(entry.has_room_for(&huge), fits);
        entry.next_offset += i64::from(i32::MAX);
    }
}

#[tokio::test]
async fn produce_responses_do_not_wake_fetchers() {
    let partition = leader();
    let (fetcher, producer) = (Arc::new(tokio::sync::Notify::new()), Arc::new(tokio::sync::Notify::new()));
    let _fetcher = partition.view().watch(&fetcher);
    let _producer = partition.view().watch_pending(&producer);
    drop(partition.view().add_pending(10));
    assert!(fetcher.notified().now_or_never().is_none());
    assert!(producer.notified().now_or_never().is_some());
}

#[tokio::test]
async fn a_batch_for_another_leader_epoch_is_refused() {
    let (mut partition, now) = (leader(), Instant::now());
    let late = gather_for(&mut partition, 0, Some(TERM.0 as i32 - 1), now);
    let early = gather_for(&mut partition, 0, Some(TERM.0 as i32 + 1), now);
    let right = gather_for(&mut partition, 0, Some(TERM.0 as i32), now);
    let prepared = prepare(&mut partition, now).expect("one is right");
    assert_eq!(prepared.batches, 1);
    assert_eq!((result(late), result(early)), (Err(AppendError::NotLeader), Err(AppendError::NotLeader)));
    drop((prepared, right));
}
