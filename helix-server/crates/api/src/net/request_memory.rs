//! Finds the memory for the requests of a connection, and reads their bodies into it.
//!
//! The length that a request announces reserves nothing: memory is reserved as the bytes arrive (`body`). If
//! there is no memory for a produce request, the connection stops reading, so that TCP slows the client down.
//! If that takes too long, it skips the body and refuses the request with a code that every client retries.
//!
//! Other requests count with what they decode to. Small ones share an allowance of their connection. A large
//! one takes memory of the node, but only once those before it are answered: they may wait for a long time.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use helix_broker::broker::Budgets;
use helix_kafka::wire::frame::{self, ProducePeek, RequestHead};
use helix_kafka::wire::reader::BUFFER_BYTES;
use helix_platform::budget::{Budget, Permit};
use helix_platform::security::quota::QuotaKey;
use helix_platform::watch;
use tokio::io::AsyncRead;
use tokio::time::Instant;

use super::body::{self, Hold};
use super::connection::{Connection, ConnectionError};
use crate::handlers::produce::outline;
use crate::handlers::{self, Outcome, table};

/// The memory that each connection has for unanswered requests other than Produce.
pub(super) const ALLOWANCE_BYTES: usize = BUFFER_BYTES;
/// How long the connection may stop reading before a produce body. Clients send heartbeats on the same
/// connection.
const MAX_HOLD: Duration = Duration::from_secs(5);
/// How long the connection may stop reading in the middle of another request.
const MAX_OTHER_HOLD: Duration = Duration::from_secs(30);
/// The timeout assumed for a produce request whose timeout has not arrived yet.
const DEFAULT_TIMEOUT_MS: i32 = 10_000;
/// Requests other than Produce are small. A larger one is refused before it takes memory.
const MAX_OTHER_REQUEST_BYTES: usize = 8 << 20;
/// The first bytes of a produce body, which contain acks and timeout unless the transactional id is very
/// long.
const PRODUCE_PEEK_BYTES: usize = 64;

/// A request body in memory.
pub(super) struct Admitted {
    pub(super) body: Bytes,
    /// Permits for its memory.
    pub(super) permits: Vec<Permit>,
    /// Its share of the connection's allowance.
    pub(super) share: Option<Permit>,
    /// Until when the request may still block the connection.
    pub(super) hold_until: Instant,
}

impl<R: AsyncRead + Unpin> Connection<R> {
    /// Lets the reader's buffer grow if the client sends much, and the node has memory for that. Without it,
    /// requests only take more system calls.
    pub(super) fn grow_buffer(&mut self, frame_bytes: usize) {
        if self.buffer_memory.is_none() && self.reader.needs_to_grow(frame_bytes) {
            self.buffer_memory = self.broker().budgets().connection_buffers.try_acquire(BUFFER_BYTES);
            self.reader.set_may_grow(self.buffer_memory.is_some());
        }
    }

    /// How far to read ahead in search of the connection's end. The order of a steered producer's records
    /// depends on finding it, so a node with a store doesn't spare the memory.
    pub(super) fn read_ahead_bytes(&self) -> usize {
        if self.broker().tier().remote.exists() { BUFFER_BYTES } else { self.reader.max_buffered_bytes() }
    }

    pub(super) fn shrink_buffer(&mut self) {
        self.reader.shrink();
        self.reader.set_may_grow(false);
        self.buffer_memory = None;
    }

    /// Reads the body of any request but Produce, as soon as there is memory for it.
    pub(super) async fn admit_other(
        &mut self,
        head: &RequestHead,
        frame_bytes: usize,
    ) -> Result<Admitted, ConnectionError> {
        if frame_bytes > MAX_OTHER_REQUEST_BYTES {
            return Err(ConnectionError::TooLarge { api: head.api_key, bytes: frame_bytes });
        }
        self.reader.consume(head.body_at);
        let broker = Arc::clone(self.broker());
        let budgets = broker.budgets();
        let mut hold = Hold::new(MAX_OTHER_HOLD, || ());
        let body_bytes = frame_bytes - head.body_at;
        // Strangers can send slowly on purpose, so they hold no memory that users wait for.
        let is_stranger = !self.authentication.is_complete(Instant::now());
        let arrivals = if is_stranger { &budgets.login_arrivals } else { &budgets.other_arrivals };
        if body_bytes > BUFFER_BYTES {
            // Until its turn, the body stays in the socket.
            drop(self.take(self.allowance.clone(), ALLOWANCE_BYTES).await?);
        }
        // A small body uses the connection's allowance, so that a heartbeat never waits for shared memory.
        let arrived = body::arrive(&mut self.reader, body_bytes, BUFFER_BYTES, arrivals, &mut hold).await?;
        let arrived = arrived.ok_or(ConnectionError::NoMemory { api: head.api_key, bytes: frame_bytes })?;
        // A malformed request is refused when it starts.
        let checked = table::check(
            head.api_key,
            head.api_version,
            arrived.bytes(&self.reader),
            &handlers::DECODE_LIMITS,
        );
        let bytes = frame_bytes + checked.map_or(0, |report| report.decoded_bytes);
        let mut share = self.take(self.allowance.clone(), bytes).await?;
        let permits = match is_stranger {
            false if bytes > ALLOWANCE_BYTES => {
                // Small requests may follow, so that the connection goes on reading and notices its end.
                if let Some(share) = &mut share {
                    share.resize(ALLOWANCE_BYTES / 2);
                }
                vec![budgets.other_requests.acquire(bytes).await]
            }
            true if body_bytes > BUFFER_BYTES => vec![budgets.login_requests.acquire(frame_bytes).await],
            _ => Vec::new(),
        };
        let body = arrived.take(&mut self.reader);
        Ok(Admitted { body, permits, share, hold_until: Instant::now() })
    }

    /// Waits until earlier requests leave room for this one. `None` if the node stops: then it is the last
    /// one.
    pub(super) async fn take(&mut self, own: Budget, bytes: usize) -> io::Result<Option<Permit>> {
        if let Some(share) = own.try_acquire(bytes) {
            return Ok(Some(share));
        }
        let idle_limit = self.broker().config().connections_max_idle();
        let ahead_bytes = self.read_ahead_bytes();
        let (reader, reading) = (&mut self.reader, &mut self.reading);
        let watch_client = async move {
            if reader.reaches_end(ahead_bytes).await {
                // Earlier requests stop waiting when their sender is gone.
                *reading = watch::Sender::new(());
            }
            std::future::pending::<()>().await;
        };
        let share = tokio::select! {
            biased;
            share = tokio::time::timeout(idle_limit, own.acquire(bytes)) => Some(share?),
            _ = self.stop.wait_for(|stop| *stop) => None,
            () = watch_client => None,
        };
        self.reader.expect_more();
        Ok(share)
    }

    /// Reads the body of a produce request, or refuses the request if there is no memory for it in time.
    pub(super) async fn admit_produce(
        &mut self,
        head: &RequestHead,
        frame_bytes: usize,
    ) -> Result<Result<Admitted, Outcome>, ConnectionError> {
        let body_bytes = frame_bytes - head.body_at;
        self.reader.fill_frame(head.body_at + body_bytes.min(PRODUCE_PEEK_BYTES)).await?;
        let peeked = frame::peek_produce(head, &self.reader.buffered()[head.body_at..]);
        self.reader.consume(head.body_at);
        if let Err(wait) = self.wait_for_turn(peeked).await {
            self.broker().metrics().client_throttled();
            return self.refuse_produce(head, body_bytes, peeked, wait).await.map(Err);
        }
        let broker = Arc::clone(self.broker());
        let (budgets, metrics) = (broker.budgets(), broker.metrics());
        let mut hold = Hold::new(longest_hold(peeked), || metrics.produce_held());
        let buffer_bytes = self.reader.max_buffered_bytes();
        let arrived =
            body::arrive(&mut self.reader, body_bytes, buffer_bytes, &budgets.produce_arrivals, &mut hold)
                .await?;
        if let Some(arrived) = arrived {
            if let Some(permits) = reserve_produce(budgets, frame_bytes, &mut hold).await {
                let body = arrived.take(&mut self.reader);
                return Ok(Ok(Admitted { body, permits, share: None, hold_until: hold.until() }));
            }
            arrived.put_back(&mut self.reader);
        }
        metrics.produce_refused();
        self.refuse_produce(head, body_bytes, peeked, Duration::ZERO).await.map(Err)
    }

    /// Waits until the quota of the client allows another produce request. The error is the wait to tell it.
    async fn wait_for_turn(&mut self, peeked: Option<ProducePeek>) -> Result<(), Duration> {
        let (broker, session) = (&self.services.broker, &self.session);
        let debt = || broker.charge(QuotaKey::ProducedBytes, &session.principal, &session.client_id, 0.0);
        if debt().is_zero() {
            return Ok(());
        }
        // Without a response, a client would not send refused records again.
        let can_be_refused = peeked.is_some_and(|peeked| peeked.acks != 0);
        let waited = tokio::select! {
            biased;
            _ = self.stop.wait_for(|stop| *stop) => Ok(()),
            waited = self.throttle.wait_for_turn(debt, can_be_refused) => waited,
        };
        self.reader.expect_more();
        waited
    }

    /// Skips a produce request and refuses all of it: for lack of memory, or because the client is
    /// `throttled`.
    async fn refuse_produce(
        &mut self,
        head: &RequestHead,
        body_bytes: usize,
        peeked: Option<ProducePeek>,
        throttled: Duration,
    ) -> Result<Outcome, ConnectionError> {
        self.reader.expect_more();
        let topics = outline::read(&mut self.reader, body_bytes, head.api_version).await?;
        handlers::note_refused(self.broker(), &self.session, head.api_version, &topics);
        Ok(if peeked.is_some_and(|p| p.acks == 0) {
            // The client expects no response. Closing the connection is the only way to report that records
            // were lost.
            Outcome::Close
        } else {
            handlers::refused_produce(head.correlation_id, head.api_version, topics, throttled)
        })
    }
}

/// How long the connection may stop reading for a produce request: half of the client's timeout, but never so
/// long that the client's heartbeats on the same connection come too late.
fn longest_hold(peeked: Option<ProducePeek>) -> Duration {
    let timeout_ms = peeked.map_or(DEFAULT_TIMEOUT_MS, |p| p.timeout_ms).max(0);
    (Duration::from_millis(timeout_ms as u64) / 2).min(MAX_HOLD)
}

/// Reserves memory in the produce budgets. `None` if there was none in time.
async fn reserve_produce<F: FnOnce()>(
    budgets: &Budgets,
    bytes: usize,
    hold: &mut Hold<F>,
) -> Option<Vec<Permit>> {
    if let (Some(bytes), Some(request)) =
        (budgets.produce_bytes.try_acquire(bytes), budgets.produce_requests.try_acquire(1))
    {
        return Some(vec![bytes, request]);
    }
    let both = async {
        let bytes = budgets.produce_bytes.acquire(bytes).await;
        vec![bytes, budgets.produce_requests.acquire(1).await]
    };
    hold.wait(both).await
}
