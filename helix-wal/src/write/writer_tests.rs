//! The work that the writer hands to the housekeeper.

use super::*;
use crate::disk::FaultyDisk;
use crate::{Offset, Term, Wal, WalOptions, WalTask};

/// Writes a frame of 3,000 bytes. Returns position and length of each writeback that this starts.
fn write(wal: &Wal, index: u64) -> Vec<(u64, u64)> {
    let record = Record {
        group: GroupId(1),
        kind: RecordKind::Entry { tag: 0 },
        index: LogIndex(index),
        term: Term(1),
        prev_term: Term(u64::from(index > 1)),
        base_offset: Offset(0),
        offset_count: 0,
        max_timestamp_ms: 0,
        payload: Payload::zeros(3000 - FRAME_HEADER_BYTES),
    };
    wal.append(vec![record], Durability::PageCache, |outcome| outcome.unwrap());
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
