//! The settings of topics that replicate through the object store.

use std::collections::BTreeMap;
use std::time::Duration;

use super::tier::is_true;
use crate::config::properties::BrokerConfig;

pub const VIA_STORE: &str = "helix.replicate.via.store";

/// Shared objects get one of this many shares of `helix.memory.bytes`.
const MEMORY_SHARES: usize = 8;

pub fn is_enabled(of_topic: &BTreeMap<String, String>) -> bool {
    of_topic.get(VIA_STORE).is_some_and(|it| is_true(it))
}

impl BrokerConfig {
    /// How long a shared object gathers batches.
    pub fn shared_object_linger(&self) -> Duration {
        Duration::from_millis(self.shared_object_linger_ms.into())
    }

    /// The memory for shared objects that are being uploaded, or were downloaded.
    pub fn shared_object_memory_bytes(&self) -> usize {
        self.memory_bytes / MEMORY_SHARES
    }
}
