//! The timeouts and retries of all requests to a store.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use object_store::RetryConfig;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::StoreError;
use super::answer::CHECKSUM_ADVICE;
use crate::backoff::Backoff;

/// A request fails if no byte moves for this long.
pub(super) const MAX_SILENCE: Duration = Duration::from_secs(20);
/// Everybody waits this long for a store that throttles.
const BUSY_PATIENCE: Duration = Duration::from_secs(8);
pub const OUTAGE_PATIENCE: Duration = Duration::from_secs(1800);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(5));
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// The end of the error of a conditional write that finds an object.
pub(super) const TAKEN: &str = "exists already; check for another writer";

/// For broken connections and errors of the server. It repeats single pages of a listing.
pub(super) fn of_library() -> RetryConfig {
    RetryConfig { max_retries: 2, ..RetryConfig::default() }
}

#[derive(Default)]
pub(super) struct Retries {
    /// Set for work that has no next round. It outlasts outages, and tells the user so.
    pub(super) warn: Option<fn(&str)>,
    /// Until then, an error is more likely a wrong URL or key.
    has_worked: AtomicBool,
    warned: Mutex<Option<Instant>>,
    /// Or each further topic would wait as long.
    has_given_up: AtomicBool,
}

/// The library hides the status in private types.
pub(super) fn is_busy(error: &str) -> bool {
    let is_throttled = [": 429 ", ": 500 ", ": 502 ", ": 503 ", ": 504 "].iter().any(|it| error.contains(it));
    is_throttled || is_conflict(error) && !is_lasting(error)
}

pub(super) fn is_conflict(error: &str) -> bool {
    error.contains(": 409 ")
}

/// Waiting does not help with these.
fn is_lasting(error: &str) -> bool {
    ["InvalidObjectState", "BlobArchived", TAKEN].iter().any(|it| error.contains(it))
}

/// Servers refuse a header that they don't know in many ways.
pub(super) fn may_lack_checksums(error: &str) -> bool {
    [CHECKSUM_ADVICE, ": 501 ", "NotImplemented", "InvalidArgument", "InvalidRequest"]
        .iter()
        .any(|it| error.contains(it))
}

impl Retries {
    pub(super) async fn run<T, F>(&self, request: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let (begun, mut backoff) = (Instant::now(), BACKOFF);
        loop {
            match request().await {
                Err(StoreError::Failed(error)) if self.repeats(&error, begun.elapsed() + backoff.peek()) => {}
                outcome => return outcome.inspect(|_| self.has_worked.store(true, Ordering::Relaxed)),
            }
            backoff.pause().await;
        }
    }

    fn repeats(&self, error: &str, after: Duration) -> bool {
        let is_final = self.has_given_up.load(Ordering::Relaxed) || is_lasting(error);
        let may_pass = !is_final && (is_busy(error) || self.has_worked.load(Ordering::Relaxed));
        let Some(warn) = self.warn.filter(|_| may_pass) else {
            return is_busy(error) && after < BUSY_PATIENCE;
        };
        let mut warned = self.warned.lock();
        if warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *warned = Some(Instant::now());
            let minutes = OUTAGE_PATIENCE.saturating_sub(after).as_secs().div_ceil(60);
            warn(&format!("{error}. This tries again for up to {minutes} minutes"));
        }
        self.has_given_up.fetch_or(after >= OUTAGE_PATIENCE, Ordering::Relaxed);
        after < OUTAGE_PATIENCE
    }
}

#[cfg(test)]
#[tokio::test(start_paused = true)]
async fn everybody_outlasts_throttling_and_a_restore_that_has_begun_any_outage() {
    let outlasts = async |retries: &Retries, status: u16, seconds| {
        let (end, error) = (Instant::now() + Duration::from_secs(seconds), format!("the store: {status} No"));
        retries
            .run(|| async { (Instant::now() >= end).then_some(()).ok_or(StoreError::Failed(error.clone())) })
            .await
            .is_ok()
    };
    let (usual, patient) = (Retries::default(), Retries { warn: Some(|_| ()), ..Retries::default() });
    for (retries, status, seconds, expected) in [
        (&usual, 503, 3, true),
        (&usual, 503, 60, false),
        (&usual, 403, 1, false),
        (&patient, 403, 1, false),
        (&patient, 503, 660, true),
        (&patient, 403, 660, true),
        (&patient, 403, 7200, false),
    ] {
        assert_eq!(outlasts(retries, status, seconds).await, expected, "{status} for {seconds} s");
    }
}
