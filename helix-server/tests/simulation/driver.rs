//! The program of `scripts/simulate`: runs schedules for a given time.

mod clients;
mod coverage;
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
mod replay;
mod sickness;
mod sizes;
mod store;
mod swarm;
mod via_store;
mod witness;
mod world;

use std::io::{IsTerminal, stderr};
use std::ops::Range;
use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use explore::Summary;
use indicatif::{ProgressBar, ProgressStyle};
use parking_lot::Mutex;
use rand::RngExt;
use world::Outcome;

/// Without a terminal, a line reports the progress this often.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// This many schedules must reach every path that is counted.
const ENOUGH_SCHEDULES: u64 = 500;

/// Simulates a cluster of production nodes.
#[derive(Debug, Parser)]
#[command(name = "simulate")]
struct Arguments {
    /// Run new seeds for this many minutes [default: 1]
    #[arg(long, conflicts_with_all = ["seeds", "seed"])]
    minutes: Option<f64>,
    /// Run the seeds from A to B-1: A..B
    #[arg(long, value_parser = explore::parse_seeds, conflicts_with = "seed")]
    seeds: Option<Range<u64>>,
    /// Run one seed and show its log (RUST_LOG sets the detail)
    #[arg(long)]
    seed: Option<u64>,
    /// Stop at the first seed that breaks a guarantee, and only print how long that took
    #[arg(long)]
    first: bool,
    /// The length of each schedule, in steps
    #[arg(long, default_value_t = explore::STEPS)]
    steps: u64,
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    if let Some(seed) = arguments.seed {
        return verdict(replay::replay(seed, arguments.steps).verdict.is_none());
    }
    if let (true, Some(seeds)) = (arguments.first, &arguments.seeds) {
        return find_first(seeds.clone(), arguments.steps);
    }
    let summary = match arguments.seeds {
        Some(seeds) => {
            let count = seeds.end.saturating_sub(seeds.start);
            explore(seeds, arguments.steps, None, Some(count))
        }
        None => {
            let deadline = Instant::now() + Duration::from_secs_f64(arguments.minutes.unwrap_or(1.0) * 60.0);
            let first = u64::from(rand::rng().random::<u32>()) << 16;
            eprintln!("seeds from {first} on");
            explore(first..u64::MAX, arguments.steps, Some(deadline), None)
        }
    };
    println!("{summary}");
    for (seed, broken) in &summary.broken {
        println!("seed {seed}: {broken}\n    scripts/simulate --seed {seed} --steps {}", arguments.steps);
    }
    let missing = if summary.schedules < ENOUGH_SCHEDULES { Vec::new() } else { summary.seen.missing() };
    if !missing.is_empty() {
        println!("no schedule reaches {missing:?}");
    }
    verdict(summary.broken.is_empty() && missing.is_empty())
}

/// Prints for `scripts/planted` how many schedules and seconds it takes to find a violation, and which one.
fn find_first(seeds: Range<u64>, steps: u64) -> ExitCode {
    let started = Instant::now();
    for seed in seeds.clone() {
        if let Some(broken) = explore::run(seed, steps).verdict {
            let (schedules, seconds) = (seed - seeds.start + 1, started.elapsed().as_secs_f64());
            println!("{schedules}\t{seconds:.1}\t{}", broken.lines().next().unwrap_or_default());
            return ExitCode::SUCCESS;
        }
    }
    println!("nothing found in {} schedules", seeds.end - seeds.start);
    ExitCode::FAILURE
}

fn verdict(kept: bool) -> ExitCode {
    if kept { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn explore(seeds: Range<u64>, steps: u64, deadline: Option<Instant>, count: Option<u64>) -> Summary {
    let progress = Progress::new(count);
    let summary = explore::run_all(seeds, steps, deadline, |seed, outcome| progress.ended(seed, outcome));
    progress.bar.finish_and_clear();
    summary
}

/// Shows the progress as a bar on a terminal, and as lines otherwise.
struct Progress {
    bar: ProgressBar,
    count: Option<u64>,
    /// The time of the last line, and the number of schedules so far.
    reported: Option<Mutex<(Instant, u64)>>,
}

impl Progress {
    fn new(count: Option<u64>) -> Self {
        let terminal = stderr().is_terminal();
        let bar = match (terminal, count) {
            (false, _) => ProgressBar::hidden(),
            (true, Some(count)) => ProgressBar::new(count),
            (true, None) => ProgressBar::no_length(),
        };
        let template = match count {
            Some(_) => "schedules [{bar:40}] {human_pos}/{human_len}  {per_sec}  eta {eta}  {msg}",
            None => "schedules {spinner} {human_pos}  {per_sec}  {elapsed}  {msg}",
        };
        bar.set_style(
            ProgressStyle::with_template(template).expect("a valid template").progress_chars("=> "),
        );
        Self { bar, count, reported: (!terminal).then(|| Mutex::new((Instant::now(), 0))) }
    }

    fn ended(&self, seed: u64, outcome: &Outcome) {
        self.bar.inc(1);
        if let Some(broken) = &outcome.verdict {
            self.bar.suspend(|| eprintln!("seed {seed}: {broken}"));
        }
        let Some(reported) = &self.reported else { return };
        let mut reported = reported.lock();
        reported.1 += 1;
        if reported.0.elapsed() >= LINE_INTERVAL {
            reported.0 = Instant::now();
            let of = self.count.map_or_else(String::new, |count| format!(" of {count}"));
            eprintln!("{}{of} schedules", reported.1);
        }
    }
}
