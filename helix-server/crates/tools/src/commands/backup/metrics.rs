//! The metrics of a running backup.

use crate::backup::manifest::Manifest;
use crate::commands::metrics::{Family, one};

/// Of a manifest that the store has.
pub(super) fn saved(manifest: &Manifest) -> Vec<Family> {
    // Names of topics need no escapes.
    let topics = manifest
        .topics
        .iter()
        .filter_map(|(name, it)| Some((format!("{{topic=\"{name}\"}}"), it.chain.saved_ms()? / 1000)));
    vec![
        (
            "timestamp_seconds",
            "The backup has all that the cluster had at this time.",
            one(manifest.saved_ms().map(|ms| ms / 1000)),
        ),
        ("topic_timestamp_seconds", "The same for the records of each topic.", topics.collect()),
    ]
}

pub(super) fn work(errors: Option<usize>, copied_bytes: u64, missing_objects: u64) -> [Family; 3] {
    [
        (
            "missing_objects_total",
            "Objects that this process has found missing in the store.",
            one(Some(missing_objects as i64)),
        ),
        ("errors", "Errors in the last round; the log has them.", one(errors.map(|count| count as i64))),
        (
            "copied_bytes_total",
            "Bytes of batches that this process has saved.",
            one(Some(copied_bytes as i64)),
        ),
    ]
}
