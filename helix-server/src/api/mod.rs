//! The Kafka APIs: one file each, with a row in `table`. A connection looks up the row and starts the
//! request, which passes the guard and the decoder; its response leaves as chunks. Handlers are thin: they
//! validate the request, call the broker or a coordinator, and build the response.
#![allow(
    clippy::needless_pass_by_value,
    reason = "all handlers have the same signature, which passes the request by value"
)]

pub mod duplicates;
pub(crate) mod errors;
pub(crate) mod names;
pub mod produce_outline;
pub mod response_budget;
pub mod table;

mod acl_codec;
mod add_offsets_to_txn;
mod add_partitions_to_txn;
mod alter_client_quotas;
mod alter_configs;
mod alter_partition_reassignments;
mod alter_user_scram_credentials;
mod api_versions;
pub(crate) mod audit;
mod configs;
mod consumer_group_describe;
mod consumer_group_heartbeat;
mod context;
mod create_acls;
mod create_partitions;
mod create_topics;
mod delete_acls;
mod delete_groups;
mod delete_records;
mod delete_topics;
mod describe_acls;
mod describe_client_quotas;
mod describe_cluster;
mod describe_configs;
mod describe_groups;
mod describe_log_dirs;
mod describe_producers;
mod describe_quorum;
mod describe_topic_partitions;
mod describe_transactions;
mod describe_user_scram_credentials;
mod elect_leaders;
mod end_txn;
mod fetch;
mod fetch_encode;
mod fetch_plan;
mod find_coordinator;
mod group_configs;
mod heartbeat;
mod incremental_alter_configs;
mod init_producer_id;
mod join_group;
mod leader_endpoints;
mod leave_group;
mod list_config_resources;
mod list_groups;
mod list_offsets;
mod list_partition_reassignments;
mod list_transactions;
mod logger_configs;
mod metadata;
mod mirrors;
mod mutation_quota;
mod offset_commit;
mod offset_delete;
mod offset_fetch;
mod offset_for_leader_epoch;
mod operations;
mod partition_state;
mod permissions;
mod produce;
mod produce_check;
mod produce_copy;
mod produce_permission;
mod reading_pace;
mod request;
mod rights;
pub(crate) mod sasl_authenticate;
pub(crate) mod sasl_handshake;
mod schema_rules;
mod submit_valid;
mod sync_group;
pub(crate) mod throttle_time;
mod txn_offset_commit;
mod unregister_broker;
mod update_features;
mod write_txn_markers;

pub(crate) use alter_user_scram_credentials::code_of as scram_code;
pub(crate) use api_versions::unsupported as unsupported_api_versions;
pub use context::{Services, Session};
pub use produce::refused as refused_produce;
pub(crate) use produce::{note_refused, refused_for as refused_produce_for};
pub(crate) use reading_pace::ReadingPace;
pub use request::{DECODE_LIMITS, Outcome, Response};
pub(crate) use request::{PendingOutcome, Request, RequestError};
