//! Resets replicas whose log is unusable: an unclean recovery has lost entries that are committed here, or
//! the log is damaged beyond repair.
//!
//! The steps are ordered so that a crash at any point is safe. The state file records the log as suspect
//! before any of it is deleted, so an empty log is never mistaken for one that has acknowledged nothing. Term
//! and vote are kept. During the reset the replica serves no clients and responds to no other replica.

use std::sync::Arc;

use helix_platform::durable::state::suspect::SuspectLogUpdate;
use helix_platform::env::Event;
use helix_platform::ids::METADATA_GROUP;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, Index, Membership, Position, Term};
use helix_wal::Offset;
use tracing::{error, warn};

use super::life_cycle::{AfterReset, ReplicaEvent};
use super::restore::Restorer;
use crate::partition::compaction::clean_section::CleanSection;
use crate::shard::context::ShardContext;
use crate::shard::core::Shard;
use crate::shard::log::checkpoint::GroupCheckpoint;
use crate::shard::log::entries::snapshot_record;
use crate::shard::mailbox::{MoveMessage, ShardMessage};
use crate::shard::recovery::rescue::{diverged_file, mark_suspect};

impl Shard {
    /// The entry committed here at `position` is not in the leader's log.
    pub(crate) fn reset_log(&mut self, group: GroupId, position: Position) {
        error!(
            %group, %position,
            "the leader's log lacks an entry that is committed here, lost in an unclean recovery: resetting this replica to an empty log"
        );
        // The leader may not know of the loss, as after a start with an older copy of a disk.
        self.context.metrics.unclean_recovery();
        let file = (group != METADATA_GROUP).then(|| diverged_file(&self.context, group));
        if !self.change_state(group, ReplicaEvent::Diverged) {
            return;
        }
        self.context.metrics.replica_reset();
        match file {
            Some(file) => self.rescue.keep(&self.context, group, file, MoveMessage::KeptBeforeReset(group)),
            None => mark_suspect(&self.context, group),
        }
    }

    /// The log of a group on disk is unusable: resets the replica, and its leader sends it the log again.
    ///
    /// # Errors
    /// If this is the only replica of the metadata, or its vote is lost too.
    pub(super) fn reset_at_start(&mut self, group: GroupId) -> Result<(), String> {
        if group == METADATA_GROUP && self.copies(group).is_only_replica() {
            return Err("its log is damaged beyond repair, and there is no other replica".to_owned());
        }
        warn!(%group, "the log of this replica is damaged beyond repair: resetting it");
        let may_be_lone = self.may_be_lone(group) || self.copies(group).may_have_only_copy();
        self.replicas.record_mut(group).hard_state = Some(self.hard_state(group)?);
        self.try_change_state(group, ReplicaEvent::LogUnusable)?;
        self.context.metrics.replica_reset();
        self.rescue.give_up(&self.context, group, None, may_be_lone);
        Ok(())
    }

    /// The state file records the replica as recovering, so its log may now be truncated or deleted.
    pub(crate) fn on_marked_recovering(&mut self, group: GroupId) {
        self.context.damaged.mark([group]);
        if let Some(record) = self.replicas.find_mut(group) {
            record.reopens_recovering = true;
        }
        self.change_state(group, ReplicaEvent::MarkedRecovering);
    }

    /// Replaces a replica's log with an empty one, and sends `LogDeleted` once that is durable.
    pub(crate) fn delete_log(&self, group: GroupId) {
        let Some(hard_state) = self.replicas.record(group).hard_state else {
            return impossible!("group {group} is reset without its term and vote");
        };
        // The configuration is empty, so that the leader has to send it, also after a restart.
        let state = Restorer::new(&self.context, &self.replicas, group).empty().state();
        let checkpoint = GroupCheckpoint { membership: Membership::default(), state };
        let snapshot = checkpoint.into_snapshot(Index::ZERO, Term::ZERO, Offset(0));
        let votes = Arc::clone(&self.context.votes);
        let (shards, fatal) = (self.context.shards.clone(), self.context.fatal.clone());
        let (record, of_dir) = (snapshot_record(group, &snapshot), self.context.dir(group).fatal.clone());
        self.context.dir(group).append(vec![record], helix_wal::Durability::Synced, move |written| {
            if let Err(error) = written {
                return of_dir.report(format!("a group's log could not be deleted: {error}"));
            }
            // The last term and vote may not be on disk yet. The group must not continue before they are.
            votes.persist(group, hard_state, move |stored| match stored {
                Ok(()) => shards.send(group, ShardMessage::LogDeleted { group }),
                Err(error) => fatal.report_disk(format!("a vote could not be stored: {error}")),
            });
        });
    }

    pub(crate) fn on_log_deleted(&mut self, group: GroupId) {
        self.change_state(group, ReplicaEvent::LogDeleted);
    }

    /// The log has been deleted: opens the replica again, empty, unless it is released.
    pub(super) fn end_reset(&mut self, group: GroupId, after: AfterReset) -> Result<(), String> {
        self.context.env.show(group, &Event::LogDiscarded);
        self.context.unusable.remove(&group);
        self.recovered.remove(&group);
        let obsolete = self.named_segments.name(group, &CleanSection::default());
        self.named_segments.delete(&self.context, group, &obsolete);
        // No group counts on a released log, whatever it has lost.
        if after != AfterReset::Recover
            && self.context.findings.send(SuspectLogUpdate::Verified(group)).is_err()
        {
            tracing::debug!(%group, "the node is stopping; its next start drops the mark of a released log");
        }
        match after {
            AfterReset::Close => Ok(()),
            _ => self.open_empty(group, after == AfterReset::Recover),
        }
    }

    /// A replica that was reset learns its configuration from the log, unless the members have never changed.
    pub(crate) fn assume_founders(&mut self, group: GroupId) {
        let ShardContext { hosted, founded, .. } = &self.context;
        self.raft.assume_first_membership(group, || {
            Some(Membership::of_voters(match group {
                METADATA_GROUP => founded.members.iter().map(|member| member.replica).collect(),
                _ => hosted.get().find(group)?.2.founders.clone(),
            }))
        });
        self.assume_unchanged_founders(group);
    }

    /// A replica that is still being filled may have the longest log after a second failure.
    pub(crate) fn assume_unchanged_founders(&mut self, group: GroupId) {
        let hosted = &self.context.hosted;
        self.raft.assume_unchanged_membership(group, || {
            let hosted = hosted.get();
            let (.., partition) = hosted.find(group)?;
            let (founders, targets) = (&partition.founders, partition.target_replicas());
            let is_unchanged = founders.len() == targets.len()
                && founders.iter().all(|it| targets.contains(it))
                && hosted.image.moves().of(group).is_none()
                && hosted.image.takeovers().of(group).is_none();
            is_unchanged.then(|| Membership::of_voters(founders.clone()))
        });
    }
}
