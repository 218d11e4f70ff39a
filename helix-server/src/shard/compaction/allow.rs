//! The leader's part: it appends a [`Compactable`] when more records of a partition may be compacted.

use helix_raft::GroupId;
use tracing::warn;

use crate::levels::Level;
use crate::partition::compactable::Compactable;
use crate::partition::reader::limits;
use crate::shard::core::Shard;
use crate::shard::mailbox::{HeadMessage, ShardMessage};

impl Shard {
    /// Looks at all compacted partitions that this node leads.
    pub(in crate::shard) fn allow_compaction(&mut self) {
        if self.context.image.load().levels().helix() < Level::COMPACTION || !self.has_current_metadata() {
            return;
        }
        for group in self.replicas.led() {
            self.guarded(group, |shard| shard.allow_compaction_of(group));
        }
    }

    fn allow_compaction_of(&mut self, group: GroupId) {
        let Some(view) = self.context.partitions.get(group).filter(|view| view.config().is_compacted())
        else {
            return;
        };
        let (end, min_lag_ms) = (view.stable_end(), view.config().compaction.min_lag_ms);
        let allowed = view.compactable().map_or(0, |allowed| allowed.end);
        if min_lag_ms == 0 || allowed >= end {
            return self.allow_up_to(group, end.max(allowed));
        }
        let (wal, shards) = (self.context.wal.clone(), self.context.shards.clone());
        let oldest_ms = self.context.env.unix_ms().saturating_sub(min_lag_ms);
        self.context.env.spawn_blocking(move || match limits::first_young(&wal, group, allowed, oldest_ms) {
            Ok(young) => {
                let end = young.unwrap_or(end).clamp(allowed, end);
                shards.send(group, ShardMessage::Head(group, HeadMessage::Allow { end }));
            }
            Err(error) => {
                warn!(%group, %error, "cannot find the records that are old enough to be compacted");
            }
        });
    }

    /// An idle partition gets no entry, unless its `delete.retention.ms` has changed.
    pub(in crate::shard) fn allow_up_to(&mut self, group: GroupId, end: i64) {
        let Some(replica) = self.replicas.get(group).filter(|replica| replica.leads()) else { return };
        let Some(view) = self.context.partitions.get(group).filter(|view| view.config().is_compacted())
        else {
            return;
        };
        let compactable =
            Compactable { end, delete_retention_ms: view.config().compaction.delete_retention_ms };
        if end > 0 && view.compactable() != Some(compactable) {
            self.propose_maintenance(group, compactable.command(replica.track.next_offset()));
        }
    }
}
