//! Schemas of requests about the cluster and the connection, and of the request header.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;

use super::schema::{
    Field, Kind, Schema, answered_array, array, boolean, int8, int16, int32, int64, text, uuid,
};

/// Versions 1 and 2; the client id keeps its 16-bit length in both.
pub(super) const REQUEST_HEADER: Schema = Schema::new(
    "RequestHeader",
    &[
        int16("request_api_key"),
        int16("request_api_version"),
        int32("correlation_id"),
        Field::new("client_id", Kind::OldText).nullable(),
    ],
);

pub const API_VERSIONS: Schema = Schema::new(
    "ApiVersionsRequest",
    &[
        text("client_software_name").since(3),
        text("client_software_version").since(3),
        text("cluster_id").nullable().since(5),
        int32("node_id").since(5),
    ],
);

pub const METADATA: Schema = Schema::new(
    "MetadataRequest",
    &[
        array::<MetadataRequestTopic>("topics", &Kind::Struct(&METADATA_TOPIC)).nullable(),
        boolean("allow_auto_topic_creation").since(4),
        boolean("include_cluster_authorized_operations").since(8).until(10),
        boolean("include_topic_authorized_operations").since(8),
    ],
);

const METADATA_TOPIC: Schema =
    Schema::new("MetadataRequestTopic", &[uuid("topic_id").since(10), text("name").nullable()]);

pub const UPDATE_FEATURES: Schema = Schema::new(
    "UpdateFeaturesRequest",
    &[
        int32("timeout_ms"),
        answered_array::<FeatureUpdateKey, UpdatableFeatureResult>(
            "feature_updates",
            &Kind::Struct(&FEATURE_UPDATE),
        ),
        boolean("validate_only").since(1),
    ],
);

const FEATURE_UPDATE: Schema = Schema::new(
    "FeatureUpdateKey",
    &[
        text("feature"),
        int16("max_version_level"),
        boolean("allow_downgrade").until(0),
        int8("upgrade_type").since(1),
    ],
);

pub const INIT_PRODUCER_ID: Schema = Schema::new(
    "InitProducerIdRequest",
    &[
        text("transactional_id").nullable(),
        int32("transaction_timeout_ms"),
        int64("producer_id").since(3),
        int16("producer_epoch").since(3),
    ],
);

pub const DESCRIBE_CLUSTER: Schema = Schema::new(
    "DescribeClusterRequest",
    &[
        boolean("include_cluster_authorized_operations"),
        int8("endpoint_type").since(1),
        boolean("include_fenced_brokers").since(2),
    ],
);

pub const ALTER_PARTITION_REASSIGNMENTS: Schema = Schema::new(
    "AlterPartitionReassignmentsRequest",
    &[
        int32("timeout_ms"),
        boolean("allow_replication_factor_change").since(1),
        answered_array::<ReassignableTopic, ReassignableTopicResponse>(
            "topics",
            &Kind::Struct(&REASSIGNABLE_TOPIC),
        ),
    ],
);

const REASSIGNABLE_TOPIC: Schema = Schema::new(
    "ReassignableTopic",
    &[
        text("name"),
        answered_array::<ReassignablePartition, ReassignablePartitionResponse>(
            "partitions",
            &Kind::Struct(&REASSIGNABLE_PARTITION),
        ),
    ],
);

const REASSIGNABLE_PARTITION: Schema = Schema::new(
    "ReassignablePartition",
    &[int32("partition_index"), array::<i32>("replicas", &Kind::Fixed(4)).nullable()],
);

pub const UNREGISTER_BROKER: Schema = Schema::new("UnregisterBrokerRequest", &[int32("broker_id")]);
