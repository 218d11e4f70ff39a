//! Writes the checkpoints that shorten the next start. `checkpoint_queue.rs` decides whose turn it is.

use std::collections::BTreeMap;

use helix_platform::entry::ToRaft;
use helix_raft::{GroupId, Index, Term, planted};
use helix_wal::{Durability, Record};
use tokio::sync::oneshot;
use tracing::warn;

use super::checkpoint_queue::CHECKPOINT_PARTS;
use crate::controller::commands::METADATA_GROUP;
use crate::shard::context::ShardContext;
use crate::shard::core::Shard;
use crate::shard::replicas::replica::Replica;

impl Shard {
    /// Queues the groups of a full segment, and writes the checkpoints that are due.
    pub(crate) fn checkpoint_in_turn(&mut self, groups: Vec<GroupId>) {
        if groups.contains(&METADATA_GROUP) {
            self.checkpoint_groups(&[METADATA_GROUP]);
        }
        let parts = CHECKPOINT_PARTS * self.context.shards.count() as u64;
        self.checkpoints.begin_round(groups, self.context.config.get().wal_segment_bytes / parts);
        self.write_due_checkpoints();
    }

    /// Writes as many of the checkpoints that are due as this tick has room for.
    pub(super) fn write_due_checkpoints(&mut self) {
        let mut records = Vec::new();
        while self.state_writes.has_room()
            && let Some(group) = self.checkpoints.take_due()
        {
            let replica = self.replicas.get_mut(group);
            let Some(record) = replica.and_then(|it| it.next_checkpoint(group, &self.raft)) else { continue };
            self.checkpoints.spend(record.payload.len() as u64);
            self.state_writes.count(&record);
            records.push(record);
        }
        write_checkpoints(&self.context, records);
    }

    /// Writes checkpoints of those groups that have applied entries since their last one.
    pub(crate) fn checkpoint_groups(&mut self, groups: &[GroupId]) {
        let next_checkpoint =
            |&group: &GroupId| self.replicas.get_mut(group)?.next_checkpoint(group, &self.raft);
        let records = groups.iter().filter_map(next_checkpoint).collect();
        write_checkpoints(&self.context, records);
    }

    /// Replaces a damaged snapshot or checkpoint, while the state is still in memory.
    pub(crate) fn rewrite_state(&mut self, group: GroupId) {
        // During an installation, a new snapshot is on its way already.
        let Some(replica) = self.replicas.get_mut(group).filter(|it| it.starts_after <= it.applied()) else {
            return;
        };
        warn!(%group, "found a damaged state in an old part of the log: writing it again");
        if replica.starts_after == Index::ZERO {
            replica.checkpointed = Index::ZERO;
            self.checkpoint_groups(&[group]);
        } else if group == METADATA_GROUP {
            self.trim_metadata_log();
        } else {
            self.work.refused_starts.insert(group);
        }
    }

    /// Signals `done` once a checkpoint of the metadata from `index` on is synced. Dropping it reports a
    /// failure.
    pub(crate) fn checkpoint_metadata(&mut self, index: Index, done: oneshot::Sender<()>) {
        let is_ready = |it: &&mut Replica| it.applied() >= index.max(it.starts_after);
        let Some(replica) = self.replicas.get_mut(METADATA_GROUP).filter(is_ready) else { return };
        // The WAL may have refused any checkpoint but the one from which the replica was opened.
        let has_changed = replica.applied_term != Term::ZERO;
        if has_changed {
            replica.checkpointed = Index::ZERO;
        }
        let records = Vec::from_iter(replica.next_checkpoint(METADATA_GROUP, &self.raft));
        if has_changed && records.is_empty() {
            return;
        }
        if planted("deleted-before-checkpoint") {
            let _sent = done.send(());
            return;
        }
        self.context.dirs.primary().append(records, Durability::Synced, move |result| match result {
            // The caller is gone if the node is stopping.
            Ok(()) => _ = done.send(()),
            Err(error) => {
                warn!(%error, "a checkpoint of the metadata was not written; deletions wait for one");
            }
        });
    }
}

fn write_checkpoints(context: &ShardContext, records: Vec<Record>) {
    let mut by_dir = BTreeMap::<_, Vec<_>>::new();
    for record in records {
        by_dir.entry(context.dir(record.group.to_raft()).number).or_default().push(record);
    }
    for (dir, records) in by_dir {
        // A missing checkpoint only makes the next start slower. A WAL that has failed reports that
        // itself.
        context.dirs.get(dir).append(records, Durability::PageCache, |result| {
            if let Err(error) = result {
                warn!(%error, "checkpoints were not written");
            }
        });
    }
}
