//! Warns of imported records that are too old or too many for their topic.

use std::collections::BTreeMap;

use super::policy::{Policy, spelled};
use crate::client::cluster::Cluster;
use crate::commands::output::Warnings;
use crate::commands::time;
use crate::partition::batch::codec::Record;

/// Kafka's default, for a topic whose settings the user may not see.
const USUAL_RETENTION_MS: i64 = 7 * 86_400_000;

pub(in crate::commands) struct Expiry {
    max_age_ms: Option<i64>,
    max_bytes: Option<i64>,
    written_bytes: BTreeMap<i32, usize>,
    warnings: Warnings,
}

impl Expiry {
    pub(in crate::commands) async fn of(cluster: &mut Cluster, topic: &str) -> Self {
        let configs = cluster.visible_configs(topic).await;
        let is_stamped = configs
            .iter()
            .any(|it| it.name == "message.timestamp.type" && it.value.as_deref() == Some("LogAppendTime"));
        let policy = Policy::of(&configs);
        Self {
            max_age_ms: if is_stamped { Some(i64::MAX) } else { policy.retention_ms() },
            max_bytes: policy.retention_bytes(),
            written_bytes: BTreeMap::new(),
            warnings: Warnings::default(),
        }
    }

    pub(in crate::commands) fn check(&mut self, by_partition: &BTreeMap<i32, Vec<Record>>) {
        let expired = 0..time::now_ms() - self.max_age_ms.unwrap_or(USUAL_RETENTION_MS);
        for (partition, records) in by_partition {
            let bytes = self.written_bytes.entry(*partition).or_default();
            *bytes += records.iter().map(Record::size).sum::<usize>();
            if self.max_bytes.is_some_and(|most| *bytes as i64 > most) {
                self.warn("many", "retention.bytes", self.max_bytes);
            }
            if records.iter().any(|record| expired.contains(&record.timestamp_ms)) {
                self.warn("old", "retention.ms", self.max_age_ms);
            }
        }
    }

    fn warn(&mut self, kind: &str, name: &str, limit: Option<i64>) {
        let limit = limit.map_or("unknown".to_owned(), |limit| spelled(name, &limit.to_string()));
        let advice = "To keep them, raise it before an import";
        self.warnings.once(
            name,
            format_args!(
                "the topic may delete {kind} records at once, because its {name} is {limit}. {advice}"
            ),
        );
    }
}
