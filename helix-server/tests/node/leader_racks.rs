//! Tests what lowers the traffic between racks: leaders in named racks, and the default for two replicas.

use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, ApiKey, FetchRequest, FetchResponse, MetadataRequest,
    MetadataResponse, ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::records::Record;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::program::Cluster;
use crate::support::http::ask_console;
use crate::support::node::{Node, call, until};
use crate::support::records::{batch, record};

const SHRINK: &str = "helix.isr.shrink.enable";
const RETURN_SOON: &str = "helix.leader.return.delay.ms=100";

fn orders() -> TopicName {
    TopicName("orders".into())
}

/// Nodes 1, 2 and 3 in the racks a, b and c, once all serve.
pub(crate) async fn start(settings: &[&str]) -> Vec<Cluster> {
    let nodes = Node::cluster(&["a", "b", "c"], settings);
    for node in &nodes {
        node.connect().await;
    }
    nodes.into_iter().map(|node| Cluster { node }).collect()
}

pub(crate) async fn end(all: Vec<Cluster>) {
    for one in all {
        one.node.end().await;
    }
}

async fn until_led_by(asked: &Cluster, leader: i32) {
    let topic = MetadataRequestTopic::default().with_name(Some(orders()));
    let request =
        MetadataRequest::default().with_topics(Some(vec![topic])).with_allow_auto_topic_creation(false);
    let mut connection = asked.node.connect().await;
    until(&format!("all leaders on node {leader}"), async || {
        let response: MetadataResponse = call(&mut connection, ApiKey::Metadata, 8, &request).await;
        let all = &response.topics[0].partitions;
        (!all.is_empty() && all.iter().all(|it| it.leader_id.0 == leader)).then_some(())
    })
    .await;
}

async fn overview(one: &Cluster) -> Value {
    ask_console(&one.node.http, "overview", &json!({}), &[]).await.json()
}

fn has_setting(one: &Cluster, topic: &str) -> bool {
    one.run(&format!("topics describe {topic}")).ok().contains(SHRINK)
}

#[tokio::test]
async fn only_new_topics_of_users_get_the_default() {
    let one = Cluster::start(&[]).await;
    one.run("topics create earlier").ok();
    one.run("configs set --broker all helix.default.isr.shrink.enable=true").ok();
    one.run("topics create created _schemas").ok();
    one.node.connect_to("automatic").await;
    one.node.connect_to("__consumer_offsets").await;
    one.run("configs set --broker all helix.default.isr.shrink.enable=false").ok();
    let topics = ["created", "automatic", "earlier", "_schemas", "__consumer_offsets"];
    assert_eq!(topics.map(|it| has_setting(&one, it)), [true, true, false, false, false]);
    one.node.end().await;
}

#[tokio::test]
async fn replacing_a_configuration_keeps_what_the_default_gave() {
    let one = Cluster::start(&[]).await;
    let replace = async |topic: &'static str| {
        let retention =
            AlterableConfig::default().with_name("retention.ms".into()).with_value(Some("5000".into()));
        let resource = AlterConfigsResource::default()
            .with_resource_type(2)
            .with_resource_name(topic.into())
            .with_configs(vec![retention]);
        let request = AlterConfigsRequest::default().with_resources(vec![resource]);
        let response: AlterConfigsResponse =
            call(&mut one.node.connect().await, ApiKey::AlterConfigs, 2, &request).await;
        assert_eq!(response.responses[0].error_code, 0);
        has_setting(&one, topic)
    };
    one.run("topics create earlier").ok();
    one.run(&format!("topics create explicit --config {SHRINK}=true")).ok();
    assert!(!replace("explicit").await);
    one.run("configs set --broker all helix.default.isr.shrink.enable=true").ok();
    one.run("topics create later").ok();
    assert_eq!([replace("earlier").await, replace("later").await], [false, true]);
    one.node.end().await;
}

#[tokio::test]
async fn commands_say_when_a_topic_needs_both_replicas() {
    let all = start(&["helix.default.isr.shrink.enable=true", "default.replication.factor=2"]).await;
    let source = Cluster::start(&[]).await;
    source.run("topics create orders").ok();
    let dry_run = format!("mirror run --dry-run --source {}", source.node.kafka);
    for (name, config, advice) in [
        ("usual", "min.insync.replicas=1", None),
        ("own", "helix.isr.shrink.enable=false", Some("unless the topic has helix.isr.shrink.enable=true")),
        ("strict", "min.insync.replicas=2", Some("no effect with min.insync.replicas=2")),
    ] {
        for command in [&dry_run, &format!("topics create {name}")] {
            let text = all[0].run(&format!("{command} --config {config}")).ok();
            assert_eq!(text.contains(advice.unwrap_or("needs both")), advice.is_some(), "{text}");
        }
    }
    source.node.end().await;
    end(all).await;
}

#[tokio::test]
async fn leaders_stay_in_the_best_rack_with_a_healthy_replica() {
    let mut all = start(&[RETURN_SOON, "auto.leader.rebalance.enable=false"]).await;
    all[0].run("topics create orders -p 6 -r 3").ok();
    all[0].run("topics alter orders --config helix.leader.racks=c,b").ok();
    until_led_by(&all[0], 3).await;
    all[0].run("node demote 3").ok();
    until_led_by(&all[0], 2).await;
    all.remove(1).node.end().await;
    until_led_by(&all[0], 1).await;
    end(all).await;
}

#[tokio::test]
async fn a_rebalance_and_an_election_bring_existing_partitions_to_their_rack() {
    let all = start(&["helix.leader.return.delay.ms=86400000"]).await;
    let one = &all[0];
    let warns = async || overview(one).await["alarms"].to_string().contains("preferred leader rack");
    one.run("topics create orders -p 6 -r 2").ok();
    one.run("topics alter orders --config helix.leader.racks=b").ok();
    until("a warning", async || warns().await.then_some(())).await;
    one.run("node rebalance").ok();
    one.run("topics alter orders --add-partitions 3").ok();
    until("elections", async || one.run("cluster elect-leaders").succeeded.then_some(())).await;
    until_led_by(one, 2).await;
    assert!(!warns().await);
    end(all).await;
}

/// Reads one batch, and returns its size.
async fn fetch(connection: &mut TcpStream, rack: &'static str, offset: i64) -> f64 {
    let partition = FetchPartition::default().with_fetch_offset(offset).with_partition_max_bytes(1);
    let topic = FetchTopic::default().with_topic(orders()).with_partitions(vec![partition]);
    let request = FetchRequest::default().with_rack_id(rack.into()).with_topics(vec![topic]);
    until("a batch", async || {
        let response: FetchResponse = call(connection, ApiKey::Fetch, 12, &request).await;
        let records = response.responses[0].partitions[0].records.as_ref();
        records.filter(|it| !it.is_empty()).map(|it| it.len() as f64)
    })
    .await
}

/// What all nodes have sent to each other until now.
pub(crate) async fn sent_between_nodes(all: &[Cluster]) -> f64 {
    let mut sum = 0.0;
    for (one, rack) in all.iter().zip(["a", "b", "c"]) {
        for peer in ["a", "b", "c"].into_iter().filter(|peer| *peer != rack) {
            let name = format!("helix_peer_sent_bytes_total{{rack=\"{rack}\",peer_rack=\"{peer}\"}}");
            // The counter is sampled, and heartbeats raise it each time.
            let stale = one.node.metric(&name).await;
            sum += until(&name, async || one.node.metric(&name).await.filter(|it| Some(*it) != stale)).await;
        }
    }
    sum
}

#[tokio::test]
async fn each_byte_crosses_racks_once() {
    let all = start(&[RETURN_SOON]).await;
    let near = &all[1];
    near.run("topics create orders -p 1 -r 2 --config helix.leader.racks=b --config retention.ms=-1").ok();
    until_led_by(near, 2).await;
    let records = batch(&[Record { value: Some(vec![7; 500_000].into()), ..record(0, 1, None) }]);
    let size = records.len() as f64;
    let partition = PartitionProduceData::default().with_records(Some(records));
    let topic = TopicProduceData::default().with_name(orders()).with_partition_data(vec![partition]);
    let request =
        ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![topic]);
    let (mut connection, mut consumed) = (near.node.connect().await, 0.0);
    for offset in 0..64 {
        until("a write", async || {
            let response: ProduceResponse = call(&mut connection, ApiKey::Produce, 11, &request).await;
            (response.responses[0].partition_responses[0].error_code == 0).then_some(())
        })
        .await;
        consumed += fetch(&mut connection, "b", offset).await;
    }
    let ratio = sent_between_nodes(&all).await / (64.0 * size);
    assert!((1.0..=1.1).contains(&ratio), "{ratio}");

    let fetched = async |rack: &str| {
        near.node.metric(&format!("helix_fetch_sent_bytes_total{{rack=\"b\",client_rack=\"{rack}\"}}")).await
    };
    assert_eq!(fetched("b").await, Some(consumed));
    for (rack, label) in [("nowhere", "other"), ("", "unknown")] {
        assert_eq!(fetched(label).await, None);
        let bytes = fetch(&mut connection, rack, 0).await;
        assert_eq!(fetched(label).await, Some(bytes));
    }
    until("the rates in the console of another node", async || {
        overview(&all[0]).await["nodes"][1]["rack_rates"]["to_nodes"].as_f64().filter(|it| *it > 0.0)
    })
    .await;
    end(all).await;
}
