//! The model itself, and the properties that hold in every state.

use stateright::{Model, Property};

use crate::rules::{Rule, Setup};
use crate::state::{NEWCOMER, Replica, Set, State};
use crate::step::Step;
use crate::wal::Body;

/// The properties that the rules guarantee.
pub(crate) const KEPT: &str = "later leaders hold acknowledged entries";
pub(crate) const AGREED: &str = "committed prefixes agree";
pub(crate) const ONE_LEADER: &str = "a term has one leader";
pub(crate) const COPY_LEFT: &str = "a disk holds the acknowledged entries that a refill has discarded";

/// States that the search must reach, so that the properties above mean something.
pub(crate) const ACKNOWLEDGED: &str = "an entry is acknowledged";
pub(crate) const VERIFIED_AGAIN: &str = "a leader verifies a recovering replica";
pub(crate) const REPLACED: &str = "a voter is replaced, and its successor leads and commits";
pub(crate) const UNCLEAN: &str = "an unclean recovery is won, and commits";
pub(crate) const UNCLEAN_KEEPS: &str = "an unclean recovery keeps acknowledged entries";
pub(crate) const REFILLED: &str = "a refilled replica leads and commits";

impl Model for Setup {
    type State = State;
    type Action = Step;

    /// Every history begins with an election among equal replicas, so replica 0 leads with the vote of 1. It
    /// does matter which of the three is to be replaced.
    fn init_states(&self) -> Vec<State> {
        let replicas = vec![Replica::default(); if self.replacement { 4 } else { 3 }];
        let blank = State {
            replicas,
            outgoing: 0,
            acknowledged: Vec::new(),
            discarded: 0,
            conflict: false,
            rivals: false,
            faults: self.faults,
        };
        let first = |outgoing| {
            let mut state = State { outgoing, ..blank.clone() };
            self.elect(&mut state, 0, Set::of(1), 1, false);
            for step in self.prelude {
                self.take(&mut state, *step);
            }
            state
        };
        let outgoing = if self.replacement { 0..3 } else { 0..1 };
        outgoing.map(first).collect()
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        self.elections(state, steps);
        self.replications(state, steps);
        self.faults(state, steps);
        self.refills(state, steps);
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = state.clone();
        self.take(&mut next, step);
        self.forget_irrelevant_state(&mut next);
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Setup>> {
        vec![
            Property::always(KEPT, |_, state: &State| later_leaders_hold_what_was_acknowledged(state)),
            Property::always(AGREED, |_, state: &State| !state.conflict),
            Property::always(ONE_LEADER, |_, state: &State| !state.rivals),
            Property::always(COPY_LEFT, |_, state: &State| {
                state.ids().any(|id| state.acknowledged_on(id) >= state.discarded)
            }),
            Property::sometimes(REFILLED, |_, state: &State| {
                state.leaders().any(|leader| leader.replica.directory.same_process && leader.is_ready())
            }),
            Property::sometimes(ACKNOWLEDGED, |_, state: &State| !state.acknowledged.is_empty()),
            Property::sometimes(VERIFIED_AGAIN, |setup: &Setup, state: &State| {
                let crashed = setup.faults.machine > state.faults.machine;
                let mut leaders = state.leaders();
                let clean = leaders.any(|leader| leader.leading.unclean_last.is_none() && leader.is_ready());
                crashed && clean && state.ids().all(|id| state.is_verified(id))
            }),
            Property::sometimes(REPLACED, |_, state: &State| {
                let replaced = state.acknowledged.iter().any(|one| one.entry.body == Body::Replaced);
                replaced && state.leaders().any(|leader| leader.id == NEWCOMER && leader.is_ready())
            }),
            Property::sometimes(UNCLEAN, |_, state: &State| {
                let mut leaders = state.leaders();
                leaders.any(|leader| leader.leading.unclean_last.is_some() && leader.is_ready())
            }),
            Property::sometimes(UNCLEAN_KEEPS, |_, state: &State| {
                let mut new = state.leaders().filter(|leader| leader.leading.commit == 0);
                new.any(|leader| leader.leading.unclean_last.is_some()) && !state.acknowledged.is_empty()
            }),
        ]
    }
}

/// A leader holds every entry that was acknowledged in its term or before.
fn later_leaders_hold_what_was_acknowledged(state: &State) -> bool {
    state.leaders().all(|leader| {
        let mut acknowledged = state.acknowledged.iter().enumerate();
        acknowledged.all(|(position, one)| {
            one.term > leader.replica.term || leader.log().get(position) == Some(&one.entry)
        })
    })
}

impl Setup {
    fn take(&self, state: &mut State, step: Step) {
        match step {
            Step::Elect { candidate, voters, term, unclean } => {
                self.elect(state, candidate, voters, term, unclean);
            }
            Step::Propose { leader } => Setup::propose(state, leader, Body::Data),
            Step::ChangeMembership { leader } => self.change_membership(state, leader),
            Step::Send { leader, to, through } => Setup::send(state, leader, to, through),
            Step::Commit { leader, through, holders } => self.commit(state, leader, through, holders),
            Step::Verify { leader, to } => self.verify(state, leader, to),
            Step::Crash { replica, machine, kept, acked } => {
                self.crash(state, replica, machine, kept, acked);
            }
            Step::LoseDisk { replica } => self.lose_disk(state, replica),
            Step::Found => Setup::found(state),
            Step::Return { replica } => self.come_back(state, replica),
            Step::Consent { leader, to } => self.consent(state, leader, to),
            Step::Refill { replica } => self.refill(state, replica),
        }
    }

    /// Removes state that no longer affects the future, so that there are fewer states to search.
    fn forget_irrelevant_state(&self, state: &mut State) {
        let (process, machine) = (state.faults.process > 0, state.faults.machine > 0);
        for replica in &mut state.replicas {
            replica.wal.forget_stored(process, machine);
            let Some(leading) = &mut replica.leading else { continue };
            for peer in &mut leading.peers {
                if peer.stale_ack <= leading.commit {
                    peer.stale_ack = 0;
                }
            }
        }
        let binding =
            [Rule::HardStateSynced, Rule::BlankIsNewReplica, Rule::AllBlankToFound, Rule::ResetKeepsVote];
        if binding.into_iter().all(|rule| self.has(rule)) {
            forget_votes(state);
        }
        if self.symmetric {
            sort_founders(state, if self.replacement { 2 } else { 3 });
        }
    }
}

/// A vote matters only while another replica can still request one in its term.
fn forget_votes(state: &mut State) {
    for id in state.ids() {
        let term = state.replica(id).term;
        let may_ask = state.replicas.iter().any(|other| !other.lost && other.term < term);
        if !may_ask {
            state.replica_mut(id).vote = None;
        }
    }
}

/// Sorts the founders by their state and gives them new ids; a founder that is to be replaced comes last. Any
/// order is right as long as all references to replicas follow it.
fn sort_founders(state: &mut State, founders: usize) {
    let mut order: Vec<u8> = state.ids().collect();
    if state.replicas.len() > 3 {
        order.swap(2, usize::from(state.outgoing));
    }
    let key = |id: &u8| {
        let replica = state.replica(*id);
        (replica.leading.is_some(), replica.term, replica.recovering, replica.lost, &replica.wal)
    };
    order[..founders].sort_by(|one, other| key(one).cmp(&key(other)));
    if order.iter().copied().eq(state.ids()) {
        return;
    }
    let new_id = |old: u8| order.iter().position(|id| *id == old).map_or(old, |new| new as u8);
    let mut replicas: Vec<Replica> = order.iter().map(|id| state.replica(*id).clone()).collect();
    for replica in &mut replicas {
        replica.vote = replica.vote.map(new_id);
        if let Some(leading) = &mut replica.leading {
            let peers = leading.peers;
            for (new, old) in order.iter().enumerate() {
                leading.peers[new] = peers[usize::from(*old)];
            }
        }
    }
    if replicas.len() > 3 {
        state.outgoing = new_id(state.outgoing);
    }
    state.replicas = replicas;
}
