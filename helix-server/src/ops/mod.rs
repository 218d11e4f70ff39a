//! What operators see and do: metrics, health, logs, and forced elections.

pub mod admin_client;
pub mod admin_socket;
pub mod compaction_report;
pub(crate) mod conditions;
pub(crate) mod connection_slots;
pub mod fatal;
pub mod force_election;
pub mod http;
pub mod https;
pub(crate) mod journal;
pub mod logging;
pub(crate) mod losses;
pub mod metrics;
pub(crate) mod mirror_fields;
pub mod missing_acls;
pub mod move_report;
pub(crate) mod node_access;
pub(crate) mod origin_check;
pub mod readiness;
pub(crate) mod recovery_plan;
pub(crate) mod share_offsets;
pub(crate) mod shared_traffic;
pub(crate) mod tier_report;
pub mod transaction_report;
