//! Reads and lookups, across segments and up to their ends.

use super::*;
use helix_wal::without_timestamps;

/// Entries of terms 1, 1, 2, 2 in a sealed segment. The last one is replaced in another segment.
fn replaced_suffix(disk: &FaultyDisk) -> Wal {
    let (wal, _) = open(disk, true);
    let of = |index, term, prev_term| Record {
        term: Term(term),
        prev_term: Term(prev_term),
        ..entry(GROUP, index, 700)
    };
    append(&wal, vec![of(1, 1, 0), of(2, 1, 1), of(3, 2, 1), of(4, 2, 2)], Durability::PageCache).unwrap();
    wal.close().unwrap();
    let (wal, _) = open(disk, true);
    append(&wal, vec![of(3, 3, 1), of(4, 3, 3), of(5, 3, 3)], Durability::PageCache).unwrap();
    wal
}

#[test]
fn a_term_lookup_finds_the_live_entry() {
    let disk = FaultyDisk::new(1);
    let wal = replaced_suffix(&disk);
    let term = |index| wal.term_at(GROUP, LogIndex(index)).unwrap().map(Term::get);
    assert_eq!([0, 1, 2, 3, 4, 5, 6].map(term), [Some(0), Some(1), Some(1), Some(3), Some(3), Some(3), None]);
}

#[test]
fn a_read_ends_at_its_limits() {
    let disk = FaultyDisk::new(1);
    let wal = replaced_suffix(&disk);
    let check = |wal: &Wal| {
        let read = |from, max_bytes, max_records| {
            let records = wal.read(GROUP, LogIndex(from), ReadLimit { max_bytes, max_records }).unwrap();
            records.iter().map(|stored| stored.record.index.get()).collect::<Vec<_>>()
        };
        assert_eq!(read(1, u64::MAX, 2), [1, 2]);
        assert_eq!(read(1, u64::MAX, 3), [1, 2, 3], "over two segments");
        assert_eq!(read(1, 2100, 9), [1, 2, 3]);
        assert_eq!(read(1, 2099, 9), [1, 2]);
        assert_eq!(read(2, 0, 0), [2], "at least one is read");
        assert_eq!(read(6, 1, 1), [0; 0]);
    };
    check(&wal);
    wal.close().unwrap();
    check(&open(&disk, true).0);
}

#[test]
fn a_read_returns_the_entries_before_damage_and_the_next_one_reports_it() {
    let disk = FaultyDisk::new(1);
    let wal = replaced_suffix(&disk);
    wal.close().unwrap();
    let sealed = names(&disk, ".wal");
    // In the second segment, damage a payload or all index entries.
    for position in [64 + 100, 64 + 3 * 800 + 8] {
        let disk = disk.duplicate(2);
        assert!(disk.flip_bit(&sealed[1], position, 1));
        if position > 1000 {
            assert!(disk.flip_bit(&sealed[1], 64 + 20, 1), "a header too, so that they cannot be rebuilt");
        }
        let (wal, _) = open(&disk, true);
        assert_eq!(wal.read(GROUP, LogIndex(1), ALL).unwrap().len(), 2);
        assert!(matches!(wal.read(GROUP, LogIndex(3), ALL), Err(ReadError::Damaged { .. })));
    }
}

/// A log for lookups by offset and timestamp: two sealed segments and an active one, with some entries
/// without records.
fn timed(disk: &FaultyDisk) -> Wal {
    let of = |index, base_offset, offset_count, max_timestamp_ms| Record {
        base_offset: Offset(base_offset),
        offset_count,
        max_timestamp_ms,
        ..entry(GROUP, index, 10)
    };
    for records in [
        vec![of(1, 100, 5, 10), of(2, 105, 0, 99), of(3, 105, 5, 30)],
        vec![of(4, 110, 5, 20), of(5, 115, 5, 40), of(6, 120, 0, 99)],
    ] {
        let (wal, _) = open(disk, true);
        append(&wal, records, Durability::PageCache).unwrap();
        wal.close().unwrap();
    }
    let (wal, _) = open(disk, true);
    append(&wal, vec![of(7, 120, 5, 40), of(8, 125, 5, 35)], Durability::PageCache).unwrap();
    wal
}

#[test]
fn offset_lookups_find_the_first_entry_that_ends_above() {
    let wal = timed(&FaultyDisk::new(1));
    let at = |offset| wal.index_at_offset(GROUP, Offset(offset)).unwrap().map(LogIndex::get);
    assert_eq!([0, 100, 104, 105, 109, 110].map(at), [Some(1), Some(1), Some(1), Some(3), Some(3), Some(4)]);
    assert_eq!([114, 115, 119, 120, 129, 130].map(at), [Some(4), Some(5), Some(5), Some(7), Some(8), None]);
    assert!(matches!(wal.index_at_offset(OTHER, Offset(0)), Err(ReadError::UnknownGroup(OTHER))));
    let written_at = |offset| wal.written_at(GROUP, Offset(offset)).unwrap();
    assert_eq!([0, 104, 105, 110, 119].map(written_at), [Some(10), Some(10), Some(30), Some(20), Some(40)]);
    assert_eq!([120, 129, 130].map(written_at), [Some(40), Some(35), None]);
}

#[test]
fn timestamp_lookups_find_the_first_entry_that_is_late_enough() {
    let wal = timed(&FaultyDisk::new(1));
    let at =
        |timestamp_ms| wal.index_at_timestamp(GROUP, LogIndex(0), timestamp_ms).unwrap().map(LogIndex::get);
    assert_eq!(
        [0, 10, 11, 30, 31, 40, 41].map(at),
        [Some(1), Some(1), Some(3), Some(3), Some(5), Some(5), None]
    );
    assert_eq!(
        wal.index_of_max_timestamp(GROUP, Offset(u64::MAX)).unwrap(),
        Some(LogIndex(5)),
        "the first one with this timestamp"
    );
    let snapshot = Record { kind: RecordKind::Snapshot, base_offset: Offset(120), ..entry(GROUP, 6, 0) };
    append(&wal, vec![snapshot], Durability::PageCache).unwrap();
    assert_eq!(wal.index_of_max_timestamp(GROUP, Offset(u64::MAX)).unwrap(), Some(LogIndex(7)));
    assert_eq!(wal.index_at_timestamp(GROUP, LogIndex(0), 36).unwrap(), Some(LogIndex(7)));
    assert_eq!(wal.index_at_offset(GROUP, Offset(0)).unwrap(), Some(LogIndex(7)));
}

#[test]
fn an_entry_without_timestamps_is_as_old_as_its_append() {
    let disk = FaultyDisk::new(1);
    let of = |index, base_offset, offset_count, max_timestamp_ms| Record {
        base_offset: Offset(base_offset),
        offset_count,
        max_timestamp_ms,
        ..entry(GROUP, index, 10)
    };
    let (wal, _) = open(&disk, true);
    // The third has no records.
    let records =
        vec![of(1, 0, 1, 20), of(2, 1, 1, without_timestamps(40)), of(3, 2, 0, -1), of(4, 2, 1, 30)];
    append(&wal, records, Durability::PageCache).unwrap();
    let check = |wal: &Wal| {
        let since = |ms| wal.index_written_since(GROUP, ms).unwrap().map(LogIndex::get);
        assert_eq!([0, 20, 21, 40, 41].map(since), [Some(1), Some(1), Some(2), Some(2), None]);
        let at = |ms| wal.index_at_timestamp(GROUP, LogIndex(0), ms).unwrap().map(LogIndex::get);
        assert_eq!([0, 21, 31].map(at), [Some(1), Some(4), None], "timestamp lookups never find it");
        assert_eq!(wal.index_of_max_timestamp(GROUP, Offset(u64::MAX)).unwrap(), Some(LogIndex(4)));
        assert_eq!(wal.index_of_max_timestamp(GROUP, Offset(2)).unwrap(), Some(LogIndex(1)));
    };
    check(&wal);
    wal.close().unwrap();
    check(&open(&disk, true).0);
}

#[test]
fn the_entries_kept_for_a_number_of_bytes_do_not_depend_on_segments() {
    let wal = timed(&FaultyDisk::new(1));
    let keeping = |bytes| wal.index_keeping(GROUP, bytes).unwrap().map(LogIndex::get);
    // Each entry takes 96 bytes plus 16 for its payload.
    let (last, all) = (2 * 112, 8 * 112);
    assert_eq!([1, last, last + 1, all, all + 1].map(keeping), [Some(8), Some(7), Some(6), Some(1), None]);
}

/// The timestamps of ranges are upper bounds: the entries they come from may have been replaced.
#[test]
fn lookups_ignore_replaced_entries() {
    let disk = FaultyDisk::new(1);
    let of = |index, base_offset, offset_count, max_timestamp_ms, term, prev_term| Record {
        base_offset: Offset(base_offset),
        offset_count,
        max_timestamp_ms,
        term: Term(term),
        prev_term: Term(prev_term),
        ..entry(GROUP, index, 10)
    };
    for (records, last) in [
        (vec![of(1, 0, 1, 50, 1, 0), of(2, 1, 1, 20, 1, 1)], 2),
        // The last two entries are replaced below, and with them the highest timestamp and all these offsets.
        (vec![of(3, 2, 1, 40, 1, 1), of(4, 3, 100, 100, 1, 1), of(5, 103, 100, 100, 1, 1)], 5),
        (vec![of(4, 3, 1, 10, 2, 1), of(5, 4, 1, 10, 2, 2), of(6, 5, 1, 10, 2, 2)], 6),
    ] {
        let (wal, _) = open(&disk, true);
        append(&wal, records, Durability::PageCache).unwrap();
        assert_eq!(bounds(&wal, GROUP).last_index, LogIndex(last));
        wal.close().unwrap();
    }
    let (wal, _) = open(&disk, true);
    let at = |offset| wal.index_at_offset(GROUP, Offset(offset)).unwrap().map(LogIndex::get);
    assert_eq!([2, 3, 4, 5, 6, 50].map(at), [Some(3), Some(4), Some(5), Some(6), None, None]);
    assert_eq!(wal.index_of_max_timestamp(GROUP, Offset(u64::MAX)).unwrap(), Some(LogIndex(1)));
    let at =
        |timestamp_ms| wal.index_at_timestamp(GROUP, LogIndex(0), timestamp_ms).unwrap().map(LogIndex::get);
    assert_eq!([10, 21, 41, 51].map(at), [Some(1), Some(1), Some(1), None]);
}

/// Like the test above, but the rest of the truncated range has the same timestamp as an earlier range.
#[test]
fn of_equal_timestamps_the_first_entry_counts_in_any_range() {
    let disk = FaultyDisk::new(1);
    let of = |index, max_timestamp_ms, term, prev_term| Record {
        max_timestamp_ms,
        term: Term(term),
        prev_term: Term(prev_term),
        ..entry(GROUP, index, 10)
    };
    for records in [vec![of(1, 50, 1, 0)], vec![of(2, 50, 1, 1), of(3, 100, 1, 1)], vec![of(3, 10, 2, 1)]] {
        let (wal, _) = open(&disk, true);
        append(&wal, records, Durability::PageCache).unwrap();
        wal.close().unwrap();
    }
    let (wal, _) = open(&disk, true);
    assert_eq!(wal.index_of_max_timestamp(GROUP, Offset(u64::MAX)).unwrap(), Some(LogIndex(1)));
}

/// Large entries are each read with a call of their own, so checking one says nothing about the next.
#[test]
fn every_large_entry_is_checked() {
    const MIB: usize = 1 << 20;
    let large = WalOptions { segment_bytes: 64 << 20, ..options() };
    let disk = FaultyDisk::new(1);
    let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), large.clone()).unwrap();
    for index in 1..=3 {
        append(&wal, vec![entry(GROUP, index, 3 * MIB)], Durability::PageCache).unwrap();
    }
    wal.close().unwrap();
    let name = segment(&disk);
    assert!(disk.flip_bit(&name, 4 * MIB as u64, 1), "in the second entry");
    let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), large).unwrap();
    assert!(wal.read(GROUP, LogIndex(1), ReadLimit { max_records: 1, ..ALL }).is_ok());
    assert!(matches!(wal.read(GROUP, LogIndex(2), ALL), Err(ReadError::Damaged { index: LogIndex(2), .. })));
    let damaged = wal.find_damage(GROUP, LogIndex(1)).unwrap();
    assert_eq!(damaged, [DamagedRange { group: GROUP, first: LogIndex(2), last: LogIndex(2) }]);
}

/// Consumers of a topic read all its partitions, which are interleaved in the log.
#[test]
fn interleaved_groups_are_read_with_little_overhead() {
    const GROUPS: u64 = 50;
    const ENTRIES: u64 = 200;
    let disk = FaultyDisk::new(1);
    let options = WalOptions { segment_bytes: 1 << 20, ..options() };
    let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
    for index in 1..=ENTRIES {
        let records = (0..GROUPS).map(|group| entry(GroupId(group), index, 100)).collect();
        append(&wal, records, Durability::PageCache).unwrap();
    }
    let (written, before) = (wal.stats().bytes, disk.bytes_read());
    for group in (0..GROUPS).map(GroupId) {
        let mut next = 1;
        while next <= ENTRIES {
            let records = wal.read_some(group, LogIndex(next), ALL).unwrap();
            assert!(
                records.iter().map(|stored| &stored.record).eq(&(next..)
                    .take(records.len())
                    .map(|index| entry(group, index, 100))
                    .collect::<Vec<_>>())
            );
            next += records.len() as u64;
        }
    }
    let read = disk.bytes_read() - before;
    assert!(read < 2 * written, "{read} bytes were read of {written}");
}
