//! Finds and chooses the log directory of a replica, and has the state file record it.

use std::sync::Arc;

use helix_platform::durable::log_dirs::directories::{DirChange, DirId};
use helix_raft::{GroupId, planted};

use crate::log_dirs::{Location, LogDir};
use crate::shard::context::ShardContext;
use crate::shard::mailbox::{DirMessage, ShardMessage};

/// The choice among this node's directories for one group.
pub(crate) struct DirChoice<'a> {
    context: &'a ShardContext,
    group: GroupId,
}

impl<'a> DirChoice<'a> {
    pub(crate) const fn of(context: &'a ShardContext, group: GroupId) -> Self {
        Self { context, group }
    }

    /// Where the replica's log is.
    pub(crate) fn locate(&self) -> Location {
        match self.context.dirs.locate(self.group) {
            Location::Offline(_) | Location::Lost if planted("missing-directory-is-empty") => {
                Location::Online(self.context.dir(self.group).number)
            }
            location => location,
        }
    }

    /// The directory that suits a new replica best.
    pub(crate) fn best(&self) -> &'a Arc<LogDir> {
        self.context.dirs.choose(self.group, &self.context.hosted.get(), &self.context.config.get())
    }

    /// The directory that an operator has chosen for the replica, if it is online.
    fn requested(&self) -> Option<&'a Arc<LogDir>> {
        let dirs = &self.context.dirs;
        dirs.with_id(dirs.future_of(self.group)?).filter(|dir| !dir.is_offline())
    }

    /// Gives the replica its first directory.
    pub(crate) fn assign_first(&self) {
        self.record(DirChange::Assigned, self.requested().unwrap_or_else(|| self.best()));
    }

    /// A replica that has left this node before may return to a directory that takes no new replicas. It then
    /// moves on to another one.
    pub(crate) fn avoid_cordoned(&self) {
        let (dirs, dir) = (&self.context.dirs, self.context.dir(self.group));
        let is_unwelcome = !dirs.is_single()
            && !dir.has_entries(self.group)
            && self.context.config.get().is_cordoned(&dir.path);
        if is_unwelcome && self.requested().is_none() {
            dirs.change(DirChange::Future(self.group, Some(self.best().id)), || {});
        }
    }

    /// The empty log of a refill is durable, so the state file may name its directory.
    pub(crate) fn record_refill(&self) {
        self.record(DirChange::Emptied, self.context.dir(self.group));
    }

    /// Changes the state file. The shard gets `DirMessage::Recorded` once that is durable.
    pub(super) fn record(&self, change: fn(GroupId, DirId) -> DirChange, dir: &LogDir) {
        let (group, shards) = (self.group, self.context.shards.clone());
        let recorded = ShardMessage::Dir(DirMessage::Recorded(group, dir.number));
        self.context.dirs.change(change(group, dir.id), move || shards.send(group, recorded));
    }
}
