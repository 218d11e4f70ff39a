//! The settings of tiered topics.

use std::collections::BTreeMap;
use std::time::Duration;

use super::properties::BrokerConfig;
use super::topic::Draft;

pub(crate) const ENABLE: &str = "remote.storage.enable";
pub(crate) const STORE: &str = "helix.remote.store";
pub(crate) const STORE_FORMS: &str =
    "write the store as s3://BUCKET/PREFIX or file:///FOLDER, without credentials";
const MAX_SEGMENT_BYTES: usize = 32 << 20;

/// The properties of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Remote {
    pub(crate) store: Option<String>,
    pub(crate) sweep_interval_ms: u64,
    pub(crate) upload_bytes_per_s: i64,
}

impl Default for Remote {
    fn default() -> Self {
        Self { store: None, sweep_interval_ms: 3_600_000, upload_bytes_per_s: i64::MAX }
    }
}

/// An empty text means no store.
pub(super) fn read_store(text: &str) -> Result<Option<String>, String> {
    match text.split_once("://") {
        None if text.is_empty() => return Ok(None),
        Some(("file", path)) if path.starts_with('/') => {}
        Some(("s3", path)) if !path.is_empty() && !path.contains(['@', '?']) => {}
        _ => return Err(STORE_FORMS.to_owned()),
    }
    Ok(Some(text.to_owned()))
}

impl BrokerConfig {
    pub(crate) const fn remote(&self) -> &Remote {
        &self.topic_defaults.remote
    }

    /// Uploads get this much memory, and reads from the store as much again.
    pub(crate) const fn tier_memory_bytes(&self) -> usize {
        if self.remote().store.is_some() { self.memory_bytes / 8 } else { 0 }
    }

    /// Local retention costs little, and a disk fills within minutes.
    pub(crate) fn trim_interval(&self) -> Duration {
        self.log_retention_check_interval().min(Duration::from_secs(30))
    }
}

/// The settings of a topic with `remote.storage.enable`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Tiering {
    pub(crate) is_paused: bool,
    pub(crate) local_ms: Option<u64>,
    pub(crate) local_bytes: Option<u64>,
    pub(crate) segment_bytes: u64,
    pub(crate) segment_ms: u64,
    pub(crate) compacts: bool,
}

pub(super) fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

impl Tiering {
    pub(crate) fn of(own: &BTreeMap<String, String>, broker: &BrokerConfig) -> Option<Self> {
        own.get(ENABLE).filter(|it| is_true(it))?;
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
pub(crate) fn check(
    own: &BTreeMap<String, String>,
    broker: &BrokerConfig,
    is_changed: impl Fn(&str) -> bool,
) -> Result<(), String> {
    let has_both = broker.remote().store.is_some() && Tiering::of(own, broker).is_some_and(|it| it.compacts);
    if has_both && [ENABLE, "cleanup.policy"].into_iter().any(is_changed) {
        return Err(format!(
            "a compacted topic can't be tiered: set {ENABLE}=false or cleanup.policy=delete"
        ));
    }
    Ok(())
}
