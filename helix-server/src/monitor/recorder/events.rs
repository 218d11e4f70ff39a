//! Notices nodes that come and go, and the elections that this node wins.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::time::Duration;

use helix_raft::{GroupId, Term};

use crate::api::Services;
use crate::broker::Broker;
use crate::controller::commands::METADATA_GROUP;
use crate::ids::NodeId;
use crate::monitor::Affected;
use crate::ops::journal::Happening;
use crate::ordered::CollectOrdered;

/// Elections within this time become one event.
const INTERVAL: Duration = Duration::from_secs(1);

/// The nodes of the cluster, and whether each of them runs.
type Nodes = BTreeMap<NodeId, bool>;

pub(super) async fn record(services: &Services) {
    let broker = &services.broker;
    let (leaders, mut liveness) = (broker.leaders().watch(), broker.liveness().watch());
    let (mut before, mut terms, mut seen) = (nodes(broker), HashMap::new(), None);
    let mut dead = broker.image().intents().dead.clone();
    services.note(Happening::Started);
    loop {
        let now = nodes(broker);
        changes(&before, &now).into_iter().for_each(|what| services.note(what));
        before = now;
        let known = std::mem::replace(&mut dead, broker.image().intents().dead.clone());
        if broker.leader_node(METADATA_GROUP) == Some(broker.node()) {
            dead.difference(&known).for_each(|node| services.note(Happening::Healing(*node)));
        }
        let version = Some(leaders.get());
        if std::mem::replace(&mut seen, version) != version {
            elections(broker, &mut terms).into_iter().for_each(|what| services.note(what));
        }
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

/// What this node has won since `terms` were current. The first leader of a new partition is no news.
fn elections(broker: &Broker, terms: &mut HashMap<GroupId, Term>) -> Vec<Happening> {
    let (image, all) = (broker.image(), broker.leaders().with_leader(|_| true));
    let me = image.broker(broker.node()).map(|me| me.replica);
    let led_here = all.iter().filter(|(_, info)| me.is_some() && info.leader == me);
    let won = led_here.filter(|(group, info)| terms.get(group).is_some_and(|term| *term < info.term));
    let won: HashSet<GroupId> = won.map(|(group, _)| *group).collect();
    *terms = all.iter().map(|(group, info)| (*group, info.term)).collect();
    let mut partitions = Affected::default();
    for topic in image.topics().filter(|_| !won.is_empty()) {
        let numbered = topic.partitions.iter().enumerate();
        numbered
            .filter(|(_, one)| won.contains(&one.group))
            .for_each(|(at, _)| partitions.add(&topic.name, at));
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
