//! Collects the copies of all groups without a leader, and puts the decisions together.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use helix_raft::{GroupId, ReplicaId};
use tokio::time::{Instant, timeout, timeout_at};

use super::{history, survey};
use crate::broker::Broker;
use crate::controller::image::{ClusterImage, PartitionImage, TopicImage};
use crate::controller::internal_topics::is_coordinated;
use crate::controller::levels;
use crate::controller::recovery_rules::{Facts, Holder, Replica, Stored, Survey};
use crate::coordinator::node_call::Callee;
use crate::ids::{METADATA_GROUP, NodeId};
use crate::ops::recovery_plan::{Choice, CopyState, GroupPlan, Loss, Plan};

/// A node that only restarts is back sooner.
pub(crate) const LOST_AFTER: Duration = Duration::from_secs(5);
const STORE_REQUESTS_AT_ONCE: usize = 32;

/// How long the nodes may take, and then the store. What is later counts as unknown.
#[derive(Clone, Copy)]
pub(crate) enum Patience {
    /// For pages and health checks.
    Short,
    Long,
}

impl Patience {
    const fn limit(self) -> Duration {
        match self {
            Self::Short => Duration::from_secs(1),
            Self::Long => Duration::from_secs(4),
        }
    }
}

/// The responses of all nodes.
struct Cluster<'a> {
    image: &'a ClusterImage,
    lost: &'a BTreeSet<NodeId>,
    nodes: Vec<NodeId>,
    /// The disk of each node that has responded.
    disks: BTreeMap<NodeId, ReplicaId>,
    /// The nodes that have had another disk.
    with_former_disks: BTreeSet<NodeId>,
    /// For each node that has responded, the nodes that it misses.
    down: BTreeMap<NodeId, BTreeMap<NodeId, Duration>>,
    /// Each node that another one hears, with one of those.
    heard: BTreeMap<NodeId, NodeId>,
    led: HashSet<GroupId>,
    waiting: HashMap<(NodeId, GroupId), Replica>,
    corrupt: HashSet<GroupId>,
}

pub(crate) async fn make(broker: &Broker, lost: &BTreeSet<NodeId>, patience: Patience) -> Plan {
    let image = broker.image();
    let cluster = Cluster::ask(broker, &image, lost, patience).await;
    let mut offline = Vec::new();
    for topic in image.topics() {
        let partitions = (0..).zip(&topic.partitions);
        let waiting = partitions.filter(|(_, it)| cluster.is_offline(broker, it));
        offline.extend(waiting.map(|(number, partition)| (&**topic, number, partition)));
    }
    let mut histories = histories(broker, &offline, patience).await;
    let metadata = (!cluster.led.contains(&METADATA_GROUP)).then(|| cluster.metadata_facts());
    let mut partitions = Vec::new();
    for (topic, number, partition) in offline {
        let facts = Facts {
            holders: image
                .holders(partition)
                .map(|it| cluster.holder(it.node, it.replica, partition.group))
                .collect(),
            stored: histories.remove(&partition.group).unwrap_or_default(),
            last_takeover: image.takeovers().of(partition.group),
            is_moving_pair: image.moves().of(partition.group).is_some()
                && image.expected_in_sync(partition) == 2,
            may_have_shrunk: topic.shrinks_isr()
                && (metadata.is_some() || image.arbiter().suspended().contains(&partition.group)),
        };
        partitions.push(group_plan(&topic.name, number, partition.group, &facts));
    }
    partitions.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    let metadata = metadata.map(|facts| group_plan("", 0, METADATA_GROUP, &facts));
    let plan =
        Plan { metadata, partitions, corrupt: cluster.corrupt_partitions(), ..cluster.of_lost_nodes(broker) };
    Plan { closed_nodes: closed_nodes(broker, &plan), ..plan }
}

fn closed_nodes(broker: &Broker, plan: &Plan) -> BTreeSet<NodeId> {
    let is_closed =
        |node: &NodeId| *node != broker.node() && broker.live_config().started().refuses_new_nodes();
    let forced = plan.groups().filter(|it| !matches!(it.choice, Choice::Election(_)));
    forced.flat_map(|it| it.recovering_voters().chain(it.choice.node())).filter(is_closed).collect()
}

fn group_plan(topic: &str, partition: i32, group: GroupId, facts: &Facts) -> GroupPlan {
    let (steps, choice, loss) = facts.decide();
    let former_disks = if loss == Loss::None { Vec::new() } else { facts.former_disks() };
    GroupPlan {
        topic: topic.to_owned(),
        partition,
        group,
        copies: facts.copies(),
        steps,
        former_disks,
        choice,
        loss,
    }
}

async fn histories(
    broker: &Broker,
    offline: &[(&TopicImage, i32, &PartitionImage)],
    patience: Patience,
) -> BTreeMap<GroupId, Stored> {
    let until = Instant::now() + patience.limit();
    let tiered = offline.iter().filter(|(topic, ..)| history::may_have_some(&topic.configs));
    let look_up = |group| async move {
        let stored = match timeout_at(until, history::find(broker, group)).await {
            Ok(Ok(Some(found))) => Stored::History(found.offsets),
            // The operator must see that: a store that is not mounted looks the same.
            Ok(Ok(None)) => Stored::History(0..0),
            _ => Stored::Unknown,
        };
        (group, stored)
    };
    let groups = Vec::from_iter(tiered.map(|(.., partition)| partition.group));
    stream::iter(groups).map(look_up).buffered(STORE_REQUESTS_AT_ONCE).collect().await
}

impl<'a> Cluster<'a> {
    async fn ask(
        broker: &Broker,
        image: &'a ClusterImage,
        lost: &'a BTreeSet<NodeId>,
        patience: Patience,
    ) -> Self {
        let nodes = levels::nodes(&broker.parts.founded, image);
        let down = BTreeMap::from_iter(survey::down_nodes(broker));
        let ask = async |node: NodeId| {
            let survey = match node == broker.node() {
                true => timeout(patience.limit(), survey::of_this_node(broker)).await.ok(),
                false => Callee::new(broker, node).survey(patience.limit()).await,
            };
            Some((node, survey?))
        };
        let asked = Vec::from_iter(nodes.iter().copied().filter(|node| !down.contains_key(node)).map(ask));
        let (disks, led, waiting, corrupt) = Default::default();
        let heard = survey::heard_nodes(broker).into_iter().map(|node| (node, broker.node())).collect();
        let mut cluster = Self {
            image,
            lost,
            nodes: nodes.clone(),
            disks,
            with_former_disks: image.nodes_with_former_disks(),
            down: [(broker.node(), down)].into(),
            heard,
            led,
            waiting,
            corrupt,
        };
        for (node, survey) in join_all(asked).await.into_iter().flatten() {
            let Survey { disk, led, waiting, corrupt, down, heard } = survey;
            cluster.corrupt.extend(corrupt);
            cluster.disks.insert(node, disk);
            cluster.down.insert(node, down.into_iter().collect());
            cluster.heard.extend(heard.into_iter().map(|other| (other, node)));
            cluster.led.extend(led);
            cluster.waiting.extend(waiting.into_iter().map(|(group, replica)| ((node, group), replica)));
        }
        cluster
    }

    /// Where no replica has responded, the leader's announcement counts.
    fn is_offline(&self, broker: &Broker, partition: &PartitionImage) -> bool {
        let group = partition.group;
        let is_known = self.image.holders(partition).any(|it| self.waiting.contains_key(&(it.node, group)));
        !self.led.contains(&group) && (is_known || broker.running_leader(group).is_none())
    }

    fn corrupt_partitions(&self) -> BTreeSet<(String, i32)> {
        let mut found = BTreeSet::new();
        for topic in self.image.topics() {
            for (number, PartitionImage { group, .. }) in (0..).zip(&topic.partitions) {
                if self.corrupt.contains(group) && self.led.contains(group) {
                    found.insert((topic.name.clone(), number));
                }
            }
        }
        found
    }

    /// A node that hears this one, which may be itself.
    fn heard_by(&self, node: NodeId) -> Option<NodeId> {
        self.heard.get(&node).copied().or(self.disks.contains_key(&node).then_some(node))
    }

    fn holder(&self, node: NodeId, disk: ReplicaId, group: GroupId) -> Holder {
        let replica = match self.disks.get(&node) {
            Some(running) if *running != disk => Replica::unknown(CopyState::Replaced),
            Some(_) => {
                self.waiting.get(&(node, group)).cloned().unwrap_or(Replica::unknown(CopyState::Opening))
            }
            None if self.heard_by(node).is_some() => Replica::unknown(CopyState::Silent),
            None if self.lost.contains(&node) => Replica::unknown(CopyState::Lost),
            None => Replica::unknown(CopyState::Down),
        };
        Holder { node, disk, has_former_disk: self.with_former_disks.contains(&node), replica }
    }

    /// Every node has the metadata, on the disk that it runs with.
    fn metadata_facts(&self) -> Facts {
        let holder = |node: &NodeId| {
            let disk = self.disks.get(node).copied().unwrap_or(ReplicaId(0));
            self.holder(*node, disk, METADATA_GROUP)
        };
        Facts { holders: self.nodes.iter().map(holder).collect(), ..Facts::default() }
    }

    fn of_lost_nodes(&self, broker: &Broker) -> Plan {
        let lost = BTreeSet::from_iter(self.nodes.iter().copied().filter(|node| self.lost.contains(node)));
        let heard = lost.iter().filter_map(|node| Some((*node, self.heard_by(*node)?))).collect();
        let mut outages = self.down.values().flatten().filter(|(node, _)| lost.contains(node));
        let is_early = outages.any(|(_, length)| *length < LOST_AFTER);
        let staying = self.image.staying_nodes().filter(|node| !lost.contains(node)).count();
        let cancelled_drains = self.needed_leavers(broker, &lost, staying);
        let remaining = staying + cancelled_drains.len();
        let all = self.image.topics().flat_map(|topic| &topic.partitions);
        let affected =
            Vec::from_iter(all.filter(|it| self.image.holders(it).any(|it| lost.contains(&it.node))));
        let with_fewer_replicas = affected.iter().filter(|it| it.replicas.len() > remaining).count();
        Plan {
            lost,
            heard,
            is_early,
            cancelled_drains,
            reassigned: affected.len(),
            with_fewer_replicas,
            ..Plan::default()
        }
    }

    /// The draining nodes without which a partition can't keep its number of replicas. Internal topics shrink
    /// with the cluster.
    fn needed_leavers(&self, broker: &Broker, lost: &BTreeSet<NodeId>, staying: usize) -> BTreeSet<NodeId> {
        if lost.is_empty() {
            return BTreeSet::new();
        }
        let partitions = self.image.topics().filter(|it| !is_coordinated(it)).flat_map(|it| &it.partitions);
        let needed = partitions.map(|it| it.replicas.len()).max().unwrap_or(1);
        let can_stay =
            |node: &NodeId| self.image.is_draining(*node) && !lost.contains(node) && broker.is_running(*node);
        self.image.brokers().map(|it| it.node).filter(can_stay).take(needed.saturating_sub(staying)).collect()
    }
}
