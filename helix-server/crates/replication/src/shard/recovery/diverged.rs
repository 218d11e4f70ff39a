//! Keeps the records of a replica that comes back after a forced takeover. Until they are in a file, it hears
//! nothing from the new leader and is not released.

use helix_platform::entry::ToWal;
use helix_platform::ids::METADATA_GROUP;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, Membership, Term, is_takeover_between, planted};

use super::diverged_file::DivergedFile;
use super::divergence::Returning;
use super::rescue::diverged_file;
use crate::partition::compaction::clean_section::CleanedSegmentId;
use crate::shard::core::Shard;
use crate::shard::mailbox::MoveMessage;

impl Shard {
    /// Whether a leader of this term may change the replica's log. If not, begins to keep its records.
    pub(crate) fn may_overwrite(&mut self, group: GroupId, term: Term) -> bool {
        let is_news = is_takeover_between(Term::ZERO, term)
            && group != METADATA_GROUP
            && self.replicas.get(group).is_some_and(|replica| is_takeover_between(replica.kept_for, term));
        if !is_news || planted("given-up-is-deleted") {
            return true;
        }
        if !self.may_have_diverged(group, term) {
            self.on_kept(group, term);
            return true;
        }
        if self.has_current_metadata() && !self.replicas.record(group).is_being_saved {
            self.replicas.record_mut(group).is_being_saved = true;
            self.rescue.keep(
                &self.context,
                group,
                diverged_file(&self.context, group),
                MoveMessage::Kept(group, term),
            );
        }
        false
    }

    fn may_have_diverged(&self, group: GroupId, term: Term) -> bool {
        let Some(status) = self.raft.status(group) else {
            impossible!("Raft lacks the open group {group}");
            return false;
        };
        let replica = Returning {
            me: self.context.me,
            members: &status.membership,
            is_recovering: status.recovering,
            last_term: self.raft.term_at(group, status.last_index).unwrap_or_default(),
        };
        replica.may_have_diverged(term, self.context.image.load().takeovers().of(group))
    }

    pub(crate) fn on_kept(&mut self, group: GroupId, term: Term) {
        // The topic may have been deleted meanwhile.
        let Some(record) = self.replicas.find_mut(group) else { return };
        record.is_being_saved = false;
        if let Some(replica) = record.replica_mut() {
            replica.kept_for = term;
        }
    }

    /// For a node that was removed while it was down, and gets no metadata any more: the replicas that may be
    /// the last ones, and those of topics that it does not know.
    pub(crate) fn sole_replicas(&self) -> Vec<DivergedFile> {
        let is_needed = |it: &Membership| {
            it.lone_voter().is_some() || (it.voters.len() <= 2 && it.voters.contains(&self.context.me))
        };
        let is_sole = |group: &GroupId| self.raft.status(*group).is_some_and(|it| is_needed(&it.membership));
        let image = self.context.image.load();
        let is_wanted = |group: &GroupId| is_sole(group) || !image.knows_creation_of(*group);
        let unknown =
            self.recovered.keys().copied().filter(|group| CleanedSegmentId::of(group.to_wal()).is_none());
        let mut groups: Vec<GroupId> =
            self.replicas.groups().into_iter().filter(is_wanted).chain(unknown).collect();
        groups.sort_unstable();
        groups
            .into_iter()
            .filter(|group| *group != METADATA_GROUP)
            .map(|it| diverged_file(&self.context, it))
            .collect()
    }
}
