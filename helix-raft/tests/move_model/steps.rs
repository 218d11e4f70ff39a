//! The steps of the model. Each returns `None` if it is not possible in a state.

use crate::state::{Entry, Image, Leading, Members, Node, Nodes, State, has};

/// A rule of moves. Without it the model loses a committed entry, or undoes a move that has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rule {
    /// A replica whose log ends before the floor neither campaigns nor gets a vote.
    Floor,
    /// A node keeps its replica until the move away from it has ended.
    HoldersKeep,
    /// It also keeps it if its log shows that it is back.
    NotBack,
    /// A release keeps term and vote.
    TermStays,
    /// A node checkpoints the metadata before a release.
    Checkpoint,
    /// A leader changes the members only with a confirmed image.
    Confirmed,
    /// An arrival needs an entry that was appended after the leader learned of the move.
    Aimed,
    /// Only an arrival with its number ends a move.
    Numbered,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// The metadata gets the next target.
    Move,
    /// The metadata applies the arrival.
    EndMove,
    /// The node gets the current image.
    Learn(usize),
    Restart(usize),
    Release(usize),
    /// These nodes elect it.
    Elect(usize, Nodes),
    Write(usize),
    /// The leader's log reaches another node.
    Replicate(usize, usize),
    /// The leader appends the next configuration on the way to the target, or reports the arrival.
    Steer(usize),
}

/// The rules in force.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// The founders, and then the target of each move.
    pub(crate) targets: &'static [Nodes],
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
    fn has(self, rule: Rule) -> bool {
        self.without != Some(rule)
    }

    /// Whether `condition` holds, or the rule that asks for it is removed.
    fn keeps(self, rule: Rule, condition: bool) -> Option<()> {
        require(condition || !self.has(rule))
    }

    pub(crate) fn take(self, before: &State, step: Step) -> Option<State> {
        let mut next = before.clone();
        let state = &mut next;
        match step {
            Step::Move => self.begin_move(state),
            Step::EndMove => self.end_move(state),
            Step::Learn(node) => learn(state, node),
            Step::Restart(node) => restart(state, node),
            Step::Release(node) => self.release(&mut state.nodes[node], node),
            Step::Elect(node, voters) => self.elect(state, node, voters),
            Step::Write(node) => write(state, node),
            Step::Replicate(leader, to) => replicate(state, leader, to),
            Step::Steer(node) => self.steer(state, node),
        }?;
        (next != *before).then_some(next)
    }

    fn begin_move(self, state: &mut State) -> Option<()> {
        state.moves += 1;
        let target = *self.targets.get(usize::from(state.moves))?;
        let holders = state.metadata.holders | target;
        state.metadata = Image { target, holders, moving: Some(state.moves), ..state.metadata };
        Some(())
    }

    fn end_move(self, state: &mut State) -> Option<()> {
        let ((number, floor), Image { target, moving, .. }) = (state.arrival.take()?, state.metadata);
        if moving.is_some_and(|moving| moving == number || !self.has(Rule::Numbered)) {
            state.metadata = Image { target, holders: target, moving: None, floor };
        }
        Some(())
    }

    fn release(self, node: &mut Node, me: usize) -> Option<()> {
        let Image { target, holders, floor, .. } = node.image;
        require(node.is_open && node.leading.is_none() && floor.1 > 0 && !has(target, me))?;
        self.keeps(Rule::HoldersKeep, !has(holders, me))?;
        let mut since_floor = node.log.iter().skip(node.log.len().min(floor.1).saturating_sub(1));
        let is_back = since_floor.any(|entry| has(entry.members.all(), me));
        self.keeps(Rule::NotBack, floor >= node.last() || !is_back)?;
        (node.is_open, node.log) = (false, Vec::new());
        if self.has(Rule::Checkpoint) {
            node.checkpoint = node.image;
        }
        if !self.has(Rule::TermStays) {
            node.term = 0;
        }
        Some(())
    }

    /// The configurations of a replica, the one in force first. An empty founder has that of the founding.
    fn configurations(self, node: &Node, me: usize) -> impl Iterator<Item = Members> {
        let founding = has(self.targets[0], me).then_some(Members::of(self.targets[0]));
        node.log.iter().rev().map(|entry| entry.members).chain(founding)
    }

    fn elect(self, state: &mut State, me: usize, voters: Nodes) -> Option<()> {
        spend(&mut state.left.elections)?;
        let candidate = &state.nodes[me];
        let (term, last) = (candidate.term + 1, candidate.last());
        let members = self.configurations(candidate, me).next()?;
        // It may not know that its removal is committed.
        let may_be_voter = |members: Members| has(members.voters | members.outgoing, me);
        require(self.configurations(candidate, me).any(may_be_voter) && candidate.leading.is_none())?;
        let is_needed = |node: usize| !members.has_quorum(voters & !(1 << node));
        require(members.has_quorum(voters))?;
        for (id, node) in state.nodes.iter_mut().enumerate().filter(|(id, _)| *id == me || has(voters, *id)) {
            require(!has(voters, id) || is_needed(id))?;
            require(node.is_open && node.term < term && last >= node.last())?;
            self.configurations(node, id).next()?;
            self.keeps(Rule::Floor, last >= node.image.floor)?;
            (node.term, node.leading) = (term, None);
        }
        state.nodes[me].leading = Some(Leading::default());
        append(state, me, members, false)
    }

    fn steer(self, state: &mut State, me: usize) -> Option<()> {
        let node = &state.nodes[me];
        let (leading, members, target) = (node.leading?, node.log.last()?.members, node.image.target);
        require(members.has_quorum(leading.matched))?;
        if members.outgoing != 0 {
            return append(state, me, Members::of(members.voters), true);
        }
        if !has(members.voters, me) {
            state.nodes[me].leading = None;
            return Some(());
        }
        self.keeps(Rule::Confirmed, leading.is_confirmed)?;
        let learners = target & !members.voters;
        if members.learners != learners {
            append(state, me, Members { learners, ..members }, true)
        } else if members.voters != target {
            require(learners & !leading.matched == 0)?;
            append(state, me, Members { voters: target, outgoing: members.voters, learners: 0 }, true)
        } else if leading.has_aimed || !self.has(Rule::Aimed) {
            state.arrival = Some((node.image.moving?, node.last()));
            Some(())
        } else {
            node.image.moving?;
            append(state, me, members, true)
        }
    }
}

fn learn(state: &mut State, me: usize) -> Option<()> {
    let node = state.nodes.get_mut(me)?;
    if let Some(leading) = &mut node.leading {
        leading.is_confirmed = true;
        leading.has_aimed &= node.image == state.metadata;
    }
    node.image = state.metadata;
    node.is_open |= has(node.image.holders, me);
    Some(())
}

fn restart(state: &mut State, me: usize) -> Option<()> {
    let node = &mut state.nodes[me];
    (node.image, node.leading) = (node.checkpoint, None);
    node.is_open = has(node.image.holders, me) || !node.log.is_empty();
    spend(&mut state.left.restarts)
}

fn write(state: &mut State, me: usize) -> Option<()> {
    spend(&mut state.left.writes)?;
    let node = &state.nodes[me];
    append(state, me, node.log.last()?.members, node.leading?.has_aimed)
}

fn append(state: &mut State, me: usize, members: Members, has_aimed: bool) -> Option<()> {
    let node = &mut state.nodes[me];
    node.leading = Some(Leading { matched: 0, has_aimed, ..node.leading? });
    node.log.push(Entry { term: node.term, members });
    acknowledge(state, me, me)
}

fn replicate(state: &mut State, me: usize, to: usize) -> Option<()> {
    let Node { term, log, leading, .. } = state.nodes[me].clone();
    // Removed replicas still get the entry that removes them.
    let is_follower = log.iter().rev().take(2).any(|entry| has(entry.members.all(), to));
    let follower = &mut state.nodes[to];
    require(leading.is_some() && to != me && is_follower && follower.is_open && follower.term <= term)?;
    (follower.term, follower.log, follower.leading) = (term, log, None);
    acknowledge(state, me, to)
}

fn acknowledge(state: &mut State, me: usize, from: usize) -> Option<()> {
    let Node { log, leading, .. } = &mut state.nodes[me];
    let matched = &mut leading.as_mut()?.matched;
    *matched |= 1 << from;
    if log.last()?.members.has_quorum(*matched) && !state.committed.starts_with(log) {
        state.is_forked |= !log.starts_with(&state.committed);
        state.committed.clone_from(log);
    }
    Some(())
}
