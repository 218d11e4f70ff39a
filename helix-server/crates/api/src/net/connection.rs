//! One client connection: reads requests in order and starts them. The writer sends the responses in the same
//! order.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use helix_broker::broker::Broker;
use helix_kafka::wire::frame::{self, FrameError, LENGTH_BYTES, OtherProtocol, RequestHead};
use helix_kafka::wire::reader::{BUFFER_BYTES, FrameReader};
use helix_platform::budget::{Budget, Permit};
use helix_platform::env::relay;
use helix_platform::polling::when_woken;
use helix_platform::security::listener::ListenerSecurity;
use helix_platform::security::login::users::Users;
use helix_platform::watch;
use helix_raft::planted;
use kafka_protocol::messages::ApiKey;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, Sleep};
use tracing::debug;

use super::authentication::Authentication;
use super::connection_log::ConnectionLog;
use super::handshake::{begins_with_tls, shake_hands};
use super::measured::{Measured, charge_produced};
use super::request_memory::ALLOWANCE_BYTES;
use super::reserve;
use super::throttle::Throttle;
use super::turn_away::TurnAway;
use super::writer::{self, Patience};
use crate::handlers::table::priority::holds_back_records;
use crate::handlers::{
    self, Outcome, PendingOutcome, ReadingPace, Request, RequestError, Services, Session, table,
};

/// How many requests of one connection may wait for their responses.
const MAX_PIPELINED: usize = 1024;
/// A connection reads no produce request while the unsent responses to earlier ones take more than this.
const BACKLOG_BYTES: usize = 1 << 20;
/// A connection that has sent nothing for this long gives its buffer back.
const SHRINK_AFTER: Duration = Duration::from_secs(1);
/// Stands for any longer `connections.max.idle.ms`, which might overflow the clock.
const LONGEST_IDLE: Duration = Duration::from_hours(10 * 365 * 24);
/// No producer gives a request up and repeats it elsewhere in less time.
const LONG_HOLD: Duration = Duration::from_millis(10);
/// A larger request takes milliseconds to read and check.
const MAX_EVENT_LOOP_BYTES: usize = 4 << 20;
/// Requests before a login are this small, as in Kafka.
const MAX_LOGIN_BYTES: usize = 512 << 10;

/// Why a connection ends.
#[derive(Debug, Error)]
pub(crate) enum ConnectionError {
    #[error("{0}")]
    Socket(#[from] io::Error),
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("{api} version {version} is not served")]
    Unserved { api: String, version: i16 },
    #[error("{api:?} before a login: set security.protocol and the sasl properties of the client")]
    NoLogin { api: ApiKey },
    #[error(
        "the session has ended: the client must log in again, which Kafka's clients do from version 2.2 on"
    )]
    SessionEnded,
    #[error("this node is not in the cluster of its --peers, and serves no clients: see /health/ready")]
    Stray,
    #[error("{api:?} on a connection above max.connections, which only admin tools get: raise that limit")]
    Reserved { api: ApiKey },
    #[error("the user has been deleted")]
    UserDeleted,
    #[error("no TLS connection: {0}")]
    Tls(io::Error),
    #[error("a request of {bytes} bytes is too large for API {api}")]
    TooLarge { api: i16, bytes: usize },
    #[error(
        "no memory for a request of {bytes} bytes to API {api} while other requests arrive slowly; raise helix.request.max.pending.bytes"
    )]
    NoMemory { api: i16, bytes: usize },
    #[error("{api:?} version {version}: {source}")]
    Request { api: ApiKey, version: i16, source: RequestError },
}

/// Serves a connection until it ends. When `stop` becomes true, it reads no more requests, and responds to
/// those that it has read.
pub(crate) async fn serve(
    socket: TcpStream,
    peer: SocketAddr,
    is_reserved: bool,
    services: Arc<Services>,
    security: &Arc<ListenerSecurity>,
    log: &Arc<ConnectionLog>,
    stop: watch::Receiver<bool>,
) {
    let broker = Arc::clone(&services.broker);
    let session = Session {
        host: format!("/{}", peer.ip()),
        listener: Arc::clone(&security.name),
        ..Session::default()
    };
    let peer = peer.to_string();
    if let Err(error) = socket.set_nodelay(true) {
        debug!(peer, %error, "cannot set TCP_NODELAY");
    }
    let is_plain =
        security.also_plain && !begins_with_tls(&socket, broker.config().connections_max_idle()).await;
    let authentication = Authentication::new(if is_plain { &[] } else { &security.mechanisms });
    let (security, log) = (Arc::clone(security), Arc::clone(log));
    let parts = ConnectionParts {
        services,
        security: Arc::clone(&security),
        authentication,
        log: Arc::clone(&log),
        is_reserved,
        stop,
    };
    let ended = match security.tls.as_ref().filter(|_| !is_plain) {
        None => {
            let (incoming, outgoing) = socket.into_split();
            exchange(incoming, outgoing, parts, session).await
        }
        Some(tls) => match shake_hands(socket, tls, &security.principal_rules, &parts.services.turns).await {
            Ok((stream, principal)) => {
                let (incoming, outgoing) = tokio::io::split(stream);
                exchange(incoming, outgoing, parts, Session { principal, ..session }).await
            }
            Err(error) => Err(ConnectionError::Tls(error)),
        },
    };
    match ended {
        Ok(()) => debug!(peer, "connection ended"),
        Err(ConnectionError::Socket(error)) => debug!(peer, %error, "connection lost"),
        Err(error) => {
            broker.metrics().connection_refused_request();
            log.closed(&peer, &error);
        }
    }
}

/// Serves a client of a listener over any stream, as `serve` does once it has a socket without TLS.
pub async fn serve_stream(
    stream: impl AsyncRead + AsyncWrite,
    services: Arc<Services>,
    security: Arc<ListenerSecurity>,
    stop: watch::Receiver<bool>,
) {
    let session = Session { listener: Arc::clone(&security.name), ..Session::default() };
    let authentication = Authentication::new(&security.mechanisms);
    let parts =
        ConnectionParts { services, security, authentication, log: Arc::default(), is_reserved: false, stop };
    let (incoming, outgoing) = tokio::io::split(stream);
    if let Err(error) = exchange(incoming, outgoing, parts, session).await {
        debug!(%error, "connection lost");
    }
}

/// What a connection shares with others.
struct ConnectionParts {
    services: Arc<Services>,
    security: Arc<ListenerSecurity>,
    authentication: Authentication,
    log: Arc<ConnectionLog>,
    is_reserved: bool,
    stop: watch::Receiver<bool>,
}

/// Reads requests and writes responses until the connection ends.
async fn exchange(
    incoming: impl AsyncRead + Unpin,
    outgoing: impl AsyncWrite + Unpin,
    parts: ConnectionParts,
    session: Session,
) -> Result<(), ConnectionError> {
    let ConnectionParts { services, security, authentication, log, is_reserved, stop } = parts;
    let session = Session { connection: services.broker.next_connection(), ..session };
    let pace = Arc::new(ReadingPace::default());
    let patience = Patience::of(&services.broker, Arc::clone(&pace));
    let (responses, queue) = mpsc::channel(MAX_PIPELINED);
    let mut connection = Connection {
        services,
        reader: FrameReader::new(incoming),
        buffer_memory: None,
        is_reserved,
        responses,
        allowance: Budget::new(ALLOWANCE_BYTES),
        backlog: Budget::new(BACKLOG_BYTES),
        session: Arc::new(session),
        authentication,
        security,
        log,
        closing: false,
        turn_away: TurnAway::default(),
        before_records: None,
        stop,
        throttle: Arc::new(Throttle::new()),
        reading: watch::Sender::new(()),
        pace,
    };
    connection.shrink_buffer();
    let reading = async move { connection.run().await };
    let writing = writer::run(outgoing, queue, patience);
    tokio::pin!(reading, writing);
    tokio::select! {
        biased;
        ended = &mut reading => {
            // The client may have closed only its sending side, so it still gets its responses.
            match ended {
                Ok(()) => writing.await.map(drop).map_err(ConnectionError::from),
                Err(error) => Err(error),
            }
        }
        ended = &mut writing => ended.map(drop).map_err(ConnectionError::from),
    }
}

fn is_served(api_key: i16, version: i16) -> bool {
    table::served(api_key).is_some_and(|api| api.serves(version))
}

pub(super) struct Connection<R> {
    pub(super) services: Arc<Services>,
    pub(super) reader: FrameReader<R>,
    /// The memory of the reader's buffer, unless that is small.
    pub(super) buffer_memory: Option<Permit>,
    /// The connection is one of those that are reserved for operators.
    is_reserved: bool,
    responses: mpsc::Sender<PendingOutcome>,
    pub(super) allowance: Budget,
    backlog: Budget,
    /// The client, with the client id of its last request.
    pub(super) session: Arc<Session>,
    pub(super) security: Arc<ListenerSecurity>,
    pub(super) authentication: Authentication,
    pub(super) log: Arc<ConnectionLog>,
    /// The connection ends after the next response.
    pub(super) closing: bool,
    turn_away: TurnAway,
    /// Closes once the last request that holds back records is handled, and so all before it.
    before_records: Option<oneshot::Receiver<()>>,
    /// Becomes true when the node stops.
    pub(super) stop: watch::Receiver<bool>,
    pub(super) throttle: Arc<Throttle>,
    /// Each request watches whether this still exists; see [`Request::reading`].
    pub(super) reading: watch::Sender<()>,
    pace: Arc<ReadingPace>,
}

impl<R: AsyncRead + Unpin> Connection<R> {
    async fn run(&mut self) -> Result<(), ConnectionError> {
        let idle_limit = self.broker().config().connections_max_idle();
        let max_bytes = self.broker().config().socket_request_max_bytes;
        // Moving a timer to a later time takes no lock.
        let mut idle = std::pin::pin!(tokio::time::sleep(idle_limit));
        let mut stop = self.stop.clone();
        let mut stopped = std::pin::pin!(when_woken(async move { _ = stop.wait_for(|stop| *stop).await }));
        loop {
            let has_begun = tokio::select! {
                biased;
                () = &mut stopped => false,
                has_begun = self.await_request(idle.as_mut(), idle_limit) => has_begun?,
            };
            if !has_begun {
                return Ok(());
            }
            tokio::select! {
                biased;
                () = &mut stopped => return Ok(()),
                () = self.throttle.wait() => {}
            }
            let mut prefix = [0; LENGTH_BYTES];
            prefix.copy_from_slice(&self.reader.buffered()[..LENGTH_BYTES]);
            self.reader.consume(LENGTH_BYTES);
            let frame_bytes = frame::frame_bytes(prefix, max_bytes)?;
            let received = Instant::now();
            self.reader.expect_more();
            self.grow_buffer(frame_bytes);
            let pending = if matches!(self.authentication, Authentication::LoggingIn { raw: true, .. }) {
                self.raw_message(frame_bytes).await?
            } else {
                let head = self.head(frame_bytes).await?;
                self.request(&head, frame_bytes, received).await?
            };
            if self.responses.send(pending).await.is_err() {
                return Ok(());
            }
            if self.closing || self.pace.line.must_end() {
                // The writer has gone if this fails.
                let _ = self.responses.send(ready(Outcome::Close)).await;
                return Ok(());
            }
        }
    }

    /// Waits for the length of the next request. Returns false if the client has closed the connection, or has
    /// sent nothing for `idle_limit`.
    async fn await_request(&mut self, mut timer: Pin<&mut Sleep>, idle_limit: Duration) -> io::Result<bool> {
        let since = Instant::now();
        for wait in [SHRINK_AFTER.min(idle_limit), idle_limit] {
            timer.as_mut().reset(since + wait.min(LONGEST_IDLE));
            tokio::select! {
                biased;
                has_begun = self.reader.fill(LENGTH_BYTES) => return has_begun,
                () = &mut timer => {}
            }
            self.shrink_buffer();
        }
        Ok(false)
    }

    /// Reads a message of a login without a request header.
    async fn raw_message(&mut self, bytes: usize) -> Result<PendingOutcome, ConnectionError> {
        if bytes > BUFFER_BYTES {
            return Err(ConnectionError::TooLarge { api: ApiKey::SaslAuthenticate as i16, bytes });
        }
        self.reader.fill_frame(bytes).await?;
        let message = self.reader.take(bytes);
        Ok(self.log_in_raw(message).await)
    }

    /// Everyone who may log in with a password at the moment.
    pub(super) fn users(&self) -> Users {
        self.security.users.users().and(&self.broker().image().access().users)
    }

    /// Whether the client may send this request now.
    fn check_login(&self, api: ApiKey, frame_bytes: usize) -> Result<(), ConnectionError> {
        if self.authentication.is_complete(Instant::now()) {
            return match self.authentication.user_with_password() {
                Some(user) if !self.users().still_has(user) => Err(ConnectionError::UserDeleted),
                _ => Ok(()),
            };
        }
        if !Authentication::is_part_of_login(api) {
            return Err(match self.authentication {
                Authentication::LoggedIn { .. } => ConnectionError::SessionEnded,
                _ => ConnectionError::NoLogin { api },
            });
        }
        if frame_bytes > MAX_LOGIN_BYTES {
            return Err(ConnectionError::TooLarge { api: api as i16, bytes: frame_bytes });
        }
        Ok(())
    }

    async fn head(&mut self, frame_bytes: usize) -> Result<RequestHead, ConnectionError> {
        loop {
            if let Some(head) = frame::peek_head(self.reader.buffered(), frame_bytes)? {
                return Ok(head);
            }
            // Another protocol may send fewer bytes than a request header has, so check before the header is
            // complete.
            if let Some(protocol) = OtherProtocol::of(frame_bytes)
                && frame::peek_api(self.reader.buffered())
                    .is_some_and(|(api, version)| !is_served(api, version))
            {
                return Err(FrameError::OtherProtocol(protocol).into());
            }
            let more = self.reader.buffered().len() + 1;
            self.reader.fill_frame(more).await?;
        }
    }

    /// Reads one request and starts it.
    async fn request(
        &mut self,
        head: &RequestHead,
        frame_bytes: usize,
        received: Instant,
    ) -> Result<PendingOutcome, ConnectionError> {
        let (api_key, version) = (head.api_key, head.api_version);
        let unserved = || match OtherProtocol::of(frame_bytes) {
            Some(protocol) => ConnectionError::Frame(FrameError::OtherProtocol(protocol)),
            None => ConnectionError::Unserved { api: api_name(api_key), version },
        };
        let served = table::served(api_key).ok_or_else(unserved)?;
        if !served.serves(version) {
            if served.key != ApiKey::ApiVersions {
                return Err(unserved());
            }
            // KIP-511: a newer client learns the served versions, whatever version it sends.
            self.reader.discard(frame_bytes).await?;
            return Ok(ready(handlers::unsupported_api_versions(head.correlation_id)));
        }
        make_way_for_others(served.key, frame_bytes).await;
        self.check_login(served.key, frame_bytes)?;
        self.note_client(head);
        if self.is_reserved && !reserve::serves(&self.session.client_id, served.key) {
            return Err(ConnectionError::Reserved { api: served.key });
        }
        self.pace.note_request(served.key, version, received);
        self.check_node(served.key)?;
        let mut backlog = None;
        let admitted = if served.key == ApiKey::Produce {
            self.await_earlier_requests().await;
            backlog = self.take(self.backlog.clone(), 0).await?;
            match self.admit_produce(head, frame_bytes).await? {
                Ok(admitted) => admitted,
                Err(refused) => return Ok(queued(refused, backlog)),
            }
        } else {
            self.admit_other(head, frame_bytes).await?
        };
        let request = Request {
            session: Arc::clone(&self.session),
            api_key: served.key,
            schema: served.schema,
            version,
            correlation_id: head.correlation_id,
            body: admitted.body,
            permits: admitted.permits,
            backlog,
            hold_until: admitted.hold_until,
            received,
            throttled: charge_produced(self.broker(), &self.session, &self.throttle, served.key, frame_bytes),
            reading: self.reading.subscribe(),
            login_ends: self.authentication.ends(),
            pace: Arc::clone(&self.pace),
        };
        self.notice_end_during_hold(served.key, received);
        self.broker().metrics().request_received(served.key, frame_bytes);
        let api = served.key;
        self.throttle.note(api);
        let measured = Measured {
            services: Arc::clone(&self.services),
            throttle: Arc::clone(&self.throttle),
            session: Arc::clone(&self.session),
            api,
            version,
            received,
        };
        if let Some(pending) = self.log_in(&request).await? {
            return Ok(measured.outcome(pending));
        }
        let started = (served.start)(Arc::clone(&self.services), request).await;
        let pending = started.map_err(|source| ConnectionError::Request { api, version, source })?;
        if !self.authentication.is_complete(Instant::now()) {
            // A small request before a login has no permit, so it must not wait in the queue of responses.
            return Ok(ready(measured.outcome(pending).await));
        }
        let pending = measured.outcome(self.unless_user_is_deleted(api, pending));
        let pending = self.before_later_records(api, pending);
        Ok(match admitted.share {
            Some(share) => pending.inspect(|_| drop(share)).boxed(),
            None => pending,
        })
    }

    pub(super) fn broker(&self) -> &Arc<Broker> {
        &self.services.broker
    }

    /// Ends the connection of a node that can't serve clients: at once, or after this request.
    fn check_node(&mut self, api: ApiKey) -> Result<(), ConnectionError> {
        let broker = &self.services.broker;
        // Only a node that is alone can be stray, and that is quicker to tell.
        if broker.parts.founded.members.len() == 1
            && !broker.parts.cluster.is_single()
            && broker.health().is_stray()
        {
            return Err(ConnectionError::Stray);
        }
        self.closing |=
            self.turn_away.after(api, || broker.is_cut_off() || broker.health().stalls().metadata);
        Ok(())
    }

    /// Makes later produce requests wait for this request, if its API holds back records.
    fn before_later_records(&mut self, api: ApiKey, pending: PendingOutcome) -> PendingOutcome {
        if !holds_back_records(api) {
            return pending;
        }
        let (unhandled, handled) = oneshot::channel();
        self.before_records = Some(handled);
        pending.inspect(|_| drop(unhandled)).boxed()
    }

    async fn await_earlier_requests(&mut self) {
        if let Some(handled) = self.before_records.take() {
            let _closed = handled.await;
            self.reader.expect_more();
        }
    }

    /// Tells the requests so far if the client has closed the connection while nothing was read. A steered
    /// producer may have gone on through another node.
    fn notice_end_during_hold(&mut self, api: ApiKey, received: Instant) {
        let was_held = api == ApiKey::Produce && received.elapsed() >= LONG_HOLD;
        if was_held
            && self.reader.reaches_end(self.read_ahead_bytes()).now_or_never() == Some(true)
            && !planted("end-during-hold-is-unseen")
        {
            self.reading = watch::Sender::new(());
        }
    }

    /// Reads the client id from the buffered header of a request. It hardly ever changes.
    fn note_client(&mut self, head: &RequestHead) {
        let client_id = head.client_id.clone().and_then(|range| self.reader.buffered().get(range));
        let client_id = client_id.unwrap_or_default();
        if self.session.client_id.as_bytes() != client_id {
            let client_id = String::from_utf8_lossy(client_id).into_owned();
            self.session = Arc::new(Session { client_id, ..(*self.session).clone() });
        }
    }
}

/// Keeps other tasks from waiting for a request that may take long.
async fn make_way_for_others(api: ApiKey, frame_bytes: usize) {
    let is_of_data_path = matches!(api, ApiKey::Produce | ApiKey::Fetch);
    if frame_bytes > MAX_EVENT_LOOP_BYTES || !is_of_data_path {
        relay::leave_event_loop().await;
    }
    if frame_bytes > BUFFER_BYTES || !is_of_data_path {
        relay::release();
    }
}

fn ready(outcome: Outcome) -> PendingOutcome {
    Box::pin(std::future::ready(outcome))
}

/// Counts a finished response in the backlog until the writer takes it.
fn queued(outcome: Outcome, mut backlog: Option<Permit>) -> PendingOutcome {
    if let (Outcome::Response(response), Some(backlog)) = (&outcome, &mut backlog) {
        backlog.resize(response.chunks.iter().map(Bytes::len).sum());
    }
    ready(outcome).inspect(|_| drop(backlog)).boxed()
}

fn api_name(key: i16) -> String {
    ApiKey::try_from(key).map_or_else(|_| format!("API {key}"), |api| format!("{api:?}"))
}
