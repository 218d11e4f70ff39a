//! The APIs for nodes, log directories, moves, leaders and feature levels.

pub(super) mod alter_partition_reassignments;
pub(super) mod alter_replica_log_dirs;
pub(super) mod cordons;
pub(super) mod describe_cluster;
pub(super) mod describe_log_dirs;
pub(super) mod describe_quorum;
pub(super) mod elect_leaders;
pub(super) mod list_partition_reassignments;
pub(super) mod unregister_broker;
pub(super) mod update_features;
