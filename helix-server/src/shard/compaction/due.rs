//! Decides whether a replica needs a pass, and how far that goes. Blocks on the WAL's index.

use std::sync::Arc;

use helix_wal::{ReadError, Wal};

use crate::partition::head::Head;
use crate::partition::reader::dirt::Dirt;
use crate::partition::reader::{by_time, limits};
use crate::partition::view::PartitionView;

/// What the decision depends on, besides the partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Circumstances {
    pub(super) now_ms: i64,
    pub(super) least_log_bytes: u64,
    /// Producers are refused soon, so any dirty record makes a pass due.
    pub(super) is_disk_short: bool,
    /// Another replica is copying this head, and would have to start again if tombstones went.
    pub(super) is_source: bool,
}

/// A pass that is due.
#[derive(Debug, Clone)]
pub(super) struct PassPlan {
    pub(super) view: Arc<PartitionView>,
    pub(super) head: Arc<Head>,
    /// The pass covers the offsets from here, the log start, ...
    pub(super) start: i64,
    /// ... up to here, where the log will begin.
    pub(super) end: i64,
    /// Tombstones below this offset go.
    pub(super) expired_end: i64,
    /// The share of the log in what the pass covers, in millionths.
    pub(super) dirty_ppm: u64,
}

/// The pass that a replica needs, if any.
pub(super) fn plan(
    wal: &Wal,
    view: &Arc<PartitionView>,
    now: Circumstances,
) -> Result<Option<PassPlan>, ReadError> {
    let (head, config, start) = (view.head(), view.config(), view.log_start());
    let Some(allowed) = view.compactable().filter(|_| config.is_compacted() && view.may_show(&head)) else {
        return Ok(None);
    };
    let Some(dirt) = Dirt::of(wal, view, &head) else { return Ok(None) };
    let (rules, first_dirty) = (config.compaction, dirt.start);
    let expired_end =
        if now.is_source { 0 } else { head.progress.expired_end(now.now_ms, allowed.delete_retention_ms) };
    let kept = view.compaction_status().kept_from(start);
    let (expired_end, first_tombstone) = match kept {
        Some((batch, first_tombstone)) => (expired_end.min(batch.offsets.start), first_tombstone),
        None => (expired_end, head.progress.first_tombstone),
    };
    // The last record of a head always stays.
    let has_expired = first_tombstone.is_some_and(|first| first < expired_end.min(head.end - 1));
    let is_unfinished = head.end > start && head.progress.clean_end() < head.end;
    let is_overdue = || {
        let written_ms = (rules.max_lag_ms < i64::MAX).then(|| by_time::written_ms(wal, view, first_dirty));
        written_ms
            .flatten()
            .is_some_and(|written_ms| now.now_ms.saturating_sub(written_ms) > rules.max_lag_ms)
    };
    let is_urgent = allowed.end > first_dirty && (now.is_disk_short || is_overdue());
    let is_due = |end| {
        let is_dirty = dirt.bytes(end) >= rules.min_dirty_bytes && dirt.ppm(end) >= rules.min_dirty_ppm;
        is_urgent || has_expired || is_unfinished || is_dirty
    };
    // Most partitions stop here, without a read.
    if !is_due(allowed.end) {
        return Ok(None);
    }
    let mut end = allowed.end;
    if !is_urgent && end > first_dirty {
        // Followers catch up from the newest entries. A fill would cost them the whole head.
        let newest = limits::first_within_newest(wal, view.group, head.bytes().min(now.least_log_bytes))?;
        let oldest_ms = now.now_ms.saturating_sub(rules.segment_ms);
        let kept = limits::first_young(wal, view.group, newest.max(first_dirty), oldest_ms)?;
        end = kept.map_or(end, |kept| kept.min(end));
    }
    let end = end.max(head.end);
    let view = Arc::clone(view);
    let plan = PassPlan { view, head: Arc::clone(&head), start, end, expired_end, dirty_ppm: dirt.ppm(end) };
    Ok((end > start && is_due(end)).then_some(plan))
}
