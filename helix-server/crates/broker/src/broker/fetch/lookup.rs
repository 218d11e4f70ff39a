//! Finds offsets by timestamp for ListOffsets, a few searches at a time.

use std::cmp::Reverse;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use helix_kafka::batch::{BatchHeader, Effort, Lookup, TimestampedOffset};
use helix_platform::budget::Budget;
use helix_replication::partition::reader::{by_time, slices, trimmed_end};
use helix_replication::partition::view::PartitionView;
use helix_replication::tier::read::Loaded;
use helix_wal::{ReadError, Wal};
use tokio::sync::Notify;

use super::{FetchError, on_disk, unless_stalled};
use crate::broker::Broker;

/// Concurrent searches. Each decompresses one batch at a time. Those that meet a costly batch take turns.
pub const MAX_SEARCHES: usize = 4;
/// Produced batches that a small node decompresses or recompresses concurrently. They have their own limit so
/// that searches do not delay producers.
pub const MAX_INSPECTIONS: usize = 4;
/// With less of the budget, an inspection could not hold the blocks of LZ4.
const BUDGET_PER_INSPECTION_BYTES: usize = 48 << 20;

/// A larger node has one for each shard. They share the memory of [`MAX_INSPECTIONS`].
pub fn inspections(shards: usize, memory_bytes: usize) -> usize {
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
    loop {
        let trimmed = trimmed_end(broker.wal(view), view);
        if let Some(found) = first_in_store(broker, view, trimmed, target_ms).await? {
            return Ok(Some(found));
        }
        let found = search(broker, view, move |wal, view, lookup| {
            by_time::first_at_or_after(wal, view, lookup, target_ms)
        })
        .await;
        // A trim may have taken records that neither search has seen.
        if trimmed == trimmed_end(broker.wal(view), view) {
            return found;
        }
    }
}

/// The committed record with the largest timestamp.
///
/// # Errors
/// If the WAL cannot read the entries.
pub async fn of_max_timestamp(
    broker: &Broker,
    view: &Arc<PartitionView>,
) -> Result<Option<TimestampedOffset>, FetchError> {
    let mut best = search(broker, view, by_time::of_max_timestamp).await?;
    let (trimmed, log_start) = (trimmed_end(broker.wal(view), view), view.log_start());
    let segments = first_and_newest(view.segments().up_to(trimmed), |it| it.max_timestamp_ms);
    for segment in segments {
        if best.is_some_and(|it| it.timestamp_ms > segment.max_timestamp_ms) {
            continue;
        }
        let pages = loaded(view, || broker.tier().reader.pages_of(view, segment)).await?;
        for page in first_and_newest(pages.iter().filter(|it| it.end > log_start), |it| it.max_timestamp_ms) {
            let batches = loaded(view, || broker.tier().reader.single_page(view, page.end - 1)).await?;
            let is_kept =
                move |batch: &Bytes| BatchHeader::parse(batch).is_ok_and(|it| it.next_offset() > log_start);
            let found = search(broker, view, move |_, _, lookup| {
                Ok(lookup.newest(slices::batches(&batches).filter(is_kept)))
            })
            .await?;
            best = best.into_iter().chain(found).max_by_key(|it| (it.timestamp_ms, -it.offset));
        }
    }
    Ok(best)
}

/// The newest record of the first one may be deleted, so the newest of the others is a candidate too.
fn first_and_newest<T>(mut all: impl Iterator<Item = T>, time: impl Fn(&T) -> i64) -> Vec<T> {
    let first = all.next();
    all.min_by_key(|it| Reverse(time(it))).into_iter().chain(first).collect()
}

async fn first_in_store(
    broker: &Broker,
    view: &Arc<PartitionView>,
    trimmed: i64,
    target_ms: i64,
) -> Result<Found, FetchError> {
    let (reader, mut from) = (&broker.tier().reader, view.log_start());
    let next = |from| {
        view.segments().after(from).find(|it| it.max_timestamp_ms >= target_ms).filter(|it| it.end <= trimmed)
    };
    while let Some(segment) = next(from) {
        for page in &*loaded(view, || reader.pages_of(view, segment)).await? {
            if page.end <= from || page.max_timestamp_ms < target_ms {
                continue;
            }
            let batches = loaded(view, || reader.single_page(view, page.end - 1)).await?;
            let found = search(broker, view, move |_, _, lookup| {
                Ok(slices::batches(&batches).find_map(|it| lookup.first(&it, target_ms, from)))
            })
            .await?;
            if found.is_some() {
                return Ok(found);
            }
        }
        from = segment.end;
    }
    Ok(None)
}

/// Waits for a read from the store.
async fn loaded<T>(view: &Arc<PartitionView>, read: impl Fn() -> Loaded<T>) -> Result<T, FetchError> {
    let changed = Arc::new(Notify::new());
    let _watch = view.watch(&changed);
    loop {
        if let Poll::Ready(result) = read() {
            return result.map_err(|error| FetchError::Wal {
                group: view.group,
                source: std::io::Error::other(error).into(),
            });
        }
        // Nothing tells when a load counts as too slow.
        let _is_late = tokio::time::timeout(Duration::from_secs(1), changed.notified()).await;
    }
}

type Found = Option<TimestampedOffset>;

async fn search(
    broker: &Broker,
    view: &Arc<PartitionView>,
    work: impl Fn(&Wal, &PartitionView, &Lookup) -> Result<Found, ReadError> + Clone + Send + Sync + 'static,
) -> Result<Found, FetchError> {
    let with = |effort| {
        let work = work.clone();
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
    let (wal, group, view) = (broker.wal(view).clone(), view.group, Arc::clone(view));
    let permit = unless_stalled(broker, threads.acquire(1)).await.map_err(|why| why.of(group))?;
    let (dirs, permit) = (vec![view.dir()], broker.dirs().of(&view).lend(permit));
    let search = move || {
        // The thread continues if the caller gives up, so it must keep the permit.
        let _permit = permit;
        work(&wal, &view)
    };
    on_disk(broker, dirs, search)
        .await
        .map_err(|why| why.of(group))?
        .inspect_err(|error| broker.repairs().report_failed_read(error))
        .map_err(|source| FetchError::Wal { group, source })
}
