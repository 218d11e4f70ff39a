//! `export` reads log directories that no node uses.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::program::{Cluster, Ran, assert_has, run};
use crate::support::node::{Node, until};
use crate::support::process::program;

fn export(directory: &Path, more: &[&str]) -> Ran {
    run(program(&["export", "--data-dir", directory.to_str().unwrap()]).args(more), "")
}

fn values(lines: &str) -> Vec<String> {
    let value = |line| serde_json::from_str::<Value>(line).unwrap()["value"].as_str().unwrap().to_owned();
    lines.lines().map(value).collect()
}

fn files(directory: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths =
        [directory.to_owned(), directory.join("wal")].into_iter().flat_map(|it| fs::read_dir(it).unwrap());
    paths
        .filter_map(|entry| Some(entry.unwrap().path()).and_then(|it| Some((it.clone(), fs::read(it).ok()?))))
        .collect()
}

/// A stopped node, whose topic `orders` has the records `second` to `fourth`, each in its own entry.
async fn stopped_node() -> tempfile::TempDir {
    let directory = tempfile::tempdir().unwrap();
    let cluster =
        Cluster { node: Node::single(directory.path(), &["--set", "helix.wal.segment.bytes=1048576"]) };
    until("the node", async || cluster.run("topics create orders --if-not-exists").succeeded.then_some(()))
        .await;
    for value in ["first", "second", "third", "fourth"] {
        cluster.run_with("produce orders", value).ok();
    }
    cluster.run("topics delete-records orders --partition 0 --before 1").ok();
    until("the names", async || directory.path().join("partitions").exists().then_some(())).await;
    assert_has(export(directory.path(), &[]).error(), "a node is using it");
    cluster.node.end().await;
    directory
}

#[tokio::test]
async fn a_directory_that_a_node_refuses_is_exported_and_stays_unchanged() {
    let directory = stopped_node().await;
    // Without the names, those in the metadata count.
    for removed in ["state", "votes", "partitions"] {
        fs::remove_file(directory.path().join(removed)).unwrap();
        let before = files(directory.path());
        let listed = export(directory.path(), &["--json"]).json();
        assert_eq!(
            ["topic", "start", "end"].map(|name| &listed[0][name]),
            [&json!("orders"), &json!(1), &json!(4)]
        );
        assert_eq!(
            values(&export(directory.path(), &["--topic", "orders"]).ok()),
            ["second", "third", "fourth"]
        );
        assert!(files(directory.path()) == before, "{removed}");
    }
    assert_has(export(directory.path(), &["--topic", "other"]).error(), "no such partition");

    let (cluster, folder) = (Cluster::start(&[]).await, tempfile::tempdir().unwrap());
    let written = export(directory.path(), &["--json", "--to", folder.path().to_str().unwrap()]).json();
    let mode = fs::metadata(written[0]["file"].as_str().unwrap()).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    cluster.run("topics create orders").ok();
    let lines = fs::read_to_string(written[0]["file"].as_str().unwrap()).unwrap();
    cluster.run_with("produce orders --input json", &lines).ok();
    assert_eq!(cluster.run("consume orders").ok(), "second\nthird\nfourth\n");
}

#[tokio::test]
async fn an_export_notices_a_missing_segment_also_without_the_state_file() {
    let directory = stopped_node().await;
    fs::remove_file(directory.path().join("state")).unwrap();
    let has_records = |bytes: &[u8]| bytes.windows(6).any(|it| it == b"fourth");
    let (segment, _) = files(directory.path()).into_iter().find(|(_, bytes)| has_records(bytes)).unwrap();
    fs::remove_file(segment).unwrap();
    assert_has(export(directory.path(), &[]).failure(), "some records are missing or in doubt");
}

#[tokio::test]
async fn an_export_without_the_inventory_does_not_claim_to_be_whole() {
    let directory = stopped_node().await;
    fs::remove_file(directory.path().join("inventory")).unwrap();
    let ran = export(directory.path(), &["--topic", "orders"]);
    assert_eq!((ran.succeeded, values(&ran.out).len()), (false, 3));
    assert_has(ran.errors, "can't check whether segments are missing");
}

#[tokio::test]
async fn an_export_passes_a_corrupt_record_and_says_so() {
    let directory = stopped_node().await;
    for (path, mut bytes) in files(directory.path()) {
        if let Some(at) = bytes.windows(5).position(|it| it == b"third") {
            bytes[at] ^= 1;
            fs::write(path, bytes).unwrap();
        }
    }
    let ran = export(directory.path(), &["--topic", "orders"]);
    assert_eq!((ran.succeeded, values(&ran.out)), (false, vec!["second".to_owned(), "fourth".to_owned()]));
    assert_has(ran.errors, "orders-0: the entries of offsets 2..3 could not be read");
}
