//! Sends malformed input to every port: no node crashes, memory stays bounded, and other clients are not
//! affected.
//!
//! `HELIX_HOSTILE` sets the number of inputs (default 5,000): random bytes, truncated and oversized frames,
//! crafted lengths in every supported API, and logins that go wrong. `HELIX_SEED` repeats a run.
//! `HELIX_MEMORY_GROWTH_MB` (default 96) limits the growth of the largest node's peak memory.

mod inputs;
mod requests;

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use self::inputs::{Inputs, Socket, framed};
use self::requests::{TOPIC, valid_requests};
use hdrhistogram::Histogram;
use helix_workload::certificates::Authority;
use helix_workload::client::{ClusterClient, TopicSpec};
use helix_workload::cluster::{Cluster, DEADLINE, free_ports};
use helix_workload::engine::{Load, LoadOptions};
use helix_workload::process::usage_of_all;
use helix_workload::profile::{Execution, ProducerShape, Profile};
use helix_workload::progress::{Progress, line};
use helix_workload::reader::{self, ReadCounters};
use helix_workload::verify;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::support::{OrPanic, prepare_cluster, variable};

const SENDERS: u64 = 4;
const OTHER_TOPIC: &str = "bystander";
/// Low enough that latencies show what the nodes do, and not a queue of the client.
const OTHER_CLIENT_RATE: u32 = 1000;
/// What the other client writes before the malformed input begins.
const UNDISTURBED_MESSAGES: u64 = 5000;
/// How long to wait for a response or the end of the connection. A timeout is not an error.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(500);

/// The addresses of each node for clients, for clients that log in, for those with TLS, for peers and for
/// HTTP.
type Addresses = Vec<[SocketAddr; 5]>;

/// Starts a cluster with all kinds of listeners.
fn start(name: &str) -> (Cluster, Addresses) {
    let mut cluster = prepare_cluster(name, 3, &[("auto.create.topics.enable", "false")]);
    let folder = cluster.directory().join("certificates");
    Authority::new().or_panic().write(&folder).or_panic();
    let parse = |address: String| address.parse().or_panic();
    let mut addresses = Vec::new();
    for (id, ports) in cluster.ids().into_iter().zip(free_ports(6).or_panic().chunks(2)) {
        let [login, tls] = [ports[0], ports[1]].map(|port| format!("127.0.0.1:{port}"));
        let open = cluster.kafka_address(id);
        let settings = [
            ("listeners", format!("PLAINTEXT://{open},SASL_PLAINTEXT://{login},SSL://{tls}")),
            ("ssl.keystore.location", folder.display().to_string()),
            ("sasl.enabled.mechanisms", "SCRAM-SHA-512".to_owned()),
            ("helix.peer.security", "plain".to_owned()),
        ];
        cluster.set_settings(id, settings.map(|(name, value)| (name.to_owned(), value)).into());
        addresses.push([open, login, tls, cluster.peer_address(id), cluster.http_address(id)].map(parse));
    }
    cluster.start_all().or_panic();
    (cluster, addresses)
}

/// Sends one input on a new connection. Returns whether the node sent anything back. Errors after connecting
/// are ignored, because the node may close the connection at any time.
fn send(address: SocketAddr, input: &[u8], timeout: Duration) -> bool {
    let mut stream = TcpStream::connect_timeout(&address, DEADLINE)
        .unwrap_or_else(|error| panic!("{address} no longer accepts connections: {error}"));
    let _ = stream.set_read_timeout(Some(timeout));
    let _ = stream.set_write_timeout(Some(timeout));
    let _ = stream.write_all(input);
    let _ = stream.shutdown(Shutdown::Write);
    let mut response = [0; 64 * 1024];
    let mut with_response = false;
    while let Ok(count @ 1..) = stream.read(&mut response) {
        with_response |= count > 0;
    }
    with_response
}

/// A client that must not be affected.
fn start_other_client(client: &ClusterClient, message_size: usize) -> Load {
    let topic = TopicSpec::new(OTHER_TOPIC, 3, Some(3));
    client.ensure_topic(&topic, DEADLINE).or_panic();
    let hostile = TopicSpec::new(TOPIC, 3, Some(3));
    client.ensure_topic(&hostile, DEADLINE).or_panic();
    Load::start(LoadOptions {
        bootstrap: client.bootstrap().to_owned(),
        topic: OTHER_TOPIC.into(),
        partitions: 3,
        profile: Profile {
            name: OTHER_TOPIC.into(),
            producer: ProducerShape { threads: 1, inflight: 20, message_size, linger_ms: 5 },
            execution: Execution::default(),
        },
        idempotent: true,
        messages_per_producer: None,
        messages_per_second: OTHER_CLIENT_RATE,
        timeline: true,
        client_settings: Vec::new(),
    })
    .or_panic()
}

fn read_everything(client: &ClusterClient) -> u64 {
    let ranges = reader::whole_topic(client, OTHER_TOPIC).or_panic();
    let counters = ReadCounters::default();
    reader::read(client.bootstrap(), OTHER_TOPIC, &ranges, &counters, |_, _, _| {}).or_panic();
    counters.records.into_inner()
}

struct InputCounts {
    sent: AtomicU64,
    with_response: AtomicU64,
}

fn send_inputs(addresses: &Addresses, mut random: SmallRng, count: u64, counts: &InputCounts) {
    let mut inputs = Inputs::new(SmallRng::seed_from_u64(random.random()));
    for _ in 0..count {
        let (socket, input) = inputs.next();
        let [kafka, login, tls, peers, http] = addresses[random.random_range(0..addresses.len())];
        let address = match socket {
            Socket::Kafka => kafka,
            Socket::Login => login,
            Socket::Tls => tls,
            Socket::Peers => peers,
            Socket::Http => http,
        };
        if send(address, &input, RESPONSE_TIMEOUT) {
            counts.with_response.fetch_add(1, Ordering::Relaxed);
        }
        counts.sent.fetch_add(1, Ordering::Relaxed);
    }
}

/// The 99th percentile of the other client's latency since the last call.
fn p99_ms(load: &Load) -> f64 {
    let mut latencies_us = Histogram::new(3).or_panic();
    load.take_latencies(&mut latencies_us);
    latencies_us.value_at_quantile(0.99) as f64 / 1e3
}

/// Checks that the valid requests from which the inputs are made really get responses.
fn check_valid_requests(addresses: &Addresses) {
    for (request, _) in valid_requests() {
        let has_response = send(addresses[0][0], &framed(&request), DEADLINE);
        assert!(has_response, "a valid request got no response: {request:?}");
    }
}

/// The largest peak memory of any node.
fn peak_mb(cluster: &Cluster) -> f64 {
    usage_of_all(&cluster.pids()).or_panic().peak_bytes as f64 / 1e6
}

fn check(cluster: &mut Cluster, bound_mb: f64) -> f64 {
    cluster.check_alive().or_panic();
    let peak_mb = peak_mb(cluster);
    assert!(peak_mb <= bound_mb, "a node used {peak_mb:.0} MB, more than {bound_mb:.0} MB");
    peak_mb
}

#[test]
fn malformed_input_harms_neither_nodes_nor_clients() {
    let count: u64 = variable("HELIX_HOSTILE", 5_000);
    let seed: u64 = variable("HELIX_SEED", rand::random());
    let growth_mb: f64 = variable("HELIX_MEMORY_GROWTH_MB", 96.0);
    let (mut cluster, addresses) = start("hostile-input");
    let client = ClusterClient::new(&cluster.bootstrap()).or_panic();
    let mut load = start_other_client(&client, 200);
    load.begin_measuring();
    while load.progress().acknowledged < UNDISTURBED_MESSAGES {
        assert_eq!(load.progress().failed, 0);
        read_everything(&client);
    }
    let undisturbed_p99_ms = p99_ms(&load);
    let before_mb = peak_mb(&cluster);
    let bound_mb = before_mb + growth_mb;
    line(&format!("{count} malformed inputs, HELIX_SEED={seed}"));
    let counts = InputCounts { sent: AtomicU64::new(0), with_response: AtomicU64::new(0) };
    let stage = Progress::detect().stage("malformed input", Some(count));
    check_valid_requests(&addresses);
    std::thread::scope(|scope| {
        let mut random = SmallRng::seed_from_u64(seed);
        let senders: Vec<_> = (0..SENDERS)
            .map(|sender| {
                let own = count / SENDERS + u64::from(sender < count % SENDERS);
                let random = SmallRng::seed_from_u64(random.random());
                let (addresses, counts) = (&addresses, &counts);
                scope.spawn(move || send_inputs(addresses, random, own, counts))
            })
            .collect();
        while !senders.iter().all(std::thread::ScopedJoinHandle::is_finished) {
            check(&mut cluster, bound_mb);
            read_everything(&client);
            stage.set(counts.sent.load(Ordering::Relaxed));
        }
    });
    stage.finish();
    let disturbed_p99_ms = p99_ms(&load);
    let peak_mb = check(&mut cluster, bound_mb);
    cluster.await_ready().or_panic();
    let outcome = load.stop(DEADLINE);
    let verified = verify::verify(&client, &outcome.history, &Progress::detect()).or_panic();
    line(&format!(
        "{} inputs, {} with a response; memory of the largest node {before_mb:.0} MB before, \
         {peak_mb:.0} MB at most ({bound_mb:.0} MB allowed); other client: {} messages acknowledged, {} failed, {} retried, \
         p99 {disturbed_p99_ms:.1} ms, {undisturbed_p99_ms:.1} ms before, highest latency {:.1} ms",
        counts.sent.load(Ordering::Relaxed),
        counts.with_response.load(Ordering::Relaxed),
        outcome.history.acknowledged(),
        outcome.failed(),
        outcome.retried_messages,
        outcome.latency_us.max() as f64 / 1e3,
    ));
    assert_eq!(outcome.failed(), 0, "{:?}", outcome.errors);
    assert!(outcome.errors.is_empty(), "the other client reported errors: {:?}", outcome.errors);
    assert!(verified.findings.is_clean(), "{:#?}", verified.findings);
}
