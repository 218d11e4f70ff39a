//! Finds offsets by timestamp for ListOffsets, a few searches at a time.

use std::sync::Arc;

use helix_wal::{ReadError, Wal};

use super::Broker;
use super::fetch::FetchError;
use crate::partition::batch::TimestampedOffset;
use crate::partition::reader::by_time;
use crate::partition::view::PartitionView;

/// Concurrent searches. Each decompresses one batch at a time, which may be up to
/// [`MAX_DECOMPRESSED_BYTES`](crate::partition::batch::MAX_DECOMPRESSED_BYTES).
pub const MAX_SEARCHES: usize = 4;
/// Produced batches that are decompressed or recompressed concurrently. They have their own limit so that
/// searches do not delay producers.
pub const MAX_INSPECTIONS: usize = 4;

/// The first committed record whose timestamp is at least `target_ms`.
///
/// # Errors
/// If the WAL cannot read the entries.
pub async fn first_at_or_after(
    broker: &Broker,
    view: &Arc<PartitionView>,
    target_ms: i64,
) -> Result<Option<TimestampedOffset>, FetchError> {
    on_blocking_thread(broker, view, move |wal, view| by_time::first_at_or_after(wal, view, target_ms)).await
}

/// The committed record with the largest timestamp.
///
/// # Errors
/// If the WAL cannot read the entries.
pub async fn of_max_timestamp(
    broker: &Broker,
    view: &Arc<PartitionView>,
) -> Result<Option<TimestampedOffset>, FetchError> {
    on_blocking_thread(broker, view, by_time::of_max_timestamp).await
}

async fn on_blocking_thread(
    broker: &Broker,
    view: &Arc<PartitionView>,
    work: impl FnOnce(&Wal, &PartitionView) -> Result<Option<TimestampedOffset>, ReadError> + Send + 'static,
) -> Result<Option<TimestampedOffset>, FetchError> {
    let (wal, group, view) = (broker.wal().clone(), view.group, Arc::clone(view));
    let permit = broker.budgets().searches.acquire(1).await;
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
