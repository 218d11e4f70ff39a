//! How much dead data stays on disk, and how much has to be copied to remove it. Both are counted in bytes.

use helix_wal::{ReclaimLimits, ReclaimReport};

use super::*;

const SEGMENT_BYTES: u64 = 64 << 10;
const ENTRY_BYTES: usize = 1000;

/// The limits of a node with enough free space, ...
const PACED: ReclaimLimits =
    ReclaimLimits { removed_bytes: SEGMENT_BYTES, copied_bytes: 8 << 10, thorough: false };
/// ... and of one without.
const URGENT: ReclaimLimits = ReclaimLimits { removed_bytes: u64::MAX, thorough: true, ..PACED };

fn larger() -> WalOptions {
    WalOptions {
        segment_bytes: SEGMENT_BYTES,
        reserve_bytes: 2 * SEGMENT_BYTES,
        recycled_segments: 4,
        trust_unsynced: true,
        ..WalOptions::default()
    }
}

fn open_larger(disk: &FaultyDisk) -> (Wal, Recovered) {
    Wal::open_stepped(Arc::new(disk.clone()), larger()).unwrap()
}

/// Logs of the groups from 1 on, written at the same time.
struct Mixed {
    disk: FaultyDisk,
    wal: Wal,
    last: Vec<u64>,
}

impl Mixed {
    fn new(groups: usize) -> Self {
        let disk = FaultyDisk::new(1);
        let (wal, _) = open_larger(&disk);
        Self { disk, wal, last: vec![0; groups] }
    }

    fn write(&mut self, group: u64) -> Result<(), AppendError> {
        let last = &mut self.last[group as usize - 1];
        append(&self.wal, vec![entry(GroupId(group), *last + 1, ENTRY_BYTES)], Durability::PageCache)?;
        *last += 1;
        Ok(())
    }

    fn write_all(&mut self, entries: u64) {
        for _ in 0..entries {
            (1..=self.last.len() as u64).for_each(|group| self.write(group).unwrap());
        }
    }

    fn delete(&self, group: u64) {
        let delete = Record { kind: RecordKind::Delete, ..entry(GroupId(group), 1, 0) };
        append(&self.wal, vec![delete], Durability::PageCache).unwrap();
    }

    /// Trims the log of a group through that entry.
    fn trim(&self, group: u64, index: u64) {
        let of_entry = entry(GroupId(group), index, 8);
        let snapshot =
            Record { kind: RecordKind::Snapshot, base_offset: Offset(index), offset_count: 0, ..of_entry };
        append(&self.wal, vec![snapshot], Durability::PageCache).unwrap();
    }

    /// Reclaims until there is nothing more to do. All entries are committed.
    fn reclaim(&self, limits: ReclaimLimits) -> Vec<ReclaimReport> {
        let mut reports = Vec::new();
        loop {
            reports.push(self.wal.reclaim_some(&|_| LogIndex(u64::MAX), limits).unwrap());
            if !reports.last().unwrap().unfinished {
                return reports;
            }
        }
    }

    /// Bytes of segments with content. The active one counts fully.
    fn used_bytes(&self) -> u64 {
        let files = names(&self.disk, ".wal").into_iter().filter_map(|name| self.disk.contents(&name));
        let used = files.filter(|bytes| bytes.iter().take(64).any(|byte| *byte != 0));
        used.map(|bytes| bytes.len() as u64).sum()
    }

    fn check(&self, live: impl Iterator<Item = u64>) {
        for group in live {
            let start = self.wal.bounds(GroupId(group)).unwrap().start_index;
            let read = self
                .wal
                .read(GroupId(group), start.next(), ReadLimit { max_records: 10_000, ..ALL })
                .unwrap();
            assert_eq!(read.len() as u64, self.last[group as usize - 1] - start.0, "group {group}");
            for (stored, index) in read.iter().zip(start.0 + 1..) {
                assert_eq!(stored.record, entry(GroupId(group), index, ENTRY_BYTES));
            }
        }
    }
}

fn sum(reports: &[ReclaimReport], of: impl Fn(&ReclaimReport) -> u64) -> u64 {
    reports.iter().map(of).sum()
}

#[test]
fn the_space_of_deleted_groups_is_reclaimed_from_shared_segments() {
    let mut log = Mixed::new(3);
    log.write_all(700);
    let before_bytes = log.used_bytes();
    log.delete(1);
    log.delete(2);
    let reports = log.reclaim(PACED);
    let live_bytes = 700 * (ENTRY_BYTES as u64 + 96 + 48);
    let bound_bytes = live_bytes * 4 / 3 + 2 * SEGMENT_BYTES;
    let after_bytes = log.used_bytes();
    assert!(after_bytes <= bound_bytes, "{after_bytes} of {before_bytes} bytes are left for {live_bytes}");

    // A third was live, so half a byte is copied for each byte freed.
    let copied_bytes = sum(&reports, |report| report.copied_bytes);
    let freed_bytes = sum(&reports, |report| report.freed_bytes) - copied_bytes;
    assert!(copied_bytes * 10 <= freed_bytes * 6, "{copied_bytes} bytes were copied to free {freed_bytes}");
    let most_bytes = reports.iter().map(|report| report.copied_bytes).max().unwrap();
    assert!(most_bytes <= PACED.copied_bytes + 2 * ENTRY_BYTES as u64, "{most_bytes} bytes in one step");
    log.check(3..=3);
}

#[test]
fn groups_that_are_trimmed_together_are_never_copied() {
    let mut log = Mixed::new(3);
    let mut copied_bytes = 0;
    for round in 1..=60 {
        log.write_all(20);
        // Each is trimmed a little further than the next, as if partitions were checked one after the other.
        (1..=3).for_each(|group| log.trim(group, (round * 20_u64).saturating_sub(95 + 5 * group).max(1)));
        copied_bytes += sum(&log.reclaim(PACED), |report| report.copied_bytes);
    }
    assert_eq!(copied_bytes, 0);
    assert!(log.used_bytes() < 10 * SEGMENT_BYTES);
    log.check(1..=3);
}

/// One group keeps eight times as much as the other.
#[test]
fn mixed_retention_costs_less_than_half_of_what_is_written() {
    let mut log = Mixed::new(2);
    let (mut copied_bytes, mut most_bytes) = (0, 0);
    for written in (20..=4000_u64).step_by(20) {
        log.write_all(20);
        for (group, kept) in [(1, 100), (2, 800)] {
            if written > kept {
                log.trim(group, written - kept);
            }
        }
        copied_bytes += sum(&log.reclaim(PACED), |report| report.copied_bytes);
        most_bytes = most_bytes.max(log.used_bytes());
    }
    let entry_bytes = ENTRY_BYTES as u64 + 96 + 48;
    let live_bytes = 900 * entry_bytes;
    assert!(most_bytes <= live_bytes * 4 / 3 + 3 * SEGMENT_BYTES, "{most_bytes} bytes for {live_bytes}");
    let written_bytes = 2 * 4000 * entry_bytes;
    assert!(copied_bytes * 2 < written_bytes, "{copied_bytes} bytes were copied for {written_bytes}");
    log.check(1..=2);
}

/// Groups are deleted one after the other. Copies are sorted by group, so most of them die as a whole.
#[test]
fn deleting_many_groups_one_by_one_copies_few_bytes_twice() {
    let mut log = Mixed::new(24);
    log.write_all(100);
    let mut reports = Vec::new();
    for group in 1..=20 {
        log.delete(group);
        reports.extend(log.reclaim(PACED));
    }
    let copied_bytes = sum(&reports, |report| report.copied_bytes);
    let freed_bytes = sum(&reports, |report| report.freed_bytes) - copied_bytes;
    assert!(copied_bytes * 10 <= freed_bytes * 15, "{copied_bytes} bytes were copied to free {freed_bytes}");
    log.check(21..=24);
}

/// Deleting a topic on a full disk frees its space, although there is hardly any room for copies.
#[test]
fn deletions_free_space_on_a_full_disk() {
    let mut log = Mixed::new(3);
    log.disk.set_capacity_bytes(30 * SEGMENT_BYTES);
    let is_full = |wal: &Wal| wal.check_space(ENTRY_BYTES as u64, SpaceClass::Normal).is_err();
    while !is_full(&log.wal) {
        log.write_all(1);
    }
    log.delete(2);
    let reports = log.reclaim(URGENT);
    assert!(sum(&reports, |report| report.copied_bytes) > 0);
    let live_bytes = 2 * log.last[0] * (ENTRY_BYTES as u64 + 96 + 48);
    let after_bytes = log.used_bytes();
    assert!(after_bytes <= live_bytes * 8 / 7 + 2 * SEGMENT_BYTES, "{after_bytes} bytes for {live_bytes}");
    assert!(!is_full(&log.wal));
    log.last[1] = 0;
    let more = log.last[0] / 4;
    for _ in 0..more {
        log.write(1).unwrap();
        log.write(3).unwrap();
    }
    log.check([1, 3].into_iter());
}

#[test]
fn a_busy_log_reuses_all_files_however_unevenly_they_die() {
    let mut log = Mixed::new(1);
    let files = |log: &Mixed| names(&log.disk, ".wal").len() + names(&log.disk, ".spare").len();
    log.reclaim(PACED);
    for entries in [600, 1200, 100] {
        log.write_all(entries);
        log.reclaim(PACED);
    }
    log.trim(1, 1899);
    let before = files(&log);
    assert!(sum(&log.reclaim(PACED), |report| report.dead_segments) > 25);
    assert_eq!(files(&log), before);

    // A log that has become slow gives the space back.
    for _ in 0..60 {
        log.write_all(60);
        log.trim(1, log.last[0] - 1);
        log.reclaim(PACED);
    }
    assert_eq!(names(&log.disk, ".spare").len(), larger().recycled_segments);
}

#[test]
fn retired_files_are_removed_from_an_idle_log() {
    let mut log = Mixed::new(1);
    log.write_all(700);
    log.delete(1);
    log.reclaim(PACED);
    assert_eq!(names(&log.disk, ".spare").len(), larger().recycled_segments);
    (0..3).for_each(|_| drop(log.reclaim(PACED)));
    assert_eq!(names(&log.disk, ".spare"), [""; 0]);
}

/// Wherever a crash interrupts copying, it loses nothing, restores nothing dead, and leaves no files.
#[test]
fn a_crash_during_a_rewrite_changes_nothing() {
    let mut log = Mixed::new(3);
    log.write_all(400);
    log.delete(1);
    let reports = log.reclaim(PACED).len();
    let mut log = Mixed::new(3);
    log.write_all(400);
    log.delete(1);
    for step in 0..reports {
        log.wal.reclaim_some(&|_| LogIndex(u64::MAX), PACED).unwrap();
        if step % 5 == 0 {
            let disk = log.disk.duplicate(step as u64);
            disk.crash(Crash::Machine);
            let (wal, recovered) =
                Wal::open_stepped(Arc::new(disk.clone()), WalOptions { trust_unsynced: false, ..larger() })
                    .unwrap();
            assert_eq!((&recovered.damage[..], &recovered.missing[..]), (&[][..], &[][..]));
            assert!(wal.bounds(GroupId(1)).is_none(), "step {step}");
            assert_eq!(names(&disk, ".tmp"), [""; 0]);
            Mixed { disk, wal, last: vec![400; 3] }.check(2..=3);
        }
    }
}

/// An unreadable record stays where it is and does not delay anything else.
#[test]
fn a_damaged_live_record_keeps_only_its_own_segment() {
    let mut log = Mixed::new(3);
    log.write_all(700);
    log.wal.close().unwrap();
    let damaged = names(&log.disk, ".wal")[3].clone();
    let bytes = log.disk.contents(&damaged).unwrap();
    let number = |at: usize| u64::from_le_bytes(bytes[at..at + 8].try_into().unwrap());
    let of_last = (64..bytes.len() / 2).step_by(96 + ENTRY_BYTES).filter(|at| number(at + 16) == 3);
    let indexes: Vec<u64> = of_last
        .map(|at| {
            assert!(log.disk.flip_bit(&damaged, at as u64 + 200, 1));
            number(at + 24)
        })
        .collect();
    log.wal = open_larger(&log.disk).0;
    log.delete(1);
    log.delete(2);
    log.reclaim(URGENT);
    let live_bytes = 700 * (ENTRY_BYTES as u64 + 96 + 48);
    assert!(log.used_bytes() <= live_bytes * 8 / 7 + 3 * SEGMENT_BYTES);
    assert!(names(&log.disk, ".wal").contains(&damaged));
    let again = log.reclaim(URGENT);
    assert_eq!(sum(&again, |report| report.copied_bytes), 0, "it is not retried each time");

    for index in indexes {
        assert_eq!(log.wal.repair(&[entry(GroupId(3), index, ENTRY_BYTES)]).unwrap(), 1);
    }
    log.reclaim(URGENT);
    assert!(!names(&log.disk, ".wal").contains(&damaged));
    log.check(3..=3);
}
