//! Elections, each as a single step.
//!
//! This loses no behaviour. A candidate's log does not change while it requests votes. A voter's actions
//! between its vote and the victory are either excluded, because the vote binds it in this term and three or
//! four replicas have no second majority, or they commute with the victory, like a crash. A failed election
//! and surplus votes only bind replicas, and so does a request that arrives after its sender has stopped
//! leading. So each election uses a minimal set of votes and the lowest possible term.

use crate::rules::{Rule, Setup};
use crate::state::{Configuration, Leading, Set, State};
use crate::step::Step;
use crate::wal::{Body, Entry};

impl Setup {
    pub(crate) fn elections(&self, state: &State, steps: &mut Vec<Step>) {
        for candidate in state.live() {
            let wal = &state.replica(candidate).wal;
            if wal.last_index() >= self.entries || !state.may_campaign(candidate, wal.log()) {
                continue;
            }
            let configuration = state.configuration(wal.log());
            let others = configuration.all().without(candidate);
            for voters in others.subsets() {
                let unclean = if self.wins_clean(state, configuration, candidate, voters) {
                    false
                } else if self.wins_unclean(state, configuration, candidate, voters) {
                    true
                } else {
                    continue;
                };
                if let Some(term) = self.term_to_win(state, candidate, voters) {
                    steps.push(Step::Elect { candidate, voters, term, unclean });
                }
            }
        }
    }

    fn counts(&self, state: &State, voter: u8) -> bool {
        state.is_verified(voter) || !self.has(Rule::RecoveringVotesDoNotCount)
    }

    fn wins_clean(&self, state: &State, configuration: Configuration, candidate: u8, voters: Set) -> bool {
        let smallest = |ballot: Set| {
            configuration.is_majority(ballot)
                && voters.iter().all(|voter| !configuration.is_majority(ballot.without(voter)))
        };
        let ballot = voters.with(candidate);
        ballot.iter().all(|voter| self.counts(state, voter)) && smallest(ballot)
    }

    /// A recovering candidate asks every voter at once, a verified one only if too few voters are verified.
    fn wins_unclean(&self, state: &State, configuration: Configuration, candidate: u8, voters: Set) -> bool {
        let verified = configuration.all().iter().filter(|voter| state.is_verified(*voter));
        let enough_verified = configuration.is_majority(verified.fold(Set::NONE, Set::with));
        let ballot = voters.with(candidate);
        let enough = if self.has(Rule::EveryVoter) {
            voters == configuration.all().without(candidate)
        } else {
            configuration.is_majority(ballot)
        };
        let all_there = ballot.iter().all(|voter| !state.replica(voter).lost);
        enough && all_there && (state.replica(candidate).recovering || !enough_verified)
    }

    /// The lowest term in which all of `voters` vote for `candidate`.
    fn term_to_win(&self, state: &State, candidate: u8, voters: Set) -> Option<u8> {
        let last = state.replica(candidate).wal.last();
        let grants = |voter: u8, term: u8| {
            let voter = state.replica(voter);
            let free =
                voter.term < term || (voter.term == term && voter.vote.is_none_or(|vote| vote == candidate));
            free && voter.wal.last() <= last && !voter.directory.offline
        };
        (state.replica(candidate).term + 1..=self.terms)
            .find(|term| voters.iter().all(|voter| grants(voter, *term)))
    }

    pub(crate) fn elect(&self, state: &mut State, candidate: u8, voters: Set, term: u8, unclean: bool) {
        let configuration = state.configuration(state.replica(candidate).wal.log());
        let ballot = voters.with(candidate);
        let verified = ballot.iter().filter(|voter| state.is_verified(*voter)).fold(Set::NONE, Set::with);
        let clean = !unclean || configuration.is_majority(verified);
        if !clean {
            drop_entries_that_no_voter_holds(state, configuration);
        }
        for voter in ballot.iter() {
            let voter = state.replica_mut(voter);
            voter.term = term;
            voter.vote = Some(candidate);
            voter.leading = None;
        }
        if self.one_leader {
            state.replicas.iter_mut().for_each(|replica| replica.leading = None);
        }
        let mut logs = state.replicas.iter().map(|replica| replica.wal.log());
        let led_before = logs.any(|log| log.iter().any(|entry| entry.term == term));
        state.rivals |= led_before;
        let leader = state.replica_mut(candidate);
        let last = leader.wal.last_index();
        if leader.recovering && self.has(Rule::WinnerHasStored) {
            leader.wal.write_through(last);
        }
        leader.recovering = false;
        leader.wal.put(last + 1, Entry { term, body: Body::Data });
        leader.leading =
            Some(Leading { commit: 0, unclean_last: (!clean).then_some(last), peers: Default::default() });
    }
}

/// Entries that no voter holds any more may be lost. That counts the voters of this configuration and of the
/// last acknowledged one.
fn drop_entries_that_no_voter_holds(state: &mut State, configuration: Configuration) {
    let acknowledged: Vec<Entry> = state.acknowledged.iter().map(|one| one.entry).collect();
    let voters = configuration.all().union(state.configuration(&acknowledged).all());
    let is_held = |index: usize| {
        let mut voters = voters.iter().filter(|voter| usize::from(*voter) < state.replicas.len());
        voters.any(|voter| state.replica(voter).wal.log().get(index) == Some(&acknowledged[index]))
    };
    let held = (0..acknowledged.len()).take_while(|index| is_held(*index)).count();
    state.acknowledged.truncate(held);
}
