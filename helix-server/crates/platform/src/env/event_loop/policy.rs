//! Decides which steps the event loop runs itself. Pure.

use std::time::Duration;

use tokio::time::Instant;

/// A step above this delays the other sockets noticeably.
const LONG_STEP: Duration = Duration::from_millis(2);

/// The loop is overloaded once its thread has used this much of a core for this long.
const OVERLOAD: (f64, Duration) = (0.9, Duration::from_millis(3));
/// The overload ends once the whole process has used less than this much of a core for this long.
const RELIEF: (f64, Duration) = (0.8, Duration::from_millis(100));

/// Once long writes have taken this much time within this period, the disk counts as slow for `SLOW_FOR`.
const SLOW_WRITES: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(1));
const SLOW_FOR: Duration = Duration::from_secs(10);

/// What is known of a step before it runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// The turn of a task, with the time that its last one took.
    Turn { last: Duration },
    /// A write to the page cache: short, unless the disk fails.
    DiskWrite,
}

/// Whose CPU time is measured.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Account {
    Thread,
    Process,
}

#[derive(Debug)]
pub(super) struct Policy {
    has_other_cores: bool,
    is_overloaded: bool,
    /// When the current measurement began, and the CPU time by then.
    measured_since: Option<(Instant, Duration)>,
    /// The time in long writes, and the end of the first of them.
    long_writes: Option<(Duration, Instant)>,
    slow_disk_until: Option<Instant>,
}

impl Policy {
    pub(super) const fn new(cores: usize) -> Self {
        Self {
            has_other_cores: cores > 1,
            is_overloaded: false,
            measured_since: None,
            long_writes: None,
            slow_disk_until: None,
        }
    }

    /// Whether the loop takes a step. Under overload it only hands out work: any turn may be a long one, and
    /// would leave the workers without news from the sockets.
    pub(super) fn accepts(&self, cost: Cost) -> bool {
        match cost {
            _ if self.is_overloaded => false,
            Cost::DiskWrite => self.slow_disk_until.is_none(),
            Cost::Turn { last } => last < LONG_STEP || !self.has_other_cores,
        }
    }

    pub(super) const fn is_overloaded(&self) -> bool {
        self.is_overloaded
    }

    /// A write has taken this long.
    pub(super) fn note_write(&mut self, took: Duration, now: Instant) {
        if took < LONG_STEP {
            return;
        }
        let (limit, period) = SLOW_WRITES;
        self.long_writes.take_if(|(_, since)| *since + period <= now);
        let (total, _) = self.long_writes.get_or_insert((Duration::ZERO, now));
        *total += took;
        if *total >= limit {
            self.slow_disk_until = Some(now + SLOW_FOR);
        }
    }

    /// Another thread runs the loop from now on, and its CPU time is another one.
    pub(super) const fn note_new_thread(&mut self) {
        self.measured_since = None;
    }

    /// Follows the load. CPU time is asked for only once in a few milliseconds. By the clock on the wall, a
    /// thread that waits for a core would look busy, although more threads can't help it.
    pub(super) fn update(&mut self, now: Instant, cpu_time: impl Fn(Account) -> Duration) {
        self.slow_disk_until.take_if(|until| *until <= now);
        if !self.has_other_cores {
            return;
        }
        let rule = |is_overloaded| match is_overloaded {
            true => (Account::Process, RELIEF),
            false => (Account::Thread, OVERLOAD),
        };
        let (account, (limit_cores, window)) = rule(self.is_overloaded);
        if self.measured_since.is_some_and(|(since, _)| now < since + window) {
            return;
        }
        let used = cpu_time(account);
        if let Some((since, used_before)) = self.measured_since {
            self.is_overloaded =
                used.saturating_sub(used_before).div_duration_f64(now - since) >= limit_cores;
        }
        let (next_account, _) = rule(self.is_overloaded);
        self.measured_since =
            Some((now, if next_account == account { used } else { cpu_time(next_account) }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const SHORT: Cost = Cost::Turn { last: MS };
    const LONG: Cost = Cost::Turn { last: LONG_STEP };

    struct Machine {
        policy: Policy,
        now: Instant,
        thread: Duration,
        process: Duration,
    }

    impl Machine {
        fn new(cores: usize) -> Self {
            Self { policy: Policy::new(cores), now: Instant::now(), thread: MS, process: 5000 * MS }
        }

        /// Runs for `ms` with the loop's thread and the process using so many cores.
        fn run(&mut self, ms: u32, thread_cores: f64, process_cores: f64) -> bool {
            for _ in 0..ms {
                self.now += MS;
                self.thread += MS.mul_f64(thread_cores);
                self.process += MS.mul_f64(process_cores);
                let (thread, process) = (self.thread, self.process);
                self.policy.update(self.now, |of| if of == Account::Thread { thread } else { process });
            }
            self.policy.is_overloaded()
        }

        fn accepts(&self) -> [bool; 3] {
            [SHORT, LONG, Cost::DiskWrite].map(|cost| self.policy.accepts(cost))
        }

        /// Makes writes of `ms` each, one every `interval_ms`.
        fn write(&mut self, count: u32, ms: u32, interval_ms: u32) {
            for _ in 0..count {
                self.run(interval_ms, 0.1, 0.1);
                self.policy.note_write(ms * MS, self.now);
            }
        }
    }

    #[test]
    fn a_burst_spreads_within_milliseconds_and_until_one_core_suffices() {
        let mut machine = Machine::new(32);
        assert!(!machine.run(1000, 0.7, 4.0), "background work is no reason");
        assert_eq!(machine.accepts(), [true, false, true]);
        assert!(machine.run(6, 1.0, 1.0));
        assert_eq!(machine.accepts(), [false; 3]);
        assert!(machine.run(1000, 0.1, 8.0), "the workers have the load");
        assert!(!machine.run(200, 0.1, 0.5));
    }

    #[test]
    fn with_one_core_everything_stays_on_the_loop() {
        let mut machine = Machine::new(1);
        assert!(!machine.run(1000, 1.0, 1.0));
        assert_eq!(machine.accepts(), [true; 3]);
    }

    #[test]
    fn a_slow_disk_is_left_to_its_own_thread_for_a_while() {
        let mut machine = Machine::new(1);
        machine.write(1000, 1, 2);
        machine.write(20, 5, 400);
        assert_eq!(machine.accepts(), [true; 3], "short writes, and a few long ones");
        for (count, ms) in [(4, 5), (1, 20)] {
            machine.run(1000, 0.1, 0.1);
            machine.write(count, ms, 100);
            machine.run(9_999, 0.1, 0.1);
            assert_eq!(machine.accepts(), [true, true, false]);
            machine.run(1, 0.1, 0.1);
            assert_eq!(machine.accepts(), [true; 3]);
        }
    }
}
