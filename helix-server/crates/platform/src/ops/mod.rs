//! What operators see and do: metrics, health, logs, and forced elections.

pub mod conditions;
pub mod fatal;
pub mod http;
pub mod journal;
pub mod logging;
pub mod metrics;
pub mod readiness;
pub mod reports;
