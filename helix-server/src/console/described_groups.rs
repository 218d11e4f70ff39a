//! The state and the members of groups of either protocol.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId,
    consumer_group_describe_response as consumer, describe_groups_response as classic,
};
use serde::Serialize;

use super::members;
use super::refusal::Refusal;
use super::viewer::Viewer;
use crate::ids::NodeId;

const CLASSIC_VERSION: i16 = 5;
const CONSUMER_VERSION: i16 = 1;
/// What DescribeGroups says of a group that does not exist, or has the consumer protocol.
const DEAD: &str = "Dead";

/// Partitions by topic.
type Assignment = BTreeMap<String, Vec<i32>>;

#[derive(Debug)]
pub(super) struct Described {
    pub(super) state: String,
    pub(super) protocol: &'static str,
    pub(super) members: Vec<Member>,
}

impl Described {
    pub(super) fn is_dead(&self) -> bool {
        self.state == DEAD
    }

    /// The topics of which members have partitions, each once for every member.
    pub(super) fn topics(&self) -> impl Iterator<Item = &String> {
        self.members.iter().flat_map(|member| &member.assignment).flat_map(Assignment::keys)
    }

    /// The member that has a partition.
    pub(super) fn reader(&self, topic: &str, partition: i32) -> Option<&Member> {
        let has = |assignment: &Assignment| assignment.get(topic).is_some_and(|all| all.contains(&partition));
        self.members.iter().find(|member| member.assignment.as_ref().is_some_and(has))
    }
}

#[derive(Debug, Serialize)]
pub(super) struct Member {
    id: String,
    instance: Option<String>,
    pub(super) client: String,
    host: String,
    protocol: &'static str,
    /// `None` if this isn't a consumer.
    assignment: Option<Assignment>,
    /// What the broker wants it to have; `None` in a classic group.
    target: Option<Assignment>,
}

/// Asks the coordinator of these groups.
pub(super) async fn describe(
    viewer: &Viewer,
    node: NodeId,
    ids: &[String],
) -> Result<BTreeMap<String, Result<Described, Refusal>>, Refusal> {
    let request = DescribeGroupsRequest::default()
        .with_groups(ids.iter().map(|id| GroupId(id.clone().into())).collect());
    let groups = viewer.call_on(node, CLASSIC_VERSION, &request).await?.groups;
    let dead = groups.iter().filter(|group| group.group_state.as_str() == DEAD);
    let request = ConsumerGroupDescribeRequest::default()
        .with_group_ids(dead.map(|group| group.group_id.clone()).collect());
    let mut all: BTreeMap<_, _> =
        groups.into_iter().map(|group| (group.group_id.to_string(), of_classic(group))).collect();
    if !request.group_ids.is_empty() && viewer.broker().has_consumer_groups() {
        let groups = viewer.call_on(node, CONSUMER_VERSION, &request).await?.groups.into_iter();
        let found = groups.filter(|group| group.error_code != ResponseError::GroupIdNotFound.code());
        all.extend(found.map(|group| (group.group_id.to_string(), of_consumer(group))));
    }
    Ok(all)
}

fn of_classic(group: classic::DescribedGroup) -> Result<Described, Refusal> {
    Refusal::check(group.error_code, group.error_message.as_deref())?;
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id.to_string(),
        instance: member.group_instance_id.map(|id| id.to_string()),
        client: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        protocol: "classic",
        assignment: members::assignment(&member.member_assignment),
        target: None,
    });
    Ok(Described { state: group.group_state.to_string(), protocol: "classic", members: members.collect() })
}

fn of_consumer(group: consumer::DescribedGroup) -> Result<Described, Refusal> {
    Refusal::check(group.error_code, group.error_message.as_deref())?;
    let by_topic = |assignment: consumer::Assignment| {
        Some(
            assignment
                .topic_partitions
                .into_iter()
                .map(|it| (it.topic_name.to_string(), it.partitions))
                .collect(),
        )
    };
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id.to_string(),
        instance: member.instance_id.map(|id| id.to_string()),
        client: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        protocol: if member.member_type == 0 { "classic" } else { "consumer" },
        assignment: by_topic(member.assignment),
        target: by_topic(member.target_assignment),
    });
    Ok(Described { state: group.group_state.to_string(), protocol: "consumer", members: members.collect() })
}
