//! Sending: the connections to one other node, and their queues.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use helix_platform::backoff::Backoff;
use helix_platform::budget::Budget;
use helix_platform::entry::Command;
use helix_platform::env::PeerStream;
use helix_platform::ids::NodeId;
use helix_platform::levels::Level;
use helix_platform::polling::when_woken;
use helix_platform::watch;
use helix_raft::{GroupId, Message};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout};

use super::addresses::{Address, Addresses, Source};
use super::batch::Batch;
use super::queue::{NotSent, Outgoing, Part, SendQueue, payload_bytes};
use super::streams::{MAX_STREAMS, StreamChoice};
use crate::peers::codec::bulk::Reassembly;
use crate::peers::codec::frame::FrameKind;
use crate::peers::codec::references::Gap;
use crate::peers::context::PeerContext;
use crate::peers::events::PeerState;
use crate::peers::handshake::encryption;
use crate::peers::handshake::hello::{
    Abilities, FIRST_FORMAT, Hello, HelloEnd, HelloError, HelloResponse, Identity, Introduction, Lane,
    MAX_HELLO_BYTES, OUTDATED, Protocol, Refusal, decode_answer, encode_stream_hello,
};
use crate::peers::handshake::other_clusters::Encounter;
use crate::peers::inbound::reader::{PeerFrameReader, ReadFrameError};
use crate::peers::options::PeerLimits;
use crate::peers::status::{LaneStatus, PeerStatus};

/// How much later than its node a proxy at the listed address may begin to listen.
const LISTED_GRACE: Duration = Duration::from_millis(500);
/// A connection that lasted this long is reopened at once when it breaks.
const STABLE: Duration = Duration::from_secs(1);
const RECONNECT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
const MAX_PATIENCE: u32 = 4;
/// A persistent failure is logged again after this time.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// Most bytes per write, unless a single message is longer.
const BATCH_BYTES: usize = 1 << 20;
const BATCH_MESSAGES: usize = 512;

/// The connections to one node.
pub(crate) struct Link {
    pub(crate) node: NodeId,
    addresses: Mutex<Addresses>,
    /// Since when the link has existed, while neither `--peers` nor the metadata has its node.
    unconfirmed_since: Mutex<Option<Instant>>,
    /// `true` ends its tasks.
    ended: watch::Sender<bool>,
    /// The factor for the age at which silent connections are renewed.
    patience: Mutex<u32>,
    /// Why the node has refused the last attempt to connect, if it runs and the reason lies with this one.
    pub(crate) refusal: Mutex<Option<Refusal>>,
    /// Whether the last attempt to connect has found a release before 0.4.0.
    pub(crate) is_outdated: AtomicBool,
    control: LaneLink,
    streams: Vec<Stream>,
    choice: StreamChoice,
    /// Further streams connect in turn: the other node has few slots for connections without a hello.
    connecting: Budget,
    /// Received messages that came in parts, for each stream of the other node.
    pub(crate) reassembly: [Mutex<Reassembly>; MAX_STREAMS],
    /// A frame counts once it begins to arrive.
    pub(crate) received_bytes: AtomicU64,
    /// Changes with each new connection of the bulk lane, in either direction.
    pub(crate) bulk_connections: watch::Sender<()>,
}

/// Names one connection of a link: its lane and its stream.
pub(crate) type Flow = (Lane, usize);

struct Stream {
    data: LaneLink,
    bulk: LaneLink,
    /// The number of the last message that was sent in parts. Locked while both parts are queued, so that
    /// both queues are in order.
    last_number: Mutex<u64>,
}

/// The process at the other end of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Connected {
    pub(crate) identity: Identity,
    pub(crate) abilities: Abilities,
    /// The version of the messages on this connection.
    pub(crate) protocol: Protocol,
    pub(super) since: Instant,
}

/// One lane of a link.
struct LaneLink {
    queue: SendQueue,
    /// Increased to renew the connection.
    renewals: watch::Sender<u64>,
    connected: Mutex<Option<Arc<Connected>>>,
    sent_messages: AtomicU64,
    sent_bytes: AtomicU64,
    dropped_messages: AtomicU64,
    connections: AtomicU64,
    /// The last attempt with TLS has failed, and the next one may do without.
    without_tls: AtomicBool,
}

impl LaneLink {
    fn new(queue: SendQueue) -> Self {
        Self {
            queue,
            renewals: watch::Sender::new(0),
            connected: Mutex::new(None),
            sent_messages: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
            dropped_messages: AtomicU64::new(0),
            connections: AtomicU64::new(0),
            without_tls: AtomicBool::new(false),
        }
    }

    fn push(&self, item: Outgoing) -> Result<(), NotSent> {
        self.queue.push(item).inspect_err(|_| self.dropped(1))
    }

    fn is_connected(&self) -> bool {
        self.connected.lock().is_some()
    }

    fn renew(&self) {
        self.renewals.send_modify(|renewals| *renewals += 1);
    }

    fn dropped(&self, messages: usize) {
        self.dropped_messages.fetch_add(messages as u64, Ordering::Relaxed);
    }
}

impl Link {
    pub(crate) fn new(node: NodeId, limits: &PeerLimits, streams: usize) -> Self {
        let queues = [limits.data_queue_bytes; 2].map(SendQueue::new);
        let stream = |_| {
            let [data, bulk] = queues.each_ref().map(|it| LaneLink::new(it.beside()));
            Stream { data, bulk, last_number: Mutex::new(0) }
        };
        Self {
            node,
            addresses: Mutex::default(),
            unconfirmed_since: Mutex::new(Some(Instant::now())),
            ended: watch::Sender::new(false),
            patience: Mutex::new(1),
            refusal: Mutex::default(),
            is_outdated: AtomicBool::new(false),
            control: LaneLink::new(SendQueue::new(limits.control_queue_bytes)),
            streams: (0..streams).map(stream).collect(),
            connecting: Budget::new(1),
            choice: StreamChoice::new(streams),
            reassembly: std::array::from_fn(|_| Mutex::new(Reassembly::new())),
            received_bytes: AtomicU64::new(0),
            bulk_connections: watch::Sender::new(()),
        }
    }

    pub(crate) fn note_connection(&self, lane: Lane) {
        if lane == Lane::Bulk {
            self.bulk_connections.send_replace(());
        }
    }

    /// Remembers how the last attempt to connect the control lane has ended.
    fn note_attempt(&self, error: Option<&ConnectError>) {
        *self.refusal.lock() = error.and_then(ConnectError::refusal_of_this_node);
        self.is_outdated.store(matches!(error, Some(ConnectError::Outdated)), Ordering::Relaxed);
    }

    pub(crate) fn address(&self) -> String {
        self.addresses.lock().usual()
    }

    /// Every address that the node may have.
    pub(crate) fn all_addresses(&self) -> Vec<String> {
        self.addresses.lock().candidates().iter().map(|address| address.text.clone()).collect()
    }

    pub(crate) fn learn_address(&self, source: Source, address: &str) {
        let has_moved = self.addresses.lock().learn(source, address);
        // The metadata may be older than the connection.
        if has_moved && (source == Source::Hello || self.control_connection().is_none()) {
            self.renew();
        }
    }

    /// `--peers` or the metadata has its node.
    pub(crate) fn confirm(&self) {
        *self.unconfirmed_since.lock() = None;
    }

    /// `None` once it is confirmed.
    pub(crate) fn unconfirmed_for(&self) -> Option<Duration> {
        self.unconfirmed_since.lock().map(|since| since.elapsed())
    }

    pub(crate) fn end(&self) {
        self.ended.send_replace(true);
    }

    fn lane(&self, (lane, stream): Flow) -> &LaneLink {
        match lane {
            Lane::Control => &self.control,
            Lane::Data => &self.streams[stream].data,
            Lane::Bulk => &self.streams[stream].bulk,
        }
    }

    fn lanes_from(&self, stream: usize) -> impl Iterator<Item = &LaneLink> {
        self.streams[stream..].iter().flat_map(|it| [&it.data, &it.bulk])
    }

    pub(crate) fn push(&self, lane: Lane, item: Outgoing) -> Result<(), NotSent> {
        self.lane((lane, 0)).push(item)
    }

    /// The stream of a group while that is connected, or else the first.
    fn stream_of(&self, group: GroupId, has_records: bool) -> &Stream {
        let is_up = |at: &usize| *at == 0 || self.lanes_from(*at).take(2).all(LaneLink::is_connected);
        &self.streams[Some(self.choice.of(group, has_records)).filter(is_up).unwrap_or(0)]
    }

    /// Sends an append without these records.
    pub(crate) fn push_referring(&self, message: Message<Command>, gaps: Vec<Gap>) -> Result<(), NotSent> {
        self.stream_of(message.group, true).data.push(Outgoing::Referring { message, gaps })
    }

    /// Sends a message on the stream of its group. Payloads from `bulk_bytes` on take the bulk lane.
    pub(crate) fn push_data(&self, message: Message<Command>, bulk_bytes: usize) -> Result<(), NotSent> {
        let bytes = payload_bytes(&message);
        let stream = self.stream_of(message.group, bytes > 0);
        if bytes < bulk_bytes {
            return stream.data.push(Outgoing::Raft { message, part: Part::Whole });
        }
        let mut number = stream.last_number.lock();
        *number += 1;
        stream.bulk.push(Outgoing::Raft { message: message.clone(), part: Part::Payloads(*number) })?;
        stream.data.push(Outgoing::Raft { message, part: Part::Description(*number) })
    }

    /// Closes and reopens all connections.
    pub(crate) fn renew(&self) {
        [&self.control].into_iter().chain(self.lanes_from(0)).for_each(LaneLink::renew);
    }

    /// Renews the connections if they are at least this old. They look intact, but nothing comes through.
    /// Otherwise the node would wait for the timeouts of the network, which are far longer. If that hasn't
    /// helped, the cause may be overload, so the next ones get more time.
    pub(crate) fn renew_if_older(&self, age: Duration) {
        let Some(lasted) = self.control_connection().map(|it| it.since.elapsed()) else { return };
        let mut patience = self.patience.lock();
        if lasted >= *patience * age {
            *patience = if lasted >= 2 * MAX_PATIENCE * age { 1 } else { MAX_PATIENCE.min(2 * *patience) };
            tracing::info!(node = %self.node, "no response on an open connection: reconnecting");
            self.renew();
        }
    }

    /// The process at the other end of the control connection.
    pub(crate) fn control_connection(&self) -> Option<Arc<Connected>> {
        self.control.connected.lock().clone()
    }

    /// Whether the process at the other end supports a feature level, if there is one.
    pub(crate) fn supports(&self, level: Level) -> bool {
        self.control_connection().is_none_or(|connected| connected.abilities.levels.newest() >= level)
    }

    /// The process at the other end of the control connection.
    pub(crate) fn identity(&self) -> Option<Identity> {
        self.control_connection().map(|connected| connected.identity)
    }

    /// The sums over all streams.
    fn status_of(&self, lane: Lane) -> LaneStatus {
        let all =
            (0..if lane == Lane::Control { 1 } else { self.streams.len() }).map(|at| self.lane((lane, at)));
        let sum =
            |of: fn(&LaneLink) -> &AtomicU64| all.clone().map(|it| of(it).load(Ordering::Relaxed)).sum();
        let connected = self.lane((lane, 0)).connected.lock().as_ref().map(|it| it.identity);
        LaneStatus {
            connected,
            queued_bytes: all.clone().map(|it| it.queue.bytes()).sum(),
            sent_messages: sum(|it| &it.sent_messages),
            sent_bytes: sum(|it| &it.sent_bytes),
            dropped_messages: sum(|it| &it.dropped_messages),
            connections: sum(|it| &it.connections),
        }
    }

    pub(crate) fn status(&self) -> PeerStatus {
        PeerStatus {
            node: self.node,
            control: self.status_of(Lane::Control),
            data: self.status_of(Lane::Data),
            bulk: self.status_of(Lane::Bulk),
        }
    }
}

#[derive(Debug, Error)]
enum ConnectError {
    #[error("connection refused: the node is not running")]
    Refused,
    #[error("cannot look up the name: {0}")]
    Name(String),
    #[error("cannot connect: {0}")]
    Unreachable(io::Error),
    #[error("no TLS connection: {0}; check helix.peer.security and the certificates of both nodes")]
    Encryption(io::Error),
    #[error("no response within {}", millis(*.0))]
    Timeout(Duration),
    #[error(transparent)]
    Read(#[from] ReadFrameError),
    #[error(transparent)]
    Hello(#[from] HelloError),
    #[error("refused by the other node: {0}")]
    Rejected(Refusal),
    #[error("refused by this node: {0}")]
    RejectedHere(Refusal),
    #[error("the other node {OUTDATED}")]
    Outdated,
}

fn millis(duration: Duration) -> String {
    format!("{} ms", duration.as_millis())
}

impl ConnectError {
    /// Whether the node seems not to be at the address at all.
    const fn is_absence(&self) -> bool {
        matches!(
            self,
            Self::Refused
                | Self::Name(_)
                | Self::Unreachable(_)
                | Self::Hello(_)
                | Self::RejectedHere(_)
                | Self::Rejected(Refusal::WrongNode { .. } | Refusal::WrongCluster { .. })
        )
    }

    fn refusal_of_this_node(&self) -> Option<Refusal> {
        match self {
            Self::Rejected(
                refusal @ (Refusal::RestoredCopy { .. }
                | Refusal::OldIncarnation { .. }
                | Refusal::NodeIsRunning { .. }
                | Refusal::BelowLevel { .. }
                | Refusal::OtherVersion
                | Refusal::Unknown),
            ) if !helix_raft::planted("refusing-node-is-down") => Some(*refusal),
            Self::Outdated => Some(Refusal::OtherVersion),
            _ => None,
        }
    }

    fn state(&self) -> PeerState {
        match self {
            Self::Refused => PeerState::Refused,
            Self::Rejected(refusal) | Self::RejectedHere(refusal) => PeerState::Rejected(*refusal),
            Self::Outdated => PeerState::Rejected(Refusal::OtherVersion),
            Self::Name(_)
            | Self::Unreachable(_)
            | Self::Encryption(_)
            | Self::Timeout(_)
            | Self::Read(_)
            | Self::Hello(_) => PeerState::Unreachable,
        }
    }
}

/// Logs a failure once, and again when it changes or persists.
#[derive(Default)]
struct FailureLog {
    last: Option<(String, Instant)>,
}

impl FailureLog {
    fn report(&mut self, link: &Link, lane: Lane, error: &ConnectError) {
        let text = error.to_string();
        let is_recent = |(last, at): &(String, Instant)| *last == text && at.elapsed() < LOG_INTERVAL;
        if !self.last.as_ref().is_some_and(is_recent) {
            let (node, address) = (link.node, link.address());
            match error {
                ConnectError::Rejected(Refusal::NoCluster) => {
                    tracing::debug!(%node, address, ?lane, "{text}");
                }
                _ => tracing::warn!(%node, address, ?lane, "not connected: {text}"),
            }
            self.last = Some((text, Instant::now()));
        }
    }
}

/// Keeps one lane to one node connected and sends queued messages, until this node stops or the link ends.
pub(crate) async fn run(context: Arc<PeerContext>, link: Arc<Link>, flow: Flow, stop: watch::Receiver<bool>) {
    let mut ended = link.ended.subscribe();
    tokio::select! {
        biased;
        _ = when_woken(ended.wait_for(|ended| *ended)) => {}
        () = keep_connected(context, link, flow, stop) => {}
    }
}

/// A refusal shows that the peer's process has ended, or that another cluster has its address.
fn note_refusal(context: &Arc<PeerContext>, link: &Link, lane: Lane, error: &ConnectError) {
    if lane == Lane::Control && matches!(error, ConnectError::Refused) {
        context.heartbeats.refused(context, link.node);
    }
    if let PeerState::Rejected(Refusal::WrongCluster { theirs, .. }) = error.state() {
        context.note_encounter(Encounter { cluster: theirs, node: link.node, address: Some(link.address()) });
    }
}

async fn keep_connected(
    context: Arc<PeerContext>,
    link: Arc<Link>,
    flow: Flow,
    mut stop: watch::Receiver<bool>,
) {
    let (lane, lane_link) = (flow.0, link.lane(flow));
    let mut renewals = lane_link.renewals.subscribe();
    let mut backoff = RECONNECT_BACKOFF;
    let mut rng = SmallRng::seed_from_u64(context.env.random_u64());
    let mut failure_log = FailureLog::default();
    let mut last_state = None;
    let mut report_state = |state: PeerState| {
        if lane == Lane::Control && last_state.as_ref() != Some(&state) {
            context.events.peer_state(link.node, state.clone());
            last_state = Some(state);
        }
    };
    loop {
        renewals.mark_unchanged();
        let attempt = async {
            if !is_wanted(&context, &link, flow) {
                return std::future::pending().await;
            }
            let _turn = if flow.1 > 0 { Some(link.connecting.acquire(1).await) } else { None };
            connect(&context, &link, flow).await
        };
        let attempt = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            _ = renewals.changed() => continue,
            attempt = attempt => attempt,
        };
        if lane == Lane::Control {
            link.note_attempt(attempt.as_ref().err());
        }
        let wait = match attempt {
            Ok((stream, connected)) => {
                failure_log = FailureLog::default();
                let (identity, since) = (connected.identity, connected.since);
                lane_link.queue.open();
                *lane_link.connected.lock() = Some(Arc::new(connected));
                lane_link.connections.fetch_add(1, Ordering::Relaxed);
                link.note_connection(lane);
                tracing::info!(node = %link.node, ?lane, incarnation = %identity.incarnation, "connected");
                report_state(PeerState::Connected(identity));
                if lane == Lane::Control {
                    context.introduce_others(&link, &identity);
                    link.lanes_from(1).filter(|it| !it.is_connected()).for_each(LaneLink::renew);
                }
                let ended = tokio::select! {
                    biased;
                    _ = when_woken(stop.wait_for(|stop| *stop)) => None,
                    _ = when_woken(renewals.changed()) => Some("renewing the connection".to_owned()),
                    error = serve(&context, &link, flow, stream, &identity) => Some(error.to_string()),
                };
                *lane_link.connected.lock() = None;
                lane_link.dropped(lane_link.queue.close());
                let Some(why) = ended else { return };
                tracing::info!(node = %link.node, ?lane, "disconnected: {why}");
                report_state(PeerState::Lost);
                if since.elapsed() >= STABLE {
                    backoff = RECONNECT_BACKOFF;
                    continue;
                }
                backoff.failed_with_jitter(rng.random())
            }
            Err(error) => {
                note_refusal(&context, &link, lane, &error);
                failure_log.report(&link, lane, &error);
                context.forget_if_stray(&link);
                report_state(error.state());
                backoff.failed_with_jitter(rng.random())
            }
        };
        tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            _ = renewals.changed() => {}
            () = tokio::time::sleep(wait) => {}
        }
    }
}

/// A node without a cluster needs only the control lane, and further streams wait for that lane. Whatever
/// changes that renews the connections.
fn is_wanted(context: &PeerContext, link: &Link, (lane, stream): Flow) -> bool {
    lane == Lane::Control || (context.me().cluster.is_some() && (stream == 0 || link.control.is_connected()))
}

/// Connects to the first address at which the node is. That of `--peers` wins for as long as it works.
async fn connect(
    context: &PeerContext,
    link: &Link,
    flow: Flow,
) -> Result<(PeerStream, Connected), ConnectError> {
    let (mut found, mut address) = search(context, link, flow).await?;
    if address.source != Source::Listed
        && context.roster.is_listed(link.node)
        && link.address() != address.text
    {
        drop(found);
        tokio::time::sleep(LISTED_GRACE).await;
        (found, address) = search(context, link, flow).await?;
        if address.source != Source::Listed && flow.0 == Lane::Control {
            tracing::warn!(node = %link.node, address = address.text, "this node has a new address: update --peers");
        }
    }
    link.addresses.lock().reached = Some(address.text.clone());
    Ok(found)
}

/// Fails with the error of the usual address, unless the node itself refuses at another one.
async fn search(
    context: &PeerContext,
    link: &Link,
    flow: Flow,
) -> Result<((PeerStream, Connected), Arc<Address>), ConnectError> {
    let (candidates, mut failure) = (link.addresses.lock().candidates(), None);
    for address in candidates {
        let error = match connect_to(context, link, flow, &address).await {
            Ok(found) => return Ok((found, address)),
            Err(error) => error,
        };
        let is_trusted = address.source == Source::Listed && !link.addresses.lock().has_moved;
        if !error.is_absence()
            && (is_trusted || matches!(error, ConnectError::Rejected(_) | ConnectError::Outdated))
        {
            return Err(error);
        }
        if failure.is_none() || address.text == link.address() {
            failure = Some(error);
        }
    }
    Err(failure.unwrap_or(ConnectError::Refused))
}

async fn connect_to(
    context: &PeerContext,
    link: &Link,
    flow: Flow,
    address: &Address,
) -> Result<(PeerStream, Connected), ConnectError> {
    let mut stream = dial(context, address).await?;
    if let Some(reactor) = context.env.reactor().filter(|_| flow.0 == Lane::Data) {
        stream = stream.move_to(reactor).map_err(ConnectError::Unreachable)?;
    }
    let greeting = async {
        let stream = encrypt(context, link, flow, address, stream).await?;
        shake_hands(context, link, flow, stream).await
    };
    let limit = context.heartbeats.connect_timeout();
    timeout(limit, greeting).await.map_err(|_| ConnectError::Timeout(limit))?
}

/// Connects to the first of the addresses behind a name that answers.
async fn dial(context: &PeerContext, named: &Address) -> Result<PeerStream, ConnectError> {
    let platform = context.env.platform();
    let addresses = named.look_up.addresses(|| platform.resolve(&named.text)).await;
    let mut failure = ConnectError::Name("it has no address".to_owned());
    for address in addresses.map_err(ConnectError::Name)? {
        failure = match timeout(context.heartbeats.connect_timeout(), platform.dial(&address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => ConnectError::Refused,
            Ok(Err(error)) => ConnectError::Unreachable(error),
            Err(_) => ConnectError::Unreachable(io::ErrorKind::TimedOut.into()),
        };
    }
    Err(failure)
}

/// Encrypts a connection. Where both kinds are allowed, the attempt after a failed one does without.
async fn encrypt(
    context: &PeerContext,
    link: &Link,
    flow: Flow,
    address: &Address,
    stream: PeerStream,
) -> Result<PeerStream, ConnectError> {
    let Some(tls) = &context.tls else { return Ok(stream) };
    let without_tls = &link.lane(flow).without_tls;
    if tls.accepts_plain() && without_tls.swap(false, Ordering::Relaxed) {
        return Ok(stream);
    }
    encryption::connect(tls, stream, &address.text, flow.0).await.map_err(|error| {
        without_tls.store(true, Ordering::Relaxed);
        ConnectError::Encryption(error)
    })
}

async fn shake_hands(
    context: &PeerContext,
    link: &Link,
    flow: Flow,
    mut stream: PeerStream,
) -> Result<(PeerStream, Connected), ConnectError> {
    let me = context.me();
    let (about, address) = (context.about.clone(), context.address.clone());
    let hello = Hello { lane: flow.0, from: me, to: link.node, about, address };
    let end = HelloEnd { stream: flow.1, is_of_majority: context.split.minority().is_some() };
    let hello = encode_stream_hello(&hello, end).map_err(ReadFrameError::from)?;
    stream.write_all(&hello).await.map_err(ReadFrameError::from)?;
    stream.flush().await.map_err(ReadFrameError::from)?;
    // No data follows the response, so dropping this buffer loses nothing.
    let mut reader = PeerFrameReader::new(&mut stream, MAX_HELLO_BYTES, MAX_HELLO_BYTES);
    let Some(header) = reader.header().await? else {
        return Err(ReadFrameError::Io(io::ErrorKind::UnexpectedEof.into()).into());
    };
    if header.kind != FrameKind::HelloResponse {
        return Err(HelloError::Foreign.into());
    }
    let (meta, _) = reader.body(&header).await?;
    let (identity, about) = match decode_answer(&meta) {
        Ok(HelloResponse::Welcome(_, about)) if about.abilities.is_outdated() => {
            return Err(ConnectError::Outdated);
        }
        Ok(HelloResponse::Welcome(identity, about)) => (identity, about),
        Ok(HelloResponse::Refused(refusal)) => return Err(ConnectError::Rejected(refusal)),
        Err(HelloError::Version(FIRST_FORMAT)) => return Err(ConnectError::Outdated),
        Err(error) => return Err(error.into()),
    };
    let protocol = context.about.abilities.common_protocol(&about.abilities);
    let protocol = protocol.ok_or(ConnectError::RejectedHere(Refusal::OtherVersion))?;
    check_identity(context, link, &identity, &about).map_err(ConnectError::RejectedHere)?;
    Ok((stream, Connected { identity, abilities: about.abilities, protocol, since: Instant::now() }))
}

/// Checks that the expected node responds, and records its process.
fn check_identity(
    context: &PeerContext,
    link: &Link,
    identity: &Identity,
    about: &Introduction,
) -> Result<(), Refusal> {
    let me = context.me();
    if identity.node != link.node {
        return Err(Refusal::WrongNode { asked: link.node, there: identity.node });
    }
    if identity.replica == me.replica {
        return Err(Refusal::SameDisk);
    }
    if let (Some(theirs), Some(asked)) = (identity.cluster, me.cluster)
        && theirs != asked
    {
        return Err(Refusal::WrongCluster { there: identity.node, theirs, asked });
    }
    let earlier = context.roster.last_run(identity.replica);
    if earlier.is_some_and(|earlier| earlier.is_missing_at(context.level(), identity, about)) {
        return Err(Refusal::RestoredCopy { node: identity.node });
    }
    if context.other_disk_runs(identity) {
        return Err(Refusal::NodeIsRunning { node: identity.node });
    }
    context.observe(identity, about)
}

/// Sends queued messages until the connection breaks.
async fn serve(
    context: &PeerContext,
    link: &Link,
    flow: Flow,
    stream: PeerStream,
    identity: &Identity,
) -> io::Error {
    let (mut read, mut write) = tokio::io::split(stream);
    let lane_link = link.lane(flow);
    let max_frame_bytes = match flow.0 {
        Lane::Control => context.limits.max_control_frame_bytes,
        Lane::Data | Lane::Bulk => context.limits.max_data_frame_bytes,
    };
    let (mut items, mut batch) = (Vec::new(), Batch::new(*identity, max_frame_bytes));
    let sending = async {
        loop {
            lane_link.queue.next_batch(BATCH_BYTES, BATCH_MESSAGES, &mut items).await;
            let taken = items.len();
            let messages = batch.encode(items.drain(..), context.me().shares_cluster_with(identity));
            lane_link.dropped(taken - messages);
            let bytes = match batch.write(&mut write, context.limits.stall).await {
                Ok(bytes) => bytes,
                Err(error) => return error,
            };
            lane_link.sent_messages.fetch_add(messages as u64, Ordering::Relaxed);
            lane_link.sent_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
        }
    };
    tokio::select! {
        biased;
        error = sending => error,
        error = when_woken(closed(&mut read)) => error,
    }
}

/// Waits for the other side to close. It never sends anything here.
async fn closed(read: &mut (impl AsyncRead + Unpin)) -> io::Error {
    match read.read(&mut [0]).await {
        Ok(0) => io::Error::new(io::ErrorKind::UnexpectedEof, "closed by the other side"),
        Ok(_) => {
            io::Error::new(io::ErrorKind::InvalidData, "the other side sent data on a one-way connection")
        }
        Err(error) => error,
    }
}
