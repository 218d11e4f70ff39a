//! Gives new replicas their log directories, closes those whose directory is offline, and opens them again.

pub mod future_replica;
mod refill;
pub mod stopped_dir;

use std::sync::Arc;

use helix_platform::durable::log_dirs::directories::{DirChange, DirId};
use helix_platform::ids::METADATA_GROUP;
use helix_raft::{GroupId, planted};

use super::core::Shard;
use super::log::checkpoint::stored_section;
use super::mailbox::{DirMessage, FoundLogs, ShardMessage};
use super::replicas::life_cycle::ReplicaEvent;
use crate::log_dirs::{Location, LogDir};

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

    /// Where the log of a replica is.
    pub(super) fn locate(&self, group: GroupId) -> Location {
        match self.context.dirs.locate(group) {
            Location::Offline(_) | Location::Lost if planted("missing-directory-is-empty") => {
                Location::Online(self.context.dir(group).number)
            }
            location => location,
        }
    }

    /// The directory that suits a new replica best.
    pub(super) fn best_directory(&self, group: GroupId) -> &Arc<LogDir> {
        let context = &self.context;
        context.dirs.choose(group, &context.hosted.get(), &context.config.get())
    }

    /// The directory that an operator has chosen for a replica, if it is online.
    fn requested_directory(&self, group: GroupId) -> Option<&Arc<LogDir>> {
        let dirs = &self.context.dirs;
        dirs.with_id(dirs.future_of(group)?).filter(|dir| !dir.is_offline())
    }

    /// Gives a replica its first directory. `on_recorded` continues once that is durable.
    pub(super) fn choose_directory(&self, group: GroupId) {
        let dir = self.requested_directory(group).unwrap_or_else(|| self.best_directory(group));
        self.record_directory(group, DirChange::Assigned, dir);
    }

    /// A replica that has left this node before may return to a directory that takes no new replicas. It then
    /// moves on to another one.
    pub(super) fn avoid_cordoned_directory(&self, group: GroupId) {
        let (dirs, dir) = (&self.context.dirs, self.context.dir(group));
        let is_unwelcome =
            !dirs.is_single() && !dir.has_entries(group) && self.context.config.get().is_cordoned(&dir.path);
        if is_unwelcome && self.requested_directory(group).is_none() {
            dirs.change(DirChange::Future(group, Some(self.best_directory(group).id)), || {});
        }
    }

    pub(super) fn record_directory(
        &self,
        group: GroupId,
        change: fn(GroupId, DirId) -> DirChange,
        dir: &LogDir,
    ) {
        let (shards, recorded) = (self.context.shards.clone(), DirMessage::Recorded(group, dir.number));
        self.context
            .dirs
            .change(change(group, dir.id), move || shards.send(group, ShardMessage::Dir(recorded)));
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
            self.name_segments(group, &stored_section(log).unwrap_or_default());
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
