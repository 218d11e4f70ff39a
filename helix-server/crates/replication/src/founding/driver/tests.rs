//! Tests over the loopback interface, with disks in memory.

use std::convert::Infallible;
use std::net::TcpListener;
use std::sync::Arc;

use helix_platform::durable::state::WriteMode;
use helix_platform::durable::state::file::start;
use helix_platform::durable::state::start::StartContext;
use helix_platform::env::{Env, tcp_listener};
use helix_platform::ids::ReplicaId;
use helix_platform::levels::SupportedLevels;
use helix_raft::{HeartbeatEvent, Wake};
use helix_wal::disk::FaultyDisk;
use tokio::sync::mpsc::{Sender, channel};

use super::*;
use crate::peers::codec::repair::RepairMessage;
use crate::peers::codec::user_call::UserCallMessage;
use crate::peers::handshake::hello::{Abilities, Introduction};
use crate::peers::{
    self, HeartbeatTiming, Inbound, PeerEvents, PeerLimits, PeerMarks, PeersOptions, ReceivePermit,
};

struct Mailbox {
    founding: Sender<FoundingEvent>,
}

impl PeerEvents for Mailbox {
    fn raft(&self, _messages: Vec<Inbound>) {}
    fn control(&self, from: Identity, message: ControlMessage) {
        if let ControlMessage::Founding(status) = message {
            // Statuses are repeated, and the test may have ended.
            let _ = self.founding.try_send(FoundingEvent::Status(from, status));
        }
    }
    fn repair(&self, _from: NodeId, _message: RepairMessage, _permit: Option<ReceivePermit>) {}
    fn user_call(&self, _from: NodeId, _message: UserCallMessage, _permit: Option<ReceivePermit>) {}
    fn peer_state(&self, node: NodeId, state: PeerState) {
        // The test may have ended.
        let _ = self.founding.try_send(FoundingEvent::Peer(node, state));
    }
    fn heartbeat(&self, _event: HeartbeatEvent) {}
    fn wake(&self, _wake: Wake) {}
}

struct Node {
    state: StateFile,
    events: Receiver<FoundingEvent>,
    peers: PeersHandle,
}

fn node(disk: &FaultyDisk, number: i32, listener: TcpListener, listed: &[(NodeId, String)]) -> Node {
    let around = StartContext {
        node: NodeId(number),
        mode: WriteMode::Fsync,
        boot: None,
        page_cache_outlives_process: true,
        file_system: None,
        fresh_replica: ReplicaId(u64::from(number.unsigned_abs()) * 100),
    };
    let starting = start(Arc::new(disk.clone()), &around, |_, _, _| {}).unwrap();
    let state = starting.begin_writing(WriteMode::Fsync, || Ok::<_, Infallible>(())).unwrap();
    let (founding, events) = channel(64);
    let known = state.state();
    let me = Identity {
        node: known.node,
        replica: known.replica,
        incarnation: known.incarnation,
        cluster: known.founding.founded().map(|record| record.cluster),
    };
    let options = PeersOptions {
        me,
        about: Introduction {
            abilities: Abilities::with_levels(SupportedLevels::default()),
            process: 0,
            mark: 0,
        },
        env: Env::real(),
        listener: tcp_listener(listener).unwrap(),
        tls: None,
        peers: listed.to_vec(),
        address: None,
        refuses_new_nodes: false,
        limits: PeerLimits::default(),
        heartbeats: HeartbeatTiming { interval: Duration::from_millis(50), timeout: Duration::from_secs(60) },
        board: Arc::default(),
        data_runtime: tokio::runtime::Handle::current(),
    };
    let peers = peers::start(options, Arc::new(Mailbox { founding }), PeerMarks::default(), 1).unwrap();
    Node { state, events, peers }
}

async fn found(mut node: Node, listed: &[NodeId]) -> (Node, FoundedCluster) {
    let record =
        Search::new(&node.peers, listed).run(&Env::real(), &mut node.state, &mut node.events).await.unwrap();
    assert_eq!(node.state.state().founding, Founding::Founded(record.clone()));
    node.peers.join(&record);
    (node, record)
}

/// Founds a cluster and then answers nodes that are still looking for it, as a running node does.
async fn found_and_answer(node: Node, listed: &[NodeId]) -> FoundedCluster {
    let (mut node, record) = found(node, listed).await;
    let (known, listed) = (record.clone(), listed.to_vec());
    tokio::spawn(async move {
        while let Some(event) = node.events.recv().await {
            if let FoundingEvent::Status(from, status) = event
                && let Some(message) = answer(&known, &listed, &from, &status)
            {
                // The other node announces its status again.
                let _ = node.peers.send_control(from.node, &message);
            }
        }
    });
    record
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_processes_found_one_cluster() {
    let listeners: Vec<TcpListener> = (0..3).map(|_| TcpListener::bind("127.0.0.1:0").unwrap()).collect();
    let address = |listener: &TcpListener| listener.local_addr().unwrap().to_string();
    let listed: Vec<(NodeId, String)> = (1..).map(NodeId).zip(listeners.iter().map(address)).collect();
    let ids: Vec<NodeId> = listed.iter().map(|(id, _)| *id).collect();
    let disks: Vec<FaultyDisk> = (0..3).map(FaultyDisk::new).collect();
    let mut nodes = (1..)
        .zip(listeners)
        .zip(&disks)
        .map(|((number, listener), disk)| node(disk, number, listener, &listed));
    let mut next = || found_and_answer(nodes.next().unwrap(), &ids);
    let (first, second, third) = tokio::join!(next(), next(), next());
    assert_eq!(first.members.len(), 3);
    assert_eq!(first, second);
    assert_eq!(first, third);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_single_node_founds_a_cluster_and_finds_it_after_a_restart() {
    let disk = FaultyDisk::new(1);
    let listener = || TcpListener::bind("127.0.0.1:0").unwrap();
    let (first, record) = found(node(&disk, 1, listener(), &[]), &[]).await;
    first.peers.shutdown().await;
    let (restarted, same) = found(node(&disk, 1, listener(), &[]), &[]).await;
    assert_eq!(record, same);
    assert_eq!(record.members.len(), 1);
    restarted.peers.shutdown().await;
}
