//! The newest records of a partition, which passes spare so that consumers get every update. Kafka's active
//! segment could still hold them. Blocks on the WAL's index.
//!
//! Each replica decides for itself, because only it knows whether its disk is short.

use helix_raft::planted;
use helix_wal::ReadError;

use super::parts::CompactionParts;
use crate::config::topic::TopicConfig;
use crate::partition::clean_section::CleanSection;
use crate::partition::reader::limits;
use crate::partition::view::PartitionView;

/// Where the spared entries begin; `i64::MAX` if there are none. `is_overdue` says that the maximum lag has
/// passed for the record at `first_dirty`.
pub(super) fn start(
    parts: &CompactionParts,
    view: &PartitionView,
    first_dirty: i64,
    is_overdue: bool,
) -> Result<i64, ReadError> {
    let (config, ages) = (view.config(), parts.ages(view.dir()));
    let age_ms = longest_ms(&config, is_overdue);
    let by_age = match planted("spared-by-timestamp") {
        true => ages.stamped_within(view, first_dirty, age_ms)?,
        false => ages.arrived_within(view, age_ms)?,
    };
    let most_bytes = most_bytes(&config, view.clean_section().bytes());
    let by_size = limits::first_of_newest(parts.wal(view), view.group, most_bytes)?.unwrap_or(0);
    // The deadline of a record doesn't start again on a replica that has got it late.
    let copied_end = view.compaction_status().copied_end.filter(|end| is_overdue && *end > first_dirty);
    let by_deadline = match copied_end {
        Some(end) => end.min(ages.stamped_within(view, first_dirty, config.compaction.max_lag_ms / 2)?),
        None => 0,
    };
    Ok(by_age.max(by_size).max(by_deadline))
}

/// Whether the clean section may hold spared records. The repair of a corrupt log puts the newest records
/// there, without their arrival times. So their age counts from the first call that finds them.
pub(super) fn reach_into(
    view: &PartitionView,
    section: &CleanSection,
    spared_start: i64,
    now_ms: i64,
) -> bool {
    let has_uncompacted = section.progress.through < section.end;
    // Records are older than a later one that is no longer spared.
    let may_be_new = has_uncompacted && spared_start.min(view.log_end()) <= section.end;
    let age_ms = longest_ms(&view.config(), true);
    let mut status = view.compaction_status();
    status.spares_section_since = may_be_new.then(|| match status.spares_section_since {
        Some((end, since_ms)) if end == section.end => (end, since_ms.min(now_ms)),
        _ => (section.end, now_ms),
    });
    status.spares_section_since.is_some_and(|(_, since_ms)| now_ms - since_ms < age_ms)
}

fn longest_ms(config: &TopicConfig, is_overdue: bool) -> i64 {
    // With the whole lag, further records would be overdue at the next check.
    config.compaction.segment_ms.min(config.compaction.max_lag_ms / if is_overdue { 2 } else { 1 })
}

/// `retention.bytes` would delete the only values of older keys. So spared updates leave room for the clean
/// section, and for as many dirty bytes, which begin the next pass by default.
fn most_bytes(config: &TopicConfig, clean_bytes: u64) -> u64 {
    let room = |retention_bytes: u64| retention_bytes.saturating_sub(2 * clean_bytes) / 2;
    u64::try_from(config.retention_bytes).map_or(u64::MAX, room).min(config.segment_bytes as u64)
}
