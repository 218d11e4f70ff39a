//! Lets the cluster follow its nodes: chooses the voters of the metadata, empties and removes draining nodes,
//! grows internal topics, and gives new nodes their share. Only the leader of the metadata does that, and keeps
//! nothing that its successor would need.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use helix_broker::broker::Broker;
use helix_broker::broker::moves::planning::SUBMIT_TIMEOUT;
use helix_platform::config::moves::Balance;
use helix_platform::ops::conditions::Fitness;
use helix_replication::controller::commands::{BaseCommand, METADATA_GROUP};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::image::internal_topics::{
    GROUPS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC_ID,
};
use helix_replication::controller::moves::Reason;
use helix_replication::controller::nodes::states::NodeState;
use helix_replication::controller::nodes::voters;
use tokio::time::Instant;
use tracing::{debug, info};

use super::replanning;

const INTERVAL: Duration = Duration::from_millis(500);
/// The pause after a plan that has found nothing to do, while something is left.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Time between two plans with `helix.balance=always`.
const BALANCE_INTERVAL: Duration = Duration::from_secs(60);
/// A review may ask for the size of each replica, so a large cluster has fewer.
const REVIEW_PAUSE_PER_REPLICA: Duration = Duration::from_micros(200);
/// Leaderships that are handed over at the same time.
const MAX_TRANSFERS: usize = 64;

pub(crate) struct ClusterReconciler {
    broker: Arc<Broker>,
    next_plan: Instant,
    next_balance: Instant,
    next_review: Instant,
    next_regain: Instant,
}

impl ClusterReconciler {
    pub(crate) fn new(broker: Arc<Broker>) -> Self {
        let now = Instant::now();
        Self {
            broker,
            next_plan: now,
            next_balance: now + BALANCE_INTERVAL,
            next_review: now,
            next_regain: now,
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(mut self) {
        loop {
            tokio::time::sleep(INTERVAL).await;
            let image = self.broker.image();
            self.hand_over().await;
            self.broker.metrics().healing(image.intents().dead.len());
            if self.broker.leader_node(METADATA_GROUP) != Some(self.broker.node()) {
                continue;
            }
            if let Some(voters) = voters::next(&image, |node| self.broker.is_alive(node)) {
                info!(?voters, "choosing the voters of the cluster's metadata");
                self.submit(BaseCommand::SetVoters(voters)).await;
            }
            self.remove_drained(&image).await;
            if Instant::now() >= self.next_regain && self.regain(&image).await {
                continue;
            }
            if Instant::now() >= self.next_plan {
                self.plan(&image).await;
            }
            if Instant::now() >= self.next_review {
                self.review().await;
            }
        }
    }

    async fn review(&mut self) {
        let image = self.broker.image();
        if let Err(error) = replanning::review(&self.broker, &image).await {
            debug!(%error, "cannot change the plans now");
        }
        let replicas: usize = image.brokers().map(|it| image.load_of(it.node).replicas).sum();
        self.next_review = Instant::now() + RETRY_PAUSE.max(REVIEW_PAUSE_PER_REPLICA * replicas as u32);
    }

    async fn submit(&self, command: BaseCommand) {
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
                self.submit(BaseCommand::SetNode { node, state: NodeState::Gone }).await;
            }
        }
    }

    /// Gives partitions the replicas back that they lack. Returns whether any begins to move.
    async fn regain(&mut self, image: &Arc<ClusterImage>) -> bool {
        let running = image.staying_nodes().filter(|node| self.broker.is_running(*node)).count();
        let topics = image.topics().take_while(|_| running > 1 && image.recoveries().has_factors());
        let mut partitions = topics.flat_map(|topic| &topic.partitions);
        let is_due = partitions.any(|it| self.broker.regained_factor(image, it, running).is_some());
        self.next_regain =
            Instant::now() + RETRY_PAUSE.max(REVIEW_PAUSE_PER_REPLICA * image.partition_count() as u32);
        if !is_due {
            return false;
        }
        let facts = Arc::new(self.broker.facts(image).await);
        let plan = self.broker.plan(&facts, |it| it.regain()).await;
        self.broker.carry_out(plan, Reason::Nodes).await == Ok(true)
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
        let facts = Arc::new(self.broker.facts(image).await);
        let (plan, reason) = match balance {
            _ if needs_nodes => (self.broker.plan(&facts, |it| it.resize()).await, Reason::Nodes),
            Balance::Off => (Vec::new(), Reason::Balance),
            _ => (self.broker.plan(&facts, |it| it.spread()).await, Reason::Balance),
        };
        if self.broker.carry_out(plan, reason).await != Ok(false) {
            return;
        }
        (self.next_plan, self.next_balance) =
            (Instant::now() + RETRY_PAUSE, Instant::now() + BALANCE_INTERVAL);
        // Partitions with a replica on a silent node have stayed where they are.
        let is_complete = balance == Balance::Off
            || image.staying_nodes().all(|node| facts.responds(node) || image.is_dead(node));
        for node in joining.into_iter().filter(|node| !needs_nodes && is_complete && facts.responds(*node)) {
            info!(%node, "a new node has its share of the replicas");
            self.submit(BaseCommand::SetNode { node, state: NodeState::Active }).await;
        }
    }

    fn has_small_internal_topic(&self, image: &ClusterImage) -> bool {
        let topics = [
            image.topic_named(GROUPS_TOPIC),
            image.topic_named(SCHEMAS_TOPIC),
            image.topic(TRANSACTIONS_TOPIC_ID),
        ];
        topics.into_iter().flatten().any(|topic| {
            let wanted = self.broker.wanted_replicas(topic, image.staying_nodes().count());
            topic
                .partitions
                .iter()
                .any(|partition| partition.replicas.len() < wanted(partition.replicas.len()))
        })
    }

    /// Tries once for each partition that has arrived. Where that fails, leaderships return as after a restart.
    async fn hand_over(&self) {
        let (broker, mut transfers) = (&*self.broker, Vec::new());
        let deadline = Instant::now() + SUBMIT_TIMEOUT;
        broker.parts.planned.lock().retain(|&(topic_id, number)| {
            let image = broker.image();
            let found = image.topic(topic_id).filter(|it| broker.returns_leaders(it)).and_then(|topic| {
                let partition = topic.partitions.get(number as usize)?;
                Some((partition.group, broker.preferred_leader(topic, partition, Fitness::Fit)?))
            });
            let Some((group, preferred)) = found else { return false };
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
