//! Slows moves down while producers wait longer than they did before. Pure.

use std::time::Duration;

use tokio::time::Instant;

const WINDOW: Duration = Duration::from_millis(250);
/// So long after the last move, a window shows the usual latency. Each may raise that by this factor.
const WITHOUT_MOVES: Duration = Duration::from_secs(10);
const RISE_FACTOR: f64 = 1.25;
const TOLERATED_FACTOR: f64 = 1.5;
/// A lasting rise may have another cause. The usual latency then doubles in about three minutes.
const DRIFT_FACTOR: f64 = 1.001;
/// Assume three new replicas. Each must copy everything that producers write.
const NEW_REPLICAS: u64 = 3;
/// The rate is so many 64ths of the limit.
const STEPS: std::ops::RangeInclusive<u64> = 12..=64;
/// Moves never slow down below this rate.
const HARMLESS_BYTES_PER_S: u64 = 20 << 20;

#[derive(Debug)]
pub(super) struct MovePace {
    since: Instant,
    /// Produce requests, their microseconds and their bytes, up to then.
    totals: [u64; 3],
    usual_us: Option<f64>,
    moved_at: Option<Instant>,
    steps: u64,
    produced_bytes_per_s: u64,
}

impl MovePace {
    pub(super) const fn new(now: Instant) -> Self {
        Self {
            since: now,
            totals: [0; 3],
            usual_us: None,
            moved_at: None,
            steps: *STEPS.end(),
            produced_bytes_per_s: 0,
        }
    }

    /// Called each second, and whenever a move is about to send.
    pub(super) fn observe(&mut self, now: Instant, totals: [u64; 3], sends: bool) {
        let had_moves = self.moved_at.is_some_and(|at| now - at < WITHOUT_MOVES);
        self.moved_at = sends.then_some(now).or(self.moved_at);
        let window = now - self.since;
        if window < WINDOW {
            return;
        }
        let [requests, waited_us, bytes] =
            std::array::from_fn(|at| totals[at].saturating_sub(self.totals[at]) as f64);
        (self.since, self.totals) = (now, totals);
        self.produced_bytes_per_s = (bytes / window.as_secs_f64()) as u64;
        let mean_us = (requests > 0.0).then(|| waited_us / requests);
        let steps = match (mean_us, self.usual_us.filter(|_| had_moves)) {
            (None, _) => 2 * self.steps,
            (Some(mean_us), Some(usual_us)) if mean_us > TOLERATED_FACTOR * usual_us => {
                self.usual_us = Some(usual_us * DRIFT_FACTOR);
                self.steps / 2
            }
            (Some(_), Some(_)) => self.steps + 1,
            (Some(mean_us), None) => {
                self.usual_us =
                    Some(self.usual_us.map_or(mean_us, |it| mean_us.min(RISE_FACTOR * it.max(1.0))));
                0
            }
        };
        self.steps = steps.clamp(*STEPS.start(), *STEPS.end());
    }

    /// A move has to outrun the producers, or it never ends.
    pub(super) fn rate(&self, limit_bytes_per_s: u64) -> u64 {
        let share = limit_bytes_per_s.div_ceil(*STEPS.end()).saturating_mul(self.steps);
        share.max(HARMLESS_BYTES_PER_S + NEW_REPLICAS * self.produced_bytes_per_s).min(limit_bytes_per_s)
    }
}

#[test]
fn moves_yield_to_producers_that_wait_but_always_outrun_them() {
    let (mut now, mut totals) = (Instant::now(), [0; 3]);
    let mut pace = MovePace::new(now);
    let mut rate_mib = |seconds, more: [u64; 3]| {
        for _ in 0..seconds {
            (now, totals) = (now + Duration::from_secs(1), std::array::from_fn(|at| totals[at] + more[at]));
            pace.observe(now, totals, totals[0] > 2);
        }
        [160, 5].map(|limit| pace.rate(limit << 20) >> 20)
    };
    assert_eq!(rate_mib(2, [1, 9000, 0]), [30, 5], "an earlier load says nothing of the usual latency");
    assert_eq!([rate_mib(1, [1, 100, 0]), rate_mib(52, [1, 150, 0])], [[30, 5], [160, 5]]);
    assert_eq!([rate_mib(1, [1, 151, 0]), rate_mib(9, [1, 300, 0])], [[80, 5], [30, 5]]);
    assert_eq!([rate_mib(1, [1, 999, 40 << 20]), rate_mib(3, [0; 3])], [[140, 5], [160, 5]]);
}
