//! Which settings a mirror takes from its source. Pure.

use std::collections::BTreeMap;

use helix_platform::config::topic;

use crate::mirror::standby::holdings::is_about_tiering;

pub(crate) type Values = BTreeMap<String, String>;

/// These decide which records a topic takes and keeps. Their values in force are copied, because the defaults
/// of the clusters may differ. Only a standby follows the others.
pub(crate) const COPIED: &[&str] = &[
    "cleanup.policy",
    "compression.gzip.level",
    "compression.type",
    "compression.zstd.level",
    "delete.retention.ms",
    "max.compaction.lag.ms",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    DIFFERENCE,
    "message.timestamp.type",
    "min.cleanable.dirty.ratio",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
    "segment.ms",
];
/// In Kafka 3, it applies in each direction that has no limit of its own.
pub(super) const DIFFERENCE: &str = "message.timestamp.difference.max.ms";
/// Without these, promotion could delete history.
const REQUIRED: [&str; 3] = ["cleanup.policy", "retention.bytes", "retention.ms"];
/// Kafka Streams deletes the records of such topics as soon as it has processed them.
const PURGED_SUFFIX: &str = "-repartition";

/// What the settings mean for the copies of a topic.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Rules {
    /// How long the source keeps tombstones, if it compacts.
    pub(crate) delete_retention_ms: Option<i64>,
    /// Whether the mirror does.
    pub(crate) compacts: bool,
    pub(crate) accepts_gaps: bool,
    /// The settings of the mirror are no older than this.
    pub(crate) read_ms: i64,
}

impl Rules {
    pub(crate) fn new(source: &Values, mirror: &Values, accepts_gaps: bool, read_ms: i64) -> Self {
        let kept_ms = source.get("delete.retention.ms").and_then(|text| text.parse().ok()).unwrap_or(0);
        Self {
            delete_retention_ms: compacts(source).then_some(kept_ms),
            compacts: compacts(mirror),
            accepts_gaps,
            read_ms,
        }
    }

    /// Whether the source may have removed a tombstone that was written after the mark. A mark in the future
    /// tells nothing: a clock was wrong.
    pub(crate) fn may_have_missed(&self, mark_ms: i64, now_ms: i64) -> bool {
        self.delete_retention_ms
            .is_some_and(|kept_ms| now_ms.saturating_sub(mark_ms).saturating_abs() > kept_ms)
    }
}

pub(crate) fn is_purged(topic: &str) -> bool {
    topic.ends_with(PURGED_SUFFIX)
}

pub(crate) fn compacts(values: &Values) -> bool {
    values.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}

/// The settings for a mirror that has `mirror` now. It remembers the names in `own`, and leaves those alone.
pub(crate) fn wanted(source: &Values, mirror: &Values, own: &Values) -> Result<Values, String> {
    if let Some(name) = REQUIRED.iter().find(|name| !source.contains_key(**name)) {
        return Err(format!("the source does not tell its {name}"));
    }
    let mut wanted = source.clone();
    wanted.retain(|name, _| COPIED.contains(&name.as_str()));
    if let Some(difference) = wanted.remove(DIFFERENCE) {
        for name in ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"] {
            if wanted.get(name).is_none_or(|limit| limit.parse() == Ok(i64::MAX)) {
                wanted.insert(name.to_owned(), difference.clone());
            }
        }
    }
    let mut own = own.clone();
    // A compacted topic can't be tiered, and one copier serves both kinds.
    if compacts(if own.contains_key("cleanup.policy") { &own } else { source }) {
        own.retain(|name, _| !is_about_tiering(name));
    }
    let earlier = mirror.get(topic::MIRROR_OWN_CONFIGS).into_iter().flat_map(|names| names.split(','));
    // One that has been unset follows the source again.
    let earlier = earlier.filter(|name| mirror.contains_key(*name));
    let mut own_names = Vec::from_iter(earlier.chain(own.keys().map(String::as_str)));
    own_names.extend(source.get(topic::MIRROR_OWN_CONFIGS).map(String::as_str));
    own_names.sort_unstable();
    own_names.dedup();
    wanted.retain(|name, _| !own_names.contains(&name.as_str()));
    wanted.extend(own.clone());
    if !own_names.is_empty() || mirror.contains_key(topic::MIRROR_OWN_CONFIGS) {
        wanted.insert(topic::MIRROR_OWN_CONFIGS.to_owned(), own_names.join(","));
    }
    for (name, value) in wanted.iter().filter(|(name, value)| mirror.get(*name) != Some(value)) {
        topic::check(name, value)
            .map_err(|error| format!("{error}; `mirror run --config` sets another value"))?;
    }
    Ok(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_far_in_the_future_is_no_proof() {
        let rules = Rules { delete_retention_ms: Some(10), ..Rules::default() };
        assert_eq!(
            [89, 90, 110, 111].map(|mark_ms| rules.may_have_missed(mark_ms, 100)),
            [true, false, false, true]
        );
    }
}
