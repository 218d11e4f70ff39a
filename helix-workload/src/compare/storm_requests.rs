//! The request that a storm sends to each API. None removes anything, or changes a setting.

use std::io;

use bytes::Bytes;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{self as kafka, ApiKey, BrokerId, GroupId, TopicName, TransactionalId};
use kafka_protocol::protocol::{Request, StrBytes};

use crate::wire::{self, topic_name};

pub(super) const PARTITIONS_PER_TOPIC: i32 = 10;
/// A request that names partitions has those of so many topics.
const NAMED_TOPICS: usize = 100;
const TIMEOUT_MS: i32 = 30_000;
const TOPIC_RESOURCE: i8 = 2;
/// In a filter of ACLs.
const ANY: i8 = 1;
/// The name of a group, a member, a transactional id and a topic that don't exist at first.
const NAME: StrBytes = StrBytes::from_static_str("storm");

/// An encoded request, or `None` if the API is not of this kind.
type Encoded = Option<io::Result<Bytes>>;

/// The encoded request for an API; `None` if it is yet to be added here.
pub(super) fn request(api: ApiKey, topics: &[String]) -> Encoded {
    let named = &topics[..topics.len().min(NAMED_TOPICS)];
    about_records(api, named)
        .or_else(|| about_topics(api, topics))
        .or_else(|| about_groups(api, named))
        .or_else(|| about_share_groups(api))
        .or_else(|| about_transactions(api))
        .or_else(|| about_the_cluster(api))
        .or_else(|| about_access(api))
}

pub(super) fn encode<R: Request>(version: i16, request: &R) -> io::Result<Bytes> {
    let api = ApiKey::try_from(R::KEY).map_err(|()| wire::invalid_data("a request has an unknown API"))?;
    wire::request_with_id(api, version, request, 0)
}

/// An entry for each topic, with one for each of its partitions.
fn each<T, P>(
    topics: &[String],
    partition: impl Fn(i32) -> P,
    topic: impl Fn(TopicName, Vec<P>) -> T,
) -> Vec<T> {
    topics
        .iter()
        .map(|name| topic(topic_name(name), (0..PARTITIONS_PER_TOPIC).map(&partition).collect()))
        .collect()
}

fn about_records(api: ApiKey, topics: &[String]) -> Encoded {
    Some(match api {
        ApiKey::Produce => wire::records(1, 16, 1).and_then(|records| {
            let topics = each(
                topics,
                |number| {
                    PartitionProduceData::default().with_index(number).with_records(Some(records.clone()))
                },
                |name, all| TopicProduceData::default().with_name(name).with_partition_data(all),
            );
            let request = kafka::ProduceRequest::default().with_acks(-1).with_timeout_ms(TIMEOUT_MS);
            encode(9, &request.with_topic_data(topics))
        }),
        ApiKey::Fetch => {
            let topics = each(
                topics,
                |number| FetchPartition::default().with_partition(number).with_partition_max_bytes(100),
                |name, all| FetchTopic::default().with_topic(name).with_partitions(all),
            );
            encode(12, &kafka::FetchRequest::default().with_topics(topics))
        }
        ApiKey::ListOffsets => {
            let topics = each(
                topics,
                |number| ListOffsetsPartition::default().with_partition_index(number).with_timestamp(-1),
                |name, all| ListOffsetsTopic::default().with_name(name).with_partitions(all),
            );
            encode(7, &kafka::ListOffsetsRequest::default().with_replica_id(BrokerId(-1)).with_topics(topics))
        }
        ApiKey::OffsetForLeaderEpoch => {
            use kafka::offset_for_leader_epoch_request::{OffsetForLeaderPartition, OffsetForLeaderTopic};
            let topics = each(
                topics,
                |number| OffsetForLeaderPartition::default().with_partition(number),
                |name, all| OffsetForLeaderTopic::default().with_topic(name).with_partitions(all),
            );
            encode(4, &kafka::OffsetForLeaderEpochRequest::default().with_topics(topics))
        }
        ApiKey::DeleteRecords => {
            use kafka::delete_records_request::{DeleteRecordsPartition, DeleteRecordsTopic};
            let topics = each(
                topics,
                |number| DeleteRecordsPartition::default().with_partition_index(number).with_offset(0),
                |name, all| DeleteRecordsTopic::default().with_name(name).with_partitions(all),
            );
            encode(2, &kafka::DeleteRecordsRequest::default().with_timeout_ms(TIMEOUT_MS).with_topics(topics))
        }
        ApiKey::DescribeProducers => {
            use kafka::describe_producers_request::TopicRequest;
            let topic = |name, all| TopicRequest::default().with_name(name).with_partition_indexes(all);
            encode(0, &kafka::DescribeProducersRequest::default().with_topics(each(topics, |it| it, topic)))
        }
        _ => return None,
    })
}

/// A request for topics with one replica.
pub(super) fn creation(names: &[String]) -> kafka::CreateTopicsRequest {
    let topic = |name: &String| {
        let topic = CreatableTopic::default().with_name(topic_name(name));
        let in_sync = kafka::create_topics_request::CreatableTopicConfig::default()
            .with_name("min.insync.replicas".into())
            .with_value(Some("1".into()));
        topic.with_num_partitions(PARTITIONS_PER_TOPIC).with_replication_factor(1).with_configs(vec![in_sync])
    };
    kafka::CreateTopicsRequest::default().with_topics(names.iter().map(topic).collect())
}

fn about_topics(api: ApiKey, topics: &[String]) -> Encoded {
    let resource = |name: &String| {
        let resource = DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
        resource.with_resource_name(name.clone().into()).with_configuration_keys(None)
    };
    Some(match api {
        ApiKey::Metadata => encode(12, &kafka::MetadataRequest::default().with_topics(None)),
        ApiKey::DescribeTopicPartitions => encode(0, &kafka::DescribeTopicPartitionsRequest::default()),
        ApiKey::CreateTopics => encode(7, &creation(&[NAME.to_string()]).with_validate_only(true)),
        ApiKey::DeleteTopics => encode(
            5,
            &kafka::DeleteTopicsRequest::default()
                .with_topic_names(vec![TopicName(NAME)])
                .with_timeout_ms(TIMEOUT_MS),
        ),
        ApiKey::CreatePartitions => {
            encode(3, &kafka::CreatePartitionsRequest::default().with_timeout_ms(TIMEOUT_MS))
        }
        ApiKey::DescribeConfigs => {
            let resources = topics.iter().take(NAMED_TOPICS).map(resource).collect();
            encode(4, &kafka::DescribeConfigsRequest::default().with_resources(resources))
        }
        ApiKey::AlterConfigs => encode(2, &kafka::AlterConfigsRequest::default()),
        ApiKey::IncrementalAlterConfigs => encode(1, &kafka::IncrementalAlterConfigsRequest::default()),
        ApiKey::ListConfigResources => encode(1, &kafka::ListConfigResourcesRequest::default()),
        _ => return None,
    })
}

fn about_groups(api: ApiKey, topics: &[String]) -> Encoded {
    let group = GroupId(NAME);
    Some(match api {
        ApiKey::FindCoordinator => encode(3, &kafka::FindCoordinatorRequest::default().with_key(NAME)),
        ApiKey::OffsetCommit => {
            let topics = each(
                topics,
                |number| OffsetCommitRequestPartition::default().with_partition_index(number),
                |name, all| OffsetCommitRequestTopic::default().with_name(name).with_partitions(all),
            );
            encode(8, &kafka::OffsetCommitRequest::default().with_group_id(group).with_topics(topics))
        }
        ApiKey::OffsetFetch => {
            encode(7, &kafka::OffsetFetchRequest::default().with_group_id(group).with_topics(None))
        }
        ApiKey::JoinGroup => {
            let request = kafka::JoinGroupRequest::default().with_group_id(group).with_member_id(NAME);
            encode(7, &request.with_session_timeout_ms(TIMEOUT_MS))
        }
        ApiKey::SyncGroup => encode(4, &kafka::SyncGroupRequest::default().with_group_id(group)),
        ApiKey::Heartbeat => encode(4, &kafka::HeartbeatRequest::default().with_group_id(group)),
        ApiKey::LeaveGroup => encode(4, &kafka::LeaveGroupRequest::default().with_group_id(group)),
        ApiKey::DescribeGroups => {
            encode(5, &kafka::DescribeGroupsRequest::default().with_groups(vec![group]))
        }
        ApiKey::ListGroups => encode(5, &kafka::ListGroupsRequest::default()),
        ApiKey::DeleteGroups => encode(2, &kafka::DeleteGroupsRequest::default()),
        ApiKey::OffsetDelete => encode(0, &kafka::OffsetDeleteRequest::default().with_group_id(group)),
        ApiKey::ConsumerGroupHeartbeat => {
            let request = kafka::ConsumerGroupHeartbeatRequest::default().with_group_id(group);
            encode(1, &request.with_member_id(NAME).with_member_epoch(1))
        }
        ApiKey::ConsumerGroupDescribe => {
            encode(1, &kafka::ConsumerGroupDescribeRequest::default().with_group_ids(vec![group]))
        }
        _ => return None,
    })
}

fn about_share_groups(api: ApiKey) -> Encoded {
    let group = GroupId(NAME);
    Some(match api {
        ApiKey::ShareGroupHeartbeat => {
            let request = kafka::ShareGroupHeartbeatRequest::default().with_group_id(group);
            encode(1, &request.with_member_id(NAME).with_member_epoch(1))
        }
        ApiKey::ShareGroupDescribe => {
            encode(1, &kafka::ShareGroupDescribeRequest::default().with_group_ids(vec![group]))
        }
        ApiKey::ShareFetch => {
            let request = kafka::ShareFetchRequest::default().with_group_id(Some(group));
            encode(1, &request.with_member_id(Some(NAME)).with_share_session_epoch(1))
        }
        ApiKey::ShareAcknowledge => {
            let request = kafka::ShareAcknowledgeRequest::default().with_group_id(Some(group));
            encode(1, &request.with_member_id(Some(NAME)).with_share_session_epoch(1))
        }
        ApiKey::DescribeShareGroupOffsets => encode(0, &kafka::DescribeShareGroupOffsetsRequest::default()),
        ApiKey::AlterShareGroupOffsets => {
            encode(0, &kafka::AlterShareGroupOffsetsRequest::default().with_group_id(group))
        }
        ApiKey::DeleteShareGroupOffsets => {
            encode(0, &kafka::DeleteShareGroupOffsetsRequest::default().with_group_id(group))
        }
        _ => return None,
    })
}

fn about_transactions(api: ApiKey) -> Encoded {
    let (id, group) = (TransactionalId(NAME), GroupId(NAME));
    Some(match api {
        ApiKey::InitProducerId => {
            encode(4, &kafka::InitProducerIdRequest::default().with_transactional_id(None))
        }
        ApiKey::AddPartitionsToTxn => {
            encode(3, &kafka::AddPartitionsToTxnRequest::default().with_v3_and_below_transactional_id(id))
        }
        ApiKey::AddOffsetsToTxn => encode(
            3,
            &kafka::AddOffsetsToTxnRequest::default().with_transactional_id(id).with_group_id(group),
        ),
        ApiKey::EndTxn => encode(3, &kafka::EndTxnRequest::default().with_transactional_id(id)),
        ApiKey::TxnOffsetCommit => encode(
            3,
            &kafka::TxnOffsetCommitRequest::default().with_transactional_id(id).with_group_id(group),
        ),
        ApiKey::WriteTxnMarkers => encode(1, &kafka::WriteTxnMarkersRequest::default()),
        ApiKey::DescribeTransactions => {
            encode(0, &kafka::DescribeTransactionsRequest::default().with_transactional_ids(vec![id]))
        }
        ApiKey::ListTransactions => encode(1, &kafka::ListTransactionsRequest::default()),
        _ => return None,
    })
}

fn about_the_cluster(api: ApiKey) -> Encoded {
    Some(match api {
        ApiKey::ApiVersions => encode(2, &kafka::ApiVersionsRequest::default()),
        ApiKey::DescribeCluster => encode(1, &kafka::DescribeClusterRequest::default()),
        ApiKey::DescribeQuorum => encode(1, &kafka::DescribeQuorumRequest::default()),
        ApiKey::DescribeLogDirs => encode(4, &kafka::DescribeLogDirsRequest::default().with_topics(None)),
        ApiKey::AlterReplicaLogDirs => encode(2, &kafka::AlterReplicaLogDirsRequest::default()),
        ApiKey::ElectLeaders => encode(2, &kafka::ElectLeadersRequest::default().with_topic_partitions(None)),
        ApiKey::AlterPartitionReassignments => {
            encode(0, &kafka::AlterPartitionReassignmentsRequest::default())
        }
        ApiKey::ListPartitionReassignments => {
            encode(0, &kafka::ListPartitionReassignmentsRequest::default().with_topics(None))
        }
        ApiKey::UpdateFeatures => {
            encode(1, &kafka::UpdateFeaturesRequest::default().with_validate_only(true))
        }
        ApiKey::UnregisterBroker => {
            encode(0, &kafka::UnregisterBrokerRequest::default().with_broker_id(BrokerId(i32::MAX)))
        }
        _ => return None,
    })
}

fn about_access(api: ApiKey) -> Encoded {
    Some(match api {
        ApiKey::SaslHandshake => {
            encode(1, &kafka::SaslHandshakeRequest::default().with_mechanism("PLAIN".into()))
        }
        ApiKey::SaslAuthenticate => encode(2, &kafka::SaslAuthenticateRequest::default()),
        ApiKey::DescribeAcls => {
            let filter = kafka::DescribeAclsRequest::default().with_resource_type_filter(ANY);
            encode(3, &filter.with_pattern_type_filter(ANY).with_operation(ANY).with_permission_type(ANY))
        }
        ApiKey::CreateAcls => encode(3, &kafka::CreateAclsRequest::default()),
        ApiKey::DeleteAcls => encode(3, &kafka::DeleteAclsRequest::default()),
        ApiKey::DescribeClientQuotas => encode(1, &kafka::DescribeClientQuotasRequest::default()),
        ApiKey::AlterClientQuotas => encode(1, &kafka::AlterClientQuotasRequest::default()),
        ApiKey::DescribeUserScramCredentials => {
            encode(0, &kafka::DescribeUserScramCredentialsRequest::default())
        }
        ApiKey::AlterUserScramCredentials => encode(0, &kafka::AlterUserScramCredentialsRequest::default()),
        _ => return None,
    })
}
