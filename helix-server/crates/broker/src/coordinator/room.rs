//! A limit on state that clients create, which the coordinators of a node share.
//!
//! State is counted whether it fits or not, so stored state always loads. Only growth is refused.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::budget::{Budget, Permit};
use helix_platform::config::state_limits::Limit;
use helix_platform::log_limit::LogLimit;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Refused clients retry more often than this.
const REFUSING_FOR: Duration = Duration::from_mins(1);
/// A request for more than one in so many bytes of the limit may be refused although the room isn't full.
const LARGE_SHARE: usize = 64;

#[derive(Debug, Clone)]
pub struct Room {
    pub property: &'static str,
    pub budget: Budget,
    refusals: Arc<LogLimit>,
    last_refusal: Arc<Mutex<Option<Instant>>>,
}

impl Room {
    pub(super) fn new(limit: Limit) -> Self {
        Self {
            property: limit.property,
            budget: Budget::new(limit.bytes),
            refusals: Arc::default(),
            last_refusal: Arc::default(),
        }
    }

    /// Whether clients are being refused because the room is nearly full, and not just for their own size.
    pub fn is_refusing(&self) -> bool {
        let is_recent = self.last_refusal.lock().is_some_and(|at| at.elapsed() < REFUSING_FOR);
        is_recent && self.used() >= self.budget.limit() / 2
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
        if fits {
            return true;
        }
        if used_bytes + growth.min(self.budget.limit() / LARGE_SHARE) > allowed_bytes {
            *self.last_refusal.lock() = Some(Instant::now());
        }
        if let Some(suppressed) = self.refusals.admit() {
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
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_room_is_refusing_while_it_is_full_and_clients_try() {
        let room = Room::new(Limit { property: "limit", bytes: 800 });
        let mut held = room.hold(500);
        assert!(!room.admits("huge", 200, 6) && !room.is_refusing());
        held.resize(590);
        assert!(room.admits("small", 10, 6) && !room.is_refusing());
        assert!(!room.admits("usual", 20, 6) && room.is_refusing());
        tokio::time::advance(REFUSING_FOR).await;
        assert!(!room.is_refusing());
        assert!(!room.admits("usual", 20, 6));
        drop(held);
        assert!(!room.is_refusing());
    }
}
