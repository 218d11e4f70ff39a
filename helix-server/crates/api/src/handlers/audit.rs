//! Logs one line for each change that a client makes in the cluster, with the client's id and address. The
//! console lists the same changes as events.

use std::collections::{BTreeMap, HashMap};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select;
use helix_kafka::wire::CLIENT_ID;
use helix_platform::config::topic::MIRROR_REPORT;
use helix_platform::ids::NodeId;
use helix_platform::ops::journal::Happening;
use helix_platform::ops::logging::AUDIT;
use helix_platform::ops::reports::compaction::{REPAIR_TAG, RepairRequest, Repaired};
use helix_platform::ops::reports::moves::{MoveAction, NodeAction};
use helix_platform::secrets::{self, is_secret};
use helix_platform::security::acl::{Operation, PatternKind, Permission, ResourceKind, host};
use helix_platform::security::login::scram::ScramHash;
use helix_replication::controller::image::ClusterImage;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::EntityData;
use kafka_protocol::messages::delete_records_response::DeleteRecordsPartitionResult;
use kafka_protocol::messages::offset_commit_request::OffsetCommitRequestTopic;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterConfigsRequest, AlterConfigsResponse,
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ApiKey, BrokerId, CreateAclsRequest,
    CreateAclsResponse, CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest,
    CreateTopicsResponse, DeleteAclsRequest, DeleteAclsResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DeleteRecordsRequest, DeleteRecordsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DeleteTopicsRequest, DeleteTopicsResponse, ElectLeadersRequest,
    ElectLeadersResponse, IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse, UnregisterBrokerRequest,
    UnregisterBrokerResponse, UpdateFeaturesRequest, UpdateFeaturesResponse, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use tokio::sync::oneshot;

use super::access::alter_user_scram_credentials::hash_of;
use super::configs;
use super::context::{Context, Services, Session};
use super::request::{Outcome, PendingOutcome};
use super::topics::attachments;

/// The longest client id that is logged, in characters. What was changed is logged whole.
const MAX_LOGGED: usize = 200;
/// The longest field of an event, in characters. Every node keeps hundreds of events in memory.
const MAX_EVENT_CHARS: usize = 1000;
/// How long a request goes on without its client. It holds memory meanwhile.
const ABANDONED_TIME: Duration = Duration::from_secs(40);
/// How the default client ids of Kafka's tools begin.
const KAFKA_TOOLS: &str = "adminclient-";

/// The metadata before a request, and after it.
pub(super) struct Images<'a> {
    before: &'a ClusterImage,
    after: &'a ClusterImage,
}

/// A request that changes the cluster.
pub(super) trait Administrative {
    /// The response, which says what was changed.
    type Response;

    /// Logs the changes with the outcome that [`Client::got`] selects.
    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, images: &Images<'_>);
}

/// Who has made a change, and on which node.
pub(super) struct Client<'a> {
    session: &'a Session,
    services: &'a Services,
    /// Selects the changes that have timed out instead of those that succeeded. They may still take effect.
    is_unconfirmed: bool,
}

impl<'a> Client<'a> {
    const fn new(session: &'a Session, services: &'a Services) -> Self {
        Self { session, services, is_unconfirmed: false }
    }

    fn got(&self, code: i16) -> bool {
        code == if self.is_unconfirmed { ResponseError::RequestTimedOut.code() } else { 0 }
    }

    fn host(&self) -> &str {
        self.session.host.trim_start_matches('/')
    }

    fn note(&self, action: &str, fields: &[(&str, serde_json::Value)]) {
        let text = |value: &serde_json::Value| value.as_str().map_or_else(|| value.to_string(), for_event);
        let given = fields.iter().filter(|(_, value)| !value.is_null() && value != "");
        self.services.note(Happening::Changed {
            action: action.to_owned(),
            details: given.map(|(name, value)| ((*name).to_owned(), text(value))).collect(),
            user: for_event(self.session.principal.name()),
            host: self.host().to_owned(),
        });
    }
}

/// Logs what a request has changed.
pub(super) fn log<R: Administrative>(
    request: &R,
    response: &R::Response,
    context: &Context,
    before: &ClusterImage,
) {
    let client = Client::new(&context.session, &context.services);
    let images = Images { before, after: &context.broker().image() };
    request.log_changes(response, &client, &images);
    request.log_changes(response, &Client { is_unconfirmed: true, ..client }, &images);
}

/// Lets a request that has begun reach its line in the log, even if its connection ends first.
pub(super) fn outliving_its_connection(
    services: Arc<Services>,
    session: Arc<Session>,
    api: ApiKey,
    pending: PendingOutcome,
) -> PendingOutcome {
    Box::pin(async move {
        let (_awaiting, abandoned) = oneshot::channel::<()>();
        let env = services.broker.env().clone();
        let (turns, client) = (services.turns.clone(), services.client_key(&session));
        let pending = Box::pin(async move { turns.run(client, pending).await.unwrap_or(Outcome::Close) });
        let given_up = async move {
            let _gone = abandoned.await;
            tokio::time::sleep(ABANDONED_TIME).await;
            note_abandoned(&Client { is_unconfirmed: true, ..Client::new(&session, &services) }, api);
            Outcome::Close
        };
        let first = async { select(pending, Box::pin(given_up)).await.factor_first().0 };
        env.spawn(first).await.unwrap_or(Outcome::Close)
    })
}

/// Each field is `name = value`, or the name of a variable.
macro_rules! log {
    (@value $name:ident) => { $name };
    (@value $name:ident $value:expr) => { $value };
    ($client:expr, $message:literal, $($name:ident $(= $value:expr)?),+) => {{
        let ($($name,)+) = ($(log!(@value $name $($value)?),)+);
        let outcome = $client.is_unconfirmed.then_some("unknown: the request has timed out");
        $client.note($message, &[$((stringify!($name), serde_json::json!($name)),)+ ("outcome", outcome.into())]);
        tracing::info!(
            target: AUDIT,
            $($name = $name,)+
            outcome,
            user = $client.session.principal.name(),
            client = shortened(&$client.session.client_id),
            host = $client.host(),
            $message
        );
    }};
}

fn note_abandoned(client: &Client<'_>, api: ApiKey) {
    log!(client, "request abandoned by its client", request = format!("{api:?}"));
}

/// Logs new offsets that a user of the console has given a group: the partitions, with the old and new
/// offsets.
pub fn offsets_reset(
    services: &Services,
    session: &Session,
    group: &str,
    topic: &str,
    moves: impl Iterator<Item = (i32, Option<i64>, i64)>,
) {
    let offsets = listed(moves.map(|(partition, from, to)| {
        format!(
            "partition {partition} from {} to {to}",
            from.map_or("none".to_owned(), |from| from.to_string())
        )
    }));
    let client = Client::new(session, services);
    log!(client, "offsets of a consumer group reset", consumer_group = group, topic, offsets);
}

/// Logs what a user of the console has changed in the schema registry.
pub fn schemas_changed(services: &Services, session: &Session, subject: &str, changed: &str) {
    let client = Client::new(session, services);
    log!(client, "schema registry changed", subject, changed);
}

/// Logs a topic that a client has created by asking for its metadata.
pub(super) fn created_on_use(context: &Context, topic: &str, partitions: i32) {
    let client = Client::new(&context.session, &context.services);
    log!(client, "topic created", topic, partitions, reason = "auto.create.topics.enable");
}

/// Whether the client is a tool for administrators. It resets offsets and aborts transactions with the
/// requests of consumers and producers, so only its id tells.
fn is_tool(session: &Session) -> bool {
    session.client_id == CLIENT_ID || session.client_id.starts_with(KAFKA_TOOLS)
}

/// Logs the offsets that a tool has committed without being a member of the group.
pub(super) fn committed_from_outside(
    context: &Context,
    group: &str,
    topics: &[OffsetCommitRequestTopic],
    response: &OffsetCommitResponse,
) {
    if !is_tool(&context.session) {
        return;
    }
    let offsets = listed(topics.iter().zip(&response.topics).flat_map(|(topic, done)| {
        let committed =
            topic.partitions.iter().zip(&done.partitions).filter(|(_, done)| done.error_code == 0);
        committed.map(|(it, _)| {
            format!("{}-{} to {}", topic.name.as_str(), it.partition_index, it.committed_offset)
        })
    }));
    if !offsets.is_empty() {
        let client = Client::new(&context.session, &context.services);
        log!(client, "offsets of a consumer group set", consumer_group = group, offsets);
    }
}

/// Logs that a tool has taken the place of a producer, which aborts its open transaction.
pub(super) fn producer_replaced(context: &Context, transactional_id: &str) {
    if is_tool(&context.session) {
        let client = Client::new(&context.session, &context.services);
        log!(client, "producer fenced", transactional_id);
    }
}

/// Logs an ACL of a request or a response, which have the same fields.
macro_rules! log_acl {
    ($client:expr, $message:literal, $acl:expr, $pattern:ident) => {
        log!(
            $client,
            $message,
            principal = $acl.principal.as_str(),
            resource = $acl.resource_name.as_str(),
            operation = word($acl.operation, Operation::of_code),
            permission = word($acl.permission_type, Permission::of_code),
            resource_type = word($acl.resource_type, ResourceKind::of_code),
            pattern = word($acl.$pattern, PatternKind::of_code),
            hosts = host::as_given(&$acl.host)
        )
    };
}

impl Administrative for CreateTopicsRequest {
    type Response = CreateTopicsResponse;

    fn log_changes(&self, response: &CreateTopicsResponse, client: &Client<'_>, images: &Images<'_>) {
        let created =
            response.topics.iter().filter(|topic| client.got(topic.error_code) && !self.validate_only);
        for topic in created {
            let requested = self.topics.iter().find(|requested| requested.name == topic.name);
            let configs = requested.into_iter().flat_map(|requested| &requested.configs);
            let configs = configs.map(|config| assignment(&config.name, "=", config.value.as_deref()));
            // Old versions of the response lack the number of partitions.
            let partitions = images.after.topic_named(&topic.name).map(|topic| &topic.partitions);
            let assignments = requested.into_iter().flat_map(|requested| &requested.assignments);
            log!(
                client,
                "topic created",
                topic = topic.name.as_str(),
                partitions = partitions.map(Vec::len),
                replication_factor = partitions.and_then(|all| all.first()).map(|it| it.replicas.len()),
                assignments = unless_empty(assignments.map(|it| placed(it.partition_index, &it.broker_ids))),
                configs = listed(configs),
                attached_history = requested.and_then(attachments::origins)
            );
        }
    }
}

impl Administrative for CreateAclsRequest {
    type Response = CreateAclsResponse;

    fn log_changes(&self, response: &CreateAclsResponse, client: &Client<'_>, _: &Images<'_>) {
        let created =
            self.creations.iter().zip(&response.results).filter(|(_, result)| client.got(result.error_code));
        for (acl, _) in created {
            log_acl!(client, "ACL created", acl, resource_pattern_type);
        }
    }
}

impl Administrative for DeleteAclsRequest {
    type Response = DeleteAclsResponse;

    fn log_changes(&self, response: &DeleteAclsResponse, client: &Client<'_>, _: &Images<'_>) {
        let results = self.filters.iter().zip(&response.filter_results);
        for (filter, result) in results.filter(|(_, result)| client.got(result.error_code)) {
            for acl in &result.matching_acls {
                log_acl!(client, "ACL deleted", acl, pattern_type);
            }
            if client.is_unconfirmed {
                log!(
                    client,
                    "ACLs deleted by a filter",
                    principal = filter.principal_filter.as_deref(),
                    resource = filter.resource_name_filter.as_deref(),
                    operation = word(filter.operation, Operation::of_code),
                    permission = word(filter.permission_type, Permission::of_code),
                    resource_type = word(filter.resource_type_filter, ResourceKind::of_code),
                    pattern = word(filter.pattern_type_filter, PatternKind::of_code),
                    hosts = filter.host_filter.as_deref()
                );
            }
        }
    }
}

impl Administrative for AlterUserScramCredentialsRequest {
    type Response = AlterUserScramCredentialsResponse;

    fn log_changes(&self, response: &AlterUserScramCredentialsResponse, client: &Client<'_>, _: &Images<'_>) {
        let mechanism = |code| hash_of(code).map(ScramHash::mechanism).unwrap_or_default();
        let mut changes = HashMap::<_, (Vec<_>, Vec<_>)>::new();
        for one in &self.upsertions {
            changes.entry(&one.name).or_default().0.push(mechanism(one.mechanism));
        }
        for one in &self.deletions {
            changes.entry(&one.name).or_default().1.push(mechanism(one.mechanism));
        }
        for result in response.results.iter().filter(|result| client.got(result.error_code)) {
            let (changed, (set, deleted)) =
                (result.user.as_str(), changes.remove(&result.user).unwrap_or_default());
            if let Some(mechanisms) = unless_empty(set) {
                log!(client, "user changed", changed, mechanisms);
            }
            if let Some(mechanisms) = unless_empty(deleted) {
                log!(client, "credential of a user deleted", changed, mechanisms);
            }
        }
    }
}

impl Administrative for AlterClientQuotasRequest {
    type Response = AlterClientQuotasResponse;

    fn log_changes(&self, response: &AlterClientQuotasResponse, client: &Client<'_>, _: &Images<'_>) {
        for (entry, done) in self.entries.iter().zip(&response.entries) {
            if client.got(done.error_code) && !self.validate_only {
                let name = |part: &EntityData| {
                    let name =
                        part.entity_name.as_ref().map_or("(default)".to_owned(), |name| distinct(name));
                    format!("{} {name}", part.entity_type.as_str())
                };
                let values = entry.ops.iter().map(|one| match one.remove {
                    true => format!("{} removed", one.key.as_str()),
                    false => format!("{}={}", one.key.as_str(), one.value),
                });
                log!(
                    client,
                    "quota changed",
                    of = listed(entry.entity.iter().map(name)),
                    quotas = listed(values)
                );
            }
        }
    }
}

impl Administrative for DeleteTopicsRequest {
    type Response = DeleteTopicsResponse;

    fn log_changes(&self, response: &DeleteTopicsResponse, client: &Client<'_>, _: &Images<'_>) {
        for topic in response.responses.iter().filter(|topic| client.got(topic.error_code)) {
            let name = topic.name.as_ref().map_or_else(|| topic.topic_id.to_string(), |it| it.to_string());
            log!(client, "topic deleted", topic = name);
        }
    }
}

impl Administrative for CreatePartitionsRequest {
    type Response = CreatePartitionsResponse;

    fn log_changes(&self, response: &CreatePartitionsResponse, client: &Client<'_>, images: &Images<'_>) {
        let grown =
            response.results.iter().filter(|topic| client.got(topic.error_code) && !self.validate_only);
        for topic in grown {
            let requested = self.topics.iter().find(|requested| requested.name == topic.name);
            let partitions = requested.map(|requested| requested.count).unwrap_or_default();
            let before = images.before.topic_named(&topic.name).map(|it| it.partitions.len());
            let assignments = requested.into_iter().flat_map(|it| it.assignments.iter().flatten());
            let assignments =
                assignments.zip(before.unwrap_or(0)..).map(|(it, number)| placed(number, &it.broker_ids));
            log!(
                client,
                "partitions added",
                topic = topic.name.as_str(),
                partitions,
                before,
                assignments = unless_empty(assignments)
            );
        }
    }
}

impl Administrative for UpdateFeaturesRequest {
    type Response = UpdateFeaturesResponse;

    fn log_changes(&self, response: &UpdateFeaturesResponse, client: &Client<'_>, _: &Images<'_>) {
        if !client.got(response.error_code) || self.validate_only {
            return;
        }
        for update in &self.feature_updates {
            let (feature, level) = (update.feature.as_str(), update.max_version_level);
            log!(client, "feature level raised", feature = feature, level = level);
        }
    }
}

impl Administrative for AlterReplicaLogDirsRequest {
    type Response = AlterReplicaLogDirsResponse;

    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, _: &Images<'_>) {
        let (targets, node) =
            (super::cluster::alter_replica_log_dirs::targets(self), client.services.broker.node().get());
        for (topic, targets) in
            response.results.iter().filter_map(|it| Some((it, targets.get(&it.topic_name)?)))
        {
            let mut moved = BTreeMap::<_, Vec<_>>::new();
            for number in
                topic.partitions.iter().filter(|it| client.got(it.error_code)).map(|it| it.partition_index)
            {
                moved.entry(targets.get(&number).map(|it| it.as_str())).or_default().push(number);
            }
            for (directory, partitions) in moved {
                let (topic, partitions) = (topic.topic_name.as_str(), listed(partitions));
                log!(client, "log directories assigned", topic, partitions, node, directory);
            }
        }
    }
}

impl Administrative for AlterPartitionReassignmentsRequest {
    type Response = AlterPartitionReassignmentsResponse;

    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, _: &Images<'_>) {
        if client.got(response.error_code)
            && let Ok(Some(MoveAction::Rebalance(wanted))) =
                super::cluster::alter_partition_reassignments::action(self)
            && !wanted.dry_run
        {
            log!(client, "rebalance begun", released = format!("[{}]", listed(wanted.release.iter())));
        }
        if client.got(response.error_code)
            && let Ok(Some(MoveAction::ReleaseHold)) =
                super::cluster::alter_partition_reassignments::action(self)
        {
            log!(client, "hold released", since = "the recovery of the metadata");
        }
        for (topic, done) in self.topics.iter().zip(&response.responses) {
            let changed =
                topic.partitions.iter().zip(&done.partitions).filter(|(_, done)| client.got(done.error_code));
            let targets = listed(changed.map(|(one, _)| match &one.replicas {
                Some(replicas) => placed(one.partition_index, replicas),
                None => format!("{}:cancelled", one.partition_index),
            }));
            if !targets.is_empty() {
                log!(client, "partitions reassigned", topic = topic.name.as_str(), targets = targets);
            }
        }
    }
}

impl Administrative for UnregisterBrokerRequest {
    type Response = UnregisterBrokerResponse;

    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, images: &Images<'_>) {
        let node = self.broker_id.0;
        match super::cluster::unregister_broker::action(self) {
            _ if !client.got(response.error_code) => {}
            // A removal that takes too long goes on.
            Ok(None | Some(NodeAction::Begin))
                if client.is_unconfirmed && images.after.is_draining(NodeId(node)) =>
            {
                log!(Client::new(client.session, client.services), "drain begun", node = node);
            }
            Ok(Some(NodeAction::Cancel)) => log!(client, "drain cancelled", node = node),
            Ok(Some(NodeAction::Demote)) => log!(client, "node demoted", node = node),
            Ok(Some(NodeAction::CancelDemotion)) => log!(client, "demotion cancelled", node = node),
            Ok(Some(NodeAction::AcceptClock)) => log!(client, "clock accepted", node = node),
            Ok(None) => log!(client, "node removed", node = node),
            Ok(Some(NodeAction::Begin)) => log!(client, "drain begun", node = node),
            _ => {}
        }
    }
}

impl Administrative for DeleteRecordsRequest {
    type Response = DeleteRecordsResponse;

    fn log_changes(&self, response: &DeleteRecordsResponse, client: &Client<'_>, _: &Images<'_>) {
        if !client.is_unconfirmed
            && let Some((topic, partition, Repaired { damaged, aborted, .. })) = repaired(self, response)
        {
            let ranges = |is_lost| {
                let chosen = damaged.iter().filter(move |(_, node)| node.is_none() == is_lost);
                unless_empty(chosen.map(|(offsets, _)| format!("[{}, {})", offsets.start, offsets.end)))
            };
            let (dropped, on_other_nodes, aborted_transactions) =
                (ranges(true), ranges(false), unless_empty(aborted));
            log!(
                client,
                "damaged records dropped",
                topic,
                partition,
                dropped,
                on_other_nodes,
                aborted_transactions
            );
        }
        for topic in &response.topics {
            let deleted = topic.partitions.iter().filter(|partition| client.got(partition.error_code));
            let requested =
                self.topics.iter().filter(|it| it.name == topic.name).flat_map(|it| &it.partitions);
            let start = |done: &DeleteRecordsPartitionResult| match client.is_unconfirmed {
                true => requested
                    .clone()
                    .find(|it| it.partition_index == done.partition_index)
                    .map(|it| it.offset),
                false => Some(done.low_watermark),
            };
            let starts = Vec::from_iter(
                deleted.filter_map(|it| Some(format!("{}:{}", it.partition_index, start(it)?))),
            );
            if !starts.is_empty() {
                log!(client, "records deleted", topic = topic.name.as_str(), begins_at = listed(starts));
            }
        }
    }
}

/// What `topics drop-damaged` has done in a partition, if anything.
fn repaired<'a>(
    request: &'a DeleteRecordsRequest,
    response: &DeleteRecordsResponse,
) -> Option<(&'a str, i32, Repaired)> {
    let wanted: RepairRequest =
        serde_json::from_slice(request.unknown_tagged_fields.get(&REPAIR_TAG)?).ok()?;
    let done: Result<Repaired, String> =
        serde_json::from_slice(response.unknown_tagged_fields.get(&REPAIR_TAG)?).ok()?;
    let done = done.ok().filter(|it| !wanted.is_dry_run && !it.damaged.is_empty())?;
    let topic = request.topics.first()?;
    Some((topic.name.as_str(), topic.partitions.first()?.partition_index, done))
}

impl Administrative for ElectLeadersRequest {
    type Response = ElectLeadersResponse;

    fn log_changes(&self, response: &ElectLeadersResponse, client: &Client<'_>, _: &Images<'_>) {
        for topic in &response.replica_election_results {
            let elected = topic.partition_result.iter().filter(|it| client.got(it.error_code));
            if let Some(partitions) = unless_empty(elected.map(|it| it.partition_id)) {
                log!(client, "preferred leaders elected", topic = topic.topic.as_str(), partitions);
            }
        }
    }
}

impl Administrative for WriteTxnMarkersRequest {
    type Response = WriteTxnMarkersResponse;

    fn log_changes(&self, response: &WriteTxnMarkersResponse, client: &Client<'_>, _: &Images<'_>) {
        for (wanted, marker) in self.markers.iter().zip(&response.markers) {
            for topic in &marker.topics {
                for ended in topic.partitions.iter().filter(|partition| client.got(partition.error_code)) {
                    let (topic, partition) = (topic.name.as_str(), ended.partition_index);
                    let producer_id = marker.producer_id.0;
                    if wanted.transaction_result {
                        log!(client, "hanging transaction committed", topic, partition, producer_id);
                    } else {
                        log!(client, "hanging transaction aborted", topic, partition, producer_id);
                    }
                }
            }
        }
    }
}

impl Administrative for DeleteGroupsRequest {
    type Response = DeleteGroupsResponse;

    fn log_changes(&self, response: &DeleteGroupsResponse, client: &Client<'_>, _: &Images<'_>) {
        for group in response.results.iter().filter(|group| client.got(group.error_code)) {
            log!(client, "consumer group deleted", consumer_group = group.group_id.as_str());
        }
    }
}

impl Administrative for OffsetDeleteRequest {
    type Response = OffsetDeleteResponse;

    fn log_changes(&self, response: &OffsetDeleteResponse, client: &Client<'_>, _: &Images<'_>) {
        let deleted = response.topics.iter().flat_map(|topic| {
            let deleted = topic.partitions.iter().filter(|it| client.got(it.error_code));
            deleted.map(|it| format!("{}-{}", topic.name.as_str(), it.partition_index))
        });
        if let (0, Some(partitions)) = (response.error_code, unless_empty(deleted)) {
            log!(
                client,
                "offsets of a consumer group deleted",
                consumer_group = self.group_id.as_str(),
                partitions
            );
        }
    }
}

impl Administrative for AlterShareGroupOffsetsRequest {
    type Response = AlterShareGroupOffsetsResponse;

    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, _: &Images<'_>) {
        let offsets = self.topics.iter().zip(&response.responses).flat_map(|(topic, done)| {
            let set =
                topic.partitions.iter().zip(&done.partitions).filter(|(_, done)| client.got(done.error_code));
            set.map(|(it, _)| {
                format!("{}-{} to {}", topic.topic_name.as_str(), it.partition_index, it.start_offset)
            })
        });
        if let Some(offsets) = unless_empty(offsets) {
            log!(client, "offsets of a share group set", share_group = self.group_id.as_str(), offsets);
        }
    }
}

impl Administrative for DeleteShareGroupOffsetsRequest {
    type Response = DeleteShareGroupOffsetsResponse;

    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, _: &Images<'_>) {
        let changed = response.responses.iter().filter(|topic| client.got(topic.error_code));
        let topics = Vec::from_iter(changed.map(|it| it.topic_name.as_str()));
        if !topics.is_empty() {
            log!(
                client,
                "offsets of a share group deleted",
                share_group = self.group_id.as_str(),
                topics = listed(topics)
            );
        }
    }
}

impl Administrative for AlterConfigsRequest {
    type Response = AlterConfigsResponse;

    fn log_changes(&self, response: &AlterConfigsResponse, client: &Client<'_>, images: &Images<'_>) {
        for (requested, done) in self.resources.iter().zip(&response.responses) {
            if client.got(done.error_code) && !self.validate_only {
                let changes = requested.configs.iter();
                let changes = changes.map(|config| assignment(&config.name, "=", config.value.as_deref()));
                let of = subject(requested.resource_type, &requested.resource_name);
                let set = |image| overrides(image, requested.resource_type, &requested.resource_name);
                let (before, after) = (set(images.before).into_iter().flatten(), set(images.after));
                let reset =
                    before.map(|it| it.0).filter(|name| after.is_some_and(|it| !it.contains_key(*name)));
                log!(
                    client,
                    "configuration replaced",
                    of,
                    configs = listed(changes),
                    back_to_default = unless_empty(reset)
                );
            }
        }
    }
}

impl Administrative for IncrementalAlterConfigsRequest {
    type Response = IncrementalAlterConfigsResponse;

    fn log_changes(&self, response: &IncrementalAlterConfigsResponse, client: &Client<'_>, _: &Images<'_>) {
        for (requested, done) in self.resources.iter().zip(&response.responses) {
            if client.got(done.error_code) && !self.validate_only {
                let changes = requested.configs.iter().map(|config| match config.config_operation {
                    1 => format!("{} back to its default", config.name.as_str()),
                    2 => assignment(&config.name, "+=", config.value.as_deref()),
                    3 => assignment(&config.name, "-=", config.value.as_deref()),
                    _ => assignment(&config.name, "=", config.value.as_deref()),
                });
                let of = subject(requested.resource_type, &requested.resource_name);
                log!(client, "configuration altered", of = of, configs = listed(changes));
            }
        }
    }
}

fn subject(resource_type: i8, name: &str) -> String {
    match resource_type {
        configs::TOPIC => format!("topic {name}"),
        configs::BROKER if name.is_empty() => "all brokers".to_owned(),
        configs::BROKER => format!("broker {name}"),
        configs::BROKER_LOGGER => format!("log levels of broker {name}"),
        configs::CLIENT_METRICS => format!("client metrics {name}"),
        configs::GROUP => format!("group {name}"),
        other => format!("resource {name} of type {other}"),
    }
}

/// The configurations that are set for a resource.
fn overrides<'a>(
    image: &'a ClusterImage,
    resource_type: i8,
    name: &str,
) -> Option<&'a BTreeMap<String, String>> {
    match resource_type {
        configs::TOPIC => image.topic_named(name).map(|topic| &topic.configs),
        configs::BROKER => Some(image.broker_configs(name.parse().ok().map(NodeId))),
        configs::GROUP => Some(image.group_configs().of(name)),
        _ => None,
    }
}

/// The name of one of Kafka's numbers.
fn word<T: std::fmt::Debug>(code: i8, of_code: fn(i8) -> Option<T>) -> String {
    of_code(code).map_or_else(|| code.to_string(), |it| format!("{it:?}"))
}

fn placed(partition: impl Display, replicas: &[BrokerId]) -> String {
    format!("{partition}:[{}]", listed(replicas.iter().map(|id| id.0)))
}

fn assignment(name: &str, operator: &str, value: Option<&str>) -> String {
    let value = match value.unwrap_or_default() {
        _ if is_secret(name) => "(hidden)".to_owned(),
        // A copier writes its long report all the time.
        report if name == MIRROR_REPORT => shortened(report),
        value => distinct(&secrets::value_without_user_info(value)),
    };
    format!("{name}{operator}{value}")
}

/// An item of a list, in quotes if it could be taken for several, or for a word of the log.
fn distinct(text: &str) -> String {
    if text.contains(|it: char| it.is_whitespace() || "\"(".contains(it)) {
        format!("{text:?}")
    } else {
        text.to_owned()
    }
}

pub(super) fn shortened(text: &str) -> String {
    cut(text, MAX_LOGGED, "...")
}

fn for_event(text: &str) -> String {
    cut(text, MAX_EVENT_CHARS, "... (the log has the rest)")
}

fn cut(text: &str, max_chars: usize, mark: &str) -> String {
    match text.char_indices().nth(max_chars) {
        Some((end, _)) => format!("{}{mark}", &text[..end]),
        None => text.to_owned(),
    }
}

fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(", ")
}

fn unless_empty(items: impl IntoIterator<Item = impl Display>) -> Option<String> {
    Some(listed(items)).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_of_resource_is_named_as_what_it_is() {
        assert_eq!(
            configs::TYPES.map(|code| subject(code, "1")),
            ["topic 1", "broker 1", "log levels of broker 1", "client metrics 1", "group 1"]
        );
        assert_eq!(
            [subject(configs::BROKER, ""), subject(64, "1")],
            ["all brokers", "resource 1 of type 64"]
        );
        assert_eq!([2, 3].map(|code| word(code, ResourceKind::of_code)), ["Topic", "Group"]);
    }

    #[test]
    fn values_are_whole_and_secrets_hidden() {
        assert_eq!(assignment("retention.ms", "=", Some("5")), "retention.ms=5");
        assert_eq!(assignment("ssl.key.password", "=", Some("5")), "ssl.key.password=(hidden)");
        assert_eq!(shortened(&"ä".repeat(1000)).chars().count(), MAX_LOGGED + 3);
        assert_eq!(assignment("a", "=", Some("1, b=2")), r#"a="1, b=2""#);
        assert_eq!(assignment("a", "=", Some("http://u:p/q@h")), r#"a="http://(hidden)@h""#);
        let many = assignment("a", "=", Some(&"1,".repeat(5000)));
        assert_eq!(many.len(), 10_002);
        assert_eq!(for_event(&many), format!("{}... (the log has the rest)", &many[..MAX_EVENT_CHARS]));
    }
}
