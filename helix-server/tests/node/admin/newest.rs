//! Tests the versions that name topics by id or have other new fields, and the epochs in a fetch.

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopics;
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ApiVersionsRequest, DeleteGroupsRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse,
    TxnOffsetCommitRequest,
};
use kafka_protocol::protocol::Request;
use uuid::Uuid;

use super::*;

const OFFSET_OUT_OF_RANGE: i16 = 1;
const UNKNOWN_TOPIC_ID: i16 = 100;
const REBOOTSTRAP_REQUIRED: i16 = 129;

impl Client {
    async fn call_in<Q: Request>(&mut self, version: i16, request: &Q) -> Q::Response {
        call(&mut self.connection, ApiKey::try_from(Q::KEY).unwrap(), version, request).await
    }

    async fn new_topic_id(&mut self) -> Uuid {
        until("a topic", async || {
            let created = self.create("t", 1, 1, &[]).await.topics.remove(0);
            is(NONE, created.error_code).map(|()| created.topic_id)
        })
        .await
    }

    async fn commit_by_id(&mut self, id: Uuid, offset: i64) -> i16 {
        let topic = OffsetCommitRequestTopic::default()
            .with_topic_id(id)
            .with_partitions(vec![OffsetCommitRequestPartition::default().with_committed_offset(offset)]);
        let request =
            OffsetCommitRequest::default().with_group_id(GroupId(text("g"))).with_topics(vec![topic]);
        let topic = self.call_in(10, &request).await.topics.remove(0);
        assert_eq!(topic.topic_id, id);
        topic.partitions[0].error_code
    }

    /// The error code and the offset of each partition in the response.
    async fn offsets_by_id(&mut self, id: Uuid, lists_all: bool) -> Vec<(i16, i64)> {
        let topic = OffsetFetchRequestTopics::default().with_topic_id(id).with_partition_indexes(vec![0]);
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(text("g")))
            .with_topics((!lists_all).then(|| vec![topic]));
        let request = OffsetFetchRequest::default().with_groups(vec![group]);
        let response = self.call_in(10, &request).await;
        assert!(response.groups[0].topics.iter().all(|topic| topic.topic_id == id), "{response:?}");
        let partitions = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|it| (it.error_code, it.committed_offset)).collect()
    }
}

#[tokio::test]
async fn offsets_by_id_never_reach_a_recreated_topic() {
    let node = Node::alone(&["offsets.topic.num.partitions=1"]);
    let mut client = Client::of(&node).await;
    let old = client.new_topic_id().await;
    let find = FindCoordinatorRequest::default().with_key(text("g"));
    until("a commit", async || {
        let _: FindCoordinatorResponse =
            call(&mut client.connection, ApiKey::FindCoordinator, 3, &find).await;
        is(NONE, client.commit_by_id(old, 3).await)
    })
    .await;
    assert_eq!(client.offsets_by_id(old, false).await, [(NONE, 3)]);
    assert_eq!(client.offsets_by_id(old, true).await, [(NONE, 3)]);
    let delete =
        DeleteTopicsRequest::default().with_topic_names(vec![TopicName(text("t"))]).with_timeout_ms(30_000);
    let _: DeleteTopicsResponse = call(&mut client.connection, ApiKey::DeleteTopics, 5, &delete).await;
    let new = client.new_topic_id().await;

    assert_eq!(client.commit_by_id(old, 5).await, UNKNOWN_TOPIC_ID);
    let topic = TxnOffsetCommitRequestTopic::default()
        .with_topic_id(old)
        .with_partitions(vec![TxnOffsetCommitRequestPartition::default()]);
    let request = TxnOffsetCommitRequest::default()
        .with_transactional_id(text("x").into())
        .with_group_id(GroupId(text("g")))
        .with_topics(vec![topic]);
    let topic = client.call_in(6, &request).await.topics.remove(0);
    assert_eq!((topic.topic_id, topic.partitions[0].error_code), (old, UNKNOWN_TOPIC_ID));

    assert_eq!(client.offsets_by_id(old, false).await, [(UNKNOWN_TOPIC_ID, -1)]);
    assert_eq!(client.offsets_by_id(new, false).await, [(NONE, -1)]);
    assert_eq!(client.offsets_by_id(new, true).await, []);
    assert_eq!(client.commit_by_id(new, 1).await, NONE);

    let delete = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(text("g"))]);
    let deleted = client.call_in(3, &delete).await.results.remove(0);
    assert_eq!((deleted.error_code, deleted.error_message), (NONE, None));
    node.end().await;
}

#[tokio::test]
async fn a_client_that_expects_another_node_has_to_bootstrap_again() {
    let node = Node::alone(&[]);
    let mut client = Client::of(&node).await;
    client.new_topic_id().await;
    let metadata: MetadataResponse =
        call(&mut client.connection, ApiKey::Metadata, 12, &MetadataRequest::default()).await;
    let (cluster, id) = (metadata.cluster_id.as_deref(), metadata.brokers[0].node_id.0);
    for (cluster, id, expected) in [
        (None, -1, NONE),
        (cluster, id, NONE),
        (cluster, id + 1, REBOOTSTRAP_REQUIRED),
        (Some("other"), id, REBOOTSTRAP_REQUIRED),
        (cluster, -1, INVALID_REQUEST),
        (None, id, INVALID_REQUEST),
    ] {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(text("client"))
            .with_client_software_version(text("1.2"))
            .with_cluster_id(cluster.map(|it| it.to_owned().into()))
            .with_node_id(id);
        assert_eq!(client.call_in(5, &request).await.error_code, expected, "{cluster:?} {id}");
    }
    node.end().await;
}

#[tokio::test]
async fn a_directory_tells_whether_it_is_cordoned() {
    for (setting, expected) in [("cordoned.log.dirs=", false), ("cordoned.log.dirs=*", true)] {
        let node = Node::alone(&[setting]);
        let response = Client::of(&node).await.call_in(5, &DescribeLogDirsRequest::default()).await;
        assert_eq!(response.results[0].is_cordoned, expected, "{setting}");
        node.end().await;
    }
}

#[tokio::test]
async fn a_topic_without_tiering_has_no_pending_upload() {
    let node = Node::alone(&[]);
    let mut client = Client::of(&node).await;
    client.new_topic_id().await;
    until("a record", async || is(NONE, client.produce_small("t").await)).await;
    let topic = ListOffsetsTopic::default()
        .with_name(TopicName(text("t")))
        .with_partitions(vec![ListOffsetsPartition::default().with_timestamp(-6)]);
    let response = client.call_in(11, &ListOffsetsRequest::default().with_topics(vec![topic])).await;
    let found = &response.topics[0].partitions[0];
    assert_eq!((found.error_code, found.offset), (NONE, -1));
    node.end().await;
}

#[tokio::test]
async fn a_fetch_learns_where_its_log_diverges() {
    let node = Node::alone(&[]);
    let mut client = Client::of(&node).await;
    client.new_topic_id().await;
    until("a record", async || is(NONE, client.produce_small("t").await)).await;
    let request = MetadataRequest::default().with_topics(None);
    let metadata: MetadataResponse = call(&mut client.connection, ApiKey::Metadata, 12, &request).await;
    let epoch = metadata.topics[0].partitions[0].leader_epoch;
    for (offset, last_epoch, expected) in [
        (1, epoch, (NONE, -1, -1)),
        (50, epoch, (NONE, epoch, 1)),
        (0, epoch + 1, (OFFSET_OUT_OF_RANGE, -1, -1)),
        (50, -1, (OFFSET_OUT_OF_RANGE, -1, -1)),
    ] {
        let partition =
            FetchPartition::default().with_fetch_offset(offset).with_last_fetched_epoch(last_epoch);
        let topic = FetchTopic::default().with_topic(TopicName(text("t"))).with_partitions(vec![partition]);
        let request = FetchRequest::default().with_topics(vec![topic]);
        let response: FetchResponse = call(&mut client.connection, ApiKey::Fetch, 12, &request).await;
        let found = &response.responses[0].partitions[0];
        let diverging = &found.diverging_epoch;
        assert_eq!(
            (found.error_code, diverging.epoch, diverging.end_offset),
            expected,
            "{offset} {last_epoch}"
        );
    }
    node.end().await;
}
