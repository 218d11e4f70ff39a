//! Copies the offsets that groups have committed for mirrored topics.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};

use helix_kafka::wire::described::SHARE;
use helix_kafka::wire::share_starts;
use helix_platform::ops::reports::mirror_fields::{OffsetCopy, is_tagged, tag_value, tagged};
use helix_platform::ops::reports::share_offsets::SHARE_MARK;
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponsePartitions;
use kafka_protocol::messages::{FindCoordinatorRequest, GroupId, OffsetCommitRequest, OffsetFetchRequest};
use kafka_protocol::protocol::StrBytes;

use super::list;
use crate::client::cluster::topic_name;
use crate::client::topics::TopicPartition;
use crate::mirror::link::Side;
use crate::mirror::shared::now_ms;
use crate::mirror::site::{Site, Sites};
use crate::mirror::standby::guard::Guard;
use crate::mirror::survey::{State, Survey};
use crate::mirror::topics::listing::Listing;

pub(crate) const GROUPS_PER_REQUEST: usize = 20;
/// A copy is written again after this time, so that it doesn't expire.
const REWRITE_AFTER_MS: i64 = 3_600_000;

pub(crate) type Committed = BTreeMap<TopicPartition, OffsetFetchResponsePartitions>;

/// How the offsets of a group compare, in numbers of partitions.
#[derive(Debug, Default)]
pub(crate) struct GroupLine {
    pub(crate) listed: ListedGroup,
    pub(crate) equal: usize,
    pub(crate) behind: usize,
    /// A client has committed in Helix, so no copy is taken.
    pub(crate) moved: usize,
    /// Such a commit is behind that in the source.
    pub(crate) repeats: bool,
    /// Only Helix has an offset: from a client, or a copy of one that the source has deleted.
    pub(crate) own: usize,
    pub(crate) stale: usize,
    /// It changes with the offsets in the source.
    pub(crate) digest: u64,
}

#[derive(Default)]
pub(crate) struct Groups {
    pub(crate) lines: Vec<GroupLine>,
    pub(crate) errors: BTreeSet<String>,
    /// For a promotion: the lowest offset in Helix, and its group.
    pub(crate) slowest: BTreeMap<TopicPartition, (i64, GroupId)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Compare,
    /// It takes the last committed offsets, because a busy application always has later ones in a
    /// transaction.
    Copy,
    /// It copies too, but waits for transactions.
    Promote,
}

/// One comparison of all groups.
pub(crate) struct Round<'a> {
    pub(crate) source: &'a Listing,
    pub(crate) helix: &'a Listing,
    pub(crate) survey: &'a Survey,
    pub(crate) selects: &'a dyn Fn(&str) -> bool,
    pub(crate) purpose: Purpose,
}

impl Round<'_> {
    pub(crate) async fn run(&self, sites: &mut Sites, guard: &mut Guard) -> Groups {
        let mut groups = Groups::default();
        if self.survey.values().all(|line| line.state == State::Promoted) {
            return groups;
        }
        let mut listed = list(&mut sites.source, self.source, &mut groups.errors).await;
        listed.retain(|(_, group)| (self.selects)(&group.group_id));
        if listed.iter().any(|(_, it)| is_shared(it))
            && has_share_groups(&mut sites.helix).await.map_err(|error| groups.errors.insert(error))
                != Ok(true)
        {
            listed.retain(|(_, it)| !is_shared(it));
        }
        for some in listed.chunks(GROUPS_PER_REQUEST) {
            if let Err(error) = self.follow(sites, guard, some, &mut groups).await {
                groups.errors.insert(error);
                break;
            }
        }
        if groups.errors.is_empty() {
            self.add_local(&mut sites.helix, &listed, &mut groups).await;
        }
        groups
    }

    /// The groups that only Helix has, as far as this login may see them.
    async fn add_local(&self, helix: &mut Site, known: &[(i32, ListedGroup)], groups: &mut Groups) {
        let mut listed = list(helix, self.helix, &mut BTreeSet::new()).await;
        listed.retain(|(_, it)| {
            (self.selects)(&it.group_id)
                && known.binary_search_by_key(&&it.group_id, |(_, it)| &it.group_id).is_err()
        });
        for some in listed.chunks(GROUPS_PER_REQUEST) {
            for (id, here) in
                fetch(helix, some.iter().map(|(node, it)| (it.group_id.clone(), *node)).collect_map(), false)
                    .await
            {
                let line = GroupLine {
                    listed: ListedGroup::default().with_group_id(id).with_group_state("Dead".into()),
                    ..GroupLine::default()
                };
                self.add(line, &Committed::new(), &here.unwrap_or_default(), groups);
            }
        }
    }

    fn add(&self, mut line: GroupLine, there: &Committed, here: &Committed, groups: &mut Groups) {
        for (key, stored) in
            here.iter().filter(|(key, _)| self.survey.get(key).is_some_and(|it| it.state != State::Promoted))
        {
            let (is_copy, is_only_here) =
                (is_tagged(&stored.unknown_tagged_fields), !there.contains_key(key));
            *(if is_copy { &mut line.stale } else { &mut line.own }) += usize::from(is_only_here);
            let is_slowest =
                groups.slowest.get(key).is_none_or(|(offset, _)| stored.committed_offset < *offset);
            if self.purpose == Purpose::Promote && is_slowest && !(is_copy && is_only_here) {
                groups.slowest.insert(key.clone(), (stored.committed_offset, line.listed.group_id.clone()));
            }
        }
        groups.lines.push(line);
    }

    async fn follow(
        &self,
        sites: &mut Sites,
        guard: &mut Guard,
        listed: &[(i32, ListedGroup)],
        groups: &mut Groups,
    ) -> Result<(), String> {
        let keys = listed.iter().map(|(_, group)| group.group_id.0.clone()).collect();
        let coordinators = coordinators(&mut sites.helix, keys).await?;
        // In this order, a slow copier expects an offset that a faster one has replaced.
        let mut here = fetch(&mut sites.helix, coordinators.clone(), false).await;
        let mut there = fetch_listed(&mut sites.source, listed, self.purpose != Purpose::Copy).await;
        let mut may_rewind = false;
        for (_, group) in listed {
            let id = &group.group_id;
            let followed = async {
                let missing = |side: Side| {
                    side.says("the group has no coordinator at the moment, or this login lacks the right Read on it")
                };
                let (there, here) = (
                    there.remove(id).ok_or(missing(Side::Source))??,
                    here.remove(id).ok_or(missing(Side::Helix))??,
                );
                let (line, topics) = self.compare(group, &there, &here)?;
                self.add(line, &there, &here, groups);
                if !may_rewind && rewinds(&topics, &here) {
                    guard.permit_rewind(sites, [self.source, self.helix]).await?;
                    may_rewind = true;
                }
                let request = OffsetCommitRequest::default().with_group_id(id.clone()).with_topics(topics);
                commit(&mut sites.helix, coordinators[id], request).await
            };
            let error = followed.await.err();
            groups.errors.extend(error.map(|error| format!("group {}: {error}", id.as_str())));
        }
        Ok(())
    }

    /// How the offsets compare now, and the copies that are due.
    fn compare(
        &self,
        group: &ListedGroup,
        there: &Committed,
        here: &Committed,
    ) -> Result<(GroupLine, Vec<OffsetCommitRequestTopic>), String> {
        let (mut line, mut copies) =
            (GroupLine { listed: group.clone(), ..GroupLine::default() }, Vec::new());
        let (mut digest, now_ms) = (DefaultHasher::new(), now_ms());
        for (key, original) in there {
            let Some(mirror) = self.survey.get(key).filter(|it| it.state != State::Promoted) else {
                continue;
            };
            (key, original.committed_offset).hash(&mut digest);
            let stored = here.get(key);
            let copied_ms = stored.and_then(|it| tag_value::<i64>(&it.unknown_tagged_fields));
            if stored.is_some() && copied_ms.is_none() {
                line.moved += 1;
                line.repeats |= stored.is_some_and(|it| it.committed_offset < original.committed_offset);
                continue;
            }
            let is_stable = original.error_code != ResponseError::UnstableOffsetCommit.code();
            let Some(end) = mirror.end.filter(|_| is_stable && mirror.has_begun && mirror.has_same_history)
            else {
                line.behind += 1;
                continue;
            };
            Side::Source.check(original.error_code, None)?;
            let (offset, metadata) =
                (original.committed_offset.min(end), original.metadata.clone().unwrap_or_default());
            let is_stored = stored
                .is_some_and(|it| it.committed_offset == offset && it.metadata.as_ref() == Some(&metadata));
            // A group may have committed an offset beyond the end of the source.
            let is_whole =
                offset == original.committed_offset || mirror.source.is_some_and(|it| it.end == end);
            *(if is_stored && is_whole { &mut line.equal } else { &mut line.behind }) += 1;
            // Another copier may have seen a later end.
            let is_ahead =
                stored.is_some_and(|it| (end + 1..=original.committed_offset).contains(&it.committed_offset));
            if self.purpose != Purpose::Compare
                && !is_ahead
                && (!is_stored || copied_ms.is_some_and(|it| now_ms - it > REWRITE_AFTER_MS))
            {
                let copy = OffsetCopy {
                    topic_id: self.helix.topics[&key.0].id,
                    expected: stored.map(|it| it.committed_offset),
                };
                copies.push(copy_of(key, offset, metadata, copy));
            }
        }
        Ok((GroupLine { digest: digest.finish(), ..line }, copies))
    }
}

/// Whether one of the copies would lower an offset.
fn rewinds(copies: &[OffsetCommitRequestTopic], here: &Committed) -> bool {
    copies.iter().any(|topic| {
        topic.partitions.iter().any(|copy| {
            let stored = here.get(&(topic.name.to_string(), copy.partition_index));
            stored.is_some_and(|it| copy.committed_offset < it.committed_offset)
        })
    })
}

/// The groups in which a client has committed for such a topic, as far as this login may see them.
pub(crate) async fn with_own_commits(
    helix: &mut Site,
    listing: &Listing,
    selects: &dyn Fn(&String) -> bool,
) -> Vec<GroupId> {
    let mut groups = Vec::new();
    for some in list(helix, listing, &mut BTreeSet::new()).await.chunks(GROUPS_PER_REQUEST) {
        for (id, here) in
            fetch(helix, some.iter().map(|(node, it)| (it.group_id.clone(), *node)).collect_map(), false)
                .await
        {
            groups.extend(
                here.iter()
                    .flatten()
                    .any(|((topic, _), it)| selects(topic) && !is_tagged(&it.unknown_tagged_fields))
                    .then_some(id),
            );
        }
    }
    groups
}

/// The highest offset that a group has in each partition, as far as its coordinator responds.
pub(crate) async fn highest_commits(helix: &mut Site, listing: &Listing) -> BTreeMap<(String, i32), i64> {
    let mut all = BTreeMap::<_, i64>::new();
    for some in list(helix, listing, &mut BTreeSet::new()).await.chunks(GROUPS_PER_REQUEST) {
        let groups = fetch_listed(helix, some, false).await;
        for (partition, it) in groups.into_values().flatten().flatten() {
            let highest = all.entry(partition).or_default();
            *highest = it.committed_offset.max(*highest);
        }
    }
    all
}

/// Leaves out the groups that have none at the moment.
pub(crate) async fn coordinators(
    site: &mut Site,
    groups: Vec<StrBytes>,
) -> Result<BTreeMap<GroupId, i32>, String> {
    let found = site.any(&FindCoordinatorRequest::default().with_coordinator_keys(groups), 4..=4).await?;
    let found = found.coordinators.into_iter().filter(|it| it.error_code == 0);
    Ok(found.map(|it| (GroupId(it.key), it.node_id.0)).collect_map())
}

pub(crate) fn copy_of(
    (topic, index): &TopicPartition,
    offset: i64,
    metadata: StrBytes,
    copy: OffsetCopy,
) -> OffsetCommitRequestTopic {
    let partition = OffsetCommitRequestPartition::default()
        .with_partition_index(*index)
        .with_committed_offset(offset)
        .with_committed_metadata(Some(metadata))
        .with_unknown_tagged_fields(tagged(&copy));
    OffsetCommitRequestTopic::default().with_name(topic_name(topic)).with_partitions(vec![partition])
}

pub(crate) fn is_shared(group: &ListedGroup) -> bool {
    group.group_type.eq_ignore_ascii_case(SHARE)
}

pub(crate) async fn has_share_groups(helix: &mut Site) -> Result<bool, String> {
    Ok(helix.feature("share.version").await?.is_some())
}

/// The offsets of groups of any type. Those of a share group get the metadata that makes one of their copies.
pub(crate) async fn fetch_listed(
    site: &mut Site,
    listed: &[(i32, ListedGroup)],
    is_stable: bool,
) -> BTreeMap<GroupId, Result<Committed, String>> {
    let (shared, others): (Vec<_>, Vec<_>) = listed.iter().partition(|(_, it)| is_shared(it));
    let mut found = fetch(
        site,
        others.into_iter().map(|(node, it)| (it.group_id.clone(), *node)).collect_map(),
        is_stable,
    )
    .await;
    let marked = |(key, start)| {
        (
            key,
            OffsetFetchResponsePartitions::default()
                .with_committed_offset(start)
                .with_metadata(Some(SHARE_MARK.into())),
        )
    };
    for (node, ListedGroup { group_id, .. }) in shared {
        for (_, response) in site.each([(*node, share_starts::describe(group_id))].into(), 0..=0).await {
            let checked =
                response.and_then(|it| site.side.check(share_starts::describe_code(&it), None).map(|()| it));
            found.insert(
                group_id.clone(),
                checked.map(|it| share_starts::starts(&it).map(marked).collect_map()),
            );
        }
    }
    found
}

async fn fetch(
    site: &mut Site,
    coordinators: BTreeMap<GroupId, i32>,
    is_stable: bool,
) -> BTreeMap<GroupId, Result<Committed, String>> {
    fetch_of(site, coordinators, None, is_stable).await
}

/// Of these topics with so many partitions, or of all. `is_stable` makes an error of what a transaction
/// changes.
pub(crate) async fn fetch_of(
    site: &mut Site,
    coordinators: BTreeMap<GroupId, i32>,
    topics: Option<&[(&str, usize)]>,
    is_stable: bool,
) -> BTreeMap<GroupId, Result<Committed, String>> {
    let topic = |&(name, count): &(&str, usize)| {
        OffsetFetchRequestTopics::default()
            .with_name(topic_name(name))
            .with_partition_indexes((0..count as i32).collect())
    };
    let topics = topics.map(|all| Vec::from_iter(all.iter().map(topic)));
    let (side, mut requests, mut found) = (site.side, BTreeMap::new(), BTreeMap::new());
    let empty = match side {
        Side::Source | Side::Saved => OffsetFetchRequest::default().with_require_stable(is_stable),
        Side::Helix => OffsetFetchRequest::default().with_unknown_tagged_fields(tagged(&())),
    };
    for (group, node) in &coordinators {
        let group =
            OffsetFetchRequestGroup::default().with_group_id(group.clone()).with_topics(topics.clone());
        requests.entry(*node).or_insert_with(|| empty.clone()).groups.push(group);
    }
    for (node, response) in site.each(requests, 8..=8).await {
        let response = response.map_err(|error| {
            found.extend(
                coordinators
                    .iter()
                    .filter(|(_, at)| **at == node)
                    .map(|(group, _)| (group.clone(), Err(error.clone()))),
            );
        });
        for group in
            response.into_iter().flat_map(|it| it.groups).filter(|it| coordinators.contains_key(&it.group_id))
        {
            let all = group.topics.into_iter().flat_map(|topic| {
                topic.partitions.into_iter().map(move |it| ((topic.name.to_string(), it.partition_index), it))
            });
            let committed =
                all.filter(|(_, it)| it.committed_offset >= 0 || it.error_code != 0).collect_map();
            found.insert(group.group_id, side.check(group.error_code, None).map(|()| committed));
        }
    }
    found
}

pub(crate) async fn commit(
    helix: &mut Site,
    coordinator: i32,
    request: OffsetCommitRequest,
) -> Result<(), String> {
    // Another copier, a client or a promotion was faster.
    let overtaken =
        [ResponseError::RebalanceInProgress, ResponseError::UnknownTopicOrPartition].map(|it| it.code());
    let requests = (!request.topics.is_empty()).then_some((coordinator, request)).into_iter().collect_map();
    for (_, response) in helix.each(requests, 8..=8).await {
        let codes = response?.topics.into_iter().flat_map(|topic| topic.partitions).map(|it| it.error_code);
        for code in codes.filter(|code| !overtaken.contains(code)) {
            if [ResponseError::IllegalGeneration.code(), ResponseError::GroupIdNotFound.code()]
                .contains(&code)
            {
                return Err(Side::Helix.says("a group of another type has this id: delete it"));
            }
            if code == ResponseError::UnsupportedVersion.code() {
                return Err(Side::Helix
                    .says("share groups need feature level 15: see `helix-server cluster raise-level`"));
            }
            Side::Helix.check(code, None)?;
        }
    }
    Ok(())
}
