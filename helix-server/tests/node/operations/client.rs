//! A client of one node, for the first partition of topics.

use kafka_protocol::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{
    ApiKey, BrokerId, CreateTopicsRequest, CreateTopicsResponse, InitProducerIdRequest,
    InitProducerIdResponse, ListOffsetsRequest, ListOffsetsResponse, MetadataRequest, MetadataResponse,
    ProduceRequest, ProduceResponse, TopicName,
};
use kafka_protocol::records::Record;
use tokio::net::TcpStream;

use crate::support::node::{call, until};
use crate::support::records::{batch, record};

pub(crate) struct Client {
    pub(crate) connection: TcpStream,
}

impl Client {
    pub(crate) async fn of(address: &str) -> Self {
        Self { connection: TcpStream::connect(address).await.unwrap() }
    }

    /// Creates a topic with one partition on these nodes, and waits until this node names its leader.
    pub(crate) async fn create(&mut self, topic: &'static str, nodes: &[i32]) {
        let replicas = nodes.iter().copied().map(BrokerId).collect();
        let new = CreatableTopic::default()
            .with_name(TopicName(topic.into()))
            .with_num_partitions(-1)
            .with_replication_factor(-1)
            .with_assignments(vec![CreatableReplicaAssignment::default().with_broker_ids(replicas)]);
        let request = CreateTopicsRequest::default().with_topics(vec![new]).with_timeout_ms(2000);
        until("the new topic", async || {
            let _: CreateTopicsResponse = call(&mut self.connection, ApiKey::CreateTopics, 7, &request).await;
            self.leader(topic, 8).await.filter(|(error, _)| *error == 0)
        })
        .await;
    }

    pub(crate) async fn metadata(&mut self, version: i16) -> MetadataResponse {
        call(&mut self.connection, ApiKey::Metadata, version, &MetadataRequest::default().with_topics(None))
            .await
    }

    /// The error code and the leader; `None` if the node doesn't know the topic.
    pub(crate) async fn leader(&mut self, topic: &'static str, version: i16) -> Option<(i16, i32)> {
        let topics = self.metadata(version).await.topics;
        let found = topics.iter().find(|one| one.name == Some(TopicName(topic.into())))?;
        found.partitions.first().map(|partition| (partition.error_code, partition.leader_id.0))
    }

    /// The number of replicas in sync and the leader epoch.
    pub(crate) async fn in_sync(&mut self, topic: &'static str) -> Option<(usize, i32)> {
        let topics = self.metadata(8).await.topics;
        let found = topics.iter().find(|one| one.name == Some(TopicName(topic.into())))?;
        let led = found.partitions.first().filter(|partition| partition.error_code == 0)?;
        Some((led.isr_nodes.len(), led.leader_epoch))
    }

    /// Writes a record of this size, and returns the error code.
    pub(crate) async fn produce(&mut self, topic: &'static str, bytes: usize) -> i16 {
        let records = batch(&[Record { value: Some(vec![b'x'; bytes].into()), ..record(0, -1, None) }]);
        let data = TopicProduceData::default()
            .with_name(TopicName(topic.into()))
            .with_partition_data(vec![PartitionProduceData::default().with_records(Some(records))]);
        let request =
            ProduceRequest::default().with_acks(-1).with_timeout_ms(30_000).with_topic_data(vec![data]);
        let response: ProduceResponse = call(&mut self.connection, ApiKey::Produce, 9, &request).await;
        response.responses[0].partition_responses[0].error_code
    }

    /// The end offset, or the error code.
    pub(crate) async fn end(&mut self, topic: &'static str) -> Result<i64, i16> {
        let latest = ListOffsetsPartition::default().with_timestamp(-1);
        let topic =
            ListOffsetsTopic::default().with_name(TopicName(topic.into())).with_partitions(vec![latest]);
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(vec![topic]);
        let response: ListOffsetsResponse =
            call(&mut self.connection, ApiKey::ListOffsets, 5, &request).await;
        let partition = &response.topics[0].partitions[0];
        if partition.error_code == 0 { Ok(partition.offset) } else { Err(partition.error_code) }
    }

    pub(crate) async fn producer_id(&mut self) -> Option<i64> {
        let request = InitProducerIdRequest::default().with_transactional_id(None);
        let response: InitProducerIdResponse =
            call(&mut self.connection, ApiKey::InitProducerId, 4, &request).await;
        (response.error_code == 0).then_some(response.producer_id.0)
    }
}
