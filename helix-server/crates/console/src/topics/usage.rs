//! The size and the traffic of topics, put together from the reports of all nodes.

use std::collections::{BTreeMap, HashMap};

use helix_api::monitor::reports;
use helix_broker::broker::usage::{DiskUse, RemoteUsage, RemoteUse, ReplicaUse, Usage};
use helix_platform::config::topic::tier::ENABLE;
use helix_platform::ids::NodeId;
use helix_platform::ops::journal::Rates;
use helix_raft::GroupId;
use helix_replication::controller::image::TopicImage;

use crate::login::viewer::Viewer;

/// What the nodes report of one partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct PartitionUse {
    /// The replica that has got furthest.
    pub(super) best: ReplicaUse,
    /// That of the same replica.
    pub(super) remote: RemoteUse,
    /// The size of all replicas, and their number.
    pub(super) disk_bytes: u64,
    pub(super) replicas: usize,
}

/// The history stays when tiering is turned off.
pub(super) fn may_be_tiered(topic: &TopicImage) -> bool {
    topic.configs.contains_key(ENABLE)
}

#[derive(Debug, Default)]
pub(super) struct ClusterUse {
    pub(super) disks: BTreeMap<NodeId, Option<DiskUse>>,
    pub(super) partitions: HashMap<GroupId, PartitionUse>,
    rates: HashMap<String, Rates>,
    /// The nodes whose traffic is known.
    measured: Vec<NodeId>,
}

impl ClusterUse {
    pub(super) async fn ask(viewer: &Viewer) -> Self {
        Self::of(reports::usage(&viewer.services).await)
    }

    /// It may lack the disks, and all other topics.
    pub(super) async fn ask_about(viewer: &Viewer, topic: &str) -> Self {
        Self::of(reports::topic_usage(&viewer.services, topic).await)
    }

    fn of(reports: Vec<(NodeId, Option<(Usage, RemoteUsage)>)>) -> Self {
        let mut all = Self::default();
        for (node, usage) in reports {
            all.disks.insert(node, usage.as_ref().and_then(|(usage, _)| usage.disk));
            if let Some((usage, remote)) = usage {
                all.add(node, usage, remote);
            }
        }
        all
    }

    fn add(&mut self, node: NodeId, usage: Usage, remote: RemoteUsage) {
        let remote: HashMap<_, _> = remote.into_iter().flatten().collect();
        for replica in usage.replicas {
            let remote = remote.get(&replica.group).copied().unwrap_or_default();
            let new = PartitionUse { best: replica, remote, disk_bytes: 0, replicas: 0 };
            let known = self.partitions.entry(replica.group).or_insert(new);
            (known.disk_bytes, known.replicas) = (known.disk_bytes + replica.bytes, known.replicas + 1);
            if (replica.is_current, replica.newest) > (known.best.is_current, known.best.newest) {
                (known.best, known.remote) = (replica, remote);
            }
        }
        self.measured.extend(usage.topic_rates.is_some().then_some(node));
        for (topic, rates) in usage.topic_rates.into_iter().flatten() {
            let sum = self.rates.entry(topic).or_default();
            *sum = sum.plus(rates);
        }
    }

    /// The traffic of a topic with these leaders; `None` if one of them doesn't tell.
    pub(super) fn rates(&self, topic: &str, leaders: &[NodeId]) -> Option<Rates> {
        let is_known = !leaders.is_empty() && leaders.iter().all(|leader| self.measured.contains(leader));
        is_known.then(|| self.rates.get(topic).copied().unwrap_or_default())
    }
}
