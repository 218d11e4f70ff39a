//! Starts the background jobs of a node, each in a task of its own, and restarts those that allow it.

use std::future::poll_fn;
use std::panic::resume_unwind;
use std::task::Poll;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::Env;
use super::job::Job;
use super::task::{AnyOutput, Task, boxed};
use crate::backoff::Backoff;

const FIRST_PAUSE: Duration = Duration::from_secs(1);
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// A job that has run for this long without a panic gets the first pause again.
const STABLE_AFTER: Duration = Duration::from_secs(600);

/// Begins one run of a job.
type Start = Box<dyn FnMut() -> BoxFuture<'static, ()> + Send>;

impl Env {
    /// Starts a job whose panic stops the node. Awaiting the task then gives an error.
    pub fn start_job<F>(&self, job: Job, work: F) -> Task<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        self.start_job_on(&Handle::current(), job, work)
    }

    /// Like [`Self::start_job`], on the given runtime.
    pub fn start_job_on<F>(&self, runtime: &Handle, job: Job, work: F) -> Task<F::Output>
    where
        F: Future<Output: Send + 'static> + Send + 'static,
    {
        Task::new(self.launch(runtime, self.watched(job, Box::pin(work.map(boxed)))))
    }

    /// Starts a job that restarts after a panic, with a backoff. Each run gets a clone of `state`. The job
    /// ends when a run returns, or when the task is aborted.
    pub fn start_restarting_job<S, F>(
        &self,
        job: Job,
        state: S,
        run: impl Fn(S) -> F + Send + 'static,
    ) -> Task<()>
    where
        S: Clone + Send + 'static,
        F: Future<Output = ()> + Send + 'static,
    {
        let start: Start = Box::new(move || run(state.clone()).boxed());
        Task::new(self.launch(&Handle::current(), self.restarting(job, start)))
    }

    /// Runs a job within the caller's task. Returns `None` after a panic; the caller then arranges the
    /// restart.
    pub async fn run_job<T>(&self, job: Job, work: BoxFuture<'_, T>) -> Option<T> {
        debug_assert!(job.restarts(), "{job:?} needs `start_job`");
        self.run_once(job, work).await.ok()
    }

    /// Wraps `work`, so that the supervisor learns of its panic or its return.
    pub(super) fn watched(
        &self,
        job: Job,
        work: BoxFuture<'static, AnyOutput>,
    ) -> BoxFuture<'static, AnyOutput> {
        debug_assert!(!job.restarts(), "{job:?} needs `start_restarting_job`");
        let env = self.clone();
        Box::pin(async move {
            let output = env.run_once(job, work).await.unwrap_or_else(|panic| resume_unwind(panic));
            env.reporter.returned(job);
            output
        })
    }

    fn restarting(&self, job: Job, mut start: Start) -> BoxFuture<'static, AnyOutput> {
        debug_assert!(job.restarts(), "{job:?} needs `start_job`");
        let env = self.clone();
        Box::pin(async move {
            let mut pauses = RestartPauses::new();
            loop {
                let begun = Instant::now();
                // `start` may panic too, so it is called within the run.
                let work = async { start().await }.boxed();
                if env.run_once(job, work).await.is_ok() {
                    return boxed(());
                }
                tokio::time::sleep(pauses.after_run_of(begun.elapsed())).await;
            }
        })
    }

    /// Polls `work` until it returns or panics, and reports a panic.
    async fn run_once<T>(&self, job: Job, mut work: BoxFuture<'_, T>) -> std::thread::Result<T> {
        poll_fn(|context| {
            let turn = self.reporter.catch(Some(job), || {
                if let Some(stepper) = &self.stepper {
                    stepper.before_turn_of(job, context.waker());
                }
                work.as_mut().poll(context)
            });
            match turn {
                Ok(poll) => poll.map(Ok),
                Err(panic) => Poll::Ready(Err(panic)),
            }
        })
        .await
    }
}

/// The pauses between the panics of a job and its restarts.
pub struct RestartPauses(Backoff);

impl RestartPauses {
    pub const fn new() -> Self {
        Self(Backoff::new(FIRST_PAUSE, LONGEST_PAUSE))
    }

    /// The pause after a run that panicked after `lasted`.
    pub fn after_run_of(&mut self, lasted: Duration) -> Duration {
        if lasted >= STABLE_AFTER {
            *self = Self::new();
        }
        self.0.failed()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicU32, Ordering};

    use parking_lot::Mutex;

    use super::*;
    use crate::env::Supervisor;

    #[derive(Default)]
    struct Reports(Mutex<Vec<String>>);

    impl Supervisor for Reports {
        fn panicked(&self, job: Option<Job>, message: &str) {
            self.0.lock().push(format!("{}: {message}", job.map_or("unnamed", Job::name)));
        }

        fn returned(&self, job: Job) {
            self.0.lock().push(format!("{} returned", job.name()));
        }
    }

    fn supervised() -> (Env, Arc<Reports>) {
        let reports = Arc::new(Reports::default());
        (Env::real().supervised_by(Arc::<Reports>::clone(&reports)), reports)
    }

    fn fail() {
        panic!("a bug");
    }

    #[test]
    fn pauses_double_until_a_run_is_stable() {
        let mut pauses = RestartPauses::new();
        let runs_s = [0, 0, 0, 0, 0, 0, 0, 599, 600, 0];
        let pauses_s = runs_s.map(|run_s| pauses.after_run_of(Duration::from_secs(run_s)).as_secs());
        assert_eq!(pauses_s, [1, 2, 4, 8, 16, 32, 60, 60, 1, 2]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_job_restarts_until_it_returns() {
        let (env, reports) = supervised();
        let runs = Arc::new(AtomicU32::new(0));
        let task = env.start_restarting_job(Job::Scrubber, Arc::clone(&runs), |runs| {
            let run = runs.fetch_add(1, Ordering::Relaxed);
            assert!(run != 0, "before the first turn");
            async move { assert!(run != 1, "in run {run}") }
        });
        task.await.unwrap();
        assert_eq!(runs.load(Ordering::Relaxed), 3);
        assert_eq!(*reports.0.lock(), ["wal_scrubber: before the first turn", "wal_scrubber: in run 1"]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_abort_ends_a_job_that_waits_for_its_restart() {
        let (env, reports) = supervised();
        let task = env.start_restarting_job(Job::Scrubber, (), |()| async { fail() });
        // The paused clock advances only once the job waits.
        tokio::time::sleep(FIRST_PAUSE / 2).await;
        task.abort();
        assert!(task.await.unwrap_err().is_cancelled());
        assert_eq!(*reports.0.lock(), ["wal_scrubber: a bug"]);
    }

    #[tokio::test]
    async fn the_panic_or_return_of_any_other_job_is_reported_once() {
        let (env, reports) = supervised();
        assert!(env.start_job(Job::Shard, async { fail() }).await.unwrap_err().is_panic());
        assert_eq!(env.start_job(Job::Reconciler, async { 7 }).await.unwrap(), 7);
        assert_eq!(*reports.0.lock(), ["shard: a bug", "metadata_reconciler returned"]);
    }

    #[tokio::test]
    async fn the_panics_of_unnamed_tasks_are_reported_and_passed_on() {
        let (env, reports) = supervised();
        assert!(env.spawn(async { fail() }).await.unwrap_err().is_panic());
        assert!(env.spawn_blocking(fail).await.unwrap_err().is_panic());
        assert!(env.of_directory("/second".as_ref()).spawn_blocking(fail).await.unwrap_err().is_panic());
        assert_eq!(*reports.0.lock(), ["unnamed: a bug"; 3]);
    }
}
