//! How much a group has not read yet.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::ops::reports::share_offsets::Backlog;
use helix_platform::ordered::CollectOrdered;

use super::members::{self, GroupState};
use crate::client::cluster::Cluster;
use crate::client::error::ClientError;
use crate::client::groups::committed;
use crate::client::groups::share_offsets::{self, Backlogs};
use crate::client::losses::Losses;
use crate::client::records::offsets::Offsets;
use crate::client::topics::{Topic, TopicPartition, exists};
use crate::commands::input::position::limits_now;

/// What its coordinator knows of a group.
pub(super) struct Group {
    pub(super) name: String,
    pub(super) state: GroupState,
    pub(super) committed: Offsets,
    backlogs: Backlogs,
    /// Those with an offset or a member, in order.
    pub(super) partitions: Vec<TopicPartition>,
}

impl Group {
    pub(super) async fn read(cluster: &mut Cluster, name: String) -> Result<Self, ClientError> {
        let state = members::describe(cluster, &name).await?;
        Self::with_state(cluster, name, state).await
    }

    pub(super) async fn with_state(
        cluster: &mut Cluster,
        name: String,
        state: GroupState,
    ) -> Result<Self, ClientError> {
        if !state.is_shared() {
            let committed = committed::read(cluster, &name).await?;
            return Ok(Self::of_consumers(name, state, committed));
        }
        let (starts, backlogs) =
            (share_offsets::read(cluster, &name).await?, share_offsets::backlogs(cluster, &name).await?);
        Ok(Self { backlogs, ..Self::of_consumers(name, state, starts) })
    }

    pub(super) fn of_consumers(name: String, state: GroupState, committed: Offsets) -> Self {
        let assigned = state.readers.keys().chain(state.targets.iter().flat_map(BTreeMap::keys));
        let partitions: BTreeSet<TopicPartition> = committed.keys().chain(assigned).cloned().collect_set();
        Self { name, state, committed, backlogs: Backlogs::new(), partitions: Vec::from_iter(partitions) }
    }

    /// The first unread offset of each partition. Without a commit, that is its start.
    fn unread(&self, starts: &Offsets) -> impl Iterator<Item = (&TopicPartition, i64)> {
        self.partitions.iter().filter_map(|key| Some((key, *self.committed.get(key).or(starts.get(key))?)))
    }
}

/// The limits of the partitions that some groups read.
pub(super) struct Extents {
    starts: Offsets,
    pub(super) ends: Offsets,
    /// After the last records. Only markers and aborted records follow.
    records_ends: Offsets,
    losses: Losses,
}

impl Extents {
    pub(super) async fn find(
        cluster: &mut Cluster,
        topics: &[Topic],
        groups: &[Group],
        errors: &mut Vec<ClientError>,
    ) -> Self {
        // Groups keep the offsets of deleted topics for a while.
        let read = groups.iter().flat_map(|group| &group.partitions).filter(|it| exists(topics, it));
        let (starts, ends, missing) = limits_now(cluster, &Vec::from_iter(read.cloned().collect_set())).await;
        errors.extend(missing);
        let mut lowest = Offsets::new();
        for (key, from) in groups.iter().flat_map(|group| group.unread(&starts)) {
            lowest.entry(key.clone()).and_modify(|it| *it = from.min(*it)).or_insert(from);
        }
        let records_ends = cluster
            .records_ends(&lowest, &ends)
            .await
            .map_err(|error| errors.push(error))
            .unwrap_or_default();
        let losses = cluster.losses(&Vec::from_iter(ends.keys().cloned())).await;
        Self {
            starts,
            ends,
            records_ends,
            losses: losses.map_err(|error| errors.push(error)).unwrap_or_default(),
        }
    }

    /// The lag in each partition whose limits are known.
    pub(super) fn lags(&self, group: &Group) -> Offsets {
        group
            .unread(&self.starts)
            .filter_map(|(key, from)| {
                Some((
                    key.clone(),
                    Backlog::lag(
                        group.backlogs.get(key).copied(),
                        from,
                        *self.records_ends.get(key)?,
                        self.losses.of(key),
                    ),
                ))
            })
            .collect_map()
    }
}

/// The known lag of a group in some topics.
pub(in crate::commands) async fn lag_in(
    cluster: &mut Cluster,
    group: &str,
    topics: &[String],
) -> Result<i64, ClientError> {
    let (mut groups, all) = ([Group::read(cluster, group.to_owned()).await?], cluster.all_topics().await?);
    groups[0].partitions.retain(|(topic, _)| topics.contains(topic));
    Ok(Extents::find(cluster, &all, &groups, &mut Vec::new()).await.lags(&groups[0]).values().sum())
}
