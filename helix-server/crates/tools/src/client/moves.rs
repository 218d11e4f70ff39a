//! Moves partitions and drains nodes.

use helix_platform::ops::conditions::{CONDITIONS_TAG, Finding};
use helix_platform::ops::reports::losses::{RECOVERIES_TAG, RecoveryReport};
use helix_platform::ops::reports::moves::{
    MOVES_TAG, MoveAction, MoveReport, NodeAction, Rebalance, RebalancePlan, WARNINGS_TAG, Warning,
};
use helix_platform::ops::reports::recovery_plan::ADVICE_TAG;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, BrokerId,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, UnregisterBrokerRequest,
};
use kafka_protocol::protocol::StrBytes;
use serde::de::DeserializeOwned;

use super::cluster::{Cluster, topic_name};
use super::error::{ClientError, check};
use super::topics::{Partition, Topic};

const TIMEOUT_MS: i32 = 30_000;

impl Cluster {
    async fn reassignments(
        &mut self,
        request: ListPartitionReassignmentsRequest,
    ) -> Result<ListPartitionReassignmentsResponse, ClientError> {
        let response = self.any(&request.with_timeout_ms(TIMEOUT_MS), 0..=0).await?;
        check("the list of moves", response.error_code, response.error_message.as_ref())?;
        Ok(response)
    }

    /// The nodes and moves; `None` if the cluster is not Helix, or an earlier release.
    pub(crate) async fn move_report(&mut self) -> Result<Option<MoveReport>, ClientError> {
        self.report(MOVES_TAG).await
    }

    /// Likewise.
    pub(crate) async fn warnings(&mut self) -> Result<Option<Vec<Warning>>, ClientError> {
        self.report(WARNINGS_TAG).await
    }

    /// Likewise.
    pub(crate) async fn conditions(&mut self) -> Result<Option<Vec<Finding>>, ClientError> {
        self.report(CONDITIONS_TAG).await
    }

    /// What to do about partitions without a leader. Likewise.
    pub(crate) async fn recovery_advice(&mut self) -> Result<Option<Vec<String>>, ClientError> {
        self.report(ADVICE_TAG).await
    }

    /// What recoveries have left behind. Likewise.
    pub(crate) async fn recovery_report(&mut self) -> Result<Option<RecoveryReport>, ClientError> {
        self.report(RECOVERIES_TAG).await
    }

    pub(crate) async fn release_hold(&mut self) -> Result<(), ClientError> {
        let response = self.alter_reassignments(Vec::new(), &MoveAction::ReleaseHold).await?;
        check_altered(response.error_code, response.error_message)
    }

    async fn report<T: DeserializeOwned>(&mut self, tag: i32) -> Result<Option<T>, ClientError> {
        let request = ListPartitionReassignmentsRequest::default()
            .with_topics(Some(Vec::new()))
            .with_unknown_tagged_field(tag, Default::default());
        let response = self.reassignments(request).await?;
        Ok(response.unknown_tagged_fields.get(&tag).and_then(|json| serde_json::from_slice(json).ok()))
    }

    /// How many partitions of a topic are moving.
    pub(crate) async fn moving(&mut self, topic: &str) -> Result<usize, ClientError> {
        let response =
            self.reassignments(ListPartitionReassignmentsRequest::default().with_topics(None)).await?;
        Ok(response.topics.iter().filter(|it| it.name.as_str() == topic).map(|it| it.partitions.len()).sum())
    }

    /// Leaves out the replicas that moves are still filling: no partition lacks them. Without the right to list
    /// moves, they stay.
    pub(crate) async fn without_new_replicas(&mut self, topics: &mut [Topic]) {
        if !topics.iter().flat_map(|topic| &topic.partitions).any(Partition::is_under_replicated) {
            return;
        }
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        for moving in self.reassignments(request).await.unwrap_or_default().topics {
            let Some(topic) = topics.iter_mut().find(|topic| topic.name == moving.name.as_str()) else {
                continue;
            };
            for one in moving.partitions {
                let Ok(at) = topic.partitions.binary_search_by_key(&one.partition_index, |it| it.index)
                else {
                    continue;
                };
                let Partition { replicas, in_sync, .. } = &mut topic.partitions[at];
                // Once the new replicas are in sync, the old ones may go.
                let is_new = |node: &i32| one.adding_replicas.contains(&BrokerId(*node));
                let has_arrived = one.adding_replicas.iter().all(|node| in_sync.contains(&node.0));
                let is_old = |node: &i32| has_arrived && one.removing_replicas.contains(&BrokerId(*node));
                replicas.retain(|node| in_sync.contains(node) || !(is_new(node) || is_old(node)));
            }
        }
    }

    async fn alter_reassignments(
        &mut self,
        topics: Vec<ReassignableTopic>,
        action: &MoveAction,
    ) -> Result<AlterPartitionReassignmentsResponse, ClientError> {
        let action = serde_json::to_vec(action).map_err(|error| ClientError::Usage(error.to_string()))?;
        let request = AlterPartitionReassignmentsRequest::default()
            .with_topics(topics)
            .with_timeout_ms(TIMEOUT_MS)
            .with_unknown_tagged_field(MOVES_TAG, action.into());
        self.controller(&request, 0..=0, |response: &AlterPartitionReassignmentsResponse| response.error_code)
            .await
    }

    /// `None` if the cluster is not Helix, or an earlier release.
    pub(crate) async fn rebalance(
        &mut self,
        wanted: Rebalance,
    ) -> Result<Option<RebalancePlan>, ClientError> {
        let response = self.alter_reassignments(Vec::new(), &MoveAction::Rebalance(wanted)).await?;
        check_altered(response.error_code, response.error_message)?;
        Ok(response.unknown_tagged_fields.get(&MOVES_TAG).and_then(|json| serde_json::from_slice(json).ok()))
    }

    /// Gives partitions of a topic another number of replicas. Helix may choose other nodes.
    pub(crate) async fn resize(
        &mut self,
        topic: &str,
        targets: &[(i32, Vec<i32>)],
    ) -> Result<(), ClientError> {
        let partition = |(index, nodes): &(i32, Vec<i32>)| {
            let replicas = nodes.iter().copied().map(BrokerId).collect();
            ReassignablePartition::default().with_partition_index(*index).with_replicas(Some(replicas))
        };
        let wanted = ReassignableTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(targets.iter().map(partition).collect());
        let response = self.alter_reassignments(vec![wanted], &MoveAction::Resize).await?;
        check(&format!("topic {topic}"), response.error_code, response.error_message.as_ref())?;
        response.responses.iter().flat_map(|it| &it.partitions).try_for_each(|it| {
            check(&format!("{topic}-{}", it.partition_index), it.error_code, it.error_message.as_ref())
        })
    }

    /// Only for a cluster that gives a [`MoveReport`]: Kafka would remove the node.
    pub(crate) async fn change_node(&mut self, node: i32, action: NodeAction) -> Result<(), ClientError> {
        let action = serde_json::to_vec(&action).map_err(|error| ClientError::Usage(error.to_string()))?;
        let request = UnregisterBrokerRequest::default()
            .with_broker_id(BrokerId(node))
            .with_unknown_tagged_field(MOVES_TAG, action.into());
        let response = self.any(&request, 0..=0).await?;
        check_altered(response.error_code, response.error_message)
    }
}

fn check_altered(code: i16, message: Option<StrBytes>) -> Result<(), ClientError> {
    let is_denied = code == ResponseError::ClusterAuthorizationFailed.code();
    let reason = if is_denied { Some("you lack the right Alter on the cluster".into()) } else { message };
    check("the cluster refuses", code, reason.as_ref())
}
