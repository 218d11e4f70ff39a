//! Runs one pass in small steps, and hands each finished range to the shard.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::cleaner_copy::{CleanerCopy, CopiedRange};
use super::due::PassPlan;
use super::error::CompactionError;
use super::parts::{CompactionParts, Steps};
use super::select::{Selection, Survivors};
use crate::partition::compaction::clean_section::{LOOK_AGAIN, SectionChange};
use crate::shard::log::entries::delete_cleaned_segments;
use crate::shard::mailbox::{NewSection, SectionCause};

/// After a step, the pass leaves cores and disk to clients for as long as the step took, but no longer than this.
const MAX_PAUSE: Duration = Duration::from_millis(100);
const MAX_SHARES: u64 = 256;

/// An `is_urgent` pass makes no pauses.
pub(super) async fn run(
    parts: &CompactionParts,
    plan: PassPlan,
    is_urgent: bool,
) -> Result<(), CompactionError> {
    let survivors = select(parts, &plan, is_urgent).await?;
    let mut progress = plan.section.progress.clone();
    progress.through = progress.through.max(plan.end);
    progress.gone = progress.gone.max(survivors.gone);
    let (first_tombstone, loses_tombstones) = (survivors.first_tombstone, survivors.gone > 0);
    let (bytes_before, keyless_records) =
        (plan.section.bytes() + survivors.log_bytes, survivors.keyless_records);
    let mut copy = CleanerCopy::new(parts, plan.clone(), survivors);
    for version in plan.section.version.. {
        let (next, CopiedRange { range, segments, is_last }) = until_result(parts, copy, is_urgent).await?;
        copy = next;
        if plan.is_withdrawn() {
            delete_cleaned_segments(parts.wal(&plan.view), segments.iter().map(|segment| segment.id));
            return Err(CompactionError::Overtaken);
        }
        if loses_tombstones {
            progress.stamp = parts.env.random_u64();
        }
        if is_last {
            progress.first_tombstone = if copy.kept().is_some() { LOOK_AGAIN } else { first_tombstone };
        }
        let change =
            SectionChange { version, from: range.start, to: range.end, segments, progress: progress.clone() };
        let cause = if is_last { SectionCause::EndOfPass } else { SectionCause::Pass };
        parts.hand_over(NewSection { view: Arc::clone(&plan.view), change, cause }).await?;
        if is_last {
            break;
        }
        parts.wait_for_space(&plan.view).await;
    }
    let mut status = plan.view.compaction_status();
    status.kept = copy.kept().map(|batch| (batch.clone(), first_tombstone));
    if plan.purges {
        status.purged_start = plan.start;
    }
    status.spared_bytes = plan.spared_bytes;
    status.last_pass_ms = Some(parts.env.unix_ms());
    status.freed_bytes += bytes_before.saturating_sub(plan.view.clean_section().bytes());
    status.keyless_records += keyless_records;
    Ok(())
}

/// If the keys don't fit on the disk, it takes them in ever more shares, and reads the partition for each.
async fn select(
    parts: &CompactionParts,
    plan: &PassPlan,
    is_urgent: bool,
) -> Result<Survivors, CompactionError> {
    let mut shares = 1;
    loop {
        match until_result(parts, Selection::new(parts, plan.clone(), shares), is_urgent).await {
            Err(CompactionError::TooManyKeys) if shares < MAX_SHARES => shares *= 2,
            outcome => return outcome.map(|(_, survivors)| survivors),
        }
    }
}

async fn until_result<S: Steps>(
    parts: &CompactionParts,
    mut steps: S,
    is_urgent: bool,
) -> Result<(S, S::Result), CompactionError> {
    loop {
        let (begun, bytes_before) = (Instant::now(), steps.moved_bytes());
        let result;
        (steps, result) = parts.step(steps, S::step).await?;
        if !is_urgent {
            pause(parts, begun, steps.moved_bytes() - bytes_before).await;
        }
        if let Some(result) = result {
            return Ok((steps, result));
        }
    }
}

/// Pauses after a step. A rate that is raised meanwhile applies at once, or a mistaken one would hold up the pass.
async fn pause(parts: &CompactionParts, begun: Instant, moved_bytes: u64) {
    let mut pause = begun.elapsed().min(MAX_PAUSE);
    loop {
        tokio::time::sleep(pause).await;
        let rate = parts.config.get().cleaner_rate;
        pause = rate.time_for(moved_bytes).saturating_sub(begun.elapsed()).min(MAX_PAUSE);
        if pause.is_zero() {
            return;
        }
    }
}
