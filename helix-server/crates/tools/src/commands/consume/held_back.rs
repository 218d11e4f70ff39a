//! Tells the user of the records that open transactions keep out of the output.

use std::collections::BTreeMap;

use helix_platform::ordered::CollectOrdered;

use crate::client::cluster::Cluster;
use crate::client::records::offsets::Offsets;
use crate::client::topics::TopicPartition;
use crate::commands::output::{counted, warn};
use crate::commands::transactions::blocking::BlockedPartitions;

const MAX_NAMED: usize = 10;

/// A line for each partition.
#[derive(Default)]
pub(super) struct HeldBack(BTreeMap<TopicPartition, String>);

impl HeldBack {
    /// Reading stops at `stable`. The transactions may have ended by then, so their names are looked up now.
    pub(super) async fn find(cluster: &mut Cluster, mut ends: Offsets, stable: &Offsets) -> Self {
        ends.retain(|partition, end| stable.get(partition).is_some_and(|stable| stable < end));
        if ends.is_empty() {
            return Self::default();
        }
        let topics = cluster.all_topics().await.unwrap_or_default();
        let blocked = BlockedPartitions::find(cluster, &topics, &ends).await;
        let lines = ends.into_iter().map(|(partition, end)| {
            let ((topic, index), name, first) = (&partition, blocked.name(&partition), stable[&partition]);
            let line = format!(
                "\n  {name} holds back {} of {topic}-{index}, from {first} on",
                counted(end - first, "offset")
            );
            (partition, line)
        });
        Self(lines.collect_map())
    }

    /// The user wants no more of this partition anyway.
    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.0.remove(partition);
    }

    pub(super) fn warn(self, meaning: &str) {
        let mut lines: String = self.0.values().take(MAX_NAMED).map(String::as_str).collect();
        if self.0.len() > MAX_NAMED {
            lines += &format!("\n  and so on, in {} partitions", self.0.len());
        }
        if !lines.is_empty() {
            warn(&format!("{meaning}:{lines}\nWait until it ends, or add --uncommitted."));
        }
    }
}
