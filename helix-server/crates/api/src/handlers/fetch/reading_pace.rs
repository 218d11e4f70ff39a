//! How a client uses its connection: whether it takes its responses promptly, and when it sends requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use helix_replication::partition::compaction::consumers::ConsumerId;
use helix_replication::partition::producers::Line;
use kafka_protocol::messages::ApiKey;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::redirects::Redirects;
use super::store_wait::{LastFetch, StoreWait};

/// A client is slow if a write takes this long.
const SLOW_WRITE: Duration = Duration::from_millis(500);
/// It stays so for this time. The smaller responses that it gets fit into the socket, and prove nothing.
const SLOW_FOR: Duration = Duration::from_secs(30);

/// A client is quick if it fetches again within this time.
const QUICK_RETURN: Duration = Duration::from_secs(1);

/// A response is read whole before it is sent. So the first one is small: the client works on it while the
/// disk reads the next.
const FIRST_FETCH_BYTES: usize = 4 << 20;

/// Requests that arrive within this time may have been delayed together.
const BURST: Duration = Duration::from_millis(100);
/// Clients with this version of ApiVersions repeat a request after a retriable error.
const RETRIES_FROM: i16 = 3;

/// The pace of one connection.
#[derive(Debug)]
pub(crate) struct ReadingPace {
    pub(super) consumer: ConsumerId,
    /// The last two times at which requests began to arrive after a pause; `None` for a client that is known
    /// to retry.
    heard: Mutex<Option<[Instant; 2]>>,
    slow_until: Mutex<Option<Instant>>,
    last_fetch: Mutex<Option<LastFetch>>,
    fetch_window_bytes: AtomicUsize,
    pub(super) redirects: Mutex<Redirects>,
    pub(crate) line: Arc<Line>,
}

impl Default for ReadingPace {
    fn default() -> Self {
        Self {
            consumer: ConsumerId::unique(),
            heard: Mutex::new(Some([Instant::now(); 2])),
            slow_until: Mutex::default(),
            last_fetch: Mutex::default(),
            fetch_window_bytes: AtomicUsize::new(FIRST_FETCH_BYTES),
            redirects: Mutex::default(),
            line: Arc::default(),
        }
    }
}

impl ReadingPace {
    /// Records how long the client took to accept its responses.
    pub(crate) fn note_write(&self, took: Duration) {
        if took >= SLOW_WRITE {
            *self.slow_until.lock() = Some(Instant::now() + SLOW_FOR);
        }
    }

    pub(crate) fn note_request(&self, api: ApiKey, version: i16, received: Instant) {
        let mut heard = self.heard.lock();
        match *heard {
            _ if api == ApiKey::ApiVersions && version >= RETRIES_FROM => *heard = None,
            Some([_, last]) if received >= last + BURST => *heard = Some([last, received]),
            _ => {}
        }
    }

    /// When the client was heard before its last request, unless it is known to retry.
    pub(crate) fn impatient_since(&self) -> Option<Instant> {
        self.heard.lock().map(|[before, _]| before)
    }

    pub(crate) fn note_fetched(&self, was_crowded: bool) {
        *self.last_fetch.lock() = Some(LastFetch { ended: Instant::now(), was_crowded });
    }

    /// The window grows while responses leave records out, because a distant client needs large ones, and a
    /// large batch must fit beside those of other partitions.
    pub(super) fn note_fetched_bytes(&self, bytes: usize, was_cut: bool) {
        let base_bytes = if was_cut { self.fetch_window_bytes() } else { bytes };
        let window_bytes = base_bytes.saturating_add(base_bytes / 2).max(FIRST_FETCH_BYTES);
        self.fetch_window_bytes.store(window_bytes, Ordering::Relaxed);
    }

    /// The most records in the next response.
    pub(super) fn fetch_window_bytes(&self) -> usize {
        self.fetch_window_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn store_wait(&self) -> Option<StoreWait> {
        StoreWait::after(*self.last_fetch.lock(), Instant::now())
    }

    pub(super) fn is_quick(&self) -> bool {
        self.last_fetch.lock().is_some_and(|last| last.ended.elapsed() < QUICK_RETURN)
    }

    pub(crate) fn is_slow(&self) -> bool {
        self.slow_until.lock().is_some_and(|until| Instant::now() < until)
    }
}
