//! Whether a client takes its responses promptly. The connection's writer sees that, and fetches act on it.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::partition::consumers::ConsumerId;

/// A client is slow if a write takes this long.
const SLOW_WRITE: Duration = Duration::from_millis(500);
/// It stays so for this time. The smaller responses that it gets fit into the socket, and prove nothing.
const SLOW_FOR: Duration = Duration::from_secs(30);

/// The pace of one connection.
#[derive(Debug)]
pub(crate) struct ReadingPace {
    pub(super) consumer: ConsumerId,
    slow_until: Mutex<Option<Instant>>,
}

impl Default for ReadingPace {
    fn default() -> Self {
        Self { consumer: ConsumerId::unique(), slow_until: Mutex::default() }
    }
}

impl ReadingPace {
    /// Records how long the client took to accept its responses.
    pub(crate) fn note_write(&self, took: Duration) {
        if took >= SLOW_WRITE {
            *self.slow_until.lock() = Some(Instant::now() + SLOW_FOR);
        }
    }

    pub(super) fn is_slow(&self) -> bool {
        self.slow_until.lock().is_some_and(|until| Instant::now() < until)
    }
}
