//! Notices nodes that come and go, and the elections that this node wins.

use std::collections::BTreeMap;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::ids::NodeId;
use helix_platform::ops::journal::Happening;
use helix_platform::ordered::CollectOrdered;
use helix_replication::controller::commands::METADATA_GROUP;

use crate::handlers::Services;
use crate::monitor::Affected;

/// Elections within this time become one event.
const INTERVAL: Duration = Duration::from_secs(1);

/// The nodes of the cluster, and whether each of them runs.
type Nodes = BTreeMap<NodeId, bool>;

pub(super) async fn record(services: &Services) {
    let broker = &services.broker;
    let (mut before, mut liveness) = (nodes(broker), broker.liveness().watch());
    let _during_the_start = broker.leaders().take_won();
    let mut dead = broker.image().intents().dead.clone();
    loop {
        let now = nodes(broker);
        changes(&before, &now).into_iter().for_each(|what| services.note(what));
        before = now;
        let known = std::mem::replace(&mut dead, broker.image().intents().dead.clone());
        if broker.leader_node(METADATA_GROUP) == Some(broker.node()) {
            dead.difference(&known).for_each(|node| services.note(Happening::Healing(*node)));
        }
        elections(broker).into_iter().for_each(|what| services.note(what));
        // A node that restarts at once is down for less than an interval.
        let _quiet = tokio::time::timeout(INTERVAL, liveness.changed()).await;
    }
}

fn nodes(broker: &Broker) -> Nodes {
    broker.image().brokers().map(|one| (one.node, broker.is_running(one.node))).collect_map()
}

fn changes(before: &Nodes, now: &Nodes) -> Vec<Happening> {
    let changed = now.iter().filter_map(|(node, runs)| match (before.get(node), runs) {
        (None, _) => Some(Happening::Joined(*node)),
        (Some(true), false) => Some(Happening::Down(*node)),
        (Some(false), true) => Some(Happening::Back(*node)),
        _ => None,
    });
    changed
        .chain(before.keys().filter(|node| !now.contains_key(node)).copied().map(Happening::Left))
        .collect()
}

/// What this node has won since the last call.
fn elections(broker: &Broker) -> Vec<Happening> {
    let (won, hosted, mut partitions) = (broker.leaders().take_won(), broker.hosted(), Affected::default());
    for (topic, number, _) in won.iter().filter_map(|group| hosted.find(*group)) {
        partitions.add(&topic.name, number as usize);
    }
    let elected =
        (partitions.count() > 0).then(|| Happening::Elected(partitions.count(), partitions.names()));
    won.contains(&METADATA_GROUP).then_some(Happening::LeadsMetadata).into_iter().chain(elected).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_go_down_come_back_join_and_leave() {
        let nodes = |all: &[(i32, bool)]| all.iter().map(|(node, runs)| (NodeId(*node), *runs)).collect();
        let before = nodes(&[(1, true), (2, true), (3, false), (4, true)]);
        let now = nodes(&[(1, true), (2, false), (3, true), (5, true)]);
        let [two, three, four, five] = [2, 3, 4, 5].map(NodeId);
        let expected =
            [Happening::Down(two), Happening::Back(three), Happening::Joined(five), Happening::Left(four)];
        assert_eq!(changes(&before, &now), expected);
    }
}
