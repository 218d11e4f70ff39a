//! Runs the tasks of the data path to completion: one that wakes another also runs it, once its own turn
//! ends.
//!
//! A record passes several tasks, each for a few microseconds. Tokio would wake a second thread for many of
//! these steps, which costs more than they do. The [event loop](super::event_loop) decides which of the tasks
//! that it wakes it runs itself. On tokio's workers, only short turns follow each other, so that load spreads
//! over the cores. Whatever other tasks or threads wake, such as those of the heartbeats and the WAL, is left
//! to tokio.

mod phase;

use std::cell::RefCell;
use std::collections::VecDeque;
use std::marker::PhantomData;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, AtomicU32, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;
use tokio::time::Instant;

use self::phase::{AfterTurn, Phase};
use super::event_loop::{self, Cost, Step};

/// On a worker, a task whose turn takes longer than this runs its next turn on its own.
const SHORT_TURN: Duration = Duration::from_micros(250);
/// The most turns of woken tasks that follow one turn.
const MAX_TURNS: usize = 8;

thread_local!(static ROUND: RefCell<Round> = RefCell::default());

#[derive(Default)]
struct Round {
    /// Tells apart the nodes of a simulation.
    node: usize,
    /// How many more woken tasks may join this round; 0 outside of a round.
    turns_left: usize,
    woken: VecDeque<Arc<Runner>>,
    /// While a [`Gathering`] lasts: the woken tasks that are left to tokio.
    gathered: Option<Vec<Arc<Runner>>>,
    /// The current task has called [`leave_event_loop`].
    is_leaving: bool,
}

struct Runner {
    node: usize,
    state: Mutex<State>,
    phase: Phase,
    last_turn_us: AtomicU32,
    /// Wakes the tokio task that owns this runner.
    own: AtomicWaker,
}

enum State {
    Running(BoxFuture<'static, ()>),
    Ended(std::thread::Result<()>),
}

/// Leaves the tasks that the current turn wakes to tokio. A task calls this before long work, so that the
/// woken tasks don't wait for that work.
pub fn release() {
    let woken = ROUND.with_borrow_mut(|round| {
        round.turns_left = 0;
        std::mem::take(&mut round.woken)
    });
    for runner in woken {
        runner.own.wake();
    }
}

/// Continues the current task on a worker, if the event loop runs it. A task calls this before work that may
/// be long, so that the sockets don't wait for that work.
pub async fn leave_event_loop() {
    if event_loop::is_current_thread() {
        ROUND.with_borrow_mut(|round| round.is_leaving = true);
        tokio::task::yield_now().await;
    }
}

/// A guard that holds back the tasks that this thread leaves to tokio. Another thread would else take the
/// first of many messages alone, and spend a round and a system call on it. Never hold it across an `await`.
pub struct Gathering(PhantomData<*const ()>);

impl Gathering {
    pub fn begin() -> Self {
        ROUND.with_borrow_mut(|round| _ = round.gathered.get_or_insert_default());
        Self(PhantomData)
    }
}

impl Drop for Gathering {
    fn drop(&mut self) {
        for runner in ROUND.with_borrow_mut(|round| round.gathered.take()).into_iter().flatten() {
            runner.own.wake();
        }
    }
}

/// A task that runs in the relay. The task ends, panics and is dropped like the future that it wraps.
pub struct Relayed(Arc<Runner>);

impl Relayed {
    pub(super) fn new(node: usize, task: BoxFuture<'static, ()>) -> Self {
        let (state, own) = (Mutex::new(State::Running(task)), AtomicWaker::new());
        let last_turn_us = AtomicU32::new(u32::MAX);
        Self(Arc::new(Runner { node, state, own, phase: Phase::woken(), last_turn_us }))
    }
}

impl Future for Relayed {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let runner = &self.0;
        runner.own.register(context.waker());
        let turns = if runner.last_turn() < SHORT_TURN { MAX_TURNS } else { 0 };
        ROUND.with_borrow_mut(|round| (round.node, round.turns_left) = (runner.node, turns));
        let mut is_quick = runner.take_turn();
        while let Some(next) = ROUND.with_borrow_mut(|round| round.woken.pop_front()) {
            if is_quick {
                is_quick = next.take_turn();
            } else {
                next.own.wake();
            }
        }
        ROUND.with_borrow_mut(|round| round.turns_left = 0);
        if !runner.phase.has_ended() {
            return Poll::Pending;
        }
        match runner.take_state() {
            State::Ended(Err(panic)) => resume_unwind(panic),
            _ => Poll::Ready(()),
        }
    }
}

impl Drop for Relayed {
    fn drop(&mut self) {
        // Wakers may keep the runner alive, so the future is dropped here.
        drop(self.0.take_state());
    }
}

impl Runner {
    fn last_turn(&self) -> Duration {
        Duration::from_micros(self.last_turn_us.load(Ordering::Relaxed).into())
    }

    fn take_state(&self) -> State {
        std::mem::replace(&mut self.state.lock(), State::Ended(Ok(())))
    }

    /// Polls the task if it is woken and no other thread polls it. Returns `false` after a long turn.
    fn take_turn(self: &Arc<Self>) -> bool {
        let mut is_quick = true;
        let after_turn = self.phase.take_turn(|| {
            let begun = Instant::now();
            let is_pending = self.poll_task();
            let is_leaving = ROUND.with_borrow_mut(|round| std::mem::take(&mut round.is_leaving));
            let took = if is_leaving { Duration::MAX } else { begun.elapsed() };
            is_quick = took < SHORT_TURN;
            self.last_turn_us.store(took.as_micros().try_into().unwrap_or(u32::MAX), Ordering::Relaxed);
            is_pending
        });
        match after_turn {
            AfterTurn::Nothing => {}
            AfterTurn::Schedule => self.schedule(),
            AfterTurn::ReportEnd => self.own.wake(),
        }
        is_quick
    }

    /// Returns whether the task is still pending.
    fn poll_task(self: &Arc<Self>) -> bool {
        let (waker, mut state) = (Waker::from(Arc::clone(self)), self.state.lock());
        let State::Running(task) = &mut *state else { return false };
        match catch_unwind(AssertUnwindSafe(|| task.as_mut().poll(&mut Context::from_waker(&waker)))) {
            Ok(Poll::Pending) => return true,
            ended => *state = State::Ended(ended.map(drop)),
        }
        false
    }

    fn schedule(self: &Arc<Self>) {
        let last_turn = self.last_turn();
        if event_loop::offer(self, Cost::Turn { last: last_turn }) {
            return;
        }
        let joins = |round: &RefCell<Round>| {
            let mut round = round.borrow_mut();
            if round.turns_left > 0 && round.node == self.node && last_turn < SHORT_TURN {
                round.turns_left -= 1;
                round.woken.push_back(Arc::clone(self));
            } else {
                round.gathered.as_mut()?.push(Arc::clone(self));
            }
            Some(())
        };
        if ROUND.try_with(joins) != Ok(Some(())) {
            self.own.wake();
        }
    }
}

impl Step for Runner {
    fn run(self: Arc<Self>) {
        self.take_turn();
    }

    fn pass_on(self: Arc<Self>) {
        self.own.wake();
    }
}

impl Wake for Runner {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.phase.wake() {
            self.schedule();
        }
    }
}

#[cfg(test)]
mod loom_tests;

#[cfg(test)]
mod tests {
    use futures_util::poll;
    use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

    use super::*;

    /// Tasks on these nodes that pass numbers on, less one.
    fn chain(nodes: &[usize]) -> (UnboundedSender<u32>, Vec<Relayed>, UnboundedReceiver<u32>) {
        let (first, mut last) = unbounded_channel::<u32>();
        let tasks = nodes.iter().map(|node| {
            let (output, next) = unbounded_channel();
            let mut input = std::mem::replace(&mut last, next);
            Relayed::new(
                *node,
                Box::pin(async move {
                    while let Some(number) = input.recv().await {
                        output.send(number.checked_sub(1).unwrap()).unwrap();
                    }
                }),
            )
        });
        (first, tasks.collect(), last)
    }

    #[tokio::test(start_paused = true)]
    async fn a_turn_is_followed_by_a_few_of_the_same_node() {
        for (nodes, expected) in [(&[1; 9][..], Some(11)), (&[1; 10], None), (&[1, 2], None)] {
            let (first, mut tasks, mut last) = chain(nodes);
            for task in &mut tasks {
                assert!(poll!(task).is_pending());
            }
            first.send(20).unwrap();
            assert!(last.is_empty(), "others only wake it");
            assert!(poll!(&mut tasks[0]).is_pending());
            assert_eq!(last.try_recv().ok(), expected);
            drop(tasks);
            assert!(first.is_closed());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_panic_ends_only_its_own_task() {
        let (first, tasks, _last) = chain(&[1, 1]);
        let mut tasks = Vec::from_iter(tasks.into_iter().map(tokio::spawn));
        tokio::task::yield_now().await;
        first.send(1).unwrap();
        assert!(tasks.remove(1).await.unwrap_err().is_panic());
        drop(first);
        tasks.remove(0).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_task_starts_once_the_gathering_ends() {
        let (first, mut tasks, last) = chain(&[1]);
        let _task = tokio::spawn(tasks.remove(0));
        tokio::task::yield_now().await;
        let gathering = Gathering::begin();
        first.send(1).unwrap();
        tokio::task::yield_now().await;
        assert!(last.is_empty());
        drop(gathering);
        tokio::task::yield_now().await;
        assert_eq!(last.len(), 1);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn no_wake_up_is_lost_between_threads() {
        let (first, tasks, mut last) = chain(&[1; 12]);
        let _tasks = Vec::from_iter(tasks.into_iter().map(tokio::spawn));
        for count in (1..5).cycle().take(2000) {
            (0..count).for_each(|number| first.send(12 + number).unwrap());
            for number in 0..count {
                assert_eq!(last.recv().await, Some(number));
            }
        }
    }
}
