//! Asks the other nodes when the outages began that this process has found at its start. Otherwise each
//! restart of the active controller would put off the healing.

use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_broker::coordinator::node_call::Callee;
use tokio::time::MissedTickBehavior;

/// In a rolling restart, the nodes that know may stop as soon as this one is ready.
const INTERVAL: Duration = Duration::from_millis(250);
/// If no node knows after that, all have started since.
const ROUNDS: u32 = 120;

/// Ends soon after the start.
pub(crate) async fn learn(broker: &Broker) {
    let mut clock = tokio::time::interval(INTERVAL);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    for _ in 0..ROUNDS {
        clock.tick().await;
        let mut unknown = broker.liveness().outages();
        unknown.retain(|(_, length)| length.is_none());
        if unknown.is_empty() {
            continue;
        }
        let others = broker.parts.cluster.nodes().into_iter().filter(|node| broker.is_alive(*node));
        let responses =
            join_all(Vec::from_iter(others.map(|node| Callee::new(broker, node).outages()))).await;
        for (disk, _) in unknown {
            let lengths =
                responses.iter().flatten().flatten().filter(|it| it.0 == disk).filter_map(|it| it.1);
            // A node that was cut off itself overestimates the outage.
            lengths.min().inspect(|length| broker.liveness().learn_outage(disk, *length));
        }
    }
}
