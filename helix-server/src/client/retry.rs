//! Decides how often a request is repeated, and how soon.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::error::ClientError;

/// After this time, an error is reported instead. Elections take seconds.
const PATIENCE: Duration = Duration::from_secs(15);
/// For errors that are worth reporting soon. It covers a usual election.
const BRIEF_PATIENCE: Duration = Duration::from_secs(4);
const FIRST_PAUSE: Duration = Duration::from_millis(50);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);

/// The attempts of one request.
pub(crate) struct Retry {
    until: Instant,
    pause: Duration,
}

impl Retry {
    pub(crate) fn new() -> Self {
        Self { until: Instant::now() + PATIENCE, pause: FIRST_PAUSE }
    }

    pub(crate) fn brief() -> Self {
        Self { until: Instant::now() + BRIEF_PATIENCE, pause: FIRST_PAUSE }
    }

    pub(crate) fn is_over(&self) -> bool {
        Instant::now() + self.pause > self.until
    }

    /// Waits before the next attempt, or returns the error of the last one.
    pub(crate) async fn after(&mut self, error: ClientError, is_retriable: bool) -> Result<(), ClientError> {
        if !is_retriable || self.is_over() {
            return Err(error);
        }
        self.pause().await;
        Ok(())
    }

    pub(crate) async fn pause(&mut self) {
        sleep(self.pause).await;
        self.pause = (2 * self.pause).min(LONGEST_PAUSE);
    }
}
