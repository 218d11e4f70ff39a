//! The table of properties. It generates the typed configuration, the checks, the suggestions and the
//! documentation.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use super::access::authorizer::{AuthorizerClass, AuthorizerMode, PeerSecurity, SuperUsers};
use super::access::connection_limits::{HostLimits, UNLIMITED};
use super::access::sign_on::{LogoutUrl, Names, SafeUrl};
use super::group::assignment::{Assignors, MigrationPolicy};
use super::log_dirs::dir_lists::{DirIds, DirPaths};
use super::moves::{self, Balance};
use super::topic::compaction::ByteRate;
use super::topic::defaults::TopicDefaults;
use super::topic::tier::StoreUrl;
use super::value::address::HostPort;
use super::value::host_names::HostNames;
use super::value::kind::ConfigKind;
use super::value::registry_url::RegistryUrl;
use super::value::{
    CompressionType, GzipLevel, NOT_SET, OptionalPath, Remark, ReplicaSelector, TimestampType, Value,
    Verbatim,
};

/// The default of `default.replication.factor` in new clusters with at least as many nodes.
pub(super) const CLUSTER_REPLICAS: i16 = 3;

/// The largest `offset.metadata.max.bytes`: records store texts with a 16-bit length.
const MAX_METADATA_BYTES_LIMIT: i64 = i16::MAX as i64;

/// Parses a value into its field. The error describes the valid values.
type Setter = fn(&mut BrokerConfig, &str, Option<&RangeInclusive<i64>>) -> Result<(), String>;

/// A property.
#[derive(Debug)]
pub(crate) struct Property {
    /// Its name, which is Kafka's if Kafka has the property.
    pub(crate) name: &'static str,
    /// What it does, in Markdown.
    pub(crate) doc: &'static str,
    /// Its type in the documentation.
    #[cfg_attr(not(test), expect(dead_code, reason = "only the manual shows it"))]
    pub(crate) type_name: &'static str,
    /// The unit of the value; empty if it has none.
    #[cfg_attr(not(test), expect(dead_code, reason = "only the manual shows it"))]
    pub(crate) unit: &'static str,
    /// The valid values of an integer.
    pub(crate) range: Option<RangeInclusive<i64>>,
    /// Its type in Kafka's admin APIs, unless its range needs a wider one.
    narrow_kind: ConfigKind,
    /// Whether it can be altered while the node runs, for one broker or for all. Every property that Kafka
    /// can alter is alterable here.
    pub(crate) dynamic: bool,
    set: Setter,
    show: fn(&BrokerConfig) -> String,
}

impl Property {
    /// Sets the property. The error describes the valid values.
    pub(super) fn set(&self, config: &mut BrokerConfig, text: &str) -> Result<(), String> {
        (self.set)(config, text, self.range.as_ref())
    }

    /// Its type in Kafka's admin APIs.
    pub(crate) fn kind(&self) -> ConfigKind {
        let wide = self.range.as_ref().is_some_and(|range| *range.end() > I32_MAX);
        match self.narrow_kind {
            ConfigKind::Short | ConfigKind::Int if wide => ConfigKind::Long,
            kind => kind,
        }
    }

    /// The value in force; `None` if it is not set.
    pub(crate) fn value(&self, config: &BrokerConfig) -> Option<String> {
        Some(self.show(config)).filter(|shown| shown != NOT_SET)
    }

    /// The value in force, or "not set".
    pub(crate) fn show(&self, config: &BrokerConfig) -> String {
        (self.show)(config)
    }
}

/// Defines `BrokerConfig` and `PROPERTIES`. A row is
/// `"name" => field: Type [as Kind] = default, "unit", range [, dynamic];` below its documentation.
/// `as Kind` gives Kafka's type of a property that Helix stores in a wider number.
macro_rules! properties {
    ($(
        $(#[doc = $doc:literal])+
        $name:literal => $field:ident: $type:ty $(as $kind:ident)? = $default:expr, $unit:literal, $range:expr
            $(, $dynamic:ident)?;
    )+) => {
        /// The behaviour of a node. Each field is the property of the same name.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub struct BrokerConfig {
            $(
                $(#[doc = $doc])+
                #[doc = concat!("\n\nProperty `", $name, "`.")]
                pub $field: $type,
            )+
            /// Further defaults for topics.
            pub topic_defaults: TopicDefaults,
        }

        impl Default for BrokerConfig {
            fn default() -> Self {
                Self { $($field: $default,)+ topic_defaults: TopicDefaults::default() }
            }
        }

        /// Every property, in the order of the documentation.
        pub(crate) static PROPERTIES: &[Property] = &[$(Property {
            name: $name,
            doc: concat!($($doc),+),
            type_name: <$type as Value>::TYPE,
            unit: $unit,
            range: $range,
            narrow_kind: [$(ConfigKind::$kind,)? <$type as Value>::KIND][0],
            dynamic: [$(stringify!($dynamic),)? ""].len() > 1,
            set: |config, text, range| {
                config.$field = <$type as Value>::read(text, range)?;
                Ok(())
            },
            show: |config| config.$field.show(),
        },)+];
    };
}

/// The property of that name.
pub(super) fn find(name: &str) -> Option<&'static Property> {
    PROPERTIES.iter().find(|property| property.name == name)
}

const KIB: i64 = 1024;
const MIB: i64 = 1024 * KIB;
const GIB: i64 = 1024 * MIB;
const I32_MAX: i64 = i32::MAX as i64;
/// The upper limit of durations: longer than any real one, and far from overflow when added to a clock.
const MAX_MS: i64 = i64::MAX / 4;

properties! {
    /// Number of partitions of a new topic if its creator doesn't give one, and of topics created on first
    /// use. Keep it at 10,000 or below, the most that a topic can have: a node starts with a higher value,
    /// but creates no such topic.
    "num.partitions" => num_partitions: i32 = 1, "", Some(1..=100_000);
    /// Number of replicas of a new topic if its creator doesn't give one, and of topics created on first use.
    /// By default 3 while the cluster has three or more nodes, and otherwise 1. A cluster that began below
    /// feature level 5 keeps 1.
    "default.replication.factor" => default_replication_factor: i16 = 1, "", Some(1..=1000);
    /// Whether a client's first use of a topic creates it.
    "auto.create.topics.enable" => auto_create_topics_enable: bool = true, "", None;
    /// Whether clients may delete topics.
    "delete.topic.enable" => delete_topic_enable: bool = true, "", None;
    /// Whether leadership returns by itself to a partition's preferred leader, the first of its replicas,
    /// after that was down. `helix.leader.return.delay.ms` says when. Leaderships of topics with
    /// `helix.leader.racks` always return.
    "auto.leader.rebalance.enable" => auto_leader_rebalance_enable: bool = true, "", None;
    /// Size of the largest record batch that is accepted, as the client sends it (compressed). Topics can
    /// override it with `max.message.bytes`.
    "message.max.bytes" => message_max_bytes: usize = 1_048_588, "bytes", Some(1..=I32_MAX), dynamic;
    /// Compression of stored records. With `producer`, batches are stored as they arrive. With any other
    /// value, the leader recompresses batches that arrive differently, which costs CPU time. Topics can
    /// override it.
    "compression.type" => compression_type: CompressionType = CompressionType::Producer, "", None, dynamic;
    /// Compression level if the broker compresses with gzip. Topics can override it.
    "compression.gzip.level" => compression_gzip_level: GzipLevel = GzipLevel::DEFAULT, "", None, dynamic;
    /// Compression level if the broker compresses with Zstandard. Topics can override it.
    "compression.zstd.level" => compression_zstd_level: i32 = 3, "", Some(-131_072..=22), dynamic;
    /// A write with `acks=all` is refused if fewer replicas are in sync. A write always needs a majority of
    /// the replicas, so only values above that have an effect. A partition with fewer replicas needs all of
    /// them. Topics can override it.
    "min.insync.replicas" => min_insync_replicas: u32 = 1, "", Some(1..=1000), dynamic;
    /// Size of the largest request that is accepted from a client. The node closes the connection if a
    /// request is larger.
    "socket.request.max.bytes" => socket_request_max_bytes: usize = 104_857_600, "bytes", Some(1024..=I32_MAX);
    /// Maximum number of client connections. Further connections are closed at once. The limit of open files
    /// (`ulimit -Hn`) may allow fewer.
    "max.connections" => max_connections: usize = 10_000, "", Some(1..=I32_MAX), dynamic;
    /// A client connection is closed after this time without a request, or if the client doesn't read its
    /// responses for this long. It is closed earlier if other clients need the memory. `-1` disables the
    /// limit; the minimum is one second.
    "connections.max.idle.ms" => connections_max_idle_ms: i64 = 600_000, "ms", Some(-1..=MAX_MS);
    /// A client has to re-authenticate on the same connection after this time; `0` means never.
    "connections.max.reauth.ms" => connections_max_reauth_ms: i64 = 0, "ms", Some(0..=MAX_MS);
    /// Enables authorization with ACLs. If it is empty, every client may do anything. To turn ACLs off, set
    /// it to an empty value: removing the line is not enough.
    "authorizer.class.name" => authorizer: AuthorizerClass = AuthorizerClass::None, "", None;
    /// Users who may do anything, whatever the ACLs say.
    "super.users" => super_users: SuperUsers = SuperUsers::default(), "", None;
    /// Whether everyone may use a resource that has no ACLs. Its first ACL then closes it to all others.
    "allow.everyone.if.no.acl.found" => allow_everyone_if_no_acl_found: bool = false, "", None;
    /// How long records are kept; `-1` means forever. Overrides `log.retention.minutes` and
    /// `log.retention.hours`. Topics can override it with `retention.ms`.
    "log.retention.ms" => log_retention_ms: Option<i64> = None, "ms", Some(-1..=i64::MAX), dynamic;
    /// Like `log.retention.ms`, in minutes. Overrides `log.retention.hours`.
    "log.retention.minutes" => log_retention_minutes: Option<i32> = None, "minutes", Some(-1..=I32_MAX);
    /// Like `log.retention.ms`, in hours.
    "log.retention.hours" => log_retention_hours: i32 = 168, "hours", Some(-1..=I32_MAX);
    /// Maximum size of one partition's log. Its oldest records are deleted above that; `-1` means no limit.
    /// Topics can override it with `retention.bytes`.
    "log.retention.bytes" => log_retention_bytes: i64 = -1, "bytes", Some(-1..=i64::MAX), dynamic;
    /// How often the leader of a partition checks for records to delete.
    "log.retention.check.interval.ms" => log_retention_check_interval_ms: u64 = 300_000, "ms", Some(1..=86_400_000);
    /// Whether topics are [compacted](compaction.md). Internal topics are always compacted.
    "log.cleaner.enable" => cleaner_enable: bool = true, "", None;
    /// How often a node looks for partitions to compact. It uses at least 100 ms and at most five minutes.
    "log.cleaner.backoff.ms" => cleaner_backoff_ms: i64 = 15_000, "ms", Some(-1..=i64::MAX), dynamic;
    /// Memory in which compaction sorts keys, 32 bytes for each. More keys are sorted in a temporary file. By default,
    /// and with 0 or -1, a sixteenth of `helix.memory.bytes`.
    "log.cleaner.dedupe.buffer.size" => cleaner_key_bytes: Option<i64> = None, "bytes", Some(-1..=i64::MAX), dynamic;
    /// Maximum rate at which compaction reads and writes records, unless the disk is nearly full. The default is no
    /// limit, and so is any value below 1.
    "log.cleaner.io.max.bytes.per.second" => cleaner_rate: ByteRate = ByteRate::UNLIMITED, "bytes per second", Some(-1..=i64::MAX), dynamic;
    /// This many of the newest bytes of a partition are not compacted, because followers catch up from them.
    /// If the clean (already compacted) section is smaller, its size applies instead. `segment.ms` and
    /// `max.compaction.lag.ms` take precedence.
    "helix.compaction.least.bytes" => compaction_least_bytes: u64 = 64 << 20, "bytes", Some(0..=1024 * GIB), dynamic;
    /// Whether records keep the producer's timestamp or get the time of the append. Topics can override it
    /// with `message.timestamp.type`.
    "log.message.timestamp.type" => log_message_timestamp_type: TimestampType = TimestampType::CreateTime, "", None, dynamic;
    /// How far a producer's timestamp may lie in the past. Topics can override it.
    "log.message.timestamp.before.max.ms" => log_message_timestamp_before_max_ms: i64 = i64::MAX, "ms",
        Some(0..=i64::MAX), dynamic;
    /// How far a producer's timestamp may lie in the future. Topics can override it.
    "log.message.timestamp.after.max.ms" => log_message_timestamp_after_max_ms: i64 = 3_600_000, "ms",
        Some(0..=i64::MAX), dynamic;
    /// A replica that hasn't caught up with its leader for this long is no longer listed as in sync.
    "replica.lag.time.max.ms" => replica_lag_time_max_ms: u64 = 30_000, "ms", Some(100..=MAX_MS);
    /// Where consumers with a `client.rack` read: from the leader, or from an in-sync replica in their own
    /// rack if there is one.
    "replica.selector.class" => replica_selector_class: ReplicaSelector = ReplicaSelector::Leader, "", None;
    /// Maximum size of the records in one fetch response, whatever the client asks for. A single larger batch
    /// is still sent. A connection starts with 4 MiB, and gets half as much again while records are left.
    "fetch.max.bytes" => fetch_max_bytes: usize = 57_671_680, "bytes", Some(1024..=I32_MAX);
    /// Maximum number of fetch sessions on a node; `0` disables them. A client without a session sends more
    /// with each fetch.
    "max.incremental.fetch.session.cache.slots" => max_incremental_fetch_session_cache_slots: usize = 1000, "",
        Some(0..=100_000);
    /// A partition forgets an idempotent producer that hasn't written to it for this long. From an hour after a
    /// restart, the timestamp of its last batch before the restart counts too.
    "producer.id.expiration.ms" => producer_id_expiration_ms: i32 = 86_400_000, "ms", Some(1000..=I32_MAX), dynamic;
    /// Number of partitions of `__consumer_offsets`, the topic that stores consumer groups, when it is
    /// created.
    "offsets.topic.num.partitions" => offsets_topic_num_partitions: i32 = 50, "", Some(1..=10_000);
    /// Minimum replication factor of `__consumer_offsets`. By default 3, or the [current number of
    /// nodes](scaling.md#what-follows-the-nodes) if that is lower.
    "offsets.topic.replication.factor" => offsets_topic_replication_factor: Option<i16> as Short = None, "", Some(1..=1000);
    /// How long a group's offsets are kept after its last member has left. If the group never had members,
    /// the time runs from the last commit.
    "offsets.retention.minutes" => offsets_retention_minutes: i64 as Int = 10_080, "minutes", Some(1..=I32_MAX);
    /// How often a coordinator checks for expired offsets.
    "offsets.retention.check.interval.ms" => offsets_retention_check_interval_ms: u64 = 600_000, "ms", Some(1..=MAX_MS);
    /// If an offset commit takes longer than this, the client is told to retry.
    "offsets.commit.timeout.ms" => offsets_commit_timeout_ms: u64 as Int = 5000, "ms", Some(1..=I32_MAX);
    /// Maximum length of the text that a client can commit with an offset.
    "offset.metadata.max.bytes" => offset_metadata_max_bytes: usize = 4096, "bytes", Some(0..=MAX_METADATA_BYTES_LIMIT);
    /// How long an empty group waits for more members after the first one has joined.
    "group.initial.rebalance.delay.ms" => group_initial_rebalance_delay_ms: u64 as Int = 3000, "ms", Some(0..=I32_MAX);
    /// Shortest session timeout that a member may request.
    "group.min.session.timeout.ms" => group_min_session_timeout_ms: i32 = 6000, "ms", Some(0..=I32_MAX);
    /// Longest session timeout that a member may request.
    "group.max.session.timeout.ms" => group_max_session_timeout_ms: i32 = 1_800_000, "ms", Some(1..=I32_MAX);
    /// Maximum number of members of a group of the classic protocol.
    "group.max.size" => group_max_size: usize = 2_147_483_647, "", Some(1..=I32_MAX);
    /// A member with `group.protocol=consumer` is removed after this time without a heartbeat.
    "group.consumer.session.timeout.ms" => group_consumer_session_timeout_ms: u32 = 45_000, "ms", Some(1..=I32_MAX);
    /// How often such a member sends a heartbeat: at least three times in a session, and every second while it
    /// waits for partitions.
    "group.consumer.heartbeat.interval.ms" => group_consumer_heartbeat_interval_ms: u32 = 5000, "ms", Some(1..=I32_MAX);
    /// Minimum time between two assignments of a group. Members that join meanwhile share the next one.
    "group.consumer.assignment.interval.ms" => group_consumer_assignment_interval_ms: u32 = 1000, "ms", Some(0..=I32_MAX);
    /// Shortest `consumer.session.timeout.ms` that can be set for a group.
    "group.consumer.min.session.timeout.ms" => group_consumer_min_session_timeout_ms: u32 = 45_000, "ms", Some(1..=I32_MAX);
    /// Longest `consumer.session.timeout.ms` that can be set for a group.
    "group.consumer.max.session.timeout.ms" => group_consumer_max_session_timeout_ms: u32 = 60_000, "ms", Some(1..=I32_MAX);
    /// Shortest `consumer.heartbeat.interval.ms` that can be set for a group.
    "group.consumer.min.heartbeat.interval.ms" => group_consumer_min_heartbeat_interval_ms: u32 = 5000, "ms", Some(1..=I32_MAX);
    /// Longest `consumer.heartbeat.interval.ms` that can be set for a group.
    "group.consumer.max.heartbeat.interval.ms" => group_consumer_max_heartbeat_interval_ms: u32 = 15_000, "ms", Some(1..=I32_MAX);
    /// Maximum number of members of a group of the consumer protocol.
    "group.consumer.max.size" => group_consumer_max_size: usize = 2_147_483_647, "", Some(1..=I32_MAX);
    /// The assignors that members may choose with `group.remote.assignor`. The first is the default. Java
    /// classes other than Kafka's two are skipped.
    "group.consumer.assignors" => group_consumer_assignors: Assignors = Assignors::default(), "", None;
    /// Whether a group with members may change from the classic protocol (`upgrade`), and back.
    "group.consumer.migration.policy" => group_consumer_migration_policy: MigrationPolicy = MigrationPolicy::Bidirectional,
        "", None;
    /// Longest timeout that a transactional producer may request. An older transaction counts as hanging.
    "transaction.max.timeout.ms" => transaction_max_timeout_ms: i32 = 900_000, "ms", Some(1..=I32_MAX);
    /// A transactional id expires after this time without a transaction.
    "transactional.id.expiration.ms" => transactional_id_expiration_ms: i32 = 604_800_000, "ms", Some(1..=I32_MAX);
    /// Number of partitions of `__transaction_state`, the topic that stores transactions, when it is created.
    "transaction.state.log.num.partitions" => transaction_state_log_num_partitions: i32 = 50, "", Some(1..=10_000);
    /// Minimum replication factor of `__transaction_state`. By default 3, or the [current number of
    /// nodes](scaling.md#what-follows-the-nodes) if that is lower.
    "transaction.state.log.replication.factor" => transaction_state_log_replication_factor: Option<i16> as Short = None, "",
        Some(1..=1000);

    /// Above this number of transactional ids in the cluster, those that have been unused for longest expire
    /// early. An id with an open transaction never expires.
    "helix.transactional.ids.max" => transactional_ids_max: usize = 1_000_000, "", Some(1000..=I32_MAX);
    /// A coordinator's log is compacted only once this much has been added to it.
    "helix.coordinator.log.bytes" => coordinator_log_bytes: u64 = 4 << 20, "bytes", Some(KIB..=GIB);
    /// How long a partition collects batches for its next log entry while earlier entries are in flight. An
    /// idle partition doesn't wait.
    "helix.batch.linger.ms" => batch_linger_ms: u64 = 1, "ms", Some(0..=1000);
    /// A log entry of this size is sent without waiting for more batches.
    "helix.batch.max.bytes" => batch_max_bytes: usize = 4 << 20, "bytes", Some(KIB..=256 * MIB);
    /// A log entry with batches of this many requests is sent without waiting for more.
    "helix.batch.max.requests" => batch_max_requests: usize = 1000, "requests", Some(1..=100_000);
    /// Memory for requests, responses and replication traffic in flight, for the newest records, and for
    /// caches. Compaction gets a sixteenth. The rest is the memory budget: the following limits are parts of
    /// it unless they are set. The process itself needs more. By default a sixteenth of the memory of the
    /// machine or the container, from 192 MiB to 32 GiB; below 768 MiB of memory, a quarter of it.
    "helix.memory.bytes" => memory_bytes: usize = 192 << 20, "bytes", Some(16 * MIB..=1024 * GIB);
    /// Maximum number of unanswered produce requests on this node. At the limit the node stops reading
    /// produce requests, so clients wait. A request that waits too long gets the retriable error
    /// `NOT_ENOUGH_REPLICAS`. By default 2,000 for each GiB of the memory budget.
    "helix.produce.max.pending.requests" => produce_max_pending_requests: usize = 2000, "requests",
        Some(1..=1_000_000);
    /// Maximum size of all unanswered produce requests on this node. Requests that are still arriving may use
    /// another quarter of it, and one of them as much as it needs. By default a quarter of the memory budget.
    "helix.produce.max.pending.bytes" => produce_max_pending_bytes: Option<usize> = None, "bytes",
        Some(MIB..=256 * GIB);
    /// Maximum size of all other unanswered requests. Requests that are still arriving may use another
    /// quarter of it. By default 1/16 of the memory budget.
    "helix.request.max.pending.bytes" => request_max_pending_bytes: Option<usize> = None, "bytes", Some(MIB..=256 * GIB);
    /// Maximum size of replication traffic that has arrived and is not processed yet, and the same again for
    /// large entries. By default 3/16 of the memory budget.
    "helix.peer.max.pending.bytes" => peer_max_pending_bytes: Option<usize> = None, "bytes", Some(MIB..=256 * GIB);
    /// Entries of this size or more are replicated on a separate connection, so that small entries don't wait
    /// for them.
    "helix.peer.bulk.bytes" => peer_bulk_bytes: usize = 1 << 20, "bytes", Some(1024..=256 * GIB);
    /// Maximum size of all fetch responses that are being sent. By default 3/16 of the memory budget.
    "helix.fetch.max.pending.bytes" => fetch_max_pending_bytes: Option<usize> = None, "bytes", Some(MIB..=256 * GIB);
    /// Memory for the newest records of all partitions. Consumers and followers that keep up read from it. By
    /// default it grows to an eighth of the memory budget while consumers lag, and shrinks again.
    "helix.tail.max.bytes" => tail_max_bytes: Option<usize> = None, "bytes", Some(MIB..=256 * GIB);
    /// Number of tasks that process partitions; `0` means one for every two cores, up to 32. Compaction,
    /// sorting and the checks of compressed batches grow with the cores, or with this number if it is set.
    "helix.shards" => shards: usize = 0, "", Some(0..=1024);
    /// How often a node sends heartbeats to the others.
    "helix.heartbeat.interval.ms" => heartbeat_interval_ms: u64 = 100, "ms", Some(5..=60_000);
    /// A leader is replaced if the others don't hear from it for this long. At least three heartbeat
    /// intervals.
    "helix.election.timeout.ms" => election_timeout_ms: u64 = 1000, "ms", Some(15..=600_000);
    /// When the cluster rebalances replicas and leaders automatically: after a node has joined (`joined`),
    /// whenever the nodes are unbalanced (`always`), or only to decommission a node (`off`).
    "helix.balance" => balance: Balance = Balance::Joined, "", None, dynamic;
    /// Maximum rate at which this node copies records for partition reassignments. A value below 1 sets no
    /// limit. With a limit, reassignments also slow down when produce latency rises. Replicas that catch up
    /// after a lost disk or a restart are never throttled.
    "helix.move.bytes.per.second" => move_rate: i64 = 100 << 20, "bytes per second", Some(-1..=i64::MAX), dynamic;
    /// Overrides `helix.move.bytes.per.second` for the reassignment traffic that this node sends.
    /// `kafka-reassign-partitions --throttle` sets it.
    "leader.replication.throttled.rate" => leader_throttled_rate: Option<i64> = None, "bytes per second", Some(-1..=i64::MAX), dynamic;
    /// Maximum rate at which this node receives records for partition reassignments. Other nodes know it only
    /// if it is set while the cluster runs, as `kafka-reassign-partitions --throttle` does.
    "follower.replication.throttled.rate" => follower_throttled_rate: Option<i64> = None, "bytes per second", Some(-1..=i64::MAX), dynamic;
    /// Leadership returns to a partition's preferred leader once that replica has been in sync, and its node
    /// ready, for this long without a break. A replica that loses the leadership again has to wait longer
    /// each time.
    "helix.leader.return.delay.ms" => leader_return_delay_ms: u64 = 60_000, "ms", Some(0..=86_400_000);
    /// How long a node that is told to stop [waits for its turn](operations.md#rolling-restart) while another
    /// node restarts. Keep it 10 s or more below the time after which the process is killed. 0 turns it off.
    "helix.stop.wait.ms" => stop_wait_ms: u64 = 20_000, "ms", Some(0..=86_400_000);
    /// Maximum time that a write may take to commit, even if the client allows more. After that, the client
    /// doesn't know whether the write succeeded.
    "helix.commit.timeout.ms" => commit_timeout_ms: u64 = 30_000, "ms", Some(100..=600_000);
    /// Size of the files (segments) of the write-ahead log, which all partitions of a node share.
    "helix.wal.segment.bytes" => wal_segment_bytes: u64 = 128 << 20, "bytes", Some(MIB..=16 * GIB);
    /// With `--write-durability replication-only`, data is synced to disk in the background after this time.
    /// This limits how much is lost if every machine loses power at once.
    "helix.wal.background.sync.ms" => wal_background_sync_ms: u64 = 1000, "ms", Some(1..=3_600_000);
    /// The same, after this many bytes.
    "helix.wal.background.sync.bytes" => wal_background_sync_bytes: u64 = 64 << 20, "bytes", Some(MIB..=64 * GIB);
    /// With more unsynced bytes than this, a node slows writes down to the speed of its disk. Raise it to take
    /// longer bursts into the page cache. By default it is a sixteenth of the memory, up to 1 GiB. At least
    /// twice `helix.wal.background.sync.bytes` is used.
    "helix.wal.throttle.bytes" => wal_throttle_bytes: Option<u64> = None, "bytes", Some(MIB..=16_384 * GIB);
    /// How much of the newest part of the log stays in the page cache. By default, what consumers have not read
    /// yet stays, up to a quarter of the memory. The node releases other pages early, so that the log doesn't
    /// push other data out of memory.
    "helix.wal.page.cache.bytes" => wal_page_cache_bytes: Option<u64> = None, "bytes", Some(0..=16_384 * GIB);
    /// Once a segment is full, the node may defragment partitions whose records are scattered in fragments
    /// below this size. That writes these records twice, and saves a disk request for each fragment that is
    /// read later. Fragments of 8 KiB or more, and most fragments on a busy node, are copied only after
    /// readers have needed many such requests. `0` turns it off.
    "helix.wal.sort.below.bytes" => wal_sort_below_bytes: u64 = 24 << 10, "bytes", Some(0..=MIB);
    /// How often a node checks for log segments that it can delete or rewrite.
    "helix.wal.reclaim.interval.ms" => wal_reclaim_interval_ms: u64 = 10_000, "ms", Some(100..=86_400_000);
    /// Disk space that producers can't use. It leaves room for the cluster's metadata and for freeing space
    /// on a full disk.
    "helix.disk.reserve.bytes" => disk_reserve_bytes: u64 = 256 << 20, "bytes", Some(0..=1024 * GIB);
    /// How long every node must have run a release that supports a higher level of `helix.version` before the
    /// cluster raises it by itself; -1 means never. Until then you can downgrade each node to its previous
    /// release.
    "helix.levels.raise.after.ms" => levels_raise_after_ms: i64 = 86_400_000, "ms", Some(-1..=MAX_MS);
    /// The value 24 allows the migration of data below that feature level, which can't be undone. Without it,
    /// a node with such data exits.
    "helix.levels.migrate.to" => levels_migrate_to: i64 = 0, "", Some(0..=24);
    /// Whether unauthorized requests are denied, or allowed and logged with the command that adds the missing
    /// ACL.
    "helix.authorizer.mode" => authorizer_mode: AuthorizerMode = AuthorizerMode::Enforce, "", None, dynamic;
    /// Whether nodes talk to each other without encryption, with TLS alone, or with TLS wherever the other
    /// node can. A node with peers and with logins or ACLs has no default.
    "helix.peer.security" => peer_security: PeerSecurity = PeerSecurity::Plain, "", None;
    /// Key and certificate that this node shows to other nodes: a PEM file, or a folder with `tls.key` and
    /// `tls.crt`.
    "helix.peer.ssl.keystore.location" => peer_keystore: Option<PathBuf> = None, "", None;
    /// The certificate authority (CA) that signs the nodes' certificates, and nothing else: a PEM file, or a
    /// folder with `ca.crt`. Anyone with a certificate from this CA can act as a node.
    "helix.peer.ssl.truststore.location" => peer_truststore: Option<PathBuf> = None, "", None;
    /// Key and certificate of the HTTP address, which then uses TLS: a PEM file, or a folder with `tls.key`
    /// and `tls.crt`.
    "helix.http.ssl.keystore.location" => http_keystore: OptionalPath = OptionalPath(None), "", None;
    /// Whether the HTTP address serves the [console](console.md). It requires authentication, except on the
    /// addresses of listeners that need none.
    "helix.console.enable" => console_enable: bool = true, "", None;
    /// Whether everyone who reaches the HTTP address can read all messages in the console, without
    /// authentication.
    "helix.console.open" => console_open: bool = false, "", None;
    /// Whether users can [make changes](console.md#changes) in the console. Otherwise it is read-only.
    "helix.console.changes" => console_changes: bool = false, "", None;
    /// Further host names under which browsers open the console, for example that of a proxy.
    "helix.console.hosts" => console_hosts: HostNames = HostNames::default(), "", None;
    /// A Confluent-compatible schema registry, with which the console decodes Avro, Protobuf and JSON Schema.
    "helix.console.schema.registry.url" => console_registry_url: Option<RegistryUrl> = None, "", None;
    /// A file with `USER:PASSWORD` for that registry. A change needs no restart.
    "helix.console.schema.registry.credentials.file" => console_registry_credentials: Option<PathBuf> = None, "", None;
    /// The credentials for SASL authentication: a file with lines that `helix-server user NAME` prints. A
    /// changed file takes effect after ten seconds.
    "helix.users.file" => users_file: Option<PathBuf> = None, "", None;
    /// Maximum number of series per node of each metric that names topics, partitions or consumer groups.
    /// `helix_metrics_series_left_out` shows how many are missing. Each group keeps the sum of its lag.
    "helix.metrics.max.series" => metrics_max_series: usize = 2000, "", Some(0..=1_000_000);

    /// Memory for the members and offsets of all [groups](groups.md#limits) that this node coordinates.
    /// By default the size of `helix.memory.bytes`, and in addition to it.
    "helix.groups.total.max.bytes" => groups_total_max_bytes: Option<usize> = None,
        "bytes", Some(MIB..=1024 * GIB);
    /// Memory for one group. By default half of `helix.groups.total.max.bytes`.
    "helix.group.max.bytes" => group_max_bytes: Option<usize> = None, "bytes", Some(MIB..=1024 * GIB);
    /// Total length of the transactional ids that this node coordinates. New ids above 255 bytes are
    /// refused once a quarter of it is used. By default 256 bytes for each of
    /// `helix.transactional.ids.max`.
    "helix.transactional.ids.max.bytes" => transactional_ids_max_bytes: Option<usize> = None,
        "bytes", Some(MIB..=1024 * GIB);
    /// Memory for the open transactions that this node coordinates. The last quarter is for those with up
    /// to about 500 partitions. By default half as much as `helix.memory.bytes`.
    "helix.transactions.open.max.bytes" => transactions_open_max_bytes: Option<usize> = None,
        "bytes", Some(MIB..=1024 * GIB);
    /// Memory for the schemas of the [registry](schemas.md). Above it, new ones are refused. By default
    /// 64 MiB.
    "helix.registry.max.bytes" => registry_max_bytes: Option<usize> = None, "bytes", Some(MIB..=1024 * GIB);
    /// Memory for the share sessions and record locks on this node. By default a quarter as much as
    /// `helix.memory.bytes`.
    "helix.share.locks.max.bytes" => share_locks_max_bytes: Option<usize> = None,
        "bytes", Some(MIB..=1024 * GIB);

    /// A member of a [share group](share-groups.md) is removed after this time without a heartbeat.
    "group.share.session.timeout.ms" => group_share_session_timeout_ms: u32 = 45_000, "ms", Some(1..=I32_MAX);
    /// Lowest `share.session.timeout.ms` that can be set for a group.
    "group.share.min.session.timeout.ms" => group_share_min_session_timeout_ms: u32 = 45_000,
        "ms", Some(1..=I32_MAX);
    /// Highest `share.session.timeout.ms` that can be set for a group.
    "group.share.max.session.timeout.ms" => group_share_max_session_timeout_ms: u32 = 60_000,
        "ms", Some(1..=I32_MAX);
    /// The time between the heartbeats of such a member.
    "group.share.heartbeat.interval.ms" => group_share_heartbeat_interval_ms: u32 = 5000,
        "ms", Some(1..=I32_MAX);
    /// Lowest `share.heartbeat.interval.ms` that can be set for a group.
    "group.share.min.heartbeat.interval.ms" => group_share_min_heartbeat_interval_ms: u32 = 5000,
        "ms", Some(1..=I32_MAX);
    /// Highest `share.heartbeat.interval.ms` that can be set for a group.
    "group.share.max.heartbeat.interval.ms" => group_share_max_heartbeat_interval_ms: u32 = 15_000,
        "ms", Some(1..=I32_MAX);
    /// Minimum time between two assignments of a share group.
    "group.share.assignment.interval.ms" => group_share_assignment_interval_ms: u32 = 1000,
        "ms", Some(0..=I32_MAX);
    /// Lowest `share.assignment.interval.ms` that can be set for a group.
    "group.share.min.assignment.interval.ms" => group_share_min_assignment_interval_ms: u32 = 0,
        "ms", Some(0..=I32_MAX);
    /// Highest `share.assignment.interval.ms` that can be set for a group.
    "group.share.max.assignment.interval.ms" => group_share_max_assignment_interval_ms: u32 = 15_000,
        "ms", Some(0..=I32_MAX);
    /// A member has this time to acknowledge a record, or to renew its lock.
    "group.share.record.lock.duration.ms" => group_share_record_lock_duration_ms: u32 = 30_000,
        "ms", Some(1000..=3_600_000);
    /// Lowest `share.record.lock.duration.ms` that can be set for a group.
    "group.share.min.record.lock.duration.ms" => group_share_min_record_lock_duration_ms: u32 = 15_000,
        "ms", Some(1000..=3_600_000);
    /// Highest `share.record.lock.duration.ms` that can be set for a group.
    "group.share.max.record.lock.duration.ms" => group_share_max_record_lock_duration_ms: u32 = 60_000,
        "ms", Some(1000..=3_600_000);
    /// A share group archives a record after this many failed deliveries.
    "group.share.delivery.count.limit" => group_share_delivery_count_limit: u32 = 5, "", Some(2..=25);
    /// Lowest `share.delivery.count.limit` that can be set for a group.
    "group.share.min.delivery.count.limit" => group_share_min_delivery_count_limit: u32 = 2, "", Some(2..=25);
    /// Highest `share.delivery.count.limit` that can be set for a group.
    "group.share.max.delivery.count.limit" => group_share_max_delivery_count_limit: u32 = 10,
        "", Some(2..=25);
    /// A share group gets no new records of a partition while this many are in flight.
    "group.share.partition.max.record.locks" => group_share_partition_max_record_locks: u32 = 2000,
        "", Some(100..=10_000);
    /// Lowest `share.partition.max.record.locks` that can be set for a group.
    "group.share.min.partition.max.record.locks" => group_share_min_partition_max_record_locks: u32 = 100,
        "", Some(100..=10_000);
    /// Highest `share.partition.max.record.locks` that can be set for a group.
    "group.share.max.partition.max.record.locks" => group_share_max_partition_max_record_locks: u32 = 4000,
        "", Some(100..=10_000);
    /// Maximum number of members of a share group.
    "group.share.max.size" => group_share_max_size: usize = 200, "", Some(1..=I32_MAX);
    /// Maximum number of members of all share groups that fetch from this node.
    "group.share.max.share.sessions" => group_share_max_share_sessions: usize = 2000, "", Some(1..=I32_MAX);
    /// Connections over which this node sends records to each other one, because clouds limit each flow.
    /// A partition uses one of them. `0` means one for every four cores, from 1 to 8.
    "helix.peer.connections" => peer_connections: usize = 0, "", Some(0..=16);
    /// How long a node gathers the batches of topics with `helix.replicate.via.store` for one shared
    /// object. A shorter time lowers their latency, and takes more requests to the store.
    "helix.shared.object.linger.ms" => shared_object_linger_ms: u32 = 200, "ms", Some(1..=10_000);
    /// If a shared object would be smaller, its batches go to the other racks directly, because the
    /// requests to the store would cost more than the traffic.
    "helix.shared.object.min.bytes" => shared_object_min_bytes: usize = 262_144, "bytes", Some(1..=8_388_608);

    /// The OpenID Connect provider for the console's [single sign-on](single-sign-on.md), exactly as
    /// its tokens name it.
    "helix.console.oidc.issuer" => oidc_issuer: Option<SafeUrl> = None, "", None;
    /// The address at which people open the console, such as that of a load balancer.
    "helix.console.oidc.console.url" => oidc_console_url: Option<SafeUrl> = None, "", None;
    /// The console's client id at the provider.
    "helix.console.oidc.client.id" => oidc_client_id: String = String::new(), "", None;
    /// A file with the client's secret; none for a public client. A change needs no restart.
    "helix.console.oidc.client.secret.file" => oidc_secret_file: Option<PathBuf> = None, "", None;
    /// Whether the client sends its secret as `client_secret_post`, even if the provider offers HTTP Basic.
    "helix.console.oidc.client.secret.post" => oidc_secret_post: bool = false, "", None;
    /// Where browsers go after a logout, in place of the provider's `end_session_endpoint`.
    "helix.console.oidc.logout.url" => oidc_logout_url: Option<LogoutUrl> = None, "", None;
    /// The scopes that the console asks for, separated by spaces or commas. It always asks for `openid`.
    "helix.console.oidc.scopes" => oidc_scopes: String = "openid".to_owned(), "", None;
    /// The claim that names the user. Choose one that users can't change themselves.
    "helix.console.oidc.user.claim" => oidc_user_claim: String = "sub".to_owned(), "", None;
    /// The claim with the user's groups. Dots lead into a nested claim, as in `realm_access.roles`.
    "helix.console.oidc.groups.claim" => oidc_groups_claim: String = "groups".to_owned(), "", None;
    /// If this or the next list is set, only these users and the members of those groups can sign in.
    "helix.console.oidc.allowed.users" => oidc_allowed_users: Names = Names::default(), "", None;
    /// The groups whose members can sign in.
    "helix.console.oidc.allowed.groups" => oidc_allowed_groups: Names = Names::default(), "", None;
    /// Audiences that an ID token may have besides the client id.
    "helix.console.oidc.trusted.audiences" => oidc_trusted_audiences: Names = Names::default(), "", None;
    /// Whether the user `alice` is the principal `User:alice`, with all rights of a local user or super
    /// user of that name. Otherwise she is `User:sso:alice`.
    "helix.console.oidc.local.users" => oidc_local_users: bool = false, "", None;
    /// Whether ACLs for `Group:NAME` apply to the members of the provider's groups.
    "helix.console.oidc.group.acls" => oidc_group_acls: bool = false, "", None;
    /// How long a session lasts. A change at the provider takes effect only at the next sign-in.
    "helix.console.oidc.session.ms" => oidc_session_ms: i64 = 3_600_000, "ms", Some(1000..=86_400_000);

    /// The names of [dead-letter topics](share-groups.md#dead-letters) must begin with this.
    "errors.deadletterqueue.topic.name.prefix" => dead_letter_prefix: Verbatim = Verbatim("dlq.".to_owned()),
        "", None, dynamic;
    /// A node reads its whole log once in this time, to [detect corruption](operations.md#corrupt-records)
    /// early; -1 means never.
    "helix.wal.scrub.interval.ms" => wal_scrub_interval_ms: i64 = 14 * 86_400_000,
        "ms", Some(-1..=MAX_MS), dynamic;
    /// After a node has been down for this long, the cluster [re-replicates](scaling.md#healing) its
    /// partitions and replaces it in the metadata quorum; -1 means never.
    "helix.heal.after.ms" => heal_after_ms: i64 = 900_000, "ms", Some(-1..=MAX_MS), dynamic;
    /// Whether new topics get `helix.isr.shrink.enable=true` unless they set it.
    /// Existing topics, internal topics and `_schemas` never get it this way.
    "helix.default.isr.shrink.enable" => default_isr_shrink_enable: bool = false, "", None, dynamic;
    /// Replaces `min.insync.replicas` for `__transaction_state`, unless that topic sets its own.
    "transaction.state.log.min.isr" => transaction_state_log_min_isr: Option<u32> = None,
        "", Some(1..=I32_MAX);
    /// The object store for [tiered storage](tiering.md), the same for all nodes. `--remote-store` sets it
    /// too.
    "helix.remote.store" => remote_store: Option<StoreUrl> = None, "", None;
    /// Objects are deleted from the object store one to two such intervals after their records were deleted.
    "helix.remote.sweep.interval.ms" => remote_sweep_interval_ms: u64 = 3_600_000, "ms", Some(1000..=MAX_MS);
    /// Maximum average rate at which a node uploads to tiered storage. A value below 1 sets no limit.
    "remote.log.manager.copy.max.bytes.per.second" => upload_rate: i64 = i64::MAX,
        "bytes/s", Some(i64::MIN..=i64::MAX), dynamic;
    /// Where the [schema registry](schemas.md) serves its REST API. `--registry-listen` sets it too.
    "helix.registry.listen" => registry_listen: Option<HostPort> = None, "", None;
    /// `backup restore` notes here what it has restored, so that a second restore doesn't bring back deleted
    /// users.
    "helix.restored.from" => restored_from: Option<Remark> = None, "", None, dynamic;
    /// The id of the cluster that this [standby](standby.md) follows. `mirror run --standby` sets it. A
    /// source that has gone back adds `:stopped`, and a promotion `:promoted`.
    "helix.standby.of" => standby_of: Option<Remark> = None, "", None, dynamic;
    /// Maximum number of [connections](security.md#connections) from one address to this node.
    "max.connections.per.ip" => max_connections_per_ip: usize = UNLIMITED, "", Some(0..=I32_MAX), dynamic;
    /// Other limits for some hosts, such as `gateway:100,192.0.2.7:200`.
    "max.connections.per.ip.overrides" => max_connections_overrides: HostLimits = HostLimits::default(),
        "", None, dynamic;
    /// New connections per second to this node. Further ones wait.
    "max.connection.creation.rate" => max_connection_creation_rate: usize = UNLIMITED,
        "", Some(0..=I32_MAX), dynamic;
    /// Delay of the response to a failed login, over SASL or HTTP. It slows down password guessing.
    "connection.failed.authentication.delay.ms" => failed_login_delay_ms: usize = 100,
        "ms", Some(0..=I32_MAX);
    /// Entries of `log.dirs` that get [no new replicas](disks.md#remove-a-disk), or `*` for all.
    "cordoned.log.dirs" => cordoned_dirs: DirPaths = DirPaths::default(), "", None, dynamic;
    /// The ids of log directories that are [permanently lost](disks.md#replace-a-disk). Their replicas start
    /// empty, so records that no other node has are lost.
    "helix.log.dirs.lost" => lost_dirs: DirIds = DirIds::default(), "", None;
    /// A secondary log directory that doesn't respond for this long, but at least for 6 s, [goes
    /// offline](disks.md#when-a-disk-fails).
    "log.dir.failure.timeout.ms" => dir_failure_timeout_ms: i64 = 30_000, "ms", Some(i64::MIN..=i64::MAX);
    /// Maximum rate at which a node copies replicas between its log directories. By default
    /// `helix.move.bytes.per.second`.
    "replica.alter.log.dirs.io.max.bytes.per.second" => dir_move_bytes_per_s: Option<i64> = None,
        "bytes/s", Some(i64::MIN..=i64::MAX), dynamic;
}

impl BrokerConfig {
    /// How long records are kept unless the topic overrides it; -1 means forever.
    pub(crate) fn retention_ms(&self) -> i64 {
        let scaled = |amount: i32, unit_ms: i64| if amount < 0 { -1 } else { i64::from(amount) * unit_ms };
        self.log_retention_ms
            .or(self.log_retention_minutes.map(|minutes| scaled(minutes, 60_000)))
            .unwrap_or(scaled(self.log_retention_hours, 3_600_000))
    }

    /// `connections.max.idle.ms`.
    pub fn connections_max_idle(&self) -> Duration {
        const LEAST_MS: u64 = 1000;
        // A negative value means no limit.
        let idle_ms = u64::try_from(self.connections_max_idle_ms).unwrap_or(MAX_MS.unsigned_abs());
        Duration::from_millis(idle_ms.max(LEAST_MS))
    }

    /// `log.retention.check.interval.ms`.
    pub(crate) fn log_retention_check_interval(&self) -> Duration {
        Duration::from_millis(self.log_retention_check_interval_ms)
    }

    /// `log.cleaner.backoff.ms`, within limits: 0 must not spin, and a change must take effect soon.
    pub fn cleaner_backoff(&self) -> Duration {
        Duration::from_millis(self.cleaner_backoff_ms.clamp(100, 300_000).unsigned_abs())
    }

    /// `helix.batch.linger.ms`.
    pub fn batch_linger(&self) -> Duration {
        Duration::from_millis(self.batch_linger_ms)
    }

    /// `helix.wal.reclaim.interval.ms`.
    pub fn wal_reclaim_interval(&self) -> Duration {
        Duration::from_millis(self.wal_reclaim_interval_ms)
    }

    /// `helix.election.timeout.ms`.
    pub fn election_timeout(&self) -> Duration {
        Duration::from_millis(self.election_timeout_ms)
    }

    /// `None` if healing is off.
    pub fn heal_after(&self) -> Option<Duration> {
        let after_ms = u64::try_from(self.heal_after_ms).ok().filter(|_| self.balance != Balance::Off);
        after_ms.map(Duration::from_millis)
    }

    /// The most bytes per second that this node sends for moves; `None` for no limit.
    pub fn move_send_rate(&self) -> Option<u64> {
        moves::limit(self.leader_throttled_rate.unwrap_or(self.move_rate))
    }

    /// The same for what it fetches.
    pub fn move_fetch_rate(&self) -> Option<u64> {
        moves::limit(self.follower_throttled_rate.unwrap_or(self.move_rate))
    }

    /// `helix.leader.return.delay.ms`.
    pub fn leader_return_delay(&self) -> Duration {
        Duration::from_millis(self.leader_return_delay_ms)
    }

    /// `helix.commit.timeout.ms`.
    pub fn commit_timeout(&self) -> Duration {
        Duration::from_millis(self.commit_timeout_ms)
    }

    /// A full batch and one more request. With less free space, a node refuses records.
    pub const fn max_entry_bytes(&self) -> u64 {
        (self.batch_max_bytes + self.message_max_bytes) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_kafkas_and_can_hold_every_valid_value() {
        let kind = |name| find(name).expect("a property").kind();
        assert_eq!(kind("offsets.retention.minutes"), ConfigKind::Int);
        assert_eq!(kind("offsets.topic.replication.factor"), ConfigKind::Short);
        assert_eq!(kind("log.retention.check.interval.ms"), ConfigKind::Long);
        assert_eq!(kind("num.partitions"), ConfigKind::Int);
        assert_eq!(kind("log.cleaner.io.max.bytes.per.second"), ConfigKind::Double);
        for property in PROPERTIES {
            let most = match property.kind() {
                ConfigKind::Short => i64::from(i16::MAX),
                ConfigKind::Int => I32_MAX,
                _ => i64::MAX,
            };
            assert!(property.range.as_ref().is_none_or(|range| *range.end() <= most), "{}", property.name);
        }
    }
}
