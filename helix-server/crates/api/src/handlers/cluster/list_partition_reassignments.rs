//! ListPartitionReassignments (key 46, KIP-455): the partitions that are moving.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_platform::ops::conditions::CONDITIONS_TAG;
use helix_platform::ops::reports::losses::RECOVERIES_TAG;
use helix_platform::ops::reports::moves::{MOVES_TAG, WARNINGS_TAG};
use helix_platform::ops::reports::recovery_plan::ADVICE_TAG;
use helix_platform::security::acl::{CLUSTER, Operation, ResourceKind};
use helix_replication::controller::image::{ClusterImage, PartitionImage, ReplicaAssignment};
use helix_replication::controller::moves::Move;
use kafka_protocol::messages::list_partition_reassignments_response::{
    OngoingPartitionReassignment, OngoingTopicReassignment,
};
use kafka_protocol::messages::{
    BrokerId, ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, TopicName,
};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::access::rights::Rights;
use crate::handlers::access::warnings;
use crate::handlers::context::Context;

pub(crate) async fn handle(
    context: &mut Context,
    request: ListPartitionReassignmentsRequest,
) -> ListPartitionReassignmentsResponse {
    let mut response = ListPartitionReassignmentsResponse::default().with_error_message(None);
    if request.unknown_tagged_fields.contains_key(&MOVES_TAG) {
        let report = serde_json::to_vec(&context.broker().move_report().await);
        response.unknown_tagged_fields.extend(report.ok().map(|json| (MOVES_TAG, json.into())));
    }
    if request.unknown_tagged_fields.contains_key(&WARNINGS_TAG) {
        response
            .unknown_tagged_fields
            .extend(warnings(context).await.map(|json| (WARNINGS_TAG, json.into())));
    }
    if request.unknown_tagged_fields.contains_key(&CONDITIONS_TAG) {
        let findings = serde_json::to_vec(&context.broker().health().view().findings);
        response.unknown_tagged_fields.extend(findings.ok().map(|json| (CONDITIONS_TAG, json.into())));
    }
    if request.unknown_tagged_fields.contains_key(&ADVICE_TAG) {
        let advice = serde_json::to_vec(&context.services.recovery.recent(context.broker()).await.advice());
        response.unknown_tagged_fields.extend(advice.ok().map(|json| (ADVICE_TAG, json.into())));
    }
    if request.unknown_tagged_fields.contains_key(&RECOVERIES_TAG) {
        let report = serde_json::to_vec(&context.broker().recovery_report());
        response.unknown_tagged_fields.extend(report.ok().map(|json| (RECOVERIES_TAG, json.into())));
    }
    let image = context.broker().image();
    context.reserve_for(image.moves().iter().count()).await;
    let mut requested: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for topic in request.topics.iter().flatten().filter(|topic| image.topic_named(&topic.name).is_some()) {
        requested.entry(topic.name.as_str()).or_default().extend(&topic.partition_indexes);
    }
    let mut topics: BTreeMap<&str, Vec<OngoingPartitionReassignment>> = BTreeMap::new();
    for (_, one) in image.moves().iter() {
        let Some((topic, partition)) = image.moving(one) else { continue };
        let is_named =
            requested.get(topic.name.as_str()).is_some_and(|all| all.contains(&one.partition.cast_signed()));
        if is_named || request.topics.is_none() {
            topics.entry(&topic.name).or_default().push(ongoing(&image, one, partition));
        }
    }
    let topic = |(name, partitions): (&str, _)| {
        let name = TopicName(StrBytes::from_string(name.to_owned()));
        OngoingTopicReassignment::default().with_name(name).with_partitions(partitions)
    };
    response.with_topics(topics.into_iter().map(topic).collect())
}

async fn warnings(context: &mut Context) -> Option<Vec<u8>> {
    let broker = Arc::clone(&context.services.broker);
    let rights = Rights::of(&broker, &context.session);
    let sees_configs =
        rights.is_none_or(|it| it.sees(Operation::DescribeConfigs, ResourceKind::Cluster, CLUSTER));
    let warnings = context.broker().env().spawn_blocking(move || broker.warnings(sees_configs));
    let mut all = context.broker().tier_warnings().await;
    all.extend(warnings.await.ok()?);
    all.extend(warnings::of_cluster(&context.services, sees_configs).await);
    serde_json::to_vec(&all).ok()
}

fn ongoing(image: &ClusterImage, one: &Move, partition: &PartitionImage) -> OngoingPartitionReassignment {
    let id = |place: ReplicaAssignment| BrokerId(place.node.get());
    let adding = partition.replicas.iter().copied().filter(|place| one.adds(place.replica));
    OngoingPartitionReassignment::default()
        .with_partition_index(one.partition.cast_signed())
        .with_replicas(image.holders(partition).map(id).collect())
        .with_adding_replicas(adding.map(id).collect())
        .with_removing_replicas(one.leaving(&partition.replicas).map(id).collect())
}
