use super::*;

const SEGMENT_BYTES: u64 = 4000;
const FRAME_BYTES: u64 = SEGMENT_HEADER_BYTES + TRAILER_BYTES as u64;

/// Segments with these live and dead bytes, all with the same expected lifetime.
fn space(usage: &[(u64, u64)]) -> SpaceUsage {
    let of = |(id, (live_bytes, dead_bytes)): (usize, &(u64, u64))| {
        let usage = SegmentUsage {
            live_bytes: *live_bytes,
            file_bytes: live_bytes + dead_bytes + FRAME_BYTES,
            lasting: u128::from(*live_bytes),
            ..SegmentUsage::default()
        };
        (SegmentId(id as u64 + 1), usage)
    };
    SpaceUsage { usage: usage.iter().enumerate().map(of).collect(), expendable: HashSet::new(), span: 1 }
}

fn limits(thorough: bool) -> RewriteLimits {
    RewriteLimits { thorough, segment_bytes: SEGMENT_BYTES, room_bytes: 4 * SEGMENT_BYTES }
}

fn worth(space: &SpaceUsage, repair: bool, limits: RewriteLimits) -> Vec<u64> {
    space.worth_rewriting(repair, limits, &HashSet::new()).iter().map(|segment| segment.0).collect()
}

#[test]
fn nothing_is_copied_while_at_most_a_quarter_and_one_segment_are_dead() {
    assert_eq!(worth(&space(&[(2700, 1300); 8]), false, limits(false)), [0; 0]);
    assert_ne!(worth(&space(&[(2000, 2000); 20]), false, limits(false)), [0; 0]);
    assert_eq!(
        worth(&space(&[(1, 3999)]), false, limits(false)),
        [0; 0],
        "it may be the partly dead front of the log"
    );
    assert_eq!(worth(&space(&[(1, 3999)]), false, limits(true)), [1]);
}

#[test]
fn segments_with_the_best_gain_are_rewritten_first_and_no_more_than_needed() {
    let mut usage = [(3000, 1000); 12];
    usage[3] = (1000, 3000);
    usage[7] = (500, 3500);
    usage[9] = (2000, 2000);
    usage[10] = (2000, 2000);
    let chosen = worth(&space(&usage), false, limits(false));
    assert_eq!(chosen[..4], [8, 4, 10, 11]);
    let dead_bytes = |but: &[u64]| {
        let left = usage.iter().zip(1..).filter(|(_, id)| !but.contains(id)).map(|((_, dead), _)| *dead);
        left.sum::<u64>()
    };
    let live_bytes: u64 = usage.iter().map(|(live, _)| live).sum();
    let is_enough = |dead: u64| dead * REMAINING_PARTS <= (live_bytes + dead) * 101 / 100;
    assert!(
        is_enough(dead_bytes(&chosen)) && !is_enough(dead_bytes(&chosen[..chosen.len() - 1])),
        "{chosen:?}"
    );
}

#[test]
fn dying_segments_are_rewritten_last() {
    let mut space = space(&[(1000, 3000); 10]);
    for old in 1..=5 {
        space.usage.get_mut(&SegmentId(old)).unwrap().lasting /= 100;
    }
    assert_eq!(worth(&space, false, limits(false))[..5], [6, 7, 8, 9, 10]);
}

#[test]
fn a_thorough_reclaim_rewrites_dying_segments_only_if_half_dead() {
    let mut space = space(&[(2100, 1900), (1900, 2100), (2100, 1900)]);
    space.span = 100;
    space.usage.get_mut(&SegmentId(3)).unwrap().lasting *= 60;
    assert_eq!(worth(&space, false, limits(true)), [3, 2]);
}

#[test]
fn rewritten_segments_fit_into_the_room_and_are_not_fixed() {
    let mut space = space(&[(1500, 2500), (1000, 3000), (3900, 100), (900, 3100), (600, 3400)]);
    assert_eq!(worth(&space, false, limits(true)), [5, 4, 2, 1], "hardly anything in segment 3 is dead");
    assert_eq!(worth(&space, false, RewriteLimits { room_bytes: 1700, ..limits(true) }), [5, 4]);
    assert_eq!(worth(&space, false, RewriteLimits { room_bytes: 500, ..limits(true) }), [0; 0]);
    space.usage.get_mut(&SegmentId(5)).unwrap().fixed = true;
    space.usage.get_mut(&SegmentId(4)).unwrap().repair = true;
    assert_eq!(
        (worth(&space, false, limits(true)), worth(&space, true, limits(true))),
        (vec![2, 1], vec![4])
    );
    let except = HashSet::from([SegmentId(2)]);
    assert_eq!(space.worth_rewriting(false, limits(true), &except), [SegmentId(1)]);
}

#[test]
fn many_small_segments_are_merged() {
    let small = (800, 0);
    assert_eq!(worth(&space(&[small; 7]), false, limits(false)), [0; 0]);
    assert_eq!(worth(&space(&[small; 8]), false, limits(false)).len(), 8);
    let mut beside_large = [small; 9];
    beside_large[0] = (3000, 0);
    assert_eq!(worth(&space(&beside_large), false, limits(false)), [0; 0]);
    let mut not_so_small = [small; 8];
    not_so_small[0] = (900, 0);
    assert_eq!(worth(&space(&not_so_small), false, limits(false)), [0; 0]);
    let alone = RewriteLimits { room_bytes: 1000, ..limits(false) };
    assert_eq!(worth(&space(&[small; 8]), false, alone), [0; 0], "rewriting a single one gains nothing");
}
