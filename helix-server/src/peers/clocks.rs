//! What this node knows of the monotonic clocks of the others, from their heartbeats. Pure.
//!
//! A call that names a reading of its receiver's clock lets the receiver judge the call's age alone.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::ids::{Incarnation, ReplicaId};

/// A request waits for less than this before it is forwarded.
const KEPT_TIME: Duration = Duration::from_secs(30);

/// A time on the monotonic clock of one process. Only that process can compare it with the present.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moment {
    pub(crate) process: Incarnation,
    /// Since the start of the process.
    pub(crate) ms: u64,
}

impl Moment {
    pub(crate) fn after(self, time: Duration) -> Self {
        Self { ms: self.ms.saturating_add(u64::try_from(time.as_millis()).unwrap_or(u64::MAX)), ..self }
    }
}

/// When a heartbeat arrived, the clock of its sender had passed `moment`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Heard {
    pub(crate) moment: Moment,
    pub(crate) at: Instant,
}

/// The recent heartbeats of each disk, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct Clocks(BTreeMap<ReplicaId, VecDeque<Heard>>);

impl Clocks {
    pub(crate) fn note(&mut self, disk: ReplicaId, heard: Heard) {
        let recent = self.0.entry(disk).or_default();
        recent.push_back(heard);
        // The last heartbeat before a silence stays, because it shows how long that was.
        while recent.get(1).is_some_and(|next| heard.at - next.at > KEPT_TIME) {
            recent.pop_front();
        }
    }

    /// The last heartbeat that had arrived by this time.
    pub(crate) fn heard_by(&self, disk: ReplicaId, time: Instant) -> Option<Heard> {
        let recent = self.0.get(&disk)?;
        recent.get(recent.partition_point(|it| it.at <= time).checked_sub(1)?).copied()
    }

    /// The longest time without a heartbeat that has ended `within` this time before `now`, or still lasts.
    pub(crate) fn longest_silence(&self, disk: ReplicaId, within: Duration, now: Instant) -> Duration {
        let arrivals = self.0.get(&disk).into_iter().flatten().rev().map(|it| it.at);
        let ends = [now].into_iter().chain(arrivals.clone()).take_while(|end| now - *end <= within);
        ends.zip(arrivals).map(|(end, start)| end - start).max().unwrap_or(Duration::MAX)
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
}
