//! Kafka's requests about moves, which librdkafka lacks.

use std::time::Duration;

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::list_partition_reassignments_response::OngoingTopicReassignment;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, DescribeQuorumRequest, DescribeQuorumResponse,
    IncrementalAlterConfigsRequest, ListPartitionReassignmentsRequest, MetadataRequest, MetadataResponse,
    TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes};
use tokio::runtime::Runtime;

use crate::chaos::error::ChaosError;
use crate::transactions::{Brokers, RequestError};
use crate::wire::METADATA_VERSION;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// The resource type of brokers, and the operations of IncrementalAlterConfigs.
const BROKERS: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;

/// A client that asks the nodes in turn.
pub(super) struct Admin {
    runtime: Runtime,
    brokers: Brokers,
}

impl Admin {
    pub(super) fn new(bootstrap: &str, retry_time: Duration) -> Result<Self, ChaosError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        Ok(Self { runtime, brokers: Brokers::new(bootstrap).with_timeouts(RESPONSE_TIMEOUT, retry_time) })
    }

    fn call<R: Request>(
        &mut self,
        version: i16,
        request: &R,
        error_code: impl Fn(&R::Response) -> Option<i16>,
    ) -> Result<R::Response, RequestError> {
        self.runtime.block_on(self.brokers.call_any(version, request, |it| error_code(it).unwrap_or(0)))
    }

    /// The running nodes and all topics.
    pub(super) fn metadata(&mut self) -> Result<MetadataResponse, RequestError> {
        self.call(METADATA_VERSION, &MetadataRequest::default().with_topics(None), |_| None)
    }

    pub(super) fn metadata_leader(&mut self) -> Result<BrokerId, RequestError> {
        let topic = TopicData::default()
            .with_topic_name(TopicName("__cluster_metadata".into()))
            .with_partitions(vec![PartitionData::default()]);
        let quorum = |it: &DescribeQuorumResponse| it.topics.first()?.partitions.first().cloned();
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = self.call(0, &request, |it| Some(quorum(it)?.error_code))?;
        Ok(quorum(&response).map_or(BrokerId(-1), |quorum| quorum.leader_id))
    }

    pub(super) fn moves(&mut self) -> Result<Vec<OngoingTopicReassignment>, RequestError> {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        Ok(self.call(0, &request, |it| Some(it.error_code))?.topics)
    }

    /// Moves a partition, or cancels its move. Another number of replicas is refused.
    pub(super) fn reassign(
        &mut self,
        topic: &TopicName,
        partition: i32,
        replicas: Option<Vec<BrokerId>>,
    ) -> Result<(), RequestError> {
        let partition = ReassignablePartition::default().with_partition_index(partition);
        let topic = ReassignableTopic::default().with_name(topic.clone());
        let request = AlterPartitionReassignmentsRequest::default()
            .with_timeout_ms(2000)
            .with_allow_replication_factor_change(false)
            .with_topics(vec![topic.with_partitions(vec![partition.with_replicas(replicas)])]);
        self.call(1, &request, |it| {
            Some(
                it.responses
                    .iter()
                    .flat_map(|it| &it.partitions)
                    .next()
                    .map_or(it.error_code, |it| it.error_code),
            )
        })?;
        Ok(())
    }

    /// Sets the rate at which each node copies moving partitions; `None` restores the default.
    pub(super) fn throttle(&mut self, bytes_per_s: Option<u64>) -> Result<(), RequestError> {
        let config = AlterableConfig::default()
            .with_name("helix.move.bytes.per.second".into())
            .with_config_operation(if bytes_per_s.is_some() { SET } else { DELETE })
            .with_value(bytes_per_s.map(|rate| StrBytes::from_string(rate.to_string())));
        let all_nodes =
            AlterConfigsResource::default().with_resource_type(BROKERS).with_configs(vec![config]);
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![all_nodes]);
        self.call(1, &request, |it| Some(it.responses.first()?.error_code)).map(drop)
    }
}
