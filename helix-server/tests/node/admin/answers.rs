//! Tests responses to requests that name many things, or the same thing many times.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    JoinGroupRequest, JoinGroupResponse, ListGroupsRequest, ListGroupsResponse, SyncGroupRequest,
    SyncGroupResponse,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::*;
use crate::support::requests::{encoded, framed};

const COORDINATOR_NOT_AVAILABLE: i16 = 15;

#[tokio::test]
async fn an_unknown_resource_type_fails_the_whole_request() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = node_with_topic(directory.path(), &[]).await;
    let resource = |kind: i8, name: &str| {
        DescribeConfigsResource::default()
            .with_resource_type(kind)
            .with_resource_name(text(name))
            .with_configuration_keys(None)
    };
    for (resources, expected) in [
        (vec![resource(TOPIC, "t"), resource(99, "u")], vec![INVALID_REQUEST; 2]),
        (vec![resource(TOPIC, "t"), resource(TOPIC, "")], vec![NONE, INVALID_TOPIC]),
    ] {
        let request = DescribeConfigsRequest::default().with_resources(resources);
        let response: DescribeConfigsResponse =
            call(&mut client.connection, ApiKey::DescribeConfigs, 4, &request).await;
        let codes: Vec<i16> = response.results.iter().map(|result| result.error_code).collect();
        assert_eq!(codes, expected);
    }
    node.end().await;
}

/// A small request could exhaust a node's memory if everything that it mentions were described in full.
#[tokio::test]
async fn responses_are_cut_short_when_their_memory_is_used_up() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) =
        node_with_topic(directory.path(), &["--set", "helix.memory.bytes=33554432"]).await;

    // Each gets hundreds of entries in the response: 5,000 of them would take many times the node's memory.
    let broker = DescribeConfigsResource::default().with_resource_type(BROKER).with_resource_name(text("1"));
    let request = DescribeConfigsRequest::default()
        .with_resources(vec![broker; 5000])
        .with_include_synonyms(true)
        .with_include_documentation(true);
    let response: DescribeConfigsResponse =
        call(&mut client.connection, ApiKey::DescribeConfigs, 4, &request).await;
    assert_eq!(response.results.len(), 5000);
    let answered = response.results.iter().take_while(|result| result.error_code == NONE).count();
    assert!((10..5000).contains(&answered), "{answered}");
    assert!(response.results[..answered].iter().all(|result| !result.configs.is_empty()));
    for refused in &response.results[answered..] {
        assert_eq!((refused.error_code, refused.configs.len()), (INVALID_REQUEST, 0));
        assert!(refused.error_message.as_ref().unwrap().contains("request less"));
    }
    drop(response);

    // The response has the configuration of each topic, even if the request only validates them.
    let topic = |number: i32| {
        let topic = CreatableTopic::default().with_name(TopicName(text(&format!("v{number}"))));
        topic.with_num_partitions(1).with_replication_factor(1)
    };
    let request = CreateTopicsRequest::default()
        .with_topics((0..5000).map(topic).collect())
        .with_timeout_ms(30_000)
        .with_validate_only(true);
    let response: CreateTopicsResponse =
        call(&mut client.connection, ApiKey::CreateTopics, 7, &request).await;
    let (first, last) = (&response.topics[0], &response.topics[4999]);
    assert_eq!((first.error_code, first.topic_config_error_code, last.error_code), (NONE, NONE, NONE));
    assert_eq!((last.topic_config_error_code, last.configs.as_ref()), (INVALID_REQUEST, None));
    assert!(!first.configs.as_ref().unwrap().is_empty());

    assert_eq!(client.value(BROKER, "1", "node.id").await.0, "1", "the memory is free again");
    until("all memory to be free", async || {
        (node.metric("helix_budget_used{budget=\"answers\"}").await? == 0.0).then_some(())
    })
    .await;
    node.end().await;
}

/// `kafka-topics --describe` asks for the configurations of all topics in one request.
#[tokio::test]
async fn a_small_node_describes_more_topics_than_its_budget_for_responses_holds() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) =
        node_with_topic(directory.path(), &["--set", "helix.memory.bytes=16777216"]).await;
    let topic = DescribeConfigsResource::default().with_resource_type(TOPIC).with_resource_name(text("t"));
    let request = DescribeConfigsRequest::default().with_resources(vec![topic; 1000]);
    let response: DescribeConfigsResponse =
        call(&mut client.connection, ApiKey::DescribeConfigs, 4, &request).await;
    let budget_bytes = node.metric("helix_budget_limit{budget=\"answers\"}").await.unwrap();
    assert!(encoded(&response, 4).len() as f64 > budget_bytes);
    assert_eq!(response.results.iter().filter(|result| !result.configs.is_empty()).count(), 1000);
    node.end().await;
}

#[tokio::test]
async fn a_node_that_refuses_new_groups_has_a_condition() {
    let node = Node::alone(&["helix.groups.total.max.bytes=1048576", "group.initial.rebalance.delay.ms=0"]);
    let mut connection = node.connect().await;
    let condition = async || node.metric("helix_node_condition{condition=\"limit_reached\"}").await;
    for group in ["a", "b", "c"] {
        let request = lead(&mut connection, group, 280_000).await;
        let response: SyncGroupResponse = call(&mut connection, ApiKey::SyncGroup, 0, &request).await;
        assert_eq!((response.error_code, condition().await), (NONE, Some(0.0)));
    }
    let joined: JoinGroupResponse = call(&mut connection, ApiKey::JoinGroup, 0, &joining("new")).await;
    assert_eq!(joined.error_code, COORDINATOR_NOT_AVAILABLE);
    until("the condition", async || (condition().await? == 1.0).then_some(())).await;
    node.end().await;
}

#[tokio::test]
async fn a_group_that_is_named_many_times_is_described_while_there_is_memory() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = node_with_topic(directory.path(), &[]).await;
    let partition = OffsetCommitRequestPartition::default()
        .with_committed_offset(7)
        .with_committed_metadata(Some(text(&"m".repeat(4000))));
    let topic = OffsetCommitRequestTopic::default().with_name(TopicName(text("t")));
    let commit = OffsetCommitRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    until("a coordinator that accepts an offset", async || {
        let request = FindCoordinatorRequest::default().with_key(text("g"));
        let _: FindCoordinatorResponse =
            call(&mut client.connection, ApiKey::FindCoordinator, 3, &request).await;
        let response: OffsetCommitResponse =
            call(&mut client.connection, ApiKey::OffsetCommit, 8, &commit).await;
        is(NONE, response.topics[0].partitions[0].error_code)
    })
    .await;

    let group = OffsetFetchRequestGroup::default().with_group_id(GroupId(text("g"))).with_topics(None);
    let request = OffsetFetchRequest::default().with_groups(vec![group; 20_000]);
    let response: OffsetFetchResponse = call(&mut client.connection, ApiKey::OffsetFetch, 9, &request).await;
    let answered = response.groups.iter().take_while(|group| group.error_code == NONE).count();
    assert!((1000..20_000).contains(&answered), "{answered}");
    assert!(
        response.groups[..answered].iter().all(|group| group.topics[0].partitions[0].committed_offset == 7)
    );
    let rest = &response.groups[answered..];
    assert_eq!(rest.len(), 20_000 - answered);
    assert!(
        rest.iter().all(|group| group.error_code == COORDINATOR_LOAD_IN_PROGRESS && group.topics.is_empty())
    );
    drop(response);

    let topic = OffsetFetchRequestTopic::default().with_name(TopicName(text("t")));
    let request = OffsetFetchRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_topics(Some(vec![topic.with_partition_indexes(vec![0; 100_000])]));
    let response: OffsetFetchResponse = call(&mut client.connection, ApiKey::OffsetFetch, 7, &request).await;
    let partitions = &response.topics[0].partitions;
    assert_eq!((response.error_code, partitions.len(), partitions[0].committed_offset), (NONE, 1, 7));
    node.end().await;
}

fn joining(group: &str) -> JoinGroupRequest {
    JoinGroupRequest::default()
        .with_group_id(GroupId(text(group)))
        .with_session_timeout_ms(600_000)
        .with_protocol_type(text("test"))
        .with_protocols(vec![JoinGroupRequestProtocol::default().with_name(text("only"))])
}

/// Joins a new group alone, and returns the request that assigns so many bytes.
async fn lead(connection: &mut TcpStream, group: &str, assignment_bytes: usize) -> SyncGroupRequest {
    let join = joining(group);
    let joined = until("a coordinator that accepts a member", async || {
        let request = FindCoordinatorRequest::default().with_key(text(group));
        let _: FindCoordinatorResponse = call(connection, ApiKey::FindCoordinator, 3, &request).await;
        let joined: JoinGroupResponse = call(connection, ApiKey::JoinGroup, 0, &join).await;
        (joined.error_code == NONE).then_some(joined)
    })
    .await;
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment(vec![0; assignment_bytes].into());
    SyncGroupRequest::default()
        .with_group_id(join.group_id)
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id)
        .with_assignments(vec![assignment])
}

#[tokio::test]
async fn unread_copies_of_groups_share_a_budget_and_small_groups_go_on() {
    let settings = ["helix.memory.bytes=16777216", "helix.groups.total.max.bytes=268435456"];
    let node = Node::alone(&[&settings[..], &["group.initial.rebalance.delay.ms=0"]].concat());
    let mut connection = node.connect().await;
    let mut large = lead(&mut connection, &"g".repeat(20_000), 7_000_000).await;
    let small = lead(&mut connection, "small", 100).await;
    let mut sync = async |request: &SyncGroupRequest| {
        let response: SyncGroupResponse = call(&mut connection, ApiKey::SyncGroup, 0, request).await;
        (response.error_code, response.assignment.len())
    };
    assert_eq!(sync(&large).await, (NONE, 7_000_000));
    large.assignments.clear();
    let is_free = async || (node.metric("helix_budget_used{budget=\"answers\"}").await? == 0.0).then_some(());
    until("the first response to be sent", is_free).await;

    // No socket buffers a whole response of this size.
    let mut unread = node.connect().await;
    unread.write_all(&framed(ApiKey::SyncGroup, 0, &encoded(&large, 0))).await.unwrap();
    assert!(unread.read_u32().await.unwrap() > 7_000_000);
    assert_eq!([sync(&large).await, sync(&small).await], [(COORDINATOR_NOT_AVAILABLE, 0), (NONE, 100)]);
    let listed: ListGroupsResponse =
        call(&mut node.connect().await, ApiKey::ListGroups, 0, &ListGroupsRequest::default()).await;
    assert_eq!((listed.error_code, listed.groups.len()), (COORDINATOR_LOAD_IN_PROGRESS, 0));
    assert!(node.metric("helix_budget_used{budget=\"groups\"}").await.unwrap() > 7_000_000.0);

    drop(unread);
    until("the memory to be free", is_free).await;
    assert_eq!(sync(&large).await, (NONE, 7_000_000));
    node.end().await;
}

#[tokio::test]
async fn every_mention_of_a_partition_gets_a_result_in_order() {
    let directory = tempfile::tempdir().unwrap();
    let (node, mut client) = node_with_topic(directory.path(), &[]).await;
    let partitions_of = |topic: &str, partitions: Vec<i32>| {
        elect_leaders_request::TopicPartitions::default()
            .with_topic(TopicName(text(topic)))
            .with_partitions(partitions)
    };
    let topics = vec![
        partitions_of("t", vec![0, 9, 0]),
        partitions_of("missing", vec![0]),
        partitions_of("t", vec![0; 100_000]),
    ];
    let request = ElectLeadersRequest::default().with_topic_partitions(Some(topics)).with_timeout_ms(30_000);
    let response: ElectLeadersResponse =
        call(&mut client.connection, ApiKey::ElectLeaders, 2, &request).await;
    let codes: Vec<(String, Vec<i16>)> = response
        .replica_election_results
        .iter()
        .map(|topic| {
            let codes = topic.partition_result.iter().map(|partition| partition.error_code);
            (topic.topic.to_string(), codes.collect())
        })
        .collect();
    const UNKNOWN: i16 = 3;
    let expected = [
        ("t", vec![ELECTION_NOT_NEEDED, UNKNOWN, ELECTION_NOT_NEEDED]),
        ("missing", vec![UNKNOWN]),
        ("t", vec![ELECTION_NOT_NEEDED; 100_000]),
    ];
    assert_eq!(codes, expected.map(|(topic, codes)| (topic.to_owned(), codes)));

    let request = ElectLeadersRequest::default()
        .with_election_type(7)
        .with_topic_partitions(Some(vec![partitions_of("t", vec![0, 0])]))
        .with_timeout_ms(30_000);
    let response: ElectLeadersResponse =
        call(&mut client.connection, ApiKey::ElectLeaders, 2, &request).await;
    let partitions = &response.replica_election_results[0].partition_result;
    assert_eq!((response.error_code, partitions.len()), (INVALID_REQUEST, 2));
    assert!(partitions.iter().all(|partition| partition.error_code == INVALID_REQUEST));
    node.end().await;
}
