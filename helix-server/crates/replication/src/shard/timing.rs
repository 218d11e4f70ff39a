//! The time of a shard, which it counts in ticks. Pure.

use std::time::Duration;

/// The interval at which a shard advances the Raft timers and does maintenance.
pub const TICK: Duration = Duration::from_millis(50);
/// The election timeouts for which a partner must be reachable again, so that a flapping link stops no
/// writes. A pair also waits this long for a partner whose node shows no fault.
const STEADY_TIMEOUTS: u64 = 10;

/// The current tick, and the limits by which a shard judges other replicas.
#[derive(Debug, Clone, Copy)]
pub(super) struct Timing {
    pub(super) now_tick: u64,
    /// One election timeout.
    pub(super) timeout_ticks: u64,
    /// `replica.lag.time.max.ms`.
    pub(super) max_lag_ticks: u64,
}

impl Timing {
    /// How long a partner must be well before a pair counts on it again.
    pub(super) const fn steady_ticks(self) -> u64 {
        STEADY_TIMEOUTS * self.timeout_ticks
    }

    /// Whether a partner that failed at `tick` has yet to be steady.
    pub(super) const fn is_recent(self, tick: u64) -> bool {
        self.now_tick < tick + self.steady_ticks()
    }
}
