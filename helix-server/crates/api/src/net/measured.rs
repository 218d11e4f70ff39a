//! Runs each request, at once or in its client's turns, and measures it for the metrics and for quotas.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use helix_broker::broker::Broker;
use helix_platform::security::quota::QuotaKey;
use kafka_protocol::messages::ApiKey;
use tokio::time::Instant;

use super::throttle::{LONGEST_AFTER_FETCH, Throttle};
use crate::handlers::response::throttle_time;
use crate::handlers::table::priority::goes_first;
use crate::handlers::{Outcome, PendingOutcome, Services, Session};

/// A request that is being handled.
pub(super) struct Measured {
    pub(super) services: Arc<Services>,
    pub(super) throttle: Arc<Throttle>,
    pub(super) session: Arc<Session>,
    pub(super) api: ApiKey,
    pub(super) version: i16,
    pub(super) received: Instant,
}

impl Measured {
    /// Records the duration and size of a response when it is ready, and holds the client back if it has used
    /// up a quota.
    pub(super) fn outcome(self, pending: PendingOutcome) -> PendingOutcome {
        Box::pin(async move {
            let Services { broker, turns, .. } = &*self.services;
            let (outcome, busy) = if !goes_first(self.api) {
                let handled = turns.run(self.services.client_key(&self.session), with_busy_time(pending));
                // Boxed, so that the future of a produce request stays small.
                Box::pin(handled).await.unwrap_or((Outcome::Close, Duration::ZERO))
            } else if broker.has_quotas() {
                with_busy_time(pending).await
            } else {
                (pending.await, Duration::ZERO)
            };
            let bytes = match &outcome {
                Outcome::Response(response) => response.chunks.iter().map(Bytes::len).sum(),
                Outcome::Silent | Outcome::Close => 0,
            };
            broker.metrics().request_answered(self.api, bytes, self.received.elapsed());
            let wait = self.charge(bytes, busy);
            if wait.is_zero() {
                return outcome;
            }
            broker.metrics().client_throttled();
            throttle_time::announce(outcome, self.api, self.version, self.throttle.hold(wait))
        })
    }

    /// How long the client has to wait.
    fn charge(&self, bytes: usize, busy: Duration) -> Duration {
        let Session { principal, client_id, .. } = &*self.session;
        let charge = |key, amount| self.services.broker.charge(key, principal, client_id, amount);
        let wait = charge(QuotaKey::RequestTime, 100.0 * busy.as_secs_f64());
        if matches!(self.api, ApiKey::Fetch | ApiKey::ShareFetch) {
            wait.max(charge(QuotaKey::FetchedBytes, bytes as f64).min(LONGEST_AFTER_FETCH))
        } else {
            wait
        }
    }
}

/// Counts the bytes of a produce request, and sets the turn of the next one. Returns the wait to tell.
pub(super) fn charge_produced(
    broker: &Broker,
    session: &Session,
    throttle: &Throttle,
    api: ApiKey,
    bytes: usize,
) -> Duration {
    if api != ApiKey::Produce {
        return Duration::ZERO;
    }
    let Session { principal, client_id, .. } = session;
    let wait = broker.charge(QuotaKey::ProducedBytes, principal, client_id, bytes as f64);
    if !wait.is_zero() {
        broker.metrics().client_throttled();
    }
    throttle.next_turn(wait)
}

/// The outcome, and how long it has kept a processor busy.
async fn with_busy_time(mut pending: PendingOutcome) -> (Outcome, Duration) {
    let mut busy = Duration::ZERO;
    let outcome = poll_fn(|context| {
        let begun = Instant::now();
        let polled = pending.as_mut().poll(context);
        busy += begun.elapsed();
        polled
    });
    let outcome = outcome.await;
    (outcome, busy)
}
