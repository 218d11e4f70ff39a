//! `topics list`.

use std::collections::BTreeMap;

use clap::Args;
use helix_platform::ops::reports::tier::{TIER_TAG, TierReport, WHOLE_SIZE_TAG};
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::messages::DescribeLogDirsRequest;

use crate::client::cluster::Cluster;
use crate::client::error::{ClientError, check};
use crate::client::topics::{Topic, TopicPartition};
use crate::commands::failure::Failure;
use crate::commands::output::table::Table;
use crate::commands::output::{Output, warn};

#[derive(Debug, PartialEq, Eq, Args)]
pub(super) struct ListArgs {
    /// Also show how many bytes the replicas of each topic take on all disks, and its size in object storage
    #[arg(long)]
    sizes: bool,
}

impl ListArgs {
    pub(super) async fn run(&self, cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
        let mut table = Table::new(match self.sizes {
            true => &["topic", "partitions", "replicas", "under_replicated", "bytes", "remote_bytes"],
            false => &["topic", "partitions", "replicas", "under_replicated"],
        });
        let mut topics = cluster.all_topics().await?;
        cluster.without_new_replicas(&mut topics).await;
        let sizes = if self.sizes { sizes(cluster, false).await? } else { BTreeMap::new() };
        let sized = Vec::from_iter(topics.iter().filter(|_| self.sizes));
        let (tiers, leaders) = cluster.reports_and_leaders(TIER_TAG, &sized).await;
        for topic in topics {
            let remote_bytes = remote_bytes(&topic, &tiers, &leaders);
            let replicas = topic.partitions.iter().map(|partition| partition.replicas.len()).max();
            let lagging = topic.partitions.iter().filter(|partition| partition.is_under_replicated()).count();
            let bytes: i64 = sizes.get(&topic.name).into_iter().flatten().map(|(_, bytes)| bytes).sum();
            let (name, partitions) = (topic.name.into(), topic.partitions.len().into());
            let (replicas, lagging) = (replicas.unwrap_or_default().into(), lagging.into());
            match self.sizes {
                true => table.row([name, partitions, replicas, lagging, bytes.into(), remote_bytes.into()]),
                false => table.row([name, partitions, replicas, lagging]),
            }
        }
        if self.sizes && tiers.is_empty() && !output.is_json() {
            table.drop_last_column();
        }
        Ok(output.table(&table)?)
    }
}

/// `None` if that is unknown. Leaders report only the partitions that are or were tiered.
fn remote_bytes(
    topic: &Topic,
    tiers: &BTreeMap<TopicPartition, TierReport>,
    answered: &[i32],
) -> Option<u64> {
    let of = |index| tiers.get(&(topic.name.clone(), index)).map_or(0, |it| it.remote_bytes);
    topic
        .partitions
        .iter()
        .map(|it| it.leader.filter(|node| answered.contains(node)).map(|_| of(it.index)))
        .sum()
}

/// By topic, the partition and the bytes of each replica on the running nodes.
pub(in crate::commands) type Sizes = BTreeMap<String, Vec<(i32, i64)>>;

pub(in crate::commands) async fn sizes(
    cluster: &mut Cluster,
    with_store: bool,
) -> Result<Sizes, ClientError> {
    let mut sizes = Sizes::new();
    let down: Vec<i32> = cluster.fenced().await.iter().map(|broker| broker.broker_id.0).collect();
    for node in &down {
        warn(&format!("the sizes leave out the replicas of node {node}, which is down"));
    }
    let tags = with_store.then_some((WHOLE_SIZE_TAG, Default::default())).into_iter().collect_map();
    let request = DescribeLogDirsRequest::default().with_topics(None).with_unknown_tagged_fields(tags);
    let nodes: Vec<i32> = cluster.nodes().keys().copied().filter(|node| !down.contains(node)).collect();
    for node in nodes {
        let response = cluster.node(node, &request, 1..=4).await?;
        check(&format!("the disks of node {node}"), response.error_code, None)?;
        for disk in &response.results {
            if disk.error_code != 0 {
                warn(&format!(
                    "the sizes leave out {:?} of node {node}, which is offline",
                    disk.log_dir.as_str()
                ));
            }
            for topic in &disk.topics {
                let replicas = topic
                    .partitions
                    .iter()
                    .filter(|it| !it.is_future_key)
                    .map(|it| (it.partition_index, it.partition_size));
                sizes.entry(topic.name.as_str().to_owned()).or_default().extend(replicas);
            }
        }
    }
    Ok(sizes)
}
