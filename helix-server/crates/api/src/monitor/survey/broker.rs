//! Surveys this node's replicas and their requests, the offline partitions, and the metadata quorum.

use std::collections::HashMap;
use std::sync::Arc;

use helix_broker::broker::Broker;
use helix_platform::ops::conditions::Fitness;
use helix_platform::ops::metrics::{
    BrokerSample, LedPartition, OfflinePartition, QuorumSample, ReplicaSample, TopicRequests,
};
use helix_raft::{Role, Status};
use helix_replication::controller::image::hosted::HostedPartitions;
use helix_replication::controller::image::{ClusterImage, PartitionImage, TopicImage};
use helix_replication::partition::reader::stored_bytes;
use helix_replication::partition::view::PartitionView;
use uuid::Uuid;

/// Surveys the replicas of `topics`, and adds their requests to `totals`. Only one surveyor may call this,
/// because it takes the counts out of the replicas.
pub(super) fn sample(
    broker: &Broker,
    hosted: &HostedPartitions,
    topics: &[&Arc<TopicImage>],
    totals: &mut HashMap<Uuid, TopicRequests>,
) -> BrokerSample {
    let address = hosted.image.broker(broker.node()).map(|own| match own.host.contains(':') {
        true => format!("[{}]:{}", own.host, own.port),
        false => format!("{}:{}", own.host, own.port),
    });
    let mut sample = BrokerSample { node: broker.node().get(), address, ..BrokerSample::default() };
    let before = std::mem::take(totals);
    for topic in topics {
        let name = Arc::<str>::from(topic.name.as_str());
        let mut requests = before.get(&topic.topic_id).copied().unwrap_or_default();
        let mut leads = false;
        for (number, partition) in hosted.of(topic) {
            let Some(view) = broker.partition(partition.group) else { continue };
            view.requests().drain_into(&mut requests);
            let led = view.leadership().serving.then(|| led(broker, hosted, topic, partition, &view));
            leads |= led.is_some();
            let stored_bytes = stored_bytes(broker.wal(&view), &view);
            sample.replicas.push(ReplicaSample {
                topic: Arc::clone(&name),
                partition: number,
                stored_bytes,
                led,
            });
        }
        if leads || requests != TopicRequests::default() {
            totals.insert(topic.topic_id, requests);
            sample.requests.push((name, requests));
        }
    }
    sample
}

fn led(
    broker: &Broker,
    hosted: &HostedPartitions,
    topic: &TopicImage,
    partition: &PartitionImage,
    view: &PartitionView,
) -> LedPartition {
    let preferred = broker.preferred_leader(topic, partition, Fitness::Fit);
    let replicas = hosted.image.expected_in_sync(partition);
    LedPartition {
        replicas: replicas as u64,
        quorum: if replicas == 2 && topic.shrinks_isr() { 1 } else { replicas as u32 / 2 + 1 },
        in_sync: view.in_sync(),
        min_in_sync: view.min_in_sync(),
        is_preferred: preferred.is_some_and(|it| it.node == broker.node()),
    }
}

/// The partitions of the whole cluster that have no leader.
pub(super) fn offline_partitions(broker: &Broker, image: &ClusterImage) -> Arc<[OfflinePartition]> {
    let mut offline = Vec::new();
    for topic in image.topics() {
        let mut name = None;
        let partitions = (0..).zip(&topic.partitions);
        for (number, partition) in partitions.filter(|(_, it)| broker.running_leader(it.group).is_none()) {
            offline.push(OfflinePartition {
                topic: Arc::clone(name.get_or_insert_with(|| Arc::<str>::from(topic.name.as_str()))),
                partition: number,
                partition_count: topic.partitions.len() as u64,
                replicas: image.expected_in_sync(partition) as u64,
            });
        }
    }
    offline.into()
}

/// Describes this node's replica of the metadata.
pub(super) fn quorum(broker: &Broker, status: &Status) -> QuorumSample {
    let image = broker.image();
    let leader = status.leader.and_then(|replica| image.broker_of_replica(replica)).map(|it| it.node.get());
    let is_voter = image.broker(broker.node()).is_some_and(|own| status.membership.is_voter(own.replica));
    let state = match status.role {
        Role::Leader => "leader",
        Role::Follower if !is_voter => "observer",
        Role::Follower if leader.is_some() => "follower",
        Role::Follower => "unattached",
        Role::PreCandidate => "prospective",
        Role::Candidate => "candidate",
    };
    let (high_watermark, log_end) = (status.commit.next().0, status.last_index.next().0);
    QuorumSample { state, leader, epoch: status.term.0, high_watermark, log_end }
}
