//! Finds offsets by timestamp: the index first, then the records of the entries that it names.

use helix_kafka::batch::{Lookup, TimestampedOffset};
use helix_platform::entry::ToWal;
use helix_wal::{GroupId, LogIndex, Offset, Payload, ReadError, ReadLimit, Wal};

use super::clean_section::{in_segment, with_clean_section};
use super::records::has_records;
use super::{local_start, trimmed_end};
use crate::partition::reader::slices;
use crate::partition::view::PartitionView;

/// The first committed record whose timestamp is at least `target_ms`.
pub fn first_at_or_after(
    wal: &Wal,
    view: &PartitionView,
    lookup: &Lookup,
    target_ms: i64,
) -> Result<Option<TimestampedOffset>, ReadError> {
    let (group, log_start, high_watermark) =
        (view.group.to_wal(), local_start(wal, view), view.high_watermark());
    let since = Since { wal, lookup, group, target_ms, log_start, high_watermark };
    with_clean_section(view, |section| {
        for segment in section.segments_from(log_start) {
            if let Some(found) =
                in_segment(wal, view, segment, |group| Since { group, ..since }.find_indexed())?
            {
                return Ok(Some(found));
            }
        }
        Since { log_start: log_start.max(section.end), ..since }.find()
    })
}

/// When the first record at or after `offset` was written, in milliseconds since 1970, if that is known.
pub fn written_ms(wal: &Wal, view: &PartitionView, offset: i64) -> Option<i64> {
    if offset < trimmed_end(wal, view) {
        return view.segments().at(offset).map(|it| it.written_ms);
    }
    let at = Offset(u64::try_from(offset).ok()?);
    let section = view.clean_section();
    let groups =
        section.segments_from(offset).iter().map(|segment| segment.id.group()).chain([view.group.to_wal()]);
    let written_ms = groups.map(|group| wal.written_at(group, at)).find_map(Result::transpose)?;
    written_ms.ok().filter(|written_ms| *written_ms >= 0)
}

/// A search for the first record that is not older than a timestamp.
#[derive(Clone, Copy)]
struct Since<'a> {
    wal: &'a Wal,
    lookup: &'a Lookup,
    group: GroupId,
    target_ms: i64,
    log_start: i64,
    high_watermark: i64,
}

impl Since<'_> {
    fn find(self) -> Result<Option<TimestampedOffset>, ReadError> {
        let found = self.find_indexed()?;
        Ok(self.find_before(found.map_or(self.high_watermark, |found| found.offset))?.or(found))
    }

    /// Trusts the index.
    fn find_indexed(self) -> Result<Option<TimestampedOffset>, ReadError> {
        let mut from = LogIndex(0);
        // The index has an upper bound per entry, which includes deleted records.
        while let Some(index) = self.wal.index_at_timestamp(self.group, from, self.target_ms)? {
            match self.search_entry(index)? {
                Search::Found(found) => return Ok(Some(found)),
                Search::Nothing | Search::Removed => from = index.next(),
                Search::Uncommitted => break,
            }
        }
        Ok(None)
    }

    fn search_entry(self, index: LogIndex) -> Result<Search, ReadError> {
        let first_match = |entry: &_| {
            slices::batches(entry).find_map(|batch| self.lookup.first(&batch, self.target_ms, self.log_start))
        };
        search(self.wal, self.group, index, self.high_watermark, first_match)
    }

    /// The first record before `end` that is new enough although the index says otherwise. Earlier releases
    /// indexed compressed records with the timestamps that their producers sent, and some clients send lower
    /// ones than the records have. Timestamps mostly increase along a log. So if the record before `end` is
    /// too old, nothing was missed; otherwise a binary search finds the first one.
    fn find_before(self, end: i64) -> Result<Option<TimestampedOffset>, ReadError> {
        let Some(mut first) = self.search_offset(end - 1)?.filter(|found| found.offset < end) else {
            return Ok(None);
        };
        let (mut low, mut high) = (self.log_start, first.offset);
        while low < high {
            let middle = low + (high - low) / 2;
            match self.search_offset(middle)?.filter(|found| found.offset <= first.offset) {
                Some(found) if found.offset > middle => return Ok(Some(found)),
                Some(found) => (first, high) = (found, found.offset),
                None => low = middle + 1,
            }
        }
        Ok(Some(first))
    }

    /// Searches the entry that contains the record at `offset`.
    fn search_offset(self, offset: i64) -> Result<Option<TimestampedOffset>, ReadError> {
        if offset < self.log_start {
            return Ok(None);
        }
        let Some(index) = self.wal.index_at_offset(self.group, Offset(offset as u64))? else {
            return Ok(None);
        };
        Ok(match self.search_entry(index)? {
            Search::Found(found) => Some(found),
            Search::Nothing | Search::Removed | Search::Uncommitted => None,
        })
    }
}

/// The committed record with the largest timestamp.
pub fn of_max_timestamp(
    wal: &Wal,
    view: &PartitionView,
    lookup: &Lookup,
) -> Result<Option<TimestampedOffset>, ReadError> {
    let high_watermark = view.high_watermark();
    with_clean_section(view, |section| {
        let mut found = Vec::new();
        for segment in section.segments_from(view.log_start()) {
            found.extend(in_segment(wal, view, segment, |segment| {
                newest_of(wal, lookup, segment, high_watermark)
            })?);
        }
        found.extend(newest_of(wal, lookup, view.group.to_wal(), high_watermark)?);
        Ok(found.into_iter().max_by_key(|found| (found.timestamp_ms, -found.offset)))
    })
}

fn newest_of(
    wal: &Wal,
    lookup: &Lookup,
    group: GroupId,
    high_watermark: i64,
) -> Result<Option<TimestampedOffset>, ReadError> {
    let end = Offset(high_watermark as u64);
    while let Some(index) = wal.index_of_max_timestamp(group, end)? {
        match search(wal, group, index, high_watermark, |entry| lookup.newest(slices::batches(entry)))? {
            Search::Found(found) => return Ok(Some(found)),
            Search::Nothing | Search::Uncommitted => break,
            Search::Removed => {}
        }
    }
    Ok(None)
}

/// The result of searching an entry.
enum Search {
    Found(TimestampedOffset),
    Nothing,
    /// The entry is not committed.
    Uncommitted,
    /// The entry has been removed: the log now begins after it.
    Removed,
}

/// Searches the batches of one entry.
fn search(
    wal: &Wal,
    group: GroupId,
    index: LogIndex,
    high_watermark: i64,
    find: impl Fn(&Payload) -> Option<TimestampedOffset>,
) -> Result<Search, ReadError> {
    let one = ReadLimit { max_bytes: 1, max_records: 1 };
    let read = match wal.read(group, index, one) {
        Err(ReadError::BelowStart { .. }) => return Ok(Search::Removed),
        read => read?,
    };
    for stored in read {
        if stored.record.base_offset.0 >= high_watermark as u64 {
            return Ok(Search::Uncommitted);
        }
        if has_records(&stored.record)
            && let Some(found) = find(&stored.record.payload)
        {
            return Ok(Search::Found(found));
        }
    }
    Ok(Search::Nothing)
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, mpsc};

    use helix_kafka::batch::testing::{BatchBuilder, SnappyFraming, claiming_max_timestamp};
    use helix_kafka::batch::{Compression, Effort};
    use helix_wal::disk::RealDisk;
    use helix_wal::{Durability, Record, RecordKind, Term, WalOptions};

    use super::*;

    const GROUP: GroupId = GroupId(7);
    const ENTRIES: u64 = 40;

    /// An entry of two compressed records, as earlier releases stored it: with the timestamp that the
    /// producer sent.
    fn entry(number: u64, claimed_ms: i64) -> Record {
        let time_ms = number as i64 * 1000;
        let batch = BatchBuilder::new()
            .base_offset(number as i64 * 2)
            .timestamps_ms(&[time_ms, time_ms + 500])
            .compression(Compression::Zstd, SnappyFraming::Raw)
            .build();
        Record {
            group: GROUP,
            kind: RecordKind::Entry { tag: helix_platform::entry::EntryTag::Data.as_u8() },
            index: LogIndex(number + 1),
            term: Term(1),
            prev_term: Term(u64::from(number > 0)),
            base_offset: Offset(number * 2),
            offset_count: 2,
            max_timestamp_ms: claimed_ms,
            payload: Payload::from_chunks(vec![claiming_max_timestamp(&batch, claimed_ms)]),
        }
    }

    #[test]
    fn records_with_wrong_timestamps_in_the_index_are_found() {
        let directory = tempfile::tempdir().expect("a directory");
        let disk = Arc::new(RealDisk::new(directory.path()).expect("a disk"));
        let (wal, _) =
            Wal::open(disk, WalOptions { segment_bytes: 1 << 20, ..WalOptions::default() }).expect("opens");
        // Some producers send no maximum timestamp, others that of the first record, and some the correct
        // one.
        let claims =
            |number: u64| [-1, number as i64 * 1000, number as i64 * 1000 + 500][number as usize % 3];
        let (done, written) = mpsc::channel();
        let records = (0..ENTRIES).map(|number| entry(number, claims(number))).collect();
        wal.append(records, Durability::PageCache, move |result| done.send(result).expect("the test waits"));
        written.recv().expect("a result").expect("it is written");
        for log_start in [0, 11] {
            for offset in 0..ENTRIES as i64 * 2 {
                let time_ms = offset * 500;
                let search = Since {
                    wal: &wal,
                    lookup: &Lookup::new(Effort::Full),
                    group: GROUP,
                    target_ms: time_ms - 100,
                    log_start,
                    high_watermark: ENTRIES as i64 * 2,
                };
                let found = search.find().expect("readable").map(|found| found.offset);
                assert_eq!(found, Some(offset.max(log_start)), "since {time_ms}");
            }
        }
        wal.close().expect("closes");
    }
}
