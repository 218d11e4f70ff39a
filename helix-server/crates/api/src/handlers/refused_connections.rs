//! Remembers for the health check that the node has reached its limit of connections.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// A node counts as refusing connections for this long after the last one.
const REFUSING_FOR: Duration = Duration::from_secs(60);

/// Whether the node has turned clients away because all its connections were open.
#[derive(Debug, Default)]
pub struct RefusedConnections(Mutex<Option<Instant>>);

impl RefusedConnections {
    pub(crate) fn note(&self) {
        *self.0.lock() = Some(Instant::now());
    }

    pub fn are_recent(&self) -> bool {
        self.0.lock().is_some_and(|at| at.elapsed() < REFUSING_FOR)
    }
}
