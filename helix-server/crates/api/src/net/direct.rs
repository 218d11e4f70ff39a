//! A client without a socket: a user of the console, of this node or of another one, or a simulated client. Its
//! requests take the same path as those of a connection after their frames have been read.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use helix_platform::budget::Permit;
use helix_platform::security::principal::Principal;
use helix_platform::security::quota::QuotaKey;
use helix_platform::watch;
use kafka_protocol::messages::ApiKey;
use thiserror::Error;
use tokio::time::Instant;

use super::measured::{Measured, charge_produced};
use super::throttle::{LONGEST_TOLD, Throttle};
use crate::handlers::{Outcome, PendingOutcome, Request, RequestError, Response, Services, Session, table};

/// Other nodes learn only the text of an error.
pub const OVER_QUOTA: &str = "you have used up your quota producer_byte_rate";

/// A client of a node in the same process.
pub struct DirectClient {
    services: Arc<Services>,
    session: Arc<Session>,
    throttle: Arc<Throttle>,
    /// Dropped with the client; see [`Request::reading`].
    reading: watch::Sender<()>,
}

/// Why a request has no response.
#[derive(Debug, Error)]
pub enum DirectError {
    #[error("this node doesn't serve the request")]
    Unserved,
    #[error(transparent)]
    Malformed(#[from] RequestError),
    #[error("the node has dropped the request")]
    Dropped,
    #[error("{OVER_QUOTA}: try again in {} s", .0.as_secs() + 1)]
    OverQuota(Duration),
}

impl DirectClient {
    /// Creates a client of this node that has not logged in.
    #[must_use]
    pub fn new(services: Arc<Services>) -> Self {
        Self::with_session(services, Session::default())
    }

    /// Creates a client for a user at this address, written as in [`Session::host`].
    pub fn of_user(services: Arc<Services>, user: Principal, host: String, client_id: String) -> Self {
        let listener = services.broker.live_config().started().usual_listener().name.as_str().into();
        Self::with_session(services, Session { client_id, host, listener, principal: user, connection: 0 })
    }

    fn with_session(services: Arc<Services>, session: Session) -> Self {
        let session = Session { connection: services.broker.next_connection(), ..session };
        let (session, throttle) = (Arc::new(session), Arc::new(Throttle::new()));
        Self { services, session, throttle, reading: watch::Sender::new(()) }
    }

    pub fn session(&self) -> &Session {
        &self.session
    }

    /// Starts a request from its body without a header. What must happen in the order of arrival has happened
    /// when this returns. The future that it returns gives the response, which starts with a header with
    /// correlation id 0. `None` if a connection would be closed.
    pub async fn request(
        &self,
        api_key: ApiKey,
        version: i16,
        body: Bytes,
    ) -> Option<BoxFuture<'static, Outcome>> {
        let started = self.start(api_key, version, body, Vec::new()).await;
        started.inspect_err(|error| tracing::warn!(?api_key, version, %error, "no response")).ok()
    }

    /// Sends a request and waits for the response. `permits` are for the memory of the body.
    pub async fn call(
        &self,
        api_key: ApiKey,
        version: i16,
        body: Bytes,
        permits: Vec<Permit>,
    ) -> Result<Response, DirectError> {
        if api_key == ApiKey::Produce {
            self.check_produce_quota()?;
        }
        match self.start(api_key, version, body, permits).await?.await {
            Outcome::Response(response) => Ok(response),
            Outcome::Silent | Outcome::Close => Err(DirectError::Dropped),
        }
    }

    /// Counts what the client has used of a quota. Returns how long it has to wait now.
    pub fn charge(&self, key: QuotaKey, amount: f64) -> Duration {
        self.services.broker.charge(key, &self.session.principal, &self.session.client_id, amount)
    }

    /// A caller makes one request and can't be held back afterwards, so the rule for new connections applies.
    fn check_produce_quota(&self) -> Result<(), DirectError> {
        let wait = self.charge(QuotaKey::ProducedBytes, 0.0).saturating_sub(LONGEST_TOLD);
        if wait.is_zero() {
            return Ok(());
        }
        self.services.broker.metrics().client_throttled();
        Err(DirectError::OverQuota(wait))
    }

    async fn start(
        &self,
        api: ApiKey,
        version: i16,
        body: Bytes,
        permits: Vec<Permit>,
    ) -> Result<PendingOutcome, DirectError> {
        let served = table::served(api as i16).filter(|served| served.serves(version));
        let served = served.ok_or(DirectError::Unserved)?;
        let (broker, received) = (&self.services.broker, Instant::now());
        broker.metrics().request_received(api, body.len());
        let request = Request {
            api_key: api,
            version,
            correlation_id: 0,
            schema: served.schema,
            session: Arc::clone(&self.session),
            throttled: charge_produced(broker, &self.session, &self.throttle, api, body.len()),
            body,
            permits,
            hold_until: received,
            received,
            reading: self.reading.subscribe(),
            login_ends: None,
            pace: Arc::default(),
            backlog: None,
        };
        let measured = Measured {
            services: Arc::clone(&self.services),
            throttle: Arc::clone(&self.throttle),
            session: Arc::clone(&self.session),
            api,
            version,
            received,
        };
        let pending = (served.start)(Arc::clone(&self.services), request).await?;
        Ok(measured.outcome(pending))
    }
}
