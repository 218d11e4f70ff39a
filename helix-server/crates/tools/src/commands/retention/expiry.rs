//! Refuses imported records that are too old or too many for their topic.

use std::collections::BTreeMap;

use helix_kafka::batch::StoredCompression;
use helix_kafka::batch::codec::{Record, Sequence, encode};

use super::policy::{Policy, spelled};
use crate::client::cluster::Cluster;

/// For a topic whose settings the user may not see. Hardly any topic keeps its records for less.
const SHORT_RETENTION_MS: i64 = 3_600_000;
/// Retention also counts the header and the padding of the log entry that has a batch.
const ENTRY_BYTES: usize = 104;

/// What a topic keeps.
#[derive(Clone, Copy)]
pub(in crate::commands) struct Expiry {
    /// `None` if it is unknown.
    max_age_ms: Option<i64>,
    max_bytes: Option<i64>,
    /// How the topic stores the imported batches.
    compression: StoredCompression,
}

impl Expiry {
    /// Refuses nothing.
    pub(in crate::commands) const ALLOWED: Self =
        Self { max_age_ms: Some(i64::MAX), max_bytes: None, compression: StoredCompression::Uncompressed };

    /// `sent` is the compression of the import.
    pub(in crate::commands) async fn of(cluster: &mut Cluster, topic: &str, sent: StoredCompression) -> Self {
        let configs = cluster.visible_configs(topic).await;
        let value = |name: &str| configs.iter().find(|it| it.name == name)?.value.as_deref();
        let level = |name| value(name).and_then(|it| it.parse::<i32>().ok());
        let is_stamped = value("message.timestamp.type") == Some("LogAppendTime");
        let compression = match value("compression.type") {
            Some("uncompressed") => StoredCompression::Uncompressed,
            Some("gzip") => StoredCompression::Gzip(
                level("compression.gzip.level").and_then(|it| it.try_into().ok()).unwrap_or(6),
            ),
            Some("snappy") => StoredCompression::Snappy,
            Some("lz4") => StoredCompression::Lz4,
            Some("zstd") => StoredCompression::Zstd(level("compression.zstd.level").unwrap_or(3)),
            _ => sent,
        };
        let policy = Policy::of(&configs);
        Self {
            max_age_ms: if is_stamped { Some(i64::MAX) } else { policy.retention_ms() },
            max_bytes: policy.retention_bytes().filter(|limit| *limit < i64::MAX),
            compression,
        }
    }

    pub(in crate::commands) fn check_age(self, record: &Record, now_ms: i64) -> Result<(), String> {
        // A record without a timestamp has -1, and retention counts from its arrival.
        let expired = 0..now_ms - self.max_age_ms.unwrap_or(SHORT_RETENTION_MS);
        match self.max_age_ms {
            _ if !expired.contains(&record.timestamp_ms) => Ok(()),
            Some(limit) => Err(refusal("the record is too old", "retention.ms", limit)),
            None => Err("the record is old, and the topic's retention is unknown, so it may be deleted at once: give \
                         this login the right DescribeConfigs on the topic, or add --allow-expiry"
                .to_owned()),
        }
    }

    /// Adds a batch to the bytes that the import has for each partition. Retention counts them as stored.
    pub(in crate::commands) fn check_size(
        self,
        batch: &BTreeMap<i32, Vec<Record>>,
        imported_bytes: &mut BTreeMap<i32, usize>,
    ) -> Result<(), String> {
        let Some(limit) = self.max_bytes else { return Ok(()) };
        for (partition, records) in batch {
            let bytes = imported_bytes.entry(*partition).or_default();
            *bytes += ENTRY_BYTES + encode(records, Sequence::NONE, self.compression).len();
            if *bytes as i64 > limit {
                let fault = format!("the records are too many for partition {partition}");
                return Err(refusal(&fault, "retention.bytes", limit));
            }
        }
        Ok(())
    }
}

fn refusal(fault: &str, setting: &str, limit: i64) -> String {
    format!(
        "{fault}, because the topic's {setting} is {}: raise that with `configs set --topic TOPIC {setting}=-1`, or \
         add --allow-expiry to let retention delete imported records",
        spelled(setting, &limit.to_string())
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_records_beyond_the_retention_are_too_old() {
        let now_ms = 10 * SHORT_RETENTION_MS;
        let accepts = |max_age_ms, timestamp_ms| {
            let record = Record { timestamp_ms, ..Record::default() };
            Expiry { max_age_ms, ..Expiry::ALLOWED }.check_age(&record, now_ms).is_ok()
        };
        assert!(accepts(Some(5), now_ms - 5) && !accepts(Some(5), now_ms - 6));
        assert!(accepts(Some(5), -1) && accepts(Some(i64::MAX), 0));
        assert!(
            accepts(None, now_ms - SHORT_RETENTION_MS) && !accepts(None, now_ms - SHORT_RETENTION_MS - 1)
        );
    }

    #[test]
    fn the_batches_of_each_partition_add_up() {
        let batch = encode(&[Record::default()], Sequence::NONE, StoredCompression::Uncompressed);
        let expiry = Expiry { max_bytes: Some(3 * (batch.len() + 96) as i64 - 1), ..Expiry::ALLOWED };
        let mut imported = BTreeMap::new();
        let verdicts = [0, 1, 0, 1, 0].map(|partition| {
            expiry.check_size(&[(partition, vec![Record::default()])].into(), &mut imported).is_ok()
        });
        assert_eq!(verdicts, [true, true, true, true, false]);
    }
}
