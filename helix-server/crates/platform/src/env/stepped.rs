//! Runs the writers of WAL and votes as tasks for simulations. Before each step they wait for as long as the
//! [`Stepper`] says.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::ready;
use std::time::Duration;

use helix_wal::disk::Disk;
use helix_wal::{OpenError, Recovered, Wal, WalOptions, WalTask};
use tokio::sync::Notify;
use tokio::time::{Instant, MissedTickBehavior};

use super::disk_meter::Operation;
use super::{Env, Job, Stepper, Work};
use crate::durable::votes::VoteStore;
use crate::durable::votes::writer::VoteWriter;

/// The parts of the WAL that are notified of work, each with the task whose notifications it gets. The
/// background sync has its own timer.
const PARTS: [(WalTask, WalTask, Work); 5] = [
    (WalTask::Writer, WalTask::Writer, Work::WalWrite),
    (WalTask::Syncer, WalTask::Syncer, Work::WalSync),
    (WalTask::Sealer, WalTask::Housekeeper, Work::WalHousekeeping),
    (WalTask::Preparer, WalTask::Housekeeper, Work::WalHousekeeping),
    (WalTask::Flusher, WalTask::Housekeeper, Work::WalHousekeeping),
];

/// Runs `task` only while its simulated process is not paused.
pub fn while_running<F: Future + Unpin>(
    stepper: Arc<dyn Stepper>,
    mut task: F,
) -> impl Future<Output = F::Output> {
    poll_fn(move |context| {
        ready!(stepper.poll_running(context));
        Pin::new(&mut task).poll(context)
    })
}

pub(super) fn open_wal(
    env: &Env,
    stepper: &Arc<dyn Stepper>,
    disk: Arc<dyn Disk>,
    mut options: WalOptions,
) -> Result<(Wal, Recovered), OpenError> {
    stepper.tune_wal(&mut options);
    let notifiers: [Arc<Notify>; PARTS.len()] = Default::default();
    let background_sync = Duration::from_millis(options.background_sync_ms.max(1));
    options.on_work = Some(Arc::new({
        let notifiers = notifiers.clone();
        move |part| {
            for (notifier, _) in notifiers.iter().zip(PARTS).filter(|(_, (_, told, _))| *told == part) {
                notifier.notify_one();
            }
        }
    }));
    let (wal, recovered) = Wal::open_stepped(disk, options)?;
    for (notifier, (part, _, work)) in notifiers.into_iter().zip(PARTS) {
        let wal = wal.clone();
        let step = move || {
            let is_writer = part == WalTask::Writer;
            let delay = || is_writer.then(|| wal.throttle_delay(Instant::now().into_std())).flatten();
            // The event loop of a real node makes the quick writes.
            let has_worked = (is_writer && wal.write_queued()) || wal.step(part);
            has_worked.then(|| delay().unwrap_or_default())
        };
        env.spawn(step_when_notified(env.clone(), notifier, Arc::clone(stepper), work, step));
    }
    env.spawn(sync_in_background(env.clone(), wal.clone(), background_sync));
    Ok((wal, recovered))
}

pub(super) fn start_votes(env: &Env, stepper: &Arc<dyn Stepper>, store: VoteStore) -> Arc<VoteWriter> {
    let notifier = Arc::new(Notify::new());
    let notified = Arc::clone(&notifier);
    let writer = Arc::new(VoteWriter::stepped(store, move || notified.notify_one()));
    let stepped = Arc::clone(&writer);
    let step = move || stepped.step().then_some(Duration::ZERO);
    let writing = step_when_notified(env.clone(), notifier, Arc::clone(stepper), Work::Votes, step);
    env.start_job(Job::VoteWriter, writing);
    writer
}

/// `step` returns how long to wait after it, or `None` if there was no work.
async fn step_when_notified(
    env: Env,
    notifier: Arc<Notify>,
    stepper: Arc<dyn Stepper>,
    work: Work,
    step: impl Fn() -> Option<Duration>,
) {
    loop {
        notifier.notified().await;
        loop {
            let pause = stepper.pause_before(work);
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            wait_for_disk(&env, work).await;
            let Some(delay) = step() else { break };
            if !delay.is_zero() {
                tokio::time::sleep(delay + stepper.pause_before(Work::WalThrottle)).await;
            }
        }
    }
}

async fn sync_in_background(env: Env, wal: Wal, every: Duration) {
    let mut clock = tokio::time::interval(every);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        clock.tick().await;
        wait_for_disk(&env, Work::WalSync).await;
        wal.step(WalTask::BackgroundSync);
    }
}

/// Waits while a sick disk holds up this work. To the node, that is an operation under way.
pub(super) async fn wait_for_disk(env: &Env, work: Work) {
    let Some(stepper) = &env.stepper else { return };
    let holds_up = |waited| {
        stepper.holds_up(work, waited) || env.dir.as_ref().is_some_and(|it| stepper.holds_up_dir(it))
    };
    if !holds_up(Duration::ZERO) {
        return;
    }
    let operation = match work {
        Work::Blocking => Operation::Read,
        Work::WalWrite => Operation::Write,
        _ => Operation::Sync,
    };
    let (_pending, begun) = (env.disk_meter.begin(operation, 0), Instant::now());
    while holds_up(begun.elapsed()) {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}
