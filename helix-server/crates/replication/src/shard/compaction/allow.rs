//! The leader's part: it appends a [`Compactable`] when what may be compacted in a partition changes.

use helix_raft::GroupId;
use tracing::warn;

use crate::partition::Fate;
use crate::partition::compaction::compactable::Compactable;
use crate::shard::core::Shard;
use crate::shard::mailbox::{SectionMessage, ShardMessage};

impl Shard {
    /// Looks at all compacted partitions that this node leads.
    pub(in crate::shard) fn allow_compaction(&mut self) {
        if !self.has_current_metadata() {
            return;
        }
        for group in self.replicas.led() {
            self.guarded(group, |shard| shard.allow_compaction_of(group));
        }
    }

    fn allow_compaction_of(&mut self, group: GroupId) {
        let Some(view) = self.context.partitions.get(group) else { return };
        // The source of a mirror may have ended compaction since.
        let mark = view.mirrored().as_ref().filter(|it| it.seal.is_none()).map(|it| it.note.compactable_end);
        let (config, end) = (view.config(), view.stable_end().min(mark.unwrap_or(i64::MAX)));
        let min_lag_ms = config.compaction.min_lag_ms;
        let is_all_allowed = view.compactable().is_some_and(|it| it.end >= end)
            && view.compaction_status().checked_lag_ms == min_lag_ms;
        if !config.is_compacted() || is_all_allowed || min_lag_ms == 0 || end <= view.clean_section().end {
            return self.allow_up_to(group, end);
        }
        let (ages, shards) =
            (self.context.snapshot_transfers.parts().ages(view.dir()).clone(), self.context.shards.clone());
        self.context.env.spawn_blocking(move || match ages.first_protected(&view) {
            Ok(young) => {
                view.compaction_status().checked_lag_ms = if young >= end { min_lag_ms } else { 0 };
                shards.send(
                    group,
                    ShardMessage::CleanSection(group, SectionMessage::Allow { end: young.min(end) }),
                );
            }
            Err(error) => {
                warn!(%group, %error, "cannot find the records that are old enough to be compacted");
            }
        });
    }

    /// An idle partition gets no entry, unless its settings have changed. They may withdraw what was allowed.
    pub(in crate::shard) fn allow_up_to(&mut self, group: GroupId, end: i64) {
        let Some(view) = self.context.partitions.get(group) else { return };
        let compactable = match view.config() {
            config if config.is_compacted() => {
                Compactable { end, delete_retention_ms: config.compaction.delete_retention_ms }
            }
            _ => Compactable { end: 0, delete_retention_ms: i64::MAX },
        };
        if view.compactable().map_or(compactable.end > 0, |before| before != compactable) {
            self.propose_fate(group, Fate::Compacted, |next_offset| compactable.command(next_offset));
        }
    }
}
