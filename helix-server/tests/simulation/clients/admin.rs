//! An administrator that creates topics, writes a little to them and deletes them, and one that elects
//! preferred leaders. All pauses are in simulated time, so they cost no real time.

use std::sync::Arc;
use std::time::Duration;

use helix_api::handlers::Services;
use helix_platform::watch;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use kafka_protocol::messages::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::{
    ApiKey, CreateTopicsRequest, CreateTopicsResponse, DeleteRecordsRequest, DeleteRecordsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, ElectLeadersRequest, ElectLeadersResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
};
use rand::RngExt;

use super::call::{Nodes, topic_name};
use super::copies;
use super::ledger::{Ledger, Partition, TEMPORARY};
use super::producer::{Habits, Lane};
use crate::witness::Path;

const CREATE_VERSION: i16 = 6;
const DELETE_VERSION: i16 = 6;
const ELECT_VERSION: i16 = 2;
pub(crate) const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
pub(crate) const ISR_SHRINK: &str = "helix.isr.shrink.enable";
/// These have an effect only in schedules with a store.
const TIERED: [(&str, &str); 4] = [
    ("remote.storage.enable", "true"),
    ("segment.ms", "300"),
    ("local.retention.ms", "1000"),
    ("local.retention.bytes", "2000"),
];

/// Creates a topic, and returns once it certainly exists.
pub(crate) async fn create(nodes: &Nodes, ledger: &Ledger, topic: &str, partitions: i32, replicas: i16) {
    create_with(nodes, ledger, topic, (partitions, replicas), &[]).await;
}

/// The same with configurations.
pub(crate) async fn create_with(
    nodes: &Nodes,
    ledger: &Ledger,
    topic: &str,
    (partitions, replicas): (i32, i16),
    configs: &[(&'static str, &'static str)],
) {
    let config = |&(name, value): &(&'static str, &'static str)| {
        CreatableTopicConfig::default().with_name(name.into()).with_value(Some(value.into()))
    };
    let tiered = TIERED.iter().filter(|_| configs.iter().all(|it| it.0 != "cleanup.policy"));
    let creatable = CreatableTopic::default()
        .with_configs(configs.iter().chain(tiered).map(config).collect())
        .with_name(topic_name(topic))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas);
    let mut request = CreateTopicsRequest::default().with_topics(vec![creatable]).with_timeout_ms(5000);
    if configs.contains(&copies::PIN) {
        request.unknown_tagged_fields = copies::tagged(&());
    }
    loop {
        if let Some(connection) = nodes.connect_to_any() {
            let response: Option<CreateTopicsResponse> =
                connection.ask(ApiKey::CreateTopics, CREATE_VERSION, &request).await;
            let code = response.and_then(|response| Some(response.topics.first()?.error_code));
            tracing::debug!(topic, ?code, "created");
            if let Some(None | Some(ResponseError::TopicAlreadyExists)) =
                code.map(ResponseError::try_from_code)
            {
                return note_groups(nodes, ledger, topic).await;
            }
            // Drains and lost machines can leave fewer nodes.
            let remaining = |it: &Arc<Services>| {
                let image = it.broker.image();
                (!image.removed_disks().is_empty()).then(|| image.brokers().count() as i16)
            };
            request.topics[0].replication_factor =
                nodes.services().iter().filter_map(remaining).fold(replicas, i16::min);
        }
        // Real clients wait before they try again.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Tells the ledger the Raft groups of a topic's partitions.
pub(crate) async fn note_groups(nodes: &Nodes, ledger: &Ledger, topic: &str) {
    loop {
        let found = nodes
            .services()
            .into_iter()
            .find_map(|services| services.broker.image().topic_named(topic).cloned());
        if let Some(found) = found {
            for (number, partition) in (0..).zip(&found.partitions) {
                ledger.set_group(&Partition { topic: topic.to_owned(), number }, partition.group);
            }
            return;
        }
        // There is no event to wait for: any node may be the first to know the topic, and at the moment none
        // may be running.
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub(crate) async fn delete(nodes: &Nodes, topic: &str) {
    let state = DeleteTopicState::default().with_name(Some(topic_name(topic)));
    let request = DeleteTopicsRequest::default().with_topics(vec![state]).with_timeout_ms(5000);
    loop {
        if let Some(connection) = nodes.connect_to_any() {
            let response: Option<DeleteTopicsResponse> =
                connection.ask(ApiKey::DeleteTopics, DELETE_VERSION, &request).await;
            let code = response.and_then(|response| Some(response.responses.first()?.error_code));
            tracing::debug!(topic, ?code, "deleted");
            if let Some(None | Some(ResponseError::UnknownTopicOrPartition)) =
                code.map(ResponseError::try_from_code)
            {
                return;
            }
        }
        // Real clients wait before they try again.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// Creates and deletes topics until `stop` is true.
pub(crate) async fn create_and_delete(
    nodes: Nodes,
    ledger: Arc<Ledger>,
    first_lane: u32,
    stop: watch::Receiver<bool>,
) {
    let mut round = 0;
    while !stop.get() {
        let topic = format!("{TEMPORARY}-{round}");
        let (partitions, pause_ms) =
            nodes.random(|random| (random.random_range(1..=2), random.random_range(0..3000)));
        create(&nodes, &ledger, &topic, partitions, 3).await;
        let habits = Habits { idempotent: true, in_flight: 2, pause_ms: 50, message_bytes: 200 };
        let lane = Lane::new(
            nodes.clone(),
            Arc::clone(&ledger),
            Partition { topic: topic.clone(), number: partitions - 1 },
            habits,
            first_lane + round,
        );
        let (stop_writing, stopped) = watch::channel(false);
        let writing = lane.run(stopped);
        let ending = async {
            // How long the topic is written to.
            tokio::time::sleep(Duration::from_millis(500)).await;
            stop_writing.send_replace(true);
        };
        futures_util::future::join(writing, ending).await;
        ledger.forget(&topic);
        delete(&nodes, &topic).await;
        round += 1;
        // The pause until the next topic.
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
}

/// Elects preferred leaders again and again until `stop` is true, whether they are in sync or not.
pub(crate) async fn elect(nodes: Nodes, pause_ms: u64, stop: watch::Receiver<bool>) {
    let request = ElectLeadersRequest::default().with_topic_partitions(None).with_timeout_ms(2000);
    while !stop.get() {
        if let Some(connection) = nodes.connect_to_any() {
            let response: Option<ElectLeadersResponse> =
                connection.ask(ApiKey::ElectLeaders, ELECT_VERSION, &request).await;
            tracing::debug!(?response, "elected");
        }
        // The pause until the next election.
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
}

/// Deletes the records of a partition below an offset. Returns whether the leader has confirmed that.
pub(crate) async fn delete_below(nodes: &Nodes, partition: &Partition, offset: i64) -> bool {
    let below = DeleteRecordsPartition::default().with_partition_index(partition.number).with_offset(offset);
    let topic =
        DeleteRecordsTopic::default().with_name(topic_name(&partition.topic)).with_partitions(vec![below]);
    let request = DeleteRecordsRequest::default().with_topics(vec![topic]).with_timeout_ms(2000);
    let Some(leader) = nodes.connect_to_leader(&partition.topic, partition.number).await else {
        return false;
    };
    let response: Option<DeleteRecordsResponse> = leader.ask(ApiKey::DeleteRecords, 2, &request).await;
    response.is_some_and(|response| response.topics[0].partitions[0].error_code == 0)
}

/// Deletes all but the newest records of a partition again and again, until `stop` is true.
pub(crate) async fn delete_records(
    nodes: Nodes,
    ledger: Arc<Ledger>,
    partition: Partition,
    stop: watch::Receiver<bool>,
) {
    while !stop.get() {
        let (kept, pause_ms) =
            nodes.random(|random| (random.random_range(0..30), random.random_range(0..2000)));
        if delete_below(&nodes, &partition, (ledger.end(&partition) - kept).max(0)).await {
            ledger.witness().reach(Path::RecordsDeleted);
        }
        // The pause until the next deletion.
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
    }
}

/// Sets configurations of a topic, or of all brokers. Returns once a node has confirmed that.
pub(crate) async fn configure(nodes: &Nodes, topic: Option<&str>, configs: &[(&'static str, &'static str)]) {
    configure_resource(
        nodes,
        if topic.is_some() { TOPIC_RESOURCE } else { BROKER_RESOURCE },
        topic.unwrap_or_default(),
        configs,
    )
    .await;
}

pub(crate) fn config_change(
    kind: i8,
    name: &str,
    configs: &[(&'static str, &'static str)],
) -> IncrementalAlterConfigsRequest {
    let config = |&(name, value): &(&'static str, &'static str)| {
        AlterableConfig::default().with_name(name.into()).with_value(Some(value.into()))
    };
    let resource = AlterConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(name.to_owned().into())
        .with_configs(configs.iter().map(config).collect());
    IncrementalAlterConfigsRequest::default().with_resources(vec![resource])
}

pub(crate) async fn configure_resource(
    nodes: &Nodes,
    kind: i8,
    name: &str,
    configs: &[(&'static str, &'static str)],
) {
    let request = config_change(kind, name, configs);
    loop {
        if let Some(node) = nodes.connect_to_any()
            && let Some(response) = node
                .ask::<IncrementalAlterConfigsResponse>(ApiKey::IncrementalAlterConfigs, 1, &request)
                .await
            && response.responses[0].error_code == 0
        {
            return;
        }
        // Real clients wait before they try again.
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
