//! Keeps the records of a replica that comes back after a forced takeover. Until they are in a file, it hears
//! nothing from the new leader and is not released.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::entry::ToWal;
use helix_platform::ids::METADATA_GROUP;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, Membership, TAKEOVER_TERMS, Term, is_takeover_between, planted};

use super::diverged_file::DivergedFile;
use crate::partition::compaction::clean_section::CleanedSegmentId;
use crate::shard::core::Shard;
use crate::shard::mailbox::{MoveMessage, ShardMessage};

/// The pause after a file could not be written.
const RETRY_PAUSE: Duration = Duration::from_secs(30);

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
            self.keep(group, self.diverged_file(group), MoveMessage::Kept(group, term));
        }
        false
    }

    /// A takeover that was not forced has every committed entry. The metadata knows only the last one.
    fn may_have_diverged(&self, group: GroupId, term: Term) -> bool {
        let Some(status) = self.raft.status(group) else {
            impossible!("Raft lacks the open group {group}");
            return false;
        };
        let last = self.raft.term_at(group, status.last_index).unwrap_or_default();
        let is_only_one = !is_takeover_between(Term(last.0 + TAKEOVER_TERMS), term);
        let takeover = self.context.image.load().takeovers().of(group).filter(|it| it.term > last);
        let is_harmless =
            takeover.is_some_and(|it| it.replica == self.context.me || (!it.forced && is_only_one));
        // The learner of a shrunk pair may have the last copy of earlier records.
        let has_voted =
            status.membership.is_voter(self.context.me) || status.membership.lone_voter().is_some();
        // A log that has outlived its primary directory has voted under another replica id.
        let is_adopted = status.recovering
            && !status.membership.voters.is_empty()
            && !status.membership.contains(self.context.me);
        is_takeover_between(last, term) && (has_voted || is_adopted) && !is_harmless
    }

    /// Sends `done` to the shard once the file is written.
    pub(crate) fn keep(&self, group: GroupId, file: DivergedFile, done: MoveMessage) {
        let (file, turn) = (Arc::new(file), Arc::clone(&self.saving_turn));
        let (env, shards) = (self.context.env.clone(), self.context.shards.clone());
        self.context.env.spawn(async move {
            loop {
                let (file, turn) = (Arc::clone(&file), turn.lock().await);
                if env.spawn_blocking(move || file.write()).await.unwrap_or(false) {
                    return shards.send(group, ShardMessage::Move(done));
                }
                drop(turn);
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        });
    }

    pub(crate) fn on_kept(&mut self, group: GroupId, term: Term) {
        // The topic may have been deleted meanwhile.
        let Some(record) = self.replicas.find_mut(group) else { return };
        record.is_being_saved = false;
        if let Some(replica) = record.replica_mut() {
            replica.kept_for = term;
        }
    }

    /// For a node that was removed while it was down, and gets no metadata any more: the replicas that may be the
    /// last ones, and those of topics that it does not know.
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
        groups.into_iter().filter(|group| *group != METADATA_GROUP).map(|it| self.diverged_file(it)).collect()
    }

    pub(crate) fn diverged_file(&self, group: GroupId) -> DivergedFile {
        let (context, wal) = (&self.context, self.context.dir(group).wal.clone());
        let mut file = DivergedFile::new(
            group,
            wal,
            &context.image.load(),
            &context.config.get(),
            Arc::clone(&context.directory),
        );
        file.replica.view = context.partitions.get(group);
        file
    }
}
