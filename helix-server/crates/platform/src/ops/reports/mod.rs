//! What nodes tell the commands and the console beyond Kafka's protocol, by feature.

pub mod compaction;
pub mod force_election;
pub mod losses;
pub mod mirror_fields;
pub mod missing_acls;
pub mod moves;
pub mod node_access;
pub mod recovery_plan;
pub mod share_offsets;
pub mod tier;
pub mod transactions;
pub mod via_store;
