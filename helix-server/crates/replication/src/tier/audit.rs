//! Leaders look for missing objects before a consumer needs them, one listing at a time.

use std::time::Duration;

use helix_platform::ordered::OrderBy;
use helix_platform::store::StoreError;
use tokio::time::{Instant, sleep};

use super::object::SEGMENTS;
use super::remote::advice;
use super::{Tier, description};
use crate::partition::tier::segments::Segment;
use crate::partition::tier::status::Described;
use crate::partition::view::PartitionView;

/// Partitions with missing objects are checked again after this time, so that the alert ends soon.
const RECHECK: Duration = Duration::from_secs(60);

/// Checks each partition once in an interval of object deletion. Runs until it is dropped.
pub(super) async fn run(tier: &Tier) {
    let (interval, mut due) =
        (Duration::from_millis(tier.config.get().remote_sweep_interval_ms), Instant::now());
    loop {
        sleep(interval.min(RECHECK)).await;
        let is_due = Instant::now() >= due && tier.is_proven();
        if is_due {
            due = Instant::now() + interval;
        }
        let mut views = tier.partitions.all();
        views.order_by_key(|view| view.group);
        for view in views {
            let had_error = view.tier_status().audit_error.is_some();
            if !view.leadership().serving || view.segments().last().is_none() {
                view.tier_status().audit_error = None;
            } else if is_due || had_error {
                // The probe reports an outage.
                if let Ok(error) = check(tier, &view).await {
                    error
                        .iter()
                        .filter(|_| !had_error)
                        .for_each(|it| tracing::warn!(group = %view.group, "{it}"));
                    view.tier_status().audit_error = error;
                }
                sleep(tier.round() / 10).await;
            }
        }
    }
}

/// The partition's segments that the store lacks, in order.
pub(super) async fn missing_segments(tier: &Tier, view: &PartitionView) -> Result<Vec<Segment>, StoreError> {
    let (segments, remote, mut missing) =
        (Vec::from_iter(view.segments().after(0)), &tier.remote, Vec::<Segment>::new());
    let folders = Vec::from_iter(
        segments.chunk_by(|one, next| remote.folder(view.group, one) == remote.folder(view.group, next)),
    );
    for part in folders {
        let stored = remote.names(remote.folder(view.group, &part[0]).path(SEGMENTS)).await?;
        missing.extend(part.iter().filter(|it| stored.binary_search(&remote.name(view.group, it)).is_err()));
    }
    missing.retain(|it| it.end > view.log_start());
    Ok(missing)
}

async fn check(tier: &Tier, view: &PartitionView) -> Result<Option<String>, StoreError> {
    check_description(tier, view).await?;
    let missing = missing_segments(tier, view).await?;
    let Some((first, last)) = missing.first().zip(missing.last()) else { return Ok(None) };
    // The trimmer then uploads those again whose records the disk still has.
    view.tier_status().note_lost(first.start);
    let lost = StoreError::Lost { name: tier.remote.name(view.group, last), how: "missing" };
    Ok(Some(format!(
        "the store lacks {} object(s) from offset {} on; {}",
        missing.len(),
        first.start,
        advice(&lost, last)
    )))
}

/// Makes the leader write its description again if that is missing, or is not the newest.
async fn check_description(tier: &Tier, view: &PartitionView) -> Result<(), StoreError> {
    let (own, folder) = (view.tier_status().described, tier.remote.own_folder(view.group));
    if own.base.is_some() {
        let all =
            tier.remote.call(move |store| async move { description::versions(&store, folder).await }).await?;
        let newest = all.iter().max().filter(|it| {
            (it.generation, it.epoch) == (own.generation, own.writer.0 as u64) && it.number >= own.attempts
        });
        if !newest
            .is_some_and(|newest| newest.base == newest.number || all.iter().any(|it| newest.builds_on(*it)))
        {
            view.tier_status().described = Described::default();
        }
    }
    Ok(())
}
