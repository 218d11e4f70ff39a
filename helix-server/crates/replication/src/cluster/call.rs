//! Calls to other nodes: a request goes out with a number, and its response comes back with the same one.
//! A request may name a moment of its receiver's clock, which tells the receiver its age.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use helix_platform::env::Env;
use helix_platform::ids::NodeId;
use parking_lot::Mutex;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::ClusterLink;
use crate::peers::heartbeats::clocks::{Heard, Moment};

/// Pending calls of one kind.
#[derive(Debug)]
pub struct Calls<T> {
    waiting: Mutex<BTreeMap<u64, (NodeId, oneshot::Sender<T>)>>,
    last: AtomicU64,
}

/// Removes a call when it ends, even if its caller is dropped.
struct Waiting<'a, T> {
    calls: &'a Calls<T>,
    id: u64,
}

impl<T> Drop for Waiting<'_, T> {
    fn drop(&mut self) {
        self.calls.waiting.lock().remove(&self.id);
    }
}

impl<T> Calls<T> {
    /// The numbers begin at a random one, so that no call gets the response to a call that this node made
    /// before a restart.
    pub fn new(env: &Env) -> Self {
        Self { waiting: Mutex::default(), last: AtomicU64::new(env.random_u64()) }
    }

    /// Calls a node. `send` gets the number for the request, and returns whether it could send it. `None` if
    /// there was no response in time.
    pub async fn call(&self, to: NodeId, until: Instant, send: impl FnOnce(u64) -> bool) -> Option<T> {
        let id = self.last.fetch_add(1, Ordering::Relaxed).wrapping_add(1);
        let (sender, response) = oneshot::channel();
        self.waiting.lock().insert(id, (to, sender));
        let _waiting = Waiting { calls: self, id };
        if !send(id) {
            return None;
        }
        tokio::time::timeout_at(until, response).await.ok()?.ok()
    }

    /// Passes a response to its caller. Responses that are late or come from another node are dropped.
    pub fn respond(&self, from: NodeId, id: u64, response: T) {
        let mut waiting = self.waiting.lock();
        let caller = match waiting.get(&id) {
            Some((to, _)) if *to == from => waiting.remove(&id),
            _ => None,
        };
        drop(waiting);
        match caller {
            // The caller may have just given up.
            Some((_, caller)) => drop(caller.send(response)),
            None => tracing::debug!(%from, id, "dropping a response: no call to this node is waiting for it"),
        }
    }
}

impl ClusterLink {
    /// The last reading of a node's monotonic clock that had arrived by this time.
    pub fn heard_by(&self, node: NodeId, time: Instant) -> Option<Heard> {
        let disk = self.replica_on(node)?;
        self.peers.as_ref()?.clocks().heard_by(disk, time)
    }

    /// Ends with the next new connection for calls to or from a node. The earlier one may have lost messages.
    pub fn call_lane_renewal(&self, node: NodeId) -> impl Future<Output = ()> + use<> {
        let mut counts = self.peers.as_ref().and_then(|peers| peers.bulk_connections(node));
        async move {
            let is_renewed = match &mut counts {
                Some(counts) => counts.changed().await.is_ok(),
                None => false,
            };
            if !is_renewed {
                std::future::pending::<()>().await;
            }
        }
    }

    /// The longest time without a heartbeat of a node that has ended within this time, or still lasts.
    pub fn longest_silence(&self, node: NodeId, within: Duration) -> Duration {
        let known = self.peers.as_ref().zip(self.replica_on(node));
        known.map_or(Duration::MAX, |(peers, disk)| {
            peers.clocks().longest_silence(disk, within, Instant::now())
        })
    }

    /// The time that another node has named by the clock of this one; `None` if it meant an earlier process.
    pub fn instant_of(&self, moment: Moment) -> Option<Instant> {
        self.peers.as_ref()?.instant_of(moment)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CALLED: NodeId = NodeId(2);

    #[tokio::test]
    async fn a_response_reaches_its_caller_if_the_called_node_sends_it() {
        let calls = Calls::new(&Env::real());
        let until = Instant::now() + Duration::from_secs(60);
        let response = calls.call(CALLED, until, |id| {
            calls.respond(NodeId(3), id, "from another node");
            calls.respond(CALLED, id.wrapping_add(1), "to another call");
            calls.respond(CALLED, id, "right");
            calls.respond(CALLED, id, "repeated");
            true
        });
        assert_eq!(response.await, Some("right"));
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_ends_without_a_response_leaves_nothing() {
        let calls = Calls::<()>::new(&Env::real());
        let until = Instant::now() + Duration::from_secs(1);
        assert_eq!(calls.call(CALLED, until, |_| true).await, None);
        assert_eq!(calls.call(CALLED, until, |_| false).await, None);
        drop(calls.call(CALLED, until, |_| true));
        assert!(calls.waiting.lock().is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_restarted_node_does_not_take_the_response_to_its_earlier_call() {
        let (before, after) = (Calls::<()>::new(&Env::real()), Calls::new(&Env::real()));
        let (mut earlier, until) = (0, Instant::now() + Duration::from_secs(1));
        let unanswered = |id| {
            earlier = id;
            false
        };
        before.call(CALLED, until, unanswered).await;
        let response = after.call(CALLED, until, |id| {
            after.respond(CALLED, earlier, "to the earlier process");
            after.respond(CALLED, id, "right");
            true
        });
        assert_eq!(response.await, Some("right"));
    }
}
