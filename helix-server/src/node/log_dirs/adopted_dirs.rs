//! Takes in directories that the state file doesn't know: those of a lost primary, and those that were given
//! up.
//!
//! A directory gets no new mark until the node has found its cluster. So after a wrong mount it still fits
//! its own primary.

use std::collections::BTreeMap;
use std::io;

use helix_platform::durable::founded::FoundedCluster;
use helix_platform::durable::log_dirs::adoption::{Adoption, Copies};
use helix_platform::durable::log_dirs::directories::{DirChange, Listed};
use helix_platform::durable::log_dirs::directory_match::Trust;
use helix_platform::durable::log_dirs::secondary::Label;
use helix_platform::durable::state::file::{self, Starting, StateFile, WriteStateError};
use helix_platform::entry::ToRaft;
use helix_platform::ids::ClusterId;
use helix_raft::{GroupId, ReplicaId};
use helix_replication::log_dirs::LogDirs;
use helix_replication::partition::compaction::clean_section::CleanedSegmentId;
use helix_replication::shard::log_dirs::future_replica::is_unfinished;
use tracing::warn;

use super::secondary_dirs::{Secondaries, leave_marks};
use crate::node::start::wal_opener::Opened;

/// Lists the adopted directories, and assigns their logs, in one write. The primary is the first of `opened`.
pub(crate) fn list(
    others: &Secondaries,
    opened: &[Opened],
    state: &mut Starting,
) -> Result<(), WriteStateError> {
    let dirs = Vec::from_iter(others.locked.iter().filter(|one| others.trust(one.id) == Trust::Adopted));
    if dirs.is_empty() {
        return Ok(());
    }
    let adoption = Adoption {
        adopted: &Vec::from_iter(dirs.iter().map(|one| one.id)),
        open: &Vec::from_iter(opened.iter().map(|(dir, _)| dir.id)),
        directories: state.directories(),
        damaged: &file::damaged(&*opened[0].0.root),
    };
    let copies = copies(state.directories().assigned.keys().copied(), opened);
    let chosen =
        Vec::from_iter(copies.iter().filter_map(|(group, it)| Some((*group, adoption.choose(*group, it)?))));
    state.change_directories(&Vec::from_iter(chosen.iter().map(|(group, _)| *group)), |all| {
        chosen.iter().for_each(|(group, id)| all.apply(DirChange::Assigned(*group, *id)));
        for one in dirs {
            let (path, label, _) = &others.matched.present[&one.id];
            let replicas = all.groups_in(one.id).count();
            warn!(path = %path.display(), replicas, "using a log directory again: its replicas are recovering");
            all.secondary.insert(one.id, Listed { mark: label.mark, ..one.listed() });
        }
    })
}

fn copies(assigned: impl Iterator<Item = GroupId>, opened: &[Opened]) -> BTreeMap<GroupId, Copies> {
    let mut all = BTreeMap::from_iter(assigned.map(|group| (group, Copies::new())));
    for (dir, found) in opened {
        for (group, log) in found.groups.iter().filter(|(group, _)| CleanedSegmentId::of(**group).is_none()) {
            let end = (log.bounds.last_term.to_raft(), log.bounds.last_index.to_raft());
            all.entry(group.to_raft()).or_default().insert(dir.id, (!is_unfinished(log)).then_some(end));
        }
    }
    all
}

/// The open directories that have yet to get the marks of this start.
pub(crate) struct Unconfirmed(Vec<Label>);

impl Unconfirmed {
    pub(crate) fn among(others: &Secondaries, own: ReplicaId) -> Self {
        let ids = others.locked.iter().map(|one| one.id).filter(|id| others.is_unconfirmed(*id, own));
        Self(ids.map(|id| others.matched.present[&id].1).collect())
    }

    /// The cluster of the directories, if they tell.
    pub(crate) fn cluster(&self) -> Option<ClusterId> {
        self.0.iter().find_map(|label| Some(label.owner?.cluster))
    }

    /// Checks that the directories belong to this cluster, and marks them. Their former primary then refuses
    /// them.
    pub(crate) fn confirm(
        &self,
        founded: &FoundedCluster,
        dirs: &LogDirs,
        state: &mut StateFile,
    ) -> io::Result<()> {
        let open = || self.0.iter().filter_map(|label| Some((label, dirs.with_id(label.id)?)));
        for (label, dir) in open().filter(|(label, _)| label.replica != state.state().replica) {
            let checked = label.check_origin(state.state().node, Some(founded));
            checked.map_err(|why| io::Error::other(format!("{} {why}", dir.path.display())))?;
        }
        for (_, dir) in open() {
            let marked = leave_marks(dir, dirs.mark_of(dir.id), |marked| {
                dirs.note_recorded(marked);
                state.record_directories(&[marked])
            });
            marked.map_err(|error| {
                io::Error::other(format!("{}: {error}; check its disk", dir.path.display()))
            })?;
        }
        Ok(())
    }
}
