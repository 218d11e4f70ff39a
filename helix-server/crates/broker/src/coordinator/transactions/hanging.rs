//! Ends the transactions that hang in the partitions that this node leads.
//!
//! A transaction hangs if a power failure or a recovery has taken its marker, or its coordinator's records.
//! Age alone proves nothing, because a coordinator that is down may still commit. So every coordinator must
//! respond. A transaction that ends meanwhile has got its marker, and then the one from here ends nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use helix_kafka::batch::{Marker, Producer};
use helix_raft::{GroupId, planted};
use helix_replication::controller::image::internal_topics::TRANSACTIONS_TOPIC;
use helix_replication::partition::view::PartitionView;
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;

use super::fate::{Fate, Overdue};
use super::markers;
use super::state::Member;
use crate::broker::Broker;
use crate::coordinator::{GroupCoordinators, TransactionCoordinators};

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The clients' default of `transaction.timeout.ms`. Few transactions get older, so few need a question. An
/// earlier question is just as safe.
const USUAL_TIMEOUT: Duration = Duration::from_secs(60);
/// Limits the size of a question.
const MAX_PER_CALL: usize = 1000;
/// For the responses of the coordinators, and for the markers.
const TIMEOUT: Duration = Duration::from_secs(10);
/// For the responses of the coordinators, while an operator waits.
const OPERATOR_TIMEOUT: Duration = Duration::from_secs(5);

/// Where an open transaction begins: its partition, and its first offset.
type Start = (GroupId, i64);

/// A transaction that has been open since `overdue.age`.
struct Suspect {
    first_offset: i64,
    overdue: Overdue,
    /// It began under an earlier leader, so the election may have lost its marker.
    is_inherited: bool,
    /// When this replica first had it, as leader or follower.
    since_ms: i64,
}

pub async fn run(groups: &GroupCoordinators, coordinators: &TransactionCoordinators) {
    let broker = groups.broker();
    // No step of the system's clock moves these times.
    let mut first_seen = BTreeMap::new();
    loop {
        sleep(CHECK_INTERVAL).await;
        if broker.image().topic_named(TRANSACTIONS_TOPIC).is_none() || planted("hanging-stays-open") {
            continue;
        }
        let max_timeout =
            Duration::from_millis(broker.config().transaction_max_timeout_ms.unsigned_abs().into());
        let mut suspects = open_transactions(broker, &mut first_seen).await;
        // Coordinators soon forget a decision, and a wait would begin again under each leader.
        suspects.retain(|it| it.is_inherited || it.overdue.age >= max_timeout.min(USUAL_TIMEOUT));
        for suspects in suspects.chunks(MAX_PER_CALL) {
            let overdue: Vec<Overdue> = suspects.iter().map(|it| it.overdue).collect();
            let Ok(Some(fates)) = timeout(TIMEOUT, coordinators.fates(&overdue)).await else { break };
            let decided = suspects.iter().zip(fates).filter_map(|(suspect, fate)| {
                let held_ms = broker.env().expiry_ms().saturating_sub(suspect.since_ms);
                let held = Duration::from_millis(held_ms.try_into().unwrap_or(0));
                Some(end(groups, suspect, is_commit(fate, held.max(suspect.overdue.age), max_timeout)?))
            });
            // The next round repeats the markers that are late.
            let _is_late = timeout(TIMEOUT, join_all(decided)).await;
        }
    }
}

/// The fates of the open transactions of a partition, by their first offsets. Empty unless every coordinator
/// responds.
pub async fn fates_in(coordinators: &TransactionCoordinators, view: &PartitionView) -> BTreeMap<i64, Fate> {
    let mut known = BTreeMap::new();
    for suspects in open_in(view).chunks(MAX_PER_CALL) {
        let overdue: Vec<Overdue> = suspects.iter().map(|it| it.overdue).collect();
        let Ok(Some(fates)) = timeout(OPERATOR_TIMEOUT, coordinators.fates(&overdue)).await else {
            return BTreeMap::new();
        };
        known.extend(suspects.iter().map(|it| it.first_offset).zip(fates));
    }
    known
}

/// The outcome of a transaction; `None` if it stays open for now.
fn is_commit(fate: Fate, age: Duration, max_timeout: Duration) -> Option<bool> {
    match fate {
        Fate::Pending => None,
        Fate::Committed => Some(true),
        // A wrong commit would show records that were never committed. Until then the operator can decide.
        Fate::MayBeCommitted => (age > max_timeout).then_some(false),
        Fate::Abandoned => Some(false),
    }
}

/// The open transactions of the partitions that this node leads. Updates `first_seen`.
async fn open_transactions(broker: &Broker, first_seen: &mut BTreeMap<Start, Instant>) -> Vec<Suspect> {
    let (before, mut suspects) = (std::mem::take(first_seen), Vec::new());
    for group in broker.leaders().groups_of(broker.parts.cluster.own_disk()) {
        tokio::task::consume_budget().await;
        let Some(view) = broker.partition(group).filter(|it| it.leadership().serving) else { continue };
        for mut suspect in open_in(&view) {
            let start = (group, suspect.first_offset);
            let since = before.get(&start).copied().unwrap_or_else(Instant::now);
            first_seen.insert(start, since);
            suspect.overdue.age = since.elapsed();
            suspects.push(suspect);
        }
    }
    suspects
}

/// The open transactions of a partition, without their ages.
fn open_in(view: &PartitionView) -> Vec<Suspect> {
    if view.transactions().first_unstable().is_none() {
        return Vec::new();
    }
    let epoch = view.leadership().epoch;
    let led_from = view.epochs().entries().iter().find(|it| it.epoch >= epoch).map(|it| it.start_offset);
    let transactions = view.transactions();
    let open = transactions.producers().iter().filter_map(|(id, standing)| {
        let open = standing.open?;
        let overdue = Overdue {
            group: view.group,
            producer: Producer { id: *id, epoch: open.epoch },
            last_ended: standing.last_ended().unwrap_or(0),
            age: Duration::ZERO,
        };
        let is_inherited = led_from.is_none_or(|offset| open.first_offset < offset);
        Some(Suspect { first_offset: open.first_offset, overdue, is_inherited, since_ms: standing.since_ms })
    });
    open.collect()
}

async fn end(groups: &GroupCoordinators, suspect: &Suspect, is_commit: bool) {
    let (broker, Overdue { group, producer, .. }) = (groups.broker(), suspect.overdue);
    let hosted = broker.hosted();
    let Some(member) = hosted.find(group).and_then(|(topic, number, _)| Member::of(topic, number)) else {
        return;
    };
    let start_offset = suspect.first_offset;
    let is_same = |it: &Suspect| it.first_offset == start_offset && it.overdue.producer == producer;
    if !broker.partition(group).is_some_and(|view| open_in(&view).iter().any(is_same)) {
        return;
    }
    let marker = Marker {
        producer,
        coordinator_epoch: Marker::NO_COORDINATOR,
        is_commit,
        number: Marker::BY_OPERATOR,
        first_offset: Some(start_offset),
    };
    if markers::write_here(groups, marker, std::slice::from_ref(&member)).await == [true] {
        let outcome = if is_commit { "committed" } else { "aborted" };
        warn!(
            topic = member.topic,
            partition = member.partition,
            start_offset,
            producer_id = producer.id,
            "{outcome} a hanging transaction: a power failure or a recovery has taken its marker, or its \
             coordinator's records"
        );
    }
}

#[test]
fn a_transaction_that_may_be_committed_waits_for_the_operator_but_not_for_ever() {
    let outcomes = |age_s| {
        [Fate::Abandoned, Fate::MayBeCommitted, Fate::Committed, Fate::Pending]
            .map(|fate| is_commit(fate, Duration::from_secs(age_s), Duration::from_secs(900)))
    };
    assert_eq!(outcomes(900), [Some(false), None, Some(true), None]);
    assert_eq!(outcomes(901), [Some(false), Some(false), Some(true), None]);
}
