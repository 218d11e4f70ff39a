//! Catches the panics of a node's tasks, and reports them to the node's supervisor.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::sync::Arc;

use super::job::Job;

/// Learns what becomes of the tasks of a node. Its methods are called on any thread, and must not wait.
pub trait Supervisor: Send + Sync + 'static {
    /// A task has panicked. `job` is `None` for a task without a name, such as that of a request.
    fn panicked(&self, job: Option<Job>, message: &str);

    /// A job that never restarts has returned.
    fn returned(&self, job: Job);
}

/// The way to the supervisor. Outside a node there is none, and reports go nowhere.
#[derive(Clone, Default)]
pub(super) struct Reporter(Option<Arc<dyn Supervisor>>);

impl Reporter {
    pub(super) fn to(supervisor: Arc<dyn Supervisor>) -> Self {
        Self(Some(supervisor))
    }

    /// Runs `work`. Reports a panic, and returns it.
    pub(super) fn catch<T>(&self, job: Option<Job>, work: impl FnOnce() -> T) -> std::thread::Result<T> {
        let outcome = catch_unwind(AssertUnwindSafe(work));
        if let (Err(panic), Some(supervisor)) = (&outcome, &self.0) {
            supervisor.panicked(job, message_of(&**panic));
        }
        outcome
    }

    /// Runs `work`. Reports a panic, and passes it on to whoever awaits the task or joins the thread.
    pub(super) fn run<T>(&self, job: Option<Job>, work: impl FnOnce() -> T) -> T {
        self.catch(job, work).unwrap_or_else(|panic| resume_unwind(panic))
    }

    pub(super) fn returned(&self, job: Job) {
        if let Some(supervisor) = &self.0 {
            supervisor.returned(job);
        }
    }
}

fn message_of(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message")
}
