//! What commands say while nodes are down.

use serde_json::{Value, json};

use crate::program::{Cluster, Ran};
use crate::support::node::{Node, until};

/// The JSON of a command that may have failed.
fn shown(ran: &Ran) -> Value {
    serde_json::from_str(&ran.out).unwrap_or_default()
}

fn column(rows: &Value, name: &str) -> Value {
    rows.as_array().unwrap().iter().map(|row| row[name].clone()).collect()
}

async fn await_verdict(cluster: &Cluster, verdict: &str) -> Ran {
    until(verdict, async || {
        Some(cluster.run("cluster health --json")).filter(|ran| shown(ran)["verdict"] == verdict)
    })
    .await
}

#[tokio::test]
async fn dead_nodes_and_missing_leaders_are_shown_as_such() {
    let nodes = Node::cluster(&["a", "b", "c"], &["offsets.topic.num.partitions=1"]);
    let mut nodes: Vec<Cluster> = nodes.into_iter().map(|node| Cluster { node }).collect();
    let first = nodes.remove(0);
    let create = "topics create everywhere -p 3 -r 3 --if-not-exists";
    until("all nodes", async || first.run(create).succeeded.then_some(())).await;
    first.run("topics create solo -p 3 -r 1").ok();
    for partition in 0..3 {
        first.run_with(&format!("produce solo -p {partition}"), "1\n2\n3\n").ok();
    }
    first.run("groups reset-offsets shop --topic solo --to 1 --execute").ok();
    await_verdict(&first, "healthy").await.ok();
    first.run("cluster elect-leaders --topic solo").ok();

    nodes.pop().unwrap().node.end().await;
    let is_noticed = |it: &Value| it["nodes"][2]["state"] == "down" && !it["controller"].is_null();
    until("the loss", async || Some(shown(&first.run("cluster --json"))).filter(is_noticed)).await;
    let health = await_verdict(&first, "unavailable").await;
    assert!(!health.succeeded && health.out.contains("without a leader: ") && health.out.contains("solo-"));
    assert!(first.run("cluster").ok().contains("solo"));
    let lost = &first.run("topics describe solo --under-replicated --json").json()[0]["partitions"];
    assert_eq!((column(lost, "leader"), column(lost, "in_sync")), (json!([null]), json!([[]])));
    let lost = lost[0]["partition"].as_u64().unwrap();
    let cause = format!("solo-{lost} has no leader while node 3 is down");
    let described = first.run("groups describe shop --json");
    let lags: Value = (0..3).map(|partition| (partition != lost).then_some(2)).collect();
    assert_eq!(column(&shown(&described)["offsets"], "lag"), lags);
    assert!(described.error().contains(&cause));
    assert!(first.run("groups reset-offsets shop --all-topics --to 0 --execute").error().contains(&cause));
    assert!(first.run("cluster elect-leaders").error().contains(&format!("solo-{lost}")));
    assert!(first.run("topics list --sizes").errors.contains("node 3"));

    nodes.pop().unwrap().node.end().await;
    let is_noticed = |it: &Value| it["nodes"][1]["state"] == "down" && it["controller"].is_null();
    let described =
        until("the loss", async || Some(shown(&first.run("cluster --json"))).filter(is_noticed)).await;
    assert_eq!(column(&described["nodes"], "state"), json!(["up", "down", "down"]));
    let is_explained = |ran: &Ran| ran.errors.contains("not available while nodes 2 and 3 are down");
    until("the reason", async || Some(first.run("groups describe shop")).filter(is_explained)).await;
    assert!(first.run("groups list").error().contains("partial"));
    assert_eq!(first.node.metric("helix_transactions_open").await, None);
}
