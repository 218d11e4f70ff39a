//! A limit on state that clients create, which the coordinators of a node share.
//!
//! State is counted whether it fits or not, so stored state always loads. Only growth is refused.

use std::sync::Arc;

use helix_platform::budget::{Budget, Permit};
use helix_platform::config::state_limits::Limit;
use helix_platform::log_limit::LogLimit;

#[derive(Debug, Clone)]
pub(super) struct Room {
    pub(super) property: &'static str,
    pub(super) budget: Budget,
    refusals: Arc<LogLimit>,
}

impl Room {
    pub(super) fn new(limit: Limit) -> Self {
        Self { property: limit.property, budget: Budget::new(limit.bytes), refusals: Arc::default() }
    }

    /// Counts these bytes until the permit is dropped.
    pub(super) fn hold(&self, bytes: usize) -> Permit {
        self.budget.overdraw(bytes)
    }

    pub(super) fn used(&self) -> usize {
        self.budget.used()
    }

    /// Whether `growth` more bytes stay within so many eighths of the limit. If not, the log says so, because
    /// most responses have no message.
    pub(super) fn admits(&self, id: &str, growth: usize, eighths: usize) -> bool {
        self.admits_above(self.used(), id, growth, eighths)
    }

    /// The same for a limit that each id has to itself.
    pub(super) fn admits_above(&self, used_bytes: usize, id: &str, growth: usize, eighths: usize) -> bool {
        let allowed_bytes = self.budget.limit() / 8 * eighths;
        let fits = growth == 0 || used_bytes.saturating_add(growth) <= allowed_bytes;
        if !fits && let Some(suppressed) = self.refusals.admit() {
            let (id, property) = (format!("{id:.200}"), self.property);
            tracing::warn!(
                id,
                used_bytes,
                wanted_bytes = growth,
                allowed_bytes,
                suppressed,
                "a coordinator has refused more state: raise {property}"
            );
        }
        fits
    }
}
