//! Decides whether a topic may begin to replicate through the store.

use std::collections::BTreeMap;

use helix_platform::config::topic::MIRROR;
use helix_platform::config::topic::via_store::{VIA_STORE, is_enabled};

use crate::broker::Broker;

impl Broker {
    /// Checks a change of a topic's configurations. One that leaves the setting on always passes, so a
    /// cluster that has lost its store can still change such topics. A mirror needs no store, so that a
    /// restore doesn't fail for a setting that only saves money.
    pub fn check_via_store(
        &self,
        before: &BTreeMap<String, String>,
        after: &BTreeMap<String, String>,
        is_internal: bool,
    ) -> Result<(), String> {
        let has_store =
            || self.tier().remote.exists() || self.health().view().stores.reports().any(|it| it.has_store);
        if is_enabled(before) || !is_enabled(after) {
            Ok(())
        } else if is_internal {
            Err(format!("{VIA_STORE} has no effect on an internal topic: leave it out"))
        } else if !has_store() && !after.contains_key(MIRROR) {
            Err(format!("{VIA_STORE} needs an object store: start all nodes with the same --remote-store"))
        } else {
            Ok(())
        }
    }
}
