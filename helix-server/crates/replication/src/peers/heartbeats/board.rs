//! The digests that heartbeats carry: shards publish them, and the thread of the control lane reads them.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use helix_raft::{BUCKETS, Bucket, BucketDigests, DigestSource, ReplicaId};
use parking_lot::RwLock;

#[derive(Debug)]
struct PeerDigests {
    led: [AtomicU64; BUCKETS as usize],
    followed: [AtomicU64; BUCKETS as usize],
}

impl Default for PeerDigests {
    fn default() -> Self {
        Self {
            led: std::array::from_fn(|_| AtomicU64::new(0)),
            followed: std::array::from_fn(|_| AtomicU64::new(0)),
        }
    }
}

/// The digests of a node. Each is the sum of the digests of groups, so every shard adds its own changes.
#[derive(Debug, Default)]
pub struct DigestBoard {
    peers: RwLock<HashMap<ReplicaId, Arc<PeerDigests>>>,
    group_count: AtomicU64,
}

impl DigestBoard {
    fn peer(&self, replica: ReplicaId) -> Arc<PeerDigests> {
        if let Some(known) = self.peers.read().get(&replica) {
            return Arc::clone(known);
        }
        Arc::clone(self.peers.write().entry(replica).or_default())
    }

    fn read(
        &self,
        replica: ReplicaId,
        kind: fn(&PeerDigests) -> &[AtomicU64; BUCKETS as usize],
    ) -> BucketDigests {
        let load = |it: &Arc<PeerDigests>| kind(it).each_ref().map(|sum| sum.load(Ordering::Relaxed));
        self.peers.read().get(&replica).map_or([0; BUCKETS as usize], load)
    }
}

impl DigestSource for DigestBoard {
    fn led_digest(&self, to: ReplicaId, bucket: Bucket) -> u64 {
        self.led_digests(to)[usize::from(bucket.0)]
    }

    fn followed_digest(&self, leader: ReplicaId, bucket: Bucket) -> u64 {
        self.followed_digests(leader)[usize::from(bucket.0)]
    }

    fn led_digests(&self, to: ReplicaId) -> BucketDigests {
        self.read(to, |digests| &digests.led)
    }

    fn followed_digests(&self, leader: ReplicaId) -> BucketDigests {
        self.read(leader, |digests| &digests.followed)
    }

    fn group_count(&self) -> usize {
        self.group_count.load(Ordering::Relaxed) as usize
    }
}

#[derive(Debug)]
struct Published {
    replica: ReplicaId,
    digests: Arc<PeerDigests>,
    led: [u64; BUCKETS as usize],
    followed: [u64; BUCKETS as usize],
}

/// The share of one shard in the digests. Dropping this removes it.
#[derive(Debug)]
pub struct ShardDigests {
    board: Arc<DigestBoard>,
    published: Vec<Published>,
    group_count: u64,
}

impl ShardDigests {
    /// Creates an empty share.
    #[must_use]
    pub const fn new(board: Arc<DigestBoard>) -> Self {
        Self { board, published: Vec::new(), group_count: 0 }
    }

    /// Publishes changes in the shard's groups that concern these replicas. Called after each batch of work.
    pub(crate) fn publish(
        &mut self,
        source: &dyn DigestSource,
        replicas: impl IntoIterator<Item = ReplicaId>,
    ) {
        replace(&self.board.group_count, &mut self.group_count, source.group_count() as u64);
        for replica in replicas {
            let place = self.published.iter().position(|published| published.replica == replica);
            let place = place.unwrap_or_else(|| {
                let digests = self.board.peer(replica);
                let nothing = [0; BUCKETS as usize];
                self.published.push(Published { replica, digests, led: nothing, followed: nothing });
                self.published.len() - 1
            });
            let published = &mut self.published[place];
            let pairs = source.led_digests(replica).into_iter().zip(source.followed_digests(replica));
            for (at, (led, followed)) in pairs.enumerate() {
                replace(&published.digests.led[at], &mut published.led[at], led);
                replace(&published.digests.followed[at], &mut published.followed[at], followed);
            }
        }
    }
}

impl Drop for ShardDigests {
    fn drop(&mut self) {
        replace(&self.board.group_count, &mut self.group_count, 0);
        for published in &mut self.published {
            for at in 0..usize::from(BUCKETS) {
                replace(&published.digests.led[at], &mut published.led[at], 0);
                replace(&published.digests.followed[at], &mut published.followed[at], 0);
            }
        }
    }
}

fn replace(sum: &AtomicU64, share: &mut u64, new: u64) {
    if *share != new {
        // Sums wrap around.
        sum.fetch_add(new.wrapping_sub(*share), Ordering::Relaxed);
        *share = new;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Fixed(u64, u64);

    impl DigestSource for Fixed {
        fn led_digest(&self, _to: ReplicaId, bucket: Bucket) -> u64 {
            self.0.wrapping_mul(u64::from(bucket.0))
        }

        fn followed_digest(&self, _leader: ReplicaId, bucket: Bucket) -> u64 {
            self.1.wrapping_mul(u64::from(bucket.0))
        }
    }

    #[test]
    fn digests_are_summed_over_all_shards() {
        let board = Arc::new(DigestBoard::default());
        let (mut one, mut two) =
            (ShardDigests::new(Arc::clone(&board)), ShardDigests::new(Arc::clone(&board)));
        let peer = ReplicaId(5);
        one.publish(&Fixed(u64::MAX, 3), [peer]);
        two.publish(&Fixed(10, 4), [peer]);
        assert_eq!(board.led_digest(peer, Bucket(2)), 18);
        assert_eq!(board.followed_digest(peer, Bucket(2)), 14);
        one.publish(&Fixed(1, 3), [peer]);
        assert_eq!(board.led_digest(peer, Bucket(2)), 22);
        drop(two);
        assert_eq!(board.led_digest(peer, Bucket(2)), 2);
        assert_eq!(board.led_digest(ReplicaId(6), Bucket(2)), 0);
    }
}
