//! Simulates a cluster of production nodes in one thread. A seed decides network, disks and clocks, with
//! faults of every kind, and every guarantee is checked at every step.
//!
//! `scripts/simulate` runs as many schedules as you like, or a single one with its log. For these tests,
//! `HELIX_SEEDS=A..B` selects the seeds and `HELIX_STEPS` the length of each schedule.

mod clients;
mod coverage;
mod creation;
mod crowd;
mod epilogue;
mod explore;
mod faults;
mod fleet;
mod job_faults;
mod machine;
mod network;
mod operator;
mod plan;
mod process;
mod promise;
mod scripted;
mod sickness;
mod sizes;
mod store;
mod swarm;
mod via_store;
mod witness;
mod world;

use std::ops::Range;

/// The seeds of every test run. Each kind of fault is the focus of several.
const SEEDS: Range<u64> = 0..84;
/// As large as the new seeds of `scripts/simulate`. Random ones could fail a change that has no fault.
const LARGE_SEEDS: Range<u64> = 1 << 47..(1 << 47) + 5;

fn variable<T: std::str::FromStr>(name: &str) -> Option<T> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a valid value")))
}

fn explore(seeds: Range<u64>) -> explore::Summary {
    let steps = variable("HELIX_STEPS").unwrap_or(explore::STEPS);
    let summary = explore::run_all(seeds, steps, None, |seed, outcome| {
        if let Some(verdict) = &outcome.verdict {
            eprintln!("seed {seed}: {verdict}; to replay it: scripts/simulate --seed {seed} --steps {steps}");
        }
    });
    eprintln!("{summary}");
    assert!(summary.broken.is_empty(), "{:#?}", summary.broken);
    summary
}

#[test]
fn schedules_break_no_promise() {
    let seeds = variable::<String>("HELIX_SEEDS").map(|text| explore::parse_seeds(&text));
    let is_standard = seeds.is_none() && variable::<u64>("HELIX_STEPS").is_none();
    let mut summary =
        explore(seeds.map_or(SEEDS, |seeds| seeds.unwrap_or_else(|error| panic!("HELIX_SEEDS: {error}"))));
    if is_standard {
        summary.seen.add(&explore(fleet::DIR_SEEDS.start..fleet::DIR_SEEDS.start + 16).seen);
        summary.seen.add(&explore(swarm::SWARM_SEEDS.start..swarm::SWARM_SEEDS.start + 12).seen);
    }
    let missing = summary.seen.missing();
    assert!(
        !is_standard || missing.is_empty(),
        "no schedule reaches {missing:?}: make the plans reach them more often"
    );
}

#[test]
fn large_seeds_break_no_promise() {
    explore(LARGE_SEEDS);
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    for seed in SEEDS.take(4) {
        let [first, second] = [explore::run(seed, explore::STEPS), explore::run(seed, explore::STEPS)];
        assert_eq!(first.fingerprint, second.fingerprint, "seed {seed}: {first:#?} and {second:#?}");
        assert_eq!(first.steps, second.steps);
    }
}
