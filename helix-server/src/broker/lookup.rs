//! Finds offsets by timestamp for ListOffsets, a few searches at a time.

use std::sync::Arc;

use helix_wal::{ReadError, Wal};

use super::Broker;
use super::fetch::FetchError;
use crate::budget::Budget;
use crate::partition::batch::{Effort, Lookup, TimestampedOffset};
use crate::partition::reader::by_time;
use crate::partition::view::PartitionView;

/// Concurrent searches. Each decompresses one batch at a time. Those that meet a costly batch take turns.
pub const MAX_SEARCHES: usize = 4;
/// Produced batches that a small node decompresses or recompresses concurrently. They have their own limit so
/// that searches do not delay producers.
pub const MAX_INSPECTIONS: usize = 4;
/// With less of the budget, an inspection could not hold the blocks of LZ4.
const BUDGET_PER_INSPECTION_BYTES: usize = 48 << 20;

/// A larger node has one for each shard. They share the memory of [`MAX_INSPECTIONS`].
pub(crate) fn inspections(shards: usize, memory_bytes: usize) -> usize {
    shards.min(memory_bytes / BUDGET_PER_INSPECTION_BYTES).max(MAX_INSPECTIONS)
}

/// The first committed record whose timestamp is at least `target_ms`.
///
/// # Errors
/// If the WAL cannot read the entries.
pub async fn first_at_or_after(
    broker: &Broker,
    view: &Arc<PartitionView>,
    target_ms: i64,
) -> Result<Option<TimestampedOffset>, FetchError> {
    search(broker, view, move |wal, view, lookup| by_time::first_at_or_after(wal, view, lookup, target_ms))
        .await
}

/// The committed record with the largest timestamp.
///
/// # Errors
/// If the WAL cannot read the entries.
pub async fn of_max_timestamp(
    broker: &Broker,
    view: &Arc<PartitionView>,
) -> Result<Option<TimestampedOffset>, FetchError> {
    search(broker, view, by_time::of_max_timestamp).await
}

type Found = Option<TimestampedOffset>;

async fn search(
    broker: &Broker,
    view: &Arc<PartitionView>,
    work: impl Fn(&Wal, &PartitionView, &Lookup) -> Result<Found, ReadError> + Copy + Send + 'static,
) -> Result<Found, FetchError> {
    let with = |effort| {
        move |wal: &Wal, view: &PartitionView| {
            let lookup = Lookup::new(effort);
            work(wal, view, &lookup).map(|found| (found, lookup.needs_more()))
        }
    };
    let (budgets, usual) = (broker.budgets(), Effort::Usual { memory_bytes: broker.config().memory_bytes });
    let (found, needs_more) = on_blocking_thread(broker, view, &budgets.searches, with(usual)).await?;
    if !needs_more {
        return Ok(found);
    }
    Ok(on_blocking_thread(broker, view, &budgets.costly_search, with(Effort::Full)).await?.0)
}

async fn on_blocking_thread<T: Send + 'static>(
    broker: &Broker,
    view: &Arc<PartitionView>,
    threads: &Budget,
    work: impl FnOnce(&Wal, &PartitionView) -> Result<T, ReadError> + Send + 'static,
) -> Result<T, FetchError> {
    let (wal, group, view) = (broker.wal().clone(), view.group, Arc::clone(view));
    let permit = threads.acquire(1).await;
    let search = move || {
        // The thread continues if the caller gives up, so it must keep the permit.
        let _permit = permit;
        work(&wal, &view)
    };
    broker
        .env()
        .spawn_blocking(search)
        .await
        .map_err(|_| FetchError::Stopping)?
        .inspect_err(|error| broker.repairs().report_failed_read(error))
        .map_err(|source| FetchError::Wal { group, source })
}
