//! The options of a run.

use std::path::PathBuf;
use std::time::Duration;

use super::fault::Fault;

/// The load of a run.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Mode {
    /// Producers, consumers, consumer groups and a compacted topic
    Plain,
    /// Also workers that copy inputs in transactions; each input must come out exactly once
    Transactions,
}

/// Options of a run.
#[derive(Debug, Clone)]
pub struct ChaosOptions {
    /// The `helix-server` to run.
    pub binary: PathBuf,
    /// Directory for logs and data; emptied first, removed at the end unless a check failed.
    pub directory: PathBuf,
    /// The load.
    pub mode: Mode,
    /// Whether nodes join and leave, and partitions move, during the faults.
    pub moves: bool,
    /// The number of nodes: 3 or 5. With moves, up to two more.
    pub nodes: u32,
    /// `--write-durability`.
    pub write_durability: String,
    /// No new fault starts after this time.
    pub duration: Duration,
    /// No new fault starts after every kind of fault has occurred this many times.
    pub rounds: Option<usize>,
    /// The seed of the schedule.
    pub seed: u64,
    /// The faults to inject.
    pub faults: Vec<Fault>,
    /// The mean duration of a fault; each lasts between half and one and a half times as long.
    pub fault: Duration,
    /// The time between a recovery and the next fault.
    pub calm: Duration,
    /// The rate of all producers together.
    pub messages_per_second: u32,
    /// Size of each message in bytes.
    pub message_size: usize,
    /// A file for all events, one line of JSON each.
    pub history: Option<PathBuf>,
}

impl ChaosOptions {
    /// The number of nodes that may join.
    pub(super) const fn spares(&self) -> u32 {
        if self.moves { 2 } else { 0 }
    }
}
