//! The cluster's metadata as an immutable image, which requests read without a lock.
//!
//! Only [`ClusterImage::apply`] changes an image. It is deterministic: the same commands in the same order
//! give the same image on every node.

pub mod attachments;
pub mod console_sessions;
pub(crate) mod deleted_topics;
pub(crate) mod encoded_parts;
pub mod forgotten_groups;
pub mod group_configs;
pub mod hosted;
pub mod internal_topics;
mod stored;
pub mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_platform::config::agreement::NodeSettings;
use helix_platform::config::topic::tier::{asks_for_deletion, is_true};
use helix_platform::config::topic::{ISR_SHRINK, MIRROR};
use helix_platform::ids::NodeId;
use helix_platform::levels::{Level, Levels};
use helix_platform::security::acl::host;
use helix_platform::security::quota::QuotaTable;
use helix_raft::{GroupId, Incarnation, ReplicaId};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use self::attachments::{Attachment, Attachments};
use self::console_sessions::ConsoleSessions;
use self::deleted_topics::DeletedTopics;
use self::forgotten_groups::ForgottenGroups;
use self::group_configs::GroupConfigs;
use self::topics::{BrokerLoad, TopicChange, Topics};
use super::access::Access;
use super::commands::{
    BaseCommand, BrokerRegistration, CommandError, CommandOutcome, CommandResult, ConfigChange,
    ConfigSubject, MAX_TOPIC_PARTITIONS, NewTopic,
};
pub use super::moves::ReplicaAssignment;
use super::moves::intents::Intents;
use super::moves::{Move, Moves, placement};
use super::nodes::registration::{Disk, NodeDetails};
use super::nodes::states::{NodeState, NodeStates};
use super::pairs::{Arbiter, Vote, VoteRequest};
use super::recovery::Recoveries;
use super::recovery::takeovers::{ProposedTakeover, Takeovers};
use crate::partition::epochs::EpochNumbering;

/// Longest topic name, as in Kafka, where the name of a partition's directory has to be a valid file name.
pub const MAX_TOPIC_NAME_BYTES: usize = 249;

/// One partition: its Raft group and the desired replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionImage {
    /// The Raft group. Its id is not reused after the topic is deleted.
    pub group: GroupId,
    /// Desired replicas, preferred leader first. The leader of the group changes the actual ones to match.
    pub replicas: Vec<ReplicaAssignment>,
    /// The first replicas of the group. Only these start as voters with an empty log; later ones learn the
    /// configuration from the group.
    pub founders: Vec<ReplicaId>,
}

impl PartitionImage {
    /// Whether a disk should hold a replica.
    pub fn has_replica(&self, replica: ReplicaId) -> bool {
        self.replicas.iter().any(|place| place.replica == replica)
    }

    /// The disks that should hold replicas, that of the preferred leader first.
    pub fn target_replicas(&self) -> Vec<ReplicaId> {
        self.replicas.iter().map(|place| place.replica).collect()
    }

    /// The nodes of these disks.
    pub fn target_nodes(&self) -> Vec<NodeId> {
        self.replicas.iter().map(|place| place.node).collect()
    }
}

/// One topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicImage {
    /// Topic name.
    pub name: String,
    /// Topic id.
    pub topic_id: Uuid,
    /// Partitions, by number.
    pub partitions: Vec<PartitionImage>,
    /// Configuration overrides.
    pub configs: BTreeMap<String, String>,
}

impl TopicImage {
    /// Only creation makes a mirror. So a topic that is writable in any image stays so.
    pub fn is_mirror(&self) -> bool {
        self.configs.contains_key(MIRROR)
    }

    /// Whether its partitions may continue on one of two replicas, if `min.insync.replicas` allows that.
    pub fn shrinks_isr(&self) -> bool {
        self.configs.get(ISR_SHRINK).is_some_and(|it| is_true(it)) || helix_raft::planted("any-pair-shrinks")
    }
}

/// Each term of the metadata group skips this many producer ids.
const PRODUCER_IDS_PER_TERM: i64 = 1 << 22;
/// No cluster gets here by handing out producer ids.
const DISTANT_PRODUCER_IDS: i64 = 1 << 40;

/// All metadata of the cluster as of one index of group 0.
///
/// A copy shares its topics with the original until one of the two changes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ClusterImage {
    pub(super) brokers: BTreeMap<NodeId, BrokerRegistration>,
    /// What nodes say of themselves from level 2 on.
    pub(super) details: BTreeMap<NodeId, NodeDetails>,
    pub(super) topics: Topics,
    pub(super) next_group: u64,
    pub(super) next_producer_id: i64,
    /// The disks of all nodes, replaced ones included. Empty at level 1.
    pub(super) disks: BTreeMap<ReplicaId, Disk>,
    /// Disks that were replaced at level 1. They may hold votes and records that the cluster no longer knows.
    pub(super) retired: BTreeSet<ReplicaId>,
    /// Configuration overrides of brokers.
    pub(super) broker_configs: BTreeMap<ConfigSubject, BTreeMap<String, String>>,
    pub(super) levels: Levels,
    /// The disks that should hold the metadata group. Empty at level 1.
    pub(super) voters: Vec<ReplicaId>,
    /// The first group whose leader epochs begin at 0; `None` at level 1.
    pub(super) epochs_from_zero: Option<GroupId>,
    /// Users and ACLs; none below level 3.
    pub(super) access: Access,
    /// Quotas; none below level 4.
    pub(super) quotas: Arc<QuotaTable>,
    /// None below level 5.
    pub(super) takeovers: Takeovers,
    pub(super) group_configs: GroupConfigs,
    /// None below level 9.
    pub(super) moves: Moves,
    pub(super) nodes: NodeStates,
    /// None below level 10.
    pub(super) settings: Arc<BTreeMap<NodeId, NodeSettings>>,
    pub(super) intents: Intents,
    /// None below level 16.
    pub(super) demoted: BTreeSet<NodeId>,
    pub(super) attachments: Arc<Attachments>,
    /// None below level 20.
    pub(super) arbiter: Arbiter,
    /// None below level 21.
    pub(super) forgotten: ForgottenGroups,
    /// None below level 22.
    pub(super) deleted: Arc<DeletedTopics>,
    /// None below level 23.
    pub(super) sessions: Arc<ConsoleSessions>,
    /// The topics whose history a change has ordered to be deleted. None below level 25.
    pub(super) history_deletions: BTreeSet<Uuid>,
    pub(super) recoveries: Recoveries,
    /// The term of the last entry; 0 below level 16.
    pub(super) term: u64,
}

impl ClusterImage {
    /// The image of a new cluster.
    pub fn empty() -> Self {
        // Group 0 is the metadata group itself.
        Self { next_group: 1, ..Self::default() }
    }

    /// Registered brokers, by node id.
    pub fn brokers(&self) -> impl Iterator<Item = &BrokerRegistration> {
        self.brokers.values()
    }

    /// One broker.
    pub fn broker(&self, node: NodeId) -> Option<&BrokerRegistration> {
        self.brokers.get(&node)
    }

    /// The broker that owns a disk.
    pub fn broker_of_replica(&self, replica: ReplicaId) -> Option<&BrokerRegistration> {
        self.brokers.values().find(|b| b.replica == replica)
    }

    /// Whether this group id has been allocated. Ids are allocated in order and never reused, so an allocated
    /// group without a topic has been deleted, or was lost in a forced recovery.
    pub fn was_allocated(&self, group: GroupId) -> bool {
        group.0 < self.next_group
    }

    /// Whether this image has seen the creation of a group. Only then does the lack of a topic mean that a
    /// user has deleted it.
    pub fn knows_creation_of(&self, group: GroupId) -> bool {
        self.was_allocated(group) && !self.forgotten.contains(group)
    }

    pub const fn forgotten_groups(&self) -> &ForgottenGroups {
        &self.forgotten
    }

    pub fn deleted_topics(&self) -> &DeletedTopics {
        &self.deleted
    }

    /// Whether [`Self::deleted_topics`] has the topic of this group, if that was deleted.
    pub fn lists_deletion_of(&self, group: GroupId) -> bool {
        self.levels.helix() >= Level::DELETED_TOPICS && self.deleted.covers(group)
    }

    /// Whether the partition that had this group was deleted, even if another one has its name now. An
    /// outdated image may not know of a deletion yet, but never reports an existing partition as deleted.
    pub fn was_deleted(&self, topic: &str, partition: i32, group: GroupId) -> bool {
        let topic = self.topic_named(topic);
        let current = topic
            .zip(usize::try_from(partition).ok())
            .and_then(|(topic, number)| topic.partitions.get(number));
        self.was_allocated(group) && current.is_none_or(|current| current.group != group)
    }

    /// Where clients of the listener with this name reach a node. `None` if the node lacks such a listener.
    ///
    /// A node with a single listener may name it differently, as long as it asks the same of clients: the
    /// names change while the nodes of a cluster are reconfigured one by one.
    pub fn endpoint(&self, node: NodeId, listener: &str) -> Option<(&str, u16)> {
        let broker = self.broker(node)?;
        let Some(details) = self.details(node) else { return Some((&broker.host, broker.port)) };
        let found = details.listeners.iter().find(|one| one.name.eq_ignore_ascii_case(listener));
        let found = found.or_else(|| match &details.listeners[..] {
            [only] if only.protocol == "PLAINTEXT" && listener.eq_ignore_ascii_case("PLAINTEXT") => {
                Some(only)
            }
            _ => None,
        });
        found.map(|one| (one.host.as_str(), one.port))
    }

    /// What a node says of itself, once the cluster is at level 2 and the node has registered since.
    pub fn details(&self, node: NodeId) -> Option<&NodeDetails> {
        self.details.get(&node)
    }

    /// All disks that nodes have, or have had since level 2, with the incarnations of their last
    /// registrations.
    pub fn disks(&self) -> impl Iterator<Item = (ReplicaId, Incarnation)> {
        let current = self.brokers.values().map(|broker| (broker.replica, broker.incarnation));
        current.chain(self.disks.iter().map(|(replica, disk)| (*replica, disk.incarnation)))
    }

    /// The process that has last registered this disk; 0 if it is unknown.
    pub fn process_of(&self, disk: ReplicaId) -> u64 {
        self.disks.get(&disk).map_or(0, |it| it.process)
    }

    /// The term of the last entry; 0 below level 16.
    pub const fn term(&self) -> u64 {
        self.term
    }

    /// The nodes that have registered another disk before their current one, since level 2.
    pub fn nodes_with_former_disks(&self) -> BTreeSet<NodeId> {
        let is_former = |disk: &ReplicaId| {
            self.broker_of_replica(*disk).is_none() && !self.nodes.removed.contains_key(disk)
        };
        self.disks.iter().filter(|(disk, _)| is_former(disk)).map(|(_, disk)| disk.node).collect()
    }

    /// The feature levels in force.
    pub fn levels(&self) -> &Levels {
        &self.levels
    }

    /// The disks that should hold the metadata group; empty at level 1.
    pub(crate) fn voters(&self) -> &[ReplicaId] {
        &self.voters
    }

    /// Users and ACLs.
    pub fn access(&self) -> &Access {
        &self.access
    }

    /// The quotas of clients.
    pub fn quotas(&self) -> &QuotaTable {
        &self.quotas
    }

    /// The last takeovers of partitions.
    pub fn takeovers(&self) -> &Takeovers {
        &self.takeovers
    }

    /// The configurations of groups.
    pub fn group_configs(&self) -> &GroupConfigs {
        &self.group_configs
    }

    /// The partitions that are moving.
    pub fn moves(&self) -> &Moves {
        &self.moves
    }

    /// The topic and the partition of a move.
    pub fn moving(&self, one: &Move) -> Option<(&Arc<TopicImage>, &PartitionImage)> {
        let topic = self.topic(one.topic_id)?;
        Some((topic, topic.partitions.get(one.partition as usize)?))
    }

    /// The replicas of a partition's target, and then those that it is leaving.
    pub fn holders<'a>(&'a self, partition: &'a PartitionImage) -> impl Iterator<Item = ReplicaAssignment> {
        let leaving = self.moves.of(partition.group).map(|one| one.leaving(&partition.replicas));
        partition.replicas.iter().copied().chain(leaving.into_iter().flatten())
    }

    /// The number of replicas that should be in sync. Those that a move adds are not missing.
    pub fn expected_in_sync(&self, partition: &PartitionImage) -> usize {
        let before = self.moves.of(partition.group).map_or(usize::MAX, |one| one.before.len());
        partition.replicas.len().min(before)
    }

    /// The number of partitions that have a replica on a node, or are to get one.
    pub fn held_by(&self, node: NodeId) -> usize {
        let leaves = |(_, one): &(GroupId, &Move)| {
            let target = self.moving(one).map_or(&[][..], |(_, partition)| &partition.replicas);
            one.leaving(target).any(|place| place.node == node)
        };
        self.load_of(node).replicas + self.moves.iter().filter(leaves).count()
    }

    /// The state of a node. One that has never registered counts as gone.
    pub fn node_state(&self, node: NodeId) -> NodeState {
        let usual = if self.brokers.contains_key(&node) { NodeState::Active } else { NodeState::Gone };
        self.nodes.changing.get(&node).copied().unwrap_or(usual)
    }

    /// Whether a node's replicas are to move away.
    pub fn is_draining(&self, node: NodeId) -> bool {
        self.node_state(node) == NodeState::Draining
    }

    pub const fn intents(&self) -> &Intents {
        &self.intents
    }

    /// Whether a node has been down for so long that others take its replicas.
    pub fn is_dead(&self, node: NodeId) -> bool {
        self.intents.dead.contains(&node)
    }

    /// The dead nodes whose replicas of a partition are being replaced.
    pub fn healed_of<'a>(&'a self, partition: &'a PartitionImage) -> impl Iterator<Item = NodeId> {
        let avoided = self
            .intents
            .temporary_reassignments
            .get(&partition.group)
            .into_iter()
            .flat_map(|temporary| &temporary.nodes);
        avoided.copied().filter(|node| self.is_dead(*node) && !partition.target_nodes().contains(node))
    }

    /// The registered nodes that are not draining.
    pub fn staying_nodes(&self) -> impl Iterator<Item = NodeId> {
        self.brokers.keys().copied().filter(|node| !self.is_draining(*node))
    }

    /// Whether a node should vote in the metadata group.
    pub fn is_voter(&self, node: NodeId) -> bool {
        self.broker(node)
            .is_some_and(|broker| self.voters.is_empty() || self.voters.contains(&broker.replica))
    }

    /// The disks of those nodes.
    pub fn voting_disks(&self) -> impl Iterator<Item = ReplicaId> {
        self.brokers().filter(|broker| self.is_voter(broker.node)).map(|broker| broker.replica)
    }

    /// The disks of the nodes that have left, with those nodes.
    pub fn removed_disks(&self) -> &BTreeMap<ReplicaId, NodeId> {
        &self.nodes.removed
    }

    /// How the leader epochs of a partition are numbered.
    pub fn epoch_numbering(&self, group: GroupId) -> EpochNumbering {
        match self.epochs_from_zero {
            Some(first) if group >= first => EpochNumbering::FromZero,
            _ => EpochNumbering::FromOne,
        }
    }

    /// The configuration overrides of one broker, or of all brokers if `node` is `None`.
    pub fn broker_configs(&self, node: Option<NodeId>) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        let subject = node.map_or(ConfigSubject::Brokers, ConfigSubject::Broker);
        self.broker_configs.get(&subject).unwrap_or(&NONE)
    }

    /// The brokers with configuration overrides.
    pub fn altered_brokers(&self) -> impl Iterator<Item = NodeId> {
        self.broker_configs.keys().filter_map(|subject| match subject {
            ConfigSubject::Broker(node) => Some(*node),
            _ => None,
        })
    }

    /// All topics, in the order of their ids.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.topics.iter()
    }

    /// A topic by id.
    pub fn topic(&self, topic_id: Uuid) -> Option<&Arc<TopicImage>> {
        self.topics.get(topic_id)
    }

    /// A topic by name.
    pub fn topic_named(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.named(name)
    }

    /// A topic with another name that differs only in '.' and '_'.
    pub fn topic_colliding_with(&self, name: &str) -> Option<&Arc<TopicImage>> {
        self.topics.colliding(name)
    }

    /// The topics that differ between `before` and this image.
    pub fn topics_changed_since(&self, before: &Self) -> Vec<TopicChange> {
        self.topics.changes_since(&before.topics)
    }

    pub fn partition_count(&self) -> usize {
        self.topics.partition_count()
    }

    /// Number of replicas and preferred leaders on a broker.
    pub fn load_of(&self, node: NodeId) -> BrokerLoad {
        self.topics.load_of(node)
    }

    /// Applies one committed command. An error leaves the image unchanged. It is sent to the client, and is
    /// the same on every node.
    ///
    /// # Errors
    /// See [`CommandError`].
    pub fn apply(&mut self, command: BaseCommand) -> CommandResult {
        match command {
            BaseCommand::RegisterBroker(registration) => self.register(registration),
            BaseCommand::CreateTopic(topic) => self.create_topic(topic),
            BaseCommand::DeleteTopic { topic_id } => self.delete_topic(topic_id),
            BaseCommand::CreatePartitions { topic_id, total, assignments } => {
                self.create_partitions(topic_id, total, assignments)
            }
            BaseCommand::AllocateProducerIds { count } => {
                let first = self.next_producer_id;
                self.next_producer_id += i64::from(count);
                Ok(CommandOutcome::ProducerIds { first, count })
            }
            BaseCommand::AlterConfigs(change) => self.alter_configs(&change),
            BaseCommand::RegisterNode(registration) => self.register_node(registration),
            BaseCommand::SetLevels(change) => self.set_levels(change),
            BaseCommand::AlterUser(change) => {
                self.access.alter_user(change);
                Ok(CommandOutcome::Done)
            }
            BaseCommand::AlterAcls(change) => {
                self.access.alter_acls(&change);
                // The search for ranges reads all ACLs, and only an added range gives it anything to do.
                if change.added.iter().any(|acl| host::range(host::as_given(&acl.host)).is_some()) {
                    self.enforce_ranges();
                }
                Ok(CommandOutcome::Done)
            }
            BaseCommand::AlterQuotas(change) => {
                Arc::make_mut(&mut self.quotas).alter(change);
                Ok(CommandOutcome::Done)
            }
            BaseCommand::AlterGroupConfigs(change) => {
                self.group_configs.alter(change);
                Ok(CommandOutcome::Done)
            }
            BaseCommand::Move { reason, partitions } => Ok(self.reassign(reason, &partitions)),
            BaseCommand::Moved(arrivals) => {
                arrivals.into_iter().for_each(|arrival| self.arrive(arrival));
                Ok(CommandOutcome::Done)
            }
            BaseCommand::SetNode { node, state } => self.set_node(node, state),
            BaseCommand::SetVoters(nodes) => Ok(self.set_voters(&nodes)),
            BaseCommand::TakeOver(proposed) => {
                proposed.iter().for_each(|one| self.take_over(one));
                Ok(CommandOutcome::Done)
            }
        }
    }

    pub fn is_demoted(&self, node: NodeId) -> bool {
        self.demoted.contains(&node)
    }

    pub(super) fn set_demoted(&mut self, node: NodeId, is_demoted: bool) -> CommandResult {
        self.broker(node).ok_or(CommandError::UnknownNode { node })?;
        if is_demoted {
            self.demoted.insert(node)
        } else {
            self.demoted.remove(&node)
        };
        Ok(CommandOutcome::Done)
    }

    /// A forced recovery forgets group ids and blocks of producer ids. But its term is above all earlier
    /// ones, by 100,000 in a takeover, so it continues beyond those.
    pub(super) fn note_term(&mut self, term: u64) {
        if self.levels.helix() < Level::DEMOTIONS || term <= self.term {
            return;
        }
        if self.term > 0 && !helix_raft::planted("producer-ids-repeat") {
            self.next_producer_id += (term - self.term).min(u32::MAX.into()) as i64 * PRODUCER_IDS_PER_TERM;
        }
        let is_forced = helix_raft::is_takeover_between(helix_raft::Term(self.term), helix_raft::Term(term));
        if is_forced && self.term > 0 && self.levels.helix() >= Level::ARBITRATION {
            self.suspend_votes();
        }
        if is_forced && self.term > 0 && self.levels.helix() >= Level::RECOVERIES {
            self.hold_retention();
        }
        if is_forced
            && self.term > 0
            && self.levels.helix() >= Level::FORGOTTEN_GROUPS
            && !helix_raft::planted("group-ids-repeat")
        {
            self.next_group = self.forgotten.skip(self.next_group, term - self.term);
        }
        if is_forced {
            // The lost entries may have ended any session.
            self.sessions = Arc::default();
        }
        self.term = term;
    }

    pub fn console_sessions(&self) -> &ConsoleSessions {
        &self.sessions
    }

    /// The term of an unknown recovery, from another disk, that has given out this group id.
    pub fn term_that_gave(&self, group: GroupId) -> Option<helix_raft::Term> {
        Some(helix_raft::Term(self.term + ForgottenGroups::terms_to_skip(self.next_group, group)?))
    }

    /// Whether an operator has ever forced the metadata, which may then have lost any change.
    pub const fn was_taken_over(&self) -> bool {
        helix_raft::is_takeover_between(helix_raft::Term(0), helix_raft::Term(self.term))
    }

    /// No lower id may be handed out. Producers may bring such ids from the source of a mirror.
    pub const fn first_producer_id(&self) -> i64 {
        if self.next_producer_id < DISTANT_PRODUCER_IDS { 0 } else { DISTANT_PRODUCER_IDS }
    }

    fn create_topic(&mut self, topic: NewTopic) -> CommandResult {
        let same_id = self.topics.get(topic.topic_id);
        if let Some(existing) = self.topic_named(&topic.name).or(same_id) {
            // The same command again, because its first response was lost: it has succeeded.
            return if existing.topic_id == topic.topic_id && existing.name == topic.name {
                Ok(created(existing))
            } else {
                Err(CommandError::TopicExists { name: topic.name })
            };
        }
        let requested =
            topic.assignments.as_ref().map_or(i64::from(topic.partitions), |all| all.len() as i64);
        check_partition_count(requested)?;
        let assignments = match topic.assignments {
            Some(chosen) => chosen,
            None => self.place(topic.partitions, topic.replication_factor)?,
        };
        self.check_assignments(&assignments)?;
        let partitions = self.new_partitions(&assignments);
        let image =
            TopicImage { name: topic.name, topic_id: topic.topic_id, partitions, configs: topic.configs };
        if image.is_mirror() {
            self.avoid_foreign_producer_ids(image.topic_id);
        }
        let outcome = created(&image);
        self.topics.insert(Arc::new(image));
        Ok(outcome)
    }

    /// The producers of another cluster may come here with their ids.
    fn avoid_foreign_producer_ids(&mut self, random: Uuid) {
        if self.first_producer_id() == 0 {
            // A random place, below the 2^53 that JavaScript can count to.
            self.next_producer_id = DISTANT_PRODUCER_IDS + (random.as_u128() % (1 << 52)) as i64;
        }
    }

    pub fn attachments(&self) -> &Attachments {
        &self.attachments
    }

    /// An empty attachment removes that of its group.
    pub(super) fn attach(&mut self, changes: Vec<(GroupId, Attachment)>) {
        let all = Arc::make_mut(&mut self.attachments);
        for (group, it) in changes {
            if it.origins.is_empty() {
                all.remove(&group)
            } else {
                all.insert(group, it)
            };
        }
    }

    pub(super) fn create_attached(&mut self, topic: NewTopic, history: Vec<Attachment>) -> CommandResult {
        let (topic_id, is_new) = (topic.topic_id, self.topic(topic.topic_id).is_none());
        let outcome = self.apply(BaseCommand::CreateTopic(topic))?;
        if let Some(topic) = self.topic(topic_id).filter(|_| is_new) {
            self.attach(topic.partitions.iter().map(|it| it.group).zip(history).collect());
            self.avoid_foreign_producer_ids(topic_id);
        }
        Ok(outcome)
    }

    fn delete_topic(&mut self, topic_id: Uuid) -> CommandResult {
        let topic = self.topics.remove(topic_id).ok_or(CommandError::UnknownTopic)?;
        for partition in &topic.partitions {
            self.takeovers.forget(partition.group);
            self.arbiter.forget(partition.group);
            self.moves.forget(partition.group);
            self.intents.forget(partition.group);
            self.recoveries.forget(partition.group);
        }
        self.history_deletions.remove(&topic_id);
        if self.levels.helix() >= Level::DELETED_TOPICS
            && let Some(last) = topic.partitions.last()
        {
            Arc::make_mut(&mut self.deleted).add(topic_id, last.group);
        }
        Ok(CommandOutcome::Done)
    }

    fn take_over(&mut self, proposed: &ProposedTakeover) {
        let Some(topic) = self.topics.get(proposed.topic_id) else { return };
        let Some(partition) = topic.partitions.get(proposed.partition as usize) else { return };
        let (group, before) = (partition.group, self.takeovers.of(partition.group));
        let is_doubtful = !proposed.takeover.forced && self.arbiter.suspended().contains(&group);
        if is_doubtful || self.last_vote(group).map(|it| it.term) != proposed.previous {
            return;
        }
        let proposed = ProposedTakeover { previous: before.map(|it| it.term), ..proposed.clone() };
        self.takeovers.record(group, &partition.target_replicas(), &proposed);
        if self.takeovers.of(group) != before {
            self.arbiter.forget(group);
        }
    }

    pub const fn arbiter(&self) -> &Arbiter {
        &self.arbiter
    }

    /// The last replica that was allowed to continue a partition alone. A takeover counts as a vote.
    pub fn last_vote(&self, group: GroupId) -> Option<Vote> {
        let takeover = self.takeovers.of(group).map(|it| Vote { term: it.term, replica: it.replica });
        self.arbiter.vote_in(group).or(takeover)
    }

    pub(super) fn suspend_votes(&mut self) {
        let topics = self.topics.iter().filter(|topic| topic.configs.contains_key(ISR_SHRINK));
        self.arbiter.suspend(topics.flat_map(|topic| &topic.partitions).map(|it| it.group));
    }

    pub(super) fn vote(&mut self, request: &VoteRequest) {
        let topic = self.topics.get(request.topic_id).filter(|topic| topic.shrinks_isr());
        if let Some(partition) = topic.and_then(|topic| topic.partitions.get(request.partition as usize))
            && self.holders(partition).any(|it| it.replica == request.vote.replica)
        {
            self.arbiter.decide(partition.group, self.last_vote(partition.group), request);
        }
    }

    /// Whether a change has ordered the deletion of a topic's history. Settings alone don't, because they may
    /// be from a time when they had no effect.
    pub fn deletes_history(&self, topic_id: Uuid) -> bool {
        self.history_deletions.contains(&topic_id)
    }

    pub(crate) fn topics_that_delete_history(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        self.history_deletions.iter().filter_map(|topic_id| self.topics.get(*topic_id))
    }

    fn alter_configs(&mut self, change: &ConfigChange) -> CommandResult {
        match change.subject {
            ConfigSubject::Topic(topic_id) => {
                let topic = self.topics.get(topic_id).ok_or(CommandError::UnknownTopic)?;
                let configs = change.apply_to(&topic.configs);
                if !asks_for_deletion(&configs) {
                    self.history_deletions.remove(&topic_id);
                } else if !asks_for_deletion(&topic.configs) && self.levels.helix() >= Level::SAFE_DEFAULTS {
                    self.history_deletions.insert(topic_id);
                }
                if configs != topic.configs {
                    let altered = TopicImage { configs, ..(**topic).clone() };
                    self.topics.insert(Arc::new(altered));
                }
            }
            subject @ (ConfigSubject::Broker(_) | ConfigSubject::Brokers) => {
                self.disinherit(change);
                let after = change.apply_to(self.broker_configs.get(&subject).unwrap_or(&BTreeMap::new()));
                if after.is_empty() {
                    self.broker_configs.remove(&subject);
                } else {
                    self.broker_configs.insert(subject, after);
                }
            }
        }
        Ok(CommandOutcome::Done)
    }

    fn create_partitions(
        &mut self,
        topic_id: Uuid,
        total: i32,
        assignments: Option<Vec<Vec<NodeId>>>,
    ) -> CommandResult {
        let topic = Arc::clone(self.topics.get(topic_id).ok_or(CommandError::UnknownTopic)?);
        let current = topic.partitions.len() as i32;
        if total <= current {
            return Err(CommandError::NotAnIncrease { current, requested: total });
        }
        check_partition_count(i64::from(total))?;
        let added = total - current;
        let replication_factor = topic.partitions[0].replicas.len();
        let assignments = match assignments {
            Some(chosen) => chosen,
            None => self.place(added, replication_factor as i16)?,
        };
        if assignments.len() != added as usize || assignments.iter().any(|r| r.len() != replication_factor) {
            return Err(CommandError::InvalidAssignment {
                reason: format!(
                    "it must give {replication_factor} replica(s) for each of the {added} new partition(s)"
                ),
            });
        }
        self.check_assignments(&assignments)?;
        let mut grown = (*topic).clone();
        let first_new = self.next_group;
        grown.partitions.extend(self.new_partitions(&assignments));
        self.recoveries.inherit_factor(topic.partitions[0].group, first_new..self.next_group);
        self.topics.insert(Arc::new(grown));
        Ok(CommandOutcome::Done)
    }

    fn place(&self, partitions: i32, replication_factor: i16) -> Result<Vec<Vec<NodeId>>, CommandError> {
        let brokers: Vec<NodeId> = self.staying_nodes().collect();
        if partitions < 1 {
            return Err(CommandError::InvalidPartitions { requested: partitions });
        }
        if replication_factor < 1 || replication_factor as usize > brokers.len() {
            return Err(CommandError::InvalidReplicationFactor {
                requested: replication_factor,
                available: brokers.len(),
            });
        }
        Ok(placement::place(&brokers, partitions as usize, replication_factor as usize, self.next_group))
    }

    fn check_assignments(&self, assignments: &[Vec<NodeId>]) -> Result<(), CommandError> {
        let invalid = |reason: String| Err(CommandError::InvalidAssignment { reason });
        if assignments.is_empty() {
            return Err(CommandError::InvalidPartitions { requested: 0 });
        }
        for (partition, replicas) in assignments.iter().enumerate() {
            if replicas.is_empty() || replicas.len() != assignments[0].len() {
                return invalid(format!("partition {partition} has {} replicas", replicas.len()));
            }
            for (k, node) in replicas.iter().enumerate() {
                if replicas[..k].contains(node) {
                    return invalid(format!("partition {partition} names broker {node} twice"));
                }
                if !self.brokers.contains_key(node) {
                    return invalid(format!("broker {node} is not registered"));
                }
                if self.is_draining(*node) {
                    return invalid(format!("broker {node} is being drained, and gets no new replicas"));
                }
            }
        }
        Ok(())
    }

    /// Allocates Raft groups for validated assignments.
    fn new_partitions(&mut self, assignments: &[Vec<NodeId>]) -> Vec<PartitionImage> {
        assignments
            .iter()
            .map(|nodes| {
                let group = GroupId(self.next_group);
                self.next_group += 1;
                let place =
                    |node: &NodeId| ReplicaAssignment { node: *node, replica: self.brokers[node].replica };
                let replicas: Vec<ReplicaAssignment> = nodes.iter().map(place).collect();
                let founders = replicas.iter().map(|place| place.replica).collect();
                PartitionImage { group, replicas, founders }
            })
            .collect()
    }
}

fn check_partition_count(requested: i64) -> Result<(), CommandError> {
    if requested > i64::from(MAX_TOPIC_PARTITIONS) {
        return Err(CommandError::TooManyPartitions { requested, limit: MAX_TOPIC_PARTITIONS });
    }
    Ok(())
}

fn created(topic: &TopicImage) -> CommandOutcome {
    CommandOutcome::TopicCreated {
        topic_id: topic.topic_id,
        partitions: topic.partitions.len() as i32,
        replication_factor: topic.partitions[0].replicas.len() as i16,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::controller::commands::ConfigOperation;

    fn broker(node: i32, incarnation: u64) -> BaseCommand {
        BaseCommand::RegisterBroker(BrokerRegistration {
            node: NodeId(node),
            replica: ReplicaId(node as u64 * 100),
            incarnation: Incarnation(incarnation),
            host: "h".into(),
            port: 9092,
            rack: None,
        })
    }

    pub(in crate::controller) fn topic(name: &str, partitions: i32, replication_factor: i16) -> BaseCommand {
        BaseCommand::CreateTopic(NewTopic {
            name: name.into(),
            topic_id: Uuid::new_v4(),
            partitions,
            replication_factor,
            assignments: None,
            configs: BTreeMap::new(),
        })
    }

    fn cluster() -> ClusterImage {
        let mut image = ClusterImage::empty();
        for node in 1..=3 {
            image.apply(broker(node, 1)).unwrap();
        }
        image
    }

    #[test]
    fn a_topic_with_the_id_of_another_is_refused() {
        // Otherwise a node that restores a checkpoint would know fewer names than one that applied all
        // commands.
        let mut image = cluster();
        let named = |name: &str| match topic(name, 1, 1) {
            BaseCommand::CreateTopic(new) => {
                BaseCommand::CreateTopic(NewTopic { topic_id: Uuid::from_u128(5), ..new })
            }
            other => other,
        };
        let created = image.apply(named("a")).unwrap();
        assert_eq!(image.apply(named("a")), Ok(created), "the same command again");
        image.apply(named("b")).expect_err("another name");
        assert!(image.topic_named("b").is_none());
    }

    #[test]
    fn names_longer_than_the_limit_are_not_hashed() {
        let mut image = cluster();
        let longest = "x".repeat(MAX_TOPIC_NAME_BYTES);
        image.apply(topic(&longest, 1, 1)).unwrap();
        assert!(image.topic_named(&longest).is_some());
        // Hashing the whole name each time would take hours.
        let long = "x".repeat(100_000_000);
        assert!((0..1_000_000).all(|_| image.topic_named(&long).is_none()));
    }

    #[test]
    fn group_ids_are_never_reused() {
        let mut image = cluster();
        image.apply(topic("a", 4, 3)).unwrap();
        let first = image.topic_named("a").unwrap().clone();
        image.apply(BaseCommand::DeleteTopic { topic_id: first.topic_id }).unwrap();
        assert!(image.topic_named("a").is_none());
        image.apply(topic("a", 4, 3)).unwrap();
        let second = image.topic_named("a").unwrap();
        let highest = first.partitions.iter().map(|p| p.group).max().unwrap();
        assert!(second.partitions.iter().all(|p| p.group > highest));
    }

    #[test]
    fn a_partition_counts_as_deleted_even_if_its_topic_is_recreated() {
        let mut image = cluster();
        let before = image.clone();
        image.apply(topic("a", 1, 3)).unwrap();
        let first = image.topic_named("a").unwrap().clone();
        let group = first.partitions[0].group;
        assert!(!before.was_deleted("a", 0, group), "this image does not know the group yet");
        assert!(!image.was_deleted("a", 0, group));
        image.apply(BaseCommand::DeleteTopic { topic_id: first.topic_id }).unwrap();
        assert!(image.was_deleted("a", 0, group));
        image.apply(topic("a", 1, 3)).unwrap();
        assert!(image.was_deleted("a", 0, group));
        assert!(!image.was_deleted("a", 0, image.topic_named("a").unwrap().partitions[0].group));
    }

    fn with_disk(node: i32, replica: u64, incarnation: u64) -> BaseCommand {
        match broker(node, incarnation) {
            BaseCommand::RegisterBroker(known) => {
                BaseCommand::RegisterBroker(BrokerRegistration { replica: ReplicaId(replica), ..known })
            }
            other => other,
        }
    }

    #[test]
    fn a_new_disk_replaces_the_old_one_for_good() {
        let mut image = cluster();
        image.apply(topic("a", 3, 3)).unwrap();
        image.apply(with_disk(3, 301, 1)).unwrap();
        let partitions = |image: &ClusterImage| image.topic_named("a").unwrap().partitions.clone();
        for partition in partitions(&image) {
            assert!(partition.has_replica(ReplicaId(301)) && !partition.has_replica(ReplicaId(300)));
            assert!(partition.founders.contains(&ReplicaId(300)), "founders do not change");
            let places = partition.replicas.iter().filter(|place| place.node == NodeId(3));
            assert_eq!(places.count(), 1);
        }
        let before = image.clone();
        let late = image.apply(with_disk(3, 300, 99));
        assert_eq!(late, Err(CommandError::DiskRetired { node: NodeId(3), replica: ReplicaId(300) }));
        assert_eq!(image, before);
        image.apply(topic("b", 1, 3)).unwrap();
        assert!(image.topic_named("b").unwrap().partitions[0].founders.contains(&ReplicaId(301)));
    }

    #[test]
    fn a_refused_command_changes_nothing() {
        let mut image = cluster();
        image.apply(topic("a", 1, 1)).unwrap();
        let before = image.clone();
        assert!(matches!(image.apply(topic("a", 1, 1)), Err(CommandError::TopicExists { .. })));
        assert!(matches!(image.apply(topic("b", 1, 4)), Err(CommandError::InvalidReplicationFactor { .. })));
        assert!(matches!(image.apply(topic("b", 0, 1)), Err(CommandError::InvalidPartitions { .. })));
        assert!(matches!(
            image.apply(topic("b", i32::MAX, 3)),
            Err(CommandError::TooManyPartitions { requested: 2_147_483_647, limit: 10_000 })
        ));
        assert!(matches!(image.apply(broker(1, 0)), Err(CommandError::StaleIncarnation { .. })));
        let topic_id = image.topic_named("a").unwrap().topic_id;
        let shrink = BaseCommand::CreatePartitions { topic_id, total: 1, assignments: None };
        assert!(matches!(image.apply(shrink), Err(CommandError::NotAnIncrease { .. })));
        let too_many = BaseCommand::CreatePartitions { topic_id, total: i32::MAX, assignments: None };
        assert!(matches!(image.apply(too_many), Err(CommandError::TooManyPartitions { .. })));
        assert_eq!(image, before);
    }

    fn alter(subject: ConfigSubject, replace: bool, values: &[(&str, Option<&str>)]) -> BaseCommand {
        let operation = |value: &Option<&str>| match value {
            Some(value) => ConfigOperation::Set((*value).to_owned()),
            None => ConfigOperation::Delete,
        };
        let values = values.iter().map(|(name, value)| ((*name).to_owned(), operation(value)));
        BaseCommand::AlterConfigs(ConfigChange { subject, replace, values: values.collect() })
    }

    #[test]
    fn configurations_are_altered_individually_or_replaced() {
        let mut image = cluster();
        image.apply(topic("a", 1, 1)).unwrap();
        let topic_id = image.topic_named("a").unwrap().topic_id;
        let subject = ConfigSubject::Topic(topic_id);
        image.apply(alter(subject, false, &[("x", Some("1")), ("y", Some("2"))])).unwrap();
        image.apply(alter(subject, false, &[("x", None), ("z", Some("3"))])).unwrap();
        let configs = |image: &ClusterImage| image.topic(topic_id).unwrap().configs.clone();
        let expected = [("y", "2"), ("z", "3")].map(|(n, v)| (n.to_owned(), v.to_owned()));
        assert_eq!(configs(&image), expected.into());
        image.apply(alter(subject, true, &[("x", Some("4"))])).unwrap();
        assert_eq!(configs(&image), [("x".to_owned(), "4".to_owned())].into());
        let unknown = ConfigSubject::Topic(Uuid::nil());
        assert_eq!(image.apply(alter(unknown, false, &[])), Err(CommandError::UnknownTopic));
    }

    #[test]
    fn configurations_of_one_broker_and_of_all_are_separate() {
        let mut image = cluster();
        let one = ConfigSubject::Broker(NodeId(2));
        image.apply(alter(one, false, &[("x", Some("1"))])).unwrap();
        image.apply(alter(ConfigSubject::Brokers, false, &[("x", Some("2"))])).unwrap();
        assert_eq!(image.broker_configs(Some(NodeId(2)))["x"], "1");
        assert_eq!(image.broker_configs(None)["x"], "2");
        assert!(image.broker_configs(Some(NodeId(1))).is_empty());
        assert_eq!(image.altered_brokers().collect::<Vec<_>>(), [NodeId(2)]);
        image.apply(alter(one, false, &[("x", None)])).unwrap();
        assert_eq!(image.altered_brokers().count(), 0);
    }

    #[test]
    fn a_forced_recovery_skips_group_ids_from_level_21_on() {
        for (level, skips) in [(Level::ARBITRATION, false), (Level::FORGOTTEN_GROUPS, true)] {
            let levels = [(helix_platform::levels::HELIX_VERSION, level)].into_iter().collect();
            let mut image = ClusterImage { levels, next_group: 5, ..ClusterImage::empty() };
            for term in [1, 9, 100_009] {
                assert_eq!(image.next_group, 5);
                image.note_term(term);
            }
            let image = ClusterImage::decode(&image.encode()).unwrap();
            assert_eq!(image.next_group, if skips { 100_000_005 } else { 5 });
            assert_eq!([4, 5].map(|group| image.knows_creation_of(GroupId(group))), [true, false]);
        }
    }

    #[test]
    fn a_forced_recovery_repeats_no_producer_id() {
        let allocate = |image: &mut ClusterImage, term| {
            image.note_term(term);
            match image.apply(BaseCommand::AllocateProducerIds { count: 1000 }) {
                Ok(CommandOutcome::ProducerIds { first, .. }) => first,
                other => panic!("{other:?}"),
            }
        };
        let levels = [(helix_platform::levels::HELIX_VERSION, Level::DEMOTIONS)].into_iter().collect();
        let mut lost = ClusterImage { levels, ..ClusterImage::empty() };
        assert_eq!(allocate(&mut lost, 1), 0);
        let mut survivor = ClusterImage::decode(&lost.encode()).unwrap();
        let last = [1, 1, 2, 9].map(|term| allocate(&mut lost, term))[3];
        assert!(allocate(&mut survivor, 10) >= last + 1000);
    }
}
