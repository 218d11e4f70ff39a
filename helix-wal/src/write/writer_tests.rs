//! The work that the writer hands to the housekeeper, and the writes that its callers may make.

use super::*;
use crate::disk::FaultyDisk;
use crate::{Offset, Term, Wal, WalOptions, WalTask};

/// An entry whose frame has 3,000 bytes.
fn entry(index: u64) -> Record {
    Record {
        group: GroupId(1),
        kind: RecordKind::Entry { tag: 0 },
        index: LogIndex(index),
        term: Term(1),
        prev_term: Term(u64::from(index > 1)),
        base_offset: Offset(0),
        offset_count: 0,
        max_timestamp_ms: 0,
        payload: Payload::zeros(3000 - FRAME_HEADER_BYTES),
    }
}

/// Writes an entry. Returns position and length of each writeback that this starts.
fn write(wal: &Wal, index: u64) -> Vec<(u64, u64)> {
    wal.append(vec![entry(index)], Durability::PageCache, |outcome| outcome.unwrap());
    wal.step(WalTask::Writer);
    let range = |job| match job {
        HousekeeperJob::Writeback { position, len, .. } => Some((position, len)),
        _ => None,
    };
    std::iter::from_fn(|| wal.shared().take_job(|_| true)).filter_map(range).collect()
}

#[test]
fn writeback_leaves_out_the_last_page_until_the_segment_ends() {
    let options = WalOptions {
        segment_bytes: 12_000,
        writeback_bytes: 4096,
        reserve_bytes: 0,
        ..WalOptions::default()
    };
    let (wal, _) = Wal::open_stepped(Arc::new(FaultyDisk::new(1)), options).unwrap();
    let started = [1, 2, 3, 4].map(|index| write(&wal, index));
    let rest = SEGMENT_HEADER_BYTES + 9000 - 8192;
    assert_eq!(started, [vec![], vec![(0, 4096)], vec![(4096, 4096)], vec![(8192, rest)]]);
}

/// Queues each record alone, and tells which of them the caller could write. The writer gets the others.
fn written_by_caller<const N: usize>(options: WalOptions, records: [Record; N]) -> [bool; N] {
    let options = WalOptions { reserve_bytes: 0, ..options };
    let (wal, _) = Wal::open_stepped(Arc::new(FaultyDisk::new(1)), options).unwrap();
    records.map(|record| {
        let (done, outcome) = std::sync::mpsc::channel();
        wal.queue(vec![record], Durability::PageCache, move |result| done.send(result.is_ok()).unwrap());
        let is_written = wal.write_queued();
        assert_eq!(outcome.try_recv().ok(), is_written.then_some(true));
        while wal.step(WalTask::Writer) {}
        assert_eq!(outcome.try_recv().ok(), (!is_written).then_some(true));
        is_written
    })
}

#[test]
fn a_caller_begins_no_segment() {
    let options = WalOptions { segment_bytes: 12_000, ..WalOptions::default() };
    assert_eq!(written_by_caller(options, [1, 2, 3, 4, 5].map(entry)), [false, true, true, false, true]);
}

#[test]
fn a_caller_never_waits_for_the_throttle() {
    let options = WalOptions { segment_bytes: 1 << 16, throttle_bytes: 7000, ..WalOptions::default() };
    assert_eq!(written_by_caller(options, [1, 2, 3].map(entry)), [false, true, false]);
}

#[test]
fn a_caller_writes_neither_snapshots_nor_large_records() {
    let options = WalOptions { segment_bytes: 1 << 20, large_record_bytes: 1 << 16, ..WalOptions::default() };
    let snapshot = Record { kind: RecordKind::Snapshot, ..entry(1) };
    let large = Record { payload: Payload::zeros(1 << 16), ..entry(2) };
    assert_eq!(
        written_by_caller(options, [entry(1), snapshot, large, entry(3)]),
        [false, false, false, true]
    );
}

#[test]
fn callers_and_the_thread_of_the_writer_keep_the_order_of_the_queue() {
    let options = WalOptions { segment_bytes: 1 << 16, reserve_bytes: 0, ..WalOptions::default() };
    let (wal, _) = Wal::open(Arc::new(FaultyDisk::new(1)), options).unwrap();
    let (done, outcomes) = std::sync::mpsc::channel();
    for index in 1..=2000 {
        let done = done.clone();
        wal.queue(vec![entry(index)], Durability::PageCache, move |it| {
            done.send((index, it.is_ok())).unwrap();
        });
        if index % 3 == 0 || !wal.write_queued() {
            wal.wake_writer();
        }
    }
    drop(done);
    assert!(outcomes.into_iter().eq((1..=2000).map(|index| (index, true))));
    wal.close().unwrap();
}
