//! What all threads of the transactional load share.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::checker::Checker;

/// Some faults are shorter than this, so that transactions survive them, and some longer.
pub(super) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(6);
/// How long a client may take for one step.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a step has failed. Faults cause many such errors, and the checker decides whether they did harm.
pub(super) type Failure = Box<dyn Error + Send + Sync>;

/// A request to some threads to end.
#[derive(Default)]
pub(super) struct Stop(AtomicBool);

impl Stop {
    pub(super) fn request(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_requested(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
pub(super) struct Shared {
    pub(super) bootstrap: String,
    pub(super) checker: Mutex<Checker>,
    /// By worker, its commits so far.
    pub(super) commits: Mutex<BTreeMap<String, u64>>,
    pub(super) stop_inputs: Stop,
    pub(super) stop_mishaps: Stop,
    pub(super) stop_workers: Stop,
    pub(super) stop_readers: Stop,
}
