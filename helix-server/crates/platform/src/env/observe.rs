//! Events of replicas that an observer can check against the guarantees of consensus and storage. Production
//! has no observer.

use helix_raft::{Body, Durability, Entry, GroupId, HardState, Incarnation, Index, ReplicaId, Role, Term};

use crate::entry::Command;

/// Something that happened to a replica on this node.
#[derive(Debug)]
pub enum Event<'a> {
    /// The replica was opened with its data on disk.
    Opened {
        /// Its log begins after this index.
        start: Index,
        /// The last entry of its log.
        last: (Index, Term),
        /// Its state includes all entries up to this one.
        applied: Index,
        /// Its log is suspect.
        recovering: bool,
        /// Its stored term and vote.
        promised: HardState,
        /// The replica's id.
        me: ReplicaId,
        /// The incarnation of the process.
        incarnation: Incarnation,
    },
    /// The WAL has copied scattered entries together. It concerns all groups, and is shown for that of the metadata.
    Sorted,
    /// Term and vote were stored.
    VoteStored(HardState),
    /// Entries were passed to the WAL. They replace all entries of the log from the first of them on.
    Appended(&'a [Entry<Command>]),
    /// The log is stored up to this entry.
    Stored {
        /// The last index.
        index: Index,
        /// Its term.
        term: Term,
        /// The durability reached.
        durability: Durability,
    },
    /// The log is committed up to this entry, as this replica has just counted or learned.
    Committed {
        /// The last index.
        through: Index,
        /// The newest incarnations of the group's voters that this node knows.
        incarnations: &'a [(ReplicaId, Incarnation)],
    },
    /// A committed entry was applied.
    Applied {
        /// Its index.
        index: Index,
        /// Its term.
        term: Term,
        /// Its content.
        body: &'a Body<Command>,
    },
    /// A snapshot was passed to the WAL, to replace the log.
    InstallingSnapshot {
        /// The log will begin after this index.
        index: Index,
        /// The term of that index.
        term: Term,
    },
    /// A snapshot has replaced the log.
    SnapshotInstalled {
        /// The log begins after this index.
        index: Index,
        /// The term of that index.
        term: Term,
    },
    /// The beginning of the log was removed.
    LogStartMoved {
        /// The log now begins after this index.
        index: Index,
    },
    /// A pass or a snapshot transfer has changed the clean section of a compacted partition.
    HeadChanged {
        /// Records have come from another replica.
        is_filled: bool,
        /// Tombstones may have gone.
        loses_tombstones: bool,
    },
    /// The replica was opened with a clean section that lacks pages.
    HeadIncomplete,
    /// The replica's role, term or leader changed.
    Role {
        /// The new role.
        role: Role,
        /// The term.
        term: Term,
        /// The leader of that term, if the replica knows it.
        leader: Option<ReplicaId>,
    },
    /// The replica leads, has applied an entry of its own term, and serves clients.
    Serving {
        /// Its term.
        term: Term,
    },
    /// The replica leads although too few replicas were sound: entries that no replica has any more are lost.
    UncleanRecovery,
    /// A leader has confirmed the replica's log.
    Verified,
    /// The log was discarded durably, but not term and vote: an unclean recovery has lost committed entries
    /// of it, or it is damaged beyond use. `Opened` follows, with an empty log that is recovering.
    LogDiscarded,
    /// The partition has moved away, and the log is being deleted, but not term and vote.
    Released,
    /// The replica is out of service until the node restarts.
    Failed(&'a str),
    /// The data of the replica is deleted, because its topic was.
    Deleted,
}

/// Receives all events as they happen. It must be quick and must not change anything.
pub trait Observer: Send + Sync + 'static {
    /// Something happened to the replica of `group`.
    fn observe(&self, group: GroupId, event: &Event<'_>);

    /// An operator has given up a damaged entry, and this one takes its place.
    #[doc(hidden)]
    fn observe_substitute(&self, _group: GroupId, _entry: &Entry<Command>) {}

    /// The node has taken a path that no event shows.
    #[doc(hidden)]
    fn observe_path(&self, _name: &'static str) {}
}
