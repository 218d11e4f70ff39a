//! Rolls a cluster under load from an earlier release to a later one and back, one node at a time, and raises
//! the feature level at the end. No message may fail. Afterwards compaction, transactions and the consumer
//! protocol of groups work.

use std::error::Error;
use std::fmt;
use std::io;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use bytes::Bytes;
use hdrhistogram::Histogram;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use kafka_protocol::protocol::StrBytes;

use crate::client::{ClientError, ClusterClient, TopicSpec};
use crate::cluster::{Cluster, ClusterError, ClusterOptions, DEADLINE};
use crate::connection::{Connection, RESPONSE_TIMEOUT};
use crate::groups::ConsumerGroup;
use crate::history::ReadLog;
use crate::metrics;
use crate::progress::Progress;
use crate::reader::ReadError;
use crate::table::{Table, TableError};
use crate::transactions::{Brokers, CommittedReader, Producer, Protocol};
use crate::two_loads::{self, TOPICS, TwoLoads, TwoLoadsError, TwoLoadsOptions, Verdict};
use crate::wait::{self, TimedOut};

const NODES: u32 = 3;
const FEATURE: &str = "helix.version";
/// How long the leaders may take to return to the preferred replicas after the last restart.
const LEADERS_DEADLINE: Duration = Duration::from_secs(300);
/// The feature level of the first release from which a cluster can roll.
const LOWEST_ROLLING_LEVEL: i16 = 24;
const GROUP: &str = "upgraded";
/// The resource type of a group's configurations.
const GROUP_RESOURCE: i8 = 32;
const TABLE_UPDATES: u64 = 5000;
/// Messages acknowledged between two restarts.
const MESSAGES_BETWEEN: u64 = 1000;

/// A release, by its binary.
#[derive(Debug, Clone)]
pub struct Release {
    /// Its name in the report.
    pub name: String,
    /// The path of its `helix-server`.
    pub binary: PathBuf,
}

/// Options of [`run`].
#[derive(Debug, Clone)]
pub struct UpgradeOptions {
    /// The release that the cluster begins with.
    pub earlier: Release,
    /// The release that it is upgraded to.
    pub later: Release,
    /// Whether to go back to the earlier release once, and upgrade again.
    pub goes_back: bool,
    /// Whether to wait until the leaders are back where they were.
    pub awaits_leaders: bool,
    /// Directory for logs and data.
    pub directory: PathBuf,
    /// Messages per second of all producers together; 0 means no limit.
    pub messages_per_second: u32,
}

/// An error that ended the run.
#[derive(Debug, thiserror::Error)]
pub enum UpgradeError {
    /// A node could not be started or stopped.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The loads could not be started.
    #[error(transparent)]
    Load(#[from] TwoLoadsError),
    /// A client's request failed.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Something took too long.
    #[error(transparent)]
    TimedOut(#[from] TimedOut),
    /// The messages could not be read back.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The compacted topic is wrong.
    #[error(transparent)]
    Table(#[from] TableError),
    /// The earlier release is older than 0.4.0.
    #[error("a release with feature level {0} can't be upgraded node by node: begin with 0.4.0 or later")]
    TooOld(i16),
    /// The feature level could not be raised.
    #[error("the feature level can't be raised: {0}")]
    Level(String),
    /// A transaction has failed, or a reader has got the wrong records.
    #[error("transactions after the upgrade: {0}")]
    Transactions(String),
    /// The consumer protocol does not work after the upgrade.
    #[error("the consumer protocol of groups: {0}")]
    Groups(String),
}

/// All nodes were restarted once, with another release or the same.
#[derive(Debug, Clone)]
pub struct Roll {
    /// The release installed.
    pub release: String,
    /// How long it took.
    pub took: Duration,
    /// The 99th percentile of the latency meanwhile, in milliseconds.
    pub p99_ms: f64,
    /// The longest time that a partition went without an acknowledgement.
    pub longest_gap: Duration,
}

/// The result.
#[derive(Debug)]
pub struct UpgradeReport {
    /// Every roll, in order.
    pub rolls: Vec<Roll>,
    /// How long after the last restart the leaders were back, if that was awaited.
    pub leaders_back: Option<Duration>,
    /// What became of the messages.
    pub verdict: Verdict,
}

impl fmt::Display for UpgradeReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "| installed on all nodes | seconds | p99 in ms | longest pause of a partition in ms |")?;
        writeln!(f, "|--|--|--|--|")?;
        for Roll { release, took, p99_ms, longest_gap } in &self.rolls {
            let (seconds, pause_ms) = (took.as_secs_f64(), longest_gap.as_millis());
            writeln!(f, "| {release} | {seconds:.0} | {p99_ms:.0} | {pause_ms} |")?;
        }
        if let Some(took) = self.leaders_back {
            writeln!(f, "leaders back where they were {:.0} s after the last restart", took.as_secs_f64())?;
        }
        write!(f, "{} messages acknowledged", self.verdict.acknowledged)
    }
}

/// Runs everything.
///
/// # Errors
/// If a step fails. Lost messages are in the report.
pub fn run(options: &UpgradeOptions, progress: Progress) -> Result<UpgradeReport, UpgradeError> {
    let mut cluster = Cluster::start(ClusterOptions {
        binary: options.earlier.binary.clone(),
        directory: options.directory.clone(),
        nodes: NODES,
        write_durability: None,
        settings: vec![("default.replication.factor".to_owned(), NODES.to_string())],
    })?;
    let earlier_level = newest_level(&cluster)?;
    if earlier_level < LOWEST_ROLLING_LEVEL {
        return Err(UpgradeError::TooOld(earlier_level));
    }
    let table = Table::small("table", NODES, &[("segment.ms", "1000")]);
    table.create(&cluster.bootstrap())?;
    table.write(&cluster.bootstrap(), 0..TABLE_UPDATES, None)?;
    let mut load = TwoLoadsOptions { timeline: true, ..TwoLoadsOptions::default() };
    load.messages_per_second =
        options.messages_per_second.div_ceil(load.producers.threads * TOPICS.len() as u32);
    let loads = TwoLoads::start(&cluster.bootstrap(), &load)?;
    loads.await_acknowledged(MESSAGES_BETWEEN)?;
    let leaders = leaders(&loads)?;
    let mut releases = vec![&options.later];
    if options.goes_back {
        releases.extend([&options.earlier, &options.later]);
    }
    let mut rolls = Vec::new();
    for release in releases {
        let rolled = roll(&mut cluster, &loads, release)?;
        progress.note(&format!("all nodes run {}", release.name));
        rolls.push(rolled);
    }
    let restarted = Instant::now();
    let leaders_back = if options.awaits_leaders {
        await_leaders(&loads, &leaders)?;
        Some(restarted.elapsed())
    } else {
        None
    };
    let level = newest_level(&cluster)?;
    if level > earlier_level {
        raise_level(&cluster, level)?;
        progress.note("the feature level is raised");
        refuses_earlier_release(&mut cluster, &loads, options)?;
    }
    check_features(&cluster, loads.client(), progress)?;
    loads.await_acknowledged(MESSAGES_BETWEEN)?;
    let (client, outcomes) = loads.stop();
    let verdict = two_loads::verify(&client, outcomes, [ReadLog::default(), ReadLog::default()], progress)?;
    table.await_compacted(&cluster.bootstrap())?;
    cluster.check_alive()?;
    Ok(UpgradeReport { rolls, leaders_back, verdict })
}

/// Restarts one node after the other with another release.
fn roll(cluster: &mut Cluster, loads: &TwoLoads, release: &Release) -> Result<Roll, UpgradeError> {
    let started = Instant::now();
    let mut latencies = Histogram::new(3).expect("three digits are supported");
    loads.take_latencies(&mut latencies);
    latencies.reset();
    loads.reset_ack_gaps();
    for node in cluster.ids() {
        loads.await_in_sync()?;
        await_permission(cluster, node)?;
        cluster.stop(node)?;
        cluster.set_binary(node, release.binary.clone());
        cluster.start_node(node)?;
        cluster.await_node(node, NODES as usize)?;
        loads.await_acknowledged(MESSAGES_BETWEEN)?;
    }
    loads.await_in_sync()?;
    loads.take_latencies(&mut latencies);
    Ok(Roll {
        release: release.name.clone(),
        took: started.elapsed(),
        p99_ms: latencies.value_at_quantile(0.99) as f64 / 1000.0,
        longest_gap: loads.longest_ack_gap(|_, _| true).unwrap_or_default(),
    })
}

/// Waits until the node says that it can be stopped.
fn await_permission(cluster: &Cluster, node: u32) -> Result<(), TimedOut> {
    let address = cluster.http_address(node);
    wait::until(format!("permission to stop node {node}"), DEADLINE, || {
        match metrics::get(&address, "/health/can-stop").map_err(|error| error.to_string())? {
            (200, _) => Ok(()),
            (status, body) => Err(format!("{status}: {body}")),
        }
    })
}

fn leaders(loads: &TwoLoads) -> Result<[Vec<i32>; 2], ClientError> {
    let of = |topic| {
        let view = loads.client().view(topic)?;
        Ok::<_, ClientError>(view.partitions.iter().map(|one| one.leader).collect())
    };
    Ok([of(TOPICS[0])?, of(TOPICS[1])?])
}

fn await_leaders(loads: &TwoLoads, wanted: &[Vec<i32>; 2]) -> Result<(), TimedOut> {
    wait::until("the leaders to return", LEADERS_DEADLINE, || {
        let now = leaders(loads).map_err(|error| error.to_string())?;
        if now == *wanted { Ok(()) } else { Err(format!("{now:?} instead of {wanted:?}")) }
    })
}

/// Calls a node, as Kafka's tools do.
fn call<T>(cluster: &Cluster, request: impl AsyncFnOnce(&mut Connection) -> io::Result<T>) -> io::Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async { request(&mut Connection::open(&cluster.kafka_address(1)).await?).await })
}

/// The highest feature level that the first node supports. The first release names none.
fn newest_level(cluster: &Cluster) -> Result<i16, UpgradeError> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("helix-workload"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
    let response: ApiVersionsResponse = call(cluster, async |connection| {
        connection.call(ApiKey::ApiVersions, 3, &request, RESPONSE_TIMEOUT).await
    })
    .map_err(|error| UpgradeError::Level(error.to_string()))?;
    let feature = response.supported_features.iter().find(|feature| &*feature.name == FEATURE);
    Ok(feature.map_or(1, |feature| feature.max_version))
}

/// Raises the feature level.
fn raise_level(cluster: &Cluster, level: i16) -> Result<(), UpgradeError> {
    let update = FeatureUpdateKey::default()
        .with_feature(StrBytes::from_static_str(FEATURE))
        .with_max_version_level(level);
    let request = UpdateFeaturesRequest::default().with_timeout_ms(10_000).with_feature_updates(vec![update]);
    let response: UpdateFeaturesResponse = call(cluster, async |connection| {
        connection.call(ApiKey::UpdateFeatures, 1, &request, RESPONSE_TIMEOUT).await
    })
    .map_err(|error| UpgradeError::Level(error.to_string()))?;
    if response.error_code != 0 {
        let reason = response.error_message.map(|text| text.to_string()).unwrap_or_default();
        return Err(UpgradeError::Level(format!("{} {reason}", response.error_code)));
    }
    Ok(())
}

/// After the level was raised, the earlier release must never serve clients: it refuses the data, or the other
/// nodes refuse it. The cluster serves on, and the node continues with the later release.
fn refuses_earlier_release(
    cluster: &mut Cluster,
    loads: &TwoLoads,
    options: &UpgradeOptions,
) -> Result<(), UpgradeError> {
    loads.await_in_sync()?;
    // Without a clean stop, the level is only in the log.
    cluster.kill(NODES)?;
    cluster.set_binary(NODES, options.earlier.binary.clone());
    let logged_bytes = cluster.log(NODES).len();
    cluster.start_node(NODES)?;
    wait::until("the earlier release to be refused", DEADLINE, || {
        let has_ended = matches!(cluster.check_alive(), Err(ClusterError::Died { node: NODES, .. }));
        let log = cluster.log(NODES);
        let said = log.get(logged_bytes..).unwrap_or_default();
        match (said.contains("ready: Kafka on"), has_ended || said.contains("does not support")) {
            (false, true) => Ok(()),
            (true, _) => Err("it serves clients".to_owned()),
            (false, false) => Err("it runs, and has logged no refusal".to_owned()),
        }
    })?;
    cluster.kill(NODES)?;
    cluster.set_binary(NODES, options.later.binary.clone());
    cluster.start_node(NODES)?;
    cluster.await_node(NODES, NODES as usize)?;
    loads.await_in_sync()?;
    Ok(())
}

fn check_features(cluster: &Cluster, client: &ClusterClient, progress: Progress) -> Result<(), UpgradeError> {
    for protocol in [Protocol::V1, Protocol::V2] {
        check_transactions(client, protocol)
            .map_err(|error| UpgradeError::Transactions(format!("{protocol:?}: {error}")))?;
    }
    progress.note("transactions commit and abort");
    check_consumer_protocol(cluster, client).map_err(|error| UpgradeError::Groups(error.to_string()))?;
    progress.note("a member of the consumer protocol gets its partitions");
    Ok(())
}

fn check_consumer_protocol(cluster: &Cluster, client: &ClusterClient) -> Result<(), Box<dyn Error>> {
    if let Some(error) = configure_group(cluster)? {
        return Err(format!("a configuration gets {error:?}").into());
    }
    let topic = TopicSpec::new(GROUP, NODES, None);
    client.ensure_topic(&topic, DEADLINE)?;
    let mut group = ConsumerGroup::connect(&cluster.bootstrap(), GROUP, &topic, 1)?;
    group.join();
    group.await_stable(DEADLINE)?;
    Ok(group.leave([0])?)
}

/// Changes a configuration of a group, and returns the node's error.
fn configure_group(cluster: &Cluster) -> Result<Option<ResponseError>, Box<dyn Error>> {
    let config = AlterableConfig::default()
        .with_name(StrBytes::from_static_str("consumer.session.timeout.ms"))
        .with_value(Some(StrBytes::from_static_str("50000")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(GROUP_RESOURCE)
        .with_resource_name(StrBytes::from_static_str(GROUP))
        .with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    let response: IncrementalAlterConfigsResponse = call(cluster, async |connection| {
        connection.call(ApiKey::IncrementalAlterConfigs, 1, &request, RESPONSE_TIMEOUT).await
    })?;
    let outcome = response.responses.first().ok_or("IncrementalAlterConfigs returns no resource")?;
    Ok(ResponseError::try_from_code(outcome.error_code))
}

/// Aborts one transaction and commits another. `read_committed` must get the second in every partition, and
/// nothing else.
fn check_transactions(client: &ClusterClient, protocol: Protocol) -> Result<(), Box<dyn Error>> {
    let (name, partitions) = (format!("transactions-{protocol:?}"), 0..NODES as i32);
    client.ensure_topic(&TopicSpec::new(&name, NODES, None), DEADLINE)?;
    let everywhere = |value: &'static str| -> Vec<(i32, Bytes)> {
        partitions.clone().map(|partition| (partition, value.into())).collect()
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut brokers = Brokers::new(client.bootstrap());
    runtime.block_on(async {
        let mut producer = Producer::init(&mut brokers, &name, protocol, DEADLINE).await?;
        producer.send(&mut brokers, &name, &everywhere("aborted")).await?;
        producer.abort(&mut brokers).await?;
        producer.send(&mut brokers, &name, &everywhere("committed")).await?;
        producer.commit(&mut brokers).await
    })?;
    let mut reader = CommittedReader::new(&name, partitions.clone().map(|partition| (partition, 0)));
    let mut read = Vec::new();
    wait::until("both transactions to end", DEADLINE, || {
        let records = runtime.block_on(reader.poll(&mut brokers, Duration::ZERO));
        read.extend(
            records.map_err(|error| error.to_string())?.into_iter().map(|one| (one.partition, one.value)),
        );
        if reader.is_at_end() { Ok(()) } else { Err(format!("the reader is at {:?}", reader.positions())) }
    })?;
    read.sort();
    if read == everywhere("committed") { Ok(()) } else { Err(format!("read_committed gets {read:?}").into()) }
}
