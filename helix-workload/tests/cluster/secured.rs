//! Secures an open cluster under load, as the manual says: each node gets a listener with TLS and logins, and
//! a certificate for the other nodes; then nodes without one are refused. No message fails.

use std::path::Path;
use std::time::Duration;

use helix_workload::certificates::{self, Authority};
use helix_workload::client::TopicSpec;
use helix_workload::cluster::{Cluster, free_ports};
use helix_workload::flood::{self, FloodOptions, Stream, TlsTarget};
use helix_workload::progress::{Progress, line};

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
        topic: TopicSpec::new("encrypted", 12, Some(3)),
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
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !show(&addresses, &new) {
                flood_over_tls(&cluster, &addresses, &[&old, &new]);
            }
        });
        new.write(&folder).or_panic();
    });
    assert!(!show(&addresses, &old));
    flood_over_tls(&cluster, &addresses, &[&new]);
}
