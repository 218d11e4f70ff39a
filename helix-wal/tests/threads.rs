//! The log with its threads, on a real file system.
#![allow(clippy::unwrap_used)] // The helpers of tests are tests too.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::mpsc;
use std::thread;

use bytes::Bytes;
use helix_wal::disk::RealDisk;
use helix_wal::{
    Durability, GroupId, LogIndex, Offset, Payload, ReadLimit, Record, RecordKind, Term, Wal, WalOptions,
};

const ENTRIES: u64 = 300;

fn options() -> WalOptions {
    WalOptions {
        segment_bytes: 64 << 10,
        writeback_bytes: 16 << 10,
        background_sync_bytes: 32 << 10,
        recycled_segments: 3,
        reserve_bytes: 0,
        footer_cache_bytes: 10_000,
        trust_unsynced: true,
        ..WalOptions::default()
    }
}

fn entry(group: u64, index: u64) -> Record {
    let size = usize::try_from(group * 37 + index * 13).unwrap() % 700;
    Record {
        group: GroupId(group),
        kind: RecordKind::Entry { tag: 0 },
        index: LogIndex(index),
        term: Term(1),
        prev_term: Term(u64::from(index > 1)),
        base_offset: Offset(index - 1),
        offset_count: 1,
        max_timestamp_ms: index.cast_signed(),
        payload: Payload::from_chunks(vec![
            Bytes::from(vec![group as u8; 20]),
            Bytes::from(vec![index as u8; size]),
        ]),
    }
}

fn read_all(wal: &Wal, group: u64, from: u64) -> Vec<Record> {
    let mut records: Vec<Record> = Vec::new();
    loop {
        let next = LogIndex(from + records.len() as u64);
        let limit = ReadLimit { max_bytes: 5000, max_records: 17 };
        let read = wal.read(GroupId(group), next, limit).unwrap();
        if read.is_empty() {
            return records;
        }
        records.extend(read.into_iter().map(|stored| stored.record));
    }
}

#[test]
fn appends_reads_and_reclaims_run_concurrently() {
    let directory = tempfile::tempdir().unwrap();
    let open = || Wal::open(Arc::new(RealDisk::new(directory.path()).unwrap()), options()).unwrap();
    let (wal, recovered) = open();
    assert!(recovered.groups.is_empty());
    let appenders: Vec<_> = (1..=4_u64)
        .map(|group| {
            let wal = wal.clone();
            thread::spawn(move || append_and_trim(&wal, group))
        })
        .collect();
    let starts: HashMap<u64, u64> = appenders.into_iter().map(|thread| thread.join().unwrap()).collect();
    let stats = wal.stats();
    assert!(stats.seals > 0 && stats.syncs > 0 && stats.frames >= 4 * ENTRIES);
    assert_eq!((stats.queue_units, stats.queue_bytes), (0, 0));
    wal.close().unwrap();
    drop(wal);

    let (wal, recovered) = open();
    assert_eq!(recovered.damage, []);
    assert_eq!(recovered.truncated_bytes, 0);
    for (group, start) in starts {
        let bounds = wal.bounds(GroupId(group)).unwrap();
        assert_eq!((bounds.start_index, bounds.last_index), (LogIndex(start), LogIndex(ENTRIES)));
        let expected: Vec<_> = (start + 1..=ENTRIES).map(|index| entry(group, index)).collect();
        assert_eq!(read_all(&wal, group, start + 1), expected);
    }
    wal.close().unwrap();
}

/// Appends with a few units in flight, reads acknowledged entries back, and trims the log now and then.
fn append_and_trim(wal: &Wal, group: u64) -> (u64, u64) {
    let (done, acknowledged) = mpsc::channel();
    let mut start = 0;
    for index in 1..=ENTRIES {
        let durability = if index % 7 == 0 { Durability::Synced } else { Durability::PageCache };
        let done = done.clone();
        wal.append(vec![entry(group, index)], durability, move |outcome| {
            outcome.unwrap();
            done.send(index).unwrap();
        });
        if index % 10 == 0 {
            acknowledged.iter().take(10).for_each(drop);
            let read = wal
                .read(GroupId(group), LogIndex(index), ReadLimit { max_bytes: 1, max_records: 1 })
                .unwrap();
            assert_eq!(read[0].record, entry(group, index));
        }
        if index % 50 == 0 {
            start = index - 20;
            let record =
                Record { kind: RecordKind::Snapshot, base_offset: Offset(start), ..entry(group, start) };
            let (done, started) = mpsc::channel();
            wal.append(vec![record], Durability::PageCache, move |outcome| done.send(outcome).unwrap());
            started.recv().unwrap().unwrap();
            // Another thread may be reclaiming.
            let _ = wal.reclaim(&|_| LogIndex(u64::MAX));
            let read = read_all(wal, group, start + 1);
            assert_eq!(read.len() as u64, index - start);
        }
    }
    (group, start)
}

#[test]
fn closing_the_log_writes_queued_records() {
    let directory = tempfile::tempdir().unwrap();
    let open = || Wal::open(Arc::new(RealDisk::new(directory.path()).unwrap()), options()).unwrap();
    let (wal, _) = open();
    let (done, outcomes) = mpsc::channel();
    for index in 1..=50 {
        let done = done.clone();
        let durability = if index % 2 == 0 { Durability::Synced } else { Durability::PageCache };
        wal.append(vec![entry(1, index)], durability, move |outcome| done.send(outcome).unwrap());
    }
    wal.close().unwrap();
    let stored = outcomes.try_iter().filter(Result::is_ok).count();
    assert_eq!(stored, 50, "only `close` waited for them");
    let mut late = None;
    wal.append(vec![entry(1, 51)], Durability::PageCache, {
        let done = done.clone();
        move |outcome| done.send(outcome).unwrap()
    });
    drop(done);
    for outcome in outcomes {
        if let Err(error) = outcome {
            late = Some(error);
        }
    }
    assert!(matches!(late, Some(helix_wal::AppendError::Closed)));
    wal.close().unwrap();
    drop(wal);
    let (wal, _) = open();
    assert_eq!(read_all(&wal, 1, 1).len(), 50);
}

#[test]
fn a_log_that_was_not_closed_is_intact() {
    let directory = tempfile::tempdir().unwrap();
    let disk = || Arc::new(RealDisk::new(directory.path()).unwrap());
    let (wal, _) = Wal::open(disk(), options()).unwrap();
    let (done, outcome) = mpsc::channel();
    wal.append((1..=100).map(|index| entry(1, index)).collect(), Durability::PageCache, move |outcome| {
        done.send(outcome).unwrap();
    });
    outcome.recv().unwrap().unwrap();
    let second = Wal::open(disk(), options());
    assert!(matches!(second, Err(helix_wal::OpenError::Locked)));
    // Like after kill -9: a copy of the files, without the lock.
    let copy = tempfile::tempdir().unwrap();
    for file in std::fs::read_dir(directory.path()).unwrap() {
        let file = file.unwrap();
        std::fs::copy(file.path(), copy.path().join(file.file_name())).unwrap();
    }
    let (again, recovered) = Wal::open(Arc::new(RealDisk::new(copy.path()).unwrap()), options()).unwrap();
    assert_eq!(recovered.damage, []);
    assert_eq!(read_all(&again, 1, 1).len(), 100);
    wal.close().unwrap();
}

/// The first append does not wait for all later ones.
#[test]
fn queued_records_are_written_in_batches_of_eight_mib() {
    let writes = |sizes: &[usize]| {
        let directory = tempfile::tempdir().unwrap();
        let disk = Arc::new(RealDisk::new(directory.path()).unwrap());
        let options = WalOptions { segment_bytes: 64 << 20, large_record_bytes: usize::MAX, ..options() };
        let (wal, _) = Wal::open_stepped(disk, options).unwrap();
        for (size, index) in sizes.iter().zip(1..) {
            let payload = Payload::from_parts_verified(vec![Bytes::from(vec![0; *size])], 0);
            let record = Record { payload, ..entry(1, index) };
            wal.append(vec![record], Durability::PageCache, |outcome| outcome.unwrap());
        }
        wal.step_until_idle();
        wal.stats().writes
    };
    let four_mib = (4 << 20) - 96;
    assert_eq!(writes(&[four_mib, four_mib]), 1);
    assert_eq!(writes(&[four_mib, four_mib, 8]), 2);
}

#[test]
fn a_panic_in_one_of_its_threads_stops_the_log() {
    let directory = tempfile::tempdir().unwrap();
    let (report, failures) = mpsc::channel();
    let on_fatal = Arc::new(move |error: &helix_wal::FatalError| report.send(error.to_string()).unwrap());
    let disk = Arc::new(RealDisk::new(directory.path()).unwrap());
    let (wal, _) = Wal::open(disk, WalOptions { on_fatal, ..options() }).unwrap();
    wal.append(vec![entry(1, 1)], Durability::PageCache, |_| panic!("a bug in a completion"));
    let failure = failures.recv_timeout(std::time::Duration::from_secs(60)).unwrap();
    assert!(failure.contains("the thread wal-writer") && failure.contains("panicked"), "{failure}");
}

/// The threads of a dropped log end by themselves and release the lock of the directory.
#[test]
fn a_dropped_log_releases_its_directory() {
    let directory = tempfile::tempdir().unwrap();
    let disk = || Arc::new(RealDisk::new(directory.path()).unwrap());
    let (wal, _) = Wal::open(disk(), options()).unwrap();
    drop(wal);
    let given_up = std::time::Instant::now() + std::time::Duration::from_secs(60);
    while let Err(error) = Wal::open(disk(), options()) {
        assert!(matches!(error, helix_wal::OpenError::Locked), "{error}");
        assert!(std::time::Instant::now() < given_up, "the directory is still locked");
        thread::yield_now();
    }
}

#[test]
fn the_newest_entry_is_found_while_the_log_is_trimmed() {
    const LAST: LogIndex = LogIndex(ENTRIES);
    let directory = tempfile::tempdir().unwrap();
    let (wal, _) = Wal::open(Arc::new(RealDisk::new(directory.path()).unwrap()), options()).unwrap();
    let append = |record: Record| {
        let (done, outcome) = mpsc::channel();
        wal.append(vec![record], Durability::PageCache, move |result| done.send(result).unwrap());
        outcome.recv().unwrap().unwrap();
    };
    (1..=ENTRIES).for_each(|index| append(entry(1, index)));
    let (stop, stopped) = mpsc::channel::<()>();
    let looker = {
        let wal = wal.clone();
        thread::spawn(move || {
            let (group, timestamp_ms) = (GroupId(1), ENTRIES.cast_signed());
            while stopped.try_recv() == Err(mpsc::TryRecvError::Empty) {
                assert_eq!(wal.index_at_offset(group, Offset(ENTRIES - 1)).unwrap(), Some(LAST));
                assert_eq!(wal.index_at_timestamp(group, LogIndex(0), timestamp_ms).unwrap(), Some(LAST));
                assert_eq!(wal.index_written_since(group, timestamp_ms).unwrap(), Some(LAST));
                assert_eq!(wal.index_of_max_timestamp(group, Offset(u64::MAX)).unwrap(), Some(LAST));
            }
        })
    };
    for index in 1..ENTRIES {
        append(Record {
            kind: RecordKind::Snapshot,
            base_offset: Offset(index),
            offset_count: 0,
            ..entry(1, index)
        });
    }
    drop(stop);
    looker.join().unwrap();
    wal.close().unwrap();
}

#[test]
fn the_writer_waits_only_while_too_much_is_unsynced() {
    let directory = tempfile::tempdir().unwrap();
    let options = WalOptions {
        segment_bytes: 4 << 20,
        throttle_bytes: 64 << 10,
        background_sync_ms: 3_600_000,
        reserve_bytes: 0,
        ..WalOptions::default()
    };
    let (wal, _) = Wal::open(Arc::new(RealDisk::new(directory.path()).unwrap()), options).unwrap();
    let waits = [(1, 60), (2, 512), (3, 60)].map(|(index, kib)| {
        let payload = Payload::from_chunks(vec![Bytes::from(vec![0; kib << 10])]);
        let (done, written) = mpsc::channel();
        let record = Record { payload, ..entry(1, index) };
        wal.append(vec![record], Durability::PageCache, move |outcome| done.send(outcome).unwrap());
        written.recv().unwrap().unwrap();
        wal.sync_now().unwrap();
        wal.stats().throttle_latency.count()
    });
    assert_eq!(waits, [0, 1, 1]);
}
