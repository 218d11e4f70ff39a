//! What a shard knows of one replica, in any state.

use std::sync::Arc;

use helix_platform::config::topic::TopicConfig;
use helix_platform::entry::{Command, OffsetTrack};
use helix_raft::{GroupOptions, HardState, Membership, ReplicaId};
use helix_wal::RecoveredGroup;

use super::life_cycle::State;
use super::replica::{Machine, Replica};
use crate::partition::epochs::EpochNumbering;
use crate::shard::mailbox::WantedPartition;

/// A replica's record. It lasts from the first assignment until the topic is deleted.
pub(crate) struct ReplicaRecord {
    pub(crate) assignment: Assignment,
    /// The last term and vote that were handed to the votes file. `None` until this process has opened or
    /// reset the replica: they are then those that the file had at the start.
    pub(crate) hard_state: Option<HardState>,
    /// Only `Replicas::set_state` changes the state.
    pub(crate) state: State,
    pub(crate) contents: Contents,
    /// Whether the replica's records are being saved in a file, before a forced takeover replaces them.
    pub(crate) is_being_saved: bool,
    /// Whether the replica was the only voter where its readable log ends. The lone one of a pair is not meant.
    pub(crate) is_sole_voter: bool,
    /// Whether the log was suspect when the replica was closed, or has become so since.
    pub(super) reopens_recovering: bool,
}

/// What the metadata says about a replica.
pub(crate) struct Assignment {
    /// The replicas that the metadata assigns to the group now.
    pub(crate) target_replicas: Vec<ReplicaId>,
    /// The initial voters. Empty once the replica has opened: its log or its leader has the members then.
    pub(super) founders: Vec<ReplicaId>,
    /// Whether the group was created after this node started.
    pub(super) is_new: bool,
    /// `None` for the metadata group.
    pub(crate) topic: Option<TopicSettings>,
}

/// What a partition takes from its topic.
pub(crate) struct TopicSettings {
    pub(crate) config: Arc<TopicConfig>,
    pub(super) numbering: EpochNumbering,
}

/// What the shard has read of a replica's log.
#[derive(Default)]
pub(crate) enum Contents {
    #[default]
    Nothing,
    /// What the WAL has recovered, while the replica awaits a repair.
    Recovered(Box<RecoveredGroup>),
    /// The replica is ready to open.
    Prepared(Box<Prepared>),
    /// The replica is in service.
    Open(Box<Replica>),
}

/// All that a replica needs to begin its service.
pub(crate) struct Prepared {
    pub(super) options: GroupOptions<Command>,
    pub(super) track: OffsetTrack,
    pub(crate) machine: Machine,
}

impl ReplicaRecord {
    pub(super) const fn new(assignment: Assignment) -> Self {
        Self {
            assignment,
            hard_state: None,
            state: State::Absent,
            contents: Contents::Nothing,
            is_being_saved: false,
            is_sole_voter: false,
            reopens_recovering: false,
        }
    }

    /// The replica, if it is in service.
    pub(crate) fn replica(&self) -> Option<&Replica> {
        match &self.contents {
            Contents::Open(replica) => Some(replica),
            _ => None,
        }
    }

    pub(crate) fn replica_mut(&mut self) -> Option<&mut Replica> {
        match &mut self.contents {
            Contents::Open(replica) => Some(replica),
            _ => None,
        }
    }

    /// Whether the contents fit the state, as they must between two messages.
    pub(super) const fn is_consistent(&self) -> bool {
        match (self.state, &self.contents) {
            (State::Open, Contents::Open(_)) => self.hard_state.is_some(),
            (State::Marking, Contents::Prepared(_))
            | (State::AwaitsRepair(_), Contents::Nothing | Contents::Recovered(_)) => true,
            (State::Moving | State::Resetting(_) | State::Released, Contents::Nothing) => {
                self.hard_state.is_some()
            }
            (State::AwaitsDirectory(_) | State::Offline(_) | State::Failed, Contents::Nothing) => true,
            _ => false,
        }
    }
}

impl Assignment {
    pub(super) fn of_metadata(founders: Vec<ReplicaId>) -> Self {
        Self { target_replicas: founders.clone(), founders, is_new: false, topic: None }
    }

    pub(super) fn of_partition(wanted: WantedPartition) -> Self {
        let WantedPartition { group: _, founders, replicas, config, numbering, is_new } = wanted;
        Self { target_replicas: replicas, founders, is_new, topic: Some(TopicSettings { config, numbering }) }
    }

    /// The configuration of a replica without data on this disk. A replica that was added later has none
    /// until its leader sends one.
    pub(super) fn initial_membership(&self, me: ReplicaId) -> Membership {
        if self.founders.contains(&me) {
            Membership::of_voters(self.founders.clone())
        } else {
            Membership::default()
        }
    }
}
