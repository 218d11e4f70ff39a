//! A share group's start offsets are committed offsets with this metadata. So metrics, mirrors and backups
//! treat them like any others.

use std::fmt;

use super::losses::{Lost, in_gaps};

/// The metadata begins with this. A copy with it makes a share group.
pub const SHARE_MARK: &str = "helix.share-group";

/// The metadata of a reset in a topic with so many partitions.
pub fn reset_mark(partitions: usize) -> String {
    format!("{SHARE_MARK} partitions={partitions}")
}

/// 0 for a copy: it does not tell which partitions were added later.
pub fn partitions_at_reset(metadata: &str) -> usize {
    metadata.split_once(" partitions=").and_then(|(_, count)| count.parse().ok()).unwrap_or(0)
}

/// What lag needs to know, because records are done in any order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Backlog {
    /// The number of offsets below `end` that are not done.
    pub open: i64,
    /// The first offset that was never delivered.
    pub end: i64,
}

impl Backlog {
    pub fn parse(metadata: &str) -> Option<Self> {
        let (open, end) = metadata.strip_prefix(SHARE_MARK)?.strip_prefix(" open=")?.split_once(" end=")?;
        Some(Self { open: open.parse::<u32>().ok()?.into(), end: end.parse().ok().filter(|end| *end >= 0)? })
    }

    /// The lag of a group of any type in a partition.
    pub fn lag(backlog: Option<Self>, offset: i64, records_end: i64, losses: &[Lost]) -> i64 {
        let Self { open, end } = backlog.unwrap_or(Self { open: 0, end: offset });
        open + records_end.saturating_sub(end).max(0) - in_gaps(losses, &(end..records_end))
    }
}

impl fmt::Display for Backlog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{SHARE_MARK} open={} end={}", self.open, self.end)
    }
}
