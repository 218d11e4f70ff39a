//! What the parts of a running copier tell each other. They share one thread.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};
use std::rc::{Rc, Weak};

use tokio::sync::Notify;
use tokio::time::Instant;
use uuid::Uuid;

use super::topics::settings::Rules;
use crate::client::records::fetch_session::PartitionId;

const MAX_ERRORS: usize = 100;

/// What lanes may take from their source.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Gate {
    #[default]
    Open,
    /// For a standby: records over connections that are older than `copies`, and log starts that were seen
    /// before `deletions`. A check of the source began at these times.
    Checked { copies: Option<Instant>, deletions: Option<Instant> },
}

impl Gate {
    pub(crate) const CLOSED: Self = Self::Checked { copies: None, deletions: None };

    pub(super) fn allows_copies(self, connected: Instant) -> bool {
        !matches!(self, Self::Checked { copies, .. } if copies < Some(connected))
    }

    pub(super) fn allows_deletion(self, seen: Instant) -> bool {
        !matches!(self, Self::Checked { deletions, .. } if deletions < Some(seen))
    }
}

/// What a lane has found out about a mirror and its source, since the last failure.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum History {
    #[default]
    Unknown,
    /// No difference, as far as it can tell.
    Compared,
    Truncated,
}

#[derive(Default)]
pub(crate) struct Shared {
    /// By the id of the mirror. A mirror without rules is not copied.
    pub(super) rules: RefCell<HashMap<Uuid, Rules>>,
    /// The routes may be out of date.
    pub(super) outdated: Notify,
    pub(crate) gate: Cell<Gate>,
    /// A lane waits at the gate.
    pub(crate) check_due: Notify,
    /// By the id of the mirror. Each ends with its cursor.
    pub(super) histories: RefCell<HashMap<PartitionId, Weak<Cell<History>>>>,
    pub(crate) copied_bytes: Cell<u64>,
    /// What has failed since the command last took these.
    pub(crate) errors: RefCell<BTreeSet<String>>,
}

impl Shared {
    pub(super) fn history(&self, mirror: PartitionId) -> History {
        self.histories.borrow().get(&mirror).and_then(Weak::upgrade).map(|it| it.get()).unwrap_or_default()
    }

    pub(super) fn publish(&self, mirror: PartitionId, history: &Rc<Cell<History>>) {
        self.histories.borrow_mut().insert(mirror, Rc::downgrade(history));
    }

    /// A lane has a new connection to the source, which may have been restored meanwhile. Returns the time.
    pub(super) fn note_connection(&self) -> Instant {
        if self.gate.get() != Gate::Open {
            self.check_due.notify_one();
        }
        Instant::now()
    }

    pub(crate) fn report(&self, error: String) {
        let mut errors = self.errors.borrow_mut();
        if errors.len() < MAX_ERRORS {
            errors.insert(error);
        }
    }
}

pub(crate) fn now_ms() -> i64 {
    helix_platform::env::Env::real().unix_ms()
}
