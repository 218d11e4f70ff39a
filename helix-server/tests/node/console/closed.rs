//! The console of a node whose data waits for a migration.

use helix_platform::levels::Level;
use serde_json::json;

use super::ask;
use crate::support::node::{Node, free_address, until};

#[tokio::test]
async fn a_closed_node_changes_nothing_and_plans_no_recovery() {
    let directory = tempfile::tempdir().unwrap();
    let addresses = [(); 3].map(|()| [(); 3].map(|()| free_address()));
    let peers = [0, 1, 2].map(|id| format!("{id}@{}", addresses[id][2])).join(",");
    let start = |id: usize, newest: Level, more: &[&str]| {
        let (name, [kafka, http, _]) = (id.to_string(), &addresses[id]);
        let flags = ["--node-id", &name, "--peers", &peers, "--set", "helix.console.changes=true"];
        Node::of_release(newest, &directory.path().join(&name), [kafka, http], &[&flags[..], more].concat())
    };
    let old = [0, 1, 2].map(|id| start(id, Level(20), &[]));
    for node in &old {
        node.connect().await;
    }
    for node in old {
        node.end().await;
    }

    // They have a leader of the metadata, and wait for the third node.
    let new = [0, 1].map(|id| start(id, Level::NEWEST, &["--set", "helix.levels.migrate.to=24"]));
    until("the overview", async || {
        ask(&new[0], "overview", json!({})).await.body.contains("waits for node 2").then_some(())
    })
    .await;
    for (call, question) in [("create-topic", json!({"name": "orders"})), ("recovery", json!({}))] {
        let refused = ask(&new[0], call, question).await;
        assert_eq!(refused.status, 503, "{call}");
        assert!(refused.body.contains("waits for a migration"), "{}", refused.body);
    }
    for node in new {
        node.end().await;
    }
}
