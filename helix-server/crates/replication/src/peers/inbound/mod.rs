//! Receiving: the connections that other nodes open.

pub(crate) mod downloads;
pub(super) mod reader;

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::{Buf, Bytes};
use helix_platform::entry::Command;
use helix_platform::env::{PeerListener, PeerStream};
use helix_platform::ids::NodeId;
use helix_platform::log_limit::LogLimit;
use helix_platform::ops::http::connection_slots::{ConnectionSlot, ConnectionSlots};
use helix_platform::polling::{timeout_once_pending, when_woken};
use helix_platform::security::tls::certificate_advice;
use helix_platform::watch;
use helix_raft::{GroupId, Message, MessageBody, planted};
use parking_lot::Mutex;
use thiserror::Error;
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, timeout};

use self::reader::{PeerFrameReader, ReadFrameError};
use super::codec::bulk::{Ready, Reassembly};
use super::codec::control::{self, ControlMessage, UnknownControl};
use super::codec::frame::{FRAME_HEADER_BYTES, FrameKind};
use super::codec::references::{self, Incomplete};
use super::codec::{self, DecodeError};
use super::context::PeerContext;
use super::events::{Inbound, ReceivePermit};
use super::handshake::encryption::{self, Accepted, Encrypted};
use super::handshake::hello::{
    Hello, HelloEnd, HelloError, HelloResponse, Identity, Lane, MAX_HELLO_BYTES, OUTDATED, Refusal,
    decode_stream_hello, encode_answer,
};
use super::log_limits::PeerLogLimits;
use super::outbound::streams::MAX_STREAMS;

/// Timeout for the hello.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
/// Most connections without a hello. The oldest one makes room for another.
const MAX_UNIDENTIFIED: usize = 64;
/// Pause after a failed accept (usually because the process is out of file descriptors).
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
const CONTROL_BUFFER_BYTES: usize = 16 << 10;
const DATA_BUFFER_BYTES: usize = 128 << 10;
/// Most messages delivered together.
const BATCH_MESSAGES: usize = 64;

/// Why a connection ended.
#[derive(Debug, Error)]
enum InboundError {
    #[error(transparent)]
    Read(#[from] ReadFrameError),
    #[error(transparent)]
    Hello(#[from] HelloError),
    #[error("refused: {0}")]
    Refused(Refusal),
    #[error("node {0} {OUTDATED}")]
    Outdated(NodeId),
    #[error(transparent)]
    Message(#[from] DecodeError),
    #[error(transparent)]
    Control(#[from] UnknownControl),
    #[error("a {kind:?} frame does not belong on the {lane:?} lane")]
    WrongLane { kind: FrameKind, lane: Lane },
    #[error("no progress within a frame")]
    Stalled,
}

impl PeerLogLimits {
    fn not_encrypted(&self, address: &str, error: &io::Error) {
        if let Some(suppressed) = self.refused.admit() {
            tracing::warn!(address, suppressed, "refused a connection on the peer port: {error}");
        }
    }

    fn limit_for(&self, error: &InboundError) -> &LogLimit {
        match error {
            InboundError::Refused(_) | InboundError::Outdated(_) => &self.refused,
            _ => &self.foreign,
        }
    }
}

impl From<io::Error> for InboundError {
    fn from(error: io::Error) -> Self {
        Self::Read(error.into())
    }
}

/// Accepts connections until the node stops.
pub(super) async fn accept(
    context: Arc<PeerContext>,
    mut listener: Box<dyn PeerListener>,
    data_runtime: tokio::runtime::Handle,
    mut stop: watch::Receiver<bool>,
) {
    let mut unidentified = ConnectionSlots::new(MAX_UNIDENTIFIED);
    loop {
        let accepted = tokio::select! {
            biased;
            _ = stop.wait_for(|stop| *stop) => return,
            accepted = listener.accept() => accepted,
        };
        let stream = match accepted {
            Ok(stream) => stream,
            Err(error) => {
                if let Some(suppressed) = context.log_limits.accept_failed.admit() {
                    tracing::warn!(suppressed, "cannot accept a connection on the peer port: {error}");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let slot = unidentified.take();
        let (context, data_runtime, stop) = (Arc::clone(&context), data_runtime.clone(), stop.clone());
        let env = context.env.clone();
        env.spawn(serve(context, stream, data_runtime, stop, slot));
    }
}

/// Waits for the other side of a connection that has not identified itself yet.
async fn in_time<T>(slot: &mut ConnectionSlot, step: impl Future<Output = T>) -> io::Result<T> {
    let done = timeout(HELLO_TIMEOUT, slot.during(step)).await?;
    done.ok_or_else(|| io::Error::other("too many connections are waiting to identify themselves"))
}

/// Exchanges keys if the connection is encrypted, and then serves it.
async fn serve(
    context: Arc<PeerContext>,
    stream: PeerStream,
    data_runtime: tokio::runtime::Handle,
    stop: watch::Receiver<bool>,
    mut slot: ConnectionSlot,
) {
    let Some(tls) = context.tls.clone() else {
        return identify(context, stream, data_runtime, stop, slot).await;
    };
    let address = stream.peer();
    let encrypted = match in_time(&mut slot, encryption::accept(&tls, stream)).await {
        Ok(Ok(Accepted::Plain(stream))) => {
            return identify(context, stream, data_runtime, stop, slot).await;
        }
        Ok(Ok(Accepted::Encrypted(encrypted))) => encrypted,
        Ok(Err(error)) | Err(error) => return context.log_limits.not_encrypted(&address, &error),
    };
    let env = context.env.clone();
    let (is_control, runtime) = (encrypted.is_control(), data_runtime.clone());
    let finish = |encrypted: Encrypted| async move {
        match in_time(&mut slot, encrypted.finish()).await.unwrap_or_else(Err) {
            Ok(stream) => identify(context, stream, data_runtime, stop, slot).await,
            Err(error) => context.log_limits.not_encrypted(&address, &certificate_advice::added(error)),
        }
    };
    if is_control {
        return finish(*encrypted).await;
    }
    match encrypted.move_to(env.reactor().unwrap_or(&runtime)) {
        Ok(encrypted) => drop(env.spawn_on(&runtime, finish(encrypted))),
        Err(error) => tracing::warn!("cannot serve a data connection: {error}"),
    }
}

/// Receives the hello of a connection and serves it on its lane.
async fn identify(
    context: Arc<PeerContext>,
    stream: PeerStream,
    data_runtime: tokio::runtime::Handle,
    mut stop: watch::Receiver<bool>,
    mut slot: ConnectionSlot,
) {
    let address = stream.peer();
    let identified = tokio::select! {
        biased;
        _ = stop.wait_for(|stop| *stop) => return,
        identified = in_time(&mut slot, receive_hello(&context, stream)) => identified,
    };
    drop(slot);
    let (stream, hello, number) = match identified {
        Ok(Ok(identified)) => identified,
        Ok(Err(InboundError::Refused(Refusal::NoCluster))) => return,
        Ok(Err(error)) => {
            if let Some(suppressed) = context.log_limits.limit_for(&error).admit() {
                tracing::warn!(address, suppressed, "refused a connection on the peer port: {error}");
            }
            return;
        }
        Err(_) => {
            if let Some(suppressed) = context.log_limits.unidentified.admit() {
                tracing::warn!(address, suppressed, "closed a connection on the peer port: no hello in time");
            }
            return;
        }
    };
    match hello.lane {
        Lane::Control => receive(context, stream, hello, number, stop).await,
        Lane::Data | Lane::Bulk => {
            let env = context.env.clone();
            match stream.move_to(env.reactor().unwrap_or(&data_runtime)) {
                Ok(stream) => {
                    drop(
                        env.spawn_on(
                            &data_runtime,
                            env.relayed(receive(context, stream, hello, number, stop)),
                        ),
                    );
                }
                Err(error) => tracing::warn!(address, "cannot serve a data connection: {error}"),
            }
        }
    }
}

async fn receive_hello(
    context: &PeerContext,
    mut stream: PeerStream,
) -> Result<(PeerStream, Hello, usize), InboundError> {
    // The other side sends nothing before the response, so dropping this buffer loses nothing.
    let mut reader = PeerFrameReader::new(&mut stream, MAX_HELLO_BYTES, MAX_HELLO_BYTES);
    let header = reader.header().await?.ok_or_else(|| io::Error::from(io::ErrorKind::UnexpectedEof))?;
    if header.kind != FrameKind::Hello {
        return Err(HelloError::Foreign.into());
    }
    let (meta, _) = reader.body(&header).await?;
    let (hello, end) = match decode_stream_hello(&meta) {
        Ok((_, HelloEnd { stream: MAX_STREAMS.., .. })) => return Err(HelloError::Foreign.into()),
        Ok(hello) => hello,
        Err(error) => {
            if matches!(error, HelloError::Version(_)) {
                let refused = HelloResponse::Refused(Refusal::OtherVersion);
                send_response(&mut stream, &refused).await?;
            }
            return Err(error.into());
        }
    };
    let decision = context.admit(&hello);
    if let Err(removal @ Refusal::Removed { .. }) = decision {
        if end.is_of_majority {
            context.split.note_majority(hello.from.node, hello.from.replica);
        } else if context.split.is_of_majority(hello.from.replica) {
            return Err(InboundError::Refused(removal));
        }
    }
    let response = match decision {
        Ok(()) => HelloResponse::Welcome(context.me(), context.about.clone()),
        Err(refusal) => HelloResponse::Refused(refusal),
    };
    send_response(&mut stream, &response).await?;
    match decision {
        Ok(()) => Ok((stream, hello, end.stream)),
        Err(_) if hello.about.abilities.is_outdated() => Err(InboundError::Outdated(hello.from.node)),
        Err(refusal) => Err(InboundError::Refused(refusal)),
    }
}

async fn send_response(stream: &mut PeerStream, response: &HelloResponse) -> Result<(), InboundError> {
    let response = encode_answer(response).map_err(ReadFrameError::from)?;
    stream.write_all(&response).await?;
    Ok(stream.flush().await?)
}

/// Serves an accepted connection until it breaks or is replaced.
async fn receive(
    context: Arc<PeerContext>,
    stream: PeerStream,
    hello: Hello,
    number: usize,
    mut stop: watch::Receiver<bool>,
) {
    let (identity, lane) = (hello.from, hello.lane);
    let (id, mut cancelled) = context.register(&hello, (lane, number));
    // Its node may have left since the hello.
    let Some(link) = context.roster.link_to(identity.node) else {
        return context.unregister(identity.node, (lane, number), id);
    };
    link.note_connection(lane);
    let buffer_bytes = if lane == Lane::Control { CONTROL_BUFFER_BYTES } else { DATA_BUFFER_BYTES };
    let limit = match lane {
        Lane::Control => context.limits.max_control_frame_bytes,
        Lane::Data | Lane::Bulk => context.limits.max_data_frame_bytes,
    };
    let reader = PeerFrameReader::new(stream, buffer_bytes, limit);
    let (reassembly, batch) = (&link.reassembly[number], Vec::new());
    let received_bytes = &link.received_bytes;
    let mut connection =
        Connection { context: &context, reassembly, received_bytes, identity, lane, reader, batch };
    let ended = tokio::select! {
        biased;
        _ = when_woken(stop.wait_for(|stop| *stop)) => Ok(()),
        _ = when_woken(cancelled.wait_for(|cancelled| *cancelled)) => Ok(()),
        ended = connection.run() => ended,
    };
    context.unregister(identity.node, (lane, number), id);
    if lane != Lane::Control {
        // The missing parts would have arrived on this connection.
        link.reassembly[number].lock().clear(identity.incarnation);
    }
    match ended {
        Ok(()) | Err(InboundError::Read(ReadFrameError::Io(_))) => {
            tracing::debug!(node = %identity.node, ?lane, "an incoming connection ended");
        }
        Err(error) => {
            tracing::warn!(node = %identity.node, ?lane, "an incoming connection was closed: {error}");
        }
    }
}

struct Connection<'a> {
    context: &'a PeerContext,
    reassembly: &'a Mutex<Reassembly>,
    received_bytes: &'a AtomicU64,
    identity: Identity,
    lane: Lane,
    reader: PeerFrameReader<PeerStream>,
    batch: Vec<Inbound>,
}

impl Connection<'_> {
    async fn run(&mut self) -> Result<(), InboundError> {
        while let Some(header) = self.reader.header().await? {
            self.received_bytes.fetch_add(header.body_length as u64, Ordering::Relaxed);
            if matches!(header.kind, FrameKind::Payloads | FrameKind::UserCall) {
                self.with_reassembly(|reassembly| reassembly.begin_frame(Instant::now()));
            }
            let permit = self.permit(FRAME_HEADER_BYTES + header.body_length).await;
            let (meta, payloads) = timeout_once_pending(self.context.limits.stall, self.reader.body(&header))
                .await
                .map_err(|_| InboundError::Stalled)??;
            if !self.context.roster.is_current(&self.identity) {
                return Ok(());
            }
            let handled = if header.kind == FrameKind::Raft && references::has_gaps(&meta) {
                drop(permit);
                self.referring(&meta, payloads).await
            } else {
                self.frame(header.kind, meta, payloads, permit)
            };
            match handled {
                Err(InboundError::Message(DecodeError::UnknownMessage(_)) | InboundError::Control(_)) => {
                    self.ignore_unknown();
                }
                handled => handled?,
            }
            // Delivers all messages together that have already arrived.
            if self.batch.len() >= BATCH_MESSAGES || self.reader.buffered_frame().is_none() {
                self.deliver();
            }
        }
        Ok(())
    }

    fn frame(
        &mut self,
        kind: FrameKind,
        meta: Bytes,
        payloads: Bytes,
        permit: Option<ReceivePermit>,
    ) -> Result<(), InboundError> {
        match kind {
            FrameKind::Raft if self.lane != Lane::Bulk => self.raft(codec::decode(&meta, payloads)?, permit),
            FrameKind::Description if self.lane == Lane::Data => self.description(meta),
            FrameKind::Payloads if self.lane == Lane::Bulk => self.payloads(&meta, payloads, permit),
            FrameKind::Control if self.lane == Lane::Control => {
                self.deliver();
                self.control(control::decode(&meta)?);
                Ok(())
            }
            FrameKind::Repair if self.lane == Lane::Data => {
                let message = codec::repair::decode(&meta, payloads)?;
                if self.is_of_this_cluster() {
                    self.context.events.repair(self.identity.node, message, permit);
                }
                Ok(())
            }
            FrameKind::UserCall if self.lane == Lane::Bulk => {
                self.with_reassembly(|reassembly| reassembly.end_other(Instant::now()));
                let message = codec::user_call::decode(&meta, payloads)?;
                if self.is_of_this_cluster() {
                    self.context.events.user_call(self.identity.node, message, permit);
                }
                Ok(())
            }
            FrameKind::Unknown => {
                self.ignore_unknown();
                Ok(())
            }
            kind => Err(InboundError::WrongLane { kind, lane: self.lane }),
        }
    }

    /// Whether the other node belongs to the cluster of this one. If not, its message is counted.
    fn is_of_this_cluster(&self) -> bool {
        self.context.me().shares_cluster_with(&self.identity)
    }

    /// Ignores a message of a later release: it carries nothing that this node would need. If the connection
    /// were closed instead, the sender would repeat the message on the next one, and the lane would stay down.
    fn ignore_unknown(&self) {
        self.context.unknown.fetch_add(1, Ordering::Relaxed);
        if let Some(suppressed) = self.context.log_limits.unknown.admit() {
            let (node, lane) = (self.identity.node, self.lane);
            tracing::info!(%node, ?lane, suppressed, "ignored a message of a later release: upgrade this node");
        }
    }

    /// Takes a share of the receive budget before memory is allocated for a body. Control messages are short
    /// and must not wait for it.
    async fn permit(&mut self, frame_bytes: usize) -> Option<ReceivePermit> {
        if self.lane == Lane::Control {
            return None;
        }
        let budget = match self.lane {
            Lane::Bulk => &self.context.bulk_budget,
            Lane::Control | Lane::Data => &self.context.receive_budget,
        };
        // A frame larger than the budget takes all of it.
        let bytes = frame_bytes.min(self.context.limits.receive_budget_bytes);
        let share = u32::try_from(bytes).unwrap_or(u32::MAX);
        let permit = match Arc::clone(budget).try_acquire_many_owned(share) {
            Ok(permit) => permit,
            Err(_) => {
                // The messages collected here may hold the budget.
                self.deliver();
                Arc::clone(budget).acquire_many_owned(share).await.ok()?
            }
        };
        Some(ReceivePermit(permit))
    }

    /// Puts the records back into an append with references. If they are missing or wrong, the append is
    /// dropped, and Raft repeats it with them.
    async fn referring(&mut self, meta: &[u8], payloads: Bytes) -> Result<(), InboundError> {
        let append = Incomplete::decode(meta, payloads, self.context.limits.max_data_frame_bytes)?;
        let permit = self.permit(meta.len() + append.whole_bytes).await;
        let Some(records) = self.take_downloaded(&append) else {
            tracing::debug!(node = %self.identity.node, "dropped an append: its records are not here");
            self.context.env.show_path("append_dropped");
            self.context.events.references_missed(append.gaps.iter().map(|gap| gap.length()).sum());
            return Ok(());
        };
        match codec::decode(&append.meta, append.fill(&records)) {
            Err(DecodeError::Payload) => {
                tracing::warn!(node = %self.identity.node, "dropped an append: the store has changed its records");
                Ok(())
            }
            decoded => self.raft(decoded?, permit),
        }
    }

    fn take_downloaded(&self, append: &Incomplete) -> Option<Vec<Bytes>> {
        let mut downloads = self.context.downloads.lock();
        let records = append.gaps.iter().map(|gap| {
            let blank = || planted("reference-is-stored").then(|| vec![0; gap.length()].into());
            downloads.take(gap.reference).or_else(blank)
        });
        records.collect()
    }

    /// Handles a message that came in one part.
    fn raft(&mut self, message: Message<Command>, permit: Option<ReceivePermit>) -> Result<(), InboundError> {
        if self.lane == Lane::Control && !message.body.is_control() {
            return Err(InboundError::WrongLane { kind: FrameKind::Raft, lane: self.lane });
        }
        let group = message.group;
        let inbound = Inbound { message, permit };
        // Only messages from leaders have to stay in order.
        let is_ordered =
            matches!(inbound.message.body, MessageBody::Append(_) | MessageBody::InstallSnapshot { .. });
        let ready = if is_ordered {
            self.with_reassembly(|reassembly| reassembly.whole(group, inbound))
        } else {
            Some(inbound)
        };
        match ready {
            Some(inbound) => self.accept_message(inbound),
            None => self.drop_overdue()?,
        }
        Ok(())
    }

    /// Handles the first part of a message, without the payloads, which come on the bulk lane.
    fn description(&mut self, mut meta: Bytes) -> Result<(), InboundError> {
        let number = meta.try_get_u64_le().map_err(|_| DecodeError::Short)?;
        let group = codec::group_of(&meta)?;
        let meta = Bytes::copy_from_slice(&meta);
        if self.with_reassembly(|reassembly| reassembly.add_description(Instant::now(), group, number, meta))
        {
            return self.deliver_ready(group);
        }
        self.drop_overdue()
    }

    /// Handles the payloads of a message, whose first part comes on the data lane.
    fn payloads(
        &mut self,
        mut meta: &[u8],
        payloads: Bytes,
        permit: Option<ReceivePermit>,
    ) -> Result<(), InboundError> {
        let number = meta.try_get_u64_le().map_err(|_| DecodeError::Short)?;
        let buffered_frame =
            |reassembly: &mut Reassembly| reassembly.payloads(Instant::now(), number, payloads, permit);
        self.with_reassembly(buffered_frame).into_iter().try_for_each(|group| self.deliver_ready(group))
    }

    /// Drops messages whose payloads are overdue. Called when another message has to wait for them, because
    /// its sender would never get a response.
    fn drop_overdue(&mut self) -> Result<(), InboundError> {
        let late = self.with_reassembly(|reassembly| reassembly.drop_overdue(Instant::now()));
        late.into_iter().try_for_each(|group| self.deliver_ready(group))
    }

    /// Delivers the complete messages of a group, in order.
    fn deliver_ready(&mut self, group: GroupId) -> Result<(), InboundError> {
        while let Some(ready) = self.with_reassembly(|reassembly| reassembly.next(group)) {
            match ready {
                Ready::Whole(inbound) => self.accept_message(inbound),
                Ready::Joined { meta, payloads, permit } => {
                    let message = codec::decode(&meta, payloads)?;
                    self.accept_message(Inbound { message, permit });
                }
            }
            self.deliver();
        }
        Ok(())
    }

    fn with_reassembly<T>(&self, action: impl FnOnce(&mut Reassembly) -> T) -> T {
        action(self.reassembly.lock().for_process(self.identity.incarnation))
    }

    /// Accepts a message if its receiver is this process and its sender is the process at the other end.
    fn accept_message(&mut self, inbound: Inbound) {
        let (me, message) = (self.context.me(), &inbound.message);
        let to_this_process = message.to == me.replica
            && (message.to_incarnation.get() == 0 || message.to_incarnation == me.incarnation);
        let from_this_peer =
            message.from == self.identity.replica && message.from_incarnation == self.identity.incarnation;
        if to_this_process && from_this_peer && me.shares_cluster_with(&self.identity) {
            self.batch.push(inbound);
        }
    }

    fn control(&self, message: ControlMessage) {
        if let (ControlMessage::Nodes(nodes), Some(cluster), None) =
            (&message, self.identity.cluster, self.context.me().cluster)
        {
            let (member, listed) = (self.identity.node, self.context.roster.listed());
            return self.context.acquaintances.lock().learn(cluster, member, nodes, listed);
        }
        if !message.is_founding() && !self.is_of_this_cluster() {
            return;
        }
        match message {
            ControlMessage::Heartbeat(heartbeat) => {
                self.context.heartbeats.on_heartbeat(self.context, &self.identity, &heartbeat);
            }
            ControlMessage::HeartbeatResponse(response) => {
                self.context.heartbeats.on_response(self.context, &self.identity, &response);
            }
            ControlMessage::Nodes(nodes) => self.context.meet(&nodes),
            ControlMessage::Marked { mark } => self.context.roster.note_mark(&self.identity, mark),
            message => self.context.events.control(self.identity, message),
        }
    }

    fn deliver(&mut self) {
        if !self.batch.is_empty() {
            self.context.events.raft(std::mem::take(&mut self.batch));
        }
    }
}
