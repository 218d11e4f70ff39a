//! Schemas of requests that describe partitions, disks and the quorum, and that move leaders and logs.

use kafka_protocol::messages::alter_replica_log_dirs_request::{AlterReplicaLogDir, AlterReplicaLogDirTopic};
use kafka_protocol::messages::alter_replica_log_dirs_response::AlterReplicaLogDirPartitionResult;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::describe_producers_response::PartitionResponse;
use kafka_protocol::messages::describe_transactions_response::TransactionState;
use kafka_protocol::messages::elect_leaders_response::PartitionResult;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::{
    ProducerId, TransactionalId, describe_producers_request, describe_quorum_request,
    describe_quorum_response, describe_topic_partitions_request, elect_leaders_request,
};
use kafka_protocol::protocol::StrBytes;

use super::schema::{Field, Kind, Schema, answered_array, array, int8, int32, int64, text};

pub const DESCRIBE_LOG_DIRS: Schema = Schema::new(
    "DescribeLogDirsRequest",
    &[array::<DescribableLogDirTopic>("topics", &Kind::Struct(&LOG_DIR_TOPIC)).nullable()],
);

const LOG_DIR_TOPIC: Schema =
    Schema::new("DescribableLogDirTopic", &[text("topic"), array::<i32>("partitions", &Kind::Fixed(4))]);

pub const ALTER_REPLICA_LOG_DIRS: Schema = Schema::new(
    "AlterReplicaLogDirsRequest",
    &[array::<AlterReplicaLogDir>("dirs", &Kind::Struct(&ALTERED_DIR))],
);

const ALTERED_DIR: Schema = Schema::new(
    "AlterReplicaLogDir",
    &[text("path"), array::<AlterReplicaLogDirTopic>("topics", &Kind::Struct(&ALTERED_DIR_TOPIC))],
);

const ALTERED_DIR_TOPIC: Schema = Schema::new(
    "AlterReplicaLogDirTopic",
    &[text("name"), answered_array::<i32, AlterReplicaLogDirPartitionResult>("partitions", &Kind::Fixed(4))],
);

pub const ELECT_LEADERS: Schema = Schema::new(
    "ElectLeadersRequest",
    &[
        int8("election_type").since(1),
        array::<elect_leaders_request::TopicPartitions>("topic_partitions", &Kind::Struct(&ELECTED_TOPIC))
            .nullable(),
        int32("timeout_ms"),
    ],
);

const ELECTED_TOPIC: Schema = Schema::new(
    "TopicPartitions",
    &[text("topic"), answered_array::<i32, PartitionResult>("partitions", &Kind::Fixed(4))],
);

pub const DESCRIBE_QUORUM: Schema = Schema::new(
    "DescribeQuorumRequest",
    &[array::<describe_quorum_request::TopicData>("topics", &Kind::Struct(&QUORUM_TOPIC))],
);

const QUORUM_TOPIC: Schema = Schema::new(
    "TopicData",
    &[
        text("topic_name"),
        answered_array::<describe_quorum_request::PartitionData, describe_quorum_response::PartitionData>(
            "partitions",
            &Kind::Struct(&QUORUM_PARTITION),
        ),
    ],
);

const QUORUM_PARTITION: Schema = Schema::new("PartitionData", &[int32("partition_index")]);

pub const DESCRIBE_PRODUCERS: Schema = Schema::new(
    "DescribeProducersRequest",
    &[array::<describe_producers_request::TopicRequest>("topics", &Kind::Struct(&PRODUCERS_TOPIC))],
);

const PRODUCERS_TOPIC: Schema = Schema::new(
    "TopicRequest",
    &[text("name"), answered_array::<i32, PartitionResponse>("partition_indexes", &Kind::Fixed(4))],
);

pub const DESCRIBE_TOPIC_PARTITIONS: Schema = Schema::new(
    "DescribeTopicPartitionsRequest",
    &[
        array::<describe_topic_partitions_request::TopicRequest>("topics", &Kind::Struct(&PARTITIONS_TOPIC)),
        int32("response_partition_limit"),
        Field::new("cursor", Kind::OptionalStruct(&CURSOR)).nullable(),
    ],
);

const PARTITIONS_TOPIC: Schema = Schema::new("TopicRequest", &[text("name")]);

const CURSOR: Schema = Schema::new("Cursor", &[text("topic_name"), int32("partition_index")]);

pub const LIST_PARTITION_REASSIGNMENTS: Schema = Schema::new(
    "ListPartitionReassignmentsRequest",
    &[
        int32("timeout_ms"),
        array::<ListPartitionReassignmentsTopics>("topics", &Kind::Struct(&REASSIGNED_TOPIC)).nullable(),
    ],
);

const REASSIGNED_TOPIC: Schema = Schema::new(
    "ListPartitionReassignmentsTopics",
    &[text("name"), array::<i32>("partition_indexes", &Kind::Fixed(4))],
);

pub const LIST_TRANSACTIONS: Schema = Schema::new(
    "ListTransactionsRequest",
    &[
        array::<StrBytes>("state_filters", &Kind::Text),
        array::<ProducerId>("producer_id_filters", &Kind::Fixed(8)),
        int64("duration_filter").since(1),
        text("transactional_id_pattern").nullable().since(2),
    ],
);

pub const DESCRIBE_TRANSACTIONS: Schema = Schema::new(
    "DescribeTransactionsRequest",
    &[answered_array::<TransactionalId, TransactionState>("transactional_ids", &Kind::Text)],
);
