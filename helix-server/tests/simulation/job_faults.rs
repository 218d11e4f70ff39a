//! Makes the background jobs of one machine panic.

use std::collections::{BTreeMap, BTreeSet};
use std::task::Waker;

use helix_platform::env::Job;
use parking_lot::Mutex;

#[derive(Default)]
pub(crate) struct JobFaults(Mutex<State>);

#[derive(Default)]
struct State {
    /// The jobs that panic in their next turn.
    doomed: BTreeSet<Job>,
    /// The task that had the last turn of each job.
    last_tasks: BTreeMap<Job, Waker>,
    /// The task in which each job has panicked, until that task has another turn.
    panicked: BTreeMap<Job, Waker>,
    restarted: BTreeSet<Job>,
    /// This job panics whenever it reads the wall clock.
    broken: Option<Job>,
    /// Whether the broken job has begun a turn, and has yet to read the clock.
    is_clock_doomed: bool,
}

impl JobFaults {
    /// Panics if the job is doomed.
    pub(crate) fn before_turn_of(&self, job: Job, waker: &Waker) {
        let mut state = self.0.lock();
        if state.doomed.remove(&job) {
            state.panicked.insert(job, waker.clone());
            unwind();
        }
        state.is_clock_doomed = state.broken == Some(job);
        // Wakers of the same task have the same data. Another task of the job must not count as a restart.
        if state.panicked.get(&job).is_some_and(|task| task.data() == waker.data()) {
            state.panicked.remove(&job);
            state.restarted.insert(job);
        }
        state.last_tasks.insert(job, waker.clone());
    }

    /// Panics within the turn of a broken job.
    pub(crate) fn before_clock_reading(&self) {
        if std::mem::take(&mut self.0.lock().is_clock_doomed) {
            unwind();
        }
    }
}

/// Unlike `panic!`, this bypasses the hook that counts every panic as a violation.
fn unwind() -> ! {
    std::panic::resume_unwind(Box::new("an injected panic"))
}

#[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
impl JobFaults {
    /// Makes one task of the job panic once: now if the job runs, and otherwise when it starts.
    pub(crate) fn inject_panic(&self, job: Job) {
        let mut state = self.0.lock();
        state.doomed.insert(job);
        state.restarted.remove(&job);
        if let Some(task) = state.last_tasks.remove(&job) {
            task.wake();
        }
    }

    /// Makes the job panic now, and again in each later run. The first turn of a run must read the wall clock.
    pub(crate) fn break_job(&self, job: Job) {
        self.0.lock().broken = Some(job);
        self.inject_panic(job);
    }

    /// Whether the task with the job's last injected panic has run the job again.
    pub(crate) fn has_restarted(&self, job: Job) -> bool {
        self.0.lock().restarted.contains(&job)
    }
}
