//! Exponential backoff: the pauses between attempts that keep failing.

use std::time::Duration;

/// A pause that doubles up to a limit. To start again, replace it with a new one.
#[derive(Clone, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    failures: u32,
}

impl Backoff {
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest, failures: 0 }
    }

    /// The first pause, doubled this often. It is for callers that count the failures themselves.
    pub fn doubled(&self, times: u32) -> Duration {
        self.first.saturating_mul(2_u32.saturating_pow(times)).min(self.longest)
    }

    /// The pause after the next failure.
    pub fn peek(&self) -> Duration {
        self.doubled(self.failures)
    }

    /// The pause after this failure.
    pub fn failed(&mut self) -> Duration {
        let pause = self.peek();
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// The same, but up to a quarter shorter, so that nodes do not retry in lockstep. `random` is between 0
    /// and 1.
    pub fn failed_with_jitter(&mut self, random: f64) -> Duration {
        self.failed().mul_f64(0.75 + random.clamp(0.0, 1.0) / 4.0)
    }

    /// Waits after a failure.
    pub async fn pause(&mut self) {
        tokio::time::sleep(self.failed()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backoff(first_ms: u64) -> Backoff {
        Backoff::new(Duration::from_millis(first_ms), Duration::from_secs(1))
    }

    #[test]
    fn pauses_double_up_to_the_limit() {
        let mut short = backoff(50);
        assert_eq!([(); 7].map(|()| short.failed().as_millis()), [50, 100, 200, 400, 800, 1000, 1000]);
        assert_eq!(short.doubled(u32::MAX).as_millis(), 1000);
        assert_eq!(backoff(5000).failed().as_millis(), 1000);
    }

    #[test]
    fn jitter_shortens_only_its_own_pause() {
        let mut backoff = backoff(50);
        assert_eq!(
            [0.0, 1.0].map(|random| backoff.failed_with_jitter(random).as_micros()),
            [37_500, 100_000]
        );
    }
}
