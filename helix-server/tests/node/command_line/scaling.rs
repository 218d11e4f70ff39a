//! Slips of an operator who adds or replaces a node, and what the commands say then.

use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::net::TcpStream;

use crate::program::Cluster;
use crate::support::http::get;
use crate::support::node::{Node, free_address, until};

/// Three founders, and room for the data of further nodes.
struct Grown {
    nodes: Vec<Cluster>,
    peers: String,
    directory: TempDir,
}

impl Grown {
    async fn new(settings: &[&str]) -> Self {
        let (nodes, addresses) = Node::cluster_at(&["a"; 3], settings);
        for node in &nodes {
            node.connect().await;
        }
        let (nodes, peers) = (
            nodes.into_iter().map(|node| Cluster { node }),
            format!("1@{},2@{}", addresses[0], addresses[1]),
        );
        Self { nodes: nodes.collect(), peers, directory: tempfile::tempdir().unwrap() }
    }

    /// Each start has new addresses.
    fn start(&self, id: &str, more: &[&str]) -> Node {
        let usual =
            ["--node-id", id, "--rack", "a", "--peers", &self.peers, "--peer-listen", &free_address()];
        Node::single(&self.directory.path().join(id), &[&usual, more].concat())
    }

    async fn add(&mut self, id: &str, more: &[&str]) {
        let node = self.start(id, more);
        node.connect().await;
        self.nodes.push(Cluster { node });
    }

    /// Waits until the JSON of a command is as expected, whatever its exit code.
    async fn shows(&self, command: &str, is_expected: impl Fn(&Value) -> bool) {
        let shown = || serde_json::from_str(&self.nodes[0].run(&format!("{command} --json")).out).ok();
        until(command, async || shown().filter(&is_expected)).await;
    }

    async fn end(self) {
        futures_util::future::join_all(self.nodes.into_iter().map(|cluster| cluster.node.end())).await;
    }
}

#[tokio::test]
async fn a_new_node_inherits_settings_and_a_rebalance_gives_it_replicas() {
    let mut grown = Grown::new(&["log.retention.hours=-1", "helix.balance=off"]).await;
    grown.nodes[0].run("topics create t -p 8 -r 2").ok();
    let refusal = grown.start("4", &["--advertise", &grown.nodes[1].node.kafka]).fails().await;
    assert!(refusal.contains("node 2 advertises"), "{refusal}");
    grown.add("4", &[]).await;
    let new = &grown.nodes[3];
    let inherited = &new.run("configs describe --broker 4 --json").json()[1];
    assert_eq!(
        [&inherited["name"], &inherited["value"], &inherited["source"]],
        ["log.retention.ms", "-1", "inherited from node 1"]
    );
    grown.shows("cluster health", |it| it["warnings"] == json!([])).await;
    new.run("configs unset --broker 4 log.retention.ms").ok();
    let warning = "It is -1 on node 1, 2, 3; 604800000 on node 4. All use -1";
    grown
        .shows("cluster health", |it| {
            it["verdict"] == "healthy" && it["warnings"].to_string().contains(warning)
        })
        .await;

    assert!(new.run("node rebalance --release missing").error().contains("no topic missing"));
    assert!(new.run("node rebalance --dry-run").ok().contains("would change"));
    assert_eq!(new.run("node status --json").json()["nodes"][3]["replicas"], 0);
    new.run("node rebalance").ok();
    grown.shows("node status", |it| it["nodes"][3]["replicas"] == 4).await;
    grown.end().await;
}

#[tokio::test]
async fn a_replacement_joins_at_a_new_address_and_a_stray_node_is_not_ready() {
    let mut grown = Grown::new(&[]).await;
    grown.nodes[0].run("topics create t -r 3").ok();
    grown.nodes.pop().unwrap().node.end().await;
    grown.add("3", &[]).await;
    grown.shows("cluster health", |it| it["verdict"] == "healthy").await;

    let alone = Node::single(&grown.directory.path().join("4"), &["--node-id", "4"]);
    alone.connect().await;
    alone.end().await;
    let refusal = grown.start("4", &["--cluster-id", "AAAAAAAAAAAAAAAAAAAAAA"]).fails().await;
    assert!(refusal.contains("but the data directory belongs to cluster"), "{refusal}");
    grown.add("4", &[]).await;
    let readiness =
        async || get(TcpStream::connect(&grown.nodes[3].node.http).await.ok()?, "/health/ready").await;
    until("the reason", async || readiness().await.filter(|it| it.body.contains("alone in a cluster"))).await;
    grown.end().await;
}

#[tokio::test]
async fn recover_leaves_a_partition_alone_whose_draining_node_is_down() {
    let mut grown = Grown::new(&["helix.move.bytes.per.second=1KiB"]).await;
    grown.nodes[0].run("topics create t -p 3 -r 1").ok();
    for _ in 0..3 {
        (0..3).for_each(|it| {
            _ = grown.nodes[0].run_with(&format!("produce t --partition {it}"), &"x".repeat(500_000)).ok();
        });
    }
    grown.nodes[0].run("node drain 3 --no-wait").ok();
    grown.shows("node status", |it| it["moves"][0]["waits_for"].to_string().contains("the copy")).await;
    let to = grown.nodes[0].run("node status --json").json()["moves"][0]["to"][0].as_u64().unwrap() as usize;
    grown.nodes.pop().unwrap().node.end().await;
    grown
        .shows("node status", |it| {
            it["moves"][0]["waits_for"].to_string().contains("a leader: start node 3;")
        })
        .await;
    let arguments = ["recover", "--http", &grown.nodes[to - 1].node.http, "--force", "--all"];
    let force = || crate::program::run(&mut crate::support::process::program(&arguments), "").out;
    let said = until("the advice", async || {
        Some(force()).filter(|it| it.contains("node 3 is down, and may hold more"))
    })
    .await;
    assert!(!said.contains("was replaced"), "{said}");
    grown.end().await;
}

#[tokio::test]
async fn of_two_founders_with_one_address_one_is_refused() {
    let nodes = Node::cluster(&["a"; 2], &[&format!("advertise={}", free_address())]);
    let stops = Vec::from_iter(nodes.iter().map(|node| node.stop.clone()));
    let ends = nodes.into_iter().map(|node| Box::pin(node.fails()));
    let (refusal, _, _other) = futures_util::future::select_all(ends).await;
    stops.iter().for_each(|stop| stop.send_replace(true));
    assert!(refusal.contains("give each its own --advertise"), "{refusal}");
}
