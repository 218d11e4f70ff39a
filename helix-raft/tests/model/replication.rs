//! Appends, commits, and how a recovering replica becomes verified.
//!
//! Entries arrive in the step that sends them, and the follower acknowledges them in the step that commits
//! them. This loses no behaviour. A follower's handling of entries affects no other replica, so a late
//! message could as well have arrived earlier, except after an event at the follower itself: in a newer term
//! it refuses the entries, and a new process drops them. A late acknowledgement could as well have been sent
//! late, with two exceptions. If its sender has gone over to a newer leader, the entries could as well have
//! been committed before that. If its sender has lost the entries, the model keeps the acknowledgement
//! (`Peer::stale_ack`).

use crate::rules::{Rule, Setup};
use crate::state::{Acknowledged, Leader, NEWCOMER, Replica, Set, State, last_change};
use crate::step::Step;
use crate::wal::{Body, Entry};

impl Setup {
    pub(crate) fn replications(&self, state: &State, steps: &mut Vec<Step>) {
        for leader in state.leaders() {
            for to in state.live().filter(|to| *to != leader.id) {
                let is_known = to != NEWCOMER || last_change(leader.log()).0 > 0;
                if is_known && leader.reaches(state.replica(to)) {
                    sends(state, leader, to, steps);
                    self.verifications(state, leader, to, steps);
                }
            }
            let last = leader.replica.wal.last_index();
            if last < self.writes {
                steps.push(Step::Propose { leader: leader.id });
            }
            if last < self.entries && self.replacement && self.next_change(state, leader).is_some() {
                steps.push(Step::ChangeMembership { leader: leader.id });
            }
            self.commits(state, leader, steps);
        }
    }

    pub(crate) fn propose(state: &mut State, leader: u8, body: Body) {
        let replica = state.replica_mut(leader);
        let entry = Entry { term: replica.term, body };
        replica.wal.put(replica.wal.last_index() + 1, entry);
    }

    pub(crate) fn send(state: &mut State, leader: u8, to: u8, through: u8) {
        let Some(leader) = state.leader(leader) else { return };
        let mut follower = state.replica(to).clone();
        let becomes_verified = becomes_verified(leader, to, &follower, through);
        let agreed = leader.agrees_through(&follower);
        for index in agreed + 1..=through {
            follower.wal.put(index, leader.log()[usize::from(index) - 1]);
        }
        follow(&mut follower, leader.replica.term);
        if becomes_verified {
            follower.recovering = false;
            follower.directory.emptied = false;
            follower.wal.write_through(leader.peer(to).verify_through.unwrap_or(0));
        }
        *state.replica_mut(to) = follower;
    }

    /// Stores the log through `through` as durably as a leader with this commit index requires.
    fn store(&self, replica: &mut Replica, commit: u8, through: u8) {
        replica.wal.write_through(through);
        if self.fsync {
            replica.wal.sync_through(through);
        }
        let (changed, _) = last_change(&replica.wal.log()[..usize::from(through)]);
        if changed > commit && self.has(Rule::ConfigurationsSynced) {
            replica.wal.sync_through(changed);
        }
    }

    /// A follower stores the entries that it acknowledges.
    pub(crate) fn acknowledge(&self, follower: &mut Replica, leader: Leader<'_>, through: u8) {
        follow(follower, leader.replica.term);
        if self.has(Rule::WrittenBeforeAcknowledged) && self.has(Rule::WrittenOnAppend) {
            self.store(follower, leader.leading.commit, through);
        }
    }

    /// The index through which `follower` can acknowledge entries to `leader` so that they count.
    pub(crate) fn acks_through(&self, leader: Leader<'_>, follower: &Replica) -> u8 {
        let counts = !follower.recovering || !self.has(Rule::RecoveringAcksDoNotCount);
        if counts && leader.reaches(follower) { leader.agrees_through(follower) } else { 0 }
    }

    // -------------------------------------------------------------------------------------------------------
    // Committing

    /// Each minimal set of holders commits everything that all of them hold: a smaller commit was possible
    /// before the rest was appended.
    fn commits(&self, state: &State, leader: Leader<'_>, steps: &mut Vec<Step>) {
        let configuration = state.configuration(leader.log());
        let holds_through = |voter: u8| {
            if voter == leader.id {
                leader.replica.wal.last_index()
            } else {
                leader.peer(voter).stale_ack.max(self.acks_through(leader, state.replica(voter)))
            }
        };
        let voters = configuration.all().iter();
        let holders = voters.filter(|voter| holds_through(*voter) > leader.leading.commit);
        for holders in holders.fold(Set::NONE, Set::with).subsets() {
            let needed = |holder| !configuration.is_majority(holders.without(holder));
            if !configuration.is_majority(holders) || !holders.iter().all(needed) {
                continue;
            }
            let through = holders.iter().map(holds_through).min().unwrap_or(0);
            let own_term = leader.log()[usize::from(through) - 1].term == leader.replica.term;
            if own_term || !self.has(Rule::OwnTermCommits) {
                steps.push(Step::Commit { leader: leader.id, through, holders });
            }
        }
    }

    /// The leader commits and acknowledges everything through `through`, because `holders` have it.
    pub(crate) fn commit(&self, state: &mut State, leader: u8, through: u8, holders: Set) {
        let before = state.clone();
        let Some(leader) = before.leader(leader) else { return };
        for holder in holders.iter() {
            if holder == leader.id {
                self.store(state.replica_mut(holder), leader.leading.commit, through);
            } else if leader.peer(holder).stale_ack < through {
                self.acknowledge(state.replica_mut(holder), leader, through);
            }
        }
        if let Some(leading) = &mut state.replica_mut(leader.id).leading {
            leading.commit = through;
        }
        for (position, entry) in leader.log()[..usize::from(through)].iter().enumerate() {
            match state.acknowledged.get(position) {
                Some(one) => state.conflict |= one.entry != *entry,
                None => {
                    state.acknowledged.push(Acknowledged { entry: *entry, term: leader.replica.term });
                }
            }
        }
    }

    // -------------------------------------------------------------------------------------------------------
    // Recovery

    fn verifications(&self, state: &State, leader: Leader<'_>, to: u8, steps: &mut Vec<Step>) {
        let has_point = leader.peer(to).verify_through.is_some();
        if state.replica(to).recovering && !has_point && self.verification_point(leader).is_some() {
            steps.push(Step::Verify { leader: leader.id, to });
        }
    }

    /// The index through which a recovering replica must match from now on.
    fn verification_point(&self, leader: Leader<'_>) -> Option<u8> {
        if leader.is_ready() || !self.has(Rule::OwnTermBeforeVerification) {
            Some(leader.leading.commit)
        } else {
            leader.leading.unclean_last
        }
    }

    /// The leader learns that the new process of `to` is recovering.
    pub(crate) fn verify(&self, state: &mut State, leader: u8, to: u8) {
        let found = state.leader(leader);
        let point = found.and_then(|leader| self.verification_point(leader));
        let is_new = !state.replica(to).directory.same_process;
        let Some(peer) = state.peer_mut(leader, to) else { return };
        peer.verify_through = point;
        if is_new && self.has(Rule::Incarnations) {
            peer.stale_ack = 0;
        }
    }

    // -------------------------------------------------------------------------------------------------------
    // Members

    /// The next configuration on the way to replacing the outgoing voter.
    fn next_change(&self, state: &State, leader: Leader<'_>) -> Option<Body> {
        let (changed, change) = last_change(leader.log());
        if !leader.is_ready() || changed > leader.leading.commit {
            return None;
        }
        let newcomer = state.replica(NEWCOMER);
        let caught_up = !newcomer.recovering && self.acks_through(leader, newcomer) >= changed;
        match change {
            Body::Data => Some(Body::Learner),
            Body::Learner if caught_up && self.has(Rule::JointConsensus) => Some(Body::Joint),
            Body::Learner if caught_up => Some(Body::Replaced),
            Body::Joint => Some(Body::Replaced),
            Body::Learner | Body::Replaced => None,
        }
    }

    pub(crate) fn change_membership(&self, state: &mut State, leader: u8) {
        let before = state.clone();
        let Some(leader) = before.leader(leader) else { return };
        let Some(body) = self.next_change(&before, leader) else { return };
        if last_change(leader.log()).1 == Body::Learner {
            self.acknowledge(state.replica_mut(NEWCOMER), leader, last_change(leader.log()).0);
        }
        Self::propose(state, leader.id, body);
    }
}

/// A message from the leader of `term` arrives.
fn follow(follower: &mut Replica, term: u8) {
    if follower.term < term {
        follower.term = term;
        follower.vote = None;
    }
    follower.leading = None;
}

/// A follower receives everything that its leader has. A shorter log could have been sent before the rest was
/// appended, with two exceptions: entries from before the leader's election, and a replica that has lost
/// entries.
fn sends(state: &State, leader: Leader<'_>, to: u8, steps: &mut Vec<Step>) {
    let follower = state.replica(to);
    let agreed = leader.agrees_through(follower);
    let last = leader.replica.wal.last_index();
    for through in agreed..=last {
        let position = usize::from(through);
        let inherited = leader.log()[..position].iter().all(|entry| entry.term < leader.replica.term);
        let could_be_sent = inherited || through == last || follower.recovering;
        if could_be_sent && (through > agreed || becomes_verified(leader, to, follower, through)) {
            steps.push(Step::Send { leader: leader.id, to, through });
        }
    }
}

/// Whether `follower` becomes verified once it matches the leader's log through `through`.
fn becomes_verified(leader: Leader<'_>, id: u8, follower: &Replica, through: u8) -> bool {
    follower.recovering && leader.peer(id).verify_through.is_some_and(|needed| through >= needed)
}
