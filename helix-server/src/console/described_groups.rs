//! The state and the members of groups of either protocol.

use std::collections::BTreeMap;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId,
    consumer_group_describe_response as consumer, describe_groups_response as classic,
};
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use super::members::{self, Assignment};
use super::refusal::Refusal;
use super::viewer::Viewer;
use crate::ids::NodeId;
use crate::ops::transaction_report::shell_word;

const CLASSIC_VERSION: i16 = 5;
const CONSUMER_VERSION: i16 = 1;
/// What DescribeGroups says of a group that does not exist, or has the consumer protocol.
const DEAD: &str = "Dead";

#[derive(Debug)]
pub(super) struct Described {
    pub(super) state: String,
    pub(super) protocol: &'static str,
    pub(super) members: Vec<Member>,
    /// Members name topics that the user may not see, whether or not those exist.
    pub(super) has_hidden_topics: bool,
}

impl Described {
    /// Leaves out the topics that the user may not see.
    fn new(viewer: &Viewer, state: &str, protocol: &'static str, mut members: Vec<Member>) -> Self {
        let mut has_hidden_topics = false;
        for assignment in members.iter_mut().flat_map(|it| [&mut it.assignment, &mut it.target]).flatten() {
            let named = assignment.len();
            assignment.retain(|topic, _| viewer.sees_topic(topic));
            has_hidden_topics |= assignment.len() < named;
        }
        Self { state: state.to_owned(), protocol, members, has_hidden_topics }
    }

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
        .with_group_ids(dead.map(|group| GroupId(group.group_id.to_string().into())).collect());
    let mut all: BTreeMap<_, _> =
        groups.into_iter().map(|group| (group.group_id.to_string(), of_classic(viewer, group))).collect();
    if !request.group_ids.is_empty() && viewer.broker().has_consumer_groups() {
        let groups = viewer.call_on(node, CONSUMER_VERSION, &request).await?.groups.into_iter();
        let found = groups.filter(|group| group.error_code != ResponseError::GroupIdNotFound.code());
        all.extend(found.map(|group| (group.group_id.to_string(), of_consumer(viewer, group))));
    }
    Ok(all)
}

/// The memory for a member without its partitions.
fn member_bytes(id: &str, instance: Option<&StrBytes>, client: &str) -> usize {
    size_of::<Member>() + id.len() + instance.map_or(0, |id| id.len()) + client.len()
}

fn check_size(viewer: &Viewer, group: &str, bytes: usize) -> Result<(), Refusal> {
    if viewer.members.admits(bytes) {
        return Ok(());
    }
    let command = format!("helix-server groups describe {}", shell_word(group));
    Err(Refusal::too_large(format!("the group is too large for the console: use {command}")))
}

fn of_classic(viewer: &Viewer, group: classic::DescribedGroup) -> Result<Described, Refusal> {
    Refusal::check(group.error_code, group.error_message.as_deref())?;
    let bytes = group.members.iter().map(|it| {
        member_bytes(&it.member_id, it.group_instance_id.as_ref(), &it.client_id)
            + members::assignment_bytes(&it.member_assignment)
    });
    check_size(viewer, &group.group_id, bytes.sum())?;
    let members = group.members.into_iter().map(|member| Member {
        id: member.member_id.to_string(),
        instance: member.group_instance_id.map(|id| id.to_string()),
        client: member.client_id.to_string(),
        host: member.client_host.trim_start_matches('/').to_owned(),
        protocol: "classic",
        assignment: members::assignment(&member.member_assignment),
        target: None,
    });
    Ok(Described::new(viewer, &group.group_state, "classic", members.collect()))
}

fn of_consumer(viewer: &Viewer, group: consumer::DescribedGroup) -> Result<Described, Refusal> {
    Refusal::check(group.error_code, group.error_message.as_deref())?;
    let bytes = group.members.iter().map(|it| {
        let topics = it.assignment.topic_partitions.iter().chain(&it.target_assignment.topic_partitions);
        member_bytes(&it.member_id, it.instance_id.as_ref(), &it.client_id)
            + topics.map(|it| members::topic_bytes(&it.topic_name, it.partitions.len())).sum::<usize>()
    });
    check_size(viewer, &group.group_id, bytes.sum())?;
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
    Ok(Described::new(viewer, &group.group_state, "consumer", members.collect()))
}
