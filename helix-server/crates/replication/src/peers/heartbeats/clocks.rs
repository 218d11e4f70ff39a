//! What this node knows of the monotonic clocks of the others, from their heartbeats. Pure.
//!
//! A call that names a reading of its receiver's clock lets the receiver judge the call's age alone.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use helix_platform::ids::{Incarnation, ReplicaId};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// A request waits for less than this before it is forwarded.
const KEPT_TIME: Duration = Duration::from_secs(30);

/// A time on the monotonic clock of one process. Only that process can compare it with the present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    pub process: Incarnation,
    /// Since the start of the process.
    pub ms: u64,
}

impl Moment {
    pub fn after(self, time: Duration) -> Self {
        Self { ms: self.ms.saturating_add(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)), ..self }
    }
}

/// When a heartbeat arrived, the clock of its sender had passed `moment`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard {
    pub moment: Moment,
    pub at: Instant,
}

#[derive(Debug, Default)]
struct History {
    /// The recent heartbeats, the oldest first.
    recent: VecDeque<Heard>,
    /// The end and the length of each silence that was longer than all later ones.
    silences: Vec<(Instant, Duration)>,
}

/// The heartbeats of each disk.
#[derive(Debug, Default)]
pub(crate) struct Clocks(BTreeMap<ReplicaId, History>);

impl Clocks {
    pub(crate) fn note(&mut self, disk: ReplicaId, heard: Heard) {
        let History { recent, silences } = self.0.entry(disk).or_default();
        if let Some(length) = recent.back().map(|last| heard.at - last.at) {
            silences.retain(|(_, earlier)| *earlier > length);
            silences.push((heard.at, length));
        }
        recent.push_back(heard);
        // The last heartbeat before a silence stays, because it shows how long that was.
        while recent.get(1).is_some_and(|next| heard.at - next.at > KEPT_TIME) {
            recent.pop_front();
        }
    }

    /// The last heartbeat that had arrived by this time.
    pub(crate) fn heard_by(&self, disk: ReplicaId, time: Instant) -> Option<Heard> {
        let recent = &self.0.get(&disk)?.recent;
        recent.get(recent.partition_point(|it| it.at <= time).checked_sub(1)?).copied()
    }

    /// The longest time without a heartbeat that has ended `within` this time before `now`, or still lasts.
    pub(crate) fn longest_silence(&self, disk: ReplicaId, within: Duration, now: Instant) -> Duration {
        let Some(History { recent, silences }) = self.0.get(&disk) else { return Duration::MAX };
        let ended = silences.iter().find(|(end, _)| now - *end <= within).map(|(_, length)| *length);
        recent.back().map_or(Duration::MAX, |last| (now - last.at).max(ended.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DISK: ReplicaId = ReplicaId(7);

    fn heard_at(start: Instant, seconds: &[u64]) -> Clocks {
        let mut clocks = Clocks::default();
        for second in seconds {
            let moment = Moment { process: Incarnation(1), ms: *second };
            clocks.note(DISK, Heard { moment, at: start + Duration::from_secs(*second) });
        }
        clocks
    }

    #[test]
    fn a_time_in_a_long_silence_gets_the_reading_from_before_it() {
        let start = Instant::now();
        let clocks = heard_at(start, &[1, 2, 3, 100, 101]);
        let reading = |second| Some(clocks.heard_by(DISK, start + Duration::from_secs(second))?.moment.ms);
        assert_eq!([2, 99, 100, 500].map(reading), [None, Some(3), Some(100), Some(101)]);
    }

    #[test]
    fn a_silence_counts_while_it_lasts_and_for_a_while_after() {
        let start = Instant::now();
        let clocks = heard_at(start, &[1, 6, 7, 8, 9, 10]);
        let longest = |disk, within, second| {
            clocks.longest_silence(disk, Duration::from_secs(within), start + Duration::from_secs(second))
        };
        assert_eq!(
            [longest(DISK, 4, 10), longest(DISK, 3, 10), longest(DISK, 3, 30)].map(|it| it.as_secs()),
            [5, 1, 20]
        );
        assert_eq!(longest(ReplicaId(8), 3, 10), Duration::MAX);
    }

    #[test]
    fn a_silence_is_known_for_longer_than_its_heartbeats() {
        let start = Instant::now();
        let clocks = heard_at(start, &Vec::from_iter([1].into_iter().chain(6..=100)));
        let now = start + Duration::from_secs(100);
        let longest = |within| clocks.longest_silence(DISK, Duration::from_secs(within), now).as_secs();
        assert_eq!([93, 94].map(longest), [1, 5]);
    }
}
