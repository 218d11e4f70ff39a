//! Dead entries leave all files on request.

use helix_wal::ReclaimLimits;

use super::*;

const SECRET: &[u8] = b"a value that must go";
const ERASED: GroupId = GroupId(1);
const OTHER: GroupId = GroupId(2);

fn has_secret(disk: &FaultyDisk) -> bool {
    let mut files = names(disk, "").into_iter().filter_map(|name| disk.contents(&name));
    files.any(|bytes| bytes.windows(SECRET.len()).any(|found| found == SECRET))
}

/// Returns the bytes copied.
fn reclaim(wal: &Wal) -> u64 {
    let report = wal
        .reclaim_some(&|_| LogIndex(u64::MAX), ReclaimLimits { thorough: false, ..ReclaimLimits::NONE })
        .unwrap();
    wal.step_until_idle();
    report.copied_bytes
}

fn erase(wal: &Wal) -> u64 {
    wal.begin_erasure(&[ERASED]);
    let copied_bytes = (0..100).take_while(|_| wal.is_erasing()).map(|_| reclaim(wal)).sum();
    assert!(!wal.is_erasing());
    copied_bytes
}

#[test]
fn dead_entries_leave_active_sealed_and_reused_files_and_nothing_is_copied_twice() {
    for (secrets, before, after) in [(1, 1, 0), (1, 300, 0), (3000, 1, 0), (3000, 1, 80), (3000, 1, 280)] {
        let disk = FaultyDisk::new(1);
        let options =
            WalOptions { segment_bytes: 64 << 10, reserve_bytes: 0, recycled_segments: 8, ..options() };
        let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
        let write = |record| append(&wal, vec![record], Durability::Synced).unwrap();
        let secret =
            |index| Record { payload: Payload::from_chunks(vec![SECRET.into()]), ..entry(ERASED, index, 0) };
        (1..=secrets).map(secret).for_each(write);
        (1..=before).for_each(|index| write(entry(OTHER, index, 1000)));
        let base_offset = bounds(&wal, ERASED).next_offset;
        write(Record {
            kind: RecordKind::Snapshot,
            base_offset,
            offset_count: 0,
            ..entry(ERASED, secrets, 0)
        });
        reclaim(&wal);
        (before + 1..=before + after).for_each(|index| write(entry(OTHER, index, 1000)));
        assert!(has_secret(&disk));
        erase(&wal);
        assert!(!has_secret(&disk), "{secrets} {before} {after}");
        assert_eq!(erase(&wal), 0);
        wal.close().unwrap();
        let (wal, _) = open(&disk, false);
        for index in 1..=before + after {
            let read = wal.read(OTHER, LogIndex(index), ReadLimit { max_bytes: 1, max_records: 1 }).unwrap();
            assert_eq!(read[0].record, entry(OTHER, index, 1000));
        }
    }
}

#[test]
fn only_mostly_dead_segments_are_erased_for_all_groups() {
    for (secrets, is_erased) in [(300, true), (1, false)] {
        let disk = FaultyDisk::new(1);
        let options = WalOptions { segment_bytes: 64 << 10, reserve_bytes: 0, ..options() };
        let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
        let write = |record| append(&wal, vec![record], Durability::Synced).unwrap();
        (1..=5).for_each(|index| write(entry(OTHER, index, 1000)));
        for index in 1..=secrets {
            write(Record { payload: Payload::from_chunks(vec![SECRET.into()]), ..entry(ERASED, index, 0) });
        }
        let (kind, base_offset) = (RecordKind::Snapshot, bounds(&wal, ERASED).next_offset);
        write(Record { kind, base_offset, offset_count: 0, ..entry(ERASED, secrets, 0) });
        assert_eq!(reclaim(&wal), 0);
        wal.begin_erasing_mostly_dead();
        let copied_bytes: u64 = (0..100).take_while(|_| wal.is_erasing()).map(|_| reclaim(&wal)).sum();
        assert_eq!((wal.is_erasing(), has_secret(&disk), copied_bytes > 0), (false, !is_erased, is_erased));
        assert_eq!(bounds(&wal, OTHER).last_index, LogIndex(5));
    }
}

#[test]
fn damage_holds_up_an_erasure_only_while_its_entry_is_live() {
    let disk = FaultyDisk::new(1);
    let (wal, _) = open(&disk, true);
    let marked = |group, text: &'static [u8]| Record {
        payload: Payload::from_chunks(vec![text.into()]),
        ..entry(group, 1, 0)
    };
    let trim = |wal: &Wal, group| {
        let snapshot = Record {
            kind: RecordKind::Snapshot,
            base_offset: entry(group, 2, 0).base_offset,
            offset_count: 0,
            ..entry(group, 1, 0)
        };
        append(wal, vec![snapshot], Durability::Synced).unwrap();
    };
    append(
        &wal,
        vec![marked(ERASED, SECRET), marked(OTHER, b"damaged"), entry(OTHER, 2, 9)],
        Durability::Synced,
    )
    .unwrap();
    trim(&wal, ERASED);
    let disk = disk.duplicate(2);
    for name in names(&disk, "") {
        if let Some(at) = disk.contents(&name).unwrap().windows(7).position(|it| it == b"damaged") {
            disk.flip_bit(&name, at as u64, 0);
        }
    }
    let (wal, recovered) = open(&disk, true);
    assert_eq!(recovered.damage.len(), 1);
    wal.begin_erasure(&[ERASED]);
    for is_held in [true, false] {
        (0..20).for_each(|_| _ = reclaim(&wal));
        assert_eq!((wal.is_erasing(), has_secret(&disk)), (is_held, is_held));
        trim(&wal, OTHER);
    }
}

#[test]
fn a_deleted_group_leaves_the_paged_segment_of_its_tombstone() {
    let disk = FaultyDisk::new(1);
    let (wal, _) =
        Wal::open_stepped(Arc::new(disk.clone()), WalOptions { footer_cache_bytes: 0, ..options() }).unwrap();
    let secret = Record { payload: Payload::from_chunks(vec![SECRET.into()]), ..entry(ERASED, 1, 0) };
    let tombstone = Record { kind: RecordKind::Delete, ..entry(ERASED, 1, 0) };
    append(&wal, vec![secret, tombstone, entry(OTHER, 1, 2500), entry(OTHER, 2, 2500)], Durability::Synced)
        .unwrap();
    reclaim(&wal);
    assert!(has_secret(&disk));
    erase(&wal);
    assert!(!has_secret(&disk));
}
