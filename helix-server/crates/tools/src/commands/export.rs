//! `helix-server export`.

use std::fs::{self, DirBuilder, File};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use clap::Args;
use helix_replication::partition::reader::salvage::Doubts;
use helix_replication::shard::log_dirs::stopped_dir::{StoppedDir, StoredLog};
use serde_json::json;

use super::failure::Failure;
use super::output::progress::StatusLine;
use super::output::table::Table;
use super::output::{Escapes, Output, counted, warn};

const MAX_NAME_CHARS: usize = 160;
const MAX_NAMED_OFFSETS: usize = 10;

/// The arguments of `export`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct ExportArgs {
    /// The log directory. No node may be using it, and none of its files is changed
    #[arg(long, value_name = "DIR")]
    data_dir: PathBuf,
    /// Print the records of this topic, as `produce --input json` reads them
    #[arg(long, value_name = "NAME")]
    topic: Option<String>,
    /// Only this partition of the topic
    #[arg(long, short, value_name = "N", requires = "topic")]
    partition: Option<i32>,
    /// Write the records to a file for each partition in this folder, of all topics unless you name one
    #[arg(long, value_name = "FOLDER")]
    to: Option<PathBuf>,
    /// List the partitions as JSON
    #[arg(long)]
    json: bool,
}

impl ExportArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let dir = StoppedDir::open(&self.data_dir)
            .map_err(|error| format!("can't export {}: {error}", self.data_dir.display()))?;
        if !dir.knows_all_names() {
            warn("a partition whose name this directory doesn't know appears as the topic group-N");
        }
        let (logs, mut output) = (self.selected(&dir)?, Output::new(self.json));
        let mut problems = Vec::from_iter(dir.doubt.clone());
        match (&self.to, &self.topic) {
            (Some(folder), _) => problems.extend(write_files(&logs, folder, &mut output)?),
            (None, Some(_)) => {
                problems.extend(print_records(&logs, &mut output)?);
                if self.partition.is_none() {
                    let found = counted(logs.len(), "partition");
                    warn(&format!(
                        "this directory has {found} of the topic; if it has more, export them from their directories"
                    ));
                }
            }
            (None, None) => output.table(&list(&logs))?,
        }
        Failure::because("everything readable is there, but some records are missing or in doubt", problems)
    }

    fn selected(&self, dir: &StoppedDir) -> Result<Vec<StoredLog>, Failure> {
        let is_wanted = |(topic, partition): (String, i32)| {
            self.topic.as_ref().is_none_or(|it| *it == topic)
                && self.partition.is_none_or(|it| it == partition)
        };
        let mut logs =
            Vec::from_iter(dir.groups().filter(|it| is_wanted(dir.name(*it))).filter_map(|it| dir.log(it)));
        // A replica that has moved away leaves an empty log.
        logs.retain(|log| log.last_term > 0);
        logs.sort_by_cached_key(|log| (log.records.topic.clone(), log.records.partition));
        if logs.is_empty() && self.topic.is_some() {
            return Err(Failure::new("this directory has no such partition: leave out --topic to list them"));
        }
        Ok(logs)
    }
}

fn list(logs: &[StoredLog]) -> Table {
    let mut table = Table::new(&["topic", "partition", "start", "end", "term"]);
    for StoredLog { records, offsets, last_term, .. } in logs {
        table.row([
            json!(records.topic),
            json!(records.partition),
            json!(offsets.start),
            json!(offsets.end),
            json!(last_term),
        ]);
    }
    table
}

/// Returns a line for each corrupt entry and each transaction without an outcome.
fn print_records(logs: &[StoredLog], output: &mut Output) -> Result<Vec<String>, Failure> {
    let mut problems = Vec::new();
    for log in logs {
        let doubts = log.records.export(&mut output.writer(Escapes::Json))?;
        problems.extend(describe(log, &doubts));
    }
    output.flush()?;
    Ok(problems)
}

/// Returns a line for each corrupt entry and each transaction without an outcome.
fn write_files(logs: &[StoredLog], folder: &Path, output: &mut Output) -> Result<Vec<String>, Failure> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)
        .map_err(|error| format!("can't create {}: {error}", folder.display()))?;
    let logs = Vec::from_iter(logs.iter().filter(|log| !log.offsets.is_empty()));
    let (mut table, mut problems, mut status) =
        (Table::new(&["topic", "partition", "file"]), Vec::new(), StatusLine::late());
    for (done, log) in logs.iter().enumerate() {
        status.show(&format!("exported {done} of {}", counted(logs.len(), "partition")));
        let path = folder.join(file_name(log));
        let doubts =
            write_file(log, &path).map_err(|error| format!("can't write {}: {error}", path.display()))?;
        problems.extend(describe(log, &doubts));
        table.row([json!(log.records.topic), json!(log.records.partition), json!(path.to_string_lossy())]);
    }
    drop(status);
    output.table(&table)?;
    Ok(problems)
}

/// Copies with other records get other names, so that the exports of several disks can share a folder.
fn file_name(StoredLog { records, last_term, offsets, .. }: &StoredLog) -> String {
    let harmless = |it: char| if it.is_ascii_alphanumeric() || "._-".contains(it) { it } else { '_' };
    let topic = String::from_iter(records.topic.chars().take(MAX_NAME_CHARS).map(harmless));
    format!(
        "{topic}-{}.{}.{last_term}.{}-{}.jsonl",
        records.partition, records.group.0, offsets.start, offsets.end
    )
}

/// A file has its name only once it is complete.
fn write_file(log: &StoredLog, path: &Path) -> io::Result<Doubts> {
    let unfinished = path.with_extension(format!("{}.part", std::process::id()));
    // The error of the write is the one to report.
    write_and_rename(log, &unfinished, path).inspect_err(|_| drop(fs::remove_file(&unfinished)))
}

fn write_and_rename(log: &StoredLog, unfinished: &Path, path: &Path) -> io::Result<Doubts> {
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(unfinished)?;
    let mut out = BufWriter::new(file);
    let doubts = log.records.export(&mut out)?;
    out.flush()?;
    out.get_ref().sync_all()?;
    // A corrupt copy must not replace the export of an intact one.
    let is_worse = !doubts.unreadable.is_empty()
        && fs::metadata(path).is_ok_and(|it| fs::metadata(unfinished).is_ok_and(|new| new.len() < it.len()));
    if is_worse { fs::remove_file(unfinished) } else { fs::rename(unfinished, path) }.map(|()| doubts)
}

fn describe(log: &StoredLog, doubts: &Doubts) -> Vec<String> {
    let name = format!("{}-{}", log.records.topic, log.records.partition);
    let snapshot = log
        .lacks_snapshot
        .then(|| format!("{name}: the start of its log is corrupt, so any compacted records are left out"));
    let ranges =
        Vec::from_iter(doubts.unreadable.iter().map(|it| format!("{}..{}", it.start, it.end.max(it.start))));
    let unreadable =
        first_of(&ranges).map(|at| format!("{name}: the entries of offsets {at} could not be read"));
    let undecided = first_of(&doubts.undecided)
        .map(|at| format!("{name}: the transaction from offset {at} is exported, but may have been aborted"));
    [snapshot, unreadable, undecided].into_iter().flatten().collect()
}

fn first_of(all: &[impl ToString]) -> Option<String> {
    let mut named = Vec::from_iter(all.iter().take(MAX_NAMED_OFFSETS).map(ToString::to_string));
    named.extend((all.len() > named.len()).then(|| format!("and {} more", all.len() - named.len())));
    (!all.is_empty()).then(|| named.join(", "))
}
