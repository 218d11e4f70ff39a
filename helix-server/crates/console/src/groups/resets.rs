//! Changes of consumer groups: new offsets, and deletion.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use helix_api::handlers::audit;
use helix_kafka::wire::described::SHARE;
use helix_kafka::wire::share_starts;
use helix_platform::ids::NodeId;
use helix_platform::ordered::CollectOrdered;
use helix_platform::security::acl::Operation;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::{DeleteGroupsRequest, GroupId, OffsetCommitRequest, TopicName};
use kafka_protocol::protocol::StrBytes;
use serde::{Deserialize, Serialize};

use super::lag::Commits;
use super::survey;
use crate::http::refusal::Refusal;
use crate::login::viewer::Viewer;
use crate::topics::offsets::{self, Spot};

const COMMIT_VERSION: i16 = 7;
const DELETE_VERSION: i16 = 2;
/// The number of a commit that belongs to no member.
const NO_GENERATION: i32 = -1;

/// Where a group should continue.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Target {
    Oldest,
    Newest,
    Offset(i64),
    /// In milliseconds since 1970.
    Time(i64),
    /// What a preview has shown. The end may have moved since, and those messages must not be skipped unseen.
    Offsets(BTreeMap<i32, i64>),
}

/// New offsets for a group.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Reset {
    group: String,
    topic: String,
    /// All partitions if it is missing.
    partition: Option<i32>,
    to: Target,
}

/// What a reset does in one partition.
#[derive(Debug, Serialize)]
pub(crate) struct Step {
    partition: i32,
    /// `None` without a commit.
    from: Option<i64>,
    to: i64,
    /// Offsets that the group will never read. Below 0, it reads them again.
    skipped: i64,
}

fn has_members() -> Refusal {
    Refusal::new(StatusCode::CONFLICT, "the group has active members: stop its consumers first")
}

/// What a reset would do.
pub(crate) async fn preview(viewer: &Viewer, reset: &Reset) -> Result<Vec<Step>, Refusal> {
    Ok(plan(viewer, reset).await?.2)
}

/// With the coordinator, and the protocol of the group.
async fn plan(viewer: &Viewer, reset: &Reset) -> Result<(NodeId, &'static str, Vec<Step>), Refusal> {
    viewer.check_changes()?;
    let topic = viewer.topic(Operation::Read, &reset.topic)?;
    let mut numbers = offsets::chosen(&topic, reset.partition)?;
    let group = survey::group(viewer, &reset.group).await?;
    let described = group.described?;
    if !described.members.is_empty() {
        return Err(has_members());
    }
    let commits: Commits = group.commits?.remove(&topic.name).unwrap_or_default();
    if let Target::Offsets(given) = &reset.to {
        numbers.retain(|number| given.contains_key(number));
    }
    let find = |spot| offsets::in_topic(viewer, &topic.name, &numbers, spot);
    let (oldest, newest) = tokio::join!(find(Spot::Oldest), find(Spot::Newest));
    let targets = match &reset.to {
        Target::Oldest => oldest.clone(),
        Target::Newest => newest.clone(),
        Target::Time(time_ms) => find(Spot::Time(*time_ms)).await,
        Target::Offset(offset) => numbers.iter().map(|number| (*number, *offset)).collect_map(),
        Target::Offsets(given) => given.clone(),
    };
    let step = |number: &i32| {
        let (first, from) = (*oldest.get(number)?, commits.get(number).map(|it| it.offset));
        // An offset outside of a partition becomes its beginning or end.
        let to = (*targets.get(number)?).min(*newest.get(number)?).max(first);
        Some(Step { partition: *number, from, to, skipped: to - from.unwrap_or(first).max(first) })
    };
    let steps = numbers.iter().map(step).collect::<Option<Vec<Step>>>();
    let unknown =
        || Refusal::unavailable("the offsets of some partitions are unknown at the moment: try again");
    Ok((group.coordinator, described.protocol, steps.ok_or_else(unknown)?))
}

pub(crate) async fn reset(viewer: &Viewer, reset: &Reset) -> Result<BTreeMap<i32, i64>, Refusal> {
    let (coordinator, protocol, steps) = plan(viewer, reset).await?;
    if protocol == SHARE {
        let starts = Vec::from_iter(steps.iter().map(|step| (reset.topic.as_str(), step.partition, step.to)));
        let response = viewer.call_on(coordinator, 0, &share_starts::alter(&reset.group, &starts)).await?;
        Refusal::check(share_starts::alter_code(&response), response.error_message.as_deref())?;
    } else {
        commit(viewer, reset, coordinator, &steps).await?;
    }
    Ok(steps.iter().map(|step| (step.partition, step.to)).collect_map())
}

async fn commit(viewer: &Viewer, reset: &Reset, coordinator: NodeId, steps: &[Step]) -> Result<(), Refusal> {
    let partition = |step: &Step| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(step.partition)
            .with_committed_offset(step.to)
            .with_committed_metadata(Some(StrBytes::new()))
    };
    let committed = OffsetCommitRequestTopic::default()
        .with_name(TopicName(reset.topic.clone().into()))
        .with_partitions(steps.iter().map(partition).collect());
    let request = OffsetCommitRequest::default()
        .with_group_id(GroupId(reset.group.clone().into()))
        .with_generation_id_or_member_epoch(NO_GENERATION)
        .with_topics(vec![committed]);
    let response = viewer.call_on(coordinator, COMMIT_VERSION, &request).await?;
    for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
        if partition.error_code == ResponseError::UnknownMemberId.code() {
            return Err(has_members());
        }
        Refusal::check(partition.error_code, None)?;
    }
    // The coordinator can't tell a reset from the commit of a consumer, so this node logs it.
    let moves = steps.iter().map(|step| (step.partition, step.from, step.to));
    audit::offsets_reset(&viewer.services, viewer.client.session(), &reset.group, &reset.topic, moves);
    Ok(())
}

/// Names a group.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct OldGroup {
    group: String,
}

pub(crate) async fn delete_group(viewer: &Viewer, old: OldGroup) -> Result<(), Refusal> {
    viewer.check_changes()?;
    let node = survey::coordinator(viewer, &old.group).await?;
    let request = DeleteGroupsRequest::default().with_groups_names(vec![GroupId(old.group.into())]);
    let response = viewer.call_on(node, DELETE_VERSION, &request).await?;
    match response.results.first().ok_or_else(Refusal::no_response)?.error_code {
        code if code == ResponseError::NonEmptyGroup.code() => Err(has_members()),
        code => Refusal::check(code, None),
    }
}
