//! Metrics of the node as a broker and as a replica of the metadata, under the names that the dashboards of
//! Strimzi and kafka_exporter use.

use std::fmt;
use std::sync::Arc;

use prometheus_client::metrics::gauge::ConstGauge;

use super::requests::{self, TopicRequests};
use super::scrape::gauge;
use super::series::Series;

/// Kafka's id for a leader that doesn't exist.
const NO_LEADER: i64 = -1;

/// What only scrapes need of a survey.
#[derive(Debug, Default)]
pub struct BrokerSample {
    pub node: i32,
    /// The advertised host and port, once the node has registered.
    pub address: Option<String>,
    /// The nodes that run, if this one reports for the cluster.
    pub brokers: Option<u64>,
    pub replicas: Vec<ReplicaSample>,
    /// The partitions without a leader, if this node reports for the cluster.
    pub offline: Arc<[OfflinePartition]>,
    pub requests: Vec<(Arc<str>, TopicRequests)>,
    pub quorum: Option<QuorumSample>,
    /// The group coordinators of this node that have not listed their groups.
    pub silent_coordinators: u64,
}

/// A replica on this node.
#[derive(Debug)]
pub struct ReplicaSample {
    pub topic: Arc<str>,
    pub partition: i32,
    pub stored_bytes: Option<u64>,
    /// `None` on a follower.
    pub led: Option<LedPartition>,
}

/// What only the leader knows of a partition.
#[derive(Debug, Clone, Copy)]
pub struct LedPartition {
    pub replicas: u64,
    pub in_sync: u32,
    pub min_in_sync: u32,
    /// The replicas without which it has no leader.
    pub quorum: u32,
    pub is_preferred: bool,
}

/// A partition without a leader.
#[derive(Debug)]
pub struct OfflinePartition {
    pub topic: Arc<str>,
    pub partition: i32,
    /// The number of partitions of its topic.
    pub partition_count: u64,
    pub replicas: u64,
}

/// This node's replica of the metadata.
#[derive(Debug, Default)]
pub struct QuorumSample {
    /// Kafka's word for its role.
    pub state: &'static str,
    pub leader: Option<i32>,
    pub epoch: u64,
    pub high_watermark: u64,
    pub log_end: u64,
}

pub(super) type PartitionLabels<'a> = ([(&'static str, &'a str); 1], [(&'static str, i32); 1]);

pub(super) fn partition_labels(topic: &str, partition: i32) -> PartitionLabels<'_> {
    ([("topic", topic)], [("partition", partition)])
}

impl OfflinePartition {
    pub(super) fn labels(&self) -> PartitionLabels<'_> {
        partition_labels(&self.topic, self.partition)
    }
}

impl BrokerSample {
    pub(super) fn write(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        series.allowing(1, |series| {
            self.identity(series)?;
            let help =
                "Group coordinators on this node that are loading or slow, so their groups have no series";
            series.gauge("helix_group_coordinators_silent", help, self.silent_coordinators)?;
            self.quorum.iter().try_for_each(|quorum| quorum.write(series))
        })?;
        self.replicas(series)?;
        self.leaders(series)?;
        self.min_in_sync(series)?;
        requests::write(&self.requests, series)
    }

    fn led(&self) -> impl Iterator<Item = (PartitionLabels<'_>, LedPartition)> {
        self.replicas.iter().filter_map(|one| Some((partition_labels(&one.topic, one.partition), one.led?)))
    }

    fn identity(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        if let Some(brokers) = self.brokers {
            let help = "Nodes that run, reported by the one with the lowest id";
            series.gauge("kafka_brokers", help, brokers)?;
        }
        let own = self.address.iter().map(|it| (([("address", it.as_str())], [("id", self.node)]), gauge(1)));
        series.family("kafka_broker_info", "Always 1; the labels name this node", own)
    }

    fn replicas(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        let help = "Partitions with a replica on this node";
        series.gauge("kafka_server_replicamanager_partitioncount", help, self.replicas.len() as u64)?;
        let counts = self.led().map(|(labels, led)| (labels, gauge(led.replicas)));
        let help = "Replicas that a partition led by this node should have";
        series.family("kafka_cluster_partition_replicascount", help, counts)?;
        let sizes = self
            .replicas
            .iter()
            .filter_map(|one| Some((partition_labels(&one.topic, one.partition), gauge(one.stored_bytes?))));
        series.family("kafka_log_log_size", "Bytes of a replica on this node's disk", sizes)
    }

    fn leaders(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        let help = "Partitions that this node leads";
        series.gauge("kafka_server_replicamanager_leadercount", help, self.led().count() as u64)?;
        let offline = self.offline.iter().map(|one| (one.labels(), ConstGauge::new(NO_LEADER)));
        let led = self.led().map(|(labels, _)| (labels, ConstGauge::new(i64::from(self.node))));
        let help = "Id of the partition's leader; -1 while it is offline";
        series.family("kafka_topic_partition_leader", help, offline.chain(led))?;
        let offline = self.offline.iter().map(|one| (one.labels(), false));
        let all = offline.chain(self.led().map(|(labels, led)| (labels, led.is_preferred)));
        series.urgent_first(
            "kafka_topic_partition_leader_is_preferred",
            "1 if the partition has its preferred leader",
            all.map(|(labels, is_preferred)| (u64::from(!is_preferred), labels, gauge(is_preferred.into()))),
        )
    }

    fn min_in_sync(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        let flagged = |is_so: fn(LedPartition) -> bool| {
            self.led().map(move |(labels, led)| (u64::from(is_so(led)), labels, gauge(is_so(led).into())))
        };
        series.urgent_first(
            "kafka_cluster_partition_underminisr",
            "1 if a partition led by this node has fewer replicas in sync than min.insync.replicas",
            flagged(|it| it.in_sync < it.min_in_sync),
        )?;
        series.urgent_first(
            "kafka_cluster_partition_atminisr",
            "1 if a partition led by this node can spare no replica in sync: for min.insync.replicas, or its majority",
            flagged(|it| (it.min_in_sync..=it.min_in_sync.max(it.quorum)).contains(&it.in_sync)),
        )
    }
}

impl QuorumSample {
    fn write(&self, series: &mut Series<'_, '_>) -> fmt::Result {
        series.family(
            "kafka_server_raftmetrics_current_state",
            "Always 1; the label is this node's role in the metadata quorum",
            std::iter::once(([("current_state", self.state)], gauge(1))),
        )?;
        series.single(
            "kafka_server_raftmetrics_current_leader",
            "Id of the active controller as this node knows it; -1 if it knows none",
            &ConstGauge::new(self.leader.map_or(NO_LEADER, i64::from)),
        )?;
        let help = "Raft term of the metadata on this node";
        series.gauge("kafka_server_raftmetrics_current_epoch", help, self.epoch)?;
        let help = "Offset after the last metadata entry that this node knows to be committed";
        series.gauge("kafka_server_raftmetrics_high_watermark", help, self.high_watermark)?;
        let help = "Offset after the last metadata entry on this node";
        series.gauge("kafka_server_raftmetrics_log_end_offset", help, self.log_end)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Node 2 leads three partitions, of which only the last is in trouble, and reports an offline one.
    pub(in super::super) fn sample() -> BrokerSample {
        let replica = |(partition, in_sync)| ReplicaSample {
            topic: "led".into(),
            partition,
            stored_bytes: Some(70),
            led: Some(LedPartition { replicas: 3, in_sync, min_in_sync: 2, quorum: 2, is_preferred: true }),
        };
        let offline =
            OfflinePartition { topic: "lost".into(), partition: 0, partition_count: 4, replicas: 2 };
        BrokerSample {
            node: 2,
            silent_coordinators: 0,
            address: Some("two:9092".to_owned()),
            brokers: Some(1),
            replicas: [(0, 3), (1, 3), (2, 1)].map(replica).into(),
            offline: [offline].into(),
            requests: vec![("led".into(), TopicRequests::default())],
            quorum: Some(QuorumSample { state: "follower", ..QuorumSample::default() }),
        }
    }
}
