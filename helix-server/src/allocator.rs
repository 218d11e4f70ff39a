//! The memory allocator of the program.

use std::cell::Cell;
use std::io;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use helix_server::ops::metrics::resident_bytes;

/// A quarter of the CPU time of small writes went into the allocator of the C library.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

const CHECK_INTERVAL: Duration = Duration::from_millis(50);
/// The interval while the process is too large and its size changes.
const BUSY_INTERVAL: Duration = Duration::from_millis(10);
/// A process whose size has not changed in this many checks is idle.
const IDLE_CHECKS: u32 = 40;

/// How often the process has become idle.
static IDLE_TIMES: AtomicU32 = AtomicU32::new(0);

/// Under load, huge pages would hold 60 MB of unused memory.
pub(crate) fn avoid_huge_pages() {
    // Where this is impossible, the process needs more memory.
    let _ = rustix::thread::disable_transparent_huge_pages(true);
}

/// From now on, returns unused memory to the system whenever the process has more than `kept_bytes`.
///
/// Otherwise the allocator keeps it for a second. That saves a fifth of the CPU time under load, because the
/// buffer of a request would consist of pages that the kernel has to provide again.
pub(crate) fn return_unused_memory_above(kept_bytes: usize) -> io::Result<()> {
    let watch = move || {
        let (mut bytes, mut unchanged_checks) = (0, 0_u32);
        loop {
            let before = std::mem::replace(&mut bytes, resident_bytes().unwrap_or(0) as usize);
            unchanged_checks = if bytes == before { unchanged_checks.saturating_add(1) } else { 0 };
            if unchanged_checks == IDLE_CHECKS {
                IDLE_TIMES.fetch_add(1, Ordering::Relaxed);
            }
            if bytes > kept_bytes {
                return_unused_memory();
            }
            std::thread::sleep(if bytes > kept_bytes && bytes != before {
                BUSY_INTERVAL
            } else {
                CHECK_INTERVAL
            });
        }
    };
    std::thread::Builder::new().name("helix-memory".into()).spawn(watch).map(drop)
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
