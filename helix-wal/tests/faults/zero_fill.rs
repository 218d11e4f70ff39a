//! Zeros in the next segment, which make the syncs of short writes faster.

use super::*;

/// Pieces of 512 bytes.
fn open_filling(disk: &FaultyDisk, trust_unsynced: bool) -> Wal {
    let options = WalOptions { writeback_bytes: 8192, trust_unsynced, ..options() };
    Wal::open_stepped(Arc::new(disk.clone()), options).unwrap().0
}

#[test]
fn only_short_synced_writes_fill_the_next_segment() {
    let zeros = |size, durability| {
        let disk = FaultyDisk::new(1);
        let wal = open_filling(&disk, true);
        append(&wal, vec![entry(GROUP, 1, size)], durability).unwrap();
        // Zeros would not show among those of a new file.
        let next = names(&disk, ".wal").pop().unwrap();
        disk.open(&next).unwrap().write_at(&[1; 4096], 0).unwrap();
        (2..=8).for_each(|index| append(&wal, vec![entry(GROUP, index, size)], durability).unwrap());
        disk.contents(&next).unwrap().iter().filter(|byte| **byte == 0).count()
    };
    assert_eq!(zeros(32, Durability::Synced), 1024);
    assert_eq!([zeros(200, Durability::Synced), zeros(32, Durability::PageCache)], [0, 0]);
}

#[test]
fn a_power_failure_at_any_point_loses_no_synced_entry() {
    const ENTRIES: u64 = 60;
    for operations in 0.. {
        let disk = FaultyDisk::new(operations);
        let wal = open_filling(&disk, true);
        disk.stop_after(operations);
        let is_synced =
            |index: &u64| append(&wal, vec![entry(GROUP, *index, 32)], Durability::Synced).is_ok();
        let synced = (1..=ENTRIES).take_while(is_synced).count();
        drop(wal);
        disk.crash(Crash::Machine);
        let read = open_filling(&disk, false).read(GROUP, LogIndex(1), ALL).unwrap_or_default();
        assert!(read.len() >= synced, "{} of {synced} after {operations} operations", read.len());
        if synced as u64 == ENTRIES {
            return;
        }
    }
}
