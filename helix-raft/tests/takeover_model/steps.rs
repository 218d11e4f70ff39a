//! The steps of the model. Each returns `None` if it is not possible in a state.

use crate::state::{Body, DISKS, Disk, Entry, JUMP, Proposal, State, Takeover, Voters};

/// A rule of takeovers. Without it the model loses an acknowledged record, or takes records in an old term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// Only a voter takes over by itself.
    Voter,
    /// It does not in a joint configuration.
    NotJoint,
    /// It does not while it is recovering.
    Sound,
    /// It does not if its log lacks the last takeover.
    NotAway,
    /// It does not if it has become recovering since it proposed the takeover.
    StillSound,
    /// A replica whose log lacks a takeover does not lead.
    SupersededWaits,
    /// A node serves clients only once it knows the takeovers before its registration.
    LearnsBeforeServing,
    /// No takeover is forced while a sound replica is about to carry out the last one.
    OneAtATime,
    /// A replica that is reset has no configuration.
    ResetForgetsMembers,
    /// It is recovering.
    ResetIsRecovering,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The machine starts with another disk.
    Mount(u8),
    Register(u8),
    /// A node that has registered learns of the last takeover.
    Learn(u8),
    Kill(u8),
    LosePower(u8),
    /// The node starts with the log's directory declared lost. Its id and term stay.
    Reset(u8),
    Campaign(u8),
    /// The leader appends a record, its voters store it, and it acknowledges it.
    Write(u8),
    /// The leader's log reaches the other node.
    Replicate(u8),
    /// The leader appends the next configuration on the way to the assigned disks.
    Reconfigure(u8),
    Propose(u8),
    Force(u8),
    /// The metadata group applies the proposal with this number.
    Record(usize),
    TakeOver(u8),
}

/// The rules in force.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    pub(crate) without: Option<Rule>,
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

fn spend(left: &mut u8) -> Option<()> {
    *left = left.checked_sub(1)?;
    Some(())
}

impl Rules {
    /// Whether `condition` holds, or the rule that asks for it is removed.
    fn keeps(self, rule: Rule, condition: bool) -> Option<()> {
        require(condition || self.without == Some(rule))
    }

    pub(crate) fn take(self, before: &State, step: Step) -> Option<State> {
        let mut next = before.clone();
        let state = &mut next;
        match step {
            Step::Mount(disk) => mount(state, disk),
            Step::Register(disk) => self.register(state, disk),
            Step::Learn(disk) => require(state.disk(disk).serves).map(|()| self.learn(state, disk)),
            Step::Kill(disk) => crash(state, disk, false),
            Step::LosePower(disk) => crash(state, disk, true),
            Step::Reset(disk) => self.reset(state, disk),
            Step::Campaign(disk) => self.campaign(state, disk),
            Step::Write(disk) => write(state, disk),
            Step::Replicate(disk) => replicate(state, disk),
            Step::Reconfigure(disk) => reconfigure(state, disk),
            Step::Propose(disk) => self.propose(state, disk),
            Step::Force(disk) => self.force(state, disk),
            Step::Record(number) => record(state, number),
            Step::TakeOver(disk) => self.take_over(state, disk),
        }?;
        (next != *before).then_some(next)
    }

    fn register(self, state: &mut State, disk: u8) -> Option<()> {
        require(!state.disk(disk).serves)?;
        state.assigned[usize::from(disk % 2)] = disk;
        state.disk_mut(disk).serves = true;
        if self.without != Some(Rule::LearnsBeforeServing) {
            self.learn(state, disk);
        }
        Some(())
    }

    fn learn(self, state: &mut State, disk: u8) {
        let takeover = state.takeover;
        state.disk_mut(disk).knows = takeover;
        raise_term(state, disk, takeover.map_or(0, |takeover| takeover.term));
    }

    fn reset(self, state: &mut State, disk: u8) -> Option<()> {
        spend(&mut state.left.resets)?;
        stop(state, disk);
        let replica = state.disk_mut(disk);
        (replica.log, replica.emptied) = (Vec::new(), true);
        replica.forgot_founders = self.without != Some(Rule::ResetForgetsMembers);
        replica.recovering = self.without != Some(Rule::ResetIsRecovering);
        Some(())
    }

    fn campaign(self, state: &mut State, disk: u8) -> Option<()> {
        let (voters, candidate) = (state.voters(disk), state.disk(disk));
        require(voters.has(disk) && !candidate.leads && voters.iter().all(|voter| state.runs(voter)))?;
        self.keeps(Rule::SupersededWaits, !candidate.is_superseded())?;
        let highest = voters.iter().map(|voter| state.disk(voter).term).max()?;
        if highest > candidate.term {
            raise_term(state, disk, highest);
            return Some(());
        }
        require(voters.iter().all(|voter| state.disk(voter).last() <= candidate.last()))?;
        spend(&mut state.left.elections)?;
        voters.iter().for_each(|voter| raise_term(state, voter, highest + 1));
        if voters.iter().all(|voter| state.disk(voter).recovering) {
            give_up_missing(state, disk);
        }
        state.led_empty |= state.disk(disk).emptied && state.disk(disk).log.is_empty();
        lead(state, disk, Body::NoOp);
        Some(())
    }

    fn propose(self, state: &mut State, disk: u8) -> Option<()> {
        let (voters, replica) = (state.voters(disk), state.disk(disk));
        let partner_is_gone = !voters.has(state.assigned[usize::from(1 - disk % 2)]);
        require(state.replicas == 2 && replica.serves && partner_is_gone && voters.disks != 1 << disk)?;
        self.keeps(Rule::Voter, voters.has(disk))?;
        self.keeps(Rule::NotJoint, !voters.joint)?;
        self.keeps(Rule::Sound, !replica.recovering)?;
        self.keeps(Rule::NotAway, replica.knows.is_none_or(|last| replica.last().0 >= last.term))?;
        submit(state, disk, replica.term, false)
    }

    /// The operator's command asks every assigned disk first.
    fn force(self, state: &mut State, disk: u8) -> Option<()> {
        require(state.running().all(|one| state.disk(one).serves) && !is_electable(state, disk))?;
        let rank = |one| (state.disk(one).last(), is_electable(state, one));
        require(state.running().all(|one| rank(one) <= rank(disk)))?;
        let is_under_way = |last: Takeover| {
            let survivor = state.disk(last.disk);
            state.is_assigned(last.disk) && !survivor.recovering && survivor.last().0 < last.term
        };
        self.keeps(Rule::OneAtATime, !state.disk(disk).knows.is_some_and(is_under_way))?;
        spend(&mut state.left.forces)?;
        let known = state.running().map(|one| state.disk(one).term).max()?;
        submit(state, disk, known, true)
    }

    fn take_over(self, state: &mut State, disk: u8) -> Option<()> {
        let replica = state.disk(disk);
        let takeover = replica.knows.filter(|takeover| takeover.disk == disk)?;
        require(replica.last().0 < takeover.term && replica.term < takeover.term + JUMP / 4)?;
        let is_wanted = takeover.forced && replica.begun < takeover.term;
        // Without the rule for proposals, this one would hide the difference.
        require(
            !replica.recovering || is_wanted || matches!(self.without, Some(Rule::Sound | Rule::StillSound)),
        )?;
        let term = if replica.begun < takeover.term { replica.term } else { replica.term + 1 };
        raise_term(state, disk, term);
        state.disk_mut(disk).begun = takeover.term;
        if takeover.forced {
            give_up_missing(state, disk);
        }
        lead(state, disk, Body::Voters(Voters { disks: 1 << disk, joint: false }));
        Some(())
    }
}

fn raise_term(state: &mut State, disk: u8, term: u8) {
    let replica = state.disk_mut(disk);
    if term > replica.term {
        (replica.term, replica.leads, replica.unstored) = (term, false, false);
    }
}

fn lead(state: &mut State, disk: u8, first: Body) {
    let replica = state.disk_mut(disk);
    (replica.leads, replica.recovering) = (true, false);
    replica.append(first);
}

/// An operator, or an unclean recovery, accepts the loss of the records that this disk lacks.
fn give_up_missing(state: &mut State, disk: u8) {
    let replica = state.disk(disk).clone();
    state.acknowledged.retain(|entry| entry.term > replica.term || replica.log.contains(entry));
}

fn stop(state: &mut State, disk: u8) {
    let replica = state.disk_mut(disk);
    (replica.leads, replica.serves, replica.unstored) = (false, false, false);
}

fn mount(state: &mut State, disk: u8) -> Option<()> {
    require(disk < DISKS && !state.runs(disk) && usize::from(disk % 2) < state.replicas)?;
    // Blank disks are all alike, so they are used in order.
    require(disk < 4 || *state.disk(disk - 2) != Disk::default())?;
    spend(&mut state.left.swaps)?;
    let old = std::mem::replace(&mut state.mounted[usize::from(disk % 2)], disk);
    stop(state, old);
    Some(())
}

/// A crash of the process takes what a leader has sent but not stored. One of the machine takes everything
/// after the last configuration that may count.
fn crash(state: &mut State, disk: u8, machine: bool) -> Option<()> {
    let replica = state.disk(disk);
    let stored = replica.log.len() - usize::from(replica.unstored);
    let is_configuration = |index: &usize| matches!(replica.log[*index].body, Body::Voters(_));
    let synced = (0..stored).rev().find(is_configuration).map_or(0, |index| index + 1);
    require(machine || replica.unstored)?;
    spend(&mut state.left.crashes)?;
    stop(state, disk);
    let replica = state.disk_mut(disk);
    replica.log.truncate(if machine { synced } else { stored });
    replica.recovering |= machine;
    Some(())
}

fn write(state: &mut State, disk: u8) -> Option<()> {
    require(state.is_ready(disk) && state.disk(disk).serves)?;
    spend(&mut state.left.writes)?;
    let record = Entry { term: state.disk(disk).term, body: Body::Record(state.left.writes) };
    state.voters(disk).iter().for_each(|voter| state.disk_mut(voter).append(record.body));
    state.went_back |= record.term < state.epoch;
    state.epoch = state.epoch.max(record.term);
    state.acknowledged.push(record);
    Some(())
}

/// A follower whose committed entries differ from the leader's begins again with an empty log.
fn replicate(state: &mut State, disk: u8) -> Option<()> {
    let (leader, to) = (state.disk(disk).clone(), state.mounted[usize::from(1 - disk % 2)]);
    let is_member = state.voters(disk).has(to) || (state.is_assigned(to) && leader.serves);
    require(state.replicas == 2 && leader.leads && is_member)?;
    let theirs = state.disk(to).term;
    if theirs > leader.term {
        raise_term(state, disk, theirs);
        return Some(());
    }
    raise_term(state, to, leader.term);
    let follower = state.disk_mut(to);
    (follower.log, follower.recovering) = (leader.log, false);
    (follower.emptied, follower.forgot_founders) = (false, false);
    Some(())
}

fn reconfigure(state: &mut State, disk: u8) -> Option<()> {
    let (leader, voters) = (state.disk(disk), state.voters(disk));
    require(state.replicas == 2 && state.is_ready(disk))?;
    let next = if voters.joint {
        Voters { joint: false, ..voters }
    } else {
        let learner = state.assigned[usize::from(1 - disk % 2)];
        require(voters.disks == 1 << disk && state.disk(learner).log == leader.log)?;
        Voters { disks: voters.disks | 1 << learner, joint: true }
    };
    state.disk_mut(disk).append(Body::Voters(next));
    Some(())
}

/// Whether a disk can win an election among the assigned disks.
fn is_electable(state: &State, disk: u8) -> bool {
    let voters = state.voters(disk);
    voters.has(disk)
        && !state.disk(disk).is_superseded()
        && voters.iter().all(|voter| state.is_assigned(voter))
}

fn submit(state: &mut State, disk: u8, known_term: u8, forced: bool) -> Option<()> {
    require(state.proposals.iter().all(|proposal| proposal.takeover.disk != disk))?;
    let previous = state.disk(disk).knows;
    let term = known_term.max(previous.map_or(0, |previous| previous.term)).checked_add(JUMP)?;
    let takeover = Takeover { term, disk, forced };
    state.proposals.push(Proposal { takeover, previous, assigned: state.assigned });
    Some(())
}

fn record(state: &mut State, number: usize) -> Option<()> {
    require(number < state.proposals.len())?;
    let Proposal { takeover, previous, assigned } = state.proposals.remove(number);
    if previous == state.takeover && assigned == state.assigned {
        state.takeover = Some(takeover);
    }
    Some(())
}
