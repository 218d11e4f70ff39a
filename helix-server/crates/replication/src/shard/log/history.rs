//! Drops what would otherwise grow with the age of a cluster. Each replica does so by itself.
//!
//! The limits follow the size of a segment, as checkpoints do.

use std::collections::HashSet;

use helix_platform::entry::Command;
use helix_platform::levels::Level;
use helix_raft::{GroupId, Index, Snapshot};
use helix_wal::Durability;

use super::checkpoint::checkpoint_record;
use super::entries::snapshot_record;
use crate::controller::commands::METADATA_GROUP;
use crate::partition::compaction::clean_section::CleanSection;
use crate::shard::core::Shard;
use crate::shard::mailbox::{LogStartMessage, ShardMessage};
use crate::shard::replicas::replica::Machine;

/// By default the metadata's log keeps up to 16,384 entries, ...
const SEGMENT_BYTES_PER_COMMAND: u64 = 8 << 10;
/// ... and a partition lists at least 1,024 aborted transactions.
const SEGMENT_BYTES_PER_ABORT: u64 = 128 << 10;
/// A single node keeps one part in so many of those entries after a trim.
const KEPT_PARTS: u64 = 16;
/// Each election adds an entry to a log without records, where retention finds nothing to remove.
const MAX_BARE_ENTRIES: u64 = 64;

impl Shard {
    pub(crate) fn trim_history(&mut self) {
        let groups = std::mem::take(&mut self.work.untrimmed);
        // Until the level is raised, the release that wrote the metadata's log must be able to read it.
        if self.context.image.load().levels().helix() < Level::HISTORY {
            return;
        }
        let segment_bytes = self.context.config.get().wal_segment_bytes;
        for group in groups {
            self.guarded(group, |shard| shard.trim_history_of(group, segment_bytes));
        }
    }

    fn trim_history_of(&mut self, group: GroupId, segment_bytes: u64) {
        let Some(replica) = self.replicas.get(group) else { return };
        let end = (replica.applied(), replica.track.committed_offset());
        let (entries, max_entries) =
            (end.0.0.saturating_sub(replica.starts_after.0), segment_bytes / SEGMENT_BYTES_PER_COMMAND);
        let view = match &replica.machine {
            Machine::Partition(partition) => partition.view(),
            Machine::Metadata(_) if entries > max_entries && self.may_trim_metadata() => {
                return self.trim_metadata_log();
            }
            Machine::Metadata(_) if entries > max_entries => return self.trim_behind_image(max_entries),
            Machine::Metadata(_) => return,
        };
        if view.marker_windows().expire() {
            self.work.untrimmed.insert(group);
        }
        // Compaction drops aborted transactions with their records.
        if !view.config().compacts {
            view.transactions().unlist_aborted((segment_bytes / SEGMENT_BYTES_PER_ABORT) as usize);
        }
        if replica.start_offset == end.1
            && entries > max_entries.min(MAX_BARE_ENTRIES)
            && !view.clean_section().exists()
        {
            self.write_start(group, end, &CleanSection::default());
        }
    }

    /// The other nodes may have trimmed a damaged entry of the metadata. Once it is applied, this one needs it
    /// no more either.
    pub(crate) fn trim_over_damage(&mut self, index: Index) {
        let is_applied = self
            .replicas
            .get(METADATA_GROUP)
            .is_some_and(|it| it.starts_after < index && index <= it.applied());
        if is_applied && self.may_trim_metadata() {
            self.trim_metadata_log();
        }
    }

    /// Whether another node could replace a damaged image.
    fn may_trim_metadata(&self) -> bool {
        let image = self.context.image.load();
        image.levels().helix() >= Level::HISTORY && image.brokers().count() > 1
    }

    /// A single node keeps an earlier image and the entries since, so it can rebuild a corrupt image.
    fn trim_behind_image(&mut self, max_entries: u64) {
        let Some(replica) = self.replicas.get_mut(METADATA_GROUP) else { return };
        let (starts_after, applied) = (replica.starts_after, replica.applied());
        match replica.earlier_image.take().filter(|it| it.index > starts_after) {
            Some(earlier) if applied.0 - earlier.index.0 > max_entries / KEPT_PARTS => {
                self.begin_metadata_at(&earlier);
            }
            Some(earlier) => replica.earlier_image = Some(earlier),
            None => {
                let image = self.metadata_snapshot().map(Box::new);
                self.replicas
                    .get_mut(METADATA_GROUP)
                    .into_iter()
                    .for_each(|it| it.earlier_image.clone_from(&image));
            }
        }
    }

    /// A follower that is behind gets the image instead of the entries.
    pub(crate) fn trim_metadata_log(&mut self) {
        if let Some(snapshot) = self.metadata_snapshot() {
            self.begin_metadata_at(&snapshot);
        }
    }

    fn metadata_snapshot(&self) -> Option<Snapshot<Command>> {
        let replica = self.replicas.get(METADATA_GROUP)?;
        let (index, offset) = (replica.applied(), replica.track.committed_offset());
        replica.snapshot_at(
            METADATA_GROUP,
            &self.raft,
            index,
            self.raft.term_at(METADATA_GROUP, index)?,
            offset,
        )
    }

    fn begin_metadata_at(&mut self, snapshot: &Snapshot<Command>) {
        let (group, index, term) = (METADATA_GROUP, snapshot.index, snapshot.term);
        let Some(replica) = self.replicas.get_mut(group) else { return };
        let Some(checkpoint) = replica.checkpoint(group, &self.raft) else { return };
        (replica.starts_after, replica.checkpointed) = (index, replica.applied());
        // Either image is enough for a start.
        let records = vec![snapshot_record(group, snapshot), checkpoint_record(group, replica, &checkpoint)];
        tracing::info!(%index, "trimming the log of the metadata");
        let shards = self.context.shards.clone();
        let recorded = LogStartMessage::Recorded { index, term, obsolete: Vec::new() };
        self.context.dir(group).append(records, Durability::Synced, move |result| match result {
            Ok(()) => shards.send(group, ShardMessage::LogStart(group, recorded)),
            Err(error) => tracing::warn!(%error, "the log of the metadata was not trimmed"),
        });
    }

    /// A node learns the leaders of all partitions, also after their deletion. One shard cleans up for all.
    pub(crate) fn forget_deleted_leaders(&self) {
        let image = self.context.image.load();
        if self.replicas.contains(METADATA_GROUP) && self.context.leaders.len() > image.partition_count() + 1
        {
            let partitions = image.topics().flat_map(|topic| &topic.partitions);
            let live: HashSet<GroupId> = partitions.map(|it| it.group).chain([METADATA_GROUP]).collect();
            self.context.leaders.retain(|group| live.contains(&group) || !image.was_allocated(group));
        }
    }
}
