//! Disks are replaced and come back, under partitions with one, two and three replicas.

use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{ApiKey, MetadataRequest, MetadataResponse, TopicName};

use super::cluster::Cluster;
use crate::support::node::{call, until};

/// The least margin after a loss.
const GAP: i64 = 1_000_000;
const NODE: &str = "listeners=PLAINTEXT://{0}";

/// Writes a record on the node that leads, and returns the end offset after it.
async fn write(cluster: &Cluster, topic: &'static str) -> i64 {
    until("a write", async || {
        let (_, leader) = cluster.nodes[0].client().await.leader(topic, 8).await?;
        let mut client = cluster.nodes.get(usize::try_from(leader).ok()?)?.client().await;
        (client.produce(topic, 10).await == 0).then_some(())?;
        Some(until("the end offset", async || client.end(topic).await.ok()).await)
    })
    .await
}

/// Waits until a node reports this many replicas in sync, in a later epoch than `after`. Returns that epoch.
async fn in_sync(cluster: &Cluster, node: usize, topic: &'static str, replicas: usize, after: i32) -> i32 {
    let mut client = cluster.nodes[node].client().await;
    let whole = async || client.in_sync(topic).await.filter(|now| now.0 == replicas && now.1 > after);
    until("replicas in sync", whole).await.1
}

/// Repeats `recover` on a node until its output has this text. Returns whether it has succeeded then.
async fn recover(cluster: &Cluster, node: usize, arguments: &[&str], expected: &str) -> bool {
    let said =
        async || Some(cluster.nodes[node].recover(arguments).await).filter(|it| it.1.contains(expected));
    until(expected, said).await.0
}

#[tokio::test]
async fn two_replicas_continue_by_themselves_while_disks_are_replaced_and_come_back() {
    let mut cluster = Cluster::start(&[NODE; 3]).await;
    cluster.nodes[0].client().await.create("two", &[1, 2]).await;
    assert_eq!(write(&cluster, "two").await, 1);
    let mut epoch = 0;
    for (end, (node, disk)) in (2..).zip([(1, "blank"), (1, "first"), (2, "blank")]) {
        cluster.mount(node, disk);
        epoch = in_sync(&cluster, node, "two", 2, epoch).await;
        assert_eq!(write(&cluster, "two").await, end, "after node {node} has got the disk {disk}");
    }
}

#[tokio::test]
async fn one_replica_starts_again_empty_only_if_the_operator_names_its_topic() {
    let mut cluster = Cluster::start(&[NODE; 3]).await;
    cluster.nodes[0].client().await.create("one", &[2]).await;
    assert_eq!([write(&cluster, "one").await, write(&cluster, "one").await], [1, 2]);
    let force = ["--force", "--topic", "one"];
    cluster.mount(2, "blank");
    assert!(!recover(&cluster, 2, &["--force", "--all"], "name the topic with --topic").await);
    assert!(!recover(&cluster, 0, &force, "run this command on node 2").await);
    assert!(recover(&cluster, 2, &force, "(continues at offset 1000000, after a gap)").await);
    let epoch = in_sync(&cluster, 0, "one", 1, 0).await;
    assert_eq!(write(&cluster, "one").await, GAP + 1);

    // The old disk lacks that record, so it waits for the operator too. Then it serves its own.
    cluster.mount(2, "first");
    assert_ne!(cluster.nodes[2].client().await.produce("one", 10).await, 0);
    assert!(recover(&cluster, 2, &force, "this replica takes over").await);
    in_sync(&cluster, 0, "one", 1, epoch).await;
    assert_eq!(write(&cluster, "one").await, 2 * GAP + 1, "above the offsets of both disks");
}

#[tokio::test]
async fn a_disk_that_has_been_away_needs_force_and_gives_way_to_a_longer_log() {
    // With five nodes, the metadata keeps its majority while two disks change.
    let mut cluster = Cluster::start(&[NODE; 5]).await;
    cluster.nodes[0].client().await.create("two", &[1, 2]).await;
    assert_eq!(write(&cluster, "two").await, 1);
    cluster.mount(1, "blank");
    in_sync(&cluster, 1, "two", 2, 0).await;
    assert_eq!(write(&cluster, "two").await, 2);
    // The first disk of node 1 comes back, but never hears from node 2 before that loses its own.
    cluster.cut(&[[1, 2]]);
    cluster.mount(1, "first");
    drop(cluster.nodes[1].client().await);
    let force = ["--force", "--topic", "two"];
    cluster.mount(2, "blank");
    cluster.cut(&[]);
    assert!(!recover(&cluster, 2, &force, "the replica on node 1 holds more").await);
    assert!(recover(&cluster, 1, &force, "this replica takes over").await);
    in_sync(&cluster, 2, "two", 2, 0).await;
    assert_eq!(write(&cluster, "two").await, GAP + 2, "the record that only the replaced disks have is lost");
}

#[tokio::test]
async fn the_last_disk_of_three_takes_over_the_metadata_and_then_the_partitions() {
    let mut cluster = Cluster::start(&[NODE; 3]).await;
    cluster.nodes[0].client().await.create("three", &[0, 1, 2]).await;
    assert_eq!(write(&cluster, "three").await, 1);
    cluster.kill(1);
    cluster.kill(2);
    cluster.mount(1, "blank");
    cluster.mount(2, "blank");
    assert!(!recover(&cluster, 0, &["--force", "--all"], "Otherwise use --metadata").await);
    assert!(!recover(&cluster, 1, &["--force", "--metadata"], "the replica on node 0 holds more").await);
    assert!(recover(&cluster, 0, &["--force", "--metadata"], "this replica takes over").await);
    assert!(recover(&cluster, 0, &["--force", "--all"], "this replica takes over").await);
    in_sync(&cluster, 0, "three", 3, 0).await;
    assert_eq!(write(&cluster, "three").await, GAP + 2);
}

#[tokio::test]
async fn a_new_cluster_of_three_nodes_gives_topics_three_replicas_unless_it_is_told_otherwise() {
    let told = "listeners=PLAINTEXT://{0} default.replication.factor=1";
    let cluster = Cluster::start(&[NODE, told, NODE]).await;
    for (node, name, replicas) in [(0, "by-default", 3), (1, "as-told", 1)] {
        let topic = MetadataRequestTopic::default().with_name(Some(TopicName(name.into())));
        let request = MetadataRequest::default().with_topics(Some(vec![topic]));
        let mut client = cluster.nodes[node].client().await;
        let created = until("the topic", async || {
            let response: MetadataResponse =
                call(&mut client.connection, ApiKey::Metadata, 8, &request).await;
            response.topics[0].partitions.first().map(|partition| partition.replica_nodes.len())
        });
        assert_eq!(created.await, replicas);
    }
}

#[tokio::test]
async fn can_stop_gives_the_advice_of_the_plan() {
    let mut cluster = Cluster::start(&[NODE; 3]).await;
    cluster.kill(1);
    cluster.kill(2);
    let advice = "Start node 2, or repair its network. The metadata waits for it.";
    until(advice, async || cluster.nodes[0].can_stop().await.filter(|it| it.contains(advice))).await;
}

#[tokio::test]
async fn a_node_whose_kafka_port_responds_with_its_disk_is_not_given_up() {
    let mut cluster = Cluster::start(&[NODE; 3]).await;
    cluster.nodes[0].client().await.create("three", &[0, 1, 2]).await;
    assert_eq!(write(&cluster, "three").await, 1);
    cluster.cut(&[[0, 1], [0, 2]]);
    let plan = ["cluster", "recover", "--lost", "1,2"];
    let is_refused = async |cluster: &Cluster, node: i32| {
        cluster.nodes[0].run(&plan).await.1.contains(&format!("node {node} is not lost: it responds"))
    };
    until("the refusal", async || is_refused(&cluster, 1).await.then_some(())).await;
    let (has_succeeded, said) = cluster.nodes[0].run(&[&plan[..], &["--execute", "--yes"]].concat()).await;
    assert!(!has_succeeded && !said.contains("The cluster removes"), "{said}");
    cluster.mount(1, "blank");
    until("the other refusal", async || is_refused(&cluster, 2).await.then_some(())).await;
}

#[tokio::test]
async fn a_node_that_has_restarted_without_a_majority_is_not_given_up() {
    let mut cluster = Cluster::start(&[NODE; 3]).await;
    // A founder declares its HTTP address some time after it is ready, but a restarted node before.
    cluster.mount(1, "first");
    until("a ready node", async || cluster.nodes[1].is_ready().await?.then_some(())).await;
    cluster.nodes[0].client().await.create("three", &[0, 1, 2]).await;
    assert_eq!(write(&cluster, "three").await, 1);
    cluster.cut(&[[0, 1], [0, 2]]);
    cluster.kill(2);
    cluster.mount(1, "first");
    let plan = async || cluster.nodes[0].run(&["cluster", "recover", "--lost", "1,2"]).await.1;
    until("the refusal", async || plan().await.contains("node 1 is not lost: it responds").then_some(()))
        .await;
    assert!(
        tokio::net::TcpStream::connect(&cluster.nodes[1].addresses[0]).await.is_err(),
        "only HTTP responds"
    );
}
