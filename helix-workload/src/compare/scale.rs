//! The size of the loads.

use std::time::Duration;

/// The size of the loads.
#[derive(Debug, Clone, Copy)]
pub struct Scale {
    /// Duration of the measured load, unless the row has its own.
    pub measured: Duration,
    /// Duration of the measured load in the row `stress`.
    pub stress: Duration,
    /// Duration of the measured load in the row `sustained`.
    pub sustained: Duration,
    /// Partitions in the rows that measure a large number of them, and transactions in `coordinator-kill`.
    /// The row `large-group` has one member for every five of them, and `storm` one client for every hundred.
    pub partitions: u32,
    /// Bytes to write and read back. The row `kafka-tools` uses two thirds of them.
    pub fetch_bytes: u64,
    /// Bytes that are stored in the rows `cold-start` and `table`. The row `many-keys` writes twice as much.
    /// The row `transactional-ids` uses one id for every 1,000 of them.
    pub stored_bytes: u64,
    /// Number of consumer groups in the row `groups`.
    pub groups: u32,
    /// Number of members of each group.
    pub group_members: u32,
    /// Bytes to write in the row `retention`, through a topic that keeps only the newest data.
    pub retention_written_bytes: u64,
    /// Bytes to keep of each partition of that topic.
    pub retention_bytes: u64,
}

impl Scale {
    /// Duration of the load before the measurement begins.
    pub(super) fn warm_up(&self) -> Duration {
        self.measured.min(Duration::from_secs(3))
    }

    /// Durations of a step of the row `ladder`: before the measurement begins, and measured.
    pub(super) fn ladder_step(&self) -> [Duration; 2] {
        [self.measured / 10, self.measured / 4]
    }

    /// Bytes for measuring the floor: enough to take about as long as a load. A shorter floor would end before
    /// the kernel begins to write its data to disk, which costs a load much of its time.
    pub(super) fn floor_bytes(&self) -> u64 {
        self.measured.as_secs().clamp(1, 20) * 300_000_000
    }
}
