//! Finds the partitions in which the members of a group don't get further. Pure.

use std::collections::HashMap;
use std::sync::Arc;

use crate::ops::journal::Stall;
use crate::ops::metrics::GroupSample;

/// Members that commit nothing new for this time, although there is more to read, are stuck.
const STUCK_AFTER_MS: i64 = 60_000;
/// A consumer that crashes on a message is a member only now and then. After this time it is just gone.
const GONE_AFTER_MS: i64 = 300_000;
/// The most offsets that are watched, and the most stalls that are reported.
const MAX_WATCHED: usize = 100_000;
const MAX_REPORTED: usize = 1000;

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
    /// Takes the current offsets, and returns the stalls, the oldest first.
    pub(super) fn update(&mut self, groups: &[GroupSample], now_ms: i64) -> Vec<Stall> {
        let before = std::mem::take(&mut self.0);
        for group in groups {
            let id: Arc<str> = group.id.as_str().into();
            for one in group.offsets.iter().filter(|one| one.lag.is_some_and(|lag| lag > 0)) {
                let key = (Arc::clone(&id), Arc::clone(&one.topic), one.partition);
                let known = before.get(&key).copied();
                let known = known.filter(|it| it.offset == one.offset && now_ms - it.last_ms < GONE_AFTER_MS);
                let first_ms = known.map_or(now_ms, |known| known.first_ms);
                let seen = Waiting { offset: one.offset, first_ms, last_ms: now_ms };
                let waiting = if group.members > 0 { Some(seen) } else { known };
                if let Some(waiting) = waiting.filter(|_| self.0.len() < MAX_WATCHED) {
                    self.0.insert(key, waiting);
                }
            }
        }
        let mut stuck: Vec<_> =
            self.0.iter().filter(|(_, it)| it.last_ms - it.first_ms >= STUCK_AFTER_MS).collect();
        stuck.sort_by_key(|(key, waiting)| (waiting.first_ms, *key));
        let reported =
            stuck.into_iter().take(MAX_REPORTED).map(|((group, topic, partition), waiting)| Stall {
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
    use super::*;
    use crate::ops::metrics::OffsetSample;

    /// Whether the group is stuck after samples of seconds, members, offset and lag.
    fn is_stuck(samples: &[(i64, u64, i64, u64)]) -> bool {
        let mut stalls = Stalls::default();
        let found = samples.iter().map(|&(seconds, members, offset, lag)| {
            let offsets = vec![OffsetSample { offset, lag: Some(lag), ..OffsetSample::default() }];
            stalls.update(&[GroupSample { id: "g".to_owned(), members, offsets }], 1000 * seconds)
        });
        !found.collect::<Vec<_>>().pop().unwrap().is_empty()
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
