//! Tests over the loopback interface.

use std::collections::VecDeque;
use std::net::{SocketAddr, TcpListener as StdListener};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use bytes::Bytes;
use helix_platform::durable::founded::{FoundedCluster, Founding, FoundingMember};
use helix_platform::entry::{Command, EntryTag};
use helix_platform::env::{Env, tcp_listener};
use helix_platform::ids::{ClusterId, Incarnation, NodeId};
use helix_platform::levels::SupportedLevels;
use helix_raft::{
    Append, Body, Durability, Entry, GroupId, HeartbeatEvent, Index, Message, MessageBody, ReplicaId, Term,
    Wake,
};
use helix_wal::{Offset, Payload};
use parking_lot::Mutex;

use super::codec::control::ControlMessage;
use super::codec::repair::RepairMessage;
use super::codec::user_call::{UserCallMessage, UserCallPart, UserRequest};
use super::codec::{control, frame};
use super::handshake::hello;
use super::handshake::hello::{Abilities, Hello, Identity, Introduction, Lane, Protocol, Refusal};
use super::outbound::streams;
use super::*;
use crate::cluster::user_calls::UserCalls;
use crate::cluster::{ClusterLink, Member};
use crate::peers::codec::control::FoundingStatus;

const CLUSTER: ClusterId = ClusterId::from_bytes([9; 16]);
/// Only failing tests wait this long.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
enum Event {
    Raft(Vec<Inbound>),
    Control(Identity, ControlMessage),
    Repair(NodeId, RepairMessage),
    UserCall(NodeId, UserCallMessage),
    Peer(PeerState),
    Heartbeat(HeartbeatEvent),
}

struct Mailbox(Mutex<Sender<Event>>);

impl Mailbox {
    fn put(&self, event: Event) {
        // The test may have ended.
        let _ = self.0.lock().send(event);
    }
}

impl PeerEvents for Mailbox {
    fn raft(&self, messages: Vec<Inbound>) {
        self.put(Event::Raft(messages));
    }
    fn control(&self, from: Identity, message: ControlMessage) {
        self.put(Event::Control(from, message));
    }
    fn repair(&self, from: NodeId, message: RepairMessage, _permit: Option<ReceivePermit>) {
        self.put(Event::Repair(from, message));
    }
    fn user_call(&self, from: NodeId, message: UserCallMessage, _permit: Option<ReceivePermit>) {
        self.put(Event::UserCall(from, message));
    }
    fn peer_state(&self, _node: NodeId, state: PeerState) {
        self.put(Event::Peer(state));
    }
    fn heartbeat(&self, event: HeartbeatEvent) {
        self.put(Event::Heartbeat(event));
    }
    fn wake(&self, _wake: Wake) {}
}

fn replica(node: i32) -> ReplicaId {
    ReplicaId(u64::from(node.unsigned_abs()) * 100)
}

fn identity(node: i32, incarnation: u64) -> Identity {
    let cluster = Some(CLUSTER);
    Identity { node: NodeId(node), replica: replica(node), incarnation: Incarnation(incarnation), cluster }
}

fn members() -> FoundedCluster {
    let members = [1, 2].map(|node| FoundingMember { node: NodeId(node), replica: replica(node) });
    FoundedCluster { cluster: CLUSTER, members: members.to_vec() }
}

/// Addresses of two nodes, and the listeners that hold them.
struct Net {
    runtime: tokio::runtime::Runtime,
    addresses: Vec<(NodeId, String)>,
    listeners: Vec<Option<StdListener>>,
    limits: PeerLimits,
    /// The newest version of the messages that nodes know.
    newest: Protocol,
    streams: usize,
}

impl Net {
    fn new() -> Self {
        let listeners: Vec<StdListener> = (0..2).map(|_| StdListener::bind("127.0.0.1:0").unwrap()).collect();
        let address = |listener: &StdListener| listener.local_addr().unwrap().to_string();
        let addresses = (1..).map(NodeId).zip(listeners.iter().map(address)).collect();
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
        let listeners = listeners.into_iter().map(Some).collect();
        let (limits, newest) = (PeerLimits::default(), Protocol::NEWEST);
        Self { runtime, addresses, listeners, limits, newest, streams: 1 }
    }

    fn start(&mut self, me: Identity) -> Node {
        let place = usize::try_from(me.node.get()).unwrap() - 1;
        let listener = self.listeners[place].take().unwrap_or_else(|| {
            let address: SocketAddr = self.addresses[place].1.parse().unwrap();
            let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
            socket.set_reuse_address(true).unwrap();
            socket.bind(&address.into()).unwrap();
            socket.listen(16).unwrap();
            socket.into()
        });
        self.start_on(listener, me)
    }

    fn start_on(&self, listener: StdListener, me: Identity) -> Node {
        let options = PeersOptions {
            me,
            about: Introduction {
                abilities: Abilities {
                    highest: self.newest,
                    ..Abilities::with_levels(SupportedLevels::default())
                },
                process: me.incarnation.get(),
                mark: 0,
            },
            env: Env::real(),
            listener: tcp_listener(listener).unwrap(),
            tls: None,
            peers: self.addresses.clone(),
            address: None,
            refuses_new_nodes: false,
            limits: self.limits,
            heartbeats: HeartbeatTiming {
                interval: Duration::from_millis(20),
                // A slow test machine must not make nodes look dead.
                timeout: TEST_TIMEOUT,
            },
            board: Arc::default(),
            data_runtime: self.runtime.handle().clone(),
        };
        let (sender, events) = channel();
        let handle =
            start(options, Arc::new(Mailbox(Mutex::new(sender))), PeerMarks::default(), self.streams)
                .unwrap();
        if me.cluster.is_some() {
            handle.join(&members());
        }
        Node { handle, events, pending: VecDeque::new() }
    }

    fn stop(&self, node: &Node) {
        self.runtime.block_on(node.handle.shutdown());
    }
}

struct Node {
    handle: PeersHandle,
    events: Receiver<Event>,
    /// Received together with an earlier message.
    pending: VecDeque<Inbound>,
}

impl Node {
    /// Waits for an event and drops the earlier ones. Others, such as heartbeats, do not prolong the wait.
    fn wait<T>(&mut self, mut wanted: impl FnMut(Event) -> Option<T>) -> T {
        let began = Instant::now();
        loop {
            let left = TEST_TIMEOUT.checked_sub(began.elapsed()).expect("no such event in time");
            let event = self.events.recv_timeout(left).expect("no event in time");
            if let Some(found) = wanted(event) {
                return found;
            }
        }
    }

    fn wait_for_peer(&mut self, wanted: impl Fn(&PeerState) -> bool) -> PeerState {
        self.wait(|event| match event {
            Event::Peer(state) if wanted(&state) => Some(state),
            _ => None,
        })
    }

    fn wait_until_connected(&mut self) {
        self.wait_for_peer(|state| matches!(state, PeerState::Connected(_)));
        self.wait_for_data_lane();
    }

    /// No event announces the data lane, and messages would be dropped.
    fn wait_for_data_lane(&self) {
        wait_until("the data lanes to connect", || {
            self.handle.roster().iter().all(|peer| peer.data.connected.and(peer.bulk.connected).is_some())
        });
    }

    /// Waits for the next message.
    fn receive(&mut self) -> Inbound {
        if self.pending.is_empty() {
            let messages = self.wait(|event| match event {
                Event::Raft(messages) => Some(messages),
                _ => None,
            });
            self.pending.extend(messages);
        }
        self.pending.pop_front().unwrap()
    }

    fn receive_control(&mut self) -> (Identity, ControlMessage) {
        self.wait(|event| match event {
            Event::Control(from, message) => Some((from, message)),
            _ => None,
        })
    }
}

/// Waits for a condition that no event announces.
fn wait_until(what: &str, condition: impl Fn() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < TEST_TIMEOUT, "waited in vain for {what}");
        std::thread::yield_now();
    }
}

fn message(to: i32, from: Identity, body: MessageBody<Command>) -> Message<Command> {
    Message {
        group: GroupId(3),
        from: from.replica,
        to: replica(to),
        from_incarnation: from.incarnation,
        to_incarnation: Incarnation(0),
        term: Term(4),
        body,
    }
}

fn append(index: u64, chunks: Vec<Bytes>) -> MessageBody<Command> {
    let command = Command {
        tag: EntryTag::Data,
        base_offset: Offset(index),
        offset_count: 1,
        max_timestamp_ms: 5,
        payload: Payload::from_chunks(chunks),
    };
    let body = Body::Data(command);
    let entry = Entry { index: Index(index), term: Term(4), prev_term: Term(4), body };
    MessageBody::Append(Append {
        seq: index,
        prev_index: Index(index - 1),
        prev_term: Term(4),
        entries: vec![entry],
        commit: Index(0),
        required: Durability::PageCache,
        verify_through: None,
    })
}

#[test]
fn messages_arrive_on_the_control_and_data_lanes() {
    let mut net = Net::new();
    let (mut one, mut two) = (net.start(identity(1, 1)), net.start(identity(2, 1)));
    one.wait_until_connected();
    two.wait_until_connected();

    let long = vec![Bytes::from(vec![1; 300_000]), Bytes::from_static(b"tail")];
    for body in [append(7, long), MessageBody::TimeoutNow] {
        let sent = message(2, identity(1, 1), body);
        one.handle.send_raft(sent.clone());
        assert_eq!(two.receive().message, sent);
    }
    let request = ControlMessage::Request { id: 1, command: vec![1, 2, 3] };
    two.handle.send_control(NodeId(1), &request).unwrap();
    assert_eq!(one.receive_control(), (identity(2, 1), request));
    assert_eq!(
        one.handle.send_control(NodeId(9), &ControlMessage::Leaders(vec![])),
        Err(NotSent::UnknownNode)
    );
    net.stop(&one);
    net.stop(&two);
}

#[test]
fn a_full_receiver_pauses_the_data_lane_but_not_the_control_lane() {
    let mut net = Net::new();
    net.limits.receive_budget_bytes = 100_000;
    let (mut one, mut two) = (net.start(identity(1, 1)), net.start(identity(2, 1)));
    one.wait_until_connected();
    for index in 1..=3 {
        let body = append(index, vec![Bytes::from(vec![1; 80_000])]);
        one.handle.send_raft(message(2, identity(1, 1), body));
    }
    let mut held = two.receive();
    assert_eq!(held.message.body.name(), "append");
    // While the first append is held, the second is not read. Votes still arrive.
    one.handle.send_raft(message(2, identity(1, 1), MessageBody::TimeoutNow));
    assert_eq!(two.receive().message.body.name(), "timeout-now");
    assert!(two.handle.receive_bytes_held() > 80_000);
    for index in 2..=3 {
        drop(held);
        held = two.receive();
        let MessageBody::Append(append) = &held.message.body else { panic!("not an append") };
        assert_eq!(append.prev_index, Index(index - 1));
    }
    drop(held);
    assert_eq!(two.handle.receive_bytes_held(), 0);
    net.stop(&one);
    net.stop(&two);
}

#[test]
fn small_messages_do_not_wait_for_large_payloads_of_other_groups() {
    let mut net = Net::new();
    (net.limits.bulk_bytes, net.limits.receive_budget_bytes) = (50_000, 100_000);
    let (mut one, mut two) = (net.start(identity(1, 1)), net.start(identity(2, 1)));
    one.wait_until_connected();
    let send = |group, index, bytes| {
        let body = append(index, vec![Bytes::from(vec![1; bytes]), Bytes::from_static(b"tail")]);
        let message = Message { group: GroupId(group), ..message(2, identity(1, 1), body) };
        one.handle.send_raft(message.clone());
        message
    };
    let first = send(1, 1, 80_000);
    let held = two.receive();
    assert_eq!(held.message, first);
    // While the first append is held, the payloads of the second are not read.
    let large = send(1, 2, 80_000);
    let same_group = send(1, 3, 10);
    let other_group = send(2, 1, 10);
    assert_eq!(two.receive().message, other_group);
    drop(held);
    assert_eq!(two.receive().message, large);
    assert_eq!(two.receive().message, same_group);
    assert!(send(1, 4, 10) == two.receive().message);
    assert_eq!(two.handle.receive_bytes_held(), 0);
    // The last message of each lane may not be counted yet.
    let status = &one.handle.roster()[0];
    assert!(status.bulk.sent_messages >= 1 && status.data.sent_messages >= 4, "{status:?}");
    net.stop(&one);
    net.stop(&two);
}

#[test]
fn a_stopped_process_is_detected_and_its_successor_is_connected() {
    let mut net = Net::new();
    let (mut one, two) = (net.start(identity(1, 1)), net.start(identity(2, 1)));
    one.wait_until_connected();
    net.stop(&two);
    drop(two);
    one.wait_for_peer(|state| *state == PeerState::Lost);
    one.wait_for_peer(|state| *state == PeerState::Refused);
    one.handle.send_raft(message(2, identity(1, 1), MessageBody::TimeoutNow));
    assert!(one.handle.roster()[0].control.dropped_messages > 0);

    let mut two = net.start(identity(2, 2));
    // The two events may come in either order.
    let (mut connected, mut restarted) = (None, None);
    one.wait(|event| {
        match event {
            Event::Peer(PeerState::Connected(identity)) => connected = Some(identity),
            Event::Heartbeat(HeartbeatEvent::Incarnation(replica, Incarnation(2))) => {
                restarted = Some(replica);
            }
            _ => {}
        }
        connected.zip(restarted)
    });
    assert_eq!((connected, restarted), (Some(identity(2, 2)), Some(replica(2))));
    // Messages for the old process do not reach the new one.
    two.wait_until_connected();
    one.wait_for_data_lane();
    for incarnation in [1, 2] {
        let mut sent = message(2, identity(1, 1), append(incarnation, vec![]));
        sent.to_incarnation = Incarnation(incarnation);
        one.handle.send_raft(sent);
    }
    assert_eq!(two.receive().message.to_incarnation, Incarnation(2));
    net.stop(&one);
    net.stop(&two);
}

#[test]
fn a_disk_restored_from_a_copy_is_refused() {
    let mut net = Net::new();
    let (mut one, two) = (net.start(identity(1, 1)), net.start(identity(2, 7)));
    one.wait_until_connected();
    net.stop(&two);
    drop(two);
    let mut restored = net.start(identity(2, 3));
    let state = restored.wait_for_peer(|state| matches!(state, PeerState::Rejected(_)));
    let PeerState::Rejected(refusal) = state else { panic!("the node was accepted") };
    assert!(refusal.to_string().contains("start number 3"), "{refusal}");
    net.stop(&one);
    net.stop(&restored);
}

#[test]
fn the_disk_of_a_node_that_has_left_is_refused() {
    let mut net = Net::new();
    let one = net.start(identity(1, 1));
    one.handle.follow(&[], &[(replica(2), NodeId(2))].into());
    let mut two = net.start(identity(2, 1));
    let state =
        two.wait_for_peer(|state| matches!(state, PeerState::Rejected(_) | PeerState::Connected { .. }));
    assert_eq!(state, PeerState::Rejected(Refusal::Removed { node: NodeId(2) }));
    net.stop(&one);
    net.stop(&two);
}

#[test]
fn blank_nodes_only_exchange_founding_messages() {
    let mut net = Net::new();
    let blank = |node| Identity { cluster: None, ..identity(node, 1) };
    let (mut one, mut two) = (net.start(blank(1)), net.start(blank(2)));
    one.wait_for_peer(|state| matches!(state, PeerState::Connected(_)));
    let founding = ControlMessage::Founding(FoundingStatus { peers: vec![], founding: Founding::Blank });
    one.handle.send_control(NodeId(2), &ControlMessage::Leaders(vec![])).unwrap();
    one.handle.send_control(NodeId(2), &founding).unwrap();
    assert_eq!(two.receive_control().1, founding);
    one.handle.join(&members());
    two.handle.join(&members());
    // Only nodes of one cluster have a data lane.
    one.wait_for_data_lane();
    wait_until("node 2 to join", || {
        one.handle.identity_of(NodeId(2)).and_then(|identity| identity.cluster).is_some()
    });
    one.handle.send_control(NodeId(2), &ControlMessage::Leaders(vec![])).unwrap();
    assert_eq!(two.receive_control().1, ControlMessage::Leaders(vec![]));
    net.stop(&one);
    net.stop(&two);
}

#[test]
fn other_programs_on_the_peer_port_do_no_harm() {
    use std::io::{Read, Write};

    let mut net = Net::new();
    let mut one = net.start(identity(1, 1));
    for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0xff; 64], b""] {
        let mut stream = std::net::TcpStream::connect(&net.addresses[0].1).unwrap();
        stream.write_all(bytes).unwrap();
        stream.shutdown(std::net::Shutdown::Write).unwrap();
        let mut response = Vec::new();
        // The connection may be closed with or without a reset.
        let _ = stream.read_to_end(&mut response);
        assert!(response.is_empty());
    }
    // A node of another version gets a response.
    let mut stream = std::net::TcpStream::connect(&net.addresses[0].1).unwrap();
    stream.write_all(&frame::encode(frame::FrameKind::Hello, b"HLXP\x63\x00something").unwrap()).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    let response = hello::decode_answer(&response[frame::FRAME_HEADER_BYTES..]);
    assert_eq!(response, Ok(hello::HelloResponse::Refused(Refusal::OtherVersion)));

    let two = net.start(identity(2, 1));
    one.wait_until_connected();
    net.stop(&one);
    net.stop(&two);
}

#[test]
fn silent_connections_make_room_for_those_of_nodes() {
    use std::io::{Read, Write};

    let mut net = Net::new();
    let one = net.start(identity(1, 1));
    let connect = || std::net::TcpStream::connect(&net.addresses[0].1).unwrap();
    let _silent: Vec<_> = (0..100).map(|_| connect()).collect();
    let mut stream = connect();
    stream.write_all(&frame::encode(frame::FrameKind::Hello, b"HLXP\x63\x00something").unwrap()).unwrap();
    let mut response = Vec::new();
    stream.read_to_end(&mut response).unwrap();
    assert!(!response.is_empty(), "the first attempt is answered");
    net.stop(&one);
}

#[test]
fn repair_requests_and_responses_arrive() {
    let mut net = Net::new();
    let (mut one, mut two) = (net.start(identity(1, 1)), net.start(identity(2, 1)));
    one.wait_until_connected();
    two.wait_until_connected();
    let repair_event = |event| match event {
        Event::Repair(from, message) => Some((from, message)),
        _ => None,
    };
    let ask = RepairMessage::Ask { id: 5, group: GroupId(3), first: Index(7), last: Index(9) };
    one.handle.send_repair(NodeId(2), &ask).unwrap();
    assert_eq!(two.wait(repair_event), (NodeId(1), ask));
    let MessageBody::Append(append) = append(7, vec![Bytes::from_static(b"records")]) else {
        panic!("not an append")
    };
    let entries = append.entries.into_iter().map(|entry| (Offset(7), entry)).collect();
    let response = RepairMessage::Answer { id: 5, entries };
    two.handle.send_repair(NodeId(1), &response).unwrap();
    assert_eq!(one.wait(repair_event), (NodeId(2), response));
    net.stop(&one);
    net.stop(&two);
}

#[test]
fn requests_of_users_reach_a_node_of_the_oldest_protocol() {
    let message = UserCallMessage { id: 7, part: UserCallPart::Response, body: Bytes::from_static(b"all") };
    let mut net = Net::new();
    let mut one = net.start(identity(1, 1));
    net.newest = Protocol::OLDEST;
    let mut two = net.start(identity(2, 1));
    one.wait_until_connected();
    two.wait_until_connected();
    assert_eq!(one.handle.protocol_with(NodeId(2)), Some(Protocol(17)));
    one.handle.send_user_call(NodeId(2), &message).unwrap();
    let received = two.wait(|event| match event {
        Event::UserCall(from, message) => Some((from, message)),
        _ => None,
    });
    assert_eq!(received, (NodeId(1), message));
    net.stop(&one);
    net.stop(&two);
}

/// What node 2 with disk 200 says of itself in cluster `[9; 16]`.
const OLD_IDENTITY: &[u8] = b"\x04\xc8\x01\x04\x01\t\t\t\t\t\t\t\t\t\t\t\t\t\t\t\t";
/// Protocols 3 to 15, levels 1 to 20, process 8 and mark 50.
const OLD_INTRODUCTION: &[u8] = b"\x03\x0f\x01\x0dhelix.version\x01\x14\x08\x32";

#[test]
fn a_caller_of_a_release_before_0_4_0_is_refused_and_its_cluster_is_noted() {
    use std::io::{Read, Write};

    let first = [b"HLXP\x03\0\0", OLD_IDENTITY, b"\x02"].concat();
    let extensible = [b"HLXP\x04\0\0", OLD_IDENTITY, b"\x02", OLD_INTRODUCTION, b"\0"].concat();
    for old_hello in [first, extensible] {
        let mut net = Net::new();
        let one = net.start(Identity { cluster: None, ..identity(1, 1) });
        let mut stream = std::net::TcpStream::connect(&net.addresses[0].1).unwrap();
        stream.write_all(&frame::encode(frame::FrameKind::Hello, &old_hello).unwrap()).unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        assert_eq!(&response[frame::FRAME_HEADER_BYTES..], b"HLXP\x04\0\x01\x01\x05", "OtherVersion");
        // A blank node founds no cluster while another one calls it.
        let callers = Vec::from_iter(one.handle.other_clusters().iter().map(|it| (it.node, it.cluster)));
        assert_eq!(callers, [(NodeId(2), CLUSTER)]);
        net.stop(&one);
    }
}

#[test]
fn a_peer_of_a_release_before_0_4_0_counts_as_running_until_it_is_upgraded() {
    use std::io::Write;

    let refusal_in_first_format = b"HLXP\x03\0\x01\x05".to_vec();
    let welcome = [b"HLXP\x04\0\0", OLD_IDENTITY, OLD_INTRODUCTION].concat();
    for old_response in [refusal_in_first_format, welcome] {
        let mut net = Net::new();
        let mut one = net.start(Identity { cluster: None, ..identity(1, 1) });
        let response = frame::encode(frame::FrameKind::HelloResponse, &old_response).unwrap();
        let (mut stream, _) = net.listeners[1].as_ref().unwrap().accept().unwrap();
        stream.write_all(&response).unwrap();
        assert_eq!(one.wait_for_peer(|_| true), PeerState::Rejected(Refusal::OtherVersion));
        assert_eq!(one.handle.outdated_nodes(), [NodeId(2)]);
        assert_eq!(one.handle.refusal_by(NodeId(2)), Some(Refusal::OtherVersion));

        let two = net.start(identity(2, 5));
        one.wait_for_peer(|state| matches!(state, PeerState::Connected(_)));
        assert_eq!(one.handle.outdated_nodes(), []);
        net.stop(&one);
        net.stop(&two);
    }
}

#[test]
fn a_node_hears_that_nobody_waits_for_its_response() {
    let mut net = Net::new();
    let (mut one, mut two) = (net.start(identity(1, 1)), net.start(identity(2, 1)));
    one.wait_until_connected();
    two.wait_until_connected();
    let (handle, supported) = (Arc::new(one.handle), SupportedLevels::default());
    let me = Member { node: NodeId(1), disk: replica(1), supported };
    let calls = UserCalls::new(ClusterLink::new(Some(Arc::clone(&handle)), me), &Env::real());
    let request = UserRequest {
        user: "alice".to_owned(),
        host: String::new(),
        client_id: String::new(),
        api_key: 16,
        version: 4,
        limit_ms: u32::MAX,
    };
    net.runtime.block_on(async {
        let call = std::pin::pin!(calls.call(NodeId(2), request.clone(), Bytes::new()));
        assert!(futures_util::poll!(call).is_pending());
    });
    let mut received = || {
        two.wait(|event| match event {
            Event::UserCall(_, message) => Some((message.id, message.part)),
            _ => None,
        })
    };
    let (id, first) = received();
    // The request has an expiry if the first heartbeat has been answered by now.
    let (UserCallPart::Request(sent) | UserCallPart::ExpiringRequest(sent, _)) = first else {
        panic!("not a request: {first:?}")
    };
    assert_eq!(sent, request);
    assert_eq!(received(), (id, UserCallPart::Abandoned));
    net.runtime.block_on(handle.shutdown());
    net.stop(&two);
}

#[test]
fn a_second_process_does_not_take_the_place_of_a_running_node() {
    let mut net = Net::new();
    let (mut one, mut two) = (net.start(identity(1, 1)), net.start(identity(2, 1)));
    two.wait_until_connected();
    // Node 1 has heard node 2 once its heartbeats show the incarnation. That may be before its own connection
    // is up, so a wait for `Connected` could drop this event.
    one.wait(|event| matches!(event, Event::Heartbeat(HeartbeatEvent::Incarnation(..))).then_some(()));
    wait_until("node 1 to connect", || one.handle.identity_of(NodeId(2)).is_some());
    let copied = Identity { replica: ReplicaId(299), ..identity(2, 1) };
    let mut second = net.start_on(StdListener::bind("127.0.0.1:0").unwrap(), copied);
    let refused = second.wait(|event| match event {
        Event::Peer(PeerState::Rejected(refusal)) => Some(refusal),
        Event::Peer(PeerState::Connected(_)) => panic!("the second process was accepted"),
        _ => None,
    });
    assert_eq!(refused, Refusal::NodeIsRunning { node: NodeId(2) });
    assert_eq!(one.handle.replica_on(NodeId(2)), Some(replica(2)));
    for node in [&one, &two, &second] {
        net.stop(node);
    }
}

/// If the node closed the connection, the sender would repeat the message on the next one for ever.
#[test]
fn messages_of_a_later_release_are_ignored_and_counted() {
    use std::io::{Read as _, Write as _};
    let mut net = Net::new();
    let mut one = net.start(identity(1, 1));
    let mut stream = std::net::TcpStream::connect(&net.addresses[0].1).unwrap();
    let abilities = Abilities::with_levels(SupportedLevels::default());
    let about = Introduction { abilities, process: 1, mark: 0 };
    let hello = Hello { lane: Lane::Control, from: identity(2, 1), to: NodeId(1), about, address: None };
    stream.write_all(&hello::encode_hello(&hello).unwrap()).unwrap();
    let mut header = [0; frame::FRAME_HEADER_BYTES];
    stream.read_exact(&mut header).unwrap();
    let known = ControlMessage::Request { id: 1, command: vec![1, 2, 3] };
    for bytes in [
        frame::encode(frame::FrameKind::Control, &[200, 1, 5]).unwrap(),
        frame::encode(frame::FrameKind::Unknown, b"a new kind of frame").unwrap(),
        control::encode(&known).unwrap(),
    ] {
        stream.write_all(&bytes).unwrap();
    }
    assert_eq!(one.receive_control(), (identity(2, 1), known));
    assert_eq!(one.handle.unknown_messages(), 2);
    net.stop(&one);
}

#[test]
fn groups_keep_their_order_on_several_streams() {
    let mut net = Net::new();
    (net.limits.bulk_bytes, net.streams) = (50_000, 4);
    let one = net.start(identity(1, 1));
    net.streams = 1;
    let mut two = net.start(identity(2, 1));
    let counts = || one.handle.roster().pop().map(|it| [it.data.connections, it.bulk.connections]);
    wait_until("all streams", || counts() == Some([4; 2]));
    for (index, group) in (1..=6).flat_map(|index| (0..8).map(move |group| (index, GroupId(group)))) {
        let body = append(index, vec![Bytes::from(vec![1; [10, 80_000][index as usize % 2]])]);
        one.handle.send_raft(Message { group, ..message(2, identity(1, 1), body) });
    }
    let mut received = [0; 8];
    while received != [6; 8] {
        let Message { group, body: MessageBody::Append(append), .. } = two.receive().message else {
            panic!("not an append")
        };
        received[group.0 as usize] += 1;
        assert_eq!(append.seq, received[group.0 as usize]);
    }
    assert_eq!(counts(), Some([4; 2]));
    net.stop(&one);
    net.stop(&two);
}

#[test]
fn busy_groups_get_the_streams_in_turn() {
    let choice = streams::StreamChoice::new(3);
    let calls = [(9, false), (3, true), (6, true), (9, true), (6, false), (12, true), (9, true)];
    assert_eq!(
        calls.map(|(group, has_records)| choice.of(GroupId(group), has_records)),
        [0, 0, 1, 2, 1, 0, 2]
    );
}
