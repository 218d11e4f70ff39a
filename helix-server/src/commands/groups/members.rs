//! The state of a group, and which member reads which partition.

use std::collections::BTreeMap;

use kafka_protocol::messages::consumer_group_describe_response::Assignment;
use kafka_protocol::messages::describe_groups_response::DescribedGroupMember;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, GroupId,
};

use crate::client::assignment::MemberReader;
use crate::client::cluster::{Cluster, text};
use crate::client::error::{ClientError, check};
use crate::client::topics::TopicPartition;

/// The state of a group that does not exist, or that uses the newer protocol.
const DEAD: &str = "Dead";
/// The code of the same, since Kafka 4.
const GROUP_ID_NOT_FOUND: i16 = 69;
/// The code of a Kafka cluster in which that protocol is switched off.
const UNSUPPORTED_VERSION: i16 = 35;

/// A member of a group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) id: String,
    pub(super) client: String,
    pub(super) host: String,
}

/// A group and its members.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct GroupState {
    /// Kafka's name of the state.
    pub(super) state: String,
    pub(super) members: Vec<Member>,
    /// The member that reads each partition, as its place in `members`.
    pub(super) readers: BTreeMap<TopicPartition, usize>,
    /// The same for the member that is to read it, if the broker assigns the partitions.
    pub(super) targets: Option<BTreeMap<TopicPartition, usize>>,
}

impl GroupState {
    /// Whether the group does not exist, as far as this protocol knows.
    pub(super) fn is_dead(&self) -> bool {
        self.state == DEAD
    }

    fn add(&mut self, member: Member, partitions: impl IntoIterator<Item = TopicPartition>) {
        let at = self.members.len();
        self.members.push(member);
        self.readers.extend(partitions.into_iter().map(|partition| (partition, at)));
    }
}

/// Asks for a group of either protocol.
pub(super) async fn describe(cluster: &mut Cluster, group: &str) -> Result<GroupState, ClientError> {
    let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(text(group))]);
    let code =
        |response: &DescribeGroupsResponse| response.groups.first().map_or(0, |first| first.error_code);
    let response = cluster.group(group, &request, 0..=6, code).await?;
    let mut state = GroupState { state: DEAD.to_owned(), ..GroupState::default() };
    let mut reader = MemberReader::default();
    for described in response.groups.iter().filter(|described| described.error_code != GROUP_ID_NOT_FOUND) {
        check(&format!("group {group}"), described.error_code, described.error_message.as_ref())?;
        state.state = described.group_state.as_str().to_owned();
        for member in &described.members {
            state.add(of_classic(member), reader.assignment(&member.member_assignment)?);
        }
    }
    if state.is_dead() {
        // Clusters without the newer protocol have no such groups.
        match describe_newer(cluster, group).await {
            Ok(Some(found)) => return Ok(found),
            Ok(None) | Err(ClientError::Usage(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(state)
}

fn of_classic(member: &DescribedGroupMember) -> Member {
    Member {
        id: member.member_id.as_str().to_owned(),
        client: member.client_id.as_str().to_owned(),
        host: member.client_host.as_str().trim_start_matches('/').to_owned(),
    }
}

/// Asks for a group of the protocol of KIP-848.
async fn describe_newer(cluster: &mut Cluster, group: &str) -> Result<Option<GroupState>, ClientError> {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(group))]);
    let code = |response: &ConsumerGroupDescribeResponse| {
        response.groups.first().map_or(0, |first| first.error_code)
    };
    let response = cluster.group(group, &request, 0..=1, code).await?;
    let (mut state, mut targets) = (GroupState::default(), BTreeMap::new());
    for described in &response.groups {
        if [GROUP_ID_NOT_FOUND, UNSUPPORTED_VERSION].contains(&described.error_code) {
            return Ok(None);
        }
        check(&format!("group {group}"), described.error_code, described.error_message.as_ref())?;
        state.state = described.group_state.as_str().to_owned();
        for member in &described.members {
            targets.extend(
                partitions_of(&member.target_assignment).map(|partition| (partition, state.members.len())),
            );
            let about = Member {
                id: member.member_id.as_str().to_owned(),
                client: member.client_id.as_str().to_owned(),
                host: member.client_host.as_str().trim_start_matches('/').to_owned(),
            };
            state.add(about, partitions_of(&member.assignment));
        }
    }
    Ok(Some(GroupState { targets: Some(targets), ..state }))
}

fn partitions_of(assignment: &Assignment) -> impl Iterator<Item = TopicPartition> {
    let topics = assignment.topic_partitions.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_name.to_string(), *index)))
}
