//! What the members of the share group have in common.

use std::sync::atomic::AtomicBool;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::GroupId;
use parking_lot::Mutex;

use super::checker::ShareChecker;
use crate::two_loads::TOPICS;

pub(super) const GROUP: &str = "chaos-share";
pub(super) const TOPIC: &str = TOPICS[0];
/// The version of heartbeats, fetches and acknowledgements.
pub(super) const VERSION: i16 = 1;

pub(super) type Outcome<T = ()> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

#[derive(Default)]
pub(super) struct Shared {
    pub(super) bootstrap: String,
    /// The brokers have reported that they lack share groups.
    pub(super) is_unsupported: AtomicBool,
    pub(super) checker: Mutex<ShareChecker>,
    pub(super) last_error: Mutex<Option<String>>,
}

impl Shared {
    /// Errors are normal during faults, but the last one may explain missing records.
    pub(super) fn note<T>(&self, outcome: Outcome<T>) -> Option<T> {
        outcome.map_err(|error| *self.last_error.lock() = Some(error.to_string())).ok()
    }
}

pub(super) fn group_id() -> GroupId {
    GroupId(GROUP.into())
}

pub(super) fn check(what: &str, code: i16) -> Outcome {
    ResponseError::try_from_code(code).map_or(Ok(()), |error| Err(format!("{what} failed: {error}").into()))
}
