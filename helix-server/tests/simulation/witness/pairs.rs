//! Checks partitions that continue on one of two replicas.

use helix_raft::{Body, Entry, GroupId, HardState, Membership};

use super::{Command, Inner, Path, Place};

impl Inner {
    pub(super) fn is_shrunk(&self, group: GroupId) -> bool {
        self.committed.members(group).is_some_and(|it| it.lone_voter().is_some() && !it.is_joint())
    }

    /// Checks an entry with which the winner of the metadata's vote begins its term.
    pub(super) fn judge_lone_entry(&mut self, place: Place, group: GroupId, entry: &Entry<Command>) {
        let Body::Membership(members) = &entry.body else { return };
        let Some(winner) = members.lone_voter().filter(|_| entry.prev_term < entry.term) else { return };
        let wrong = if self.holdings.knows(group, entry.index, entry.term) {
            let is_early = !self.holdings.was_synced(group, entry.index, entry.term);
            is_early.then_some("gets a shrunk configuration that no disk has synced")
        } else {
            self.seen.reach(Path::ShrunkByVote);
            self.note_going_alone(place, group);
            let is_stored =
                self.votes.has_stored(place, group, HardState { term: entry.term, vote: Some(winner) });
            (!is_stored).then_some("leads alone before its own vote is stored")
        };
        self.check(
            wrong.map_or(Ok(()), |wrong| Err(format!("node {}, group {group}: it {wrong}", place + 1))),
        );
    }

    /// A leader appends this configuration.
    pub(super) fn judge_shrinking(&mut self, place: Place, group: GroupId, members: &Membership) {
        if members.lone_voter().is_none() {
            return;
        }
        self.changed_pairs.insert(group);
        if members.is_joint() {
            self.seen.reach(Path::ShrunkForStop);
        }
        if members.all_voters().len() > 1 {
            self.note_going_alone(place, group);
        }
        if !self.promises.may_shrink {
            self.report_violation(format!("group {group}: it has promised two copies, and shrinks"));
        }
    }
}
