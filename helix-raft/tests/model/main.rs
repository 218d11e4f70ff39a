//! A model of the protocol, searched exhaustively with `stateright`: appends, acknowledgements, commits,
//! crashes and recovery.
//!
//! Unlike all other tests it runs no production code but checks the *rules*. Within its bounds the search
//! covers every history of three replicas, or of four where one is replaced. Each rule in `rules.rs` can be
//! removed, and then an entry must get lost. `election.rs`, `replication.rs` and `faults.rs` define the steps
//! and explain why they may be as large as they are. There is no time: any step may happen at any moment.
//!
//! `HELIX_MODEL="terms=4 entries=4 writes=3 process=1 machine=2 disk=1" cargo test --release -p helix-raft
//! --test model` extends the search. Each bound is optional and applies to every model with all rules.
//! `--nocapture` prints the number of states, and a history that loses an entry for each removed rule.

mod directories;
mod election;
mod faults;
mod protocol;
mod replication;
mod rules;
mod state;
mod step;
mod wal;

use std::collections::BTreeSet;
use std::fmt::Write;

use protocol::{
    ACKNOWLEDGED, AGREED, COPY_LEFT, KEPT, ONE_LEADER, REFILLED, REPLACED, UNCLEAN, UNCLEAN_KEEPS,
    VERIFIED_AGAIN,
};
use rules::{Rule, Setup};
use state::{Faults, Set, State};
use stateright::{Checker, HasDiscoveries, Model};
use step::Step;

const NO_FAULTS: Faults = Faults { process: 0, machine: 0, disk: 0 };

/// Three voters; one process and one machine crash.
const CRASHES: Setup = Setup {
    without: None,
    fsync: false,
    replacement: false,
    directories: false,
    prelude: &[],
    one_leader: true,
    symmetric: true,
    terms: 3,
    entries: 3,
    writes: 2,
    faults: Faults { process: 1, machine: 1, disk: 0 },
};

/// As many machines crash as there are, so that recovery needs every voter.
const POWER_LOSS: Setup = Setup { writes: 1, faults: Faults { machine: 3, ..NO_FAULTS }, ..CRASHES };

/// A voter that may lose its disk is replaced while a machine crashes.
const REPLACEMENT: Setup = Setup {
    replacement: true,
    terms: 2,
    entries: 5,
    writes: 0,
    faults: Faults { machine: 1, disk: 1, ..NO_FAULTS },
    ..CRASHES
};

/// Every machine crashes, but data is synced before it counts.
const FSYNC: Setup = Setup { fsync: true, writes: 2, ..POWER_LOSS };

/// Two log directories fail. A third failure could take the last unsynced copy of an entry.
const DIRECTORIES: Setup = Setup {
    directories: true,
    one_leader: false,
    terms: 2,
    entries: 2,
    faults: Faults { machine: 2, ..NO_FAULTS },
    ..CRASHES
};

/// One directory fails, and an operator declares one lost.
const DECLARED: Setup = Setup { faults: Faults { machine: 1, disk: 1, ..NO_FAULTS }, ..DIRECTORIES };

fn with(setup: &Setup, faults: Faults) -> Setup {
    Setup { faults, ..setup.clone() }
}

/// `setup` with the bounds in `HELIX_MODEL`.
fn enlarged(mut setup: Setup) -> Setup {
    let bounds = std::env::var("HELIX_MODEL").unwrap_or_default();
    for bound in bounds.split_whitespace() {
        let parsed = bound.split_once('=').and_then(|(name, value)| Some((name, value.parse().ok()?)));
        let (name, value) = parsed.expect("HELIX_MODEL is a list like: terms=4 machine=2");
        *match name {
            "terms" => &mut setup.terms,
            "entries" => &mut setup.entries,
            "writes" => &mut setup.writes,
            "process" => &mut setup.faults.process,
            "machine" => &mut setup.faults.machine,
            "disk" => &mut setup.faults.disk,
            _ => panic!("HELIX_MODEL knows no bound named {name}"),
        } = value;
    }
    setup
}

/// Checks that no history within the bounds loses anything, and that each state in `reached` occurs.
fn holds(setup: Setup, reached: &[&'static str]) {
    let checker = enlarged(setup).checker().finish_when(HasDiscoveries::AnyFailures).spawn_bfs().join();
    for property in [KEPT, AGREED, ONE_LEADER, COPY_LEFT] {
        if let Some(path) = checker.discovery(property) {
            panic!("violated: {property}\\n{}", describe(path.into_vec()));
        }
    }
    for property in reached {
        assert!(checker.discovery(property).is_some(), "never reached: {property}");
    }
    println!("{} states, {} steps between them", checker.unique_state_count(), checker.state_count());
}

/// Checks that an acknowledged entry gets lost without `rule`.
fn is_needed(rule: Rule, setup: &Setup) {
    let setup = Setup { without: Some(rule), symmetric: false, ..setup.clone() };
    let lost = HasDiscoveries::AnyOf(BTreeSet::from([KEPT, COPY_LEFT]));
    let checker = setup.checker().finish_when(lost).spawn_bfs().join();
    let states = checker.unique_state_count();
    let path = checker.discovery(KEPT).or_else(|| checker.discovery(COPY_LEFT));
    let path = path.unwrap_or_else(|| panic!("nothing is lost without {rule:?} in {states} states"));
    println!("without {rule:?}, after {states} states:\n{}", describe(path.into_vec()));
}

/// A history as text, with one step per line and the states between them.
fn describe(history: Vec<(State, Option<Step>)>) -> String {
    let mut text = String::new();
    for (state, step) in history {
        for (id, replica) in state.replicas.iter().enumerate() {
            let role = match &replica.leading {
                _ if replica.lost => " lost".to_owned(),
                _ if replica.directory.offline => " offline".to_owned(),
                Some(leading) => format!(" leads, commit {}", leading.commit),
                None if replica.recovering => " recovering".to_owned(),
                None => String::new(),
            };
            let _ = write!(text, "  {id}: term {} {:?}{role};", replica.term, replica.wal.log());
        }
        let _ = writeln!(text);
        if let Some(step) = step {
            let _ = writeln!(text, "{step:?}");
        }
    }
    text
}

// -----------------------------------------------------------------------------------------------------------
// With all rules

#[test]
fn crashes_of_a_minority_lose_nothing() {
    holds(CRASHES, &[ACKNOWLEDGED, VERIFIED_AGAIN]);
}

#[test]
fn a_power_loss_keeps_every_entry_that_a_voter_still_holds() {
    holds(POWER_LOSS, &[ACKNOWLEDGED, VERIFIED_AGAIN, UNCLEAN, UNCLEAN_KEEPS]);
}

#[test]
fn processes_may_crash_during_an_unclean_recovery() {
    let faults = Faults { process: 1, machine: 2, ..NO_FAULTS };
    holds(with(&POWER_LOSS, faults), &[VERIFIED_AGAIN, UNCLEAN, UNCLEAN_KEEPS]);
}

#[test]
fn replacing_a_disk_loses_nothing() {
    holds(REPLACEMENT, &[ACKNOWLEDGED, VERIFIED_AGAIN, REPLACED]);
}

#[test]
fn synced_entries_survive_every_power_loss() {
    holds(FSYNC, &[ACKNOWLEDGED]);
}

#[test]
fn refills_lose_nothing() {
    holds(DIRECTORIES, &[REFILLED]);
    holds(Setup { fsync: true, ..with(&DIRECTORIES, POWER_LOSS.faults) }, &[REFILLED]);
}

#[test]
fn declaring_a_directory_lost_keeps_what_the_others_hold() {
    holds(DECLARED, &[VERIFIED_AGAIN, UNCLEAN_KEEPS]);
}

#[test]
fn old_leaders_change_nothing() {
    let faults = Faults { machine: 1, ..NO_FAULTS };
    holds(Setup { one_leader: false, ..with(&CRASHES, faults) }, &[ACKNOWLEDGED, VERIFIED_AGAIN]);
}

/// Only the votes of recovering replicas must not count. Their acknowledgements do not count either, because
/// that is simpler to reason about. But counting them would lose nothing: the leader drops old
/// acknowledgements when it sets the index that the replica must match, and the replica is verified once it
/// holds that index.
#[test]
fn counting_acks_of_recovering_replicas_would_be_harmless() {
    holds(Setup { without: Some(Rule::RecoveringAcksDoNotCount), ..CRASHES }, &[VERIFIED_AGAIN]);
}

// -----------------------------------------------------------------------------------------------------------
// Without one rule

#[test]
fn incarnations_are_needed() {
    is_needed(Rule::Incarnations, &with(&CRASHES, Faults { machine: 1, ..NO_FAULTS }));
}

#[test]
fn an_entry_of_the_own_term_before_verification_is_needed() {
    is_needed(Rule::OwnTermBeforeVerification, &with(&CRASHES, Faults { machine: 1, ..NO_FAULTS }));
}

#[test]
fn a_lasting_recovering_mark_is_needed() {
    is_needed(Rule::RecoveringMarkLasts, &CRASHES);
}

#[test]
fn a_new_id_for_a_blank_disk_is_needed() {
    is_needed(Rule::BlankIsNewReplica, &with(&CRASHES, Faults { disk: 1, ..NO_FAULTS }));
}

#[test]
fn leaving_out_the_votes_of_recovering_replicas_is_needed() {
    is_needed(Rule::RecoveringVotesDoNotCount, &with(&CRASHES, Faults { machine: 1, ..NO_FAULTS }));
}

#[test]
fn every_voter_is_needed() {
    is_needed(Rule::EveryVoter, &with(&CRASHES, Faults { machine: 1, ..NO_FAULTS }));
}

#[test]
fn storing_the_log_before_winning_is_needed() {
    is_needed(Rule::WinnerHasStored, &CRASHES);
}

#[test]
fn syncing_term_and_vote_is_needed() {
    is_needed(Rule::HardStateSynced, &with(&CRASHES, Faults { machine: 2, ..NO_FAULTS }));
}

#[test]
fn writing_before_acknowledging_is_needed() {
    is_needed(Rule::WrittenBeforeAcknowledged, &with(&CRASHES, Faults { process: 1, ..NO_FAULTS }));
}

#[test]
fn writing_on_append_is_needed() {
    is_needed(Rule::WrittenOnAppend, &with(&CRASHES, Faults { process: 1, ..NO_FAULTS }));
}

#[test]
fn founding_by_all_nodes_is_needed() {
    is_needed(Rule::AllBlankToFound, &with(&CRASHES, Faults { disk: 2, ..NO_FAULTS }));
}

#[test]
fn committing_only_in_the_own_term_is_needed() {
    is_needed(Rule::OwnTermCommits, &Setup { terms: 4, writes: 1, ..with(&CRASHES, NO_FAULTS) });
}

#[test]
fn joint_consensus_is_needed() {
    is_needed(Rule::JointConsensus, &with(&REPLACEMENT, NO_FAULTS));
}

/// The search begins when the new replica is a learner.
#[test]
fn syncing_configurations_is_needed() {
    const fn send(to: u8, through: u8) -> Step {
        Step::Send { leader: 0, to, through }
    }
    const LEARNER: &[Step] = &[
        send(1, 1),
        Step::Commit { leader: 0, through: 1, holders: Set::of(0).with(1) },
        Step::ChangeMembership { leader: 0 },
        send(1, 2),
        send(2, 2),
        send(3, 2),
        Step::Commit { leader: 0, through: 2, holders: Set::of(0).with(1) },
    ];
    let faults = Faults { machine: 2, ..NO_FAULTS };
    let setup = Setup { prelude: LEARNER, entries: 3, ..with(&REPLACEMENT, faults) };
    is_needed(Rule::ConfigurationsSynced, &setup);
}

#[test]
fn each_condition_for_a_refill_is_needed() {
    let short = Setup { writes: 1, ..DIRECTORIES };
    is_needed(Rule::ReadyBeforeConsent, &short);
    is_needed(Rule::OthersHoldCommitted, &short);
    is_needed(Rule::ConfirmedBeforeConsent, &short);
    is_needed(Rule::ConsentForgetsProgress, &DIRECTORIES);
    is_needed(Rule::ConsentEndsWithProcess, &DIRECTORIES);
}

#[test]
fn each_part_of_a_reset_is_needed() {
    let setup = with(&DECLARED, Faults { disk: 1, ..NO_FAULTS });
    is_needed(Rule::ResetIsRecovering, &setup);
    is_needed(Rule::ResetKeepsVote, &setup);
}
