//! Runs `phase.rs` with loom's atomics, through the interleavings of threads that wake and poll one task.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use loom::cell::Cell;
use loom::sync::atomic::{AtomicBool, AtomicU8};

#[allow(clippy::duplicate_mod)] // This copy takes loom's `AtomicU8` from here.
#[path = "phase.rs"]
mod phase;

use self::phase::{AfterTurn, Phase};

/// A task that receives one message from each sender. Loom's threads share one real thread, so `Rc` is
/// enough.
struct Task {
    phase: Phase,
    /// Whether each sender has sent its message. Accesses are relaxed, so only the phase makes them visible.
    sent: Vec<AtomicBool>,
    /// The number of messages that the last turn saw. Loom fails if two turns access this cell at once.
    received: Cell<usize>,
    /// The task ends once it has seen this many messages.
    ends_at: usize,
    reported_ends: Cell<usize>,
}

impl Task {
    fn new(senders: usize, ends_at: usize) -> Rc<Self> {
        Rc::new(Self {
            phase: Phase::woken(),
            sent: (0..senders).map(|_| AtomicBool::new(false)).collect(),
            received: Cell::new(0),
            ends_at,
            reported_ends: Cell::new(0),
        })
    }

    /// Returns whether the task is still pending.
    fn poll(&self) -> bool {
        assert!(self.received.get() < self.ends_at, "a task was polled after its end");
        let received = self.sent.iter().filter(|it| it.load(Ordering::Relaxed)).count();
        self.received.set(received);
        received < self.ends_at
    }

    /// Offers the task a turn on this thread, and another one whenever the phase asks to schedule the task.
    fn run(&self) {
        loop {
            match self.phase.take_turn(|| self.poll()) {
                AfterTurn::Nothing => return,
                AfterTurn::Schedule => {}
                AfterTurn::ReportEnd => return self.reported_ends.set(self.reported_ends.get() + 1),
            }
        }
    }

    fn send(&self, sender: usize) {
        self.sent[sender].store(true, Ordering::Relaxed);
        if self.phase.wake() {
            self.run();
        }
    }
}

/// Gives each sender a thread, and offers the task one turn on this thread meanwhile.
fn race(task: &Rc<Task>) {
    let spawn = |sender| {
        let task = Rc::clone(task);
        loom::thread::spawn(move || task.send(sender))
    };
    let senders = Vec::from_iter((0..task.sent.len()).map(spawn));
    task.run();
    for sender in senders {
        sender.join().unwrap();
    }
}

#[test]
fn no_wake_up_is_lost_around_the_first_turn() {
    loom::model(|| {
        let task = Task::new(2, usize::MAX);
        race(&task);
        assert_eq!(task.received.get(), 2, "a wake-up was lost");
        assert!(!task.phase.has_ended());
    });
}

/// Tokio may poll a task at any time, and so take the turn that another thread has scheduled.
#[test]
fn no_wake_up_is_lost_to_a_spurious_poll() {
    loom::model(|| {
        let task = Task::new(2, usize::MAX);
        task.run();
        race(&task);
        assert_eq!(task.received.get(), 2, "a wake-up was lost");
    });
}

#[test]
fn a_task_ends_once_whatever_wakes_it_later() {
    loom::model(|| {
        let task = Task::new(2, 1);
        race(&task);
        assert_eq!(task.reported_ends.get(), 1);
        assert!(task.phase.has_ended());
    });
}
