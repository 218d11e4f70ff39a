//! Decides which thread polls a task of the relay, and which thread schedules it after a wake-up.
//!
//! The atomic type comes from the parent module, so that `loom_tests.rs` can compile this file with loom's.

use std::sync::atomic::Ordering;

use super::AtomicU8;

/// The task needs another turn. The thread that leaves only this bit set schedules the task.
const WOKEN: u8 = 1;
/// A thread is polling the task.
const RUNNING: u8 = 2;
/// The task has returned or panicked.
const ENDED: u8 = 4;

/// Whether a task is waiting, woken, running or ended.
pub(super) struct Phase(AtomicU8);

/// What a thread must do after it has offered a task a turn.
#[must_use]
pub(super) enum AfterTurn {
    /// The task waits for a wake-up, or another thread is responsible for it.
    Nothing,
    /// The task was woken during its turn, and needs another one.
    Schedule,
    /// The task has ended in this turn, and its owner must learn of that.
    ReportEnd,
}

impl Phase {
    /// The phase of a new task, which needs its first turn.
    pub(super) fn woken() -> Self {
        Self(AtomicU8::new(WOKEN))
    }

    /// Records a wake-up. Returns whether the caller must schedule the task.
    #[inline]
    #[must_use]
    pub(super) fn wake(&self) -> bool {
        self.0.fetch_or(WOKEN, Ordering::AcqRel) == 0
    }

    /// Calls `poll` if the task is woken and no other thread polls it. `poll` returns whether the task is
    /// still pending.
    #[inline]
    pub(super) fn take_turn(&self, poll: impl FnOnce() -> bool) -> AfterTurn {
        if self.0.compare_exchange(WOKEN, RUNNING, Ordering::AcqRel, Ordering::Acquire).is_err() {
            return AfterTurn::Nothing;
        }
        if !poll() {
            // A store would do, but loom doesn't order a store after the wake-up of another thread.
            self.0.swap(ENDED, Ordering::Release);
            return AfterTurn::ReportEnd;
        }
        let was_woken = self.0.fetch_and(!RUNNING, Ordering::AcqRel) & WOKEN != 0;
        if was_woken { AfterTurn::Schedule } else { AfterTurn::Nothing }
    }

    #[inline]
    pub(super) fn has_ended(&self) -> bool {
        self.0.load(Ordering::Acquire) & ENDED != 0
    }
}
