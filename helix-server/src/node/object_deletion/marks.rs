//! A node that deletes objects leaves marks in the store, so that a copy of its cluster sees it. Pure.

use std::time::Duration;

use crate::ids::ClusterId;

pub(super) const MARKS: &str = "sweepers";
pub(super) const CLONE: &str =
    "another cluster with this id uses the store: stop the one that runs on copied data directories";
pub(super) const STILL_RUNS: &str = "still runs, although this one has taken its history over: retire it";
const MARKS_PER_INTERVAL: u32 = 6;
const MAX_PAUSE: Duration = Duration::from_secs(30);

pub(super) struct Marker {
    process: String,
    pub(super) pause: Duration,
}

impl Marker {
    pub(super) fn new(random: u64, interval: Duration) -> Self {
        Self { process: format!("/{random:016x}-"), pause: MAX_PAUSE.min(interval / MARKS_PER_INTERVAL) }
    }

    pub(super) fn name(&self, cluster: ClusterId, random: u64) -> String {
        format!("{cluster}/{MARKS}{}{random:016x}-{}ms", self.process, self.pause.as_millis())
    }

    pub(super) fn is_foreign(&self, mark: &str) -> bool {
        !mark.contains(&self.process)
    }

    /// Within this time, the writers of these marks write again if they still run, whatever their interval
    /// is.
    pub(super) fn least_wait(&self, marks: &[String]) -> Duration {
        let pause_ms = |mark: &String| mark.strip_suffix("ms")?.rsplit('-').next()?.parse().ok();
        let longest_ms = marks.iter().filter(|it| self.is_foreign(it)).filter_map(pause_ms).max();
        3 * MAX_PAUSE.min(Duration::from_millis(longest_ms.unwrap_or(0)))
    }
}

#[test]
fn a_short_interval_waits_for_the_marks_of_a_long_one() {
    let [copy, original] = [6, 3600].map(|seconds| Marker::new(seconds, Duration::from_secs(seconds)));
    let marks = [&copy, &original].map(|it| it.name(ClusterId::from_bytes([1; 16]), 7));
    assert_eq!([&copy, &original].map(|it| it.least_wait(&marks).as_secs()), [90, 3]);
}
