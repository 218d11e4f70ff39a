//! Finds the pairs whose other replica has failed, and continues them with the metadata's vote.

use std::collections::BTreeMap;

use helix_raft::{GroupId, Incarnation, ReplicaId, Role, Status, Term};
use helix_wal::Payload;

use super::core::{Shard, TICK};
use super::hand_over::holds_up;
use crate::controller::arbiter::{Vote, VoteRequest};
use crate::controller::commands::METADATA_GROUP;
use crate::controller::later_commands;
use crate::entry::{Command, EntryTag};
use crate::levels::Level;

/// The election timeouts for which a partner must be reachable again, so that a flapping link stops no
/// writes. A pair also waits this long for a partner whose node shows no fault.
const STEADY_TIMEOUTS: u64 = 10;
/// While all nodes are well, pairs are checked only this often.
const CALM_TICKS: u64 = 40;

impl Shard {
    pub(super) fn note_reach(&mut self, disk: ReplicaId, is_reached: bool) {
        match self.arbitration.outages.get_mut(&disk) {
            Some((_, end @ None)) => *end = is_reached.then_some(self.ticks),
            _ if is_reached => {}
            _ => _ = self.arbitration.outages.insert(disk, (self.raft.incarnation_of(disk), None)),
        }
    }

    fn timeout_ticks(&self) -> u64 {
        self.raft.config().election_timeout_ticks.into()
    }

    /// Whether another disk is out of reach, replaced, or sick while this one is not.
    fn has_failed(&self, disk: ReplicaId) -> bool {
        let health = self.context.cluster.health().view();
        let is_sick = |other| holds_up(other) && !holds_up(health.of(self.context.me).fitness);
        health.nodes.get(&disk).is_none_or(|it| is_sick(it.fitness))
            || matches!(self.arbitration.outages.get(&disk), Some((_, None)))
    }

    /// Whether the log directory of the other replica holds up a pair, and that of this one doesn't.
    pub(super) fn is_impaired(&self, group: GroupId, disk: ReplicaId) -> bool {
        let holds_up = |disk| holds_up(self.context.cluster.health().replica_fitness(disk, group));
        holds_up(disk) && !holds_up(self.context.me)
    }

    /// A new process is trusted at once: a rolling restart waits for it.
    pub(super) fn is_unreliable(&self, disk: ReplicaId) -> bool {
        let is_recent = |&(process, end): &(Incarnation, Option<u64>)| {
            process == self.raft.incarnation_of(disk)
                && end.is_some_and(|end| self.ticks < end + STEADY_TIMEOUTS * self.timeout_ticks())
        };
        self.has_failed(disk) || self.arbitration.outages.get(&disk).is_some_and(is_recent)
    }

    pub(super) fn watch_pairs(&mut self) {
        if self.is_current {
            std::mem::take(&mut self.arbitration.damaged).into_iter().for_each(|it| self.note_damage(it));
        }
        let image = self.context.image.load_full();
        let is_calm =
            || self.arbitration.stuck.is_empty() && !image.brokers().any(|it| self.has_failed(it.replica));
        if self.pairs.enabled.is_empty()
            || image.levels().helix() < Level::ARBITRATION
            || (!self.ticks.is_multiple_of(CALM_TICKS) && is_calm())
        {
            return;
        }
        let groups = match is_calm() {
            true => Vec::from_iter(std::mem::take(&mut self.arbitration.unchecked)),
            false => self.replicas.groups(),
        };
        self.use_votes();
        let (mut stuck, mut is_due) = (BTreeMap::new(), false);
        for group in groups.into_iter().filter(|it| self.pairs.enabled.contains_key(it)) {
            let Some((patience_ticks, _)) = self.trouble(group) else { continue };
            let since = self.arbitration.stuck.get(&group).copied().unwrap_or(self.ticks);
            is_due |= self.ticks >= since + patience_ticks;
            stuck.insert(group, since);
        }
        self.arbitration.stuck = stuck;
        if is_due {
            self.context.votes_due.notify_one();
        }
    }

    /// If the pair waits and this replica could continue it: for how many ticks it should wait, and the term
    /// of its last entry.
    fn trouble(&self, group: GroupId) -> Option<(u64, Term)> {
        let is_able = self.raft.may_ask_arbiter(group) && self.may_shrink(group);
        let status = is_able.then(|| self.raft.status(group))??;
        let (patience_ticks, last_term) =
            (self.patience_ticks(group, &status)?, self.raft.term_at(group, status.last_index)?);
        let is_admitted = self.context.image.load().arbiter().admits(group, self.context.me, last_term);
        let has_disk = self.context.cluster.health().replica_fitness(self.context.me, group).stores_records();
        (is_admitted && has_disk).then_some((patience_ticks, last_term))
    }

    fn patience_ticks(&self, group: GroupId, status: &Status) -> Option<u64> {
        let (members, me) = (&status.membership, self.context.me);
        let max_lag_ticks = self.context.config.get().replica_lag_time_max_ms / TICK.as_millis() as u64;
        let followers = || status.progress.iter().filter(|it| members.is_voter(it.replica));
        let is_served = status.quorum_contact && (status.leader_ready || status.role != Role::Leader);
        if followers().any(|it| u64::from(it.lagging_ticks) > max_lag_ticks)
            || members
                .all_voters()
                .into_iter()
                .any(|it| it != me && (self.has_failed(it) || self.is_impaired(group, it)))
        {
            Some(self.timeout_ticks())
        } else {
            (!is_served || followers().any(|it| it.recovering))
                .then(|| STEADY_TIMEOUTS * self.timeout_ticks())
        }
    }

    pub(super) fn vote_requests(&mut self) -> Vec<VoteRequest> {
        self.use_votes();
        let stuck = self.arbitration.stuck.clone();
        let request = |(group, since): (GroupId, u64)| {
            let (_, last_term) =
                self.trouble(group).filter(|(patience, _)| self.ticks >= since + patience)?;
            let (topic_id, partition) = *self.pairs.enabled.get(&group)?;
            // Its own candidacy may hide the cause, so it stays due.
            self.arbitration.stuck.insert(group, 0);
            let vote = Vote { term: self.raft.ask_arbiter(group)?, replica: self.context.me };
            Some(VoteRequest { topic_id, partition, vote, last_term })
        };
        stuck.into_iter().filter_map(request).collect()
    }

    pub(super) fn use_votes(&mut self) {
        let image = self.context.image.load();
        for &group in self.arbitration.stuck.keys() {
            if let Some(vote) = image.arbiter().vote_in(group).filter(|it| it.replica == self.context.me) {
                self.raft.arbiter_voted(group, vote.term);
            }
        }
    }

    /// This node has won the metadata in an election that may have lost votes.
    pub(super) fn suspend_votes(&mut self) {
        let has_votes = self.context.image.load().levels().helix() >= Level::ARBITRATION;
        self.arbitration.is_suspension_due = !has_votes;
        let Some(replica) = self.replicas.get(METADATA_GROUP).filter(|_| has_votes) else { return };
        let payload = Payload::from_chunks(vec![later_commands::Command::SuspendVotes.encode().into()]);
        let command = Command::without_offsets(EntryTag::LaterMetadata, replica.track.next_offset(), payload);
        self.propose_maintenance(METADATA_GROUP, command);
    }

    /// This node leads the metadata and has applied its whole log, which may have raised the level.
    pub(super) fn suspend_votes_if_due(&mut self) {
        if self.arbitration.is_suspension_due {
            self.suspend_votes();
            self.arbitration.is_suspension_due = false;
        }
    }

    /// A recovering replica may have lost synced entries, even those which show that it was alone. So it gives
    /// no vote. If its partner has everything, that gets the metadata's.
    pub(super) fn note_damage(&mut self, group: GroupId) {
        self.list_pairs();
        let is_pair = group != METADATA_GROUP
            && self.replicas.get(group).is_some_and(|it| it.target_replicas.len() == 2);
        if self.may_shrink(group) || (is_pair && !self.is_current) {
            self.raft.set_damaged(group, Term(u64::MAX));
        } else {
            self.limit_damage(group);
        }
        self.arbitration.damaged.extend((!self.is_current).then_some(group));
    }

    /// Lets a damaged replica vote for logs that reach its last vote from the metadata.
    pub(super) fn limit_damage(&mut self, group: GroupId) {
        let own =
            self.context.image.load().arbiter().vote_in(group).filter(|it| it.replica == self.context.me);
        self.raft.set_damaged(group, own.map_or(Term::ZERO, |it| it.term));
    }
}
