//! The work that a group hands to its driver, and its status.

use crate::message::{Message, Snapshot};
use crate::types::{Durability, Entry, HardState, Index, Membership, Position, ReplicaId, Role, Term};

/// The work of the driver for one group. The parts are independent of each other, but the driver must write
/// `append` and apply `committed` in the order of the `Ready`s.
#[derive(Clone, Debug)]
pub struct Ready<P> {
    /// Persist this, then call `hard_state_persisted`. The core holds back everything that depends on it.
    pub hard_state: Option<HardState>,
    /// Write these entries to the WAL in the place of everything from the first index on, then call
    /// `appended` with the last index and term.
    pub append: Vec<Entry<P>>,
    /// How durably `append` must be stored before `appended` is called.
    pub append_required: Durability,
    /// Sync the WAL through this position, then call `appended` with it and `Durability::Synced`.
    pub sync: Option<Position>,
    /// Send these now.
    pub messages: Vec<Message<P>>,
    /// Apply these entries in order, each once per start of the process.
    pub committed: Vec<Entry<P>>,
    /// Read these committed entries from the WAL, since they are no longer in memory, apply them, and call
    /// `committed_read`. Until then the core hands out no other committed entries.
    pub committed_to_read: Option<CommittedRange>,
    /// Read these entries for a follower, since they are no longer in memory, and call `entries_read`.
    pub reads: Vec<ReadRequest>,
    /// Followers whose log ends before this one begins: create a snapshot for each and call
    /// `snapshot_provided`.
    pub needs_snapshot: Vec<ReplicaId>,
    /// Replace log and state by this snapshot, durably, then call `snapshot_installed`.
    pub snapshot: Option<Box<Snapshot<P>>>,
    /// A configuration became committed. If it is still in force and excludes this replica
    /// ([`MultiRaft::is_removed`](crate::MultiRaft::is_removed)), the driver may delete the data of the
    /// group.
    pub membership: Option<Box<CommittedMembership>>,
    /// The new role, term and leader, if one of them changed.
    pub role_changed: Option<RoleChange>,
    /// This leader has committed the first entry of its own term and handed it out to be applied.
    pub leader_ready: bool,
    /// A majority has confirmed that this replica still led when the round with this number began. This
    /// answers every call of [`MultiRaft::confirm_leadership`](crate::MultiRaft::confirm_leadership) in this
    /// term of leadership that returned this number or a lower one.
    pub confirmed: Option<u64>,
    /// The log of this recovering replica is verified. Persist that the replica is no longer recovering.
    pub verified: bool,
    /// This leader was not elected by a majority of verified voters: entries that all of the voters have lost
    /// are lost for good. Log it and count it.
    pub unclean_recovery: bool,
    /// The leader's log lacks or contradicts the committed entry at this position: the other replicas lost it
    /// in an unclean recovery. This replica no longer takes part in the group. Delete its log, but not its
    /// term and vote, and add it again with an empty log and as recovering.
    pub diverged: Option<Position>,
}

impl<P> Default for Ready<P> {
    fn default() -> Ready<P> {
        Ready::empty()
    }
}

impl<P> Ready<P> {
    const fn empty() -> Ready<P> {
        Ready {
            hard_state: None,
            append: Vec::new(),
            append_required: Durability::PageCache,
            sync: None,
            messages: Vec::new(),
            committed: Vec::new(),
            committed_to_read: None,
            reads: Vec::new(),
            needs_snapshot: Vec::new(),
            snapshot: None,
            membership: None,
            role_changed: None,
            leader_ready: false,
            confirmed: None,
            verified: false,
            unclean_recovery: false,
            diverged: None,
        }
    }

    /// Drops all work. The lists that each entry needs keep their memory.
    pub(crate) fn clear(&mut self) {
        let Ready { mut append, mut messages, mut committed, .. } = std::mem::take(self);
        append.clear();
        messages.clear();
        committed.clear();
        (self.append, self.messages, self.committed) = (append, messages, committed);
    }

    /// Whether there is nothing to do.
    pub const fn is_empty(&self) -> bool {
        self.hard_state.is_none()
            && self.append.is_empty()
            && self.sync.is_none()
            && self.messages.is_empty()
            && self.committed.is_empty()
            && self.committed_to_read.is_none()
            && self.reads.is_empty()
            && self.needs_snapshot.is_empty()
            && self.snapshot.is_none()
            && self.membership.is_none()
            && self.role_changed.is_none()
            && !self.leader_ready
            && self.confirmed.is_none()
            && !self.verified
            && !self.unclean_recovery
            && self.diverged.is_none()
    }
}

/// A configuration that is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommittedMembership {
    /// Index of its entry; or the start of the log, if it came with a snapshot.
    pub index: Index,
    /// The configuration.
    pub membership: Membership,
}

/// Committed entries that the driver must read from the WAL before it can apply them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommittedRange {
    /// The first one.
    pub from: Index,
    /// The last one (inclusive).
    pub through: Index,
}

/// Entries that a follower needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadRequest {
    /// The follower.
    pub to: ReplicaId,
    /// The first entry.
    pub from: Index,
    /// The last entry to read: the core has all later ones in memory.
    pub through: Index,
    /// Read about this many bytes, but at least one entry.
    pub max_bytes: usize,
}

/// A change of a replica's role, term or leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RoleChange {
    /// The role.
    pub role: Role,
    /// The term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<ReplicaId>,
}

/// The status of a group on this replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    /// The role of this replica.
    pub role: Role,
    /// Its term.
    pub term: Term,
    /// The leader, if known.
    pub leader: Option<ReplicaId>,
    /// Highest index known to be committed.
    pub commit: Index,
    /// Highest index handed out to be applied.
    pub applied: Index,
    /// The log begins after this index.
    pub start_index: Index,
    /// Last index of the log.
    pub last_index: Index,
    /// Last index that is stored here, at least in the page cache.
    pub stored_index: Index,
    /// On a leader: an entry of its own term is committed and handed out to be applied.
    pub leader_ready: bool,
    /// On a leader: a majority responds within the election timeout. On a follower: the leader does.
    pub quorum_contact: bool,
    /// The log may lack acknowledged entries.
    pub recovering: bool,
    /// It is a voter, and its log lacks no takeover that it knows of.
    pub may_campaign: bool,
    /// On a candidate: the responses of the voters so far, including its own vote.
    pub ballots: BallotCount,
    /// The target of a leadership transfer in progress.
    pub transferring_to: Option<ReplicaId>,
    /// On a leader: the progress of every other member.
    pub progress: Vec<ReplicaProgress>,
    /// The configuration in force, committed or not.
    pub membership: Membership,
    /// The last configuration known to be committed.
    pub committed_membership: CommittedMembership,
}

/// The number of voters that have responded to a candidate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BallotCount {
    /// All of them, whether they granted the vote or not.
    pub answered: usize,
    /// Those whose log is verified.
    pub verified: usize,
}

/// The progress of a follower, as its leader knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReplicaProgress {
    /// The follower.
    pub replica: ReplicaId,
    /// The follower's log matches and is stored through this index.
    pub matched: Index,
    /// Whether the leader streams entries to it.
    pub replicating: bool,
    /// The follower holds everything that was in the leader's log this many ticks ago.
    pub lagging_ticks: u32,
    /// Whether the follower has caught up with this leader since its last absence. `None` if the leader does
    /// not know yet, because it was elected only a moment ago.
    pub caught_up: Option<bool>,
    /// Whether the node of the follower was heard from within the election timeout.
    pub heard: bool,
    /// The follower's log may lack acknowledged entries.
    pub recovering: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_single_field_makes_it_non_empty() {
        let empty = Ready::<Vec<u8>>::empty;
        assert!(empty().is_empty());
        let at = Position::default();
        let range = CommittedRange { from: Index(1), through: Index(1) };
        let read = ReadRequest { to: ReplicaId(1), from: Index(1), through: Index(1), max_bytes: 1 };
        let role = RoleChange { role: Role::Follower, term: Term(1), leader: None };
        let membership = CommittedMembership { index: Index(1), membership: Membership::default() };
        let each = [
            Ready { hard_state: Some(HardState::default()), ..empty() },
            Ready { sync: Some(at), ..empty() },
            Ready { committed_to_read: Some(range), ..empty() },
            Ready { reads: vec![read], ..empty() },
            Ready { needs_snapshot: vec![ReplicaId(1)], ..empty() },
            Ready { membership: Some(Box::new(membership)), ..empty() },
            Ready { role_changed: Some(role), ..empty() },
            Ready { leader_ready: true, ..empty() },
            Ready { confirmed: Some(1), ..empty() },
            Ready { verified: true, ..empty() },
            Ready { unclean_recovery: true, ..empty() },
            Ready { diverged: Some(at), ..empty() },
        ];
        assert!(each.iter().all(|ready| !ready.is_empty()));
    }
}
