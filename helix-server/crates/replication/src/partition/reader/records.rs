//! Reads record batches from the WAL: those of the clean section first, then those of the log.

use helix_kafka::batch::thin::empty_at;
use helix_platform::entry::{EntryTag, ToWal};
use helix_raft::{GroupId, planted};
use helix_wal::{
    ComingRead, LogIndex, Offset, ReadError, ReadLimit, ReadPlan, Record, RecordKind, StoredRecord, Wal,
};

use super::clean_section::{in_segment, with_clean_section};
use crate::partition::compaction::clean_section::{CleanSection, CleanedSegment};
use crate::partition::reader::slices::{self, Slice};
use crate::partition::view::PartitionView;

/// The most entries read from the WAL at a time. The byte limit ends most reads earlier.
const MAX_RECORDS_PER_READ: usize = 4096;

/// Batches of one partition, from the one that contains `offset`.
#[derive(Debug, Clone, Copy)]
pub struct Wanted {
    pub group: GroupId,
    pub offset: i64,
    /// Nothing from this offset on is read.
    pub end: i64,
    pub max_bytes: usize,
}

impl Wanted {
    fn limit(&self) -> ReadLimit {
        ReadLimit { max_bytes: self.max_bytes as u64, max_records: MAX_RECORDS_PER_READ }
    }
}

/// What the log has at an offset.
#[derive(Debug)]
pub enum Stored {
    Records(Slice),
    /// The log now begins after the offset.
    Removed,
    /// The offset is in a clean section that this replica may not show yet.
    Hidden,
}

/// Reads for these partitions together. They get `max_bytes` in all, in this order.
pub fn plan(wal: &Wal, wanted: impl Iterator<Item = Wanted>, max_bytes: usize) -> ReadPlan {
    let coming = |one: Wanted| ComingRead {
        group: one.group.to_wal(),
        offset: Offset(one.offset as u64),
        limit: one.limit(),
    };
    wal.plan_reads(&wanted.map(coming).collect::<Vec<_>>(), max_bytes as u64)
}

/// With `at_least_one`, the first batch is read whatever its size.
pub fn read(
    wal: &Wal,
    plan: &ReadPlan,
    view: &PartitionView,
    wanted: Wanted,
    at_least_one: bool,
) -> Result<Stored, ReadError> {
    with_clean_section(view, |section| {
        if wanted.offset >= section.end {
            return read_log(wal, plan, wanted, at_least_one);
        }
        if !view.may_show(section) {
            return Ok(if planted("hidden-head-is-empty") {
                Stored::Records(Slice::default())
            } else {
                Stored::Hidden
            });
        }
        match section.segments_from(wanted.offset).first() {
            Some(segment) => {
                in_segment(wal, view, segment, |segment| read_segment(wal, segment, wanted, at_least_one))
            }
            None => read_log(wal, plan, Wanted { offset: section.end, ..wanted }, at_least_one),
        }
    })
}

/// A cleaned segment ends with a batch, so no gap leaves the reader empty-handed. It may return batches
/// beyond the wanted end.
fn read_segment(
    wal: &Wal,
    segment: helix_wal::GroupId,
    wanted: Wanted,
    at_least_one: bool,
) -> Result<Stored, ReadError> {
    let Some(first) = wal.index_at_offset(segment, Offset(wanted.offset as u64))? else {
        return Ok(Stored::Removed);
    };
    let mut out = Slice::default();
    for page in read_up_to_damage(wal, &ReadPlan::default(), segment, first, wanted.limit())? {
        if out.bytes == 0 && page.record.base_offset.0 > wanted.offset as u64 && planted("void-ends-fetch") {
            break;
        }
        if !slices::take_batches(
            &page.record.payload,
            wanted.offset,
            wanted.max_bytes,
            at_least_one,
            &mut out,
        ) {
            break;
        }
    }
    Ok(Stored::Records(Slice { cut: true, ..out }))
}

/// The next pages of a cleaned segment, or the next entries with records before `wanted.end`, past the
/// caches. Also returns the offset at which to continue. `None` if retention or a snapshot has removed them
/// since `section` was current.
pub(crate) fn scan(
    wal: &Wal,
    view: &PartitionView,
    section: &CleanSection,
    wanted: Wanted,
) -> Result<Option<(Vec<Record>, i64)>, ReadError> {
    if let Some(segment) = section.segments_from(wanted.offset).first() {
        return scan_segment(wal, view, segment, wanted);
    }
    let offset = wanted.offset.max(section.end);
    if offset >= wanted.end {
        return Ok(Some((Vec::new(), wanted.end)));
    }
    let mut entries = match scan_group(wal, wanted.group.to_wal(), Wanted { offset, ..wanted }) {
        Err(ReadError::BelowStart { .. } | ReadError::UnknownGroup(_)) => return Ok(None),
        entries => entries?,
    };
    entries.retain(|entry| has_records(entry) && entry.next_offset().0 <= wanted.end as u64);
    let has_offset = entries.first().is_some_and(|first| first.base_offset.0 <= offset as u64);
    let next = entries.last().filter(|_| has_offset).map(|last| last.next_offset().0 as i64);
    Ok(next.map(|next| (entries, next)))
}

fn scan_segment(
    wal: &Wal,
    view: &PartitionView,
    segment: &CleanedSegment,
    wanted: Wanted,
) -> Result<Option<(Vec<Record>, i64)>, ReadError> {
    match in_segment(wal, view, segment, |segment| scan_group(wal, segment, wanted)) {
        Ok(pages) => {
            let next = pages.last().map_or(segment.end, |last| last.next_offset().0 as i64);
            Ok(Some((pages, next)))
        }
        Err(_) if !view.clean_section().segments.contains(segment) => Ok(None),
        Err(error) => Err(error),
    }
}

fn scan_group(wal: &Wal, group: helix_wal::GroupId, wanted: Wanted) -> Result<Vec<Record>, ReadError> {
    let Some(first) = wal.index_at_offset(group, Offset(wanted.offset as u64))? else {
        return Ok(Vec::new());
    };
    Ok(wal.scan(group, first, wanted.limit())?.into_iter().map(|stored| stored.record).collect())
}

/// Fails only if the first entry is damaged, so that readers get all that is before damage.
fn read_up_to_damage(
    wal: &Wal,
    plan: &ReadPlan,
    group: helix_wal::GroupId,
    first: LogIndex,
    limit: ReadLimit,
) -> Result<Vec<StoredRecord>, ReadError> {
    match wal.read_planned(plan, group, first, limit) {
        Err(ReadError::Damaged { index, .. }) if index > first => wal.read_planned(
            plan,
            group,
            first,
            ReadLimit { max_records: (index.0 - first.0) as usize, ..limit },
        ),
        read => read,
    }
}

/// An empty batch at the end of the clean section, if that has no record from `offset` on. Its last records
/// were aborted or damaged, and clients get to the end of a partition only with a batch.
pub fn end_of_clean_section(view: &PartitionView, offset: i64) -> Option<Slice> {
    let section = view.clean_section();
    if offset >= section.end || !section.segments_from(offset).is_empty() || !view.may_show(&section) {
        return None;
    }
    let batch = empty_at(section.end - 1, view.epochs().epoch_at(section.end - 1).unwrap_or(-1));
    Some(Slice { chunks: vec![batch.to_vec().into()], bytes: batch.len(), cut: false })
}

pub(super) fn has_records(entry: &Record) -> bool {
    entry.kind == RecordKind::Entry { tag: EntryTag::Data.as_u8() }
}

fn read_log(wal: &Wal, plan: &ReadPlan, wanted: Wanted, at_least_one: bool) -> Result<Stored, ReadError> {
    let Wanted { offset, end, max_bytes, .. } = wanted;
    let group = wanted.group.to_wal();
    let mut out = Slice::default();
    if plan.leaves_out(group) && !at_least_one {
        return Ok(Stored::Records(Slice { cut: true, ..out }));
    }
    let Some(first) = wal.index_at_offset(group, Offset(offset as u64))? else {
        return Ok(Stored::Records(out));
    };
    let entries = match read_up_to_damage(wal, plan, group, first, wanted.limit()) {
        Err(ReadError::BelowStart { .. }) => return Ok(Stored::Removed),
        read => read?,
    };
    let mut reached = 0;
    out.chunks.reserve(entries.len());
    for record in entries.into_iter().map(|stored| stored.record) {
        if record.next_offset().0 > end as u64 {
            return Ok(Stored::Records(out));
        }
        let data = has_records(&record);
        let is_later = data && out.bytes == 0 && record.base_offset.0 > offset as u64;
        if is_later && !planted("later-records-returned") {
            return Ok(Stored::Removed);
        }
        if data && !slices::take_entry(&record, offset, max_bytes, at_least_one, &mut out) {
            return Ok(Stored::Records(out));
        }
        reached = record.next_offset().0;
    }
    // The WAL's limit counts whole entries, and the first may begin far before `offset`. So there may be more
    // to read.
    out.cut = reached < end as u64;
    Ok(Stored::Records(out))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use helix_kafka::batch::testing::BatchBuilder;
    use helix_platform::config::topic::TopicConfig;
    use helix_platform::entry::{self, Command};
    use helix_raft::{Body, Entry, Index, Term};
    use helix_wal::disk::FaultyDisk;
    use helix_wal::{Durability, Payload, WalOptions};

    use super::*;

    /// A follower's log is replaced on disk before its readers learn the new log start.
    #[test]
    fn a_read_that_the_log_start_has_overtaken_returns_no_later_records() {
        let options = WalOptions { segment_bytes: 1 << 16, ..WalOptions::default() };
        let (wal, _) = Wal::open_stepped(Arc::new(FaultyDisk::new(1)), options).unwrap();
        let append = |record| {
            wal.append(vec![record], Durability::PageCache, Result::unwrap);
            wal.step_until_idle();
        };
        let record = |offset: u64| {
            let payload =
                Payload::from_chunks(vec![BatchBuilder::new().base_offset(offset as i64).records(1).build()]);
            let command = Command {
                offset_count: 1,
                ..Command::without_offsets(EntryTag::Data, Offset(offset), payload)
            };
            let entry = Entry {
                index: Index(offset + 1),
                term: Term(1),
                prev_term: Term(offset.min(1)),
                body: Body::Data(command),
            };
            entry::to_record(GroupId(1), &entry, Offset(offset))
        };
        let bytes_at = |offset| {
            let wanted = Wanted { group: GroupId(1), offset, end: 2, max_bytes: 1 << 20 };
            match read_log(&wal, &ReadPlan::default(), wanted, true).unwrap() {
                Stored::Records(slice) => Some(slice.bytes),
                Stored::Removed | Stored::Hidden => None,
            }
        };
        append(record(0));
        append(record(1));
        assert!(bytes_at(0) > bytes_at(1));
        append(Record { kind: RecordKind::Snapshot, base_offset: Offset(1), offset_count: 0, ..record(0) });
        assert!(bytes_at(1) > Some(0));
        assert_eq!(bytes_at(0), None);
    }

    /// An empty result would let a reader skip the clean section.
    #[test]
    fn a_clean_section_is_hidden_until_the_log_has_the_records_that_superseded_its_own() {
        let options = WalOptions { segment_bytes: 1 << 16, ..WalOptions::default() };
        let (wal, _) = Wal::open_stepped(Arc::new(FaultyDisk::new(1)), options).unwrap();
        let is_hidden = |high_watermark| {
            let config = Arc::new(TopicConfig::resolve(&Default::default(), &Default::default()));
            let view = PartitionView::new(GroupId(1), config, 0, high_watermark, Default::default());
            let mut section = CleanSection::lost(5);
            section.progress.through = 8;
            view.set_clean_section(section);
            let wanted = Wanted { group: GroupId(1), offset: 0, end: high_watermark, max_bytes: 1 << 20 };
            matches!(read(&wal, &ReadPlan::default(), &view, wanted, true), Ok(Stored::Hidden))
        };
        assert_eq!([5, 7, 8].map(is_hidden), [true, true, false]);
    }
}
