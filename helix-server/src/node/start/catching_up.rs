//! Tracks whether this node has caught up since it started. Until then the node isn't ready: an operator who
//! restarts one node after the other must not stop the next one while this one lacks data.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::watch;
use helix_raft::{Incarnation, ReplicaId};
use helix_replication::cluster::health::Health;
use helix_replication::cluster::leaders::LeaderTable;
use helix_replication::controller::image::hosted::HostedIndex;
use helix_replication::peers::handshake::hello::Identity;
use tokio::time::Instant;

use crate::node::parts::Parts;

/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(50);
const PAUSE_PER_PARTITION: Duration = Duration::from_micros(20);
/// A partition without a known leader for this long doesn't count: this node can't help that, and is ready
/// without it.
const LEADER_DEADLINE: Duration = Duration::from_secs(10);

/// Counts the partitions of this node that have to catch up.
#[derive(Clone)]
pub(super) struct CatchingUp {
    hosted: Arc<HostedIndex>,
    leaders: Arc<LeaderTable>,
    health: Arc<Health>,
    me: ReplicaId,
    incarnation: Incarnation,
}

impl CatchingUp {
    pub(super) fn new(parts: &Parts, me: &Identity, hosted: Arc<HostedIndex>) -> Self {
        Self {
            hosted,
            leaders: Arc::clone(&parts.leaders),
            health: Arc::clone(&parts.health),
            me: me.replica,
            incarnation: me.incarnation,
        }
    }

    /// Publishes how many partitions are still catching up, until all have caught up.
    pub(super) async fn run(self, lagging: watch::Sender<Option<usize>>) {
        let started = Instant::now();
        loop {
            let count = self.lagging(started.elapsed() < LEADER_DEADLINE);
            lagging.send_replace(count);
            if count == Some(0) {
                return;
            }
            let pause = CHECK_INTERVAL.max(PAUSE_PER_PARTITION * self.hosted.get().count() as u32);
            tokio::time::sleep(pause).await;
        }
    }

    /// Number of partitions whose replica on this node is not in sync with the leader. `None` while this
    /// node's metadata is older than its process.
    fn lagging(&self, without_leader: bool) -> Option<usize> {
        let hosted = self.hosted.get();
        let image = &hosted.image;
        image.broker_of_replica(self.me).filter(|broker| broker.incarnation == self.incarnation)?;
        let impaired = self.health.view().impaired.get(&self.me).cloned().unwrap_or_default();
        let lags = |group| match self.leaders.get(group) {
            // This replica can't catch up, and the other directories serve.
            _ if impaired.offline.contains(&group) || impaired.full.contains(&group) => false,
            Some(info) if info.leader.is_some() => !info.in_sync.contains(&self.me),
            _ => without_leader,
        };
        let partitions = hosted.iter().map(|(.., partition)| partition);
        // A move may take hours, and no majority counts on its learner.
        let is_added = |group| image.moves().of(group).is_some_and(|one| one.adds(self.me));
        Some(partitions.filter(|p| p.has_replica(self.me) && !is_added(p.group) && lags(p.group)).count())
    }
}

/// Why the node is not ready yet, if it is not.
pub(crate) fn reason(lagging: Option<usize>) -> Option<String> {
    match lagging {
        Some(0) => None,
        Some(count) => Some(format!("{count} partition(s) on this node still catch up with their leaders")),
        None => Some("this node still catches up with the cluster's metadata".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use arc_swap::ArcSwap;
    use helix_platform::ids::NodeId;
    use helix_raft::{GroupId, Term};
    use helix_replication::cluster::leaders::LeaderInfo;
    use helix_replication::controller::commands::{BaseCommand, BrokerRegistration, NewTopic};
    use helix_replication::controller::image::ClusterImage;
    use uuid::Uuid;

    use super::*;

    const ME: ReplicaId = ReplicaId(1);
    const OTHER: ReplicaId = ReplicaId(2);

    /// The metadata of two nodes with two partitions, as of this start of the nodes.
    fn metadata(incarnation: u64) -> ClusterImage {
        let mut image = ClusterImage::empty();
        for (node, replica) in [(1, ME), (2, OTHER)] {
            let registration = BrokerRegistration {
                node: NodeId(node),
                replica,
                incarnation: Incarnation(incarnation),
                host: "host".to_owned(),
                port: 9092,
                rack: None,
            };
            image.apply(BaseCommand::RegisterBroker(registration)).unwrap();
        }
        let topic = NewTopic {
            name: "topic".to_owned(),
            topic_id: Uuid::from_u128(1),
            partitions: 2,
            replication_factor: 2,
            assignments: None,
            configs: BTreeMap::new(),
        };
        image.apply(BaseCommand::CreateTopic(topic)).unwrap();
        image
    }

    /// A node in its second process, whose metadata is that of its first one.
    fn restarted() -> (CatchingUp, Arc<ArcSwap<ClusterImage>>) {
        let image = Arc::new(ArcSwap::from_pointee(metadata(1)));
        (
            CatchingUp {
                hosted: HostedIndex::new(&image, ME),
                leaders: Arc::default(),
                health: Arc::default(),
                me: ME,
                incarnation: Incarnation(2),
            },
            image,
        )
    }

    fn announce(leaders: &LeaderTable, group: GroupId, in_sync: &[ReplicaId]) {
        let info = LeaderInfo { leader: Some(OTHER), term: Term(1), in_sync: in_sync.to_vec() };
        leaders.learn([(group, info)]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_restarted_node_is_ready_once_its_replicas_are_in_sync() {
        let (node, image) = restarted();
        let leaders = Arc::clone(&node.leaders);
        let (sender, mut lagging) = watch::channel(Some(usize::MAX));
        let observed = async {
            let old_metadata = lagging.wait_for(Option::is_none).await.unwrap();
            assert!(reason(old_metadata).is_some());
            let now = metadata(2);
            let partitions = now.topics().flat_map(|topic| &topic.partitions);
            let groups: Vec<GroupId> = partitions.map(|partition| partition.group).collect();
            for group in &groups {
                announce(&leaders, *group, &[OTHER]);
            }
            image.store(Arc::new(now));
            for (number, group) in groups.iter().enumerate() {
                let left = groups.len() - number;
                let count = lagging.wait_for(|count| *count == Some(left)).await.unwrap();
                assert!(reason(count).is_some(), "{left} partitions are not in sync");
                announce(&leaders, *group, &[OTHER, ME]);
            }
            lagging.wait_for(|count| *count == Some(0)).await.unwrap()
        };
        let ((), count) = tokio::join!(node.run(sender), observed);
        assert_eq!(reason(count), None);
    }

    #[tokio::test(start_paused = true)]
    async fn partitions_without_a_leader_delay_a_node_for_a_limited_time() {
        let (node, image) = restarted();
        image.store(Arc::new(metadata(2)));
        let (sender, mut lagging) = watch::channel(None);
        let observed = async {
            lagging.wait_for(|count| *count == Some(2)).await.unwrap();
            lagging.wait_for(|count| *count == Some(0)).await.unwrap()
        };
        let ((), count) = tokio::join!(node.run(sender), observed);
        assert_eq!(reason(count), None);
    }
}
