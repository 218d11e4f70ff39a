//! The command line.

use std::path::PathBuf;

use clap::{Args, Parser, Subcommand};
use helix_workload::chaos::Mode;
use helix_workload::chaos::fault::Fault;
use helix_workload::client::TopicSpec;
use helix_workload::compare::{ROWS, Row};
use helix_workload::flood::Stream;
use helix_workload::profile::{Profile, ProfileError};

/// Load generator and checker for any Kafka-compatible cluster.
#[derive(Debug, Parser)]
#[command(name = "helix-workload", version, max_term_width = 110)]
pub(crate) struct Arguments {
    #[command(subcommand)]
    pub(crate) command: Command,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Write messages that can be verified later
    Produce(Produce),
    /// Read a topic from its first record to its last and report the throughput
    Consume(Consume),
    /// Write, measure, read everything back, check it, and report
    Bench(Bench),
    /// Send prebuilt requests over plain connections, so that nearly all CPU time is spent in the brokers
    Flood(Flood),
    /// Read everything back and compare it with the history of an earlier `produce`
    Verify(Verify),
    /// Measure a table of workloads on Helix and on Apache Kafka in turn, and write a page with the results
    Compare(Compare),
    /// Send the same requests, valid and invalid, to Helix and to Apache Kafka and compare the responses
    /// field by field
    Differential(Differential),
    /// Run a cluster of real processes, inject faults under load, and verify what it stored
    Chaos(Chaos),
    /// Upgrade a cluster under load from one release to another, node by node, and verify what it stored
    Upgrade(Upgrade),
}

#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Kafka addresses, HOST:PORT,...
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub(crate) bootstrap: String,
    /// The topic
    #[arg(long, default_value = "helix-workload")]
    pub(crate) topic: String,
}

#[derive(Debug, Args)]
pub(crate) struct TopicShape {
    /// Partitions, if the topic has to be created
    #[arg(long, default_value_t = 12, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) partitions: u32,
    /// Replicas of each partition, if the topic has to be created [default: the cluster's]
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) replication_factor: Option<u32>,
    /// Delete the topic at the end
    #[arg(long)]
    pub(crate) delete_topic: bool,
}

impl TopicShape {
    pub(crate) fn topic(&self, name: &str) -> TopicSpec {
        TopicSpec::new(name, self.partitions, self.replication_factor)
    }
}

/// The load: a profile, and options that override it.
#[derive(Debug, Args)]
pub(crate) struct LoadShape {
    /// baseline, throughput, latency, stress, sustained, or the path of a TOML file
    #[arg(long, default_value = "baseline")]
    profile: String,
    /// Producers, one thread each
    #[arg(long)]
    threads: Option<u32>,
    /// Messages that each producer keeps in flight
    #[arg(long)]
    inflight: Option<u32>,
    /// Size of each message in bytes
    #[arg(long)]
    message_size: Option<usize>,
    /// Milliseconds that a batch may wait for more messages
    #[arg(long)]
    linger_ms: Option<u32>,
    /// Seconds of load before the measurement begins
    #[arg(long)]
    warmup_secs: Option<u64>,
    /// Seconds of measured load
    #[arg(long)]
    duration_secs: Option<u64>,
    /// Use idempotent producers
    #[arg(long)]
    pub(crate) idempotent: bool,
    /// Another setting of librdkafka (repeatable)
    #[arg(short = 'X', long = "client-setting", value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub(crate) client_settings: Vec<(String, String)>,
}

impl LoadShape {
    pub(crate) fn profile(&self) -> Result<Profile, ProfileError> {
        let mut profile = Profile::load(&self.profile)?;
        let (shape, execution) = (&mut profile.producer, &mut profile.execution);
        shape.threads = self.threads.unwrap_or(shape.threads);
        shape.inflight = self.inflight.unwrap_or(shape.inflight);
        shape.message_size = self.message_size.unwrap_or(shape.message_size);
        shape.linger_ms = self.linger_ms.unwrap_or(shape.linger_ms);
        execution.warmup_secs = self.warmup_secs.unwrap_or(execution.warmup_secs);
        execution.duration_secs = self.duration_secs.unwrap_or(execution.duration_secs);
        profile.validate()?;
        Ok(profile)
    }
}

#[derive(Debug, Args)]
pub(crate) struct Output {
    /// Also write the result to this file as JSON
    #[arg(long, value_name = "FILE")]
    pub(crate) json: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Produce {
    #[command(flatten)]
    pub(crate) target: Target,
    #[command(flatten)]
    pub(crate) shape: TopicShape,
    #[command(flatten)]
    pub(crate) load: LoadShape,
    /// Number of messages per producer, instead of the profile's duration
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) messages: Option<u64>,
    /// Write what was acknowledged to this file, for `verify`
    #[arg(long, value_name = "FILE")]
    pub(crate) history: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Consume {
    #[command(flatten)]
    pub(crate) target: Target,
    /// Readers, one thread each
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..1000))]
    pub(crate) readers: u32,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Bench {
    #[command(flatten)]
    pub(crate) target: Target,
    #[command(flatten)]
    pub(crate) shape: TopicShape,
    #[command(flatten)]
    pub(crate) load: LoadShape,
    /// Process ids of the brokers, for CPU per GB and memory
    #[arg(long, value_name = "PID,...", value_delimiter = ',')]
    pub(crate) broker_pids: Vec<u32>,
    /// HOST:PORT of each node's /metrics, to count syncs and elections
    #[arg(long, value_name = "HOST:PORT,...", value_delimiter = ',')]
    pub(crate) metrics: Vec<String>,
    /// Measure the machine's baseline (floor) in this directory, on the brokers' disk, before and after the
    /// load
    #[arg(long, value_name = "DIR")]
    pub(crate) floor_dir: Option<PathBuf>,
    /// Do not read everything back
    #[arg(long)]
    pub(crate) no_verify: bool,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Flood {
    #[command(flatten)]
    pub(crate) target: Target,
    #[command(flatten)]
    pub(crate) shape: TopicShape,
    /// Traffic, as connections=N,in-flight=N,messages=N,bytes=N,rate=N; the defaults are 6, 5, 100, 1024, and
    /// no limit. Several streams run at the same time and are reported separately
    #[arg(long = "stream", value_name = "NAME=N,...", default_value = "connections=6")]
    pub(crate) streams: Vec<Stream>,
    /// Seconds of load before the measurement begins
    #[arg(long, default_value_t = 3)]
    pub(crate) warmup_secs: u64,
    /// Seconds of measured load
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) duration_secs: u64,
    /// Process ids of the brokers, for CPU per GB and memory
    #[arg(long, value_name = "PID,...", value_delimiter = ',')]
    pub(crate) broker_pids: Vec<u32>,
    /// Measure the machine's baseline (floor) in this directory, on the brokers' disk, before and after the
    /// load
    #[arg(long, value_name = "DIR")]
    pub(crate) floor_dir: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Kafka addresses, HOST:PORT,...
    #[arg(long, default_value = "127.0.0.1:9092")]
    pub(crate) bootstrap: String,
    /// The file that `produce --history` wrote
    #[arg(long, value_name = "FILE")]
    pub(crate) history: PathBuf,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Chaos {
    /// The load
    #[arg(long, value_enum, default_value_t = Mode::Plain)]
    pub(crate) mode: Mode,
    /// Let nodes join and leave, and reassign partitions, during the faults
    #[arg(long)]
    pub(crate) moves: bool,
    /// Start no new fault after this many minutes
    #[arg(long, default_value_t = 5.0)]
    pub(crate) minutes: f64,
    /// Start no new fault after every kind of fault has occurred this many times
    #[arg(long)]
    pub(crate) rounds: Option<usize>,
    /// Number of nodes: 3 or 5
    #[arg(long, default_value_t = 3, value_parser = nodes)]
    pub(crate) nodes: u32,
    /// replication-only or fsync
    #[arg(long, default_value = "replication-only", value_parser = ["replication-only", "fsync"])]
    pub(crate) write_durability: String,
    /// Repeat the schedule of an earlier run [default: random]
    #[arg(long)]
    pub(crate) seed: Option<u64>,
    /// Faults to inject [default: all, each kind once per round; with --moves: source-killed, target-killed,
    /// metadata-leader-killed]
    #[arg(long, value_name = "FAULT,...", value_delimiter = ',')]
    pub(crate) faults: Vec<Fault>,
    /// Mean duration of a fault in seconds; each lasts between half and one and a half times as long
    #[arg(long, default_value_t = 8.0)]
    pub(crate) fault_secs: f64,
    /// Seconds between a recovery and the next fault
    #[arg(long, default_value_t = 4.0)]
    pub(crate) calm_secs: f64,
    /// Messages per second of all producers together
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(4..1_000_000))]
    pub(crate) rate: u32,
    /// Size of each message in bytes
    #[arg(long, default_value_t = 400, value_parser = clap::value_parser!(u32).range(32..900_000))]
    pub(crate) message_size: u32,
    /// Directory for logs and data; emptied first, and removed at the end unless a check failed
    #[arg(long, default_value = "chaos-data")]
    pub(crate) dir: PathBuf,
    /// Write every event to this file, one line of JSON each
    #[arg(long, value_name = "FILE.jsonl")]
    pub(crate) history: Option<PathBuf>,
    /// Write a page with throughput, latency and faults over time to this file
    #[arg(long, value_name = "FILE.html")]
    pub(crate) page: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Compare {
    /// Rows to measure [default: all]
    #[arg(long, value_name = "ROW,...", value_delimiter = ',', value_parser = row)]
    pub(crate) rows: Vec<&'static Row>,
    /// Number of measurements of each row on each cluster
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,
    /// Directory with Apache Kafka's jar files; without it only Helix is measured
    #[arg(long, value_name = "DIR")]
    pub(crate) kafka_libs: Option<PathBuf>,
    /// Seconds of load on Apache Kafka before its first measurement: it is slow until the JVM has compiled
    /// its code. The row `ladder` warms it up in parts of a twelfth of this, until its CPU s/GB stops falling
    #[arg(long, default_value_t = 240)]
    pub(crate) kafka_warmup_secs: u64,
    /// Seconds of measured load; each step of the row `ladder` measures for a quarter of this
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) secs: u64,
    /// Seconds of measured load in the row `stress`
    #[arg(long, default_value_t = 60, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) stress_secs: u64,
    /// Seconds of measured load in the row `sustained`
    #[arg(long, default_value_t = 300, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) sustained_secs: u64,
    /// Partitions in the rows that measure a large number of them; `large-group` has a member for every five
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub(crate) partitions: u32,
    /// MB to write and read back
    #[arg(long, default_value_t = 3_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) fetch_mb: u64,
    /// MB that are stored in the rows `cold-start`, `history` and `table`; `many-keys` writes twice as much.
    /// The row `transactional-ids` uses a thousand ids for each
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) stored_mb: u64,
    /// Consumer groups in the row `groups`
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) groups: u32,
    /// Members of each group; each has its own connection and needs an open file
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) group_members: u32,
    /// MB to write in the row `retention`, through a topic that keeps only the newest data
    #[arg(long, default_value_t = 20_000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) retention_written_mb: u64,
    /// MiB to keep of each of that topic's two partitions
    #[arg(long, default_value_t = 1024, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) retention_mib: u64,
    /// Before each measurement, fill the machine's memory with page cache, as on a machine that has run for a
    /// while, and wait until everything written earlier is on disk
    #[arg(long)]
    pub(crate) settle: bool,
    /// Directory for the data of all clusters; removed at the end
    #[arg(long, default_value = "compare-data")]
    pub(crate) dir: PathBuf,
    /// Text for the page about machine, date and build (repeatable)
    #[arg(long, value_name = "TEXT")]
    pub(crate) about: Vec<String>,
    /// Write the page to this file, and its plots next to it
    #[arg(long, value_name = "FILE.md")]
    pub(crate) page: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) output: Output,
}

#[derive(Debug, Args)]
pub(crate) struct Differential {
    /// Directory with Apache Kafka's jar files
    #[arg(long, value_name = "DIR")]
    pub(crate) kafka_libs: PathBuf,
    /// APIs to test, by their names in the Kafka protocol [default: all]
    #[arg(long, value_name = "API,...", value_delimiter = ',')]
    pub(crate) apis: Vec<String>,
    /// Send the requests as an unauthorized client, to brokers that enforce ACLs
    #[arg(long)]
    pub(crate) without_rights: bool,
    /// Directory for the data of both brokers; removed at the end
    #[arg(long, default_value = "differential-data")]
    pub(crate) dir: PathBuf,
    /// Write the table of differences to this file, between its markers
    #[arg(long, value_name = "FILE.md")]
    pub(crate) page: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub(crate) struct Upgrade {
    /// The helix-server that the cluster begins with
    #[arg(long, value_name = "FILE")]
    pub(crate) from: PathBuf,
    /// The helix-server that it is upgraded to [default: this checkout's]
    #[arg(long, value_name = "FILE")]
    pub(crate) to: Option<PathBuf>,
    /// Upgrade once, without downgrading in between or waiting for leaders to return
    #[arg(long)]
    pub(crate) quick: bool,
    /// Messages per second of all producers together; 0 means no limit
    #[arg(long, default_value_t = 2000)]
    pub(crate) rate: u32,
    /// Directory for logs and data; emptied first, and removed at the end unless a check failed
    #[arg(long, default_value = "upgrade-data")]
    pub(crate) dir: PathBuf,
}

fn row(name: &str) -> Result<&'static Row, String> {
    let names = || ROWS.iter().map(|row| row.name).collect::<Vec<_>>().join(", ");
    Row::named(name).ok_or_else(|| format!("expected one of {}", names()))
}

fn nodes(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(nodes @ (3 | 5)) => Ok(nodes),
        _ => Err("3 or 5 nodes are supported".into()),
    }
}

fn name_and_value(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn faults_are_selected_by_name() {
        let chaos = |faults| Arguments::try_parse_from(["helix-workload", "chaos", "--faults", faults]);
        let Command::Chaos(chosen) = chaos("disk-full,all-killed").unwrap().command else { panic!("chaos") };
        assert_eq!(chosen.faults, [Fault::DiskFull, Fault::AllKilled]);
        assert!(chaos("disk-ful").unwrap_err().to_string().contains("expected one of leader-killed"));
    }

    #[test]
    fn flags_override_the_profile() {
        let arguments =
            Arguments::parse_from(["helix-workload", "bench", "--profile", "stress", "--threads", "2"]);
        let Command::Bench(bench) = arguments.command else { panic!("expected the subcommand bench") };
        let profile = bench.load.profile().unwrap();
        assert_eq!((profile.producer.threads, profile.producer.inflight), (2, 4000));
    }
}
