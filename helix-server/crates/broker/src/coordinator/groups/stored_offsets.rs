//! Reads the offsets of groups from a replica of their log that has no coordinator.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_replication::partition::view::PartitionView;
use tokio::time::Instant;

use super::records::{self, Key};
use crate::broker::{Broker, fetch};
use crate::coordinator::log::{self, Logged};

const READ_BYTES: usize = 1 << 20;

/// By group, topic and partition.
pub(crate) type StoredOffsets = BTreeMap<(String, String, i32), i64>;

/// The offsets of consumer groups, as far as the log can be read in time. Those in transactions count too.
pub(crate) async fn read(broker: &Broker, view: &Arc<PartitionView>, deadline: Instant) -> StoredOffsets {
    let (mut all, mut offset) = (StoredOffsets::new(), view.log_start());
    while offset < view.high_watermark() && Instant::now() < deadline {
        let slice = fetch::read(broker, view, offset, READ_BYTES, true).await.unwrap_or_default();
        let Ok(Some(read)) = log::from_slice(slice, offset) else { break };
        for (_, logged) in read.records {
            let (Logged::Record(record) | Logged::Pending(_, record)) = logged else { continue };
            let Ok(Key::Offset(group, key)) = records::decode_key(&record.key) else { continue };
            let key = (group, key.topic.to_string(), key.partition);
            match record.value.and_then(|it| records::decode_offset(&it).ok()) {
                Some(committed) => all.insert(key, committed.offset),
                None => all.remove(&key),
            };
        }
        offset = read.next;
        tokio::task::yield_now().await;
    }
    all
}
