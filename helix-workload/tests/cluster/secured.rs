//! Secures an open cluster under load, as the manual says: each node gets a listener with TLS and logins, and
//! a certificate for the other nodes; then nodes without one are refused. No message fails.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

use helix_workload::certificates::{self, Authority};
use helix_workload::client::TopicSpec;
use helix_workload::cluster::{Cluster, DEADLINE, free_ports};
use helix_workload::flood::{self, FloodOptions, Stream, TlsTarget};
use helix_workload::progress::{Progress, line};
use helix_workload::wait;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};

use crate::support::{OrPanic, TwoLoads, await_can_stop, prepare_cluster, start_cluster};

/// Messages acknowledged between two restarts.
const MESSAGES_BETWEEN: u64 = 1000;

fn settings(cluster: &Cluster, node: u32, folder: &Path, peers: &str) -> Vec<(String, String)> {
    let (open, folder) = (cluster.kafka_address(node), folder.display());
    let settings = [
        ("listeners", format!("PLAINTEXT://{open},SASL_SSL://127.0.0.1:0")),
        ("ssl.keystore.location", folder.to_string()),
        ("sasl.enabled.mechanisms", "SCRAM-SHA-512".to_owned()),
        ("helix.peer.security", peers.to_owned()),
        ("helix.peer.ssl.keystore.location", folder.to_string()),
        ("helix.peer.ssl.truststore.location", folder.to_string()),
    ];
    settings.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Restarts one node after the other, each when it says that it can stop.
fn roll(cluster: &mut Cluster, loads: &TwoLoads, folder: &Path, peers: &str) {
    for node in cluster.ids() {
        loads.await_in_sync(cluster);
        await_can_stop(cluster, node, 200);
        cluster.stop(node).or_panic();
        cluster.set_settings(node, settings(cluster, node, folder, peers));
        cluster.start_node(node).or_panic();
        cluster.await_node(node, 3).or_panic();
        loads.await_acknowledged(MESSAGES_BETWEEN);
    }
    line(&format!("all nodes have helix.peer.security={peers}"));
}

#[test]
fn an_open_cluster_is_secured_under_load() {
    let mut cluster = start_cluster("secured", 3, &[]);
    let folder = cluster.directory().join("certificates");
    Authority::new().or_panic().write(&folder).or_panic();
    let loads = TwoLoads::start(&cluster);
    for peers in ["both", "tls"] {
        roll(&mut cluster, &loads, &folder, peers);
    }
    loads.await_in_sync(&mut cluster);
    let samples = cluster.metrics().or_panic();
    let of = |metric, listener| samples.value(&format!("{metric}{{listener=\"{listener}\"}}"));
    assert!(of("helix_listener_connections", "PLAINTEXT") > Some(0.0), "the load uses the open listener");
    assert_eq!(of("helix_listener_connections", "SASL_SSL"), Some(0.0));
    assert!(of("helix_certificate_expires_seconds", "PEERS") > Some(0.0));
    let verdict = loads.verify();
    cluster.check_alive().or_panic();
    assert!(verdict.faults.is_empty(), "{}", verdict.faults.join("\n"));
}

/// A load over TLS that trusts these authorities, and whether every request succeeded.
fn flood_over_tls(cluster: &Cluster, addresses: &[String], trusted: &[&Authority]) {
    let options = FloodOptions {
        bootstrap: cluster.bootstrap(),
        tls: Some(TlsTarget {
            bootstrap: addresses.join(","),
            client: certificates::client(trusted).or_panic(),
        }),
        // A flood does not follow leaders. With more replicas, a node that stalls for a second loses its own.
        topic: TopicSpec::new("encrypted", 12, Some(1)),
        streams: vec![Stream { rate: 300, messages: 10, ..Stream::default() }],
        warmup: Duration::ZERO,
        duration: Duration::from_secs(3),
        broker_pids: Vec::new(),
        floor_directory: None,
    };
    let report = flood::run(&options, &Progress::detect()).or_panic();
    assert_eq!(report.fault(), None);
}

/// Whether the nodes show a certificate of this authority to new clients.
fn show(addresses: &[String], trusted: &Authority) -> bool {
    let client = certificates::client(&[trusted]).or_panic();
    addresses.iter().all(|address| certificates::is_trusted(address, &client).or_panic())
}

/// A connection over TLS that stays open.
struct Session(StreamOwned<ClientConnection, TcpStream>);

impl Session {
    fn open(address: &str, trusted: &Authority) -> Self {
        let socket = TcpStream::connect(address).or_panic();
        socket.set_read_timeout(Some(DEADLINE)).or_panic();
        let name = ServerName::from(socket.peer_addr().or_panic().ip());
        let client = certificates::client(&[trusted]).or_panic();
        Self(StreamOwned::new(ClientConnection::new(client, name).or_panic(), socket))
    }

    /// How many nodes the clients of this listener are told about.
    fn brokers(&mut self) -> u32 {
        // Metadata in version 1, without a client id and for no topic.
        self.0.write_all(&[0, 0, 0, 14, 0, 3, 0, 1, 0, 0, 0, 0, 255, 255, 0, 0, 0, 0]).or_panic();
        self.0.flush().or_panic();
        let mut length = [0; 4];
        self.0.read_exact(&mut length).or_panic();
        let mut response = vec![0; u32::from_be_bytes(length) as usize];
        self.0.read_exact(&mut response).or_panic();
        u32::from_be_bytes([response[4], response[5], response[6], response[7]])
    }

    fn await_all_brokers(&mut self) {
        let listed = wait::until("all nodes on the listener with TLS", DEADLINE, || match self.brokers() {
            3 => Ok(()),
            brokers => Err(format!("it has {brokers}")),
        });
        listed.or_panic();
    }
}

/// The new certificate is signed by another authority, which clients trust before the nodes change.
#[test]
fn certificates_are_replaced_under_load() {
    let mut cluster = prepare_cluster("renewed", 3, &[]);
    let folder = cluster.directory().join("certificates");
    let (old, new) = (Authority::new().or_panic(), Authority::new().or_panic());
    old.write(&folder).or_panic();
    let mut addresses = Vec::new();
    for (node, port) in cluster.ids().into_iter().zip(free_ports(3).or_panic()) {
        let listeners = format!("PLAINTEXT://{},SSL://127.0.0.1:{port}", cluster.kafka_address(node));
        let settings = [("listeners", listeners), ("ssl.keystore.location", folder.display().to_string())];
        cluster.set_settings(node, settings.map(|(name, value)| (name.to_owned(), value)).into());
        addresses.push(format!("127.0.0.1:{port}"));
    }
    cluster.start_all().or_panic();
    assert!(show(&addresses, &old));
    // A new cluster learns of its second listeners just after its nodes are ready.
    let mut sessions: Vec<Session> = addresses.iter().map(|address| Session::open(address, &old)).collect();
    sessions.iter_mut().for_each(Session::await_all_brokers);
    new.write(&folder).or_panic();
    let replaced = wait::until("the new certificate", DEADLINE, || {
        flood_over_tls(&cluster, &addresses, &[&old, &new]);
        if show(&addresses, &new) { Ok(()) } else { Err("a node shows the old one".to_owned()) }
    });
    replaced.or_panic();
    // These connections span the change even if it came between two floods.
    sessions.iter_mut().for_each(Session::await_all_brokers);
    assert!(!show(&addresses, &old));
    flood_over_tls(&cluster, &addresses, &[&new]);
}
