//! DescribeQuorum (key 55, KIP-595): the state of the metadata group, as its leader sees it.

use std::time::Duration;

use helix_platform::ops::reports::mirror_fields::{is_tagged, tag_value, tagged};
use helix_replication::controller::image::ClusterImage;
use helix_replication::shard::mailbox::{MemberStatus, QuorumStatus};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_quorum_request::TopicData as RequestedTopic;
use kafka_protocol::messages::describe_quorum_response::{
    Listener, Node, PartitionData, ReplicaState, TopicData,
};
use kafka_protocol::messages::{BrokerId, DescribeQuorumRequest, DescribeQuorumResponse, TopicName};
use kafka_protocol::protocol::StrBytes;
use tokio::time::Instant;
use uuid::Uuid;

use crate::handlers::context::Context;
use crate::handlers::topics::mirrors;
use crate::handlers::topics::names::METADATA_TOPIC;

/// How long to wait for the leader's status.
const LEADER_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) async fn handle(context: &mut Context, request: DescribeQuorumRequest) -> DescribeQuorumResponse {
    let (broker, version) = (context.broker(), context.version);
    if !asks_for_metadata(&request.topics) {
        let topics = request.topics.into_iter().map(|topic| unknown(topic, version)).collect();
        return DescribeQuorumResponse::default().with_topics(topics);
    }
    let tags = &request.unknown_tagged_fields;
    let lineage = if is_tagged(tags) {
        Some(tagged(&mirrors::lineage(broker, tag_value::<Option<u64>>(tags).flatten()).await))
    } else {
        None
    };
    let status = broker.quorum(Instant::now() + LEADER_TIMEOUT).await;
    let image = broker.image();
    let Some(status) = status else {
        let reason = "no leader of the metadata was found in time; try again".to_owned();
        let partition =
            refused(PartitionData::default(), ResponseError::NotLeaderOrFollower, reason, version);
        return DescribeQuorumResponse::default().with_topics(vec![metadata_topic(partition)]);
    };
    let response = DescribeQuorumResponse::default()
        .with_topics(vec![metadata_topic(describe(&image, &status, version))])
        .with_unknown_tagged_fields(lineage.unwrap_or_default());
    if version >= 2 { response.with_nodes(nodes(&image, &status)) } else { response }
}

fn asks_for_metadata(topics: &[RequestedTopic]) -> bool {
    matches!(topics, [topic] if topic.topic_name.as_str() == METADATA_TOPIC
        && matches!(&topic.partitions[..], [partition] if partition.partition_index == 0))
}

fn unknown(topic: RequestedTopic, version: i16) -> TopicData {
    let partitions = topic.partitions.iter().enumerate().map(|(place, partition)| {
        let number = PartitionData::default().with_partition_index(partition.partition_index);
        // The reason is twenty times as long as a partition in the request, so a topic gives it once.
        if place > 0 {
            return number.with_error_code(ResponseError::UnknownTopicOrPartition.code());
        }
        let reason = format!(
            "only partition 0 of {METADATA_TOPIC} has a quorum, and it must be the only one in the request"
        );
        refused(number, ResponseError::UnknownTopicOrPartition, reason, version)
    });
    TopicData::default().with_topic_name(topic.topic_name).with_partitions(partitions.collect())
}

fn refused(partition: PartitionData, error: ResponseError, reason: String, version: i16) -> PartitionData {
    let refused = partition.with_error_code(error.code());
    if version >= 2 { refused.with_error_message(Some(StrBytes::from_string(reason))) } else { refused }
}

fn metadata_topic(partition: PartitionData) -> TopicData {
    TopicData::default()
        .with_topic_name(TopicName(StrBytes::from_static_str(METADATA_TOPIC)))
        .with_partitions(vec![partition])
}

fn describe(image: &ClusterImage, status: &QuorumStatus, version: i16) -> PartitionData {
    let members = |voters: bool| {
        let of_kind = status.members.iter().filter(move |member| member.is_voter == voters);
        of_kind.filter_map(|member| replica_state(image, member, version)).collect()
    };
    let leader = image.broker_of_replica(status.leader).map_or(-1, |broker| broker.node.get());
    PartitionData::default()
        .with_leader_id(BrokerId(leader))
        .with_leader_epoch(status.term.0 as i32)
        // As in Kafka, the offset after the last committed entry.
        .with_high_watermark(status.commit.next().0 as i64)
        .with_current_voters(members(true))
        .with_observers(members(false))
}

/// `None` if no registered node has the replica's disk (any more).
fn replica_state(image: &ClusterImage, member: &MemberStatus, version: i16) -> Option<ReplicaState> {
    let broker = image.broker_of_replica(member.replica)?;
    let mut state = ReplicaState::default()
        .with_replica_id(BrokerId(broker.node.get()))
        .with_log_end_offset(member.matched.next().0 as i64);
    if version >= 1 {
        state.last_fetch_timestamp = member.heard_at_ms.unwrap_or(-1);
        state.last_caught_up_timestamp = member.caught_up_at_ms.unwrap_or(-1);
    }
    if version >= 2 {
        state.replica_directory_id = Uuid::from_u128(u128::from(member.replica.0));
    }
    Some(state)
}

fn nodes(image: &ClusterImage, status: &QuorumStatus) -> Vec<Node> {
    let brokers = status.members.iter().filter_map(|member| image.broker_of_replica(member.replica));
    brokers
        .map(|broker| {
            let listener = |name: &str, host: &str, port: u16| {
                Listener::default()
                    .with_name(StrBytes::from_string(name.to_owned()))
                    .with_host(StrBytes::from_string(host.to_owned()))
                    .with_port(port)
            };
            let listeners = match image.details(broker.node) {
                Some(details) => {
                    details.listeners.iter().map(|one| listener(&one.name, &one.host, one.port)).collect()
                }
                None => vec![listener("PLAINTEXT", &broker.host, broker.port)],
            };
            Node::default().with_node_id(BrokerId(broker.node.get())).with_listeners(listeners)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::describe_quorum_request::PartitionData as RequestedPartition;

    use super::*;

    #[test]
    fn errors_have_a_message_in_versions_with_that_field() {
        let requested = RequestedTopic::default()
            .with_topic_name(TopicName(StrBytes::from_static_str("t")))
            .with_partitions(vec![RequestedPartition::default().with_partition_index(7)]);
        let result = |version| unknown(requested.clone(), version).partitions.remove(0);
        let code = ResponseError::UnknownTopicOrPartition.code();
        assert_eq!((result(2).partition_index, result(2).error_code), (7, code));
        assert!(result(2).error_message.unwrap().contains(METADATA_TOPIC));
        // Older versions lack this field, so the encoder accepts only its default.
        assert_eq!(result(1).error_message, PartitionData::default().error_message);
    }
}
