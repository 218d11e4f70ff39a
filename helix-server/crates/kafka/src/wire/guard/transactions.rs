//! Schemas of the requests that change transactions.

use kafka_protocol::messages::add_partitions_to_txn_request::AddPartitionsToTxnTopic;
use kafka_protocol::messages::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnTopicResult,
};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use kafka_protocol::messages::write_txn_markers_response::WritableTxnMarkerPartitionResult;

use super::schema::{
    Kind, Schema, answered_array, array, boolean, int16, int32, int64, text, topics_by_id, uuid,
};

pub const ADD_PARTITIONS_TO_TXN: Schema = Schema::new(
    "AddPartitionsToTxnRequest",
    &[
        text("transactional_id"),
        int64("producer_id"),
        int16("producer_epoch"),
        answered_array::<AddPartitionsToTxnTopic, AddPartitionsToTxnTopicResult>(
            "topics",
            &Kind::Struct(&ADDED_TOPIC),
        ),
    ],
);

const ADDED_TOPIC: Schema = Schema::new(
    "AddPartitionsToTxnTopic",
    &[text("name"), answered_array::<i32, AddPartitionsToTxnPartitionResult>("partitions", &Kind::Fixed(4))],
);

pub const ADD_OFFSETS_TO_TXN: Schema = Schema::new(
    "AddOffsetsToTxnRequest",
    &[text("transactional_id"), int64("producer_id"), int16("producer_epoch"), text("group_id")],
);

pub const END_TXN: Schema = Schema::new(
    "EndTxnRequest",
    &[text("transactional_id"), int64("producer_id"), int16("producer_epoch"), boolean("committed")],
);

pub const WRITE_TXN_MARKERS: Schema =
    Schema::new("WriteTxnMarkersRequest", &[array::<WritableTxnMarker>("markers", &Kind::Struct(&MARKER))]);

const MARKER: Schema = Schema::new(
    "WritableTxnMarker",
    &[
        int64("producer_id"),
        int16("producer_epoch"),
        boolean("transaction_result"),
        array::<WritableTxnMarkerTopic>("topics", &Kind::Struct(&MARKER_TOPIC)),
        int32("coordinator_epoch"),
    ],
);

const MARKER_TOPIC: Schema = Schema::new(
    "WritableTxnMarkerTopic",
    &[
        text("name"),
        answered_array::<i32, WritableTxnMarkerPartitionResult>("partition_indexes", &Kind::Fixed(4)),
    ],
);

pub const TXN_OFFSET_COMMIT: Schema = Schema::new(
    "TxnOffsetCommitRequest",
    &[
        text("transactional_id"),
        text("group_id"),
        int64("producer_id"),
        int16("producer_epoch"),
        int32("generation_id_or_member_epoch").since(3),
        text("member_id").since(3),
        text("group_instance_id").nullable().since(3),
        array::<TxnOffsetCommitRequestTopic>("topics", &Kind::Struct(&COMMIT_TOPIC)).until(5),
        topics_by_id::<TxnOffsetCommitRequestTopic>(&Kind::Struct(&COMMIT_TOPIC)).since(6),
    ],
);

const COMMIT_TOPIC: Schema = Schema::new(
    "TxnOffsetCommitRequestTopic",
    &[
        text("name").until(5),
        uuid("topic_id").since(6),
        array::<TxnOffsetCommitRequestPartition>("partitions", &Kind::Struct(&COMMIT_PARTITION)),
    ],
);

const COMMIT_PARTITION: Schema = Schema::new(
    "TxnOffsetCommitRequestPartition",
    &[
        int32("partition_index"),
        int64("committed_offset"),
        int32("committed_leader_epoch").since(2),
        text("committed_metadata").nullable(),
    ],
);
