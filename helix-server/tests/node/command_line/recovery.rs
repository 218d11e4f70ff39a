//! `cluster recover` and `report`, which ask one node for the whole cluster.

use std::process::Command;

use serde_json::json;

use crate::program::{Cluster, Ran, assert_has, run};
use crate::support::http::ask_console;
use crate::support::node::{Node, until};
use crate::support::process::program;

const PASSWORD: &str = "never-in-a-report";

fn on(node: &Node, line: &str) -> Ran {
    run(program(&Vec::from_iter(line.split_whitespace())).args(["--http", &node.http]), "")
}

/// The first of three nodes, after the others have ended.
async fn survivor() -> Cluster {
    let mut nodes = Node::cluster(&["a", "a", "a"], &[]);
    let first = Cluster { node: nodes.remove(0) };
    let create = "topics create orders --partitions 2 --replication-factor 3 --if-not-exists";
    until("the topic", async || first.run(create).succeeded.then_some(())).await;
    first.run_with("produce orders --partition 0", "a private record\n").ok();
    first.run("groups reset-offsets billing --topic orders --to 1 --execute").ok();
    first.run_with("users set alice", PASSWORD).ok();
    assert_has(on(&first.node, "cluster recover").ok(), "Every partition has a leader");
    assert_has(on(&first.node, "cluster recover --lost 2 --execute --yes").failure(), "node 2 is not lost");
    for node in nodes {
        node.end().await;
    }
    let is_offline =
        |plan: &Ran| plan.out.contains("the metadata and 52 partitions") && plan.out.contains("node 3: down");
    until("the outage", async || Some(on(&first.node, "cluster recover --details")).filter(is_offline)).await;
    first
}

#[tokio::test]
async fn one_command_recovers_a_cluster_after_a_confirmation() {
    let cluster = survivor().await;
    assert_has(on(&cluster.node, "cluster recover").out, "add --lost 2,3 --execute");
    until("the advice", async || cluster.run("cluster health").out.contains("Start node 3").then_some(()))
        .await;
    let page = ask_console(&cluster.node.http, "recovery", &json!({}), &[]).await.json();
    assert_eq!(page["groups"]["rows"][1]["choice"], "node 1 continues");
    let plan = on(&cluster.node, "cluster recover").out;
    assert!(plan.lines().count() < 25 && plan.contains("billing"), "{plan}");

    assert_has(on(&cluster.node, "cluster recover --execute --yes").failure(), "Start node 2");
    assert_has(on(&cluster.node, "cluster recover --lost 9").error(), "no node 9");
    assert_has(on(&cluster.node, "cluster recover --lost 2,3 --execute").error(), "add --yes");
    assert_has(on(&cluster.node, "cluster recover --lost 2,3 --execute --json").errors, "orders (2)");
    assert_has(
        on(&cluster.node, "cluster recover --bootstrap 127.0.0.1:1").error(),
        "instead of --bootstrap",
    );
    for _ in 0..2 {
        let done = on(&cluster.node, "cluster recover --lost 2,3 --execute --yes --json").json();
        assert_eq!(done["is_recovered"], true);
    }
    cluster.run_with("produce orders --partition 0", "later\n").ok();
    assert_eq!(cluster.run("consume orders").ok(), "a private record\nlater\n");
    assert_eq!(cluster.run("consume orders --partition 0 --from -2").ok(), "a private record\nlater\n");
    assert_eq!(cluster.run("groups describe billing --json").json()["offsets"][0]["lag"], 1);
    let loss = &cluster.run("topics describe orders --json").json()[0]["losses"][0];
    assert!(loss["lost_from"] == 1 && loss["continues_at"].as_i64() > Some(1_000_000), "{loss}");
}

#[tokio::test]
async fn health_names_the_erasures_that_a_hold_makes_overdue() {
    let cluster = survivor().await;
    on(&cluster.node, "cluster recover --lost 2,3 --execute --yes").ok();
    cluster.run("configs set --topic orders cleanup.policy=compact max.compaction.lag.ms=1d --yes").ok();
    assert_has(cluster.run("cluster health").out, "none is overdue yet");
    cluster.run("configs set --topic orders max.compaction.lag.ms=1 --yes").ok();
    assert_has(cluster.run("cluster health").out, "overdue in 1 topic(s) such as orders");
}

#[tokio::test]
async fn retention_waits_for_a_release_but_a_deletion_of_records_does_not() {
    let cluster = survivor().await;
    assert_has(on(&cluster.node, "cluster recover --lost 2,3 --execute --yes").ok(), "cluster release");
    assert_has(cluster.run("configs set --topic orders retention.ms=1").errors, "cluster release");
    assert_has(cluster.run("cluster health").out, "cluster release");
    cluster.run_with("produce orders --partition 0", "later\n").ok();
    cluster.run("topics delete-records orders --partition 0 --before 1").ok();
    assert_has(cluster.run("cluster release").ok(), "up to 1.");
    assert_eq!(cluster.run("consume orders").ok(), "later\n");
    cluster.run("cluster release --execute --yes").ok();
    assert_eq!(cluster.run("cluster release").ok(), "Nothing is held.\n");
}

#[tokio::test]
async fn a_report_has_every_node_but_no_records_and_no_secrets() {
    let (cluster, folder) = (survivor().await, tempfile::tempdir().unwrap());
    let archive = folder.path().join("report.tar.gz");
    let write = || on(&cluster.node, &format!("report --output {}", archive.display()));
    assert_has(write().errors, "node-3 has not responded");
    assert_has(write().error(), "exists");
    let tar = |flags| run(Command::new("tar").arg(flags).arg(&archive), "").ok();
    for name in ["plan.json", "node-1/metrics.txt", "node-1/events.jsonl", "node-2/missing.txt"] {
        assert_has(tar("tzf"), name);
    }
    let all = tar("xzOf");
    assert_has(&all, "helix_leaders");
    assert_has(&all, r#""protocol": "PLAINTEXT""#);
    assert!(!all.contains(PASSWORD) && !all.contains("a private record"));
}
