//! Schemas of requests about consumer groups and their offsets.

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponsePartitions;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{GroupId, consumer_group_describe_response};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::schema::{
    Kind, Schema, answered_array, array, blob, boolean, int8, int32, int64, text, topics_by_id, uuid,
};

pub const OFFSET_COMMIT: Schema = Schema::new(
    "OffsetCommitRequest",
    &[
        text("group_id"),
        int32("generation_id_or_member_epoch"),
        text("member_id"),
        text("group_instance_id").nullable().since(7),
        int64("retention_time_ms").until(4),
        array::<OffsetCommitRequestTopic>("topics", &Kind::Struct(&COMMIT_TOPIC)).until(9),
        topics_by_id::<OffsetCommitRequestTopic>(&Kind::Struct(&COMMIT_TOPIC)).since(10),
    ],
);

const COMMIT_TOPIC: Schema = Schema::new(
    "OffsetCommitRequestTopic",
    &[
        text("name").until(9),
        uuid("topic_id").since(10),
        array::<OffsetCommitRequestPartition>("partitions", &Kind::Struct(&COMMIT_PARTITION)),
    ],
);

const COMMIT_PARTITION: Schema = Schema::new(
    "OffsetCommitRequestPartition",
    &[
        int32("partition_index"),
        int64("committed_offset"),
        int32("committed_leader_epoch").since(6),
        text("committed_metadata").nullable(),
    ],
);

pub const OFFSET_FETCH: Schema = Schema::new(
    "OffsetFetchRequest",
    &[
        text("group_id").until(7),
        array::<OffsetFetchRequestTopic>("topics", &Kind::Struct(&FETCH_TOPIC)).nullable().until(7),
        array::<OffsetFetchRequestGroup>("groups", &Kind::Struct(&FETCH_GROUP)).since(8),
        boolean("require_stable").since(7),
    ],
);

const FETCH_TOPIC: Schema = Schema::new(
    "OffsetFetchRequestTopic",
    &[
        text("name").until(9),
        uuid("topic_id").since(10),
        answered_array::<i32, OffsetFetchResponsePartitions>("partition_indexes", &Kind::Fixed(4)),
    ],
);

const FETCH_GROUP: Schema = Schema::new(
    "OffsetFetchRequestGroup",
    &[
        text("group_id"),
        text("member_id").nullable().since(9),
        int32("member_epoch").since(9),
        array::<OffsetFetchRequestTopics>("topics", &Kind::Struct(&FETCH_TOPIC)).nullable().until(9),
        topics_by_id::<OffsetFetchRequestTopics>(&Kind::Struct(&FETCH_TOPIC)).nullable().since(10),
    ],
);

pub const FIND_COORDINATOR: Schema = Schema::new(
    "FindCoordinatorRequest",
    &[
        text("key").until(3),
        int8("key_type").since(1),
        answered_array::<StrBytes, Coordinator>("coordinator_keys", &Kind::Text).since(4),
    ],
);

pub const JOIN_GROUP: Schema = Schema::new(
    "JoinGroupRequest",
    &[
        text("group_id"),
        int32("session_timeout_ms"),
        int32("rebalance_timeout_ms").since(1),
        text("member_id"),
        text("group_instance_id").nullable().since(5),
        text("protocol_type"),
        array::<JoinGroupRequestProtocol>("protocols", &Kind::Struct(&JOIN_PROTOCOL)),
        text("reason").nullable().since(8),
    ],
);

const JOIN_PROTOCOL: Schema = Schema::new("JoinGroupRequestProtocol", &[text("name"), blob("metadata")]);

pub const SYNC_GROUP: Schema = Schema::new(
    "SyncGroupRequest",
    &[
        text("group_id"),
        int32("generation_id"),
        text("member_id"),
        text("group_instance_id").nullable().since(3),
        text("protocol_type").nullable().since(5),
        text("protocol_name").nullable().since(5),
        array::<SyncGroupRequestAssignment>("assignments", &Kind::Struct(&SYNC_ASSIGNMENT)),
    ],
);

const SYNC_ASSIGNMENT: Schema =
    Schema::new("SyncGroupRequestAssignment", &[text("member_id"), blob("assignment")]);

pub const HEARTBEAT: Schema = Schema::new(
    "HeartbeatRequest",
    &[
        text("group_id"),
        int32("generation_id"),
        text("member_id"),
        text("group_instance_id").nullable().since(3),
    ],
);

pub const LEAVE_GROUP: Schema = Schema::new(
    "LeaveGroupRequest",
    &[
        text("group_id"),
        text("member_id").until(2),
        array::<MemberIdentity>("members", &Kind::Struct(&MEMBER_IDENTITY)).since(3),
    ],
);

const MEMBER_IDENTITY: Schema = Schema::new(
    "MemberIdentity",
    &[text("member_id"), text("group_instance_id").nullable(), text("reason").nullable().since(5)],
);

pub const DESCRIBE_GROUPS: Schema = Schema::new(
    "DescribeGroupsRequest",
    &[
        answered_array::<GroupId, DescribedGroup>("groups", &Kind::Text),
        boolean("include_authorized_operations").since(3),
    ],
);

pub const LIST_GROUPS: Schema = Schema::new(
    "ListGroupsRequest",
    &[
        array::<StrBytes>("states_filter", &Kind::Text).since(4),
        array::<StrBytes>("types_filter", &Kind::Text).since(5),
    ],
);

pub const DELETE_GROUPS: Schema = Schema::new(
    "DeleteGroupsRequest",
    &[answered_array::<GroupId, DeletableGroupResult>("groups_names", &Kind::Text)],
);

pub const OFFSET_DELETE: Schema = Schema::new(
    "OffsetDeleteRequest",
    &[text("group_id"), array::<OffsetDeleteRequestTopic>("topics", &Kind::Struct(&OFFSET_DELETE_TOPIC))],
);

const OFFSET_DELETE_TOPIC: Schema = Schema::new(
    "OffsetDeleteRequestTopic",
    &[
        text("name"),
        array::<OffsetDeleteRequestPartition>("partitions", &Kind::Struct(&OFFSET_DELETE_PARTITION)),
    ],
);

const OFFSET_DELETE_PARTITION: Schema =
    Schema::new("OffsetDeleteRequestPartition", &[int32("partition_index")]);

pub const CONSUMER_GROUP_HEARTBEAT: Schema = Schema::new(
    "ConsumerGroupHeartbeatRequest",
    &[
        text("group_id"),
        text("member_id"),
        int32("member_epoch"),
        text("instance_id").nullable(),
        text("rack_id").nullable(),
        int32("rebalance_timeout_ms"),
        array::<StrBytes>("subscribed_topic_names", &Kind::Text).nullable(),
        text("subscribed_topic_regex").nullable().since(1),
        text("server_assignor").nullable(),
        array::<TopicPartitions>("topic_partitions", &Kind::Struct(&OWNED_TOPIC)).nullable(),
    ],
);

const OWNED_TOPIC: Schema = Schema::new(
    "TopicPartitions",
    &[uuid("topic_id"), answered_array::<i32, (Uuid, i32)>("partitions", &Kind::Fixed(4))],
);

pub const CONSUMER_GROUP_DESCRIBE: Schema = Schema::new(
    "ConsumerGroupDescribeRequest",
    &[
        answered_array::<GroupId, consumer_group_describe_response::DescribedGroup>("group_ids", &Kind::Text),
        boolean("include_authorized_operations"),
    ],
);
