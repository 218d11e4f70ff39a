//! Finds the buckets of groups on which two nodes disagree for long enough that the groups must be woken.

use std::collections::BTreeMap;

use crate::types::Bucket;

/// A mismatch in one heartbeat may be a change in flight. The same mismatch in the next heartbeat is not.
const FIRST_THRESHOLD: u32 = 2;
/// A bucket that still mismatches after it was woken is woken less often. This many heartbeats are less than
/// an election timeout.
const MAX_THRESHOLD: u32 = 8;
/// While thousands of groups are created or moved, the digests of their buckets change all the time. Waking
/// all other groups of those buckets would only slow that work down. But a single group must not wait forever
/// because others keep changing.
const MAX_CHANGING: u32 = 30;
/// Waking costs a message for each group, and a large node takes longer to process changes. So the thresholds
/// count once more for every so many groups.
const GROUPS_PER_PATIENCE: usize = 250;
const MAX_PATIENCE: usize = 16;

/// The digests of a bucket on the leader and on the follower.
pub(crate) type DigestPair = (u64, u64);

#[derive(Clone, Copy, Debug)]
struct Mismatch {
    digests: DigestPair,
    /// Consecutive heartbeats with these digests, since the bucket was last woken.
    heartbeats: u32,
    /// The number of such heartbeats after which the bucket is woken.
    threshold: u32,
    /// Consecutive heartbeats with any mismatch, since the bucket was last woken.
    changing: u32,
}

/// The buckets that mismatched in the last heartbeat.
#[derive(Clone, Debug, Default)]
pub(crate) struct DigestMismatches {
    buckets: BTreeMap<Bucket, Mismatch>,
    /// The groups of this node.
    pub(crate) group_count: usize,
}

impl DigestMismatches {
    /// Records the mismatches of one heartbeat. Returns the buckets to wake now.
    pub(crate) fn observe(&mut self, differing: &BTreeMap<Bucket, DigestPair>) -> Vec<Bucket> {
        self.buckets.retain(|bucket, _| differing.contains_key(bucket));
        let patience = (1 + self.group_count / GROUPS_PER_PATIENCE).min(MAX_PATIENCE) as u32;
        let mut due = Vec::new();
        for (bucket, &digests) in differing {
            let new = Mismatch { digests, heartbeats: 0, threshold: FIRST_THRESHOLD, changing: 0 };
            let mismatch = self.buckets.entry(*bucket).or_insert(new);
            if mismatch.digests != digests {
                mismatch.digests = digests;
                mismatch.heartbeats = 0;
            }
            mismatch.heartbeats += 1;
            mismatch.changing += 1;
            if mismatch.heartbeats >= patience * mismatch.threshold
                || mismatch.changing >= patience * MAX_CHANGING
            {
                mismatch.heartbeats = 0;
                mismatch.changing = 0;
                mismatch.threshold = MAX_THRESHOLD.min(2 * mismatch.threshold);
                due.push(*bucket);
            }
        }
        due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The heartbeats, counted from 1, after which bucket 3 was woken. `digests` returns its digest in each
    /// heartbeat.
    fn woken(heartbeats: u32, digests: impl Fn(u32) -> Option<u64>) -> Vec<u32> {
        let mut mismatches = DigestMismatches::default();
        (1..=heartbeats)
            .filter(|heartbeat| {
                let other = (Bucket(5), (1, 2));
                let differing = digests(*heartbeat).map(|digest| (Bucket(3), (digest, 0)));
                let differing = differing.into_iter().chain([other]).collect();
                mismatches.observe(&differing).contains(&Bucket(3))
            })
            .collect()
    }

    #[test]
    fn a_lasting_mismatch_is_woken_less_and_less_often() {
        assert_eq!(woken(40, |_| Some(7)), [2, 6, 14, 22, 30, 38]);
    }

    #[test]
    fn a_match_resets_the_counters() {
        let but = |agrees: u32| move |heartbeat| (heartbeat != agrees).then_some(7);
        assert_eq!(woken(40, |heartbeat| (heartbeat % 2 == 0).then_some(7)), [0; 0]);
        assert_eq!(woken(10, but(4)), [2, 6, 10]);
        assert_eq!(woken(12, but(7)), [2, 6, 9]);
    }

    #[test]
    fn a_changing_bucket_is_left_alone_for_a_while() {
        assert_eq!(woken(70, |heartbeat| Some(u64::from(heartbeat))), [30, 60]);
        let until = |settled: u32| move |heartbeat: u32| Some(u64::from(heartbeat.min(settled)));
        assert_eq!(woken(20, until(10)), [11, 15], "it stops changing at the tenth heartbeat");
    }

    #[test]
    fn buckets_are_counted_separately() {
        let mut mismatches = DigestMismatches::default();
        let one = BTreeMap::from([(Bucket(1), (1, 2))]);
        let both = BTreeMap::from([(Bucket(1), (1, 2)), (Bucket(2), (1, 2))]);
        assert_eq!(mismatches.observe(&one), []);
        assert_eq!(mismatches.observe(&both), [Bucket(1)]);
        assert_eq!(mismatches.observe(&both), [Bucket(2)]);
    }

    #[test]
    fn a_large_node_waits_longer_but_not_for_ever() {
        let first_wake = |group_count| {
            let mut mismatches = DigestMismatches { group_count, ..Default::default() };
            (1..100).find(|_| !mismatches.observe(&[(Bucket(1), (1, 2))].into()).is_empty())
        };
        assert_eq!([10, 1000, 100_000].map(first_wake), [2, 10, 32].map(Some));
    }
}
