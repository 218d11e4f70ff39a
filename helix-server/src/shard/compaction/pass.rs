//! Runs one pass in small steps, and hands each finished range to the shard.

use std::sync::Arc;
use std::time::Duration;

use helix_wal::SpaceClass;
use tokio::time::Instant;

use super::due::PassPlan;
use super::error::CompactionError;
use super::parts::CompactionParts;
use super::select::Selection;
use super::sweep::{Sweep, Swept};
use crate::partition::head::HeadChange;
use crate::shard::mailbox::{HeadCause, NewHead};

/// After a step, the pass leaves cores and disk to clients for as long as the step took, but no longer than this.
const MAX_PAUSE: Duration = Duration::from_millis(100);
/// On a full disk, the pass waits for the space of the pieces that it has replaced, this often ...
const SPACE_CHECKS: u32 = 30;
/// ... for this long.
const SPACE_PAUSE: Duration = Duration::from_secs(1);

/// An `is_urgent` pass makes no pauses.
pub(super) async fn run(
    parts: &CompactionParts,
    plan: PassPlan,
    is_urgent: bool,
) -> Result<(), CompactionError> {
    let selection = Selection::new(parts, plan.clone());
    let (_, survivors) = until_result(parts, selection, Selection::step, is_urgent).await?;
    let mut progress = plan.head.progress.clone();
    progress.through = progress.through.max(plan.end);
    progress.gone = progress.gone.max(survivors.gone);
    let (first_tombstone, loses_tombstones) = (survivors.first_tombstone, survivors.gone > 0);
    let mut sweep = Sweep::new(parts, plan.clone(), survivors);
    for version in plan.head.version.. {
        let (next, Swept { range, pieces, is_last }) =
            until_result(parts, sweep, Sweep::step, is_urgent).await?;
        sweep = next;
        if loses_tombstones {
            progress.stamp = parts.env.random_u64();
        }
        if is_last {
            progress.first_tombstone = first_tombstone;
        }
        let change =
            HeadChange { version, from: range.start, to: range.end, pieces, progress: progress.clone() };
        let cause = if is_last { HeadCause::EndOfPass } else { HeadCause::Pass };
        parts.hand_over(NewHead { view: Arc::clone(&plan.view), change, cause }).await?;
        if is_last {
            break;
        }
        wait_for_space(parts).await;
    }
    Ok(())
}

async fn until_result<S: Send + 'static, T: Send + 'static>(
    parts: &CompactionParts,
    mut state: S,
    step: fn(&mut S) -> Result<Option<T>, CompactionError>,
    is_urgent: bool,
) -> Result<(S, T), CompactionError> {
    loop {
        let begun = Instant::now();
        match parts.step(state, step).await? {
            (state, Some(result)) => return Ok((state, result)),
            (next, None) => state = next,
        }
        if !is_urgent {
            tokio::time::sleep(begun.elapsed().min(MAX_PAUSE)).await;
        }
    }
}

async fn wait_for_space(parts: &CompactionParts) {
    for _ in 0..SPACE_CHECKS {
        if parts.wal.check_space(2 * parts.config.piece_bytes, SpaceClass::Critical).is_ok() {
            return;
        }
        tokio::time::sleep(SPACE_PAUSE).await;
    }
}
