//! Limits of reads, and searches in a log that changes meanwhile.

use std::sync::atomic::{AtomicU64, Ordering};

use super::*;
use crate::disk::FaultyDisk;
use crate::reader::{ReadLimit, within};
use crate::types::Lsn;
use crate::types::Term;
use crate::{Durability, Payload, Record, RecordKind, Wal, WalOptions};

const GROUP: GroupId = GroupId(1);

fn meta(payload_len: u32) -> EntryMeta {
    EntryMeta {
        position: 0,
        term: Term(0),
        base_offset: Offset(0),
        max_timestamp_ms: 0,
        lsn: Lsn(0),
        offset_count: 0,
        payload_len,
    }
}

#[test]
fn the_first_entry_may_exceed_the_limit() {
    let entries = [meta(100), meta(10), meta(10)];
    let mut left = 50;
    assert_eq!(within(&entries, &mut left, true).len(), 1);
    let mut left = 110;
    assert_eq!(within(&entries, &mut left, false).len(), 2);
    let mut left = 50;
    assert_eq!(within(&entries, &mut left, false).len(), 0);
}

fn stepped(disk: &FaultyDisk, records: Vec<Record>) -> Wal {
    let options = WalOptions {
        segment_bytes: 4096,
        prepared_segments: 1,
        reserve_bytes: 4096,
        ..WalOptions::default()
    };
    let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
    append(&wal, records);
    wal
}

fn append(wal: &Wal, records: Vec<Record>) {
    wal.append(records, Durability::PageCache, |outcome| outcome.unwrap());
    wal.step_until_idle();
}

fn record(kind: RecordKind, index: u64) -> Record {
    Record {
        group: GROUP,
        kind,
        index: LogIndex(index),
        term: Term(1),
        prev_term: Term(u64::from(index > 1)),
        base_offset: Offset(if kind == RecordKind::Snapshot { index } else { index - 1 }),
        offset_count: u32::from(kind != RecordKind::Snapshot),
        max_timestamp_ms: 0,
        payload: Payload::empty(),
    }
}

/// A log of two ranges: entries 1 to 3 and 4 to 8.
fn of_two_ranges() -> Wal {
    let disk = FaultyDisk::new(1);
    let entries = |indexes: std::ops::RangeInclusive<u64>| {
        indexes.map(|index| record(RecordKind::Entry { tag: 1 }, index)).collect()
    };
    stepped(&disk, entries(1..=3)).close().unwrap();
    stepped(&disk, entries(4..=8))
}

/// Searches for the last entry and runs `happens` while the first range is searched. Also returns how many
/// pieces were searched.
fn found_while(wal: &Wal, happens: impl Fn()) -> (Option<LogIndex>, u64) {
    let looks = AtomicU64::new(0);
    let find_in = |entries: &[EntryMeta]| {
        if looks.fetch_add(1, Ordering::Relaxed) == 0 {
            happens();
        }
        entries.iter().position(|entry| entry.base_offset == Offset(7))
    };
    let found = find(wal.shared(), GROUP, LogIndex(0), Wanted::ALL, find_in, |_| false).unwrap();
    (found, looks.into_inner())
}

#[test]
fn a_search_covers_what_is_left_of_a_range_trimmed_meanwhile() {
    let wal = of_two_ranges();
    let cut = || append(&wal, vec![record(RecordKind::Snapshot, 5)]);
    assert_eq!(found_while(&wal, cut), (Some(LogIndex(8)), 2), "the first range, and what was left after it");
}

#[test]
fn a_search_covers_all_pieces_of_a_range_split_meanwhile() {
    let wal = of_two_ranges();
    // As a repair does.
    let split = || {
        let mut index = wal.shared().index.write();
        let log = index.groups.get_mut(&GROUP).unwrap();
        let whole = *log.ranges.back().unwrap();
        log.patch(&Range { first: LogIndex(6), last: LogIndex(6), ..whole }, &|_| false, &|_, _, _| true);
        assert_eq!(log.ranges.len(), 4);
    };
    assert_eq!(found_while(&wal, split), (Some(LogIndex(8)), 4), "the first range, and three pieces");
}

#[test]
fn lookups_in_old_segments_do_not_make_the_log_keep_its_pages() {
    let wal = of_two_ranges();
    let read = |max_records| wal.read(GROUP, LogIndex(1), ReadLimit { max_bytes: 1, max_records }).unwrap();
    assert_eq!(wal.base_offset_at(GROUP, LogIndex(2)).unwrap(), Some(Offset(1)));
    read(1);
    assert!(!wal.shared().page_cache.keeps_new_pages());
    read(2);
    assert!(wal.shared().page_cache.keeps_new_pages(), "this is a reader that is far behind");
}
