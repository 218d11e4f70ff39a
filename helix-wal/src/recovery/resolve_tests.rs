//! Which records are live, by example.

use super::*;
use crate::types::Offset;

const GROUP: GroupId = GroupId(1);
const SYNCED: Evidence = Evidence { synced_lsn: Lsn(0), trust_unsynced: false, unknown_damage: None };

/// A run whose LSNs end at `last_lsn` and whose entries all have `term`.
fn run(first: u64, last: u64, last_lsn: u64, prev_term: u64, term: u64) -> RunSummary {
    RunSummary {
        group: GROUP,
        first: LogIndex(first),
        count: last - first + 1,
        prev_term: Term(prev_term),
        last_term: Term(term),
        first_lsn: Lsn(last_lsn - (last - first)),
        last_lsn: Lsn(last_lsn),
        base_offset: Offset(first),
        next_offset: Offset(last + 1),
        max_timestamp_ms: 0,
        bytes: 0,
        entries_position: 0,
        entries_crc: 0,
    }
}

fn snapshot(index: u64, term: u64, lsn: u64, floor_lsn: u64) -> StateMeta {
    StateMeta {
        group: GROUP,
        kind: StateKind::Snapshot,
        index: LogIndex(index),
        term: Term(term),
        base_offset: Offset(index + 1),
        lsn: Lsn(lsn),
        floor_lsn: Lsn(floor_lsn),
        position: 0,
        payload_len: 0,
    }
}

fn view(id: u64, scanned: bool, runs: Vec<RunSummary>, states: Vec<StateMeta>) -> SegmentView {
    SegmentView { id: SegmentId(id), scanned, repair: false, runs, states }
}

fn repair(id: u64, runs: Vec<RunSummary>) -> SegmentView {
    SegmentView { repair: true, ..view(id, false, runs, vec![]) }
}

fn extents(segments: &[SegmentView], evidence: Evidence) -> (Vec<(u64, u64, u64)>, usize) {
    let meta_at = |_, run: &RunSummary, index: LogIndex| {
        Some(EntryMeta {
            position: 0,
            term: run.last_term,
            base_offset: Offset(index.0),
            max_timestamp_ms: 0,
            lsn: Lsn(run.first_lsn.0 + index.0 - run.first.0),
            offset_count: 1,
            payload_len: 0,
        })
    };
    let resolved = resolve(segments, evidence, &meta_at);
    let log = resolved.groups.get(&GROUP);
    let ranges = log.into_iter().flat_map(|log| &log.ranges);
    let extents = ranges.map(|range| (range.segment.0, range.first.0, range.last.0)).collect();
    (extents, resolved.rejected.len())
}

#[test]
fn a_newer_run_replaces_the_suffix() {
    let segments = [
        view(1, false, vec![run(1, 10, 10, 0, 1)], vec![]),
        view(2, true, vec![run(6, 8, 20, 1, 2)], vec![]),
    ];
    assert_eq!(extents(&segments, SYNCED), (vec![(1, 1, 5), (2, 6, 8)], 0));
}

#[test]
fn a_copy_and_its_source_are_equal() {
    // 6..=10 of the source were superseded before the copy was made.
    let segments = [
        view(1, false, vec![run(1, 10, 10, 0, 1)], vec![]),
        view(2, false, vec![run(6, 8, 20, 1, 2)], vec![]),
        view(3, false, vec![run(1, 5, 5, 0, 1)], vec![]),
    ];
    assert_eq!(extents(&segments, SYNCED), (vec![(1, 1, 5), (2, 6, 8)], 0));
    assert_eq!(extents(&segments[1..], SYNCED), (vec![(3, 1, 5), (2, 6, 8)], 0));
}

#[test]
fn an_unsynced_run_after_a_gap_is_rejected() {
    let segments =
        [view(1, false, vec![run(1, 5, 5, 0, 1)], vec![]), view(2, true, vec![run(7, 9, 20, 1, 1)], vec![])];
    assert_eq!(extents(&segments, SYNCED), (vec![(1, 1, 5)], 1));
    let synced = Evidence { synced_lsn: Lsn(18), ..SYNCED };
    assert_eq!(extents(&segments, synced), (vec![(1, 1, 5), (2, 7, 9)], 0));
    let damaged = Evidence { unknown_damage: Some(Lsn(6)), ..SYNCED };
    assert_eq!(extents(&segments, damaged), (vec![(1, 1, 5), (2, 7, 9)], 0));
}

#[test]
fn an_unsynced_run_with_a_different_previous_term_is_rejected() {
    let segments =
        [view(1, false, vec![run(1, 5, 5, 0, 1)], vec![]), view(2, true, vec![run(4, 9, 20, 2, 2)], vec![])];
    assert_eq!(extents(&segments, SYNCED), (vec![(1, 1, 5)], 1));
}

#[test]
fn an_unsynced_checkpoint_of_lost_entries_is_rejected() {
    let checkpoint = StateMeta { kind: StateKind::Checkpoint, ..snapshot(3, 1, 8, 0) };
    let segments = [view(1, true, vec![run(1, 2, 5, 0, 1)], vec![checkpoint])];
    assert_eq!(extents(&segments, SYNCED), (vec![(1, 1, 2)], 1));
    let synced = Evidence { synced_lsn: Lsn(8), ..SYNCED };
    assert_eq!(extents(&segments, synced), (vec![(1, 1, 2)], 0));
}

/// In the index of a segment, a run below the snapshot has replaced newer entries. If it belongs to a log
/// whose beginning is lost, it has to go, so that they return.
#[test]
fn an_unsynced_run_below_an_older_snapshot_is_rejected() {
    let segments = [
        view(1, false, vec![run(28, 28, 81, 6, 7)], vec![snapshot(27, 6, 75, 75)]),
        view(2, true, vec![run(2, 2, 107, 8, 8)], vec![]),
    ];
    assert_eq!(extents(&segments, SYNCED), (vec![(1, 28, 28)], 1));
    let synced = Evidence { synced_lsn: Lsn(107), ..SYNCED };
    assert_eq!(extents(&segments, synced), (vec![(1, 28, 28)], 0));
}

/// The log was cleared and begun again. A machine crash lost the record of that, but not all entries of the
/// new log.
#[test]
fn entries_of_a_new_log_do_not_continue_the_old_one() {
    let old_log = || view(1, false, vec![run(1, 5, 5, 0, 1)], vec![snapshot(5, 1, 12, 0)]);
    let new_log = vec![run(4, 8, 30, 9, 9)];
    assert_eq!(extents(&[old_log(), view(2, true, new_log.clone(), vec![])], SYNCED), (vec![], 1));
    let same_log = vec![run(4, 8, 30, 1, 1)];
    assert_eq!(extents(&[old_log(), view(2, true, same_log, vec![])], SYNCED), (vec![(2, 6, 8)], 0));
    // With that record, they are live.
    let begun = view(2, true, new_log, vec![snapshot(3, 9, 26, 26)]);
    assert_eq!(extents(&[old_log(), begun], SYNCED), (vec![(2, 4, 8)], 0));
}

#[test]
fn a_snapshot_trims_or_supersedes_everything() {
    let old = vec![run(1, 10, 10, 0, 1)];
    let trimmed = [view(1, false, old.clone(), vec![snapshot(4, 1, 11, 5)])];
    assert_eq!(extents(&trimmed, SYNCED), (vec![(1, 5, 10)], 0));
    let reset = [view(1, false, old, vec![snapshot(4, 3, 11, 11)])];
    assert_eq!(extents(&reset, SYNCED), (vec![], 0));
}

#[test]
fn entries_superseded_by_a_lost_record_stay_dead_after_a_snapshot() {
    // 8 had been replaced (LSN 15) before the log was trimmed through 7. The replacement was lost, the
    // snapshot was not.
    let segments = [
        view(1, false, vec![run(1, 10, 10, 0, 1)], vec![]),
        view(2, true, vec![], vec![snapshot(7, 1, 20, 15)]),
    ];
    assert_eq!(extents(&segments, SYNCED), (vec![], 0));
}

#[test]
fn a_repair_replaces_the_same_records_and_supersedes_nothing() {
    let base = view(1, false, vec![run(1, 10, 10, 0, 1)], vec![]);
    let part = repair(2, vec![run(4, 5, 5, 1, 1)]);
    let segments = [base, part, view(3, true, vec![run(8, 9, 20, 1, 2)], vec![])];
    assert_eq!(extents(&segments, SYNCED), (vec![(1, 1, 3), (2, 4, 5), (1, 6, 7), (3, 8, 9)], 0));
    // The damaged records have been replaced, or belong to a log that was cleared.
    let replaced = view(3, true, vec![run(3, 9, 20, 1, 2)], vec![]);
    let [base, part, _] = segments;
    assert_eq!(extents(&[base, part, replaced], SYNCED), (vec![(1, 1, 2), (3, 3, 9)], 0));
    let cleared = view(3, true, vec![run(1, 9, 40, 0, 2)], vec![snapshot(0, 0, 30, 30)]);
    assert_eq!(extents(&[repair(2, vec![run(4, 5, 5, 1, 1)]), cleared], SYNCED), (vec![(3, 1, 9)], 0));
}

#[test]
fn a_repair_fills_a_hole_if_its_lsns_fit() {
    let holed = |lsn| {
        [
            view(1, false, vec![run(1, 4, 4, 0, 1), run(7, 10, 10, 1, 1)], vec![]),
            repair(2, vec![run(5, 6, lsn, 1, 1)]),
        ]
    };
    assert_eq!(extents(&holed(6), SYNCED), (vec![(1, 1, 4), (2, 5, 6), (1, 7, 10)], 0));
    for lsn in [5, 7, 20] {
        assert_eq!(extents(&holed(lsn), SYNCED), (vec![(1, 1, 4), (1, 7, 10)], 0));
    }
}

#[test]
fn an_entry_that_does_not_follow_its_predecessor_is_reported() {
    let damaged = Evidence { unknown_damage: Some(Lsn(11)), ..SYNCED };
    let meta_at = |_, _: &RunSummary, _| None;
    let inconsistent = |prev_term| {
        let segments = [
            view(1, false, vec![run(1, 8, 8, 0, 1)], vec![]),
            view(2, true, vec![run(9, 10, 20, prev_term, 2)], vec![]),
        ];
        resolve(&segments, damaged, &meta_at).inconsistent
    };
    assert_eq!(inconsistent(1), []);
    assert_eq!(inconsistent(2), [GROUP]);
}

#[test]
fn a_replaced_suffix_stays_dead_after_its_replacement_is_gone() {
    // 6..=10 were replaced by 6..=7 (since reclaimed), then the log was trimmed through 7.
    let segments = [
        view(1, false, vec![run(1, 10, 10, 0, 1)], vec![]),
        view(3, true, vec![], vec![snapshot(7, 2, 30, 30)]),
    ];
    assert_eq!(extents(&segments, SYNCED), (vec![], 0));
}

/// The index entry at `index`, with the LSN that follows from its run.
fn meta_of(run: &RunSummary, index: LogIndex) -> EntryMeta {
    EntryMeta {
        position: 0,
        term: run.prev_term,
        base_offset: Offset(index.0 * 10),
        max_timestamp_ms: 0,
        lsn: Lsn(run.first_lsn.0 + index.0 - run.first.0),
        offset_count: 10,
        payload_len: 0,
    }
}

fn log_of(segments: &[SegmentView]) -> GroupLog {
    let mut resolved = resolve(segments, SYNCED, &|_, run, index| Some(meta_of(run, index)));
    resolved.groups.remove(&GROUP).unwrap()
}

#[test]
fn a_checkpoint_must_be_newer_than_the_snapshot_and_than_its_entry() {
    let checkpoint = |index, lsn| StateMeta { kind: StateKind::Checkpoint, ..snapshot(index, 1, lsn, 0) };
    // Entries 1 to 10 have the LSNs 11 to 20.
    let usable = |state: StateMeta| {
        let states = vec![snapshot(2, 1, 13, 0), state];
        log_of(&[view(1, false, vec![run(1, 10, 20, 0, 1)], states)]).checkpoint.is_some()
    };
    assert!(usable(checkpoint(2, 14)) && !usable(checkpoint(2, 13)), "the snapshot");
    assert!(usable(checkpoint(5, 16)) && !usable(checkpoint(5, 15)), "its entry");
    assert!(usable(checkpoint(10, 21)) && !usable(checkpoint(10, 20)), "the last entry");
    assert!(!usable(checkpoint(1, 99)) && !usable(checkpoint(11, 99)), "outside the log");
    let first = |lsn| {
        let log = log_of(&[view(1, false, vec![run(1, 10, 20, 0, 1)], vec![checkpoint(1, lsn)])]);
        log.checkpoint.is_some()
    };
    assert!(first(12) && !first(11), "the first entry");
    let two = vec![checkpoint(5, 30), checkpoint(6, 31), checkpoint(4, 29)];
    let newest = log_of(&[view(1, false, vec![run(1, 10, 20, 0, 1)], two)]).checkpoint.unwrap();
    assert_eq!(newest.meta.index, LogIndex(6));
}

#[test]
fn a_log_ends_at_its_last_live_entry() {
    let whole = log_of(&[view(1, false, vec![run(1, 10, 10, 3, 4)], vec![])]);
    assert_eq!((whole.last_index, whole.last_term, whole.next_offset), (LogIndex(10), Term(4), Offset(11)));
    assert_eq!((whole.start.index, whole.start.term, whole.start.offset), (LogIndex(0), Term(3), Offset(1)));
    // A single entry supersedes 6 to 10.
    let cut = [
        view(1, false, vec![run(1, 10, 10, 3, 4)], vec![]),
        view(2, false, vec![run(6, 6, 20, 3, 5)], vec![]),
    ];
    let log = log_of(&cut);
    assert_eq!((log.last_index, log.last_term, log.next_offset), (LogIndex(6), Term(5), Offset(7)));
    assert_eq!(
        log.ranges.iter().map(|range| (range.first.0, range.last.0)).collect::<Vec<_>>(),
        [(1, 5), (6, 6)]
    );
}

#[test]
fn boundaries_of_snapshots_and_damage_are_exact() {
    let live = |snapshot| extents(&[view(1, false, vec![run(1, 10, 10, 0, 1)], vec![snapshot])], SYNCED).0;
    assert_eq!(live(snapshot(9, 1, 11, 10)), [(1, 10, 10)]);
    assert_eq!(live(snapshot(10, 1, 11, 0)), []);
    assert_eq!(live(snapshot(9, 1, 11, 11)), []);
    let unsynced =
        [view(1, false, vec![run(1, 5, 5, 0, 1)], vec![]), view(2, true, vec![run(7, 9, 20, 1, 1)], vec![])];
    let damaged = |lsn| Evidence { unknown_damage: Some(Lsn(lsn)), ..SYNCED };
    assert_eq!(extents(&unsynced, damaged(17)).1, 0);
    assert_eq!(extents(&unsynced, damaged(18)).1, 1, "the damage comes after it");
    assert_eq!(extents(&unsynced, Evidence { synced_lsn: Lsn(17), ..SYNCED }).1, 1);
    assert_eq!(extents(&unsynced, Evidence { trust_unsynced: true, ..SYNCED }).1, 0);
}

#[test]
fn the_newest_tombstone_ends_a_group() {
    let delete = |lsn| StateMeta { kind: StateKind::Delete, ..snapshot(0, 0, lsn, 0) };
    let segments = [
        view(1, false, vec![run(1, 10, 10, 0, 1)], vec![delete(11)]),
        view(2, false, vec![], vec![delete(12)]),
    ];
    let resolved = resolve(&segments, SYNCED, &|_, _, _| None);
    assert!(resolved.groups.is_empty());
    assert_eq!(resolved.deleted[&GROUP].segment, SegmentId(2));
}

fn resolve(
    segments: &[SegmentView],
    evidence: Evidence,
    meta_at: &dyn Fn(SegmentId, &RunSummary, LogIndex) -> Option<EntryMeta>,
) -> Resolved {
    let (mut all, mut resolved) = Default::default();
    segments.iter().for_each(|segment| segment.add_to(&mut all));
    for (group, candidates) in all {
        resolve_group(group, candidates, evidence, meta_at, &mut resolved);
    }
    resolved
}
