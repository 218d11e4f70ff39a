//! Offsets whose transaction has not ended (KIP-447).
//!
//! The newest record of an offset wins, not the newest marker. So a record that takes effect drops all
//! pending ones before it, as compaction does.

use std::collections::BTreeMap;

use helix_raft::planted;

use super::committed::{CommittedOffset, OffsetKey};

/// The pending offsets of one group, each with its producer id, in the order of the log.
#[derive(Debug, Default)]
pub(super) struct PendingOffsets {
    writes: BTreeMap<OffsetKey, Vec<(i64, CommittedOffset)>>,
    /// Their number and their memory.
    pub(super) count: usize,
    pub(super) bytes: usize,
}

impl PendingOffsets {
    pub(super) fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    pub(super) fn contains(&self, key: &OffsetKey) -> bool {
        self.writes.contains_key(key)
    }

    /// The producer of the oldest transaction that has this offset.
    pub(super) fn producer_of(&self, key: &OffsetKey) -> Option<i64> {
        Some(self.writes.get(key)?.first()?.0)
    }

    /// The newest of each partition.
    pub(super) fn newest(&self) -> impl Iterator<Item = (&OffsetKey, &CommittedOffset)> {
        self.writes.iter().filter_map(|(key, writes)| Some((key, &writes.last()?.1)))
    }

    /// A record outside of transactions has set or deleted the offset.
    pub(super) fn supersede(&mut self, key: &OffsetKey) {
        if !planted("offsets-by-marker") {
            for (_, offset) in self.writes.remove(key).unwrap_or_default() {
                self.forget(key, &offset);
            }
        }
    }

    /// Whether the transaction of another producer has this offset.
    pub(super) fn has_other(&self, key: &OffsetKey, producer_id: i64) -> bool {
        self.writes.get(key).is_some_and(|writes| writes.iter().any(|(id, _)| *id != producer_id))
    }

    fn forget(&mut self, key: &OffsetKey, offset: &CommittedOffset) {
        self.count -= 1;
        self.bytes -= key.bytes_with(&offset.metadata);
    }

    pub(super) fn add(&mut self, key: OffsetKey, producer_id: i64, offset: CommittedOffset) {
        self.count += 1;
        self.bytes += key.bytes_with(&offset.metadata);
        let mut writes = self.writes.remove(&key).unwrap_or_else(|| Vec::with_capacity(1));
        writes.extract_if(.., |(id, _)| *id == producer_id).for_each(|(_, old)| self.forget(&key, &old));
        writes.push((producer_id, offset));
        self.writes.insert(key, writes);
    }

    /// Ends a producer's transaction. Returns the offsets that take effect.
    pub(super) fn end(&mut self, producer_id: i64, is_commit: bool) -> Vec<(OffsetKey, CommittedOffset)> {
        let (mut all, mut committed) = (std::mem::take(&mut self.writes), Vec::new());
        all.retain(|key, writes| {
            let Some(place) = writes.iter().position(|(id, _)| *id == producer_id) else { return true };
            let first = if is_commit { 0 } else { place };
            for (id, offset) in writes.drain(first..=place) {
                self.forget(key, &offset);
                committed.extend((is_commit && id == producer_id).then(|| (key.clone(), offset)));
            }
            !writes.is_empty()
        });
        self.writes = all;
        committed
    }
}
