//! Requests that a node sends to another one in its own name. They travel like
//! [`helix_replication::cluster::user_calls`].

use std::time::Duration;

use bytes::Bytes;
use helix_platform::ids::NodeId;
use helix_replication::peers::codec::user_call::UserCallPart;
use tokio::time::Instant;

use crate::broker::Broker;

/// A response may be lost with its connection, so the caller repeats the request after this time.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

impl Broker {
    /// Calls another node, and waits up to `limit`. Across a cut link, the call goes through a third node and
    /// waits for [`RESPONSE_TIMEOUT`]. Returns `None` if there is no response.
    pub(crate) async fn call_node(&self, to: NodeId, body: Bytes, limit: Duration) -> Option<Bytes> {
        if self.is_alive(to) {
            return self.send_via(to, to, body, limit).await;
        }
        let mut others = self.parts.cluster.nodes();
        others.retain(|node| self.is_alive(*node));
        let via = others.get(self.env().random_u64() as usize % others.len().max(1))?;
        self.call_node_via(*via, to, body).await
    }

    /// Calls a node whichever disk it runs with. Without a leader of the metadata, a new disk can't register.
    pub(crate) async fn call_any_disk(&self, to: NodeId, body: Bytes, limit: Duration) -> Option<Bytes> {
        let running = self.parts.cluster.supported_by(to).map(|(disk, _)| disk);
        if self.is_alive(to) || !running.is_some_and(|disk| self.liveness().is_alive(disk)) {
            return self.call_node(to, body, limit).await;
        }
        self.parts.user_calls.send(to, UserCallPart::NodeRequest(to), body, Instant::now() + limit).await.ok()
    }

    /// Calls a node through the node `via`. The call ends as soon as `via` counts as lost, because another
    /// node takes over its partitions then.
    pub async fn call_node_via(&self, via: NodeId, to: NodeId, body: Bytes) -> Option<Bytes> {
        self.send_via(via, to, body, RESPONSE_TIMEOUT).await
    }

    async fn send_via(&self, via: NodeId, to: NodeId, body: Bytes, limit: Duration) -> Option<Bytes> {
        let (part, until) = (UserCallPart::NodeRequest(to), Instant::now() + limit);
        self.unless_lost(via, self.parts.user_calls.send(via, part, body, until)).await?.ok()
    }

    /// Waits for a call, but only until its node counts as lost.
    pub async fn unless_lost<T>(&self, node: NodeId, call: impl Future<Output = T>) -> Option<T> {
        let mut nodes = self.liveness().watch();
        let lost = async { while self.is_alive(node) && nodes.changed().await.is_ok() {} };
        tokio::select! {
            biased;
            response = call => Some(response),
            () = lost => None,
        }
    }
}
