//! An administrator that sets rights and quotas, and a client that lacks a right.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::watch;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ApiKey, CreateAclsRequest, CreateAclsResponse,
};
use rand::RngExt;

use super::call::Nodes;
use super::ledger::{Ledger, Partition};
use super::producer;
use crate::witness::Path;

/// A topic that everyone may describe and configure, and nobody may write to.
pub(crate) const CLOSED: &str = "closed";
/// Kafka's codes in ACLs.
const TOPIC: i8 = 2;
const LITERAL: i8 = 3;
const ALL: i8 = 2;
const DESCRIBE: i8 = 8;
const ALTER_CONFIGS: i8 = 11;
const ALLOW: i8 = 3;

/// Real clients wait before they try again.
async fn pause(nodes: &Nodes, most_ms: u64) {
    tokio::time::sleep(Duration::from_millis(nodes.random(|random| random.random_range(0..most_ms)))).await;
}

/// Allows everything on `open`, closes [`CLOSED`], and waits until this many nodes know it.
pub(crate) async fn create_acls(nodes: &Nodes, open: &'static str, count: usize) {
    let allow = |(topic, operation): (&'static str, i8)| {
        AclCreation::default()
            .with_resource_type(TOPIC)
            .with_resource_name(topic.into())
            .with_resource_pattern_type(LITERAL)
            .with_principal("User:*".into())
            .with_host("*".into())
            .with_operation(operation)
            .with_permission_type(ALLOW)
    };
    let request = CreateAclsRequest::default()
        .with_creations([(open, ALL), (CLOSED, DESCRIBE), (CLOSED, ALTER_CONFIGS)].map(allow).into());
    while nodes.services().iter().filter(|node| node.broker.image().access().acls.iter().count() == 3).count()
        < count
    {
        if let Some(connection) = nodes.connect_to_any() {
            let _response: Option<CreateAclsResponse> = connection.ask(ApiKey::CreateAcls, 3, &request).await;
        }
        pause(nodes, 200).await;
    }
}

/// Writes to [`CLOSED`] on any node until `stop` is true. Every node must deny that, also right after its start.
pub(crate) async fn trespass(nodes: Nodes, ledger: Arc<Ledger>, stop: watch::Receiver<bool>) {
    let partition = Partition { topic: CLOSED.to_owned(), number: 0 };
    while !stop.get() {
        if let Some(connection) = nodes.connect_to_any() {
            match producer::write_plain(&connection, &partition).await.map(ResponseError::try_from_code) {
                Some(Some(ResponseError::TopicAuthorizationFailed)) => {
                    ledger.witness().reach(Path::WriteDenied);
                }
                // A quota refuses a request before its rights are checked.
                None | Some(Some(ResponseError::RequestTimedOut | ResponseError::NotEnoughReplicas)) => {}
                Some(other) => ledger.report_violation(format!("a write without the right gets {other:?}")),
            }
        }
        pause(&nodes, 400).await;
    }
}

/// Sets quotas for all clients again and again until `stop` is true, and then removes them.
pub(crate) async fn change_quotas(nodes: Nodes, stop: watch::Receiver<bool>) {
    while !stop.get() {
        let bytes_per_s = nodes.random(|random| random.random_range(2_000.0..200_000.0_f64).round());
        set_quotas(&nodes, Some(bytes_per_s)).await;
        pause(&nodes, 4000).await;
    }
    while !set_quotas(&nodes, None).await {
        pause(&nodes, 200).await;
    }
}

/// Returns whether the cluster has confirmed the change.
async fn set_quotas(nodes: &Nodes, bytes_per_s: Option<f64>) -> bool {
    let everyone = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
    let set = |key: &'static str| {
        let operation = OpData::default().with_key(key.into()).with_remove(bytes_per_s.is_none());
        operation.with_value(bytes_per_s.unwrap_or_default())
    };
    let operations = ["producer_byte_rate", "consumer_byte_rate"].map(set).into();
    let entry = EntryData::default().with_entity(vec![everyone]).with_ops(operations);
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
    let Some(connection) = nodes.connect_to_any() else { return false };
    let response: Option<AlterClientQuotasResponse> =
        connection.ask(ApiKey::AlterClientQuotas, 1, &request).await;
    response.is_some_and(|response| response.entries[0].error_code == 0)
}
