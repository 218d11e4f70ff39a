//! The event loop of the data path: one thread waits for its sockets, and runs the steps that follow.
//!
//! A record passes a connection, a shard, the links to other nodes and the WAL, each for some microseconds.
//! Waking another thread costs more than such a step. So the loop runs them all, in the order in which they
//! become ready, and what arrives together is written and sent together. Once it is overloaded, it leaves the
//! steps to tokio's workers and the WAL's thread.
//!
//! A step may block, as on a disk that hangs. So a *standby* thread watches the *active* one, and takes its
//! place if a step lasts too long. Until the blocked thread returns, the loop runs no steps.

mod policy;

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::io;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::runtime::{Handle, Runtime};
use tokio::time::Instant;

pub use self::policy::Cost;
use self::policy::{Account, Policy};
use crate::cpu_time::{cpu_time, process_cpu_time};

const THREAD_NAME: &str = "helix-loop";
/// The standby looks this often at an active thread that has work.
const WATCH_INTERVAL: Duration = Duration::from_millis(20);
/// The loop looks at its sockets after steps that took this long.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
const HOUSEKEEPING_INTERVAL: Duration = Duration::from_secs(1);

/// Work that the loop may run. It must catch its panics: with one thread, the loop runs no steps.
pub trait Step: Send + Sync + 'static {
    fn run(self: Arc<Self>);

    /// Leaves the work to another thread.
    fn pass_on(self: Arc<Self>);
}

thread_local! {
    /// Set on the two threads of a loop: that loop, and the number of the thread.
    static OWN: OnceCell<(Arc<Shared>, usize)> = const { OnceCell::new() };
}

/// Queues a step, if this is the active thread of a loop that takes it. Otherwise the caller must pass it on.
#[must_use]
pub fn offer(step: &Arc<impl Step>, cost: Cost) -> bool {
    let offer = |(shared, thread): &(Arc<Shared>, usize)| shared.offer(*thread, step, cost);
    OWN.try_with(|own| own.get().is_some_and(offer)).unwrap_or(false)
}

/// Whether this is a thread of a loop.
pub(super) fn is_current_thread() -> bool {
    OWN.with(|own| own.get().is_some())
}

/// A running loop. Its threads end when this is dropped.
pub(super) struct EventLoop {
    shared: Arc<Shared>,
    reactor: Handle,
}

struct Shared {
    state: Mutex<State>,
    /// Wakes a standby that sleeps.
    work_began: Condvar,
}

struct State {
    steps: VecDeque<(Arc<dyn Step>, Cost)>,
    policy: Policy,
    /// The number of the active thread.
    active: usize,
    standby: Standby,
    /// The steps that the loop has begun.
    begun_steps: u64,
    is_in_step: bool,
    /// Ends the active thread's wait for its sockets.
    waiting: Option<Waker>,
    is_stopping: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Standby {
    Watches,
    /// The active thread has had no work for a while.
    Sleeps,
    /// The thread has yet to start, or is blocked in a step.
    Missing,
}

impl EventLoop {
    /// Starts the threads. Steps run in the context of `workers`, and spawn their tasks there.
    #[expect(clippy::disallowed_methods, reason = "this is the production side")]
    pub(super) fn start(workers: Handle, housekeeping: fn()) -> io::Result<Self> {
        let reactor = Arc::new(tokio::runtime::Builder::new_current_thread().enable_all().build()?);
        reactor.spawn(async move {
            loop {
                tokio::time::sleep(HOUSEKEEPING_INTERVAL).await;
                housekeeping();
            }
        });
        let state = State::new(Policy::new(workers.metrics().num_workers()));
        let shared = Arc::new(Shared { state: Mutex::new(state), work_began: Condvar::new() });
        let event_loop = Self { shared: Arc::clone(&shared), reactor: reactor.handle().clone() };
        let first = LoopThread { number: 0, shared, reactor, workers, housekeeping };
        for thread in [LoopThread { number: 1, ..first.clone() }, first] {
            std::thread::Builder::new().name(THREAD_NAME.to_owned()).spawn(move || thread.run())?;
        }
        Ok(event_loop)
    }

    pub(super) const fn reactor(&self) -> &Handle {
        &self.reactor
    }
}

impl Drop for EventLoop {
    fn drop(&mut self) {
        let mut state = self.shared.state.lock();
        state.is_stopping = true;
        state.end_wait();
        self.shared.work_began.notify_all();
    }
}

impl State {
    const fn new(policy: Policy) -> Self {
        Self {
            steps: VecDeque::new(),
            policy,
            active: 0,
            standby: Standby::Missing,
            begun_steps: 0,
            is_in_step: false,
            waiting: None,
            is_stopping: false,
        }
    }

    fn end_wait(&mut self) {
        if let Some(waiting) = self.waiting.take() {
            waiting.wake();
        }
    }
}

impl Shared {
    fn offer<S: Step>(&self, thread: usize, step: &Arc<S>, cost: Cost) -> bool {
        let mut state = self.state.lock();
        if state.active != thread || state.standby == Standby::Missing || state.is_stopping {
            return false;
        }
        // A loop that refuses all steps must follow its load too.
        state.end_wait();
        let accepts = state.policy.accepts(cost);
        if accepts {
            state.steps.push_back((Arc::<S>::clone(step), cost));
        }
        accepts
    }
}

/// One of the two threads of a loop.
#[derive(Clone)]
struct LoopThread {
    number: usize,
    shared: Arc<Shared>,
    /// Waits for sockets and timers. No thread holds it during a step.
    reactor: Arc<Runtime>,
    workers: Handle,
    housekeeping: fn(),
}

impl LoopThread {
    fn run(self) {
        OWN.with(|own| _ = own.get_or_init(|| (Arc::clone(&self.shared), self.number)));
        let mut state = self.shared.state.lock();
        while !state.is_stopping {
            if state.active == self.number {
                self.poll_sockets(&mut state);
                self.run_steps(&mut state);
            } else {
                self.watch(&mut state);
            }
        }
        pass_on_steps(&mut state);
    }

    /// Wakes the tasks whose sockets or timers are ready. Waits for one, unless steps are queued.
    fn poll_sockets(&self, state: &mut MutexGuard<'_, State>) {
        if !state.steps.is_empty() {
            return MutexGuard::unlocked(state, || self.reactor.block_on(tokio::task::yield_now()));
        }
        let mut has_waited = false;
        let wait = poll_fn(|context| {
            let mut state = self.shared.state.lock();
            if std::mem::replace(&mut has_waited, true) || state.is_stopping {
                return Poll::Ready(());
            }
            state.waiting = Some(context.waker().clone());
            Poll::Pending
        });
        MutexGuard::unlocked(state, || self.reactor.block_on(wait));
    }

    /// Runs steps until none is left, the sockets are due, or the standby has taken over.
    fn run_steps(&self, state: &mut MutexGuard<'_, State>) {
        let mut now = Instant::now();
        state.policy.update(now, |account| match account {
            Account::Thread => cpu_time(),
            Account::Process => process_cpu_time(),
        });
        if state.policy.is_overloaded() {
            return pass_on_steps(state);
        }
        let poll_due = now + POLL_INTERVAL;
        while now < poll_due
            && let Some((step, cost)) = state.steps.pop_front()
        {
            self.begin_step(state);
            // `block_on` gives the step tokio's budget, so that a busy socket can't keep the loop.
            MutexGuard::unlocked(state, || self.workers.block_on(async { step.run() }));
            let begun = std::mem::replace(&mut now, Instant::now());
            if cost == Cost::DiskWrite {
                state.policy.note_write(now - begun, now);
            }
            if state.active != self.number {
                return;
            }
            state.is_in_step = false;
        }
    }

    fn begin_step(&self, state: &mut State) {
        state.begun_steps += 1;
        state.is_in_step = true;
        if state.standby == Standby::Sleeps {
            state.standby = Standby::Watches;
            self.shared.work_began.notify_one();
        }
    }

    /// Watches the active thread for one interval, and takes its place if it spends all that time in a step.
    fn watch(&self, state: &mut MutexGuard<'_, State>) {
        state.standby = Standby::Watches;
        let begun_steps = state.begun_steps;
        self.shared.work_began.wait_for(state, WATCH_INTERVAL);
        if state.begun_steps != begun_steps {
            return;
        }
        if state.is_in_step {
            (state.active, state.standby, state.is_in_step) = (self.number, Standby::Missing, false);
            state.policy.note_new_thread();
            return pass_on_steps(state);
        }
        state.standby = Standby::Sleeps;
        while state.standby == Standby::Sleeps && !state.is_stopping {
            if self.shared.work_began.wait_for(state, HOUSEKEEPING_INTERVAL).timed_out() {
                MutexGuard::unlocked(state, self.housekeeping);
            }
        }
    }
}

fn pass_on_steps(state: &mut MutexGuard<'_, State>) {
    let steps = std::mem::take(&mut state.steps);
    MutexGuard::unlocked(state, || steps.into_iter().for_each(|(step, _)| step.pass_on()));
}

#[cfg(test)]
mod tests;
