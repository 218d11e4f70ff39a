//! Schemas of requests about share groups.

use kafka_protocol::messages::GroupId;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition as AlteredPartition,
    AlterShareGroupOffsetsRequestTopic as AlteredTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic as DeletedTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup as OffsetsGroup,
    DescribeShareGroupOffsetsRequestTopic as OffsetsTopic,
};
use kafka_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponsePartition as OffsetsPartition;
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic, ForgottenTopic,
};
use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::schema::{Kind, Schema, answered_array, array, boolean, int8, int32, int64, text, topic, uuid};

/// The memory of one result in a response, with its message.
type Outcome = [u8; 256];

pub const HEARTBEAT: Schema = Schema::new(
    "ShareGroupHeartbeatRequest",
    &[
        text("group_id"),
        text("member_id"),
        int32("member_epoch"),
        text("rack_id").nullable(),
        array::<StrBytes>("subscribed_topic_names", &Kind::Text).nullable(),
    ],
);

pub const DESCRIBE: Schema = Schema::new(
    "ShareGroupDescribeRequest",
    &[
        answered_array::<GroupId, DescribedGroup>("group_ids", &Kind::Text),
        boolean("include_authorized_operations"),
    ],
);

pub const FETCH: Schema = Schema::new(
    "ShareFetchRequest",
    &[
        text("group_id").nullable(),
        text("member_id").nullable(),
        int32("share_session_epoch"),
        int32("max_wait_ms"),
        int32("min_bytes"),
        int32("max_bytes"),
        int32("max_records"),
        int32("batch_size"),
        int8("share_acquire_mode").since(2),
        boolean("is_renew_ack").since(2),
        array::<FetchTopic>("topics", &Kind::Struct(&TOPIC)),
        array::<ForgottenTopic>("forgotten_topics_data", &Kind::Struct(&FORGOTTEN)),
    ],
);

pub const ACKNOWLEDGE: Schema = Schema::new(
    "ShareAcknowledgeRequest",
    &[
        text("group_id").nullable(),
        text("member_id").nullable(),
        int32("share_session_epoch"),
        boolean("is_renew_ack").since(2),
        array::<FetchTopic>("topics", &Kind::Struct(&TOPIC)),
    ],
);

const TOPIC: Schema = Schema::new(
    "Topic",
    &[uuid("topic_id"), answered_array::<FetchPartition, Outcome>("partitions", &Kind::Struct(&PARTITION))],
);

const PARTITION: Schema = Schema::new(
    "Partition",
    &[
        int32("partition_index"),
        array::<AcknowledgementBatch>("acknowledgement_batches", &Kind::Struct(&BATCH)),
    ],
);

const BATCH: Schema = Schema::new(
    "AcknowledgementBatch",
    &[
        int64("first_offset"),
        int64("last_offset"),
        answered_array::<i8, [i64; 3]>("acknowledge_types", &Kind::Fixed(1)),
    ],
);

const FORGOTTEN: Schema = Schema::new(
    "ForgottenTopic",
    &[uuid("topic_id"), answered_array::<i32, (Uuid, i32)>("partitions", &Kind::Fixed(4))],
);

pub const DESCRIBE_OFFSETS: Schema = Schema::new(
    "DescribeShareGroupOffsetsRequest",
    &[answered_array::<OffsetsGroup, Outcome>("groups", &Kind::Struct(&OFFSETS_GROUP))],
);

const OFFSETS_GROUP: Schema = Schema::new(
    "Group",
    &[
        text("group_id"),
        answered_array::<OffsetsTopic, Outcome>("topics", &Kind::Struct(&OFFSETS_TOPIC)).nullable(),
    ],
);

const OFFSETS_TOPIC: Schema = Schema::new(
    "Topic",
    &[topic("topic_name"), answered_array::<i32, OffsetsPartition>("partitions", &Kind::Fixed(4))],
);

pub const ALTER_OFFSETS: Schema = Schema::new(
    "AlterShareGroupOffsetsRequest",
    &[text("group_id"), answered_array::<AlteredTopic, Outcome>("topics", &Kind::Struct(&ALTERED_TOPIC))],
);

const ALTERED_TOPIC: Schema = Schema::new(
    "Topic",
    &[
        topic("topic_name"),
        answered_array::<AlteredPartition, Outcome>("partitions", &Kind::Struct(&ALTERED_PARTITION)),
    ],
);

const ALTERED_PARTITION: Schema =
    Schema::new("Partition", &[int32("partition_index"), int64("start_offset")]);

pub const DELETE_OFFSETS: Schema = Schema::new(
    "DeleteShareGroupOffsetsRequest",
    &[text("group_id"), answered_array::<DeletedTopic, Outcome>("topics", &Kind::Struct(&DELETED_TOPIC))],
);

const DELETED_TOPIC: Schema = Schema::new("Topic", &[topic("topic_name")]);
