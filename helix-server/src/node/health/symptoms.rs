//! Decides from samples whether the node's disk or link is sick. Pure.
//!
//! A disk or link that moves much is busy, not slow. And slowness counts only beside a majority of quick
//! nodes, so it demotes a minority at most.

use std::collections::VecDeque;
use std::time::Duration;

use helix_platform::backoff::Backoff;
use helix_platform::env::disk_meter::DiskSample;
use helix_raft::planted;
use helix_replication::cluster::health::Traffic;

/// The time between two samples.
pub(super) const INTERVAL: Duration = Duration::from_millis(500);
const PER_SECOND: u32 = 2;

const STALLED_AFTER: u32 = 4 * PER_SECOND;
/// A large sync may take this long, while small ones show that the device works.
const LONGEST_SYNC: u32 = 30 * PER_SECOND;
/// A node that has waited for a second takes over nothing for this time. All disks may be pausing.
const UNSETTLED_FOR: u32 = 2 * PER_SECOND;
/// Longer than the pause between two attempts to repair.
const UNREADABLE_FOR: u32 = 12 * PER_SECOND;

/// Each window has a sync of the inventory.
const SAMPLES_PER_WINDOW: u32 = 5;
const WINDOWS: usize = 8;
const BUSY_BYTES_PER_WINDOW: u64 = 40 << 20;
const SLOW_DISK_MS: u32 = 250;
const SLOW_LINK_MS: u32 = 1000;
const QUICKER_BY: u32 = 5;
/// The time of a handover, and of all windows after it.
const FOLLOWS_WITHIN: u32 = 32 * PER_SECOND;

/// A node without leaderships has less load, so its health proves little.
const PROBATION: Backoff = Backoff::new(Duration::from_secs(30), Duration::from_secs(1800));
const RELAPSES_FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);

pub(super) fn fails_to_read(sample: &DiskSample) -> bool {
    sample.has_failed_read || (sample.read_wait >= STALLED_AFTER && !planted("hung-reads-go-alone"))
}

/// The recent waits for a disk or a link.
#[derive(Debug, Default)]
pub(super) struct Latency {
    /// The longest wait and the bytes of each, the newest first.
    windows: VecDeque<(u32, u64)>,
    samples: u32,
    pub(super) is_slow: bool,
}

impl Latency {
    fn add(&mut self, wait_ms: u32, bytes: u64) {
        if self.samples == 0 {
            self.windows.push_front((0, 0));
            self.windows.resize(WINDOWS + 1, (0, 0));
        }
        self.samples = (self.samples + 1) % SAMPLES_PER_WINDOW;
        let (longest_ms, sum) = &mut self.windows[0];
        (*longest_ms, *sum) = ((*longest_ms).max(wait_ms), *sum + bytes);
    }

    fn complete(&self) -> impl Iterator<Item = (u32, u64)> {
        self.windows.iter().skip(1).copied()
    }

    /// The median. If all nodes slow down together, it rises before any of them counts as slow.
    pub(super) fn usual_ms(&self) -> u32 {
        let mut waits = Vec::from_iter(self.complete().map(|(wait_ms, _)| wait_ms));
        waits.sort_unstable();
        waits.get(WINDOWS / 2).copied().unwrap_or(0)
    }

    fn bytes(&self) -> u64 {
        self.complete().map(|(_, bytes)| bytes).sum()
    }

    fn keeps_waiting(&self, limit_ms: u32) -> bool {
        let slow =
            self.complete().filter(|(wait_ms, bytes)| *wait_ms >= limit_ms && *bytes < BUSY_BYTES_PER_WINDOW);
        slow.count() >= WINDOWS - 1
    }

    fn judge(&mut self, limit_ms: u32, nodes: usize, others_ms: impl Iterator<Item = u32>) {
        let quick_ms = self.usual_ms() / QUICKER_BY;
        let is_outlier = 2 * others_ms.filter(|ms| *ms <= quick_ms).count() > nodes;
        self.is_slow = self.keeps_waiting(limit_ms) && (self.is_slow || is_outlier);
    }
}

/// Times are counted in samples.
#[derive(Debug, Default)]
pub(super) struct Symptoms {
    pub(super) disk: Latency,
    pub(super) link: Latency,
    stalled_for: u32,
    pub(super) are_reads_stalled: bool,
    unsettled_left: u32,
    unreadable_left: u32,
    /// What another node has sent at its limit, and how long that is remembered.
    other_limit: Option<(u64, u32)>,
    is_overloaded: bool,
}

impl Symptoms {
    pub(super) fn add_disk(&mut self, sample: DiskSample) {
        let DiskSample { read_wait, other_wait, .. } = sample;
        let storing_wait = sample.storing_wait();
        let wait = read_wait.max(storing_wait);
        let longest = wait.max(other_wait);
        self.stalled_for =
            if storing_wait >= STALLED_AFTER || other_wait >= LONGEST_SYNC { longest } else { 0 };
        self.are_reads_stalled = read_wait >= STALLED_AFTER;
        self.unsettled_left =
            if wait >= PER_SECOND { UNSETTLED_FOR } else { self.unsettled_left.saturating_sub(1) };
        self.unreadable_left =
            if sample.has_failed_read { UNREADABLE_FOR } else { self.unreadable_left.saturating_sub(1) };
        let wait_ms = sample.longest.max(INTERVAL * longest).as_millis();
        self.disk.add(wait_ms.try_into().unwrap_or(u32::MAX), sample.bytes);
    }

    pub(super) fn add_link(&mut self, wait_ms: u32, sent_bytes: u64) {
        self.link.add(wait_ms, sent_bytes);
    }

    pub(super) fn traffic(&self) -> Traffic {
        Traffic { bytes: self.link.bytes(), is_at_limit: self.link.is_slow || self.is_overloaded }
    }

    /// If slowness arrives with the leaderships of a node that sent about as much, the load is too high for
    /// any link. Otherwise a busy partition would wander for ever.
    pub(super) fn compare_traffic(&mut self, others: &[Traffic]) {
        let limit = others.iter().filter(|it| it.is_at_limit).map(|it| (it.bytes, FOLLOWS_WITHIN)).max();
        let passed = u32::from(!self.is_overloaded);
        self.other_limit = limit
            .or_else(|| self.other_limit.and_then(|(bytes, left)| Some((bytes, left.checked_sub(passed)?))));
        let sent = self.link.bytes();
        self.is_overloaded = !self.link.is_slow
            && self.link.keeps_waiting(SLOW_LINK_MS)
            && self.other_limit.is_some_and(|(bytes, _)| sent >= bytes / 2)
            && others.iter().all(|it| it.is_at_limit || it.bytes <= sent);
    }

    /// `healthy` has the usual waits of the healthy others, for their disks and for their links.
    pub(super) fn compare(&mut self, nodes: usize, healthy: &[(u32, u32)]) {
        self.disk.judge(SLOW_DISK_MS, nodes, healthy.iter().map(|(disk_ms, _)| *disk_ms));
        // Followers with slow disks look like a slow link.
        self.link.judge(SLOW_LINK_MS, nodes, healthy.iter().map(|(disk_ms, link_ms)| *disk_ms.max(link_ms)));
        self.link.is_slow &= !self.is_overloaded;
    }

    pub(super) fn stalled_for(&self) -> Option<Duration> {
        (self.stalled_for > 0).then(|| INTERVAL * self.stalled_for)
    }

    pub(super) const fn is_prompt(&self) -> bool {
        self.unsettled_left == 0
    }

    pub(super) const fn is_unreadable(&self) -> bool {
        self.unreadable_left > 0 || (self.are_reads_stalled && self.stalled_for == 0)
    }
}

/// The time after a sickness in which no leaderships return. It doubles with each relapse.
#[derive(Debug, Default)]
pub(super) struct Probation {
    relapses: u32,
    length: Duration,
    healthy_for: Duration,
}

impl Probation {
    /// Takes a sample, and returns the time that is left.
    pub(super) fn advance(&mut self, is_sick: bool) -> Duration {
        // Without leaderships in between, it is the same sickness.
        if is_sick && self.healthy_for >= self.length {
            if self.healthy_for >= RELAPSES_FORGOTTEN_AFTER {
                self.relapses = 0;
            }
            self.length = PROBATION.doubled(self.relapses);
            self.relapses += 1;
        }
        self.healthy_for = if is_sick { Duration::ZERO } else { self.healthy_for + INTERVAL };
        self.length.saturating_sub(self.healthy_for)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after_a_minute(sample: DiskSample, link_ms: u32, healthy: &[(u32, u32)]) -> Symptoms {
        let mut symptoms = Symptoms::default();
        for _ in 0..60 * PER_SECOND {
            symptoms.add_disk(sample);
            symptoms.add_link(link_ms, sample.bytes);
            symptoms.compare(3, healthy);
        }
        symptoms
    }

    #[test]
    fn a_long_sync_is_a_stall_only_while_no_other_one_ends() {
        for (other_wait, since_sync, is_stalled) in
            [(20, 2, false), (20, 20, true), (2, 20, false), (60, 2, true)]
        {
            let symptoms =
                after_a_minute(DiskSample { other_wait, since_sync, ..DiskSample::default() }, 0, &[]);
            assert_eq!(symptoms.stalled_for().is_some(), is_stalled, "{other_wait}, {since_sync}");
        }
    }

    #[test]
    fn only_an_outlier_that_moves_little_is_slow() {
        for (bytes, healthy, expected) in [
            (0, &[(5, 0), (5, 0)][..], (true, true)),
            (50 << 20, &[(5, 0), (5, 0)], (false, false)),
            (0, &[(5, 0)], (false, false)),
            (0, &[(5, 0), (900, 0)], (false, false)),
            (0, &[(5, 900), (5, 0)], (true, false)),
        ] {
            let sample = DiskSample { longest: Duration::from_secs(2), bytes, ..DiskSample::default() };
            let symptoms = after_a_minute(sample, 2000, healthy);
            assert_eq!((symptoms.disk.is_slow, symptoms.link.is_slow), expected, "{bytes}, {healthy:?}");
        }
    }

    #[test]
    fn slowness_that_comes_with_the_load_of_an_equal_node_is_no_sickness() {
        for (its_limit, pause_s, third_sends, is_slow) in
            [(50, 5, 1, false), (500, 5, 1, true), (50, 30, 1, true), (50, 5, 60, true)]
        {
            let mut symptoms = Symptoms::default();
            symptoms.compare_traffic(&[Traffic { bytes: its_limit, is_at_limit: true }]);
            for sample in 0..300 * PER_SECOND {
                // That makes 40 bytes in all windows.
                symptoms.add_link(if sample < pause_s * PER_SECOND { 0 } else { 2000 }, 1);
                symptoms.compare_traffic(&[Traffic { bytes: third_sends, is_at_limit: false }]);
                symptoms.compare(3, &[(5, 0), (5, 0)]);
            }
            assert_eq!(symptoms.link.is_slow, is_slow, "{its_limit}, {pause_s}, {third_sends}");
            assert!(symptoms.traffic().is_at_limit);
        }
    }

    #[test]
    fn probation_doubles_with_each_relapse_until_a_healthy_hour() {
        let mut probation = Probation::default();
        let lengths_s = [0, 10, 40, 70, 3600].map(|healthy_s| {
            (0..healthy_s * PER_SECOND).for_each(|_| _ = probation.advance(false));
            probation.advance(true).as_secs()
        });
        assert_eq!(lengths_s, [30, 30, 60, 120, 30]);
    }
}
