//! The table of the steps of the row `ladder`.

use std::fmt::Write;

use super::figures::{CLIENT_CORE_AT_END, CORES, P50_MS, P99_MS};
use super::ladder::{STEPS, Step};
use super::results::RowResults;
use super::system::System;

const NOTES: &str = "Where a system fell behind, its latency grows for as long as the step lasts. So the \
    plot ends with the last step at which it kept up in most rounds. A share of the clients' core near 1 \
    means that the clients may have been the limit.";

/// Renders the steps as Markdown, with a line for each system that got there.
pub(super) fn render(results: &RowResults) -> String {
    let mut table = format!(
        "| offered MB/s | system | MB/s reached | {P50_MS} | {P99_MS} | {CORES} | share of the clients' core \
         | rounds that kept up |\n|--|--|--|--|--|--|--|--|\n"
    );
    for step in STEPS {
        table.extend(System::ALL.into_iter().filter_map(|system| line(results, step, system)));
    }
    let _ = writeln!(table, "\n{NOTES}");
    for system in System::ALL {
        if let Some(share) = results.figure(system, CLIENT_CORE_AT_END) {
            let _ = writeln!(table, "At the last step of {system}, it was {share}.");
        }
    }
    table
}

fn line(results: &RowResults, step: &Step, system: System) -> Option<String> {
    let mut line = format!("| {} | {system} |", step.offered_mb_per_s);
    for name in [step.reached_mb_per_s, step.p50_ms, step.p99_ms, step.broker_cores, step.client_core] {
        let _ = write!(line, " {} |", results.figure(system, name)?);
    }
    let _ = writeln!(line, " {} of {} |", step.rounds_kept_up(results, system), results.rounds.len());
    Some(line)
}

#[cfg(test)]
mod tests {
    use super::super::ladder::examples;
    use super::*;

    #[test]
    fn each_system_has_the_steps_that_it_got_to() {
        let table = render(&examples::results(&[[110.0, 50.0], [90.0, 50.0]]));
        for expected in [
            "| 20 | Apache Kafka | 20.0 | 20.0 | 60.0 | 0.90 | 0.02 | 2 of 2 |\n",
            "| 100 | Helix | 95.0 (90.0 to 100) | 100 | 300 | 0.90 | 0.10 | 1 of 2 |\n",
            "At the last step of Apache Kafka, it was 0.08.",
        ] {
            assert!(table.contains(expected), "{table}");
        }
        assert!(!table.contains("| 100 | Apache Kafka") && !table.contains("| 200 |"), "{table}");
    }
}
