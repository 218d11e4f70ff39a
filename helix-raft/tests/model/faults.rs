//! Crashes and empty replacement disks.

use crate::rules::{Rule, Setup};
use crate::state::{Replica, Set, State};
use crate::step::Step;

impl Setup {
    pub(crate) fn faults(&self, state: &State, steps: &mut Vec<Step>) {
        for replica in state.live() {
            if state.faults.machine > 0 {
                self.machine_crashes(state, replica, steps);
            }
            if state.faults.process > 0 {
                self.process_crashes(state, replica, steps);
            }
            if state.faults.disk > 0 && self.may_lose_its_disk(state, replica) {
                steps.push(Step::LoseDisk { replica });
            }
        }
        if self.may_found(state) {
            steps.push(Step::Found);
        }
    }

    /// A machine may have acknowledged entries that it loses, unless they had to be synced.
    fn machine_crashes(&self, state: &State, id: u8, steps: &mut Vec<Step>) {
        let replica = state.replica(id);
        for kept in replica.wal.crash_keeps(true) {
            steps.push(Step::Crash { replica: id, machine: true, kept, acked: None });
        }
        for leader in state.leaders().filter(|leader| leader.id != id) {
            for acked in leader.leading.commit + 1..=self.acks_through(leader, replica) {
                let mut storing = replica.clone();
                self.acknowledge(&mut storing, leader, acked);
                let may_lose = |kept: &u8| self.directories || !storing.wal.holds(acked, *kept);
                for kept in storing.wal.crash_keeps(true).filter(may_lose) {
                    let acked = Some((leader.id, acked));
                    steps.push(Step::Crash { replica: id, machine: true, kept, acked });
                }
            }
        }
    }

    /// A process that crashes without losing entries only forgets its leader or its leadership, which
    /// restricts it. So that step is left out, unless the process also forgets that it is recovering.
    fn process_crashes(&self, state: &State, id: u8, steps: &mut Vec<Step>) {
        let replica = state.replica(id);
        let forgets = replica.recovering && !self.has(Rule::RecoveringMarkLasts);
        for kept in replica.wal.crash_keeps(false) {
            if kept < replica.wal.records() || forgets {
                steps.push(Step::Crash { replica: id, machine: false, kept, acked: None });
            }
        }
    }

    /// If a replica is to be replaced, only that one may lose its disk.
    fn may_lose_its_disk(&self, state: &State, replica: u8) -> bool {
        !self.replacement || replica == state.outgoing
    }

    /// A crash and the next start as a single step: a replica that is down behaves like one that receives no
    /// messages. The new process drops messages to the old one.
    pub(crate) fn crash(&self, state: &mut State, id: u8, machine: bool, kept: u8, acked: Option<(u8, u8)>) {
        let budget = if machine { &mut state.faults.machine } else { &mut state.faults.process };
        *budget -= 1;
        if let Some((leader, through)) = acked {
            let before = state.clone();
            if let Some(leader) = before.leader(leader) {
                self.acknowledge(state.replica_mut(id), leader, through);
            }
            if let Some(peer) = state.peer_mut(leader, id) {
                peer.stale_ack = through;
            }
        }
        let offline = machine && self.directories;
        if !offline {
            state.forget_verification(id);
        }
        let replica = state.replica_mut(id);
        (replica.directory.offline, replica.directory.same_process) = (offline, offline);
        replica.leading = None;
        replica.wal.crash(machine, kept);
        if machine {
            replica.recovering |= !self.fsync || offline;
            if !self.has(Rule::HardStateSynced) {
                replica.term = replica.wal.last().0;
                replica.vote = None;
            }
        } else if !self.has(Rule::RecoveringMarkLasts) {
            // The new boot id was written before the mark.
            replica.recovering = false;
        }
    }

    pub(crate) fn lose_disk(&self, state: &mut State, id: u8) {
        state.faults.disk -= 1;
        if self.directories {
            self.reset(state, id);
            return self.come_back(state, id);
        }
        let lost = self.has(Rule::BlankIsNewReplica);
        *state.replica_mut(id) = Replica { lost, ..Replica::default() };
    }

    /// Whether enough nodes are blank to found a cluster.
    fn may_found(&self, state: &State) -> bool {
        let blank = Set::FOUNDERS.iter().filter(|id| state.replica(*id).lost).count();
        blank == 3 || (blank == 2 && !self.has(Rule::AllBlankToFound))
    }

    /// The blank nodes found a new cluster.
    pub(crate) fn found(state: &mut State) {
        for id in Set::FOUNDERS.iter() {
            let replica = state.replica_mut(id);
            if replica.lost {
                *replica = Replica::default();
            }
        }
    }
}
