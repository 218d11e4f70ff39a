//! Lets the cluster follow its nodes: chooses the voters of the metadata, empties and removes draining nodes,
//! grows internal topics, and gives new nodes their share. Only the leader of the metadata does that, and keeps
//! nothing that its successor would need.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use helix_raft::GroupId;
use tokio::time::Instant;
use tracing::{debug, info};
use uuid::Uuid;

use crate::broker::Broker;
use crate::broker::load::{Detail, NodeLoad};
use crate::config::moves::Balance;
use crate::controller::balance::{self, Balancer};
use crate::controller::commands::{METADATA_GROUP, MetadataCommand};
use crate::controller::image::{ClusterImage, TopicImage};
use crate::controller::internal_topics::{GROUPS_TOPIC, TRANSACTIONS_TOPIC_ID};
use crate::controller::moves::{Reason, Reassignment};
use crate::controller::node_states::NodeState;
use crate::controller::voters;
use crate::ids::NodeId;
use crate::levels::Level;

const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a plan that has found nothing to do, while something is left.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Time between two plans with `helix.balance=always`.
const BALANCE_INTERVAL: Duration = Duration::from_secs(60);
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// Leaderships that are handed over at the same time.
const MAX_TRANSFERS: usize = 64;

pub(super) struct Steward {
    broker: Arc<Broker>,
    next_plan: Instant,
    next_balance: Instant,
    /// Partitions that it has moved. Their preferred leaders need not wait as those of restarted nodes do.
    moved: BTreeSet<(Uuid, u32)>,
}

/// The input of a plan, and the partition that each place in it stands for.
struct Survey {
    nodes: Vec<balance::Node>,
    partitions: Vec<balance::Partition>,
    names: Vec<(Uuid, u32)>,
}

impl Steward {
    pub(super) fn new(broker: Arc<Broker>) -> Self {
        let now = Instant::now();
        Self { broker, next_plan: now, next_balance: now + BALANCE_INTERVAL, moved: BTreeSet::new() }
    }

    /// Runs until it is dropped.
    pub(super) async fn run(mut self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let image = self.broker.image();
            self.hand_over(&image).await;
            if image.levels().helix() < Level::MOVES
                || self.broker.leader_node(METADATA_GROUP) != Some(self.broker.node())
            {
                continue;
            }
            if let Some(voters) = voters::next(&image, |node| self.broker.is_alive(node)) {
                info!(?voters, "choosing the voters of the cluster's metadata");
                self.submit(MetadataCommand::SetVoters(voters)).await;
            }
            self.remove_drained(&image).await;
            if Instant::now() >= self.next_plan {
                self.plan(&image).await;
            }
        }
    }

    async fn submit(&self, command: MetadataCommand) {
        if let Err(error) = self.broker.controller().submit(command, SUBMIT_TIMEOUT).await {
            debug!(%error, "cannot change the nodes now");
        }
    }

    async fn remove_drained(&self, image: &ClusterImage) {
        for broker in image.brokers().filter(|broker| image.is_draining(broker.node)) {
            let node = broker.node;
            if image.is_voter(node) || image.held_by(node) > 0 {
                continue;
            }
            let quorum = self.broker.parts.shards.quorum(METADATA_GROUP).await;
            let members = quorum.iter().flat_map(|quorum| &quorum.members).filter(|member| member.is_voter);
            if BTreeSet::from_iter(members.map(|member| member.replica))
                == BTreeSet::from_iter(image.voting_disks())
            {
                info!(%node, "removing a drained node from the cluster");
                self.submit(MetadataCommand::SetNode { node, state: NodeState::Gone }).await;
            }
        }
    }

    /// What nodes need comes before the balance.
    async fn plan(&mut self, image: &Arc<ClusterImage>) {
        let in_state = |state| {
            image.brokers().map(|broker| broker.node).filter(move |it| image.node_state(*it) == state)
        };
        let needs_nodes = in_state(NodeState::Draining).any(|node| image.load_of(node).replicas > 0)
            || self.has_small_internal_topic(image);
        let is_busy = in_state(NodeState::Draining).next().is_some()
            || image.moves().iter().any(|(_, one)| one.reason != Reason::Operator);
        let (joining, balance) =
            (in_state(NodeState::Joining).collect::<Vec<_>>(), self.broker.config().balance);
        let is_due =
            !joining.is_empty() || (balance == Balance::Always && Instant::now() >= self.next_balance);
        if !needs_nodes && (is_busy || !is_due) {
            return;
        }
        let loads = self.broker.loads(image, Detail::Sizes).await;
        let reason = if needs_nodes { Reason::Nodes } else { Reason::Balance };
        if (needs_nodes || balance != Balance::Off) && self.carry_out(image, &loads, reason).await {
            return;
        }
        (self.next_plan, self.next_balance) =
            (Instant::now() + RETRY_PAUSE, Instant::now() + BALANCE_INTERVAL);
        // Partitions with a replica on a silent node have stayed where they are.
        let is_complete =
            balance == Balance::Off || image.staying_nodes().all(|node| loads.contains_key(&node));
        for node in joining.into_iter().filter(|node| !needs_nodes && is_complete && loads.contains_key(node))
        {
            info!(%node, "a new node has its share of the replicas");
            self.submit(MetadataCommand::SetNode { node, state: NodeState::Active }).await;
        }
    }

    /// The number of replicas that a partition with this many should have.
    fn wanted_replicas(&self, topic: &TopicImage, staying: usize) -> impl Fn(usize) -> usize + use<> {
        let least = self.broker.internal_replicas(topic);
        move |replicas| least.map_or(replicas, |least| replicas.max(least).min(staying))
    }

    fn has_small_internal_topic(&self, image: &ClusterImage) -> bool {
        let topics = [image.topic_named(GROUPS_TOPIC), image.topic(TRANSACTIONS_TOPIC_ID)];
        topics.into_iter().flatten().any(|topic| {
            let wanted = self.wanted_replicas(topic, image.staying_nodes().count());
            topic
                .partitions
                .iter()
                .any(|partition| partition.replicas.len() < wanted(partition.replicas.len()))
        })
    }

    /// Makes a plan and submits it. Returns whether it has any move.
    async fn carry_out(
        &mut self,
        image: &ClusterImage,
        loads: &BTreeMap<NodeId, NodeLoad>,
        reason: Reason,
    ) -> bool {
        let Survey { nodes, partitions, names } = self.survey(image, loads);
        let planned = self.broker.env().spawn_blocking(move || {
            let balancer = Balancer::new(&nodes, &partitions);
            let plan = if reason == Reason::Nodes { balancer.resize() } else { balancer.spread() };
            let reassignment = |(place, replicas): (usize, Vec<NodeId>)| {
                let ((topic_id, partition), expected) = (names[place], partitions[place].replicas.clone());
                Reassignment { topic_id, partition, replicas: Some(replicas), expected: Some(expected) }
            };
            plan.into_iter().map(reassignment).collect::<Vec<_>>()
        });
        let plan = planned.await.unwrap_or_default();
        if plan.is_empty() {
            return false;
        }
        info!(partitions = plan.len(), ?reason, "moving partitions");
        self.moved.extend(plan.iter().map(|one| (one.topic_id, one.partition)));
        self.broker.reassign(reason, plan, Instant::now() + SUBMIT_TIMEOUT).await;
        true
    }

    fn survey(&self, image: &ClusterImage, loads: &BTreeMap<NodeId, NodeLoad>) -> Survey {
        let nodes = image.brokers().map(|broker| balance::Node {
            id: broker.node,
            rack: broker.rack.clone(),
            is_draining: image.is_draining(broker.node),
            room_bytes: loads.get(&broker.node).map(|load| load.room_bytes),
        });
        let mut sizes: HashMap<GroupId, u64> = HashMap::new();
        for &(group, bytes) in loads.values().flat_map(|load| &load.sizes) {
            sizes.entry(group).and_modify(|known| *known = bytes.max(*known)).or_insert(bytes);
        }
        let mut survey = Survey { nodes: nodes.collect(), partitions: Vec::new(), names: Vec::new() };
        for (number, topic) in image.topics().enumerate() {
            let wanted = self.wanted_replicas(topic, image.staying_nodes().count());
            survey
                .names
                .extend((0..topic.partitions.len() as u32).map(|partition| (topic.topic_id, partition)));
            survey.partitions.extend(topic.partitions.iter().map(|partition| balance::Partition {
                topic: number,
                replicas: partition.target_nodes(),
                wanted: wanted(partition.replicas.len()),
                bytes: sizes.get(&partition.group).copied().unwrap_or(0),
                is_moving: image.moves().of(partition.group).is_some(),
            }));
        }
        survey
    }

    /// Tries once for each partition that has arrived. Where that fails, leaderships return as after a restart.
    async fn hand_over(&mut self, image: &ClusterImage) {
        let (broker, mut transfers) = (&*self.broker, Vec::new());
        let deadline = Instant::now() + SUBMIT_TIMEOUT;
        self.moved.retain(|&(topic_id, number)| {
            let partition = image.topic(topic_id).and_then(|topic| topic.partitions.get(number as usize));
            let Some(partition) = partition.filter(|_| broker.config().auto_leader_rebalance_enable) else {
                return false;
            };
            let (group, preferred) = (partition.group, partition.replicas[0]);
            let is_moving = image.moves().of(group).is_some();
            let leader = broker.live_leader(group).filter(|leader| !is_moving && *leader != preferred.node);
            transfers.extend(
                leader
                    .map(|leader| broker.transfer_leadership_to(leader, group, preferred.replica, deadline)),
            );
            is_moving
        });
        stream::iter(transfers).buffer_unordered(MAX_TRANSFERS).count().await;
    }
}
