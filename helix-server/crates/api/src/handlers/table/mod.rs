//! The served APIs: one row each, with the versions, the place of the throttle time, the schema by which the
//! guard checks requests, and the handler. The rest of the broker, `ApiVersions` included, uses it.

#[cfg(test)]
mod guard_tests;
pub(crate) mod priority;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::TryFutureExt;
use helix_kafka::wire::guard::{
    Body, GuardError, GuardLimits, GuardReport, Schema, cluster, configs, describe, groups, log, security,
    share, topics, transactions,
};
use kafka_protocol::messages::ApiKey;

use self::ThrottleTime::{Absent, First, Later};
use super::access::permissions::{self, Amendment, Checked};
use super::access::{
    alter_client_quotas, alter_user_scram_credentials, create_acls, delete_acls, describe_acls,
    describe_client_quotas, describe_user_scram_credentials, sasl_authenticate, sasl_handshake,
};
use super::cluster::{
    alter_partition_reassignments, alter_replica_log_dirs, describe_cluster, describe_log_dirs,
    describe_quorum, elect_leaders, list_partition_reassignments, unregister_broker, update_features,
};
use super::configs::{
    alter_configs, describe_configs, descriptions, incremental_alter_configs, list_config_resources,
};
use super::context::{Context, Services};
use super::fetch::{list_offsets, offset_for_leader_epoch};
use super::groups::{
    consumer_group_describe, consumer_group_heartbeat, delete_groups, describe_groups, find_coordinator,
    heartbeat, join_group, leave_group, list_groups, offset_commit, offset_delete, offset_fetch, sync_group,
};
use super::request::{Outcome, PendingOutcome, Reply, Request, Started, decode, topic_ids};
use super::share::{
    alter_share_group_offsets, delete_share_group_offsets, share_group_describe, share_group_heartbeat,
};
use super::topics::{create_partitions, create_topics, delete_topics, describe_topic_partitions, metadata};
use super::transactions::{
    add_offsets_to_txn, add_partitions_to_txn, describe_producers, describe_transactions, end_txn,
    init_producer_id, list_transactions, txn_offset_commit, write_txn_markers,
};
use super::{api_versions, audit};

/// Where a response tells its client for how long it is held back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ThrottleTime {
    /// In the first four bytes of the body, from this version on. The connection writes it there.
    First(i16),
    /// After other fields, so only the handler can write it.
    Later,
    /// Nowhere.
    Absent,
}

/// One API.
#[derive(Debug)]
pub struct ServedApi {
    /// The API's key.
    pub key: ApiKey,
    /// Lowest version served.
    pub min: i16,
    /// Highest version served.
    pub max: i16,
    /// Lowest version that `ApiVersions` reports. Differs from `min` only for Produce (see [`SERVED`]).
    pub(crate) advertised_min: i16,
    pub(crate) throttle_time: ThrottleTime,
    /// The fields of its requests.
    pub(crate) schema: &'static Schema,
    /// Decodes a request and handles it.
    pub(crate) start: fn(Arc<Services>, Request) -> Started,
}

const fn api(
    key: ApiKey,
    min: i16,
    max: i16,
    throttle_time: ThrottleTime,
    schema: &'static Schema,
    start: fn(Arc<Services>, Request) -> Started,
) -> ServedApi {
    ServedApi { key, min, max, advertised_min: min, throttle_time, schema, start }
}

fn amended<R>(mut response: R, amendment: Option<Amendment<R>>) -> R {
    if let Some(amend) = amendment {
        amend(&mut response);
    }
    response
}

/// The codec of APIs whose handlers get the request as it was sent. The others are [`topic_ids`] and
/// [`descriptions`].
mod usual {
    use kafka_protocol::protocol::Encodable;

    use super::{Context, Outcome, Reply};

    pub(super) fn prepare<Q>(_: &mut Context, _: &mut Q) {}

    pub(super) fn encode(reply: Reply, response: impl Encodable, _: &Context) -> Outcome {
        reply.whole(&response)
    }
}

/// Decodes the request now, so that malformed bytes close the connection at once. The returned future handles
/// it.
macro_rules! started {
    ($codec:ident, $services:ident, $request:ident, |$context:ident, $decoded:ident| $response:expr) => {{
        let started = decode(&$request).map(|$decoded| {
            let reply = Reply::to(&$request);
            let Request { session, version, permits, pace, .. } = $request;
            let mut $context = Context::new($services, session, version, permits, &pace);
            let outcome: PendingOutcome = Box::pin(async move {
                let mut $decoded = $decoded;
                $codec::prepare(&mut $context, &mut $decoded);
                let response = match permissions::check(&$context, &mut $decoded) {
                    Checked::Refused(refused) => refused,
                    Checked::Allowed(amendment) => amended($response, amendment),
                };
                let outcome = $codec::encode(reply, response, &$context);
                $context.finish(outcome)
            });
            outcome
        });
        Box::pin(std::future::ready(started))
    }};
}

/// The usual handler: `handle` of the module of that name.
macro_rules! answer {
    ($api:ident) => {
        answer!($api, usual)
    };
    ($api:ident, $codec:ident) => {
        |services, request| {
            started!($codec, services, request, |context, decoded| {
                $api::handle(&mut context, decoded).await
            })
        }
    };
}

/// The same for handlers that need nothing but the request.
macro_rules! pure {
    ($api:ident) => {
        |services, request| started!(usual, services, request, |context, decoded| $api::handle(decoded))
    };
}

/// A handler that goes on without its client, because it logs a change.
macro_rules! outliving {
    (|$context:ident, $decoded:ident| $response:expr) => {
        |services, request| {
            let (own, session, api) = (Arc::clone(&services), Arc::clone(&request.session), request.api_key);
            let started: Started = started!(usual, services, request, |$context, $decoded| $response);
            Box::pin(started.map_ok(move |it| audit::outliving_its_connection(own, session, api, it)))
        }
    };
}

/// The usual handler for requests that change the cluster: the log records which client made the change.
macro_rules! audited {
    ($api:ident) => {
        outliving!(|context, decoded| {
            let (requested, before) = (Clone::clone(&decoded), context.broker().image());
            let response = $api::handle(&mut context, decoded).await;
            audit::log(&requested, &response, &context, &before);
            response
        })
    };
}

/// The same for requests of transactions. Without a response, the connection is closed.
macro_rules! transactional {
    ($api:ident) => {
        transactional!($api, usual)
    };
    ($api:ident, $codec:ident) => {
        |services, request| {
            started!($codec, services, request, |context, decoded| {
                let Some(response) = $api::handle(&mut context, decoded).await else {
                    return Outcome::Close;
                };
                response
            })
        }
    };
}

/// The same for requests that wait for other members of a group. They end with their connection: the client
/// may have retried elsewhere, and would compete with itself.
macro_rules! interruptible {
    ($api:ident) => {
        |services, request| {
            let started = decode(&request).map(|decoded| {
                let reply = Reply::to(&request);
                let Request { session, version, permits, pace, mut reading, .. } = request;
                let mut context = Context::new(services, session, version, permits, &pace);
                let outcome: PendingOutcome = Box::pin(async move {
                    let mut decoded = decoded;
                    if let Checked::Refused(refused) = permissions::check(&context, &mut decoded) {
                        return reply.whole(&refused);
                    }
                    let outcome = tokio::select! {
                        biased;
                        // No value is ever sent: the sender is gone.
                        _ = reading.changed() => Outcome::Close,
                        response = $api::handle(&mut context, decoded) => reply.whole(&response),
                    };
                    context.finish(outcome)
                });
                outcome
            });
            Box::pin(std::future::ready(started))
        }
    };
}

/// All served APIs, by key. An API that is not complete is not listed.
///
/// Produce reports version 0 although versions below 3 are refused: librdkafka before 2.8 concludes from a
/// higher minimum that the broker does not support compression (KAFKA-18659; Apache Kafka 4 does the same).
pub static SERVED: &[ServedApi] = &[
    ServedApi {
        advertised_min: 0,
        ..api(ApiKey::Produce, 3, 13, Later, &log::PRODUCE, super::produce::start)
    },
    api(ApiKey::Fetch, 4, 17, First(0), &log::FETCH, super::fetch::start),
    api(ApiKey::ListOffsets, 1, 11, First(2), &log::LIST_OFFSETS, answer!(list_offsets)),
    api(ApiKey::Metadata, 0, 13, First(3), &cluster::METADATA, answer!(metadata)),
    api(ApiKey::OffsetCommit, 2, 10, First(3), &groups::OFFSET_COMMIT, answer!(offset_commit, topic_ids)),
    api(ApiKey::OffsetFetch, 1, 10, First(3), &groups::OFFSET_FETCH, answer!(offset_fetch, topic_ids)),
    api(ApiKey::FindCoordinator, 0, 6, First(1), &groups::FIND_COORDINATOR, answer!(find_coordinator)),
    api(ApiKey::JoinGroup, 0, 9, First(2), &groups::JOIN_GROUP, interruptible!(join_group)),
    api(ApiKey::Heartbeat, 0, 4, First(1), &groups::HEARTBEAT, answer!(heartbeat)),
    api(ApiKey::LeaveGroup, 0, 5, First(1), &groups::LEAVE_GROUP, answer!(leave_group)),
    api(ApiKey::SyncGroup, 0, 5, First(1), &groups::SYNC_GROUP, interruptible!(sync_group)),
    api(ApiKey::DescribeGroups, 0, 6, First(1), &groups::DESCRIBE_GROUPS, answer!(describe_groups)),
    api(ApiKey::ListGroups, 0, 5, First(1), &groups::LIST_GROUPS, answer!(list_groups)),
    api(ApiKey::SaslHandshake, 0, 1, Absent, &security::SASL_HANDSHAKE, pure!(sasl_handshake)),
    api(ApiKey::ApiVersions, 0, 5, Later, &cluster::API_VERSIONS, answer!(api_versions)),
    api(ApiKey::CreateTopics, 2, 7, First(0), &topics::CREATE_TOPICS, audited!(create_topics)),
    api(ApiKey::DeleteTopics, 1, 6, First(0), &topics::DELETE_TOPICS, audited!(delete_topics)),
    api(
        ApiKey::DeleteRecords,
        0,
        2,
        First(0),
        &log::DELETE_RECORDS,
        outliving!(|context, decoded| super::topics::delete_records::handle(&mut context, decoded).await),
    ),
    api(ApiKey::InitProducerId, 0, 5, First(0), &cluster::INIT_PRODUCER_ID, answer!(init_producer_id)),
    api(
        ApiKey::OffsetForLeaderEpoch,
        2,
        4,
        First(2),
        &log::OFFSET_FOR_LEADER_EPOCH,
        answer!(offset_for_leader_epoch),
    ),
    // Later versions are for brokers.
    api(
        ApiKey::AddPartitionsToTxn,
        0,
        3,
        First(0),
        &transactions::ADD_PARTITIONS_TO_TXN,
        transactional!(add_partitions_to_txn),
    ),
    api(
        ApiKey::AddOffsetsToTxn,
        0,
        4,
        First(0),
        &transactions::ADD_OFFSETS_TO_TXN,
        transactional!(add_offsets_to_txn),
    ),
    api(ApiKey::EndTxn, 0, 5, First(0), &transactions::END_TXN, transactional!(end_txn)),
    api(
        ApiKey::WriteTxnMarkers,
        1,
        1,
        Absent,
        &transactions::WRITE_TXN_MARKERS,
        transactional!(write_txn_markers),
    ),
    api(
        ApiKey::TxnOffsetCommit,
        0,
        6,
        First(0),
        &transactions::TXN_OFFSET_COMMIT,
        transactional!(txn_offset_commit, topic_ids),
    ),
    api(ApiKey::DescribeAcls, 1, 3, First(0), &security::DESCRIBE_ACLS, answer!(describe_acls)),
    api(ApiKey::CreateAcls, 1, 3, First(0), &security::CREATE_ACLS, audited!(create_acls)),
    api(ApiKey::DeleteAcls, 1, 3, First(0), &security::DELETE_ACLS, audited!(delete_acls)),
    api(
        ApiKey::DescribeConfigs,
        1,
        4,
        First(0),
        &configs::DESCRIBE_CONFIGS,
        answer!(describe_configs, descriptions),
    ),
    api(ApiKey::AlterConfigs, 0, 2, First(0), &configs::ALTER_CONFIGS, audited!(alter_configs)),
    api(
        ApiKey::AlterReplicaLogDirs,
        1,
        2,
        First(0),
        &describe::ALTER_REPLICA_LOG_DIRS,
        audited!(alter_replica_log_dirs),
    ),
    api(ApiKey::DescribeLogDirs, 1, 5, First(0), &describe::DESCRIBE_LOG_DIRS, answer!(describe_log_dirs)),
    api(ApiKey::SaslAuthenticate, 0, 2, Absent, &security::SASL_AUTHENTICATE, pure!(sasl_authenticate)),
    api(ApiKey::CreatePartitions, 0, 3, First(0), &topics::CREATE_PARTITIONS, audited!(create_partitions)),
    api(ApiKey::DeleteGroups, 0, 3, First(0), &groups::DELETE_GROUPS, audited!(delete_groups)),
    api(ApiKey::ElectLeaders, 0, 2, First(0), &describe::ELECT_LEADERS, audited!(elect_leaders)),
    api(
        ApiKey::IncrementalAlterConfigs,
        0,
        1,
        First(0),
        &configs::INCREMENTAL_ALTER_CONFIGS,
        audited!(incremental_alter_configs),
    ),
    api(
        ApiKey::AlterPartitionReassignments,
        0,
        1,
        First(0),
        &cluster::ALTER_PARTITION_REASSIGNMENTS,
        audited!(alter_partition_reassignments),
    ),
    api(
        ApiKey::ListPartitionReassignments,
        0,
        0,
        First(0),
        &describe::LIST_PARTITION_REASSIGNMENTS,
        answer!(list_partition_reassignments),
    ),
    api(ApiKey::OffsetDelete, 0, 0, Later, &groups::OFFSET_DELETE, audited!(offset_delete)),
    api(
        ApiKey::DescribeClientQuotas,
        0,
        1,
        First(0),
        &security::DESCRIBE_CLIENT_QUOTAS,
        answer!(describe_client_quotas),
    ),
    api(
        ApiKey::AlterClientQuotas,
        0,
        1,
        First(0),
        &security::ALTER_CLIENT_QUOTAS,
        audited!(alter_client_quotas),
    ),
    api(
        ApiKey::DescribeUserScramCredentials,
        0,
        0,
        First(0),
        &security::DESCRIBE_USER_SCRAM_CREDENTIALS,
        answer!(describe_user_scram_credentials),
    ),
    api(
        ApiKey::AlterUserScramCredentials,
        0,
        0,
        First(0),
        &security::ALTER_USER_SCRAM_CREDENTIALS,
        audited!(alter_user_scram_credentials),
    ),
    api(ApiKey::UpdateFeatures, 0, 2, First(0), &cluster::UPDATE_FEATURES, audited!(update_features)),
    api(ApiKey::DescribeQuorum, 0, 2, Absent, &describe::DESCRIBE_QUORUM, answer!(describe_quorum)),
    api(ApiKey::DescribeCluster, 0, 2, First(0), &cluster::DESCRIBE_CLUSTER, answer!(describe_cluster)),
    api(
        ApiKey::DescribeProducers,
        0,
        0,
        First(0),
        &describe::DESCRIBE_PRODUCERS,
        answer!(describe_producers),
    ),
    api(ApiKey::UnregisterBroker, 0, 0, First(0), &cluster::UNREGISTER_BROKER, audited!(unregister_broker)),
    api(
        ApiKey::DescribeTransactions,
        0,
        0,
        First(0),
        &describe::DESCRIBE_TRANSACTIONS,
        answer!(describe_transactions),
    ),
    api(ApiKey::ListTransactions, 0, 2, First(0), &describe::LIST_TRANSACTIONS, answer!(list_transactions)),
    api(
        ApiKey::ConsumerGroupHeartbeat,
        0,
        1,
        First(0),
        &groups::CONSUMER_GROUP_HEARTBEAT,
        answer!(consumer_group_heartbeat),
    ),
    api(
        ApiKey::ConsumerGroupDescribe,
        0,
        1,
        First(0),
        &groups::CONSUMER_GROUP_DESCRIBE,
        answer!(consumer_group_describe),
    ),
    api(
        ApiKey::ListConfigResources,
        0,
        1,
        First(0),
        &configs::LIST_CONFIG_RESOURCES,
        answer!(list_config_resources),
    ),
    api(
        ApiKey::DescribeTopicPartitions,
        0,
        0,
        First(0),
        &describe::DESCRIBE_TOPIC_PARTITIONS,
        answer!(describe_topic_partitions),
    ),
    api(ApiKey::ShareGroupHeartbeat, 1, 1, First(0), &share::HEARTBEAT, answer!(share_group_heartbeat)),
    api(ApiKey::ShareGroupDescribe, 1, 1, First(0), &share::DESCRIBE, answer!(share_group_describe)),
    api(ApiKey::ShareFetch, 1, 2, First(0), &share::FETCH, super::share::share_fetch::start),
    api(
        ApiKey::ShareAcknowledge,
        1,
        2,
        First(0),
        &share::ACKNOWLEDGE,
        super::share::share_acknowledge::start,
    ),
    api(
        ApiKey::DescribeShareGroupOffsets,
        0,
        1,
        First(0),
        &share::DESCRIBE_OFFSETS,
        super::share::describe_share_group_offsets::start,
    ),
    api(
        ApiKey::AlterShareGroupOffsets,
        0,
        0,
        First(0),
        &share::ALTER_OFFSETS,
        audited!(alter_share_group_offsets),
    ),
    api(
        ApiKey::DeleteShareGroupOffsets,
        0,
        0,
        First(0),
        &share::DELETE_OFFSETS,
        audited!(delete_share_group_offsets),
    ),
];

/// The row of an API, if it is served.
pub fn served(api_key: i16) -> Option<&'static ServedApi> {
    SERVED.iter().find(|api| api.key as i16 == api_key)
}

impl ServedApi {
    /// Whether this version is served.
    pub(crate) fn serves(&self, version: i16) -> bool {
        (self.min..=self.max).contains(&version)
    }
}

fn body(api_key: i16, version: i16, bytes: &[u8]) -> Result<Body<'_>, GuardError> {
    let api = served(api_key).ok_or(GuardError::UnknownApi { api_key })?;
    if !api.serves(version) {
        return Err(GuardError::Version { api_key, version, min: api.min, max: api.max });
    }
    let is_flexible = api.key.request_header_version(version) >= 2;
    Ok(Body { schema: api.schema, version, is_flexible, bytes })
}

/// Checks the body of a request before it is decoded.
///
/// # Errors
/// If the request is not served, is malformed, or would take more memory than the limits allow.
pub fn check(
    api_key: i16,
    version: i16,
    bytes: &[u8],
    limits: &GuardLimits,
) -> Result<GuardReport, GuardError> {
    body(api_key, version, bytes)?.check(limits)
}

/// Replaces invalid UTF-8 in the texts of a request by replacement characters. `None` if all texts are valid.
///
/// # Errors
/// As [`check`].
pub fn with_valid_texts(
    api_key: i16,
    version: i16,
    bytes: &[u8],
    limits: &GuardLimits,
) -> Result<Option<Bytes>, GuardError> {
    body(api_key, version, bytes)?.with_valid_texts(limits)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_decoder_supports_all_served_versions() {
        for api in SERVED {
            let known = api.key.valid_versions();
            assert!(known.min <= api.min && api.max <= known.max, "{:?}", api.key);
            assert!(api.advertised_min <= api.min);
        }
    }
    #[test]
    fn served_apis_are_up_to_date() {
        let mut table = "| API | versions |\n|--|--|\n".to_owned();
        for api in SERVED {
            table += &format!("| {:?} | {} to {} |\n", api.key, api.min, api.max);
        }
        helix_platform::manual::check_table("clients.md", "served-apis", &table);
    }
}
