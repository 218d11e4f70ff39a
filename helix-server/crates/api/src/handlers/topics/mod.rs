//! The APIs about topics, including Metadata, CreatePartitions and DeleteRecords.

pub(super) mod attachments;
pub(super) mod create_partitions;
pub(super) mod create_topics;
pub(super) mod delete_records;
pub(super) mod delete_topics;
pub(super) mod describe_topic_partitions;
pub(super) mod gaps;
pub(super) mod metadata;
pub(super) mod mirrors;
mod mutation_quota;
pub(crate) mod names;
mod partition_state;
