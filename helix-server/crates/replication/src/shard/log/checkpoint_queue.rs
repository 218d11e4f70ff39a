//! Decides which partitions write a checkpoint after a segment. Pure.
//!
//! A checkpoint has all producers of its partition. So checkpoints share an allowance, and take turns if that
//! is too small. A start after a crash then replays more of the log.

use std::collections::{BTreeSet, VecDeque};

use helix_raft::GroupId;

/// All checkpoints together get one in so many bytes of the WAL, ...
pub(crate) const CHECKPOINT_PARTS: u64 = 25;
/// ... but none waits for more rounds than these.
const MAX_WAITED_ROUNDS: u64 = 32;

#[derive(Default)]
pub(crate) struct CheckpointQueue {
    /// Oldest first, each with the round since which it waits.
    waiting: VecDeque<(GroupId, u64)>,
    listed: BTreeSet<GroupId>,
    round: u64,
    allowance_bytes: u64,
    /// In this round, and beyond the allowances of earlier ones.
    spent_bytes: u64,
    /// A segment was filled since the last tick.
    is_busy: bool,
}

impl CheckpointQueue {
    /// These groups have new entries.
    pub(crate) fn begin_round(&mut self, groups: Vec<GroupId>, allowance_bytes: u64) {
        self.round += 1;
        self.is_busy |= !groups.is_empty();
        self.allowance_bytes = allowance_bytes;
        self.spent_bytes =
            self.spent_bytes.saturating_sub(allowance_bytes).min(MAX_WAITED_ROUNDS * allowance_bytes);
        self.waiting.extend(
            groups.into_iter().filter(|group| self.listed.insert(*group)).map(|group| (group, self.round)),
        );
    }

    /// Without a new segment since the last call, the disk has time, and all are due.
    pub(crate) fn tick(&mut self) {
        if !std::mem::take(&mut self.is_busy) {
            self.round += MAX_WAITED_ROUNDS;
        }
    }

    pub(crate) fn take_due(&mut self) -> Option<GroupId> {
        let &(group, since) = self.waiting.front()?;
        (self.spent_bytes < self.allowance_bytes || self.round - since >= MAX_WAITED_ROUNDS).then(|| {
            self.waiting.pop_front();
            self.listed.remove(&group);
            group
        })
    }

    pub(crate) fn spend(&mut self, bytes: u64) {
        self.spent_bytes += bytes;
    }
}

#[test]
fn checkpoints_take_turns_within_the_allowance_and_never_wait_long() {
    let counts = |bytes| {
        let (mut queue, mut counts) = (CheckpointQueue::default(), [0; 3]);
        for _ in 0..120 {
            queue.begin_round((0..3).map(GroupId).collect(), 30);
            while let Some(group) = queue.take_due() {
                queue.spend(bytes);
                counts[group.0 as usize] += 1;
            }
        }
        counts
    };
    assert_eq!([10, 20, 100, 1_000_000].map(counts), [[120; 3], [60; 3], [12; 3], [4, 3, 3]]);
}

#[test]
fn a_quiet_node_catches_up() {
    let mut queue = CheckpointQueue::default();
    queue.begin_round((0..3).map(GroupId).collect(), 0);
    let due = [(); 2].map(|()| {
        queue.tick();
        std::iter::from_fn(|| queue.take_due()).count()
    });
    assert_eq!(due, [0, 3]);
}
