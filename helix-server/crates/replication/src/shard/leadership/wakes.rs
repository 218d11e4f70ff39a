//! Limits how often another node can wake the idle groups of a bucket. Pure.

use std::collections::BTreeMap;

use helix_raft::{Bucket, ReplicaId};

/// Each woken group delays the next wake by a tick. Earlier releases ask more often than a large node can
/// bear.
#[derive(Default)]
pub(crate) struct WakeLimit {
    next_tick: BTreeMap<(ReplicaId, Bucket), u64>,
}

impl WakeLimit {
    /// Calls `wake`, which returns the number of woken groups, unless it is too early for that.
    pub(crate) fn admit(
        &mut self,
        asker: ReplicaId,
        bucket: Bucket,
        now_tick: u64,
        wake: impl FnOnce() -> usize,
    ) {
        let next_tick = self.next_tick.entry((asker, bucket)).or_default();
        if *next_tick <= now_tick {
            *next_tick = now_tick + wake() as u64;
        }
    }
}

#[cfg(test)]
mod tests {
    use helix_raft::GroupId;

    use super::*;

    #[test]
    fn a_wake_delays_the_next_one_of_that_node_by_a_tick_for_each_group() {
        let mut limit = WakeLimit::default();
        let mut woken = Vec::new();
        for (asker, tick) in [(2, 0), (2, 29), (3, 29), (2, 30)] {
            limit.admit(ReplicaId(asker), Bucket::of(GroupId(1)), tick, || {
                woken.push((asker, tick));
                30
            });
        }
        assert_eq!(woken, [(2, 0), (3, 29), (2, 30)]);
    }
}
