//! The settings of tiered topics and restores.

use std::collections::BTreeMap;

use crate::levels::Level;

pub(crate) const ENABLE: &str = "remote.storage.enable";
pub(crate) const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
pub(crate) const RECOVER_WITHOUT_HISTORY: &str = "helix.recover.without.history";
pub(crate) const STORE: &str = "helix.remote.store";
pub(crate) const STANDBY_OF: &str = "helix.standby.of";
pub(crate) const RESTORED_FROM: &str = "helix.restored.from";
pub(crate) const STORE_FORMS: &str = "write the store as s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, \
                                      gs://BUCKET/PREFIX or file:///FOLDER, without credentials";

/// The properties of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Remote {
    pub(crate) store: Option<String>,
    pub(crate) deletion_interval_ms: u64,
    pub(crate) upload_bytes_per_s: i64,
}

impl Default for Remote {
    fn default() -> Self {
        Self { store: None, deletion_interval_ms: 3_600_000, upload_bytes_per_s: i64::MAX }
    }
}

/// An empty text means no store.
pub(super) fn read_store(text: &str) -> Result<Option<String>, String> {
    match text.split_once("://") {
        None if text.is_empty() => return Ok(None),
        Some(("file", path)) if path.starts_with('/') => {}
        Some(("s3" | "az" | "gs", path)) if !path.is_empty() && !path.contains(['@', '?']) => {}
        _ => return Err(STORE_FORMS.to_owned()),
    }
    Ok(Some(text.to_owned()))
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

pub(crate) fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

pub(crate) fn is_enabled(of_topic: &BTreeMap<String, String>) -> bool {
    of_topic.get(ENABLE).is_some_and(|it| is_true(it))
}

/// Whether tiering is off, and the history is to go with it. Metadata commands depend on this, so the rule
/// never changes.
pub(crate) fn asks_for_deletion(of_topic: &BTreeMap<String, String>) -> bool {
    !is_enabled(of_topic) && of_topic.get(DELETE_ON_DISABLE).is_some_and(|it| is_true(it))
}

/// Why a cluster below the level refuses a change that asks for the deletion.
pub(crate) fn deletion_needs_level() -> String {
    format!(
        "{DELETE_ON_DISABLE}=true deletes history only from feature level {} on: see `helix-server cluster \
         raise-level`, or set it to false to keep the history",
        Level::SAFE_DEFAULTS
    )
}
