//! Sends snapshots to followers that need entries from before the start of the log, and installs them.

use helix_platform::entry::{Command, OffsetTrack, ToRaft, ToWal};
use helix_platform::env::Event;
use helix_raft::{GroupId, ReplicaId, Snapshot};

use super::checkpoint::{GroupCheckpoint, snapshot_with_section};
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::compaction::clean_section::{CleanSection, CleanedSegmentId};
use crate::shard::core::Shard;
use crate::shard::mailbox::ShardMessage;
use crate::shard::replicas::replica::Machine;

impl Shard {
    /// Provides a snapshot for a follower that needs entries from before the start of the log.
    pub(crate) fn provide_snapshot(&mut self, group: GroupId, to: ReplicaId) {
        let Some(replica) = self.replicas.get(group) else { return };
        let snapshot = match &replica.machine {
            // Clients may read everything from the start of the log, so a new replica needs all of it too.
            Machine::Partition(_) => {
                let Some(bounds) = self.context.dir(group).wal.bounds(group.to_wal()) else { return };
                let (index, term) = (bounds.start_index.to_raft(), bounds.start_term.to_raft());
                replica.snapshot_at(group, &self.raft, index, term, bounds.start_offset)
            }
            Machine::Metadata(metadata) => {
                let Some(term) = self.raft.term_at(group, metadata.applied) else { return };
                replica.snapshot_at(
                    group,
                    &self.raft,
                    metadata.applied,
                    term,
                    replica.track.committed_offset(),
                )
            }
        };
        // Without a snapshot the core requests one again.
        if let Some(snapshot) = snapshot {
            self.raft.snapshot_provided(group, to, snapshot);
        }
    }

    /// Replaces a group's log with a snapshot, on disk first, then in memory.
    pub(crate) fn install(&mut self, group: GroupId, snapshot: Snapshot<Command>) {
        let section = self.section_to_install(group, snapshot.index);
        let obsolete = self.named_segments.name(group, &section);
        let Some(replica) = self.replicas.get_mut(group) else { return };
        (replica.starts_after, replica.start_offset) = (snapshot.index, snapshot.payload.base_offset);
        replica.checkpointed = snapshot.index;
        let record = snapshot_with_section(group, &snapshot, &section);
        self.context
            .env
            .show(group, &Event::InstallingSnapshot { index: snapshot.index, term: snapshot.term });
        let (shards, fatal) = (self.context.shards.clone(), self.context.dir(group).fatal.clone());
        self.context.dir(group).append(
            vec![record],
            helix_wal::Durability::Synced,
            move |result| match result {
                Ok(()) => {
                    shards
                        .send(group, ShardMessage::SnapshotInstalled { group, snapshot, section, obsolete });
                }
                Err(error) => fatal.report(format!("a snapshot could not be stored: {error}")),
            },
        );
    }

    /// A snapshot from the leader is on disk, so the cleaned segments that it has made `obsolete` can go.
    pub(crate) fn on_snapshot_stored(
        &mut self,
        group: GroupId,
        snapshot: &Snapshot<Command>,
        section: CleanSection,
        obsolete: &[CleanedSegmentId],
    ) {
        self.guarded(group, |shard| shard.restore_from(group, snapshot, section));
        self.named_segments.delete(&self.context, group, obsolete);
    }

    /// Installs a stored snapshot in the state machine and the core.
    fn restore_from(&mut self, group: GroupId, snapshot: &Snapshot<Command>, section: CleanSection) {
        let Some(replica) = self.replicas.get_mut(group) else { return };
        let next_offset = snapshot.payload.base_offset;
        let bytes = match GroupCheckpoint::decode(&snapshot.payload.payload.to_bytes()) {
            Ok(checkpoint) => checkpoint.state,
            Err(damage) => return self.fail_group(group, &damage.to_string()),
        };
        let restored = match &mut replica.machine {
            Machine::Partition(partition) => {
                PartitionCheckpoint::decode_state(&bytes, self.context.env.stamp_ms())
                    .map(|(checkpoint, extras)| {
                        partition.install(checkpoint, snapshot.term);
                        extras.publish(partition.view());
                        partition.view().set_clean_section(section);
                    })
                    .map_err(|error| error.to_string())
            }
            Machine::Metadata(metadata) => {
                metadata.applied = snapshot.index;
                metadata.machine.restore(snapshot.index, &bytes).map_err(|error| error.to_string())
            }
        };
        if let Err(reason) = restored {
            self.fail_group(group, &reason);
            return;
        }
        replica.track = OffsetTrack::new(snapshot.index, next_offset);
        replica.applied_term = snapshot.term;
        self.context
            .env
            .show(group, &Event::SnapshotInstalled { index: snapshot.index, term: snapshot.term });
        self.raft.snapshot_installed(group, snapshot.index, snapshot.term);
    }
}
