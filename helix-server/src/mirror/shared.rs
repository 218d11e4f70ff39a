//! What the parts of a running copier tell each other. They share one thread.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeSet, HashMap};

use tokio::sync::Notify;
use uuid::Uuid;

use super::settings::Rules;

const MAX_ERRORS: usize = 100;

#[derive(Default)]
pub(crate) struct Shared {
    /// By the id of the mirror. A mirror without rules is not copied.
    pub(super) rules: RefCell<HashMap<Uuid, Rules>>,
    /// The routes may be out of date.
    pub(super) outdated: Notify,
    pub(crate) copied_bytes: Cell<u64>,
    /// What has failed since the command last took these.
    pub(crate) errors: RefCell<BTreeSet<String>>,
}

impl Shared {
    pub(crate) fn report(&self, error: String) {
        let mut errors = self.errors.borrow_mut();
        if errors.len() < MAX_ERRORS {
            errors.insert(error);
        }
    }
}

pub(crate) fn now_ms() -> i64 {
    crate::env::Env::real().unix_ms()
}
