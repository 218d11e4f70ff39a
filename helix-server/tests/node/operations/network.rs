//! Nodes that can't reach each other, while clients reach all.

use std::collections::BTreeSet;

use kafka_protocol::messages::{ApiKey, MetadataRequest};
use tokio::io::AsyncWriteExt;

use super::cluster::Cluster;
use crate::program::run;
use crate::support::node::{response, until};
use crate::support::process::program;
use crate::support::requests::{encoded, framed};

const THREE: [&str; 3] = ["listen={0}"; 3];
const NOT_LEADER: i16 = 6;

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_is_cut_off_sends_clients_on_and_serves_what_only_it_has() {
    let cluster = Cluster::start(&THREE).await;
    let mut client = cluster.nodes[0].client().await;
    let id = (client.metadata(8).await.controller_id.0 + 1) % 3;
    let node = &cluster.nodes[id as usize];
    node.client().await.create("own", &[id]).await;
    cluster.cut(&[[id, (id + 1) % 3], [id, (id + 2) % 3]]);
    until("a node that is not ready", async || (!node.is_ready().await?).then_some(())).await;

    let mut client = node.client().await;
    assert_eq!(client.leader("own", 8).await, Some((0, id)));
    assert_eq!(client.produce("own", 1).await, 0);
    assert_eq!(client.end("own").await, Ok(1));
    // The command needs a producer id, and must outlast the ends of its connections.
    let mut command = program(&["produce", "own", "--bootstrap", &node.addresses[0]]);
    let producing = tokio::task::spawn_blocking(move || run(&mut command, "line\n"));
    let question = framed(ApiKey::Metadata, 8, &encoded(&MetadataRequest::default(), 8));
    for _ in 0..2 {
        let mut connection = node.client().await.connection;
        until("the end of the connection", async || {
            let is_sent = connection.write_all(&question).await.is_ok();
            (!is_sent || response(&mut connection).await.is_none()).then_some(())
        })
        .await;
    }
    cluster.cut(&[]);
    until("a ready node", async || node.is_ready().await?.then_some(())).await;
    producing.await.unwrap().ok();
    assert_eq!(node.client().await.end("own").await, Ok(2));
}

#[tokio::test(flavor = "multi_thread")]
async fn with_one_link_cut_every_node_names_all_leaders_and_gives_producer_ids() {
    let cluster = Cluster::start(&THREE).await;
    let one_end = cluster.nodes[0].client().await.metadata(8).await.controller_id.0;
    cluster.cut(&[[one_end, (one_end + 1) % 3]]);
    let topics = [("zero", 0), ("one", 1), ("two", 2)];
    for (node, (topic, id)) in cluster.nodes.iter().zip(topics) {
        node.client().await.create(topic, &[id]).await;
    }
    let mut ids = BTreeSet::new();
    for node in &cluster.nodes {
        let mut client = node.client().await;
        for (topic, id) in topics {
            until(topic, async || client.leader(topic, 8).await.filter(|leader| *leader == (0, id))).await;
        }
        until("all brokers", async || (client.metadata(8).await.brokers.len() == 3).then_some(())).await;
        ids.insert(until("a producer id", async || client.producer_id().await).await);
    }
    assert_eq!(ids.len(), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_may_have_a_successor_reports_no_end_offset() {
    let cluster = Cluster::start(&THREE).await;
    let mut any = cluster.nodes[0].client().await;
    any.create("orders", &[0, 1, 2]).await;
    let (id, mut client) = until("a leader", async || {
        let (_, id) = any.leader("orders", 8).await?;
        let mut client = cluster.nodes.get(usize::try_from(id).ok()?)?.client().await;
        (client.end("orders").await == Ok(0)).then_some((id, client))
    })
    .await;
    cluster.cut(&[[id, (id + 1) % 3], [id, (id + 2) % 3]]);
    assert_eq!(client.end("orders").await, Err(NOT_LEADER));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_command_says_that_two_replicas_need_both_nodes() {
    let cluster = Cluster::start(&THREE).await;
    let address = cluster.nodes[0].addresses[0].clone();
    let create = move |replicas| {
        run(&mut program(&["topics", "create", replicas, "-r", replicas, "--bootstrap", &address]), "").ok()
    };
    let [two, three] = tokio::task::spawn_blocking(|| ["2", "3"].map(create)).await.unwrap();
    assert!(two.contains("needs both") && !three.contains("needs both"), "{two} {three}");
}

#[tokio::test]
async fn nodes_find_each_other_through_a_slow_name_server() {
    let cluster = Cluster::with_slow_names(&["listeners=PLAINTEXT://{0}"; 3]).await;
    let mut client = cluster.nodes[0].client().await;
    client.create("far", &[0, 1, 2]).await;
    until("a write", async || (client.produce("far", 10).await == 0).then_some(())).await;
}
