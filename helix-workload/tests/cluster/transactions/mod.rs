//! Transactions of both protocols on real processes, with a fault at one chosen moment. `chaos` has faults at
//! any moment.

mod clients;
mod proxy;

use std::pin::pin;
use std::process::Command;
use std::time::Duration;

use self::proxy::{HeldEnd, Proxies};
use bytes::Bytes;
use helix_workload::client::{ClusterClient, TopicSpec};
use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::server_binary::server_binary;
use helix_workload::transactions::{Brokers, CommittedReader, Coordinator, Producer, Protocol};
use helix_workload::wait;
use kafka_protocol::messages::FindCoordinatorRequest;
use tokio::runtime::Runtime;

use crate::support::{OrPanic, await_can_stop, await_newest_level, prepare_cluster};

const NODES: u32 = 3;
const PROTOCOLS: [Protocol; 2] = [Protocol::V1, Protocol::V2];
const STATE_TOPIC: &str = "__transaction_state";
/// No transaction of these tests may end by its timeout.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(900);
/// A client waits this long for a paused node before it asks another.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);

fn start_cluster(name: &str) -> (Cluster, Proxies) {
    start_cluster_with(name, &[("transaction.state.log.num.partitions", "3")])
}

fn start_cluster_with(name: &str, settings: &[(&str, &str)]) -> (Cluster, Proxies) {
    let mut cluster = prepare_cluster(name, NODES, settings);
    let proxies = Proxies::start(&mut cluster).or_panic();
    cluster.start_all().or_panic();
    await_newest_level(&cluster);
    (cluster, proxies)
}

/// A producer and its own topic, which has a partition for each node. Any error ends the test.
struct Client {
    runtime: Runtime,
    brokers: Brokers,
    producer: Producer,
    admin: ClusterClient,
    topic: String,
}

impl Client {
    fn start(proxies: &Proxies, name: &str, protocol: Protocol, replicas: u32) -> Self {
        let admin = ClusterClient::new(&proxies.bootstrap()).or_panic();
        admin.ensure_topic(&TopicSpec::new(name, NODES, Some(replicas)), DEADLINE).or_panic();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().or_panic();
        let mut brokers = Brokers::new(&proxies.bootstrap()).with_timeouts(RESPONSE_TIMEOUT, DEADLINE);
        let producer = runtime.block_on(Producer::init(&mut brokers, name, protocol, TRANSACTION_TIMEOUT));
        Self { runtime, brokers, producer: producer.or_panic(), admin, topic: name.to_owned() }
    }

    fn send(&mut self, partitions: &[i32], value: &'static str) {
        let values: Vec<(i32, Bytes)> =
            partitions.iter().map(|partition| (*partition, value.into())).collect();
        self.runtime.block_on(self.producer.send(&mut self.brokers, &self.topic, &values)).or_panic();
    }

    fn end(&mut self, commits: bool) {
        self.runtime.block_on(end(&mut self.producer, &mut self.brokers, commits));
    }

    /// The same, but the proxy takes the first EndTxn. The client retries only after `meanwhile`.
    fn end_with_retry<T>(
        &mut self,
        commits: bool,
        proxies: &Proxies,
        meanwhile: impl FnOnce(HeldEnd) -> T,
    ) -> T {
        let held = proxies.hold_next_end();
        let mut ending = pin!(end(&mut self.producer, &mut self.brokers, commits));
        let held = self.runtime.block_on(async {
            tokio::select! {
                biased;
                held = held => held.or_panic(),
                () = &mut ending => panic!("no EndTxn has passed a proxy"),
            }
        });
        let outcome = meanwhile(held);
        self.runtime.block_on(ending);
        outcome
    }

    fn coordinator(&mut self) -> u32 {
        let request = FindCoordinatorRequest::default().with_key(self.topic.clone().into()).with_key_type(1);
        let call =
            self.brokers.call(Coordinator::Transaction(&self.topic), 3, &request, |one| one.error_code);
        self.runtime.block_on(call).or_panic().node_id.0 as u32
    }

    fn await_in_sync(&self) {
        for topic in [STATE_TOPIC, &self.topic] {
            self.admin.await_in_sync(topic, DEADLINE).or_panic();
        }
    }

    /// What `read_committed` gets from a partition once no transaction is open there.
    fn committed(&mut self, partition: i32) -> Vec<Bytes> {
        let (mut reader, mut values) = (CommittedReader::new(&self.topic, [(partition, 0)]), Vec::new());
        let ended = wait::until(format!("all transactions of {} to end", self.topic), DEADLINE, || {
            let records = self.runtime.block_on(reader.poll(&mut self.brokers, Duration::ZERO));
            values.extend(records.or_panic().into_iter().map(|record| record.value));
            if reader.is_at_end() { Ok(()) } else { Err(format!("{values:?}")) }
        });
        ended.or_panic();
        values
    }
}

async fn end(producer: &mut Producer, brokers: &mut Brokers, commits: bool) {
    if commits { producer.commit(brokers).await } else { producer.abort(brokers).await }.or_panic();
}

#[test]
fn a_late_end_leaves_the_next_transaction_alone() {
    let (mut cluster, proxies) = start_cluster("late-end");
    for (protocol, commits) in
        PROTOCOLS.into_iter().flat_map(|protocol| [(protocol, true), (protocol, false)])
    {
        let name = format!("{protocol:?}-late-{}", if commits { "commit" } else { "abort" });
        let mut client = Client::start(&proxies, &name, protocol, NODES);
        client.send(&[0, 1], "first");
        let late = client.end_with_retry(commits, &proxies, |held| held);
        client.send(&[0], "second");
        late.deliver().or_panic();
        client.send(&[1], "second");
        client.end(!commits);
        for partition in [0, 1] {
            assert_eq!(client.committed(partition), [if commits { "first" } else { "second" }], "{name}");
        }
    }
    cluster.check_alive().or_panic();
}

/// The only replica of the partition is down at the commit. So the paused coordinator still has a marker to
/// deliver when it continues, in the middle of the next transaction.
#[test]
fn a_coordinator_that_is_paused_after_its_decision_does_no_harm() {
    let (mut cluster, proxies) = start_cluster("paused-coordinator");
    for protocol in PROTOCOLS {
        let mut client = Client::start(&proxies, &format!("{protocol:?}-paused"), protocol, 1);
        client.await_in_sync();
        let coordinator = client.coordinator();
        let partitions = client.admin.await_leaders(&client.topic, DEADLINE).or_panic().partitions;
        let elsewhere = partitions.iter().find(|one| one.leader as u32 != coordinator).unwrap();
        let (partition, leader) = (elsewhere.partition, elsewhere.leader as u32);

        client.send(&[partition], "first");
        cluster.stop(leader).or_panic();
        client.end_with_retry(true, &proxies, |held| {
            assert_eq!(held.node, coordinator);
            assert_eq!(held.deliver().or_panic(), Some(0), "the decision is committed");
            cluster.pause(coordinator).or_panic();
            cluster.start_node(leader).or_panic();
        });
        client.send(&[partition], "second");
        cluster.resume(coordinator).or_panic();
        cluster.await_ready().or_panic();
        client.await_in_sync();
        client.send(&[partition], "second");
        client.end(false);
        client.send(&[partition], "third");
        client.end(true);
        assert_eq!(client.committed(partition), ["first", "third"], "{protocol:?}");
    }
    cluster.check_alive().or_panic();
}

#[test]
fn a_rolling_restart_aborts_nothing() {
    let (mut cluster, proxies) = start_cluster("open-during-restart");
    let mut clients =
        PROTOCOLS.map(|protocol| Client::start(&proxies, &format!("{protocol:?}-open"), protocol, NODES));
    clients.iter_mut().for_each(|client| client.send(&[0, 1], "before"));
    for node in cluster.ids() {
        await_can_stop(&cluster, node, 200);
        cluster.stop(node).or_panic();
        clients.iter_mut().for_each(|client| client.send(&[1], "during"));
        cluster.start_node(node).or_panic();
        cluster.await_node(node, NODES as usize).or_panic();
        clients.iter().for_each(Client::await_in_sync);
    }
    for client in &mut clients {
        client.send(&[2], "after");
        client.end(true);
        let expected = [&["before"][..], &["before", "during", "during", "during"], &["after"]];
        assert_eq!([0, 1, 2].map(|partition| client.committed(partition)), expected, "{}", client.topic);
    }
    cluster.check_alive().or_panic();
}

#[test]
fn a_transaction_whose_coordinator_has_lost_it_can_be_aborted_at_once() {
    let settings =
        [("transaction.state.log.num.partitions", "1"), ("transaction.state.log.replication.factor", "1")];
    let (mut cluster, proxies) = start_cluster_with("hanging", &settings);
    let mut client = Client::start(&proxies, "hanging", Protocol::V2, NODES);
    let node = client.coordinator();
    // A new leader would abort the transaction by itself within seconds.
    let partitions = client.admin.await_leaders(&client.topic, DEADLINE).or_panic().partitions;
    let partition = partitions.iter().find(|one| one.leader as u32 != node).unwrap().partition;
    client.send(&[partition], "committed");
    client.end(true);
    client.send(&[partition], "hanging");
    cluster.lose_disk(node).or_panic();
    cluster.start_node(node).or_panic();
    let (binary, http, bootstrap) =
        (server_binary().or_panic(), cluster.http_address(node), cluster.bootstrap());
    let run = |words: String| {
        let output = Command::new(&binary).args(words.split(' ')).output().or_panic();
        (
            output.status.success(),
            String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
        )
    };
    let listed = wait::until("a hanging transaction", DEADLINE, || {
        let (_, recovered) = run(format!("recover --http {http} --force --topic {STATE_TOPIC}"));
        let (is_whole, listed) = run(format!("transactions list --bootstrap {bootstrap}"));
        if is_whole && listed.contains("Hanging") { Ok(listed) } else { Err(recovered + &listed) }
    });
    let abort = format!("transactions abort --topic hanging --partition {partition} --start-offset 2");
    assert!(listed.or_panic().contains(&abort));
    let (is_aborted, said) = run(format!("{abort} --bootstrap {bootstrap}"));
    assert!(is_aborted, "{said}");
    assert_eq!(client.committed(partition), ["committed"]);
}
