//! Decodes requests after the guard has checked them, and encodes responses.

pub(crate) mod duplicates;
pub(super) mod submit_valid;
pub(super) mod topic_ids;

use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use helix_kafka::wire::guard::{Body, GuardError, GuardLimits, Schema};
use helix_platform::budget::Permit;
use helix_platform::watch;
use kafka_protocol::messages::ApiKey;
use kafka_protocol::protocol::{Decodable, Encodable};
use thiserror::Error;
use tokio::time::Instant;

use super::context::Session;
use super::fetch::reading_pace::ReadingPace;

/// The memory that decoding one request may allocate besides the request's own bytes.
pub const DECODE_LIMITS: GuardLimits = GuardLimits { max_decoded_bytes: 32 << 20 };

/// A request as the connection has read it: with a decoded header and an encoded body.
#[derive(Debug)]
pub(crate) struct Request {
    pub(crate) api_key: ApiKey,
    pub(crate) version: i16,
    /// The fields of the body.
    pub(crate) schema: &'static Schema,
    pub(crate) correlation_id: i32,
    pub(crate) session: Arc<Session>,
    pub(crate) body: Bytes,
    /// Permits for the memory of the request's bytes.
    pub(crate) permits: Vec<Permit>,
    /// Gets the size of the response to a produce request, while that waits in its connection.
    pub(crate) backlog: Option<Permit>,
    /// Until when a produce request may block the connection.
    pub(crate) hold_until: Instant,
    /// When its first bytes were read. It may have waited for memory since.
    pub(crate) received: Instant,
    /// How long the client has to wait before its next produce request, because of a quota.
    pub(crate) throttled: Duration,
    /// The sender is dropped when the connection stops reading requests, because the client is gone or the
    /// node stops. Requests that wait for something should then respond early.
    pub(crate) reading: watch::Receiver<()>,
    /// When the client has to log in again. No fetch waits for records beyond that.
    pub(crate) login_ends: Option<Instant>,
    /// How promptly the client takes its responses.
    pub(crate) pace: Arc<ReadingPace>,
}

/// An encoded response.
#[derive(Debug)]
pub struct Response {
    /// The header and the body, as consecutive chunks without the length prefix.
    pub chunks: Vec<Bytes>,
    /// The permit for its memory, for fetches and other large responses. Held until it has been sent.
    pub(crate) permit: Option<Permit>,
}

/// The outcome of a request.
#[derive(Debug)]
pub enum Outcome {
    /// The client gets this response.
    Response(Response),
    /// The client gets no response (`acks=0`).
    Silent,
    /// The connection must be closed.
    Close,
}

impl Outcome {
    /// Charges the whole response to a large request until it has been sent: to its own permit if it has one,
    /// else to that of the request.
    pub(super) fn charged(mut self, mut of_request: Vec<Permit>) -> Self {
        if let (Self::Response(Response { chunks, permit }), Some(of_request)) = (&mut self, of_request.pop())
        {
            permit.get_or_insert(of_request).resize(chunks.iter().map(Bytes::len).sum());
        }
        self
    }

    /// Attaches a permit that is held until the response has been sent.
    pub(super) fn holding(self, permit: Option<Permit>) -> Self {
        match self {
            Self::Response(response) => Self::Response(Response { permit, ..response }),
            other => other,
        }
    }
}

/// An outcome that is not known yet.
pub(crate) type PendingOutcome = BoxFuture<'static, Outcome>;

/// A request that is being started. What must happen in the order of arrival (appends) has happened when this
/// future completes. The future that it returns does the rest.
pub(crate) type Started = BoxFuture<'static, Result<PendingOutcome, RequestError>>;

/// Why a request cannot get a response. The connection is closed, as in Kafka.
#[derive(Debug, Error)]
pub enum RequestError {
    #[error("refused before decoding: {0}")]
    Guard(#[from] GuardError),
    #[error("cannot be decoded: {0}")]
    Decode(String),
}

/// Decodes the body of a request.
///
/// # Errors
/// If the request is malformed; nothing has been done.
pub(super) fn decode<T: Decodable>(request: &Request) -> Result<T, RequestError> {
    let version = request.version;
    let is_flexible = request.api_key.request_header_version(version) >= 2;
    let body = Body { schema: request.schema, version, is_flexible, bytes: &request.body };
    body.check(&DECODE_LIMITS)?;
    let mut decoded = T::decode(&mut request.body.clone(), version);
    // The decoder accepts only valid UTF-8. Other requests are rare, so texts are checked only after an error.
    if decoded.is_err()
        && let Some(mut valid) = body.with_valid_texts(&DECODE_LIMITS)?
    {
        decoded = T::decode(&mut valid, version);
    }
    decoded.map_err(|error| RequestError::Decode(error.to_string()))
}

/// Encodes a response with its header.
#[derive(Debug, Clone, Copy)]
pub(super) struct Reply {
    correlation_id: i32,
    key: ApiKey,
    version: i16,
}

impl Reply {
    pub(super) const fn new(key: ApiKey, version: i16, correlation_id: i32) -> Self {
        Self { correlation_id, key, version }
    }

    pub(super) const fn to(request: &Request) -> Self {
        Self::new(request.api_key, request.version, request.correlation_id)
    }

    fn header(self) -> BytesMut {
        let mut out = BytesMut::with_capacity(256);
        out.put_i32(self.correlation_id);
        if self.key.response_header_version(self.version) >= 1 {
            out.put_u8(0); // no tagged fields
        }
        out
    }

    pub(super) fn whole<T: Encodable>(self, response: &T) -> Outcome {
        let mut out = self.header();
        if let Err(error) = response.encode(&mut out, self.version) {
            return self.unencodable(&error);
        }
        Outcome::Response(Response { chunks: vec![out.freeze()], permit: None })
    }

    pub(super) fn unencodable(self, error: &dyn std::fmt::Display) -> Outcome {
        tracing::error!(api = ?self.key, version = self.version, %error, "cannot encode a response");
        Outcome::Close
    }

    pub(super) fn chunks(self, mut chunks: Vec<Bytes>, permit: Option<Permit>) -> Outcome {
        chunks.insert(0, self.header().freeze());
        Outcome::Response(Response { chunks, permit })
    }
}
