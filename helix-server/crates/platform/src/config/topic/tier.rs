//! The settings of tiered topics and restores.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use crate::config::value::Value;
use crate::config::value::kind::ConfigKind;
use crate::levels::Level;

pub const ENABLE: &str = "remote.storage.enable";
pub const DELETE_ON_DISABLE: &str = "remote.log.delete.on.disable";
pub const RECOVER_WITHOUT_HISTORY: &str = "helix.recover.without.history";
pub const STORE: &str = "helix.remote.store";
pub const STANDBY_OF: &str = "helix.standby.of";
pub const RESTORED_FROM: &str = "helix.restored.from";
pub(crate) const STORE_FORMS: &str = "write the store as s3://BUCKET/PREFIX, az://CONTAINER/PREFIX, \
                                      gs://BUCKET/PREFIX or file:///FOLDER, without credentials";

/// The address of an object store, without credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoreUrl(pub String);

impl Value for StoreUrl {
    const TYPE: &'static str = "a URL";
    const KIND: ConfigKind = ConfigKind::String;

    fn read(text: &str, _: Option<&RangeInclusive<i64>>) -> Result<Self, String> {
        match text.split_once("://") {
            Some(("file", path)) if path.starts_with('/') => {}
            Some(("s3" | "az" | "gs", path)) if !path.is_empty() && !path.contains(['@', '?']) => {}
            _ => return Err(STORE_FORMS.to_owned()),
        }
        Ok(Self(text.to_owned()))
    }

    fn show(&self) -> String {
        self.0.clone()
    }

    fn means_unset(text: &str) -> bool {
        text.is_empty()
    }
}

/// The settings of a topic with `remote.storage.enable`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Tiering {
    pub is_paused: bool,
    pub local_ms: Option<u64>,
    pub local_bytes: Option<u64>,
    pub segment_bytes: u64,
    pub segment_ms: u64,
    pub(crate) compacts: bool,
}

pub fn is_true(value: &str) -> bool {
    value.trim().eq_ignore_ascii_case("true")
}

pub fn is_enabled(of_topic: &BTreeMap<String, String>) -> bool {
    of_topic.get(ENABLE).is_some_and(|it| is_true(it))
}

/// Whether tiering is off, and the history is to go with it. Metadata commands depend on this, so the rule
/// never changes.
pub fn asks_for_deletion(of_topic: &BTreeMap<String, String>) -> bool {
    !is_enabled(of_topic) && of_topic.get(DELETE_ON_DISABLE).is_some_and(|it| is_true(it))
}

/// Why a cluster below the level refuses a change that asks for the deletion.
pub fn deletion_needs_level() -> String {
    format!(
        "{DELETE_ON_DISABLE}=true deletes history only from feature level {} on: see `helix-server cluster \
         raise-level`, or set it to false to keep the history",
        Level::SAFE_DEFAULTS
    )
}
