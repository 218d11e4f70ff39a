//! Kafka requests that nodes send each other in the name of users. One node has checked who the user is, and
//! the other one believes it: the connections between nodes are only for nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use helix_platform::env::Env;
use helix_platform::ids::NodeId;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::cluster::ClusterLink;
use crate::cluster::call::Calls;
use crate::peers::NotSent;
use crate::peers::codec::user_call::{UserCallMessage, UserCallPart, UserRequest};
use crate::peers::handshake::hello::Protocol;
use crate::peers::heartbeats::clocks::Moment;

/// Sends such requests, and the responses to those of other nodes.
#[derive(Debug)]
pub struct UserCalls {
    cluster: ClusterLink,
    calls: Calls<Result<Bytes, String>>,
    /// The callers on other nodes, by node and number of the request. Dropping a sender ends the request.
    callers: Mutex<BTreeMap<(NodeId, u64), oneshot::Sender<()>>>,
}

/// Who waits for a response on another node.
#[derive(Debug)]
pub struct Caller {
    node: NodeId,
    id: u64,
    gone: oneshot::Receiver<()>,
}

impl Caller {
    pub const fn node(&self) -> NodeId {
        self.node
    }

    /// Works on the response; `None` if the caller goes away before it is ready.
    pub async fn while_waiting<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            // No value is ever sent: the sender is gone.
            _ = &mut self.gone => None,
            done = work => Some(done),
        }
    }
}

/// Tells the called node if the caller goes away before there is a response.
struct Pending<'a> {
    cluster: &'a ClusterLink,
    node: NodeId,
    id: Option<u64>,
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            let message = UserCallMessage { id, part: UserCallPart::Abandoned, body: Bytes::new() };
            // Without a connection, the request ends after its time.
            let _ = self.cluster.send_user_call(self.node, &message);
        }
    }
}

/// Why a request has no response.
#[derive(Debug, Error)]
pub enum UserCallError {
    #[error(transparent)]
    NotSent(#[from] NotSent),
    #[error("there was no response in time")]
    Timeout,
    #[error("{0}")]
    Refused(String),
}

impl UserCalls {
    pub fn new(cluster: ClusterLink, env: &Env) -> Self {
        Self { cluster, calls: Calls::new(env), callers: Mutex::default() }
    }

    /// Sends a request to another node. Returns the encoded response with its header. A request that is held
    /// up on its way doesn't begin after this has reported a timeout.
    pub async fn call(
        &self,
        node: NodeId,
        request: UserRequest,
        body: Bytes,
    ) -> Result<Bytes, UserCallError> {
        let (now, limit) = (Instant::now(), Duration::from_millis(request.limit_ms.into()));
        let knows_expiry = self.cluster.protocol_with(node).is_some_and(|it| it >= Protocol::SAFE_DEFAULTS);
        let part = match self.cluster.heard_by(node, now).filter(|_| knows_expiry) {
            // A quarter of the time is left for the request to take effect.
            Some(heard) => {
                UserCallPart::ExpiringRequest(request, heard.moment.after(now - heard.at + limit * 3 / 4))
            }
            None => UserCallPart::Request(request),
        };
        self.send(node, part, body, now + limit).await
    }

    /// Sends a request of any kind to another node, and returns the response.
    pub async fn send(
        &self,
        node: NodeId,
        part: UserCallPart,
        body: Bytes,
        until: Instant,
    ) -> Result<Bytes, UserCallError> {
        let mut pending = Pending { cluster: &self.cluster, node, id: None };
        let mut sent = Ok(());
        let send = |id| {
            sent = self.cluster.send_user_call(node, &UserCallMessage { id, part, body });
            pending.id = sent.is_ok().then_some(id);
            sent.is_ok()
        };
        let response = self.calls.call(node, until, send).await;
        sent?;
        let response = response.ok_or(UserCallError::Timeout)?;
        pending.id = None;
        response.map_err(UserCallError::Refused)
    }

    /// Begins to answer a request of another node.
    pub fn begin(&self, node: NodeId, id: u64) -> Caller {
        let (sender, gone) = oneshot::channel();
        self.callers.lock().insert((node, id), sender);
        Caller { node, id, gone }
    }

    /// Whether this node's clock has passed the moment at which a request of another node expires.
    pub fn has_passed(&self, expiry: Moment) -> bool {
        self.cluster.instant_of(expiry).is_none_or(|it| it <= Instant::now())
    }

    /// Ends a request of another node, because its caller is gone.
    pub fn abandon(&self, node: NodeId, id: u64) {
        self.callers.lock().remove(&(node, id));
    }

    /// Sends the response to a request of another node, or why there is none.
    pub fn respond(&self, to: &Caller, response: Result<Bytes, String>) {
        let (to, id) = (to.node, to.id);
        self.callers.lock().remove(&(to, id));
        let (part, body) = match response {
            Ok(body) => (UserCallPart::Response, body),
            Err(reason) => (UserCallPart::Refused(reason), Bytes::new()),
        };
        if let Err(reason) = self.cluster.send_user_call(to, &UserCallMessage { id, part, body }) {
            tracing::debug!(%to, %reason, "cannot respond to a request in the name of a user");
        }
    }

    /// Passes the response of another node to its caller.
    pub fn handle_response(&self, from: NodeId, id: u64, response: Result<Bytes, String>) {
        self.calls.respond(from, id, response);
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use helix_platform::ids::ReplicaId;
    use helix_platform::levels::SupportedLevels;

    use super::*;
    use crate::cluster::Member;

    #[tokio::test]
    async fn a_request_ends_when_its_caller_is_gone() {
        let me = Member { node: NodeId(1), disk: ReplicaId(1), supported: SupportedLevels::default() };
        let calls = UserCalls::new(ClusterLink::new(None, me), &Env::real());
        let (mut first, mut second) = (calls.begin(NodeId(2), 7), calls.begin(NodeId(2), 8));
        calls.abandon(NodeId(2), 7);
        assert_eq!(first.while_waiting(pending::<()>()).await, None);
        assert_eq!(second.while_waiting(ready(5)).await, Some(5));
        calls.respond(&second, Ok(Bytes::new()));
        assert!(calls.callers.lock().is_empty());
    }
}
