//! Reads batches for a queue, from the log or from the store.

use std::task::Poll;

use helix_kafka::batch::BatchHeader;
use helix_platform::ordered::CollectOrdered;
use helix_replication::partition::reader::records::end_of_clean_section;
use helix_replication::partition::reader::slices::Slice;
use helix_replication::partition::reader::trimmed_end;
use helix_replication::partition::transactions::Aborted;

use super::queue::Queue;
use super::window::Batch;
use crate::broker::fetch;

/// Offsets between `from` and the first batch have no records. No batch means: read again later.
pub(super) async fn read(
    queue: &Queue,
    from: i64,
    max_bytes: usize,
    reads_committed: bool,
) -> Result<(Slice, Vec<Batch>), String> {
    let Queue { broker, view, .. } = queue;
    let is_trimmed = || from < trimmed_end(broker.wal(view), view);
    let local =
        if is_trimmed() { Ok(None) } else { read_local(queue, from, max_bytes, reads_committed).await };
    let (slice, aborted) = if is_trimmed() || (local.is_err() && view.segments().at(from).is_some()) {
        // Segments have neither aborted records nor open transactions.
        let Poll::Ready(slice) = broker.tier().reader.read(view, from, max_bytes, true) else {
            return Ok(Default::default());
        };
        (slice.map_err(|error| error.to_string())?, Vec::new())
    } else {
        local.map_err(|error| error.to_string())?.unwrap_or_default()
    };
    let aborted =
        aborted.iter().map(|it| ((it.producer_id, it.marker_offset), it.first_offset)).collect_map();
    let is_aborted = |it: &BatchHeader| {
        let mut later = aborted.range((it.producer_id, it.base_offset)..(it.producer_id, i64::MAX));
        it.is_transactional() && later.next().is_some_and(|(_, first)| *first < it.next_offset())
    };
    let batches = Vec::from_iter(slice.headers().map(|it| Batch {
        offsets: it.base_offset..it.next_offset(),
        has_records: it.record_count > 0 && !it.is_control() && !is_aborted(&it),
    }));
    Ok((slice, batches))
}

async fn read_local(
    Queue { broker, view, .. }: &Queue,
    from: i64,
    max_bytes: usize,
    reads_committed: bool,
) -> Result<Option<(Slice, Vec<Aborted>)>, fetch::FetchError> {
    let last_stable = reads_committed.then(|| view.last_stable());
    let slice = fetch::read(broker, view, from, max_bytes, true).await?;
    let slice =
        (slice.bytes == 0 && !slice.cut).then(|| end_of_clean_section(view, from)).flatten().unwrap_or(slice);
    match last_stable {
        Some(end) => fetch::with_aborted(broker, view, from, slice.before(end)).await,
        None => Ok(Some((slice, Vec::new()))),
    }
}
