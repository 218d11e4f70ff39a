//! Faults of one node that don't end. The cluster has to serve its clients meanwhile.

use std::time::Duration;

use futures_util::future::{join, join_all, join3};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{
    ApiKey, FetchResponse, GroupId, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
    OffsetFetchResponse,
};
use tokio::time::{sleep, timeout};

use crate::clients::call::{Nodes, topic_name};
use crate::clients::ledger::{Ledger, Partition};
use crate::clients::transactor::{Target, connect_to_coordinator};
use crate::clients::{admin, producer, reader};
use crate::network::Place;
use crate::process::Sickness;
use crate::witness::Path;
use crate::world::World;

/// Only age could delete its records, and by the true time none is older than some minutes.
const TOPIC: &str = "patient";
/// One for each coordinator.
const GROUPS: [&str; 2] = ["patient-a", "patient-b"];
/// An attempt that takes longer has failed. A slow disk or link needs more.
const QUICK: Duration = Duration::from_millis(600);

/// Clients of a cluster in which each node leads a partition.
pub(crate) struct Visitors {
    nodes: Nodes,
    partitions: Vec<Partition>,
    groups: &'static [&'static str],
}

impl Visitors {
    pub(crate) async fn arrive(world: &World, ledger: &Ledger, has_groups: bool) -> Self {
        let count = world.members().count() as i32;
        let configs = [("cleanup.policy", "delete"), ("retention.bytes", "-1")];
        admin::create_with(&world.nodes, ledger, TOPIC, (count, 3), &configs).await;
        let partitions = (0..count).map(|number| Partition { topic: TOPIC.to_owned(), number }).collect();
        let visitors =
            Self { nodes: world.nodes.clone(), partitions, groups: if has_groups { &GROUPS } else { &[] } };
        for _ in 0..3 {
            visitors.write_and_read().await;
        }
        visitors.commit(0).await;
        visitors
    }

    /// Makes a node sick, and demands that writes, reads, commits and the creation of a topic succeed in
    /// time.
    pub(crate) async fn endure(
        &self,
        world: &mut World,
        ledger: &Ledger,
        (place, sickness): (Place, Sickness),
        limit: Duration,
    ) -> Result<(), String> {
        world.machines[place].set_sickness(Some(sickness));
        world.witness.reach(Path::LastingSickness);
        let served = async {
            // By then a full disk has refused records, and retention has run.
            sleep(Duration::from_secs(2)).await;
            let create = until_quick(async || {
                admin::create(&self.nodes, ledger, "visitor", 1, 3).await;
                Some(())
            });
            join3(self.write_and_read(), self.commit(1), create).await;
        };
        timeout(limit, served)
            .await
            .map_err(|_| format!("clients still wait {limit:?} after {sickness:?} on node {}", place + 1))?;
        let kept =
            join_all(self.groups.iter().map(|group| until_quick(async || self.committed(group).await)));
        match timeout(limit, kept).await {
            Ok(counts) if counts.iter().all(|count| *count == 2) => self.judge_ages().await,
            counts => Err(format!("the groups have {counts:?} of 2 offsets after {sickness:?}")),
        }
    }

    /// Checks that no record has expired.
    pub(crate) async fn judge_ages(&self) -> Result<(), String> {
        for partition in &self.partitions {
            let start = until_quick(async || {
                reader::log_start(&self.nodes.connect_to_leader(TOPIC, partition.number).await?, partition)
                    .await
            });
            match timeout(Duration::from_secs(120), start).await {
                Ok(0) => {}
                start => {
                    return Err(format!("{partition:?} has only young records, but begins at {start:?}"));
                }
            }
        }
        Ok(())
    }

    pub(crate) async fn write_and_read(&self) {
        join_all(self.partitions.iter().map(async |partition| {
            let leader = || self.nodes.connect_to_leader(TOPIC, partition.number);
            let write = until_quick(async || {
                let code = producer::write_plain(&leader().await?, partition).await?;
                let error = kafka_protocol::ResponseError::try_from_code(code);
                assert!(error.is_none_or(|it| it.is_retriable()), "a record fails for good with {error:?}");
                error.is_none().then_some(())
            });
            let read = until_quick(async || {
                let request = reader::request(partition, 0, 1);
                let response: FetchResponse =
                    leader().await?.ask(ApiKey::Fetch, reader::FETCH_VERSION, &request).await?;
                response
                    .responses
                    .first()?
                    .partitions
                    .first()?
                    .records
                    .as_ref()
                    .filter(|it| !it.is_empty())
                    .map(drop)
            });
            join(write, read).await
        }))
        .await;
    }

    async fn commit(&self, partition: i32) {
        let partition =
            OffsetCommitRequestPartition::default().with_partition_index(partition).with_committed_offset(1);
        let topic =
            OffsetCommitRequestTopic::default().with_name(topic_name(TOPIC)).with_partitions(vec![partition]);
        join_all(self.groups.iter().map(async |&group| {
            let request = OffsetCommitRequest::default()
                .with_group_id(GroupId(group.into()))
                .with_topics(vec![topic.clone()]);
            until_quick(async || {
                let coordinator = connect_to_coordinator(&self.nodes, Target::Group, group).await?;
                let response: OffsetCommitResponse =
                    coordinator.ask(ApiKey::OffsetCommit, 7, &request).await?;
                (response.topics[0].partitions[0].error_code == 0).then_some(())
            })
            .await;
        }))
        .await;
    }

    /// The number of the group's offsets.
    async fn committed(&self, group: &'static str) -> Option<usize> {
        let request = OffsetFetchRequest::default().with_group_id(GroupId(group.into())).with_topics(None);
        let coordinator = connect_to_coordinator(&self.nodes, Target::Group, group).await?;
        let response: OffsetFetchResponse = coordinator.ask(ApiKey::OffsetFetch, 5, &request).await?;
        (response.error_code == 0).then(|| response.topics.iter().map(|it| it.partitions.len()).sum())
    }
}

async fn until_quick<T>(attempt: impl AsyncFn() -> Option<T>) -> T {
    loop {
        if let Ok(Some(result)) = timeout(QUICK, attempt()).await {
            return result;
        }
        // Real clients wait before they try again.
        sleep(Duration::from_millis(100)).await;
    }
}
