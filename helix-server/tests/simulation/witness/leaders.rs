//! Checks that a term has one leader, which has every committed entry, and that replicas follow only that
//! one.

use helix_raft::{GroupId, ReplicaId, Term};

use super::{Inner, Path};
use crate::network::Place;

impl Inner {
    pub(super) fn on_leader(&mut self, place: Place, group: GroupId, term: Term, me: ReplicaId) {
        self.seen.reach(Path::Election);
        self.announced.note_leader(group);
        let leader = *self.leaders.entry((group, term)).or_insert(me);
        if leader != me {
            self.report_violation(format!("group {group}: {leader} and {me} both lead in {term}"));
        }
        let Some((index, logged)) = self.committed.last_before(group, term) else { return };
        let Some(replica) = self.replicas.get(&(place, group)) else { return };
        if !replica.log.holds(index, logged) && !self.is_left_behind(group, replica) {
            let text = format!(
                "node {}, group {group}: it leads in {term} without {index} of {}, which is committed",
                place + 1,
                logged.term
            );
            self.report_violation(text);
        }
    }

    pub(super) fn on_follower(&mut self, place: Place, group: GroupId, term: Term, leader: ReplicaId) {
        if self.leaders.get(&(group, term)) != Some(&leader) {
            let node = place + 1;
            self.report_violation(format!(
                "node {node}, group {group}: it follows {leader}, which has not won {term}"
            ));
        }
    }
}
