//! Deletes the replicas of deleted topics.

use std::sync::Arc;

use helix_platform::durable::log_dirs::directories::DirChange;
use helix_platform::entry::ToWal;
use helix_platform::env::Event;
use helix_raft::GroupId;
use helix_wal::{AppendError, Durability};
use tracing::warn;

use super::life_cycle::ReplicaEvent;
use crate::partition::compaction::clean_section::CleanSection;
use crate::shard::core::Shard;
use crate::shard::log::entries::delete_record;
use crate::shard::mailbox::{SectionMessage, ShardMessage};

impl Shard {
    /// Deletes a group's data: a committed command has deleted its topic.
    pub(crate) fn delete_group(&mut self, group: GroupId) {
        self.context.env.show(group, &Event::Deleted);
        self.change_state(group, ReplicaEvent::Deleted);
        self.context.partitions.set_lone(group, false);
        self.recovered.remove(&group);
        self.context.leaders.forget(group);
        let (shards, obsolete) =
            (self.context.shards.clone(), self.named_segments.name(group, &CleanSection::default()));
        let votes = Arc::clone(&self.context.votes);
        // An offline directory deletes its copy when it is back.
        let dirs = Arc::clone(&self.context.dirs);
        let own = Some(self.context.dir(group))
            .filter(|it| !it.is_offline())
            .unwrap_or(self.context.dirs.primary());
        for other in dirs.online().filter(|it| it.number != own.number) {
            other.wal.delete_eventually(vec![delete_record(group.to_wal())]);
        }
        // A crash must not bring the log back without its cleaned segments or its vote.
        own.append(vec![delete_record(group.to_wal())], Durability::Synced, move |result| {
            // The WAL refuses a second deletion: a crash after the first has left the vote.
            if let Some(error) = result.err().filter(|it| !matches!(it, AppendError::Invalid { .. })) {
                return warn!(%group, %error, "the deletion was not recorded; the next start repeats it");
            }
            if !obsolete.is_empty() {
                shards.send(
                    group,
                    ShardMessage::CleanSection(group, SectionMessage::GroupDeleted { obsolete }),
                );
            }
            if !dirs.is_single() {
                dirs.change(DirChange::Deleted(group), || {});
            }
            votes.remove(group, move |result| {
                if let Err(error) = result {
                    warn!(%group, %error, "the vote of a deleted group was not removed");
                }
            });
        });
    }
}
