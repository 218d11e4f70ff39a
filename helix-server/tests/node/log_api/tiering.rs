//! Tiered topics. Under `scripts/with-s3`, most of them use a bucket.

use std::path::PathBuf;

use serde_json::{Value, json};
use tempfile::TempDir;

use super::*;
use crate::program::{Cluster, assert_has, run, store};
use crate::support::http::ask_console;
use crate::support::node::{assignments, free_address};
use crate::support::process::program;
use crate::support::writer::{FEW_COORDINATORS, Writer};

const TIERED: &str = "configs set --topic topic remote.storage.enable=true segment.ms=1 local.retention.ms=0";

async fn start(data: &TempDir, url: &str) -> (Cluster, TcpStream) {
    start_with(data, url, &["log.retention.check.interval.ms=100"]).await
}

async fn start_with(data: &TempDir, url: &str, more: &[&str]) -> (Cluster, TcpStream) {
    let store = format!("helix.remote.store={url}");
    let settings = [
        ANY_TIME,
        FEW_COORDINATORS,
        &store,
        "offsets.topic.num.partitions=1",
        "log.retention.ms=-1",
        "log.cleaner.backoff.ms=100",
        "helix.remote.sweep.interval.ms=1000",
    ];
    let settings = assignments(&[&settings, more].concat());
    let node = Node::start(data.path(), [&free_address(), &free_address()], &settings);
    let connection = node.connect_to(TOPIC).await;
    (Cluster { node }, connection)
}

async fn tiered(url: &str) -> (Cluster, TcpStream, TempDir) {
    let data = tempfile::tempdir().unwrap();
    let (cluster, connection) = start(&data, url).await;
    cluster.run(TIERED).ok();
    (cluster, connection, data)
}

async fn until_offset(connection: &mut TcpStream, timestamp: i64, offset: i64) {
    until("the offset", async || (list_offset(connection, timestamp).await.offset == offset).then_some(()))
        .await;
}

async fn until_trimmed(connection: &mut TcpStream, end: i64) {
    until_offset(connection, -4, end).await;
    assert_eq!(list_offset(connection, -5).await.offset, end - 1);
}

async fn until_described(cluster: &Cluster, section: &str, text: &str) {
    until(text, async || {
        cluster.run("topics describe topic --json").json()[0][section]
            .to_string()
            .contains(text)
            .then_some(())
    })
    .await;
}

fn objects(folder: &TempDir) -> Vec<PathBuf> {
    let found = run(
        std::process::Command::new("find").arg(folder.path()).args(["-type", "f", "-path", "*/segments/*"]),
        "",
    );
    let mut paths = Vec::from_iter(found.out.lines().map(PathBuf::from));
    paths.sort();
    paths
}

#[tokio::test]
async fn a_topic_keeps_its_records_when_it_gets_a_store_later() {
    let (data, (url, _folder)) = (tempfile::tempdir().unwrap(), store());
    let lines = Vec::from_iter((0..3000).map(|it| format!("{it:01000}\n"))).concat();
    let rounds = [("", "no store"), (&url, "\"local_start\":3000"), (&url, "\"tiered_end\":3000")];
    for (round, (url, state)) in rounds.into_iter().enumerate() {
        let (cluster, _) = start(&data, url).await;
        if round == 0 {
            cluster.run(TIERED).ok();
            cluster.run_with("produce topic", &lines).ok();
        }
        until_described(&cluster, "tiering", state).await;
        assert!(cluster.run("consume topic").ok() == lines);
        cluster.node.end().await;
    }
    let (cluster, _) = start(&data, "").await;
    until_described(&cluster, "tiering", "node 1: this node has no store").await;
}

#[tokio::test]
async fn the_tiered_end_counts_only_what_a_recovery_would_find() {
    let (data, folder) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (cluster, _) = start(&data, &format!("file://{}", folder.path().display())).await;
    let own = until("the cluster's folder", async || std::fs::read_dir(&folder).ok()?.next()?.ok()).await;
    let obstacle = own.path().join("descriptions");
    std::fs::write(&obstacle, "").unwrap();
    cluster.run(TIERED).ok();
    cluster.run_with("produce topic", "a\n").ok();
    let uploaded = until("the upload", async || {
        let tiering = cluster.run("topics describe topic --json").json()[0]["tiering"][0].take();
        (tiering["remote_bytes"].as_u64()? > 0).then_some(tiering)
    })
    .await;
    assert_eq!(uploaded["tiered_end"], Value::Null);
    std::fs::remove_file(obstacle).unwrap();
    until_described(&cluster, "tiering", "\"tiered_end\":1").await;
}

#[tokio::test]
async fn times_are_found_in_the_store_and_retention_takes_only_old_segments() {
    let (url, _folder) = store();
    let (cluster, mut connection, _data) = tiered(&url).await;
    let future_ms = 1 << 42;
    for (end, times) in [(2, [10, 30]), (4, [20, future_ms]), (6, [50, 40])] {
        produce_at(&mut connection, &times).await;
        until_trimmed(&mut connection, end).await;
    }
    for (time, offset) in [(0, 0), (11, 1), (31, 3), (future_ms + 1, -1), (MAX_TIMESTAMP, 3), (EARLIEST, 0)] {
        assert_eq!(list_offset(&mut connection, time).await.offset, offset, "{time}");
    }
    assert_eq!(delete_records(&mut connection, 1).await, (0, 1));
    assert_eq!(list_offset(&mut connection, 0).await.offset, 1);
    cluster.run("configs set --topic topic retention.ms=1d --yes").ok();
    until_offset(&mut connection, EARLIEST, 2).await;
    assert_eq!(cluster.run("consume topic --json").ok().lines().count(), 4);
}

#[tokio::test]
async fn the_store_gets_only_committed_transactions() {
    let (url, _folder) = store();
    let (cluster, mut connection, _data) = tiered(&url).await;
    let mut writer = Writer::new(&cluster.node, TOPIC, "shop", 600_000).await;
    for (start, value) in [(0, "kept"), (3, "aborted"), (6, "aborted")] {
        writer.write(value, 2).await.unwrap();
        until_trimmed(&mut connection, start).await;
        writer.end(value == "kept").await.unwrap();
    }
    until_trimmed(&mut connection, 9).await;
    assert_eq!(cluster.run("consume topic").ok(), "kept\nkept\n");
}

#[tokio::test]
async fn a_damaged_object_stops_consumers_until_it_is_back_or_its_records_are_deleted() {
    let folder = tempfile::tempdir().unwrap();
    let (cluster, mut connection, _data) = tiered(&format!("file://{}", folder.path().display())).await;
    for end in 1..=4 {
        produce(&mut connection, 1).await;
        until_trimmed(&mut connection, end).await;
    }
    let paths = objects(&folder);
    let sound = std::fs::read(&paths[2]).unwrap();
    std::fs::remove_file(&paths[0]).unwrap();
    std::fs::write(&paths[1], "short").unwrap();
    std::fs::write(&paths[2], [&[1], &sound[1..]].concat()).unwrap();
    for (offset, how) in (0..).zip(["missing", "damaged", "damaged"]) {
        assert_eq!(delete_records(&mut connection, offset).await.0, 0);
        assert_eq!(list_offset(&mut connection, 0).await.error_code, 56);
        until_described(&cluster, "tiering", &format!("before offset {}", offset + 1)).await;
        until_described(&cluster, "tiering", &format!("is {how}")).await;
    }
    assert_eq!(cluster.node.metric("helix_tier_errors").await, Some(1.0));
    for (call, question) in [("overview", json!({})), ("topic", json!({"topic": TOPIC}))] {
        assert_has(
            ask_console(&cluster.node.http, call, &question, &[]).await.json().to_string(),
            "can't read offset 2",
        );
    }
    std::fs::write(&paths[2], sound).unwrap();
    until_described(&cluster, "tiering", "\"tier_error\":null").await;
    let read = cluster.run("consume topic --json").ok();
    assert_eq!(
        Vec::from_iter(read.lines().map(|it| serde_json::from_str::<Value>(it).unwrap()["offset"].clone())),
        [2, 3]
    );
    until("the deletion", async || (objects(&folder) == paths[2..]).then_some(())).await;
    cluster.run("topics delete topic").ok();
    until("the deletion", async || objects(&folder).is_empty().then_some(())).await;
}

#[tokio::test]
async fn records_are_either_tiered_or_compacted() {
    let (url, _folder) = store();
    let (cluster, mut connection, _data) = tiered(&url).await;
    produce_at(&mut connection, &[1, 2]).await;
    until_trimmed(&mut connection, 2).await;
    let compact = "configs set --topic topic --yes cleanup.policy=compact,delete";
    assert_has(cluster.run(compact).error(), "can't be tiered");
    cluster.run(&format!("{compact} remote.storage.enable=false")).ok();
    produce_at(&mut connection, &[3, 4]).await;
    until_described(&cluster, "compaction", "tiered").await;
    assert_eq!(cluster.run("consume topic --json").ok().lines().count(), 4);
    delete_records(&mut connection, 2).await;
    until_described(&cluster, "compaction", "everything is compacted").await;
    cluster.run(&format!("{TIERED} cleanup.policy=delete")).ok();
    until_described(&cluster, "tiering", "was compacted").await;
}

#[tokio::test]
async fn no_record_is_uploaded_that_was_written_after_uploads_were_switched_off() {
    for off in ["remote.storage.enable=false", "remote.log.copy.disable=true"] {
        let (data, folder) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        // The limit spreads the uploaders over the second between two rounds of the worker.
        let settings = ["remote.log.manager.copy.max.bytes.per.second=1000"];
        let url = format!("file://{}", folder.path().display());
        let (cluster, mut connection) = start_with(&data, &url, &settings).await;
        let lines = Vec::from_iter((0..16).map(|it| format!("{}\n", json!({"partition": it, "value": "v"}))));
        let produce_to_all = || {
            cluster.run_with("produce wide --input json --keep-partitions", &lines.concat()).ok();
        };
        cluster.run("topics create wide --partitions 16").ok();
        produce_to_all();
        cluster.run("configs set --topic wide remote.storage.enable=true segment.ms=1").ok();
        until("the uploads", async || (objects(&folder).len() == 16).then_some(())).await;
        cluster.run(&format!("configs set --topic wide {off}")).ok();
        produce_to_all();

        // Only the worker's next round starts this upload.
        cluster.run(TIERED).ok();
        produce(&mut connection, 1).await;
        until_offset(&mut connection, -5, 0).await;
        assert_eq!(objects(&folder).len(), 17, "{off}");
    }
}

#[test]
fn check_tries_the_store() {
    let (url, data) = store();
    let check = |url: &str, secret: Option<(&str, &str)>| {
        let mut command =
            program(&["check", "--remote-store", url, "--data-dir", data.path().to_str().unwrap()]);
        let ran = run(command.envs(secret), "");
        assert!(!format!("{ran:?}").contains("-secret"), "{ran:?}");
        ran
    };
    check(&url, None).ok();
    assert_has(check("file:///no/such/folder", None).failure(), "create or mount it");
    assert_has(check("s3://key:my-secret@bucket", None).failure(), "without credentials");
    for (scheme, variable, wrong, advice) in [
        ("s3", "AWS_SECRET_ACCESS_KEY", "wrong-secret", "AWS_SECRET_ACCESS_KEY"),
        ("az", "AZURE_STORAGE_ACCOUNT_KEY", "d3Jvbmc=", "AZURE_STORAGE_ACCOUNT_KEY"),
        ("gs", "GOOGLE_BEARER_TOKEN", "wrong-secret", "GOOGLE_APPLICATION_CREDENTIALS"),
    ] {
        if url.starts_with(scheme) {
            assert_has(check(&url, Some((variable, wrong))).failure(), advice);
            assert_has(check(&format!("{scheme}://missing"), None).failure(), "if it is new");
        }
    }
}

#[tokio::test]
async fn a_new_cluster_reads_the_history_of_a_destroyed_one() {
    let (url, _folder) = store();
    let (mut cluster, mut connection, mut data) = tiered(&url).await;
    produce_at(&mut connection, &[10, 20]).await;
    delete_records(&mut connection, 1).await;
    for end in [4, 6] {
        produce_at(&mut connection, &[10 * end - 10, 10 * end]).await;
        until_trimmed(&mut connection, end).await;
        let (records, id) = (
            cluster.run("consume topic --json").ok(),
            cluster.run("cluster --json").json()["cluster_id"].clone(),
        );
        cluster.node.end().await;
        drop(std::mem::replace(&mut data, tempfile::tempdir().unwrap()));
        // Its default retention would delete these records.
        cluster = start_with(&data, &url, &["log.retention.check.interval.ms=100", "log.retention.bytes=1"])
            .await
            .0;
        let attach = format!("tier attach {url} --no-gap --json --cluster {}", id.as_str().unwrap());
        assert_has(cluster.run(&attach).failure(), "has a topic of this name");
        cluster.run("topics delete topic").ok();
        cluster.run(&format!("{attach} --dry-run")).ok();
        assert_has(cluster.run(&format!("{attach} --config retention.ms=1d")).failure(), "--allow-expiry");
        let shown = &cluster.run(&attach).json()[0];
        assert_eq!([&shown["start"], &shown["end"]], [1, end]);
        connection = cluster.node.connect_to(TOPIC).await;
        assert_eq!(cluster.run("consume topic --json").ok(), records);
        for (time, offset) in [(0, 1), (21, 2), (MAX_TIMESTAMP, end - 1), (1000, -1)] {
            assert_eq!(list_offset(&mut connection, time).await.offset, offset);
        }
    }
    assert_has(cluster.run(&format!("tier attach {url}")).failure(), "--cluster");
}

#[tokio::test]
async fn an_attached_history_keeps_the_gap_of_an_earlier_attachment_on_record() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    let (mut last, mut connection, _lost) = tiered(&url).await;
    produce(&mut connection, 1).await;
    until_trimmed(&mut connection, 1).await;
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    for (end, data) in [50_000_002, 100_000_003].into_iter().zip(&directories) {
        let lost_id = last.run("cluster --json").json()["cluster_id"].as_str().unwrap().to_owned();
        let (cluster, _) = start(data, &url).await;
        cluster.run("topics delete topic").ok();
        cluster.run(&format!("tier attach {url} --cluster {lost_id} --gap 50000000")).ok();
        connection = cluster.node.connect_to(TOPIC).await;
        produce(&mut connection, 1).await;
        until_trimmed(&mut connection, end).await;
        last = cluster;
    }
    assert_eq!(last.run("consume topic --from -3 --json").ok().lines().count(), 3);
}

#[tokio::test]
async fn attached_history_is_deleted_only_after_a_takeover_and_the_end_of_its_cluster() {
    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    let ((old, mut connection, _lost), data) = (tiered(&url).await, tempfile::tempdir().unwrap());
    for end in 1..=2 {
        produce(&mut connection, 1).await;
        until_trimmed(&mut connection, end).await;
    }
    let (history, (cluster, _)) = (objects(&folder), start(&data, &url).await);
    cluster.run("topics delete topic").ok();
    cluster.run(&format!("tier attach {url} --no-gap")).ok();
    let mut connection = cluster.node.connect_to(TOPIC).await;
    produce(&mut connection, 1).await;
    until_trimmed(&mut connection, 3).await;
    assert_has(cluster.run(&format!("tier attach {url}")).ok(), "attached before");
    cluster.run("topics delete topic").ok();
    until("the deletion of its own object", async || (objects(&folder) == history).then_some(())).await;

    let owner = &old.run("cluster --json").json()["cluster_id"];
    cluster
        .run(&format!("tier attach {url} --no-gap --take-over --override-owner {}", owner.as_str().unwrap()))
        .ok();
    assert_eq!(cluster.run("consume topic --json").ok().lines().count(), 2);
    cluster.run("topics delete-records topic --before 1").ok();
    until("the warning", async || {
        format!("{:?}", cluster.run("cluster health")).contains("still runs").then_some(())
    })
    .await;
    assert_eq!(objects(&folder), history);
    old.node.end().await;
    until("the deletion", async || (objects(&folder) == history[1..]).then_some(())).await;
    assert!(
        cluster
            .run(&format!("tier list {url} --json"))
            .json()
            .as_array()
            .unwrap()
            .iter()
            .all(|it| it["start"] == 1)
    );
    cluster.run("topics delete topic").ok();
    until("the deletion", async || objects(&folder).is_empty().then_some(())).await;
}

#[tokio::test]
async fn earlier_history_is_described_and_checked_once_its_cluster_owns_it() {
    let (folder, data) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let url = format!("file://{}", folder.path().display());
    let (old, mut connection) = start(&data, &url).await;
    old.run(TIERED).ok();
    for end in 1..=4 {
        produce(&mut connection, 1).await;
        until_trimmed(&mut connection, end).await;
    }
    old.node.end().await;
    // History from below feature level 17 has no descriptions.
    let own = std::fs::read_dir(&folder).unwrap().next().unwrap().unwrap();
    std::fs::remove_dir_all(own.path().join("descriptions")).unwrap();
    // With another address, it may be a copy.
    let (history, (cluster, mut connection)) = (objects(&folder), start(&data, &url).await);
    delete_records(&mut connection, 1).await;
    until("the condition", async || {
        format!("{:?}", cluster.run("cluster health")).contains("may not delete").then_some(())
    })
    .await;
    assert_eq!(objects(&folder), history);
    assert_has(cluster.run(&format!("tier list {url}")).failure(), "describes no history");
    cluster.run(&format!("tier take-over {url}")).ok();
    until("the deletion", async || (objects(&folder) == history[1..]).then_some(())).await;
    until("the description", async || {
        cluster.run(&format!("tier list {url}")).out.contains(TOPIC).then_some(())
    })
    .await;
    assert_eq!(cluster.run(&format!("tier list {url} --json")).json()[0]["end"], 4);
    std::fs::remove_file(&history[2]).unwrap();
    until_described(&cluster, "tiering", "lacks 1 object(s) from offset 2").await;
    assert_eq!(cluster.node.metric("helix_tier_errors").await, Some(1.0));
}
