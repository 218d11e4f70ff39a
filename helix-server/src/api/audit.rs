//! Logs one line for each change that a client makes in the cluster, with the client's id and address. The
//! console lists the same changes as events.

use std::fmt::Display;

use kafka_protocol::messages::alter_client_quotas_request::EntityData;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlterConfigsRequest, AlterConfigsResponse,
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse, AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, CreateAclsRequest,
    CreateAclsResponse, CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest,
    CreateTopicsResponse, DeleteAclsRequest, DeleteAclsResponse, DeleteGroupsRequest, DeleteGroupsResponse,
    DeleteRecordsRequest, DeleteRecordsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DeleteTopicsRequest, DeleteTopicsResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, OffsetDeleteRequest,
    OffsetDeleteResponse, UnregisterBrokerRequest, UnregisterBrokerResponse, UpdateFeaturesRequest,
    UpdateFeaturesResponse, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use super::configs;
use super::context::{Context, Services, Session};
use crate::controller::image::ClusterImage;
use crate::ids::NodeId;
use crate::ops::journal::Happening;
use crate::ops::move_report::{MoveAction, NodeAction};
use crate::secrets::is_secret;
use crate::security::acl::ResourceKind;

/// The longest client id, value or list that is logged, in characters. Clients may send thousands.
const MAX_LOGGED: usize = 200;

/// A request that changes the cluster.
pub(super) trait Administrative {
    /// The response, which says what was changed.
    type Response;

    /// Logs the changes that succeeded.
    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, image: &ClusterImage);
}

/// Who has made a change, and on which node.
pub(super) struct Client<'a> {
    session: &'a Session,
    services: &'a Services,
}

impl Client<'_> {
    fn host(&self) -> &str {
        self.session.host.trim_start_matches('/')
    }

    fn note(&self, action: &str, fields: &[(&str, serde_json::Value)]) {
        let text = |value: &serde_json::Value| value.as_str().map_or_else(|| value.to_string(), shortened);
        let given = fields.iter().filter(|(_, value)| !value.is_null() && value != "");
        self.services.note(Happening::Changed {
            action: action.to_owned(),
            details: given.map(|(name, value)| ((*name).to_owned(), text(value))).collect(),
            user: shortened(self.session.principal.name()),
            host: self.host().to_owned(),
        });
    }
}

/// Logs what a request has changed.
pub(super) fn log<R: Administrative>(request: &R, response: &R::Response, context: &Context) {
    let client = Client { session: &context.session, services: &context.services };
    request.log_changes(response, &client, &context.broker().image());
}

/// Each field is `name = value`, or the name of a variable.
macro_rules! log {
    (@value $name:ident) => { $name };
    (@value $name:ident $value:expr) => { $value };
    ($client:expr, $message:literal, $($name:ident $(= $value:expr)?),+) => {{
        let ($($name,)+) = ($(log!(@value $name $($value)?),)+);
        $client.note($message, &[$((stringify!($name), serde_json::json!($name))),+]);
        tracing::info!(
            $($name = $name,)+
            user = $client.session.principal.name(),
            client = shortened(&$client.session.client_id),
            host = $client.host(),
            $message
        );
    }};
}

/// Logs new offsets that a user of the console has given a group: the partitions, with the old and new
/// offsets.
pub(crate) fn offsets_reset(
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
    let client = Client { session, services };
    log!(client, "offsets of a consumer group reset", consumer_group = shortened(group), topic, offsets);
}

/// Logs what a user of the console has changed in the schema registry.
pub(crate) fn schemas_changed(services: &Services, session: &Session, subject: &str, changed: &str) {
    let client = Client { session, services };
    log!(client, "schema registry changed", subject = shortened(subject), changed);
}

/// Logs a topic that a client has created by asking for its metadata.
pub(super) fn created_on_use(context: &Context, topic: &str, partitions: i32) {
    let client = Client { session: &context.session, services: &context.services };
    log!(client, "topic created", topic, partitions, reason = "auto.create.topics.enable");
}

impl Administrative for CreateTopicsRequest {
    type Response = CreateTopicsResponse;

    fn log_changes(&self, response: &CreateTopicsResponse, client: &Client<'_>, image: &ClusterImage) {
        let created = response.topics.iter().filter(|topic| topic.error_code == 0 && !self.validate_only);
        for topic in created {
            let requested = self.topics.iter().find(|requested| requested.name == topic.name);
            let configs = requested.into_iter().flat_map(|requested| &requested.configs);
            let configs = configs.map(|config| assignment(&config.name, "=", config.value.as_deref()));
            // Old versions of the response lack the number of partitions.
            let partitions = image.topic_named(&topic.name).map(|topic| topic.partitions.len());
            log!(
                client,
                "topic created",
                topic = topic.name.as_str(),
                partitions = partitions,
                configs = listed(configs)
            );
        }
    }
}

impl Administrative for CreateAclsRequest {
    type Response = CreateAclsResponse;

    fn log_changes(&self, response: &CreateAclsResponse, client: &Client<'_>, _: &ClusterImage) {
        let created =
            self.creations.iter().zip(&response.results).filter(|(_, result)| result.error_code == 0);
        for (acl, _) in created {
            let (principal, resource) = (shortened(&acl.principal), shortened(&acl.resource_name));
            log!(
                client,
                "ACL created",
                principal,
                resource,
                operation = acl.operation,
                permission = acl.permission_type,
                resource_type = kind(acl.resource_type)
            );
        }
    }
}

impl Administrative for DeleteAclsRequest {
    type Response = DeleteAclsResponse;

    fn log_changes(&self, response: &DeleteAclsResponse, client: &Client<'_>, _: &ClusterImage) {
        for acl in response.filter_results.iter().flat_map(|result| &result.matching_acls) {
            let (principal, resource) = (shortened(&acl.principal), shortened(&acl.resource_name));
            log!(
                client,
                "ACL deleted",
                principal,
                resource,
                operation = acl.operation,
                permission = acl.permission_type,
                resource_type = kind(acl.resource_type)
            );
        }
    }
}

impl Administrative for AlterUserScramCredentialsRequest {
    type Response = AlterUserScramCredentialsResponse;

    fn log_changes(
        &self,
        response: &AlterUserScramCredentialsResponse,
        client: &Client<'_>,
        _: &ClusterImage,
    ) {
        for result in response.results.iter().filter(|result| result.error_code == 0) {
            if self.upsertions.iter().any(|one| one.name == result.user) {
                log!(client, "user changed", changed = shortened(&result.user));
            } else {
                log!(client, "credential of a user deleted", changed = shortened(&result.user));
            }
        }
    }
}

impl Administrative for AlterClientQuotasRequest {
    type Response = AlterClientQuotasResponse;

    fn log_changes(&self, response: &AlterClientQuotasResponse, client: &Client<'_>, _: &ClusterImage) {
        for (entry, done) in self.entries.iter().zip(&response.entries) {
            if done.error_code == 0 && !self.validate_only {
                let name = |part: &EntityData| {
                    let name =
                        part.entity_name.as_ref().map_or("(default)".to_owned(), |name| shortened(name));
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

    fn log_changes(&self, response: &DeleteTopicsResponse, client: &Client<'_>, _: &ClusterImage) {
        for topic in response.responses.iter().filter(|topic| topic.error_code == 0) {
            let name = topic.name.as_ref().map(|name| name.as_str()).unwrap_or_default();
            log!(client, "topic deleted", topic = name);
        }
    }
}

impl Administrative for CreatePartitionsRequest {
    type Response = CreatePartitionsResponse;

    fn log_changes(&self, response: &CreatePartitionsResponse, client: &Client<'_>, _: &ClusterImage) {
        let grown = response.results.iter().filter(|topic| topic.error_code == 0 && !self.validate_only);
        for topic in grown {
            let requested = self.topics.iter().find(|requested| requested.name == topic.name);
            let partitions = requested.map(|requested| requested.count).unwrap_or_default();
            log!(client, "partitions added", topic = topic.name.as_str(), partitions = partitions);
        }
    }
}

impl Administrative for UpdateFeaturesRequest {
    type Response = UpdateFeaturesResponse;

    fn log_changes(&self, response: &UpdateFeaturesResponse, client: &Client<'_>, _: &ClusterImage) {
        if response.error_code != 0 || self.validate_only {
            return;
        }
        for update in &self.feature_updates {
            let (feature, level) = (shortened(&update.feature), update.max_version_level);
            log!(client, "feature level raised", feature = feature, level = level);
        }
    }
}

impl Administrative for AlterReplicaLogDirsRequest {
    type Response = AlterReplicaLogDirsResponse;

    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, _: &ClusterImage) {
        for topic in &response.results {
            let moved =
                listed(topic.partitions.iter().filter(|it| it.error_code == 0).map(|it| it.partition_index));
            if !moved.is_empty() {
                log!(
                    client,
                    "log directories assigned",
                    topic = topic.topic_name.as_str(),
                    partitions = moved
                );
            }
        }
    }
}

impl Administrative for AlterPartitionReassignmentsRequest {
    type Response = AlterPartitionReassignmentsResponse;

    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, _: &ClusterImage) {
        if let (0, Ok(Some(MoveAction::Rebalance(wanted)))) =
            (response.error_code, super::alter_partition_reassignments::action(self))
            && !wanted.dry_run
        {
            log!(client, "rebalance begun", released = format!("[{}]", listed(wanted.release.iter())));
        }
        for (topic, done) in self.topics.iter().zip(&response.responses) {
            let changed =
                topic.partitions.iter().zip(&done.partitions).filter(|(_, done)| done.error_code == 0);
            let targets = listed(changed.map(|(one, _)| match &one.replicas {
                Some(replicas) => {
                    format!("{}:[{}]", one.partition_index, listed(replicas.iter().map(|id| id.0)))
                }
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

    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, image: &ClusterImage) {
        let node = self.broker_id.0;
        match (response.error_code, super::unregister_broker::action(self)) {
            (0, Ok(Some(NodeAction::Cancel))) => log!(client, "drain cancelled", node = node),
            (0, Ok(Some(NodeAction::Demote))) => log!(client, "node demoted", node = node),
            (0, Ok(Some(NodeAction::CancelDemotion))) => log!(client, "demotion cancelled", node = node),
            (0, Ok(Some(NodeAction::AcceptClock))) => log!(client, "clock accepted", node = node),
            (0, Ok(None)) => log!(client, "node removed", node = node),
            // A removal that takes too long goes on.
            _ if image.is_draining(NodeId(node)) => log!(client, "drain begun", node = node),
            _ => {}
        }
    }
}

impl Administrative for DeleteRecordsRequest {
    type Response = DeleteRecordsResponse;

    fn log_changes(&self, response: &DeleteRecordsResponse, client: &Client<'_>, _: &ClusterImage) {
        for topic in &response.topics {
            let deleted = topic.partitions.iter().filter(|partition| partition.error_code == 0);
            let starts: Vec<String> = deleted
                .map(|partition| format!("{}:{}", partition.partition_index, partition.low_watermark))
                .collect();
            if !starts.is_empty() {
                log!(client, "records deleted", topic = topic.name.as_str(), begins_at = listed(starts));
            }
        }
    }
}

impl Administrative for WriteTxnMarkersRequest {
    type Response = WriteTxnMarkersResponse;

    fn log_changes(&self, response: &WriteTxnMarkersResponse, client: &Client<'_>, _: &ClusterImage) {
        for (wanted, marker) in self.markers.iter().zip(&response.markers) {
            for topic in &marker.topics {
                for ended in topic.partitions.iter().filter(|partition| partition.error_code == 0) {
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

    fn log_changes(&self, response: &DeleteGroupsResponse, client: &Client<'_>, _: &ClusterImage) {
        for group in response.results.iter().filter(|group| group.error_code == 0) {
            log!(client, "consumer group deleted", consumer_group = shortened(&group.group_id));
        }
    }
}

impl Administrative for OffsetDeleteRequest {
    type Response = OffsetDeleteResponse;

    fn log_changes(&self, response: &OffsetDeleteResponse, client: &Client<'_>, _: &ClusterImage) {
        let topics = response
            .topics
            .iter()
            .filter(|topic| topic.partitions.iter().any(|partition| partition.error_code == 0));
        let topics: Vec<&str> = topics.map(|topic| topic.name.as_str()).collect();
        if response.error_code == 0 && !topics.is_empty() {
            log!(
                client,
                "offsets of a consumer group deleted",
                consumer_group = shortened(&self.group_id),
                topics = listed(topics)
            );
        }
    }
}

impl Administrative for AlterShareGroupOffsetsRequest {
    type Response = AlterShareGroupOffsetsResponse;

    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, _: &ClusterImage) {
        let changed =
            response.responses.iter().filter(|topic| topic.partitions.iter().any(|it| it.error_code == 0));
        let topics = Vec::from_iter(changed.map(|it| it.topic_name.as_str()));
        if !topics.is_empty() {
            log!(
                client,
                "offsets of a share group set",
                share_group = shortened(&self.group_id),
                topics = listed(topics)
            );
        }
    }
}

impl Administrative for DeleteShareGroupOffsetsRequest {
    type Response = DeleteShareGroupOffsetsResponse;

    fn log_changes(&self, response: &Self::Response, client: &Client<'_>, _: &ClusterImage) {
        let changed = response.responses.iter().filter(|topic| topic.error_code == 0);
        let topics = Vec::from_iter(changed.map(|it| it.topic_name.as_str()));
        if !topics.is_empty() {
            log!(
                client,
                "offsets of a share group deleted",
                share_group = shortened(&self.group_id),
                topics = listed(topics)
            );
        }
    }
}

impl Administrative for AlterConfigsRequest {
    type Response = AlterConfigsResponse;

    fn log_changes(&self, response: &AlterConfigsResponse, client: &Client<'_>, _: &ClusterImage) {
        for (requested, done) in self.resources.iter().zip(&response.responses) {
            if done.error_code == 0 && !self.validate_only {
                let changes = requested.configs.iter();
                let changes = changes.map(|config| assignment(&config.name, "=", config.value.as_deref()));
                let of = subject(requested.resource_type, &requested.resource_name);
                log!(client, "configuration replaced", of = of, configs = listed(changes));
            }
        }
    }
}

impl Administrative for IncrementalAlterConfigsRequest {
    type Response = IncrementalAlterConfigsResponse;

    fn log_changes(&self, response: &IncrementalAlterConfigsResponse, client: &Client<'_>, _: &ClusterImage) {
        for (requested, done) in self.resources.iter().zip(&response.responses) {
            if done.error_code == 0 && !self.validate_only {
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
        configs::GROUP => format!("group {}", shortened(name)),
        other => format!("resource {name} of type {other}"),
    }
}

/// The kind of an ACL's resource. Topics, groups and transactional ids can have the same names.
fn kind(code: i8) -> String {
    ResourceKind::of_code(code).map_or_else(|| code.to_string(), |kind| format!("{kind:?}"))
}

fn assignment(name: &str, operator: &str, value: Option<&str>) -> String {
    let value = if is_secret(name) { "(hidden)".to_owned() } else { shortened(value.unwrap_or_default()) };
    format!("{name}{operator}{value}")
}

pub(super) fn shortened(text: &str) -> String {
    match text.char_indices().nth(MAX_LOGGED) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.to_owned(),
    }
}

fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    let mut text = String::new();
    for item in items {
        if text.len() > 10 * MAX_LOGGED {
            return text + ", ...";
        }
        text += &format!("{}{item}", if text.is_empty() { "" } else { ", " });
    }
    text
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
        assert_eq!([kind(2), kind(3)], ["Topic", "Group"]);
    }

    #[test]
    fn long_texts_are_cut_and_secrets_hidden() {
        assert_eq!(assignment("retention.ms", "=", Some("5")), "retention.ms=5");
        assert_eq!(assignment("ssl.key.password", "=", Some("5")), "ssl.key.password=(hidden)");
        assert_eq!(shortened(&"ä".repeat(1000)).chars().count(), MAX_LOGGED + 3);
        let many = listed((0..1_000_000).map(|number| number.to_string()));
        assert!(many.len() < 11 * MAX_LOGGED && many.ends_with(", ..."));
    }
}
