//! Writes the footers of full segments.
//!
//! A footer takes two syncs, and on a busy disk these take longer than it takes to fill a segment. Only sealed
//! segments can be freed, so the footers of all waiting segments are written at the same time.

use std::io;
use std::sync::Arc;

use crate::cache::page_release::release_sealed;
use crate::concurrent::{MAX_AT_ONCE, Schedule};
use crate::disk::is_out_of_space;
use crate::entry_index::SegmentContents;
use crate::error::FatalError;
use crate::format::footer::{Directory, Footer};
use crate::format::segment::Segment;
use crate::format::segment_index::SegmentIndex;
use crate::options::SealedSegment;
use crate::reclaim::sorting::Scattered;
use crate::shared::{FullSegment, WalShared};
use crate::types::{GroupId, LogIndex};

/// Seals the oldest waiting segments. Whichever footer is durable first, the index learns of them in order.
pub(crate) fn seal_waiting(shared: &WalShared, schedule: Schedule) {
    let segments = shared.take_full(MAX_AT_ONCE);
    let report = |FullSegment { segment, .. }: &FullSegment, outcome: io::Result<Option<Sealed>>| {
        match outcome {
            Ok(Some(sealed)) => publish(shared, segment, sealed),
            Ok(None) => {}
            // The frames are durable and the index stays in memory; the next start writes the footer.
            Err(error) if is_out_of_space(&error) => {
                tracing::warn!(segment = %segment.id, "no space for the index footer of a segment");
            }
            Err(error) => return Err(FatalError::new(format!("sealing segment {}", segment.id), error)),
        }
        Ok(())
    };
    if let Err(error) = schedule.run(&segments, |full| write_footer(shared, full), report) {
        shared.fail(&error);
    }
}

/// A segment whose footer is durable.
struct Sealed {
    footer: Footer,
    scattered: Option<Scattered>,
}

/// `None` if the segment needs no footer any more.
fn write_footer(shared: &WalShared, full: &FullSegment) -> io::Result<Option<Sealed>> {
    let FullSegment { segment, data_end } = full;
    let closing = match shared.index.read().segments.get(&segment.id).map(|entry| &entry.contents) {
        Some(SegmentContents::Closing(dense)) => Arc::clone(dense),
        _ => return Ok(None),
    };
    let footer = Footer::of(&closing, segment.id, *data_end);
    let written = footer.write(&*segment.file);
    segment.close_when_idle();
    written?;
    keep_entries(shared, segment, &closing, &footer);
    Ok(Some(Sealed { footer, scattered: Scattered::of(shared, segment, &closing) }))
}

/// To trim a log, the writer needs the index entry that retention has just looked up. If the segment is
/// sealed in between, it would wait for the disk. A large footer is left out, because it would evict
/// what readers need.
fn keep_entries(shared: &WalShared, segment: &Segment, index: &SegmentIndex, footer: &Footer) {
    if footer.bytes.len() as u64 > shared.options.footer_cache_bytes / 16 {
        return;
    }
    for (group, contents) in &index.groups {
        for run in &contents.runs {
            shared.footers.put((segment.id, *group, run.first), &run.entries[..].into());
        }
    }
}

fn publish(shared: &WalShared, segment: &Arc<Segment>, Sealed { footer, scattered }: Sealed) {
    let mut index = shared.index.write();
    index.seal(segment.id, &footer.directory, footer.end());
    // Sorting may be turned on later.
    index
        .unsorted
        .extend((scattered.is_some() || shared.options.sort_below_bytes == 0).then_some(segment.id));
    drop(index);
    shared.stats.seals.add(1);
    shared.page_cache.sealed(segment, footer.end());
    shared.unsorted.offer(segment, scattered);
    release_sealed(shared);
    shared.space.refresh(&*shared.disk);
    (shared.options.on_seal)(SealedSegment { sequence: segment.id, groups: last_indexes(&footer.directory) });
}

fn last_indexes(directory: &Directory) -> Vec<(GroupId, LogIndex)> {
    let mut groups: Vec<(GroupId, LogIndex)> = Vec::new();
    for run in &directory.runs {
        match groups.last_mut() {
            Some((group, last)) if *group == run.group => *last = run.last(),
            _ => groups.push((run.group, run.last())),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::frame::FrameHeader;
    use crate::payload::Payload;
    use crate::record::{Record, RecordKind};
    use crate::types::{Lsn, Offset, SegmentId, Term};

    #[test]
    fn each_group_is_reported_once_with_its_last_index() {
        let mut contents = SegmentIndex::default();
        // The entries of the first group are not consecutive, so they form two runs.
        for (lsn, (group, index)) in [(1, 1), (1, 5), (2, 3)].into_iter().enumerate() {
            let record = Record {
                group: GroupId(group),
                kind: RecordKind::Entry { tag: 0 },
                index: LogIndex(index),
                term: Term(1),
                prev_term: Term(1),
                base_offset: Offset(0),
                offset_count: 0,
                max_timestamp_ms: 0,
                payload: Payload::empty(),
            };
            contents.add(&FrameHeader::of(&record, Lsn(lsn as u64 + 1), Lsn(0), Lsn(0)), 64);
        }
        let directory = Footer::of(&contents, SegmentId(1), 4096).directory;
        assert_eq!(directory.runs.len(), 3);
        assert_eq!(last_indexes(&directory), [(GroupId(1), LogIndex(5)), (GroupId(2), LogIndex(3))]);
    }
}
