//! The row with Apache Kafka's own `ProducerPerformance` and `ConsumerPerformance`.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::clusters::Clusters;
use super::disk_writes::{DiskWrites, messages_in};
use super::error::CompareError;
use super::figures::{CPU_PER_GB, DISK_PER_BYTE, Figures, MB_PER_S, P99_MS};
use super::system::{ClusterInfo, System};
use crate::client::{ClusterClient, TopicSpec};
use crate::cluster::DEADLINE;
use crate::process::usage_of_all;
use crate::wait;

const PARTITIONS: u32 = 100;
const RECORD_BYTES: u64 = 1000;
/// Work that brokers put off until after the load counts too.
const REST: Duration = Duration::from_secs(15);
const TOOL_DEADLINE: Duration = Duration::from_secs(1800);

pub(super) fn kafka_tools(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    if system == System::Kafka {
        clusters
            .warm_kafka_for_java("tools", |clusters, topic, time| warm_up(clusters, &info, topic, time))?;
    }
    let topic = clusters.topic(PARTITIONS, &[]);
    measure(clusters, &info, &topic, REST.min(2 * clusters.scale().measured))
}

/// Two million by default.
fn record_count(clusters: &Clusters) -> u64 {
    (clusters.scale().fetch_bytes * 2 / 3).div_ceil(RECORD_BYTES)
}

/// Repeats the load for at least `time`, because the tools take no duration. Returns the GB.
fn warm_up(
    clusters: &Clusters,
    info: &ClusterInfo,
    like: &TopicSpec,
    time: Duration,
) -> Result<f64, CompareError> {
    let (started, mut runs) = (Instant::now(), 0_u64);
    while started.elapsed() < time {
        let name = format!("{}-{runs}", like.name);
        // Retention could delete records before the consumer has them.
        let topic = TopicSpec { name, partitions: PARTITIONS, settings: Vec::new(), ..like.clone() };
        measure(clusters, info, &topic, Duration::ZERO)?;
        runs += 1;
    }
    Ok((runs * record_count(clusters) * RECORD_BYTES) as f64 / 1e9)
}

fn measure(
    clusters: &Clusters,
    info: &ClusterInfo,
    topic: &TopicSpec,
    rest: Duration,
) -> Result<Figures, CompareError> {
    let client = ClusterClient::new(&info.bootstrap)?;
    client.ensure_topic(topic, DEADLINE)?;
    // Apache Kafka names leaders before they take records.
    std::thread::sleep(clusters.scale().warm_up());
    let (cpu, disk) = (usage_of_all(&info.pids)?.cpu, DiskWrites::begin(&info.pids));
    let produced = run_tools(clusters, &info.bootstrap, &topic.name)?;
    std::thread::sleep(rest);
    let cpu = usage_of_all(&info.pids)?.cpu.saturating_sub(cpu);
    let bytes = (produced.records * RECORD_BYTES) as f64;
    // The tool's own "MB/sec" are MiB.
    let figures = Figures::default()
        .with(MB_PER_S, produced.records_per_s * RECORD_BYTES as f64 / 1e6)
        .with(P99_MS, produced.p99_ms)
        .with(CPU_PER_GB, cpu.as_secs_f64() / (bytes / 1e9))
        .with_known(DISK_PER_BYTE, disk.per_byte(bytes));
    client.delete_topic(&topic.name)?;
    Ok(figures)
}

/// Runs both tools at once and checks the counts: a tool that misses records still ends with success.
fn run_tools(clusters: &Clusters, bootstrap: &str, topic: &str) -> Result<Produced, CompareError> {
    let records = record_count(clusters);
    let both = format!("--bootstrap-server {bootstrap} --topic {topic} --num-records {records}");
    let consumer = Tool::start(clusters, "ConsumerPerformance", &format!("{both} --timeout 60000"))?;
    let flags = format!("{both} --record-size {RECORD_BYTES} --throughput -1");
    let produced = Tool::start(clusters, "ProducerPerformance", &flags)?.finish(parse_produced)?;
    let read = consumer.finish(parse_consumed)?;
    let (sent, stored) = (produced.records, messages_in(bootstrap, topic)?);
    if [sent, stored, read] != [records; 3] {
        let text = format!("of {records} records, {sent} were sent, {stored} stored and {read} read");
        return Err(CompareError::Invalid(text));
    }
    Ok(produced)
}

/// The producer's summary.
#[derive(Debug, PartialEq)]
struct Produced {
    records: u64,
    records_per_s: f64,
    p99_ms: f64,
}

fn parse_produced(line: &str) -> Option<Produced> {
    let before = |unit: &str| line.split_once(unit)?.0.rsplit(' ').next();
    Some(Produced {
        records: before(" records sent")?.parse().ok()?,
        records_per_s: before(" records/sec")?.parse().ok()?,
        p99_ms: before(" ms 99th")?.parse().ok()?,
    })
}

/// The column `data.consumed.in.nMsg` of the consumer's summary.
fn parse_consumed(line: &str) -> Option<u64> {
    line.split(", ").nth(4)?.parse().ok()
}

/// A running tool. Dropping this ends it.
struct Tool {
    class: &'static str,
    child: Child,
    /// A full pipe would block the tool.
    output: PathBuf,
}

impl Tool {
    fn start(clusters: &Clusters, class: &'static str, flags: &str) -> Result<Self, CompareError> {
        let failed = || CompareError::io(format!("starting {class} with java"));
        let output = clusters.directory().join(format!("{class}.log"));
        let file = File::create(&output).map_err(failed())?;
        // Other locales print decimal commas.
        let child = Command::new("java")
            .args(["-Xmx512m", "-Duser.language=en", "-Duser.country=US", "-cp"])
            .arg(clusters.kafka_libs()?.join("*"))
            .arg(format!("org.apache.kafka.tools.{class}"))
            .args(flags.split(' '))
            .stdin(Stdio::null())
            .stderr(file.try_clone().map_err(failed())?)
            .stdout(file)
            .spawn()
            .map_err(failed())?;
        Ok(Self { class, child, output })
    }

    /// Waits for the end, and returns the last line that `parse` understands.
    fn finish<T>(mut self, parse: fn(&str) -> Option<T>) -> Result<T, CompareError> {
        let class = self.class;
        let status = wait::until(format!("{class} to end"), TOOL_DEADLINE, || {
            self.child.try_wait().map_err(|error| error.to_string())?.ok_or_else(|| "it runs".to_owned())
        })?;
        let text = fs::read_to_string(&self.output).map_err(CompareError::io("reading from java"))?;
        let summary = text.lines().rev().find_map(parse);
        summary.filter(|_| status.success()).ok_or_else(|| {
            let lines: Vec<&str> = text.lines().collect();
            let last = lines[lines.len().saturating_sub(20)..].join("\n");
            CompareError::Invalid(format!("{class} gave no result ({status}): {last}"))
        })
    }
}

impl Drop for Tool {
    fn drop(&mut self) {
        // An error means that it has ended already.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_summary_of_the_producer_is_a_result() {
        let progress = "2000 records sent, 500.5 records/sec (0.48 MB/sec), 4.0 ms avg latency, \
                        90.0 ms max latency";
        let summary = format!("{progress}, 3 ms 50th, 20 ms 95th, 70 ms 99th, 85 ms 99.9th.");
        let expected = Produced { records: 2000, records_per_s: 500.5, p99_ms: 70.0 };
        assert_eq!(parse_produced(&summary), Some(expected));
        assert_eq!(parse_produced(progress), None);
    }

    #[test]
    fn only_the_summary_of_the_consumer_is_a_result() {
        let head = "start.time, end.time, data.consumed.in.MB, MB.sec, data.consumed.in.nMsg, nMsg.sec";
        let summary = "2026-01-01 10:00:00:000, 2026-01-01 10:00:04:000, 1.9073, 0.4768, 2000, 500.0000, \
                       3000, 1000, 1.9073, 2000.0000";
        assert_eq!([head, summary, ""].map(parse_consumed), [None, Some(2000), None]);
    }
}
