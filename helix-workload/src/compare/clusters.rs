//! The clusters to measure. They start when the first row needs them and then keep running, so that both
//! systems are warm.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustls::ClientConfig;

use super::error::CompareError;
use super::full_memory::FullMemory;
use super::producer_load::{ProducerLoad, profile};
use super::removals;
use super::row::KafkaPart;
use super::scale::Scale;
use super::system::{ClusterInfo, System};
use super::warm_up::{self, Costs};
use crate::certificates::{self, Authority};
use crate::client::TopicSpec;
use crate::cluster::{Cluster, ClusterOptions, free_ports};
use crate::kafka::{KafkaCluster, KafkaOptions};
use crate::profile::Profile;
use crate::progress::Progress;

const NODES: u32 = 3;
const HELIX_FOLDER: &str = "helix";
const KAFKA_FOLDER: &str = "kafka";
const FAILED_WRITES: &str = "helix_wal_appends_failed_total";
/// The number of partitions of a topic, unless a row needs another one.
pub(super) const PARTITIONS: u32 = 12;

/// How to run the clusters; see [`CompareOptions`](super::CompareOptions).
#[derive(Debug, Clone)]
pub(super) struct ClustersOptions {
    pub(super) binary: PathBuf,
    pub(super) kafka_libs: Option<PathBuf>,
    pub(super) kafka_warmup: Duration,
    pub(super) settle: bool,
    pub(super) directory: PathBuf,
    pub(super) scale: Scale,
}

/// The clusters of a run.
pub(super) struct Clusters {
    options: ClustersOptions,
    pub(super) progress: Progress,
    helix: Option<Cluster>,
    helix_fsync: Option<Cluster>,
    kafka: Option<KafkaCluster>,
    /// The clusters that were started on one core.
    confined_helix: Option<Cluster>,
    confined_kafka: Option<KafkaCluster>,
    /// The CPU s/GB in each part of the latter's warm-up.
    confined_warmup: Costs,
    /// The payload that Apache Kafka got before its first measurement.
    kafka_warmup_gb: Option<f64>,
    /// In each part of that load.
    kafka_cpu_s_per_gb: Costs,
    /// The same with a consumer, before the first row that has one.
    consumer_warmup: Costs,
    /// What the Java client added to it.
    java_warmup_gb: Option<f64>,
    /// The names of the loads that did so.
    java_loads: BTreeSet<&'static str>,
    /// The transactions that Apache Kafka got before their row.
    transactions_warmup: Option<usize>,
    /// The rounds of the row `large-group` that have begun. Its topics stay for the next.
    pub(super) large_group_rounds: BTreeMap<System, u32>,
    /// The systems that have the topics of the row `storm`.
    pub(super) stormed: BTreeSet<System>,
    /// Writes of the usual and the confined Helix cluster that had failed at the last check.
    failed_writes: f64,
    topics: u32,
    memory: Option<FullMemory>,
    /// Where the usual Helix cluster listens with TLS.
    tls_addresses: Vec<String>,
    /// Signs the certificates of all clusters.
    authority: Option<Authority>,
}

/// Settings of the topic that warms Apache Kafka up. It would fill the disk otherwise.
const SHORT_LIVED: [(&str, &str); 3] =
    [("retention.bytes", "100000000"), ("segment.bytes", "50000000"), ("file.delete.delay.ms", "1000")];

impl Clusters {
    pub(super) fn new(options: ClustersOptions, progress: Progress) -> Self {
        Self {
            options,
            progress,
            helix: None,
            helix_fsync: None,
            kafka: None,
            confined_helix: None,
            confined_kafka: None,
            confined_warmup: Costs::default(),
            kafka_warmup_gb: None,
            kafka_cpu_s_per_gb: Costs::default(),
            consumer_warmup: Costs::default(),
            java_warmup_gb: None,
            java_loads: BTreeSet::new(),
            transactions_warmup: None,
            large_group_rounds: BTreeMap::new(),
            stormed: BTreeSet::new(),
            failed_writes: 0.0,
            topics: 0,
            memory: None,
            tls_addresses: Vec::new(),
            authority: None,
        }
    }

    /// The systems to measure for a row, in order.
    pub(super) fn systems(&self, kafka: KafkaPart) -> Vec<System> {
        match (kafka, &self.options.kafka_libs) {
            (KafkaPart::Nothing, _) | (KafkaPart::Broker, None) => vec![System::Helix],
            (KafkaPart::BrokerAndClient, None) => Vec::new(),
            (_, Some(_)) => vec![System::Helix, System::Kafka],
        }
    }

    /// The directory with Apache Kafka's jar files.
    pub(super) fn kafka_libs(&self) -> Result<&Path, CompareError> {
        self.options.kafka_libs.as_deref().ok_or_else(|| {
            CompareError::Invalid("the directory of Apache Kafka's jar files is not given".into())
        })
    }

    /// If the options say so, waits until deleted topics are gone, fills the machine's memory with page cache,
    /// and waits until everything written earlier is on disk.
    pub(super) fn settle(&mut self) -> Result<(), CompareError> {
        if !self.options.settle {
            return Ok(());
        }
        let filling = || CompareError::io("filling the page cache");
        let memory = match &mut self.memory {
            Some(memory) => memory,
            none => none.insert(FullMemory::new(&self.options.directory).map_err(filling())?),
        };
        removals::wait_for_end(&self.options.directory)?;
        memory.fill().map_err(filling())?;
        rustix::fs::sync();
        Ok(())
    }

    /// Fails if nodes of Helix could not write since the last call. Then the disk was full, and the figures
    /// say nothing.
    pub(super) fn check_disk(&mut self) -> Result<(), CompareError> {
        let mut failed = 0.0;
        for cluster in self.helix.iter().chain(&self.confined_helix) {
            failed += cluster.metrics()?.value(FAILED_WRITES).unwrap_or_default();
        }
        if std::mem::replace(&mut self.failed_writes, failed) < failed {
            let text = "nodes could not write: the disk needs more free space, or the load has to be shorter";
            return Err(CompareError::Invalid(text.to_owned()));
        }
        Ok(())
    }

    /// Says how warm Apache Kafka was, if it was measured.
    pub(super) fn kafka_warmup(&self) -> Option<String> {
        let java = self
            .java_warmup_gb
            .map(|gb| format!(", and {gb:.0} GB more from the Java client before its row"));
        let (gb, java) = (self.kafka_warmup_gb?, java.unwrap_or_default());
        let transactions =
            self.transactions_warmup.map(|count| format!(", and {count} transactions before their row"));
        let transactions = transactions.unwrap_or_default();
        let costs = match &self.consumer_warmup {
            more if more.0.is_empty() => self.kafka_cpu_s_per_gb.to_string(),
            more => format!("{}; then with a consumer, per GB in or out: {more}", self.kafka_cpu_s_per_gb),
        };
        Some(format!(
            "before its first measurement, Apache Kafka was given {gb:.0} GB of load, until its CPU s/GB stopped falling ({costs}){java}{transactions}"
        ))
    }

    /// The same for the cluster on one core.
    pub(super) fn confined_kafka_warmup(&self) -> Option<String> {
        let costs = &self.confined_warmup;
        (!costs.0.is_empty()).then(|| {
            format!(
                "before its first ladder, Apache Kafka was given the ladder's messages in small batches at \
                 full speed, until its CPU s/GB in or out stopped falling ({costs})"
            )
        })
    }

    /// The requests of the Java client run other code of Apache Kafka than those of librdkafka. So the first
    /// call with each `name` runs `load`, which writes to a topic for a time and returns the GB.
    pub(super) fn warm_kafka_for_java(
        &mut self,
        name: &'static str,
        load: impl FnOnce(&Self, &TopicSpec, Duration) -> Result<f64, CompareError>,
    ) -> Result<(), CompareError> {
        if self.java_loads.contains(name) {
            return Ok(());
        }
        self.progress.note("warming Apache Kafka up with the Java client");
        let topic = self.topic(PARTITIONS, &SHORT_LIVED);
        let gb = load(self, &topic, self.options.kafka_warmup / 2)?;
        *self.java_warmup_gb.get_or_insert(0.0) += gb;
        self.java_loads.insert(name);
        self.settle()
    }

    /// The same for consumers: the first call repeats `load`, which returns its CPU s/GB, while that falls.
    pub(super) fn warm_kafka_for_consumers(
        &mut self,
        load: impl Fn(&mut Self, Duration) -> Result<f64, CompareError>,
    ) -> Result<(), CompareError> {
        while !self.options.kafka_warmup.is_zero() && !self.consumer_warmup.have_settled() {
            let cost = load(self, self.options.kafka_warmup / (2 * warm_up::PARTS))?;
            self.progress.note(&format!("warming Apache Kafka up with a consumer: {cost:.1} CPU s/GB"));
            self.consumer_warmup.0.push(cost);
            self.settle()?;
        }
        Ok(())
    }

    /// The same for transactions: the first call runs `load`, which returns their number.
    pub(super) fn warm_kafka_for_transactions(
        &mut self,
        load: impl FnOnce(&mut Self, Duration) -> Result<usize, CompareError>,
    ) -> Result<(), CompareError> {
        if self.transactions_warmup.is_some() {
            return Ok(());
        }
        self.progress.note("warming Apache Kafka up with transactions");
        self.transactions_warmup = Some(load(self, self.options.kafka_warmup)?);
        self.settle()
    }

    /// The same for the cluster on one core: the first call runs `load`, which returns its CPU s/GB.
    pub(super) fn warm_confined_kafka(
        &mut self,
        load: impl FnOnce(&mut Self, Duration) -> Result<Costs, CompareError>,
    ) -> Result<(), CompareError> {
        if self.options.kafka_warmup.is_zero() || self.confined_warmup.have_settled() {
            return Ok(());
        }
        self.confined_warmup = load(self, self.options.kafka_warmup)?;
        self.settle()
    }

    pub(super) fn scale(&self) -> Scale {
        self.options.scale
    }

    /// A directory on the disk of the clusters.
    pub(super) fn directory(&self) -> PathBuf {
        self.options.directory.clone()
    }

    /// The directory of the cluster that [`Clusters::three_nodes`] returns.
    pub(super) fn directory_of(&self, system: System) -> PathBuf {
        self.options.directory.join(match system {
            System::Helix => HELIX_FOLDER,
            System::Kafka => KAFKA_FOLDER,
        })
    }

    /// The folder with the certificate of all listeners with TLS.
    fn certificates(&mut self) -> Result<PathBuf, CompareError> {
        let folder = self.options.directory.join("certificates");
        if self.authority.is_none() {
            let authority =
                Authority::new().and_then(|authority| authority.write(&folder).map(|()| authority));
            self.authority = Some(authority.map_err(CompareError::io("writing certificates"))?);
        }
        Ok(folder)
    }

    /// A client that trusts the certificates.
    pub(super) fn tls_client(&self) -> Result<Arc<ClientConfig>, CompareError> {
        let authorities: Vec<&Authority> = self.authority.iter().collect();
        certificates::client(&authorities).map_err(CompareError::io("configuring TLS"))
    }

    /// The cluster of three nodes that most rows use.
    pub(super) fn three_nodes(&mut self, system: System) -> Result<ClusterInfo, CompareError> {
        match system {
            System::Helix => {
                let cluster = match self.helix.take() {
                    Some(running) => running,
                    None => self.start_with_tls()?,
                };
                Ok(ClusterInfo::of(self.helix.insert(cluster)))
            }
            System::Kafka => self.kafka(),
        }
    }

    /// A cluster that syncs before it acknowledges. Apache Kafka's is the usual one, because there this is a
    /// setting of the topic.
    pub(super) fn three_nodes_fsync(&mut self, system: System) -> Result<ClusterInfo, CompareError> {
        match system {
            System::Helix => {
                let cluster = match self.helix_fsync.take() {
                    Some(running) => running,
                    None => {
                        self.start_helix("helix-fsync", NODES, Some("fsync"), &[removals::helix_setting()])?
                    }
                };
                Ok(ClusterInfo::of(self.helix_fsync.insert(cluster)))
            }
            System::Kafka => self.kafka(),
        }
    }

    /// A cluster on the calling thread's core. It has to start there, because a node sizes its threads then.
    pub(super) fn three_confined_nodes(&mut self, system: System) -> Result<ClusterInfo, CompareError> {
        match system {
            System::Helix => {
                let cluster = match self.confined_helix.take() {
                    Some(running) => running,
                    None => {
                        self.separate_helix_with("helix-confined", NODES, &[removals::helix_setting()])?
                    }
                };
                Ok(ClusterInfo::of(self.confined_helix.insert(cluster)))
            }
            System::Kafka => {
                let cluster = match self.confined_kafka.take() {
                    Some(running) => running,
                    None => {
                        self.confined_warmup = Costs::default();
                        self.start_kafka("kafka-confined", None)?
                    }
                };
                Ok(ClusterInfo::of_kafka(self.confined_kafka.insert(cluster)))
            }
        }
    }

    /// Stops those clusters, which would take memory and CPU time from other rows.
    pub(super) fn stop_confined(&mut self) {
        (self.confined_helix, self.confined_kafka) = (None, None);
    }

    /// Starts a cluster for one measurement alone.
    pub(super) fn separate_helix(&self, name: &str, nodes: u32) -> Result<Cluster, CompareError> {
        self.separate_helix_with(name, nodes, &[])
    }

    /// The same with additional settings.
    pub(super) fn separate_helix_with(
        &self,
        name: &str,
        nodes: u32,
        settings: &[(&str, String)],
    ) -> Result<Cluster, CompareError> {
        self.start_helix(name, nodes, None, settings)
    }

    /// Kills a node (SIGKILL) of the cluster that [`Clusters::three_nodes`] returns.
    pub(super) fn kill(&mut self, system: System, id: u32) -> Result<(), CompareError> {
        match (system, &mut self.helix, &mut self.kafka) {
            (System::Helix, Some(cluster), _) => Ok(cluster.kill(id)?),
            (System::Kafka, _, Some(cluster)) => Ok(cluster.kill(id)?),
            _ => Err(CompareError::Invalid(format!("{system} is not running"))),
        }
    }

    /// Restarts a killed node and waits until every node knows all others.
    pub(super) fn restart(&mut self, system: System, id: u32) -> Result<(), CompareError> {
        match (system, &mut self.helix, &mut self.kafka) {
            (System::Helix, Some(cluster), _) => {
                cluster.start_node(id)?;
                Ok(cluster.await_ready()?)
            }
            (System::Kafka, _, Some(cluster)) => Ok(cluster.restart(id)?),
            _ => Err(CompareError::Invalid(format!("{system} is not running"))),
        }
    }

    /// A new topic with a replica on every node.
    pub(super) fn topic(&mut self, partitions: u32, settings: &[(&str, &str)]) -> TopicSpec {
        self.topics += 1;
        TopicSpec {
            name: format!("compare-{}", self.topics),
            partitions,
            replication_factor: Some(NODES),
            settings: settings
                .iter()
                .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
                .collect(),
        }
    }

    /// A load of librdkafka producers on a new topic. Only what Helix stores is verified.
    pub(super) fn producer_load(&mut self, system: System, profile: Profile) -> ProducerLoad {
        ProducerLoad {
            topic: self.topic(PARTITIONS, &[]),
            profile,
            messages_per_second: 0,
            verify: system == System::Helix,
            progress: self.progress,
        }
    }

    /// Starts the usual cluster, whose nodes have a second listener with TLS.
    fn start_with_tls(&mut self) -> Result<Cluster, CompareError> {
        let certificates = self.certificates()?.display().to_string();
        let options = self.helix_options(HELIX_FOLDER, NODES, None, &[removals::helix_setting()]);
        let mut cluster = Cluster::prepare(options)?;
        for (id, port) in cluster.ids().into_iter().zip(free_ports(NODES as usize)?) {
            let listeners = format!("PLAINTEXT://{},SSL://127.0.0.1:{port}", cluster.kafka_address(id));
            let settings = [("listeners", listeners), ("ssl.keystore.location", certificates.clone())];
            cluster.set_settings(id, settings.map(|(name, value)| (name.to_owned(), value)).into());
            self.tls_addresses.push(format!("127.0.0.1:{port}"));
        }
        cluster.start_all()?;
        Ok(cluster)
    }

    /// The addresses of a system's listener with TLS. The cluster is running.
    pub(super) fn tls_bootstrap(&self, system: System) -> String {
        match (system, &self.kafka) {
            (System::Kafka, Some(kafka)) => kafka.tls_bootstrap().to_owned(),
            _ => self.tls_addresses.join(","),
        }
    }

    fn start_helix(
        &self,
        name: &str,
        nodes: u32,
        write_durability: Option<&str>,
        settings: &[(&str, String)],
    ) -> Result<Cluster, CompareError> {
        Ok(Cluster::start(self.helix_options(name, nodes, write_durability, settings))?)
    }

    fn helix_options(
        &self,
        name: &str,
        nodes: u32,
        write_durability: Option<&str>,
        settings: &[(&str, String)],
    ) -> ClusterOptions {
        ClusterOptions {
            binary: self.options.binary.clone(),
            directory: self.options.directory.join(name),
            nodes,
            write_durability: write_durability.map(str::to_owned),
            settings: settings.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect(),
        }
    }

    /// Gives it load for at least the time of the options, and until its CPU time per GB stops falling.
    fn warm_kafka(&mut self, info: &ClusterInfo) -> Result<(), CompareError> {
        loop {
            let profile = profile("throughput", self.scale(), self.options.kafka_warmup / warm_up::PARTS);
            let mut load = self.producer_load(System::Kafka, profile);
            load.topic.settings = SHORT_LIVED.map(|(name, value)| (name.into(), value.into())).into();
            let (report, _) = load.run_on(info)?;
            *self.kafka_warmup_gb.get_or_insert(0.0) += report.mb_per_s * report.seconds / 1000.0;
            let cost = report
                .brokers
                .ok_or_else(|| CompareError::Invalid("Apache Kafka's CPU time is unknown".into()))?
                .cpu_s_per_gb;
            self.progress.note(&format!("warming Apache Kafka up: {cost:.1} CPU s/GB"));
            self.kafka_cpu_s_per_gb.0.push(cost);
            if self.kafka_cpu_s_per_gb.have_settled() {
                return Ok(());
            }
        }
    }

    fn start_kafka(&self, name: &str, certificates: Option<PathBuf>) -> Result<KafkaCluster, CompareError> {
        self.progress.note("starting Apache Kafka");
        Ok(KafkaCluster::start(&KafkaOptions {
            libs: self.kafka_libs()?.to_owned(),
            certificates,
            directory: self.options.directory.join(name),
            nodes: NODES as usize,
            heap: "1g",
            settings: vec![
                ("log.retention.check.interval.ms", "5000".into()),
                ("transaction.state.log.replication.factor", NODES.to_string()),
                removals::kafka_setting(),
            ],
        })?)
    }

    fn kafka(&mut self) -> Result<ClusterInfo, CompareError> {
        if self.kafka.is_none() {
            let certificates = self.certificates()?;
            let cluster = self.start_kafka(KAFKA_FOLDER, Some(certificates))?;
            let info = ClusterInfo::of_kafka(&cluster);
            self.kafka = Some(cluster);
            self.warm_kafka(&info)?;
            self.settle()?;
        }
        self.kafka
            .as_ref()
            .map(ClusterInfo::of_kafka)
            .ok_or_else(|| CompareError::Invalid("Apache Kafka is not running".into()))
    }
}
