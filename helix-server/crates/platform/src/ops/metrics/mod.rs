//! The metrics of the node, for `GET /metrics`.
//!
//! Counting takes a few relaxed atomic additions, because the counters of each API are looked up once, when
//! the node starts. Numbers that other parts keep themselves (the log, the budgets) are read at each scrape.

mod broker;
mod cluster;
mod disks;
#[cfg(test)]
mod docs;
mod histogram;
mod log_dirs;
mod pauses;
mod process;
mod racks;
mod requests;
mod scrape;
mod series;
pub mod via_store;

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::BoxFuture;
use helix_wal::{DiskSpace, WalStats};
use kafka_protocol::error::ResponseError;
use kafka_protocol::messages::ApiKey;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Registry, Unit};

pub use self::broker::{BrokerSample, LedPartition, OfflinePartition, QuorumSample, ReplicaSample};
pub use self::cluster::{
    ClusterSample, CompactedSample, GroupSample, OffsetSample, OpenTransactions, PartitionSample, Surveyed,
    TopicSample, Traffic,
};
pub use self::disks::DiskTraffic;
use self::disks::DisksCollector;
use self::histogram::{AtomicHistogram, BATCHES, BYTES, LATENCY_MICROS};
pub use self::log_dirs::LogDirSample;
pub use self::pauses::watch_pauses;
use self::process::ProcessCollector;
pub use self::process::resident_bytes;
use self::racks::RackMetrics;
pub use self::requests::{RequestCounters, RequestKind, TopicRequests};
pub use self::scrape::{BudgetSample, HistorySample, NodeSample};
use self::scrape::{
    CertificateCollector, ConditionCollector, DiskCollector, HistoryCollector, NodeCollector, Source,
    WalCollector,
};
use self::via_store::SharedObjectMetrics;
use crate::ops::conditions::Finding;
use crate::security::listener::CertificateInUse;

/// Surveys topics, partitions and groups; `None` if the node has stopped.
pub type Survey = Box<dyn Fn() -> BoxFuture<'static, Option<Surveyed>> + Send + Sync>;

/// All metrics of the node.
pub struct Metrics {
    registry: Registry,
    /// By API key; `None` for APIs that the node doesn't serve.
    apis: Vec<Option<ApiMetrics>>,
    other_api: ApiMetrics,
    errors: Family<ErrorLabels, Counter>,
    entries: EntryMetrics,
    shard_rounds: AtomicHistogram,
    fetch_processing: AtomicHistogram,
    node: NodeMetrics,
    wal_source: Source<WalStats>,
    history_source: Source<HistorySample>,
    log_dir_source: Source<Vec<LogDirSample>>,
    condition_source: Source<Vec<Finding>>,
    disk_source: Source<Option<DiskSpace>>,
    disk_traffic_source: Source<Option<DiskTraffic>>,
    node_source: Source<NodeSample>,
    certificate_source: Source<Vec<CertificateInUse>>,
    process: ProcessCollector,
    survey: OnceLock<Survey>,
}

impl fmt::Debug for Metrics {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Metrics").field("registry", &self.registry).finish_non_exhaustive()
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ApiLabels {
    api: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ErrorLabels {
    api: String,
    error: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ListenerLabels {
    listener: Arc<str>,
}

/// The label is not `job`, which Prometheus sets itself.
#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct JobLabels {
    name: String,
}

/// With more, all begin again at zero.
const MAX_EXHAUSTED_SERIES: u64 = 2000;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct GroupLabels {
    consumergroup: String,
    topic: String,
}

#[derive(Debug)]
struct ApiMetrics {
    requests: Counter,
    received_bytes: Counter,
    sent_bytes: Counter,
    latency: AtomicHistogram,
}

#[derive(Debug)]
struct EntryMetrics {
    bytes: AtomicHistogram,
    batches: AtomicHistogram,
}

#[derive(Debug, Default)]
struct NodeMetrics {
    connections: Gauge,
    listener_connections: Family<ListenerLabels, Gauge>,
    connections_opened: Counter,
    connections_rejected: Counter,
    logins_failed: Counter,
    access_denied: Counter,
    clients_throttled: Counter,
    share_records_exhausted: Counter,
    exhausted_by_group: Family<GroupLabels, Counter>,
    exhausted_series: Counter,
    bad_requests: Counter,
    produce_held: Counter,
    fetch_partitions: Counter,
    produce_refused: Counter,
    elections_started: Counter,
    leaders: Gauge,
    leaderships_won: Counter,
    groups_changing: Gauge,
    partitions_moving: Gauge,
    healing_nodes: Gauge,
    move_bytes_left: Gauge,
    move_seconds_left: Gauge<f64, std::sync::atomic::AtomicU64>,
    move_sent_bytes: Counter,
    racks: RackMetrics,
    shared_objects: Arc<SharedObjectMetrics>,
    unclean_recoveries: Counter,
    unclean_elections: Counter,
    begun_anew: Counter,
    damaged_places: Gauge,
    entries_repaired: Counter,
    panics_caught: Counter,
    job_panics: Family<JobLabels, Counter>,
    transactions_committed: Counter,
    transactions_aborted: Counter,
    transactions_timed_out: Counter,
}

/// An open connection; counted until it is dropped.
#[derive(Debug)]
pub struct OpenConnection<'a> {
    connections: &'a Gauge,
    listener_connections: Gauge,
}

impl Drop for OpenConnection<'_> {
    fn drop(&mut self) {
        self.connections.dec();
        self.listener_connections.dec();
    }
}

impl Metrics {
    /// Metrics of a node that serves these APIs.
    pub fn new(served: impl IntoIterator<Item = ApiKey>) -> Self {
        let mut registry = Registry::with_prefix("helix");
        let families = ApiFamilies::register(&mut registry);
        let mut apis = Vec::new();
        for key in served {
            let index = usize::try_from(key as i16).expect("the keys of Kafka's APIs are not negative");
            if apis.len() <= index {
                apis.resize_with(index + 1, || None);
            }
            apis[index] = Some(families.of(format!("{key:?}")));
        }
        let errors = Family::default();
        registry.register(
            "request_errors",
            "Errors in responses, by API and Kafka's name of the error",
            errors.clone(),
        );
        let (wal_source, disk_source, node_source) =
            (Source::default(), Source::default(), Source::default());
        let certificate_source = Source::default();
        pauses::register(&mut registry);
        let shard_rounds = AtomicHistogram::new(&LATENCY_MICROS);
        let help = "Time for which a shard was busy between two waits; it never waits for the disk";
        registry.register_with_unit("shard_round_duration", help, Unit::Seconds, shard_rounds.clone());
        let fetch_processing = AtomicHistogram::new(&LATENCY_MICROS);
        let help =
            "Time to answer a Fetch request, without the wait for new records that the client requested";
        let unit = Unit::Seconds;
        registry.register_with_unit("fetch_processing_duration", help, unit, fetch_processing.clone());
        let version = Info::new([("version", env!("CARGO_PKG_VERSION"))]);
        registry.register("build", "Version of the node", version);
        let metrics = Self {
            apis,
            other_api: families.of("other".to_owned()),
            errors,
            entries: EntryMetrics::register(&mut registry),
            shard_rounds,
            fetch_processing,
            node: NodeMetrics::register(&mut registry),
            wal_source: wal_source.clone(),
            history_source: Source::default(),
            log_dir_source: Source::default(),
            condition_source: Source::default(),
            disk_source: disk_source.clone(),
            disk_traffic_source: Source::default(),
            node_source: node_source.clone(),
            certificate_source: certificate_source.clone(),
            process: ProcessCollector::default(),
            survey: OnceLock::new(),
            registry: Registry::default(),
        };
        registry.register_collector(Box::new(WalCollector(wal_source)));
        registry.register_collector(Box::new(ConditionCollector(metrics.condition_source.clone())));
        registry.register_collector(Box::new(HistoryCollector(metrics.history_source.clone())));
        registry.register_collector(Box::new(DiskCollector(disk_source)));
        registry.register_collector(Box::new(log_dirs::LogDirCollector(metrics.log_dir_source.clone())));
        registry.register_collector(Box::new(NodeCollector(node_source)));
        registry.register_collector(Box::new(CertificateCollector(certificate_source)));
        Self { registry, ..metrics }
    }

    /// Sets the source of the log's own counters, read at each scrape. Only the first call has an effect.
    pub fn watch_wal(&self, stats: impl Fn() -> WalStats + Send + Sync + 'static) {
        self.wal_source.set(Box::new(stats));
    }

    pub fn watch_conditions(&self, own: impl Fn() -> Vec<Finding> + Send + Sync + 'static) {
        self.condition_source.set(Box::new(own));
    }

    pub fn watch_log_dirs(&self, sample: impl Fn() -> Vec<LogDirSample> + Send + Sync + 'static) {
        self.log_dir_source.set(Box::new(sample));
    }

    pub fn watch_history(&self, sample: impl Fn() -> HistorySample + Send + Sync + 'static) {
        self.history_source.set(Box::new(sample));
    }

    /// Sets the source of the free space on the file system of the log, read at each scrape; `None` if it is
    /// unknown. Only the first call has an effect.
    pub fn watch_disk(&self, space: impl Fn() -> Option<DiskSpace> + Send + Sync + 'static) {
        self.disk_source.set(Box::new(space));
    }

    /// Sets the source of the node's state, read at each scrape. Only the first call has an effect.
    pub fn watch_node(&self, sample: impl Fn() -> NodeSample + Send + Sync + 'static) {
        self.node_source.set(Box::new(sample));
    }

    /// Sets the source of the certificates in use, read at each scrape. Only the first call has an effect.
    pub fn watch_certificates(&self, read: impl Fn() -> Vec<CertificateInUse> + Send + Sync + 'static) {
        self.certificate_source.set(Box::new(read));
    }

    /// Sets the survey of topics, partitions and groups, taken at each scrape. Only the first call has an
    /// effect.
    pub fn watch_survey(&self, survey: Survey) {
        // An error means that there was an earlier call.
        let _ = self.survey.set(survey);
    }

    pub fn watch_disk_traffic(&self, read: fn() -> Option<DiskTraffic>) {
        self.disk_traffic_source.set(Box::new(read));
    }

    /// Records the start of the node, in milliseconds since 1970. Only the first call has an effect.
    pub fn started(&self, unix_ms: i64) {
        let _ = self.process.started_ms.set(unix_ms);
    }

    /// The text that Prometheus scrapes. With many series it takes long to write, so a blocking thread does
    /// it.
    #[expect(clippy::disallowed_methods, reason = "no simulation scrapes metrics")]
    pub async fn scrape(self: Arc<Self>) -> String {
        let cluster = match self.survey.get() {
            Some(survey) => survey().await,
            None => None,
        };
        let text = tokio::task::spawn_blocking(move || self.text(cluster));
        text.await.expect("the runtime doesn't end before its tasks")
    }

    /// The text without the survey of the cluster. A simulation can read it even from a stopped node.
    #[doc(hidden)]
    #[must_use]
    pub fn text_without_survey(&self) -> String {
        self.text(None)
    }

    fn text(&self, cluster: Option<Surveyed>) -> String {
        // Names that are shared with other software don't get the prefix `helix`.
        let mut shared = Registry::default();
        shared.register_collector(Box::new(self.process.clone()));
        let (dirs, traffic) = (self.log_dir_source.clone(), self.disk_traffic_source.clone());
        shared.register_collector(Box::new(DisksCollector { dirs, traffic }));
        self.node.register_kafka_names(&mut shared);
        if let Some(cluster) = cluster {
            shared.register_collector(Box::new(cluster));
        }
        let mut text = String::new();
        encode_registry(&mut text, &self.registry)
            .and_then(|()| encode_registry(&mut text, &shared))
            .and_then(|()| encode_eof(&mut text))
            .expect("writing to a string does not fail");
        escape_controls(text)
    }

    pub fn racks(&self) -> &RackMetrics {
        &self.node.racks
    }

    pub fn shared_objects(&self) -> &Arc<SharedObjectMetrics> {
        &self.node.shared_objects
    }

    fn api(&self, api: ApiKey) -> &ApiMetrics {
        let index = usize::try_from(api as i16).unwrap_or(usize::MAX);
        self.apis.get(index).and_then(Option::as_ref).unwrap_or(&self.other_api)
    }

    /// Counts a request that was read completely.
    pub fn request_received(&self, api: ApiKey, bytes: usize) {
        let api = self.api(api);
        api.requests.inc();
        api.received_bytes.inc_by(bytes as u64);
    }

    /// Counts a response, `elapsed` after the length of its request was read; 0 bytes if the client wanted no
    /// response.
    pub fn request_answered(&self, api: ApiKey, bytes: usize, elapsed: Duration) {
        let api = self.api(api);
        api.sent_bytes.inc_by(bytes as u64);
        api.latency.observe(u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX));
    }

    /// How long requests took: upper bounds in microseconds, `u64::MAX` for none, each with the number of
    /// requests between it and the previous one.
    #[must_use]
    pub fn request_latency_us(&self, api: ApiKey) -> Vec<(u64, u64)> {
        self.api(api).latency.counts().collect()
    }

    /// Counts an error code in a response, of the whole response or of a topic or partition. 0 is no error
    /// and not counted.
    pub fn request_error(&self, api: ApiKey, code: i16) {
        if code != 0 {
            let error =
                ResponseError::try_from_code(code).map_or_else(|| "Unknown".to_owned(), |e| format!("{e:?}"));
            self.errors.get_or_create(&ErrorLabels { api: format!("{api:?}"), error }).inc();
        }
    }

    /// Counts one round of a shard, which was busy for this time.
    pub fn shard_round(&self, busy: Duration) {
        self.shard_rounds.observe(u64::try_from(busy.as_micros()).unwrap_or(u64::MAX));
    }

    /// Counts a Fetch response by the time that it took, without the wait for new records.
    pub fn fetch_processed(&self, took: Duration) {
        self.fetch_processing.observe(u64::try_from(took.as_micros()).unwrap_or(u64::MAX));
    }

    pub fn fetch_visited(&self, partitions: usize) {
        self.node.fetch_partitions.inc_by(partitions as u64);
    }

    /// The number of answered Produce requests, their microseconds together, and their bytes.
    pub fn produce_totals(&self) -> [u64; 3] {
        let ApiMetrics { latency, received_bytes, .. } = self.api(ApiKey::Produce);
        [latency.counts().map(|(_, count)| count).sum(), latency.sum(), received_bytes.get()]
    }

    /// Counts an entry that was proposed to Raft, with the batches of this many requests.
    pub fn entry_proposed(&self, bytes: usize, batches: usize) {
        self.entries.bytes.observe(bytes as u64);
        self.entries.batches.observe(batches as u64);
    }

    /// Shows a listener from now on, also while it has no connections.
    pub fn listener_opened(&self, listener: &Arc<str>) {
        drop(self.node.connections_of(listener));
    }

    /// Counts a new client connection to a listener.
    pub fn connection_opened(&self, listener: &Arc<str>) -> OpenConnection<'_> {
        self.node.connections_opened.inc();
        self.node.connections.inc();
        let listener_connections = self.node.connections_of(listener);
        listener_connections.inc();
        OpenConnection { connections: &self.node.connections, listener_connections }
    }

    /// Counts a connection that was refused because of a limit on the number or the rate.
    pub fn connection_rejected(&self) {
        self.node.connections_rejected.inc();
    }

    /// Counts a client that has not proved who it is.
    pub fn login_failed(&self) {
        self.node.logins_failed.inc();
    }

    /// Counts a request, or a part of one, for which the client has no right.
    pub fn access_denied(&self) {
        self.node.access_denied.inc();
    }

    /// Counts a response after which the client has to wait, because it has used up a quota.
    pub fn client_throttled(&self) {
        self.node.clients_throttled.inc();
    }

    pub fn delivery_limit_reached(&self, group: &str, topic: &str) {
        self.node.share_records_exhausted.inc();
        let (all, labels) = (
            &self.node.exhausted_by_group,
            GroupLabels { consumergroup: format!("{group:.255}"), topic: topic.to_owned() },
        );
        // Clients choose the names.
        if all.get(&labels).is_none() && self.node.exhausted_series.inc().is_multiple_of(MAX_EXHAUSTED_SERIES)
        {
            all.clear();
        }
        all.get_or_create(&labels).inc();
    }

    /// Counts a connection that was closed because of an invalid request.
    pub fn connection_refused_request(&self) {
        self.node.bad_requests.inc();
    }

    /// Counts a produce request that waits for memory before it is read.
    pub fn produce_held(&self) {
        self.node.produce_held.inc();
    }

    /// Counts a produce request that was refused because memory did not become free in time.
    pub fn produce_refused(&self) {
        self.node.produce_refused.inc();
    }

    /// A replica of this node has started an election.
    pub fn election_started(&self) {
        self.node.elections_started.inc();
    }

    /// A replica of this node has become leader.
    pub fn leadership_won(&self) {
        self.node.leaderships_won.inc();
        self.node.leaders.inc();
    }

    /// A replica of this node no longer leads.
    pub fn leadership_lost(&self) {
        self.node.leaders.dec();
    }

    /// Updates the number of groups led by this node whose members are still changing, from `before` to
    /// `now`.
    pub fn groups_changing(&self, before: usize, now: usize) {
        self.node.groups_changing.inc_by(now as i64 - before as i64);
    }

    pub fn healing(&self, dead_nodes: usize) {
        self.node.healing_nodes.set(dead_nodes as i64);
    }

    /// The moves that this node leads: their number, what it has yet to send, and its recent speed.
    pub fn moves(&self, partitions: usize, bytes_left: u64, bytes_per_s: u64) {
        self.node.partitions_moving.set(partitions as i64);
        self.node.move_bytes_left.set(bytes_left.cast_signed());
        let seconds = match (partitions, bytes_per_s) {
            (0, _) => 0.0,
            (_, 0) => f64::NAN,
            _ => bytes_left as f64 / bytes_per_s as f64,
        };
        self.node.move_seconds_left.set(seconds);
    }

    /// Records were sent to the new replica of a moving partition.
    pub fn move_sent(&self, bytes: usize) {
        self.node.move_sent_bytes.inc_by(bytes as u64);
    }

    /// A group continued although acknowledged records may be missing.
    pub fn unclean_recovery(&self) {
        self.node.unclean_recoveries.inc();
    }

    /// A replica of this node has become leader although it may lack acknowledged records.
    pub fn unclean_election(&self) {
        self.unclean_recovery();
        self.node.unclean_elections.inc();
    }

    /// A replica discarded its log, because the other replicas have lost entries of it.
    pub fn replica_reset(&self) {
        self.node.begun_anew.inc();
    }

    /// Sets the number of damaged places in the log that are not repaired.
    pub fn damaged_places(&self, known: usize) {
        self.node.damaged_places.set(i64::try_from(known).unwrap_or(i64::MAX));
    }

    /// Damaged entries were restored from other nodes.
    pub fn entries_repaired(&self, count: u64) {
        self.node.entries_repaired.inc_by(count);
    }

    /// A coordinator of this node has delivered all markers of a transaction.
    pub fn transaction_ended(&self, is_commit: bool, has_timed_out: bool) {
        if is_commit { &self.node.transactions_committed } else { &self.node.transactions_aborted }.inc();
        self.node.transactions_timed_out.inc_by(has_timed_out.into());
    }

    /// A panic was caught. It is a bug, but the node continues.
    pub fn panic_caught(&self) {
        self.node.panics_caught.inc();
    }

    /// Counts a panic of the background job with this name.
    pub fn job_panicked(&self, name: &str) {
        self.panic_caught();
        self.node.job_panics.get_or_create(&JobLabels { name: name.to_owned() }).inc();
    }
}

struct ApiFamilies {
    requests: Family<ApiLabels, Counter>,
    received_bytes: Family<ApiLabels, Counter>,
    sent_bytes: Family<ApiLabels, Counter>,
    latency: Family<ApiLabels, AtomicHistogram, fn() -> AtomicHistogram>,
}

impl ApiFamilies {
    fn register(registry: &mut Registry) -> Self {
        let families = Self {
            requests: Family::default(),
            received_bytes: Family::default(),
            sent_bytes: Family::default(),
            latency: Family::new_with_constructor(|| AtomicHistogram::new(&LATENCY_MICROS)),
        };
        registry.register("requests", "Requests read, by API", families.requests.clone());
        let received = families.received_bytes.clone();
        registry.register_with_unit("request_received", "Bytes of requests read", Unit::Bytes, received);
        let sent = families.sent_bytes.clone();
        registry.register_with_unit("response_sent", "Bytes of responses", Unit::Bytes, sent);
        let help = "Time from the first byte of a request to its response, including waits for memory and for \
                    new records";
        registry.register_with_unit("request_duration", help, Unit::Seconds, families.latency.clone());
        families
    }

    fn of(&self, api: String) -> ApiMetrics {
        let labels = ApiLabels { api };
        ApiMetrics {
            requests: self.requests.get_or_create(&labels).clone(),
            received_bytes: self.received_bytes.get_or_create(&labels).clone(),
            sent_bytes: self.sent_bytes.get_or_create(&labels).clone(),
            latency: self.latency.get_or_create(&labels).clone(),
        }
    }
}

impl EntryMetrics {
    fn register(registry: &mut Registry) -> Self {
        let entries = Self { bytes: AtomicHistogram::new(&BYTES), batches: AtomicHistogram::new(&BATCHES) };
        let help = "Bytes of records per Raft entry";
        registry.register_with_unit("entry_size", help, Unit::Bytes, entries.bytes.clone());
        registry.register("entry_batches", "Record batches per Raft entry", entries.batches.clone());
        entries
    }
}

impl NodeMetrics {
    fn connections_of(&self, listener: &Arc<str>) -> Gauge {
        self.listener_connections.get_or_create(&ListenerLabels { listener: Arc::clone(listener) }).clone()
    }

    fn register_families(&self, registry: &mut Registry) {
        self.racks.register(registry);
        self.shared_objects.register(registry);
        let help = "Open client connections by listener";
        registry.register("listener_connections", help, self.listener_connections.clone());
        let help = "Records that each share group archived at the delivery count limit";
        registry.register("share_group_records_exhausted", help, self.exhausted_by_group.clone());
        registry.register("job_panics", "Panics of each background job", self.job_panics.clone());
    }

    fn register_kafka_names(&self, registry: &mut Registry) {
        let name = "kafka_controller_controllerstats_uncleanleaderelections";
        let help = "Elections that a replica of this node won although it may lack acknowledged records";
        registry.register(name, help, self.unclean_elections.clone());
        let name = "kafka_server_socket_server_metrics_connection_count";
        registry.register(name, "Open client connections by listener", self.listener_connections.clone());
    }

    fn register_moves(&self, registry: &mut Registry) {
        let help = "Nodes that are down, and whose partitions are being or have been re-replicated";
        registry.register("healing_nodes", help, self.healing_nodes.clone());
        let help = "Partitions led by this node that are being reassigned";
        registry.register("partitions_moving", help, self.partitions_moving.clone());
        let help = "Bytes that this node has yet to send for reassignments";
        registry.register("move_bytes_left", help, self.move_bytes_left.clone());
        let help = "Time that this node needs to finish reassignments at the recent speed; NaN while \
                    nothing is sent";
        registry.register("move_seconds_left", help, self.move_seconds_left.clone());
        let help = "Bytes that this node has sent for reassignments";
        registry.register("move_sent_bytes", help, self.move_sent_bytes.clone());
    }

    fn register(registry: &mut Registry) -> Self {
        let node = Self::default();
        registry.register("connections", "Open client connections", node.connections.clone());
        node.register_families(registry);
        registry.register("leaders", "Raft groups that this node leads", node.leaders.clone());
        let help = "Raft groups led by this node that are still changing their replicas";
        registry.register("groups_changing", help, node.groups_changing.clone());
        node.register_moves(registry);

        let help = "Corrupt ranges of this node's log that are not repaired yet";
        registry.register("damaged_places", help, node.damaged_places.clone());
        let counters: [(&str, &str, &Counter); 19] = [
            ("connections_opened", "Client connections accepted", &node.connections_opened),
            (
                "connections_rejected",
                "Client connections refused because of a limit on their number or their rate",
                &node.connections_rejected,
            ),
            ("logins_failed", "Failed authentications with wrong credentials", &node.logins_failed),
            (
                "access_denied",
                "Requests that failed authorization: denied, or only reported",
                &node.access_denied,
            ),
            (
                "clients_throttled",
                "Requests after which a client had to wait, because it had used up a quota",
                &node.clients_throttled,
            ),
            (
                "share_records_exhausted",
                "Records that a share group archived at the delivery count limit",
                &node.share_records_exhausted,
            ),
            ("bad_requests", "Connections closed because of an invalid request", &node.bad_requests),
            ("fetch_partitions", "Partitions that Fetch requests have looked at", &node.fetch_partitions),
            (
                "produce_held",
                "Produce requests that waited for memory before they were read",
                &node.produce_held,
            ),
            ("produce_refused", "Produce requests refused for lack of memory", &node.produce_refused),
            ("elections_started", "Times a replica of this node stood for election", &node.elections_started),
            ("leaderships_won", "Times a replica of this node became leader", &node.leaderships_won),
            (
                "unclean_recoveries",
                "Raft groups that continued although acknowledged records may be missing",
                &node.unclean_recoveries,
            ),
            (
                "replicas_begun_anew",
                "Diverged replicas on this node that reset their log because the other replicas had lost \
                 committed entries",
                &node.begun_anew,
            ),
            (
                "entries_repaired",
                "Corrupt entries of this node's log that were restored from other nodes",
                &node.entries_repaired,
            ),
            ("panics_caught", "Panics caught, each of them a bug", &node.panics_caught),
            (
                "transactions_committed",
                "Transactions that this node has committed as coordinator",
                &node.transactions_committed,
            ),
            (
                "transactions_aborted",
                "Transactions that this node has aborted as coordinator, for any reason",
                &node.transactions_aborted,
            ),
            (
                "transactions_timed_out",
                "Transactions that this node has aborted as coordinator because of their timeout",
                &node.transactions_timed_out,
            ),
        ];
        for (name, help, counter) in counters {
            registry.register(name, help, counter.clone());
        }
        node
    }
}

/// Clients choose the names in labels, and people read metrics on terminals.
fn escape_controls(text: String) -> String {
    let is_harmful = |character: char| character.is_control() && character != '\n';
    if !text.contains(is_harmful) {
        return text;
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match is_harmful(character) {
            true => escaped += &format!("\\\\x{:02x}", u32::from(character)),
            false => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metrics() -> Metrics {
        Metrics::new([ApiKey::Produce, ApiKey::Fetch])
    }

    #[track_caller]
    fn assert_line(metrics: &Metrics, line: &str) {
        let text = metrics.text(None);
        assert!(text.lines().any(|found| found == line), "{line} is not in:\n{text}");
    }

    #[test]
    fn requests_are_counted_by_api() {
        let metrics = metrics();
        metrics.request_received(ApiKey::Produce, 100);
        metrics.request_received(ApiKey::Produce, 23);
        metrics.request_received(ApiKey::Metadata, 5);
        metrics.request_answered(ApiKey::Produce, 40, Duration::from_micros(150));
        metrics.request_error(ApiKey::Produce, 0);
        metrics.request_error(ApiKey::Produce, 19);
        assert_line(&metrics, "helix_requests_total{api=\"Produce\"} 2");
        assert_line(&metrics, "helix_requests_total{api=\"Fetch\"} 0");
        assert_line(&metrics, "helix_requests_total{api=\"other\"} 1");
        assert_line(&metrics, "helix_request_received_bytes_total{api=\"Produce\"} 123");
        assert_line(&metrics, "helix_response_sent_bytes_total{api=\"Produce\"} 40");
        assert_line(&metrics, "helix_request_duration_seconds_bucket{le=\"0.0002\",api=\"Produce\"} 1");
        assert_line(&metrics, "helix_request_duration_seconds_bucket{le=\"0.0001\",api=\"Produce\"} 0");
        assert_line(&metrics, "helix_request_errors_total{api=\"Produce\",error=\"NotEnoughReplicas\"} 1");
        let latency_us = metrics.request_latency_us(ApiKey::Produce);
        assert_eq!(latency_us[..3], [(100, 0), (200, 1), (500, 0)]);
    }

    #[test]
    fn connections_are_counted_while_they_are_open() {
        let (metrics, plain, secure) = (metrics(), "PLAINTEXT".into(), "SASL_SSL".into());
        metrics.listener_opened(&secure);
        let open = metrics.connection_opened(&plain);
        drop(metrics.connection_opened(&plain));
        assert_line(&metrics, "helix_connections 1");
        assert_line(&metrics, "helix_listener_connections{listener=\"PLAINTEXT\"} 1");
        assert_line(&metrics, "helix_listener_connections{listener=\"SASL_SSL\"} 0");
        assert_line(&metrics, "helix_connections_opened_total 2");
        drop(open);
        assert_line(&metrics, "helix_connections 0");
        assert_line(&metrics, "helix_listener_connections{listener=\"PLAINTEXT\"} 0");
    }

    #[test]
    fn offline_directories_and_unclean_elections_are_reported_without_a_survey() {
        let metrics = metrics();
        let dir = |log| LogDirSample { path: "/".into(), space: None, log };
        metrics.watch_log_dirs(move || vec![dir(None), dir(Some(WalStats::default()))]);
        metrics.unclean_election();
        metrics.unclean_recovery();
        assert_line(&metrics, "kafka_log_logmanager_offlinelogdirectorycount 1");
        assert_line(&metrics, "kafka_controller_controllerstats_uncleanleaderelections_total 1");
        assert_line(&metrics, "helix_unclean_recoveries_total 2");
    }

    #[test]
    fn leaderships_are_counted_until_they_are_lost() {
        let metrics = metrics();
        metrics.leadership_won();
        metrics.leadership_won();
        metrics.leadership_lost();
        assert_line(&metrics, "helix_leaders 1");
        assert_line(&metrics, "helix_leaderships_won_total 2");
    }

    #[test]
    fn the_log_and_the_node_are_read_at_each_scrape() {
        let metrics = metrics();
        assert!(!metrics.text(None).contains("helix_wal"), "the log has no source yet");
        metrics.watch_wal(|| {
            let mut stats = WalStats { syncs: 3, bytes: 999, ..WalStats::default() };
            stats.sync_latency.buckets_us = vec![(1000, 2), (u64::MAX, 1)];
            stats.sync_latency.total_us = 5000;
            stats
        });
        metrics.watch_node(|| NodeSample {
            open: vec![("listeners", true)],
            groups: 12,
            level: 2,
            unknown_messages: 3,
            producer_bytes: 55,
            budgets: vec![BudgetSample { name: "produce", used: 5, limit: 10 }],
        });
        assert_line(&metrics, "helix_wal_syncs_total 3");
        assert_line(&metrics, "helix_wal_written_bytes_total 999");
        assert_line(&metrics, "helix_wal_sync_duration_seconds_bucket{le=\"0.001\"} 2");
        assert_line(&metrics, "helix_wal_sync_duration_seconds_bucket{le=\"+Inf\"} 3");
        assert_line(&metrics, "helix_wal_sync_duration_seconds_sum 0.005");
        metrics.watch_disk(|| Some(DiskSpace { total_bytes: 700, free_bytes: 44 }));
        assert_line(&metrics, "helix_disk_free_bytes 44");
        assert_line(&metrics, "helix_disk_total_bytes 700");
        metrics.watch_certificates(|| vec![CertificateInUse { listener: "SSL".into(), expires_s: 17 }]);
        assert_line(&metrics, "helix_certificate_expires_seconds{listener=\"SSL\"} 17");
        assert_line(&metrics, "helix_groups 12");
        assert_line(&metrics, "helix_producer_state_bytes 55");
        assert_line(&metrics, "helix_budget_used{budget=\"produce\"} 5");
        assert_line(&metrics, "helix_budget_limit{budget=\"produce\"} 10");
    }

    #[test]
    fn the_duration_of_shard_rounds_is_measured() {
        let metrics = metrics();
        metrics.shard_round(Duration::from_micros(150));
        metrics.shard_round(Duration::from_millis(3));
        assert_line(&metrics, "helix_shard_round_duration_seconds_bucket{le=\"0.0002\"} 1");
        assert_line(&metrics, "helix_shard_round_duration_seconds_sum 0.00315");
    }

    #[test]
    fn the_size_of_entries_is_measured() {
        let metrics = metrics();
        metrics.entry_proposed(5000, 3);
        assert_line(&metrics, "helix_entry_size_bytes_bucket{le=\"16384.0\"} 1");
        assert_line(&metrics, "helix_entry_size_bytes_sum 5000.0");
        assert_line(&metrics, "helix_entry_batches_count 1");
    }
}
