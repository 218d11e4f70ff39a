//! Checks that a quorum has stored each committed entry, and that a leader counts only copies of its own
//! term.

use helix_raft::{GroupId, Incarnation, Index, ReplicaId, Term};
use helix_replication::controller::commands::METADATA_GROUP;

use super::Inner;
use super::shadow::Logged;
use crate::network::Place;

/// The replication factor of every topic, unless a schedule has some with few replicas.
const REPLICATION_FACTOR: usize = 3;

impl Inner {
    /// A replica considers its log committed up to `through`.
    pub(super) fn on_committed(
        &mut self,
        place: Place,
        group: GroupId,
        through: Index,
        known_incarnations: &[(ReplicaId, Incarnation)],
    ) {
        self.founders.entry(group).or_insert(known_incarnations.len());
        let replica =
            self.replicas.get(&(place, group)).filter(|replica| !self.is_left_behind(group, replica));
        let Some(replica) = replica else { return };
        // A leader's log is verified once it is stored. If that comes with a commit, the commit is shown
        // first.
        if replica.recovering && replica.leads.is_some() {
            self.holdings.mark_all(place, group, &replica.log);
        }
        let news = self.committed.count(group, through, &replica.log);
        if let Some((last, logged)) = news.last()
            && replica.leads.is_some_and(|term| logged.term < term)
        {
            // See the Raft thesis, section 3.6.2.
            let text = format!(
                "node {}, group {group}: it leads in {:?} and counts copies of {last} of {}",
                place + 1,
                replica.leads,
                logged.term
            );
            self.report_violation(text);
        }
        for (index, logged) in news {
            self.check_stored(place, group, index, logged, known_incarnations);
        }
    }

    /// Checks that a majority has stored a committed entry, as durably as required.
    fn check_stored(
        &mut self,
        place: Place,
        group: GroupId,
        index: Index,
        logged: Logged,
        known_incarnations: &[(ReplicaId, Incarnation)],
    ) {
        // A group that a crash has brought back continues until it is deleted again. What was stored of it
        // before is unknown.
        if self.deleted.contains(&group) {
            return;
        }
        let must_be_synced = self.promises.synced || group == METADATA_GROUP || logged.digest.is_membership();
        let voters = self.voters(group);
        let has_one_copy = self.is_shrunk(group) || (voters == 1 && self.promises.only_replica_syncs);
        let must_be_synced = must_be_synced || has_one_copy;
        let entry = (index, logged.term);
        let Some(held_by) = self.holdings.holders(group, entry, must_be_synced, known_incarnations) else {
            return;
        };
        if (held_by.count_ones() as usize) <= voters / 2 && !self.is_quorum_at(place, group, entry, held_by) {
            let text = format!(
                "node {}, group {group}: {index} of {} counts as committed, but only nodes {held_by:#b} have stored it",
                place + 1,
                logged.term
            );
            self.report_violation(text);
        }
    }

    /// Whether `nodes` are a quorum of a configuration under which a leader can commit `index`: the last one
    /// before it, or the next. A configuration counts once it is appended, also for the entries before it.
    fn is_quorum_at(
        &self,
        place: Place,
        group: GroupId,
        (index, logged_term): (Index, Term),
        nodes: u32,
    ) -> bool {
        let (log, disks) = (&self.replicas[&(place, group)].log, self.holdings.disks(nodes));
        let all = self.configurations.get(&group).into_iter().flatten();
        // A follower may show a commit before its leader, and still lack that leader's next configuration.
        let of_leader = all.clone().find(|it| it.0 >= index && it.1.term == logged_term);
        let in_log = all.filter(|(at, logged, _)| log.has(*at, *logged));
        let around = [in_log.clone().rfind(|it| it.0 <= index), in_log.clone().find(|it| it.0 >= index)];
        // The winner of the metadata's vote may inherit a change that is not committed.
        let shrunk =
            in_log.clone().find(|it| it.0 >= index && it.1.term > logged_term && it.2.lone_voter().is_some());
        around.into_iter().chain([of_leader, shrunk]).flatten().any(|(.., members)| {
            let mut halves = [&members.voters, &members.outgoing].into_iter().filter(|half| !half.is_empty());
            halves.all(|half| half.iter().filter(|voter| disks.contains(voter)).count() > half.len() / 2)
        })
    }

    pub(super) fn voters(&self, group: GroupId) -> usize {
        match self.committed.members(group) {
            Some(membership) => membership.lone_voter().map_or(membership.voters.len(), |_| 1),
            None if group == METADATA_GROUP => self.promises.founders,
            None if self.promises.few_replicas || self.announced.has_lost_machines => {
                self.founders.get(&group).copied().unwrap_or(1)
            }
            None => REPLICATION_FACTOR,
        }
    }
}
