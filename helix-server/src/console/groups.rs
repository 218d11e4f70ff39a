//! Consumer groups with their members and their lag.

use std::collections::BTreeMap;

use futures_util::future::join_all;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, ListGroupsRequest, OffsetFetchRequest};
use kafka_protocol::protocol::StrBytes;
use serde::{Deserialize, Serialize};

use super::alarms::Alarm;
use super::described_groups::{Member, describe};
use super::offsets::{self, Offsets, Partitions, Spot};
use super::pages::{Page, Wanted};
use super::refusal::Refusal;
use super::transactions;
use super::viewer::Viewer;
use crate::ids::NodeId;

const LIST_VERSION: i16 = 4;
const OFFSETS_VERSION: i16 = 8;
const FIND_VERSION: i16 = 3;

/// The groups that the user may see.
#[derive(Debug, Serialize)]
pub(super) struct Groups {
    #[serde(flatten)]
    list: Page<GroupRow>,
    /// Why the list lacks the groups of other nodes.
    missing: Vec<String>,
}

#[derive(Debug, Serialize)]
pub(super) struct GroupRow {
    group: String,
    state: String,
    protocol: &'static str,
    members: usize,
    /// The sum of all partitions; `None` if no end is known, or nothing was committed.
    lag: Option<i64>,
    /// Partitions with a committed offset.
    partitions: usize,
    coordinator: NodeId,
}

#[derive(Debug, Serialize)]
pub(super) struct Group {
    group: String,
    state: String,
    protocol: &'static str,
    coordinator: NodeId,
    lag: Option<i64>,
    members: Vec<Member>,
    offsets: Page<OffsetRow>,
    topics: Vec<String>,
    /// Transactions that hold up the topics that it reads.
    alarms: Vec<Alarm>,
}

#[derive(Debug, Clone, Serialize)]
struct OffsetRow {
    topic: String,
    partition: i32,
    committed: i64,
    newest: Option<i64>,
    lag: Option<i64>,
}

/// Asks for one group and a page of its offsets.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct GroupQuestion {
    group: String,
    #[serde(default)]
    page: usize,
}

pub(super) async fn list(viewer: &Viewer, wanted: &Wanted) -> Groups {
    // The groups of a node that is down have other coordinators.
    let alive = viewer.image.brokers().filter(|broker| viewer.broker().is_alive(broker.node));
    let nodes: Vec<NodeId> = alive.map(|broker| broker.node).collect();
    let asked = nodes.into_iter().map(|node| async move { (node, ids_on(viewer, node, wanted).await) });
    let (mut found, mut missing) = (Vec::new(), Vec::new());
    for (node, ids) in join_all(asked).await {
        match ids {
            Ok(ids) => found.extend(ids.into_iter().map(|id| (id, node))),
            Err(refusal) => missing.push(refusal.reason),
        }
    }
    found.sort_unstable();
    let Page { rows, page, pages, total } = Page::of(found, wanted.page);
    let mut by_node: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    for (id, node) in rows {
        by_node.entry(node).or_default().push(id);
    }
    let described = by_node.into_iter().map(|(node, ids)| rows_of(viewer, node, ids));
    let mut rows: Vec<GroupRow> = join_all(described).await.into_iter().flatten().collect();
    rows.sort_by(|one, other| one.group.cmp(&other.group));
    Groups { list: Page { rows, page, pages, total }, missing }
}

async fn ids_on(viewer: &Viewer, node: NodeId, wanted: &Wanted) -> Result<Vec<String>, Refusal> {
    let response = viewer.call_on(node, LIST_VERSION, &ListGroupsRequest::default()).await?;
    Refusal::check(response.error_code, None)?;
    let ids = response.groups.into_iter().map(|group| group.group_id.to_string());
    Ok(ids.filter(|id| wanted.names(id)).collect())
}

async fn rows_of(viewer: &Viewer, node: NodeId, ids: Vec<String>) -> Vec<GroupRow> {
    let (described, committed) = (describe(viewer, node, &ids).await, committed(viewer, node, &ids).await);
    let (described, committed) = (described.unwrap_or_default(), committed.unwrap_or_default());
    let ends = offsets::find(viewer, &partitions(committed.values()), Spot::Newest).await;
    let ends = offsets::records_ends(viewer, ends).await;
    let row = |id: String| {
        let group = described.get(&id).and_then(|group| group.as_ref().ok());
        let offsets = committed.get(&id);
        GroupRow {
            state: group.map(|group| group.state.clone()).unwrap_or_default(),
            protocol: group.map_or("", |group| group.protocol),
            members: group.map_or(0, |group| group.members.len()),
            lag: offsets.and_then(|offsets| total_lag(offsets, &ends)),
            partitions: offsets.map_or(0, Offsets::len),
            coordinator: node,
            group: id,
        }
    };
    ids.into_iter().map(row).collect()
}

/// The committed offsets of each group.
async fn committed(
    viewer: &Viewer,
    node: NodeId,
    ids: &[String],
) -> Result<BTreeMap<String, Offsets>, Refusal> {
    let of = |id: &String| {
        OffsetFetchRequestGroup::default()
            .with_group_id(GroupId(StrBytes::from_string(id.clone())))
            .with_topics(None)
    };
    let request = OffsetFetchRequest::default().with_groups(ids.iter().map(of).collect());
    let response = viewer.call_on(node, OFFSETS_VERSION, &request).await?;
    let mut all = BTreeMap::new();
    for group in response.groups.into_iter().filter(|group| group.error_code == 0) {
        let mut offsets = Offsets::new();
        for topic in group.topics {
            for partition in topic.partitions.iter().filter(|partition| partition.committed_offset >= 0) {
                offsets
                    .insert((topic.name.to_string(), partition.partition_index), partition.committed_offset);
            }
        }
        all.insert(group.group_id.to_string(), offsets);
    }
    Ok(all)
}

fn partitions<'a>(committed: impl Iterator<Item = &'a Offsets>) -> Partitions {
    let mut partitions = Partitions::new();
    for (topic, partition) in committed.flat_map(BTreeMap::keys) {
        partitions.entry(topic.clone()).or_default().insert(*partition);
    }
    partitions
}

/// The lag of all partitions whose end is known; `None` if there is none.
fn total_lag(committed: &Offsets, ends: &Offsets) -> Option<i64> {
    let lags = committed.iter().filter_map(|(key, offset)| Some((ends.get(key)? - offset).max(0)));
    lags.reduce(|sum, lag| sum + lag)
}

/// The node that coordinates a group.
pub(super) async fn coordinator(viewer: &Viewer, group: &str) -> Result<NodeId, Refusal> {
    let request = FindCoordinatorRequest::default().with_key(StrBytes::from_string(group.to_owned()));
    let found = viewer.call(FIND_VERSION, &request).await?;
    Refusal::check(found.error_code, found.error_message.as_deref())?;
    Ok(NodeId(found.node_id.0))
}

pub(super) async fn show(viewer: &Viewer, question: GroupQuestion) -> Result<Group, Refusal> {
    let id = question.group;
    let node = coordinator(viewer, &id).await?;
    let ids = std::slice::from_ref(&id);
    let described = describe(viewer, node, ids).await?.remove(&id);
    let described = described.ok_or_else(|| Refusal::unknown(format!("there is no group {id}")))??;
    let committed = committed(viewer, node, ids).await?.remove(&id).unwrap_or_default();
    if described.is_dead() && committed.is_empty() {
        return Err(Refusal::unknown(format!("there is no group {id}")));
    }
    let partitions = partitions([&committed].into_iter());
    let newest = offsets::find(viewer, &partitions, Spot::Newest).await;
    let ends = offsets::records_ends(viewer, newest.clone()).await;
    let rows = committed.iter().map(|(key, offset)| {
        let (newest, lag) = (newest.get(key).copied(), ends.get(key).map(|end| (end - offset).max(0)));
        OffsetRow { topic: key.0.clone(), partition: key.1, committed: *offset, newest, lag }
    });
    let members = described.members;
    let is_read = |topic: &str| {
        let mut assignments = members.iter().flat_map(|member| &member.assignment);
        partitions.contains_key(topic) || assignments.any(|assigned| assigned.contains_key(topic))
    };
    let alarms = transactions::alarms(viewer, is_read).await;
    Ok(Group {
        alarms,
        state: described.state,
        protocol: described.protocol,
        coordinator: node,
        lag: total_lag(&committed, &ends),
        members,
        offsets: Page::of(rows.collect(), question.page),
        topics: partitions.into_keys().collect(),
        group: id,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_is_that_of_partitions_with_a_known_end() {
        let offsets = |all: &[(i32, i64)]| -> Offsets {
            all.iter().map(|(partition, offset)| (("t".to_owned(), *partition), *offset)).collect()
        };
        let committed = offsets(&[(0, 5), (1, 9), (2, 1)]);
        assert_eq!(total_lag(&committed, &offsets(&[(0, 7), (1, 8)])), Some(2));
        assert_eq!(total_lag(&committed, &Offsets::new()), None);
    }
}
