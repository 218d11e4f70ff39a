//! What reads and writes cost the disk: sorting, planned reads, and pages that stay for readers.

use std::ops::Range;

use helix_wal::disk::Disk;
use helix_wal::{ComingRead, ReclaimLimits, SortEffort};

use super::cached_disk::{CachedDisk, Traffic};
use super::*;

const SEGMENT_BYTES: u64 = 4 << 20;
const PACED: ReclaimLimits = ReclaimLimits { thorough: false, ..ReclaimLimits::NONE };
const FETCH: ReadLimit = ReadLimit { max_bytes: 1 << 20, max_records: 4096 };
const COMMITTED: &dyn Fn(GroupId) -> LogIndex = &|_| LogIndex(u64::MAX);

fn sorting() -> WalOptions {
    WalOptions { segment_bytes: SEGMENT_BYTES, sort_below_bytes: 8 << 10, ..options() }
}

/// Group N gets entries of `sizes[N]` bytes, in turns. Reclaims run as a node runs them.
fn written(options: WalOptions, sizes: &[usize], turns: u64) -> (CachedDisk, Wal, Traffic) {
    written_with(SortEffort::All, options, sizes, turns)
}

fn written_with(
    effort: SortEffort,
    options: WalOptions,
    sizes: &[usize],
    turns: u64,
) -> (CachedDisk, Wal, Traffic) {
    let disk = CachedDisk::new();
    let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options).unwrap();
    let limits = ReclaimLimits { thorough: false, ..ReclaimLimits::NONE };
    wal.set_sort_effort(effort);
    for index in 1..=turns {
        let records = (0..).zip(sizes).map(|(group, size)| entry(GroupId(group), index, *size));
        append(&wal, records.collect(), Durability::Synced).unwrap();
        if wal.has_unsorted() {
            while wal.reclaim_some(COMMITTED, limits).unwrap().unfinished {}
        }
    }
    let traffic = disk.take_traffic();
    (disk, wal, traffic)
}

/// Reads groups to their end as a consumer does, and checks what it gets.
fn consume(disk: &CachedDisk, wal: &Wal, groups: Range<u64>, turns: u64) -> Traffic {
    let first = |group| ComingRead { group: GroupId(group), offset: Offset(0), limit: FETCH };
    let mut reads: Vec<ComingRead> = groups.map(first).collect();
    while !reads.is_empty() {
        let plan = wal.plan_reads(&reads, 50 << 20);
        wal.prefetch(plan.next(), 50 << 20);
        for read in &mut reads {
            let from = wal.index_at_offset(read.group, read.offset).unwrap().unwrap();
            for stored in wal.read_planned(&plan, read.group, from, FETCH).unwrap() {
                read.offset = Offset(read.offset.0 + 1);
                assert!(stored.record == entry(read.group, read.offset.0, stored.record.payload.len()));
            }
        }
        reads.retain(|read| read.offset.0 < turns);
    }
    disk.take_traffic()
}

fn from_disk(options: WalOptions, sizes: &[usize], turns: u64, groups: Range<u64>) -> Traffic {
    let (disk, wal, _) = written(options, sizes, turns);
    disk.empty_cache();
    consume(&disk, &wal, groups, turns)
}

fn unsorted() -> WalOptions {
    WalOptions { sort_below_bytes: 0, ..sorting() }
}

#[test]
fn large_entries_are_written_once_and_small_ones_twice_without_a_read() {
    let traffic = |options, sizes: &[usize], turns| written(options, sizes, turns).2;
    assert_eq!(traffic(sorting(), &[16 << 10; 12], 100), traffic(unsorted(), &[16 << 10; 12], 100));
    let [sorted, plain] = [sorting(), unsorted()].map(|options| traffic(options, &[3000; 100], 70));
    assert!(sorted.written_bytes > plain.written_bytes * 3 / 2, "{sorted:?} {plain:?}");
    assert!(sorted.written_bytes <= 2 * plain.written_bytes, "{sorted:?} {plain:?}");
    assert_eq!(sorted.requests, 0);
    let [sorted, plain] = [sorting(), unsorted()].map(|options| traffic(options, &[200, 100_000], 500));
    let copied_bytes = sorted.written_bytes - plain.written_bytes;
    assert!(
        (100_000..200_000).contains(&copied_bytes),
        "only the small group is copied, once: {copied_bytes}"
    );
}

#[test]
fn one_of_many_groups_takes_a_request_for_each_sorted_segment() {
    // Five segments, and less than five turns in the active one.
    let sorted = from_disk(sorting(), &[3000; 100], 70, 7..8);
    assert!(sorted.requests <= 2 * 5 + 5 && sorted.read_bytes < 70 * 3000 * 3 / 2, "{sorted:?}");
    assert!(from_disk(unsorted(), &[3000; 100], 70, 7..8).requests >= 70);
}

#[test]
fn a_quiet_group_beside_a_busy_one_takes_a_request_for_each_sorted_segment() {
    let sorted = from_disk(sorting(), &[200, 100_000], 210, 0..1);
    assert!(sorted.requests <= 2 * 5 + 5 && sorted.read_bytes < 200_000, "{sorted:?}");
    assert!(from_disk(unsorted(), &[200, 100_000], 210, 0..1).requests >= 200);
}

#[test]
fn groups_that_are_read_together_take_few_requests_sorted_or_not() {
    for options in [sorting(), unsorted()] {
        // 21 MB.
        let traffic = from_disk(options, &[3000; 100], 70, 0..100);
        assert!(traffic.requests <= 2 * 21 && traffic.read_bytes < 70 * 100 * 3300, "{traffic:?}");
    }
}

#[test]
fn unread_entries_stay_in_the_page_cache_until_they_are_read() {
    // More than the writer keeps by itself, in one segment and in several; and entries that are moved.
    let large = WalOptions { segment_bytes: 80 << 20, ..sorting() };
    for (options, sizes, turns) in
        [(large, &[1 << 20][..], 76), (sorting(), &[100_000], 210), (sorting(), &[3000; 20], 340)]
    {
        let first_unread = Arc::new(|group| (group == GroupId(0)).then_some(Offset(0)));
        let (disk, wal, _) = written(WalOptions { first_unread, ..options.clone() }, sizes, turns);
        assert_eq!(consume(&disk, &wal, 0..1, turns).requests, 0);
        let (disk, wal, _) = written(options, sizes, turns);
        assert_ne!(consume(&disk, &wal, 0..1, turns).requests, 0, "without a reader they leave");
    }
}

#[test]
fn pages_leave_once_their_reader_has_passed_them() {
    let unread = Arc::new(Mutex::new(Offset(0)));
    let asked = Arc::clone(&unread);
    let first_unread = Arc::new(move |_| Some(*asked.lock().unwrap()));
    let (disk, wal, _) = written(WalOptions { first_unread, ..sorting() }, &[100_000], 210);
    assert!(disk.cached_bytes() > 21_000_000);
    *unread.lock().unwrap() = Offset(210);
    wal.reclaim_some(COMMITTED, ReclaimLimits { thorough: false, ..ReclaimLimits::NONE }).unwrap();
    // The active segment stays, and so do the zeros of the next one.
    assert!(disk.cached_bytes() < 2 * SEGMENT_BYTES, "{}", disk.cached_bytes());
}

/// Sorts a segment with a crash after each operation of the disk, then removes the start of the sorted group.
#[test]
fn sorting_loses_nothing_and_brings_nothing_back_wherever_it_stops() {
    let open = |disk: &FaultyDisk| {
        let options =
            WalOptions { segment_bytes: 1 << 16, sort_below_bytes: 500, trust_unsynced: false, ..options() };
        Wal::open_stepped(Arc::new(disk.clone()), options).unwrap()
    };
    let limits = ReclaimLimits { thorough: false, ..ReclaimLimits::NONE };
    // The first group is copied alone, or with all others; from one segment, or from several at once.
    for (sizes, threads) in [(&[50, 3000][..], 1), (&[300; 8], 1), (&[50, 8000], 3), (&[300; 16], 3)] {
        let turn = |index| (0..).zip(sizes).map(move |(group, size)| entry(GroupId(group), index, *size));
        for stop in 0.. {
            let disk = FaultyDisk::new(stop);
            let (wal, _) = open(&disk);
            append(&wal, (1..=30).flat_map(turn).collect(), Durability::Synced).unwrap();
            wal.set_copy_threads(threads);
            disk.stop_after(stop);
            while wal.reclaim_some(COMMITTED, limits).is_ok_and(|report| report.unfinished) {}
            let (is_done, sorted_bytes) = (!disk.is_stopped(), wal.stats().sorted_bytes);
            drop(wal);
            disk.crash(if stop % 2 == 0 { Crash::Machine } else { Crash::Process });
            let (wal, recovered) = open(&disk);
            assert_eq!((recovered.damage, recovered.missing), (vec![], vec![]), "stop {stop}");
            for expected in (1..=30).flat_map(turn) {
                assert_eq!(wal.read(expected.group, expected.index, ALL).unwrap()[0].record, expected);
            }
            let start = Record {
                kind: RecordKind::Snapshot,
                offset_count: 0,
                base_offset: Offset(25),
                ..entry(GroupId(0), 25, 0)
            };
            append(&wal, vec![start], Durability::Synced).unwrap();
            wal.reclaim(COMMITTED).unwrap();
            wal.close().unwrap();
            let log = bounds(&open(&disk).0, GroupId(0));
            assert_eq!((log.start_index, log.last_index), (LogIndex(25), LogIndex(30)), "stop {stop}");
            if is_done {
                assert!(stop > 3 && sorted_bytes > 0, "stop {stop}");
                break;
            }
        }
    }
}

#[test]
fn entries_that_may_still_be_replaced_are_not_sorted() {
    let disk = FaultyDisk::new(1);
    let options = WalOptions { segment_bytes: 1 << 16, sort_below_bytes: 500, ..options() };
    let (wal, _) = Wal::open_stepped(Arc::new(disk), options).unwrap();
    let turn = |index| [entry(GROUP, index, 50), entry(OTHER, index, 3000)];
    append(&wal, (1..=30).flat_map(turn).collect(), Durability::Synced).unwrap();
    assert!(wal.has_unsorted());
    wal.reclaim(&|_| LogIndex(3)).unwrap();
    assert_eq!((wal.has_unsorted(), wal.stats().sorted_bytes), (false, 0));
}

#[test]
fn full_batches_of_the_java_client_are_sorted_only_among_many_groups() {
    let options = || WalOptions { sort_below_bytes: 24 << 10, ..sorting() };
    let sorted_bytes =
        |groups, turns| written(options(), &vec![16 << 10; groups], turns).1.stats().sorted_bytes;
    assert_eq!(sorted_bytes(24, 12), 0);
    assert!(sorted_bytes(48, 6) > SEGMENT_BYTES * 9 / 10);
}

#[test]
fn with_many_groups_several_segments_are_sorted_together_and_once() {
    // Eight segments, and less than two turns in the active one.
    let (disk, wal, traffic) = written(sorting(), &[656; 500], 84);
    assert!(traffic.requests == 0 && traffic.written_bytes < 17 * SEGMENT_BYTES, "{traffic:?}");
    disk.empty_cache();
    let read = consume(&disk, &wal, 7..8, 84);
    assert!(read.requests <= 2 * 2 + 2, "{read:?}");
}

#[test]
fn the_end_of_a_load_is_sorted_on_request() {
    let (disk, wal, _) = written(sorting(), &[656; 500], 28);
    assert_eq!((wal.stats().sorted_bytes, wal.unsorted_segments()), (0, 0));
    for _ in 0..2 {
        wal.sort_written();
        wal.step_until_idle();
        while wal.reclaim_some(COMMITTED, PACED).unwrap().unfinished {}
        assert_eq!(wal.stats().seals, 3);
    }
    disk.empty_cache();
    assert_eq!(consume(&disk, &wal, 7..8, 28).requests, 2);
}

#[test]
fn each_thread_fills_a_segment_of_its_own() {
    let disk = FaultyDisk::new(1);
    let options = WalOptions { segment_bytes: 1 << 16, sort_below_bytes: 500, ..options() };
    let turn = |index| (0..8).map(move |group| entry(GroupId(group), index, 300));
    let (wal, _) = Wal::open_stepped(Arc::new(disk.clone()), options.clone()).unwrap();
    append(&wal, (1..=100).flat_map(turn).collect(), Durability::Synced).unwrap();
    wal.close().unwrap();

    let (wal, _) = Wal::open(Arc::new(disk.clone()), options).unwrap();
    wal.set_copy_threads(3);
    wal.reclaim_some(COMMITTED, ReclaimLimits { copied_bytes: 3000, ..PACED }).unwrap();
    assert_eq!(disk.list().unwrap().iter().filter(|name| name.contains(".tmp")).count(), 3);
    wal.reclaim(COMMITTED).unwrap();
    assert_eq!(wal.stats().sorted_bytes, 800 * 400);
    for expected in (1..=100).flat_map(turn) {
        assert_eq!(wal.read(expected.group, expected.index, ALL).unwrap()[0].record, expected);
    }
}

#[test]
fn groups_with_few_entries_in_each_segment_are_sorted_if_there_are_many() {
    // Eight segments, with two or three entries of each group.
    let (disk, wal, traffic) = written(sorting(), &[1500; 1000], 21);
    assert!(traffic.written_bytes < 17 * SEGMENT_BYTES, "{traffic:?}");
    disk.empty_cache();
    let read = consume(&disk, &wal, 7..8, 21);
    assert!(read.requests <= 2 * 2 + 2, "{read:?}");
}

#[test]
fn the_effort_decides_what_is_sorted_unread() {
    let options = WalOptions { sort_below_bytes: 24 << 10, ..sorting() };
    for (sizes, turns, expected) in [
        (&[16 << 10; 48][..], 6, [false, false]),
        (&[3000; 100], 15, [true, false]),
        (&[200, 100_000], 50, [true, true]),
    ] {
        let is_sorted =
            |effort| written_with(effort, options.clone(), sizes, turns).1.stats().sorted_bytes > 0;
        assert_eq!([SortEffort::Small, SortEffort::Cheap].map(is_sorted), expected);
    }
}

#[test]
fn readers_of_single_groups_get_a_segment_sorted_once_they_have_cost_as_much() {
    let (disk, wal, _) = written_with(SortEffort::Cheap, sorting(), &[3000; 100], 14);
    let requests = |groups| {
        disk.empty_cache();
        let traffic = consume(&disk, &wal, groups, 14);
        while wal.reclaim_some(COMMITTED, PACED).unwrap().unfinished {}
        disk.take_traffic();
        traffic.requests
    };
    requests(0..100);
    let each = Vec::from_iter((0..30).map(|group| requests(group..group + 1)));
    assert!(each[15] >= 14 && each[25] <= 3, "{each:?}");
}

#[test]
fn a_reader_gets_only_its_own_of_what_was_prefetched_and_only_what_the_log_still_has() {
    let (disk, wal, _) = written(unsorted(), &[3000; 20], 30);
    let reads = Vec::from_iter((0..20).map(|group| ComingRead {
        group: GroupId(group),
        offset: Offset(0),
        limit: FETCH,
    }));
    wal.prefetch(&reads, 50 << 20);
    disk.empty_cache();
    assert_eq!(consume(&disk, &wal, 3..4, 30).requests, 0);
    let replacement = Record { term: Term(2), ..entry(GroupId(5), 30, 7) };
    append(&wal, vec![replacement.clone()], Durability::Synced).unwrap();
    let read = wal.read_planned(&wal.plan_reads(&reads, 50 << 20), GroupId(5), LogIndex(1), FETCH).unwrap();
    assert_eq!(read[29].record, replacement);
    wal.will_read(&reads, 50 << 20);
    assert!(disk.cached_bytes() > 20 * 30 * 3000, "this one fills the page cache");
}
