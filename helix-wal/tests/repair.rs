//! Damaged entries are replaced by those of another replica, whatever happens to the log afterwards.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

use std::sync::Arc;

use bytes::Bytes;
use helix_wal::disk::{Crash, Disk, FaultyDisk};
use helix_wal::{
    DamagedRange, Durability, GroupId, LogIndex, Offset, Payload, ReadError, ReadLimit, Record, RecordKind,
    Recovered, RepairError, Term, Wal, WalOptions, inspect,
};
use proptest::prelude::*;

const ENTRIES: u64 = 24;
const GROUPS: u64 = 3;
/// The log of group 2 begins here; earlier entries have been trimmed.
const TRIMMED: u64 = 6;
const ALL: ReadLimit = ReadLimit { max_bytes: u64::MAX, max_records: 1000 };

fn open(disk: &FaultyDisk, trust_unsynced: bool) -> (Wal, Recovered) {
    open_with(disk, trust_unsynced, 4096)
}

fn open_with(disk: &FaultyDisk, trust_unsynced: bool, segment_bytes: u64) -> (Wal, Recovered) {
    let options = WalOptions { segment_bytes, trust_unsynced, ..WalOptions::default() };
    Wal::open_stepped(Arc::new(disk.clone()), options).unwrap()
}

fn term(index: u64) -> Term {
    Term(if index == 0 { 0 } else { 1 + index / 5 })
}

fn record(group: u64, kind: RecordKind, index: u64) -> Record {
    let size = usize::try_from(index * 31 + group * 7).unwrap() % 300;
    let mut payload = [group.to_be_bytes(), index.to_be_bytes()].concat();
    payload.resize(16 + size, 0xAB);
    Record {
        group: GroupId(group),
        kind,
        index: LogIndex(index),
        term: term(index),
        prev_term: term(index.saturating_sub(1)),
        base_offset: Offset(index.saturating_sub(1)),
        offset_count: 1,
        max_timestamp_ms: index.cast_signed(),
        payload: Payload::from_chunks(vec![Bytes::from(payload)]),
    }
}

fn entry(group: u64, index: u64) -> Record {
    record(group, RecordKind::Entry { tag: 3 }, index)
}

fn append(wal: &Wal, records: Vec<Record>) {
    wal.append(records, Durability::PageCache, |outcome| outcome.unwrap());
    wal.step_until_idle();
}

/// Three groups over several segments. The oldest segments are rewritten; the last one holds a quarter of the
/// entries.
fn log(closed: bool) -> FaultyDisk {
    let disk = FaultyDisk::new(1);
    let (wal, _) = open(&disk, true);
    for index in 1..=ENTRIES / 4 * 3 {
        append(&wal, (1..=GROUPS).map(|group| entry(group, index)).collect());
        if index == ENTRIES / 2 {
            let snapshot = record(2, RecordKind::Snapshot, TRIMMED);
            append(&wal, vec![Record { base_offset: Offset(TRIMMED), offset_count: 0, ..snapshot }]);
            wal.reclaim(&|_| LogIndex(index)).unwrap();
        }
    }
    wal.close().unwrap();
    let (wal, _) = open_with(&disk, true, 1 << 16);
    for index in ENTRIES / 4 * 3 + 1..=ENTRIES {
        append(&wal, (1..=GROUPS).map(|group| entry(group, index)).collect());
    }
    if closed {
        wal.close().unwrap();
    } else {
        wal.sync_now().unwrap();
        drop(wal);
        disk.crash(Crash::Process);
    }
    disk
}

/// All entries that should be readable.
#[derive(Debug, Default, PartialEq, Eq)]
struct Census {
    whole: u64,
    damaged: Vec<(u64, u64)>,
}

/// Reads every entry that the log claims to have.
fn census(wal: &Wal, recovered: &Recovered) -> Census {
    let mut census = Census::default();
    for group in 1..=GROUPS {
        let Some(bounds) = wal.bounds(GroupId(group)) else { continue };
        if recovered.inconsistent.contains(&GroupId(group)) {
            continue;
        }
        for index in bounds.start_index.0 + 1..=bounds.last_index.0 {
            let one = ReadLimit { max_bytes: 1, max_records: 1 };
            match wal.read(GroupId(group), LogIndex(index), one) {
                Ok(read) => {
                    assert_eq!(read[0].record, entry(group, index));
                    census.whole += 1;
                }
                Err(ReadError::Damaged { .. }) => census.damaged.push((group, index)),
                Err(error) => panic!("{error}"),
            }
        }
    }
    census
}

/// Repairs each damaged range with the entries of another replica. Returns the entries that could not be
/// proved.
fn repair_all(wal: &Wal) -> Result<Vec<DamagedRange>, RepairError> {
    let mut unproved = Vec::new();
    for group in (1..=GROUPS).map(GroupId) {
        let Some(bounds) = wal.bounds(group) else { continue };
        let mut from = bounds.start_index.next();
        while from <= bounds.last_index {
            let damaged = wal.find_damage(group, from)?;
            for range in &damaged {
                let records: Vec<_> =
                    (range.first.0..=range.last.0).map(|index| entry(group.0, index)).collect();
                match wal.repair(&records) {
                    Ok(count) => assert_eq!(count, records.len() as u64),
                    Err(RepairError::Unproven) => unproved.push(*range),
                    Err(error) => return Err(error),
                }
            }
            from = damaged.last().map_or(from, |range| range.last).next();
        }
    }
    Ok(unproved)
}

fn segments(disk: &FaultyDisk) -> Vec<String> {
    let mut names = disk.list().unwrap();
    names.retain(|name| name.ends_with(".wal"));
    names.sort();
    names
}

/// The segment and position of some bytes.
fn find(disk: &FaultyDisk, bytes: &[u8]) -> (String, u64) {
    let place = |name: &String| {
        let contents = disk.contents(name).unwrap();
        contents.windows(bytes.len()).position(|window| window == bytes).map(|at| (name.clone(), at as u64))
    };
    segments(disk).iter().find_map(place).expect("the bytes are in some segment")
}

/// Damages the payload of an entry.
fn damage_payload(disk: &FaultyDisk, group: u64, index: u64) {
    let (name, position) = find(disk, &entry(group, index).payload.to_bytes());
    assert!(disk.flip_bit(&name, position + 2, 4));
}

/// Damages the header of a frame, so that its group is unknown.
fn damage_header(disk: &FaultyDisk, group: u64, index: u64) {
    invert_header(disk, group, index, 6..8);
}

#[test]
fn damage_in_a_sealed_segment_is_found_by_reading_and_repaired_durably() {
    let disk = log(true);
    for index in [7, 20, 21, 23] {
        damage_payload(&disk, 1, index);
    }
    let (wal, recovered) = open(&disk, false);
    assert_eq!(recovered.damage, [], "recovery does not read sealed segments");
    assert!(matches!(
        wal.read(GroupId(1), LogIndex(20), ALL),
        Err(ReadError::Damaged { index: LogIndex(20), .. })
    ));
    let found = wal.find_damage(GroupId(1), LogIndex(19)).unwrap();
    let range =
        |first, last| DamagedRange { group: GroupId(1), first: LogIndex(first), last: LogIndex(last) };
    assert_eq!(found, [range(20, 21), range(23, 23)]);
    assert_eq!(repair_all(&wal).unwrap(), []);
    let whole = census(&wal, &recovered);
    assert_eq!(whole, Census { whole: 3 * ENTRIES - TRIMMED, damaged: vec![] });
    assert_eq!(wal.read(GroupId(1), LogIndex(1), ALL).unwrap().len() as u64, ENTRIES);

    // Appends, reclaims, crashes and opens the log again.
    append(&wal, vec![entry(1, ENTRIES + 1)]);
    wal.reclaim(&|_| LogIndex(ENTRIES)).unwrap();
    wal.sync_now().unwrap();
    drop(wal);
    for crash in [Crash::Process, Crash::Machine] {
        disk.crash(crash);
        let (wal, recovered) = open(&disk, false);
        assert_eq!((&recovered.damage[..], &recovered.missing[..]), (&[][..], &[][..]));
        assert_eq!(census(&wal, &recovered).damaged, []);
        assert_eq!(wal.read(GroupId(1), LogIndex(1), ALL).unwrap().len() as u64, ENTRIES + 1);
    }
}

#[test]
fn entries_with_lost_headers_are_repaired() {
    let disk = log(false);
    damage_header(&disk, 3, ENTRIES - 1);
    damage_header(&disk, 1, ENTRIES - 1);
    let (wal, recovered) = open(&disk, true);
    let missing =
        |group, first| DamagedRange { group: GroupId(group), first: LogIndex(first), last: LogIndex(first) };
    assert_eq!(recovered.missing, [missing(1, ENTRIES - 1), missing(3, ENTRIES - 1)]);
    assert_eq!(recovered.possibly_truncated, [GroupId(1), GroupId(2), GroupId(3)]);
    assert_eq!(wal.term_at(GroupId(1), LogIndex(ENTRIES - 1)).unwrap(), Some(term(ENTRIES - 1)));
    let lookup = wal.index_at_offset(GroupId(1), Offset(ENTRIES - 2));
    assert!(matches!(lookup, Err(ReadError::Damaged { .. })), "missing entries are not skipped: {lookup:?}");
    assert_eq!(wal.index_at_offset(GroupId(1), Offset(ENTRIES - 1)).unwrap(), Some(LogIndex(ENTRIES)));
    assert!(wal.index_of_max_timestamp(GroupId(1), Offset(u64::MAX)).is_err());
    assert_eq!(repair_all(&wal).unwrap(), []);
    assert_eq!(census(&wal, &recovered).damaged, []);
    append(&wal, (1..=GROUPS).map(|group| entry(group, ENTRIES + 1)).collect());
    wal.sync_now().unwrap();
    drop(wal);
    disk.crash(Crash::Machine);
    let (wal, recovered) = open(&disk, false);
    assert_eq!(
        (&recovered.missing[..], &recovered.possibly_truncated[..]),
        (&[][..], &[][..]),
        "all is newer than it"
    );
    assert_eq!(census(&wal, &recovered).damaged, []);
}

#[test]
fn entries_that_differ_from_the_damaged_ones_are_refused() {
    let disk = log(false);
    damage_payload(&disk, 1, 20);
    damage_header(&disk, 3, 22);
    let (wal, _) = open(&disk, true);
    let refused = |records: &[Record]| {
        let refused = wal.repair(records);
        assert!(matches!(refused, Err(RepairError::Mismatch(_))), "{refused:?}");
    };
    refused(&[Record { term: Term(9), ..entry(1, 20) }]);
    refused(&[Record { payload: Payload::empty(), ..entry(1, 20) }]);
    refused(&[Record { term: Term(9), ..entry(3, 22) }]);
    refused(&[Record { prev_term: Term(1), ..entry(3, 22) }]);
    refused(&[Record { base_offset: Offset(99), ..entry(1, 20) }]);
    refused(&[Record { offset_count: 2, ..entry(1, 20) }]);
    refused(&[Record { max_timestamp_ms: 99, ..entry(1, 20) }]);
    refused(&[record(1, RecordKind::Checkpoint, 20)]);
    refused(&[entry(1, 20), entry(1, 22)]);
    refused(&[entry(1, 20), entry(2, 21)]);
    refused(&[entry(1, 20), Record { prev_term: Term(1), ..entry(1, 21) }]);
    refused(&[Record { prev_term: Term(1), ..entry(1, 20) }]);
    assert_eq!(wal.repair(&[]).unwrap(), 0);
    let unknown = wal.repair(&[entry(9, 1)]);
    assert!(matches!(unknown, Err(RepairError::Read(ReadError::UnknownGroup(GroupId(9))))), "{unknown:?}");
    refused(&[entry(1, ENTRIES + 1)]);
    assert_eq!(wal.repair(&[entry(1, 19)]).unwrap(), 0, "it is intact");
    assert_eq!(wal.repair(&[entry(1, 19), entry(1, 20), entry(1, 21)]).unwrap(), 1);
    assert_eq!(wal.repair(&[entry(3, 22)]).unwrap(), 1);
}

#[test]
fn the_term_of_a_lost_entry_is_known_if_both_neighbours_agree() {
    let disk = log(false);
    for (group, index) in [(1, 21), (1, 22), (3, 19), (3, 20)] {
        damage_header(&disk, group, index);
    }
    let (wal, recovered) = open(&disk, true);
    let missing = |group, first, last| DamagedRange {
        group: GroupId(group),
        first: LogIndex(first),
        last: LogIndex(last),
    };
    assert_eq!(recovered.missing, [missing(1, 21, 22), missing(3, 19, 20)]);
    let term_at = |group, index| wal.term_at(GroupId(group), LogIndex(index));
    assert_eq!((term_at(1, 21).unwrap(), term_at(1, 22).unwrap()), (Some(term(21)), Some(term(22))));
    assert_eq!(term_at(3, 20).unwrap(), Some(term(20)), "from its successor");
    let between = term_at(3, 19);
    assert!(
        matches!(between, Err(ReadError::Damaged { index: LogIndex(19), .. })),
        "the term changes: {between:?}"
    );
    let unproven = wal.repair(&[entry(3, 19)]);
    assert!(matches!(unproven, Err(RepairError::Unproven)), "{unproven:?}");
    assert_eq!(wal.find_damage(GroupId(3), LogIndex(1)).unwrap(), []);
    assert_eq!(wal.find_damage(GroupId(3), LogIndex(20)).unwrap(), [missing(3, 19, 20)]);
    assert_eq!(wal.repair(&[entry(3, 19), entry(3, 20)]).unwrap(), 2);
    assert_eq!(wal.repair(&[entry(1, 21)]).unwrap(), 1);
    assert_eq!(wal.repair(&[entry(1, 22)]).unwrap(), 1);
}

#[test]
fn a_repaired_log_can_be_cleared() {
    let disk = log(true);
    damage_payload(&disk, 1, 20);
    let (wal, _) = open(&disk, false);
    assert_eq!(repair_all(&wal).unwrap(), []);
    let snapshot = Record { term: Term(0), ..record(1, RecordKind::Snapshot, 0) };
    let other = Record { term: Term(30), ..entry(1, 1) };
    append(&wal, vec![snapshot, other.clone()]);
    wal.close().unwrap();
    let (wal, _) = open(&disk, false);
    let read = wal.read(GroupId(1), LogIndex(1), ALL).unwrap();
    assert_eq!(read.iter().map(|stored| &stored.record).collect::<Vec<_>>(), [&other]);
}

#[test]
fn many_repairs_are_merged_into_one_segment() {
    let disk = log(true);
    let (wal, recovered) = open(&disk, false);
    for index in 13..ENTRIES {
        damage_payload(&disk, 1, index);
        assert_eq!(repair_all(&wal).unwrap(), []);
    }
    let before = segments(&disk).len();
    wal.reclaim(&|_| LogIndex(ENTRIES)).unwrap();
    assert!(segments(&disk).len() < before - 8, "{} segments of {before} are left", segments(&disk).len());
    assert_eq!(census(&wal, &recovered).damaged, []);
    drop(wal);
    disk.crash(Crash::Machine);
    let (wal, recovered) = open(&disk, false);
    assert_eq!(census(&wal, &recovered).damaged, []);
}

/// The segment and position of a byte, chosen among all segments.
fn place(disk: &FaultyDisk, at: prop::sample::Index) -> (String, u64) {
    let names = segments(disk);
    let mut position = at.index(names.iter().map(|name| disk.contents(name).unwrap().len()).sum());
    for name in names {
        let len = disk.contents(&name).unwrap().len();
        if position < len {
            return (name, position as u64);
        }
        position -= len;
    }
    unreachable!("the index is below the total length")
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    /// Whatever is damaged: repaired entries stay as they were written, and a crash during the repair loses
    /// nothing.
    #[test]
    fn everything_that_is_known_to_be_missing_comes_back(
        damages in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>(), 1..200_usize), 1..6),
        closed: bool,
        trust_unsynced: bool,
        stop_after in 0..60_u64,
        machine: bool,
    ) {
        let disk = log(closed);
        for (at, byte, len) in damages {
            let (name, position) = place(&disk, at);
            let left = disk.contents(&name).unwrap().len() - usize::try_from(position).unwrap();
            let file = disk.open(&name).unwrap();
            file.write_at(&vec![byte; len.min(left)], position).unwrap();
            file.sync_data().unwrap();
        }
        disk.crash(Crash::Process);
        let (wal, recovered) = open(&disk, trust_unsynced);
        let before = census(&wal, &recovered);
        disk.stop_after(stop_after);
        let outcome = repair_all(&wal);
        prop_assert!(outcome.is_ok() || disk.is_stopped(), "{:?}", outcome);
        drop(wal);
        disk.crash(if machine { Crash::Machine } else { Crash::Process });

        let (wal, recovered) = open(&disk, !machine);
        let after = census(&wal, &recovered);
        prop_assert_eq!(after.whole + after.damaged.len() as u64, before.whole + before.damaged.len() as u64);
        prop_assert!(after.whole >= before.whole);
        let unproved = repair_all(&wal).unwrap();
        let unproved = |group, index| {
            unproved.iter().any(|range| range.group == GroupId(group) && (range.first..=range.last).contains(&LogIndex(index)))
        };
        for _ in 0..2 {
            let left = census(&wal, &recovered).damaged;
            prop_assert!(left.iter().all(|(group, index)| unproved(*group, *index)), "still damaged: {:?}", left);
            wal.reclaim(&|_| LogIndex(ENTRIES)).unwrap();
        }
        inspect::verify(&disk).unwrap();
        drop(wal);
        disk.crash(Crash::Machine);
        let (wal, recovered) = open(&disk, false);
        let left = census(&wal, &recovered).damaged;
        prop_assert!(left.iter().all(|(group, index)| unproved(*group, *index)), "damaged again: {:?}", left);
    }
}

/// With several holes, each has its own bounds, and the terms come from its own neighbours.
#[test]
fn each_of_two_holes_has_its_own_bounds() {
    let disk = log(false);
    for index in [20, 22, 24] {
        damage_header(&disk, 1, index - 1);
    }
    let (wal, recovered) = open(&disk, true);
    let missing = |index| DamagedRange { group: GroupId(1), first: LogIndex(index), last: LogIndex(index) };
    assert_eq!(recovered.missing, [missing(19), missing(21), missing(23)]);
    for index in 19..=24 {
        assert_eq!(wal.term_at(GroupId(1), LogIndex(index)).unwrap(), Some(term(index)), "{index}");
    }
    for index in [23, 21, 19] {
        assert_eq!(wal.repair(&[entry(1, index)]).unwrap(), 1);
    }
    let lsns: Vec<_> =
        wal.read(GroupId(1), LogIndex(1), ALL).unwrap().iter().map(|stored| stored.lsn).collect();
    assert!(lsns.is_sorted_by(|one, next| one < next), "{lsns:?}");
}

/// Repaired entries get LSNs that fit their original order.
#[test]
fn repaired_entries_have_lsns_in_their_order() {
    let disk = log(false);
    for index in 19..=22 {
        damage_header(&disk, 1, index);
    }
    let (wal, _) = open(&disk, true);
    assert_eq!(repair_all(&wal).unwrap(), []);
    let lsns = |wal: &Wal| -> Vec<_> {
        wal.read(GroupId(1), LogIndex(1), ALL).unwrap().iter().map(|stored| stored.lsn).collect()
    };
    let repaired = lsns(&wal);
    assert_eq!(repaired.len() as u64, ENTRIES);
    assert!(repaired.is_sorted_by(|one, next| one < next), "{repaired:?}");
    wal.close().unwrap();
    let (wal, recovered) = open(&disk, false);
    assert_eq!(recovered.missing, []);
    assert_eq!(lsns(&wal), repaired);
}

/// The index entries of a sealed segment and the headers of its frames are lost. Only the range of indexes is
/// known.
#[test]
fn entries_without_index_entries_and_headers_are_repaired() {
    let disk = FaultyDisk::new(1);
    let (wal, _) = open_with(&disk, true, 1 << 16);
    append(&wal, (1..=8).map(|index| entry(2, index)).collect());
    append(&wal, (1..=8).map(|index| entry(1, index)).collect());
    wal.close().unwrap();
    let name = segments(&disk).remove(0);
    let whole = disk.contents(&name).unwrap();
    let frames_end = {
        let (_, position) = find(&disk, &entry(1, 8).payload.to_bytes());
        position + entry(1, 8).payload.len() as u64
    };
    for index in 1..=8 {
        damage_header(&disk, 1, index);
    }
    // The index entries, right after the frames: two groups of eight.
    for line in 0..16 {
        assert!(disk.flip_bit(&name, frames_end.next_multiple_of(8) + 48 * line + 20, 1));
    }
    assert!(whole.len() as u64 > frames_end + 16 * 48);
    let (wal, recovered) = open_with(&disk, false, 1 << 16);
    assert_eq!(wal.bounds(GroupId(1)).unwrap().last_index, LogIndex(8), "{:?}", recovered.damage);
    assert!(matches!(wal.read(GroupId(1), LogIndex(3), ALL), Err(ReadError::Damaged { .. })));
    let records: Vec<_> = (1..=8).map(|index| entry(1, index)).collect();
    assert_eq!(wal.repair(&records).unwrap(), 8);
    let read = |wal: &Wal| -> Vec<Record> {
        let stored = wal.read(GroupId(1), LogIndex(1), ALL).unwrap();
        assert!(stored.is_sorted_by(|one, next| one.lsn < next.lsn));
        stored.into_iter().map(|stored| stored.record).collect()
    };
    assert_eq!(read(&wal), records);
    wal.close().unwrap();
    let (wal, _) = open_with(&disk, false, 1 << 16);
    assert_eq!(read(&wal), records, "and stay");
}

#[test]
fn verify_counts_damage_only_while_it_has_no_whole_repair() {
    for closed in [true, false] {
        let disk = log(closed);
        let problems = || inspect::verify(&disk).unwrap().problems;
        damage_payload(&disk, 1, 20);
        damage_header(&disk, 3, 15);
        assert!(!problems().is_empty());
        let (wal, _) = open(&disk, true);
        assert_eq!(repair_all(&wal).unwrap(), []);
        wal.close().unwrap();
        assert_eq!(problems(), [""; 0], "{closed}");
        damage_payload(&disk, 1, 20);
        assert!(problems().len() >= 2, "the entry and its repair");
    }
}

#[test]
fn substitutes_take_the_offsets_of_damaged_entries_durably() {
    let damages: [fn(&FaultyDisk, u64, u64); 2] = [damage_payload, damage_header];
    for (damage, first) in damages.into_iter().flat_map(|it| [1, 20, ENTRIES - 2].map(|first| (it, first))) {
        let disk = log(false);
        (first..first + 2).for_each(|index| damage(&disk, 1, index));
        let (wal, _) = open(&disk, true);
        let range = wal.find_damage(GroupId(1), LogIndex(first)).unwrap()[0];
        let mut outlines = wal.outline_damage(range).unwrap();
        outlines.iter_mut().for_each(|it| it.payload = Payload::empty());
        assert_eq!(wal.replace_damaged(&outlines).unwrap(), 2);
        drop(wal);
        disk.crash(Crash::Machine);

        let (wal, recovered) = open(&disk, false);
        assert_eq!(wal.read_group(GroupId(1)).unwrap().bounds, recovered.groups[&GroupId(1)].bounds);
        let read = wal.read(GroupId(1), LogIndex(1), ALL).unwrap();
        assert_eq!(read.len() as u64, ENTRIES);
        assert!(read.windows(2).all(|it| it[0].record.next_offset() == it[1].record.base_offset));
        let changed = read.iter().filter(|it| it.record != entry(1, it.record.index.0));
        assert_eq!(Vec::from_iter(changed.map(|it| it.record.index.0)), [first, first + 1]);
    }
}

/// Inverts these bytes of the frame header of an entry.
fn invert_header(disk: &FaultyDisk, group: u64, index: u64, bytes: std::ops::Range<u64>) {
    let (name, payload) = find(disk, &entry(group, index).payload.to_bytes());
    bytes.for_each(|at| (0..8).for_each(|bit| assert!(disk.flip_bit(&name, payload - 96 + at, bit))));
}

#[test]
fn one_wrong_byte_in_a_header_of_an_unsealed_segment_is_corrected() {
    for at in 0..96 {
        let disk = log(false);
        invert_header(&disk, 1 + at % GROUPS, ENTRIES, at..at + 1);
        let (wal, recovered) = open(&disk, true);
        assert_eq!((&recovered.damage[..], wal.lost_ends(&recovered).unwrap()), (&[][..], None), "{at}");
        assert_eq!(census(&wal, &recovered), Census { whole: GROUPS * ENTRIES - TRIMMED, damaged: vec![] });
    }
}

#[test]
fn only_a_log_that_ends_before_an_unexplained_gap_may_have_lost_its_end() {
    for (damaged, expected) in [
        (&[(1, ENTRIES - 1)][..], None),
        (&[(1, ENTRIES - 1), (2, ENTRIES - 1), (1, ENTRIES - 3)], None),
        (&[(1, ENTRIES)], Some(&[1][..])),
        (&[(2, ENTRIES)], Some(&[1, 2])),
        (&[(3, ENTRIES - 1), (1, ENTRIES)], Some(&[1])),
    ] {
        let disk = log(false);
        damaged.iter().for_each(|(group, index)| invert_header(&disk, *group, *index, 0..96));
        let expected = expected.map(|groups| groups.iter().copied().map(GroupId).collect());
        for _ in 0..2 {
            let (wal, recovered) = open(&disk, true);
            assert_eq!(wal.lost_ends(&recovered).unwrap(), expected, "{damaged:?}");
            wal.close().unwrap();
        }
    }
}
