//! The APIs that read partitions: Fetch, ListOffsets and OffsetForLeaderEpoch.
//!
//! This file has Fetch (key 1). It reads committed batches, waits until there are enough (long poll), and
//! supports sessions (KIP-227).

pub(super) mod encode;
mod history;
pub(super) mod list_offsets;
pub(super) mod offset_for_leader_epoch;
mod options;
pub(super) mod plan;
mod read;
pub(super) mod reading_pace;
mod redirects;
mod store_wait;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{maybe_done, select};
use helix_broker::broker::fetch::Reach;
use helix_broker::broker::fetch::sessions::{Parking, PartitionSummary, RequestedPartition, TopicKey};
use helix_broker::broker::via_store::steering;
use helix_broker::broker::{Broker, Budgets};
use helix_platform::budget::{Pause, Permit};
use helix_platform::ops::metrics::RequestKind;
use helix_platform::watch;
use helix_replication::partition::view::{PartitionView, ReadState, WatchGuard};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{FetchRequest, TopicName};
use tokio::time::Instant;
use uuid::Uuid;

use self::encode::{FetchReply, FetchedPartition, FetchedTopic};
use self::options::FetchOptions;
use self::plan::{FetchPlan, PlannedPartition, SessionPart};
use self::read::{Round, read_all};
use self::reading_pace::ReadingPace;
use super::access::rights::RightsVersion;
use super::context::{Services, Session};
use super::request::{PendingOutcome, Reply, Request, Started, decode};
use super::response::leader_endpoints::leader_endpoints;
use super::steering::fetch_doubts;

/// A fetch that waits for memory asks for at most this fraction of all that fetches have (one eighth).
const BUDGET_SHARE: usize = 8;
/// So many bytes of new records need no permit: a connection has one such response at a time.
const SMALL_BYTES: usize = 64 << 10;
/// What a fetch that waits for memory asks for: a batch of the usual largest size.
const BATCH_BYTES: usize = 1 << 20;
/// How long a fetch waits for memory. Clients give a connection up after 30 s without a response.
const MAX_QUEUED: Duration = Duration::from_secs(10);
/// How long a large request may wait for data while others wait for its memory.
const MIN_LARGE_WAIT: Duration = Duration::from_millis(100);
/// The most unknown or forbidden partitions in a session. Each is in every response, however small the
/// request.
pub(super) const MAX_UNKNOWN_IN_SESSION: usize = 1000;

/// As in Kafka, a fetch that has nothing yet waits this long for the store, even if its client allows less.
const MIN_REMOTE_WAIT: Duration = Duration::from_millis(500);

/// Decodes a request. The returned future handles it.
pub(super) fn start(services: Arc<Services>, request: Request) -> Started {
    let started = decode(&request).map(|decoded| {
        let (reply, version) = (Reply::to(&request), request.version);
        let Request { session, reading, pace, permits, login_ends, .. } = request;
        let outcome: PendingOutcome = Box::pin(async move {
            let interrupted = interrupted(reading, permits.first(), login_ends);
            let answer = fetch(&services.broker, &session, decoded, version, interrupted, &pace).await;
            let (chunks, permit) = answer.encode(version);
            reply.chunks(chunks, permit).charged(permits)
        });
        outcome
    });
    Box::pin(std::future::ready(started))
}

/// Returns when the connection has stopped reading, the client's login ends, or other requests need the
/// memory of this one.
pub(super) async fn interrupted(
    mut reading: watch::Receiver<()>,
    memory: Option<&Permit>,
    login_ends: Option<Instant>,
) {
    let expired = async {
        let Some(ends) = login_ends else { return std::future::pending().await };
        tokio::time::sleep_until(ends).await;
    };
    let needed = async {
        let Some(memory) = memory else { return std::future::pending().await };
        tokio::time::sleep(MIN_LARGE_WAIT).await;
        Pause::release_requested(&mut [memory.budget().pause()]).await;
    };
    tokio::select! {
        biased;
        _ = reading.changed() => {} // no value is ever sent: the sender is gone
        () = needed => {}
        () = expired => {}
    }
}

/// Handles a request. Waits for data at most as long as the client allows, and only until it is
/// `interrupted`.
async fn fetch(
    broker: &Arc<Broker>,
    session: &Arc<Session>,
    request: FetchRequest,
    version: i16,
    interrupted: impl Future<Output = ()>,
    pace: &ReadingPace,
) -> FetchReply {
    let options = FetchOptions::of(broker, session, &request, version, pace);
    let last_epochs = plan::last_fetched_epochs(broker, &request, version);
    let SessionPart { claim, requested, forgotten } = SessionPart::of(request, version);
    let sessions = broker.fetch_sessions();
    let name_of = |topic_id| plan::name_of(broker, topic_id);
    let context =
        match sessions.begin(&session.principal, claim, requested, &forgotten, &name_of, Instant::now()) {
            Ok(context) => context,
            Err(error) => return FetchReply::failed(error.code(), 0),
        };
    let parking = Parking {
        metadata_index: broker.metadata_index(),
        consumer: pace.consumer,
        has_rack: options.rack.is_some() || options.is_steered,
    };
    let (rights, sends_rack) = (RightsVersion::of(broker), options.rack.is_some());
    let mut plan =
        FetchPlan { context, planned: Vec::new(), broker, session, parking, rights, pace, sends_rack };
    if plan.extend().await.iter().filter(|one| !one.exists()).count() > MAX_UNKNOWN_IN_SESSION {
        sessions.end(&mut plan.context);
    }
    if !last_epochs.is_empty() {
        Box::pin(plan.check_epochs(&last_epochs)).await;
    }
    if options.is_steered {
        Box::pin(fetch_doubts::settle(&mut plan, &last_epochs)).await;
    }
    let begun = Instant::now();
    let mut interrupted = std::pin::pin!(maybe_done(interrupted));
    if broker.tier().remote.exists()
        && !options.is_throttled
        && let Some(wait) = pace.store_wait()
    {
        let loading = history::load(broker, &plan.planned, options.rack.as_deref(), wait);
        select(Box::pin(loading), &mut interrupted).await;
    }
    let mut idle = begun.elapsed();
    let (mut partitions, permit) = wait_and_read(&mut plan, &options, interrupted, &mut idle).await;
    plan.withhold_revoked(&mut partitions, options.read_committed);
    if options.leader_hints {
        add_leader_hints(&plan, &mut partitions);
    }
    let answered: Vec<PartitionSummary> = partitions.iter().map(FetchedPartition::answered).collect();
    plan.park(&answered);
    let FetchPlan { context, planned, .. } = plan;
    pace.note_fetched(history::is_crowded(broker, &planned, &partitions));
    broker.metrics().fetch_processed(begun.elapsed().saturating_sub(idle));
    planned.iter().zip(&partitions).for_each(|(one, sent)| note_sent(one, pace, sent));
    let random = || broker.env().random_u64();
    let answer = match sessions.finish(context, &answered, &name_of, random, Instant::now()) {
        Ok(answer) => answer,
        Err(error) => return FetchReply::failed(error.code(), claim.session_id),
    };
    let fetched_bytes = partitions.iter().map(|it| it.records.bytes).sum();
    pace.note_fetched_bytes(fetched_bytes, partitions.iter().any(|it| it.records.cut));
    let image = options.is_steered.then(|| broker.image());
    let named_rack = || steering::rack_of_client(image.as_deref()?, &session.client_id);
    broker.count_fetched(options.rack.as_deref().or_else(named_rack), fetched_bytes);
    let included = planned
        .into_iter()
        .map(|planned| planned.requested)
        .zip(partitions)
        .zip(answer.included)
        .filter_map(|(answered, included)| included.then_some(answered));
    let topics = by_topic(included);
    let leaders = topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.current_leader);
    let endpoints = leader_endpoints(broker, &session.listener, leaders);
    FetchReply { error_code: 0, session_id: answer.session_id, topics, endpoints, permit }
}

/// Whether an error does more than make the client look up the leader again.
fn is_failure(error_code: i16) -> bool {
    use ResponseError::{FencedLeaderEpoch, NotLeaderOrFollower, UnknownLeaderEpoch};
    ResponseError::try_from_code(error_code)
        .is_some_and(|error| !matches!(error, NotLeaderOrFollower | FencedLeaderEpoch | UnknownLeaderEpoch))
}

fn note_sent(one: &PlannedPartition, pace: &ReadingPace, sent: &FetchedPartition) {
    let (Ok(view), offset) = (&one.view, one.requested.fetch_offset) else { return };
    view.note_sent(sent.records.bytes);
    view.requests().count(RequestKind::Fetch, is_failure(sent.error_code));
    // The follower may have only the store's copy, even if this node has its own.
    if sent.preferred_replica.is_some() && view.segments().at(offset).is_some() {
        pace.redirects.lock().note(view.group, offset, Instant::now());
    }
}

/// Groups consecutive partitions of the same topic.
fn by_topic(partitions: impl Iterator<Item = (RequestedPartition, FetchedPartition)>) -> Vec<FetchedTopic> {
    let mut topics: Vec<FetchedTopic> = Vec::new();
    let mut last: Option<TopicKey> = None;
    for (requested, partition) in partitions {
        let topic = requested.key.topic;
        if !last.as_ref().is_some_and(|last| last.is_same(&topic)) {
            let (name, topic_id) = match &topic {
                TopicKey::Name(name) => (name.clone(), Uuid::nil()),
                TopicKey::Id(topic_id) => (TopicName::default(), *topic_id),
            };
            topics.push(FetchedTopic { name, topic_id, partitions: Vec::new() });
        }
        last = Some(topic);
        if let Some(topic) = topics.last_mut() {
            topic.partitions.push(partition);
        }
    }
    topics
}

/// Reads until there is enough data, a partition fails, or the time is over. Adds the time spent waiting for
/// data to `idle`.
async fn wait_and_read(
    plan: &mut FetchPlan<'_>,
    options: &FetchOptions,
    interrupted: impl Future<Output = ()>,
    idle: &mut Duration,
) -> (Vec<FetchedPartition>, Option<Permit>) {
    let (begun, mut waited) = (Instant::now(), false);
    let mut interrupted = std::pin::pin!(interrupted);
    let (broker, notify) = (plan.broker, plan.context.woken());
    let mut watches: Vec<WatchGuard> = views(&plan.planned).map(|view| view.watch(&notify)).collect();
    // Partitions that do not exist never get data. As in Kafka, they do not end the wait for the others
    // either.
    let exists = plan.planned.iter().any(PlannedPartition::exists) || plan.context.has_parked();
    let max_wait = if exists { options.max_wait } else { Duration::ZERO };
    loop {
        let mut baseline = Baseline::of(&plan.planned, options.read_committed);
        let (round, permit) = read_within_budget(broker, &plan.planned, options).await;
        // The response cannot hold more than its limit, so there is no point in waiting for more.
        let min_bytes = options.min_bytes.min(round.limit);
        let (min_bytes, max_wait) = match round.is_loading && round.bytes == 0 {
            true => (min_bytes.max(1), max_wait.max(MIN_REMOTE_WAIT)),
            false => (min_bytes, max_wait),
        };
        let deadline = begun + max_wait;
        if round.countable_bytes >= min_bytes
            || round.failed
            || round.redirected
            || waited
            || max_wait.is_zero()
        {
            return (round.partitions, permit);
        }
        let mut missing_bytes = min_bytes - round.countable_bytes;
        // Hold no memory while waiting. The data is read again, but only when there may be enough.
        drop((round, permit));
        let since = Instant::now();
        waited = loop {
            let is_over = tokio::select! {
                biased;
                () = notify.notified() => Instant::now() >= deadline,
                () = tokio::time::sleep_until(deadline) => true,
                () = &mut interrupted => true,
            };
            let joined = plan.extend().await;
            // A topic was deleted, or a right revoked.
            let is_over = is_over || !joined.iter().all(PlannedPartition::exists);
            watches.extend(views(joined).map(|view| view.watch(&notify)));
            baseline.0.extend(Baseline::of(joined, options.read_committed).0);
            missing_bytes = still_missing(broker, joined, missing_bytes, options).await;
            if is_over || missing_bytes == 0 || baseline.may_have_grown_by(missing_bytes, &plan.planned) {
                break is_over;
            }
        };
        *idle += since.elapsed();
    }
}

/// What a fetch lacks after these partitions have joined it. Reading all again for each would be quadratic.
async fn still_missing(
    broker: &Broker,
    joined: &[PlannedPartition],
    bytes: usize,
    options: &FetchOptions,
) -> usize {
    if joined.is_empty() {
        return bytes;
    }
    if bytes == 1 {
        return 0;
    }
    let round = Box::pin(read_all(broker, joined, bytes.min(SMALL_BYTES), options, Reach::Tail)).await;
    if round.cut || round.failed || round.redirected || round.is_loading {
        0
    } else {
        bytes.saturating_sub(round.bytes)
    }
}

/// Reads as much as the memory for fetches allows now. The less is free, the smaller the response, so that
/// clients that don't take theirs can't keep new records from the others.
async fn read_within_budget(
    broker: &Broker,
    planned: &[PlannedPartition],
    options: &FetchOptions,
) -> (Round, Option<Permit>) {
    let Budgets { fetch, slow_fetch, .. } = broker.budgets();
    let budget = if options.is_slow { slow_fetch } else { fetch };
    let share = (fetch.limit() + slow_fetch.limit()) / BUDGET_SHARE;
    let small = options.max_bytes.min(SMALL_BYTES);
    let (limit, mut permit) = if let Some(permit) = budget.try_share(small, options.max_bytes) {
        (permit.amount(), permit)
    } else {
        let round = read_all(broker, planned, small, options, Reach::Tail).await;
        if round.bytes > 0 || !round.cut || round.failed || round.redirected {
            return (round, None);
        }
        match tokio::time::timeout(MAX_QUEUED, budget.acquire(share.min(BATCH_BYTES))).await {
            Ok(permit) => (small, permit),
            Err(_) => return (Round { countable_bytes: small, ..round }, None),
        }
    };
    let round = read_all(broker, planned, limit, options, Reach::AnyBatch).await;
    permit.resize(round.bytes);
    (round, Some(permit))
}

/// The state of each partition before it was read.
struct Baseline(Vec<Before>);

struct Before {
    committed_bytes: u64,
    read_state: ReadState,
    /// The offset at which an open transaction stops this reader.
    stopped_at: Option<i64>,
}

impl Baseline {
    fn of(planned: &[PlannedPartition], read_committed: bool) -> Self {
        let before = |view: &Arc<PartitionView>| Before {
            committed_bytes: view.committed_bytes(),
            read_state: view.read_state(),
            stopped_at: read_committed.then(|| view.transactions().first_unstable()).flatten(),
        };
        Self(views(planned).map(before).collect())
    }

    /// Whether the partitions have grown by `bytes` since, or anything else has happened that the client must
    /// learn of.
    fn may_have_grown_by(&self, bytes: usize, planned: &[PlannedPartition]) -> bool {
        let mut grown_bytes = 0;
        views(planned).zip(&self.0).any(|(view, before)| {
            let has_grown = match before.stopped_at {
                Some(offset) => view.transactions().first_unstable() != Some(offset),
                None => {
                    grown_bytes += view.committed_bytes() - before.committed_bytes;
                    grown_bytes >= bytes as u64
                }
            };
            has_grown || view.read_state() != before.read_state
        })
    }
}

fn views(planned: &[PlannedPartition]) -> impl Iterator<Item = &Arc<PartitionView>> {
    planned.iter().filter_map(|planned| planned.view.as_ref().ok())
}

/// Names the current leader to a client that was refused because this node does not lead or has another epoch.
fn add_leader_hints(plan: &FetchPlan<'_>, partitions: &mut [FetchedPartition]) {
    let moved = [ResponseError::NotLeaderOrFollower.code(), ResponseError::FencedLeaderEpoch.code()];
    let Session { client_id, listener, .. } = &**plan.session;
    for (one, sent) in plan.planned.iter().zip(partitions).filter(|(_, it)| moved.contains(&it.error_code)) {
        let image = plan.broker.image();
        let found = plan::topic_of(&image, &one.requested).ok().zip(one.group);
        let leader =
            found.and_then(|(topic, group)| plan.broker.leader_for(topic, group, client_id, listener));
        // Some clients follow a hint without a pause, so a stand-in that refuses must not name itself.
        let is_refusing = one.may_follow && sent.error_code == ResponseError::NotLeaderOrFollower.code();
        sent.current_leader = leader.filter(|it| !is_refusing || it.node != plan.broker.node());
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use helix_broker::broker::fetch::sessions::PartitionKey;
    use helix_platform::config::BrokerConfig;
    use helix_platform::config::topic::TopicConfig;
    use helix_raft::GroupId;
    use helix_replication::partition::view::{Leadership, TailEntry};
    use helix_wal::Payload;

    use super::*;

    #[test]
    fn a_waiting_fetch_reads_again_only_when_there_may_be_enough_data() {
        let config = Arc::new(TopicConfig::resolve(&Default::default(), &BrokerConfig::default()));
        let view = Arc::new(PartitionView::new(GroupId(1), config, 0, 0, Default::default()));
        let key = PartitionKey { topic: TopicKey::Id(Uuid::nil()), partition: 0 };
        let requested = RequestedPartition {
            key,
            known_as: None,
            current_leader_epoch: -1,
            fetch_offset: 0,
            max_bytes: i32::MAX,
        };
        let planned = [PlannedPartition::new(&requested, Some(view.group), Ok(Arc::clone(&view)))];
        let commit = |offset| {
            let payload = Payload::from_chunks(vec![Bytes::from_static(&[0; 10])]);
            view.commit(TailEntry { base_offset: offset, next_offset: offset + 1, payload }, 1);
        };
        let baseline = Baseline::of(&planned, false);
        commit(0);
        assert!(!baseline.may_have_grown_by(11, &planned));
        commit(1);
        assert!(baseline.may_have_grown_by(11, &planned));
        let baseline = Baseline::of(&planned, false);
        assert!(!baseline.may_have_grown_by(1, &planned));
        view.set_leadership(Leadership { epoch: 2, serving: true });
        assert!(baseline.may_have_grown_by(1, &planned), "a change of leadership wakes the client");
    }
}
