//! Ends a move between log directories: the replica closes, the rest of its log is copied, and it opens again
//! as after a restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_platform::durable::log_dirs::directories::DirChange;
use helix_platform::entry::ToWal;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, Index, Membership, Term};
use helix_wal::{Lsn, Offset, Record, RecoveredGroup, StoredRecord};
use tokio::sync::oneshot;

use super::choice::DirChoice;
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::compaction::clean_section::{CleanSection, CleanedSegmentId};
use crate::partition::view::PartitionView;
use crate::shard::core::Shard;
use crate::shard::log::checkpoint::{
    GroupCheckpoint, checkpoint_record, snapshot_with_section, stored_section,
};
use crate::shard::log::entries::snapshot_record;
use crate::shard::mailbox::ClosedReplica;
use crate::shard::replicas::life_cycle::ReplicaEvent;

/// A snapshot without state or members. At index 0 it clears a log.
pub fn bare_snapshot(group: GroupId, (index, term, offset): (Index, Term, Offset)) -> Record {
    let empty =
        GroupCheckpoint { membership: Membership::default(), state: PartitionCheckpoint::default().encode() };
    snapshot_record(group, &empty.into_snapshot(index, term, offset))
}

/// Whether a log is the copy of a move that has lost its beginning, and has not got the partition's state yet.
pub fn is_unfinished(log: &RecoveredGroup) -> bool {
    let bare = bare_snapshot(GroupId(0), Default::default()).payload.to_bytes();
    log.checkpoint.as_ref().is_some_and(|it| it.record.index.0 > 0 && it.record.payload.to_bytes() == bare)
}

impl Shard {
    /// Closes a replica for the end of its move. Dropping `reply` says that the replica is not ready, and
    /// stays open.
    pub(super) fn close_for_move(
        &mut self,
        view: &Arc<PartitionView>,
        copies: &BTreeMap<CleanedSegmentId, CleanedSegmentId>,
        reply: oneshot::Sender<ClosedReplica>,
    ) {
        self.process_ready();
        let (group, fatal) = (view.group, self.context.fatal.clone());
        let Some(states) = self.states_to_move(view, copies) else { return };
        self.change_state(group, ReplicaEvent::CopyCaughtUp);
        let Some(hard_state) = self.replicas.record(group).hard_state else {
            return impossible!("group {group} was open without a term and vote");
        };
        let segments = self.named_segments.of(group);
        // A replica opens with a term and vote that are on disk.
        self.context.votes.persist(group, hard_state, move |stored| match stored {
            Ok(()) => drop(reply.send(ClosedReplica { states, segments })),
            Err(error) => fatal.report_disk(format!("a vote could not be stored: {error}")),
        });
    }

    fn states_to_move(
        &self,
        view: &Arc<PartitionView>,
        copies: &BTreeMap<CleanedSegmentId, CleanedSegmentId>,
    ) -> Option<[Vec<Record>; 2]> {
        let (group, section) = (view.group, view.clean_section());
        self.context.partitions.get(group).filter(|now| Arc::ptr_eq(now, view))?;
        let (replica, status) = self.replicas.get(group).zip(self.raft.status(group))?;
        let (start, applied) = (replica.starts_after, replica.applied());
        let is_settled = !status.recovering
            && self.handing_over.is_none()
            && (start.max(Index(1))..=status.stored_index).contains(&applied)
            && !self.work.refused_starts.contains(&group)
            && self.context.dirs.wal(view).bounds(group.to_wal())?.start_index == start.to_wal();
        let (mut copied, term) = (
            CleanSection::clone(&section),
            self.raft.term_at(group, applied).filter(|_| is_settled)?.to_wal(),
        );
        for segment in &mut copied.segments {
            segment.id = *copies.get(&segment.id)?;
        }
        let checkpoint = Record {
            term,
            prev_term: term,
            ..checkpoint_record(group, replica, &replica.checkpoint(group, &self.raft)?)
        };
        if start == Index::ZERO {
            return Some([vec![checkpoint.clone()], vec![checkpoint]]);
        }
        let snapshot = replica.snapshot_at(
            group,
            &self.raft,
            start,
            self.raft.term_at(group, start)?,
            replica.start_offset,
        )?;
        Some(
            [&*section, &copied]
                .map(|section| vec![snapshot_with_section(group, &snapshot, section), checkpoint.clone()]),
        )
    }

    /// Opens a replica again in the directory with this number, which has its whole log and this `state`.
    pub(super) fn reopen(
        &mut self,
        group: GroupId,
        number: usize,
        state: Vec<Record>,
        done: oneshot::Sender<()>,
    ) {
        let dir = Arc::clone(self.context.dirs.get(number));
        let Some(bounds) = dir.wal.bounds(group.to_wal()) else { return };
        if !self.change_state(group, ReplicaEvent::CopyEnded) {
            return;
        }
        let mut state = state.into_iter().map(|record| StoredRecord { record, lsn: Lsn(0) });
        let log = RecoveredGroup { bounds, checkpoint: state.next_back(), snapshot: state.next() };
        self.named_segments.name(group, &stored_section(&log).unwrap_or_default());
        self.recovered.insert(group, log);
        if self.context.dir(group).number == number {
            self.on_recorded(group, number);
        } else {
            DirChoice::of(&self.context, group).record(DirChange::Assigned, &dir);
        }
        let _sent = done.send(());
    }
}
