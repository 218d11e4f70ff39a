//! The state and the members of groups of any type.

use std::collections::BTreeMap;

use helix_kafka::wire::described::{self, Assigned, DEAD, Group, Topics};
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::transactions::shell_word;
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, GroupId, ShareGroupDescribeRequest,
};
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use super::members::{self, Assignment};
use crate::http::refusal::Refusal;
use crate::login::viewer::Viewer;

const CLASSIC_VERSION: i16 = 5;
const CONSUMER_VERSION: i16 = 1;
const SHARE_VERSION: i16 = 1;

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
    let mut all: BTreeMap<_, _> = groups
        .into_iter()
        .map(|group| (group.group_id.to_string(), shown(viewer, &Group::of_classic(&group))))
        .collect_map();
    if !request.group_ids.is_empty() {
        let groups = viewer.call_on(node, CONSUMER_VERSION, &request).await?.groups.into_iter();
        let found = groups.filter(|group| group.error_code != ResponseError::GroupIdNotFound.code());
        all.extend(
            found.map(|group| (group.group_id.to_string(), shown(viewer, &Group::of_consumer(&group)))),
        );
    }
    let dead = all.iter().filter(|(_, it)| it.as_ref().is_ok_and(Described::is_dead));
    let request = ShareGroupDescribeRequest::default()
        .with_group_ids(dead.map(|(id, _)| GroupId(id.clone().into())).collect());
    if !request.group_ids.is_empty() {
        let groups = viewer.call_on(node, SHARE_VERSION, &request).await?.groups.into_iter();
        let found = groups.filter(|group| group.error_code != ResponseError::GroupIdNotFound.code());
        all.extend(found.map(|group| (group.group_id.to_string(), shown(viewer, &Group::of_share(&group)))));
    }
    Ok(all)
}

/// The memory for a member with its partitions.
fn member_bytes(member: &described::Member<'_>) -> usize {
    let partitions = match member.assigned {
        Assigned::ByLeader(bytes) => members::assignment_bytes(bytes),
        Assigned::Shared(topics) => {
            topics.iter().map(|it| members::topic_bytes(&it.topic_name, it.partitions.len())).sum()
        }
        Assigned::ByBroker { current, target } => {
            let topics = current.iter().chain(target);
            topics.map(|it| members::topic_bytes(&it.topic_name, it.partitions.len())).sum()
        }
    };
    let names = member.id.len() + member.instance.map_or(0, str::len) + member.client.len();
    size_of::<Member>() + names + partitions
}

fn check_size(viewer: &Viewer, group: &str, bytes: usize) -> Result<(), Refusal> {
    if viewer.members.admits(bytes) {
        return Ok(());
    }
    let command = format!("helix-server groups describe {}", shell_word(group));
    Err(Refusal::too_large(format!("the group is too large for the console: use {command}")))
}

fn shown(viewer: &Viewer, group: &Group<'_>) -> Result<Described, Refusal> {
    Refusal::check(group.error_code, group.error_message.map(StrBytes::as_str))?;
    check_size(viewer, group.id, group.members().map(|member| member_bytes(&member)).sum())?;
    let members = group.members().map(|member| {
        let (assignment, target) = match member.assigned {
            Assigned::ByLeader(bytes) => (members::assignment(bytes), None),
            Assigned::Shared(topics) => (
                Some(
                    topics.iter().map(|it| (it.topic_name.to_string(), it.partitions.clone())).collect_map(),
                ),
                None,
            ),
            Assigned::ByBroker { current, target } => (Some(by_topic(current)), Some(by_topic(target))),
        };
        Member {
            id: member.id.to_owned(),
            instance: member.instance.map(str::to_owned),
            client: member.client.to_owned(),
            host: member.host.to_owned(),
            protocol: member.protocol,
            assignment,
            target,
        }
    });
    Ok(Described::new(viewer, group.state, group.protocol, members.collect()))
}

fn by_topic(topics: Topics<'_>) -> Assignment {
    topics.iter().map(|it| (it.topic_name.to_string(), it.partitions.clone())).collect_map()
}
