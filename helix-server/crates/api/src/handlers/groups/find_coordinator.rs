//! FindCoordinator (key 10): finds the node that coordinates a consumer group or a transactional id.

use helix_platform::ids::NodeId;
use helix_replication::controller::commands::BrokerRegistration;
use helix_replication::controller::image::internal_topics::{TRANSACTIONS_TOPIC, is_internal};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::context::Context;
use crate::handlers::response::errors::{self, ApiError};

/// The key type for group ids.
const GROUP: i8 = 0;
/// The key type for transactional ids.
const TRANSACTION: i8 = 1;
/// First version with several keys in a request (KIP-699).
const BATCHED_FROM: i16 = 4;

pub(crate) async fn handle(
    context: &mut Context,
    request: FindCoordinatorRequest,
) -> FindCoordinatorResponse {
    let version = context.version;
    let keys = if version < BATCHED_FROM { vec![request.key] } else { request.coordinator_keys };
    let mut found = Vec::with_capacity(keys.len());
    for key in keys {
        let answer = find(context, &key, request.key_type).await.and_then(|node| {
            let endpoint = image_endpoint(context, node.node);
            endpoint.ok_or_else(|| {
                let message = format!("node {} has no listener {}", node.node, context.session.listener);
                ApiError::new(ResponseError::CoordinatorNotAvailable, message)
            })
        });
        found.push(coordinator(key, answer));
    }
    if version >= BATCHED_FROM {
        return FindCoordinatorResponse::default().with_coordinators(found);
    }
    let only = found.pop().unwrap_or_default();
    let out = FindCoordinatorResponse::default()
        .with_error_code(only.error_code)
        .with_node_id(only.node_id)
        .with_host(only.host)
        .with_port(only.port);
    // Kafka's message for success is "NONE".
    if version >= 1 {
        let message = only.error_message.filter(|message| !message.is_empty());
        out.with_error_message(message.or_else(|| Some(StrBytes::from_static_str("NONE"))))
    } else {
        out
    }
}

/// A node, and where the client reaches it.
struct Endpoint {
    node: NodeId,
    host: String,
    port: u16,
}

fn image_endpoint(context: &Context, node: NodeId) -> Option<Endpoint> {
    let broker = context.broker();
    let image = broker.image();
    let (host, port) = broker.endpoint(&image, node, &context.session.listener)?;
    Some(Endpoint { node, host: host.to_owned(), port })
}

async fn find(context: &Context, key: &str, key_type: i8) -> Result<BrokerRegistration, ApiError> {
    let found = match key_type {
        GROUP => context.groups().find(key).await,
        TRANSACTION => {
            check_transactions(context)
                .map_err(|reason| ApiError::new(ResponseError::CoordinatorNotAvailable, reason))?;
            context.transactions().find(key).await
        }
        _ => {
            let reason = "use key type 0 for a group, also a share group, and 1 for a transaction";
            return Err(ApiError::new(ResponseError::InvalidRequest, reason));
        }
    };
    found.map_err(|error| ApiError::new(ResponseError::from(error), error.to_string()))
}

/// Says what an operator must do before there can be transactions.
fn check_transactions(context: &Context) -> Result<(), &'static str> {
    match context.broker().image().topic_named(TRANSACTIONS_TOPIC) {
        Some(topic) if !is_internal(topic) => {
            Err("a client has created a topic named __transaction_state, which transactions need: delete it")
        }
        _ => Ok(()),
    }
}

fn coordinator(key: StrBytes, found: Result<Endpoint, ApiError>) -> Coordinator {
    let out = Coordinator::default().with_key(key);
    match found {
        Ok(node) => out
            .with_error_code(errors::NONE)
            .with_node_id(BrokerId(node.node.0))
            .with_host(StrBytes::from_string(node.host))
            .with_port(i32::from(node.port)),
        Err(error) => out
            .with_error_code(error.code)
            .with_error_message(error.text())
            .with_node_id(BrokerId(-1))
            .with_port(-1),
    }
}
