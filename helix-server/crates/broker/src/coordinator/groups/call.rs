//! The calls of the group coordinator, and their responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use helix_kafka::batch::Marker;
use helix_platform::ops::reports::share_offsets::Backlog;
use helix_replication::partition::append::request::AppendError;
use kafka_protocol::ResponseError;
use thiserror::Error;

use super::committed::{CommitOffsets, DeleteOffsets, FetchOffsets, FetchedOffsets, OffsetKey, refuse};
use super::consumer::call::{Beat, ConsumerHeartbeat, DescribedConsumers, Matched};
use super::consumer::member::Pattern;
use super::share::call::ShareCall;
pub use crate::coordinator::machine::Reply;
use crate::coordinator::machine::WriteError;

/// The result for each offset: an error if it was refused.
pub type OffsetResults = Vec<(OffsetKey, Option<GroupError>)>;

#[derive(Debug)]
pub enum GroupCall {
    Join(JoinGroup, Reply<JoinResult>),
    Sync(SyncGroup, Reply<SyncResult>),
    Heartbeat(Heartbeat, Reply<Result<(), GroupError>>),
    Leave(LeaveGroup, Reply<Result<Vec<LeftMember>, GroupError>>),
    ConsumerHeartbeat(ConsumerHeartbeat, Reply<Result<Beat, GroupError>>),
    /// Whether a group has this pattern already.
    HasPattern(String, Pattern, Reply<bool>),
    /// The result of a search that a group has asked for.
    Matched(Matched),
    CommitOffsets(CommitOffsets, Reply<OffsetResults>),
    FetchOffsets(FetchOffsets, Reply<Result<FetchedOffsets, GroupError>>),
    DeleteOffsets(DeleteOffsets, Reply<Result<OffsetResults, GroupError>>),
    /// `None` unless it is a group of the classic protocol.
    Describe(String, Reply<Option<DescribedGroup>>),
    DescribeConsumers(String, Reply<Result<DescribedConsumers, GroupError>>),
    Share(String, ShareCall),
    List(Reply<Vec<ListedGroup>>),
    /// All groups with their committed offsets, for metrics.
    Survey(Reply<Vec<GroupMetrics>>),
    Delete(String, Reply<Result<(), GroupError>>),
    /// Writes a marker. The response says whether the groups have it.
    EndTransaction(Marker, Reply<bool>),
    /// These topics were deleted. New topics may already have their names.
    TopicsDeleted(Vec<String>),
}

impl GroupCall {
    /// Fails a call for a group of another type. Returns a call that is not about one group.
    pub(super) fn refuse(self, error: GroupError) -> Option<Self> {
        match self {
            Self::Join(_, reply) => reply.send(Err(JoinRefused { error, member: String::new() })),
            Self::Sync(_, reply) => reply.send(Err(GroupError::UnknownMemberId)),
            Self::Heartbeat(_, reply) => reply.send(Err(GroupError::UnknownMemberId)),
            Self::Leave(_, reply) => reply.send(Err(GroupError::UnknownMemberId)),
            Self::ConsumerHeartbeat(_, reply) => reply.send(Err(error)),
            Self::CommitOffsets(request, reply) => refuse(request, reply, &error),
            Self::FetchOffsets(_, reply) => reply.send(Err(error)),
            Self::DeleteOffsets(_, reply) => reply.send(Err(error)),
            Self::Delete(_, reply) => reply.send(Err(error)),
            Self::Share(_, call) => call.refuse(error),
            other => return Some(other),
        }
        None
    }

    /// The group that the call changes or depends on; `None` if it is about all groups, or only shows some.
    pub(super) fn group(&self) -> Option<&str> {
        match self {
            Self::Join(request, _) => Some(&request.group),
            Self::Sync(request, _) => Some(&request.group),
            Self::Heartbeat(request, _) => Some(&request.group),
            Self::Leave(request, _) => Some(&request.group),
            Self::ConsumerHeartbeat(request, _) => Some(&request.group),
            Self::CommitOffsets(request, _) => Some(&request.group),
            Self::FetchOffsets(request, _) => Some(&request.group),
            Self::DeleteOffsets(request, _) => Some(&request.group),
            Self::Delete(group, _) | Self::Share(group, _) => Some(group),
            Self::Matched(matched) => Some(&matched.matching.group),
            Self::Describe(..)
            | Self::HasPattern(..)
            | Self::DescribeConsumers(..)
            | Self::List(_)
            | Self::Survey(_)
            | Self::EndTransaction(..)
            | Self::TopicsDeleted(_) => None,
        }
    }
}

/// Why a call was refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum GroupError {
    #[error("the group id must not be empty: set group.id")]
    InvalidGroupId,
    #[error(
        "the session timeout must be between the broker's group.min.session.timeout.ms and \
         group.max.session.timeout.ms"
    )]
    InvalidSessionTimeout,
    #[error("the group has no such member: join again without a member id")]
    UnknownMemberId,
    #[error("the group has another generation: join again")]
    IllegalGeneration,
    #[error("the group is rebalancing: join again")]
    RebalanceInProgress,
    #[error("the group's members have another protocol type, or share no protocol with this one")]
    InconsistentGroupProtocol,
    #[error("join again with the member id in this response")]
    MemberIdRequired,
    #[error("another member with the same group.instance.id has taken this one's place")]
    FencedInstanceId,
    #[error("the member has another epoch: give up all partitions, and join again")]
    FencedMemberEpoch,
    #[error("the member has another epoch: try again after the next heartbeat")]
    StaleMemberEpoch,
    #[error("a running member has this group.instance.id: stop it first, or choose another id")]
    UnreleasedInstanceId,
    #[error("the group has the classic protocol")]
    ClassicGroup,
    #[error("this is the id of {0}: choose another group.id, or delete that group")]
    OtherType(&'static str),
    #[error("the subscription is larger than 4 MiB: subscribe by pattern")]
    SubscriptionTooLarge,
    #[error("the group's patterns match more than 12 MiB of names: use fewer different patterns")]
    TooManyMatches,
    #[error(
        "the group has members of the classic protocol, and can't change to the consumer protocol: {0}. Stop them first, or set group.protocol=classic"
    )]
    NotConverted(String),
    #[error("the group is full: raise group.max.size, group.consumer.max.size or group.share.max.size")]
    GroupMaxSizeReached,
    #[error("the coordinator has no memory for more members, subscriptions or offsets: raise {property}")]
    NoRoom {
        property: &'static str,
        /// The client should give up. Members never should, nor clients whose room other groups have taken.
        is_final: bool,
    },
    #[error("the group has members: stop them first")]
    NonEmptyGroup,
    #[error("the topic was deleted: a new one of the same name has other offsets")]
    TopicDeleted,
    #[error("the group does not exist")]
    GroupIdNotFound,
    #[error("a later release has written this group, and only its nodes can serve it: upgrade this node")]
    LaterRelease,
    #[error("the group is subscribed to this topic: unsubscribe its members first")]
    GroupSubscribedToTopic,
    #[error("the metadata of the commit is longer than offset.metadata.max.bytes")]
    OffsetMetadataTooLarge,
    #[error("a name is longer than 32767 bytes, or a number is out of range")]
    InvalidRequest,
    #[error("a member may have at most {limit} protocols: configure fewer in partition.assignment.strategy")]
    TooManyProtocols {
        /// Most protocols per member.
        limit: usize,
    },
    #[error("the client has opened a newer connection")]
    OutdatedConnection,
    #[error("the request may be a delayed one: send it again")]
    MaybeLate,
    #[error("too large to store: {0}")]
    TooLarge(String),
    /// Nothing was stored. A retry may succeed.
    #[error("not stored: {0}")]
    NotStored(AppendError),
}

impl From<&GroupError> for ResponseError {
    fn from(error: &GroupError) -> Self {
        match error {
            GroupError::InvalidGroupId => Self::InvalidGroupId,
            GroupError::InvalidSessionTimeout => Self::InvalidSessionTimeout,
            GroupError::UnknownMemberId => Self::UnknownMemberId,
            GroupError::IllegalGeneration => Self::IllegalGeneration,
            GroupError::RebalanceInProgress => Self::RebalanceInProgress,
            // Kafka refuses to let members join a group of another type with this code.
            GroupError::InconsistentGroupProtocol | GroupError::LaterRelease => {
                Self::InconsistentGroupProtocol
            }
            GroupError::MemberIdRequired => Self::MemberIdRequired,
            GroupError::FencedInstanceId => Self::FencedInstanceId,
            GroupError::GroupMaxSizeReached | GroupError::NoRoom { is_final: true, .. } => {
                Self::GroupMaxSizeReached
            }
            GroupError::TopicDeleted => Self::UnknownTopicOrPartition,
            GroupError::NonEmptyGroup => Self::NonEmptyGroup,
            GroupError::GroupIdNotFound
            | GroupError::ClassicGroup
            | GroupError::OtherType(_)
            | GroupError::NotConverted(_) => Self::GroupIdNotFound,
            GroupError::FencedMemberEpoch => Self::FencedMemberEpoch,
            GroupError::StaleMemberEpoch => Self::StaleMemberEpoch,
            GroupError::UnreleasedInstanceId => Self::UnreleasedInstanceId,
            GroupError::GroupSubscribedToTopic => Self::GroupSubscribedToTopic,
            GroupError::OffsetMetadataTooLarge => Self::OffsetMetadataTooLarge,
            GroupError::InvalidRequest
            | GroupError::SubscriptionTooLarge
            | GroupError::TooManyMatches
            | GroupError::TooManyProtocols { .. } => Self::InvalidRequest,
            // As in Kafka since 4.0. Older versions return INVALID_COMMIT_OFFSET_SIZE.
            GroupError::TooLarge(_) => Self::UnknownServerError,
            // Clients repeat the request on the same connection.
            GroupError::MaybeLate => Self::CoordinatorLoadInProgress,
            // Nothing was stored. On this code, clients look up the coordinator and retry.
            GroupError::NotStored(_)
            | GroupError::OutdatedConnection
            | GroupError::NoRoom { is_final: false, .. } => Self::CoordinatorNotAvailable,
        }
    }
}

impl From<&WriteError> for GroupError {
    fn from(error: &WriteError) -> Self {
        match error {
            WriteError::TooLarge { .. } => Self::TooLarge(error.to_string()),
            WriteError::Refused(refused) => Self::NotStored(refused.clone()),
        }
    }
}

/// A protocol that a member supports, with its metadata (for consumers, the subscription).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Protocol {
    pub name: String,
    pub metadata: Bytes,
}

/// JoinGroup.
#[derive(Debug, Clone)]
pub struct JoinGroup {
    pub group: String,
    /// Empty for a new member.
    pub member: String,
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub session_timeout_ms: i32,
    pub rebalance_timeout_ms: i32,
    pub protocol_type: String,
    pub protocols: Vec<Protocol>,
    /// The client understands MEMBER_ID_REQUIRED (KIP-394, version 4).
    pub requires_known_member_id: bool,
    /// The client understands `skip_assignment` (KIP-814, version 9).
    pub can_skip_assignment: bool,
}

/// A refused JoinGroup. With [`GroupError::MemberIdRequired`], `member` is the id that a new member has to
/// join with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinRefused {
    pub error: GroupError,
    pub member: String,
}

pub type JoinResult = Result<Joined, JoinRefused>;

/// A member of the new generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Joined {
    pub generation: i32,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub leader: String,
    pub member: String,
    pub skip_assignment: bool,
    /// All members, if this one leads; otherwise empty.
    pub members: Vec<JoinedMember>,
}

/// A member, as the leader of the group sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinedMember {
    pub id: String,
    pub instance: Option<String>,
    pub metadata: Bytes,
}

/// SyncGroup.
#[derive(Debug, Clone)]
pub struct SyncGroup {
    pub group: String,
    pub generation: i32,
    pub member: String,
    pub instance: Option<String>,
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    /// By member id. Only the leader sends them.
    pub assignments: Vec<(String, Bytes)>,
}

pub type SyncResult = Result<Synced, GroupError>;

/// The assignment of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Synced {
    pub protocol_type: Option<String>,
    pub protocol: Option<String>,
    pub assignment: Bytes,
}

/// Heartbeat.
#[derive(Debug, Clone)]
pub struct Heartbeat {
    pub group: String,
    pub generation: i32,
    pub member: String,
    pub instance: Option<String>,
}

/// LeaveGroup.
#[derive(Debug, Clone)]
pub struct LeaveGroup {
    pub group: String,
    pub members: Vec<LeavingMember>,
}

/// A member that leaves, by member id or by instance id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeavingMember {
    pub member: String,
    pub instance: Option<String>,
}

/// The result for one leaving member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftMember {
    pub who: LeavingMember,
    pub error: Option<GroupError>,
}

/// A group as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedGroup {
    pub state: &'static str,
    pub protocol_type: String,
    pub protocol: String,
    pub members: Vec<DescribedMember>,
}

/// A member as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DescribedMember {
    pub id: String,
    pub instance: Option<String>,
    pub client_id: String,
    pub client_host: String,
    pub metadata: Bytes,
    pub assignment: Bytes,
}

/// A group as ListGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedGroup {
    pub id: String,
    pub protocol_type: String,
    pub state: &'static str,
    /// `classic`, `consumer` or `share`.
    pub kind: &'static str,
}

/// A group as metrics show it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetrics {
    pub id: String,
    pub members: usize,
    /// Sorted by topic and partition.
    pub offsets: Vec<OffsetMetrics>,
    /// Those that its members read.
    pub topics: BTreeSet<Arc<str>>,
}

/// A committed offset as metrics show it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OffsetMetrics {
    pub key: OffsetKey,
    pub offset: i64,
    /// Only in a share group.
    pub backlog: Option<Backlog>,
}

/// Converts milliseconds of a request; negative values count as 0.
pub(super) fn duration_of(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
