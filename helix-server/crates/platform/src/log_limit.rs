//! Limits log messages that clients can trigger at will, so that they cannot fill the log. Metrics count
//! every case.

use std::collections::BTreeSet;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// At most one message of each kind is logged in this time.
const PERIOD: Duration = Duration::from_secs(10);

/// Decides whether a message of one kind is logged.
#[derive(Debug, Default)]
pub struct LogLimit {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    logged_at: Option<Instant>,
    suppressed: u64,
}

impl LogLimit {
    /// `None` suppresses the message. Otherwise returns how many messages were suppressed since the last one.
    pub fn admit(&self) -> Option<u64> {
        let now = Instant::now();
        let mut state = self.state.lock();
        if state.logged_at.is_some_and(|at| now.duration_since(at) < PERIOD) {
            state.suppressed += 1;
            return None;
        }
        state.logged_at = Some(now);
        Some(std::mem::take(&mut state.suppressed))
    }
}

/// Admits one message per name while the process runs. Only for names from a fixed table, so that the set
/// stays small.
#[derive(Debug)]
pub(crate) struct LogOnce {
    logged: Mutex<BTreeSet<&'static str>>,
}

impl LogOnce {
    pub(crate) const fn new() -> Self {
        Self { logged: Mutex::new(BTreeSet::new()) }
    }

    /// Whether this is the first message about `name`.
    pub(crate) fn admit(&self, name: &'static str) -> bool {
        self.logged.lock().insert(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_name_is_admitted_once() {
        let once = LogOnce::new();
        assert_eq!(["a", "b", "a"].map(|name| once.admit(name)), [true, true, false]);
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_message_of_each_period_is_logged_with_the_number_suppressed() {
        let limit = LogLimit::default();
        assert_eq!(limit.admit(), Some(0));
        assert!((0..100_000).all(|_| limit.admit().is_none()));
        tokio::time::advance(PERIOD).await;
        assert_eq!(limit.admit(), Some(100_000));
        assert_eq!(limit.admit(), None);
        tokio::time::advance(2 * PERIOD).await;
        assert_eq!(limit.admit(), Some(1));
    }
}
