//! A member of a consumer group with the classic protocol (KIP-62, KIP-394), one request at a time.

use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ApiKey, ConsumerProtocolAssignment, ConsumerProtocolSubscription, GroupId, HeartbeatRequest,
    HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, LeaveGroupRequest, LeaveGroupResponse,
    OffsetCommitRequest, OffsetCommitResponse, SyncGroupRequest, SyncGroupResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};

use crate::connection::{Connection, Coordinator, RESPONSE_TIMEOUT, find_coordinator};
use crate::wire::topic_name;

const JOIN_VERSION: i16 = 7;
const SYNC_VERSION: i16 = 5;
const HEARTBEAT_VERSION: i16 = 4;
const LEAVE_VERSION: i16 = 4;
const COMMIT_VERSION: i16 = 8;
/// The version of subscriptions and assignments, which only members read.
const CONSUMER_PROTOCOL_VERSION: i16 = 1;
/// The partition assignor.
const PROTOCOL: &str = "roundrobin";
const PROTOCOL_TYPE: &str = "consumer";

/// A request to the coordinator failed.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum MemberError {
    /// The member has to rejoin with its current id.
    #[error("the group rebalances")]
    Rebalance,
    /// The member has to rejoin as a new member.
    #[error("the coordinator does not know the member")]
    UnknownMember,
    /// The request has to be sent to another node, or to the same one later.
    #[error("no coordinator: {0}")]
    Coordinator(String),
    /// An error that members do not expect.
    #[error("the coordinator returned error {code} to {api:?}")]
    Unexpected {
        /// The request.
        api: ApiKey,
        /// The error code.
        code: i16,
    },
}

impl From<io::Error> for MemberError {
    fn from(error: io::Error) -> Self {
        Self::Coordinator(error.to_string())
    }
}

/// Options of a member.
#[derive(Debug, Clone)]
pub(crate) struct MemberOptions {
    /// `HOST:PORT` of the brokers to ask for the coordinator, in turn.
    pub(crate) bootstrap: Vec<String>,
    /// The group.
    pub(crate) group: String,
    /// The topic that the group reads.
    pub(crate) topic: String,
    /// The number of its partitions.
    pub(crate) partitions: i32,
    /// The coordinator removes a member after this time without a heartbeat.
    pub(crate) session_timeout: Duration,
    /// How long a rebalance waits for a member to rejoin.
    pub(crate) rebalance_timeout: Duration,
}

/// A member of a group, or a client that is about to join it.
pub(crate) struct Member {
    options: MemberOptions,
    id: StrBytes,
    generation: i32,
    coordinator: Option<(Coordinator, Connection)>,
    /// The index of the broker to ask next for the coordinator.
    turn: usize,
}

impl Member {
    /// Creates a client that has not joined yet. `turn` selects the first broker to ask for the coordinator.
    pub(crate) fn new(options: MemberOptions, turn: usize) -> Self {
        Self { options, id: StrBytes::default(), generation: -1, coordinator: None, turn }
    }

    /// The id from the coordinator.
    pub(crate) fn id(&self) -> &str {
        &self.id
    }

    /// The generation of the last assignment.
    pub(crate) fn generation(&self) -> i32 {
        self.generation
    }

    /// The node id of the group's coordinator, if known.
    pub(crate) fn coordinator(&self) -> Option<i32> {
        self.coordinator.as_ref().map(|(coordinator, _)| coordinator.node)
    }

    /// Discards member id and generation, to rejoin as a new member.
    pub(crate) fn reset_identity(&mut self) {
        self.id = StrBytes::default();
        self.generation = -1;
    }

    /// Joins, waits for the assignment and returns the partitions assigned to this member.
    pub(crate) async fn join(&mut self) -> Result<Vec<i32>, MemberError> {
        let joined = self.send_join_group().await?;
        let assignments = if joined.leader == joined.member_id { self.assign(&joined) } else { Vec::new() };
        let request = SyncGroupRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone())
            .with_protocol_type(Some(StrBytes::from_static_str(PROTOCOL_TYPE)))
            .with_protocol_name(Some(StrBytes::from_static_str(PROTOCOL)))
            .with_assignments(assignments);
        let time_limit = self.options.rebalance_timeout + RESPONSE_TIMEOUT;
        let response: SyncGroupResponse =
            self.call(ApiKey::SyncGroup, SYNC_VERSION, &request, time_limit).await?;
        check(response.error_code, ApiKey::SyncGroup)?;
        Ok(assigned_partitions(response.assignment, &self.options.topic)?)
    }

    async fn send_join_group(&mut self) -> Result<JoinGroupResponse, MemberError> {
        let topic = StrBytes::from_string(self.options.topic.clone());
        let subscription = ConsumerProtocolSubscription::default().with_topics(vec![topic]);
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(StrBytes::from_static_str(PROTOCOL))
            .with_metadata(encode_versioned(&subscription)?);
        let time_limit = self.options.rebalance_timeout + RESPONSE_TIMEOUT;
        loop {
            let request = JoinGroupRequest::default()
                .with_group_id(self.group_id())
                .with_session_timeout_ms(milliseconds(self.options.session_timeout))
                .with_rebalance_timeout_ms(milliseconds(self.options.rebalance_timeout))
                .with_member_id(self.id.clone())
                .with_protocol_type(StrBytes::from_static_str(PROTOCOL_TYPE))
                .with_protocols(vec![protocol.clone()]);
            let response: JoinGroupResponse =
                self.call(ApiKey::JoinGroup, JOIN_VERSION, &request, time_limit).await?;
            if response.error_code == ResponseError::MemberIdRequired.code() {
                self.id = response.member_id;
                continue;
            }
            check(response.error_code, ApiKey::JoinGroup)?;
            self.id = response.member_id.clone();
            self.generation = response.generation_id;
            return Ok(response);
        }
    }

    /// The group leader's assignment of partitions to all members.
    fn assign(&self, joined: &JoinGroupResponse) -> Vec<SyncGroupRequestAssignment> {
        let round_robin = round_robin(self.options.partitions, joined.members.len());
        let assignment = |(member, partitions): (&StrBytes, Vec<i32>)| {
            let topic = TopicPartition::default()
                .with_topic(topic_name(&self.options.topic))
                .with_partitions(partitions);
            let assignment = ConsumerProtocolAssignment::default().with_assigned_partitions(vec![topic]);
            SyncGroupRequestAssignment::default()
                .with_member_id(member.clone())
                // Encoding a valid message can't fail; an empty assignment would be noticed.
                .with_assignment(encode_versioned(&assignment).unwrap_or_default())
        };
        joined.members.iter().map(|member| &member.member_id).zip(round_robin).map(assignment).collect()
    }

    /// Sends a heartbeat.
    pub(crate) async fn heartbeat(&mut self) -> Result<(), MemberError> {
        let request = HeartbeatRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id(self.generation)
            .with_member_id(self.id.clone());
        let response: HeartbeatResponse =
            self.call(ApiKey::Heartbeat, HEARTBEAT_VERSION, &request, RESPONSE_TIMEOUT).await?;
        check(response.error_code, ApiKey::Heartbeat)
    }

    /// Commits the offsets to read next.
    pub(crate) async fn commit(&mut self, offsets: &[(i32, i64)]) -> Result<(), MemberError> {
        let partition = |(partition, offset): &(i32, i64)| {
            OffsetCommitRequestPartition::default()
                .with_partition_index(*partition)
                .with_committed_offset(*offset)
        };
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(&self.options.topic))
            .with_partitions(offsets.iter().map(partition).collect());
        let request = OffsetCommitRequest::default()
            .with_group_id(self.group_id())
            .with_generation_id_or_member_epoch(self.generation)
            .with_member_id(self.id.clone())
            .with_topics(vec![topic]);
        let response: OffsetCommitResponse =
            self.call(ApiKey::OffsetCommit, COMMIT_VERSION, &request, RESPONSE_TIMEOUT).await?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.into_iter().try_for_each(|one| check(one.error_code, ApiKey::OffsetCommit))
    }

    /// Leaves the group.
    pub(crate) async fn leave(&mut self) -> Result<(), MemberError> {
        let me = MemberIdentity::default().with_member_id(self.id.clone());
        let request = LeaveGroupRequest::default().with_group_id(self.group_id()).with_members(vec![me]);
        let response: LeaveGroupResponse =
            self.call(ApiKey::LeaveGroup, LEAVE_VERSION, &request, RESPONSE_TIMEOUT).await?;
        check(response.error_code, ApiKey::LeaveGroup)?;
        self.reset_identity();
        Ok(())
    }

    fn group_id(&self) -> GroupId {
        GroupId(StrBytes::from_string(self.options.group.clone()))
    }

    /// Sends a request to the coordinator, after finding it if none is known.
    async fn call<T: Decodable>(
        &mut self,
        api: ApiKey,
        version: i16,
        request: &impl Encodable,
        time_limit: Duration,
    ) -> Result<T, MemberError> {
        let (coordinator, mut connection) = match self.coordinator.take() {
            Some(known) => known,
            None => self.find().await?,
        };
        let response = connection.call(api, version, request, time_limit).await?;
        self.coordinator = Some((coordinator, connection));
        Ok(response)
    }

    async fn find(&mut self) -> io::Result<(Coordinator, Connection)> {
        let bootstrap = &self.options.bootstrap[self.turn % self.options.bootstrap.len()];
        self.turn = self.turn.wrapping_add(1);
        let coordinator = find_coordinator(bootstrap, &self.options.group).await?;
        let connection = Connection::open(&coordinator.address).await?;
        Ok((coordinator, connection))
    }

    /// Returns as soon as the coordinator closes the connection, or at once if there is none.
    pub(crate) async fn disconnected(&self) {
        if let Some((_, connection)) = &self.coordinator {
            connection.ended().await;
        }
    }

    /// Lets the next request find the coordinator again.
    pub(crate) fn forget_coordinator(&mut self) {
        self.coordinator = None;
    }
}

fn milliseconds(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

/// Assigns partitions to members in turn.
fn round_robin(partitions: i32, members: usize) -> Vec<Vec<i32>> {
    let mut round_robin = vec![Vec::new(); members];
    for (partition, at) in (0..partitions).zip((0..members).cycle()) {
        round_robin[at].push(partition);
    }
    round_robin
}

/// Encodes a subscription or assignment, which starts with its version.
fn encode_versioned(message: &impl Encodable) -> io::Result<Bytes> {
    let mut bytes = BytesMut::new();
    bytes.put_i16(CONSUMER_PROTOCOL_VERSION);
    message.encode(&mut bytes, CONSUMER_PROTOCOL_VERSION).map_err(io::Error::other)?;
    Ok(bytes.freeze())
}

/// The partitions of a topic in an assignment.
pub(super) fn assigned_partitions(mut assignment: Bytes, topic: &str) -> io::Result<Vec<i32>> {
    if assignment.len() < 2 {
        return Ok(Vec::new());
    }
    let version = assignment.get_i16().clamp(0, 3);
    let assignment =
        ConsumerProtocolAssignment::decode(&mut assignment, version).map_err(io::Error::other)?;
    let of_topic = assignment.assigned_partitions.into_iter().filter(|one| one.topic.0.as_str() == topic);
    Ok(of_topic.flat_map(|one| one.partitions).collect())
}

fn check(code: i16, api: ApiKey) -> Result<(), MemberError> {
    Err(match ResponseError::try_from_code(code) {
        None => return Ok(()),
        Some(ResponseError::RebalanceInProgress | ResponseError::IllegalGeneration) => MemberError::Rebalance,
        Some(ResponseError::UnknownMemberId) => MemberError::UnknownMember,
        Some(
            error @ (ResponseError::NotCoordinator
            | ResponseError::CoordinatorNotAvailable
            | ResponseError::CoordinatorLoadInProgress
            | ResponseError::RequestTimedOut),
        ) => MemberError::Coordinator(format!("{error:?} in response to {api:?}")),
        Some(_) => MemberError::Unexpected { api, code },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_partition_is_assigned_to_one_member() {
        assert_eq!(round_robin(5, 2), [vec![0, 2, 4], vec![1, 3]]);
        assert_eq!(round_robin(1, 3), [vec![0], vec![], vec![]]);
        assert!(round_robin(3, 0).is_empty());
    }

    #[test]
    fn a_written_assignment_is_read_back_unchanged() {
        let of = |topic, partitions| {
            TopicPartition::default().with_topic(topic_name(topic)).with_partitions(partitions)
        };
        let message = ConsumerProtocolAssignment::default()
            .with_assigned_partitions(vec![of("other", vec![7]), of("topic", vec![1, 2])]);
        assert_eq!(assigned_partitions(encode_versioned(&message).unwrap(), "topic").unwrap(), [1, 2]);
        assert_eq!(assigned_partitions(Bytes::new(), "topic").unwrap(), [0; 0]);
        assert!(assigned_partitions(Bytes::from_static(&[0, 1, 0xFF]), "topic").is_err());
    }

    #[test]
    fn error_codes_determine_how_a_member_continues() {
        let code = |error: ResponseError| check(error.code(), ApiKey::Heartbeat);
        assert_eq!(check(0, ApiKey::Heartbeat), Ok(()));
        assert_eq!(code(ResponseError::RebalanceInProgress), Err(MemberError::Rebalance));
        assert_eq!(code(ResponseError::IllegalGeneration), Err(MemberError::Rebalance));
        assert_eq!(code(ResponseError::UnknownMemberId), Err(MemberError::UnknownMember));
        assert!(matches!(code(ResponseError::NotCoordinator), Err(MemberError::Coordinator(_))));
        assert!(matches!(
            code(ResponseError::GroupMaxSizeReached),
            Err(MemberError::Unexpected { code: 81, .. })
        ));
    }
}
