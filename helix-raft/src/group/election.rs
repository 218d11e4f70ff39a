//! Elections: timers, pre-votes and votes.

use crate::group::leader_state::LeaderState;
use crate::group::state::Group;
use crate::indexes::ELECTIONS_PER_TICK;
use crate::message::{Message, MessageBody};
use crate::peers::Context;
use crate::planted::planted;
use crate::types::{HardState, Index, Payload, Position, ReplicaId, Role, Term};
use crate::votes::{Ballot, Election, ElectionOutcome, ForceRecoverError, RECOVERING_TIMEOUTS, tally};

impl<P: Payload> Group<P> {
    /// Whether this replica may campaign at all. A replica that the latest configuration removes may still do
    /// so while that configuration is not committed: it may have the most up-to-date log, and then no other
    /// replica could win (Raft thesis, 4.2.2).
    pub(super) fn may_campaign(&self, cx: &Context) -> bool {
        let mut possible = self.memberships.since(self.log.committed());
        !self.following.diverged
            && !self.is_superseded()
            && !self.may_lack_lone_entries(cx)
            && (self.log.last().covers(self.floor) || planted("founder-begins-empty"))
            && possible.any(|membership| membership.is_voter(cx.me()))
    }

    /// Whether a candidate's log is up to date enough for this replica's vote. The floor stands in for the
    /// entries that this replica has given up when it left the group.
    fn is_electable(&self, last: Position) -> bool {
        let has_left = self.log.last().index == Index::ZERO && self.membership().voters.is_empty();
        let is_complete = last.covers(self.floor) && (self.recovering || !has_left);
        self.log.candidate_is_up_to_date(last)
            && !self.is_before_damage(last.term)
            && (is_complete || planted("founder-begins-empty"))
    }

    /// Whether this replica may campaign without waiting for others to go first.
    pub(super) fn may_campaign_first(&self, cx: &Context) -> bool {
        !self.recovering && self.may_campaign(cx)
    }

    /// Whether this replica knows a live leader.
    pub(super) fn has_live_leader(&self, cx: &Context) -> bool {
        match self.leader {
            Some(leader) if leader == cx.me() => self.has_quorum_contact(cx),
            Some(leader) => self.leader_confirmed && cx.hears(leader),
            None => false,
        }
    }

    /// Whether this replica follows a live leader with a verified log.
    pub(crate) fn follows(&self, cx: &Context) -> bool {
        self.role == Role::Follower && !self.recovering && self.has_live_leader(cx)
    }

    /// Whether its election takes turns with others. Recovering followers have long timers anyway, and group
    /// 0 is for what the other groups depend on.
    pub(crate) fn is_paced(&self) -> bool {
        self.election_timer.is_some() && !(self.recovering && self.role == Role::Follower) && self.id.0 != 0
    }

    pub(crate) fn is_pre_candidate(&self) -> bool {
        self.role == Role::PreCandidate
    }

    fn random_timeout(&mut self, cx: &Context) -> u32 {
        // The preferred leader of a new group may hear of it later than the others.
        let gives_way =
            self.log.last().index.0 == 0 && self.id.0 != 0 && !cx.is_first_live_voter(self.membership());
        let is_patient = self.recovering || gives_way || cx.stands_back(self.membership());
        let patience = if is_patient { RECOVERING_TIMEOUTS } else { 1 };
        let ticks = cx.config.election_timeout_ticks.max(1) * patience;
        self.rng.between(ticks, 2 * ticks)
    }

    /// Starts or stops the election timer, depending on the leader.
    pub(super) fn update_election_timer(&mut self, cx: &Context) {
        if self.role == Role::Follower && (self.has_live_leader(cx) || !self.may_campaign(cx)) {
            self.election_timer = None;
        } else if self.election_timer.is_none() {
            self.election_timer = Some(self.random_timeout(cx));
        }
    }

    fn reset_election_timer(&mut self, cx: &Context) {
        self.election_timer = None;
        self.update_election_timer(cx);
    }

    pub(super) fn tick_election(&mut self, cx: &Context) {
        let Some(ticks) = self.election_timer else { return };
        if ticks <= 1 {
            self.election_timer = None;
            if self.may_campaign(cx) {
                self.pre_campaign(cx);
            } else {
                self.update_election_timer(cx);
            }
            return;
        }
        self.election_timer = Some(ticks - 1);
        if self.role != Role::Follower {
            self.retry_ticks = self.retry_ticks.saturating_sub(1);
            if self.retry_ticks == 0 {
                self.request_votes(cx);
            }
        }
    }

    /// The leader may be gone. The first live voter campaigns at once; the others wait for their timers.
    pub(super) fn suspect_leader(&mut self, cx: &Context) {
        if self.role != Role::Follower {
            return;
        }
        self.update_election_timer(cx);
        if self.has_live_leader(cx) {
            return;
        }
        if !self.may_campaign_first(cx) || !cx.is_first_live_voter(self.membership()) {
            self.reconsider_pre_vote(cx);
        } else if cx.campaigns >= ELECTIONS_PER_TICK && self.is_paced() {
            self.election_timer = Some(1);
        } else {
            self.pre_campaign(cx);
        }
    }

    /// Handles a pre-vote that was deferred because the leader was alive.
    pub(super) fn reconsider_pre_vote(&mut self, cx: &Context) {
        if let Some(deferred) = self.deferred_pre_vote.take() {
            self.on_pre_vote(cx, deferred);
        }
    }

    /// Starts an election at the operator's request.
    pub(crate) fn campaign_on_request(&mut self, cx: &Context) {
        if self.role != Role::Leader && self.may_campaign_first(cx) {
            self.pre_campaign(cx);
        }
    }

    /// Starts an election with the votes of recovering replicas, at the operator's request.
    pub(crate) fn force_recover(&mut self, cx: &Context) -> Result<(), ForceRecoverError> {
        if !self.may_campaign(cx) {
            return Err(ForceRecoverError::NotAVoter(cx.me()));
        }
        let committed = self.log.committed();
        let is_helpless = |leading: &LeaderState| leading.verification_point(committed).is_none();
        if self.leading.as_ref().is_some_and(is_helpless) {
            self.become_follower(cx, self.hard.term, None);
        }
        if let Some(leader) = self.leader.filter(|_| self.has_live_leader(cx)) {
            return Err(ForceRecoverError::HasLeader { leader });
        }
        if self.leading.is_some() {
            self.become_follower(cx, self.hard.term, None);
        }
        self.pre_campaign_for(cx, Election::Forced);
        Ok(())
    }

    pub(super) fn pre_campaign(&mut self, cx: &Context) {
        let election = if self.recovering { Election::EveryVoter } else { Election::Verified };
        self.pre_campaign_for(cx, election);
    }

    pub(super) fn pre_campaign_for(&mut self, cx: &Context, election: Election) {
        debug_assert!(self.leading.is_none(), "it would act as the leader of a term that it has not won");
        self.election = election;
        if self.membership().is_sole_voter(cx.me()) {
            self.campaign(cx);
            return;
        }
        self.role = Role::PreCandidate;
        self.leader = None;
        self.leader_confirmed = false;
        self.deferred_pre_vote = None;
        self.votes.clear();
        self.votes.insert(cx.me(), self.own_ballot());
        self.reset_election_timer(cx);
        self.request_votes(cx);
    }

    pub(super) fn campaign(&mut self, cx: &Context) {
        self.campaign_in(cx, self.hard.term.next());
    }

    pub(super) fn campaign_in(&mut self, cx: &Context, term: Term) {
        self.role = Role::Candidate;
        self.leader = None;
        self.leader_confirmed = false;
        self.deferred_pre_vote = None;
        self.votes.clear();
        self.hard = HardState { term, vote: Some(cx.me()) };
        self.following.forget_leader(self.log.committed());
        self.reset_election_timer(cx);
        self.request_votes(cx);
    }

    /// Sends the request of the current phase to every voter whose ballot is still open.
    fn request_votes(&mut self, cx: &Context) {
        self.retry_ticks = (cx.config.election_timeout_ticks / 3).max(1);
        if matches!(self.election, Election::Takeover { .. } | Election::Arbitrated) {
            return;
        }
        let Position { index: last_index, term: last_term } = self.log.last();
        let unclean = self.election.is_unclean();
        for voter in self.membership().all_voters() {
            if voter == cx.me() || self.counted_ballot(voter).is_some() {
                continue;
            }
            if self.role == Role::PreCandidate {
                let body = MessageBody::PreVote { last_index, last_term, unclean };
                self.send_in_term(cx, voter, self.hard.term.next(), body);
            } else {
                self.send(cx, voter, MessageBody::Vote { last_index, last_term, unclean });
            }
        }
    }

    // -------------------------------------------------------------------------------------------------------
    // Requests from candidates

    pub(super) fn on_pre_vote(&mut self, cx: &Context, message: Message<P>) {
        let MessageBody::PreVote { last_index, last_term, unclean } = message.body else { return };
        let recovering = self.recovering;
        if message.term <= self.hard.term {
            // The term of this response updates the candidate.
            self.send(cx, message.from, MessageBody::PreVoteResponse { granted: false, recovering });
            return;
        }
        if self.leader == Some(message.from) {
            // A replica that requests votes no longer leads.
            self.leader = None;
            self.leader_confirmed = false;
            self.update_election_timer(cx);
        }
        if self.has_live_leader(cx) {
            if self.role == Role::Leader {
                self.respond_to_stray(cx, message.from);
            } else {
                self.deferred_pre_vote = Some(message);
            }
            return;
        }
        let covered = self.is_electable(Position::new(last_index, last_term));
        let first =
            unclean && self.has_precedence_over(cx, message.from, Position::new(last_index, last_term));
        let granted = covered && !first && (!recovering || unclean) && !self.following.diverged;
        let term = if granted { message.term } else { self.hard.term };
        self.send_in_term(cx, message.from, term, MessageBody::PreVoteResponse { granted, recovering });
        if !covered && (!recovering || unclean) {
            self.campaign_instead(cx);
        }
    }

    /// Whether this replica also needs every vote, has an equally up-to-date log, and is preferred over
    /// `candidate`. A single vote for another candidate loses such an election, and the replicas with the
    /// most up-to-date log campaign at the same time, so one of them must give way. If a voter is not alive,
    /// this replica does not claim precedence: it cannot win then, while the other election may be forced.
    fn has_precedence_over(&self, cx: &Context, candidate: ReplicaId, last: Position) -> bool {
        let asks_too = self.role == Role::PreCandidate && self.election == Election::EveryVoter;
        let voters = self.membership().all_voters();
        let rank = |replica| voters.iter().position(|voter| *voter == replica);
        let complete = voters.iter().all(|voter| cx.hears(*voter));
        asks_too && complete && last == self.log.last() && rank(cx.me()) < rank(candidate)
    }

    /// The candidate lacks entries that this replica has, so it cannot win with this vote. This replica
    /// misses the leader too, so it campaigns itself. Otherwise the group would wait for the election timer
    /// of a replica that can win.
    fn campaign_instead(&mut self, cx: &Context) {
        let is_needed = !self.has_live_leader(cx) && !cx.stands_back(self.membership());
        if self.role == Role::Follower && self.may_campaign(cx) && is_needed {
            self.pre_campaign(cx);
        }
    }

    pub(super) fn on_vote(&mut self, cx: &Context, from: ReplicaId, last: Position, unclean: bool) {
        let free = planted("second-vote")
            || match self.hard.vote {
                Some(vote) => vote == from,
                None => self.leader.is_none() && self.role != Role::Leader,
            };
        let covered = self.is_electable(last);
        let recovering = self.recovering;
        let granted = free && covered && (!recovering || unclean) && !self.following.diverged;
        if granted {
            self.hard.vote = Some(from);
            // This gives the candidate time. A pre-candidate drops its own campaign.
            self.role = Role::Follower;
            self.votes.clear();
            self.reset_election_timer(cx);
        }
        // This replica does not campaign itself when it refuses a vote because of the log: it has already
        // done so for the pre-vote. If it answered every election with another one, two replicas could depose
        // each other forever.
        self.send(cx, from, MessageBody::VoteResponse { granted, recovering });
    }

    pub(super) fn on_timeout_now(&mut self, cx: &Context, from: ReplicaId) {
        if self.role == Role::Follower
            && self.leader.is_none_or(|leader| leader == from)
            && self.may_campaign_first(cx)
        {
            self.election = Election::Verified;
            self.campaign(cx);
        }
    }

    // -------------------------------------------------------------------------------------------------------
    // Responses from voters

    pub(super) fn own_ballot(&self) -> Ballot {
        Ballot { granted: true, recovering: self.recovering }
    }

    pub(super) fn on_pre_vote_granted(&mut self, cx: &Context, message: &Message<P>) {
        let MessageBody::PreVoteResponse { granted, recovering } = message.body else { return };
        if message.term == self.hard.term.next() {
            self.on_ballot(cx, Role::PreCandidate, message.from, Ballot { granted, recovering });
        }
    }

    /// Handles the response of a voter to a request that this replica made in `role`.
    pub(super) fn on_ballot(&mut self, cx: &Context, role: Role, from: ReplicaId, ballot: Ballot) {
        if self.role != role {
            return;
        }
        if self.counted_ballot(from).is_none() {
            self.votes.insert(from, ballot);
        }
        if ballot.counts_in(self.election) {
            self.count_votes(cx);
        }
    }

    /// A ballot that does not count is kept only for the operator, who must know that the voter is alive.
    fn counted_ballot(&self, voter: ReplicaId) -> Option<Ballot> {
        self.votes.get(&voter).copied().filter(|ballot| ballot.counts_in(self.election))
    }

    fn count_votes(&mut self, cx: &Context) {
        let ballot = |voter: ReplicaId| self.counted_ballot(voter);
        match (tally(self.election, self.membership(), cx.me(), ballot), self.role) {
            (ElectionOutcome::Won { .. }, Role::PreCandidate) => self.campaign(cx),
            (ElectionOutcome::Won { clean }, Role::Candidate) => self.become_leader(cx, clean),
            (ElectionOutcome::TooFewVerified, _) => self.pre_campaign_for(cx, Election::EveryVoter),
            (ElectionOutcome::Lost, _) => self.become_follower(cx, self.hard.term, None),
            _ => {}
        }
    }

    pub(super) fn become_follower(&mut self, cx: &Context, term: Term, leader: Option<ReplicaId>) {
        if term > self.hard.term {
            self.hard = HardState { term, vote: None };
        }
        self.following.forget_leader(self.log.committed());
        self.role = Role::Follower;
        self.leader = leader;
        self.leader_confirmed = leader.is_some();
        self.leading = None;
        self.votes.clear();
        self.reset_election_timer(cx);
    }
}
