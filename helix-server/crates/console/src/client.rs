//! Sends Kafka requests for a viewer: to this node without a socket, and to other nodes over the connections
//! that nodes have anyway.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use helix_api::net::direct::{DirectError, OVER_QUOTA};
use helix_kafka::wire::guard::responses::{Guarded, decode_body, take_header};
use helix_platform::ids::NodeId;
use helix_replication::peers::codec::user_call::UserRequest;
use kafka_protocol::messages::ApiKey;

use super::http::refusal::Refusal;
use super::login::viewer::Viewer;

/// How long another node may take to respond.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// The memory of a decoded response besides its own bytes.
const MAX_DECODED_BYTES: usize = 128 << 20;

impl Viewer {
    /// Sends a request to a node, which may be this one.
    pub(super) async fn call_on<Q: Guarded>(
        &self,
        node: NodeId,
        version: i16,
        request: &Q,
    ) -> Result<Q::Response, Refusal> {
        if node == self.node() {
            self.call(version, request).await
        } else {
            self.forward(node, version, request).await
        }
    }

    /// Sends a request to this node.
    pub(super) async fn call<Q: Guarded>(&self, version: i16, request: &Q) -> Result<Q::Response, Refusal> {
        let (key, body) = encode(version, request)?;
        let response =
            self.client.call(key, version, body, Vec::new()).await.map_err(|error| match error {
                DirectError::Malformed(error) => Refusal::invalid(error.to_string()),
                DirectError::OverQuota(_) => Refusal::over_quota(error.to_string()),
                DirectError::Unserved | DirectError::Dropped => Refusal::unavailable(error.to_string()),
            })?;
        decode::<Q>(key, version, response.chunks.concat().into())
    }

    /// Refuses a node that can't be asked about its settings, or to delete records.
    pub(super) fn check_reach(&self, node: NodeId) -> Result<(), Refusal> {
        if node == self.node() {
            Ok(())
        } else if self.image.broker(node).is_none() {
            Err(Refusal::unknown(format!("there is no node {node}")))
        } else if self.broker().is_running(node) {
            Ok(())
        } else {
            Err(Refusal::unavailable(format!("node {node} is down: start it first")))
        }
    }

    async fn forward<Q: Guarded>(
        &self,
        node: NodeId,
        version: i16,
        request: &Q,
    ) -> Result<Q::Response, Refusal> {
        let (key, body) = encode(version, request)?;
        let session = self.client.session();
        let request = UserRequest {
            user: session.principal.to_forwarded(),
            host: session.host.clone(),
            client_id: session.client_id.clone(),
            api_key: key as i16,
            version,
            limit_ms: RESPONSE_TIMEOUT.as_millis() as u32,
        };
        let response = self.broker().parts.user_calls.call(node, request, body).await;
        let response = response.map_err(|error| match error.to_string().split_once(OVER_QUOTA) {
            Some((_, advice)) => Refusal::over_quota(format!("{OVER_QUOTA}{advice}")),
            None => Refusal::unavailable(format!("node {node} doesn't answer: {error}")),
        })?;
        decode::<Q>(key, version, response)
    }
}

fn encode<Q: Guarded>(version: i16, request: &Q) -> Result<(ApiKey, Bytes), Refusal> {
    let key = ApiKey::try_from(Q::KEY).map_err(|()| Refusal::invalid("unknown request"))?;
    let mut body = BytesMut::new();
    request.encode(&mut body, version).map_err(|error| Refusal::invalid(error.to_string()))?;
    Ok((key, body.freeze()))
}

fn decode<Q: Guarded>(key: ApiKey, version: i16, mut response: Bytes) -> Result<Q::Response, Refusal> {
    let unreadable =
        |reason: &str| Refusal::unavailable(format!("the response to {key:?} can't be read: {reason}"));
    take_header::<Q>(version, &mut response).ok_or_else(|| unreadable("its header is malformed"))?;
    decode_body::<Q>(version, response, MAX_DECODED_BYTES).map_err(|reason| unreadable(&reason))
}
