//! Limits what one input may cost.

use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};

use crate::support::allocations::holding;

fn cpu_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap()
}

/// Runs `work`, and fails if it holds more than `bytes` at once. Under the fuzzer it also fails if it takes more
/// than `cpu_ms`; ordinary tests assert no times.
#[track_caller]
pub(crate) fn at_most<T>(bytes: usize, cpu_ms: u64, work: impl FnOnce() -> T) -> T {
    let began = cpu_time();
    let result = holding(bytes, work);
    let used = cpu_time() - began;
    assert!(
        !cfg!(fuzzing) || used <= Duration::from_millis(cpu_ms),
        "it took {used:?}, more than {cpu_ms} ms"
    );
    result
}
