//! Rights for the cluster itself.

use std::collections::BTreeSet;

use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::{CLUSTER, Operation, ResourceKind};
use kafka_protocol::ResponseError::ClusterAuthorizationFailed;
use kafka_protocol::messages::alter_client_quotas_response::{EntityData, EntryData};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_response::DeleteAclsFilterResult;
use kafka_protocol::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterPartitionReassignmentsRequest,
    AlterPartitionReassignmentsResponse, AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse,
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, CreateAclsRequest,
    CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse, DescribeAclsRequest, DescribeAclsResponse,
    DescribeClientQuotasRequest, DescribeClientQuotasResponse, DescribeClusterRequest,
    DescribeClusterResponse, DescribeLogDirsRequest, DescribeLogDirsResponse, DescribeQuorumRequest,
    DescribeQuorumResponse, DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
    ElectLeadersRequest, ElectLeadersResponse, ListConfigResourcesRequest, ListConfigResourcesResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, UnregisterBrokerRequest,
    UnregisterBrokerResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::super::rights::Rights;
use super::{Checked, Restricted, message};

/// Requests that need one right for the cluster, or fail as a whole. The number is the first version whose
/// response has a message.
macro_rules! of_cluster {
    ($($request:ident => $response:ident, $operation:ident $(, $message_from:literal)?;)+) => {$(
        impl Restricted for $request {
            type Response = $response;

            fn check(&mut self, rights: &Rights, version: i16) -> Checked<$response> {
                let _used_if_there_are_messages = version;
                Checked::refused_unless(rights.cluster(Operation::$operation), || {
                    let refused = $response::default().with_error_code(ClusterAuthorizationFailed.code());
                    $(let refused = if version >= $message_from {
                        refused.with_error_message(message())
                    } else {
                        refused
                    };)?
                    refused
                })
            }
        }
    )+};
}

of_cluster! {
    UnregisterBrokerRequest => UnregisterBrokerResponse, Alter, 0;
    DescribeAclsRequest => DescribeAclsResponse, Describe, 0;
    DescribeQuorumRequest => DescribeQuorumResponse, Describe, 2;
    DescribeUserScramCredentialsRequest => DescribeUserScramCredentialsResponse, Describe, 0;
    ListConfigResourcesRequest => ListConfigResourcesResponse, DescribeConfigs;
    ListPartitionReassignmentsRequest => ListPartitionReassignmentsResponse, Describe, 0;
    UpdateFeaturesRequest => UpdateFeaturesResponse, Alter, 0;
}

impl Restricted for AlterPartitionReassignmentsRequest {
    type Response = AlterPartitionReassignmentsResponse;

    /// Kafka's client reads only the errors of the partitions.
    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let code = ClusterAuthorizationFailed.code();
        let partition = |one: &ReassignablePartition| {
            let refused = ReassignablePartitionResponse::default().with_partition_index(one.partition_index);
            refused.with_error_code(code).with_error_message(message())
        };
        let topic = |topic: &ReassignableTopic| {
            let partitions = topic.partitions.iter().map(partition).collect();
            ReassignableTopicResponse::default().with_name(topic.name.clone()).with_partitions(partitions)
        };
        Checked::refused_unless(rights.cluster(Operation::Alter), || {
            let refused = Self::Response::default().with_responses(self.topics.iter().map(topic).collect());
            refused.with_error_code(code).with_error_message(message())
        })
    }
}

impl Restricted for DescribeClientQuotasRequest {
    type Response = DescribeClientQuotasResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        Checked::refused_unless(rights.cluster(Operation::DescribeConfigs), || {
            let refused = DescribeClientQuotasResponse::default().with_entries(None);
            refused.with_error_code(ClusterAuthorizationFailed.code()).with_error_message(message())
        })
    }
}

impl Restricted for AlterClientQuotasRequest {
    type Response = AlterClientQuotasResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        Checked::refused_unless(rights.cluster(Operation::AlterConfigs), || {
            let entries = std::mem::take(&mut self.entries).into_iter().map(|entry| {
                let entity = entry.entity.into_iter().map(|one| {
                    EntityData::default().with_entity_type(one.entity_type).with_entity_name(one.entity_name)
                });
                EntryData::default()
                    .with_entity(entity.collect())
                    .with_error_code(ClusterAuthorizationFailed.code())
                    .with_error_message(message())
            });
            AlterClientQuotasResponse::default().with_entries(entries.collect())
        })
    }
}

impl Restricted for AlterReplicaLogDirsRequest {
    type Response = AlterReplicaLogDirsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        Checked::refused_unless(rights.cluster(Operation::Alter), || {
            crate::handlers::cluster::alter_replica_log_dirs::refuse(self, ClusterAuthorizationFailed)
        })
    }
}

impl Restricted for DescribeLogDirsRequest {
    type Response = DescribeLogDirsResponse;

    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response> {
        Checked::refused_unless(rights.cluster(Operation::Describe), || {
            let refused = DescribeLogDirsResponse::default();
            // Earlier versions have no error code, so the list is empty.
            if version >= 3 { refused.with_error_code(ClusterAuthorizationFailed.code()) } else { refused }
        })
    }
}

impl Restricted for ElectLeadersRequest {
    type Response = ElectLeadersResponse;

    fn check(&mut self, rights: &Rights, version: i16) -> Checked<Self::Response> {
        Checked::refused_unless(rights.cluster(Operation::Alter), || {
            let code = ClusterAuthorizationFailed.code();
            let topics = self.topic_partitions.take().unwrap_or_default().into_iter().map(|topic| {
                let partition = |number| {
                    PartitionResult::default()
                        .with_partition_id(number)
                        .with_error_code(code)
                        .with_error_message(message())
                };
                ReplicaElectionResult::default()
                    .with_topic(topic.topic)
                    .with_partition_result(topic.partitions.into_iter().map(partition).collect())
            });
            let refused = ElectLeadersResponse::default().with_replica_election_results(topics.collect());
            if version >= 1 { refused.with_error_code(code) } else { refused }
        })
    }
}

impl Restricted for CreateAclsRequest {
    type Response = CreateAclsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        Checked::refused_unless(rights.cluster(Operation::Alter), || {
            let refused = AclCreationResult::default().with_error_code(ClusterAuthorizationFailed.code());
            let refused = refused.with_error_message(message());
            CreateAclsResponse::default().with_results(vec![refused; self.creations.len()])
        })
    }
}

impl Restricted for DeleteAclsRequest {
    type Response = DeleteAclsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        Checked::refused_unless(rights.cluster(Operation::Alter), || {
            let refused =
                DeleteAclsFilterResult::default().with_error_code(ClusterAuthorizationFailed.code());
            let refused = refused.with_error_message(message());
            DeleteAclsResponse::default().with_filter_results(vec![refused; self.filters.len()])
        })
    }
}

impl Restricted for AlterUserScramCredentialsRequest {
    type Response = AlterUserScramCredentialsResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        Checked::refused_unless(rights.cluster(Operation::Alter), || {
            let named = self.deletions.iter().map(|one| &one.name);
            let users: BTreeSet<&StrBytes> =
                named.chain(self.upsertions.iter().map(|one| &one.name)).collect_set();
            let refused = users.into_iter().map(|user| {
                AlterUserScramCredentialsResult::default()
                    .with_user(user.clone())
                    .with_error_code(ClusterAuthorizationFailed.code())
                    .with_error_message(message())
            });
            AlterUserScramCredentialsResponse::default().with_results(refused.collect())
        })
    }
}

impl Restricted for DescribeClusterRequest {
    type Response = DescribeClusterResponse;

    fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
        let rights = rights.clone();
        Checked::amended(move |response: &mut Self::Response| {
            rights.only_allowed(&mut response.cluster_authorized_operations, ResourceKind::Cluster, CLUSTER);
        })
    }
}
