//! What recovery finds and does when a log is opened.

use super::*;

#[test]
fn a_second_opening_is_refused() {
    let disk = FaultyDisk::new(1);
    let (wal, _) = open(&disk, true);
    let second = Wal::open_stepped(Arc::new(disk.clone()), options());
    assert!(matches!(second, Err(OpenError::Locked)));
    wal.close().unwrap();
    open(&disk, true);
}

fn file_names(disk: &FaultyDisk) -> Vec<String> {
    let mut names = disk.list().unwrap();
    names.retain(|name| name != "lock");
    names.sort();
    names
}

#[test]
fn other_files_of_the_log_are_removed_or_reused() {
    let disk = FaultyDisk::new(1);
    for (name, bytes) in [
        ("0000000000000001.free", 4096),
        ("0000000000000002.free", 4097),
        ("0000000000000003.free", 100),
        ("0000000000000004.free", 4096),
        ("0000000000000005.free", 4096),
        ("0000000000000010.tmp", 7),
        ("notes.txt", 5),
    ] {
        disk.create(name, bytes).unwrap();
    }
    let opened = |recycled_segments| {
        let disk = disk.duplicate(2);
        let options = WalOptions { recycled_segments, ..options() };
        let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
        let stats = wal.stats();
        drop(wal);
        (file_names(&disk), stats.disk_bytes)
    };
    // The last spare file has become the next segment, with a number above all earlier ones.
    let next = "0000000000000011.wal";
    let (names, bytes) = opened(3);
    assert_eq!(names, ["0000000000000001.spare", "0000000000000003.spare", next, "notes.txt"]);
    assert_eq!(bytes, 4096 + 100 + 4096);
    assert_eq!(opened(0), (vec![next.to_owned(), "notes.txt".to_owned()], 4096));
}

#[test]
fn unused_prepared_segments_are_reused() {
    let disk = FaultyDisk::new(1);
    for name in ["0000000000000001.wal", "0000000000000002.wal", "0000000000000003.wal"] {
        disk.create(name, 4096).unwrap();
    }
    let options = WalOptions { recycled_segments: 2, ..options() };
    let (wal, recovered) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
    assert_eq!(recovered, Recovered::default());
    assert_eq!(file_names(&disk), ["0000000000000001.spare", "0000000000000004.wal"]);
    drop(wal);
}

/// After a crash of the machine, a reused file may have its old name again, with the data of its new life.
#[test]
fn what_a_lost_segment_wrote_never_returns_in_another_one_of_its_number() {
    let open = |disk: &FaultyDisk, trust_unsynced| {
        let options = WalOptions { segment_bytes: 1 << 14, trust_unsynced, ..options() };
        Wal::open_stepped(Arc::new(disk.clone()), options).unwrap()
    };
    let lost = FaultyDisk::new(1);
    let (wal, _) = open(&lost, true);
    append(&wal, (1..=9).map(|index| entry(GROUP, index, 1000)).collect(), Durability::PageCache).unwrap();
    let remains = lost.contents("0000000000000001.wal").unwrap();

    let disk = FaultyDisk::new(2);
    let retired = disk.create("0000000000000000.spare", 1 << 14).unwrap();
    retired.write_at(&remains, 0).unwrap();
    let (wal, _) = open(&disk, false);
    append(&wal, vec![entry(GROUP, 1, 1000)], Durability::PageCache).unwrap();
    assert_eq!(names(&disk, ".wal")[0], "0000000000000001.wal");
    drop(wal);
    disk.crash(Crash::Process);
    let (wal, recovered) = open(&disk, true);
    assert_eq!((bounds(&wal, GROUP).last_index, recovered.damage), (LogIndex(1), vec![]));
}

#[test]
fn a_write_to_a_recycled_file_fills_its_last_block() {
    const BLOCK: usize = 4096;
    let disk = FaultyDisk::new(1);
    let retired = disk.create("0000000000000001.free", 4 * BLOCK as u64).unwrap();
    retired.write_at(&[7; 4 * BLOCK], 0).unwrap();
    let options = WalOptions { segment_bytes: 4 * BLOCK as u64, recycled_segments: 1, ..options() };
    let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
    // After the last frame: zeros up to the end of the block, then the old content.
    let after_last = |index, bytes: usize| {
        append(&wal, vec![entry(GROUP, index, bytes)], Durability::PageCache).unwrap();
        let written = disk.contents("0000000000000002.wal").unwrap();
        let old = written.iter().rev().take_while(|byte| **byte == 7).count();
        let zeros = written.iter().rev().skip(old).take_while(|byte| **byte == 0).count();
        (old, zeros / 8 * 8)
    };
    let frame = 96 + 1000;
    assert_eq!(after_last(1, 1000), (3 * BLOCK, BLOCK - 64 - frame));
    assert_eq!(after_last(2, 1000), (3 * BLOCK, BLOCK - 64 - 2 * frame));
    assert_eq!(after_last(3, 3000), (2 * BLOCK, 2 * BLOCK - 64 - 2 * frame - (96 + 3000)));
    drop(wal);
}

#[test]
fn a_log_of_another_version_is_not_changed() {
    let disk = FaultyDisk::new(1);
    let (wal, _) = open(&disk, true);
    append(&wal, vec![entry(GROUP, 1, 10)], Durability::PageCache).unwrap();
    wal.close().unwrap();
    let name = segment(&disk);
    let mut header = disk.contents(&name).unwrap()[..64].to_vec();
    header[12] += 1;
    let checksum = crc32fast::hash(&header[12..]);
    header[8..12].copy_from_slice(&checksum.to_le_bytes());
    disk.open(&name).unwrap().write_at(&header, 0).unwrap();
    let before = disk.contents(&name);
    let refused = Wal::open_stepped(Arc::new(disk.clone()), options()).err().unwrap();
    assert!(matches!(refused, OpenError::Version { found: 2, supported: 1, .. }), "{refused}");
    let problems = inspect::verify(&disk).unwrap().problems;
    assert!(problems.iter().any(|problem| problem.contains("format version 2")), "{problems:?}");
    assert_eq!(disk.contents(&name), before);
}

#[test]
fn invalid_options_are_refused() {
    let open = |segment_bytes| {
        Wal::open_stepped(Arc::new(FaultyDisk::new(1)), WalOptions { segment_bytes, ..options() }).err()
    };
    assert!(matches!(open(4095), Some(OpenError::Options(_))));
    assert!(open(4096).is_none());
}

#[test]
fn a_log_on_a_full_disk_can_be_opened_and_read() {
    let disk = FaultyDisk::new(1);
    let (wal, _) = open(&disk, true);
    append(&wal, vec![entry(GROUP, 1, 10)], Durability::PageCache).unwrap();
    wal.close().unwrap();
    for name in names(&disk, ".spare").iter().chain(&names(&disk, ".wal")[1..]) {
        disk.remove(name).unwrap();
    }
    disk.set_capacity_bytes(disk.used_bytes());
    let (wal, _) = open(&disk, true);
    assert_eq!(wal.read(GROUP, LogIndex(1), ALL).unwrap().len(), 1);
    let refused = append(&wal, vec![entry(GROUP, 2, 10)], Durability::PageCache);
    assert!(matches!(refused, Err(AppendError::DiskFull)), "{refused:?}");
    disk.set_capacity_bytes(1 << 20);
    append(&wal, vec![entry(GROUP, 2, 10)], Durability::PageCache).unwrap();
}

/// A file that was created but never written is no problem.
#[test]
fn an_empty_segment_is_no_problem() {
    let disk = FaultyDisk::new(1);
    let (wal, _) = open(&disk, true);
    append(&wal, vec![entry(GROUP, 1, 10)], Durability::PageCache).unwrap();
    wal.close().unwrap();
    disk.create("0000000000000009.wal", 4096).unwrap().write_at(&[7; 64], 0).unwrap();
    assert_eq!(inspect::verify(&disk).unwrap().problems, [""; 0]);
}

/// After a failed sync, a segment may hold nothing that was synced.
#[test]
fn a_segment_without_synced_records_is_written_again_completely() {
    let disk = FaultyDisk::new(1);
    let open = |trust_unsynced| {
        let options = WalOptions { segment_bytes: 1 << 20, trust_unsynced, ..options() };
        Wal::open_stepped(Arc::new(disk.clone()), options).unwrap()
    };
    let (wal, _) = open(true);
    append(&wal, vec![entry(GROUP, 1, 900_000)], Durability::Synced).unwrap();
    disk.fail_syncs(true);
    append(&wal, vec![entry(GROUP, 2, 900_000)], Durability::Synced).unwrap_err();
    drop(wal);
    disk.crash(Crash::Process);
    let (wal, _) = open(true);
    assert_eq!(bounds(&wal, GROUP).last_index, LogIndex(2));
    drop(wal);
    disk.crash(Crash::Machine);
    let (wal, _) = open(false);
    assert_eq!(wal.read(GROUP, LogIndex(1), ALL).unwrap().len(), 2);
}

/// The next segment records where the previous one ends. Otherwise the end of that one could be lost without
/// a trace.
#[test]
fn a_segment_sealed_by_recovery_cannot_lose_its_end_silently() {
    let disk = FaultyDisk::new(1);
    let (wal, _) = open(&disk, true);
    let records = vec![entry(GROUP, 1, 96), entry(OTHER, 1, 96), entry(GROUP, 2, 96), entry(OTHER, 2, 96)];
    append(&wal, records, Durability::PageCache).unwrap();
    drop(wal);
    disk.crash(Crash::Process);
    let (wal, _) = open(&disk, true);
    append(&wal, vec![entry(GROUP, 3, 96)], Durability::PageCache).unwrap();
    drop(wal);
    disk.crash(Crash::Process);
    let first = segment(&disk);
    let len = disk.contents(&first).unwrap().len() as u64;
    assert!(disk.flip_bit(&first, len - 40, 1), "the footer");
    for byte in [20, 30] {
        assert!(disk.flip_bit(&first, 64 + 3 * 192 + byte, 1), "the header of the last frame");
    }
    let (_, recovered) = open(&disk, true);
    assert_eq!(recovered.damage.len(), 1, "{recovered:?}");
    assert_eq!((recovered.damage[0].segment.0, recovered.damage[0].from_position), (1, 64 + 3 * 192));
    assert_eq!(recovered.possibly_truncated, [OTHER], "the other group has newer records");
}

#[test]
fn segment_numbers_can_be_unpredictable() {
    let disk = FaultyDisk::new(1);
    let open = |skipped: u32| {
        let options = WalOptions { skipped_numbers: Arc::new(move || skipped), ..options() };
        Wal::open_stepped(Arc::new(disk.clone()), options).unwrap().0
    };
    let wal = open(u32::MAX);
    (1..=20).for_each(|index| append(&wal, vec![entry(GROUP, index, 500)], Durability::PageCache).unwrap());
    assert_eq!(names(&disk, ".wal")[..2], ["0000000100000000.wal", "0000000200000000.wal"]);
    drop(wal);
    disk.crash(Crash::Process);
    let wal = open(9);
    assert_eq!(bounds(&wal, GROUP).last_index, LogIndex(20));
    append(&wal, vec![entry(GROUP, 21, 500)], Durability::PageCache).unwrap();
    drop(wal);
    disk.crash(Crash::Process);
    assert_eq!(bounds(&open(0), GROUP).last_index, LogIndex(21));
}

/// The first recovery drops frames and skips their LSNs. They must not count as lost in the second one.
#[test]
fn two_machine_crashes_in_a_row_are_no_damage() {
    let open = |disk: &FaultyDisk| {
        let options = WalOptions { segment_bytes: 1 << 16, trust_unsynced: false, ..options() };
        Wal::open_stepped(Arc::new(disk.clone()), options).unwrap()
    };
    for seed in 0..200 {
        let disk = FaultyDisk::new(seed);
        let (mut wal, _) = open(&disk);
        append(&wal, vec![entry(GROUP, 1, 10)], Durability::Synced).unwrap();
        for _ in 0..2 {
            let next = bounds(&wal, GROUP).last_index.0 + 1;
            let unsynced = (next..next + 20).map(|index| entry(GROUP, index, 1000)).collect();
            append(&wal, unsynced, Durability::PageCache).unwrap();
            drop(wal);
            disk.crash(Crash::Machine);
            let recovered;
            (wal, recovered) = open(&disk);
            assert_eq!((recovered.damage, recovered.missing), (vec![], vec![]), "seed {seed}");
        }
    }
}
