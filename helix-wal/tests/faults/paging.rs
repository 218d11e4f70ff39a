//! A long history: the index on disk, and the work that visits old segments.

use std::ops::RangeInclusive;

use helix_wal::{Lsn, ScrubCursor};
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};

use super::*;

const CATALOG: &str = "0000000000000000.tmp";
const GROUPS: u64 = 8;
const SMALL_BYTES: u64 = 256 << 10;

fn reopen(disk: &FaultyDisk, footer_cache_bytes: u64) -> Wal {
    disk.crash(Crash::Process);
    Wal::open_stepped(Arc::new(disk.clone()), WalOptions { footer_cache_bytes, ..options() }).unwrap().0
}

fn record(group: u64, index: u64) -> Record {
    let (term, prev_term) = (Term(index.div_ceil(37)), Term((index - 1).div_ceil(37)));
    let payload = Payload::from_chunks(vec![format!("<{group} {index:05}>").into()]);
    Record {
        term,
        prev_term,
        max_timestamp_ms: (index * 7 % 101) as i64,
        payload,
        ..entry(GroupId(group), index, 0)
    }
}

fn reclaim(wal: &Wal) {
    wal.reclaim(&|_| LogIndex(u64::MAX)).unwrap();
}

fn write(wal: &Wal, indexes: RangeInclusive<u64>) {
    for index in indexes {
        append(wal, (0..GROUPS).map(|group| record(group, index)).collect(), Durability::PageCache).unwrap();
        if index % 10 == 0 {
            reclaim(wal);
        }
    }
}

fn trim(wal: &Wal, group: u64, index: u64) {
    let snapshot = Record {
        kind: RecordKind::Snapshot,
        base_offset: Offset(index),
        offset_count: 0,
        ..record(group, index)
    };
    append(wal, vec![snapshot], Durability::Synced).unwrap();
}

fn damage(disk: &FaultyDisk, group: u64, index: u64) {
    let text = record(group, index).payload.to_bytes();
    for name in names(disk, ".wal") {
        let at = disk.contents(&name).unwrap().windows(text.len()).position(|it| it == text);
        at.map(|at| disk.flip_bit(&name, at as u64, 0));
    }
}

fn history(entries: u64) -> (FaultyDisk, Wal) {
    let disk = FaultyDisk::new(1);
    let wal = reopen(&disk, SMALL_BYTES);
    write(&wal, 1..=entries);
    (disk, wal)
}

fn assert_log(wal: &Wal, number: u64, indexes: RangeInclusive<u64>) {
    let (group, first, last) = (GroupId(number), *indexes.start(), *indexes.end());
    let read = wal.read(group, LogIndex(first), ALL).unwrap();
    assert!(
        read.iter().map(|it| it.record.clone()).eq(indexes.map(|index| record(number, index))),
        "group {group}"
    );
    let frame_bytes = 112;
    assert_eq!(bounds(wal, group).bytes, frame_bytes * read.len() as u64);
    for stored in read.iter().step_by(7) {
        let Record { index, term, base_offset, max_timestamp_ms, .. } = stored.record;
        assert_eq!(wal.term_at(group, index).unwrap(), Some(term));
        assert_eq!(wal.index_at_offset(group, base_offset).unwrap(), Some(index));
        assert_eq!(wal.first_offset_after(group, Lsn(stored.lsn.0 - 1)).unwrap(), Some(base_offset));
        assert_eq!(wal.index_keeping(group, (last + 1 - index.0) * frame_bytes).unwrap(), Some(index));
        let earliest = read.iter().map(|it| &it.record).find(|it| it.max_timestamp_ms >= max_timestamp_ms);
        assert_eq!(
            wal.index_at_timestamp(group, LogIndex(0), max_timestamp_ms).unwrap(),
            earliest.map(|it| it.index)
        );
    }
    let latest = read.iter().rev().map(|it| &it.record).max_by_key(|it| it.max_timestamp_ms);
    assert_eq!(wal.index_of_max_timestamp(group, Offset(last)).unwrap(), latest.map(|it| it.index));
}

/// The memory of the index after a start, and the bytes that the start has read.
fn start_cost(disk: &FaultyDisk) -> (u64, u64) {
    let before = disk.bytes_read();
    (reopen(disk, SMALL_BYTES).index_bytes(), disk.bytes_read() - before)
}

#[test]
fn ten_times_the_history_costs_little_more_memory_and_few_more_reads() {
    let [young, old] = [30, 300].map(|segments| {
        let disk = FaultyDisk::new(1);
        let options = WalOptions { segment_bytes: 64 << 10, footer_cache_bytes: SMALL_BYTES, ..options() };
        let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
        for index in 1..=segments {
            append(
                &wal,
                (0..200).map(|group| entry(GroupId(group), index, 64)).collect(),
                Durability::Synced,
            )
            .unwrap();
            reclaim(&wal);
        }
        let (running, (started, read)) = (wal.index_bytes(), start_cost(&disk));
        disk.remove(CATALOG).unwrap();
        [running, started, read, start_cost(&disk).0]
    });
    assert!(young.iter().zip(old).all(|(young, old)| old < 2 * young), "{young:?} {old:?}");
}

#[test]
fn logs_stay_whole_through_trims_rewrites_and_any_loss_of_the_index() {
    for seed in 0..6 {
        let (mut random, (disk, mut wal)) = (SmallRng::seed_from_u64(seed), history(100));
        let (mut starts, mut catalog) = ([0; GROUPS as usize], disk.contents(CATALOG).unwrap());
        for last in (110..=300).step_by(10) {
            write(&wal, last - 9..=last);
            let group = random.random_range(0..starts.len());
            starts[group] = random.random_range(starts[group] + 1..last);
            trim(&wal, group as u64, starts[group]);
            let name = if random.random() {
                CATALOG.to_owned()
            } else {
                names(&disk, ".pages").pop().unwrap_or_default()
            };
            if let Ok(file) = disk.open(&name) {
                let position = random.next_u64() % file.len_bytes().unwrap().max(1);
                match random.random_range(0..8) {
                    0 => disk.remove(&name).unwrap(),
                    1 => file.set_len(position).unwrap(),
                    2 | 3 => _ = disk.flip_bit(&name, position, 0),
                    4 if name == CATALOG => {
                        let outdated = std::mem::replace(&mut catalog, disk.contents(CATALOG).unwrap());
                        file.set_len(0).and_then(|()| file.write_at(&outdated, 0)).unwrap();
                    }
                    _ => {}
                }
            }
            if random.random() {
                reclaim(&wal);
            }
            if random.random_ratio(1, 3) {
                wal = reopen(&disk, random.random_range(0..2) * SMALL_BYTES);
            }
            assert_log(&wal, group as u64, starts[group] + 1..=last);
        }
        (0..).zip(starts).for_each(|(group, start)| assert_log(&wal, group, start + 1..=300));
    }
}

#[test]
fn a_start_needs_no_rebuild_after_retention_rewrites_and_deletions() {
    let (disk, mut wal) = history(400);
    let delete = |wal: &Wal, group| {
        append(wal, vec![Record { kind: RecordKind::Delete, ..record(group, 1) }], Durability::Synced)
            .unwrap();
    };
    (0..GROUPS).for_each(|group| trim(&wal, group, 10));
    for group in 0..GROUPS {
        reclaim(&wal);
        wal = reopen(&disk, SMALL_BYTES);
        assert_eq!((names(&disk, CATALOG).len(), wal.groups().len() as u64), (1, GROUPS - group));
        let without = disk.duplicate(2);
        without.remove(CATALOG).unwrap();
        assert_eq!(
            reopen(&without, SMALL_BYTES).groups().len() as u64,
            GROUPS - group,
            "a tombstone is gone"
        );
        assert_log(&wal, group, 11..=400);
        delete(&wal, group);
    }
    (0..5).for_each(|_| reclaim(&wal));
    assert!(disk.used_bytes() < 5 * options().segment_bytes, "{:?}", disk.list());
}

#[test]
fn a_full_disk_starts_without_its_index_and_frees_space() {
    let (disk, _) = history(200);
    [CATALOG, &names(&disk, ".pages")[0]].iter().for_each(|name| disk.remove(name).unwrap());
    let full_bytes = disk.used_bytes();
    disk.set_capacity_bytes(full_bytes + 1000);
    let wal = reopen(&disk, 2000);
    (0..GROUPS).for_each(|group| trim(&wal, group, 150));
    (0..2).for_each(|_| reclaim(&wal));
    assert!(disk.used_bytes() < full_bytes / 2 && disk.contents(CATALOG).is_some());
    assert_log(&reopen(&disk, 2000), 3, 151..=200);
}

#[test]
fn paged_entries_are_not_copied_before_their_commit() {
    let (_disk, wal) = history(100);
    (1..GROUPS).for_each(|group| trim(&wal, group, 50));
    let copied = [0, 100].map(|committed| wal.reclaim(&|_| LogIndex(committed)).unwrap().copied_bytes > 0);
    assert_eq!(copied, [false, true]);
}

#[test]
fn scrubbing_finds_damaged_live_entries_across_restarts_until_they_are_repaired() {
    let (disk, wal) = history(60);
    trim(&wal, 1, 30);
    damage(&disk, 1, 20);
    damage(&disk, 2, 20);
    let mut cursor = ScrubCursor::default();
    assert_eq!(wal.scrub(&mut cursor).unwrap().bytes, 0);
    let mut round = || {
        let steps = std::iter::repeat_with(|| reopen(&disk, SMALL_BYTES).scrub(&mut cursor).unwrap());
        Vec::from_iter(steps.take_while(|it| it.bytes > 0).flat_map(|it| it.damaged))
    };
    assert_eq!(round(), [DamagedRange { group: GroupId(2), first: LogIndex(20), last: LogIndex(20) }]);
    let wal = reopen(&disk, SMALL_BYTES);
    assert_eq!(wal.repair(&[record(2, 20)]).unwrap(), 1);
    assert_log(&wal, 2, 1..=60);
    assert_eq!(round(), []);
    write(&reopen(&disk, SMALL_BYTES), 61..=100);
    assert_log(&reopen(&disk, SMALL_BYTES), 2, 1..=100);
}

#[test]
fn sorting_catches_up_after_a_full_queue_and_restarts_and_copies_nothing_twice() {
    for restarts in [false, true] {
        let disk = FaultyDisk::new(1);
        let open = || {
            disk.crash(Crash::Process);
            let options = WalOptions {
                segment_bytes: 16 << 10,
                sort_below_bytes: 1000,
                page_cache_bytes: 0,
                footer_cache_bytes: SMALL_BYTES,
                ..options()
            };
            Wal::open_stepped(Arc::new(disk.clone()), options).unwrap().0
        };
        let mut wal = open();
        (1..=300).for_each(|index| {
            append(&wal, (0..GROUPS).map(|group| record(group, index)).collect(), Durability::Synced)
                .unwrap();
        });
        wal.reclaim(&|_| LogIndex(0)).unwrap();
        if restarts {
            wal = open();
        }
        (0..9).for_each(|_| reclaim(&wal));
        let all_bytes = GROUPS * bounds(&wal, GROUP).bytes;
        assert!((all_bytes * 9 / 10..=all_bytes).contains(&wal.stats().sorted_bytes));
        assert_eq!(wal.unsorted_segments(), 0);
        assert_log(&open(), 1, 1..=300);
    }
}

#[test]
fn a_repaired_last_entry_outlasts_its_original_but_not_a_newer_entry() {
    for (index_bytes, is_continued) in [(0, false), (0, true), (1 << 26, false), (1 << 26, true)] {
        let (disk, _) = history(10);
        let wal = reopen(&disk, index_bytes);
        damage(&disk, 0, 10);
        assert_eq!(wal.repair(&[record(0, 10)]).unwrap(), 1);
        (1..GROUPS).for_each(|group| trim(&wal, group, 10));
        reclaim(&wal);
        if is_continued {
            append(&wal, vec![record(0, 11)], Durability::Synced).unwrap();
        }
        disk.crash(Crash::Machine);
        let (wal, _) = open(&disk, false);
        assert_log(&wal, 0, 1..=10 + u64::from(is_continued));
        append(&wal, vec![record(0, 9)], Durability::Synced).unwrap();
        assert_log(&reopen(&disk, index_bytes), 0, 1..=9);
    }
}

#[test]
fn sizes_are_right_in_a_page_that_was_just_cut() {
    let disk = FaultyDisk::new(1);
    let wal = reopen(&disk, 0);
    let large = |index| Record { payload: entry(GROUP, index, 2904).payload, ..record(1, index) };
    append(
        &wal,
        (1..=10).map(large).chain((11..=100).map(|index| record(1, index))).collect(),
        Durability::Synced,
    )
    .unwrap();
    let wal = reopen(&disk, 0);
    reclaim(&wal);
    (101..=120).for_each(|index| append(&wal, vec![large(index)], Durability::Synced).unwrap());
    damage(&disk, 1, 40);
    wal.repair(&[record(1, 40)]).unwrap();
    let small_bytes = 90 * 112;
    assert_eq!(wal.index_keeping(GROUP, 30 * 3000 + small_bytes + 1).unwrap(), None);
    trim(&wal, 1, 9);
    assert_eq!(wal.log_bytes(GROUP).unwrap(), 21 * 3000 + small_bytes);
}

#[test]
fn tombstones_in_lasting_segments_are_forgotten_and_their_groups_can_still_be_erased() {
    let (disk, marked) = (FaultyDisk::new(1), record(101, 1).payload.to_bytes());
    let limits = helix_wal::ReclaimLimits { thorough: false, ..helix_wal::ReclaimLimits::NONE };
    let options = WalOptions { footer_cache_bytes: 2000, segment_bytes: 1 << 18, ..options() };
    let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
    for index in 1..=1000 {
        let only = record(100 + index, 1);
        let deletion = Record { kind: RecordKind::Delete, payload: Payload::empty(), ..only.clone() };
        append(&wal, vec![only, deletion, entry(GROUP, index, 5000)], Durability::Synced).unwrap();
        while wal.reclaim_some(&|_| LogIndex(u64::MAX), limits).unwrap().unfinished {}
    }
    assert!(wal.index_bytes() < 30_000, "{}", wal.index_bytes());
    let is_stored = || {
        names(&disk, ".wal")
            .iter()
            .any(|name| disk.contents(name).unwrap().windows(marked.len()).any(|it| it == marked))
    };
    assert!(is_stored());
    wal.begin_erasure(&[GroupId(101)]);
    while wal.is_erasing() {
        wal.reclaim_some(&|_| LogIndex(u64::MAX), limits).unwrap();
    }
    assert!(!is_stored());
    assert_eq!(reopen(&disk, 2000).groups(), [GROUP]);
}

#[test]
fn a_segment_that_is_lost_whole_is_found_and_repaired() {
    let (disk, wal) = history(20);
    trim(&wal, 1, 1);
    write(&wal, 21..=60);
    assert_eq!(inspect::verify(&disk).unwrap().problems, [""; 0]);
    let marks = [record(2, 10), record(1, 1)].map(|it| it.payload.to_bytes());
    for name in names(&disk, ".wal") {
        let bytes = disk.contents(&name).unwrap();
        if bytes.windows(marks[0].len()).any(|it| marks.iter().any(|mark| mark == it)) {
            disk.open(&name).unwrap().write_at(&vec![0; bytes.len()], 0).unwrap();
        }
    }
    let problems = inspect::verify(&disk).unwrap().problems;
    assert!(
        problems.iter().any(|it| it.starts_with("no segment has") && it.ends_with("group 2")),
        "{problems:?}"
    );
    let mut cursor = ScrubCursor::default();
    let reports = Vec::from_iter(
        std::iter::repeat_with(|| wal.scrub(&mut cursor).unwrap()).skip(1).take_while(|it| it.bytes > 0),
    );
    assert_eq!(Vec::from_iter(reports.iter().flat_map(|it| &it.damaged_states)), [&GroupId(1)]);
    for DamagedRange { group, first, last } in reports.into_iter().flat_map(|it| it.damaged) {
        wal.repair(&Vec::from_iter((first.0..=last.0).map(|index| record(group.0, index)))).unwrap();
    }
    assert_log(&wal, 2, 1..=60);
}

#[test]
fn sorting_that_is_turned_on_catches_up_on_covered_segments() {
    let disk = FaultyDisk::new(1);
    let open = |sort_below_bytes| {
        disk.crash(Crash::Process);
        let options =
            WalOptions { segment_bytes: 16 << 10, sort_below_bytes, footer_cache_bytes: 2000, ..options() };
        Wal::open_stepped(Arc::new(disk.clone()), options).unwrap().0
    };
    write(&open(0), 1..=200);
    let wal = open(1000);
    reclaim(&wal);
    assert!(wal.stats().sorted_bytes > 190 * GROUPS * 112, "{}", wal.stats().sorted_bytes);
}

/// A stop between a copy and the removal of its sources leaves twins, which share the entries among them.
#[test]
fn stops_in_the_middle_of_rewrites_lose_no_entry() {
    for seed in 100..120 {
        let (disk, mut random) = (FaultyDisk::new(seed), SmallRng::seed_from_u64(seed));
        let mut last = 0;
        for _ in 0..80 {
            let wal = reopen(&disk, 1000);
            let count = wal.read(GroupId(0), LogIndex(1), ALL).map_or(0, |all| all.len() as u64);
            assert_eq!(count, last, "seed {seed}");
            let committed = LogIndex(last.saturating_sub(random.random_range(0..4)));
            let limits = helix_wal::ReclaimLimits {
                thorough: random.random(),
                removed_bytes: 1,
                copied_bytes: 1 << 20,
            };
            for _ in 0..random.random_range(0..3) {
                wal.reclaim_some(&|group| if group.0 == 0 { committed } else { LogIndex(0) }, limits)
                    .unwrap();
            }
            if random.random() {
                last += 1;
                append(&wal, vec![record(0, last)], Durability::Synced).unwrap();
            }
            append(&wal, vec![entry(GroupId(1), 1, random.random_range(0..300))], Durability::Synced)
                .unwrap();
        }
    }
}
