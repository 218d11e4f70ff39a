//! Chooses each replica's log directory, moves it to another, and refills lost logs.
//!
//! This file closes the replicas whose directory is offline, and opens them again.

pub(super) mod choice;
pub mod future_replica;
mod refill;
pub(super) mod refills;
pub mod stopped_dir;

use std::sync::Arc;

use helix_platform::durable::log_dirs::directories::DirId;
use helix_platform::ids::METADATA_GROUP;
use helix_raft::GroupId;

use crate::log_dirs::Location;
use crate::shard::core::Shard;
use crate::shard::log::checkpoint::stored_section;
use crate::shard::mailbox::{DirMessage, FoundLogs, ShardMessage};
use crate::shard::replicas::life_cycle::ReplicaEvent;

impl Shard {
    pub(super) fn on_dir_message(&mut self, message: DirMessage) {
        match message {
            DirMessage::Failed(_done) => {
                // Votes must not stay behind in the core.
                self.process_ready();
                let groups = self.replicas.hosted().map(|(group, _)| group);
                for group in Vec::from_iter(groups.filter(|it| self.context.dirs.is_offline(*it))) {
                    self.take_offline(group);
                }
            }
            DirMessage::Found(id, found, _done) => self.take_logs(id, &found),
            DirMessage::Returned => {
                let groups = self.replicas.hosted().map(|(group, _)| group);
                for group in Vec::from_iter(groups.filter(|it| !self.context.dirs.is_offline(*it))) {
                    self.guarded(group, |it| _ = it.change_state(group, ReplicaEvent::DirectoryReturned));
                }
            }
            DirMessage::Recorded(group, dir) => self.guarded(group, |it| it.on_recorded(group, dir)),
            DirMessage::Refill(group, dir) => self.guarded(group, |it| it.refill(group, dir)),
            // The caller may have given up.
            DirMessage::Consent { group, epoch, follower, reply } => {
                _ = reply.send(self.consent_to_refill(group, epoch, follower));
            }
            DirMessage::Close { view, copies, reply } => {
                self.guarded(view.group, |it| it.close_for_move(&view, &copies, reply));
            }
            DirMessage::Reopen(group, dir, state, done) => {
                self.guarded(group, |it| it.reopen(group, dir, state, done));
            }
        }
    }

    /// The state file has this directory for a group.
    pub(super) fn on_recorded(&mut self, group: GroupId, dir: usize) {
        if self.context.dirs.is_offline(group) {
            self.take_offline(group);
        } else if self.context.dirs.locate(group) == Location::Online(dir) {
            self.change_state(group, ReplicaEvent::DirectoryRecorded);
        }
    }

    /// From now on the replica neither votes nor acknowledges.
    pub(super) fn take_offline(&mut self, group: GroupId) {
        self.name_successor(group);
        // The metadata is in the primary directory, whose failure stops the node.
        if group != METADATA_GROUP {
            self.change_state(group, ReplicaEvent::DirectoryFailed);
        }
    }

    /// Keeps what concerns this shard's replicas in that directory, until they open.
    fn take_logs(&mut self, id: DirId, found: &FoundLogs) {
        let (dirs, shards, number) =
            (Arc::clone(&self.context.dirs), self.context.shards.clone(), self.context.number);
        let counts = |group: &GroupId| {
            shards.shard_of(*group) == number && dirs.locate(*group) == Location::Offline(id)
        };
        Arc::make_mut(&mut self.context.recovering).mark(found.recovering.iter().copied().filter(counts));
        self.context.damaged.mark(found.damaged.iter().copied().filter(counts));
        self.context.unusable.extend(found.unusable.iter().copied().filter(counts));
        for (&group, log) in found.logs.iter().filter(|(group, _)| counts(group)) {
            self.named_segments.name(group, &stored_section(log).unwrap_or_default());
            self.recovered.insert(group, log.clone());
        }
    }

    /// A replica opens with a term and vote that are on disk. `on_recorded` continues then.
    pub(super) fn store_vote(&self, group: GroupId) {
        let (shards, fatal) = (self.context.shards.clone(), self.context.fatal.clone());
        let recorded = ShardMessage::Dir(DirMessage::Recorded(group, self.context.dir(group).number));
        let Some(hard_state) = self.replicas.record(group).hard_state else {
            return shards.send(group, recorded);
        };
        self.context.votes.persist(group, hard_state, move |stored| match stored {
            Ok(()) => shards.send(group, recorded),
            Err(error) => fatal.report_disk(format!("a vote could not be stored: {error}")),
        });
    }

    /// This node stays alive, so the followers would take seconds to miss their leader.
    fn name_successor(&self, group: GroupId) {
        let successor = self.raft.status(group).and_then(|status| self.peers.last_successor(group, &status));
        if let Some(message) = successor.and_then(|to| self.raft.request_to_campaign(group, to)) {
            self.context.cluster.send_raft(message);
        }
    }
}
