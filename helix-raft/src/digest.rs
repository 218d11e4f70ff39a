//! Digests of the groups that a node leads or follows. Two nodes compare them to find out whether they agree
//! on the leaders.

use std::collections::BTreeMap;

use crate::rng::mix;
use crate::types::{BUCKETS, Bucket, GroupId, ReplicaId, Term};

/// The share of one group in the digest of its bucket.
pub fn group_digest(group: GroupId, term: Term) -> u64 {
    mix(mix(group.get()) ^ term.get())
}

/// A digest for each bucket.
pub type BucketDigests = [u64; BUCKETS as usize];

/// The source of digests: the sums over all shards of a node.
pub trait DigestSource {
    /// The digest of the groups in `bucket` that this node leads and `to` is a member of.
    fn led_digest(&self, to: ReplicaId, bucket: Bucket) -> u64;
    /// The digest of the groups in `bucket` that `leader` leads, as far as this node knows.
    fn followed_digest(&self, leader: ReplicaId, bucket: Bucket) -> u64;

    /// [`Self::led_digest`] of all buckets.
    fn led_digests(&self, to: ReplicaId) -> BucketDigests {
        std::array::from_fn(|at| self.led_digest(to, Bucket(at as u8)))
    }

    /// [`Self::followed_digest`] of all buckets.
    fn followed_digests(&self, leader: ReplicaId) -> BucketDigests {
        std::array::from_fn(|at| self.followed_digest(leader, Bucket(at as u8)))
    }

    /// The number of groups. The more there are, the longer a mismatch must last before they are woken.
    fn group_count(&self) -> usize {
        0
    }
}

/// What a group contributes to the digests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contribution {
    pub(crate) term: Term,
    /// The other members, if this replica leads the group.
    pub(crate) led_to: Vec<ReplicaId>,
    /// The leader that this replica follows.
    pub(crate) followed: Option<ReplicaId>,
}

/// The digests of all groups, updated group by group.
#[derive(Clone, Debug, Default)]
pub(crate) struct Digests {
    led: BTreeMap<ReplicaId, BucketDigests>,
    followed: BTreeMap<ReplicaId, BucketDigests>,
}

const NONE: BucketDigests = [0; BUCKETS as usize];

impl Digests {
    pub(crate) fn all_led(&self, to: ReplicaId) -> &BucketDigests {
        self.led.get(&to).unwrap_or(&NONE)
    }

    pub(crate) fn all_followed(&self, leader: ReplicaId) -> &BucketDigests {
        self.followed.get(&leader).unwrap_or(&NONE)
    }

    pub(crate) fn led(&self, to: ReplicaId, bucket: Bucket) -> u64 {
        self.all_led(to).get(usize::from(bucket.0)).copied().unwrap_or(0)
    }

    pub(crate) fn followed(&self, leader: ReplicaId, bucket: Bucket) -> u64 {
        self.all_followed(leader).get(usize::from(bucket.0)).copied().unwrap_or(0)
    }

    pub(crate) fn replace(&mut self, group: GroupId, old: &Contribution, new: &Contribution) {
        self.apply(group, old, u64::wrapping_sub);
        self.apply(group, new, u64::wrapping_add);
    }

    fn apply(&mut self, group: GroupId, contribution: &Contribution, combine: fn(u64, u64) -> u64) {
        let bucket = usize::from(Bucket::of(group).0);
        let digest = group_digest(group, contribution.term);
        for to in &contribution.led_to {
            let sum = &mut self.led.entry(*to).or_insert(NONE)[bucket];
            *sum = combine(*sum, digest);
        }
        if let Some(leader) = contribution.followed {
            let sum = &mut self.followed.entry(leader).or_insert(NONE)[bucket];
            *sum = combine(*sum, digest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: GroupId = GroupId(1);
    const TWO: GroupId = GroupId(1 + BUCKETS as u64);
    const LEADER: ReplicaId = ReplicaId(1);
    const OTHER: ReplicaId = ReplicaId(2);

    fn leads(term: u64, to: &[ReplicaId]) -> Contribution {
        Contribution { term: Term(term), led_to: to.to_vec(), followed: None }
    }

    fn follows(term: u64, leader: ReplicaId) -> Contribution {
        Contribution { term: Term(term), led_to: Vec::new(), followed: Some(leader) }
    }

    /// Nodes of different versions compare digests.
    #[test]
    fn digests_are_part_of_the_protocol() {
        assert_eq!(group_digest(GroupId(1), Term(1)), 0xe9fd_6049_d65a_f21e);
        assert_eq!(group_digest(GroupId(7), Term(3)), 0x6baa_7868_1a99_f995);
    }

    #[test]
    fn digests_match_while_both_nodes_agree_on_the_leader() {
        let bucket = Bucket::of(ONE);
        assert_eq!(Bucket::of(TWO), bucket, "both groups must share a bucket");
        let (mut leader, mut follower) = (Digests::default(), Digests::default());
        let nothing = Contribution::default();
        assert_eq!((leader.led(OTHER, bucket), follower.followed(LEADER, bucket)), (0, 0));

        for group in [ONE, TWO] {
            leader.replace(group, &nothing, &leads(2, &[OTHER]));
            follower.replace(group, &nothing, &follows(2, LEADER));
        }
        let both = leader.led(OTHER, bucket);
        assert_eq!(both, group_digest(ONE, Term(2)).wrapping_add(group_digest(TWO, Term(2))));
        assert_eq!(follower.followed(LEADER, bucket), both);
        assert_eq!((leader.followed(OTHER, bucket), follower.led(LEADER, bucket)), (0, 0));

        follower.replace(TWO, &follows(2, LEADER), &follows(3, OTHER));
        assert_eq!(follower.followed(LEADER, bucket), group_digest(ONE, Term(2)));
        assert_eq!(follower.followed(OTHER, bucket), group_digest(TWO, Term(3)));
        leader.replace(TWO, &leads(2, &[OTHER]), &nothing);
        assert_eq!(leader.led(OTHER, bucket), follower.followed(LEADER, bucket));
    }
}
