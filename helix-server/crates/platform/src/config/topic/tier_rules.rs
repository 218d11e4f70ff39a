//! What follows for tiering from the settings of a node and a topic.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Draft;
use super::tier::{ENABLE, Tiering, is_enabled};
use crate::config::properties::BrokerConfig;

const MAX_SEGMENT_BYTES: usize = 32 << 20;

impl BrokerConfig {
    /// Uploads get this much memory, and reads from the store as much again.
    pub const fn tier_memory_bytes(&self) -> usize {
        if self.remote_store.is_some() { self.memory_bytes / 8 } else { 0 }
    }

    /// Local retention costs little, and a disk fills within minutes.
    pub fn trim_interval(&self) -> Duration {
        self.log_retention_check_interval().clamp(Duration::from_millis(100), Duration::from_secs(30))
    }
}

impl Tiering {
    pub fn of(own: &BTreeMap<String, String>, broker: &BrokerConfig) -> Option<Self> {
        is_enabled(own).then_some(())?;
        let Draft { config, tiering, .. } = Draft::of(own, broker);
        Some(Self {
            segment_bytes: config.segment_bytes.min(MAX_SEGMENT_BYTES).min(broker.tier_memory_bytes()) as u64,
            segment_ms: config.compaction.segment_ms.unsigned_abs(),
            compacts: config.compacts,
            local_ms: tiering.local_ms.filter(|_| !tiering.is_paused),
            local_bytes: tiering.local_bytes.filter(|_| !tiering.is_paused),
            ..tiering
        })
    }
}

/// Refuses tiering together with compaction, if one `is_changed`. Without a store, tiering has no effect.
pub fn check(
    own: &BTreeMap<String, String>,
    broker: &BrokerConfig,
    is_changed: impl Fn(&str) -> bool,
) -> Result<(), String> {
    let has_both = broker.remote_store.is_some() && Tiering::of(own, broker).is_some_and(|it| it.compacts);
    if has_both && [ENABLE, "cleanup.policy"].into_iter().any(is_changed) {
        return Err(format!(
            "a compacted topic can't be tiered: set {ENABLE}=false or cleanup.policy=delete"
        ));
    }
    Ok(())
}
