//! The requests of the script: for each API, one function returns the cases for one version.
//!
//! To add an API, write this function and add it to [`APIS`]. The cases of a version use their own topics and
//! groups, named after it; [`before_all`] creates everything that they share.

mod alterations;
mod api;
mod cluster;
mod common;
mod configs;
mod consumers;
mod denials;
mod features;
mod groups;
mod log;
mod membership;
mod moves;
mod offsets;
mod partitions;
mod produce;
mod records;
mod security;
mod shares;
mod topics;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, FindCoordinatorRequest};

pub(super) use api::Api;
pub(super) use common::Timestamps;
pub(super) use consumers::APIS as CONSUMERS;
pub(super) use consumers::rights::APIS as CONSUMER_RIGHTS;
pub(super) use shares::{APIS as SHARES, RIGHTS as SHARE_RIGHTS, prepare as before_shares};
pub(super) use transactions::APIS as TRANSACTIONS;
pub(super) use transactions::rights::APIS as TRANSACTION_RIGHTS;

use super::case::{Case, call};
use super::value::Value;
use api::api;
pub(super) use api::name;
use common::{await_leaders, create_topic, text};

/// The APIs outside transactions, share groups and the consumer protocol, in the order of their tests.
pub(super) const APIS: &[Api] = &[
    api(ApiKey::ApiVersions, cluster::api_versions),
    api(ApiKey::Metadata, cluster::metadata),
    api(ApiKey::DescribeCluster, cluster::describe_cluster),
    api(ApiKey::DescribeQuorum, cluster::describe_quorum),
    api(ApiKey::UpdateFeatures, features::update_features),
    // This comes before the creation of topics that only one of the brokers accepts.
    api(ApiKey::ListConfigResources, configs::list_config_resources),
    api(ApiKey::DescribeTopicPartitions, partitions::describe_topic_partitions),
    api(ApiKey::ElectLeaders, partitions::elect_leaders),
    api(ApiKey::DescribeLogDirs, partitions::describe_log_dirs),
    api(ApiKey::AlterReplicaLogDirs, partitions::alter_replica_log_dirs),
    api(ApiKey::CreateTopics, topics::create_topics),
    api(ApiKey::DeleteTopics, topics::delete_topics),
    api(ApiKey::CreatePartitions, topics::create_partitions),
    api(ApiKey::ListOffsets, log::list_offsets),
    api(ApiKey::OffsetForLeaderEpoch, log::offset_for_leader_epoch),
    api(ApiKey::Fetch, log::fetch),
    api(ApiKey::InitProducerId, produce::init_producer_id),
    Api { key: ApiKey::Produce, first: 3, cases: produce::produce },
    api(ApiKey::DescribeProducers, partitions::describe_producers),
    api(ApiKey::DeleteRecords, partitions::delete_records),
    api(ApiKey::DescribeConfigs, configs::describe_configs),
    api(ApiKey::AlterConfigs, alterations::alter_configs),
    api(ApiKey::IncrementalAlterConfigs, alterations::incremental_alter_configs),
    api(ApiKey::DescribeAcls, security::describe_acls),
    api(ApiKey::CreateAcls, security::create_acls),
    api(ApiKey::DeleteAcls, security::delete_acls),
    api(ApiKey::DescribeClientQuotas, security::describe_client_quotas),
    api(ApiKey::AlterClientQuotas, security::alter_client_quotas),
    api(ApiKey::DescribeUserScramCredentials, security::describe_user_scram_credentials),
    api(ApiKey::AlterUserScramCredentials, security::alter_user_scram_credentials),
    api(ApiKey::SaslHandshake, security::sasl_handshake),
    api(ApiKey::SaslAuthenticate, security::sasl_authenticate),
    api(ApiKey::ListPartitionReassignments, security::list_partition_reassignments),
    api(ApiKey::AlterPartitionReassignments, moves::alter_partition_reassignments),
    api(ApiKey::UnregisterBroker, moves::unregister_broker),
    api(ApiKey::JoinGroup, membership::join_group),
    api(ApiKey::SyncGroup, membership::sync_group),
    api(ApiKey::Heartbeat, membership::heartbeat),
    api(ApiKey::LeaveGroup, membership::leave_group),
    api(ApiKey::OffsetCommit, offsets::offset_commit),
    api(ApiKey::OffsetFetch, offsets::offset_fetch),
    api(ApiKey::OffsetDelete, offsets::offset_delete),
    api(ApiKey::DescribeGroups, groups::describe_groups),
    api(ApiKey::ListGroups, groups::list_groups),
    api(ApiKey::DeleteGroups, groups::delete_groups),
    api(ApiKey::FindCoordinator, groups::find_coordinator),
];

/// The names of all APIs that have cases.
pub(super) fn names() -> BTreeSet<String> {
    APIS.iter().chain(CONSUMERS).chain(TRANSACTIONS).chain(SHARES).map(Api::name).collect()
}

/// Requests the supported versions of all APIs.
pub(super) fn supported_versions() -> Case {
    call("supported versions", 0, ApiVersionsRequest::default())
}

/// Reads the response to [`supported_versions`]: the first and last version by the names of the APIs.
pub(super) fn parse_supported_versions(response: &Value) -> BTreeMap<String, (i16, i16)> {
    let Some(Value::List(keys)) = response.at("api_keys") else { return BTreeMap::new() };
    let number = |of: &Value, field: &str| of.at(field).and_then(Value::number)?.try_into().ok();
    let read = |one: &Value| {
        let key = ApiKey::try_from(number(one, "api_key")?).ok()?;
        Some((name(key), (number(one, "min_version")?, number(one, "max_version")?)))
    };
    keys.iter().filter_map(read).collect()
}

/// Allows everything to clients from 127.0.0.1, nearly everything to those that lack single rights, and
/// so nothing to others.
pub(super) fn grant_rights() -> Vec<Case> {
    let mut cases = vec![security::allow_all_from("127.0.0.1")];
    cases.extend(transactions::rights::CLIENTS.grant());
    cases.extend(consumers::rights::grant());
    cases
}

/// Creates topics with records, and the topics of the consumer groups and the transactions.
pub(super) fn before_all(times: &Timestamps) -> Vec<Case> {
    let mut cases = vec![alterations::before_all()];
    cases.extend(create_topic("orders", 3, &[]));
    cases.extend(create_topic("empty", 1, &[]));
    cases.extend(create_topic("log-append", 1, &[("message.timestamp.type", "LogAppendTime")]));
    cases.extend(produce::before_all(times));
    cases.push(
        call("until there is a coordinator", 2, FindCoordinatorRequest::default().with_key(text("any")))
            .until("error_code", "0"),
    );
    cases.push(await_leaders("__consumer_offsets", 1));
    cases.extend(transactions::before_all());
    cases
}

#[cfg(test)]
mod tests {
    use super::common::AGE_MS;
    use super::*;

    #[test]
    fn every_api_has_cases_with_distinct_names() {
        let times = Timestamps::beginning(2 * AGE_MS);
        let all = [APIS, CONSUMERS, TRANSACTIONS, SHARES, CONSUMER_RIGHTS, TRANSACTION_RIGHTS, SHARE_RIGHTS];
        for api in all.into_iter().flatten() {
            let versions = api.key.valid_versions();
            for version in versions.min.max(api.first)..=versions.max {
                let names: Vec<String> = (api.cases)(version, &times)
                    .iter()
                    .filter(|case| case.api == api.key)
                    .map(|case| case.name.clone())
                    .collect();
                let mut unique = names.clone();
                unique.sort();
                unique.dedup();
                assert!(!names.is_empty(), "{} v{version}", api.name());
                assert_eq!(names.len(), unique.len(), "{} v{version}: {names:?}", api.name());
            }
        }
    }

    #[test]
    fn the_supported_versions_are_read_from_the_response() {
        let response =
            Value::from_debug("{api_keys: [{api_key: 3, min_version: 0, max_version: 13}]}").unwrap();
        assert_eq!(parse_supported_versions(&response), BTreeMap::from([("Metadata".to_owned(), (0, 13))]));
    }
}
