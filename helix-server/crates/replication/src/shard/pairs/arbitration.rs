//! Finds the pairs whose other replica has failed, and continues them with the metadata's vote.

use helix_platform::entry::{Command, EntryTag};
use helix_platform::levels::Level;
use helix_raft::{GroupId, Term};
use helix_wal::Payload;

use super::waits::patience_ticks;
use crate::controller::commands;
use crate::controller::commands::METADATA_GROUP;
use crate::controller::pairs::{Vote, VoteRequest};
use crate::shard::core::Shard;

/// While all nodes are well, pairs are checked only this often.
const CALM_TICKS: u64 = 40;

impl Shard {
    /// Finds the pairs that wait for their other replica, and wakes the task that asks for votes.
    pub(crate) fn watch_pairs(&mut self) {
        if self.is_current {
            self.waits.take_damaged().into_iter().for_each(|it| self.note_damage(it));
        }
        let image = self.context.image.load_full();
        let is_calm = || {
            self.waits.stuck().next().is_none()
                && !image.brokers().any(|it| self.peers.has_failed(it.replica))
        };
        if self.pairs.is_empty() || (!self.ticks.is_multiple_of(CALM_TICKS) && is_calm()) {
            return;
        }
        let groups = match is_calm() {
            true => self.waits.take_active(),
            false => self.replicas.groups(),
        };
        self.use_votes();
        let pairs = groups.into_iter().filter(|group| self.pairs.contains(*group));
        let waiting = Vec::from_iter(pairs.filter_map(|group| Some((group, self.trouble(group)?.0))));
        if self.waits.set_stuck(&waiting, self.ticks) {
            self.context.votes_due.notify_one();
        }
    }

    /// If the pair waits and this replica could continue it: for how many ticks it should wait, and the term
    /// of its last entry.
    fn trouble(&self, group: GroupId) -> Option<(u64, Term)> {
        let is_able = self.raft.may_ask_arbiter(group) && self.may_shrink(group);
        let status = is_able.then(|| self.raft.status(group))??;
        let patience_ticks = patience_ticks(self.context.me, group, &status, &self.peers, self.timing())?;
        let last_term = self.raft.term_at(group, status.last_index)?;
        let is_admitted = self.context.image.load().arbiter().admits(group, self.context.me, last_term);
        (is_admitted && self.peers.can_continue_alone(group)).then_some((patience_ticks, last_term))
    }

    pub(super) fn vote_requests(&mut self) -> Vec<VoteRequest> {
        self.use_votes();
        let stuck = Vec::from_iter(self.waits.stuck());
        let request = |group: GroupId| {
            let (_, last_term) = self
                .trouble(group)
                .filter(|(patience, _)| self.waits.is_due(group, *patience, self.ticks))?;
            let (topic_id, partition) = self.pairs.partition_of(group)?;
            self.waits.note_asked(group);
            let vote = Vote { term: self.raft.ask_arbiter(group)?, replica: self.context.me };
            Some(VoteRequest { topic_id, partition, vote, last_term })
        };
        stuck.into_iter().filter_map(request).collect()
    }

    pub(super) fn use_votes(&mut self) {
        let image = self.context.image.load();
        // The replica may have fallen sick since it asked.
        for group in self.waits.stuck().filter(|it| self.peers.can_continue_alone(*it)) {
            if let Some(vote) = image.arbiter().vote_in(group).filter(|it| it.replica == self.context.me) {
                self.raft.arbiter_voted(group, vote.term);
            }
        }
    }

    /// This node has won the metadata in an election that may have lost votes.
    pub(crate) fn suspend_votes(&mut self) {
        let has_votes = self.context.image.load().levels().helix() >= Level::ARBITRATION;
        self.is_suspension_due = !has_votes;
        let Some(replica) = self.replicas.get(METADATA_GROUP).filter(|_| has_votes) else { return };
        let payload = Payload::from_chunks(vec![commands::Command::SuspendVotes.encode().into()]);
        let command = Command::without_offsets(EntryTag::Extended, replica.track.next_offset(), payload);
        self.propose_maintenance(METADATA_GROUP, command);
    }

    /// This node leads the metadata and has applied its whole log, which may have raised the level.
    pub(crate) fn suspend_votes_if_due(&mut self) {
        if self.is_suspension_due {
            self.suspend_votes();
            self.is_suspension_due = false;
        }
    }

    /// A recovering replica may have lost synced entries, even those which show that it was alone. So it
    /// gives no vote. A partner that has everything gets the metadata's vote instead.
    pub(crate) fn note_damage(&mut self, group: GroupId) {
        self.list_pairs();
        let is_pair = group != METADATA_GROUP && self.replicas.targets(group).len() == 2;
        if self.may_shrink(group)
            || (is_pair && !self.is_current)
            || self.copies(group).may_have_gained_voters(self.is_current)
            || self.copies(group).may_have_lost_end()
        {
            self.raft.set_damaged(group, Term(u64::MAX));
        } else {
            self.limit_damage(group);
        }
        if !self.is_current {
            self.waits.note_damaged(group);
        }
    }

    /// Lets a damaged replica vote for logs that reach its last vote from the metadata.
    pub(crate) fn limit_damage(&mut self, group: GroupId) {
        let own =
            self.context.image.load().arbiter().vote_in(group).filter(|it| it.replica == self.context.me);
        self.raft.set_damaged(group, own.map_or(Term::ZERO, |it| it.term));
    }
}
