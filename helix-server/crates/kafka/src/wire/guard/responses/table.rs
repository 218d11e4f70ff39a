//! Schemas of the responses that the commands and the console read, in all versions of the decoder.

use kafka_protocol::messages;
use kafka_protocol::protocol::StrBytes;

use super::decode::Guarded;
use super::samples::ResponseCheck;
use crate::wire::guard::schema::{
    Field, Kind, Schema, array, blob, boolean, int8, int16, int32, int64, text, topic, uuid,
};

const fn int32s(name: &'static str) -> Field {
    array::<i32>(name, &Kind::Fixed(4))
}

const fn texts(name: &'static str) -> Field {
    array::<StrBytes>(name, &Kind::Text)
}

macro_rules! schema {
    ($name:expr, $fields:tt $(tagged $tagged:tt)?) => { &Schema::new($name, &$fields)$(.tagged(&$tagged))? };
}

/// An embedded structure.
macro_rules! one {
    ($name:literal, $($fields:tt)+) => { Field::new($name, Kind::Struct(schema!($name, $($fields)+))) };
}

/// An array of structures, with the type into which each is decoded.
macro_rules! many {
    ($name:literal, $decoded:ident, $($fields:tt)+) => {
        array::<types::$decoded>($name, &Kind::Struct(schema!($name, $($fields)+)))
    };
}

macro_rules! responses {
    ($($request:ident, $types:ident: $fields:tt $(tagged $tagged:tt)?;)+) => {
        $(impl Guarded for messages::$request {
            const RESPONSE: &'static Schema = {
                #[allow(unused_imports, reason = "not every response has an array")]
                use messages::$types as types;
                schema!(stringify!($types), $fields $(tagged $tagged)?)
            };
        })+

        /// Every response that has a schema.
        pub const RESPONSE_CHECKS: &[ResponseCheck] = &[$(ResponseCheck::of::<messages::$request>()),+];
    };
}

responses! {
    AlterClientQuotasRequest, alter_client_quotas_response: [
        int32("throttle_time_ms"),
        many!("entries", EntryData, [
            int16("error_code"), text("error_message").nullable(),
            many!("entity", EntityData, [text("entity_type"), text("entity_name").nullable()]),
        ]),
    ];
    AlterPartitionReassignmentsRequest, alter_partition_reassignments_response: [
        int32("throttle_time_ms"), boolean("allow_replication_factor_change").since(1), int16("error_code"),
        text("error_message").nullable(),
        many!("responses", ReassignableTopicResponse, [
            topic("name"),
            many!("partitions", ReassignablePartitionResponse, [
                int32("partition_index"), int16("error_code"), text("error_message").nullable(),
            ]),
        ]),
    ];
    AlterUserScramCredentialsRequest, alter_user_scram_credentials_response: [
        int32("throttle_time_ms"),
        many!("results", AlterUserScramCredentialsResult, [
            text("user"), int16("error_code"), text("error_message").nullable(),
        ]),
    ];
    ApiVersionsRequest, api_versions_response: [
        int16("error_code"),
        many!("api_keys", ApiVersion, [int16("api_key"), int16("min_version"), int16("max_version")]),
        int32("throttle_time_ms").since(1),
    ] tagged [
        (0, many!("supported_features", SupportedFeatureKey, [
            text("name").since(3), int16("min_version").since(3), int16("max_version").since(3),
        ])),
        (1, int64("finalized_features_epoch")),
        (2, many!("finalized_features", FinalizedFeatureKey, [
            text("name").since(3), int16("max_version_level").since(3), int16("min_version_level").since(3),
        ])),
        (3, boolean("zk_migration_ready")),
    ];
    ConsumerGroupDescribeRequest, consumer_group_describe_response: [
        int32("throttle_time_ms"),
        many!("groups", DescribedGroup, [
            int16("error_code"), text("error_message").nullable(), text("group_id"), text("group_state"),
            int32("group_epoch"), int32("assignment_epoch"), text("assignor_name"),
            many!("members", Member, [
                text("member_id"), text("instance_id").nullable(), text("rack_id").nullable(),
                int32("member_epoch"), text("client_id"), text("client_host"),
                texts("subscribed_topic_names"), text("subscribed_topic_regex").nullable(),
                one!("assignment", [
                    many!("topic_partitions", TopicPartitions, [
                        uuid("topic_id"), topic("topic_name"), int32s("partitions"),
                    ]),
                ]),
                one!("target_assignment", [
                    many!("topic_partitions", TopicPartitions, [
                        uuid("topic_id"), topic("topic_name"), int32s("partitions"),
                    ]),
                ]),
                int8("member_type").since(1),
            ]),
            int32("authorized_operations"),
        ]),
    ];
    CreateAclsRequest, create_acls_response: [
        int32("throttle_time_ms"),
        many!("results", AclCreationResult, [int16("error_code"), text("error_message").nullable()]),
    ];
    CreatePartitionsRequest, create_partitions_response: [
        int32("throttle_time_ms"),
        many!("results", CreatePartitionsTopicResult, [
            topic("name"), int16("error_code"), text("error_message").nullable(),
        ]),
    ];
    CreateTopicsRequest, create_topics_response: [
        int32("throttle_time_ms"),
        many!("topics", CreatableTopicResult, [
            topic("name"), uuid("topic_id").since(7), int16("error_code"), text("error_message").nullable(),
            int32("num_partitions").since(5), int16("replication_factor").since(5),
            many!("configs", CreatableTopicConfigs, [
                text("name"), text("value").nullable(), boolean("read_only"), int8("config_source"),
                boolean("is_sensitive"),
            ]).nullable().since(5),
        ] tagged [
            (0, int16("topic_config_error_code")),
        ]),
    ];
    DeleteAclsRequest, delete_acls_response: [
        int32("throttle_time_ms"),
        many!("filter_results", DeleteAclsFilterResult, [
            int16("error_code"), text("error_message").nullable(),
            many!("matching_acls", DeleteAclsMatchingAcl, [
                int16("error_code"), text("error_message").nullable(), int8("resource_type"),
                text("resource_name"), int8("pattern_type"), text("principal"), text("host"),
                int8("operation"), int8("permission_type"),
            ]),
        ]),
    ];
    DeleteGroupsRequest, delete_groups_response: [
        int32("throttle_time_ms"),
        many!("results", DeletableGroupResult, [
            text("group_id"), int16("error_code"), text("error_message").nullable().since(3),
        ]),
    ];
    DeleteRecordsRequest, delete_records_response: [
        int32("throttle_time_ms"),
        many!("topics", DeleteRecordsTopicResult, [
            topic("name"),
            many!("partitions", DeleteRecordsPartitionResult, [
                int32("partition_index"), int64("low_watermark"), int16("error_code"),
            ]),
        ]),
    ];
    DeleteTopicsRequest, delete_topics_response: [
        int32("throttle_time_ms"),
        many!("responses", DeletableTopicResult, [
            topic("name").nullable(), uuid("topic_id").since(6), int16("error_code"),
            text("error_message").nullable().since(5),
        ]),
    ];
    DescribeAclsRequest, describe_acls_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
        many!("resources", DescribeAclsResource, [
            int8("resource_type"), text("resource_name"), int8("pattern_type"),
            many!("acls", AclDescription, [
                text("principal"), text("host"), int8("operation"), int8("permission_type"),
            ]),
        ]),
    ];
    DescribeClientQuotasRequest, describe_client_quotas_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
        many!("entries", EntryData, [
            many!("entity", EntityData, [text("entity_type"), text("entity_name").nullable()]),
            many!("values", ValueData, [text("key"), int64("value")]),
        ]).nullable(),
    ];
    DescribeClusterRequest, describe_cluster_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
        int8("endpoint_type").since(1), text("cluster_id"), int32("controller_id"),
        many!("brokers", DescribeClusterBroker, [
            int32("broker_id"), text("host"), int32("port"), text("rack").nullable(),
            boolean("is_fenced").since(2),
        ]),
        int32("cluster_authorized_operations"),
    ];
    DescribeConfigsRequest, describe_configs_response: [
        int32("throttle_time_ms"),
        many!("results", DescribeConfigsResult, [
            int16("error_code"), text("error_message").nullable(), int8("resource_type"),
            text("resource_name"),
            many!("configs", DescribeConfigsResourceResult, [
                text("name"), text("value").nullable(), boolean("read_only"), int8("config_source"),
                boolean("is_sensitive"),
                many!("synonyms", DescribeConfigsSynonym, [
                    text("name"), text("value").nullable(), int8("source"),
                ]),
                int8("config_type").since(3), text("documentation").nullable().since(3),
            ]),
        ]),
    ];
    DescribeGroupsRequest, describe_groups_response: [
        int32("throttle_time_ms").since(1),
        many!("groups", DescribedGroup, [
            int16("error_code"), text("error_message").nullable().since(6), text("group_id"),
            text("group_state"), text("protocol_type"), text("protocol_data"),
            many!("members", DescribedGroupMember, [
                text("member_id"), text("group_instance_id").nullable().since(4), text("client_id"),
                text("client_host"), blob("member_metadata"), blob("member_assignment"),
            ]),
            int32("authorized_operations").since(3),
        ]),
    ];
    DescribeLogDirsRequest, describe_log_dirs_response: [
        int32("throttle_time_ms"), int16("error_code").since(3),
        many!("results", DescribeLogDirsResult, [
            int16("error_code"), text("log_dir"),
            many!("topics", DescribeLogDirsTopic, [
                topic("name"),
                many!("partitions", DescribeLogDirsPartition, [
                    int32("partition_index"), int64("partition_size"), int64("offset_lag"),
                    boolean("is_future_key"),
                ]),
            ]),
            int64("total_bytes").since(4), int64("usable_bytes").since(4), boolean("is_cordoned").since(5),
        ]),
    ];
    DescribeProducersRequest, describe_producers_response: [
        int32("throttle_time_ms"),
        many!("topics", TopicResponse, [
            topic("name"),
            many!("partitions", PartitionResponse, [
                int32("partition_index"), int16("error_code"), text("error_message").nullable(),
                many!("active_producers", ProducerState, [
                    int64("producer_id"), int32("producer_epoch"), int32("last_sequence"),
                    int64("last_timestamp"), int32("coordinator_epoch"), int64("current_txn_start_offset"),
                ]),
            ]),
        ]),
    ];
    DescribeQuorumRequest, describe_quorum_response: [
        int16("error_code"), text("error_message").nullable().since(2),
        many!("topics", TopicData, [
            topic("topic_name"),
            many!("partitions", PartitionData, [
                int32("partition_index"), int16("error_code"), text("error_message").nullable().since(2),
                int32("leader_id"), int32("leader_epoch"), int64("high_watermark"),
                many!("current_voters", ReplicaState, [
                    int32("replica_id"), uuid("replica_directory_id").since(2), int64("log_end_offset"),
                    int64("last_fetch_timestamp").since(1), int64("last_caught_up_timestamp").since(1),
                ]),
                many!("observers", ReplicaState, [
                    int32("replica_id"), uuid("replica_directory_id").since(2), int64("log_end_offset"),
                    int64("last_fetch_timestamp").since(1), int64("last_caught_up_timestamp").since(1),
                ]),
            ]),
        ]),
        many!("nodes", Node, [
            int32("node_id"),
            many!("listeners", Listener, [text("name"), text("host"), int16("port")]),
        ]).since(2),
    ];
    DescribeTransactionsRequest, describe_transactions_response: [
        int32("throttle_time_ms"),
        many!("transaction_states", TransactionState, [
            int16("error_code"), text("transactional_id"), text("transaction_state"),
            int32("transaction_timeout_ms"), int64("transaction_start_time_ms"), int64("producer_id"),
            int16("producer_epoch"),
            many!("topics", TopicData, [topic("topic"), int32s("partitions")]),
        ]),
    ];
    DescribeUserScramCredentialsRequest, describe_user_scram_credentials_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
        many!("results", DescribeUserScramCredentialsResult, [
            text("user"), int16("error_code"), text("error_message").nullable(),
            many!("credential_infos", CredentialInfo, [int8("mechanism"), int32("iterations")]),
        ]),
    ];
    ElectLeadersRequest, elect_leaders_response: [
        int32("throttle_time_ms"), int16("error_code").since(1),
        many!("replica_election_results", ReplicaElectionResult, [
            topic("topic"),
            many!("partition_result", PartitionResult, [
                int32("partition_id"), int16("error_code"), text("error_message").nullable(),
            ]),
        ]),
    ];
    FetchRequest, fetch_response: [
        int32("throttle_time_ms"), int16("error_code").since(7), int32("session_id").since(7),
        many!("responses", FetchableTopicResponse, [
            topic("topic").until(12), uuid("topic_id").since(13),
            many!("partitions", PartitionData, [
                int32("partition_index"), int16("error_code"), int64("high_watermark"),
                int64("last_stable_offset"), int64("log_start_offset").since(5),
                many!("aborted_transactions", AbortedTransaction, [
                    int64("producer_id"), int64("first_offset"),
                ]).nullable(),
                int32("preferred_read_replica").since(11), blob("records").nullable(),
            ] tagged [
                (0, one!("diverging_epoch", [int32("epoch").since(12), int64("end_offset").since(12)])),
                (1, one!("current_leader", [int32("leader_id").since(12), int32("leader_epoch").since(12)])),
                (2, one!("snapshot_id", [int64("end_offset"), int32("epoch")])),
            ]),
        ]),
    ] tagged [
        (0, many!("node_endpoints", NodeEndpoint, [
            int32("node_id"), text("host"), int32("port"), text("rack").nullable(),
        ]).since(16)),
    ];
    FindCoordinatorRequest, find_coordinator_response: [
        int32("throttle_time_ms").since(1), int16("error_code").until(3),
        text("error_message").nullable().since(1).until(3), int32("node_id").until(3), text("host").until(3),
        int32("port").until(3),
        many!("coordinators", Coordinator, [
            text("key"), int32("node_id"), text("host"), int32("port"), int16("error_code"),
            text("error_message").nullable(),
        ]).since(4),
    ];
    HeartbeatRequest, heartbeat_response: [int32("throttle_time_ms").since(1), int16("error_code")];
    IncrementalAlterConfigsRequest, incremental_alter_configs_response: [
        int32("throttle_time_ms"),
        many!("responses", AlterConfigsResourceResponse, [
            int16("error_code"), text("error_message").nullable(), int8("resource_type"),
            text("resource_name"),
        ]),
    ];
    InitProducerIdRequest, init_producer_id_response: [
        int32("throttle_time_ms"), int16("error_code"), int64("producer_id"), int16("producer_epoch"),
        int64("ongoing_txn_producer_id").since(6), int16("ongoing_txn_producer_epoch").since(6),
    ];
    JoinGroupRequest, join_group_response: [
        int32("throttle_time_ms").since(2), int16("error_code"), int32("generation_id"),
        text("protocol_type").nullable().since(7), text("protocol_name").nullable(), text("leader"),
        boolean("skip_assignment").since(9), text("member_id"),
        many!("members", JoinGroupResponseMember, [
            text("member_id"), text("group_instance_id").nullable().since(5), blob("metadata"),
        ]),
    ];
    LeaveGroupRequest, leave_group_response: [
        int32("throttle_time_ms").since(1), int16("error_code"),
        many!("members", MemberResponse, [
            text("member_id"), text("group_instance_id").nullable(), int16("error_code"),
        ]).since(3),
    ];
    ListConfigResourcesRequest, list_config_resources_response: [
        int32("throttle_time_ms"), int16("error_code"),
        many!("config_resources", ConfigResource, [text("resource_name"), int8("resource_type").since(1)]),
    ];
    ListGroupsRequest, list_groups_response: [
        int32("throttle_time_ms").since(1), int16("error_code"),
        many!("groups", ListedGroup, [
            text("group_id"), text("protocol_type"), text("group_state").since(4),
            text("group_type").since(5),
        ]),
    ];
    ListOffsetsRequest, list_offsets_response: [
        int32("throttle_time_ms").since(2),
        many!("topics", ListOffsetsTopicResponse, [
            topic("name"),
            many!("partitions", ListOffsetsPartitionResponse, [
                int32("partition_index"), int16("error_code"), int64("timestamp"), int64("offset"),
                int32("leader_epoch").since(4),
            ]),
        ]),
    ];
    ListPartitionReassignmentsRequest, list_partition_reassignments_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
        many!("topics", OngoingTopicReassignment, [
            topic("name"),
            many!("partitions", OngoingPartitionReassignment, [
                int32("partition_index"), int32s("replicas"), int32s("adding_replicas"),
                int32s("removing_replicas"),
            ]),
        ]),
    ];
    ListTransactionsRequest, list_transactions_response: [
        int32("throttle_time_ms"), int16("error_code"), texts("unknown_state_filters"),
        many!("transaction_states", TransactionState, [
            text("transactional_id"), int64("producer_id"), text("transaction_state"),
        ]),
    ];
    MetadataRequest, metadata_response: [
        int32("throttle_time_ms").since(3),
        many!("brokers", MetadataResponseBroker, [
            int32("node_id"), text("host"), int32("port"), text("rack").nullable().since(1),
        ]),
        text("cluster_id").nullable().since(2), int32("controller_id").since(1),
        many!("topics", MetadataResponseTopic, [
            int16("error_code"), topic("name").nullable(), uuid("topic_id").since(10),
            boolean("is_internal").since(1),
            many!("partitions", MetadataResponsePartition, [
                int16("error_code"), int32("partition_index"), int32("leader_id"),
                int32("leader_epoch").since(7), int32s("replica_nodes"), int32s("isr_nodes"),
                int32s("offline_replicas").since(5),
            ]),
            int32("topic_authorized_operations").since(8),
        ]),
        int32("cluster_authorized_operations").since(8).until(10), int16("error_code").since(13),
    ];
    OffsetCommitRequest, offset_commit_response: [
        int32("throttle_time_ms").since(3),
        many!("topics", OffsetCommitResponseTopic, [
            topic("name").until(9), uuid("topic_id").since(10),
            many!("partitions", OffsetCommitResponsePartition, [
                int32("partition_index"), int16("error_code"),
            ]),
        ]),
    ];
    OffsetDeleteRequest, offset_delete_response: [
        int16("error_code"), int32("throttle_time_ms"),
        many!("topics", OffsetDeleteResponseTopic, [
            topic("name"),
            many!("partitions", OffsetDeleteResponsePartition, [
                int32("partition_index"), int16("error_code"),
            ]),
        ]),
    ];
    OffsetFetchRequest, offset_fetch_response: [
        int32("throttle_time_ms").since(3),
        many!("topics", OffsetFetchResponseTopic, [
            topic("name"),
            many!("partitions", OffsetFetchResponsePartition, [
                int32("partition_index"), int64("committed_offset"), int32("committed_leader_epoch").since(5),
                text("metadata").nullable(), int16("error_code"),
            ]),
        ]).until(7),
        int16("error_code").since(2).until(7),
        many!("groups", OffsetFetchResponseGroup, [
            text("group_id"),
            many!("topics", OffsetFetchResponseTopics, [
                topic("name").until(9), uuid("topic_id").since(10),
                many!("partitions", OffsetFetchResponsePartitions, [
                    int32("partition_index"), int64("committed_offset"), int32("committed_leader_epoch"),
                    text("metadata").nullable(), int16("error_code"),
                ]),
            ]),
            int16("error_code"),
        ]).since(8),
    ];
    OffsetForLeaderEpochRequest, offset_for_leader_epoch_response: [
        int32("throttle_time_ms"),
        many!("topics", OffsetForLeaderTopicResult, [
            topic("topic"),
            many!("partitions", EpochEndOffset, [
                int16("error_code"), int32("partition"), int32("leader_epoch"), int64("end_offset"),
            ]),
        ]),
    ];
    ProduceRequest, produce_response: [
        many!("responses", TopicProduceResponse, [
            topic("name").until(12), uuid("topic_id").since(13),
            many!("partition_responses", PartitionProduceResponse, [
                int32("index"), int16("error_code"), int64("base_offset"), int64("log_append_time_ms"),
                int64("log_start_offset").since(5),
                many!("record_errors", BatchIndexAndErrorMessage, [
                    int32("batch_index"), text("batch_index_error_message").nullable(),
                ]).since(8),
                text("error_message").nullable().since(8),
            ] tagged [
                (0, one!("current_leader", [int32("leader_id"), int32("leader_epoch")]).since(10)),
            ]),
        ]),
        int32("throttle_time_ms"),
    ] tagged [
        (0, many!("node_endpoints", NodeEndpoint, [
            int32("node_id"), text("host"), int32("port"), text("rack").nullable(),
        ]).since(10)),
    ];
    SaslAuthenticateRequest, sasl_authenticate_response: [
        int16("error_code"), text("error_message").nullable(), blob("auth_bytes"),
        int64("session_lifetime_ms").since(1),
    ];
    SaslHandshakeRequest, sasl_handshake_response: [int16("error_code"), texts("mechanisms")];
    SyncGroupRequest, sync_group_response: [
        int32("throttle_time_ms").since(1), int16("error_code"), text("protocol_type").nullable().since(5),
        text("protocol_name").nullable().since(5), blob("assignment"),
    ];
    UnregisterBrokerRequest, unregister_broker_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
    ];
    UpdateFeaturesRequest, update_features_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
        many!("results", UpdatableFeatureResult, [
            text("feature"), int16("error_code"), text("error_message").nullable(),
        ]).until(1),
    ];
    WriteTxnMarkersRequest, write_txn_markers_response: [
        many!("markers", WritableTxnMarkerResult, [
            int64("producer_id"),
            many!("topics", WritableTxnMarkerTopicResult, [
                topic("name"),
                many!("partitions", WritableTxnMarkerPartitionResult, [
                    int32("partition_index"), int16("error_code"),
                ]),
            ]),
        ]),
    ];
    ShareGroupHeartbeatRequest, share_group_heartbeat_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
        text("member_id").nullable(), int32("member_epoch"), int32("heartbeat_interval_ms"),
        Field::new("assignment", Kind::OptionalStruct(schema!("assignment", [
            many!("topic_partitions", TopicPartitions, [uuid("topic_id"), int32s("partitions")]),
        ]))).nullable(),
    ];
    ShareGroupDescribeRequest, share_group_describe_response: [
        int32("throttle_time_ms"),
        many!("groups", DescribedGroup, [
            int16("error_code"), text("error_message").nullable(), text("group_id"), text("group_state"),
            int32("group_epoch"), int32("assignment_epoch"), text("assignor_name"),
            many!("members", Member, [
                text("member_id"), text("rack_id").nullable(), int32("member_epoch"), text("client_id"),
                text("client_host"), texts("subscribed_topic_names"),
                one!("assignment", [
                    many!("topic_partitions", TopicPartitions, [
                        uuid("topic_id"), topic("topic_name"), int32s("partitions"),
                    ]),
                ]),
            ]),
            int32("authorized_operations"),
        ]),
    ];
    ShareFetchRequest, share_fetch_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
        int32("acquisition_lock_timeout_ms"),
        many!("responses", ShareFetchableTopicResponse, [
            uuid("topic_id"),
            many!("partitions", PartitionData, [
                int32("partition_index"), int16("error_code"), text("error_message").nullable(),
                int16("acknowledge_error_code"), text("acknowledge_error_message").nullable(),
                one!("current_leader", [int32("leader_id"), int32("leader_epoch")]),
                blob("records").nullable(),
                many!("acquired_records", AcquiredRecords, [
                    int64("first_offset"), int64("last_offset"), int16("delivery_count"),
                ]),
            ]),
        ]),
        many!("node_endpoints", NodeEndpoint, [
            int32("node_id"), text("host"), int32("port"), text("rack").nullable(),
        ]),
    ];
    DescribeShareGroupOffsetsRequest, describe_share_group_offsets_response: [
        int32("throttle_time_ms"),
        many!("groups", DescribeShareGroupOffsetsResponseGroup, [
            text("group_id"),
            many!("topics", DescribeShareGroupOffsetsResponseTopic, [
                topic("topic_name"), uuid("topic_id"),
                many!("partitions", DescribeShareGroupOffsetsResponsePartition, [
                    int32("partition_index"), int64("start_offset"), int32("leader_epoch"),
                    int64("lag").since(1), int16("error_code"), text("error_message").nullable(),
                ]),
            ]),
            int16("error_code"), text("error_message").nullable(),
        ]),
    ];
    AlterShareGroupOffsetsRequest, alter_share_group_offsets_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
        many!("responses", AlterShareGroupOffsetsResponseTopic, [
            topic("topic_name"), uuid("topic_id"),
            many!("partitions", AlterShareGroupOffsetsResponsePartition, [
                int32("partition_index"), int16("error_code"), text("error_message").nullable(),
            ]),
        ]),
    ];
    DeleteShareGroupOffsetsRequest, delete_share_group_offsets_response: [
        int32("throttle_time_ms"), int16("error_code"), text("error_message").nullable(),
        many!("responses", DeleteShareGroupOffsetsResponseTopic, [
            topic("topic_name"), uuid("topic_id"), int16("error_code"), text("error_message").nullable(),
        ]),
    ];
}
