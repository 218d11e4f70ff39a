//! Asks all nodes which records of compacted partitions their active consumers have yet to read.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use helix_raft::GroupId;
use tokio::time::Instant;

use crate::api::Services;
use crate::controller::internal_topics::{GROUPS_TOPIC, is_internal};
use crate::coordinator::groups::GroupCall;
use crate::coordinator::node_call::{Callee, UnreadOnNode};
use crate::ordered::CollectOrdered;
use crate::peers::hello::Protocol;
use crate::shard::compaction::holds::Unread;

const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) async fn find(services: Weak<Services>, groups: Vec<GroupId>) -> Unread {
    let Some(services) = services.upgrade() else { return Unread::default() };
    let (broker, groups) = (&services.broker, BTreeSet::from_iter(groups));
    let image = broker.image();
    // A node of an earlier release can't tell, however long we wait.
    let (older, nodes): (Vec<_>, Vec<_>) = image
        .brokers()
        .map(|it| it.node)
        .partition(|node| broker.parts.cluster.is_older(*node, Protocol::HEALING));
    let ask = async |node| match node == broker.node() {
        true => Some(find_here(&services, &groups).await),
        false if broker.is_running(node) => Callee::new(broker, node).unread(groups.clone()).await,
        false => None,
    };
    let answers = join_all(nodes.into_iter().map(ask)).await;
    let coordinators: usize = answers.iter().flatten().map(|answer| answer.coordinators).sum();
    Unread {
        has_all_nodes: answers.iter().all(Option::is_some),
        has_all_groups: !older.is_empty()
            || image.topic_named(GROUPS_TOPIC).is_none_or(|it| coordinators >= it.partitions.len()),
        first: lowest(answers.into_iter().flatten().flat_map(|answer| answer.first)),
    }
}

/// The same of the connections and the coordinators of this node.
pub(crate) async fn find_here(services: &Services, groups: &BTreeSet<GroupId>) -> UnreadOnNode {
    let (broker, image) = (&services.broker, services.broker.image());
    // Consumers don't hold up internal topics: a longer log makes a coordinator load slowly.
    let topics = image
        .topics()
        .filter(|topic| !is_internal(topic) && topic.partitions.iter().any(|it| groups.contains(&it.group)));
    let topics = Vec::from_iter(topics);
    let names = Arc::new(
        topics.iter().map(|topic| (topic.name.as_str().into(), topic.partitions.len())).collect_map(),
    );
    let call = |reply| GroupCall::ActiveOffsets(Arc::clone(&names), reply);
    let answers = services.groups.call_serving(Instant::now() + COORDINATOR_TIMEOUT, call).await;
    let committed = answers.iter().flatten().filter_map(|(key, offset)| {
        Some((
            image.topic_named(&key.topic)?.partitions.get(usize::try_from(key.partition).ok()?)?.group,
            *offset,
        ))
    });
    let fetched = topics.iter().flat_map(|topic| &topic.partitions).filter_map(|partition| {
        Some((partition.group, broker.partition(partition.group)?.positions().lowest(Instant::now())?))
    });
    UnreadOnNode {
        first: lowest(committed.chain(fetched).filter(|(group, _)| groups.contains(group))),
        coordinators: answers.len(),
    }
}

fn lowest(places: impl Iterator<Item = (GroupId, i64)>) -> BTreeMap<GroupId, i64> {
    let mut lowest = BTreeMap::new();
    for (group, offset) in places {
        lowest.entry(group).and_modify(|known| *known = offset.min(*known)).or_insert(offset);
    }
    lowest
}
