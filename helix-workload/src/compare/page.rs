//! Writes the page: a summary of one run, and the figures and plot of each row.

use std::fmt::Write;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use super::figures::{Figures, more_is_better};
use super::plot;
use super::results::{Results, RowResults, Spread};
use super::row::Basis;
use super::rows::ROWS;
use super::system::System;
use super::{ladder, ladder_table};

const METHOD: &str = "`scripts/bench` writes this page from one run, in which it measures Helix and Apache \
    Kafka in turn. A figure is the median of all rounds, followed by the smallest and the largest. Ratios \
    are taken within a round, because the speed of a machine changes over time. A system is called better \
    only if it was better in every round.";
const LOADS: &str = "Unless said otherwise: RF 3, acks=all, messages of 1 KiB, 12 partitions. The load \
    generator and the three nodes of each system share one machine. `flood` is a load generator that sends \
    prebuilt requests without a client library. A *floor* is a program that only copies the bytes over TCP \
    into three files, which is the least that a broker has to do.";
const LADDER_LOAD: &str = "The load has RF 3, acks=all, messages of 1 KiB and 12 partitions. The three \
    nodes of a system share one core, and the clients have another core of the same machine. The kernel's \
    own threads, such as those for writeback, may use any core.";

/// The page could not be written.
#[derive(Debug, thiserror::Error)]
pub enum PageError {
    /// A file could not be written.
    #[error("writing {path:?}: {source}")]
    Io {
        /// The file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// A plot could not be drawn.
    #[error("drawing the plot of {row}: {reason}")]
    Plot {
        /// Its row.
        row: &'static str,
        /// The error of the library.
        reason: String,
    },
}

/// Writes the page to `path`, and the plots and all figures as JSON to a directory with the same name but no
/// extension. Nothing of an earlier run stays, because figures of different runs are not comparable.
pub fn write(results: &Results, path: &Path) -> Result<(), PageError> {
    let io_error = |path: &Path| {
        let path = path.to_owned();
        move |source| PageError::Io { path, source }
    };
    let directory = path.with_extension("");
    fs::create_dir_all(&directory).map_err(io_error(&directory))?;
    let json = directory.join("results.json");
    for row in ROWS {
        let path = directory.join(format!("{}.svg", row.name));
        if path.exists() {
            fs::remove_file(&path).map_err(io_error(&path))?;
        }
    }
    for row in &results.rows {
        let svg = plot::draw(row).map_err(|reason| PageError::Plot { row: row.row.name, reason })?;
        let path = directory.join(format!("{}.svg", row.row.name));
        fs::write(&path, svg).map_err(io_error(&path))?;
    }
    results.save(&json).map_err(io_error(&json))?;
    let name = directory.file_name().unwrap_or_default().to_string_lossy();
    fs::write(path, render(results, &name)).map_err(io_error(path))
}

/// Renders the page as Markdown. Its plots are in `directory`, next to the page.
fn render(results: &Results, directory: &str) -> String {
    let (title, loads) = match &results.rows[..] {
        [only] if only.row.name == ladder::NAME => ("Latency and throughput on one core", LADDER_LOAD),
        _ => ("Benchmarks", LOADS),
    };
    let mut page = format!("# {title}\n\n{METHOD}\n\n{loads}\n\n");
    for line in &results.about {
        let _ = writeln!(page, "* {line}");
    }
    page.push_str("\n| workload | figure | Helix | Apache Kafka | Helix / Apache Kafka | better |\n");
    page.push_str("|--|--|--|--|--|--|\n");
    for row in &results.rows {
        summary_lines(&mut page, row);
    }
    let _ = write!(page, "\nEvery figure is in [results.json]({directory}/results.json).\n");
    for row in &results.rows {
        row_section(&mut page, row, directory);
    }
    page
}

fn summary_lines(page: &mut String, row: &RowResults) {
    let mut workload = format!("[{}](#{})", row.row.title, row.row.name);
    if !row.faults.is_empty() {
        let _ = writeln!(page, "| {workload} | **failed** | | | | |");
        return;
    }
    for figure in row.row.summary {
        let ratio = row.quotient(figure, Basis::Kafka);
        let winner = ratio.map_or_else(String::new, |ratio| better(figure, ratio));
        let [helix, kafka, ratio] =
            [row.figure(System::Helix, figure), row.figure(System::Kafka, figure), ratio]
                .map(|spread| spread.map_or_else(|| "-".to_owned(), |spread| spread.to_string()));
        let _ = writeln!(page, "| {workload} | {figure} | {helix} | {kafka} | {ratio} | {winner} |");
        workload.clear();
    }
}

/// Names the system that was better in every round. `ratio` is Helix's figure divided by Apache Kafka's.
fn better(figure: &str, ratio: Spread) -> String {
    let helix_has_more = ratio.least > 1.0;
    if !helix_has_more && ratio.most >= 1.0 {
        return "neither".to_owned();
    }
    let system = if helix_has_more == more_is_better(figure) { System::Helix } else { System::Kafka };
    system.to_string()
}

fn row_section(page: &mut String, row: &RowResults, directory: &str) {
    let name = row.row.name;
    let _ = write!(page, "\n## {name}\n\n{}: {}.\n\n", row.row.title, row.row.method);
    for fault in &row.faults {
        let _ = write!(page, "**Wrong**: {fault}\n\n");
    }
    let plotted = if name == ladder::NAME {
        page.push_str(&ladder_table::render(row));
        "latency against the offered rate"
    } else {
        figures_table(page, row);
        row.row.plotted
    };
    let _ = writeln!(page, "\n![{name}: {plotted}]({directory}/{name}.svg)");
}

fn figures_table(page: &mut String, row: &RowResults) {
    let systems: Vec<System> = System::ALL
        .into_iter()
        .filter(|system| row.rounds.iter().any(|round| round.contains_key(system)))
        .collect();
    let mut names: Vec<&str> = row
        .rounds
        .iter()
        .flat_map(|round| round.values().flat_map(Figures::iter))
        .map(|(name, _)| name)
        .collect();
    names.sort_unstable();
    names.dedup();
    let head: String = systems.iter().map(|system| format!(" {system} |")).collect();
    let _ = writeln!(page, "| |{head}\n|--|{}", "--|".repeat(systems.len()));
    for figure in names {
        let cells: String = systems
            .iter()
            .map(|system| {
                let spread = row.figure(*system, figure);
                format!(" {} |", spread.map_or_else(String::new, |spread| spread.to_string()))
            })
            .collect();
        let _ = writeln!(page, "| {figure} |{cells}");
    }
}

#[cfg(test)]
mod tests {
    use super::super::results::Round;
    use super::super::row::Row;
    use super::*;

    fn results(faults: Vec<String>) -> Results {
        let mut round = Round::new();
        round.insert(System::Helix, Figures::default().with("MB/s", 100.0).with("broker CPU s/GB", 3.0));
        round.insert(System::Kafka, Figures::default().with("MB/s", 40.0).with("broker CPU s/GB", 5.0));
        let row = RowResults { row: Row::named("six-producers").unwrap(), rounds: vec![round], faults };
        Results { about: vec!["a machine".into()], rows: vec![row] }
    }

    #[test]
    fn the_summary_shows_measurements_and_no_targets() {
        let page = render(&results(Vec::new()), "benchmarks");
        assert!(page.contains("| MB/s | 100 | 40.0 | 2.50 | Helix |"), "{page}");
        assert!(page.contains("| broker CPU s/GB | 3.00 | 5.00 | 0.60 | Helix |"), "{page}");
        assert!(page.contains("* a machine\n") && !page.contains("met |"), "{page}");
    }

    #[test]
    fn a_system_is_better_only_if_it_wins_every_round() {
        let winner = |figure: &str, ratios: [f64; 2]| better(figure, Spread::of(ratios).unwrap());
        assert_eq!(winner("MB/s, from disk", [0.5, 0.9]), "Apache Kafka");
        assert_eq!(winner("broker CPU s/GB", [1.1, 2.0]), "Apache Kafka");
        assert_eq!(winner("MB/s", [0.9, 2.0]), "neither");
        assert_eq!(winner("p99 ms", [1.0, 1.0]), "neither");
    }

    #[test]
    fn a_failed_row_has_no_figures_in_the_summary() {
        let page = render(&results(vec!["round 1: lost".into()]), "benchmarks");
        assert!(page.contains("**Wrong**: round 1: lost"), "{page}");
        assert!(page.contains("| **failed** |") && !page.contains("2.50"), "{page}");
    }

    #[test]
    fn nothing_of_an_earlier_run_stays() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("page.md");
        write(&results(Vec::new()), &path).unwrap();
        write(&Results::new(Vec::new()), &path).unwrap();
        assert!(!directory.path().join("page/six-producers.svg").exists());
        for file in [path, directory.path().join("page/results.json")] {
            assert!(!fs::read_to_string(file).unwrap().contains("six-producers"));
        }
    }

    #[test]
    fn the_ladder_alone_has_a_page_of_its_own() {
        let directory = tempfile::tempdir().unwrap();
        let ladder = Results { about: Vec::new(), rows: vec![ladder::examples::results(&[[110.0, 50.0]])] };
        write(&results(Vec::new()), &directory.path().join("benchmarks.md")).unwrap();
        write(&ladder, &directory.path().join("ladder.md")).unwrap();
        let page = fs::read_to_string(directory.path().join("ladder.md")).unwrap();
        assert!(page.contains("| MB/s at most | 110 | 50.0 | 2.20 | Helix |"), "{page}");
        assert!(page.contains("| offered MB/s |") && page.contains("(ladder/ladder.svg)"), "{page}");
        assert!(page.contains("share one core") && !page.contains("flood"), "{page}");
        for plot in ["ladder/ladder.svg", "benchmarks/six-producers.svg"] {
            assert!(directory.path().join(plot).exists(), "{plot}");
        }
    }

    /// With `HELIX_REWRITE` set, this writes the page again from the stored figures.
    #[test]
    fn the_page_of_the_manual_is_up_to_date() {
        let reports = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reports");
        let json = fs::read(reports.join("benchmarks/results.json")).unwrap();
        let stored: serde_json::Value = serde_json::from_slice(&json).unwrap();
        let mut results = Results::new(serde_json::from_value(stored["about"].clone()).unwrap());
        for row in stored["rows"].as_array().unwrap() {
            results.add(
                Row::named(row["row"].as_str().unwrap()).unwrap(),
                serde_json::from_value(row["rounds"].clone()).unwrap(),
                serde_json::from_value(row["faults"].clone()).unwrap(),
            );
        }
        let (path, page) = (reports.join("benchmarks.md"), render(&results, "benchmarks"));
        if std::env::var_os("HELIX_REWRITE").is_some() {
            fs::write(&path, &page).unwrap();
        }
        let is_current = fs::read_to_string(&path).unwrap() == page;
        assert!(is_current, "run HELIX_REWRITE=1 cargo test -p helix-workload --lib up_to_date");
    }

    #[test]
    fn plots_and_figures_are_written_next_to_the_page() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("page.md");
        write(&results(Vec::new()), &path).unwrap();
        let svg = fs::read_to_string(directory.path().join("page/six-producers.svg")).unwrap();
        assert!(svg.contains("</svg>") && svg.contains("Apache Kafka"), "{svg}");
        let json = fs::read_to_string(directory.path().join("page/results.json")).unwrap();
        assert!(json.contains("\"row\": \"six-producers\"") && json.contains("\"kafka\""), "{json}");
    }
}
