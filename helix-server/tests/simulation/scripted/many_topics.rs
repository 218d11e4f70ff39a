//! The changes of one request share their syncs and round trips. A real node can't show that reliably: the
//! faster its disk, the fewer changes share a sync.

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest, CreateTopicsResponse,
    DeleteTopicsRequest, DeleteTopicsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, MetadataRequest, MetadataResponse, TopicName,
};
use tokio::time::Instant;

use super::*;
use crate::clients::call::topic_name;

const TOPIC_RESOURCE: i8 = 2;
const TIMEOUT_MS: i32 = 30_000;
const APIS: [ApiKey; 5] = [
    ApiKey::CreateTopics,
    ApiKey::CreatePartitions,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::DeleteTopics,
    ApiKey::Metadata,
];

/// Returns the error code of each topic, unless the response is lost.
async fn change(node: &Connection, api: ApiKey, names: &[TopicName]) -> Option<Vec<i16>> {
    let names = names.iter().cloned();
    Some(match api {
        ApiKey::CreateTopics => {
            let topic = CreatableTopic::default().with_num_partitions(1).with_replication_factor(3);
            let topics = names.map(|name| topic.clone().with_name(name)).collect();
            let request = CreateTopicsRequest::default().with_topics(topics).with_timeout_ms(TIMEOUT_MS);
            let response: CreateTopicsResponse = node.ask(api, 7, &request).await?;
            response.topics.iter().map(|it| it.error_code).collect()
        }
        ApiKey::CreatePartitions => {
            let topic = CreatePartitionsTopic::default().with_count(2).with_assignments(None);
            let topics = names.map(|name| topic.clone().with_name(name)).collect();
            let request = CreatePartitionsRequest::default().with_topics(topics).with_timeout_ms(TIMEOUT_MS);
            let response: CreatePartitionsResponse = node.ask(api, 2, &request).await?;
            response.results.iter().map(|it| it.error_code).collect()
        }
        ApiKey::IncrementalAlterConfigs => {
            let config = AlterableConfig::default()
                .with_name("retention.ms".into())
                .with_value(Some("86400000".into()));
            let topic =
                AlterConfigsResource::default().with_resource_type(TOPIC_RESOURCE).with_configs(vec![config]);
            let topics = names.map(|name| topic.clone().with_resource_name(name.0)).collect();
            let request = IncrementalAlterConfigsRequest::default().with_resources(topics);
            let response: IncrementalAlterConfigsResponse = node.ask(api, 1, &request).await?;
            response.responses.iter().map(|it| it.error_code).collect()
        }
        ApiKey::DeleteTopics => {
            let request =
                DeleteTopicsRequest::default().with_topic_names(names.collect()).with_timeout_ms(TIMEOUT_MS);
            let response: DeleteTopicsResponse = node.ask(api, 5, &request).await?;
            response.responses.iter().map(|it| it.error_code).collect()
        }
        _ => {
            let topics = names.map(|name| MetadataRequestTopic::default().with_name(Some(name))).collect();
            let request =
                MetadataRequest::default().with_topics(Some(topics)).with_allow_auto_topic_creation(true);
            let response: MetadataResponse = node.ask(api, 8, &request).await?;
            response.topics.iter().map(|it| it.error_code).collect()
        }
    })
}

/// The simulated time that it takes to change these topics.
async fn cost(node: &Connection, api: ApiKey, names: &[TopicName], per_request: usize) -> Duration {
    let started = Instant::now();
    for names in names.chunks(per_request) {
        if let Some(codes) = change(node, api, names).await {
            assert_eq!(codes, vec![0; names.len()], "{api:?}");
        }
    }
    started.elapsed()
}

#[test]
fn all_changes_of_a_request_are_written_together() {
    block_on(async {
        let world = calm_cluster(0).await;
        let node = world.nodes.connect(0).unwrap();
        let names = Vec::from_iter((0..225).map(|number| topic_name(&format!("topic-{number}"))));
        let (few, many) = names.split_at(25);
        for api in APIS {
            let (in_turn, together) =
                (cost(&node, api, few, 1).await, cost(&node, api, many, many.len()).await);
            assert!(
                together < in_turn,
                "{api:?}: {together:?} for many at once, {in_turn:?} for few in turn"
            );
        }
        assert_eq!(world.witness.verdict(), None);
    });
}
