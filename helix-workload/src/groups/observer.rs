//! Describes groups and reads their offsets without being a member.

use std::collections::BTreeMap;
use std::io;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    ApiKey, ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, GroupId, OffsetFetchRequest, OffsetFetchResponse,
};
use kafka_protocol::protocol::StrBytes;

use super::member::assigned_partitions;
use crate::connection::{Connection, RESPONSE_TIMEOUT, find_coordinator};
use crate::wire::topic_name;

const OFFSET_FETCH_VERSION: i16 = 7;
const DESCRIBE_VERSION: i16 = 5;
const CONSUMER_DESCRIBE_VERSION: i16 = 0;
/// The state with which DescribeGroups reports a group that is missing or has another protocol.
const DEAD: &str = "Dead";

/// A group at one moment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct GroupDescription {
    /// The state as Kafka names it, for example `Stable`.
    pub(crate) state: String,
    /// Whether the coordinator assigns the partitions (KIP-848).
    pub(crate) has_consumer_protocol: bool,
    /// Each member's id and partitions; all are of one generation if the group is stable.
    pub(crate) members: Vec<(String, Vec<i32>)>,
}

impl GroupDescription {
    /// Whether the group is stable.
    pub(crate) fn is_stable(&self) -> bool {
        self.state == "Stable"
    }
}

/// Observes one group.
pub(crate) struct GroupObserver {
    bootstrap: Vec<String>,
    group: String,
    topic: String,
    partitions: i32,
    coordinator: Option<Connection>,
    turn: usize,
}

impl GroupObserver {
    /// An observer of a group that reads a topic with this many partitions.
    pub(crate) fn new(bootstrap: &[String], group: &str, topic: &str, partitions: i32) -> Self {
        Self {
            bootstrap: bootstrap.to_vec(),
            group: group.to_owned(),
            topic: topic.to_owned(),
            partitions,
            coordinator: None,
            turn: 0,
        }
    }

    /// The committed offsets by partition; -1 where nothing is committed.
    pub(crate) async fn committed(&mut self) -> io::Result<BTreeMap<i32, i64>> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(topic_name(&self.topic))
            .with_partition_indexes((0..self.partitions).collect());
        let request =
            OffsetFetchRequest::default().with_group_id(self.group_id()).with_topics(Some(vec![topic]));
        let mut connection = self.connection().await?;
        let response: OffsetFetchResponse =
            connection.call(ApiKey::OffsetFetch, OFFSET_FETCH_VERSION, &request, RESPONSE_TIMEOUT).await?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let codes = std::iter::once(response.error_code).chain(partitions.clone().map(|one| one.error_code));
        check_errors("OffsetFetch", codes)?;
        self.coordinator = Some(connection);
        Ok(partitions.map(|one| (one.partition_index, one.committed_offset)).collect())
    }

    /// The current state and members of the group.
    pub(crate) async fn describe(&mut self) -> io::Result<GroupDescription> {
        let classic = self.describe_classic().await?;
        if classic.state != DEAD {
            return Ok(classic);
        }
        Ok(self.describe_consumers().await?.unwrap_or(classic))
    }

    /// `None` if there is no such group of the consumer protocol.
    async fn describe_consumers(&mut self) -> io::Result<Option<GroupDescription>> {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(vec![self.group_id()]);
        let mut connection = self.connection().await?;
        let response: ConsumerGroupDescribeResponse = connection
            .call(ApiKey::ConsumerGroupDescribe, CONSUMER_DESCRIBE_VERSION, &request, RESPONSE_TIMEOUT)
            .await?;
        let group = response.groups.into_iter().next().ok_or(io::ErrorKind::InvalidData)?;
        if group.error_code == ResponseError::GroupIdNotFound.code() {
            return Ok(None);
        }
        check_errors("ConsumerGroupDescribe", [group.error_code])?;
        self.coordinator = Some(connection);
        let members = group.members.into_iter().map(|member| {
            let topics = member.assignment.topic_partitions.into_iter();
            let of_topic = topics.filter(|one| one.topic_name.as_str() == self.topic);
            (member.member_id.to_string(), of_topic.flat_map(|one| one.partitions).collect())
        });
        Ok(Some(GroupDescription {
            state: group.group_state.to_string(),
            has_consumer_protocol: true,
            members: members.collect(),
        }))
    }

    async fn describe_classic(&mut self) -> io::Result<GroupDescription> {
        let request = DescribeGroupsRequest::default().with_groups(vec![self.group_id()]);
        let mut connection = self.connection().await?;
        let response: DescribeGroupsResponse =
            connection.call(ApiKey::DescribeGroups, DESCRIBE_VERSION, &request, RESPONSE_TIMEOUT).await?;
        let group = response.groups.into_iter().next().ok_or(io::ErrorKind::InvalidData)?;
        check_errors("DescribeGroups", [group.error_code])?;
        self.coordinator = Some(connection);
        let members = group.members.into_iter().map(|member| {
            let partitions = assigned_partitions(member.member_assignment, &self.topic)?;
            Ok((member.member_id.to_string(), partitions))
        });
        Ok(GroupDescription {
            state: group.group_state.to_string(),
            has_consumer_protocol: false,
            members: members.collect::<io::Result<_>>()?,
        })
    }

    fn group_id(&self) -> GroupId {
        GroupId(StrBytes::from_string(self.group.clone()))
    }

    async fn connection(&mut self) -> io::Result<Connection> {
        if let Some(connection) = self.coordinator.take() {
            return Ok(connection);
        }
        let bootstrap = &self.bootstrap[self.turn % self.bootstrap.len()];
        self.turn = self.turn.wrapping_add(1);
        Connection::open(&find_coordinator(bootstrap, &self.group).await?.address).await
    }
}

fn check_errors(api: &str, codes: impl IntoIterator<Item = i16>) -> io::Result<()> {
    match codes.into_iter().find(|code| *code != 0) {
        None => Ok(()),
        Some(code) => Err(io::Error::other(format!("the coordinator returned error {code} to {api}"))),
    }
}
