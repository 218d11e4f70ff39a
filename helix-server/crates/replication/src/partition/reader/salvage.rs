//! Exports all records that a replica has stored, whether or not it knows that they are committed.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use helix_kafka::batch::export::Exported;
use helix_kafka::batch::stored::StoredRecords;
use helix_kafka::batch::{Allowance, BatchHeader, Effort, Marker};
use helix_platform::entry::ToWal;
use helix_wal::{GroupId, LogIndex, ReadError, ReadLimit, Wal};

use super::records::has_records;
use crate::partition::compaction::clean_section::{CleanSection, CleanedSegmentId};
use crate::partition::reader::slices;
use crate::partition::view::PartitionView;

const READ_LIMIT: ReadLimit = ReadLimit { max_bytes: 1 << 20, max_records: 4096 };

/// A replica that no leader writes to.
#[derive(Clone)]
pub struct Salvage {
    pub(crate) wal: Wal,
    pub group: helix_raft::GroupId,
    /// `None` if it is not open.
    pub(crate) view: Option<Arc<PartitionView>>,
    /// The clean section of a replica that is not open.
    pub(crate) stored_section: Arc<CleanSection>,
    /// Its log start, or 0 if that is unknown.
    pub(crate) stored_log_start: i64,
    pub topic: String,
    pub partition: i32,
    /// Only the log after this entry is wanted.
    pub(crate) after: Option<LogIndex>,
}

/// What an export could not settle.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Doubts {
    /// The offsets of what was unreadable. A range is empty if no record is missing there.
    pub unreadable: Vec<Range<i64>>,
    /// The first offsets of the exported transactions whose marker is missing, or may have been unreadable.
    pub undecided: Vec<i64>,
}

/// The ends of the aborted transactions, by producer and first offset.
type AbortedEnds = BTreeMap<(i64, i64), i64>;

impl Salvage {
    pub(crate) fn log_start(&self) -> i64 {
        self.view.as_ref().map_or(self.stored_log_start, |view| view.log_start())
    }

    fn clean_section(&self) -> Arc<CleanSection> {
        self.view.as_ref().map_or_else(|| Arc::clone(&self.stored_section), |view| view.clean_section())
    }

    /// Writes the lines of `consume --json`, without aborted records.
    pub fn export(&self, out: &mut impl Write) -> io::Result<Doubts> {
        let section = self.clean_section();
        let ((aborted, undecided), mut unreadable) = (self.outcomes(&section)?, Vec::new());
        let damaged = self.for_each_batch(&section, |header, batch| {
            let place = (header.producer_id, header.base_offset);
            let last = aborted.range((header.producer_id, 0)..=place).next_back();
            if !header.is_control() && last.is_none_or(|(_, end)| *end < header.base_offset) {
                unreadable.extend(
                    (!self.export_batch(batch, out)?).then_some(header.base_offset..header.next_offset()),
                );
            }
            Ok(())
        })?;
        if section != self.clean_section() {
            return Err(io::Error::other("compaction has changed them meanwhile"));
        }
        Ok(Doubts { unreadable: [damaged, unreadable].concat(), undecided })
    }

    /// Returns whether all records were readable.
    fn export_batch(&self, batch: &[u8], out: &mut impl Write) -> io::Result<bool> {
        let allowance = Allowance::new(Effort::Full);
        let Ok(mut records) = StoredRecords::open(batch, &allowance) else { return Ok(false) };
        loop {
            let record = match records.next() {
                Ok(Some(record)) if record.offset < self.log_start() => continue,
                Ok(Some(record)) => record,
                end => return Ok(end.is_ok()),
            };
            let line = Exported {
                topic: &self.topic,
                partition: self.partition,
                offset: record.offset,
                timestamp_ms: record.timestamp_ms,
                key: record.key,
                value: record.value,
                headers: record.headers(),
            };
            serde_json::to_writer(&mut *out, &line)?;
            out.write_all(b"\n")?;
        }
    }

    /// The aborted transactions, and the first offsets of those whose outcome is unknown.
    fn outcomes(&self, section: &CleanSection) -> io::Result<(AbortedEnds, Vec<i64>)> {
        let (mut open, mut aborted, mut after_gap) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        let (mut next_offset, mut last_gap) = (0, 0);
        self.for_each_batch(section, |header, batch| {
            let BatchHeader { producer_id, base_offset, .. } = *header;
            if std::mem::replace(&mut next_offset, header.next_offset()) < base_offset {
                last_gap = base_offset;
            }
            if let Some(marker) = Marker::decode(batch) {
                let first = open.remove(&producer_id);
                // The marker may be that of the producer's next transaction.
                after_gap.extend(first.filter(|first| marker.is_commit && *first < last_gap));
                aborted.extend(
                    first.filter(|_| !marker.is_commit).map(|first| ((producer_id, first), base_offset)),
                );
            } else if header.needs_marker() && base_offset >= section.end {
                // A clean section has no aborted records.
                open.entry(producer_id).or_insert(base_offset);
            }
            Ok(())
        })?;
        Ok((aborted, after_gap.into_iter().chain(open.into_values()).collect()))
    }

    /// Skips damaged entries. Returns the offsets between the batches around them.
    fn for_each_batch(
        &self,
        section: &CleanSection,
        mut visit: impl FnMut(&BatchHeader, &Bytes) -> io::Result<()>,
    ) -> io::Result<Vec<Range<i64>>> {
        let (mut damaged, mut next_offset, mut is_in_gap) = (Vec::new(), self.log_start(), false);
        for group in section.segments.iter().map(|segment| segment.id.group()).chain([self.group.to_wal()]) {
            self.scan(group, |batch| {
                let Some(batch) = batch else {
                    is_in_gap = true;
                    return Ok(());
                };
                let header = BatchHeader::parse(batch).map_err(io::Error::other)?;
                if std::mem::take(&mut is_in_gap) {
                    damaged.push(next_offset..header.base_offset);
                }
                next_offset = header.next_offset();
                visit(&header, batch)
            })?;
        }
        let end = self.wal.bounds(self.group.to_wal()).map_or(next_offset, |it| it.next_offset.0 as i64);
        damaged.extend(is_in_gap.then_some(next_offset..end));
        Ok(damaged)
    }

    /// Visits `None` for a damaged entry.
    fn scan(
        &self,
        group: GroupId,
        mut visit: impl FnMut(Option<&Bytes>) -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(bounds) = self.wal.bounds(group) else { return visit(None) };
        let after = self.after.filter(|_| group == self.group.to_wal()).map_or(0, |it| it.0);
        let (mut next, mut limit) = (bounds.start_index.0.max(after) + 1, READ_LIMIT);
        while next <= bounds.last_index.0 {
            let entries = match self.wal.scan(group, LogIndex(next), limit) {
                Err(ReadError::Damaged { index, .. }) if index.0 > next && limit.max_records > 1 => {
                    limit.max_records = 1;
                    continue;
                }
                Err(ReadError::Damaged { .. }) => Vec::new(),
                entries => entries.map_err(io::Error::other)?,
            };
            if entries.is_empty() {
                visit(None)?;
            }
            (next, limit) = (next + entries.len().max(1) as u64, READ_LIMIT);
            let with_records =
                entries.iter().filter(|it| CleanedSegmentId::of(group).is_some() || has_records(&it.record));
            for batch in with_records.flat_map(|entry| slices::batches(&entry.record.payload)) {
                visit(Some(&batch))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use helix_kafka::batch::Producer;
    use helix_kafka::batch::testing::BatchBuilder;
    use helix_platform::entry::{self, Command, EntryTag};
    use helix_raft::{Body, Entry, Index, Term};
    use helix_wal::disk::FaultyDisk;
    use helix_wal::{Durability, Offset, Payload, WalOptions};

    use super::*;

    #[test]
    fn aborted_records_are_left_out_and_open_ones_are_kept() {
        let options = WalOptions { segment_bytes: 1 << 16, ..WalOptions::default() };
        let (wal, _) = Wal::open_stepped(Arc::new(FaultyDisk::new(1)), options).unwrap();
        let steps = [(7, None), (8, None), (7, None), (7, Some(false)), (8, Some(true)), (7, None)];
        let batches = (0..).zip(steps).flat_map(|(offset, (id, end))| match end {
            None => vec![
                BatchBuilder::new().base_offset(offset).producer(id, 0, 0).transactional().records(1).build(),
            ],
            Some(is_commit) => {
                let producer = Producer { id, epoch: 0 };
                let marker =
                    Marker { producer, coordinator_epoch: 0, is_commit, number: 1, first_offset: None };
                marker.batch(0).chunks(offset, 0).into()
            }
        });
        let command =
            Command::without_offsets(EntryTag::Data, Offset(0), Payload::from_chunks(batches.collect()));
        let body = Body::Data(Command { offset_count: 6, ..command });
        let (group, entry) =
            (helix_raft::GroupId(1), Entry { index: Index(1), term: Term(1), prev_term: Term(0), body });
        wal.append(vec![entry::to_record(group, &entry, Offset(0))], Durability::PageCache, Result::unwrap);
        wal.step_until_idle();
        let mut out = Vec::new();
        assert_eq!(
            Salvage {
                wal,
                group,
                view: None,
                stored_section: Arc::default(),
                stored_log_start: 0,
                topic: "t".into(),
                partition: 0,
                after: None
            }
            .export(&mut out)
            .unwrap(),
            Doubts { unreadable: Vec::new(), undecided: vec![5] }
        );
        let lines = serde_json::Deserializer::from_slice(&out).into_iter::<serde_json::Value>();
        assert_eq!(Vec::from_iter(lines.map(|line| line.unwrap()["offset"].clone())), [1, 5]);
    }
}
