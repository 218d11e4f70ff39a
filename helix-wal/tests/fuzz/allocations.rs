//! Counts the allocations of the current thread, so that no length from outside can cause an absurd one
//! unnoticed, and the memory held by the whole process.

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering};

struct Counting;

thread_local! {
    static ALLOCATED_BYTES: Cell<usize> = const { Cell::new(0) };
    /// What this thread has allocated and not freed, and the maximum of that.
    static OWN_BYTES: Cell<(isize, isize)> = const { Cell::new((0, 0)) };
}

static HELD_BYTES: AtomicUsize = AtomicUsize::new(0);
static PEAK_BYTES: AtomicUsize = AtomicUsize::new(0);
static TOTAL_CALLS: AtomicUsize = AtomicUsize::new(0);
static TOTAL_BYTES: AtomicUsize = AtomicUsize::new(0);

fn hold(change_bytes: isize) {
    let (held, peak) = OWN_BYTES.get();
    let held = held.saturating_add(change_bytes);
    OWN_BYTES.set((held, peak.max(held)));
}

fn free(bytes: usize) {
    hold(-bytes.cast_signed());
    HELD_BYTES.fetch_sub(bytes, Ordering::Relaxed);
}

fn count(bytes: usize) {
    hold(bytes.cast_signed());
    let held = HELD_BYTES.fetch_add(bytes, Ordering::Relaxed) + bytes;
    PEAK_BYTES.fetch_max(held, Ordering::Relaxed);
    TOTAL_CALLS.fetch_add(1, Ordering::Relaxed);
    TOTAL_BYTES.fetch_add(bytes, Ordering::Relaxed);
    // At the end of a thread the counter is gone.
    let _ = ALLOCATED_BYTES.try_with(|allocated| allocated.set(allocated.get().saturating_add(bytes)));
}

#[allow(unsafe_code)] // a global allocator cannot be written without
// SAFETY: everything is passed on unchanged to the system allocator, which keeps the contract; counting does not
// allocate, because the counter is a `Cell` that is initialised at compile time.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller keeps the contract of this very function.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        count(layout.size());
        // SAFETY: the caller keeps the contract of this very function.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        free(layout.size());
        // SAFETY: the caller keeps the contract of this very function.
        unsafe { System.dealloc(memory, layout) }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, new_size: usize) -> *mut u8 {
        count(new_size);
        free(layout.size());
        // SAFETY: the caller keeps the contract of this very function.
        unsafe { System.realloc(memory, layout, new_size) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// Runs `work` and returns how many bytes it allocated in total, freed or not.
pub(crate) fn counted<T>(work: impl FnOnce() -> T) -> (T, usize) {
    let before = ALLOCATED_BYTES.get();
    let result = work();
    (result, ALLOCATED_BYTES.get() - before)
}

/// Bytes that the whole process holds.
#[allow(dead_code, reason = "not all who count ask for it")]
pub(crate) fn held() -> usize {
    HELD_BYTES.load(Ordering::Relaxed)
}

/// The maximum of [`held`] since the last call.
#[allow(dead_code, reason = "not all who count ask for it")]
pub(crate) fn take_peak() -> usize {
    PEAK_BYTES.swap(held(), Ordering::Relaxed)
}

/// The allocations of the whole process since the last call, and their bytes.
#[allow(dead_code, reason = "not all who count ask for it")]
pub(crate) fn take_totals() -> (usize, usize) {
    (TOTAL_CALLS.swap(0, Ordering::Relaxed), TOTAL_BYTES.swap(0, Ordering::Relaxed))
}

/// Runs `work` and checks that it allocates at most `limit` bytes in total.
#[track_caller]
pub(crate) fn within<T>(limit: usize, work: impl FnOnce() -> T) -> T {
    let (result, allocated) = counted(work);
    assert!(allocated <= limit, "{allocated} bytes were allocated, more than {limit}");
    result
}

/// Runs `work` and checks that its thread never holds more than `limit` further bytes.
#[allow(dead_code, reason = "not all who count ask for it")]
#[track_caller]
pub(crate) fn holding<T>(limit: usize, work: impl FnOnce() -> T) -> T {
    let (before, earlier_peak) = OWN_BYTES.get();
    OWN_BYTES.set((before, before));
    let result = work();
    let (held, peak) = OWN_BYTES.get();
    OWN_BYTES.set((held, peak.max(earlier_peak)));
    let most = peak.abs_diff(before);
    assert!(most <= limit, "{most} bytes were held at once, more than {limit}");
    result
}
