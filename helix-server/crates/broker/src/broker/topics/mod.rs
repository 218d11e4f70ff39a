//! Creates topics, and waits for the leaders of partitions.

pub mod delete_records;
mod full_disk;
mod internal;
pub mod placing;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use helix_platform::config::topic::ISR_SHRINK;
use helix_platform::config::topic::leader_racks::LeaderRacks;
use helix_platform::config::topic::tier::is_true;
use helix_platform::ids::NodeId;
use helix_platform::levels::Level;
use helix_platform::ops::reports::losses::{Extents, Lost, up_to, with_loss};
use helix_raft::{GroupId, ReplicaId};
use helix_replication::controller::commands::{BaseCommand, Command, CommandError, CommandOutcome, NewTopic};
use helix_replication::controller::image::attachments::Attachment;
use helix_replication::controller::image::internal_topics::{
    GROUPS_TOPIC, SCHEMAS_TOPIC, TRANSACTIONS_TOPIC, config_of,
};
use helix_replication::controller::image::{PartitionImage, TopicImage};
use tokio::time::Instant;
use uuid::Uuid;

use self::placing::in_parts;
use super::Broker;
use crate::broker::controller::SubmitError;

/// How long an automatic creation may take before the client has to retry.
const AUTO_CREATE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a creation waits for the next leader once the topics exist. Without this, clients would have to
/// retry.
const LEADERS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a creation waits for nodes that have not registered yet.
const FOUNDERS_TIMEOUT: Duration = Duration::from_secs(2);
/// How long after the loss of a node, or the start of this one, metadata requests may wait for new leaders.
const FAILOVER_WINDOW: Duration = Duration::from_secs(2);
/// How long a metadata request waits for a sign of life of the leaders that its response would name.
const LIVENESS_WAIT: Duration = Duration::from_millis(100);
/// How long a metadata request waits for new leaders.
const FAILOVER_WAIT: Duration = Duration::from_millis(500);

/// Partitions to add to a topic.
#[derive(Debug)]
pub struct NewPartitions {
    /// The current topic.
    pub topic: Arc<TopicImage>,
    /// The new number of partitions.
    pub total: i32,
    /// The replicas of each new partition, if the client chose them.
    pub assignments: Option<Vec<Vec<NodeId>>>,
}

impl NewPartitions {
    /// The number of partitions to add.
    pub fn added(&self) -> i32 {
        self.total.saturating_sub(self.topic.partitions.len() as i32)
    }

    /// The command that adds the partitions on these replicas.
    pub fn command(&self, assignments: Option<Vec<Vec<NodeId>>>) -> BaseCommand {
        BaseCommand::CreatePartitions { topic_id: self.topic.topic_id, total: self.total, assignments }
    }
}

/// What users must know of a topic with two replicas.
const NEEDS_BOTH: &str = "a partition with two replicas needs both, unlike in Kafka: to survive \
    the loss of a node, use three, or helix.isr.shrink.enable=true with min.insync.replicas=1";

/// Whether to skip the rest of a request because its time is up. The first part is always tried, because
/// clients may send a timeout of zero and check later.
fn is_too_late(outcomes: &[Result<CommandOutcome, SubmitError>], deadline: Instant) -> bool {
    !outcomes.is_empty() && Instant::now() >= deadline
}

/// The history of each partition of a new topic, and what may be lost after it.
pub struct Attached {
    pub history: Vec<Attachment>,
    pub losses: Option<Vec<Lost>>,
    /// The gaps within the history.
    pub earlier: Extents,
}

/// A command that creates partitions. Those that a client has placed stay where they are.
const fn creating(command: BaseCommand, is_by_hand: bool) -> Command {
    if is_by_hand { Command::ByHand(command) } else { Command::Base(command) }
}

impl Broker {
    /// What a new topic stores. The default is copied, so that a change of it weakens no existing topic.
    pub fn new_topic_configs(
        &self,
        name: &str,
        mut own: BTreeMap<String, String>,
    ) -> BTreeMap<String, String> {
        if self.config().default_isr_shrink_enable
            && ![GROUPS_TOPIC, TRANSACTIONS_TOPIC, SCHEMAS_TOPIC].contains(&name)
        {
            own.entry(ISR_SHRINK.to_owned()).or_insert_with(|| "true".to_owned());
        }
        own
    }

    /// Creates topics concurrently, and waits for a limited time until their partitions have leaders. Returns
    /// the outcomes in the order of the topics. Missing leaders are not an error. `takes_default` tells
    /// whether a topic takes the default replication factor.
    pub async fn create_topics(
        &self,
        topics: Vec<NewTopic>,
        takes_default: impl Fn(&str) -> bool,
        timeout: Duration,
    ) -> Vec<Result<CommandOutcome, SubmitError>> {
        let deadline = Instant::now() + timeout;
        let partitions =
            |topic: &NewTopic| topic.assignments.as_ref().map_or(topic.partitions, |all| all.len() as i32);
        let replicas = topics.iter().map(|topic| topic.replication_factor).max().unwrap_or(0);
        self.wait_for_founders(usize::try_from(replicas).unwrap_or(0), deadline).await;
        let mut placer = self.placer().await;
        let mut outcomes = Vec::with_capacity(topics.len());
        for mut part in in_parts(topics, partitions) {
            if is_too_late(&outcomes, deadline) {
                outcomes.extend(part.iter().map(|_| Err(SubmitError::Timeout)));
                continue;
            }
            let unplaced: Vec<_> =
                part.iter().map(|it| it.assignments.is_none().then(|| it.clone())).collect();
            for topic in part.iter_mut().filter(|topic| topic.assignments.is_none()) {
                let racks = LeaderRacks::of(&topic.configs);
                topic.assignments = placer.place(&racks, topic.partitions, topic.replication_factor, &[]);
            }
            let choice =
                self.count_chosen(part.iter().filter_map(|topic| topic.assignments.as_ref()).flatten());
            let command = |(topic, unplaced): (NewTopic, &Option<NewTopic>)| match unplaced.is_some()
                && self.default_may_grow()
                && takes_default(&topic.name)
            {
                true => Command::WithDefaultFactor(BaseCommand::CreateTopic(topic)),
                false => creating(BaseCommand::CreateTopic(topic), unplaced.is_none()),
            };
            let commands = Vec::from_iter(part.into_iter().zip(&unplaced).map(command));
            let submitted = self.controller().submit_all(commands, deadline).await;
            drop(choice);
            for (unplaced, outcome) in unplaced.into_iter().zip(submitted) {
                outcomes.push(match (unplaced, outcome) {
                    // A chosen node has begun to leave in the meantime.
                    (Some(topic), Err(SubmitError::Refused(CommandError::InvalidAssignment { .. }))) => {
                        self.controller().submit_until(BaseCommand::CreateTopic(topic).into(), deadline).await
                    }
                    (_, outcome) => outcome,
                });
            }
        }
        let created = outcomes.iter().filter_map(|outcome| match outcome {
            Ok(CommandOutcome::TopicCreated { topic_id, .. }) => Some(*topic_id),
            _ => None,
        });
        let image = self.image();
        for topic in created.clone().filter_map(|topic_id| image.topic(topic_id)) {
            let shrinks = topic.configs.get(ISR_SHRINK).is_some_and(|it| is_true(it))
                && config_of(topic, &self.config()).min_insync_replicas < 2;
            if !shrinks && topic.partitions.first().is_some_and(|partition| partition.replicas.len() == 2) {
                tracing::warn!(topic = topic.name, "{NEEDS_BOTH}");
            }
        }
        self.wait_for_leaders(created, deadline).await;
        outcomes
    }

    /// A cluster's default rises once it has three nodes.
    fn default_may_grow(&self) -> bool {
        self.cluster_size() < 3 && self.image().levels().helix() >= Level::RECOVERIES
    }

    /// Creates a topic whose partitions continue after their history in the store.
    pub async fn create_attached(
        &self,
        mut topic: NewTopic,
        Attached { history, losses, earlier }: Attached,
        timeout: Duration,
    ) -> Result<CommandOutcome, SubmitError> {
        let deadline = Instant::now() + timeout;
        let racks = LeaderRacks::of(&topic.configs);
        topic.assignments =
            self.placer().await.place(&racks, topic.partitions, topic.replication_factor, &[]);
        let all_losses = Vec::from_iter(earlier.iter().filter_map(|(number, extent)| {
            let new = losses.as_ref()?.get(*number as usize)?;
            Some(((topic.topic_id, *number), with_loss(&up_to(&extent.losses, new.gap.start), new)))
        }));
        let command = match losses {
            Some(losses) => Command::CreateAfterLoss(topic, history, losses),
            None => Command::CreateAttached(topic, history),
        };
        let outcome = self.controller().submit_until(command, deadline).await?;
        self.submit_in_parts(&all_losses, Command::SetLosses).await.map(|()| outcome)
    }

    /// The first node of a new cluster may serve clients a moment before the others have registered. Waits for
    /// a limited time until enough have.
    async fn wait_for_founders(&self, needed: usize, deadline: Instant) {
        let mut applied = self.parts.metadata_applied.clone();
        let deadline = deadline.min(Instant::now() + FOUNDERS_TIMEOUT);
        while (self.image().staying_nodes().count() + 1..=self.cluster_size()).contains(&needed) {
            if !matches!(tokio::time::timeout_at(deadline, applied.changed()).await, Ok(Ok(()))) {
                return;
            }
        }
    }

    /// Creates topics because a client requested their metadata.
    pub async fn auto_create(&self, names: &[&str]) -> Vec<Result<CommandOutcome, SubmitError>> {
        let topic = |name: &&str| match *name {
            GROUPS_TOPIC => self.groups_topic(),
            TRANSACTIONS_TOPIC => self.transactions_topic(),
            name => NewTopic {
                name: name.to_owned(),
                topic_id: self.env().random_uuid(),
                partitions: self.partitions_or_default(-1),
                replication_factor: self.replication_or_default(-1),
                assignments: None,
                configs: self.new_topic_configs(name, BTreeMap::new()),
            },
        };
        let takes_default = |name: &str| ![GROUPS_TOPIC, TRANSACTIONS_TOPIC].contains(&name);
        self.create_topics(names.iter().map(topic).collect(), takes_default, AUTO_CREATE_TIMEOUT).await
    }

    /// Adds partitions to topics concurrently. Returns the outcomes in the order of the topics.
    pub async fn create_partitions(
        &self,
        wanted: Vec<NewPartitions>,
        timeout: Duration,
    ) -> Vec<Result<CommandOutcome, SubmitError>> {
        let deadline = Instant::now() + timeout;
        let mut placer = self.placer().await;
        let mut outcomes = Vec::with_capacity(wanted.len());
        for part in in_parts(wanted, NewPartitions::added) {
            if is_too_late(&outcomes, deadline) {
                outcomes.extend(part.iter().map(|_| Err(SubmitError::Timeout)));
                continue;
            }
            let place = |wanted: &NewPartitions| {
                let topic = &wanted.topic.partitions;
                let replicas = topic[0].replicas.len() as i16;
                let racks = LeaderRacks::of(&wanted.topic.configs);
                wanted.assignments.clone().or_else(|| placer.place(&racks, wanted.added(), replicas, topic))
            };
            let placed: Vec<_> = part.iter().map(place).collect();
            let choice = self.count_chosen(placed.iter().flatten().flatten());
            let commands: Vec<_> = part
                .iter()
                .zip(placed)
                .map(|(wanted, assignments)| {
                    creating(wanted.command(assignments), wanted.assignments.is_some())
                })
                .collect();
            let submitted = self.controller().submit_all(commands, deadline).await;
            drop(choice);
            for (wanted, mut outcome) in part.iter().zip(submitted) {
                // Another request has added partitions in the meantime, so the chosen replicas are for a
                // wrong number of partitions.
                if matches!(outcome, Err(SubmitError::Refused(CommandError::InvalidAssignment { .. })))
                    && wanted.assignments.is_none()
                {
                    outcome = self.controller().submit_until(wanted.command(None).into(), deadline).await;
                }
                outcomes.push(outcome);
            }
        }
        outcomes
    }

    /// Waits briefly for new leaders of these partitions if a node was lost, or this one started, just now.
    /// Clients request metadata the moment their connection breaks. If the response named a lost leader or
    /// none, they would retry only much later.
    pub async fn wait_for_failover(&self, topics: &[Arc<TopicImage>]) {
        self.check_leaders_alive(topics).await;
        // A node that has just started does not know the leaders yet.
        let in_failover = || {
            let lost = self.liveness().time_since_last_loss();
            lost.into_iter().chain([self.parts.started.elapsed()]).any(|ago| ago < FAILOVER_WINDOW)
        };
        let deadline = Instant::now() + FAILOVER_WAIT;
        let (mut changes, mut nodes) = (self.leaders().watch(), self.liveness().watch());
        while in_failover() {
            let led = |group| self.live_leader(group).is_some();
            if topics.iter().flat_map(|topic| &topic.partitions).all(|partition| led(partition.group)) {
                return;
            }
            tokio::select! {
                biased;
                changed = changes.changed() => if changed.is_err() { return },
                changed = nodes.changed() => if changed.is_err() { return },
                () = tokio::time::sleep_until(deadline) => return,
            }
        }
    }

    /// Waits briefly for the first leaders of partitions for which this node has never known one, and for a
    /// shorter time where the last leader has stepped down. Their topics are probably new. As Kafka's topics
    /// have leaders from the beginning, clients may treat a missing leader as an error. After a wait without
    /// success, a partition is not waited for again until a leader is known, because its replicas are
    /// unreachable.
    pub async fn wait_for_first_leaders(&self, topics: &[Arc<TopicImage>]) {
        let started = Instant::now();
        let mut changes = self.leaders().watch();
        let groups = topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.group);
        let mut waiting: Vec<GroupId> = groups.filter(|group| !self.leaders().is_led(*group)).collect();
        loop {
            waiting.retain(|group| !self.leaders().is_led(*group) && !self.leaders().is_missing(*group));
            let wait = |group: &GroupId| {
                if self.leaders().get(*group).is_none() { LEADERS_TIMEOUT } else { FAILOVER_WAIT }
            };
            let Some(wait) = waiting.iter().map(wait).max() else { return };
            if !matches!(tokio::time::timeout_at(started + wait, changes.changed()).await, Ok(Ok(()))) {
                return self.leaders().record_missing(waiting.into_iter());
            }
        }
    }

    /// Waits briefly for a sign of life from every other node that leads any of these partitions. A client
    /// whose connection to a leader has just broken may ask before this node has noticed, so the sign must be
    /// newer than the request.
    async fn check_leaders_alive(&self, topics: &[Arc<TopicImage>]) {
        let leads = |partition: &PartitionImage| self.leaders().get(partition.group)?.leader;
        let partitions = topics.iter().flat_map(|topic| &topic.partitions);
        let leaders: BTreeSet<ReplicaId> = partitions.filter_map(leads).collect();
        let image = self.image();
        let others = leaders.into_iter().filter(|replica| {
            image.broker_of_replica(*replica).is_some_and(|broker| broker.node != self.parts.node)
        });
        let signs = others.map(|replica| self.check_alive(replica));
        if tokio::time::timeout(LIVENESS_WAIT, futures_util::future::join_all(signs)).await.is_err() {
            tracing::debug!("a leader gave no sign of life in time");
        }
    }

    /// Returns when a node has given a sign of life or counts as lost.
    async fn check_alive(&self, replica: ReplicaId) {
        let mut nodes = self.liveness().watch();
        let gone = async {
            while self.liveness().is_alive(replica) {
                if nodes.changed().await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            () = gone => {}
            () = self.parts.cluster.wait_for_contact(replica) => {}
        }
    }

    /// Waits until all partitions of these topics have leaders, or no further leader has appeared for a
    /// while.
    async fn wait_for_leaders(&self, topics: impl Iterator<Item = Uuid>, deadline: Instant) {
        let mut changes = self.leaders().watch();
        let image = self.image();
        let groups = |topic_id: Uuid| {
            let partitions = image.topic(topic_id).into_iter().flat_map(|topic| &topic.partitions);
            partitions.map(move |partition| (topic_id, partition.group))
        };
        let mut waiting: Vec<(Uuid, GroupId)> = topics.flat_map(groups).collect();
        let mut patience = Instant::now() + LEADERS_TIMEOUT;
        // Checks one partition at a time, until it has a leader, so each change costs little however many
        // partitions there are.
        while let Some((topic_id, group)) = waiting.last().copied() {
            if self.leaders().is_led(group) || self.image().topic(topic_id).is_none() {
                waiting.pop();
                patience = Instant::now() + LEADERS_TIMEOUT;
            } else if !matches!(
                tokio::time::timeout_at(deadline.min(patience), changes.changed()).await,
                Ok(Ok(()))
            ) {
                return;
            }
        }
    }
}
