//! The commands of the metadata group (group 0), and their results.
//!
//! A command states an intent ("create this topic with three partitions"). Everything derived from it (group
//! ids, default placement, producer id ranges) is computed from the image when the command is applied, so
//! that all nodes get the same result.

#[cfg(test)]
mod pinned_bytes;
pub mod proposed;

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;

use helix_platform::config::agreement::{Declared, Inherited};
use helix_platform::config::value::kind::list;
use helix_platform::ids::{GroupId, NodeId};
use helix_platform::levels::{Level, Levels, SupportedLevels};
use helix_platform::ops::reports::losses::{Extents, Lost};
use helix_platform::ops::reports::recovery_plan::REFUSED_DIRECTORY_ADVICE;
use helix_platform::security::quota::QuotaChange;
use helix_platform::versioned::{self, VersionedError};
use helix_raft::{Incarnation, ReplicaId, Term};
use kafka_protocol::ResponseError;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use uuid::Uuid;

use super::access::{AclChange, UserChange};
use super::image::attachments::Attachment;
use super::image::console_sessions::SessionChange;
use super::image::group_configs::GroupConfigChange;
use super::moves::{Arrival, Reason, Reassignment};
use super::nodes::states::NodeState;
use super::pairs::VoteRequest;
use super::recovery::PartitionId;
use super::recovery::takeovers::ProposedTakeover;

/// A command in the base encoding, that of levels 1 to 9: its position in this enum.
///
/// Stored logs hold these commands, and nodes of other releases read them. So a variant and its fields never
/// change, and new commands go to `Command`, whose positions count from 0 too. What a command does to an
/// image may only change with a level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BaseCommand {
    /// Register a node that has started: its identity, incarnation and addresses. If it has a new disk, that
    /// one replaces the old one in every partition for good.
    RegisterBroker(BrokerRegistration),
    /// Create a topic with all its partitions.
    CreateTopic(NewTopic),
    /// Delete a topic. Its group ids are never reused.
    DeleteTopic {
        /// The topic to delete.
        topic_id: Uuid,
    },
    /// Grow a topic to `total` partitions.
    CreatePartitions {
        /// The topic to grow.
        topic_id: Uuid,
        /// The new number of partitions.
        total: i32,
        /// Replicas of each new partition, if the client chose them.
        assignments: Option<Vec<Vec<NodeId>>>,
    },
    /// Reserve a block of producer ids for the requesting node.
    AllocateProducerIds {
        /// Size of the block.
        count: u32,
    },
    /// Change the configuration of a topic or of brokers. The values have been validated.
    AlterConfigs(ConfigChange),
    /// Register a node that has started. Its disk takes the place of the one that the node had before.
    RegisterNode(NodeRegistration),
    /// Raise feature levels.
    SetLevels(LevelChange),
    /// Create, change or delete a user.
    AlterUser(UserChange),
    /// Add and remove ACLs.
    AlterAcls(AclChange),
    /// Change the quotas of clients.
    AlterQuotas(QuotaChange),
    /// Let replicas continue their partitions alone. The image shows which of them count.
    TakeOver(Vec<ProposedTakeover>),
    /// Changes the configurations of a group.
    AlterGroupConfigs(GroupConfigChange),
    /// Give partitions other replicas.
    Move {
        /// Who asks for it.
        reason: Reason,
        /// The new targets.
        partitions: Vec<Reassignment>,
    },
    /// End moves. A leader also submits it without any, to learn whether its image is current.
    Moved(Vec<Arrival>),
    /// Change the state of a node.
    SetNode {
        /// The node.
        node: NodeId,
        /// Its next state.
        state: NodeState,
    },
    /// Choose the voters of group 0. All other nodes are its learners.
    SetVoters(Vec<NodeId>),
}

/// The version byte of commands that name their level.
const WITH_LEVEL: u8 = 2;

impl BaseCommand {
    /// The level of `helix.version` from which on nodes know this command.
    #[must_use]
    pub(crate) const fn level(&self) -> Level {
        match self {
            Self::RegisterBroker(_)
            | Self::CreateTopic(_)
            | Self::DeleteTopic { .. }
            | Self::CreatePartitions { .. }
            | Self::AllocateProducerIds { .. }
            | Self::AlterConfigs(_) => Level::FIRST,
            Self::RegisterNode(_) | Self::SetLevels(_) => Level::SECOND,
            Self::AlterUser(_) | Self::AlterAcls(_) => Level::THIRD,
            Self::AlterQuotas(_) => Level::FOURTH,
            Self::TakeOver(_) => Level::TAKEOVERS,
            Self::AlterGroupConfigs(_) => Level::CONSUMER_PROTOCOL,
            Self::Move { .. } | Self::Moved(_) | Self::SetNode { .. } | Self::SetVoters(_) => Level::MOVES,
        }
    }

    /// Encodes the command: a version byte, the command's level if it is above the first, then postcard.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match self.level() {
            Level::FIRST => versioned::encode(self),
            level => versioned::encode_as(WITH_LEVEL, &(level.0.to_le_bytes(), self)),
        }
    }

    /// Decodes a command that a release with this newest level knows.
    ///
    /// # Errors
    /// If the command is of a later level, or damaged.
    pub(crate) fn decode(bytes: &[u8], newest: Level) -> Result<Self, VersionedError> {
        let (level, command): (Level, Self) = match versioned::split(bytes)? {
            (WITH_LEVEL, rest) => {
                let (level, rest) = rest.split_first_chunk().ok_or(VersionedError::Empty)?;
                let level = Level(u16::from_le_bytes(*level));
                if level > newest {
                    return Err(VersionedError::Level(level));
                }
                (level, versioned::decode_rest(rest)?)
            }
            _ => (Level::FIRST, versioned::decode(bytes)?),
        };
        if command.level() == level { Ok(command) } else { Err(VersionedError::Contradiction) }
    }
}

/// Any command. From level 10 on, a command is encoded by its position in this enum, so a variant and its
/// fields never change, and new ones are appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// A command of level 9 or below, which has its own encoding.
    Base(BaseCommand),
    /// Register a node with its settings.
    Register(NodeRegistration, Declared),
    /// Store what a new node inherits.
    Inherit(NodeId, Inherited),
    /// Create partitions whose nodes an operator has chosen.
    ByHand(BaseCommand),
    /// Let the balancer move the partitions of these topics again.
    Release(Vec<Uuid>),
    /// A node has been down for too long, or is back.
    SetDead(NodeId, bool),
    /// An operator demotes a node, so that it leads no partitions, or ends the demotion.
    SetDemoted(NodeId, bool),
    /// A disk has the log of this group, but the metadata has lost it. No new partition may get its records.
    SkipGroups(GroupId),
    /// Create a topic, with the history of each partition.
    CreateAttached(NewTopic, Vec<Attachment>),
    /// Partitions that have lost their disks get their history, or deleted ones need it no more.
    Attach(Vec<(GroupId, Attachment)>),
    /// Replicas ask to continue their partitions alone.
    Vote(Vec<VoteRequest>),
    /// A forced recovery of the metadata may have lost votes.
    SuspendVotes,
    /// Two voters have confirmed the leaders of these terms.
    ResumeVotes(Vec<(GroupId, Term)>),
    /// A user of the console's single sign-on signs in or out.
    Session(SessionChange),
    /// A change of limits for addresses, by a client that may neither set nor lift a ban.
    UnlessBanning(BaseCommand),
    /// Replace the losses on record of these partitions.
    SetLosses(Vec<(PartitionId, Vec<Lost>)>),
    /// A recovery takes replicas from these partitions, which should return to these numbers.
    KeepFactors(Vec<(PartitionId, u16)>),
    /// An operator has chosen these numbers of replicas.
    LimitFactors(Vec<(PartitionId, u16)>),
    /// Create a topic that follows `default.replication.factor` when the cluster grows.
    WithDefaultFactor(BaseCommand),
    /// An operator ends the hold that began with a takeover of the metadata.
    ReleaseHold,
    /// Create a topic, with the history of each partition and the loss after it.
    CreateAfterLoss(NewTopic, Vec<Attachment>, Vec<Lost>),
    /// Promote this mirror with this change, although each partition may lack records.
    PromoteAfterLoss(Uuid, BaseCommand, Vec<Lost>),
    /// An operator has forced an election of the metadata. A takeover begins the hold by itself.
    Hold,
    /// The gap of this partition that ends there has begun at this offset, and not where it was planned.
    GapBegan(PartitionId, Range<i64>),
    /// These partitions have reached these offsets.
    Reached(Vec<(PartitionId, i64)>),
    /// The source of this mirror has these ends and gaps.
    CopyExtents(Uuid, Extents),
}

impl From<BaseCommand> for Command {
    fn from(command: BaseCommand) -> Self {
        Self::Base(command)
    }
}

impl Command {
    /// The feature level that the command needs. The match has no wildcard: a command with too low a level
    /// would stop the nodes that don't know it.
    pub(crate) const fn level(&self) -> Level {
        match self {
            Self::Base(command) => command.level(),
            Self::Register(..)
            | Self::Inherit(..)
            | Self::ByHand(_)
            | Self::Release(_)
            | Self::SetDead(..) => Level::HEALING,
            Self::SetDemoted(..) | Self::SkipGroups(_) => Level::DEMOTIONS,
            Self::CreateAttached(..) | Self::Attach(_) => Level::ATTACHMENTS,
            Self::Vote(_) | Self::SuspendVotes | Self::ResumeVotes(_) => Level::ARBITRATION,
            Self::Session(_) | Self::UnlessBanning(_) => Level::SIGN_ON,
            Self::SetLosses(_)
            | Self::KeepFactors(_)
            | Self::LimitFactors(_)
            | Self::WithDefaultFactor(_)
            | Self::CreateAfterLoss(..)
            | Self::PromoteAfterLoss(..)
            | Self::Hold
            | Self::Reached(_)
            | Self::GapBegan(..)
            | Self::CopyExtents(..)
            | Self::ReleaseHold => Level::RECOVERIES,
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Base(command) => command.encode(),
            _ => versioned::encode_as(WITH_LEVEL, &(self.level().0.to_le_bytes(), self)),
        }
    }

    /// See [`BaseCommand::decode`].
    pub(crate) fn decode(bytes: &[u8], newest: Level) -> Result<Self, VersionedError> {
        match BaseCommand::decode(bytes, newest.min(Level::MOVES)) {
            Err(VersionedError::Level(level)) if level <= newest => {
                let (_, command): ([u8; 2], Self) = versioned::decode_rest(versioned::split(bytes)?.1)?;
                if command.level() == level { Ok(command) } else { Err(VersionedError::Contradiction) }
            }
            decoded => decoded.map(Self::Base),
        }
    }
}

/// A change of feature levels.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LevelChange {
    /// The new levels. Those of other features stay.
    pub levels: Levels,
    /// The voters of group 0 at this moment. The first change that the cluster ever makes records them.
    pub voters: Vec<ReplicaId>,
}

/// A change of configurations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigChange {
    /// What to configure.
    pub subject: ConfigSubject,
    /// Whether to reset all configurations that `values` does not name.
    pub replace: bool,
    /// Changes by configuration name.
    pub values: BTreeMap<String, ConfigOperation>,
}

/// A change of one configuration. Older logs hold an optional string here, from before lists could be
/// changed; the first two variants have the same encoding as that.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigOperation {
    /// Reset it to its default.
    Delete,
    /// Set it to this value.
    Set(String),
    /// Add words to a list.
    Append(ListChange),
    /// Remove words from a list.
    Subtract(ListChange),
}

/// Words to add to or remove from a list. The list is read when the command is applied, so that concurrent
/// changes are not lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListChange {
    /// The words.
    pub words: Vec<String>,
    /// The list in force when the request was made, for a subject without a list of its own.
    pub inherited: String,
}

/// What a configuration applies to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ConfigSubject {
    /// A topic.
    Topic(Uuid),
    /// One broker.
    Broker(NodeId),
    /// All brokers.
    Brokers,
}

impl ConfigChange {
    /// Applies the change to the configurations `before`.
    pub fn apply_to(&self, before: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let mut after = if self.replace { BTreeMap::new() } else { before.clone() };
        for (name, operation) in &self.values {
            match operation.value(after.get(name)) {
                Some(value) => drop(after.insert(name.clone(), value)),
                None => drop(after.remove(name)),
            }
        }
        after
    }
}

impl ConfigOperation {
    /// The new value; `None` for the default.
    fn value(&self, before: Option<&String>) -> Option<String> {
        match self {
            Self::Delete => None,
            Self::Set(value) => Some(value.clone()),
            Self::Append(change) => {
                let mut words = change.list(before);
                let mut known: HashSet<String> = words.iter().cloned().collect();
                words.extend(change.words.iter().filter(|word| known.insert((*word).clone())).cloned());
                Some(words.join(","))
            }
            Self::Subtract(change) => {
                // If the list has a word twice, only one is removed, as in Kafka.
                let mut removed: HashSet<&String> = change.words.iter().collect();
                let mut words = change.list(before);
                words.retain(|word| !removed.remove(word));
                Some(words.join(","))
            }
        }
    }
}

impl ListChange {
    /// The words of the current list.
    fn list(&self, own: Option<&String>) -> Vec<String> {
        list(own.unwrap_or(&self.inherited))
    }
}

/// The registration of a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BrokerRegistration {
    /// Kafka broker id.
    pub node: NodeId,
    /// Identity of the node's disk.
    pub replica: ReplicaId,
    /// Start counter of the disk.
    pub incarnation: Incarnation,
    /// Advertised host.
    pub host: String,
    /// Advertised port.
    pub port: u16,
    /// Rack name, if configured.
    pub rack: Option<String>,
}

/// The registration of a node, with everything that other nodes and clients have to know of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRegistration {
    /// The node.
    pub node: NodeId,
    /// Identity of its disk.
    pub disk: ReplicaId,
    /// Start counter of the disk.
    pub incarnation: Incarnation,
    /// A random number for each process.
    pub process: u64,
    /// Host and port for other nodes; `None` for a node without peers.
    pub peer: Option<(String, u16)>,
    /// Where clients connect, the usual listener first.
    pub listeners: Vec<ClientListener>,
    /// Rack name, if configured.
    pub rack: Option<String>,
    /// The release that the node runs.
    pub release: String,
    /// The feature levels that it supports.
    pub can: SupportedLevels,
}

/// A listener for clients.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientListener {
    /// Its name.
    pub name: String,
    /// Its security protocol, as Kafka names it.
    pub protocol: String,
    /// Advertised host.
    pub host: String,
    /// Advertised port.
    pub port: u16,
}

/// A topic to be created.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewTopic {
    /// Topic name, already validated.
    pub name: String,
    /// Topic id, chosen by the node that received the request.
    pub topic_id: Uuid,
    /// Number of partitions; ignored when `assignments` is given.
    pub partitions: i32,
    /// Replicas per partition; ignored when `assignments` is given.
    pub replication_factor: i16,
    /// Explicit replicas per partition, in partition order.
    pub assignments: Option<Vec<Vec<NodeId>>>,
    /// Topic configuration overrides, already validated.
    pub configs: BTreeMap<String, String>,
}

/// The result of a successful command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CommandOutcome {
    /// Applied, without a result.
    Done,
    /// The topic was created.
    TopicCreated {
        /// Topic id.
        topic_id: Uuid,
        /// Number of partitions.
        partitions: i32,
        /// Replicas per partition.
        replication_factor: i16,
    },
    /// Producer ids `first .. first + count` belong to the caller.
    ProducerIds {
        /// First id of the block.
        first: i64,
        /// Number of ids in the block.
        count: u32,
    },
    /// The partitions have their new targets, except these.
    Reassigned {
        /// Their places in the command, with the reasons.
        refused: Vec<(u32, CommandError)>,
    },
}

pub const NEEDS_ALTER: &str =
    "a limit of 0 bans addresses, so with one, this change needs the right Alter on the cluster too";

/// Why a committed command was refused. All nodes get the same error.
///
/// New variants are appended. A node that doesn't know one reads it as [`Self::OfLaterRelease`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Error)]
pub enum CommandError {
    /// A topic with this name exists.
    #[error("topic '{name}' already exists")]
    TopicExists {
        /// The name.
        name: String,
    },
    /// No topic has this id.
    #[error("this server does not host this topic")]
    UnknownTopic,
    /// The partition count is not larger than before.
    #[error("the topic has {current} partitions, so {requested} would not be an increase")]
    NotAnIncrease {
        /// Current number of partitions.
        current: i32,
        /// Requested number of partitions.
        requested: i32,
    },
    /// A partition count below one.
    #[error("number of partitions must be at least 1, but {requested} was requested")]
    InvalidPartitions {
        /// Requested number of partitions.
        requested: i32,
    },
    /// More partitions than a topic may have.
    #[error("{requested} partitions were requested, but a topic can have at most {limit}")]
    TooManyPartitions {
        /// Requested number of partitions.
        requested: i64,
        /// Largest number allowed.
        limit: i32,
    },
    /// More replicas than brokers, or fewer than one.
    #[error(
        "replication factor {requested} is not possible with {available} registered broker(s): use a factor \
         between 1 and {available}, or start more brokers"
    )]
    InvalidReplicationFactor {
        /// Requested number of replicas.
        requested: i16,
        /// Number of registered brokers.
        available: usize,
    },
    /// A replica assignment with unknown or repeated brokers, or of the wrong length.
    #[error("invalid replica assignment: {reason}")]
    InvalidAssignment {
        /// What is wrong with it.
        reason: String,
    },
    /// A node registered with an incarnation lower than the recorded one.
    #[error(
        "node {node} registered with incarnation {got}, but {known} is recorded: its data directory was \
         restored from an older copy without its latest votes; start the node with a new, empty data directory, \
         and the other nodes will fill it. {REFUSED_DIRECTORY_ADVICE}"
    )]
    StaleIncarnation {
        /// The node.
        node: NodeId,
        /// Recorded incarnation.
        known: Incarnation,
        /// Incarnation in the registration.
        got: Incarnation,
    },
    /// The disk has been replaced by another one.
    #[error(
        "this data directory (replica {replica}) of node {node} has been replaced by another one in the \
         cluster: start the node with that one, or with a new, empty one. {REFUSED_DIRECTORY_ADVICE}"
    )]
    DiskRetired {
        /// The node.
        node: NodeId,
        /// The disk's replica id.
        replica: ReplicaId,
    },
    /// Another process with the same incarnation has registered.
    #[error(
        "start {incarnation} of this data directory of node {node} was another process: it was restored from a \
         copy without its latest votes; start the node with a new, empty data directory, and the other nodes will \
         fill it. {REFUSED_DIRECTORY_ADVICE}"
    )]
    RestoredCopy {
        /// The node.
        node: NodeId,
        /// The incarnation of both.
        incarnation: Incarnation,
    },
    /// The command needs a level that is not in force yet. It was not appended.
    #[error(
        "this needs level {needed} of helix.version, but the cluster uses level {in_force}: once every node runs \
         a release that supports it, raise it with kafka-features.sh upgrade --feature helix.version={needed}"
    )]
    AboveLevel {
        /// The level of the command.
        needed: Level,
        /// The level in force.
        in_force: Level,
    },
    /// A node does not support a level, or the leader cannot know whether it does.
    #[error("{feature} can't be raised to {level}: node {node} {reason}")]
    LevelNotSupported {
        /// The feature.
        feature: String,
        /// The requested level.
        level: Level,
        /// The node.
        node: NodeId,
        /// What prevents it.
        reason: String,
    },
    /// Levels are never lowered.
    #[error(
        "{feature} is at level {in_force} and can't be lowered to {level}: nodes store data in its formats"
    )]
    LevelLowered {
        /// The feature.
        feature: String,
        /// The requested level.
        level: Level,
        /// The level in force.
        in_force: Level,
    },
    /// An error that only a later release knows.
    #[error("{text}")]
    OfLaterRelease {
        /// Kafka's code.
        code: i16,
        /// The message.
        text: String,
    },
    /// There is no move to cancel.
    #[error("the partition is not moving")]
    NotMoving,
    /// No node has this id.
    #[error("the cluster has no node {node}")]
    UnknownNode {
        /// The id.
        node: NodeId,
    },
    /// The cluster can't do without a node.
    #[error("node {node} can't leave: {reason}")]
    NodeNeeded {
        /// The node.
        node: NodeId,
        /// Why, and what to do.
        reason: String,
    },
    /// A new node does not fit the cluster.
    #[error("node {node} can't join: {reason}")]
    JoinRefused {
        /// The node.
        node: NodeId,
        /// Why, and what to do.
        reason: String,
    },
    /// The client may neither set nor lift a ban.
    #[error("{NEEDS_ALTER}")]
    TouchesBans,
    /// The leader could not decode the command, and has not appended it.
    #[error("{reason}")]
    Undecodable {
        /// What is wrong with its bytes.
        reason: String,
    },
}

impl CommandError {
    /// The error that clients get.
    #[must_use]
    pub fn kafka_error(&self) -> ResponseError {
        match self {
            Self::TopicExists { .. } => ResponseError::TopicAlreadyExists,
            Self::UnknownTopic => ResponseError::UnknownTopicOrPartition,
            Self::NotAnIncrease { .. } | Self::InvalidPartitions { .. } | Self::TooManyPartitions { .. } => {
                ResponseError::InvalidPartitions
            }
            Self::InvalidReplicationFactor { .. } => ResponseError::InvalidReplicationFactor,
            Self::InvalidAssignment { .. } => ResponseError::InvalidReplicaAssignment,
            Self::StaleIncarnation { .. } | Self::DiskRetired { .. } | Self::RestoredCopy { .. } => {
                ResponseError::StaleBrokerEpoch
            }
            Self::AboveLevel { .. } => ResponseError::UnsupportedVersion,
            Self::TouchesBans => ResponseError::ClusterAuthorizationFailed,
            Self::NotMoving => ResponseError::NoReassignmentInProgress,
            Self::UnknownNode { .. } => ResponseError::BrokerIdNotRegistered,
            Self::NodeNeeded { .. } | Self::JoinRefused { .. } | Self::Undecodable { .. } => {
                ResponseError::InvalidRequest
            }
            Self::LevelNotSupported { .. } | Self::LevelLowered { .. } => ResponseError::InvalidUpdateVersion,
            Self::OfLaterRelease { code, .. } => {
                ResponseError::try_from_code(*code).unwrap_or(ResponseError::UnknownServerError)
            }
        }
    }
}

/// The result of a committed command.
pub type CommandResult = Result<CommandOutcome, CommandError>;

/// Largest number of partitions of a topic. Every partition is a Raft group on each of its brokers, so a
/// typing error must not bring the cluster down.
pub const MAX_TOPIC_PARTITIONS: i32 = 10_000;

pub use helix_platform::ids::METADATA_GROUP;

#[cfg(test)]
mod tests {
    use super::*;

    fn change(operation: ConfigOperation) -> ConfigChange {
        let values = BTreeMap::from([("policy".to_owned(), operation)]);
        ConfigChange { subject: ConfigSubject::Brokers, replace: false, values }
    }

    fn words(words: &[&str]) -> ListChange {
        let words = words.iter().map(|word| (*word).to_owned()).collect();
        ListChange { words, inherited: "delete".to_owned() }
    }

    /// The list after these changes in sequence.
    fn after(changes: &[ConfigOperation]) -> Option<String> {
        let apply = |before, one: &ConfigOperation| change(one.clone()).apply_to(&before);
        changes.iter().fold(BTreeMap::new(), apply).remove("policy")
    }

    #[test]
    fn concurrent_changes_of_a_list_are_combined() {
        use ConfigOperation::{Append, Delete, Set, Subtract};
        // Both requests were made while the list was still inherited.
        let both = [Append(words(&["compact"])), Append(words(&["a", "a"]))];
        assert_eq!(after(&both).as_deref(), Some("delete,compact,a"));
        assert_eq!(after(&[both[0].clone(), both[0].clone()]).as_deref(), Some("delete,compact"));
        assert_eq!(after(&[Set("a, b".into()), Subtract(words(&["b", "c"]))]).as_deref(), Some("a"));
        assert_eq!(after(&[Subtract(words(&["delete"]))]).as_deref(), Some(""));
        assert_eq!(after(&[Set("a,b,a".into()), Subtract(words(&["a"]))]).as_deref(), Some("b,a"));
        assert_eq!(after(&[both[1].clone(), Delete]), None);
    }

    #[test]
    fn commands_of_a_later_level_are_not_decoded() {
        let raise = BaseCommand::SetLevels(LevelChange { levels: Levels::default(), voters: vec![] });
        let mut bytes = raise.encode();
        assert_eq!(bytes[..3], [2, 2, 0]);
        assert_eq!(BaseCommand::decode(&bytes, Level::SECOND).unwrap(), raise);
        let refused = BaseCommand::decode(&bytes, Level::FIRST).unwrap_err().to_string();
        assert!(refused.contains("upgrade this node"), "{refused}");
        bytes[1] = 1;
        assert!(matches!(BaseCommand::decode(&bytes, Level::SECOND), Err(VersionedError::Contradiction)));
        let old = BaseCommand::AllocateProducerIds { count: 5 };
        assert_eq!(old.encode(), versioned::encode(&old), "as the first release wrote it");
        assert_eq!(BaseCommand::decode(&old.encode(), Level::FIRST).unwrap(), old);
    }

    #[test]
    fn changes_without_list_operations_are_decoded() {
        #[derive(Serialize)]
        struct Before {
            subject: ConfigSubject,
            replace: bool,
            values: BTreeMap<String, Option<String>>,
        }
        for (value, operation) in [
            (Some("compact".to_owned()), ConfigOperation::Set("compact".to_owned())),
            (None, ConfigOperation::Delete),
        ] {
            let values = BTreeMap::from([("policy".to_owned(), value)]);
            let before = Before { subject: ConfigSubject::Brokers, replace: false, values };
            let read: ConfigChange = versioned::decode(&versioned::encode(&before)).expect("readable");
            assert_eq!(read, change(operation));
        }
    }
}
