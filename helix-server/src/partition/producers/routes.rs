//! Refuses the batches that a steered producer has left behind at another node. Pure.
//!
//! A producer may give a batch up at any time, and go on through another node. Without idempotence it has no
//! id, so its client id and address stand in for one. Several producers may share those. So only the *beginning*
//! of a route outdates the batches on others, and a route that was refused gets its next batch through.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_raft::planted;
use tokio::time::Instant;

use crate::ids::NodeId;

/// A route begins anew after this time without a batch, because its producer may have been elsewhere.
const IDLE_TIME: Duration = Duration::from_secs(3);
const KEPT_TIME: Duration = Duration::from_secs(60);
/// Beyond this number, the route that has been idle for the longest is forgotten.
const KEPT_ROUTES: usize = 1024;

/// The connection over which a steered producer has sent a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    /// A hash of the client id and the client's address.
    pub(crate) client: u64,
    pub(crate) node: NodeId,
    pub(crate) connection: u64,
}

/// The way of a steered producer's request to a shard, by the clock of the node that has it now.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Transit {
    pub(crate) route: Route,
    /// The producer was still waiting for the request, or had yet to send it.
    pub(crate) since: Instant,
    /// From then on, the follower that has forwarded the request may report an error.
    pub(crate) expires: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
struct Usage {
    /// When the route last began, and when its last batch passed.
    passed: Option<(Instant, Instant)>,
    /// The first refusal since then.
    refused: Option<Instant>,
    seen: Instant,
}

/// The routes of the steered producers without idempotence that write to a leader.
#[derive(Debug, Clone, Default)]
pub(crate) struct Routes(BTreeMap<Route, Usage>);

impl Routes {
    /// Notes a batch, and returns whether its producer may have written through another node since it sent it.
    pub(crate) fn is_overtaken(&mut self, Transit { route, since, .. }: Transit, now: Instant) -> bool {
        let has_moved = self.began_elsewhere(route).any(|began| began >= since);
        if !self.0.contains_key(&route) {
            self.make_room(now);
        }
        let usage = self.0.entry(route).or_insert(Usage { passed: None, refused: None, seen: now });
        usage.seen = now;
        // A connection that goes on after a refusal belongs to another producer than the one that has moved.
        let has_gone_on = usage.refused.is_some_and(|refused| refused < since);
        if has_moved && !has_gone_on && !planted("moved-producer-is-unnoticed") {
            usage.refused.get_or_insert(now);
            return true;
        }
        let began = usage.passed.filter(|(_, last)| now - *last < IDLE_TIME).map_or(now, |(began, _)| began);
        (usage.passed, usage.refused) = (Some((began, now)), None);
        false
    }

    /// When the client's routes through other nodes began. One node keeps the order of all its connections.
    fn began_elsewhere(&self, route: Route) -> impl Iterator<Item = Instant> {
        let first = Route { node: NodeId(i32::MIN), connection: 0, ..route };
        let of_client = self.0.range(first..).take_while(move |(other, _)| other.client == route.client);
        of_client.filter(move |(other, _)| other.node != route.node).filter_map(|(_, it)| Some(it.passed?.0))
    }

    fn make_room(&mut self, now: Instant) {
        self.0.retain(|_, usage| now - usage.seen < KEPT_TIME);
        if self.0.len() >= KEPT_ROUTES
            && let Some((&idlest, _)) = self.0.iter().min_by_key(|(_, usage)| usage.seen)
        {
            self.0.remove(&idlest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each step has a client, a node, a connection, and the milliseconds at which its batch was sent and arrives.
    fn overtaken(steps: &[(u64, i32, u64, u64, u64)]) -> Vec<bool> {
        let (mut routes, start) = (Routes::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        let note = |&(client, node, connection, sent_ms, now_ms): &(u64, i32, u64, u64, u64)| {
            let route = Route { client, node: NodeId(node), connection };
            routes.is_overtaken(Transit { route, since: at(sent_ms), expires: None }, at(now_ms))
        };
        steps.iter().map(note).collect()
    }

    #[test]
    fn all_batches_from_before_a_move_are_refused() {
        let steps = [(1, 1, 5, 0, 10), (1, 2, 9, 90, 100), (1, 1, 5, 20, 200), (1, 1, 5, 30, 210)];
        assert_eq!(overtaken(&steps), [false, false, true, true]);
    }

    #[test]
    fn other_clients_and_other_connections_to_the_same_node_are_no_move() {
        assert_eq!(overtaken(&[(2, 2, 9, 90, 100), (1, 1, 6, 90, 100), (1, 1, 5, 20, 200)]), [false; 3]);
    }

    #[test]
    fn a_return_to_an_idle_connection_is_a_move_and_steady_writing_is_none() {
        let steps = [(1, 2, 9, 0, 10), (1, 2, 9, 990, 1000), (1, 1, 5, 900, 1100)];
        assert_eq!(overtaken(&steps), [false; 3]);
        let steps = [(1, 2, 9, 0, 10), (1, 2, 9, 3990, 4000), (1, 1, 5, 3900, 4100)];
        assert_eq!(overtaken(&steps), [false, false, true]);
    }

    #[test]
    fn producers_that_share_a_name_do_not_starve_each_other() {
        let steps = [(1, 2, 8, 90, 100), (1, 1, 5, 20, 200), (1, 2, 9, 390, 400), (1, 1, 5, 300, 500)];
        assert_eq!(overtaken(&steps), [false, true, false, false]);
    }

    #[test]
    fn memory_is_bounded() {
        let (mut routes, now) = (Routes::default(), Instant::now());
        let mut note = |client, now| {
            let route = Route { client, node: NodeId(1), connection: 0 };
            routes.is_overtaken(Transit { route, since: now, expires: None }, now);
            routes.0.len()
        };
        assert_eq!((0..3000).map(|client| note(client, now)).max(), Some(KEPT_ROUTES));
        assert_eq!(note(3000, now + KEPT_TIME), 1);
    }
}
