//! Several segments that wait for their footers, as on a busy disk.

use super::*;

const ENTRIES: u64 = 13;

/// Fills four segments and makes them durable. None has a footer yet.
fn with_full_segments(disk: &FaultyDisk, options: WalOptions) -> Wal {
    let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
    let outcomes = queue(&wal, entries(), Durability::Synced);
    wal.step(WalTask::Writer);
    while wal.step(WalTask::Housekeeper) {}
    wal.step(WalTask::Syncer);
    assert!(matches!(outcomes.lock().unwrap()[..], [Ok(())]));
    wal
}

fn entries() -> Vec<Record> {
    (1..=ENTRIES).map(|index| entry(GROUP, index, 1000)).collect()
}

#[test]
fn waiting_segments_are_sealed_in_one_step_and_reported_in_order() {
    let sealed = Arc::new(Mutex::new(Vec::new()));
    let mine = Arc::clone(&sealed);
    let on_seal =
        Arc::new(move |segment: helix_wal::SealedSegment| mine.lock().unwrap().extend(segment.groups));
    with_full_segments(&FaultyDisk::new(1), WalOptions { on_seal, ..options() }).step(WalTask::Housekeeper);
    assert_eq!(*sealed.lock().unwrap(), [3, 6, 9, 12].map(|index| (GROUP, LogIndex(index))));
}

#[test]
fn a_crash_at_any_point_between_the_footers_loses_nothing() {
    for (seed, crash) in (0..20).zip([Crash::Process, Crash::Machine].into_iter().cycle()) {
        for operations in 0.. {
            let disk = FaultyDisk::new(seed);
            let wal = with_full_segments(&disk, options());
            disk.stop_after(operations);
            wal.step(WalTask::Housekeeper);
            let was_interrupted = disk.is_stopped();
            drop(wal);
            disk.crash(crash);

            let context = format!("seed {seed}, {operations} operations");
            let (wal, recovered) = open(&disk, crash == Crash::Process);
            assert!(recovered.damage.is_empty() && recovered.possibly_truncated.is_empty(), "{context}");
            let read = wal.read(GROUP, LogIndex(1), ALL).unwrap();
            assert!(read.into_iter().map(|stored| stored.record).eq(entries()), "{context}");
            assert!(inspect::verify(&disk).unwrap().problems.is_empty(), "{context}");
            if !was_interrupted {
                break;
            }
        }
    }
}

#[test]
fn trimming_in_a_segment_that_was_just_sealed_reads_nothing() {
    let disk = FaultyDisk::new(1);
    let wal = with_full_segments(&disk, options());
    wal.step_until_idle();
    let before = disk.bytes_read();
    let trim =
        Record { kind: RecordKind::Snapshot, base_offset: Offset(4), offset_count: 0, ..entry(GROUP, 4, 0) };
    append(&wal, vec![trim], Durability::PageCache).unwrap();
    assert_eq!((bounds(&wal, GROUP).start_index, disk.bytes_read() - before), (LogIndex(4), 0));
}
