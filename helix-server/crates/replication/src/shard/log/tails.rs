//! The entries that a shard keeps in memory. They age by what all shards of the node add, so these share one
//! allowance, however uneven their load is.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use helix_raft::GroupId;

pub(crate) struct Tails {
    /// The bytes that all shards have added. It wraps around.
    added_bytes: Arc<AtomicUsize>,
    /// The oldest first, each with its size, and `added_bytes` before it.
    entries: VecDeque<(GroupId, usize, usize)>,
    bytes: usize,
    /// Groups that have left service, and whose entries are still listed.
    closed: BTreeSet<GroupId>,
}

impl Tails {
    pub(crate) fn new(added_bytes: &Arc<AtomicUsize>) -> Self {
        Self {
            added_bytes: Arc::clone(added_bytes),
            entries: VecDeque::new(),
            bytes: 0,
            closed: BTreeSet::new(),
        }
    }

    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn push(&mut self, group: GroupId, bytes: usize) {
        self.entries.push_back((group, bytes, self.added_bytes.fetch_add(bytes, Ordering::Relaxed)));
        self.bytes += bytes;
    }

    /// The group of the oldest entry, and the bytes that the node has added from that entry on.
    pub(crate) fn oldest(&self) -> Option<(GroupId, usize)> {
        let &(group, _, before) = self.entries.front()?;
        Some((group, self.added_bytes.load(Ordering::Relaxed).wrapping_sub(before)))
    }

    pub(crate) fn pop(&mut self) {
        self.bytes -= self.entries.pop_front().map_or(0, |(_, bytes, _)| bytes);
    }

    /// A group has left service. [`Self::remove_closed`] removes all such groups in one pass.
    pub(crate) fn close(&mut self, group: GroupId) {
        self.closed.insert(group);
    }

    pub(crate) fn remove_closed(&mut self) {
        if self.closed.is_empty() {
            return;
        }
        let closed = std::mem::take(&mut self.closed);
        self.entries.retain(|(group, ..)| !closed.contains(group));
        self.bytes = self.entries.iter().map(|(_, bytes, _)| bytes).sum();
    }
}

#[test]
fn the_entries_of_a_quiet_shard_age_by_those_of_a_busy_one() {
    let added = Arc::new(AtomicUsize::new(usize::MAX - 50));
    let [mut quiet, mut busy] = [&added; 2].map(Tails::new);
    quiet.push(GroupId(1), 10);
    (0..3).for_each(|_| busy.push(GroupId(2), 100));
    busy.pop();
    assert_eq!([quiet.oldest(), busy.oldest()], [(GroupId(1), 310), (GroupId(2), 200)].map(Some));
    assert_eq!([quiet.bytes(), busy.bytes()], [10, 200]);
}
