//! UnregisterBroker (key 64): removes a node that holds no replicas. Helix's commands also drain and
//! demote nodes with it.

use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::moves::{MOVES_TAG, NodeAction};
use helix_replication::controller::commands::{BaseCommand, Command};
use helix_replication::controller::nodes::states::NodeState;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};
use tokio::time::{Instant, timeout_at};

use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;

/// The request has no timeout. Kafka's clients give up after 30 s.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) async fn handle(
    context: &mut Context,
    request: UnregisterBrokerRequest,
) -> UnregisterBrokerResponse {
    let (broker, node) = (context.broker(), NodeId(request.broker_id.0));
    let outcome = match action(&request) {
        Ok(Some(NodeAction::Begin)) => set(broker, node, NodeState::Draining).await,
        // It takes its share again.
        Ok(Some(NodeAction::Cancel)) => set(broker, node, NodeState::Joining).await,
        Ok(Some(NodeAction::Demote)) => demote(broker, node, true).await,
        Ok(Some(NodeAction::CancelDemotion)) => demote(broker, node, false).await,
        Ok(Some(NodeAction::AcceptClock)) => accept_clock(broker, node).await,
        Ok(None) => remove(broker, node).await,
        Err(_) => Err(ApiError::new(
            ResponseError::InvalidRequest,
            "this node does not know the action: upgrade it",
        )),
    };
    let response = UnregisterBrokerResponse::default().with_error_message(None);
    let Err(error) = outcome else { return response };
    response.with_error_code(error.code).with_error_message(error.text())
}

pub(crate) fn action(request: &UnregisterBrokerRequest) -> serde_json::Result<Option<NodeAction>> {
    request.unknown_tagged_fields.get(&MOVES_TAG).map(|json| serde_json::from_slice(json)).transpose()
}

async fn set(broker: &Broker, node: NodeId, state: NodeState) -> Result<(), ApiError> {
    let outcome = broker.controller().submit(BaseCommand::SetNode { node, state }, TIMEOUT).await;
    outcome.map(drop).map_err(|error| ApiError::from(&error))
}

async fn demote(broker: &Broker, node: NodeId, is_demoted: bool) -> Result<(), ApiError> {
    let outcome = broker
        .controller()
        .submit_until(Command::SetDemoted(node, is_demoted), Instant::now() + TIMEOUT)
        .await;
    outcome.map(drop).map_err(|error| ApiError::from(&error))
}

async fn accept_clock(broker: &Broker, node: NodeId) -> Result<(), ApiError> {
    let is_accepted = broker.is_alive(node)
        && broker.parts.leader_requests.accept_clock(node, Instant::now() + TIMEOUT).await;
    is_accepted.then_some(()).ok_or_else(|| {
        ApiError::new(
            ResponseError::BrokerNotAvailable,
            format!("node {node} does not respond: start or upgrade it"),
        )
    })
}

/// Even an empty node is drained: it may have a vote on the metadata to pass on.
async fn remove(broker: &Broker, node: NodeId) -> Result<(), ApiError> {
    // A client repeats the request if the node that it has asked was the one that left.
    let image = broker.image();
    if image.broker(node).is_none() && image.removed_disks().values().any(|removed| *removed == node) {
        return Ok(());
    }
    let (deadline, held) = (Instant::now() + TIMEOUT, image.held_by(node));
    if held > 0 {
        let message =
            format!("node {node} still has {held} replica(s): run `helix-server node drain {node}`");
        return Err(ApiError::new(ResponseError::InvalidRequest, message));
    }
    set(broker, node, NodeState::Draining).await?;
    let mut applied = broker.metadata_applied();
    let is_gone = applied.wait_for(|_| broker.image().broker(node).is_none());
    timeout_at(deadline, is_gone).await.ok().and_then(Result::ok).map(drop).ok_or_else(|| {
        let message =
            format!("node {node} has begun to leave; `helix-server node status` says what it waits for");
        ApiError::new(ResponseError::RequestTimedOut, message)
    })
}
