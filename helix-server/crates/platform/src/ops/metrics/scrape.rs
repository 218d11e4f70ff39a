//! Metrics that other parts of the node keep, read at each scrape.

use std::fmt;
use std::sync::{Arc, OnceLock};

use helix_wal::{DiskSpace, LatencyHistogram, WalStats};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::Unit;

use super::histogram::encode_histogram;
use crate::ops::conditions::{Condition, Finding};
use crate::ops::reports::tier::TierSample;
use crate::security::listener::CertificateInUse;

/// State of the node at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeSample {
    /// Groups with a replica on this node.
    pub groups: u64,
    /// The level of `helix.version` in force.
    pub level: u16,
    /// Ignored messages of a kind that only a later release knows.
    pub unknown_messages: u64,
    /// The memory of the idempotent producers that the partitions remember.
    pub producer_bytes: u64,
    /// Memory by budget.
    pub budgets: Vec<BudgetSample>,
    /// Ways in, and whether they are open to everyone.
    pub open: Vec<(&'static str, bool)>,
}

/// How much of a budget is in use.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BudgetSample {
    /// The name of the budget, such as `produce`, `fetch` or `peers`.
    pub name: &'static str,
    /// In use, in bytes unless the name says otherwise.
    pub used: u64,
    /// The most that may be in use.
    pub limit: u64,
}

/// A function that is called at each scrape, once it is set.
pub(super) struct Source<T>(Arc<OnceLock<Read<T>>>);

pub(super) type Read<T> = Box<dyn Fn() -> T + Send + Sync>;

impl<T> Source<T> {
    /// Sets the function. Only the first call has an effect.
    pub(super) fn set(&self, read: Read<T>) {
        // An error means that there was an earlier call.
        let _ = self.0.set(read);
    }

    pub(super) fn read(&self) -> Option<T> {
        self.0.get().map(|read| read())
    }
}

impl<T> Default for Source<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T> Clone for Source<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T> fmt::Debug for Source<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Source").field("known", &self.0.get().is_some()).finish()
    }
}

#[derive(Debug)]
pub(super) struct NodeCollector(pub(super) Source<NodeSample>);

#[derive(Debug)]
pub(super) struct WalCollector(pub(super) Source<WalStats>);

#[derive(Debug)]
pub(super) struct CertificateCollector(pub(super) Source<Vec<CertificateInUse>>);

/// The file system of the log; `None` if its space is unknown.
#[derive(Debug)]
pub(super) struct DiskCollector(pub(super) Source<Option<DiskSpace>>);

/// The library's gauges are signed.
pub(super) fn gauge(value: u64) -> ConstGauge<i64> {
    ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX))
}

impl Collector for NodeCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(sample) = self.0.read() else { return Ok(()) };
        let groups = encoder.encode_descriptor(
            "groups",
            "Raft groups with a replica on this node",
            None,
            MetricType::Gauge,
        )?;
        gauge(sample.groups).encode(groups)?;
        let level = encoder.encode_descriptor(
            "version_level",
            "The finalized feature level (helix.version)",
            None,
            MetricType::Gauge,
        )?;
        gauge(sample.level.into()).encode(level)?;
        let help = "Memory of the idempotent producers that this node's partitions remember";
        let producers = encoder.encode_descriptor("producer_state_bytes", help, None, MetricType::Gauge)?;
        gauge(sample.producer_bytes).encode(producers)?;
        let unknown = encoder.encode_descriptor(
            "peer_messages_unknown",
            "Messages from nodes of a later release that this one does not know and has ignored",
            None,
            MetricType::Counter,
        )?;
        ConstCounter::new(sample.unknown_messages).encode(unknown)?;
        let help = "1 if this endpoint is open to every caller, 0 if it requires authentication and \
                    authorization";
        let mut family = encoder.encode_descriptor("open", help, None, MetricType::Gauge)?;
        for (what, is_open) in &sample.open {
            gauge((*is_open).into()).encode(family.encode_family(&[("what", *what)])?)?;
        }
        let used = sample.budgets.iter().map(|budget| (budget.name, budget.used));
        by_budget(
            &mut encoder,
            "budget_used",
            "Part of a limit that is in use, in bytes unless the budget counts requests or sessions",
            used,
        )?;
        let limits = sample.budgets.iter().map(|budget| (budget.name, budget.limit));
        by_budget(&mut encoder, "budget_limit", "The limit of each budget", limits)
    }
}

/// The work on the old part of the log.
#[derive(Debug, Default)]
pub struct HistorySample {
    pub index_bytes: u64,
    pub unsorted_segments: u64,
    pub scrubbed_bytes: u64,
    pub reads: u64,
    pub tier: TierSample,
}

#[derive(Debug)]
pub(super) struct HistoryCollector(pub(super) Source<HistorySample>);

impl Collector for HistoryCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let (Some(sample), bytes) = (self.0.read(), Some(&Unit::Bytes)) else { return Ok(()) };
        let gauges = [
            ("wal_index", "Memory that the index of the log takes", bytes, sample.index_bytes),
            ("wal_unsorted_segments", "Segments that wait for sorting", None, sample.unsorted_segments),
            (
                "tier_remote",
                "Bytes in tiered storage of the partitions led by this node",
                bytes,
                sample.tier.remote_bytes,
            ),
            (
                "tier_errors",
                "Replicas with a tiered storage error, plus one each if object deletion or the whole object \
                 store fails",
                None,
                sample.tier.errors,
            ),
        ];
        for (name, help, unit, value) in gauges {
            gauge(value).encode(encoder.encode_descriptor(name, help, unit, MetricType::Gauge)?)?;
        }
        let help = "Operations sent to the object store of tiered topics";
        ConstCounter::new(sample.tier.requests).encode(encoder.encode_descriptor(
            "tier_requests",
            help,
            None,
            MetricType::Counter,
        )?)?;
        let help = "Reads of files, from the disk or the page cache";
        ConstCounter::new(sample.reads).encode(encoder.encode_descriptor(
            "wal_reads",
            help,
            None,
            MetricType::Counter,
        )?)?;
        let help = "Bytes of the log checked for corruption in the background";
        ConstCounter::new(sample.scrubbed_bytes).encode(encoder.encode_descriptor(
            "wal_scrubbed",
            help,
            bytes,
            MetricType::Counter,
        )?)
    }
}

impl Collector for DiskCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(space) = self.0.read().flatten() else { return Ok(()) };
        let gauges = [
            ("disk_free", "Free space on the fullest file system of the log", space.free_bytes),
            ("disk_total", "Size of the fullest file system of the log", space.total_bytes),
        ];
        for (name, help, value) in gauges {
            let descriptor = encoder.encode_descriptor(name, help, Some(&Unit::Bytes), MetricType::Gauge)?;
            gauge(value).encode(descriptor)?;
        }
        Ok(())
    }
}

impl Collector for CertificateCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(certificates) = self.0.read().filter(|all| !all.is_empty()) else { return Ok(()) };
        let help = "When the certificate of a listener expires, in seconds since 1970";
        let unit = Some(&Unit::Seconds);
        let mut family = encoder.encode_descriptor("certificate_expires", help, unit, MetricType::Gauge)?;
        for CertificateInUse { listener, expires_s } in certificates {
            gauge(expires_s).encode(family.encode_family(&[("listener", &*listener)])?)?;
        }
        Ok(())
    }
}

fn by_budget(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    values: impl Iterator<Item = (&'static str, u64)>,
) -> fmt::Result {
    let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
    for (budget, value) in values {
        gauge(value).encode(family.encode_family(&[("budget", budget)])?)?;
    }
    Ok(())
}

impl Collector for WalCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(stats) = self.0.read() else { return Ok(()) };
        let bytes = Some(&Unit::Bytes);
        let counters = [
            ("wal_writes", "Writes to the log", None, stats.writes),
            ("wal_written", "Bytes written to the log, headers and padding included", bytes, stats.bytes),
            ("wal_payload", "Bytes of payload written to the log", bytes, stats.payload_bytes),
            ("wal_frames", "Frames written to the log", None, stats.frames),
            ("wal_appends", "Entries and other units appended to the log", None, stats.appends),
            ("wal_appends_synced", "Appends to the log that waited for a sync", None, stats.appends_synced),
            ("wal_appends_failed", "Appends to the log that failed", None, stats.appends_failed),
            (
                "wal_syncs",
                "Calls of fdatasync; helix_wal_appends_synced_total per call is the size of group commits",
                None,
                stats.syncs,
            ),
            ("wal_roll_stalls", "Writes that waited for a new segment", None, stats.roll_stalls),
            ("wal_seals", "Segments sealed", None, stats.seals),
            ("wal_segments_retired", "Segments removed or recycled", None, stats.segments_retired),
            (
                "wal_rewritten",
                "Bytes of live records copied out of mostly dead segments",
                bytes,
                stats.rewritten_bytes,
            ),
            (
                "wal_sorted",
                "Bytes of records copied so that those of a partition lie together",
                bytes,
                stats.sorted_bytes,
            ),
        ];
        for (name, help, unit, value) in counters {
            let descriptor = encoder.encode_descriptor(name, help, unit, MetricType::Counter)?;
            ConstCounter::new(value).encode(descriptor)?;
        }
        let gauges = [
            ("wal_queue", "Bytes waiting to be written to the log", bytes, stats.queue_bytes),
            ("wal_queue_units", "Appends waiting to be written to the log", None, stats.queue_units),
            ("wal_unsynced", "Bytes written but not synced yet", bytes, stats.unsynced_bytes),
            ("wal_segments", "Segments with data", None, stats.segments),
            ("wal_disk", "Size of all files of the log on disk", bytes, stats.disk_bytes),
        ];
        for (name, help, unit, value) in gauges {
            gauge(value).encode(encoder.encode_descriptor(name, help, unit, MetricType::Gauge)?)?;
        }
        latency(
            &mut encoder,
            "wal_append_duration",
            "Time from an entry's arrival at the log to the end of its write",
            &stats.append_latency,
        )?;
        latency(&mut encoder, "wal_roll_duration", "Time of a switch to a new segment", &stats.roll_latency)?;
        latency(
            &mut encoder,
            "wal_throttle_duration",
            "Time that the log waited for the disk to catch up",
            &stats.throttle_latency,
        )?;
        latency(&mut encoder, "wal_write_duration", "Time of a write to the log", &stats.write_latency)?;
        latency(&mut encoder, "wal_sync_duration", "Time of a call of fdatasync", &stats.sync_latency)
    }
}

fn latency(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    histogram: &LatencyHistogram,
) -> fmt::Result {
    let descriptor = encoder.encode_descriptor(name, help, Some(&Unit::Seconds), MetricType::Histogram)?;
    encode_histogram(descriptor, histogram.total_us, histogram.buckets_us.iter().copied(), 1e-6)
}

#[derive(Debug)]
pub(super) struct ConditionCollector(pub(super) Source<Vec<Finding>>);

impl Collector for ConditionCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(findings) = self.0.read() else { return Ok(()) };
        let help = "1 while this node has the condition, such as disk_stalled or clock_wrong";
        let mut family = encoder.encode_descriptor("node_condition", help, None, MetricType::Gauge)?;
        for condition in Condition::ALL {
            let has = findings.iter().any(|finding| finding.is(condition));
            gauge(has.into()).encode(family.encode_family(&[("condition", condition.name())])?)?;
        }
        Ok(())
    }
}
