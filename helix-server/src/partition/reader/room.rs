//! How compaction and retention share the `retention.bytes` of a compacted partition. Blocks on the WAL's
//! index.
//!
//! Retention deletes the oldest records, which are the only values of idle keys. So it doesn't count records
//! that a pass may still remove, and passes keep the partition near its limit instead.

use helix_wal::{ReadError, SpaceClass, Wal};

use super::limits::first_of_newest;
use crate::entry::ToWal;
use crate::partition::clean_section::CleanSection;
use crate::partition::view::PartitionView;

/// A pass reads the whole partition, so it waits for an excess of this share of the limit.
const LIMIT_PARTS: u64 = 4;
/// With less disk space for producers, a pass may find no room for its cleaned segments.
const PASS_BYTES: u64 = 128 << 20;

/// A replica whose passes spare records, and that has a limit.
#[derive(Clone, Copy)]
pub(crate) struct Room<'a> {
    wal: &'a Wal,
    view: &'a PartitionView,
    section: &'a CleanSection,
    limit_bytes: u64,
    allowed_end: i64,
}

impl<'a> Room<'a> {
    /// `None` for any other replica.
    pub(crate) fn of(wal: &'a Wal, view: &'a PartitionView, section: &'a CleanSection) -> Option<Self> {
        let config = view.config();
        let limit_bytes = config.retention_bytes.try_into().ok()?;
        // A new partition may pass its limit before the leader has allowed any compaction.
        let allowed_end = view.compactable().map_or(0, |allowed| allowed.end);
        let is_tiered = view.segments().last().is_some();
        let spares = config.is_compacted() && config.compaction.spares_newest && !is_tiered;
        spares.then_some(Self { wal, view, section, limit_bytes, allowed_end })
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
            || coverable_bytes > self.free_bytes() && coverable_bytes > self.young_bytes()?)
    }

    /// The bytes that retention leaves to the clean section. `None` if it can't tell that before a pass.
    pub(super) fn section_limit(self) -> Result<Option<u64>, ReadError> {
        // The repair of a log puts spared records into the clean section.
        let is_compacted = self.section.progress.clean_end() >= self.section.end && !self.may_shrink();
        let young_bytes = self.young_bytes()?;
        Ok(is_compacted.then(|| self.limit_bytes.saturating_sub(young_bytes)))
    }

    /// What retention leaves in all, even if the cleaner is stuck.
    pub(super) fn most_bytes(self) -> Result<u64, ReadError> {
        if self.young_bytes()? > self.limit_bytes {
            return Ok(self.limit_bytes);
        }
        // A pass begins only after a share of the limit has arrived, and more arrives while it runs.
        let usual_bytes = self.limit_bytes.saturating_add(2 * (self.limit_bytes / LIMIT_PARTS));
        if self.wal.check_space(PASS_BYTES, SpaceClass::Normal).is_err() {
            return Ok(usual_bytes);
        }
        let segment_bytes = self.view.config().segment_bytes as u64;
        Ok(usual_bytes.saturating_add(segment_bytes.max(self.view.compaction_status().spared_bytes)))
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

    /// The bytes that `min.compaction.lag.ms` protects. They would be there without any sparing.
    fn young_bytes(self) -> Result<u64, ReadError> {
        if self.view.config().compaction.min_lag_ms == 0 {
            return Ok(0);
        }
        // The index finds offsets by sizes, but no sizes by offsets.
        let (mut young, mut too_many) = (0, self.log_bytes()? + 1);
        while young + 1 < too_many {
            let middle = young.midpoint(too_many);
            match first_of_newest(self.wal, self.view.group, middle)? {
                Some(offset) if offset >= self.allowed_end => young = middle,
                _ => too_many = middle,
            }
        }
        Ok(young)
    }
}
