//! Slows the writer down to the speed of the disk.
//!
//! Otherwise a load that is faster than the disk leaves gigabytes unsynced, and their segments can't be sealed
//! or freed. In the end the kernel stops the writer for 200 ms at a time. Here the allowed rate falls smoothly
//! as more is unsynced, so it settles at that of the disk without measuring it.

use std::time::{Duration, Instant};

/// The allowed rate at the threshold.
const MAX_BYTES_PER_S: f64 = (2u64 << 30) as f64;
/// The rate halves this many times between the threshold and twice the threshold, and so on.
const HALVINGS_PER_THRESHOLD: f64 = 4.0;
/// A disk that hangs must not stop the log while there is memory. The kernel's own limit still applies.
const MIN_BYTES_PER_S: f64 = (16 << 20) as f64;
/// Shorter waits are added up.
const MIN_WAIT: Duration = Duration::from_millis(1);
/// Other groups don't wait longer for one large write.
const MAX_WAIT: Duration = Duration::from_millis(200);

pub(crate) struct Throttle {
    threshold_bytes: u64,
    /// When the writes so far would have ended at the allowed rate.
    due: Option<Instant>,
}

impl Throttle {
    /// Does nothing while at most `threshold_bytes` are unsynced.
    pub(crate) fn new(threshold_bytes: u64) -> Self {
        Self { threshold_bytes, due: None }
    }

    /// How long to wait after a write of `bytes` that ended `now`.
    pub(crate) fn wait_after(&mut self, bytes: u64, unsynced_bytes: u64, now: Instant) -> Option<Duration> {
        let cost = Duration::from_secs_f64(bytes as f64 / self.bytes_per_s(unsynced_bytes)?);
        let owed = self.due.map_or(Duration::ZERO, |due| due.saturating_duration_since(now));
        let wait = (owed + cost).min(MAX_WAIT);
        self.due = Some(now + wait);
        (wait >= MIN_WAIT).then_some(wait)
    }

    fn bytes_per_s(&self, unsynced_bytes: u64) -> Option<f64> {
        let excess_bytes = unsynced_bytes.checked_sub(self.threshold_bytes).filter(|bytes| *bytes > 0)?;
        let halvings = HALVINGS_PER_THRESHOLD * excess_bytes as f64 / self.threshold_bytes as f64;
        Some((MAX_BYTES_PER_S / halvings.exp2()).max(MIN_BYTES_PER_S))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    fn wait_ms(mib: u64, unsynced_mib: u64) -> Option<u128> {
        let wait = Throttle::new(512 * MIB).wait_after(mib * MIB, unsynced_mib * MIB, Instant::now());
        wait.map(|wait| wait.as_millis())
    }

    #[test]
    fn the_wait_doubles_with_each_quarter_above_the_threshold() {
        let waits = [0, 512, 640, 768, 1024].map(|unsynced_mib| wait_ms(8, unsynced_mib));
        assert_eq!(waits, [None, None, Some(7), Some(15), Some(62)]);
    }

    #[test]
    fn neither_a_hanging_disk_nor_a_huge_record_stops_the_writer() {
        assert_eq!([wait_ms(1, 1 << 40), wait_ms(1024, 1024)], [Some(62), Some(200)]);
    }

    #[test]
    fn small_writes_wait_together_and_only_if_they_come_too_fast() {
        let waits = |interval: Duration| {
            let (mut throttle, start) = (Throttle::new(512 * MIB), Instant::now());
            [0, 1, 2].map(|at| throttle.wait_after(MIB / 16, 1024 * MIB, start + interval * at).is_some())
        };
        assert_eq!(waits(Duration::ZERO), [false, false, true]);
        assert_eq!(waits(Duration::from_millis(1)), [false; 3]);
    }

    #[test]
    fn the_unsynced_bytes_settle_below_three_times_the_threshold() {
        for (disk_mib_per_s, settled_mib) in [(32, 1280), (128, 1024), (512, 768)] {
            let (mut throttle, mut now, mut unsynced_bytes) = (Throttle::new(512 * MIB), Instant::now(), 0);
            for _ in 0..10_000 {
                unsynced_bytes += MIB;
                let wait = throttle.wait_after(MIB, unsynced_bytes, now).unwrap_or_default();
                now += wait;
                unsynced_bytes -= disk_mib_per_s * MIB * u64::from(wait.subsec_micros()) / 1_000_000;
            }
            assert!((unsynced_bytes / MIB).abs_diff(settled_mib) <= 2, "{unsynced_bytes}");
        }
    }
}
