//! What one member does with one queue.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use helix_raft::planted;
use helix_replication::partition::reader::slices::Slice;
use kafka_protocol::ResponseError;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::queue::{Queue, QueueState};
use super::read::read;
use super::window::{Acknowledgement, Acknowledgements, Acquired, Demand, Holder};

/// A read takes this much more than the wanted records are expected to have.
const SPARE_BYTES: usize = 32 << 10;
/// The pauses after a read that has returned nothing, and after one that has failed.
const EMPTY_PAUSE: Duration = Duration::from_millis(100);
const ERROR_PAUSE: Duration = Duration::from_millis(500);

/// Whole batches, and those of their offsets that the member has got.
#[derive(Debug, Default)]
pub struct Delivery {
    pub records: Slice,
    pub acquired: Acquired,
}

pub struct Reader {
    pub(super) queue: Arc<Queue>,
    holder: Arc<Holder>,
    /// It gets records once this version is stored, which proves that no reset has come before it.
    pub(super) since: u64,
    has_left: AtomicBool,
    /// Its last acknowledgements have a release. Some clients send that while they crash.
    has_released: AtomicBool,
}

impl Reader {
    pub(super) fn new(queue: &Arc<Queue>, holder: &Arc<Holder>) -> Result<Self, ResponseError> {
        let since = queue.update(|state| {
            queue.check().map(|_| {
                state.readers += 1;
                state.window.version += 1;
                state.window.version
            })
        })?;
        Ok(Self {
            queue: Arc::clone(queue),
            holder: Arc::clone(holder),
            since,
            has_left: false.into(),
            has_released: false.into(),
        })
    }

    /// Returns the version for [`Self::await_stored`].
    pub fn acknowledge(&self, all: &Acknowledgements) -> Result<u64, ResponseError> {
        self.has_released.store(all.iter().any(|(_, it)| *it == Acknowledgement::Release), Ordering::Relaxed);
        let version = self.queue.update(|QueueState { window, .. }| {
            if self.queue.check().is_ok() && window.acknowledge(&self.holder, all, Instant::now()) {
                Ok(window.version)
            } else {
                Err(ResponseError::InvalidRecordState)
            }
        })?;
        Ok(if planted("acknowledged-before-stored") { 0 } else { version })
    }

    pub async fn await_stored(&self, version: u64, until: Instant) -> Result<(), ResponseError> {
        timeout_at(until, self.queue.await_stored(version))
            .await
            .unwrap_or(Err(ResponseError::RequestTimedOut))
    }

    pub(super) fn holds_records(&self) -> bool {
        self.queue.check().is_ok() && self.queue.lock().window.holds(&self.holder)
    }

    /// Its records count as failed deliveries.
    pub(super) fn leave(&self) {
        self.has_left.store(true, Ordering::Relaxed);
        self.queue.update(|QueueState { window, turns, .. }| {
            turns.note_leaving(&self.holder);
            window.end_locks(|holder, _| *holder == *self.holder);
            if self.has_released.load(Ordering::Relaxed) {
                window.suspect_released();
            }
        });
    }

    pub(super) fn takes_more(&self) -> bool {
        self.may_take(&self.queue.lock())
    }

    fn may_take(&self, state: &QueueState) -> bool {
        !self.has_left.load(Ordering::Relaxed) && state.window.may_take(&self.holder)
    }

    fn offer_in(&self, state: &mut QueueState) -> Result<Option<Range<i64>>, ResponseError> {
        self.queue.check().map(|_| {
            self.queue.offer(state, Some(&self.holder)).filter(|_| !self.has_left.load(Ordering::Relaxed))
        })
    }

    pub(super) fn offer(&self) -> Result<Option<Range<i64>>, ResponseError> {
        if self.queue.lock().window.has_waiting_suspects() {
            self.queue.update(|state| state.turns.note_fetch(&self.holder));
        }
        self.offer_in(&mut self.queue.lock())
    }

    /// Notifies the fetch when it is the next to get records.
    pub(super) fn wait(&self, fetch: &Arc<Notify>) {
        let mut state = self.queue.lock();
        match self.offer_in(&mut state) {
            Ok(None) => state.waiting.push_back((Arc::clone(&self.holder), Arc::clone(fetch))),
            _ => fetch.notify_one(),
        }
    }

    /// Returns whether this queue has woken the fetch.
    pub(super) fn stop_waiting(&self, fetch: &Arc<Notify>) -> bool {
        let waiting = &mut self.queue.lock().waiting;
        waiting.iter().position(|(_, it)| Arc::ptr_eq(it, fetch)).and_then(|at| waiting.remove(at)).is_none()
    }

    /// Reads and locks records. Only the first batch of a response may exceed `max_bytes`.
    pub(super) async fn take(
        &self,
        demand: Demand,
        max_bytes: usize,
        is_first: bool,
    ) -> Result<Delivery, ResponseError> {
        let (queue, _turn) = (&*self.queue, self.queue.reading.lock().await);
        let Some((from, wanted_bytes, reads_committed)) = self.next_read(demand, is_first)? else {
            return Ok(Delivery::default());
        };
        let seen = queue.view.read_state();
        queue.view.consumers().note_fetch(queue.consumer, from, Instant::now());
        let (slice, batches) = match read(queue, from, wanted_bytes.min(max_bytes), reads_committed).await {
            Ok((slice, _)) if slice.bytes > max_bytes && !is_first => return Ok(Delivery::default()),
            Ok(found) if !found.1.is_empty() => found,
            nothing => {
                queue.lock().pause =
                    Some((Instant::now() + if nothing.is_ok() { EMPTY_PAUSE } else { ERROR_PAUSE }, seen));
                queue.has_news.notify_one();
                return nothing.map(|_| Delivery::default()).map_err(|error| self.failed(from, &error));
            }
        };
        let acquired = queue.update(|state| {
            let offsets: i64 = batches.iter().map(|it| it.offsets.end - it.offsets.start).sum();
            state.record_bytes = slice.bytes.div_ceil(offsets.max(1) as usize);
            queue.check().map(|_| {
                if self.may_take(state) {
                    state.window.has_turn = state.turns.has(Some(&self.holder));
                    state.window.acquire(&self.holder, from, &batches, demand, Instant::now())
                } else {
                    Acquired::new()
                }
            })
        })?;
        let records = slice.only(|batch| {
            let next = acquired.partition_point(|(it, _)| it.end <= batch.base_offset);
            acquired.get(next).is_some_and(|(it, _)| it.start < batch.next_offset())
        });
        queue.view.note_sent(records.bytes);
        Ok(Delivery { records, acquired })
    }

    /// Its offset, its bytes, and whether it leaves out aborted records.
    fn next_read(&self, demand: Demand, is_first: bool) -> Result<Option<(i64, usize, bool)>, ResponseError> {
        let mut state = self.queue.lock();
        let version = state.window.version;
        state.window.skip(0..self.queue.view.log_start());
        if state.window.version != version {
            self.queue.has_changes.notify_one();
        }
        Ok(self.offer_in(&mut state)?.and_then(|Range { start, .. }| {
            let records = state.window.wanted(start, demand.records, is_first)? as usize;
            Some((start, records * state.record_bytes + SPARE_BYTES, state.window.settings.reads_committed))
        }))
    }

    fn failed(&self, offset: i64, error: &str) -> ResponseError {
        if self.queue.log.admit().is_some() {
            tracing::warn!(group = self.queue.view.group.0, offset, error, "fetch failed");
        }
        ResponseError::KafkaStorageError
    }
}

impl Drop for Reader {
    fn drop(&mut self) {
        self.queue.lock().readers -= 1;
    }
}
