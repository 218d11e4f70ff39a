//! A partition as one share group reads it, during one leadership of this node.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use helix_platform::budget::Permit;
use helix_platform::config::group::ShareSettings;
use helix_platform::log_limit::LogLimit;
use helix_platform::watch;
use helix_raft::planted;
use helix_replication::partition::compaction::consumers::ConsumerId;
use helix_replication::partition::view::{Leadership, PartitionView, ReadState};
use kafka_protocol::ResponseError;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::archived::Archived;
use super::turns::Turns;
use super::window::{Holder, Window};
use crate::broker::Broker;
use crate::coordinator::groups::share::turns::Wish;
use crate::coordinator::transactions::state::Member;

/// The memory of a queue with its task, and of each run with its copies in a write.
pub(super) const QUEUE_BYTES: usize = 8 << 10;
const RUN_BYTES: usize = 160;
/// The limit of locks while the memory for them is used up.
const SCARCE_LOCKS: i64 = 100;
/// Deliveries pause once a write takes this long, because a later leader would repeat all that work. It is
/// shorter than the timeout of acknowledgements.
const STALLED_AFTER: Duration = Duration::from_secs(3);

pub(crate) struct Queue {
    pub(super) broker: Arc<Broker>,
    pub(super) group: Arc<str>,
    pub(super) partition: Member,
    pub(super) view: Arc<PartitionView>,
    pub(super) leader_epoch: i32,
    pub(super) consumer: ConsumerId,
    state: Mutex<QueueState>,
    /// The version of the window that the coordinator has committed, or why the queue has ended.
    pub(super) stored: watch::Sender<Result<u64, ResponseError>>,
    /// These wake the parts of the keeper.
    pub(super) has_changes: Notify,
    pub(super) has_dead_letters: Notify,
    pub(super) has_news: Arc<Notify>,
    /// Fetches take turns, because all of them would read the same records.
    pub(super) reading: tokio::sync::Mutex<()>,
    pub(super) log: LogLimit,
    /// For dead letters without a copy. They must not hide the reports of `log`.
    pub(super) withheld_log: LogLimit,
    archived: Arc<Archived>,
}

pub(super) struct QueueState {
    pub(super) window: Window,
    pub(super) readers: usize,
    /// The fetches that wait, the oldest first.
    pub(super) waiting: VecDeque<(Arc<Holder>, Arc<Notify>)>,
    /// A read has returned nothing. The next comes at this time, or when the partition changes.
    pub(super) pause: Option<(Instant, ReadState)>,
    /// An estimate from the last read.
    pub(super) record_bytes: usize,
    /// When the keeper has first tried the write that it waits for.
    pub(super) storing_since: Option<Instant>,
    pub(super) turns: Turns,
    /// Why dead letters can't be written.
    pub(super) obstacle: Option<String>,
    /// The index of the metadata that the settings are from, and whether memory was scarce.
    settings_from: Option<(u64, bool)>,
    memory: Permit,
}

impl Queue {
    pub(super) fn new(
        broker: Arc<Broker>,
        group: Arc<str>,
        partition: Member,
        view: Arc<PartitionView>,
        memory: Permit,
        archived: Arc<Archived>,
    ) -> Self {
        let state = QueueState {
            window: Window::new(broker.share_settings(&group)),
            readers: 0,
            waiting: VecDeque::new(),
            pause: None,
            record_bytes: 1024,
            storing_since: None,
            turns: Turns::default(),
            obstacle: None,
            settings_from: None,
            memory,
        };
        Self {
            leader_epoch: view.leadership().epoch,
            broker,
            group,
            partition,
            view,
            consumer: ConsumerId::unique(),
            state: Mutex::new(state),
            stored: watch::Sender::new(Ok(0)),
            has_changes: Notify::new(),
            has_dead_letters: Notify::new(),
            has_news: Arc::default(),
            reading: tokio::sync::Mutex::new(()),
            log: LogLimit::default(),
            withheld_log: LogLimit::default(),
            archived,
        }
    }

    /// The stored version, while the queue lasts.
    pub(super) fn check(&self) -> Result<u64, ResponseError> {
        let is_led = self.view.leadership() == Leadership { epoch: self.leader_epoch, serving: true };
        if is_led { self.stored.get() } else { Err(ResponseError::NotLeaderOrFollower) }
    }

    pub(super) async fn await_stored(&self, version: u64) -> Result<(), ResponseError> {
        let mut stored = self.stored.subscribe();
        let outcome = stored.wait_for(|it| !it.is_ok_and(|stored| stored < version)).await;
        outcome.unwrap_or(Err(ResponseError::NotLeaderOrFollower)).map(drop)
    }

    /// The state, for those who change nothing that others wait for.
    pub(super) fn lock(&self) -> MutexGuard<'_, QueueState> {
        let mut state = self.state.lock();
        let budget = state.memory.budget();
        let from @ (_, is_scarce) =
            (self.broker.parts.metadata_applied.get().0, budget.used() > budget.limit());
        if state.settings_from.replace(from) != Some(from) {
            let settings = self.broker.share_settings(&self.group);
            let max_locks = if is_scarce { SCARCE_LOCKS } else { settings.max_locks };
            state.window.settings = ShareSettings { max_locks, ..settings };
        }
        state
    }

    /// Changes the state, and wakes those who can go on.
    pub(super) fn update<T>(&self, change: impl FnOnce(&mut QueueState) -> T) -> T {
        let state = &mut *self.lock();
        let (version, outcome) = (state.window.version, change(state));
        self.note_exhausted(state);
        let wish = state.wish();
        state.window.version += u64::from(state.turns.must_tell(&wish));
        state.memory.resize(QUEUE_BYTES + 2 * self.group.len() + state.window.runs() * RUN_BYTES);
        if state.window.version != version {
            self.has_changes.notify_one();
        }
        // One at a time: each fetch wakes the next if it leaves records.
        if !state.waiting.is_empty()
            && let Some(at) = self.next_served(state)
            && let Some((_, fetch)) = state.waiting.remove(at)
        {
            fetch.notify_one();
        }
        outcome
    }

    /// The place of the first waiting fetch that would get records.
    fn next_served(&self, state: &mut QueueState) -> Option<usize> {
        self.offer(state, None)?;
        (0..state.waiting.len()).find(|at| {
            let holder = Arc::clone(&state.waiting[*at].0);
            self.offer(state, Some(&holder)).is_some()
        })
    }

    fn note_exhausted(&self, state: &mut QueueState) {
        if !state.window.exhausted.is_empty() {
            self.archived.note(
                &self.broker,
                &self.group,
                &self.partition,
                &std::mem::take(&mut state.window.exhausted),
            );
        }
    }

    /// The next offsets to deliver to this member, or to any.
    pub(super) fn offer(&self, state: &mut QueueState, to: Option<&Holder>) -> Option<Range<i64>> {
        let is_paused = |(until, seen)| Instant::now() < until && seen == self.view.read_state();
        if state.pause.is_some_and(is_paused) || state.is_stalled() {
            return None;
        }
        let end = if state.window.settings.reads_committed {
            self.view.last_stable()
        } else {
            self.view.high_watermark()
        };
        state.window.has_turn = state.turns.has(to);
        state
            .window
            .offer(0..end)
            .filter(|_| to.is_none_or(|it| state.window.may_take(it)))
            .map(|(offsets, _)| offsets)
    }

    pub(super) fn end(&self, state: &mut QueueState, reason: ResponseError) {
        self.stored.send_replace(Err(reason));
        state.waiting.drain(..).for_each(|(_, fetch)| fetch.notify_one());
    }
}

impl QueueState {
    pub(super) fn is_stalled(&self) -> bool {
        self.storing_since.is_some_and(|at| at.elapsed() >= STALLED_AFTER)
            && !planted("delivers-while-stalled")
    }

    pub(super) fn wish(&mut self) -> Wish {
        self.turns.wish(&self.window, self.pause.is_none(), self.waiting.iter().map(|(it, _)| &**it))
    }
}
