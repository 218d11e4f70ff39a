//! Collects the copies of all groups without a leader, and puts the decisions together.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::net::IpAddr;
use std::time::Duration;

use futures_util::future::join_all;
use helix_platform::config::access::listeners::SecurityProtocol;
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::ids::{METADATA_GROUP, NodeId};
use helix_platform::levels::Level;
use helix_platform::ops::reports::recovery_plan::{
    Choice, CopyState, GroupPlan, Loss, Plan, Port, PortKind, disk_digest,
};
use helix_raft::{GroupId, ReplicaId, planted};
use helix_replication::controller::image::hosted::Named;
use helix_replication::controller::image::internal_topics::{TRANSACTIONS_TOPIC, is_coordinated};
use helix_replication::controller::image::{ClusterImage, PartitionImage, TopicImage};
use helix_replication::controller::levels;
use helix_replication::controller::recovery::rules::{Facts, Holder, Replica, Survey};
use tokio::time::{Instant, timeout};

use super::{stored, survey};
use crate::broker::Broker;
use crate::coordinator::node_call::Callee;

/// A node that only restarts is back sooner.
pub(crate) const LOST_AFTER: Duration = Duration::from_secs(5);

/// How long the nodes may take, and then the store. What is later counts as unknown.
#[derive(Clone, Copy)]
pub enum Patience {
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

pub async fn make(broker: &Broker, lost: &BTreeSet<NodeId>, patience: Patience) -> Plan {
    let image = broker.image();
    let cluster = Cluster::ask(broker, &image, lost, patience).await;
    let mut plan = Plan { corrupt: cluster.corrupt_partitions(), ..cluster.of_lost_nodes(broker) };
    let offline = cluster.offline_partitions(broker);
    if !cluster.led.contains(&METADATA_GROUP) {
        plan.metadata =
            Some(group_plan("", 0, METADATA_GROUP, &cluster.metadata_facts(&broker.parts.founded)));
        plan.unknown_node = cluster.unknown_node_ahead(broker, patience).await;
    } else if !offline.is_empty() {
        plan.unregistered = cluster.unregistered_nodes();
    } else if !image.was_taken_over() {
        return plan;
    }
    let may_have_lost_entries = may_have_lost_entries(&image, plan.metadata.as_ref());
    let mut histories =
        stored::look_up(broker, &offline, may_have_lost_entries, Instant::now() + patience.limit()).await;
    for (topic, number, partition) in offline {
        let facts = Facts {
            stored: histories.of_groups.remove(&partition.group).unwrap_or_default(),
            may_have_shrunk: may_have_shrunk(&image, plan.metadata.as_ref(), topic, partition.group),
            ..cluster.facts_of(partition)
        };
        plan.partitions.push(group_plan(&topic.name, number, partition.group, &facts));
    }
    plan.partitions.sort_by(|one, other| (&one.topic, one.partition).cmp(&(&other.topic, other.partition)));
    Plan {
        closed_nodes: closed_nodes(broker, &plan),
        forgotten_topics: histories.forgotten_topics,
        keeps_forgotten_topics: true,
        has_transactions: image.topic_named(TRANSACTIONS_TOPIC).is_some(),
        ..plan
    }
}

fn may_have_lost_entries(image: &ClusterImage, metadata: Option<&GroupPlan>) -> bool {
    metadata.is_some_and(|it| it.loss != Loss::None) || image.was_taken_over()
}

/// Metadata that may have lost entries can't rule out the setting, a vote or a takeover.
fn may_have_shrunk(
    image: &ClusterImage,
    metadata: Option<&GroupPlan>,
    topic: &TopicImage,
    group: GroupId,
) -> bool {
    let is_vote_unknown = metadata.is_some() || image.arbiter().suspended().contains(&group);
    (may_have_lost_entries(image, metadata) && !planted("old-metadata-is-trusted"))
        || (topic.shrinks_isr() && is_vote_unknown)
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
        continues_at: None,
        groups: BTreeSet::new(),
    }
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

    /// A node can have joined after the last entry that this one has. One that is still blank doesn't count.
    async fn unknown_node_ahead(&self, broker: &Broker, patience: Patience) -> Option<NodeId> {
        let last_entry = |replica: &Replica| replica.standing.as_ref().map(|it| it.last);
        let known =
            self.nodes.iter().filter_map(|node| last_entry(self.waiting.get(&(*node, METADATA_GROUP))?));
        let (newest_known, link) = (known.max().unwrap_or_default(), &broker.parts.cluster);
        let is_unknown = |node: &NodeId| !self.nodes.contains(node) && link.supported_by(*node).is_some();
        let ask = async |node: NodeId| {
            let survey = Callee::new(broker, node).survey(patience.limit()).await?;
            let (_, replica) = survey.waiting.iter().find(|(group, _)| *group == METADATA_GROUP)?;
            (last_entry(replica)? > newest_known && !planted("joined-node-is-ignored")).then_some(node)
        };
        let asked = Vec::from_iter(link.nodes().into_iter().filter(is_unknown).map(ask));
        join_all(asked).await.into_iter().flatten().next()
    }

    /// A process registers only once, so it doesn't notice if a recovery takes that back.
    fn unregistered_nodes(&self) -> BTreeSet<NodeId> {
        let unknown = self.disks.iter().filter(|(_, disk)| self.image.broker_of_replica(**disk).is_none());
        unknown.map(|(node, _)| *node).collect()
    }

    fn offline_partitions(&self, broker: &Broker) -> Vec<Named<'a>> {
        let mut offline = Vec::new();
        for topic in self.image.topics() {
            let waiting = (0..).zip(&topic.partitions).filter(|(_, it)| self.is_offline(broker, it));
            offline.extend(waiting.map(|(number, partition)| (topic, number, partition)));
        }
        offline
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

    fn facts_of(&self, partition: &PartitionImage) -> Facts {
        let (image, group) = (self.image, partition.group);
        Facts {
            holders: image.holders(partition).map(|it| self.holder(it.node, it.replica, group)).collect(),
            last_takeover: image.takeovers().of(group),
            is_moving_pair: image.moves().of(group).is_some() && image.expected_in_sync(partition) == 2,
            ..Facts::default()
        }
    }

    /// Every node has the metadata, on the disk that it runs with.
    fn metadata_facts(&self, founded: &FoundedCluster) -> Facts {
        let holder = |node: &NodeId| {
            let disk = self.disks.get(node).copied().unwrap_or(ReplicaId(0));
            let mut holder = self.holder(*node, disk, METADATA_GROUP);
            // Without a quorum, a new disk can't register.
            let known = self.image.broker(*node).map(|it| it.replica).or(founded.replica_of(*node));
            holder.has_former_disk |= known.is_some_and(|known| known != disk);
            holder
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
        let settings =
            broker.live_config().bequest(&self.image.all_settings(), &lost, self.image.broker_configs(None));
        let silent = self.nodes.iter().filter(|node| self.heard_by(**node).is_none());
        Plan {
            ports: silent.flat_map(|node| self.ports_of(broker, *node)).collect(),
            finishes_itself: self.image.levels().helix() >= Level::RECOVERIES,
            is_holding: self.image.recoveries().is_holding(),
            lost,
            settings,
            heard,
            is_early,
            cancelled_drains,
            reassigned: affected.len(),
            with_fewer_replicas,
            ..Plan::default()
        }
    }

    fn ports_of(&self, broker: &Broker, node: NodeId) -> Vec<Port> {
        let Some((registered, details)) = self.image.broker(node).zip(self.image.details(node)) else {
            return Vec::new();
        };
        let port = |host: &str, port, kind| Port {
            node,
            host: host.to_owned(),
            port,
            kind,
            disk_digest: disk_digest(broker.cluster_id(), registered.replica),
        };
        let kafka = details.listeners.iter().map(|listener| {
            let has_tls = SecurityProtocol::named(&listener.protocol).is_some_and(SecurityProtocol::has_tls);
            port(
                &listener.host,
                listener.port,
                if has_tls { PortKind::KafkaWithTls } else { PortKind::Kafka },
            )
        });
        let mut all = Vec::from_iter(kafka);
        if let Some(http) = self.image.settings_of(node).and_then(|it| it.declared.http_address()) {
            let is_wildcard = http.host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified());
            let advertised =
                details.listeners.iter().map(|it| &it.host).chain(details.peer.iter().map(|it| &it.0));
            let hosts = if is_wildcard { advertised.collect() } else { BTreeSet::from([&http.host]) };
            all.extend(hosts.into_iter().map(|host| port(host, http.port, PortKind::Http)));
        }
        all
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
