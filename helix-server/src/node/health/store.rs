//! Compares the store of this node with those of the others.

use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::config::topic::tier::is_enabled;
use helix_platform::ops::conditions::{Condition, Finding};
use helix_platform::ordered::CollectOrdered;
use helix_replication::cluster::stores::{Peer, Stores};
use helix_replication::controller::commands::BrokerRegistration;
use helix_replication::tier::members::NOT_OWNED;
use helix_replication::tier::remote::NO_STORE;
use tokio::time::Instant;

use super::reports::Received;

/// A proof takes seconds after each start.
const FAULT_AFTER: Duration = Duration::from_secs(10);
/// Nodes notice the beginning and the end of an outage at different times.
const HAND_OVER_AFTER: Duration = Duration::from_secs(20);
const APART: &str =
    "most other nodes don't see what it writes there: give all the same --remote-store, and check its mount";

#[derive(Default)]
pub(super) struct StoreCheck {
    unsound: Since,
    worse: Since,
    disowned: Since,
}

#[derive(Default)]
struct Since(Option<Instant>);

impl Since {
    fn has_lasted(&mut self, holds: bool, time: Duration) -> bool {
        self.0 = holds.then(|| self.0.unwrap_or_else(Instant::now));
        self.0.is_some_and(|since| since.elapsed() >= time)
    }
}

impl StoreCheck {
    pub(super) fn compare(&mut self, broker: &Broker, received: &Received) -> Stores {
        let (image, tier) = (broker.image(), broker.tier());
        let peer = |&BrokerRegistration { node, replica, .. }: &BrokerRegistration| {
            let (is_alive, report) =
                (broker.is_alive(node), received.get(&replica).and_then(|(_, it)| it.store.clone()));
            (replica, Peer { node, is_alive, report })
        };
        let others = image.brokers().filter(|it| it.node != broker.node() && !image.is_dead(it.node));
        let probe = tier.probe.lock();
        let mut stores =
            Stores::compare(probe.report(tier), &probe.members.tokens, others.map(peer).collect_map());
        // A closed node doesn't try its store.
        let is_open = broker.live_config().started().levels.serves(image.levels().helix());
        let is_unsound = is_open && !stores.own.is_sound && stores.reports().any(|it| it.has_store);
        let is_worse =
            is_unsound && stores.peers.keys().any(|it| stores.report_of(*it).is_some_and(|it| it.is_sound));
        let (may_pass, cause) = if stores.own.has_store { (1, APART) } else { (0, NO_STORE) };
        stores.hands_over = self.worse.has_lasted(is_worse, may_pass * HAND_OVER_AFTER);
        if self.unsound.has_lasted(is_unsound, may_pass * FAULT_AFTER) {
            stores.fault = probe
                .error
                .clone()
                .or(probe.read_error.clone())
                .or_else(|| (!stores.is_shared).then(|| cause.to_owned()));
        }
        stores
    }

    pub(super) fn finding(&mut self, broker: &Broker, stores: &Stores) -> Option<Finding> {
        let is_disowned = self.disowned.has_lasted(broker.tier().owns_store() == Some(false), FAULT_AFTER);
        let Some(fault) = &stores.fault else {
            return is_disowned
                .then(|| Condition::StoreNotOwned.found(broker.node(), format!("There, {NOT_OWNED}.")));
        };
        let is_fault = broker.image().topics().any(|it| is_enabled(&it.configs));
        Some(Finding {
            is_fault,
            ..Condition::StoreUnusable.found(broker.node(), format!("Records stay on its disk; {fault}."))
        })
    }
}
