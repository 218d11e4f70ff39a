//! Decides how much of the processors the work that takes turns may use. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// The share of a saturated node.
const LEAST_SHARE: f64 = 0.25;
/// All other work gets room for this many times what it has used, because turns may have held it back.
const HEADROOM: f64 = 1.5;
/// The other work is measured over at least this time.
const WINDOW: Duration = Duration::from_millis(100);
/// No timer is more exact, so shorter rests add up first.
const SHORTEST_REST: Duration = Duration::from_millis(1);

#[derive(Debug)]
pub(super) struct Share {
    workers: f64,
    allowed_cores: f64,
    window: Option<Window>,
    /// When the turns so far will have been within the share.
    paid_at: Option<Instant>,
}

#[derive(Debug)]
struct Window {
    begun: Instant,
    /// The CPU time of the process when it began.
    used_before: Duration,
    in_turns: Duration,
}

impl Share {
    pub(super) const fn new(workers: usize) -> Self {
        Self { workers: workers as f64, allowed_cores: workers as f64, window: None, paid_at: None }
    }

    /// Until when the next turn has to wait.
    pub(super) fn rests_until(&self, now: Instant) -> Option<Instant> {
        self.paid_at.filter(|at| *at >= now + SHORTEST_REST)
    }

    /// Counts a turn that ends now. The CPU time of the process is asked for once in a window.
    pub(super) fn count(
        &mut self,
        begun: Instant,
        now: Instant,
        process_cpu_time: impl FnOnce() -> Duration,
    ) {
        let took = now - begun;
        let paid_at = self.paid_at.map_or(begun, |at| at.max(begun));
        self.paid_at = Some(paid_at + took.div_f64(self.allowed_cores));
        if let Some(window) = &mut self.window {
            window.in_turns += took;
            if now < window.begun + WINDOW {
                return;
            }
        }
        let used = process_cpu_time();
        let next = Window { begun: now, used_before: used, in_turns: Duration::ZERO };
        if let Some(last) = self.window.replace(next) {
            let by_others = used.saturating_sub(last.used_before).saturating_sub(last.in_turns);
            let idle_cores = self.workers - HEADROOM * by_others.div_duration_f64(now - last.begun);
            self.allowed_cores = idle_cores.max(LEAST_SHARE * self.workers);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The percentage of one core that turns of 2 ms get, beside work that wants this much of it.
    fn percent_beside(wanted_percent: u32) -> u32 {
        let (mut share, start) = (Share::new(1), Instant::now());
        let (mut now, mut used, mut in_turns) = (start, Duration::ZERO, Duration::ZERO);
        let turn = Duration::from_millis(2);
        while now - start < Duration::from_secs(100) {
            let rest = share.rests_until(now).map_or(Duration::ZERO, |until| until - now);
            // While both want the core, the system gives the others some of it.
            let by_others = ((rest + turn) * wanted_percent / 100).min(rest + turn / 4);
            (now, used, in_turns) = (now + rest + turn, used + by_others + turn, in_turns + turn);
            share.count(now - turn, now, || used);
        }
        (100.0 * in_turns.div_duration_f64(now - start)).round() as u32
    }

    #[test]
    fn turns_get_idle_time_and_a_quarter_of_a_saturated_node() {
        assert_eq!([0, 20, 100].map(percent_beside), [100, 70, 25]);
    }
}
