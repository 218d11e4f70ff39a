//! Lets plans follow the facts: heals dead nodes, finds other targets for copies that can't go on, and
//! spreads partitions again that a temporary reassignment has cost a rack.

use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::broker::controller::SubmitError;
use helix_broker::broker::moves::load::Detail;
use helix_broker::broker::moves::planning::{Facts, SUBMIT_TIMEOUT};
use helix_platform::ids::NodeId;
use helix_raft::{GroupId, planted};
use helix_replication::controller::commands::Command;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::moves::balance::Wish;
use helix_replication::controller::moves::healing::{self, Outages};
use helix_replication::controller::moves::room::NewReplica;
use helix_replication::controller::moves::{Reason, Reassignment};
use helix_replication::controller::nodes::states::NodeState;
use tokio::time::Instant;
use tracing::{info, warn};

/// A target that only restarts keeps what it has copied.
const TARGET_LOST_AFTER: Duration = Duration::from_secs(30);

/// Replicas to replace.
type Wishes = Vec<(GroupId, NodeId, Wish)>;

struct Review<'a> {
    broker: &'a Broker,
    image: &'a ClusterImage,
    down: Outages,
}

/// Makes at most one plan, because the next one must know of it.
pub(super) async fn review(broker: &Broker, image: &ClusterImage) -> Result<(), SubmitError> {
    let review = Review { broker, image, down: broker.outages(image) };
    let _has_acted = review.welcome_back().await?
        || review.heal().await?
        || review.redirect().await?
        || review.spread().await?;
    Ok(())
}

/// Each step returns whether it has changed anything.
impl Review<'_> {
    async fn set_dead(&self, node: NodeId, is_dead: bool) -> Result<bool, SubmitError> {
        let command = Command::SetDead(node, is_dead);
        self.broker.controller().submit_until(command, Instant::now() + SUBMIT_TIMEOUT).await.map(|_| true)
    }

    async fn replace(&self, facts: Facts, wishes: Wishes) -> Vec<Reassignment> {
        let wishes =
            Vec::from_iter(wishes.into_iter().map(|(group, node, wish)| (facts.places[&group], node, wish)));
        self.broker.plan(&Arc::new(facts), move |balancer| balancer.replace(&wishes)).await
    }

    /// After a start, all nodes count as alive for a moment. So one that is back must respond, or have a witness.
    async fn welcome_back(&self) -> Result<bool, SubmitError> {
        for &node in self.image.intents().dead.iter().filter(|node| !self.down.contains_key(node)) {
            let asked = self.broker.parts.leader_requests.load(
                node,
                Detail::Sums,
                Instant::now() + SUBMIT_TIMEOUT / 5,
            );
            if (!self.broker.is_alive(node) && self.broker.is_running(node)) || asked.await.is_some() {
                info!(%node, "a node is back: healing ends, and it gets its share again");
                return self.set_dead(node, false).await;
            }
        }
        Ok(false)
    }

    async fn heal(&self) -> Result<bool, SubmitError> {
        let (image, after) = (self.image, self.broker.config().heal_after());
        let is_due = |node: &NodeId| {
            !image.is_draining(*node) && healing::check(image, &self.down, after, *node).is_ok()
        };
        // With three nodes or fewer, nobody could take its vote, or would wait for it.
        let is_large = image.staying_nodes().count() > 3;
        for node in self.down.keys().copied().filter(is_due) {
            let plan = self.without(node).await;
            if !image.is_dead(node) && (!plan.is_empty() || is_large) {
                warn!(%node, "healing: a node has been down for too long, and others take its replicas");
                self.set_dead(node, true).await?;
            }
            if self.broker.carry_out(plan, Reason::Nodes).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Plans for the partitions of a node that work without it.
    async fn without(&self, node: NodeId) -> Vec<Reassignment> {
        let partitions =
            self.image.topics().flat_map(|topic| topic.partitions.iter().map(move |it| (topic, it)));
        let movable = partitions.filter(|(topic, partition)| {
            let nodes = partition.target_nodes();
            let works = nodes.len() > 2
                || (nodes.len() == 2 && topic.shrinks_isr())
                || self.image.moves().of(partition.group).is_some();
            nodes.contains(&node)
                && works
                && self.has_spare(&nodes)
                && self.broker.running_leader(partition.group).is_some()
        });
        let wishes: Wishes = movable.map(|(_, partition)| (partition.group, node, Wish::AnyNode)).collect();
        if wishes.is_empty() {
            return Vec::new();
        }
        let mut facts = self.broker.facts(self.image).await;
        wishes.iter().for_each(|(group, ..)| facts.partitions[facts.places[group]].is_healing = true);
        if facts.responds(node) { Vec::new() } else { self.replace(facts, wishes).await }
    }

    fn has_spare(&self, nodes: &[NodeId]) -> bool {
        self.image.staying_nodes().any(|node| !nodes.contains(&node) && !self.down.contains_key(&node))
    }

    /// The balance does without a move that is blocked. Other moves need another node.
    async fn redirect(&self) -> Result<bool, SubmitError> {
        if self.image.moves().iter().all(|(_, one)| one.reason == Reason::Operator)
            || planted("plan-is-final")
        {
            return Ok(false);
        }
        let facts = self.broker.facts(self.image).await;
        let of = |reason| facts.disks.copies.iter().filter(move |copy| self.chooser(copy) == Some(reason));
        let blocked = of(Reason::Balance).filter(|copy| self.is_blocked(copy));
        let cancelled: Vec<_> =
            blocked.map(|copy| facts.reassignment(facts.places[&copy.group], None)).collect();
        let joining = Vec::from_iter(
            self.image.staying_nodes().filter(|it| self.image.node_state(*it) == NodeState::Joining),
        );
        let wish = |copy: &NewReplica| match copy.has_begun || copy.fits.is_none() {
            _ if self.is_blocked(copy) => Wish::AnyNode,
            true => Wish::Better(Vec::new()),
            false => Wish::Better(joining.clone()),
        };
        let wishes = of(Reason::Nodes).map(|copy| (copy.group, copy.place.node, wish(copy))).collect();
        Ok(self.broker.carry_out(cancelled, Reason::Balance).await?
            || self.broker.carry_out(self.replace(facts, wishes).await, Reason::Nodes).await?)
    }

    /// Who has chosen the node of a copy.
    fn chooser(&self, copy: &NewReplica) -> Option<Reason> {
        let temporary = self
            .image
            .intents()
            .temporary_reassignments
            .get(&copy.group)
            .filter(|it| it.nodes.contains(&copy.place.node));
        let earlier =
            temporary.and_then(|temporary| temporary.reason).filter(|reason| *reason == Reason::Operator);
        earlier.or(self.image.moves().of(copy.group).map(|one| one.reason))
    }

    fn is_blocked(&self, copy: &NewReplica) -> bool {
        copy.fits == Some(false)
            || self.down.get(&copy.place.node).is_some_and(|time| *time >= TARGET_LOST_AFTER)
    }

    async fn spread(&self) -> Result<bool, SubmitError> {
        let (image, mut wishes) = (self.image, Wishes::new());
        for (&group, &(topic_id, number)) in image.intents().crowded.iter() {
            let partition = image.topic(topic_id).and_then(|topic| topic.partitions.get(number as usize));
            let nodes = partition.map(|partition| partition.target_nodes()).unwrap_or_default();
            let is_calm =
                image.moves().of(group).is_none() && nodes.iter().all(|it| !self.down.contains_key(it));
            if is_calm && image.is_crowded(&nodes) && self.has_spare(&nodes) {
                wishes.extend(nodes.into_iter().rev().map(|node| (group, node, Wish::Better(Vec::new()))));
            }
        }
        if wishes.is_empty() {
            return Ok(false);
        }
        self.broker
            .carry_out(self.replace(self.broker.facts(image).await, wishes).await, Reason::Balance)
            .await
    }
}
