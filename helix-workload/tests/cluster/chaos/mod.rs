//! Runs every fault that can be injected on this machine once. No acknowledged message is lost, no message
//! fails, the replicas are equal, the cluster recovers fully after each fault, and committed offsets of
//! consumer groups remain. Times are measured and printed, but not asserted. Shorter runs add
//! transactions and moves.
//!
//! `HELIX_ROUNDS` sets the number of rounds (default 1), `HELIX_SEED` repeats a schedule, and
//! `HELIX_WRITE_DURABILITY` sets the mode (default `replication-only`). `helix-workload chaos` does the same
//! for any length of time.

mod growth;

use std::path::PathBuf;
use std::time::Duration;

use helix_workload::chaos::fault::Fault;
use helix_workload::chaos::report::Report;
use helix_workload::chaos::{self, ChaosOptions, Mode, page};
use helix_workload::progress::{Progress, line};
use helix_workload::server_binary::server_binary;

use crate::support::{OrPanic, variable};

/// Injects each of the faults, and fails on any violation.
fn run(name: &str, mode: Mode, faults: &[Fault], messages_per_second: u32) -> Report {
    let directory = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(name);
    let page_file = directory.with_extension("html");
    let rounds: usize = variable("HELIX_ROUNDS", 1);
    let options = ChaosOptions {
        binary: server_binary().or_panic(),
        directory: directory.clone(),
        mode,
        moves: faults == Fault::OF_MOVES,
        nodes: 3,
        write_durability: variable("HELIX_WRITE_DURABILITY", "replication-only".to_owned()),
        // The number of rounds ends the run. This limit is never reached on a machine that works.
        duration: Duration::from_secs(3600),
        rounds: Some(rounds),
        seed: variable("HELIX_SEED", rand::random()),
        faults: faults.to_vec(),
        fault: Duration::from_secs(2),
        // Workers need longer than producers to get going again.
        calm: Duration::from_secs(if mode == Mode::Transactions { 5 } else { 1 }),
        messages_per_second,
        message_size: 400,
        history: Some(directory.with_extension("jsonl")),
    };
    line(&format!("seed {}", options.seed));
    let report = chaos::run(&options, Progress::Lines).or_panic();
    std::fs::write(&page_file, page::render(&report).or_panic()).or_panic();
    line(&format!("\n{report}\nHTML page: {}", page_file.display()));
    let expected = rounds * (faults.len() - report.skipped.len());
    assert!(report.violations.is_empty(), "{}", report.violations.join("\n"));
    assert_eq!(report.episodes.len(), expected, "every fault that is possible on this machine was injected");
    report
}

#[test]
fn every_fault_is_survived() {
    let report = run("chaos", Mode::Plain, &Fault::ALL, 2_000);
    let groups = &report.groups.counts;
    assert!(groups.looks > 0 && groups.commits > 0 && groups.assignments > 0, "{report}");
    assert!(groups.described > 0 && groups.delivered > 0, "{report}");
    assert!(groups.migrations_to_consumer > 0 && groups.migrations_to_classic > 0, "{report}");
    assert!(report.acknowledged > 0 && report.read > 0 && report.replicas.entries > 0, "{report}");
}

#[test]
fn transactions_copy_each_input_once() {
    let faults =
        [Fault::LeaderKilled, Fault::NodePaused, Fault::NodeCutOff, Fault::DiskWiped, Fault::AllKilled];
    let report = run("chaos-transactions", Mode::Transactions, &faults, 400);
    let counts = &report.transactions.as_ref().expect("the mode has transactions").counts;
    assert!(counts.committed > 0 && counts.aborted > 0 && counts.read > 0, "{report}");
}

#[test]
fn moves_survive_kills_of_sources_targets_and_the_metadata_leader() {
    let report = run("chaos-moves", Mode::Plain, &Fault::OF_MOVES, 400);
    let moves = report.moves.as_ref().expect("the run has moves");
    assert!(moves.joined > 0 && moves.drained > 0, "{report}");
    assert!(moves.reassignments > 0 && moves.cancellations > 0, "{report}");
    assert!(moves.sources_killed > 0 && moves.targets_killed > 0, "{report}");
    assert!(moves.metadata_leaders_killed > 0 && moves.is_at_rest, "{report}");
}
