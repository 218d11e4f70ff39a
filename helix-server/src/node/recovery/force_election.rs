//! Answers `helix-server recover`: finds the groups that the request names, and asks their shards. Where no
//! election can succeed, force means a takeover.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use helix_api::handlers::Services;
use helix_broker::broker::Broker;
use helix_broker::coordinator::schema_registry::note_possible_loss;
use helix_broker::recovery::gaps::{self, Earlier};
use helix_broker::recovery::plan::{self, Patience};
use helix_broker::recovery::survey;
use helix_platform::ids::NodeId;
use helix_platform::levels::Level;
use helix_platform::ops::reports::force_election::{
    Forced, GroupReport, RecoverRequest, RecoverResponse, Selection,
};
use helix_platform::ops::reports::recovery_plan::{Gap, GroupPlan};
use helix_raft::{GroupId, ReplicaId, planted};
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::controller::image::internal_topics::{GROUPS_TOPIC, SCHEMAS_TOPIC};
use helix_replication::controller::image::{ClusterImage, ReplicaAssignment};
use helix_replication::controller::levels;
use helix_replication::controller::levels::migration;
use helix_replication::controller::recovery::takeover_rules::Standing;
use helix_replication::shard::mailbox::{Damage, ReplicaStatus};
use tokio::time::Instant;

use super::force_repair::{self, Order};
use super::takeover::{Hosted, forced, given_up, history};

/// The command names the rest when it runs on their nodes.
const MAX_NAMED_ELSEWHERE: usize = 100;
const METADATA_FIRST: &str =
    "new schema ids must skip those that may be lost: run this again once the metadata has a leader";
const GROUPS_TIME: Duration = Duration::from_secs(4);
const LEADERS_PAUSE: Duration = Duration::from_millis(100);
const METADATA_BY_NAME: &str = "most disks with the metadata were replaced. If a volume is only not mounted, mount it. Otherwise use --metadata";

/// Finds groups by name, and asks their shards.
#[derive(Clone, Default)]
pub(crate) struct Recovery {
    member: Arc<OnceLock<(ReplicaId, Weak<Services>)>>,
}

impl Recovery {
    /// The node has found its cluster.
    pub(crate) fn join(&self, me: ReplicaId, services: &Arc<Services>) {
        // A node joins only once.
        let _set = self.member.set((me, Arc::downgrade(services)));
    }

    /// Reports on the requested groups, and forces elections or takeovers if the request says so.
    pub(crate) async fn answer(self, request: RecoverRequest) -> Result<RecoverResponse, String> {
        let member = self.member.get().and_then(|(me, services)| Some((*me, services.upgrade()?)));
        let (me, services) = member.ok_or("the node doesn't know its groups yet: see /health/ready")?;
        let (broker, image) = (&*services.broker, services.broker.image());
        migration::check_recoverable(&image, broker.parts.config.started())?;
        let selected =
            select(&image, &request.groups).map_err(|unknown| match image.broker_of_replica(me) {
                Some(_) => unknown,
                None => format!("this node has not registered yet, so for it {unknown}: see /health/ready"),
            })?;
        let order = Order { force: request.force, is_named: request.groups != Selection::All };
        let (of_groups, earlier) = match order.force {
            true => (
                force_groups(broker, &image, order, selected.as_ref()).await,
                record_losses(&services, selected.as_ref()).await?,
            ),
            false => Default::default(),
        };
        let mut reports = attend(broker, &image, order, selected.as_ref(), &BTreeSet::new()).await;
        reports.extend(of_groups);
        let refused: BTreeSet<GroupId> = earlier
            .groups()
            .filter(|group| !reports.get(group).is_some_and(GroupReport::is_forced))
            .collect();
        for group in earlier.groups().filter(|it| !refused.contains(it)) {
            reports.entry(group).and_modify(|it| it.name += &remark_on_gap(broker, group));
        }
        if let Some(metadata) = reports.get_mut(&METADATA_GROUP).filter(|it| it.is_forced())
            && image.levels().helix() >= Level::RECOVERIES
        {
            metadata.name += " (retention and compaction then wait for `helix-server cluster release`)";
        }
        earlier.restore(broker, &refused).await;
        let elsewhere = waiting_elsewhere(broker, &image, selected.as_ref(), &reports);
        Ok(RecoverResponse { groups: reports.into_values().collect(), elsewhere })
    }
}

/// Forces the selected partitions of the groups' topic, and gives them time to load: gaps exceed their
/// offsets.
async fn force_groups(
    broker: &Broker,
    image: &ClusterImage,
    order: Order,
    selected: Option<&BTreeSet<GroupId>>,
) -> BTreeMap<GroupId, GroupReport> {
    let all = image.topic_named(GROUPS_TOPIC).into_iter().flat_map(|it| &it.partitions).map(|it| it.group);
    let groups = all.filter(|group| selected.is_none() && broker.running_leader(*group).is_none()).collect();
    let mut reports = attend(broker, image, order, Some(&groups), &BTreeSet::new()).await;
    reports.retain(|_, it| it.is_forced());
    let until = Instant::now() + GROUPS_TIME;
    while Instant::now() < until && reports.keys().any(|group| broker.running_leader(*group).is_none()) {
        tokio::time::sleep(LEADERS_PAUSE).await;
    }
    reports
}

/// Records the losses that a plan would show for the selected partitions of this node.
async fn record_losses(services: &Services, selected: Option<&BTreeSet<GroupId>>) -> Result<Earlier, String> {
    let broker = &*services.broker;
    let mut plan = plan::make(broker, &BTreeSet::new(), Patience::Short).await;
    let is_here = |it: &GroupPlan| it.copies.iter().any(|copy| copy.node == Some(broker.node()));
    plan.partitions.retain(|it| is_here(it) && selected.is_none_or(|groups| groups.contains(&it.group)));
    // Without a leader of the metadata, no takeover of a partition succeeds.
    if plan.metadata.is_some() {
        return Ok(Earlier::default());
    }
    gaps::add_to(&mut plan, services.readings(), Gap::default()).await;
    let recorded = gaps::record(broker, &Vec::from_iter(&plan.partitions)).await;
    recorded.map_err(|error| format!("can't record the losses, so nothing was forced: {error}"))
}

/// Forces these groups for `helix-server cluster recover`, without the replicas of the lost nodes.
pub(super) async fn for_plan(
    broker: &Broker,
    groups: Vec<GroupId>,
    lost: BTreeSet<NodeId>,
) -> Result<Vec<(GroupId, Forced)>, String> {
    if let Some(node) =
        survey::heard_nodes(broker).intersection(&lost).next().filter(|_| !planted("heard-node-is-lost"))
    {
        return Err(format!("it hears node {node}, which is therefore not lost"));
    }
    if broker.image().levels().helix() >= Level::RECOVERIES && !groups.contains(&METADATA_GROUP) {
        // A partition must know of its gap before it has a leader.
        broker
            .controller()
            .catch_up()
            .await
            .map_err(|error| format!("its metadata may be behind: {error}"))?;
    }
    let (order, groups) = (Order { force: true, is_named: true }, BTreeSet::from_iter(groups));
    let reports = attend(broker, &broker.image(), order, Some(&groups), &lost).await;
    Ok(reports.into_iter().filter_map(|(group, report)| Some((group, report.forced?))).collect())
}

/// Reports on the selected groups, and forces them if that is the order.
async fn attend(
    broker: &Broker,
    image: &ClusterImage,
    order: Order,
    selected: Option<&BTreeSet<GroupId>>,
    lost: &BTreeSet<NodeId>,
) -> BTreeMap<GroupId, GroupReport> {
    let me = broker.parts.cluster.own_disk();
    let (mut hosted, mut running) = (Hosted::all(broker, image, me), running_disks(broker, image));
    for places in hosted.values_mut().map(|it| &mut it.replicas).chain([&mut running]) {
        places.retain(|place| !lost.contains(&place.node));
    }
    let (mut reports, mut stranded) = (BTreeMap::new(), Vec::new());
    let (statuses, mut held_back) = standings(broker, image, selected, order.force).await;
    for status in statuses {
        let mut report = report(image, &hosted, &status);
        if let Some(reason) = held_back.remove(&status.group) {
            reports.insert(status.group, GroupReport { forced: Some(Forced::Refused(reason)), ..report });
            continue;
        }
        if order.force && report.waits() {
            report.name += &remark_on_history(broker, status.group);
        }
        if let Some(partition) = hosted.get(&status.group) {
            attend_to_disks(broker, order, partition, &status, &mut report).await;
        }
        let assigned = match hosted.get(&status.group) {
            Some(partition) => partition.assigned(),
            None => running.iter().map(|place| place.replica).collect(),
        };
        let is_stranded =
            |it: &Standing| report.waits() && status.damage.is_none() && !it.is_electable(&assigned);
        if let Some(standing) = status.standing.filter(is_stranded) {
            // A new replica doesn't hear from the leader before that adds it.
            report.led_by = broker.live_leader(status.group).map(|node| node.get());
            report.needs_takeover = report.waits();
            let absent = hosted.get(&status.group).and_then(|partition| partition.absent);
            let is_named = order.force && order.is_named;
            report.forced = absent.filter(|_| report.waits() && !is_named).map(|node| wait_for(image, node));
            stranded.extend((report.waits() && report.forced.is_none()).then_some((status.group, standing)));
        }
        reports.insert(status.group, report);
    }
    if order.force {
        let forcing = forced::Request { broker, image, me };
        for (group, outcome) in take_over(&forcing, order.is_named, &hosted, &running, stranded).await {
            reports.entry(group).and_modify(|report| report.forced = Some(outcome));
        }
    }
    if reports.get(&METADATA_GROUP).is_some_and(|it| it.forced == Some(Forced::Begun)) {
        broker.hold_retention().await;
    }
    reports
}

/// Corruption here, or the offline directory of the other one of two replicas, keeps any election from
/// succeeding.
async fn attend_to_disks(
    broker: &Broker,
    order: Order,
    partition: &Hosted,
    status: &ReplicaStatus,
    report: &mut GroupReport,
) {
    // The election that was just forced may have ended already.
    let counts =
        |damage: &Damage| *damage == Damage::LostEnd || broker.running_leader(status.group).is_none();
    if let Some(damage) = status.damage.filter(counts) {
        report.led_by = None;
        return force_repair::answer(broker, order, partition, damage, report).await;
    }
    let offline =
        partition.replicas.iter().find(|place| broker.health().is_offline(place.replica, status.group));
    if let Some(ReplicaAssignment { node, .. }) = offline.filter(|_| report.waits() && status.voters <= 2) {
        let advice =
            format!("its log directory on node {node} is offline: see `helix-server cluster health`");
        report.forced = Some(Forced::Refused(advice));
    }
}

/// Before the registry's topic is forced, the metadata must note that. Returns its group if that fails.
async fn unprepared_registry(
    broker: &Broker,
    image: &ClusterImage,
    waiting: &BTreeSet<GroupId>,
) -> Option<GroupId> {
    let topic = image.topic_named(SCHEMAS_TOPIC).filter(|it| it.is_registry())?;
    let group = Some(topic.partitions[0].group).filter(|it| waiting.contains(it))?;
    (broker.live_leader(METADATA_GROUP).is_none() || note_possible_loss(broker, topic).await.is_err())
        .then_some(group)
}

/// Also forces the elections if that is wanted. Returns why some groups must not be forced yet.
async fn standings(
    broker: &Broker,
    image: &ClusterImage,
    selected: Option<&BTreeSet<GroupId>>,
    force: bool,
) -> (Vec<ReplicaStatus>, BTreeMap<GroupId, String>) {
    let shards = &broker.parts.shards;
    let mut all = shards.standings(selected, false).await;
    if !force {
        return (all, BTreeMap::new());
    }
    let mut waiting = BTreeSet::from_iter(all.iter().filter(|it| it.leader.is_none()).map(|it| it.group));
    let mut held_back = BTreeMap::from_iter(history::attach(broker, &waiting).await);
    let registry = unprepared_registry(broker, image, &waiting).await;
    held_back.extend(registry.map(|group| (group, METADATA_FIRST.to_owned())));
    waiting.retain(|group| !held_back.contains_key(group));
    all.retain(|it| !waiting.contains(&it.group));
    all.extend(shards.standings(Some(&waiting), true).await);
    (all, held_back)
}

/// Empty unless the store has more of a partition than this node.
fn remark_on_history(broker: &Broker, group: GroupId) -> String {
    let end = broker.image().attachments().get(&group).map(|history| history.end());
    end.filter(|end| *end > history::log_end(broker, group)).map_or_else(String::new, |end| {
        match broker.image().recoveries().continues_at(group) > end {
            true => format!(" (the store has its history up to offset {end})"),
            false => format!(
                " (continues at offset {end}, after its history in the store; reset groups that are further)"
            ),
        }
    })
}

/// Empty unless the last loss of a partition has a gap.
fn remark_on_gap(broker: &Broker, group: GroupId) -> String {
    let gap = broker.image().recoveries().losses_of(group).last().map(|it| it.gap.clone());
    let gap = gap.filter(|it| !it.is_empty() && !broker.hosted().is_mirror(group));
    gap.map_or_else(String::new, |it| format!(" (continues at offset {}, after a gap)", it.end))
}

/// Waiting loses nothing, so only a request that names the topic gives up a node that is down.
fn wait_for(image: &ClusterImage, node: NodeId) -> Forced {
    let otherwise = match image.is_draining(node) {
        true => "give up its records with --force --topic",
        false => "start it with an empty data directory",
    };
    Forced::Refused(format!(
        "node {node} is down, and may hold more: start it. Only if its disk is lost for good, {otherwise}"
    ))
}

/// Only a request that names them starts partitions empty or takes over the metadata: under `--all`, a volume
/// may just not be mounted.
async fn take_over(
    request: &forced::Request<'_>,
    is_named: bool,
    hosted: &BTreeMap<GroupId, Hosted>,
    running: &[ReplicaAssignment],
    stranded: Vec<(GroupId, Standing)>,
) -> Vec<(GroupId, Forced)> {
    let (mut outcomes, mut partitions) = (Vec::new(), Vec::new());
    for (group, standing) in stranded {
        if let Some(partition) = hosted.get(&group) {
            partitions.push((group, partition, standing));
        } else if group == METADATA_GROUP && is_named {
            outcomes.push((group, request.take_over_metadata(running, &standing).await));
        } else if group == METADATA_GROUP {
            outcomes.push((group, Forced::Refused(METADATA_BY_NAME.to_owned())));
        }
    }
    outcomes.extend(request.take_over(&partitions, is_named).await);
    outcomes
}

/// The disk with which each node runs, or has registered last. Without a leader of the metadata, a blank disk
/// can't register.
fn running_disks(broker: &Broker, image: &ClusterImage) -> Vec<ReplicaAssignment> {
    let (founded, given_up) = (&broker.parts.founded, given_up(broker, image));
    let disk = |node| {
        let connected = broker.parts.cluster.supported_by(node).map(|(disk, _)| disk);
        let registered = image.broker(node).map(|registered| registered.replica);
        Some(ReplicaAssignment { node, replica: connected.or(registered).or(founded.replica_of(node))? })
    };
    let disks = levels::nodes(founded, image).into_iter().filter_map(disk);
    disks.filter(|place| !given_up.contains(&place.replica)).collect()
}

/// Names the first selected partitions that have no leader, and no open replica on this node.
fn waiting_elsewhere(
    broker: &Broker,
    image: &ClusterImage,
    selected: Option<&BTreeSet<GroupId>>,
    here: &BTreeMap<GroupId, GroupReport>,
) -> Vec<String> {
    let is_selected = |group| selected.is_none_or(|selected| selected.contains(&group));
    let waits =
        |group| is_selected(group) && !here.contains_key(&group) && broker.running_leader(group).is_none();
    let partitions =
        image.topics().flat_map(|topic| (0..).zip(&topic.partitions).map(|one| (&topic.name, one)));
    let waiting = partitions.filter(|(_, (_, partition))| waits(partition.group));
    let lines = waiting.take(MAX_NAMED_ELSEWHERE).map(|(name, (number, partition)): (_, (u32, _))| {
        if let Some(down) = image.holders(partition).find(|place| !broker.is_running(place.node)) {
            return format!(
                "{name}-{number}: waits for a leader; first start node {}, which is down",
                down.node
            );
        }
        let nodes: Vec<String> = partition.replicas.iter().map(|place| place.node.to_string()).collect();
        format!("{name}-{number}: waits for a leader; run this command on node {}", nodes.join(" or "))
    });
    lines.collect()
}

fn select(image: &ClusterImage, selection: &Selection) -> Result<Option<BTreeSet<GroupId>>, String> {
    let (name, partition) = match selection {
        Selection::All => return Ok(None),
        Selection::Metadata => return Ok(Some([METADATA_GROUP].into())),
        Selection::Topic { name, partition } => (name, *partition),
    };
    let topic = image.topic_named(name).ok_or_else(|| format!("there is no topic {name:?}"))?;
    let Some(number) = partition else {
        return Ok(Some(topic.partitions.iter().map(|partition| partition.group).collect()));
    };
    let partition = usize::try_from(number).ok().and_then(|number| topic.partitions.get(number));
    let group = partition.map(|partition| partition.group);
    let group = group.ok_or_else(|| {
        format!("topic {name:?} has {} partition(s), but not {number}", topic.partitions.len())
    })?;
    Ok(Some([group].into()))
}

fn report(image: &ClusterImage, hosted: &BTreeMap<GroupId, Hosted>, status: &ReplicaStatus) -> GroupReport {
    let node = |replica: ReplicaId| image.broker_of_replica(replica).map(|broker| broker.node.get());
    let ReplicaStatus { group, leader, voters, answered, sound, replica, .. } = *status;
    let (last_term, last_index) = status.standing.as_ref().map(|standing| standing.last).unwrap_or_default();
    let name = match hosted.get(&group) {
        Some(partition) => &partition.name,
        None if group == METADATA_GROUP => "the cluster's metadata",
        None => "a partition of an unknown topic",
    };
    let topic = hosted.get(&group).and_then(|it| image.topic(it.topic_id));
    let is_outside = leader.is_none()
        && topic.is_some_and(|it| it.shrinks_isr())
        && status.standing.as_ref().is_some_and(|it| !it.may_campaign);
    GroupReport {
        group: group.0,
        name: format!(
            "{name}{}",
            if is_outside { " (damaged or outside the ISR: it may lack acknowledged records)" } else { "" }
        ),
        // The leader's node may be missing from this node's metadata.
        led_by: leader.map(|leader| node(leader).unwrap_or(-1)),
        voters,
        answered,
        sound,
        replica,
        last_term: last_term.0,
        last_index: last_index.0,
        needs_takeover: false,
        forced: status.forced.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_topics_are_reported() {
        let image = ClusterImage::empty();
        let topic = Selection::Topic { name: "missing".to_owned(), partition: None };
        assert_eq!(select(&image, &topic), Err("there is no topic \"missing\"".to_owned()));
        assert_eq!(select(&image, &Selection::Metadata), Ok(Some([METADATA_GROUP].into())));
        assert_eq!(select(&image, &Selection::All), Ok(None));
    }
}
