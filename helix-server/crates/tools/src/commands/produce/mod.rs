//! `helix-server produce`.

mod import;
mod lines;
mod parse;
mod saved;
mod subjects;

use std::collections::BTreeMap;
use std::io::{BufReader, IsTerminal};

use clap::{Args, ValueEnum};
use helix_kafka::batch::StoredCompression;
use helix_kafka::batch::codec::Record;
use helix_kafka::partitioner::partition_of;

use self::lines::{BUFFER_BYTES, BadLine, Lines};
use self::parse::{LineFormat, Parsed};
use self::subjects::SubjectArgs;
use super::failure::Failure;
use super::input::connection::ConnectionArgs;
use super::input::time;
use super::output::progress::Progress;
use super::output::{Change, Output, Warnings, counted};
use super::retention::Expiry;
use crate::client::error::ClientError;
use crate::client::records::producer::Producer;

/// The arguments of `produce`.
#[derive(Debug, PartialEq, Eq, Args)]
pub struct ProduceArgs {
    #[command(flatten)]
    connection: ConnectionArgs,
    /// The topic
    topic: String,
    #[command(flatten)]
    format: LineFormat,
    #[command(flatten)]
    subjects: SubjectArgs,
    /// The partition [default: by the key as in Java, or spread evenly]
    #[arg(long, short, value_name = "N", conflicts_with = "keep_partitions")]
    partition: Option<i32>,
    /// How to compress the records
    #[arg(long, short = 'z', value_enum, value_name = "HOW", default_value = "none")]
    compression: Codec,
}

/// A compression, at its usual level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Codec {
    None,
    Gzip,
    Snappy,
    Lz4,
    Zstd,
}

impl From<Codec> for StoredCompression {
    fn from(codec: Codec) -> Self {
        match codec {
            Codec::None => Self::Uncompressed,
            Codec::Gzip => Self::Gzip(6),
            Codec::Snappy => Self::Snappy,
            Codec::Lz4 => Self::Lz4,
            Codec::Zstd => Self::Zstd(3),
        }
    }
}

impl ProduceArgs {
    pub(super) async fn run(&self) -> Result<(), Failure> {
        let (encoders, mut warnings) =
            (self.subjects.load(&self.connection, &self.topic).await?, Warnings::default());
        self.format.check(&encoders).map_err(Failure::new)?;
        let mut cluster = self.connection.connect().await?;
        let wanted: Vec<i32> = self.partition.into_iter().collect();
        let partitions = cluster.partitions(&self.topic, &wanted).await?;
        let partitions: Vec<i32> = partitions.into_iter().map(|(_, index)| index).collect();
        let mut producer = Producer::new(&mut cluster, &self.topic, self.compression.into()).await?;
        let expiry = match self.format.refuses_expiry() {
            true => Expiry::of(&mut cluster, &self.topic, self.compression.into()).await,
            false => Expiry::ALLOWED,
        };
        let input = match self.format.is_raw() {
            true => Box::new(std::io::stdin()),
            false => saved::normalised(std::io::stdin(), &mut warnings)
                .map_err(|error| Failure::new(format!("can't read standard input: {error}")))?,
        };
        let input = BufReader::with_capacity(BUFFER_BYTES, input);
        let mut lines = Lines::new(input, |number, line| {
            let parsed = self.format.parse(number, line, partitions.len(), (&encoders, &mut warnings))?;
            parsed.iter().try_for_each(|(record, _)| expiry.check_age(record, time::now_ms()))?;
            Ok(parsed)
        });
        let mut imported_bytes = BTreeMap::new();
        let mut progress = Progress::new("written", !std::io::stdin().is_terminal());
        // Scripts may start this command for each record. All partitions get some of them, too.
        for batch_number in time::now_ms() as usize.. {
            let records =
                lines.next_batch(producer.batch_bytes()).map_err(|it| bad_line(it, progress.records()))?;
            let (Some((first, _)), Some((last, _))) = (records.first(), records.last()) else { break };

            let (first_line, last_line, count) = (first.offset, last.offset, records.len());
            let mut waiting = distribute(records, &partitions, batch_number);
            expiry
                .check_size(&waiting, &mut imported_bytes)
                .map_err(|reason| bad_line(BadLine { number: first_line, reason }, progress.records()))?;
            let outcome = producer.send(&mut cluster, &mut waiting).await;
            let missing: Vec<i64> = waiting.values().flatten().map(|record| record.offset).collect();
            progress.add(count - missing.len());
            outcome.map_err(|error| {
                refused(&error, &missing, last_line, producer.is_in_doubt(), progress.records())
            })?;
        }
        let text = format!("{} written", counted(progress.records(), "record"));
        drop(progress);
        Ok(Output::new(self.connection.json).changes(&[Change { name: self.topic.clone(), text }])?)
    }
}

/// For the fuzzer: reads an import.
#[cfg(any(test, feature = "testing"))]
pub(super) fn read_import(bytes: &[u8]) {
    if let Ok(text) = saved::normalised(bytes, &mut Warnings::muted()).and_then(std::io::read_to_string) {
        drop(import::read(text.as_bytes(), &subjects::Encoders::default(), &mut Warnings::muted()));
    }
}

fn bad_line(BadLine { number, reason }: BadLine, written: u64) -> Failure {
    Failure::new(format!("line {number}: {reason}\n{}", stopped_before(number, written)))
}

fn stopped_before(line: i64, written: u64) -> String {
    format!("{} written, and nothing from line {line} on", counted(written, "record"))
}

/// Says which lines are stored, so that the user can continue without duplicates. `missing` are those of the
/// last batch without an acknowledgement.
fn refused(error: &ClientError, missing: &[i64], last_line: i64, is_in_doubt: bool, written: u64) -> Failure {
    let first = missing.iter().copied().min().unwrap_or(last_line);
    let is_whole_rest = missing.len() as i64 == last_line - first + 1;
    let lines =
        if first == last_line { format!("line {first}") } else { format!("lines {first} to {last_line}") };
    let stored = match is_whole_rest && !is_in_doubt {
        true => stopped_before(first, written),
        false => format!(
            "{} written: all lines before {first}, and none after {last_line}. Check the topic for {lines}",
            counted(written, "record")
        ),
    };
    Failure::new(format!("{lines}: {error}\n{stored}"))
}

/// Finds the partition of each record. Those without a key go to the same partition, the next one in turn for
/// each batch: few large batches are faster than many small ones.
fn distribute(records: Vec<Parsed>, partitions: &[i32], batch_number: usize) -> BTreeMap<i32, Vec<Record>> {
    let mut by_partition: BTreeMap<i32, Vec<Record>> = BTreeMap::new();
    for (record, own_partition) in records {
        let at = match &record.key {
            Some(key) => partition_of(key, partitions.len()),
            None => batch_number % partitions.len(),
        };
        by_partition.entry(own_partition.unwrap_or(partitions[at])).or_default().push(record);
    }
    by_partition
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn equal_keys_go_to_one_partition_and_records_without_take_turns() {
        let record =
            |key: Option<&'static str>| (Record { key: key.map(Bytes::from), ..Record::default() }, None);
        let partitions =
            |records, number| distribute(records, &[0, 1, 2], number).into_keys().collect::<Vec<_>>();
        assert_eq!(partitions(vec![record(Some("k")), record(Some("k"))], 0).len(), 1);
        assert_eq!(partitions(vec![record(None), record(None)], 4), [1]);
        assert_eq!(distribute(vec![record(Some("k"))], &[7], 0).into_keys().collect::<Vec<_>>(), [7]);
    }

    #[test]
    fn lines_in_doubt_are_not_called_missing() {
        let error = ClientError::Usage("no".to_owned());
        let text = |missing: &[i64], is_in_doubt| refused(&error, missing, 7, is_in_doubt, 5).to_string();
        assert_eq!(text(&[7, 6], false), "lines 6 to 7: no\n5 records written, and nothing from line 6 on");
        assert!(text(&[6, 7], true).ends_with("Check the topic for lines 6 to 7"));
        assert!(text(&[5, 7], false).ends_with("Check the topic for lines 5 to 7"));
    }
}
