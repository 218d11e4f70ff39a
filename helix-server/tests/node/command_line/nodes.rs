//! `node` and `topics alter --replication-factor`.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use serde_json::json;

use crate::program::Cluster;
use crate::support::node::{Node, until};
use crate::support::process::program;

#[tokio::test]
async fn a_throttled_move_is_shown_and_is_no_fault_and_a_drain_needs_enough_nodes() {
    let nodes = Node::cluster(&["a", "b", "c"], &["helix.move.bytes.per.second=1KiB"]);
    let mut nodes: Vec<Cluster> = nodes.into_iter().map(|node| Cluster { node }).collect();
    let first = nodes.remove(0);
    let is_whole = || first.run("node status --json").json()["nodes"][2]["bytes"].is_number();
    first.node.connect().await;
    until("all nodes", async || is_whole().then_some(())).await;
    first.run("topics create t -p 1 -r 1").ok();
    // These are in the leader's memory, and would take many minutes.
    for _ in 0..20 {
        first.run_with("produce t", &format!("{}\n", "x".repeat(100_000))).ok();
    }
    assert!(first.run("topics alter t --replication-factor 4").error().contains("only 3 can take any"));
    first.run("topics alter t --replication-factor 3 --no-wait").ok();
    let copying = until("the copy", async || {
        let report = first.run("node status --json").json();
        report["moves"][0]["waits_for"].as_str()?.starts_with("the copy").then_some(report)
    });
    assert!(copying.await["bytes_left"].as_u64().unwrap() > 0);
    until("a verdict", async || first.run("cluster health").succeeded.then_some(())).await;
    assert_eq!(first.run("node status --json").json()["moving"], 1);
    assert!(first.run("topics alter t --replication-factor 2 --no-wait").error().contains("are moving"));
    assert!(first.run("node drain 3").error().contains("--replication-factor 2"));
    assert!(first.run("node drain 7").error().contains("the cluster has 1, 2, 3"));
    assert!(first.run("node drain 3 --cancel").error().contains("not being drained"));

    // Without --no-wait, the command lets the earlier move end first.
    let arguments = ["topics", "alter", "t", "--replication-factor", "2", "--bootstrap", &first.node.kafka];
    let mut command = program(&arguments);
    let mut altering =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(altering.stderr.take().unwrap()).lines();
    let shown = progress.next().unwrap().unwrap();
    assert!(shown.starts_with("1 partition moving"), "{shown}");
    first.run("configs set --broker all helix.move.bytes.per.second=1GiB").ok();
    assert_eq!(altering.wait_with_output().unwrap().stdout, b"t: has 2 replicas now\n");
    first.run("node status --wait").ok();
    assert_eq!(first.run("node drain 3").ok(), "node 3: has left the cluster\n");
    let report = first.run("node status --json").json();
    assert_eq!(report["nodes"].as_array().map(Vec::len), Some(2));
    assert_eq!((&report["nodes"][0]["replicas"], &report["nodes"][1]["replicas"]), (&json!(1), &json!(1)));
    for cluster in nodes.into_iter().chain([first]) {
        cluster.node.end().await;
    }
}
