//! Groups that are imported as a whole, and temporary files.

use helix_wal::{ImportError, ImportedEntry};

use super::*;

const IMPORTED: GroupId = GroupId(1 << 62);

/// Entries cover two of every ten offsets.
fn page(number: u64) -> ImportedEntry {
    let payload = entry(IMPORTED, number + 1, 300).payload;
    ImportedEntry { tag: 1, base_offset: Offset(number * 10), offset_count: 2, max_timestamp_ms: 0, payload }
}

fn import(wal: &Wal, group: GroupId, pages: u64) -> Result<Bounds, ImportError> {
    let mut import = wal.import(group, pages * 500)?;
    (0..pages).try_for_each(|number| import.add(page(number)))?;
    import.finish()
}

/// A log with ten entries that are not synced.
fn written(disk: &FaultyDisk) -> Wal {
    let (wal, _) = open(disk, true);
    append(&wal, (1..=10).map(|index| entry(GROUP, index, 100)).collect(), Durability::PageCache).unwrap();
    wal
}

fn has_pages(wal: &Wal, group: GroupId, pages: u64) -> bool {
    let read = wal.read(group, LogIndex(1), ALL).unwrap();
    let found = read.into_iter().map(|stored| (stored.record.base_offset, stored.record.payload));
    found.eq((0..pages).map(page).map(|page| (page.base_offset, page.payload)))
}

#[test]
fn an_imported_group_is_found_by_offset_across_its_gaps() {
    let disk = FaultyDisk::new(1);
    let wal = written(&disk);
    let imported = import(&wal, IMPORTED, 3).unwrap();
    let at = |offset| wal.index_at_offset(IMPORTED, Offset(offset)).unwrap().map(|index| index.0);
    assert_eq!([0, 1, 2, 10, 21, 22].map(at), [Some(1), Some(1), Some(2), Some(2), Some(3), None]);
    assert_eq!(wal.scan(IMPORTED, LogIndex(1), ALL).unwrap(), wal.read(IMPORTED, LogIndex(1), ALL).unwrap());
    wal.close().unwrap();
    assert!(inspect::verify(&disk).unwrap().problems.is_empty());
    assert_eq!(open(&disk, true).1.groups[&IMPORTED].bounds, imported);
}

#[test]
fn a_power_loss_leaves_the_whole_import_with_the_log_before_it_or_nothing() {
    let mut outcomes = [0, 0];
    for (seed, operations) in (0..200).map(|seed| (seed, seed % 25)) {
        let disk = FaultyDisk::new(seed);
        let wal = written(&disk);
        disk.stop_after(operations);
        let is_done = import(&wal, IMPORTED, 5).is_ok();
        drop(wal);
        disk.crash(Crash::Machine);
        let (wal, recovered) = open(&disk, false);
        assert_eq!((recovered.damage, names(&disk, ".tmp")), (vec![], vec![]), "seed {seed}");
        let exists = wal.bounds(IMPORTED).is_some();
        assert!(exists || !is_done, "seed {seed}");
        assert!(!exists || (has_pages(&wal, IMPORTED, 5) && bounds(&wal, GROUP).last_index == LogIndex(10)));
        outcomes[usize::from(exists)] += 1;
    }
    assert!(outcomes[0] > 0 && outcomes[1] > 0, "{outcomes:?}");
}

#[test]
fn imported_groups_survive_a_power_loss_while_their_files_are_merged() {
    let groups = || (0..12).map(|number| GroupId(IMPORTED.0 + number));
    let mut merged = 0;
    for operations in 0..60 {
        let disk = FaultyDisk::new(operations);
        let wal = written(&disk);
        groups().for_each(|group| assert_eq!(import(&wal, group, 1).unwrap().last_index, LogIndex(1)));
        disk.stop_after(operations);
        merged += wal.reclaim(&|_| LogIndex(u64::MAX)).map_or(0, |report| report.rewritten_segments);
        drop(wal);
        disk.crash(Crash::Machine);
        let (wal, _) = open(&disk, false);
        assert!(groups().all(|group| has_pages(&wal, group, 1)), "after {operations} operations");
    }
    assert!(merged > 0);
}

#[test]
fn an_imported_group_is_deleted_with_its_file_and_its_id_is_not_used_again() {
    let disk = FaultyDisk::new(1);
    let wal = written(&disk);
    import(&wal, IMPORTED, 5).unwrap();
    let is_refused = |group| matches!(import(&wal, group, 1), Err(ImportError::Refused(_)));
    assert!(is_refused(IMPORTED) && is_refused(GROUP));
    let delete = Record { kind: RecordKind::Delete, ..entry(IMPORTED, 1, 0) };
    append(&wal, vec![delete], Durability::PageCache).unwrap();
    assert!(is_refused(IMPORTED));
    let report = wal.reclaim(&|_| LogIndex(u64::MAX)).unwrap();
    assert_eq!((report.dead_segments, report.copied_bytes, wal.bounds(IMPORTED)), (1, 0, None));
}

#[test]
fn an_import_takes_no_more_entries_than_the_log_has_synced() {
    let disk = FaultyDisk::new(1);
    let wal = written(&disk);
    assert!(matches!(import(&wal, IMPORTED, 100), Err(ImportError::Refused(_))));
    assert_eq!(names(&disk, ".tmp"), [""; 0]);
    assert_eq!(import(&wal, IMPORTED, 10).unwrap().last_index, LogIndex(10));
}

#[test]
fn an_import_removes_spare_files_from_a_full_disk() {
    let disk = FaultyDisk::new(1);
    let (wal, _) = open(&disk, true);
    for index in 1..=12 {
        append(&wal, vec![entry(GROUP, index, 1000)], Durability::Synced).unwrap();
    }
    append(&wal, vec![Record { kind: RecordKind::Delete, ..entry(GROUP, 1, 0) }], Durability::Synced)
        .unwrap();
    let limits = helix_wal::ReclaimLimits { thorough: false, ..helix_wal::ReclaimLimits::NONE };
    wal.reclaim_some(&|_| LogIndex(0), limits).unwrap();
    let spares = names(&disk, ".spare").len();
    disk.set_capacity_bytes(disk.used_bytes());
    import(&wal, IMPORTED, 5).unwrap();
    assert_eq!(names(&disk, ".spare").len(), spares - 1);
}

#[test]
fn a_temporary_file_notices_damage_and_goes_with_its_owner() {
    let disk = FaultyDisk::new(1);
    let wal = written(&disk);
    let mut scratch = wal.scratch().unwrap();
    scratch.append(b"first").unwrap();
    scratch.append(b"second").unwrap();
    assert!(disk.flip_bit(&names(&disk, ".tmp")[0], 10, 0));
    let mut position = 0;
    assert_eq!(scratch.read(&mut position, 5).unwrap(), b"first");
    assert!(matches!(scratch.read(&mut position, 6), Err(ImportError::Io(_))));
    drop(scratch);
    assert_eq!(names(&disk, ".tmp"), [""; 0]);
}

#[test]
fn a_young_log_takes_an_import_with_more_entries_than_it_has() {
    let disk = FaultyDisk::new(1);
    let wal = written(&disk);
    assert!(import(&wal, GroupId(IMPORTED.0 + 1), 40).is_err());
    wal.prepare_import(40);
    import(&wal, IMPORTED, 40).unwrap();
    drop(wal);
    disk.crash(Crash::Machine);
    assert!(has_pages(&open(&disk, false).0, IMPORTED, 40));
}
