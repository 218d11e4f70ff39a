//! How compaction and retention share the `retention.bytes` of a compacted partition. Blocks on the WAL's
//! index.
//!
//! Retention deletes the oldest records, which are the only values of idle keys. So it doesn't count records
//! that a pass may still remove, and passes keep the partition near its limit instead.

use std::time::Duration;

use helix_platform::entry::ToWal;
use helix_wal::{ReadError, SpaceClass, Wal};
use tokio::time::Instant;

use super::limits::first_of_newest;
use crate::partition::compaction::clean_section::CleanSection;
use crate::partition::compaction::status::Activity;
use crate::partition::view::PartitionView;

/// A pass reads the whole partition, so it waits for an excess of this share of the limit.
const LIMIT_PARTS: u64 = 4;
/// With less disk space for producers, a pass that fails has probably found no room.
const PASS_BYTES: u64 = 128 << 20;
/// With less, the disk is about to refuse producers, who need room for a whole entry.
const FULL_BYTES: u64 = 8 << 20;
/// By default, a pass begins within half a minute, and waits as long for space.
const PASS_PATIENCE: Duration = Duration::from_secs(90);

/// A replica whose passes spare records, and that has a limit.
#[derive(Clone, Copy)]
pub(crate) struct Room<'a> {
    wal: &'a Wal,
    view: &'a PartitionView,
    section: &'a CleanSection,
    limit_bytes: u64,
    /// No pass may take the records from here on, so they would be there without any sparing.
    protected_start: i64,
}

impl<'a> Room<'a> {
    /// `None` for any other replica.
    pub(crate) fn of(wal: &'a Wal, view: &'a PartitionView, section: &'a CleanSection) -> Option<Self> {
        let config = view.config();
        let limit_bytes = config.retention_bytes.try_into().ok()?;
        let protected_start = match config.compaction.min_lag_ms {
            0 => view.stable_end(),
            _ => view.compactable().map_or(0, |allowed| allowed.end),
        };
        let is_tiered = view.segments().last().is_some();
        let spares = config.is_compacted() && config.compaction.spares_newest && !is_tiered;
        spares.then_some(Self { wal, view, section, limit_bytes, protected_start })
    }

    /// The bytes that a pass may spare: those that fit beside the clean section, or a share of the limit.
    pub(crate) fn free_bytes(self) -> u64 {
        let free_bytes = self.limit_bytes.saturating_sub(self.section.bytes());
        if self.faces_first_deletion() { 0 } else { free_bytes.max(self.limit_bytes / LIMIT_PARTS) }
    }

    /// Whether the limit makes a pass due.
    pub(crate) fn needs_pass(self) -> Result<bool, ReadError> {
        let coverable_bytes = self.log_bytes()?.saturating_sub(self.limit_bytes / LIMIT_PARTS);
        Ok(self.may_shrink()
            || coverable_bytes > self.free_bytes() && !self.are_protected(coverable_bytes)?)
    }

    /// The bytes that retention leaves to the clean section. `None` if it can't tell that before a pass.
    pub(super) fn section_limit(self) -> Option<u64> {
        // The repair of a log puts spared records into the clean section.
        let is_compacted = self.section.progress.clean_end() >= self.section.end && !self.may_shrink();
        is_compacted.then_some(self.limit_bytes)
    }

    /// What retention leaves in all, even if the cleaner is stuck.
    pub(super) fn most_bytes(self) -> Result<u64, ReadError> {
        let lacks = |bytes| self.wal.check_space(bytes, SpaceClass::Normal).is_err();
        let (has_failed, spared_bytes) = {
            let status = self.view.compaction_status();
            (matches!(status.activity, Activity::Failed(_)), status.spared_bytes)
        };
        if (has_failed && lacks(PASS_BYTES)) || self.are_protected(with_margin(self.limit_bytes, 0))? {
            return Ok(self.limit_bytes);
        }
        let spared_bytes = spared_bytes.max(self.view.config().segment_bytes as u64);
        Ok(with_margin(
            self.limit_bytes,
            if self.gives_up_on_pass(lacks(FULL_BYTES)) { 0 } else { spared_bytes },
        ))
    }

    /// A pass may empty a full disk without the loss of a key, unless the compacted records reach the limit.
    fn gives_up_on_pass(self, is_full: bool) -> bool {
        let mut status = self.view.compaction_status();
        let (now, last_pass_ms) = (Instant::now(), status.last_pass_ms);
        let since = status.full_since.filter(|(_, pass_ms)| *pass_ms == last_pass_ms).map_or(now, |it| it.0);
        status.full_since = is_full.then_some((since, last_pass_ms));
        is_full && (self.section.bytes() >= self.limit_bytes || now - since >= PASS_PATIENCE)
    }

    fn faces_first_deletion(self) -> bool {
        self.section.bytes() >= self.limit_bytes && self.view.log_start() == 0
    }

    /// Spared tombstones may bring the clean section back under the limit.
    fn may_shrink(self) -> bool {
        self.faces_first_deletion() && self.view.compaction_status().spared_bytes > 0
    }

    fn log_bytes(self) -> Result<u64, ReadError> {
        self.wal.log_bytes(self.view.group.to_wal())
    }

    /// Whether the minimum lag or an open transaction protects so many of the newest bytes.
    fn are_protected(self, bytes: u64) -> Result<bool, ReadError> {
        let first = first_of_newest(self.wal, self.view.group, bytes.max(1))?;
        Ok(first.is_some_and(|offset| offset >= self.protected_start))
    }
}

/// A pass begins only after a share of the limit has arrived, and more arrives while it runs.
const fn with_margin(limit_bytes: u64, spared_bytes: u64) -> u64 {
    limit_bytes.saturating_add(2 * (limit_bytes / LIMIT_PARTS)).saturating_add(spared_bytes)
}

#[test]
fn a_pass_is_due_before_retention_cuts_a_partition_with_small_segments() {
    let limit_bytes = 8 << 30;
    assert!(with_margin(limit_bytes, 1 << 20) > limit_bytes + limit_bytes / LIMIT_PARTS + (1 << 30));
    assert_eq!(with_margin(u64::MAX, 1), u64::MAX);
}
