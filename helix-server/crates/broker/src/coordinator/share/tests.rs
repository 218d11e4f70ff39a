use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use helix_platform::config::BrokerConfig;
use helix_platform::config::group::ShareSettings;
use proptest::prelude::*;
use tokio::time::Instant;

use super::turns::Turns;
use super::window::Acknowledgement::{self, Accept, Reject, Release, Renew};
use super::window::{Acquired, Batch, Demand, Holder, Window};
use crate::coordinator::groups::share::turns::TURN_TIME;

fn window() -> Window {
    let mut window = Window::new(ShareSettings::of(&BrokerConfig::default(), &BTreeMap::new()));
    window.has_turn = true;
    window
}

fn holder() -> Arc<Holder> {
    Arc::new(Holder { member: String::new(), client_id: String::new() })
}

/// The log has one batch.
fn fetch(
    window: &mut Window,
    holder: &Arc<Holder>,
    offsets: Range<i64>,
    records: i64,
    is_exact: bool,
) -> Acquired {
    let Some((offered, _)) = window.offer(0..offsets.end).filter(|_| window.may_take(holder)) else {
        return Vec::new();
    };
    window.acquire(
        holder,
        offered.start,
        &[Batch { offsets, has_records: true }],
        Demand { records, is_exact },
        Instant::now(),
    )
}

fn acknowledge(
    window: &mut Window,
    holder: &Arc<Holder>,
    offsets: Range<i64>,
    kind: Acknowledgement,
) -> bool {
    window.acknowledge(holder, &vec![(offsets, kind)], Instant::now())
}

#[test]
fn only_the_record_that_crashes_its_consumers_reaches_the_limit() {
    for (limit, bad, is_exact) in [(2, 0, false), (3, 499, true), (5, 123, false), (10, 250, true)] {
        let (mut window, holder) = (window(), holder());
        window.settings.delivery_limit = limit;
        while let held @ [_, ..] = &fetch(&mut window, &holder, 0..500, 500, is_exact)[..] {
            if held.iter().any(|(it, _)| it.contains(&bad)) {
                window.end_locks(|_, _| true);
            } else {
                assert!(held.iter().all(|(it, _)| acknowledge(&mut window, &holder, it.clone(), Accept)));
            }
        }
        assert_eq!(
            (window.progress(0).start(), Vec::from_iter(window.exhausted.into_iter().flatten())),
            (500, vec![bad])
        );
    }
}

#[test]
fn the_portions_of_a_small_backlog_shrink_too() {
    let (mut window, holder) = (window(), holder());
    for (count, records) in (1..).zip([50, 50, 50, 25, 1]) {
        assert_eq!(fetch(&mut window, &holder, 0..50, 500, false), [(0..records, count)]);
        window.end_locks(|_, _| true);
    }
}

#[test]
fn gaps_take_no_locks_and_a_huge_batch_takes_twice_the_limit() {
    const GAP: i64 = 1_000_000_000_000;
    let (mut window, holder) = (window(), holder());
    assert_eq!(fetch(&mut window, &holder, 0..5, 1, false), [(0..5, 1)]);
    assert!(acknowledge(&mut window, &holder, 0..5, Release));
    assert_eq!(fetch(&mut window, &holder, GAP..2 * GAP, 1, false), [(GAP..GAP + 4000, 1)]);
    assert_eq!(fetch(&mut window, &holder, GAP..2 * GAP, 1, false), []);
    assert!(!acknowledge(&mut window, &holder, 0..1 << 62, Accept));
    assert_eq!((window.progress(0).start(), window.runs()), (GAP, 1));
}

#[test]
fn a_renewal_extends_only_its_own_locks() {
    let (mut window, holder) = (window(), holder());
    fetch(&mut window, &holder, 0..3, 3, true);
    let deadline = Instant::now() + window.settings.lock_duration;
    assert!(window.acknowledge(&holder, &vec![(1..2, Renew)], deadline));
    window.end_locks(|_, until| until <= deadline);
    assert_eq!(fetch(&mut window, &holder, 0..3, 3, true), [(0..1, 2), (2..3, 2)]);
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_cannot_read_or_has_long_had_a_member_gives_its_turn_up() {
    let (mut window, holder, mut turns) = (window(), holder(), Turns::default());
    window.settings.delivery_limit = 2;
    fetch(&mut window, &holder, 0..2, 2, true);
    window.end_locks(|_, _| true);
    turns.note_fetch(&holder);
    assert!(turns.wish(&window, false, [].into_iter()).is_empty());
    let wish = turns.wish(&window, true, [].into_iter());
    turns.take(wish.candidates, Instant::now() + TURN_TIME);
    fetch(&mut window, &holder, 0..2, 1, true);
    assert!(turns.wish(&window, true, [].into_iter()).kept.len() == 1 && turns.has(Some(&holder)));
    tokio::time::advance(TURN_TIME).await;
    assert!(acknowledge(&mut window, &holder, 0..1, Accept));
    assert!(turns.wish(&window, true, [].into_iter()).is_empty() && !turns.has(Some(&holder)));
    tokio::time::advance(TURN_TIME).await;
    assert!(!turns.wish(&window, true, [].into_iter()).is_empty());
}

proptest! {
    #[test]
    fn a_window_agrees_with_a_list_of_single_offsets(
        steps in prop::collection::vec((0..7_usize, 0..2_usize, 0..30_i64, 1..6_i64), 0..150),
    ) {
        compare(steps);
    }
}

fn compare(steps: Vec<(usize, usize, i64, i64)>) {
    let (mut window, holders) = (window(), [holder(), holder()]);
    let (mut held, mut failures, mut left) = (BTreeMap::new(), [0; 30], BTreeSet::from_iter(0..30));
    for (step, member, first, count) in steps {
        if let Some(kind) = [Accept, Release, Reject].get(step) {
            let mut named = first.max(left.first().copied().unwrap_or(30))..first + count;
            let is_valid = named.all(|it| held.get(&it) == Some(&member));
            assert_eq!(acknowledge(&mut window, &holders[member], first..first + count, *kind), is_valid);
            for offset in (first..first + count).filter(|it| is_valid && held.remove(it).is_some()) {
                failures[offset as usize] += 1;
                if *kind != Release || failures[offset as usize] == 5 {
                    left.remove(&offset);
                }
            }
        } else if (step, count) == (3, 1) {
            let progress = std::mem::replace(&mut window, self::window()).progress(0);
            window.restore(progress, i64::MAX);
            held.clear();
        } else {
            for (offsets, delivery) in fetch(&mut window, &holders[member], 0..30, count, true) {
                for offset in offsets {
                    assert_eq!(
                        (held.insert(offset, member), delivery),
                        (None, failures[offset as usize] + 1)
                    );
                }
            }
        }
        let progress = window.progress(0);
        assert_eq!(
            BTreeSet::from_iter(progress.open.into_iter().flat_map(|it| it.offsets).chain(progress.end..30)),
            left
        );
    }
}
