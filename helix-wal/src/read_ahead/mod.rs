//! Plans the reads of many groups together.
//!
//! What one group needs may lie in many small pieces, between those that other groups need. Where the pieces
//! fill a part of a segment, that extent is read with one request, and the entries are slices of it. The
//! other pieces go through the page cache, which the readers of the bytes between them share.

pub(crate) mod pieces;
mod selection;

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use self::pieces::{LARGE_BYTES, Piece, REQUEST_BYTES, bytes_of, dense_count, joined};
pub use self::selection::ComingRead;
use self::selection::{announce, select};
use crate::cache::extents::Extent;
use crate::concurrent::{MAX_AT_ONCE, Schedule};
use crate::format::segment::Segment;
use crate::reclaim::sorting::note_requests;
use crate::segment_reader::{Loaded, LoadedExtent, MAX_CALL_BYTES};
use crate::shared::WalShared;
use crate::types::GroupId;

/// What [`Wal::plan_reads`](crate::Wal::plan_reads) has read, and for whom.
#[derive(Default)]
pub struct ReadPlan {
    pub(crate) loaded: Loaded,
    pub(crate) payload_bytes: HashMap<GroupId, u64>,
    next: Vec<ComingRead>,
}

impl ReadPlan {
    /// Whether earlier groups have used up the bytes.
    #[must_use]
    pub fn leaves_out(&self, group: GroupId) -> bool {
        self.payload_bytes.get(&group) == Some(&0)
    }

    /// The reads that are likely to follow. Groups that were left out come first.
    #[must_use]
    pub fn next(&self) -> &[ComingRead] {
        &self.next
    }
}

/// Announces these reads, and those that will continue them.
pub(crate) fn will_read(shared: &WalShared, reads: &[ComingRead], max_bytes: u64) {
    let mut twice = reads.to_vec();
    for ComingRead { limit, .. } in &mut twice {
        (limit.max_bytes, limit.max_records) =
            (limit.max_bytes.saturating_mul(2), limit.max_records.saturating_mul(2));
    }
    select(shared, &twice, max_bytes.saturating_mul(2), u64::MAX).1.announce();
}

pub(crate) fn plan(shared: &WalShared, reads: &[ComingRead], max_bytes: u64, schedule: Schedule) -> ReadPlan {
    let (selected, frames) = select(shared, reads, max_bytes, share_bytes(reads, max_bytes));
    let next = reads[selected.len()..].to_vec();
    let mut plan = ReadPlan {
        payload_bytes: next.iter().map(|it| (it.group, 0)).collect(),
        next,
        ..ReadPlan::default()
    };
    for (read, selected) in reads.iter().zip(selected) {
        let Some(last) = selected.last else { continue };
        plan.payload_bytes.insert(read.group, selected.payload_bytes.max(1));
        plan.next.push(ComingRead { offset: last.next_offset(), ..*read });
    }
    let mut missing = Vec::new();
    for (segment, frames) in frames.0.into_values() {
        for (extent, wanted_bytes) in cover(shared, &segment, frames) {
            shared.extents.take(segment.id, &extent, wanted_bytes);
            missing.extend(extent.bytes().is_none().then(|| (Arc::clone(&segment), Arc::clone(&extent))));
            let is_copied = 2 * wanted_bytes < extent.len_bytes();
            plan.loaded.entry(segment.id).or_default().push(LoadedExtent { extent, is_copied });
        }
    }
    load(shared, &missing, schedule);
    plan
}

pub(crate) fn prefetch(shared: &WalShared, reads: &[ComingRead], max_bytes: u64, schedule: Schedule) {
    let mut missing = Vec::new();
    for (segment, frames) in select(shared, reads, max_bytes, share_bytes(reads, max_bytes)).1.0.into_values()
    {
        for (extent, wanted_bytes) in cover(shared, &segment, frames) {
            if shared.extents.keep(segment.id, &extent, wanted_bytes) {
                missing.push((Arc::clone(&segment), extent));
            } else if extent.bytes().is_none()
                && let Err(error) = segment.file.will_read(extent.position, extent.len_bytes())
            {
                tracing::debug!(%error, segment = %segment.id, "reading ahead");
            }
        }
    }
    load(shared, &missing, schedule);
}

/// Interleaved groups get equal shares, so that they pass through the log together.
fn share_bytes(reads: &[ComingRead], max_bytes: u64) -> u64 {
    (max_bytes / reads.len().max(1) as u64).max(REQUEST_BYTES)
}

/// The extents with these frames, by position, each with its wanted bytes. Announces the other frames.
fn cover(shared: &WalShared, segment: &Segment, mut frames: Vec<Piece>) -> Vec<(Arc<Extent>, u64)> {
    frames.sort_unstable_by_key(|frame| frame.0);
    let (prefetched, mut rest) = (shared.extents.of(segment.id), &frames[..]);
    let (mut extents, mut thin) = (Vec::new(), Vec::new());
    while let Some(&(position, end)) = rest.first() {
        let (before, after) = prefetched.split_at(prefetched.partition_point(|it| it.position <= position));
        let known = before.last().filter(|it| end <= it.end);
        let count = match known {
            Some(known) => rest.partition_point(|frame| frame.1 <= known.end),
            None => dense_count(rest, after.first().map_or(u64::MAX, |it| it.position)),
        };
        let (together, bytes) = (&rest[..count], bytes_of(&rest[..count]));
        match known {
            Some(known) => extents.push((Arc::clone(known), bytes)),
            None if bytes < LARGE_BYTES => thin.extend(together),
            // Its reader checks the length first.
            None if bytes > MAX_CALL_BYTES => {}
            None => extents.push((Extent::new(together), bytes)),
        }
        rest = &rest[count..];
    }
    let thin = joined(thin);
    note_requests(shared, segment, thin.iter().copied());
    announce(segment, &thin);
    extents
}

/// A direct read blocks its thread, so several threads take turns.
fn load(shared: &WalShared, extents: &[(Arc<Segment>, Arc<Extent>)], schedule: Schedule) {
    let waiting = Mutex::new(extents.iter());
    let work = |(): &()| {
        for (segment, extent) in std::iter::from_fn(|| waiting.lock().next()) {
            shared.extents.load(segment, extent);
        }
    };
    // Many readers keep the disk busy by themselves.
    let loaders = shared.extents.loaders.fetch_add(1, Ordering::Relaxed) + 1;
    let threads = extents.len().div_ceil(2).min(MAX_AT_ONCE.div_ceil(loaders * loaders));
    let Ok(()) = schedule.run(&[(); MAX_AT_ONCE][..threads], work, |(), ()| Ok::<_, Infallible>(()));
    shared.extents.loaders.fetch_sub(1, Ordering::Relaxed);
}
