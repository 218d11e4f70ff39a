//! Under the load of chaos with transactions, a cluster grows from one node to three and to five, and then
//! loses the nodes of its `--peers` one by one.

use helix_workload::chaos::Mode;
use helix_workload::chaos::clients::{ClientOptions, Clients};
use helix_workload::chaos::groups::broker_settings;
use helix_workload::client::ClusterClient;
use helix_workload::cluster::{Cluster, DEADLINE};
use helix_workload::operator;
use helix_workload::progress::{Progress, line};

use crate::support::{OrPanic, await_newest_level, prepare_cluster};

const SETTINGS: [(&str, &str); 3] = [
    ("log.cleaner.backoff.ms", "500"),
    ("offsets.topic.num.partitions", "5"),
    ("transaction.state.log.num.partitions", "5"),
];

#[test]
fn a_cluster_grows_from_one_node_and_outlives_its_founders() {
    let groups = broker_settings();
    let groups = groups.iter().map(|(name, value)| (*name, value.as_str()));
    let mut cluster = prepare_cluster("growth", 1, &Vec::from_iter(groups.chain(SETTINGS)));
    cluster.add_spares(5).or_panic();
    cluster.start_all().or_panic();
    await_newest_level(&cluster);
    let mode = Mode::Transactions;
    let options = ClientOptions { mode, replicas: 1, messages_per_second: 400, message_size: 400, seed: 1 };
    let clients = Clients::start(&cluster.bootstrap(), &options).or_panic();
    check(&mut cluster, &clients, 1, 1);

    cluster.set_peers(vec![1, 2, 3]);
    restart(&mut cluster, 1);
    join(&mut cluster, &[2, 3]);
    operator::await_rest(&cluster).or_panic();
    for topic in topics(&cluster).iter().filter(|topic| !topic.starts_with("__")) {
        operator::run(&cluster, &["topics", "alter", topic, "--replication-factor", "3"]).or_panic();
    }
    check(&mut cluster, &clients, 3, 3);

    cluster.only_join();
    join(&mut cluster, &[4, 5]);
    check(&mut cluster, &clients, 5, 3);

    drain(&mut cluster, 1);
    // The other voters stay.
    check(&mut cluster, &clients, 4, 3);
    cluster.kill(2).or_panic();
    drain(&mut cluster, 2);
    check(&mut cluster, &clients, 3, 3);

    let refusal = operator::run(&cluster, &["node", "drain", "3", "--yes"]).unwrap_err().to_string();
    assert!(refusal.contains("let another node join first"), "{refusal}");
    join(&mut cluster, &[6]);
    drain(&mut cluster, 3);
    // No node of its list is left, so it has to remember the others.
    restart(&mut cluster, 4);
    check(&mut cluster, &clients, 3, 3);

    clients.await_enough_commits().or_panic();
    let results = clients.finish(&cluster, Progress::Lines);
    assert!(results.violations.is_empty(), "{}", results.violations.join("\n"));
    assert!(results.acknowledged > 0 && results.groups.counts.commits > 0, "{results:?}");
    assert_eq!(cluster.ids(), [4, 5, 6]);
    operator::check_rest(&cluster).or_panic();
}

fn restart(cluster: &mut Cluster, node: u32) {
    cluster.stop(node).or_panic();
    cluster.start_all().or_panic();
}

fn join(cluster: &mut Cluster, nodes: &[u32]) {
    nodes.iter().for_each(|node| cluster.join(*node).or_panic());
    cluster.await_ready().or_panic();
}

/// The process of a running node has to end by itself.
fn drain(cluster: &mut Cluster, node: u32) {
    cluster.set_leaving(node, true);
    operator::run(cluster, &["node", "drain", &node.to_string(), "--yes"]).or_panic();
    cluster.await_left(node).or_panic();
}

fn client(cluster: &Cluster) -> ClusterClient {
    ClusterClient::new(&cluster.kafka_addresses().join(",")).or_panic()
}

fn topics(cluster: &Cluster) -> Vec<String> {
    client(cluster).topics().or_panic()
}

/// The cluster comes to rest with so many voters of the metadata, and so many replicas of each partition, also
/// of the internal topics. Every node has some of them, and the clients go on.
fn check(cluster: &mut Cluster, clients: &Clients, voters: usize, replicas: usize) {
    operator::await_rest(cluster).or_panic();
    operator::check_rest(cluster).or_panic();
    let status = operator::status(cluster).or_panic();
    assert_eq!(status.nodes.iter().filter(|node| node.votes).count(), voters, "{status:?}");
    assert!(status.nodes.iter().all(|node| node.replicas > 0), "{status:?}");
    clients.check_progress().or_panic();
    let (client, topics) = (client(cluster), topics(cluster));
    assert!(topics.iter().any(|topic| topic == "__consumer_offsets"), "{topics:?}");
    for topic in topics {
        let view = client.await_in_sync(&topic, DEADLINE).or_panic();
        assert!(view.partitions.iter().all(|one| one.replicas == replicas), "{topic}: {view:?}");
    }
    cluster.check_alive().or_panic();
    line(&format!("at rest with the nodes {:?}", cluster.ids()));
}
