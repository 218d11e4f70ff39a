//! Limits work by the CPU time of its thread, so that a busy machine does not refuse it.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

pub fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// That of all threads.
pub(crate) fn process_cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// Valid on the thread that has made it. By default there is none.
#[derive(Debug, Clone, Copy, Default)]
pub struct CpuDeadline(Option<Duration>);

impl CpuDeadline {
    pub fn after(time: Duration) -> Self {
        Self(Some(cpu_time() + time))
    }

    pub fn has_passed(self) -> bool {
        self.0.is_some_and(|end| cpu_time() >= end)
    }
}
