//! The settings of a node with several log directories.

pub mod cordons;
pub(super) mod dir_lists;
pub(super) mod primary_dir;

use std::path::Path;
use std::time::Duration;

use super::moves::limit;
use super::properties::BrokerConfig;

/// Waiting readers must have noticed the stall by then.
const LEAST_FAILURE_TIMEOUT: Duration = Duration::from_secs(6);

/// The entries of a list with commas.
pub(super) fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}

impl BrokerConfig {
    pub fn is_cordoned(&self, path: &Path) -> bool {
        let is_same = |it: &str| std::path::absolute(it).is_ok_and(|it| it == path);
        entries(&self.cordoned_dirs.0).any(|it| it == cordons::ALL || is_same(it))
    }

    /// A stop that waited for a hung directory would be unclean for all.
    pub fn dir_failure_timeout(&self, is_stopping: bool) -> Duration {
        if is_stopping {
            return LEAST_FAILURE_TIMEOUT;
        }
        Duration::from_millis(self.dir_failure_timeout_ms.max(0).unsigned_abs()).max(LEAST_FAILURE_TIMEOUT)
    }

    /// Refills leave replicas on their nodes, so `helix.balance` has no say.
    pub fn refill_after(&self) -> Option<Duration> {
        u64::try_from(self.heal_after_ms).ok().map(Duration::from_millis)
    }

    /// The bytes per second for moves between directories.
    pub fn dir_move_rate(&self) -> Option<u64> {
        limit(self.dir_move_bytes_per_s.unwrap_or(self.move_rate))
    }
}
