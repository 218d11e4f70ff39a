//! Measures a table of workloads on Helix and on Apache Kafka in turn, in one run. The page shows the figures
//! of that run alone. The terminal also shows how they compare with the developers' targets.
//!
//! * `row` defines what a row is, `rows` lists all rows, and the modules `rows_*` measure them;
//! * `clusters` runs the clusters to measure, `producer_load` runs librdkafka producers on them, and
//!   `end_to_end` a producer with consumers;
//! * `transaction_load` runs transactions and their consumer, and `ledger` checks what that reads;
//! * `full_memory` fills the machine's memory first, so that no system is measured on memory that was never
//!   used before, and `removals` waits until the topics of the last measurement are gone;
//! * `disk_writes` counts what brokers write to disk for a load, and `page_cache` makes their files cold or
//!   warm;
//! * `storm_requests` has a request for each API;
//! * `ladder` has the steps of that row, and `affinity` confines its brokers and clients to a core each;
//! * `figures` names all figures, and `results` stores them and calculates ratios of figures of the same
//!   round;
//! * `page` and `plot` write the page, with `ladder_table` and `ladder_plot` for that row.
//!
//! A row with an invalid result (a failed message, or contents that differ) has an error instead of figures,
//! and the run fails. A missed target does not fail the run: the machine may be busy.

mod affinity;
mod clusters;
mod disk_writes;
mod end_to_end;
mod error;
mod figures;
mod full_memory;
mod ladder;
mod ladder_plot;
mod ladder_table;
mod ledger;
mod page;
mod page_cache;
mod plot;
mod probe;
mod producer_load;
mod removals;
mod results;
mod row;
mod rows;
mod rows_backlog;
mod rows_compaction;
mod rows_consumers;
mod rows_coordinator_kill;
mod rows_groups;
mod rows_java;
mod rows_kafka_tools;
mod rows_ladder;
mod rows_large_group;
mod rows_latency;
mod rows_load;
mod rows_partitions;
mod rows_read;
mod rows_retention;
mod rows_start;
mod rows_storm;
mod rows_transactional_ids;
mod rows_transactions;
mod scale;
mod storm_requests;
mod system;
mod transaction_load;
mod warm_up;

use std::path::PathBuf;
use std::time::Duration;

pub use error::CompareError;
pub use page::write as write_page;
pub use results::Results;
pub use row::{KafkaPart, Row};
pub use rows::ROWS;
pub use scale::Scale;
pub use system::System;

use crate::progress::Progress;
use clusters::{Clusters, ClustersOptions};
use results::Round;

/// Options of a comparison.
#[derive(Debug, Clone)]
pub struct CompareOptions {
    /// The `helix-server` to run.
    pub binary: PathBuf,
    /// The directory with Apache Kafka's jar files; without it only Helix is measured.
    pub kafka_libs: Option<PathBuf>,
    /// Duration of the load on Apache Kafka before its first measurement: it is slow until the JVM has
    /// compiled its code.
    pub kafka_warmup: Duration,
    /// Whether to fill the machine's memory with page cache before each measurement, as on a machine that has
    /// run for a while, and to wait until everything written earlier is on disk.
    pub settle: bool,
    /// The directory for the data of all clusters; emptied first, removed at the end.
    pub directory: PathBuf,
    /// The rows to measure.
    pub rows: Vec<&'static Row>,
    /// The number of measurements of each row.
    pub rounds: u32,
    /// The size of the loads.
    pub scale: Scale,
    /// Text for the page about machine, date and build.
    pub about: Vec<String>,
}

impl CompareOptions {
    fn clusters(&self) -> ClustersOptions {
        ClustersOptions {
            binary: self.binary.clone(),
            kafka_libs: self.kafka_libs.clone(),
            kafka_warmup: self.kafka_warmup,
            settle: self.settle,
            directory: self.directory.clone(),
            scale: self.scale,
        }
    }
}

/// Measures all rows. The results include the errors of rows that failed.
pub fn run(options: &CompareOptions, progress: Progress) -> Results {
    // If this fails, the rows that need more open files will report it.
    let _ = crate::process::raise_open_file_limit();
    let mut results = Results::new(options.about.clone());
    let mut clusters = Clusters::new(options.clusters(), progress);
    for row in &options.rows {
        if clusters.systems(row.kafka).is_empty() {
            progress.note(&format!("SKIPPED: {}, because it needs Apache Kafka's jar files", row.name));
            continue;
        }
        let mut rounds = Vec::new();
        let mut faults = Vec::new();
        for number in 1..=options.rounds {
            let mut round = Round::default();
            for system in clusters.systems(row.kafka) {
                progress.note(&format!("{} (round {number} of {}): {system}", row.name, options.rounds));
                let settled = clusters.settle();
                let measured = settled.and_then(|()| (row.measure)(&mut clusters, system));
                match measured.and_then(|figures| clusters.check_disk().map(|()| figures)) {
                    Ok(figures) => {
                        progress.note(&format!("    {figures}"));
                        round.insert(system, figures);
                    }
                    Err(error) => {
                        progress.note(&format!("    WRONG: {error}"));
                        faults.push(format!("round {number}, {system}: {error}"));
                    }
                }
            }
            rounds.push(round);
        }
        clusters.stop_confined();
        results.add(row, rounds, faults);
    }
    results.about.extend(clusters.kafka_warmup());
    results.about.extend(clusters.confined_kafka_warmup());
    results
}
