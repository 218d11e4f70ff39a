//! The newest records of a partition, which passes spare so that consumers get every update. Kafka's active
//! segment could still hold them. Blocks on the WAL's index.
//!
//! Each replica decides for itself, because only it knows whether its disk is short.

use helix_platform::config::topic::TopicConfig;
use helix_raft::planted;
use helix_wal::ReadError;

use super::parts::CompactionParts;
use crate::partition::compaction::clean_section::CleanSection;
use crate::partition::reader::limits;
use crate::partition::view::PartitionView;

/// Where the spared entries begin; `i64::MAX` if there are none. `is_overdue` says that the maximum lag has
/// passed for the record at `first_dirty`. `free_bytes` is what `retention.bytes` leaves for them.
pub(super) fn start(
    parts: &CompactionParts,
    view: &PartitionView,
    first_dirty: i64,
    is_overdue: bool,
    free_bytes: u64,
) -> Result<i64, ReadError> {
    let (config, ages) = (view.config(), parts.ages(view.dir()));
    let age_ms = longest_ms(&config, is_overdue);
    let by_age = match planted("spared-by-timestamp") {
        true => ages.stamped_within(view, first_dirty, age_ms)?,
        false => ages.arrived_within(view, age_ms)?,
    };
    let most_bytes = free_bytes.min(config.segment_bytes as u64);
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
