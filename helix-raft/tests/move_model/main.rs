//! A model of a partition that moves away and back, searched exhaustively with `stateright`.
//!
//! Nodes get the metadata late, restart with old metadata and release their replicas at any moment; deposed
//! leaders go on. Like `tests/model`, it checks the rules and runs no production code. `--nocapture` prints a
//! bad history for each removed rule.

mod state;
mod steps;

use std::collections::BTreeSet;

use state::{Bounds, Image, Members, Node, Nodes, State, has};
use stateright::{Checker, HasDiscoveries, Model, Property};
use steps::{Rule, Rules, Step};

const KEPT: &str = "a node has all committed entries, and no leader commits others";
const STAYS: &str = "after a move has ended, the committed members are its target";
const RETURNS: &str = "the last move ends after a node has released its replica";

#[derive(Clone, Copy)]
struct Partition {
    bounds: Bounds,
    rules: Rules,
}

const fn partition(targets: &'static [Nodes], elections: u8, restarts: u8, writes: u8) -> Partition {
    Partition { bounds: Bounds { elections, restarts, writes }, rules: Rules { targets, without: None } }
}

const ONE: Partition = partition(&[0b01, 0b10, 0b01, 0b10], 2, 1, 0);
const THREE: Partition = partition(&[0b111, 0b010, 0b111], 1, 0, 1);

impl Model for Partition {
    type State = State;
    type Action = Step;

    /// The first founder leads, and the others have its log.
    fn init_states(&self) -> Vec<State> {
        let founders = self.rules.targets[0];
        let count = self.rules.targets.iter().max().expect("the founders").ilog2() as usize + 1;
        let image = Image { target: founders, holders: founders, moving: None, floor: (0, 0) };
        let node = |me| {
            let is_open = has(founders, me);
            Node { is_open, term: 0, log: Vec::new(), leading: None, image, checkpoint: image }
        };
        let blank = State {
            nodes: (0..count).map(node).collect(),
            metadata: image,
            moves: 0,
            arrival: None,
            committed: Vec::new(),
            is_forked: false,
            left: Bounds { elections: 1, ..self.bounds },
        };
        let elect = (1..=founders).map(|voters| Step::Elect(0, voters));
        let founding = elect.chain((1..count).map(|to| Step::Replicate(0, to)));
        let founded = founding.fold(blank, |state, step| self.rules.take(&state, step).unwrap_or(state));
        vec![State { left: self.bounds, ..founded }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        steps.extend([Step::Move, Step::EndMove]);
        for (me, node) in state.nodes.iter().enumerate() {
            steps.extend([Step::Learn(me), Step::Restart(me), Step::Release(me)]);
            if node.leading.is_some() {
                steps.extend([Step::Write(me), Step::Steer(me)]);
                steps.extend((0..state.nodes.len()).map(|to| Step::Replicate(me, to)));
            } else if state.left.elections > 0 {
                steps.extend((1..1 << state.nodes.len()).map(|voters| Step::Elect(me, voters)));
            }
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        self.rules.take(state, step)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(KEPT, |_, state: &State| {
                !state.is_forked && state.nodes.iter().any(|node| node.log.starts_with(&state.committed))
            }),
            Property::always(STAYS, |_, state: &State| {
                let members = state.committed.last().map(|entry| entry.members);
                state.metadata.moving.is_some() || members == Some(Members::of(state.metadata.target))
            }),
            Property::sometimes(RETURNS, |model: &Self, state: &State| {
                let is_last = usize::from(state.moves) + 1 == model.rules.targets.len();
                let is_back = |(me, node): (usize, &Node)| {
                    has(state.metadata.target, me)
                        && !has(node.checkpoint.holders, me)
                        && node.checkpoint.floor.1 > 0
                };
                is_last && state.metadata.moving.is_none() && state.nodes.iter().enumerate().any(is_back)
            }),
        ]
    }
}

fn steps_of(path: stateright::Path<State, Step>) -> String {
    let step = |(state, step): (State, Option<Step>)| {
        let ends: Vec<_> = state.nodes.iter().map(Node::last).collect();
        format!("  logs end at {ends:?}, then {step:?}\n")
    };
    path.into_vec().into_iter().map(step).collect()
}

/// Checks every history within the bounds.
fn holds(model: Partition) {
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    for property in [KEPT, STAYS] {
        if let Some(path) = checker.discovery(property) {
            panic!("violated: {property}\n{}", steps_of(path));
        }
    }
    println!("{} states", checker.unique_state_count());
    assert!(checker.discovery(RETURNS).is_some(), "never reached: {RETURNS}");
}

fn is_needed(rule: Rule, model: Partition, property: &'static str) {
    let model = Partition { rules: Rules { without: Some(rule), ..model.rules }, ..model };
    let violated = HasDiscoveries::AnyOf(BTreeSet::from([property]));
    let checker = model.checker().finish_when(violated).spawn_bfs().join();
    let path = checker.discovery(property).unwrap_or_else(|| panic!("{property:?} holds without {rule:?}"));
    println!("without {rule:?}:\n{}", steps_of(path));
}

#[test]
fn one_replica_moves_to_and_fro() {
    holds(ONE);
}

#[test]
fn three_replicas_shrink_to_one_and_return() {
    holds(THREE);
}

#[test]
fn larger_bounds_find_nothing_either() {
    holds(partition(&[0b0111, 0b1110, 0b0111], 1, 0, 0));
    holds(partition(ONE.rules.targets, 3, 1, 0));
    holds(partition(THREE.rules.targets, 2, 0, 0));
}

#[test]
fn an_empty_replica_must_not_decide() {
    is_needed(Rule::Floor, ONE, KEPT);
    is_needed(Rule::Checkpoint, ONE, KEPT);
    is_needed(Rule::TermStays, THREE, KEPT);
}

#[test]
fn a_replica_must_stay_while_it_is_needed() {
    is_needed(Rule::HoldersKeep, ONE, KEPT);
    is_needed(Rule::NotBack, ONE, KEPT);
}

#[test]
fn old_metadata_must_not_steer() {
    is_needed(Rule::Confirmed, ONE, STAYS);
    is_needed(Rule::Numbered, ONE, STAYS);
    is_needed(Rule::Aimed, THREE, STAYS);
}
