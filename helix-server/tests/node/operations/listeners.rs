//! Nodes whose listeners differ, as during a rolling restart.

use super::client::Client;
use super::cluster::Cluster;
use crate::support::node::until;

#[tokio::test(flavor = "multi_thread")]
async fn clients_see_every_node_that_has_their_listener_under_any_spelling() {
    let cluster = Cluster::start(&[
        "listeners=INSIDE://{0},ADDED://{1} listener.security.protocol.map=inside:PLAINTEXT,added:PLAINTEXT",
        "listeners=inside://{0} advertised.listeners=Inside://{0} listener.security.protocol.map=INSIDE:PLAINTEXT",
        "listeners=INSIDE://{0} listener.security.protocol.map=INSIDE:PLAINTEXT",
    ])
    .await;
    let everyone: Vec<_> = cluster.nodes.iter().map(|node| node.addresses[0].clone()).collect();
    let listed = async |client: &mut Client| -> Vec<String> {
        let brokers = client.metadata(8).await.brokers;
        brokers.iter().map(|broker| format!("{}:{}", broker.host, broker.port)).collect()
    };
    for node in &cluster.nodes {
        let mut client = node.client().await;
        until("all brokers", async || (listed(&mut client).await == everyone).then_some(())).await;
    }
    cluster.nodes[0].client().await.create("far", &[2]).await;
    let added = &cluster.nodes[0].addresses[1];
    let mut client = Client::of(added).await;
    until("one broker", async || (listed(&mut client).await == [added.as_str()]).then_some(())).await;
    until("error 72", async || client.leader("far", 6).await.filter(|leader| *leader == (72, -1))).await;
    assert_eq!(client.leader("far", 5).await, Some((5, -1)));
}
