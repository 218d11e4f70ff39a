//! Offsets whose transaction has not ended (KIP-447).
//!
//! The newest record of an offset wins, not the newest marker. So a record that takes effect drops all
//! pending ones before it, as compaction does.

use std::collections::BTreeMap;

use helix_raft::planted;

use super::committed::{CommittedOffset, OffsetKey};

/// The pending offsets of one group, each with its producer id, in the order of the log.
#[derive(Debug, Default)]
pub(super) struct PendingOffsets(BTreeMap<OffsetKey, Vec<(i64, CommittedOffset)>>);

impl PendingOffsets {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn contains(&self, key: &OffsetKey) -> bool {
        self.0.contains_key(key)
    }

    /// The newest of each partition.
    pub(super) fn newest(&self) -> impl Iterator<Item = (&OffsetKey, &CommittedOffset)> {
        self.0.iter().filter_map(|(key, writes)| Some((key, &writes.last()?.1)))
    }

    /// A record outside of transactions has set or deleted the offset.
    pub(super) fn supersede(&mut self, key: &OffsetKey) {
        if !planted("offsets-by-marker") {
            self.0.remove(key);
        }
    }

    pub(super) fn add(&mut self, key: OffsetKey, producer_id: i64, offset: CommittedOffset) {
        let writes = self.0.entry(key).or_default();
        writes.retain(|(id, _)| *id != producer_id);
        writes.push((producer_id, offset));
    }

    /// Ends a producer's transaction. Returns the offsets that take effect.
    pub(super) fn end(&mut self, producer_id: i64, is_commit: bool) -> Vec<(OffsetKey, CommittedOffset)> {
        let mut committed = Vec::new();
        self.0.retain(|key, writes| {
            match writes.iter().position(|(id, _)| *id == producer_id) {
                Some(place) if is_commit => committed
                    .extend(writes.drain(..=place).next_back().map(|(_, offset)| (key.clone(), offset))),
                Some(place) => drop(writes.remove(place)),
                None => {}
            }
            !writes.is_empty()
        });
        committed
    }
}
