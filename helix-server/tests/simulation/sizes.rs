//! The sizes of files, caches and queues in a schedule. A schedule writes a few megabytes, so most are far below
//! what an operator may set: only then does everything happen that depends on them.

use helix_platform::config::{BrokerConfig, ReplicaSelector};
use helix_wal::WalOptions;
use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;

const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Sizes {
    pub(crate) segment_bytes: u64,
    tail_bytes: u64,
    page_cache_bytes: Option<u64>,
    footer_cache_bytes: u64,
    pub(crate) read_cache_bytes: u64,
    sort_below_bytes: u64,
    writeback_bytes: u64,
    background_sync_bytes: u64,
    throttle_bytes: u64,
    fetch_bytes: u64,
    fetch_sessions: u64,
    /// Leaders tell followers of commits at once, because consumers may read from them.
    has_follower_reads: bool,
    /// Some blocking jobs take seconds.
    pub(crate) has_long_jobs: bool,
}

impl Sizes {
    pub(crate) fn new(random: &mut SmallRng) -> Self {
        let (has_long_jobs, sets_page_cache): (bool, bool) = (random.random_bool(0.3), random.random());
        let mut one_of = |sizes: &[u64]| *sizes.choose(random).expect("there are sizes");
        Self {
            segment_bytes: one_of(&[64 * KIB, 256 * KIB, MIB]),
            tail_bytes: one_of(&[2 * KIB, 64 * KIB, MIB]),
            page_cache_bytes: sets_page_cache.then_some(one_of(&[0, 2 * MIB])),
            footer_cache_bytes: one_of(&[KIB, MIB]),
            read_cache_bytes: one_of(&[0, 256 * KIB, 16 * MIB]),
            writeback_bytes: one_of(&[8 * KIB, 64 * KIB, 8 * MIB]),
            background_sync_bytes: one_of(&[32 * KIB, 64 * MIB]),
            throttle_bytes: one_of(&[8 * KIB, 128 * MIB]),
            fetch_bytes: one_of(&[MIB, 32 * MIB]),
            fetch_sessions: one_of(&[1, 1000]),
            sort_below_bytes: one_of(&[0, 8 * KIB, 8 * KIB, 64 * KIB]),
            has_follower_reads: one_of(&[0, 1]) == 1,
            has_long_jobs,
        }
    }

    /// The same with the smallest tail, and nothing that delays the disk.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) const fn calm(self) -> Self {
        Self { tail_bytes: 2 * KIB, throttle_bytes: 128 * MIB, has_long_jobs: false, ..self }
    }

    pub(crate) fn configure(&self, broker: &mut BrokerConfig) {
        broker.wal_segment_bytes = self.segment_bytes;
        broker.tail_max_bytes = Some(self.tail_bytes as usize);
        broker.wal_page_cache_bytes = self.page_cache_bytes;
        broker.wal_sort_below_bytes = self.sort_below_bytes;
        if self.has_follower_reads {
            broker.replica_selector_class = ReplicaSelector::RackAware;
        }
        broker.wal_background_sync_bytes = self.background_sync_bytes;
        broker.fetch_max_pending_bytes = Some(self.fetch_bytes as usize);
        broker.max_incremental_fetch_session_cache_slots = self.fetch_sessions as usize;
    }

    pub(crate) fn tune_wal(&self, options: &mut WalOptions) {
        // Some simulated records go the way of large ones.
        options.large_record_bytes = 16 * KIB as usize;
        options.footer_cache_bytes = self.footer_cache_bytes;
        options.read_cache_bytes = self.read_cache_bytes;
        options.writeback_bytes = self.writeback_bytes;
        options.throttle_bytes = self.throttle_bytes;
    }
}
