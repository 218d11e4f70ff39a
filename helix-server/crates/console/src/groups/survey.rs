//! Asks coordinators for groups and their offsets, and partitions for their ends.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::share_offsets::Backlog;
use helix_platform::ordered::CollectOrdered;
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, ListGroupsRequest, OffsetFetchRequest};

use super::described::{Described, describe};
use super::lag::{Commit, Commits, Extent, Extents};
use crate::http::refusal::Refusal;
use crate::login::viewer::Viewer;
use crate::topics::offsets::{self, Partitions, Spot};

const LIST_VERSION: i16 = 4;
const OFFSETS_VERSION: i16 = 8;
const FIND_VERSION: i16 = 3;
/// Groups in one request, so that its response stays small.
const GROUPS_PER_REQUEST: usize = 200;

/// A group as its coordinator knows it.
#[derive(Debug)]
pub(super) struct Surveyed {
    pub(super) id: String,
    pub(super) coordinator: NodeId,
    pub(super) described: Result<Described, Refusal>,
    /// By topic. A topic of which the members have partitions is there even without a commit.
    pub(super) commits: Result<BTreeMap<String, Commits>, Refusal>,
}

/// The groups that the user may see, by name and with their coordinators, and why others may be missing.
pub(super) async fn ids(viewer: &Viewer) -> (Vec<(String, NodeId)>, Vec<String>) {
    let stored_in = viewer.image.topic_named(GROUPS_TOPIC).into_iter().flat_map(|topic| &topic.partitions);
    let leaders: BTreeSet<_> = stored_in.map(|one| viewer.broker().live_leader(one.group)).collect_set();
    let (mut found, mut missing) = (Vec::new(), Vec::new());
    if leaders.contains(&None) {
        missing.push("their coordinators are down, or waiting for a majority of the nodes".to_owned());
    }
    for listed in join_all(leaders.into_iter().flatten().map(|node| ids_on(viewer, node))).await {
        match listed {
            Ok(ids) => found.extend(ids),
            Err(refusal) => missing.push(refusal.reason),
        }
    }
    found.sort_unstable();
    found.dedup_by(|one, other| one.0 == other.0);
    missing.dedup();
    (found, missing)
}

async fn ids_on(viewer: &Viewer, node: NodeId) -> Result<Vec<(String, NodeId)>, Refusal> {
    let response = viewer.call_on(node, LIST_VERSION, &ListGroupsRequest::default()).await?;
    Refusal::check(response.error_code, None)?;
    Ok(response.groups.into_iter().map(|group| (group.group_id.to_string(), node)).collect())
}

/// The node that coordinates a group.
pub(super) async fn coordinator(viewer: &Viewer, group: &str) -> Result<NodeId, Refusal> {
    let request = FindCoordinatorRequest::default().with_key(group.to_owned().into());
    let found = viewer.call(FIND_VERSION, &request).await?;
    Refusal::check(found.error_code, found.error_message.as_deref())?;
    Ok(NodeId(found.node_id.0))
}

/// Asks the coordinators of these groups.
pub(super) async fn groups(viewer: &Viewer, ids: Vec<(String, NodeId)>) -> Vec<Surveyed> {
    let mut by_node: BTreeMap<NodeId, Vec<String>> = BTreeMap::new();
    for (id, node) in ids {
        by_node.entry(node).or_default().push(id);
    }
    let asked = by_node.into_iter().map(|(node, ids)| async move {
        let mut all = Vec::new();
        for part in ids.chunks(GROUPS_PER_REQUEST) {
            all.extend(groups_on(viewer, node, part).await);
        }
        all
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// One group, wherever its coordinator is.
pub(super) async fn group(viewer: &Viewer, id: &str) -> Result<Surveyed, Refusal> {
    let node = coordinator(viewer, id).await?;
    groups_on(viewer, node, &[id.to_owned()]).await.pop().ok_or_else(Refusal::no_response)
}

type ByGroup<T> = Result<BTreeMap<String, Result<T, Refusal>>, Refusal>;

async fn groups_on(viewer: &Viewer, node: NodeId, ids: &[String]) -> Vec<Surveyed> {
    fn take<T>(all: &mut ByGroup<T>, id: &str) -> Result<T, Refusal> {
        all.as_mut().map_err(|refusal| refusal.clone())?.remove(id).ok_or_else(Refusal::no_response)?
    }
    let (mut described, mut commits) =
        tokio::join!(describe(viewer, node, ids), committed(viewer, node, ids));
    let surveyed = |id: &String| {
        let (described, mut commits) = (take(&mut described, id), take(&mut commits, id));
        if let (Ok(described), Ok(commits)) = (&described, &mut commits) {
            for topic in described.topics() {
                commits.entry(topic.clone()).or_default();
            }
        }
        Surveyed { id: id.clone(), coordinator: node, described, commits }
    };
    ids.iter().map(surveyed).collect()
}

async fn committed(viewer: &Viewer, node: NodeId, ids: &[String]) -> ByGroup<BTreeMap<String, Commits>> {
    let of = |id: &String| {
        OffsetFetchRequestGroup::default().with_group_id(GroupId(id.clone().into())).with_topics(None)
    };
    let request = OffsetFetchRequest::default().with_groups(ids.iter().map(of).collect());
    let groups = viewer.call_on(node, OFFSETS_VERSION, &request).await?.groups.into_iter().map(|group| {
        let topics = group.topics.iter().map(|topic| {
            let committed = topic.partitions.iter().filter(|partition| partition.committed_offset >= 0);
            let commits = committed.map(|it| {
                (
                    it.partition_index,
                    Commit {
                        offset: it.committed_offset,
                        backlog: it.metadata.as_deref().and_then(Backlog::parse),
                    },
                )
            });
            (topic.name.to_string(), commits.collect_map())
        });
        (group.group_id.to_string(), Refusal::check(group.error_code, None).map(|()| topics.collect_map()))
    });
    Ok(groups.collect_map())
}

/// The offsets of the given topics that exist and that the user may see.
pub(super) async fn extents(viewer: &Viewer, topics: BTreeSet<&String>) -> BTreeMap<String, Extents> {
    let existing = topics.into_iter().filter_map(|name| viewer.image.topic_named(name));
    let seen: Vec<_> = existing.filter(|topic| viewer.sees_topic(&topic.name)).collect();
    let wanted: Partitions =
        seen.iter().map(|topic| (topic.name.clone(), offsets::numbers(topic))).collect_map();
    let (oldest, newest) = tokio::join!(
        offsets::find(viewer, &wanted, Spot::Oldest),
        offsets::find(viewer, &wanted, Spot::Newest)
    );
    let ends = offsets::records_ends(viewer, newest.clone()).await;
    let all = seen.into_iter().map(|topic| {
        let extent = |number| {
            let key = (topic.name.clone(), number);
            let losses =
                viewer.image.recoveries().losses_of(topic.partitions.get(number as usize)?.group).to_vec();
            Some(Extent {
                oldest: *oldest.get(&key)?,
                newest: *newest.get(&key)?,
                end: *ends.get(&key)?,
                losses,
            })
        };
        (topic.name.clone(), Extents::new(offsets::numbers(topic).into_iter().map(extent).collect()))
    });
    all.collect_map()
}
