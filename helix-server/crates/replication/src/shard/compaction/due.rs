//! Decides whether a replica needs a pass, and how far that goes. Blocks on the WAL's index.

use std::sync::Arc;

use helix_platform::config::topic::compaction::TopicCompaction;
use helix_wal::ReadError;

use super::parts::CompactionParts;
use super::spared;
use crate::partition::compaction::clean_section::CleanSection;
use crate::partition::compaction::status::CompactionStatus;
use crate::partition::reader::dirt::Dirt;
use crate::partition::reader::limits;
use crate::partition::reader::room::Room;
use crate::partition::view::PartitionView;

/// What the decision depends on, besides the partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct Circumstances {
    pub(super) now_ms: i64,
    pub(super) least_log_bytes: u64,
    /// Producers are refused soon, so any dirty record makes a pass due, and none is spared.
    pub(super) is_disk_short: bool,
    /// Another replica is copying this clean section, and would have to start again if tombstones went.
    pub(super) is_source: bool,
}

/// A pass that is due.
#[derive(Debug, Clone)]
pub(super) struct PassPlan {
    pub(super) view: Arc<PartitionView>,
    pub(super) section: Arc<CleanSection>,
    /// The pass covers the offsets from here, the log start, ...
    pub(super) start: i64,
    /// ... up to here, where the log will begin.
    pub(super) end: i64,
    /// Tombstones below this offset go.
    pub(super) expired_end: i64,
    /// The share of the log in what the pass covers, in millionths.
    pub(super) dirty_ppm: u64,
    /// The bytes of that log if the disk is short, and else 0.
    pub(super) urgent_bytes: u64,
    /// `max.compaction.lag.ms` has passed, and may have passed for records after the end too.
    pub(super) leaves_overdue: bool,
    /// The first cleaned segment may have deleted records, which have a deadline too.
    pub(super) purges: bool,
    /// `segment.bytes` if the pass spares records, and else 0.
    pub(super) spared_bytes: u64,
    rules: TopicCompaction,
    segment_bytes: usize,
}

impl PassPlan {
    /// Whether the topic's settings have since come to keep more.
    pub(super) fn is_withdrawn(&self) -> bool {
        let now = self.view.config();
        !now.is_compacted()
            || now.compaction.min_lag_ms > self.rules.min_lag_ms
            || now.compaction.delete_retention_ms > self.rules.delete_retention_ms
            || now.compaction.segment_ms > self.rules.segment_ms
            || now.segment_bytes > self.segment_bytes
    }
}

/// The pass that a replica needs, if any.
pub(super) fn plan(
    parts: &CompactionParts,
    view: &Arc<PartitionView>,
    now: Circumstances,
) -> Result<Option<PassPlan>, ReadError> {
    let (section, config, start) = (view.clean_section(), view.config(), view.log_start());
    let Some(allowed) = view.compactable().filter(|_| config.is_compacted() && view.may_show(&section))
    else {
        return Ok(None);
    };
    let Some(dirt) = Dirt::of(parts.wal(view), view, &section) else { return Ok(None) };
    let (rules, first_dirty) = (config.compaction, dirt.start);
    let retention_ms = allowed.delete_retention_ms.max(rules.delete_retention_ms);
    let expired_end = if now.is_source { 0 } else { section.progress.expired_end(now.now_ms, retention_ms) };
    let kept = view.compaction_status().kept_from(start);
    let (expired_end, first_tombstone) = match kept {
        Some((batch, first_tombstone)) => (expired_end.min(batch.offsets.start), first_tombstone),
        None => (expired_end, section.progress.first_tombstone),
    };
    // The last record of a clean section always stays.
    let has_expired = first_tombstone.is_some_and(|first| first < expired_end.min(section.end - 1));
    let is_unfinished = section.end > start && section.progress.clean_end() < section.end;
    let is_overdue = allowed.end > first_dirty && parts.ages(view.dir()).is_overdue(view, first_dirty)?;
    let CompactionStatus { purged_start, last_pass_ms, .. } = *view.compaction_status();
    let purges = rules.max_lag_ms < i64::MAX && (purged_start + 1..section.end).contains(&start);
    let must_purge = purges && last_pass_ms.is_none_or(|at_ms| now.now_ms - at_ms >= rules.max_lag_ms);
    let room = Room::of(parts.wal(view), view, &section);
    let is_too_large = room.map_or(Ok(false), Room::needs_pass)?;
    let is_urgent = now.is_disk_short || is_overdue || is_too_large;
    let is_due = |end| {
        let is_dirty = dirt.bytes(end) >= rules.min_dirty_bytes && dirt.ppm(end) >= rules.min_dirty_ppm;
        (is_urgent && end > first_dirty) || has_expired || is_unfinished || is_dirty || must_purge
    };
    // Most partitions stop here, without a read.
    if !is_due(allowed.end) {
        return Ok(None);
    }
    let free_bytes = room.map_or(u64::MAX, Room::free_bytes);
    let spares = rules.spares_newest && !now.is_disk_short && free_bytes > 0;
    let spared =
        if spares { spared::start(parts, view, first_dirty, is_overdue, free_bytes)? } else { i64::MAX };
    let spared_bytes = if spared < allowed.end { config.segment_bytes as u64 } else { 0 };
    view.compaction_status().note_spared(spared_bytes);
    let spares_section = spares && !is_too_large && spared::reach_into(view, &section, spared, now.now_ms);
    if spares_section || !is_due(allowed.end.min(spared)) {
        return Ok(None);
    }
    // The leader withdraws a permission only at its next check.
    let protected = parts.ages(view.dir()).first_protected(view)?;
    let mut end = allowed.end.min(spared).min(protected);
    if !is_urgent && end > first_dirty {
        end =
            end.min(kept_for_followers(parts, view, first_dirty, section.bytes().min(now.least_log_bytes))?);
    }
    // A snapshot transfer may have brought young records into the clean section.
    let is_section_young = is_unfinished && allowed.end < section.end;
    let end = end.max(section.end);
    let view = Arc::clone(view);
    let plan = PassPlan {
        view,
        section: Arc::clone(&section),
        start,
        end,
        expired_end,
        dirty_ppm: dirt.ppm(end),
        urgent_bytes: if now.is_disk_short { dirt.bytes(end).max(1) } else { 0 },
        spared_bytes,
        rules,
        segment_bytes: config.segment_bytes,
        purges,
        leaves_overdue: is_overdue && end > first_dirty && end < spared,
    };
    Ok((end > start && is_due(end) && !is_section_young).then_some(plan))
}

/// Where the newest entries begin, from which followers catch up. A snapshot transfer would cost them the
/// whole clean section.
fn kept_for_followers(
    parts: &CompactionParts,
    view: &PartitionView,
    first_dirty: i64,
    bytes: u64,
) -> Result<i64, ReadError> {
    let age_ms = view.config().compaction.segment_ms;
    let newest = limits::first_within_newest(parts.wal(view), view.group, bytes)?.max(first_dirty);
    Ok(parts
        .ages(view.dir())
        .stamped_within(view, newest, age_ms)?
        .max(parts.ages(view.dir()).arrived_within(view, age_ms)?))
}
