//! A replica that is in service: the state machine, and the offsets of the entries in its log.

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use helix_platform::config::HostPort;
use helix_platform::entry::OffsetTrack;
use helix_platform::versioned::VersionedError;
use helix_raft::{CommittedRange, Durability, Index, ReplicaId, Term};
use helix_wal::Offset;
use tokio::sync::oneshot;

use crate::controller::commands::proposed::Proposed;
use crate::controller::machine::MetadataMachine;
use crate::partition::Partition;
use crate::partition::compaction::clean_section::CleanSection;
use crate::partition::extras::Extras;
use crate::shard::log::flush::Unsynced;
use crate::shard::moves::attempt::Attempt;

/// A group's open replica. Its assignment, term and vote are in its record.
#[derive(Debug)]
pub(crate) struct Replica {
    /// Distinguishes the replicas that the group has had on this node since the process started.
    pub(crate) generation: u64,
    /// The next offset after each uncommitted entry.
    pub(crate) track: OffsetTrack,
    /// The state machine to which committed entries are applied.
    pub(crate) machine: Machine,
    /// The index before the first entry of the log, once everything handed to the WAL is stored. The Raft
    /// core learns of it only then. Writing a snapshot at an earlier index would discard the log.
    pub(crate) starts_after: Index,
    /// The offset of the first entry after `starts_after`.
    pub(crate) start_offset: Offset,
    /// The clean section for the snapshot at this index, while the Raft core decides on that snapshot.
    pub(crate) transferred: Option<(Index, CleanSection)>,
    /// The image with which the metadata log of a single node will begin after its next trim.
    pub(crate) earlier_image: Option<Box<helix_raft::Snapshot<helix_platform::entry::Command>>>,
    /// The index of the last checkpoint handed to the WAL.
    pub(crate) checkpointed: Index,
    /// The term of the last applied entry.
    pub(crate) applied_term: Term,
    /// The term in which this shard announced to the cluster that it leads the group; `None` if it does not
    /// lead.
    pub(crate) announced: Option<Term>,
    /// Callers that wait for confirmation that this replica still leads, each with the heartbeat round that
    /// confirms it, in order.
    pub(crate) confirming: VecDeque<(u64, oneshot::Sender<()>)>,
    /// The least durability with which this replica stores entries, even if its leader requires less: its
    /// node or its topic guarantees it.
    pub(crate) min_durability: Durability,
    pub(crate) unsynced: Unsynced,
    /// Committed entries that cannot be applied until they are repaired.
    pub(crate) stalled: Option<CommittedRange>,
    /// As leader: how far the group is on its way to the members that the metadata assigns.
    pub(crate) attempt: Attempt,
    /// Takeovers up to this term take no records from this replica that are not in a file.
    pub(crate) kept_for: Term,
    /// As leader: the learners for which entries are being read, or wait for the throttle.
    pub(crate) throttled: BTreeSet<ReplicaId>,
}

/// A group's state machine.
#[derive(Debug)]
pub(crate) enum Machine {
    Partition(Box<Partition>),
    Metadata(Box<MetadataReplica>),
}

/// The metadata's state machine on this node.
#[derive(Debug)]
pub(crate) struct MetadataReplica {
    pub(crate) machine: MetadataMachine,
    pub(crate) applied: Index,
    /// Commands proposed here whose outcome is open.
    pub(crate) pending: VecDeque<PendingCommand>,
}

/// A proposed metadata command and its caller.
#[derive(Debug)]
pub(crate) struct PendingCommand {
    pub(crate) index: Index,
    pub(crate) term: Term,
    /// The address that the command registers.
    pub(crate) address: Option<HostPort>,
    pub(crate) reply: oneshot::Sender<Proposed>,
}

impl Replica {
    /// Whether this replica leads its group and serves clients.
    pub(crate) fn leads(&self) -> bool {
        self.announced.is_some()
    }

    pub(crate) fn applied(&self) -> Index {
        match &self.machine {
            Machine::Partition(partition) => partition.applied(),
            Machine::Metadata(metadata) => metadata.applied,
        }
    }

    pub(crate) fn partition(&mut self) -> Option<&mut Partition> {
        match &mut self.machine {
            Machine::Partition(partition) => Some(partition),
            Machine::Metadata(_) => None,
        }
    }

    /// Stops serving clients: this replica does not lead.
    pub(crate) fn stop_serving(&mut self, term: Term) {
        match &mut self.machine {
            Machine::Partition(partition) => partition.stop_serving(term),
            // Dropping the replies tells the callers that another node leads.
            Machine::Metadata(metadata) => metadata.pending.clear(),
        }
    }
}

impl Machine {
    /// The metadata's state machine as of an index.
    pub(super) fn metadata(machine: MetadataMachine, applied: Index) -> Self {
        Self::Metadata(Box::new(MetadataReplica { machine, applied, pending: VecDeque::new() }))
    }

    /// The encoded state as of the last applied entry.
    pub(crate) fn state(&self) -> Vec<Bytes> {
        match self {
            Self::Partition(partition) => Extras::of(partition.view()).join(partition.checkpoint().encode()),
            Self::Metadata(metadata) => metadata.machine.checkpoint(),
        }
    }

    /// The encoded state as of the entry at `index` and `term`, which `next_offset` follows. `None` for
    /// metadata as of any entry but the last applied one, because its commands must not be applied twice.
    pub(crate) fn state_as_of(&self, index: Index, term: Term, next_offset: Offset) -> Option<Vec<Bytes>> {
        match self {
            Self::Partition(partition) => {
                let leader_epoch = partition.numbering().epoch_of(term);
                let checkpoint = partition.checkpoint().back_to(index, leader_epoch, next_offset.0 as i64);
                Some(
                    Extras::of(partition.view())
                        .up_to(index, checkpoint.next_offset)
                        .join(checkpoint.encode()),
                )
            }
            Self::Metadata(metadata) => (metadata.applied == index).then(|| self.state()),
        }
    }
}

impl MetadataReplica {
    /// Applies a committed command and responds to its caller if it was proposed here.
    ///
    /// # Errors
    /// If this release does not know the command. Nothing was applied then, and nothing may be after it.
    pub(crate) fn apply(
        &mut self,
        index: Index,
        term: Term,
        command: Option<&[u8]>,
    ) -> Result<(), VersionedError> {
        let result = command.map(|bytes| self.machine.apply(index, bytes)).transpose()?;
        self.applied = index;
        self.machine.note_term(term);
        while self.pending.front().is_some_and(|first| first.index <= index)
            && let Some(first) = self.pending.pop_front()
        {
            if first.index == index
                && first.term == term
                && let Some(result) = &result
            {
                // The caller may have given up.
                drop(first.reply.send(Proposed::Applied { index, result: result.clone() }));
            }
        }
        Ok(())
    }
}
