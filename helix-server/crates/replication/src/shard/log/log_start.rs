//! Moves the start of a replica's log, for retention, compaction and tiering.

use helix_platform::env::Event;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, Index, Term, planted};
use helix_wal::{Durability, Offset};
use tracing::{debug, warn};

use super::checkpoint::{checkpoint_record, snapshot_with_section};
use crate::partition::compaction::clean_section::{CleanSection, CleanedSegmentId};
use crate::partition::reader::limits;
use crate::shard::core::Shard;
use crate::shard::mailbox::{FirstKept, LogStartMessage, SectionMessage, ShardMessage};
use crate::shard::replicas::replica::Replica;

impl Shard {
    pub(crate) fn on_log_start_message(&mut self, group: GroupId, message: LogStartMessage) {
        match message {
            LogStartMessage::DeleteRecords(request) => self.on_delete_records(group, request),
            LogStartMessage::Advance { log_start } => self.advance_log_start(group, log_start),
            LogStartMessage::OfLeader { epoch, log_start } => self.follow_log_start(group, epoch, log_start),
            LogStartMessage::FirstKeptFound(found) => {
                self.state_writes.waiting_starts.push_back((group, found));
                self.write_waiting_starts();
            }
            LogStartMessage::Recorded { index, term, obsolete } => {
                self.on_log_start_recorded(group, index, term, &obsolete);
            }
        }
    }

    /// No record below `log_start` is needed here. Finds the first entry to keep, on a blocking thread. That
    /// is at most the one after the last applied entry, because later entries may still be replaced.
    pub(crate) fn move_log_start(&self, group: GroupId, replica: &Replica, log_start: i64) {
        let (generation, applied, next_offset) =
            (replica.generation, replica.applied(), replica.track.committed_offset());
        let (wal, shards) = (self.context.dir(group).wal.clone(), self.context.shards.clone());
        let repairs = self.context.repairs.clone();
        self.context.snapshot_transfers.retry(group);
        self.context.env.spawn_blocking(move || {
            match limits::first_kept(&wal, group, log_start) {
                Ok(Some(found)) => {
                    let (index, base_offset) = found.min((applied.next(), next_offset));
                    let found = LogStartMessage::FirstKeptFound(FirstKept { generation, index, base_offset });
                    shards.send(group, ShardMessage::LogStart(group, found));
                }
                Ok(None) => {}
                Err(error) => {
                    repairs.report_failed_read(&error);
                    warn!(%group, %error, "cannot find the first entry to keep; the WAL keeps data that clients can no longer read");
                }
            }
        });
    }

    pub(super) fn write_waiting_starts(&mut self) {
        while self.state_writes.has_room()
            && let Some((group, found)) = self.state_writes.waiting_starts.pop_front()
        {
            self.guarded(group, |shard| shard.begin_log_at(group, found));
        }
    }

    /// Lets the WAL reclaim the entries and cleaned segments before the first entry that is kept.
    fn begin_log_at(&mut self, group: GroupId, found: FirstKept) {
        let FirstKept { generation, index: first_kept, base_offset } = found;
        let Some(replica) = self.replicas.get(group).filter(|replica| replica.generation == generation)
        else {
            return;
        };
        let Some(view) = self.context.partitions.get(group) else {
            return impossible!("the open partition {group} has no view");
        };
        let (index, section) = (first_kept.prev(), view.clean_section());
        // A snapshot from the leader, or a later search, may have moved the start further in the meantime.
        if index > replica.starts_after || section.starting_at(view.log_start()) != *section {
            tracing::info!(%group, %index, "moving the start of the log");
            self.write_start(group, (index, base_offset), &section);
        }
    }

    /// Writes again the snapshots with clean sections or tiered segments that the WAL has refused, usually on
    /// a full disk.
    pub(crate) fn write_refused_starts(&mut self) {
        for group in std::mem::take(&mut self.work.refused_starts) {
            if let Some(view) = self.context.partitions.get(group) {
                self.guarded(group, |shard| {
                    _ = shard.write_start(group, Default::default(), &view.clean_section());
                });
            }
        }
    }

    /// Publishes a clean section and writes the snapshot that names it. The log then begins after the index
    /// of `start`, at its offset, unless it begins later already. Returns false if that does not fit the
    /// replica any more.
    pub(crate) fn write_start(
        &mut self,
        group: GroupId,
        start: (Index, Offset),
        section: &CleanSection,
    ) -> bool {
        let Some((replica, view)) = self.replicas.get(group).zip(self.context.partitions.get(group)) else {
            return false;
        };
        let (index, offset) = start.max((replica.starts_after, replica.start_offset));
        let section = section.starting_at(view.log_start());
        // No record that clients may read must be left between the clean section or the tiered segments, and
        // the log.
        let is_seamless = if section.exists() {
            section.end == offset.0 as i64
        } else {
            view.segments().bridges(view.log_start(), offset.0 as i64)
        };
        if !is_seamless || index == Index::ZERO || index > replica.applied() {
            debug!(%group, %index, starts_after = %replica.starts_after, "ignoring an outdated start of the log");
            return false;
        }
        let Some(term) = self.raft.term_at(group, index) else { return false };
        let Some(snapshot) = replica.snapshot_at(group, &self.raft, index, term, offset) else {
            return false;
        };
        let Some(checkpoint) = replica.checkpoint(group, &self.raft) else { return false };
        let obsolete = self.named_segments.name(group, &section);
        let Some(replica) = self.replicas.get_mut(group) else {
            impossible!("taking a snapshot has closed group {group}");
            return false;
        };
        let is_same_start = replica.starts_after == index;
        (replica.starts_after, replica.start_offset) = (index, offset);
        replica.checkpointed = replica.applied();
        // The snapshot invalidates earlier checkpoints and does not include what was applied after it.
        let mut records = vec![
            snapshot_with_section(group, &snapshot, &section),
            checkpoint_record(group, replica, &checkpoint),
        ];
        if is_same_start && planted("head-in-checkpoint") {
            records.remove(0);
        }
        let has_cleaned_segments = section.exists() || !obsolete.is_empty();
        let is_repeated = has_cleaned_segments || view.segments().last().is_some();
        view.set_clean_section(section);
        if !obsolete.is_empty() && planted("pieces-go-first") {
            self.named_segments.delete(&self.context, group, &obsolete);
            self.work.refused_starts.insert(group);
            return true;
        }
        let shards = self.context.shards.clone();
        let durability = if has_cleaned_segments { Durability::Synced } else { Durability::PageCache };
        records.iter().for_each(|record| self.state_writes.count(record));
        self.context.dir(group).append(records, durability, move |result| match result {
            Ok(()) => {
                let recorded = LogStartMessage::Recorded { index, term, obsolete };
                shards.send(group, ShardMessage::LogStart(group, recorded));
            }
            Err(error) => {
                warn!(%group, %error, "the new start of a log was not recorded");
                if is_repeated {
                    shards.send(group, ShardMessage::CleanSection(group, SectionMessage::StartRefused));
                }
            }
        });
        true
    }

    /// The WAL has stored what [`Self::write_start`] wrote.
    fn on_log_start_recorded(
        &mut self,
        group: GroupId,
        index: Index,
        term: Term,
        obsolete: &[CleanedSegmentId],
    ) {
        self.context.env.show(group, &Event::LogStartMoved { index });
        self.raft.log_start_moved(group, index, term);
        let replica = self.replicas.get(group).filter(|replica| replica.starts_after == index);
        if let Some((replica, view)) = replica.zip(self.context.partitions.get(group)) {
            view.transactions().forget_below(replica.start_offset.0 as i64);
        }
        self.named_segments.delete(&self.context, group, obsolete);
    }
}
