//! One simulated process: its tasks, whether it is paused, and how long its disk takes.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use helix_platform::env::{Job, Stepper, Work, while_running};
use helix_wal::WalOptions;
use parking_lot::Mutex;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::task::{AbortHandle, JoinHandle};

use crate::job_faults::JobFaults;
use crate::sizes::Sizes;
use crate::witness::{Path, Witness};

/// What can be wrong with a machine whose node keeps running.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Sickness {
    HungDisk,
    HungSyncs,
    UnreadableDisk,
    FullDisk,
    SlowDisk,
    SlowLink,
    YearsAhead,
    YearsBehind,
}

impl Sickness {
    pub(crate) const ALL: [Self; 8] = [
        Self::HungDisk,
        Self::HungSyncs,
        Self::UnreadableDisk,
        Self::FullDisk,
        Self::SlowDisk,
        Self::SlowLink,
        Self::YearsAhead,
        Self::YearsBehind,
    ];

    /// The longest pause that docs/guarantees.md allows.
    pub(crate) const fn limit(self) -> Duration {
        Duration::from_secs(if matches!(self, Self::SlowDisk | Self::SlowLink) { 60 } else { 10 })
    }
}

/// The state of a machine that outlives its processes and delays them.
#[derive(Default)]
pub(crate) struct Delays {
    /// Any work on the disk may take up to this much longer.
    pub(crate) slow_disk_ms: AtomicU64,
    /// Every read takes this much longer.
    pub(crate) slow_read_ms: AtomicU64,
    pub(crate) are_reads_hung: AtomicBool,
    pub(crate) steps: AtomicU64,
    pub(crate) hung_dir: Mutex<Option<std::path::PathBuf>>,
    pub(crate) sickness: Mutex<Option<Sickness>>,
    /// Only set in schedules that make jobs panic.
    pub(crate) job_faults: OnceLock<Arc<JobFaults>>,
}

pub(crate) struct Process {
    tasks: Mutex<Vec<AbortHandle>>,
    random: Mutex<SmallRng>,
    delays: Arc<Delays>,
    sizes: Sizes,
    witness: Arc<Witness>,
    /// While it is paused: the tasks that would have run.
    paused: Mutex<Option<Vec<Waker>>>,
}

impl Process {
    pub(crate) fn new(seed: u64, delays: Arc<Delays>, sizes: Sizes, witness: Arc<Witness>) -> Arc<Self> {
        let random = Mutex::new(SmallRng::seed_from_u64(seed));
        Arc::new(Self { tasks: Mutex::default(), random, delays, sizes, witness, paused: Mutex::default() })
    }

    /// Does work of this process in the caller's task.
    pub(crate) fn run<T>(self: &Arc<Self>, work: impl Future<Output = T>) -> impl Future<Output = T> {
        while_running(Arc::clone(self) as Arc<dyn Stepper>, Box::pin(work))
    }

    /// Runs a task that ends with this process.
    pub(crate) fn spawn<T: Send + 'static>(
        self: &Arc<Self>,
        task: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        let task = tokio::spawn(while_running(Arc::clone(self) as Arc<dyn Stepper>, Box::pin(task)));
        self.adopt(task.abort_handle());
        task
    }

    /// As SIGSTOP does.
    pub(crate) fn pause(&self) {
        self.paused.lock().get_or_insert_default();
    }

    pub(crate) fn is_paused(&self) -> bool {
        self.paused.lock().is_some()
    }

    pub(crate) fn resume(&self) {
        let waiting = self.paused.lock().take();
        waiting.into_iter().flatten().for_each(Waker::wake);
    }

    pub(crate) fn kill(&self) {
        let tasks = std::mem::take(&mut *self.tasks.lock());
        tasks.iter().for_each(AbortHandle::abort);
        // The wakers keep their tasks, which keep this.
        self.paused.lock().iter_mut().for_each(Vec::clear);
    }
}

impl Stepper for Process {
    fn adopt(&self, task: AbortHandle) {
        let mut tasks = self.tasks.lock();
        if tasks.len() >= 256 && tasks.len().is_power_of_two() {
            tasks.retain(|task| !task.is_finished());
        }
        tasks.push(task);
    }

    fn pause_before(&self, work: Work) -> Duration {
        self.delays.steps.fetch_add(1, Ordering::Relaxed);
        let mut random = self.random.lock();
        let base_ms = match work {
            Work::Blocking if self.sizes.has_long_jobs && random.random_ratio(1, 30) => {
                self.witness.reach(Path::LongJob);
                random.random_range(100..2000)
            }
            Work::Blocking => {
                random.random_range(0..12_u64).saturating_sub(9)
                    + self.delays.slow_read_ms.load(Ordering::Relaxed)
            }
            Work::WalWrite => random.random_range(0..12_u64).saturating_sub(9),
            Work::WalSync | Work::Votes => random.random_range(0..8_u64).saturating_sub(3),
            Work::WalHousekeeping if self.sizes.has_long_jobs && random.random_ratio(1, 30) => {
                random.random_range(100..1000)
            }
            Work::WalHousekeeping => random.random_range(0..5),
            Work::WalThrottle => {
                self.witness.reach(Path::WriterThrottled);
                0
            }
        };
        let slow_ms = self.delays.slow_disk_ms.load(Ordering::Relaxed);
        let more_ms = if slow_ms == 0 { 0 } else { random.random_range(0..=slow_ms) };
        Duration::from_millis(base_ms + more_ms)
    }

    fn holds_up(&self, work: Work, waited: Duration) -> bool {
        match *self.delays.sickness.lock() {
            Some(Sickness::HungDisk) => true,
            // The simulation can't tell which blocking jobs sync.
            Some(Sickness::HungSyncs) => work != Work::WalWrite,
            Some(Sickness::SlowDisk) => waited < Duration::from_millis(800),
            _ => work == Work::Blocking && self.delays.are_reads_hung.load(Ordering::Relaxed),
        }
    }

    fn holds_up_dir(&self, path: &std::path::Path) -> bool {
        self.delays.hung_dir.lock().as_deref() == Some(path)
    }

    fn poll_running(&self, context: &mut Context<'_>) -> Poll<()> {
        let mut paused = self.paused.lock();
        let Some(waiting) = &mut *paused else { return Poll::Ready(()) };
        waiting.push(context.waker().clone());
        Poll::Pending
    }

    fn before_turn_of(&self, job: Job, waker: &Waker) {
        if let Some(faults) = self.delays.job_faults.get() {
            faults.before_turn_of(job, waker);
        }
    }

    fn tune_wal(&self, options: &mut WalOptions) {
        self.sizes.tune_wal(options);
    }
}
