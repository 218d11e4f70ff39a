//! The task of a queue: loads and stores its progress, ends its locks, and sends its dead letters.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use helix_platform::config::group::offset_reset::OffsetReset;
use helix_raft::planted;
use kafka_protocol::ResponseError;
use tokio::time::{Instant, timeout_at};

use super::dead_letters;
use super::first_fetches::FirstFetches;
use super::queue::{Queue, QueueState};
use super::turns::TURN_PAUSE;
use crate::broker::fetch::lookup;
use crate::coordinator::GroupCoordinators;
use crate::coordinator::groups::GroupCall;
use crate::coordinator::groups::share::call::{LeaderCall, LeaderResponse, ShareCall};
use crate::coordinator::groups::share::progress::{Ends, Owned, Owner, Refusal};
use crate::coordinator::node_call::{CALL_BACKOFF, Callee};
use crate::coordinator::transactions::state::Member;

/// No lock is shorter, so new ones need not wake the keeper.
const TICK: Duration = Duration::from_secs(1);
const TRY_AGAIN: LeaderResponse = LeaderResponse::Refused(Refusal::TryAgain);

pub(super) struct Keeper<'a> {
    pub(super) queue: &'a Arc<Queue>,
    pub(super) groups: &'a GroupCoordinators,
    /// See [`Owner::sequence`].
    pub(super) sequence: &'a AtomicU64,
    pub(super) first_fetches: &'a FirstFetches,
}

impl Keeper<'_> {
    /// Returns when the queue is unused, or may not go on.
    pub(super) async fn run(&self) -> ResponseError {
        let (queue, mut is_loading) = (self.queue, true);
        let ends =
            Ends { last_stable: queue.view.last_stable(), high_watermark: queue.view.high_watermark() };
        let keep_progress = async {
            let loaded = tokio::select! {
                biased;
                loaded = Box::pin(self.load(ends)) => loaded,
                never = Box::pin(self.first_fetches.keep_telling(queue, ends)) => match never {},
            };
            is_loading = loaded == Err(ResponseError::NotLeaderOrFollower);
            match loaded {
                Ok(owner) => tokio::select! {
                    biased;
                    error = self.store(owner) => error,
                    never = Box::pin(self.first_fetches.forget(queue)) => match never {},
                },
                Err(error) => error,
            }
        };
        let reason = tokio::select! {
                biased;
                error = keep_progress => error,
                error = self.keep_time() => error,
                error = dead_letters::send_all(queue) => error,
        };
        queue.end(&mut queue.lock(), reason);
        if is_loading {
            Box::pin(self.first_fetches.tell(queue, ends)).await;
        }
        reason
    }

    async fn load(&self, ends: Ends) -> Result<Owner, ResponseError> {
        let (queue, mut start, mut backoff) = (self.queue, None, CALL_BACKOFF);
        loop {
            let version = queue.lock().window.version;
            match self.ask(LeaderCall::Load { leader_epoch: queue.leader_epoch, start }).await {
                LeaderResponse::Loaded(Owned { owner, progress, .. }) => {
                    self.sequence.fetch_max(owner.sequence + 1, Ordering::Relaxed);
                    if start.is_none() && progress.leader_epoch.is_none() {
                        self.await_settings().await?;
                    }
                    let same_below = self.end_of_epoch(progress.leader_epoch);
                    // The log of a follower may be shorter.
                    queue.check()?;
                    queue.update(|state| state.window.restore(progress, same_below));
                    self.note_stored(version);
                    return Ok(owner);
                }
                LeaderResponse::Refused(Refusal::NeedsStart) => {
                    self.await_settings().await?;
                    // Records that have arrived since the first fetch are not skipped.
                    let Ends { last_stable, high_watermark } = self.first_fetches.earliest(queue, ends);
                    let latest = if queue.lock().window.settings.reads_committed {
                        last_stable
                    } else {
                        high_watermark
                    };
                    start = Some(self.first_offset(latest).await?);
                }
                LeaderResponse::Refused(Refusal::Fenced) => return Err(self.fenced().await),
                LeaderResponse::Refused(Refusal::Unknown) => {
                    return Err(ResponseError::UnknownTopicOrPartition);
                }
                _ => backoff.pause().await,
            }
        }
    }

    /// Users configure a group and start it at once, and what it has skipped or delivered can't be undone.
    async fn await_settings(&self) -> Result<(), ResponseError> {
        if planted("start-with-old-settings") {
            return Ok(());
        }
        self.queue.broker.parts.controller.catch_up().await.map_err(|_| ResponseError::NotLeaderOrFollower)
    }

    /// If this node still leads, the later leader was lost, and no one knows which records it had.
    async fn fenced(&self) -> ResponseError {
        let Queue { broker, group, partition: Member { topic, partition, .. }, view, leader_epoch, .. } =
            &**self.queue;
        if broker.confirm_leadership(view.group, *leader_epoch).await {
            tracing::warn!(
                group = &**group,
                topic,
                partition,
                "a share group has read records that were lost: reset its offsets"
            );
            // Clients retry at once.
            tokio::time::sleep(TICK).await;
        }
        ResponseError::NotLeaderOrFollower
    }

    async fn first_offset(&self, latest: i64) -> Result<i64, ResponseError> {
        let (Queue { broker, view, .. }, reset) =
            (&**self.queue, self.queue.lock().window.settings.offset_reset);
        match reset {
            OffsetReset::Latest => Ok(latest),
            OffsetReset::Earliest => Ok(view.log_start()),
            OffsetReset::AgeMs(age_ms) => {
                let found =
                    lookup::first_at_or_after(broker, view, (broker.env().unix_ms() - age_ms).max(0)).await;
                Ok(found.map_err(|_| ResponseError::KafkaStorageError)?.map_or(latest, |it| it.offset))
            }
        }
    }

    /// If that leader had more, it was lost, and new records have its offsets.
    fn end_of_epoch(&self, epoch: Option<i32>) -> i64 {
        let (end, epochs) = (self.queue.view.high_watermark(), self.queue.view.epochs());
        let next = epoch.and_then(|epoch| epochs.entries().iter().find(|it| it.epoch > epoch));
        next.filter(|_| !planted("lost-offsets-stay-done")).map_or(end, |next| next.start_offset)
    }

    /// One write is in flight, and later changes share the next. Nothing is ever rolled back.
    async fn store(&self, owner: Owner) -> ResponseError {
        let (queue, mut backoff) = (self.queue, CALL_BACKOFF);
        loop {
            while Ok(queue.lock().window.version) == queue.stored.get() {
                queue.has_changes.notified().await;
            }
            let (asked_at, (version, call)) = (Instant::now(), self.next_write(owner));
            // In this order, the sequences of a successor are higher.
            if let Err(reason) = queue.stored.get() {
                return reason;
            }
            let granted = match self.ask(call).await {
                LeaderResponse::StoredWithTurns(granted) => granted,
                LeaderResponse::Refused(Refusal::TryAgain) => {
                    backoff.pause().await;
                    continue;
                }
                _ => return ResponseError::NotLeaderOrFollower,
            };
            let may_deliver_more = self.end_write(granted, asked_at);
            self.note_stored(version);
            if may_deliver_more {
                queue.update(|_| ());
            }
            backoff = CALL_BACKOFF;
        }
    }

    fn next_write(&self, owner: Owner) -> (u64, LeaderCall) {
        let mut state = self.queue.lock();
        let (wish, progress) = (state.wish(), state.window.progress(self.queue.leader_epoch));
        state.turns.ask(&wish);
        if !wish.is_empty() {
            // It ticks faster now.
            self.queue.has_news.notify_one();
        }
        state.storing_since.get_or_insert_with(Instant::now);
        let owner = Owner { sequence: self.sequence.fetch_add(1, Ordering::Relaxed), ..owner };
        (state.window.version, LeaderCall::StoreWithTurns { owner, progress, wish })
    }

    /// Returns whether deliveries may have waited for it.
    fn end_write(&self, granted: Vec<String>, asked_at: Instant) -> bool {
        let mut state = self.queue.lock();
        let have_waited = state.is_stalled() || !granted.is_empty();
        state.turns.take(granted, asked_at);
        state.storing_since = None;
        have_waited
    }

    fn note_stored(&self, version: u64) {
        self.queue.stored.send_modify(|it| *it = it.and(Ok(version)));
        if self.queue.lock().window.open().any(|(_, it)| it.is_dead()) {
            self.queue.has_dead_letters.notify_one();
        }
    }

    async fn ask(&self, call: LeaderCall) -> LeaderResponse {
        let Queue { broker, group, partition, .. } = &**self.queue;
        match self.groups.node_of(group) {
            Some(node) if node == broker.node() => {
                ask_here(self.groups, group, partition.clone(), call).await
            }
            Some(node) => {
                Callee::new(broker, node).progress(group, partition.clone(), call).await.unwrap_or(TRY_AGAIN)
            }
            None => TRY_AGAIN,
        }
    }

    async fn keep_time(&self) -> ResponseError {
        let queue = self.queue;
        let _watch = queue.view.watch(&queue.has_news);
        loop {
            match queue.update(|state| self.tick(state).inspect_err(|reason| queue.end(state, *reason))) {
                Ok(next) => drop(timeout_at(next, queue.has_news.notified()).await),
                Err(reason) => return reason,
            }
        }
    }

    /// Returns the time of the next call.
    fn tick(&self, state: &mut QueueState) -> Result<Instant, ResponseError> {
        let (now, stored, view) = (Instant::now(), self.queue.check()?, &self.queue.view);
        state.window.end_locks(|_, until| until <= now);
        if stored > 0 {
            state.window.skip(0..view.log_start());
        }
        let is_busy = || {
            stored < state.window.version
                || state.turns.asked_at.is_some()
                || state
                    .window
                    .open()
                    .any(|(_, it)| it.lock.is_some() || (it.is_dead() && state.obstacle.is_none()))
        };
        if (state.readers == 0 && (stored == 0 || !is_busy()))
            || self.queue.broker.partition(view.group).is_none()
        {
            return Err(ResponseError::NotLeaderOrFollower);
        }
        state.pause.take_if(|(until, _)| *until <= now);
        let locks = state.window.open().filter_map(|(_, it)| Some(it.lock.as_ref()?.1));
        let latest = now + if state.turns.asked_at.is_some() { TURN_PAUSE } else { TICK };
        Ok(locks.chain(state.pause.map(|(until, _)| until)).fold(latest, Instant::min))
    }
}

/// Asks the coordinator of a group on this node.
pub async fn ask_here(
    groups: &GroupCoordinators,
    group: &str,
    partition: Member,
    call: LeaderCall,
) -> LeaderResponse {
    let call = |reply| GroupCall::Share(group.to_owned(), ShareCall::FromLeader(partition, call, reply));
    // A deposed coordinator must not end a queue, whose members would lose their locks.
    let ends_queue =
        |it: &LeaderResponse| matches!(it, LeaderResponse::Refused(Refusal::Fenced | Refusal::Unknown));
    groups.call_checked(group, call, ends_queue).await.unwrap_or(TRY_AGAIN)
}
