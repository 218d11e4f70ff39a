//! Responds to the panics of the node's tasks: counts and logs each, stops the node if it can't do without
//! the job, and otherwise shows a condition.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use helix_platform::env::{Job, Supervisor};
use helix_platform::ids::NodeId;
use helix_platform::ops::conditions::{Condition, Finding};
use helix_platform::ops::fatal::Fatal;
use helix_platform::ops::metrics::Metrics;
use helix_platform::watch;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::error;

/// How long the condition names a job after its last panic. The alert `HelixPanic` lasts as long.
const CONDITION_LASTS: Duration = Duration::from_secs(3600);

/// Supervises the tasks of one node.
pub(super) struct NodeSupervisor {
    /// Weak, because the sources of the metrics hold the environment, which holds the supervisor.
    metrics: Weak<Metrics>,
    fatal: Fatal,
    /// True from the start of the shards until the shutdown begins.
    needs_essential_jobs: AtomicBool,
    /// Why the node must stop, once a job has failed for good.
    failure: watch::Sender<Option<String>>,
    /// The time of the last panic of each job that restarts.
    last_panics: Mutex<BTreeMap<Job, Instant>>,
}

impl NodeSupervisor {
    pub(super) fn new(metrics: &Arc<Metrics>, fatal: Fatal) -> Self {
        Self {
            metrics: Arc::downgrade(metrics),
            fatal,
            needs_essential_jobs: AtomicBool::new(false),
            failure: watch::Sender::new(None),
            last_panics: Mutex::default(),
        }
    }

    /// Sets whether the return of an essential job stops the node.
    pub(super) fn require_essential_jobs(&self, are_needed: bool) {
        self.needs_essential_jobs.store(are_needed, Ordering::SeqCst);
    }

    /// Waits until a job has failed for good, and returns why the node must stop.
    pub(super) async fn job_failed(&self) -> String {
        let mut failure = self.failure.subscribe();
        // The sender lives as long as `self`.
        failure.wait_for(Option::is_some).await.ok().flatten().unwrap_or_default()
    }

    /// The condition that names the jobs with recent panics, if there are any.
    pub(super) fn finding(&self, node: NodeId) -> Option<Finding> {
        let mut last_panics = self.last_panics.lock();
        last_panics.retain(|_, at| at.elapsed() < CONDITION_LASTS);
        if last_panics.is_empty() {
            return None;
        }
        let names = Vec::from_iter(last_panics.keys().map(|job| job.name())).join(", ");
        let advice = format!(
            "In the last hour: {names}. The node restarts such jobs. Report the bug with the node's log, and \
             restart the node if the panics continue."
        );
        Some(Condition::JobPanicked.found(node, advice))
    }

    fn stop_node(&self, job: Job, what_happened: &str) {
        let reason = format!(
            "the background job {} {what_happened}; start the node again, and report the bug with its log",
            job.name()
        );
        self.fatal.report(reason.clone());
        self.failure.send_replace(Some(reason));
    }
}

impl Supervisor for NodeSupervisor {
    fn panicked(&self, job: Option<Job>, message: &str) {
        if let Some(metrics) = self.metrics.upgrade() {
            match job {
                Some(job) => metrics.job_panicked(job.name()),
                None => metrics.panic_caught(),
            }
        }
        match job {
            Some(job) if job.restarts() => {
                error!(job = job.name(), panic = message, "a background job panicked, and will restart");
                self.last_panics.lock().insert(job, Instant::now());
            }
            Some(job) => self.stop_node(job, &format!("panicked ({message})")),
            None => error!(panic = message, "a task panicked, which is a bug"),
        }
    }

    fn returned(&self, job: Job) {
        if job.is_essential() && self.needs_essential_jobs.load(Ordering::SeqCst) {
            self.stop_node(job, "ended unexpectedly");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn supervisor() -> NodeSupervisor {
        NodeSupervisor::new(&Arc::new(Metrics::new([])), Fatal::new())
    }

    #[tokio::test]
    async fn only_an_essential_job_that_returns_too_early_stops_the_node() {
        let supervisor = supervisor();
        supervisor.returned(Job::Shard);
        supervisor.require_essential_jobs(true);
        supervisor.returned(Job::PeerSender);
        assert_eq!(supervisor.fatal.reason(), None);
        supervisor.returned(Job::Reconciler);
        let reason = supervisor.fatal.reason().unwrap();
        assert!(reason.contains("metadata_reconciler ended unexpectedly"), "{reason}");
        assert_eq!(supervisor.job_failed().await, reason);
    }

    #[tokio::test(start_paused = true)]
    async fn the_condition_names_each_job_for_an_hour() {
        let supervisor = supervisor();
        let advice = || supervisor.finding(NodeId(1)).map(|finding| finding.advice);
        supervisor.panicked(None, "a bug");
        assert_eq!(advice(), None);
        supervisor.panicked(Some(Job::Scrubber), "a bug");
        tokio::time::advance(CONDITION_LASTS / 2).await;
        supervisor.panicked(Some(Job::LogCleaner), "a bug");
        assert!(advice().unwrap().contains(": wal_scrubber, log_cleaner."));
        tokio::time::advance(CONDITION_LASTS / 2).await;
        assert!(advice().unwrap().contains(": log_cleaner."));
        tokio::time::advance(CONDITION_LASTS / 2).await;
        assert_eq!((advice(), supervisor.fatal.reason()), (None, None));
    }
}
