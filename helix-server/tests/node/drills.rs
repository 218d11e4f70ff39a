//! Disasters and their drills, with the history of tiered topics.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::program::{Cluster, assert_has, run};
use crate::support::node::{Node, assignments, free_address, until};
use crate::support::process::program;
use crate::support::writer::FEW_COORDINATORS;

const TIERED: &str =
    "--config remote.storage.enable=true --config local.retention.ms=1 --config segment.ms=1";

struct Store {
    folder: TempDir,
    url: String,
}

impl Store {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        Self { url: format!("file://{}", folder.path().display()), folder }
    }

    fn settings(&self) -> [String; 6] {
        [
            &format!("helix.remote.store={}", self.url),
            "helix.remote.sweep.interval.ms=1000",
            "log.retention.check.interval.ms=200",
            "offsets.topic.num.partitions=1",
            "group.initial.rebalance.delay.ms=0",
            FEW_COORDINATORS,
        ]
        .map(str::to_owned)
    }

    async fn cluster(&self) -> Cluster {
        serving(Node::alone(&self.settings().each_ref().map(String::as_str))).await
    }

    async fn cluster_in(&self, directory: &Path, address: &str) -> Cluster {
        let settings = self.settings();
        let arguments = assignments(&settings.each_ref().map(String::as_str));
        serving(Node::start(directory, [address, &free_address()], &arguments)).await
    }

    /// The rows of `tier list`.
    fn rows(&self) -> Vec<Value> {
        let ran = run(&mut program(&["tier", "list", &self.url, "--json"]), "");
        serde_json::from_str(&ran.out).unwrap_or_default()
    }

    /// Waits until `tier list` has a row with these values, and returns it.
    async fn row(&self, topic: &str, end: i64, state: &str) -> Value {
        let is_wanted = |it: &Value| it["topic"] == topic && it["end"] == end && it["state"] == state;
        until(state, async || self.rows().into_iter().find(is_wanted)).await
    }

    /// By folder and offset.
    fn segments(&self) -> Vec<PathBuf> {
        let folders = entries(self.folder.path()).flat_map(|cluster| entries(&cluster.join("segments")));
        let mut all = Vec::from_iter(folders.flat_map(|folder| entries(&folder)));
        all.sort();
        all
    }

    /// Writes a record to partition 0, and waits until only the store has it, in a segment of its own.
    async fn upload(&self, cluster: &Cluster, topic: &str, words: &str) {
        cluster.run(&format!("topics create {topic} --if-not-exists {TIERED}")).ok();
        for word in words.split(' ') {
            cluster.run_with(&format!("produce {topic} --partition 0"), word).ok();
            until("the upload", async || {
                let report = &cluster.run(&format!("topics describe {topic} --json")).json()[0];
                (report["tiering"][0]["local_start"] == report["partitions"][0]["next_offset"]).then_some(())
            })
            .await;
        }
    }
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|it| it.path())
}

async fn serving(node: Node) -> Cluster {
    node.connect().await;
    Cluster { node }
}

fn id(cluster: &Cluster) -> String {
    cluster.run("cluster --json").json()["cluster_id"].as_str().unwrap().to_owned()
}

fn words(cluster: &Cluster, topic: &str) -> String {
    Vec::from_iter(cluster.run(&format!("consume {topic}")).ok().lines()).join(" ")
}

#[tokio::test]
async fn history_is_taken_from_a_running_owner_only_by_its_name() {
    let store = Store::new();
    let (production, other) = (store.cluster().await, store.cluster().await);
    let ([production_id, other_id], url) = ([&production, &other].map(id), &store.url);
    store.upload(&production, "clicks", "a").await;
    for line in [
        format!("tier attach {url} --take-over --cluster {production_id}"),
        format!("tier attach {url} --take-over --override-owner {other_id}"),
        format!("tier take-over {url} --cluster {production_id} --yes"),
    ] {
        assert_has(other.run(&line).failure(), &format!("--override-owner {production_id}"));
    }
    assert_eq!(other.run("topics list --json").json(), serde_json::json!([]));
    store.upload(&production, "clicks", "b").await;

    other.run(&format!("tier attach {url} --take-over --override-owner {production_id}")).ok();
    let take_back = format!("tier take-over {url} --yes");
    assert_has(production.run(&take_back).failure(), &format!("--override-owner {other_id}"));
    assert_eq!(words(&other, "clicks"), "a b");
    other.node.end().await;
    production.run(&take_back).ok();
    store.upload(&production, "clicks", "c").await;
}

#[tokio::test]
async fn a_later_disaster_gets_the_history_of_production_and_not_that_of_a_drill() {
    let store = Store::new();
    let (production, drill, attach) =
        (store.cluster().await, store.cluster().await, format!("tier attach {}", store.url));
    store.upload(&production, "clicks", "a").await;
    drill.run(&format!("{attach} --gap 50000000")).ok();
    store.upload(&drill, "clicks", "test test").await;
    store.upload(&production, "clicks", "b").await;
    store.row("clicks", 50_000_003, "drill").await;
    drill.node.end().await;
    production.node.end().await;
    let successor = store.cluster().await;
    let ran = successor.run(&attach);
    assert_has(&ran.errors, "which was a drill");
    assert_eq!(words(&successor, "clicks"), "a b");
    let loss = &successor.run("topics describe clicks --json").json()[0]["losses"][0];
    assert!(loss["lost_from"] == 2 && loss["continues_at"].as_i64() > Some(51_000_000), "{loss}");
}

#[tokio::test]
async fn a_history_that_lacks_an_object_is_refused_or_ends_before_it() {
    let store = Store::new();
    let (lost, attach) = (store.cluster().await, format!("tier attach {}", store.url));
    store.upload(&lost, "clicks", "a b c").await;
    lost.node.end().await;
    fs::remove_file(&store.segments()[1]).unwrap();
    let successor = store.cluster().await;
    let refusal = successor.run(&attach).failure();
    assert_has(&refusal, "lacks 1 object from offset 1 on");
    assert_has(&refusal, "`--holes end`");
    successor.run(&format!("{attach} --holes end")).ok();
    store.upload(&successor, "clicks", "new").await;
    assert_eq!(words(&successor, "clicks"), "a new");
    assert_has(successor.run(&format!("{attach} --holes end")).ok(), "attached before");
}

#[tokio::test]
async fn the_advice_for_a_history_without_its_oldest_object_keeps_the_later_records() {
    let store = Store::new();
    let (lost, attach) = (store.cluster().await, format!("tier attach {}", store.url));
    store.upload(&lost, "clicks", "a b c").await;
    lost.node.end().await;
    store.segments()[..2].iter().for_each(|segment| fs::remove_file(segment).unwrap());
    let successor = store.cluster().await;
    let refusal = successor.run(&attach).failure();
    assert_has(&refusal, "`--holes keep`");
    assert_has(&refusal, "delete-records TOPIC --partition 0 --before 2`");
    successor.run(&format!("{attach} --holes keep")).ok();
    successor.run("topics delete-records clicks --partition 0 --before 2").ok();
    assert_eq!(words(&successor, "clicks"), "c");
}

#[tokio::test]
async fn a_restored_cluster_attaches_what_it_has_set_aside_and_deletes_it_with_the_topic() {
    let (store, disks, address) = (Store::new(), tempfile::tempdir().unwrap(), free_address());
    let [original, copy] = ["original", "copy"].map(|name| disks.path().join(name));
    let cluster = store.cluster_in(&original, &address).await;
    store.upload(&cluster, "clicks", "a").await;
    cluster.node.end().await;
    assert!(Command::new("cp").arg("-a").args([&original, &copy]).status().unwrap().success());
    let cluster = store.cluster_in(&original, &address).await;
    store.upload(&cluster, "clicks", "b c").await;
    store.upload(&cluster, "payments", "x y").await;
    cluster.node.end().await;

    let cluster = store.cluster_in(&copy, &address).await;
    store.upload(&cluster, "views", "v").await;
    store.upload(&cluster, "clicks", "new").await;
    store.row("payments", 2, "set aside").await;
    let history = store.row("clicks", 3, "set aside").await["history"].as_str().unwrap().to_owned();
    let attach = format!("tier attach {} --no-gap --cluster {}", store.url, id(&cluster));
    cluster.run(&format!("{attach} --topic payments")).ok();
    cluster.run(&format!("{attach} --topic clicks --history {history} --as before")).ok();
    let topics = ["payments", "before", "clicks", "views"];
    assert_eq!(topics.map(|it| words(&cluster, it)), ["x y", "a b c", "a new", "v"]);

    let until_segments =
        async |count| until("a deletion", async || (store.segments().len() == count).then_some(())).await;
    cluster.run("topics delete views").ok();
    cluster.run("topics delete clicks").ok();
    until_segments(5).await;
    cluster.run("topics delete-records payments --partition 0 --before 1").ok();
    until_segments(4).await;
    assert_eq!(["payments", "before"].map(|it| words(&cluster, it)), ["y", "a b c"]);
    cluster.run("topics delete payments").ok();
    cluster.run("topics delete before").ok();
    until_segments(0).await;
}

#[tokio::test]
async fn an_owner_that_deletes_nothing_still_shows_that_it_runs() {
    let store = Store::new();
    let (production, other) = (store.cluster().await, store.cluster().await);
    store.upload(&production, "clicks", "a").await;
    // No mark can be written now.
    let marks = store.folder.path().join(id(&production)).join("sweepers");
    until("a file in place of the folder", async || {
        fs::remove_dir_all(&marks).and_then(|()| fs::write(&marks, "")).ok()
    })
    .await;
    assert_has(other.run(&format!("tier attach {} --take-over", store.url)).failure(), "still running");
}

#[tokio::test]
async fn a_damaged_description_of_an_unknown_topic_is_not_overwritten() {
    let (store, disks, address) = (Store::new(), tempfile::tempdir().unwrap(), free_address());
    let [original, copy] = ["original", "copy"].map(|name| disks.path().join(name));
    store.cluster_in(&original, &address).await.node.end().await;
    assert!(Command::new("cp").arg("-a").args([&original, &copy]).status().unwrap().success());
    let cluster = store.cluster_in(&original, &address).await;
    store.upload(&cluster, "payments", "x").await;
    let descriptions = store.folder.path().join(id(&cluster)).join("descriptions");
    cluster.node.end().await;
    let files = || entries(&descriptions).flat_map(|folder| entries(&folder));
    files().for_each(|path| fs::write(path, "damaged").unwrap());

    let cluster = store.cluster_in(&copy, &address).await;
    cluster.run(&format!("topics create scratch {TIERED}")).ok();
    until("the error", async || {
        cluster.run("topics describe scratch").ok().contains("doesn't know").then_some(())
    })
    .await;
    assert!(files().count() > 0 && files().all(|path| fs::read(path).unwrap() == b"damaged"));
}

#[tokio::test]
async fn one_restore_joins_the_history_and_the_backup() {
    let (store, backup) = (Store::new(), Store::new());
    let lost = store.cluster().await;
    store.upload(&lost, "holed", "a b").await;
    let hole = store.segments().pop().unwrap();
    store.upload(&lost, "behind", "a b").await;
    lost.run("configs set --topic behind remote.log.copy.disable=true").ok();
    lost.run_with("produce behind", "c").ok();
    store.upload(&lost, "ahead", "a").await;
    lost.run("topics create plain").ok();
    lost.run_with("produce plain", "a").ok();
    lost.run("groups reset-offsets readers --topic behind --to 1 --execute").ok();
    lost.run(&format!("backup run {} --once", backup.url)).ok();
    lost.run("configs set --topic ahead retention.ms=-1").ok();
    lost.run("topics alter ahead --add-partitions 1").ok();
    store.upload(&lost, "ahead", "b").await;
    store.upload(&lost, "unsaved", "a").await;
    let lost_id = id(&lost);
    let restore = format!("backup restore {} --remote-store {} --take-over", backup.url, store.url);
    let successor = store.cluster().await;
    assert_has(successor.run(&restore).failure(), "still running");
    lost.node.end().await;
    fs::remove_file(hole).unwrap();

    let restore = format!("{restore} --override-owner {lost_id}");
    let ran = successor.run(&restore);
    assert_has(&ran.errors, "topic holed: partition 0 lacks 1 object");
    assert_has(&ran.errors, "the backup lacks the tiered topic unsaved");
    ran.ok();
    assert_has(successor.run(&restore).ok(), "was restored before");
    let report = &successor.run("topics describe behind --json").json()[0];
    assert_eq!(report["tiering"][0]["local_start"], 2, "the history is not copied");
    assert_eq!(successor.run("consume behind --group readers").ok(), "b\nc\n");
    for (topic, expected) in [("holed", "a b"), ("behind", "a b c"), ("ahead", "a b"), ("plain", "a")] {
        successor.run_with(&format!("produce {topic} --partition 0"), "new").ok();
        assert_eq!(words(&successor, topic), format!("{expected} new"), "{topic}");
    }
    assert_has(successor.run("topics describe ahead --json").ok().replace([' ', '"'], ""), "retention.ms:-1");
    successor.run_with("produce ahead --partition 1", "second").ok();
    store.row("ahead", 2, "taken over").await;
}
