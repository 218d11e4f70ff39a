//! The row with Apache Kafka's Java client. `JavaProducers.java` is its load.

use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::clusters::{Clusters, PARTITIONS};
use super::disk_writes::DiskWrites;
use super::error::CompareError;
use super::figures::{CLIENT_CPU_PER_GB, CPU_PER_GB, DISK_PER_BYTE, Figures, MB_PER_S, PEAK_MB};
use super::producer_load::profile;
use super::system::{ClusterInfo, System};
use crate::client::{ClusterClient, TopicSpec};
use crate::process::{Usage, reset_peak, usage, usage_of_all};
use crate::profile::ProducerShape;
use crate::wait;

/// The JVM has compiled the client's code after so many messages.
const WARM_UP_MESSAGES: u64 = 1_500_000;
const DEADLINE: Duration = Duration::from_secs(300);

pub(super) fn java_producers(clusters: &mut Clusters, system: System) -> Result<Figures, CompareError> {
    let info = clusters.three_nodes(system)?;
    if system == System::Kafka {
        clusters.warm_kafka_for_java("producers", |clusters, topic, time| {
            Ok(produce(clusters, &info, topic, time)?.0)
        })?;
    }
    let topic = clusters.topic(PARTITIONS, &[]);
    Ok(produce(clusters, &info, &topic, clusters.scale().measured)?.1)
}

/// Returns the GB that were written in `time`, and the figures.
fn produce(
    clusters: &Clusters,
    info: &ClusterInfo,
    topic: &TopicSpec,
    time: Duration,
) -> Result<(f64, Figures), CompareError> {
    let shape = profile("throughput", clusters.scale(), time).producer;
    let client = ClusterClient::new(&info.bootstrap)?;
    client.ensure_topic(topic, DEADLINE)?;
    info.pids.iter().try_for_each(|pid| reset_peak(*pid))?;
    let mut load =
        JavaLoad::start(clusters.kafka_libs()?, &clusters.directory(), &info.bootstrap, &topic.name, &shape)
            .map_err(CompareError::io("starting java"))?;
    load.warm_up()?;
    let before = load.sample(&info.pids)?;
    let disk = DiskWrites::begin(&info.pids);
    std::thread::sleep(time);
    let after = load.sample(&info.pids)?;
    let gb = (after.acknowledged - before.acknowledged) as f64 * shape.message_size as f64 / 1e9;
    let disk = disk.per_byte(gb * 1e9);
    drop(load);
    check_stored(&client, &topic.name, after.acknowledged)?;
    client.delete_topic(&topic.name)?;
    let figures = Figures::default()
        .with(MB_PER_S, gb * 1e3 / (after.at - before.at).as_secs_f64())
        .with(CPU_PER_GB, (after.brokers.cpu - before.brokers.cpu).as_secs_f64() / gb)
        .with(CLIENT_CPU_PER_GB, (after.client.cpu - before.client.cpu).as_secs_f64() / gb)
        .with_known(DISK_PER_BYTE, disk)
        .with(PEAK_MB, after.brokers.peak_bytes as f64 / 1e6);
    Ok((gb, figures))
}

fn check_stored(client: &ClusterClient, topic: &str, acknowledged: u64) -> Result<(), CompareError> {
    let ends =
        (0..PARTITIONS as i32).map(|partition| client.watermarks(topic, partition).map(|(_, end)| end));
    let stored = ends.sum::<Result<u64, _>>()?;
    if stored < acknowledged {
        return Err(CompareError::Invalid(format!(
            "{acknowledged} messages were acknowledged, {stored} stored"
        )));
    }
    Ok(())
}

/// The counters at one moment.
struct Sample {
    at: Instant,
    acknowledged: u64,
    client: Usage,
    brokers: Usage,
}

/// The running producers. Dropping this ends them.
struct JavaLoad(Child);

impl JavaLoad {
    fn start(
        libs: &Path,
        directory: &Path,
        bootstrap: &str,
        topic: &str,
        shape: &ProducerShape,
    ) -> io::Result<Self> {
        let source = directory.join("JavaProducers.java");
        std::fs::write(&source, include_str!("JavaProducers.java"))?;
        Command::new("java")
            .args(["-Xms512m", "-Xmx512m", "-XX:+UseSerialGC", "-cp"])
            .args([libs.join("*"), source])
            .args([bootstrap, topic])
            .args([shape.threads.to_string(), shape.inflight.to_string()])
            .args([shape.linger_ms.to_string(), shape.message_size.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .map(Self)
    }

    fn warm_up(&mut self) -> Result<(), CompareError> {
        wait::until("the Java client to warm up", DEADLINE, || match self.acknowledged() {
            Ok(count) if count < WARM_UP_MESSAGES => Err(format!("{count} messages are acknowledged")),
            ended => Ok(ended.map(drop)),
        })?
    }

    fn sample(&mut self, broker_pids: &[u32]) -> Result<Sample, CompareError> {
        let acknowledged = self.acknowledged()?;
        let (client, brokers) = (usage(self.0.id())?, usage_of_all(broker_pids)?);
        Ok(Sample { at: Instant::now(), acknowledged, client, brokers })
    }

    fn acknowledged(&mut self) -> Result<u64, CompareError> {
        let (input, output) = self.0.stdin.as_mut().zip(self.0.stdout.as_mut()).expect("both are pipes");
        // If the process has ended, its output says why.
        let _ = input.write_all(b"?");
        let mut line = String::new();
        BufReader::new(output).read_line(&mut line).map_err(CompareError::io("reading from java"))?;
        line.trim().parse().map_err(|_| CompareError::Invalid(format!("the Java client failed: {line}")))
    }
}

impl Drop for JavaLoad {
    fn drop(&mut self) {
        // This closes its input first. An error means that it has ended already.
        let _ = self.0.wait();
    }
}
