//! A model of takeovers in a partition with one or two replicas, searched exhaustively with `stateright`.
//!
//! Disks are replaced by blank ones and come back, processes and machines crash, proposals reach the metadata
//! late, and an operator may force a takeover. Like `tests/model`, it checks the rules and runs no production
//! code. `--nocapture` prints a bad history for each removed rule.

mod state;
mod steps;

use std::collections::BTreeSet;

use state::{Bounds, DISKS, Disk, Entry, State};
use stateright::{Checker, HasDiscoveries, Model, Property};
use steps::{Rule, Rules, Step};

const KEPT: &str = "a leader that takes records has all that were acknowledged and not given up";
const IN_ORDER: &str = "the leader epoch of acknowledged records never goes back";
const MATCHING: &str = "entries with the same index and term are the same";
const NOT_EMPTY: &str = "a log that was reset wins no election while it is empty";
const WAY_OUT: &str = "an operator can make the partition take records";
const BY_ITSELF: &str = "both founders are replaced without force, and the records are kept";

const CALM: Bounds = Bounds { swaps: 3, crashes: 0, elections: 0, writes: 1, forces: 0, resets: 0 };
const CRASH: Bounds = Bounds { swaps: 2, crashes: 1, elections: 1, writes: 1, forces: 0, resets: 0 };
const FORCE: Bounds = Bounds { swaps: 2, crashes: 0, elections: 1, writes: 1, forces: 1, resets: 0 };
const ALONE: Bounds = Bounds { swaps: 3, crashes: 1, elections: 2, writes: 2, forces: 2, resets: 0 };
const RESET: Bounds = Bounds { swaps: 1, resets: 2, ..FORCE };

#[derive(Clone, Copy)]
struct Partition {
    replicas: usize,
    bounds: Bounds,
    rules: Rules,
}

impl Partition {
    /// Takes each of these steps that is possible.
    fn after(&self, state: State, steps: impl IntoIterator<Item = Step>) -> State {
        steps.into_iter().fold(state, |state, step| self.rules.take(&state, step).unwrap_or(state))
    }

    /// Lets the mounted disks do all they can, and forces a takeover where that is not enough.
    fn has_way_out(&self, state: &State) -> bool {
        let left = Bounds { swaps: 0, crashes: 0, elections: 4, writes: 1, forces: 1, resets: 0 };
        let each =
            |steps: &'static [fn(u8) -> Step]| steps.iter().flat_map(move |step| state.running().map(step));
        let settle = || each(&[Step::Learn, Step::TakeOver, Step::Campaign, Step::Campaign, Step::Replicate]);
        let force = each(&[Step::Force]).chain([Step::Record(0)]);
        let steps = settle().chain(force).chain(settle()).chain(each(&[Step::Write]));
        self.after(State { left, ..state.clone() }, steps).left.writes == 0
    }
}

impl Model for Partition {
    type State = State;
    type Action = Step;

    /// The founders have registered, and the first one leads.
    fn init_states(&self) -> Vec<State> {
        let blank = State {
            replicas: self.replicas,
            disks: Default::default(),
            mounted: [0, 1],
            assigned: [0, 1],
            takeover: None,
            proposals: Vec::new(),
            acknowledged: Vec::new(),
            epoch: 0,
            went_back: false,
            led_empty: false,
            left: self.bounds,
        };
        let founding = [Step::Register(0), Step::Register(1), Step::Campaign(0), Step::Replicate(0)];
        let founded = self.after(blank, founding);
        vec![State { left: self.bounds, ..founded }]
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        steps.extend((0..DISKS).map(Step::Mount));
        steps.extend((0..state.proposals.len()).map(Step::Record));
        for disk in state.running() {
            let of_disk = [Step::Register, Step::Learn, Step::Campaign, Step::Write, Step::Replicate];
            let more = [Step::Reconfigure, Step::Propose, Step::Force, Step::TakeOver];
            steps.extend(of_disk.iter().chain(&more).map(|step| step(disk)));
            steps.extend([Step::Kill(disk), Step::LosePower(disk), Step::Reset(disk)]);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        self.rules.take(state, step)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        vec![
            Property::always(KEPT, |_, state: &State| state.running().all(|disk| keeps(state, disk))),
            Property::always(IN_ORDER, |_, state: &State| !state.went_back),
            Property::always(MATCHING, |_, state: &State| logs_match(state)),
            Property::always(NOT_EMPTY, |_, state: &State| !state.led_empty),
            Property::always(WAY_OUT, |model: &Self, state: &State| {
                // Every other state leads to one of these.
                let is_informed = |disk| state.disk(disk).serves && state.disk(disk).knows == state.takeover;
                let is_quiet = state.proposals.is_empty() && state.running().all(is_informed);
                model.rules.without.is_some() || !is_quiet || model.has_way_out(state)
            }),
            Property::sometimes(BY_ITSELF, |_, state: &State| {
                let is_new = |disk| disk >= 2 && state.voters(disk).iter().all(|voter| voter >= 2);
                let leads = state.running().any(|disk| state.disk(disk).leads && is_new(disk));
                leads && state.takeover.is_some_and(|last| !last.forced) && !state.acknowledged.is_empty()
            }),
        ]
    }
}

fn keeps(state: &State, disk: u8) -> bool {
    let leader = state.disk(disk);
    let takes_records = leader.serves && state.is_ready(disk);
    // The records of a later leader are not its concern: it can't commit any more.
    let mut earlier = state.acknowledged.iter().filter(|entry| entry.term <= leader.term);
    !takes_records || earlier.all(|entry| leader.log.contains(entry))
}

fn logs_match(state: &State) -> bool {
    let differ = |(one, other): (&Entry, &Entry)| one.term == other.term && one != other;
    let pairs = state.disks.iter().flat_map(|one| state.disks.iter().map(move |other| (one, other)));
    pairs.into_iter().all(|(one, other)| !one.log.iter().zip(&other.log).any(differ))
}

fn steps_of(path: stateright::Path<State, Step>) -> String {
    let step = |(state, step): (State, Option<Step>)| {
        let ends: Vec<_> = state.disks.iter().map(Disk::last).collect();
        format!("  logs end at {ends:?}, then {step:?}\n")
    };
    path.into_vec().into_iter().map(step).collect()
}

/// Checks every history within the bounds. Returns whether one replaces both founders without force.
fn holds(replicas: usize, bounds: Bounds) -> bool {
    let model = Partition { replicas, bounds, rules: Rules { without: None } };
    let checker = model.checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    for property in [KEPT, IN_ORDER, MATCHING, NOT_EMPTY, WAY_OUT] {
        if let Some(path) = checker.discovery(property) {
            panic!("violated: {property}\n{}", steps_of(path));
        }
    }
    println!("{} states", checker.unique_state_count());
    checker.discovery(BY_ITSELF).is_some()
}

fn is_needed(rule: Rule, replicas: usize, bounds: Bounds, property: &'static str) {
    let model = Partition { replicas, bounds, rules: Rules { without: Some(rule) } };
    let violated = HasDiscoveries::AnyOf(BTreeSet::from([property]));
    let checker = model.checker().finish_when(violated).spawn_bfs().join();
    let path = checker.discovery(property).unwrap_or_else(|| panic!("{property:?} holds without {rule:?}"));
    println!("without {rule:?}:\n{}", steps_of(path));
}

#[test]
fn two_replicas_lose_nothing_while_disks_are_replaced_and_come_back() {
    assert!(holds(2, CALM), "never reached: {BY_ITSELF}");
}

#[test]
fn two_replicas_lose_nothing_that_a_sound_one_has() {
    holds(2, CRASH);
}

#[test]
fn force_loses_only_what_the_running_disks_lack() {
    holds(2, FORCE);
}

#[test]
fn one_replica_waits_for_the_operator() {
    assert!(!holds(1, ALONE));
}

#[test]
fn each_condition_for_a_takeover_without_force_is_needed() {
    is_needed(Rule::Voter, 2, CALM, KEPT);
    is_needed(Rule::NotAway, 2, CALM, KEPT);
    is_needed(Rule::NotJoint, 2, CRASH, KEPT);
    is_needed(Rule::Sound, 2, CRASH, KEPT);
    is_needed(Rule::StillSound, 2, CRASH, KEPT);
}

#[test]
fn force_must_not_overtake_a_takeover() {
    is_needed(Rule::OneAtATime, 2, FORCE, KEPT);
}

#[test]
fn a_disk_that_returns_must_wait() {
    is_needed(Rule::SupersededWaits, 1, ALONE, KEPT);
    is_needed(Rule::LearnsBeforeServing, 1, ALONE, IN_ORDER);
}

#[test]
fn a_replica_that_was_reset_waits_for_a_leader_or_the_operator() {
    holds(1, Bounds { crashes: 1, ..RESET });
    holds(2, Bounds { resets: 1, ..RESET });
    holds(2, Bounds { swaps: 0, ..RESET });
}

#[test]
fn each_part_of_a_reset_is_needed() {
    is_needed(Rule::ResetForgetsMembers, 1, RESET, NOT_EMPTY);
    is_needed(Rule::ResetIsRecovering, 2, RESET, KEPT);
}
