//! The loop with its real threads. A busy machine can make the standby take over at any time, so the tests
//! repeat what the loop refuses or passes on.

use std::sync::mpsc;

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use super::*;
use crate::env::Env;

const DEADLINE: Duration = Duration::from_secs(60);
const TURN: Cost = Cost::Turn { last: Duration::ZERO };

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Seen {
    Ran(u8),
    PassedOn(u8),
}

/// Reports what becomes of it. With a `gate`, it then blocks until the gate's sender is dropped.
struct Probe {
    number: u8,
    seen: UnboundedSender<Seen>,
    gate: Option<Mutex<mpsc::Receiver<()>>>,
}

impl Step for Probe {
    fn run(self: Arc<Self>) {
        self.seen.send(Seen::Ran(self.number)).unwrap();
        if let Some(gate) = &self.gate {
            gate.lock().recv().unwrap_err();
        }
    }

    fn pass_on(self: Arc<Self>) {
        self.seen.send(Seen::PassedOn(self.number)).unwrap();
    }
}

struct Bench {
    event_loop: EventLoop,
    sender: UnboundedSender<Seen>,
    seen: UnboundedReceiver<Seen>,
}

impl Bench {
    fn new() -> Self {
        let (sender, seen) = unbounded_channel();
        Self { event_loop: EventLoop::start(Handle::current(), || ()).unwrap(), sender, seen }
    }

    fn probe(&self, number: u8, gate: Option<mpsc::Receiver<()>>) -> Arc<Probe> {
        Arc::new(Probe { number, seen: self.sender.clone(), gate: gate.map(Mutex::new) })
    }

    /// Offers two steps at once, as two ready sockets would. Returns what becomes of them, unless the loop
    /// refuses them.
    async fn offer(&mut self, steps: &[Arc<Probe>; 2]) -> Option<[Seen; 2]> {
        let steps = steps.clone();
        let offering = self.event_loop.reactor().spawn(async move { steps.iter().all(|it| offer(it, TURN)) });
        let outcome = async {
            offering.await.unwrap().then_some(())?;
            Some([self.seen.recv().await?, self.seen.recv().await?])
        };
        tokio::time::timeout(DEADLINE, outcome).await.expect("the loop is stuck")
    }

    async fn offer_until(&mut self, steps: &[Arc<Probe>; 2], expected: [Seen; 2]) {
        let repeating = async { while self.offer(steps).await != Some(expected) {} };
        tokio::time::timeout(DEADLINE, repeating).await.expect("the steps never end as expected");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn only_the_loop_queues_steps_and_it_runs_them_in_order() {
    let mut bench = Bench::new();
    let steps = [1, 2].map(|number| bench.probe(number, None));
    bench.offer_until(&steps, [Seen::Ran(1), Seen::Ran(2)]).await;
    assert!(!offer(&steps[0], TURN));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_blocked_step_stops_neither_the_sockets_nor_the_steps_after_it() {
    let mut bench = Bench::new();
    let quick = [2, 3].map(|number| bench.probe(number, None));
    // Each of the two threads blocks once.
    for _ in 0..2 {
        let (hang, gate) = mpsc::channel();
        let steps = [bench.probe(1, Some(gate)), Arc::clone(&quick[0])];
        bench.offer_until(&steps, [Seen::Ran(1), Seen::PassedOn(2)]).await;
        assert_eq!(bench.offer(&quick).await, None, "nobody would watch these steps");
        drop(hang);
        bench.offer_until(&quick, [Seen::Ran(2), Seen::Ran(3)]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn a_task_that_the_loop_wakes_runs_there_and_spawns_on_the_workers() {
    let env = Env::real().with_event_loop(|| ()).unwrap();
    let thread_name = || std::thread::current().name().map(str::to_owned);
    let (own, (sender, spawned_on)) = (env.clone(), tokio::sync::oneshot::channel());
    env.spawn(env.relayed(async move {
        while thread_name().as_deref() != Some(THREAD_NAME) {
            own.sleep_until(Instant::now() + Duration::from_millis(1)).await;
        }
        sender.send(own.spawn(async move { thread_name() }).await.unwrap()).unwrap();
    }));
    let spawned_on = tokio::time::timeout(DEADLINE, spawned_on).await.unwrap().unwrap();
    assert_ne!(spawned_on.as_deref(), Some(THREAD_NAME));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_can_leave_the_loop_before_long_work() {
    let env = Env::real().with_event_loop(|| ()).unwrap();
    let own = env.clone();
    let task = env.spawn(env.relayed(async move {
        while !is_current_thread() {
            own.sleep_until(Instant::now() + Duration::from_millis(1)).await;
        }
        crate::env::relay::leave_event_loop().await;
        assert!(!is_current_thread());
    }));
    tokio::time::timeout(DEADLINE, task).await.unwrap().unwrap();
}

/// Uses a core for half a millisecond, unless it is passed on.
struct Busy(UnboundedSender<Seen>);

impl Step for Busy {
    fn run(self: Arc<Self>) {
        let end = cpu_time() + Duration::from_micros(500);
        while cpu_time() < end {}
        self.0.send(Seen::Ran(0)).unwrap();
    }

    fn pass_on(self: Arc<Self>) {
        self.0.send(Seen::PassedOn(0)).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_rest_of_a_burst_is_passed_on() {
    let mut bench = Bench::new();
    // On a busy machine, the loop's thread may not get a whole core at first.
    let repeating = async {
        loop {
            let step = Arc::new(Busy(bench.sender.clone()));
            let burst = async move { (0..200).filter(|_| offer(&step, TURN)).count() };
            let mut last = None;
            for _ in 0..bench.event_loop.reactor().spawn(burst).await.unwrap() {
                last = bench.seen.recv().await;
            }
            if last == Some(Seen::PassedOn(0)) {
                return;
            }
        }
    };
    tokio::time::timeout(DEADLINE, repeating).await.expect("the loop runs all of each burst");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn the_threads_end_with_the_loop() {
    let event_loop = EventLoop::start(Handle::current(), || ()).unwrap();
    // The last of the threads drops the reactor, and so this task.
    let task = event_loop.reactor().spawn(std::future::pending::<()>());
    drop(event_loop);
    assert!(tokio::time::timeout(DEADLINE, task).await.unwrap().unwrap_err().is_cancelled());
}
