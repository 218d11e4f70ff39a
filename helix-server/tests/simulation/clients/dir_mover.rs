//! An administrator that moves replicas between the log directories of their nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use helix_platform::watch;
use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::{
    AlterReplicaLogDirsRequest, AlterReplicaLogDirsResponse, ApiKey, DescribeLogDirsRequest,
    DescribeLogDirsResponse,
};
use rand::RngExt;
use rand::seq::IndexedRandom;

use super::call::{Connection, Nodes, topic_name};
use super::ledger::Partition;
use crate::fleet::dir_path;

/// A replica, its directory, and whether it is a future one.
pub(crate) type Placed = (Partition, String, bool);

pub(crate) async fn describe(node: &Connection) -> Option<Vec<Placed>> {
    let request = DescribeLogDirsRequest::default().with_topics(None);
    let response: DescribeLogDirsResponse = node.ask(ApiKey::DescribeLogDirs, 4, &request).await?;
    let mut all = Vec::new();
    for dir in &response.results {
        for topic in &dir.topics {
            let named = |number| Partition { topic: topic.name.to_string(), number };
            all.extend(
                topic
                    .partitions
                    .iter()
                    .map(|it| (named(it.partition_index), dir.log_dir.to_string(), it.is_future_key)),
            );
        }
    }
    let mut current = BTreeSet::new();
    for (partition, ..) in all.iter().filter(|(_, _, is_future)| !is_future) {
        assert!(
            current.insert((&partition.topic, partition.number)),
            "{partition:?} is listed twice: {all:?}"
        );
    }
    Some(all)
}

/// Returns the error code.
pub(crate) async fn alter(node: &Connection, partition: &Partition, dir: usize) -> Option<i16> {
    let topic = AlterReplicaLogDirTopic::default()
        .with_name(topic_name(&partition.topic))
        .with_partitions(vec![partition.number]);
    let dir = AlterReplicaLogDir::default().with_path(dir_path(dir).into()).with_topics(vec![topic]);
    let request = AlterReplicaLogDirsRequest::default().with_dirs(vec![dir]);
    let response: AlterReplicaLogDirsResponse = node.ask(ApiKey::AlterReplicaLogDirs, 2, &request).await?;
    Some(response.results[0].partitions[0].error_code)
}

/// Asks for moves until `stop` is true, and then waits for their end.
pub(crate) async fn run(nodes: Nodes, machines: usize, stop: watch::Receiver<bool>) {
    let pause =
        || tokio::time::sleep(Duration::from_millis(nodes.random(|random| random.random_range(0..300))));
    while !stop.get() {
        if let Some(node) = nodes.connect_to_any()
            && let Some(all) = describe(&node).await
            && let Some((partition, ..)) = nodes.random(|random| all.choose(random))
        {
            alter(&node, partition, nodes.random(|random| random.random_range(0..3))).await;
        }
        pause().await;
    }
    for place in 0..machines {
        while let Some(node) = nodes.connect(place)
            && describe(&node).await.is_none_or(|all| all.iter().any(|it| it.2))
        {
            pause().await;
        }
    }
}
