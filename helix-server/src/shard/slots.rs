//! The groups of a shard. Each has one slot, which says whether its replica is in service and, if not, what
//! it waits for.

use std::collections::BTreeSet;

use helix_raft::{GroupId, GroupOptions, HardState, Index, Membership, ReplicaId};
use helix_wal::RecoveredGroup;
use rustc_hash::FxHashMap;

use super::mailbox::WantedPartition;
use super::replica::{Machine, Replica};
use crate::entry::{Command, OffsetTrack};

/// A group's replica on this node.
pub(super) enum Slot {
    /// The replica opens once a damaged entry after its checkpoint has been repaired.
    AwaitsRepair(Box<AwaitsRepair>),
    /// The replica opens once the node's state file records that its log is suspect.
    Marking(Box<Marking>),
    /// The replica's log is being deleted.
    Resetting(Box<Resetting>),
    /// The replica waits for a log directory.
    Closed(Box<Closed>),
    /// The replica is in service.
    Open(Box<Replica>),
}

pub(super) struct Closed {
    pub(super) wanted: WantedPartition,
    /// Its current term and vote, if this process has had it open.
    pub(super) hard_state: Option<HardState>,
    pub(super) reason: ClosedFor,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ClosedFor {
    /// The state file is recording its directory.
    Assignment,
    /// Its directory is offline or lost.
    Failure,
    /// The end of its log is being copied to another directory.
    Move,
}

/// A replica that cannot open because of a damaged entry.
pub(super) struct AwaitsRepair {
    pub(super) opening: Opening,
    pub(super) recovered: Option<RecoveredGroup>,
    pub(super) damaged: Index,
}

/// A replica that is ready to open, except that the state file does not record its log as suspect yet.
pub(super) struct Marking {
    pub(super) options: GroupOptions<Command>,
    pub(super) track: OffsetTrack,
    pub(super) machine: Machine,
    pub(super) target_replicas: Vec<ReplicaId>,
}

/// The state that a replica keeps while its log is deleted.
pub(super) struct Resetting {
    /// The state before the first entry.
    pub(super) machine: Machine,
    pub(super) hard_state: HardState,
    pub(super) target_replicas: Vec<ReplicaId>,
    pub(super) after: AfterReset,
}

/// What becomes of a replica whose log is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AfterReset {
    /// It stays a member, and its vote counts once a leader has verified its log.
    Recover,
    /// The same in another directory, which the state file has yet to record.
    Refill,
    /// Its partition has moved away.
    Close,
    /// Its partition has moved away, and is moving back.
    Open,
}

/// A replica to open.
pub(super) enum Opening {
    Metadata(Members),
    Partition(WantedPartition),
}

/// The members that the metadata assigns to a group.
#[derive(Clone)]
pub(super) struct Members {
    /// The initial voters.
    pub(super) founders: Vec<ReplicaId>,
    /// The replicas that the metadata assigns to the group now.
    pub(super) target_replicas: Vec<ReplicaId>,
    /// Whether the group was created after this node started.
    pub(super) is_new: bool,
}

impl Members {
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

impl Slot {
    /// The replicas that the metadata assigns to the group.
    pub(super) fn target_replicas(&self) -> &[ReplicaId] {
        match self {
            Self::AwaitsRepair(waiting) => match &waiting.opening {
                Opening::Metadata(members) => &members.target_replicas,
                Opening::Partition(wanted) => &wanted.replicas,
            },
            Self::Marking(marking) => &marking.target_replicas,
            Self::Resetting(resetting) => &resetting.target_replicas,
            Self::Closed(closed) => &closed.wanted.replicas,
            Self::Open(replica) => &replica.target_replicas,
        }
    }

    pub(super) fn set_target_replicas(&mut self, replicas: Vec<ReplicaId>) {
        *match self {
            Self::AwaitsRepair(waiting) => match &mut waiting.opening {
                Opening::Metadata(members) => &mut members.target_replicas,
                Opening::Partition(wanted) => &mut wanted.replicas,
            },
            Self::Marking(marking) => &mut marking.target_replicas,
            Self::Resetting(resetting) => &mut resetting.target_replicas,
            Self::Closed(closed) => &mut closed.wanted.replicas,
            Self::Open(replica) => &mut replica.target_replicas,
        } = replicas;
    }
}

/// The slots of all groups of a shard. Methods that return replicas return only those in service.
#[derive(Default)]
pub(super) struct Slots {
    by_group: FxHashMap<GroupId, Slot>,
    /// The same groups, for lists in order.
    order: BTreeSet<GroupId>,
    /// Those that this node leads and serves.
    led: BTreeSet<GroupId>,
    /// The first group of the next turn.
    turn: u64,
}

impl Slots {
    /// Whether this node has a replica of a group, in service or not.
    pub(super) fn contains(&self, group: GroupId) -> bool {
        self.by_group.contains_key(&group)
    }

    pub(super) fn is_yet_to_open(&self, group: GroupId) -> bool {
        self.by_group
            .get(&group)
            .is_none_or(|slot| matches!(slot, Slot::Closed(it) if it.reason != ClosedFor::Failure))
    }

    pub(super) fn close(
        &mut self,
        wanted: WantedPartition,
        hard_state: Option<HardState>,
        reason: ClosedFor,
    ) {
        self.insert(wanted.group, Slot::Closed(Box::new(Closed { wanted, hard_state, reason })));
    }

    /// Removes a replica if it is closed for this reason.
    pub(super) fn take_closed(&mut self, group: GroupId, reason: ClosedFor) -> Option<Closed> {
        self.by_group.get(&group).filter(|slot| matches!(slot, Slot::Closed(it) if it.reason == reason))?;
        if let Some(Slot::Closed(closed)) = self.remove(group) { Some(*closed) } else { None }
    }

    pub(super) fn insert(&mut self, group: GroupId, slot: Slot) {
        self.order.insert(group);
        self.set_led(group, matches!(&slot, Slot::Open(it) if it.leads()));
        self.by_group.insert(group, slot);
    }

    pub(super) fn remove(&mut self, group: GroupId) -> Option<Slot> {
        self.order.remove(&group);
        self.led.remove(&group);
        self.by_group.remove(&group)
    }

    pub(super) fn slot_mut(&mut self, group: GroupId) -> Option<&mut Slot> {
        self.by_group.get_mut(&group)
    }

    pub(super) fn slots(&self) -> impl Iterator<Item = (GroupId, &Slot)> {
        self.order.iter().map(|group| (*group, &self.by_group[group]))
    }

    /// The replica of a group.
    pub(super) fn get(&self, group: GroupId) -> Option<&Replica> {
        match self.by_group.get(&group)? {
            Slot::Open(replica) => Some(replica),
            _ => None,
        }
    }

    pub(super) fn get_mut(&mut self, group: GroupId) -> Option<&mut Replica> {
        match self.by_group.get_mut(&group)? {
            Slot::Open(replica) => Some(replica),
            _ => None,
        }
    }

    /// All replicas.
    pub(super) fn iter(&self) -> impl Iterator<Item = (GroupId, &Replica)> {
        self.slots().filter_map(|(group, slot)| match slot {
            Slot::Open(replica) => Some((group, &**replica)),
            _ => None,
        })
    }

    /// All replicas, in an arbitrary order that is the same in each run.
    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (GroupId, &mut Replica)> {
        self.by_group.iter_mut().filter_map(|(group, slot)| match slot {
            Slot::Open(replica) => Some((*group, &mut **replica)),
            _ => None,
        })
    }

    /// The groups of all replicas.
    pub(super) fn groups(&self) -> Vec<GroupId> {
        self.iter().map(|(group, _)| group).collect()
    }

    /// The groups that this node leads and serves to clients.
    pub(super) fn led(&self) -> Vec<GroupId> {
        self.led.iter().copied().collect()
    }

    pub(super) fn set_led(&mut self, group: GroupId, is_led: bool) {
        if is_led {
            self.led.insert(group);
        } else {
            self.led.remove(&group);
        }
    }

    /// Up to `count` groups. Repeated calls go through all of them.
    pub(super) fn next_in_turn(&mut self, count: usize) -> Vec<GroupId> {
        let mut rest = self.order.range(GroupId(self.turn)..).copied();
        let groups = rest.by_ref().take(count).collect();
        self.turn = rest.next().map_or(0, GroupId::get);
        groups
    }
}
