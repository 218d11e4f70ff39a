//! The active controller leaves marks, so that no other cluster deletes objects while it runs. Pure.

use std::time::Duration;

use helix_platform::ids::ClusterId;

pub const MARKS: &str = "sweepers";
pub const CLONE: &str =
    "another cluster with this id uses the store: stop the one that runs on copied data directories";
pub const STILL_RUNS: &str = "still runs, although this one has taken its history over: retire it";
const MARKS_PER_INTERVAL: u32 = 6;
pub const MAX_PAUSE: Duration = Duration::from_secs(30);
/// Time for an election of the active controller, and for the write.
const MARK_DELAY: Duration = Duration::from_secs(10);

pub struct Marker {
    process: String,
    pub pause: Duration,
}

impl Marker {
    pub fn new(random: u64, interval: Duration) -> Self {
        Self { process: format!("/{random:016x}-"), pause: pause_for(interval) }
    }

    pub fn name(&self, cluster: ClusterId, random: u64) -> String {
        format!("{cluster}/{MARKS}{}{random:016x}-{}ms", self.process, self.pause.as_millis())
    }

    pub(crate) fn is_foreign(&self, mark: &str) -> bool {
        !mark.contains(&self.process)
    }

    /// Whether another process has left a mark since the `known` ones, which are in order.
    pub fn finds_new(&self, known: &[String], marks: &[String]) -> bool {
        marks.iter().any(|it| self.is_foreign(it) && known.binary_search(it).is_err())
    }

    /// Within this time, the writers of these marks write again if they still run, whatever their interval
    /// is.
    pub fn least_wait(&self, marks: &[String]) -> Duration {
        3 * marks
            .iter()
            .filter(|it| self.is_foreign(it))
            .filter_map(|it| pause_of(it))
            .max()
            .unwrap_or_default()
    }
}

/// The time between two marks, for this interval of object deletion.
pub(super) fn pause_for(interval: Duration) -> Duration {
    MAX_PAUSE.min(interval / MARKS_PER_INTERVAL)
}

/// The part of a mark's name that all marks of its process share.
pub fn writer_of(mark: &str) -> &str {
    let file = mark.rsplit('/').next().unwrap_or(mark);
    file.split_once('-').map_or(file, |(process, _)| process)
}

fn pause_of(mark: &str) -> Option<Duration> {
    let pause_ms = mark.strip_suffix("ms")?.rsplit('-').next()?.parse().ok()?;
    Some(MAX_PAUSE.min(Duration::from_millis(pause_ms)))
}

/// A running cluster that has left these marks or pulses leaves another one within this time.
pub fn longest_silence(marks: &[String]) -> Duration {
    marks.iter().map(|it| pause_of(it).unwrap_or(MAX_PAUSE)).max().unwrap_or(MAX_PAUSE) + MARK_DELAY
}

#[test]
fn a_cluster_without_marks_may_have_the_longest_pause() {
    let mark = Marker::new(1, Duration::from_secs(6)).name(ClusterId::from_bytes([1; 16]), 7);
    let marks = [vec![mark.clone()], vec![mark, "of 0.2.0".to_owned()], Vec::new()];
    assert_eq!(marks.map(|it| longest_silence(&it).as_secs()), [11, 40, 40]);
}

#[test]
fn a_short_interval_waits_for_the_marks_of_a_long_one() {
    let [copy, original] = [6, 3600].map(|seconds| Marker::new(seconds, Duration::from_secs(seconds)));
    let marks = [&copy, &original].map(|it| it.name(ClusterId::from_bytes([1; 16]), 7));
    assert_eq!([&copy, &original].map(|it| it.least_wait(&marks).as_secs()), [90, 3]);
}
