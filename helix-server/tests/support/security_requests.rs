//! Sample requests about ACLs, quotas, credentials, reassignments and transactions, for [`super::requests`].

use bytes::Bytes;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_user_scram_credentials_request::UserName;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterPartitionReassignmentsRequest, AlterUserScramCredentialsRequest, ApiKey,
    BrokerId, CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest, DescribeClientQuotasRequest,
    DescribeTransactionsRequest, DescribeUserScramCredentialsRequest, ListPartitionReassignmentsRequest,
    ListTransactionsRequest, ProducerId, SaslAuthenticateRequest, SaslHandshakeRequest, TransactionalId,
    UnregisterBrokerRequest,
};
use kafka_protocol::protocol::StrBytes;

use super::requests::{encoded, name};

/// The body of a sample request; `None` for other APIs.
pub(crate) fn sample(key: ApiKey, version: i16) -> Option<Bytes> {
    Some(match key {
        ApiKey::AlterUserScramCredentials => encoded(&alter_user_scram_credentials(), version),
        ApiKey::SaslHandshake => {
            encoded(&SaslHandshakeRequest::default().with_mechanism(text("PLAIN")), version)
        }
        ApiKey::SaslAuthenticate => encoded(&sasl_authenticate(version), version),
        ApiKey::DescribeAcls => encoded(&describe_acls(version), version),
        ApiKey::CreateAcls => encoded(&create_acls(version), version),
        ApiKey::DeleteAcls => encoded(&delete_acls(version), version),
        ApiKey::DescribeClientQuotas => encoded(&describe_client_quotas(version), version),
        ApiKey::AlterClientQuotas => encoded(&alter_client_quotas(version), version),
        ApiKey::DescribeUserScramCredentials => encoded(&describe_user_scram_credentials(), version),
        ApiKey::ListPartitionReassignments => encoded(&list_partition_reassignments(), version),
        ApiKey::AlterPartitionReassignments => encoded(&alter_partition_reassignments(), version),
        ApiKey::UnregisterBroker => {
            encoded(&tags!(UnregisterBrokerRequest::default().with_broker_id(BrokerId(99)), true), version)
        }
        ApiKey::DescribeTransactions => encoded(&describe_transactions(), version),
        ApiKey::ListTransactions => encoded(&list_transactions(version), version),
        _ => return None,
    })
}

fn text(text: &'static str) -> StrBytes {
    StrBytes::from_static_str(text)
}

fn alter_user_scram_credentials() -> AlterUserScramCredentialsRequest {
    let deletion = tags!(ScramCredentialDeletion::default().with_name(text("alice")).with_mechanism(1), true);
    let upsertion = ScramCredentialUpsertion::default()
        .with_name(text("bob"))
        .with_mechanism(2)
        .with_iterations(8192)
        .with_salt(Bytes::from_static(b"salt"))
        .with_salted_password(Bytes::from_static(b"salted"));
    let upsertion = tags!(upsertion, true);
    let request = AlterUserScramCredentialsRequest::default()
        .with_deletions(vec![deletion.clone(), deletion])
        .with_upsertions(vec![upsertion.clone(), upsertion]);
    tags!(request, true)
}

fn sasl_authenticate(version: i16) -> SaslAuthenticateRequest {
    let request = SaslAuthenticateRequest::default().with_auth_bytes(Bytes::from_static(b"message"));
    tags!(request, version >= 2)
}

fn describe_acls(version: i16) -> DescribeAclsRequest {
    let request = DescribeAclsRequest::default()
        .with_resource_type_filter(2)
        .with_resource_name_filter(Some(text("topic")))
        .with_pattern_type_filter(3)
        .with_principal_filter(Some(text("User:alice")))
        .with_operation(1)
        .with_permission_type(1);
    tags!(request, version >= 2)
}

fn create_acls(version: i16) -> CreateAclsRequest {
    let flexible = version >= 2;
    let creation = AclCreation::default()
        .with_resource_type(2)
        .with_resource_name(text("topic"))
        .with_resource_pattern_type(3)
        .with_principal(text("User:alice"))
        .with_host(text("*"))
        .with_operation(3)
        .with_permission_type(3);
    let creation = tags!(creation, flexible);
    tags!(CreateAclsRequest::default().with_creations(vec![creation.clone(), creation]), flexible)
}

fn delete_acls(version: i16) -> DeleteAclsRequest {
    let flexible = version >= 2;
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(2)
        .with_resource_name_filter(Some(text("topic")))
        .with_pattern_type_filter(3)
        .with_host_filter(Some(text("*")))
        .with_operation(3)
        .with_permission_type(3);
    let filter = tags!(filter, flexible);
    tags!(DeleteAclsRequest::default().with_filters(vec![filter.clone(), filter]), flexible)
}

fn describe_client_quotas(version: i16) -> DescribeClientQuotasRequest {
    let flexible = version >= 1;
    let component = ComponentData::default().with_entity_type(text("user")).with_match(Some(text("alice")));
    let component = tags!(component, flexible);
    let components = vec![component.clone(), component.with_match(None)];
    tags!(DescribeClientQuotasRequest::default().with_components(components).with_strict(true), flexible)
}

fn alter_client_quotas(version: i16) -> AlterClientQuotasRequest {
    let flexible = version >= 1;
    let user = EntityData::default().with_entity_type(text("user")).with_entity_name(Some(text("alice")));
    let user = tags!(user, flexible);
    let operation = OpData::default().with_key(text("producer_byte_rate")).with_value(1000.0);
    let operation = tags!(operation, flexible);
    let entry = EntryData::default()
        .with_entity(vec![user.clone(), user.with_entity_name(None)])
        .with_ops(vec![operation.clone(), operation.with_remove(true)]);
    let entry = tags!(entry, flexible);
    tags!(AlterClientQuotasRequest::default().with_entries(vec![entry.clone(), entry]), flexible)
}

fn describe_user_scram_credentials() -> DescribeUserScramCredentialsRequest {
    let user = tags!(UserName::default().with_name(text("alice")), true);
    tags!(DescribeUserScramCredentialsRequest::default().with_users(Some(vec![user.clone(), user])), true)
}

fn alter_partition_reassignments() -> AlterPartitionReassignmentsRequest {
    let partition =
        tags!(ReassignablePartition::default().with_replicas(Some(vec![BrokerId(1), BrokerId(2)])), true);
    let partitions = vec![partition.clone(), partition.with_partition_index(1).with_replicas(None)];
    let topic =
        tags!(ReassignableTopic::default().with_name(name("topic")).with_partitions(partitions), true);
    let request = AlterPartitionReassignmentsRequest::default().with_timeout_ms(5000);
    tags!(request.with_topics(vec![topic.clone(), topic]), true)
}

fn list_partition_reassignments() -> ListPartitionReassignmentsRequest {
    let topic = tags!(
        ListPartitionReassignmentsTopics::default()
            .with_name(name("topic"))
            .with_partition_indexes(vec![0, 1]),
        true
    );
    let topics = Some(vec![topic.clone(), topic]);
    tags!(ListPartitionReassignmentsRequest::default().with_timeout_ms(5).with_topics(topics), true)
}

fn describe_transactions() -> DescribeTransactionsRequest {
    let ids = ["payments", "orders"].map(|id| TransactionalId(text(id))).to_vec();
    tags!(DescribeTransactionsRequest::default().with_transactional_ids(ids), true)
}

fn list_transactions(version: i16) -> ListTransactionsRequest {
    let mut request = ListTransactionsRequest::default()
        .with_state_filters(vec![text("Ongoing"), text("Dead")])
        .with_producer_id_filters(vec![ProducerId(1), ProducerId(2)]);
    if version >= 1 {
        request.duration_filter = 5;
    }
    tags!(request, true)
}
