//! The calls of the group coordinator, and their responses.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use thiserror::Error;

use super::committed::{CommitOffsets, DeleteOffsets, FetchOffsets, FetchedOffsets, OffsetKey, refuse};
use super::consumer::call::{Beat, ConsumerHeartbeat, DescribedConsumers, Matched};
use super::consumer::member::Pattern;
use super::share::call::ShareCall;
pub(crate) use crate::coordinator::machine::Reply;
use crate::coordinator::machine::WriteError;
use crate::ops::share_offsets::Backlog;
use crate::partition::append_request::AppendError;
use crate::partition::batch::Marker;

/// The result for each offset: an error if it was refused.
pub(crate) type OffsetResults = Vec<(OffsetKey, Option<GroupError>)>;

#[derive(Debug)]
pub(crate) enum GroupCall {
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
pub(crate) enum GroupError {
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
pub(crate) struct Protocol {
    pub(crate) name: String,
    pub(crate) metadata: Bytes,
}

/// JoinGroup.
#[derive(Debug, Clone)]
pub(crate) struct JoinGroup {
    pub(crate) group: String,
    /// Empty for a new member.
    pub(crate) member: String,
    pub(crate) instance: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) session_timeout_ms: i32,
    pub(crate) rebalance_timeout_ms: i32,
    pub(crate) protocol_type: String,
    pub(crate) protocols: Vec<Protocol>,
    /// The client understands MEMBER_ID_REQUIRED (KIP-394, version 4).
    pub(crate) requires_known_member_id: bool,
    /// The client understands `skip_assignment` (KIP-814, version 9).
    pub(crate) can_skip_assignment: bool,
}

/// A refused JoinGroup. With [`GroupError::MemberIdRequired`], `member` is the id that a new member has to
/// join with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JoinRefused {
    pub(crate) error: GroupError,
    pub(crate) member: String,
}

pub(crate) type JoinResult = Result<Joined, JoinRefused>;

/// A member of the new generation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Joined {
    pub(crate) generation: i32,
    pub(crate) protocol_type: Option<String>,
    pub(crate) protocol: Option<String>,
    pub(crate) leader: String,
    pub(crate) member: String,
    pub(crate) skip_assignment: bool,
    /// All members, if this one leads; otherwise empty.
    pub(crate) members: Vec<JoinedMember>,
}

/// A member, as the leader of the group sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct JoinedMember {
    pub(crate) id: String,
    pub(crate) instance: Option<String>,
    pub(crate) metadata: Bytes,
}

/// SyncGroup.
#[derive(Debug, Clone)]
pub(crate) struct SyncGroup {
    pub(crate) group: String,
    pub(crate) generation: i32,
    pub(crate) member: String,
    pub(crate) instance: Option<String>,
    pub(crate) protocol_type: Option<String>,
    pub(crate) protocol: Option<String>,
    /// By member id. Only the leader sends them.
    pub(crate) assignments: Vec<(String, Bytes)>,
}

pub(crate) type SyncResult = Result<Synced, GroupError>;

/// The assignment of a member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Synced {
    pub(crate) protocol_type: Option<String>,
    pub(crate) protocol: Option<String>,
    pub(crate) assignment: Bytes,
}

/// Heartbeat.
#[derive(Debug, Clone)]
pub(crate) struct Heartbeat {
    pub(crate) group: String,
    pub(crate) generation: i32,
    pub(crate) member: String,
    pub(crate) instance: Option<String>,
}

/// LeaveGroup.
#[derive(Debug, Clone)]
pub(crate) struct LeaveGroup {
    pub(crate) group: String,
    pub(crate) members: Vec<LeavingMember>,
}

/// A member that leaves, by member id or by instance id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeavingMember {
    pub(crate) member: String,
    pub(crate) instance: Option<String>,
}

/// The result for one leaving member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct LeftMember {
    pub(crate) who: LeavingMember,
    pub(crate) error: Option<GroupError>,
}

/// A group as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescribedGroup {
    pub(crate) state: &'static str,
    pub(crate) protocol_type: String,
    pub(crate) protocol: String,
    pub(crate) members: Vec<DescribedMember>,
}

/// A member as DescribeGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DescribedMember {
    pub(crate) id: String,
    pub(crate) instance: Option<String>,
    pub(crate) client_id: String,
    pub(crate) client_host: String,
    pub(crate) metadata: Bytes,
    pub(crate) assignment: Bytes,
}

/// A group as ListGroups shows it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ListedGroup {
    pub(crate) id: String,
    pub(crate) protocol_type: String,
    pub(crate) state: &'static str,
    /// `classic`, `consumer` or `share`.
    pub(crate) kind: &'static str,
}

/// A group as metrics show it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GroupMetrics {
    pub(crate) id: String,
    pub(crate) members: usize,
    /// Sorted by topic and partition.
    pub(crate) offsets: Vec<OffsetMetrics>,
    /// Those that its members read.
    pub(crate) topics: BTreeSet<Arc<str>>,
}

/// A committed offset as metrics show it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OffsetMetrics {
    pub(crate) key: OffsetKey,
    pub(crate) offset: i64,
    /// Only in a share group.
    pub(crate) backlog: Option<Backlog>,
}

/// Converts milliseconds of a request; negative values count as 0.
pub(super) fn duration_of(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}
