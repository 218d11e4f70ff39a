//! Metrics of topics, partitions and consumer groups, under the names that dashboards for Kafka use: those of
//! its JMX exporter (`kafka_server_...`) and of kafka_exporter (`kafka_topic_...`,
//! `kafka_consumergroup_...`).
//!
//! Only one node reports each number, so that sums over all nodes are correct: the leader of a partition, or
//! the coordinator of a group. The running node with the lowest id stands in for the leader of an offline
//! partition. Compaction is the exception, because each replica does its own.

use std::fmt;
use std::sync::Arc;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;

use super::broker::{BrokerSample, OfflinePartition, PartitionLabels, partition_labels};
use super::scrape::gauge;
use super::series::Series;
use crate::ops::reports::compaction::CompactionReport;
use crate::ops::reports::transactions::BlockingTransaction;

/// The pairs of a group and a topic that keep their sums, however low `helix.metrics.max.series` is.
const MAX_GROUP_TOPICS: usize = 100_000;

/// The name of a metric, its help, and the function that reads its value from a sample.
type Metric<Sample, Value> = (&'static str, &'static str, fn(&Sample) -> Value);

/// What a node knows of the cluster's topics and groups at one moment.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClusterSample {
    /// This node leads the cluster's metadata.
    pub is_controller: bool,
    /// This node reaches no majority, so it knows nothing current about transactions.
    pub is_cut_off: bool,
    /// Partitions of the cluster without a leader, if this node reports them; otherwise 0.
    pub without_leader: u64,
    /// Partitions led here with fewer replicas in sync than they should have.
    pub under_replicated: u64,
    /// Partitions led here with fewer replicas in sync than `min.insync.replicas`.
    pub below_min_isr: u64,
    /// Topics with a partition that this node leads or has led since it started; the oldest first.
    pub topics: Vec<TopicSample>,
    /// Groups whose coordinator is on this node.
    pub groups: Vec<GroupSample>,
    /// The replicas of compacted partitions on this node.
    pub compacted: Vec<CompactedSample>,
    /// The time for which the most overdue of them has needed a pass.
    pub compaction_delay_seconds: u64,
    /// Transactional ids whose coordinator is on this node.
    pub transactional_ids: u64,
    /// Those of them that have an open transaction.
    pub open_transactional_ids: u64,
    /// What is open in the partitions led here.
    pub transactions: OpenTransactions,
    /// Most series of each metric with labels for topics or groups.
    pub max_series: usize,
}

/// The open transactions of the partitions that a node leads.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct OpenTransactions {
    /// The age of the oldest.
    pub oldest_ms: i64,
    /// Offsets between the last stable offsets and the high watermarks.
    pub held_back_records: u64,
    /// Those that are older than `transaction.max.timeout.ms`, once for each of their partitions.
    pub hanging: u64,
    /// Those that have been open for long, the oldest first.
    pub blocking: Vec<BlockingTransaction>,
}

/// What a node knows of a topic.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct TopicSample {
    /// Its name.
    pub name: Arc<str>,
    /// Number of partitions, if this node leads the first one.
    pub partition_count: Option<u64>,
    /// Traffic of partitions while this node led them.
    pub traffic: Traffic,
    /// The partitions that this node leads.
    pub partitions: Vec<PartitionSample>,
}

/// Traffic of a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Records committed.
    pub records_in: u64,
    /// Bytes of their batches.
    pub bytes_in: u64,
    /// Bytes of batches sent to consumers.
    pub bytes_out: u64,
}

impl Traffic {
    /// The difference to `earlier`, or everything if the counts have restarted since.
    pub fn since(self, earlier: Self) -> Self {
        let Self { records_in, bytes_in, bytes_out } = self;
        let restarted =
            records_in < earlier.records_in || bytes_in < earlier.bytes_in || bytes_out < earlier.bytes_out;
        if restarted {
            return self;
        }
        Self {
            records_in: records_in - earlier.records_in,
            bytes_in: bytes_in - earlier.bytes_in,
            bytes_out: bytes_out - earlier.bytes_out,
        }
    }

    /// Adds further traffic.
    pub fn add(&mut self, more: Self) {
        self.records_in += more.records_in;
        self.bytes_in += more.bytes_in;
        self.bytes_out += more.bytes_out;
    }
}

/// A partition, as its leader sees it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PartitionSample {
    /// Its number.
    pub partition: i32,
    /// Offset of the first record.
    pub log_start: i64,
    /// Offset after the last committed record.
    pub high_watermark: i64,
    /// Replicas in sync.
    pub in_sync: u64,
    /// Replicas that the partition should have.
    pub replicas: u64,
}

/// A replica of a compacted partition.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct CompactedSample {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// How its compaction is doing.
    pub report: CompactionReport,
}

/// A consumer group, as its coordinator sees it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GroupSample {
    /// Its id.
    pub id: String,
    /// How many members it has.
    pub members: u64,
    /// Its committed offsets, sorted by topic.
    pub offsets: Vec<OffsetSample>,
}

/// A committed offset and its lag.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct OffsetSample {
    /// The topic.
    pub topic: Arc<str>,
    /// The partition.
    pub partition: i32,
    /// The committed offset.
    pub offset: i64,
    /// Offsets from it up to the partition's last record, if known.
    pub lag: Option<u64>,
    /// The age of the first of these records, if known.
    pub lag_seconds: Option<f64>,
}

/// A survey of the cluster for a scrape.
#[derive(Debug)]
pub struct Surveyed {
    pub cluster: ClusterSample,
    pub broker: Option<BrokerSample>,
}

impl Collector for Surveyed {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        self.cluster.write(self.broker.as_ref(), encoder)
    }
}

/// The labels of a committed offset.
type OffsetLabels<'a> = ([(&'static str, &'a str); 2], [(&'static str, i32); 1]);

fn labels<'a>(group: &'a str, one: &'a OffsetSample) -> OffsetLabels<'a> {
    ([("consumergroup", group), ("topic", &*one.topic)], [("partition", one.partition)])
}

impl ClusterSample {
    fn write(&self, broker: Option<&BrokerSample>, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let mut series = Series::new(&mut encoder, self.max_series);
        let offline = broker.map_or(&[][..], |broker| &broker.offline);
        self.totals(&mut series)?;
        self.topics(offline, &mut series)?;
        self.offsets(&mut series)?;
        self.replication(offline, &mut series)?;
        self.groups(&mut series)?;
        self.compaction(&mut series)?;
        self.transactions(&mut series)?;
        broker.into_iter().try_for_each(|broker| broker.write(&mut series))?;
        series.finish()
    }

    fn totals(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        series.gauge(
            "kafka_controller_kafkacontroller_activecontrollercount",
            "1 on the active controller, 0 on the others",
            u64::from(self.is_controller),
        )?;
        series.gauge(
            "kafka_controller_kafkacontroller_offlinepartitionscount",
            "Partitions of the cluster without a leader, reported by the live node with the lowest id; 0 on the \
             others",
            self.without_leader,
        )?;
        series.gauge(
            "kafka_server_replicamanager_underreplicatedpartitions",
            "Partitions led by this node with fewer replicas in sync than they should have",
            self.under_replicated,
        )?;
        series.gauge(
            "kafka_server_replicamanager_underminisrpartitioncount",
            "Partitions led by this node with fewer replicas in sync than min.insync.replicas",
            self.below_min_isr,
        )
    }

    fn topics(&self, offline: &[OfflinePartition], series: &mut Series<'_, '_>) -> fmt::Result {
        let counts = self
            .topics
            .iter()
            .filter_map(|topic| topic.partition_count.map(|count| ([("topic", &*topic.name)], gauge(count))));
        let first_offline = offline.iter().filter(|one| one.partition == 0);
        let counts =
            counts.chain(first_offline.map(|one| ([("topic", &*one.topic)], gauge(one.partition_count))));
        let help = "Partitions of a topic, reported with the first one";
        series.family("kafka_topic_partitions", help, counts)?;
        let counters: [Metric<Traffic, u64>; 3] = [
            (
                "kafka_server_brokertopicmetrics_messagesin",
                "Records of a topic that this node has committed as leader",
                |traffic| traffic.records_in,
            ),
            (
                "kafka_server_brokertopicmetrics_bytesin",
                "Bytes of a topic that this node has committed as leader",
                |traffic| traffic.bytes_in,
            ),
            (
                "kafka_server_brokertopicmetrics_bytesout",
                "Bytes of a topic that this node has sent to consumers",
                |traffic| traffic.bytes_out,
            ),
        ];
        for (name, help, count) in counters {
            let counted = |topic: &TopicSample| ConstCounter::new(count(&topic.traffic));
            let counts = self.topics.iter().map(|topic| ([("topic", &*topic.name)], counted(topic)));
            series.family(name, help, counts)?;
        }
        Ok(())
    }

    fn led(&self) -> impl Iterator<Item = (PartitionLabels<'_>, &PartitionSample)> {
        self.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|one| (partition_labels(&topic.name, one.partition), one))
        })
    }

    fn offsets(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        let ends = self.led().map(|(labels, one)| (labels, ConstGauge::new(one.high_watermark)));
        let help =
            "High watermark: the offset after the last committed record, reported by the partition's leader";
        series.family("kafka_topic_partition_current_offset", help, ends)?;
        let starts = self.led().map(|(labels, one)| (labels, ConstGauge::new(one.log_start)));
        let help = "Offset of the first record that still exists, reported by the partition's leader";
        series.family("kafka_topic_partition_oldest_offset", help, starts)
    }

    fn replication(&self, offline: &[OfflinePartition], series: &mut Series<'_, '_>) -> fmt::Result {
        let gauges: [Metric<(u64, u64), u64>; 3] = [
            (
                "kafka_topic_partition_in_sync_replica",
                "Replicas in sync; 0 while the partition is offline",
                |(in_sync, _)| *in_sync,
            ),
            ("kafka_topic_partition_replicas", "Replicas that the partition should have", |(_, replicas)| {
                *replicas
            }),
            (
                "kafka_topic_partition_under_replicated_partition",
                "1 if fewer replicas are in sync than the partition should have",
                |(in_sync, replicas)| u64::from(in_sync < replicas),
            ),
        ];
        for (name, help, value) in gauges {
            let offline = offline.iter().map(|one| (one.labels(), (0, one.replicas)));
            let all = offline.chain(self.led().map(|(labels, one)| (labels, (one.in_sync, one.replicas))));
            let ranked =
                all.map(|(labels, counts)| (u64::from(counts.0 < counts.1), labels, gauge(value(&counts))));
            series.urgent_first(name, help, ranked)?;
        }
        Ok(())
    }

    fn compaction(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        let help =
            "The longest time for which a replica on this node has needed compaction without finishing it";
        series.gauge("helix_compaction_delay_seconds", help, self.compaction_delay_seconds)?;
        let all = || {
            let replicas = self.compacted.iter();
            replicas.map(|one| (([("topic", &*one.topic)], [("partition", one.partition)]), &one.report))
        };
        let ratios = all().map(|(labels, report)| (labels, ConstGauge::new(report.dirty_ratio)));
        series.family(
            "helix_compaction_dirty_ratio",
            "Share of a replica's bytes that are not compacted",
            ratios,
        )?;
        let passes =
            all().filter_map(|(labels, report)| Some((labels, ConstGauge::new(report.last_pass_ms? / 1000))));
        let help = "When a replica was last compacted, in seconds since 1970";
        series.family("helix_compaction_last_pass_seconds", help, passes)?;
        let freed = all().map(|(labels, report)| (labels, ConstCounter::new(report.freed_bytes)));
        series.family(
            "helix_compaction_freed_bytes",
            "Bytes that compaction has removed from a replica",
            freed,
        )?;
        let keyless = all().map(|(labels, report)| (labels, ConstCounter::new(report.keyless_records)));
        let help = "Records without a key that compaction has removed from a replica";
        series.family("helix_compaction_keyless_records", help, keyless)?;
        let states = all().map(|(labels, report)| ((labels, [("state", report.state.as_str())]), gauge(1)));
        series.family(
            "helix_compaction_state",
            "Always 1; the label state says what a replica's compaction does or waits for",
            states,
        )
    }

    fn transactions(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        let OpenTransactions { oldest_ms, held_back_records, hanging, blocking } = &self.transactions;
        let seconds = |ms: i64| ms.max(0).unsigned_abs() / 1000;
        let gauges = [
            (
                "helix_transactional_ids",
                "Transactional ids that this node coordinates",
                self.transactional_ids,
            ),
            (
                "helix_transactions_open",
                "Open transactions that this node coordinates",
                self.open_transactional_ids,
            ),
            (
                "helix_transactions_oldest_seconds",
                "Age of the oldest open transaction in the partitions led by this node; 0 if there is none",
                seconds(*oldest_ms),
            ),
            (
                "helix_transactions_held_back_records",
                "Records after the last stable offset in the partitions led by this node",
                *held_back_records,
            ),
            (
                "helix_transactions_hanging",
                "Transactions open for longer than transaction.max.timeout.ms, once for each partition led by \
                 this node",
                *hanging,
            ),
        ];
        for (name, help, value) in gauges.into_iter().filter(|_| !self.is_cut_off) {
            series.gauge(name, help, value)?;
        }
        let named = blocking.iter().map(|one| {
            let place = [("partition", one.partition.into()), ("start_offset", one.start_offset)];
            let place = ([("topic", one.topic.as_str())], (place, [("producer_id", one.producer_id)]));
            let id = ("transactional_id", one.transactional_id.as_deref().unwrap_or_default());
            let labels = (place, [id, ("hanging", if one.is_hanging { "yes" } else { "no" })]);
            (labels, gauge(seconds(one.age_ms)))
        });
        let help = "Age of a transaction that hangs, or has been open for 30 s, in a partition led by this node; \
                    only the ten oldest";
        series.family("helix_transaction_blocking_seconds", help, named)
    }

    fn groups(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        let members =
            self.groups.iter().map(|group| ([("consumergroup", group.id.as_str())], gauge(group.members)));
        let help = "Members of a consumer group, reported by its coordinator";
        series.family("kafka_consumergroup_members", help, members)?;
        let offsets = || {
            self.groups.iter().flat_map(|group| group.offsets.iter().map(move |one| (group.id.as_str(), one)))
        };
        let committed = offsets().map(|(group, one)| (labels(group, one), ConstGauge::new(one.offset)));
        let help = "Committed offset of a group, reported by its coordinator";
        series.family("kafka_consumergroup_current_offset", help, committed)?;
        let lags = offsets().filter_map(|(group, one)| Some((one.lag?, labels(group, one), gauge(one.lag?))));
        let help = "Offsets from a group's committed offset up to the partition's last record, reported by its \
                    coordinator";
        series.urgent_first("kafka_consumergroup_lag", help, lags)?;
        let seconds = offsets().filter_map(|(group, one)| {
            let seconds = one.lag_seconds?;
            Some((seconds.ceil() as u64, labels(group, one), ConstGauge::new(seconds)))
        });
        let help =
            "Age of the first record after a group's committed offset, by its timestamp; 0 if there is none";
        series.urgent_first("kafka_consumergroup_lag_seconds", help, seconds)?;
        series.allowing(MAX_GROUP_TOPICS, |series| self.group_topics(series))
    }

    /// One series for all partitions of a topic, for topics with too many partitions to show each.
    fn group_topics(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        let topics = || {
            self.groups.iter().flat_map(|group| {
                let by_topic = group.offsets.chunk_by(|one, next| one.topic == next.topic);
                by_topic.map(|offsets| {
                    ([("consumergroup", group.id.as_str()), ("topic", &*offsets[0].topic)], offsets)
                })
            })
        };
        let seconds = topics().filter_map(|(labels, offsets)| {
            let most = offsets.iter().filter_map(|one| one.lag_seconds).reduce(f64::max)?;
            // A part can prove that a group is late, but not that it is on time.
            let is_whole = offsets.iter().all(|one| one.lag_seconds.is_some());
            (is_whole || most > 0.0).then(|| (most.ceil() as u64, labels, ConstGauge::new(most)))
        });
        let help = "Largest kafka_consumergroup_lag_seconds among the partitions of a topic";
        series.urgent_first("kafka_consumergroup_max_lag_seconds", help, seconds)?;
        let sums = topics().filter_map(|(labels, offsets)| {
            let sum = offsets.iter().map(|one| one.lag).sum::<Option<u64>>()?;
            Some((sum, labels, gauge(sum)))
        });
        let help =
            "Sum of kafka_consumergroup_lag over the partitions of a topic; missing unless all are known";
        series.urgent_first("kafka_consumergroup_lag_sum", help, sums)?;
        let unknown = topics().map(|(labels, offsets)| {
            let unknown = offsets.iter().filter(|one| one.lag.is_none()).count() as u64;
            (unknown, labels, gauge(unknown))
        });
        let help = "Partitions of a topic for which the lag of a group is unknown";
        series.urgent_first("helix_consumergroup_unknown_lag_partitions", help, unknown)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use prometheus_client::encoding::text::encode;
    use prometheus_client::registry::Registry;

    use super::*;

    /// Topics of one partition each, and a group for each that has read half of it. The limit is one series.
    pub(in super::super) fn sample(topics: u64) -> ClusterSample {
        let name = |number: u64| Arc::<str>::from(format!("topic-{number}"));
        let partition =
            PartitionSample { partition: 0, log_start: 5, high_watermark: 25, in_sync: 1, replicas: 3 };
        let traffic = Traffic { records_in: 20, bytes_in: 2000, bytes_out: 1000 };
        let topic = |number| TopicSample {
            name: name(number),
            partition_count: Some(1),
            traffic,
            partitions: vec![partition],
        };
        let group = |number| {
            let offset = |partition, lag| OffsetSample {
                topic: name(number),
                partition,
                offset: 15,
                lag: Some(lag),
                lag_seconds: Some(1.5 + f64::from(partition)),
            };
            GroupSample {
                id: format!("group \"{number}\""),
                members: 2,
                offsets: vec![offset(0, 10), offset(1, 7)],
            }
        };
        ClusterSample {
            is_controller: true,
            under_replicated: topics,
            topics: (0..topics).map(topic).collect(),
            groups: (0..topics).map(group).collect(),
            compacted: vec![CompactedSample {
                topic: name(0),
                partition: 0,
                report: CompactionReport {
                    dirty_ratio: 0.25,
                    last_pass_ms: Some(7000),
                    state: "waiting".to_owned(),
                    ..CompactionReport::default()
                },
            }],
            transactions: OpenTransactions {
                blocking: vec![BlockingTransaction::default()],
                ..OpenTransactions::default()
            },
            max_series: 1,
            ..ClusterSample::default()
        }
    }

    fn text(cluster: ClusterSample) -> String {
        text_of(Surveyed { cluster, broker: None })
    }

    fn text_of(sample: Surveyed) -> String {
        let mut registry = Registry::default();
        registry.register_collector(Box::new(sample));
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        text
    }

    #[track_caller]
    fn assert_lines(text: &str, lines: &[&str]) {
        for line in lines {
            assert!(text.lines().any(|found| found == *line), "{line} is not in:\n{text}");
        }
    }

    #[test]
    fn topics_and_groups_have_the_names_that_dashboards_use() {
        let text = text(ClusterSample { max_series: 100, ..sample(2) });
        assert_lines(
            &text,
            &[
                "kafka_controller_kafkacontroller_activecontrollercount 1",
                "kafka_controller_kafkacontroller_offlinepartitionscount 0",
                "kafka_server_replicamanager_underreplicatedpartitions 2",
                "kafka_server_brokertopicmetrics_messagesin_total{topic=\"topic-1\"} 20",
                "helix_compaction_dirty_ratio{topic=\"topic-0\",partition=\"0\"} 0.25",
                "helix_compaction_state{topic=\"topic-0\",partition=\"0\",state=\"waiting\"} 1",
                "kafka_topic_partitions{topic=\"topic-1\"} 1",
                "kafka_topic_partition_current_offset{topic=\"topic-1\",partition=\"0\"} 25",
                "kafka_topic_partition_oldest_offset{topic=\"topic-1\",partition=\"0\"} 5",
                "kafka_topic_partition_under_replicated_partition{topic=\"topic-0\",partition=\"0\"} 1",
                "kafka_consumergroup_current_offset{consumergroup=\"group \\\"1\\\"\",topic=\"topic-1\",partition=\"0\"} 15",
                "kafka_consumergroup_lag{consumergroup=\"group \\\"1\\\"\",topic=\"topic-1\",partition=\"1\"} 7",
                "kafka_consumergroup_lag_seconds{consumergroup=\"group \\\"1\\\"\",topic=\"topic-1\",partition=\"1\"} 2.5",
                "kafka_consumergroup_max_lag_seconds{consumergroup=\"group \\\"1\\\"\",topic=\"topic-1\"} 2.5",
                "kafka_consumergroup_lag_sum{consumergroup=\"group \\\"1\\\"\",topic=\"topic-1\"} 17",
            ],
        );
        assert!(!text.contains("left_out"), "{text}");
    }

    #[test]
    fn what_is_unknown_is_missing() {
        let mut sample = ClusterSample { max_series: 100, is_cut_off: true, ..sample(1) };
        let [known, unknown] = &mut sample.groups[0].offsets[..] else { panic!("it has two") };
        (known.lag, known.lag_seconds, unknown.lag, unknown.lag_seconds) = (Some(0), Some(0.0), None, None);
        let text = text(sample);
        for name in ["lag_sum", "max_lag_seconds", "helix_transactions_", "helix_transactional_ids"] {
            assert!(!text.contains(name), "{name}");
        }
        assert!(
            text.lines().any(|line| line.starts_with("helix_consumergroup_unknown") && line.ends_with(" 1"))
        );
    }

    #[test]
    fn series_beyond_the_limit_are_counted() {
        let text = text(ClusterSample { max_series: 3, ..sample(10) });
        let series = |name: &str| text.lines().filter(|line| line.starts_with(&format!("{name}{{"))).count();
        assert_eq!(series("kafka_topic_partition_current_offset"), 3);
        assert_eq!(series("kafka_consumergroup_lag"), 3);
        assert_lines(
            &text,
            &[
                "kafka_server_replicamanager_underreplicatedpartitions 10",
                "helix_metrics_series_left_out{metric=\"kafka_topic_partition_current_offset\"} 7",
                "helix_metrics_series_left_out{metric=\"kafka_consumergroup_lag\"} 17",
            ],
        );
        assert!(text.lines().count() < 190, "{text}");
        let none = self::text(ClusterSample { max_series: 0, ..sample(10) });
        assert!(!none.contains("partition=") && none.contains("current_offset\"} 10\n"), "{none}");
    }

    #[test]
    fn the_limit_keeps_each_sum_and_the_largest_lags() {
        let mut sample = sample(10);
        let last = &mut sample.groups[9].offsets[1];
        (last.lag, last.lag_seconds) = (Some(5000), Some(900.0));
        let text = text(sample);
        let series =
            |name: &str| Vec::from_iter(text.lines().filter(|it| it.starts_with(&format!("{name}{{"))));
        for name in ["kafka_consumergroup_lag_sum", "kafka_consumergroup_max_lag_seconds"] {
            assert_eq!(series(name).len(), 10, "{name}");
        }
        assert!(matches!(series("kafka_consumergroup_lag")[..], [only] if only.ends_with(" 5000")), "{text}");
        assert!(matches!(series("kafka_consumergroup_lag_seconds")[..], [only] if only.ends_with(" 900.0")));
    }

    #[test]
    fn the_limit_keeps_the_partitions_in_trouble() {
        let text =
            text_of(Surveyed { cluster: sample(2), broker: Some(super::super::broker::tests::sample()) });
        assert_lines(
            &text,
            &[
                "kafka_cluster_partition_underminisr{topic=\"led\",partition=\"2\"} 1",
                "kafka_topic_partition_leader{topic=\"lost\",partition=\"0\"} -1",
                "kafka_topic_partition_leader_is_preferred{topic=\"lost\",partition=\"0\"} 0",
                "kafka_topic_partition_replicas{topic=\"lost\",partition=\"0\"} 2",
                "kafka_topic_partition_in_sync_replica{topic=\"lost\",partition=\"0\"} 0",
                "kafka_server_replicamanager_leadercount 3",
                "helix_metrics_series_left_out{metric=\"kafka_cluster_partition_underminisr\"} 2",
            ],
        );
    }

    #[test]
    fn counts_never_go_down() {
        let counts = |records_in| Traffic { records_in, bytes_in: 10 * records_in, bytes_out: 0 };
        let mut total = Traffic::default();
        for (before, now) in [(0, 5), (5, 7), (7, 2)] {
            total.add(counts(now).since(counts(before)));
        }
        assert_eq!(total, counts(9));
    }
}
