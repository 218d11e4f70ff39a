//! Log directories that go offline, and replicas that are refilled in another one under the same id.
//!
//! A failure is a machine crash after which the replica stays silent. The question, the round of confirmation
//! and the decision are one step, since a failure after a response commutes with the decision.

use crate::rules::{Rule, Setup};
use crate::state::{Leader, Peer, Set, State};
use crate::step::Step;
use crate::wal::Wal;

/// What the failure of its directory has done to a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Directory {
    pub(crate) offline: bool,
    /// Its process has outlived the failure, so leaders see no new incarnation.
    pub(crate) same_process: bool,
    /// A leader's consent to a refill is on its way.
    pub(crate) may_refill: bool,
    /// It was reset, and does not know the founders until it is verified.
    pub(crate) emptied: bool,
}

impl Setup {
    pub(crate) fn refills(&self, state: &State, steps: &mut Vec<Step>) {
        for replica in state.ids().filter(|id| state.replica(*id).directory.offline) {
            steps.push(Step::Return { replica });
            if state.replica(replica).directory.may_refill {
                steps.push(Step::Refill { replica });
            }
            let consenting = state.leaders().filter(|leader| self.consents(state, *leader, replica));
            steps.extend(consenting.map(|leader| Step::Consent { leader: leader.id, to: replica }));
        }
    }

    fn consents(&self, state: &State, leader: Leader<'_>, asker: u8) -> bool {
        let configuration = state.configuration(leader.log());
        let majority = |counts: &dyn Fn(u8) -> bool| {
            let others = configuration.all().without(asker).iter();
            let counted = others.filter(|id| *id == leader.id || counts(*id));
            configuration.is_majority(counted.fold(Set::NONE, Set::with))
        };
        let responds = |id| leader.reaches(state.replica(id));
        let seems_in_sync = |id| {
            let voter = state.replica(id);
            let holds = leader.agrees_through(voter) >= leader.leading.commit;
            let is_sound = !voter.recovering && (holds || !self.has(Rule::OthersHoldCommitted));
            // The leader may not have noticed that a voter is gone.
            if responds(id) { is_sound } else { !voter.directory.may_refill }
        };
        (leader.is_ready() || !self.has(Rule::ReadyBeforeConsent))
            && majority(&seems_in_sync)
            && (majority(&responds) || !self.has(Rule::ConfirmedBeforeConsent))
    }

    pub(crate) fn consent(&self, state: &mut State, leader: u8, to: u8) {
        state.replica_mut(to).directory.may_refill = true;
        if let Some(peer) = state.peer_mut(leader, to).filter(|_| self.has(Rule::ConsentForgetsProgress)) {
            *peer = Peer::default();
        }
    }

    pub(crate) fn come_back(&self, state: &mut State, id: u8) {
        state.forget_verification(id);
        let directory = &mut state.replica_mut(id).directory;
        (directory.offline, directory.same_process) = (false, false);
        directory.may_refill &= !self.has(Rule::ConsentEndsWithProcess);
    }

    pub(crate) fn refill(&self, state: &mut State, id: u8) {
        state.discarded = state.discarded.max(state.acknowledged_on(id));
        self.reset(state, id);
    }

    pub(crate) fn reset(&self, state: &mut State, id: u8) {
        let replica = state.replica_mut(id);
        (replica.wal, replica.leading) = (Wal::default(), None);
        replica.directory = Directory { same_process: true, emptied: true, ..Directory::default() };
        replica.recovering = self.has(Rule::ResetIsRecovering);
        if !self.has(Rule::ResetKeepsVote) {
            (replica.term, replica.vote) = (0, None);
        }
    }
}
