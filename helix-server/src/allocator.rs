//! The memory allocator of the program.

use std::cell::Cell;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use helix_platform::ops::metrics::resident_bytes;
use rustix::time::{ClockId, clock_gettime};

/// A quarter of the CPU time of small writes went into the allocator of the C library.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The interval while the size changes, and the process is too large or grows by huge pages.
const BUSY_INTERVAL: Duration = Duration::from_millis(10);
/// A process whose size has not changed in this many checks is idle, unless it has worked.
const IDLE_CHECKS: u32 = 40;
/// The CPU time between two checks that counts as work.
const WORK_PER_CHECK: Duration = Duration::from_millis(3);
/// What a process may keep with a budget of 512 MiB. With less, it is always [`Thrift::Usual`].
const AMPLE_BYTES: usize = 400 << 20;
/// Huge pages also hold the parts of buffers that are never written. A process has 50 MiB without them, so
/// they add less than 100 MB to one of this size.
const HUGE_PAGES_UP_TO_BYTES: usize = 144 << 20;
const LONG_PURGE_DELAY_UP_TO_BYTES: usize = 192 << 20;
/// How long the allocator keeps unused memory: by its default, and while there is room.
const PURGE_DELAY: Duration = Duration::from_secs(1);
const LONG_PURGE_DELAY: Duration = Duration::from_secs(60);

/// How often the process has become idle.
static IDLE_TIMES: AtomicU32 = AtomicU32::new(0);

/// Huge pages hold unused memory. They are off until [`watch`] knows the budget.
pub(crate) fn avoid_huge_pages() {
    allow_huge_pages(false);
}

fn allow_huge_pages(are_allowed: bool) {
    // Where this is impossible, the process needs more memory or more CPU time.
    let _ = rustix::thread::disable_transparent_huge_pages(!are_allowed);
}

/// From now on, returns unused memory to the system when the process is idle or has more than `kept_bytes`.
///
/// Otherwise the allocator keeps it for a while. The buffer of a request would else consist of pages that the
/// kernel has to provide again.
pub(crate) fn watch(kept_bytes: usize) -> io::Result<()> {
    let has_room = kept_bytes >= AMPLE_BYTES;
    let watch = move || {
        let (mut activity, mut thrift) = (Activity::default(), Thrift::Usual);
        loop {
            let (bytes, was_idle) = (resident_bytes().unwrap_or(0) as usize, activity.is_idle());
            let has_changed =
                activity.note(bytes, if has_room { process_cpu_time() } else { Duration::ZERO });
            if activity.is_idle() && !was_idle {
                IDLE_TIMES.fetch_add(1, Ordering::Relaxed);
            }
            let wanted = if has_room && activity.is_working() { Thrift::at(bytes) } else { Thrift::Usual };
            if std::mem::replace(&mut thrift, wanted) != wanted {
                wanted.apply();
            }
            if bytes > kept_bytes {
                return_unused_memory();
            }
            let is_busy = has_changed && (bytes > kept_bytes || thrift == Thrift::HugePages);
            std::thread::sleep(if is_busy { BUSY_INTERVAL } else { CHECK_INTERVAL });
        }
    };
    std::thread::Builder::new().name("helix-memory".into()).spawn(watch).map(drop)
}

/// How much memory the process spends to save page faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Thrift {
    /// New memory comes in huge pages, and unused memory stays long.
    HugePages,
    /// Unused memory stays long.
    LongPurgeDelay,
    /// Also for an idle process: the kernel would fill returned memory again, to make huge pages of it.
    Usual,
}

impl Thrift {
    /// For a working process of this size with an ample budget.
    const fn at(bytes: usize) -> Self {
        if bytes <= HUGE_PAGES_UP_TO_BYTES {
            Self::HugePages
        } else if bytes <= LONG_PURGE_DELAY_UP_TO_BYTES {
            Self::LongPurgeDelay
        } else {
            Self::Usual
        }
    }

    fn apply(self) {
        allow_huge_pages(self == Self::HugePages);
        keep_unused_memory_for(if self == Self::Usual { PURGE_DELAY } else { LONG_PURGE_DELAY });
        if self == Self::Usual {
            // The allocator has planned its next purge with the long delay.
            return_unused_memory();
        }
    }
}

fn process_cpu_time() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().unwrap_or_default()
}

/// Tells from the checks whether the process works or is idle. Under a steady load, its size doesn't change.
#[derive(Default)]
struct Activity {
    bytes: usize,
    cpu_time: Duration,
    /// The checks since the size has changed, and those since the process has worked.
    unchanged_checks: u32,
    resting_checks: u32,
}

impl Activity {
    /// Returns whether the size has changed.
    fn note(&mut self, bytes: usize, cpu_time: Duration) -> bool {
        let has_changed = std::mem::replace(&mut self.bytes, bytes) != bytes;
        let used = cpu_time.saturating_sub(std::mem::replace(&mut self.cpu_time, cpu_time));
        self.unchanged_checks = if has_changed { 0 } else { self.unchanged_checks.saturating_add(1) };
        self.resting_checks = if used >= WORK_PER_CHECK { 0 } else { self.resting_checks.saturating_add(1) };
        has_changed
    }

    const fn is_working(&self) -> bool {
        self.resting_checks < IDLE_CHECKS
    }

    const fn is_idle(&self) -> bool {
        !self.is_working() && self.unchanged_checks >= IDLE_CHECKS
    }
}

/// For a thread without work. Each thread has freed memory that only it can return.
pub(crate) fn return_own_memory_if_idle() {
    thread_local!(static SEEN: Cell<u32> = const { Cell::new(0) });
    let idle_times = IDLE_TIMES.load(Ordering::Relaxed);
    if SEEN.replace(idle_times) != idle_times {
        return_unused_memory();
    }
}

#[allow(unsafe_code)] // The allocator is written in C.
fn return_unused_memory() {
    // SAFETY: Any thread may call this at any time. It touches only memory that has been freed.
    unsafe { libmimalloc_sys::mi_collect(true) };
}

#[allow(unsafe_code)] // The allocator is written in C.
fn keep_unused_memory_for(delay: Duration) {
    let delay_ms = delay.as_millis() as std::ffi::c_long;
    // SAFETY: The call stores a number. Other threads see the earlier delay or this one.
    unsafe { libmimalloc_sys::mi_option_set(libmimalloc_sys::mi_option_purge_delay, delay_ms) };
}

#[test]
fn a_process_is_idle_once_it_neither_works_nor_changes_its_size() {
    let mut activity = Activity::default();
    let mut run = |growth_bytes: usize, work: Duration| {
        for _ in 0..IDLE_CHECKS {
            activity.note(activity.bytes + growth_bytes, activity.cpu_time + work);
        }
        (activity.is_working(), activity.is_idle())
    };
    assert_eq!(run(0, WORK_PER_CHECK), (true, false), "a steady load");
    assert_eq!(run(1, WORK_PER_CHECK / 2), (false, false));
    assert_eq!(run(0, WORK_PER_CHECK / 2), (false, true));
}

#[test]
fn a_growing_process_gives_up_huge_pages_first() {
    let thrifts = [50, 150, 300].map(|mib| Thrift::at(mib << 20));
    assert_eq!(thrifts, [Thrift::HugePages, Thrift::LongPurgeDelay, Thrift::Usual]);
}
