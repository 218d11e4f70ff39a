//! Refuses the batches that a steered producer has left behind at another node, or that would overtake one of
//! their connection. Pure.
//!
//! A producer may give a batch up at any time, and go on through another node. Without idempotence it has no
//! id, so its client id and address stand in for one. Several producers may share those. So for a while after a
//! node's batch was refused, only the *beginning* of a route elsewhere outdates its next ones.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_platform::ids::NodeId;
use helix_raft::planted;
use tokio::time::Instant;

use super::Link;

/// A route starts again after this time without a batch, because its producer may have been elsewhere. A
/// refusal counts for as long, which is enough for a retry.
const IDLE_TIME: Duration = Duration::from_secs(3);
/// A request was read within this time after [`Transit::since`], unless its follower missed heartbeats.
const READ_TIME: Duration = Duration::from_millis(400);
const KEPT_TIME: Duration = Duration::from_secs(60);
/// Beyond this number, the route that has been idle for the longest is forgotten.
const KEPT_ROUTES: usize = 1024;

/// The connection over which a steered producer has sent a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Route {
    /// A hash of the client id and the client's address.
    pub client: u64,
    pub node: NodeId,
    pub connection: u64,
}

/// The way of a steered producer's request to a shard, by the clock of the node that has it now.
#[derive(Debug, Clone, Copy)]
pub struct Transit {
    pub route: Route,
    /// The producer was still waiting for the request, or had yet to send it.
    pub since: Instant,
    /// `None` unless a follower has forwarded the request.
    pub call: Option<CallTimes>,
}

/// The times of the call in which a follower has forwarded a request.
#[derive(Debug, Clone, Copy)]
pub struct CallTimes {
    /// The producer was still connected to the follower, which had yet to send the call.
    pub sent: Instant,
    /// From then on, the follower may report an error.
    pub expires: Instant,
}

#[derive(Debug, Clone, Copy)]
struct Usage {
    /// When the route last began, and when its last batch passed.
    passed: Option<(Instant, Instant)>,
    refused: Option<Instant>,
    /// When a batch was refused whose producer may just as well have come from the other node.
    doubted: Option<Instant>,
    /// The number of the last batch that was appended.
    appended: Option<u64>,
    seen: Instant,
}

/// The routes of the steered producers without idempotence that write to a leader.
#[derive(Debug, Clone, Default)]
pub(crate) struct Routes(BTreeMap<Route, Usage>);

impl Routes {
    /// Notes a batch, and returns whether its producer may have written through another node since it sent
    /// it.
    pub(crate) fn is_overtaken(&mut self, Transit { route, since, call }: Transit, now: Instant) -> bool {
        let (mut has_begun, mut last_elsewhere) = (false, None);
        let (mut has_gone_on, mut was_doubted) = (false, false);
        for (other, usage) in self.of_client(route.client) {
            // One node keeps the order of all its connections.
            if other.node == route.node {
                // Who goes on after a refusal may be another producer than the one that has moved.
                has_gone_on |= usage.refused.is_some_and(|it| it < since && now - it < IDLE_TIME);
                was_doubted |= usage.doubted.is_some_and(|it| now - it < IDLE_TIME);
            } else if let Some((began, last)) = usage.passed {
                has_begun |= began >= since;
                last_elsewhere = last_elsewhere.max(Some(last));
            }
        }
        let has_moved = has_begun || (last_elsewhere >= Some(since + READ_TIME) && !has_gone_on);
        let is_in_doubt = call.is_some_and(|it| last_elsewhere >= Some(it.sent)) && !has_gone_on;
        if !self.0.contains_key(&route) {
            self.make_room(now);
        }
        let unused = Usage { passed: None, refused: None, doubted: None, appended: None, seen: now };
        let usage = self.0.entry(route).or_insert(unused);
        usage.seen = now;
        if (has_moved || is_in_doubt) && !planted("moved-producer-is-unnoticed") {
            // One doubt shows no second producer, so the retry is judged as strictly.
            *(if has_moved || was_doubted { &mut usage.refused } else { &mut usage.doubted }) = Some(now);
            return true;
        }
        let goes_on =
            |(_, last): &(Instant, Instant)| now - *last < IDLE_TIME && last_elsewhere < Some(*last);
        usage.passed = Some((usage.passed.filter(goes_on).map_or(now, |(began, _)| began), now));
        false
    }

    /// Whether the batch before this one was refused, or lost on its way.
    pub(crate) fn has_gap(&self, route: Route, link: Link) -> bool {
        link.after.is_some()
            && link.after != self.0.get(&route).and_then(|it| it.appended)
            && !planted("batch-overtakes-lost-one")
    }

    /// Notes a batch that was not overtaken, and has got its offset.
    pub(crate) fn note_appended(&mut self, route: Route, link: Link) {
        if let Some(usage) = self.0.get_mut(&route) {
            usage.appended = Some(link.number);
        }
    }

    fn of_client(&self, client: u64) -> impl Iterator<Item = (&Route, &Usage)> {
        let first = Route { client, node: NodeId(i32::MIN), connection: 0 };
        self.0.range(first..).take_while(move |(route, _)| route.client == client)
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

    /// Each step has a client, a node, a connection, and the milliseconds at which its batch was sent and
    /// arrives.
    fn overtaken(steps: &[(u64, i32, u64, u64, u64)]) -> Vec<bool> {
        let (mut routes, start) = (Routes::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        let note = |&(client, node, connection, sent_ms, now_ms): &(u64, i32, u64, u64, u64)| {
            let route = Route { client, node: NodeId(node), connection };
            routes.is_overtaken(Transit { route, since: at(sent_ms), call: None }, at(now_ms))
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
    fn a_return_to_a_recent_connection_is_a_move() {
        let steps = [(1, 2, 9, 0, 10), (1, 1, 5, 500, 800), (1, 2, 9, 890, 900), (1, 1, 5, 850, 1100)];
        assert_eq!(overtaken(&steps), [false, false, false, true]);
    }

    #[test]
    fn the_first_batch_of_a_route_is_overtaken_by_one_that_was_sent_after_its_reading() {
        let steps = [(1, 2, 9, 0, 10), (1, 2, 9, 990, 1000), (1, 1, 5, 500, 1100)];
        assert_eq!(overtaken(&steps), [false, false, true]);
    }

    #[test]
    fn producers_that_share_a_name_do_not_starve_each_other() {
        let steps = [(1, 2, 9, 90, 100), (1, 1, 5, 20, 200), (1, 2, 9, 790, 800), (1, 1, 6, 300, 900)];
        assert_eq!(overtaken(&steps), [false, true, false, false]);
    }

    #[test]
    fn a_write_elsewhere_after_a_call_was_sent_outdates_it_until_a_second_producer_shows() {
        let (mut routes, start) = (Routes::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        let own = Route { client: 1, node: NodeId(2), connection: 9 };
        routes.is_overtaken(Transit { route: own, since: start, call: None }, start);
        let overtaken = [1000, 2000, 3000].map(|ms| {
            assert!(!routes.is_overtaken(Transit { route: own, since: at(ms - 200), call: None }, at(ms)));
            let route = Route { node: NodeId(1), connection: ms, ..own };
            let call = Some(CallTimes { sent: at(ms - 50), expires: at(ms + 3000) });
            routes.is_overtaken(Transit { route, since: at(ms - 300), call }, at(ms + 100))
        });
        assert_eq!(overtaken, [true, true, false]);
    }

    #[test]
    fn memory_is_bounded() {
        let (mut routes, now) = (Routes::default(), Instant::now());
        let mut note = |client, now| {
            let route = Route { client, node: NodeId(1), connection: 0 };
            routes.is_overtaken(Transit { route, since: now, call: None }, now);
            routes.0.len()
        };
        assert_eq!((0..3000).map(|client| note(client, now)).max(), Some(KEPT_ROUTES));
        assert_eq!(note(3000, now + KEPT_TIME), 1);
    }
}
