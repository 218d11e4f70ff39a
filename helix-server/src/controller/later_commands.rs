//! The commands of the metadata group from level 10 on. [`MetadataCommand`] gets no new variants, because
//! other programs match all of them.

use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::attachments::Attachment;
use super::commands::{
    CommandOutcome, CommandResult, MetadataCommand, NewTopic, NodeRegistration, WITH_LEVEL,
};
use super::console_sessions::SessionChange;
use super::image::ClusterImage;
use super::recoveries::PartitionId;
use crate::config::agreement::{Declared, Inherited};
use crate::ids::{GroupId, NodeId};
use crate::levels::Level;
use crate::ops::losses::{Extents, Lost};
use crate::versioned::{self, VersionedError};

/// Any command. A variant and its fields never change, and new ones are appended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Command {
    /// A command of level 9 or below, which has its own encoding.
    Earlier(MetadataCommand),
    /// Register a node with its settings.
    Register(NodeRegistration, Declared),
    /// Store what a new node inherits.
    Inherit(NodeId, Inherited),
    /// Create partitions whose nodes an operator has chosen.
    ByHand(MetadataCommand),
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
    Vote(Vec<super::arbiter::VoteRequest>),
    /// A forced recovery of the metadata may have lost votes.
    SuspendVotes,
    /// Two voters have confirmed the leaders of these terms.
    ResumeVotes(Vec<(GroupId, helix_raft::Term)>),
    /// A user of the console's single sign-on signs in or out.
    Session(SessionChange),
    /// A change of limits for addresses, by a client that may neither set nor lift a ban.
    UnlessBanning(MetadataCommand),
    /// Replace the losses on record of these partitions.
    SetLosses(Vec<(PartitionId, Vec<Lost>)>),
    /// A recovery takes replicas from these partitions, which should return to these numbers.
    KeepFactors(Vec<(PartitionId, u16)>),
    /// An operator has chosen these numbers of replicas.
    LimitFactors(Vec<(PartitionId, u16)>),
    /// Create a topic that follows `default.replication.factor` when the cluster grows.
    WithDefaultFactor(MetadataCommand),
    /// An operator ends the hold that began with a takeover of the metadata.
    ReleaseHold,
    /// Create a topic, with the history of each partition and the loss after it.
    CreateAfterLoss(NewTopic, Vec<Attachment>, Vec<Lost>),
    /// Promote this mirror with this change, although each partition may lack records.
    PromoteAfterLoss(Uuid, MetadataCommand, Vec<Lost>),
    /// An operator has forced an election of the metadata. A takeover begins the hold by itself.
    Hold,
    /// The gap of this partition that ends there has begun at this offset, and not where it was planned.
    GapBegan(PartitionId, Range<i64>),
    /// These partitions have reached these offsets.
    Reached(Vec<(PartitionId, i64)>),
    /// The source of this mirror has these ends and gaps.
    CopyExtents(Uuid, Extents),
}

impl From<MetadataCommand> for Command {
    fn from(command: MetadataCommand) -> Self {
        Self::Earlier(command)
    }
}

impl Command {
    /// The feature level that the command needs. The match has no wildcard: a command with too low a level
    /// would stop the nodes that don't know it.
    pub(crate) const fn level(&self) -> Level {
        match self {
            Self::Earlier(command) => command.level(),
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

    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            Self::Earlier(command) => command.encode(),
            _ => versioned::encode_as(WITH_LEVEL, &(self.level().0.to_le_bytes(), self)),
        }
    }

    /// See [`MetadataCommand::decode`].
    pub(crate) fn decode(bytes: &[u8], newest: Level) -> Result<Self, VersionedError> {
        match MetadataCommand::decode(bytes, newest.min(Level::MOVES)) {
            Err(VersionedError::Level(level)) if level <= newest => {
                let (_, command): ([u8; 2], Self) = versioned::decode_rest(versioned::split(bytes)?.1)?;
                if command.level() == level { Ok(command) } else { Err(VersionedError::Contradiction) }
            }
            decoded => decoded.map(Self::Earlier),
        }
    }

    /// See [`ClusterImage::apply`].
    pub(crate) fn apply_to(self, image: &mut ClusterImage) -> CommandResult {
        match self {
            Self::Earlier(command) => return image.apply(command),
            Self::Register(registration, declared) => return image.register_with(registration, declared),
            Self::ByHand(command) => return image.apply_by_hand(command),
            Self::UnlessBanning(command) => return image.apply_unless_it_touches_bans(command),
            Self::SetDemoted(node, is_demoted) => return image.set_demoted(node, is_demoted),
            Self::CreateAttached(topic, history) => return image.create_attached(topic, history),
            Self::WithDefaultFactor(command) => return image.apply_with_default_factor(command),
            Self::CreateAfterLoss(topic, history, losses) => {
                return image.create_after_loss(topic, history, &losses);
            }
            Self::PromoteAfterLoss(mirror, change, losses) => {
                return image.promote_after_loss(mirror, change, &losses);
            }
            Self::SetLosses(changes) => image.set_losses(changes),
            Self::KeepFactors(factors) => image.keep_factors(&factors),
            Self::LimitFactors(factors) => image.limit_factors(&factors),
            Self::Reached(ends) => image.note_reached(&ends),
            Self::CopyExtents(mirror, extents) => image.copy_extents(mirror, extents),
            Self::Hold => image.hold_retention(),
            Self::GapBegan(partition, gap) => image.correct_gap(partition, &gap),
            Self::ReleaseHold => image.recoveries.release(),
            Self::Attach(changes) => image.attach(changes),
            Self::Vote(requests) => requests.iter().for_each(|it| image.vote(it)),
            Self::SuspendVotes => image.suspend_votes(),
            Self::ResumeVotes(led) => led.into_iter().for_each(|it| image.arbiter.resume(it.0, it.1)),
            Self::Inherit(node, inherited) => image.inherit(node, inherited),
            Self::SkipGroups(last) => image.next_group = image.next_group.max(last.0.min(1 << 60) + 1),
            Self::Release(topics) => image.release(&topics),
            Self::Session(change) => Arc::make_mut(&mut image.sessions).apply(change),
            Self::SetDead(node, is_dead) => image.set_dead(node, is_dead),
        }
        Ok(CommandOutcome::Done)
    }
}
