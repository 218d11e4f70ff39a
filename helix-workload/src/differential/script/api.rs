//! One API of the script.

use kafka_protocol::messages::ApiKey;

use super::super::case::Case;
use super::common::Timestamps;

/// An API that the script tests.
#[derive(Debug)]
pub(in super::super) struct Api {
    pub(super) key: ApiKey,
    /// The first version to test: a broker may list versions that it refuses.
    pub(in super::super) first: i16,
    /// Returns the cases for one version.
    pub(in super::super) cases: fn(i16, &Timestamps) -> Vec<Case>,
}

impl Api {
    pub(in super::super) fn name(&self) -> String {
        name(self.key)
    }
}

pub(super) const fn api(key: ApiKey, cases: fn(i16, &Timestamps) -> Vec<Case>) -> Api {
    Api { key, first: 0, cases }
}

/// The name of an API.
pub(in super::super) fn name(key: ApiKey) -> String {
    format!("{key:?}")
}
