//! The simulated network. Its connections delay bytes, stall and break. They also lose, repeat and reorder
//! whole frames: TCP does not, but the protocol must tolerate it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use helix_platform::env::{PeerConnection, PeerListener, PeerStream};
use helix_replication::peers::codec::frame::{FRAME_HEADER_BYTES, FrameHeader, FrameKind};
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::runtime::Handle;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, Sleep};

/// Bytes in flight before the writer has to wait.
const WINDOW_BYTES: usize = 256 << 10;
/// Most connections that may wait to be accepted.
const BACKLOG: usize = 64;

/// The index of a node in the simulation.
pub(crate) type Place = usize;

/// The quality of all links.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LinkConditions {
    /// Maximum delay of a frame.
    pub(crate) delay_ms: u64,
    /// Frames lost per 10,000.
    pub(crate) lost: u32,
    /// Frames delivered twice per 10,000.
    pub(crate) repeated: u32,
    /// Frames delivered after later ones, per 10,000.
    pub(crate) reordered: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Host {
    /// The machine is off: dialling it gets no answer.
    Off,
    /// The machine is on. The node may still not be listening.
    On,
}

struct State {
    random: SmallRng,
    conditions: LinkConditions,
    hosts: BTreeMap<Place, Host>,
    listeners: BTreeMap<Place, mpsc::Sender<PeerStream>>,
    /// Directions between two nodes that are cut.
    cut: BTreeSet<(Place, Place)>,
    /// Directions between two nodes with an extra delay.
    slow: BTreeMap<(Place, Place), Duration>,
    /// The extra delay of calls, such as forwarded batches. Heartbeats and entries have other connections.
    call_delay: Duration,
    /// Nodes that send records at a byte per millisecond.
    throttled: BTreeSet<Place>,
    /// Nodes that receive records at that rate.
    throttled_inbound: BTreeSet<Place>,
    pipes: Vec<Weak<Mutex<Pipe>>>,
    delivered: u64,
    /// Connections made so far.
    connections: u64,
}

/// The network between the nodes of a simulation.
#[derive(Clone)]
pub(crate) struct Network {
    state: Arc<Mutex<State>>,
    changed: Arc<Notify>,
}

/// One direction of a connection.
struct Pipe {
    number: u64,
    from: Place,
    to: Place,
    /// Items in flight, in order of arrival.
    queue: VecDeque<(Instant, Item)>,
    /// The unread rest of the last frame.
    arrived: Bytes,
    last_due: Option<Instant>,
    buffered: usize,
    /// The beginning of a frame that is not written completely yet.
    partial: BytesMut,
    /// The reader gets a reset.
    broken: bool,
    /// The reader gets a reset after everything that has arrived.
    reset: bool,
    /// The machine of one side has lost power: nothing more is sent, and no reset either. What it had sent
    /// before still arrives.
    dead: bool,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

enum Item {
    Frame(Bytes),
    End,
}

impl Pipe {
    fn new(number: u64, from: Place, to: Place) -> Self {
        Self {
            number,
            from,
            to,
            queue: VecDeque::new(),
            arrived: Bytes::new(),
            last_due: None,
            buffered: 0,
            partial: BytesMut::new(),
            broken: false,
            reset: false,
            dead: false,
            reader: None,
            writer: None,
        }
    }

    fn wake(&mut self) {
        for waker in [self.reader.take(), self.writer.take()].into_iter().flatten() {
            waker.wake();
        }
    }

    fn put(&mut self, due: Instant, item: Item) {
        if let Item::Frame(bytes) = &item {
            self.buffered += bytes.len();
        }
        let at = self.queue.partition_point(|(other, _)| *other <= due);
        self.queue.insert(at, (due, item));
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl Network {
    pub(crate) fn new(seed: u64, nodes: usize) -> Self {
        let state = State {
            random: SmallRng::seed_from_u64(seed),
            conditions: LinkConditions::default(),
            hosts: (0..nodes).map(|place| (place, Host::On)).collect(),
            listeners: BTreeMap::new(),
            cut: BTreeSet::new(),
            slow: BTreeMap::new(),
            call_delay: Duration::ZERO,
            throttled: BTreeSet::new(),
            throttled_inbound: BTreeSet::new(),
            pipes: Vec::new(),
            delivered: 0,
            connections: 0,
        };
        Self { state: Arc::new(Mutex::new(state)), changed: Arc::new(Notify::new()) }
    }

    /// The address at which a node listens for others.
    pub(crate) fn address(place: Place) -> String {
        format!("node{place}:7000")
    }

    fn place_at(address: &str) -> Option<Place> {
        address.strip_prefix("node")?.strip_suffix(":7000")?.parse().ok()
    }

    /// Frames delivered so far.
    pub(crate) fn delivered(&self) -> u64 {
        self.state.lock().delivered
    }

    pub(crate) fn set_conditions(&self, conditions: LinkConditions) {
        self.state.lock().conditions = conditions;
    }

    /// Cuts the direction from one node to another.
    pub(crate) fn cut(&self, from: Place, to: Place) {
        self.state.lock().cut.insert((from, to));
    }

    /// Delays everything from one node to another.
    pub(crate) fn slow_down(&self, from: Place, to: Place, by: Duration) {
        self.state.lock().slow.insert((from, to), by);
    }

    /// Delays the calls between all nodes, until the network heals.
    pub(crate) fn delay_calls(&self, by: Duration) {
        self.state.lock().call_delay = by;
    }

    pub(crate) fn throttle(&self, place: Place, is_throttled: bool) {
        let throttled = &mut self.state.lock().throttled;
        if is_throttled {
            throttled.insert(place)
        } else {
            throttled.remove(&place)
        };
    }

    /// Throttles the links to a node, until the network heals.
    pub(crate) fn throttle_inbound(&self, place: Place) {
        self.state.lock().throttled_inbound.insert(place);
    }

    /// Removes all cuts and extra delays.
    pub(crate) fn heal(&self) {
        {
            let mut state = self.state.lock();
            state.cut.clear();
            state.slow.clear();
            state.call_delay = Duration::ZERO;
            state.throttled_inbound.clear();
        }
        self.wake_all(|_| true);
        self.changed.notify_waiters();
    }

    /// Resets all connections between two nodes.
    pub(crate) fn reset(&self, one: Place, other: Place) {
        self.each_pipe(|pipe| {
            if (pipe.from, pipe.to) == (one, other) || (pipe.from, pipe.to) == (other, one) {
                pipe.broken = true;
                pipe.wake();
            }
        });
    }

    /// Stalls one connection between two nodes for a while in one direction, as if its packets were lost.
    pub(crate) fn stall(&self, from: Place, to: Place, by: Duration) {
        let mut found = Vec::new();
        self.each_pipe(|pipe| {
            if (pipe.from, pipe.to) == (from, to) && !pipe.dead && !pipe.broken {
                found.push(pipe.number);
            }
        });
        let chosen = {
            let mut state = self.state.lock();
            let Some(last) = found.len().checked_sub(1) else { return };
            found[state.random.random_range(0..=last)]
        };
        let until = Instant::now() + by;
        self.each_pipe(|pipe| {
            if pipe.number == chosen {
                pipe.queue.iter_mut().for_each(|(due, _)| *due = until.max(*due));
                pipe.last_due = pipe.last_due.max(Some(until));
            }
        });
    }

    /// The process of a node has ended. The system closes its connections once its tasks are dropped.
    pub(crate) fn process_gone(&self, place: Place) {
        self.state.lock().listeners.remove(&place);
    }

    /// The machine of a node has lost power, so its connections hang. What it had sent before is in flight,
    /// or waits to be read.
    pub(crate) fn machine_gone(&self, place: Place) {
        self.process_gone(place);
        let mut random = {
            let mut state = self.state.lock();
            state.hosts.insert(place, Host::Off);
            SmallRng::seed_from_u64(state.random.random())
        };
        self.each_pipe(|pipe| {
            if pipe.from == place || pipe.to == place {
                pipe.dead = true;
            }
            if pipe.to == place {
                pipe.queue.clear();
            }
            if pipe.from == place && random.random_bool(0.5) {
                // The rest had not left the machine yet.
                let left = random.random_range(0..=pipe.queue.len());
                pipe.queue.truncate(left);
            }
        });
    }

    /// The machine of a node is on again: its old connections get a reset.
    pub(crate) fn machine_back(&self, place: Place) {
        self.state.lock().hosts.insert(place, Host::On);
        self.each_pipe(|pipe| {
            if pipe.dead && (pipe.from == place || pipe.to == place) {
                pipe.reset = true;
                pipe.wake();
            }
        });
        self.changed.notify_waiters();
    }

    fn each_pipe(&self, mut each: impl FnMut(&mut Pipe)) {
        let pipes: Vec<_> = {
            let mut state = self.state.lock();
            state.pipes.retain(|pipe| pipe.strong_count() > 0);
            state.pipes.iter().filter_map(Weak::upgrade).collect()
        };
        for pipe in pipes {
            each(&mut pipe.lock());
        }
    }

    fn wake_all(&self, which: impl Fn(&Pipe) -> bool) {
        self.each_pipe(|pipe| {
            if which(pipe) {
                pipe.wake();
            }
        });
    }

    pub(crate) fn listen(&self, place: Place) -> io::Result<Box<dyn PeerListener>> {
        let (sender, receiver) = mpsc::channel(BACKLOG);
        let mut state = self.state.lock();
        if state.listeners.get(&place).is_some_and(|listener| !listener.is_closed()) {
            return Err(io::ErrorKind::AddrInUse.into());
        }
        state.listeners.insert(place, sender);
        Ok(Box::new(SimListener { receiver }))
    }

    /// Connects like TCP: the connection is refused if no node listens, and hangs if the link is cut.
    pub(crate) async fn dial(&self, from: Place, address: &str) -> io::Result<PeerStream> {
        let to = Self::place_at(address).ok_or(io::ErrorKind::NotFound)?;
        loop {
            let changed = self.changed.notified();
            let delay = self.state.lock().delay(from, to);
            tokio::time::sleep(delay).await;
            let outcome = self.state.lock().try_dial(self, from, to);
            match outcome {
                Some(outcome) => return outcome,
                None => changed.await,
            }
        }
    }
}

impl State {
    fn delay(&mut self, from: Place, to: Place) -> Duration {
        let base = Duration::from_millis(self.random.random_range(0..=self.conditions.delay_ms));
        base + self.slow.get(&(from, to)).copied().unwrap_or_default()
    }

    fn chance(&mut self, of_10_000: u32) -> bool {
        of_10_000 > 0 && self.random.random_range(0..10_000) < of_10_000
    }

    /// `None` if the other side does not answer.
    fn try_dial(&mut self, network: &Network, from: Place, to: Place) -> Option<io::Result<PeerStream>> {
        if self.cut.contains(&(from, to)) || self.cut.contains(&(to, from)) || self.hosts[&to] == Host::Off {
            return None;
        }
        let Some(listener) = self.listeners.get(&to) else {
            return Some(Err(io::ErrorKind::ConnectionRefused.into()));
        };
        let number = 2 * self.connections;
        self.connections += 1;
        let [there, back] = [(number, from, to), (number + 1, to, from)]
            .map(|(number, from, to)| Arc::new(Mutex::new(Pipe::new(number, from, to))));
        let end = |incoming: &Arc<Mutex<Pipe>>, outgoing: &Arc<Mutex<Pipe>>, peer| {
            Box::new(SimStream {
                network: network.clone(),
                incoming: Arc::clone(incoming),
                outgoing: Arc::clone(outgoing),
                peer,
                arrival: None,
            })
        };
        let accepted = end(&there, &back, from);
        if listener.try_send(accepted).is_err() {
            return Some(Err(io::ErrorKind::ConnectionRefused.into()));
        }
        let dialled = end(&back, &there, to);
        self.pipes.extend([Arc::downgrade(&there), Arc::downgrade(&back)]);
        Some(Ok(dialled))
    }

    /// Sends one frame, or loses it.
    fn send(&mut self, pipe: &mut Pipe, frame: Bytes, kind: Option<FrameKind>) {
        let now = Instant::now();
        // The handshake is part of the connection, so only later frames are lost, repeated or reordered.
        let may_be_disturbed = matches!(kind, Some(FrameKind::Raft | FrameKind::Control));
        let conditions = self.conditions;
        if may_be_disturbed && self.chance(conditions.lost) {
            return;
        }
        let extra = if kind == Some(FrameKind::UserCall) { self.call_delay } else { Duration::ZERO };
        let delay = self.delay(pipe.from, pipe.to) + extra;
        if may_be_disturbed && self.chance(conditions.repeated) {
            let again = now + delay + self.delay(pipe.from, pipe.to) * 3;
            pipe.put(again, Item::Frame(frame.clone()));
        }
        if may_be_disturbed && self.chance(conditions.reordered) {
            let late = now + delay + self.delay(pipe.from, pipe.to) * 5;
            pipe.put(late, Item::Frame(frame));
            return;
        }
        let due = pipe.last_due.map_or(now + delay, |last| last.max(now + delay));
        let is_throttled = (self.throttled.contains(&pipe.from) || self.throttled_inbound.contains(&pipe.to))
            && kind != Some(FrameKind::Control)
            && frame.len() > 500;
        // A real sender would block. Without a limit, the backlog would outlast the fault by hours.
        let due = if is_throttled {
            (due + Duration::from_millis(frame.len() as u64)).min(now + Duration::from_secs(20)).max(due)
        } else {
            due
        };
        pipe.last_due = Some(due);
        pipe.put(due, Item::Frame(frame));
    }
}

struct SimListener {
    receiver: mpsc::Receiver<PeerStream>,
}

impl PeerListener for SimListener {
    fn accept(&mut self) -> BoxFuture<'_, io::Result<PeerStream>> {
        Box::pin(async move { self.receiver.recv().await.ok_or_else(|| io::ErrorKind::NotConnected.into()) })
    }
}

/// One end of a connection.
struct SimStream {
    network: Network,
    incoming: Arc<Mutex<Pipe>>,
    outgoing: Arc<Mutex<Pipe>>,
    peer: Place,
    /// Wakes the reader when the next frame arrives.
    arrival: Option<Pin<Box<Sleep>>>,
}

impl PeerConnection for SimStream {
    fn peer(&self) -> String {
        format!("node{}", self.peer)
    }

    fn move_to(self: Box<Self>, _runtime: &Handle) -> io::Result<PeerStream> {
        Ok(self)
    }
}

impl AsyncRead for SimStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        out: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let mut pipe = this.incoming.lock();
        loop {
            if pipe.broken {
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            if pipe.arrived.has_remaining() {
                let count = out.remaining().min(pipe.arrived.len());
                out.put_slice(&pipe.arrived.split_to(count));
                pipe.buffered -= count;
                if let Some(writer) = pipe.writer.take() {
                    writer.wake();
                }
                return Poll::Ready(Ok(()));
            }
            if !pipe.reader.as_ref().is_some_and(|reader| reader.will_wake(cx.waker())) {
                pipe.reader = Some(cx.waker().clone());
            }
            if this.network.state.lock().cut.contains(&(pipe.from, pipe.to)) {
                return Poll::Pending;
            }
            if pipe.reset && pipe.queue.is_empty() {
                return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
            }
            let Some((due, _)) = pipe.queue.front() else { return Poll::Pending };
            if *due > Instant::now() {
                let sleep = this.arrival.insert(Box::pin(tokio::time::sleep_until(*due)));
                match sleep.as_mut().poll(cx) {
                    Poll::Pending => return Poll::Pending,
                    Poll::Ready(()) => continue,
                }
            }
            match pipe.queue.pop_front() {
                Some((_, Item::Frame(bytes))) => {
                    this.network.state.lock().delivered += 1;
                    pipe.arrived = bytes;
                }
                Some((due, Item::End)) => {
                    pipe.queue.push_front((due, Item::End));
                    return Poll::Ready(Ok(()));
                }
                None => return Poll::Pending,
            }
        }
    }
}

impl AsyncWrite for SimStream {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut pipe = self.outgoing.lock();
        if pipe.broken || pipe.reset {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if pipe.buffered >= WINDOW_BYTES {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        if pipe.dead {
            // The system accepts the bytes, but they are never acknowledged.
            pipe.buffered += bytes.len();
            return Poll::Ready(Ok(bytes.len()));
        }
        pipe.partial.extend_from_slice(bytes);
        let mut state = self.network.state.lock();
        while let Some((frame, kind)) = whole_frame(&mut pipe.partial) {
            state.send(&mut pipe, frame, kind);
        }
        Poll::Ready(Ok(bytes.len()))
    }

    fn poll_flush(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close();
        Poll::Ready(Ok(()))
    }
}

impl SimStream {
    fn close(&self) {
        let mut pipe = self.outgoing.lock();
        if pipe.dead || pipe.queue.iter().any(|(_, item)| matches!(item, Item::End)) {
            return;
        }
        // After everything in flight.
        let due = pipe.queue.back().map_or_else(Instant::now, |(due, _)| *due).max(Instant::now());
        pipe.put(due, Item::End);
    }
}

impl Drop for SimStream {
    fn drop(&mut self) {
        self.close();
        // The reader is gone, so the writer gets an error.
        let mut pipe = self.incoming.lock();
        if !pipe.dead {
            pipe.broken = true;
            pipe.wake();
        }
    }
}

/// Takes the first frame, if it is complete.
fn whole_frame(bytes: &mut BytesMut) -> Option<(Bytes, Option<FrameKind>)> {
    let head = bytes.first_chunk::<FRAME_HEADER_BYTES>()?;
    let header = FrameHeader::decode(head, u32::MAX as usize).expect("nodes send frames");
    let length = FRAME_HEADER_BYTES + header.body_length;
    (bytes.len() >= length).then(|| (bytes.split_to(length).freeze(), Some(header.kind)))
}
