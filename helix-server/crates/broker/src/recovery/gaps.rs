//! Adds gaps to a plan, and puts its losses on record before their partitions are forced.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use futures_util::future::join_all;
use helix_platform::ids::NodeId;
use helix_platform::levels::Level;
use helix_platform::ops::reports::losses::{Lost, outside_gaps, with_loss};
use helix_platform::ops::reports::recovery_plan::{Gap, GroupPlan, Loss, Plan};
use helix_raft::GroupId;
use helix_replication::controller::commands::Command;
use helix_replication::controller::image::internal_topics::{GROUPS_TOPIC, is_coordinated};
use helix_replication::controller::image::{ClusterImage, TopicImage};
use helix_replication::controller::recovery::PartitionId;
use helix_replication::controller::recovery::rules::Readings;
use tokio::time::Instant;
use tracing::warn;

use super::gap_rules::Known;
use super::readings::{self, Sources};
use super::survey;
use crate::broker::Broker;
use crate::broker::controller::SubmitError;
use crate::coordinator::lag;
use crate::coordinator::node_call::Callee;

const ASK_TIMEOUT: Duration = Duration::from_secs(4);
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);
const PARTITIONS_PER_COMMAND: usize = 1000;

/// The responses of all nodes, by partition.
#[derive(Default)]
struct Gathered {
    committed: BTreeMap<GroupId, Vec<(String, i64)>>,
    expected: BTreeMap<GroupId, i64>,
    is_partial: bool,
}

/// Sets the groups of each partition that loses records, and where it continues.
pub async fn add_to(plan: &mut Plan, sources: Sources<'_>, wanted: Gap) {
    let (broker, image) = (&**sources.broker, sources.broker.image());
    let of_users = |it: &GroupPlan| image.topic_named(&it.topic).filter(|topic| !is_coordinated(topic));
    let losing = plan.partitions.iter().filter(|it| it.needs_consent() && of_users(it).is_some());
    let losing = BTreeSet::from_iter(losing.map(|it| it.group));
    if losing.is_empty() {
        return;
    }
    let mut gathered = gather(sources, &losing).await;
    let topics = plan.partitions.iter().filter(|it| !gathered.expected.contains_key(&it.group));
    let largest = largest_ends(broker, topics.filter_map(|it| of_users(it).map(AsRef::as_ref))).await;
    for it in plan.partitions.iter_mut().filter(|it| losing.contains(&it.group)) {
        let committed = gathered.committed.remove(&it.group).unwrap_or_default();
        // A mirror gets its lost records again, at the same offsets.
        let can_leave_gap =
            image.levels().helix() >= Level::RECOVERIES && of_users(it).is_some_and(|it| !it.is_mirror());
        if let (&Loss::Unknown { from, .. }, Gap::AtLeast(margin), true) = (&it.loss, wanted, can_leave_gap) {
            let ends = it.copies.iter().filter_map(|copy| Some(copy.offsets.as_ref()?.end));
            let offsets = ends.chain(committed.iter().map(|(_, offset)| *offset));
            let known = Known {
                from,
                offsets: offsets.chain([image.recoveries().continues_at(it.group)]).collect(),
                noted_end: image.recoveries().reached(it.group),
                expected: gathered.expected.get(&it.group).copied(),
                largest_sibling: largest.get(&it.topic).copied().unwrap_or(0),
                ..Known::default()
            };
            it.continues_at = Some(known.continues_at(margin));
        }
        it.groups = committed.into_iter().map(|(name, _)| name).collect();
    }
    plan.lacks_groups = gathered.is_partial || plan.partitions.iter().any(|it| it.topic == GROUPS_TOPIC);
}

async fn gather(sources: Sources<'_>, partitions: &BTreeSet<GroupId>) -> Gathered {
    let broker = &**sources.broker;
    let ask = async |node: NodeId| match node == broker.node() {
        true => Some(readings::of_this_node(sources, partitions.clone()).await),
        false => Callee::new(broker, node).readings(partitions.clone(), ASK_TIMEOUT).await,
    };
    let asked = Vec::from_iter(survey::heard_nodes(broker).into_iter().chain([broker.node()]).map(ask));
    let mut all = Gathered::default();
    for readings in join_all(asked).await {
        let Readings { committed, is_partial, expected } =
            readings.unwrap_or(Readings { is_partial: true, ..Readings::default() });
        all.is_partial |= is_partial;
        for (group, name, offset) in committed {
            all.committed.entry(group).or_default().push((name, offset));
        }
        for (group, count) in expected {
            all.expected.entry(group).and_modify(|it| *it = count.max(*it)).or_insert(count);
        }
    }
    all
}

/// The most offsets with records in a partition of each topic, among those with a leader.
async fn largest_ends<'a>(
    broker: &Broker,
    topics: impl Iterator<Item = &'a TopicImage>,
) -> BTreeMap<String, i64> {
    let (topics, image) = (BTreeMap::from_iter(topics.map(|it| (&it.name, it))), broker.image());
    let groups = topics.values().flat_map(|it| &it.partitions).map(|it| it.group).collect();
    let ends = lag::records_ends(broker, groups).await;
    let count = |group| {
        let end = *ends.get(&group)?;
        Some(outside_gaps(image.recoveries().losses_of(group), 0..end))
    };
    let largest = |topic: &TopicImage| topic.partitions.iter().filter_map(|it| count(it.group)).max();
    topics.into_iter().filter_map(|(name, topic)| Some((name.clone(), largest(topic)?))).collect()
}

/// What the metadata had on record before some partitions were forced.
#[derive(Default)]
pub struct Earlier(BTreeMap<GroupId, (PartitionId, Vec<Lost>)>);

/// Records the losses of these partitions. Whichever replica leads next then leaves their gaps.
pub async fn record(broker: &Broker, plans: &[&GroupPlan]) -> Result<Earlier, SubmitError> {
    let (image, at_ms) = (broker.image(), broker.env().unix_ms());
    let (mut earlier, mut changes) = (Earlier::default(), Vec::new());
    for plan in plans.iter().filter(|it| it.needs_consent() && image.levels().helix() >= Level::RECOVERIES) {
        let Some(partition) = id_of(&image, plan) else { continue };
        let before = image.recoveries().losses_of(plan.group).to_vec();
        let is_mirror = image.topic(partition.0).is_some_and(|it| it.is_mirror());
        let add = |all: Vec<Lost>, gap: Range<i64>| {
            with_loss(&all, &Lost { gap: if is_mirror { gap.start..gap.start } else { gap }, at_ms })
        };
        changes.push((partition, plan.gaps().into_iter().fold(before.clone(), add)));
        earlier.0.insert(plan.group, (partition, before));
    }
    submit(broker, changes).await.map(|()| earlier)
}

impl Earlier {
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.0.keys().copied()
    }

    /// Takes back the losses of partitions that were not forced after all.
    pub async fn restore(mut self, broker: &Broker, refused: &BTreeSet<GroupId>) {
        let changes = Vec::from_iter(refused.iter().filter_map(|group| self.0.remove(group)));
        if let Err(error) = submit(broker, changes).await {
            warn!(%error, "partitions that were not forced keep their losses on record, and will leave a gap");
        }
    }
}

fn id_of(image: &ClusterImage, plan: &GroupPlan) -> Option<PartitionId> {
    let (topic, number) = (image.topic_named(&plan.topic)?, u32::try_from(plan.partition).ok()?);
    (topic.partitions.get(number as usize)?.group == plan.group).then_some((topic.topic_id, number))
}

async fn submit(broker: &Broker, changes: Vec<(PartitionId, Vec<Lost>)>) -> Result<(), SubmitError> {
    for part in changes.chunks(PARTITIONS_PER_COMMAND) {
        let command = Command::SetLosses(part.to_vec());
        broker.controller().submit_until(command, Instant::now() + RECORD_TIMEOUT).await?;
    }
    Ok(())
}
