//! Whether the node is ready, and for how long it has been.

use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// Time between two checks of [`ReadyClock::run`].
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Whether the node is ready for something: to serve clients, or to be stopped.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Readiness {
    /// Why it is not; empty if the node is ready.
    pub reasons: Vec<String>,
    /// What needs attention although the node is ready.
    pub warnings: Vec<String>,
}

impl Readiness {
    /// Ready, without warnings.
    #[cfg(test)]
    pub(crate) fn ready() -> Self {
        Self::default()
    }

    /// Not ready, for this reason.
    pub fn unready(reason: impl Into<String>) -> Self {
        Self { reasons: vec![reason.into()], warnings: Vec::new() }
    }

    /// Whether the node is ready.
    pub fn is_ready(&self) -> bool {
        self.reasons.is_empty()
    }
}

/// The reason why a node is not ready while it shuts down. Nodes of earlier releases give it too.
pub const STOPPING: &str = "stopping";

/// How far a node is with its stop. Other nodes ask for it, so variants are only appended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Turn {
    /// The node was not told to stop.
    #[default]
    Stays,
    /// The node was told to stop, and serves until it is its turn.
    Waits,
    /// The node has taken its turn.
    Stops,
}

/// Checks whether clients should use the node. It must not wait.
pub type ReadinessCheck = dyn Fn() -> Readiness + Send + Sync;

/// Measures for how long the node has been ready for clients, without a break and without warnings.
#[derive(Default)]
pub struct ReadyClock {
    readiness: OnceLock<Arc<ReadinessCheck>>,
    since: Mutex<Option<Instant>>,
    turn: Mutex<Turn>,
}

impl fmt::Debug for ReadyClock {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadyClock").field("since", &self.since).finish_non_exhaustive()
    }
}

impl ReadyClock {
    /// Sets the check. Until then, the node is starting.
    pub fn watch(&self, readiness: Arc<ReadinessCheck>) {
        // There is one check per node, so it is never set twice.
        let _set = self.readiness.set(readiness);
    }

    /// Checks the node now, and returns for how long all checks have found it ready.
    ///
    /// # Errors
    /// Says why the node is not ready, or what it warns about.
    pub fn check(&self) -> Result<Duration, String> {
        let now = self.readiness.get().map_or_else(|| Readiness::unready("starting"), |check| check());
        let trouble = now.reasons.into_iter().chain(now.warnings).next();
        let mut since = self.since.lock();
        match trouble {
            Some(reason) => {
                *since = None;
                Err(reason)
            }
            None => Ok(since.get_or_insert_with(Instant::now).elapsed()),
        }
    }

    pub fn turn(&self) -> Turn {
        *self.turn.lock()
    }

    pub fn set_turn(&self, turn: Turn) {
        *self.turn.lock() = turn;
    }

    /// Checks the node regularly, so that no longer break is missed.
    pub async fn run(&self) {
        loop {
            // Callers of `check` get the result.
            let _checked = self.check();
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_time_restarts_after_a_break_or_a_warning() {
        let clock = ReadyClock::default();
        assert_eq!(clock.check(), Err("starting".to_owned()));
        let readiness = Arc::new(Mutex::new(Readiness::ready()));
        let checked = Arc::clone(&readiness);
        clock.watch(Arc::new(move || checked.lock().clone()));
        let full = Readiness { warnings: vec!["the disk is full".to_owned()], ..Readiness::ready() };
        for trouble in [Readiness::unready("stopping"), full] {
            assert_eq!(clock.check(), Ok(Duration::ZERO));
            tokio::time::advance(Duration::from_secs(5)).await;
            assert_eq!(clock.check(), Ok(Duration::from_secs(5)));
            *readiness.lock() = trouble;
            assert!(clock.check().is_err());
            *readiness.lock() = Readiness::ready();
        }
    }
}
