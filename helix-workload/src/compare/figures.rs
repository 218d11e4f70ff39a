//! The figures of measurements and their names.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::transactions::Protocol;

/// Payload per second.
pub(super) const MB_PER_S: &str = "MB/s";
/// The same for the producer, where the other figure is for the consumers.
pub(super) const WRITTEN_MB_PER_S: &str = "MB/s written";
/// CPU time of all brokers per second.
pub(super) const CORES: &str = "cores that the brokers use";
/// The most that reached the consumer in any step of the ladder, even in one that fell behind.
pub(super) const MOST_MB_PER_S: &str = "MB/s at most";
/// CPU time of the clients per second, in the last step of the ladder.
pub(super) const CLIENT_CORE_AT_END: &str = "share of the clients' core at the last step";
/// Time to read a backlog.
pub(super) const SECONDS: &str = "seconds";
/// The payload of that backlog.
pub(super) const READ_MB: &str = "MB read";
/// Read requests of the disk meanwhile.
pub(super) const DISK_REQUESTS: &str = "disk requests";
/// What they returned.
pub(super) const DISK_MB: &str = "disk MB";
/// What a broker writes to disk per byte of payload.
pub(super) const DISK_PER_BYTE: &str = "disk bytes per byte";
/// CPU time of all brokers per GB of payload.
pub(super) const CPU_PER_GB: &str = "broker CPU s/GB";
/// CPU time of all brokers per million messages.
pub(super) const CPU_PER_MILLION: &str = "broker CPU s per million messages";
/// CPU time of the load generator per GB of payload.
pub(super) const CLIENT_CPU_PER_GB: &str = "client CPU s/GB";
/// CPU time of all brokers per request.
pub(super) const CPU_PER_REQUEST: &str = "broker CPU us/request";
/// Throughput of the floor that overwrites its data, measured before and after.
pub(super) const FLOOR: &str = "floor MB/s";
/// Throughput of the floor that keeps its data, measured before and after.
pub(super) const KEEPING_FLOOR: &str = "floor that keeps its data MB/s";
/// CPU time of that floor per GB of payload. Its client, which needs a small part, is included.
pub(super) const KEEPING_FLOOR_CPU_PER_GB: &str = "floor that keeps its data CPU s/GB";
/// The largest peak memory of any one broker.
pub(super) const PEAK_MB: &str = "peak memory of a node MB";
/// Acknowledged messages per second.
pub(super) const MESSAGES_PER_S: &str = "messages/s";
/// Requests answered per second.
pub(super) const REQUESTS_PER_S: &str = "requests/s";
/// Median latency.
pub(super) const P50_MS: &str = "p50 ms";
/// 99th percentile of the latency.
pub(super) const P99_MS: &str = "p99 ms";
/// 99.9th percentile of the latency.
pub(super) const P999_MS: &str = "p99.9 ms";
/// The longest latency of all.
pub(super) const LONGEST_MS: &str = "longest ms";
/// The same without a storm, and for the storm in the middle when they are sorted by it.
pub(super) const ALONE_LONGEST_MS: &str = "longest ms alone";
pub(super) const TYPICAL_LONGEST_MS: &str = "longest ms beside the median API";
/// Requests answered at maximum load.
pub(super) const MAXIMUM_REQUESTS_PER_S: &str = "requests/s at most";

/// Names of the latencies at a fraction of the maximum load.
pub(super) struct LoadFigures {
    /// The fraction of the maximum load.
    pub(super) share: f64,
    pub(super) p50_ms: &'static str,
    pub(super) p99_ms: &'static str,
    pub(super) p999_ms: &'static str,
}

pub(super) const LOAD_5: LoadFigures =
    LoadFigures { share: 0.05, p50_ms: "p50 ms at 5 %", p99_ms: "p99 ms at 5 %", p999_ms: "p99.9 ms at 5 %" };
pub(super) const LOAD_50: LoadFigures = LoadFigures {
    share: 0.5,
    p50_ms: "p50 ms at 50 %",
    p99_ms: "p99 ms at 50 %",
    p999_ms: "p99.9 ms at 50 %",
};
pub(super) const LOAD_80: LoadFigures = LoadFigures {
    share: 0.8,
    p50_ms: "p50 ms at 80 %",
    p99_ms: "p99 ms at 80 %",
    p999_ms: "p99.9 ms at 80 %",
};
/// Latency of small messages while nothing else happens.
pub(super) const ALONE_P99_MS: &str = "p99 ms alone";
/// Elections during the load.
pub(super) const ELECTIONS: &str = "elections";
/// CPU time of all brokers for reading a topic right after it was written.
pub(super) const HOT_CPU_PER_GB: &str = "broker CPU s/GB, just written";
/// CPU time of all brokers for reading a topic that is not in the page cache.
pub(super) const COLD_CPU_PER_GB: &str = "broker CPU s/GB, from disk";
/// Throughput of reading a topic right after it was written.
pub(super) const HOT_MB_PER_S: &str = "MB/s, just written";
/// Throughput of reading a topic that is not in the page cache.
pub(super) const COLD_MB_PER_S: &str = "MB/s, from disk";
/// Time to create all partitions.
pub(super) const CREATION_S: &str = "creation s";
/// CPU usage of an idle node.
pub(super) const IDLE_PERCENT: &str = "idle CPU of a node, % of a core";
/// Memory of a node per partition.
pub(super) const KIB_PER_PARTITION: &str = "memory KiB/partition";
/// Time from the start of a node until it is ready.
pub(super) const RESTART_S: &str = "restart s";
/// Time from the kill of a node until every partition has acknowledged a message.
pub(super) const WRITABLE_S: &str = "all writable after s";
/// Time from the start of a node to its first acknowledgement.
pub(super) const FIRST_ACK_S: &str = "first acknowledgement after s";

/// Time from the start of the first member until all groups are stable.
pub(super) const GROUPS_STABLE_S: &str = "all groups stable after s";
/// CPU usage of all brokers while members only send heartbeats.
pub(super) const GROUPS_CPU_PERCENT: &str = "broker CPU, % of a core";
/// The same per heartbeat.
pub(super) const CPU_PER_HEARTBEAT: &str = "broker CPU us/heartbeat";
/// Latency of heartbeats.
pub(super) const HEARTBEAT_P99_MS: &str = "heartbeat p99 ms";
/// Time from the kill of a coordinator until all of its members have failed over and all groups are stable.
pub(super) const GROUPS_AGAIN_S: &str = "all groups stable again after s";
/// Members that had to rejoin.
pub(super) const JOINED_AGAIN: &str = "members that joined again";
/// Time from the first join until a group is stable.
pub(super) const STABLE_S: &str = "stable after s";
/// CPU time of all brokers meanwhile.
pub(super) const JOINING_CPU_S: &str = "broker CPU s";
/// What they use in the same time if no member joins.
pub(super) const IDLE_CPU_S: &str = "idle broker CPU s";
/// The largest disk usage of any one node.
pub(super) const PEAK_DISK_MB: &str = "peak disk of a node MB";
/// The expected maximum of the disk usage.
pub(super) const DISK_BOUND_MB: &str = "bound of a node's disk MB";
/// Latency of small messages while others are written without retention.
pub(super) const KEPT_P99_MS: &str = "p99 ms, nothing removed";
/// The same, 99.9th percentile.
pub(super) const KEPT_P999_MS: &str = "p99.9 ms, nothing removed";
/// The size of the newest values of a table.
pub(super) const LIVE_MB: &str = "live data MB";
/// The disk space of a node once compaction has ended.
pub(super) const IDLE_DISK_MB: &str = "idle disk of a node MB";
/// The same without prepared and retired segments.
pub(super) const USED_DISK_MB: &str = "idle disk without spare segments MB";
/// The work of compaction.
pub(super) const MOVED_PER_BYTE: &str = "bytes read and written per dirty byte";
/// `helix.memory.bytes`.
pub(super) const BUDGET_MB: &str = "memory budget MB";

/// A load of transactions, and the names of its figures.
pub(super) struct TransactionFigures {
    pub(super) protocol: Protocol,
    pub(super) producers: u32,
    pub(super) per_s: &'static str,
    /// From the commit call until a consumer has all records of the transaction.
    pub(super) p50_ms: &'static str,
    pub(super) p99_ms: &'static str,
    /// CPU time per transaction.
    pub(super) broker_cpu_us: &'static str,
    pub(super) client_cpu_us: &'static str,
    pub(super) disk_per_byte: &'static str,
}

macro_rules! transaction_figures {
    ($protocol:ident, $producers:literal) => {
        transaction_figures!($protocol, $producers, concat!(", ", stringify!($protocol), " x ", $producers))
    };
    ($protocol:ident, $producers:literal, $load:expr) => {
        TransactionFigures {
            protocol: Protocol::$protocol,
            producers: $producers,
            per_s: concat!("transactions/s", $load),
            p50_ms: concat!("p50 ms", $load),
            p99_ms: concat!("p99 ms", $load),
            broker_cpu_us: concat!("broker CPU us/transaction", $load),
            client_cpu_us: concat!("client CPU us/transaction", $load),
            disk_per_byte: concat!("disk bytes per byte", $load),
        }
    };
}

pub(super) const V1_1: TransactionFigures = transaction_figures!(V1, 1);
pub(super) const V1_10: TransactionFigures = transaction_figures!(V1, 10);
pub(super) const V1_100: TransactionFigures = transaction_figures!(V1, 100);
pub(super) const V2_1: TransactionFigures = transaction_figures!(V2, 1);
pub(super) const V2_10: TransactionFigures = transaction_figures!(V2, 10);
pub(super) const V2_100: TransactionFigures = transaction_figures!(V2, 100);
pub(super) const TRANSACTION_LOADS: [TransactionFigures; 6] = [V1_1, V1_10, V1_100, V2_1, V2_10, V2_100];

/// Transactions that were decided and not yet complete when their coordinators' node was killed.
pub(super) const COMMITTING: &str = "transactions committing at the kill";
/// Time from that kill until the first of the coordinators has a successor.
pub(super) const FIRST_ELECTION_S: &str = "first election after the kill s";
/// The same for the last.
pub(super) const LAST_ELECTION_S: &str = "last election after the kill s";
/// Time from the first election until all transactions are complete.
pub(super) const ENDED_S: &str = "all ended after the first election s";
/// The number of different transactional ids.
pub(super) const IDS: &str = "transactional ids";
/// The same per second.
pub(super) const IDS_PER_S: &str = "ids/s";
/// CPU time of all brokers per id.
pub(super) const CPU_PER_ID: &str = "broker CPU us/id";
/// The largest resident memory of any one node after each tenth of the ids.
pub(super) const MEMORY_AT_TENTH_MB: [&str; 10] = [
    "memory of a node MB, tenth 01",
    "memory of a node MB, tenth 02",
    "memory of a node MB, tenth 03",
    "memory of a node MB, tenth 04",
    "memory of a node MB, tenth 05",
    "memory of a node MB, tenth 06",
    "memory of a node MB, tenth 07",
    "memory of a node MB, tenth 08",
    "memory of a node MB, tenth 09",
    "memory of a node MB, tenth 10",
];

/// Whether a figure is a throughput. All others are costs or delays, of which less is better.
pub(super) fn more_is_better(name: &str) -> bool {
    [MB_PER_S, MESSAGES_PER_S, REQUESTS_PER_S, IDS_PER_S, "transactions/s"]
        .iter()
        .any(|unit| name.starts_with(unit))
}

/// The figures of one measurement, by name.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Figures(BTreeMap<Cow<'static, str>, f64>);

impl Figures {
    /// Adds a figure.
    #[must_use]
    pub(super) fn with(mut self, name: impl Into<Cow<'static, str>>, value: f64) -> Self {
        self.0.insert(name.into(), value);
        self
    }

    /// Adds a figure if it is known.
    #[must_use]
    pub(super) fn with_known(self, name: &'static str, value: Option<f64>) -> Self {
        match value {
            Some(value) => self.with(name, value),
            None => self,
        }
    }

    /// The value of a figure.
    pub fn get(&self, name: &str) -> Option<f64> {
        self.0.get(name).copied()
    }

    /// All figures.
    pub fn iter(&self) -> impl Iterator<Item = (&str, f64)> {
        self.0.iter().map(|(name, value)| (name.as_ref(), *value))
    }
}

impl fmt::Display for Figures {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all: Vec<String> =
            self.iter().map(|(name, value)| format!("{name} {}", format_value(value))).collect();
        f.write_str(&all.join(", "))
    }
}

/// Formats a value with as many digits as are significant.
pub(super) fn format_value(value: f64) -> String {
    match value.abs() {
        large if large >= 100.0 => format!("{value:.0}"),
        middle if middle >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}
