//! Tests what operators see of replication through the store: the setting, the warning, the console, and the
//! deletion of shared objects.

use std::fs;
use std::path::{Path, PathBuf};

use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{ApiKey, ProduceRequest, ProduceResponse, TopicName};
use kafka_protocol::records::Record;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::leader_racks::{end, start};
use crate::program::{Cluster, assert_has};
use crate::support::http::ask_console;
use crate::support::node::{call, until};
use crate::support::records::{batch, record};

const ON: &str = "helix.replicate.via.store=true";
const OFF: &str = "helix.replicate.via.store=false";
const BYPASSED: &str = "helix_node_condition{condition=\"store_bypassed\"}";

struct Store {
    folder: TempDir,
    url: String,
    setting: String,
}

impl Store {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let url = format!("file://{}", folder.path().display());
        Self { setting: format!("helix.remote.store={url}"), url, folder }
    }

    fn settings(&self) -> [&str; 4] {
        [
            &self.setting,
            "helix.remote.sweep.interval.ms=1000",
            "helix.shared.object.linger.ms=10",
            "log.retention.check.interval.ms=200",
        ]
    }

    fn shared(&self, cluster_id: &str) -> PathBuf {
        self.folder.path().join(cluster_id).join("shared")
    }

    /// Leaves a shared object in the folder of a cluster.
    fn plant(&self, cluster_id: &str) -> PathBuf {
        let object = self.shared(cluster_id).join("0123");
        fs::create_dir_all(self.shared(cluster_id)).unwrap();
        fs::write(&object, "records").unwrap();
        object
    }
}

fn id(one: &Cluster) -> String {
    one.run("cluster --json").json()["cluster_id"].as_str().unwrap().to_owned()
}

async fn until_deleted(object: &Path) {
    until("the deletion", async || (!object.exists()).then_some(())).await;
}

async fn overview(one: &Cluster) -> Value {
    ask_console(&one.node.http, "overview", &json!({}), &[]).await.json()
}

async fn produce(leader: &Cluster, bytes: usize) {
    let records = batch(&[Record { value: Some(vec![7; bytes].into()), ..record(0, 1, None) }]);
    let topic = TopicProduceData::default()
        .with_name(TopicName("orders".into()))
        .with_partition_data(vec![PartitionProduceData::default().with_records(Some(records))]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let mut connection = leader.node.connect().await;
    until("a write", async || {
        let response: ProduceResponse = call(&mut connection, ApiKey::Produce, 11, &request).await;
        (response.responses[0].partition_responses[0].error_code == 0).then_some(())
    })
    .await;
}

#[tokio::test]
async fn the_setting_needs_a_store_but_can_always_be_off() {
    let one = Cluster::start(&[]).await;
    one.run(&format!("topics create orders --config {OFF}")).ok();
    for command in ["create other", "alter orders"] {
        assert_has(one.run(&format!("topics {command} --config {ON}")).failure(), "--remote-store");
    }
    one.node.end().await;
}

#[tokio::test]
async fn a_compacted_topic_may_have_the_setting_and_an_internal_one_may_not() {
    let store = Store::new();
    let one = Cluster::start(&store.settings()).await;
    one.run(&format!("topics create table --config cleanup.policy=compact --config {ON}")).ok();
    for setting in [OFF, ON] {
        one.run(&format!("topics alter table --config {setting}")).ok();
    }
    assert_has(one.run(&format!("topics create __consumer_offsets --config {ON}")).failure(), "internal");
    one.node.connect_to("__consumer_offsets").await;
    let refused = one.run(&format!("configs set --topic __consumer_offsets {ON}")).failure();
    assert_has(refused, "no effect on an internal topic");
    one.node.end().await;
}

#[tokio::test]
async fn a_cluster_without_a_store_restores_such_a_topic() {
    let (store, backup) = (Store::new(), Store::new());
    let (source, restored) = (Cluster::start(&store.settings()).await, Cluster::start(&[]).await);
    source.run(&format!("topics create orders --config {ON}")).ok();
    source.run_with("produce orders", "first").ok();
    source.run(&format!("backup run {} --once", backup.url)).ok();
    restored.run(&format!("backup restore {}", backup.url)).ok();
    restored.run_with("produce orders", "second").ok();
    assert_eq!(restored.run("consume orders").ok().lines().count(), 2);
    restored.run("topics alter orders --config retention.ms=-1").ok();
    assert_has(restored.run("topics describe orders").ok(), "helix.replicate.via.store");
    end(vec![source, restored]).await;
}

#[tokio::test]
async fn only_its_cluster_and_the_owner_of_its_history_delete_a_shared_object() {
    let store = Store::new();
    let (lost, heir) = (Cluster::start(&store.settings()).await, Cluster::start(&store.settings()).await);
    let ([lost_id, heir_id], url) = ([&lost, &heir].map(id), &store.url);
    lost.run("topics create clicks --config remote.storage.enable=true --config segment.ms=1").ok();
    lost.run_with("produce clicks", "a").ok();
    until("the upload", async || {
        let described = lost.run("topics describe clicks --json").json().to_string();
        described.contains("\"tiered_end\":1").then_some(())
    })
    .await;
    until("the drill", async || heir.run(&format!("tier attach {url}")).succeeded.then_some(())).await;
    lost.node.end().await;

    let left = store.plant(&lost_id);
    for _ in 0..2 {
        until_deleted(&store.plant(&heir_id)).await;
    }
    assert!(left.exists());
    heir.run(&format!("tier take-over {url} --cluster {lost_id} --override-owner {lost_id} --yes")).ok();
    until_deleted(&left).await;

    // A cluster that may delete no history any more still deletes its shared objects.
    let next = Cluster::start(&store.settings()).await;
    next.run(&format!("tier take-over {url} --cluster {heir_id} --override-owner {heir_id} --yes")).ok();
    until_deleted(&store.plant(&heir_id)).await;
    end(vec![heir, next]).await;
}

#[tokio::test]
async fn operators_see_what_goes_directly_and_what_is_saved() {
    let store = Store::new();
    let all = start(&[&store.settings()[..], &["helix.leader.return.delay.ms=100"]].concat()).await;
    let (leader, other) = (&all[0], &all[1]);
    assert_eq!(overview(other).await["has_shared_objects"], false);
    leader.run(&format!("topics create orders -p 1 -r 3 --config helix.leader.racks=a --config {ON}")).ok();

    let alarms = until("a warning", async || {
        produce(leader, 1000).await;
        Some(overview(other).await["alarms"].to_string()).filter(|it| it.contains("too little traffic"))
    })
    .await;
    assert_has(alarms, "Node 1 sends records to other racks directly");
    let health = until("health", async || Some(other.run("cluster health")).filter(|it| it.succeeded)).await;
    assert_has(health.ok(), "warning: Node 1 sends records to other racks directly");

    until("the end of the warning", async || {
        produce(leader, 500_000).await;
        leader.node.metric(BYPASSED).await.filter(|it| *it == 0.0)
    })
    .await;
    until("the rates in the console of another node", async || {
        let nodes = &overview(other).await["nodes"];
        let rates = [(0, "saved_bytes"), (0, "puts"), (2, "gets")];
        let has_all = rates.iter().all(|(at, name)| nodes[at]["shared_rates"][name].as_f64() > Some(0.0));
        has_all.then_some(())
    })
    .await;

    produce(leader, 500_000).await;
    leader.run(&format!("topics alter orders --config {OFF}")).ok();
    let folder = store.shared(&id(leader));
    until("no shared object", async || fs::read_dir(&folder).unwrap().next().is_none().then_some(())).await;
    end(all).await;
}
