//! Tests the guarantees table of acknowledgements cell by cell: with only the faults of one cell, nothing may
//! be lost.

use crate::explore::{self, STEPS, Summary};
use crate::faults::Fault;
use crate::plan::{FewReplicas, Plan};
use crate::witness::Path;

/// Schedules for each cell.
const SEEDS: u64 = 6;

/// A minority of machines loses power, page cache or disk.
const A_MINORITY_OF_MACHINES: &[(Fault, u32)] =
    &[(Fault::Power, 5), (Fault::DiskLost, 1), (Fault::TornWrite, 1)];
/// Every process is killed at once, and started again in any order.
const EVERY_PROCESS: &[(Fault, u32)] = &[(Fault::KillAll, 1)];
/// Every machine loses power at once.
const EVERY_MACHINE: &[(Fault, u32)] = &[(Fault::PowerEverywhere, 1)];

fn run(synced: bool, harsh: bool, faults: &'static [(Fault, u32)]) -> Summary {
    let plan = |seed| Plan {
        synced,
        harsh,
        may_lose: false,
        faults: faults.to_vec(),
        few_replicas: None,
        shrinking: crate::plan::Shrinking::None,
        ..Plan::new(seed, STEPS)
    };
    explore::run_plans(0..SEEDS, plan, None, |seed, outcome| {
        if let Some(verdict) = &outcome.verdict {
            eprintln!("seed {seed}: {verdict}");
        }
    })
}

fn is_kept(synced: bool, faults: &'static [(Fault, u32)]) {
    let summary = run(synced, false, faults);
    eprintln!("{summary}");
    assert!(summary.broken.is_empty(), "{:#?}", summary.broken);
    assert!(summary.acknowledged > 0 && summary.seen.count(Path::Crash) > SEEDS, "{summary}");
}

#[test]
fn replication_only_survives_the_loss_of_a_minority_of_machines() {
    is_kept(false, A_MINORITY_OF_MACHINES);
}

#[test]
fn replication_only_survives_the_end_of_every_process() {
    is_kept(false, EVERY_PROCESS);
}

#[test]
fn fsync_survives_the_loss_of_a_minority_of_machines() {
    is_kept(true, A_MINORITY_OF_MACHINES);
}

#[test]
fn fsync_survives_the_end_of_every_process() {
    is_kept(true, EVERY_PROCESS);
}

#[test]
fn fsync_survives_the_power_loss_of_every_machine() {
    is_kept(true, EVERY_MACHINE);
}

/// What is not guaranteed is lost here, which proves that these tests would notice a loss.
#[test]
fn replication_only_does_not_survive_the_power_loss_of_every_machine() {
    let summary = run(false, true, EVERY_MACHINE);
    assert!(!summary.broken.is_empty(), "{summary}");
}

/// The last transactions may be lost then, but each schedule ends only once none is open.
#[test]
fn no_transaction_hangs_after_the_power_loss_of_most_machines() {
    let plan = |seed| Plan {
        nodes: 5,
        spares: 0,
        synced: false,
        harsh: true,
        may_lose: true,
        faults: EVERY_MACHINE.to_vec(),
        releases: None,
        sickness: None,
        few_replicas: None,
        shrinking: crate::plan::Shrinking::None,
        moves_pause_ms: None,
        transactors: vec![false, true],
        ..Plan::new(seed, STEPS)
    };
    let summary = explore::run_plans(0..3 * SEEDS, plan, None, |_, _| {});
    assert!(summary.broken.is_empty(), "{:#?}", summary.broken);
    assert!(summary.seen.count(Path::UncleanRecovery) > 0, "{summary}");
}

/// The operator only starts partitions with one replica again. Any loss in the others is a violation.
#[test]
fn two_replicas_continue_by_themselves_after_a_disk_is_replaced() {
    const FAULTS: &[(Fault, u32)] = &[(Fault::DiskLost, 3), (Fault::Kill, 2), (Fault::Isolate, 1)];
    let few_replicas = Some(FewReplicas { of_groups: 2, forced_up_to: 1 });
    let plan = |seed| Plan {
        may_lose: false,
        faults: FAULTS.to_vec(),
        few_replicas,
        spares: 0,
        shrinking: crate::plan::Shrinking::None,
        moves_pause_ms: None,
        ..Plan::new(seed, STEPS)
    };
    let summary = explore::run_plans(0..SEEDS, plan, None, |_, _| {});
    assert!(summary.broken.is_empty(), "{:#?}", summary.broken);
    let [all, forced] = [Path::Takeover, Path::ForcedTakeover].map(|path| summary.seen.count(path));
    assert!(all > forced && forced > 0, "{summary}");
}
