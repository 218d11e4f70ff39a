//! The options of the core and of a group, and the errors that requests return.

use thiserror::Error;

use crate::types::{
    Durability, Entry, GroupId, HardState, Incarnation, Index, Membership, Position, ReplicaId, Term,
};

/// The maximum number of `Append`s in flight to one follower of one group.
pub const MAX_INFLIGHT_APPEND_ENTRIES: usize = 5;

/// Settings of a [`MultiRaft`](crate::MultiRaft).
#[derive(Clone, Debug)]
pub struct MultiRaftConfig {
    /// This replica.
    pub me: ReplicaId,
    /// How many times its process has started, including this start.
    pub incarnation: Incarnation,
    /// Seed of all random choices.
    pub seed: u64,
    /// Ticks without a leader before a follower campaigns; the timers run for one to two times this.
    pub election_timeout_ticks: u32,
    /// The maximum number of `Append`s in flight to one follower of one group.
    pub max_inflight_appends: usize,
    /// The maximum number of bytes of entries in flight to one follower of one group.
    pub max_inflight_bytes: usize,
    /// The maximum number of bytes of entries in one `Append`; a larger entry travels alone.
    pub max_append_bytes: usize,
    /// The maximum number of bytes of stored and committed entries in memory, over all groups.
    pub max_tail_bytes: usize,
    /// Whether a learner gets the stored entries from before its arrival only through reads, also those that
    /// are in memory. The driver can then pace them.
    pub reads_for_learners: bool,
}

impl MultiRaftConfig {
    /// Settings with the default limits.
    pub const fn new(me: ReplicaId, incarnation: Incarnation, seed: u64) -> MultiRaftConfig {
        MultiRaftConfig {
            me,
            incarnation,
            seed,
            election_timeout_ticks: 10,
            max_inflight_appends: MAX_INFLIGHT_APPEND_ENTRIES,
            max_inflight_bytes: 16 << 20,
            max_append_bytes: 4 << 20,
            max_tail_bytes: 64 << 20,
            reads_for_learners: false,
        }
    }
}

/// The state of a group when it is added. A new group needs only its membership.
#[derive(Clone, Debug)]
pub struct GroupOptions<P> {
    /// The configuration at `start_index`, or at any index from there to `committed`. A replica that has not
    /// heard from its group yet need not be a member: it waits for a leader and never campaigns.
    pub membership: Membership,
    /// The later configurations in the log, oldest first, each with its index.
    pub memberships: Vec<(Index, Membership)>,
    /// The persisted term and vote.
    pub hard_state: HardState,
    /// The log begins after this index.
    pub start_index: Index,
    /// Term of the entry at `start_index`.
    pub start_term: Term,
    /// Last index of the log.
    pub last_index: Index,
    /// Term of the entry at `last_index`.
    pub last_term: Term,
    /// The first index and the term of each run of entries with the same term, oldest first, for the entries
    /// after `start_index` that are not in `tail`. [`term_runs`](crate::term_runs) finds them. A log is only
    /// truncated where a term differs, so the core must know the term of every entry.
    pub terms: Vec<(Index, Term)>,
    /// The newest entries up to `last_index`; may be empty.
    pub tail: Vec<Entry<P>>,
    /// The index through which entries are committed and applied; at least `start_index`.
    pub committed: Index,
    /// How durably the recovered log is stored.
    pub stored: Durability,
    /// How durably an entry of this group must be stored before it counts.
    pub required: Durability,
    /// The log may lack acknowledged entries: the votes and acknowledgements of this replica do not count.
    pub recovering: bool,
    /// See [`MultiRaft::set_floor`](crate::MultiRaft::set_floor).
    pub floor: Position,
}

impl<P> GroupOptions<P> {
    /// A group with an empty log.
    pub const fn new(membership: Membership, required: Durability) -> GroupOptions<P> {
        GroupOptions {
            membership,
            memberships: Vec::new(),
            hard_state: HardState { term: Term::ZERO, vote: None },
            start_index: Index::ZERO,
            start_term: Term::ZERO,
            last_index: Index::ZERO,
            last_term: Term::ZERO,
            terms: Vec::new(),
            tail: Vec::new(),
            committed: Index::ZERO,
            stored: Durability::PageCache,
            required,
            recovering: false,
            floor: Position::new(Index::ZERO, Term::ZERO),
        }
    }
}

/// Why a group was not added.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AddGroupError {
    /// The group already exists.
    #[error("group {0} already exists on this replica; remove it first")]
    Exists(GroupId),
    /// The description of the log contradicts itself.
    #[error(
        "the description of the log of group {group} is inconsistent: {reason}; read it again from the WAL"
    )]
    Inconsistent {
        /// The group.
        group: GroupId,
        /// The contradiction.
        reason: &'static str,
    },
}

/// Why a proposal was refused. Nothing was appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ProposeError {
    /// There is no such group on this replica.
    #[error("group {0} is not on this replica; look up its replicas again")]
    UnknownGroup(GroupId),
    /// Another replica leads.
    #[error("this replica does not lead the group; ask the leader ({leader:?})")]
    NotLeader {
        /// The leader, if known.
        leader: Option<ReplicaId>,
    },
    /// A leadership transfer is in progress.
    #[error("leadership is being transferred to {to}; try again shortly")]
    Transferring {
        /// The next leader.
        to: ReplicaId,
    },
}

/// Why leadership cannot be confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum ConfirmError {
    /// There is no such group on this replica.
    #[error("group {0} is not on this replica; look up its replicas again")]
    UnknownGroup(GroupId),
    /// Another replica leads.
    #[error("this replica does not lead the group; ask the leader ({leader:?})")]
    NotLeader {
        /// The leader, if known.
        leader: Option<ReplicaId>,
    },
}

/// Why leadership is not transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum TransferError {
    /// There is no such group on this replica.
    #[error("group {0} is not on this replica; look up its replicas again")]
    UnknownGroup(GroupId),
    /// Another replica leads.
    #[error("this replica does not lead the group; ask the leader ({leader:?})")]
    NotLeader {
        /// The leader, if known.
        leader: Option<ReplicaId>,
    },
    /// Another transfer is in progress.
    #[error("leadership is already being transferred to {to}; wait for the outcome")]
    UnderWay {
        /// The target of that transfer.
        to: ReplicaId,
    },
    /// Only a voter that is not recovering can lead.
    #[error("{0} cannot lead the group: it is not a voter, or it is recovering; choose another replica")]
    Unfit(ReplicaId),
}
