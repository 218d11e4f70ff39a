//! The state of a group, and which member reads which partition.

use std::collections::BTreeMap;

use helix_kafka::wire::described::{Assigned, DEAD, Group, Topics};
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, GroupId, ShareGroupDescribeRequest,
};

use crate::client::cluster::{Cluster, text};
use crate::client::error::{ClientError, check};
use crate::client::groups::assignment::MemberReader;
use crate::client::topics::TopicPartition;

/// Since Kafka 4, the code for a group that does not exist, or that uses the newer protocol.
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
pub(in crate::commands) struct GroupState {
    /// Kafka's name of the state.
    pub(super) state: String,
    pub(super) members: Vec<Member>,
    /// The member that reads each partition, as its place in `members`.
    pub(in crate::commands) readers: BTreeMap<TopicPartition, usize>,
    /// The same for the member that is to read it, if the broker assigns the partitions.
    pub(super) targets: Option<BTreeMap<TopicPartition, usize>>,
    /// In a share group, the number of members that read each partition.
    pub(super) sharers: Option<BTreeMap<TopicPartition, usize>>,
}

impl GroupState {
    pub(super) fn of(name: &str, group: &Group<'_>) -> Result<Self, ClientError> {
        let mut state = Self::default();
        state.add(name, group, &mut MemberReader::default())?;
        Ok(state)
    }

    /// Whether the group does not exist, as far as this protocol knows.
    pub(super) fn is_dead(&self) -> bool {
        self.state == DEAD
    }

    pub(super) fn is_shared(&self) -> bool {
        self.sharers.is_some()
    }

    fn add(&mut self, name: &str, group: &Group<'_>, reader: &mut MemberReader) -> Result<(), ClientError> {
        check(&format!("group {name}"), group.error_code, group.error_message)?;
        self.state = group.state.to_owned();
        for member in group.members() {
            let at = self.members.len();
            let place = |partition| (partition, at);
            match member.assigned {
                Assigned::ByLeader(bytes) => {
                    self.readers.extend(reader.assignment(bytes)?.into_iter().map(place));
                }
                Assigned::Shared(topics) => {
                    for topic in topics {
                        for key in
                            topic.partitions.iter().map(|number| (topic.topic_name.to_string(), *number))
                        {
                            *self.sharers.get_or_insert_default().entry(key.clone()).or_default() += 1;
                            self.readers.insert(key, at);
                        }
                    }
                }
                Assigned::ByBroker { current, target } => {
                    self.readers.extend(partitions_of(current).map(place));
                    self.targets.get_or_insert_default().extend(partitions_of(target).map(place));
                }
            }
            let [id, client, host] = [member.id, member.client, member.host].map(str::to_owned);
            self.members.push(Member { id, client, host });
        }
        Ok(())
    }
}

/// Asks for a group of any type.
pub(in crate::commands) async fn describe(
    cluster: &mut Cluster,
    group: &str,
) -> Result<GroupState, ClientError> {
    let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(text(group))]);
    let code =
        |response: &DescribeGroupsResponse| response.groups.first().map_or(0, |first| first.error_code);
    let response = cluster.group(group, &request, 0..=6, code).await?;
    let mut state = GroupState { state: DEAD.to_owned(), ..GroupState::default() };
    let mut reader = MemberReader::default();
    for described in response.groups.iter().filter(|described| described.error_code != GROUP_ID_NOT_FOUND) {
        state.add(group, &Group::of_classic(described), &mut reader)?;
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

/// Asks for a group of the protocol of KIP-848, and else for a share group.
async fn describe_newer(cluster: &mut Cluster, group: &str) -> Result<Option<GroupState>, ClientError> {
    let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(group))]);
    let code = |response: &ConsumerGroupDescribeResponse| {
        response.groups.first().map_or(0, |first| first.error_code)
    };
    let response = cluster.group(group, &request, 0..=1, code).await?;
    let mut state = GroupState { targets: Some(BTreeMap::new()), ..GroupState::default() };
    for described in &response.groups {
        if [GROUP_ID_NOT_FOUND, UNSUPPORTED_VERSION].contains(&described.error_code) {
            return describe_shared(cluster, group).await;
        }
        state.add(group, &Group::of_consumer(described), &mut MemberReader::default())?;
    }
    Ok(Some(state))
}

async fn describe_shared(cluster: &mut Cluster, group: &str) -> Result<Option<GroupState>, ClientError> {
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![GroupId(text(group))]);
    let response =
        cluster.group(group, &request, 1..=1, |it| it.groups.first().map_or(0, |it| it.error_code)).await?;
    let found =
        response.groups.iter().find(|it| ![GROUP_ID_NOT_FOUND, UNSUPPORTED_VERSION].contains(&it.error_code));
    let mut state = GroupState { sharers: Some(BTreeMap::new()), ..GroupState::default() };
    found
        .map(|it| state.add(group, &Group::of_share(it), &mut MemberReader::default()).map(|()| state))
        .transpose()
}

fn partitions_of(topics: Topics<'_>) -> impl Iterator<Item = TopicPartition> {
    let topics = topics.iter();
    topics.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_name.to_string(), *index)))
}
