//! Finds the partitions in which the members of a group don't get further. Pure.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use helix_platform::ops::journal::{MAX_STALLS, NO_COMMIT, Stall};
use helix_platform::ops::metrics::GroupSample;
use helix_platform::ordered::OrderBy;

/// Members that commit nothing new for this time, although there is more to read, are stuck.
const STUCK_AFTER_MS: i64 = 60_000;
/// A consumer that crashes on a message is a member only now and then. After this time it is just gone.
const GONE_AFTER_MS: i64 = 300_000;
/// The most offsets that are watched.
const MAX_WATCHED: usize = 100_000;

/// A committed offset with lag.
#[derive(Debug, Clone, Copy)]
struct Waiting {
    offset: i64,
    /// When it was first seen with lag, and when last, while the group had members.
    first_ms: i64,
    last_ms: i64,
}

/// By group, topic and partition.
#[derive(Debug, Default)]
pub(super) struct Stalls(HashMap<(Arc<str>, Arc<str>, i32), Waiting>);

impl Stalls {
    /// Takes the current offsets, and returns the stalls, the oldest first. Those that an earlier coordinator has
    /// `reported` keep their age.
    pub(super) fn update(&mut self, groups: &[GroupSample], reported: &[Stall], now_ms: i64) -> Vec<Stall> {
        let mut before = std::mem::take(&mut self.0);
        before.retain(|_, it| now_ms - it.last_ms < GONE_AFTER_MS);
        let ages_ms: HashMap<_, _> = reported.iter().map(|it| ((it.place(), it.offset), it.age_ms)).collect();
        for group in groups {
            let id: Arc<str> = group.id.as_str().into();
            for one in &group.offsets {
                let key = (Arc::clone(&id), Arc::clone(&one.topic), one.partition);
                let known = before.remove(&key).filter(|it| it.offset == one.offset);
                let age_ms = ages_ms.get(&((&*id, &*one.topic, one.partition), one.offset)).unwrap_or(&0);
                // The age grows a little with each report, so it counts only until the stall is known here.
                let first_ms = match known.map(|it| it.first_ms) {
                    Some(first_ms) if now_ms - first_ms > STUCK_AFTER_MS => first_ms,
                    own_ms => own_ms.unwrap_or(now_ms).min(now_ms - age_ms),
                };
                let seen = Waiting { offset: one.offset, first_ms, last_ms: now_ms };
                let waiting = match one.lag {
                    Some(0) => None,
                    Some(_) if group.members > 0 => Some(seen),
                    _ => known,
                };
                if let Some(waiting) = waiting.filter(|_| self.0.len() < MAX_WATCHED) {
                    self.0.insert(key, waiting);
                }
            }
        }
        // Without members, nothing names the partitions that have no commit.
        let empty: HashSet<&str> = groups.iter().filter(|it| it.members == 0).map(|it| &*it.id).collect();
        before.retain(|(group, ..), it| it.offset == NO_COMMIT && empty.contains(&**group));
        self.0.extend(before.into_iter().take(MAX_WATCHED - self.0.len()));
        let mut stuck: Vec<_> =
            self.0.iter().filter(|(_, it)| it.last_ms - it.first_ms >= STUCK_AFTER_MS).collect();
        stuck.order_by_key(|(key, waiting)| (waiting.offset == NO_COMMIT, waiting.first_ms, *key));
        let reported = stuck.into_iter().take(MAX_STALLS).map(|((group, topic, partition), waiting)| Stall {
            group: group.to_string(),
            topic: topic.to_string(),
            partition: *partition,
            offset: waiting.offset,
            age_ms: now_ms - waiting.first_ms,
        });
        reported.collect()
    }
}

#[cfg(test)]
mod tests {
    use helix_platform::ops::journal::Journal;
    use helix_platform::ops::metrics::OffsetSample;

    use super::*;

    /// Whether the group is stuck after samples of seconds, members, offset and lag.
    fn is_stuck(samples: &[(i64, u64, i64, u64)]) -> bool {
        let mut stalls = Stalls::default();
        let found = samples.iter().map(|&(seconds, members, offset, lag)| {
            let offsets = vec![OffsetSample { offset, lag: Some(lag), ..OffsetSample::default() }];
            stalls.update(&[GroupSample { id: "g".to_owned(), members, offsets }], &[], 1000 * seconds)
        });
        !found.collect::<Vec<_>>().pop().unwrap().is_empty()
    }

    #[test]
    fn another_coordinator_continues_a_stall_with_its_age() {
        let group = |offset| {
            let offsets = vec![OffsetSample { offset, lag: Some(1), ..OffsetSample::default() }];
            [GroupSample { id: "g".to_owned(), members: 1, offsets }]
        };
        let (mut first, mut journal) = (Stalls::default(), Journal::default());
        for now_ms in [0, 200_000] {
            journal.add_stalls(first.update(&group(NO_COMMIT), &[], now_ms), now_ms);
        }
        let age_ms = |offset, now_ms| {
            Stalls::default()
                .update(&group(offset), &journal.stalls(now_ms), now_ms)
                .pop()
                .map(|it| it.age_ms)
        };
        assert_eq!(
            [age_ms(NO_COMMIT, 230_000), age_ms(5, 230_000), age_ms(NO_COMMIT, 260_000)],
            [Some(230_000), None, None]
        );
    }

    #[test]
    fn only_members_that_stay_at_an_unread_message_are_stuck() {
        assert!(is_stuck(&[(0, 1, 5, 1), (60, 1, 5, 9)]));
        assert!(!is_stuck(&[(0, 1, 5, 1), (50, 1, 5, 9)]), "too short");
        assert!(!is_stuck(&[(0, 1, 5, 1), (60, 1, 6, 900)]), "slow");
        assert!(!is_stuck(&[(0, 1, 5, 0), (60, 1, 5, 1)]), "the message is new");
        assert!(!is_stuck(&[(0, 1, 5, 1), (60, 0, 5, 1)]), "stopped");
        assert!(is_stuck(&[(0, 1, 5, 1), (30, 0, 5, 1), (60, 1, 5, 1), (90, 0, 5, 1)]), "crashes again");
        assert!(!is_stuck(&[(0, 1, 5, 1), (60, 1, 5, 1), (360, 0, 5, 1)]), "gone for good");
    }
}
