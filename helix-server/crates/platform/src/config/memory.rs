//! The memory budget of a node, and the limits that are parts of it.

use super::properties::BrokerConfig;
use super::settings::ServerConfig;

pub(super) const MEMORY_BYTES: &str = "helix.memory.bytes";
const MIB: u64 = 1 << 20;
/// The tail keeps at least this much whoever reads it, if its limit allows: followers read it too.
const MIN_KEPT_TAIL_BYTES: usize = 24 << 20;

/// Compaction gets one of this many shares of `helix.memory.bytes`.
const KEY_SHARES: usize = 16;
/// The rest is divided into this many parts.
const PARTS: usize = 32;

/// How much memory each use may take.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemoryLimits {
    /// The newest records of all partitions.
    pub tail_bytes: usize,
    /// The part of them that stays even if no consumer needs it.
    pub kept_tail_bytes: usize,
    /// Unanswered produce requests.
    pub produce_bytes: usize,
    /// All other unanswered requests.
    pub request_bytes: usize,
    /// Responses that can be much larger than their requests, until they have been sent. Those that list the
    /// cluster's topics or ACLs get as much again.
    pub response_bytes: usize,
    /// Fetch responses that are being sent.
    pub fetch_bytes: usize,
    /// Replication traffic that has arrived.
    pub peer_bytes: usize,
    /// Parts of the log that consumers and followers have just read.
    pub read_cache_bytes: usize,
    /// The index entries of old segments of the log.
    pub index_cache_bytes: usize,
    /// The keys that a pass of compaction sorts.
    pub key_bytes: usize,
    /// Entries that wait to be sent to one node on one lane. Not a part of its own: the queues share the
    /// entries with each other, with their requests and with the newest records.
    pub send_queue_bytes: usize,
    /// The buffers of busy connections. Not a part of its own: they hold requests on their way to another part.
    pub connection_buffer_bytes: usize,
    /// A process up to this size keeps freed memory for reuse.
    pub kept_bytes: usize,
}

/// A sixteenth of the memory, which leaves nearly all of it to the page cache. Small machines give up to a
/// quarter.
fn default_budget_bytes(machine_memory_bytes: u64) -> usize {
    let least = (machine_memory_bytes / 4).clamp(16 * MIB, 192 * MIB);
    usize::try_from((machine_memory_bytes / 16).clamp(least, 32_768 * MIB)).unwrap_or(usize::MAX)
}

impl ServerConfig {
    /// Derives the memory budget from the memory that the process may use, unless the budget is set.
    #[must_use]
    pub fn for_machine(mut self, machine_memory_bytes: u64) -> Self {
        if !self.provenance.places.contains_key(MEMORY_BYTES) {
            self.broker.memory_bytes = default_budget_bytes(machine_memory_bytes);
        }
        let usual = BrokerConfig::default().produce_max_pending_requests;
        if !self.provenance.places.contains_key("helix.produce.max.pending.requests")
            && self.broker.produce_max_pending_requests == usual
        {
            self.broker.produce_max_pending_requests = usual * (self.broker.memory_bytes >> 30).clamp(1, 32);
        }
        self
    }
}

impl BrokerConfig {
    /// The unsynced bytes from which writes are slowed down. On a slow disk they grow to a little more
    /// than twice that, and the kernel starts to stop writers at 15 % of the memory.
    pub fn throttle_bytes(&self, machine_memory_bytes: u64) -> u64 {
        let wanted = self.wal_throttle_bytes.unwrap_or((machine_memory_bytes / 16).min(1 << 30));
        wanted.max(2 * self.wal_background_sync_bytes)
    }

    /// The sockets that further connections take: two lanes in both directions.
    pub fn further_peer_sockets(&self, cores: usize, nodes: usize) -> u64 {
        (4 * (self.peer_connections(cores) - 1) * nodes.saturating_sub(1)) as u64
    }

    /// The connections for entries to each other node.
    pub fn peer_connections(&self, cores: usize) -> usize {
        match self.peer_connections {
            0 => (cores / 4).clamp(1, 8),
            given => given,
        }
    }

    /// The limits in force: those that are set, and parts of `helix.memory.bytes` for the others.
    pub fn memory(&self) -> MemoryLimits {
        let key_bytes = self.memory_bytes / KEY_SHARES;
        let parts = |count| (self.memory_bytes - key_bytes - 2 * self.tier_memory_bytes()) / PARTS * count;
        let produce_bytes = self.produce_max_pending_bytes.unwrap_or(parts(8));
        let kept_tail_bytes = (parts(1) / 2).max(MIN_KEPT_TAIL_BYTES).min(parts(4));
        MemoryLimits {
            tail_bytes: self.tail_max_bytes.unwrap_or(parts(4)),
            kept_tail_bytes: self.tail_max_bytes.unwrap_or(kept_tail_bytes),
            produce_bytes,
            request_bytes: self.request_max_pending_bytes.unwrap_or(parts(2)),
            response_bytes: parts(2),
            fetch_bytes: self.fetch_max_pending_bytes.unwrap_or(parts(6)),
            peer_bytes: self.peer_max_pending_bytes.unwrap_or(parts(6)),
            read_cache_bytes: parts(3),
            index_cache_bytes: parts(1),
            key_bytes: self
                .cleaner_key_bytes
                .and_then(|bytes| bytes.try_into().ok())
                .filter(|bytes| *bytes > 0)
                .unwrap_or(key_bytes),
            // A full queue drops entries, so it has room for all that producers wait for.
            send_queue_bytes: parts(10).max(produce_bytes),
            connection_buffer_bytes: parts(4),
            kept_bytes: self.memory_bytes / PARTS * 25,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_throttle_follows_the_machine_and_leaves_room_for_a_sync() {
        let mib = |config: &BrokerConfig| [1, 4, 64].map(|gib| config.throttle_bytes(gib << 30) >> 20);
        assert_eq!(mib(&BrokerConfig::default()), [128, 256, 1024]);
        assert_eq!(
            mib(&BrokerConfig { wal_throttle_bytes: Some(4 << 30), ..BrokerConfig::default() }),
            [4096; 3]
        );
    }

    #[test]
    fn the_limits_make_up_the_budget_and_each_can_be_set() {
        let budget = 64 << 20;
        let mut config = BrokerConfig { memory_bytes: budget, ..BrokerConfig::default() };
        let limits = config.memory();
        let MemoryLimits { tail_bytes, produce_bytes, request_bytes, response_bytes, .. } = limits;
        let MemoryLimits { fetch_bytes, peer_bytes, read_cache_bytes, index_cache_bytes, .. } = limits;
        let all = [tail_bytes, produce_bytes, request_bytes, response_bytes, fetch_bytes, peer_bytes];
        assert_eq!(
            all.iter().sum::<usize>() + read_cache_bytes + index_cache_bytes + limits.key_bytes,
            budget
        );
        config.tail_max_bytes = Some(7);
        assert_eq!(config.memory(), MemoryLimits { tail_bytes: 7, kept_tail_bytes: 7, ..limits });
    }

    #[test]
    fn send_queues_follow_the_budget_and_hold_all_unanswered_requests() {
        let mut config = BrokerConfig { memory_bytes: 64 << 20, ..BrokerConfig::default() };
        assert_eq!(config.memory().send_queue_bytes, 19_200 << 10);
        config.produce_max_pending_bytes = Some(100 << 20);
        assert_eq!(config.memory().send_queue_bytes, 100 << 20);
    }

    #[test]
    fn the_default_budget_follows_the_machine() {
        let machines_mib = [32, 256, 1024, 8 << 10, 24 << 10, 1 << 20];
        assert_eq!(
            machines_mib.map(|mib| default_budget_bytes(mib * MIB) >> 20),
            [16, 64, 192, 512, 1536, 32_768]
        );
    }
}
