//! Decides how often a request is repeated, and how soon.

use std::time::Duration;

use helix_platform::backoff::Backoff;
use tokio::time::Instant;

use super::error::ClientError;

/// After this time, an error is reported instead. Elections take seconds.
const PATIENCE: Duration = Duration::from_secs(15);
/// For errors that are worth reporting soon. It covers a usual election.
const BRIEF_PATIENCE: Duration = Duration::from_secs(4);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

/// The attempts of one request.
pub(crate) struct Retry {
    until: Instant,
    backoff: Backoff,
}

impl Retry {
    pub(crate) fn new() -> Self {
        Self { until: Instant::now() + PATIENCE, backoff: BACKOFF }
    }

    pub(crate) fn brief() -> Self {
        Self { until: Instant::now() + BRIEF_PATIENCE, backoff: BACKOFF }
    }

    pub(crate) fn is_over(&self) -> bool {
        Instant::now() + self.backoff.peek() > self.until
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
        self.backoff.pause().await;
    }
}
