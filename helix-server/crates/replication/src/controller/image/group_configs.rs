//! The configurations that were set for single groups. They outlast the group, as in Kafka.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_platform::ordered::CollectOrdered;
use serde::{Deserialize, Serialize};

/// A change of one group's configurations.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupConfigChange {
    /// The group's id.
    pub group: String,
    /// Whether all others return to their defaults.
    pub replace: bool,
    /// `None` removes a value.
    pub values: BTreeMap<String, Option<String>>,
}

impl GroupConfigChange {
    /// The group's configurations after this change.
    pub(crate) fn apply_to(&self, before: &BTreeMap<String, String>) -> BTreeMap<String, String> {
        let kept = before.iter().filter(|(name, _)| !self.replace && !self.values.contains_key(*name));
        let set = self.values.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
        kept.chain(set).map(|(name, value)| (name.clone(), value.clone())).collect_map()
    }
}

/// By group id. Images share it until it changes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupConfigs(Arc<BTreeMap<String, BTreeMap<String, String>>>);

impl GroupConfigs {
    /// The values of one group.
    pub fn of(&self, group: &str) -> &BTreeMap<String, String> {
        static NONE: BTreeMap<String, String> = BTreeMap::new();
        self.0.get(group).unwrap_or(&NONE)
    }

    /// The groups that have any.
    pub fn groups(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }

    /// Whether a change needs no more memory, or stays within the limit.
    pub fn has_room_for(&self, change: &GroupConfigChange, max_bytes: usize) -> bool {
        let (group, before) = (&change.group, self.of(&change.group));
        let growth = bytes(group, &change.apply_to(before)).saturating_sub(bytes(group, before));
        growth == 0
            || growth + self.0.iter().map(|(group, values)| bytes(group, values)).sum::<usize>() <= max_bytes
    }

    pub(super) fn alter(&mut self, change: GroupConfigChange) {
        let after = change.apply_to(self.of(&change.group));
        let all = Arc::make_mut(&mut self.0);
        if after.is_empty() {
            all.remove(&change.group)
        } else {
            all.insert(change.group, after)
        };
    }
}

/// The approximate memory of one group's configurations.
fn bytes(group: &str, values: &BTreeMap<String, String>) -> usize {
    const MAP_BYTES: usize = 600;
    let texts: usize = values.iter().map(|(name, value)| name.len() + value.len()).sum();
    if values.is_empty() { 0 } else { MAP_BYTES + group.len() + texts }
}
