//! Checks that an unclean recovery happens only when it must, and loses nothing that a voter has.

use helix_raft::GroupId;

use super::shadow::Shadow;
use super::{Inner, Path, Replica};
use crate::network::Place;

impl Inner {
    /// The longest log has won an election of all voters, or an operator has forced a takeover. Entries that
    /// no replica has any more are no longer committed.
    pub(super) fn on_unclean(&mut self, place: Place, group: GroupId) {
        let Some(winner) = self.replicas.get(&(place, group)) else { return };
        let (forced, term) = (winner.takes_over, winner.log.last_term());
        // A sole voter requests no votes, even if it has a learner that will become its partner.
        let is_alone = self.voters(group) == 1 && !self.is_shrunk(group);
        let was_alone = self.committed.members(group).is_some_and(|members| members.outgoing.len() == 1);
        self.seen.reach(if forced { Path::ForcedTakeover } else { Path::UncleanRecovery });
        if self.is_left_behind(group, winner) {
            return;
        }
        // A client has deleted this topic, so its entries are no loss.
        if self.announced.has_lost_machines && self.deleted.contains(&group) {
            self.committed.take_back(group, &Shadow::default());
            return;
        }
        // A joint configuration with a half of two voters has no majority while one is recovering.
        // Nothing may be lost then.
        let is_exchanging =
            (self.voters(group) <= 2 || self.promises.may_shrink) && self.changed_pairs.contains(&group);
        // The same holds if directories of several nodes have failed, but everything was synced.
        let is_distrusted = self.promises.synced && !self.with_failed_dirs.is_empty();
        let is_damaged = self.is_majority_damaged(group);
        let has_lost_machines = self.announced.has_lost_machines;
        if !self.promises.may_lose
            && !has_lost_machines
            && !is_alone
            && !was_alone
            && !is_exchanging
            && !is_distrusted
            && !is_damaged
        {
            let text = format!("node {}, group {group}: an unclean recovery where none is needed", place + 1);
            return self.report_violation(text);
        }
        let is_damaged_pair = self.promises.may_shrink && is_exchanging && self.seen.count(Path::Damage) > 0;
        let was_asked = |replica: &Replica| if forced { !replica.has_returned } else { !is_alone };
        let kept_end =
            winner.log.positions().iter().map(|(_, it)| it.digest.offsets().end).max().unwrap_or(0);
        for (index, logged) in self.committed.take_back(group, &winner.log) {
            if forced {
                self.announced
                    .close(group, logged.digest.offsets().start.max(kept_end)..logged.digest.offsets().end);
            }
            if let Some(offset) = logged.digest.base_offset() {
                let first_lost = if forced { self.judge_loss(place, group, offset) } else { offset };
                self.committed.note_loss(group, first_lost);
            }
            let mut others = self.replicas.iter().filter(|((at, of), replica)| {
                *of == group && was_asked(replica) && self.may_vote(*at, group)
            });
            let holds =
                |replica: &Replica| replica.log.holds(index, logged) && !self.is_left_behind(group, replica);
            let why_not = match others.find(|(_, replica)| holds(replica)) {
                Some(((holder, _), _)) => format!("node {} holds", holder + 1),
                None if is_damaged_pair || is_damaged || has_lost_machines => continue,
                None if self.announced.lets_election_lose(group, logged.digest.base_offset()) => continue,
                None if self.promises.synced && !forced => "was synced".to_owned(),
                None if self.promises.only_replica_syncs && is_alone && !forced => {
                    "its only replica had acknowledged".to_owned()
                }
                None if self.promises.may_shrink
                    && !(self.promises.may_lose || forced || is_alone || was_alone) =>
                {
                    "was promised".to_owned()
                }
                None => continue,
            };
            let (node, term) = (place + 1, logged.term);
            let text = format!(
                "node {node}, group {group}: an unclean recovery loses {index} of {term}, which {why_not}"
            );
            self.verdict.get_or_insert(text);
        }
        if is_alone {
            self.diverged_before.insert(group, term);
        }
    }

    /// Whether a replica's log may have diverged. What it commits means nothing.
    pub(super) fn is_left_behind(&self, group: GroupId, replica: &Replica) -> bool {
        self.diverged_before.get(&group).is_some_and(|term| replica.log.last_term() < *term)
    }
}
