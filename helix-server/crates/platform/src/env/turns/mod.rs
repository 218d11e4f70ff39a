//! Keeps other work from delaying records: requests outside the data path take turns on the workers.
//!
//! A *turn* is one poll of such work, so work that waits or yields lets other work run. Turns go round the
//! clients. They leave one worker free, and rest while the node is saturated (`share.rs`).

mod share;

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, Hash, RandomState};
use std::panic::resume_unwind;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::Instant;

use self::share::Share;
use super::{Env, Task};
use crate::cpu_time::process_cpu_time;

/// The turns of one node.
#[derive(Debug, Clone)]
pub struct Turns {
    env: Env,
    state: Arc<Mutex<State>>,
    /// Clients choose their names, so they must not be able to find one with the key of another.
    keys: RandomState,
}

/// All work with one key counts as that of one client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ClientKey(u64);

#[derive(Debug)]
struct State {
    /// How many more turns may begin now.
    free: usize,
    /// The clients with waiting work, the next one first.
    round: VecDeque<ClientKey>,
    waiting: HashMap<ClientKey, VecDeque<oneshot::Sender<Turn>>>,
    share: Share,
}

/// The right to run. It passes on when it is dropped.
#[derive(Debug)]
struct Turn(Option<Arc<Mutex<State>>>);

/// Ends a task when its caller is dropped.
struct Awaited<T>(Task<T>);

impl Turns {
    /// The turns on the current runtime.
    pub fn new(env: Env) -> Self {
        let workers = Handle::current().metrics().num_workers();
        let state = State {
            free: (workers - 1).max(1),
            round: VecDeque::new(),
            waiting: HashMap::new(),
            share: Share::new(workers),
        };
        Self { env, state: Arc::new(Mutex::new(state)), keys: RandomState::new() }
    }

    pub fn key(&self, client: impl Hash) -> ClientKey {
        ClientKey(self.keys.hash_one(client))
    }

    /// Runs `work` in the client's turns. `None` if the node stops first.
    ///
    /// The work gets a task of its own. In the caller's, it could get a turn while the caller doesn't poll it,
    /// and so stop all others.
    pub async fn run<T: Send + 'static>(
        &self,
        client: ClientKey,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let mut task = Awaited(self.env.spawn(in_turns(Arc::clone(&self.state), client, work)));
        match (&mut task.0).await {
            Ok(output) => Some(output),
            Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
            Err(_) => None,
        }
    }
}

async fn in_turns<T>(state: Arc<Mutex<State>>, client: ClientKey, work: impl Future<Output = T>) -> T {
    let mut work = pin!(work);
    loop {
        let turn = next_turn(&state, client).await;
        let begun = Instant::now();
        let polled = futures_util::poll!(&mut work);
        state.lock().share.count(begun, Instant::now(), process_cpu_time);
        drop(turn);
        match polled {
            Poll::Ready(output) => return output,
            Poll::Pending => futures_util::pending!(),
        }
    }
}

async fn next_turn(state: &Arc<Mutex<State>>, client: ClientKey) -> Turn {
    let place = state.lock().take_or_queue(client);
    let turn = match place {
        Some(place) => place.await.expect("waiting work leaves its queue only for a turn"),
        None => Turn(Some(Arc::clone(state))),
    };
    let rest = state.lock().share.rests_until(Instant::now());
    match rest {
        Some(until) => tokio::time::sleep_until(until).await,
        // The worker first runs its other tasks, and looks at its timers.
        None => tokio::task::yield_now().await,
    }
    turn
}

impl State {
    /// `None` if the turn can begin at once.
    fn take_or_queue(&mut self, client: ClientKey) -> Option<oneshot::Receiver<Turn>> {
        if self.free > 0 {
            self.free -= 1;
            return None;
        }
        let (sender, place) = oneshot::channel();
        let queue = self.waiting.entry(client).or_default();
        if queue.is_empty() {
            self.round.push_back(client);
        }
        queue.push_back(sender);
        Some(place)
    }

    /// A turn has ended. Returns who gets the next one.
    fn end_turn(&mut self) -> Option<oneshot::Sender<Turn>> {
        let Some(client) = self.round.pop_front() else {
            self.free += 1;
            return None;
        };
        let queue = self.waiting.get_mut(&client).expect("each client of the round has waiting work");
        let next = queue.pop_front();
        if queue.is_empty() {
            self.waiting.remove(&client);
        } else {
            self.round.push_back(client);
        }
        next
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let Some(state) = self.0.take() else { return };
        loop {
            let next = state.lock().end_turn();
            match next.map(|it| it.send(Self(Some(Arc::clone(&state))))) {
                // That work has been dropped. This loop goes on, so that many of them don't fill the stack.
                Some(Err(mut unused)) => unused.0 = None,
                Some(Ok(())) | None => return,
            }
        }
    }
}

impl<T> Drop for Awaited<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[cfg(test)]
mod tests {
    use std::panic::AssertUnwindSafe;

    use futures_util::future::join_all;
    use futures_util::{FutureExt, poll};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_client_does_not_wait_for_all_requests_of_another() {
        let (turns, order) = (Turns::new(Env::real()), Arc::new(Mutex::new(String::new())));
        let requests = "aaaaabb".chars().map(|client| {
            let order = Arc::clone(&order);
            turns.run(turns.key(client), async move { order.lock().push(client) })
        });
        join_all(requests).await;
        assert_eq!(*order.lock(), "aababaa");
    }

    #[tokio::test(start_paused = true)]
    async fn work_that_waits_is_not_polled_is_dropped_or_panics_stops_no_other() {
        let turns = Turns::new(Env::real());
        let (client, (sender, receiver)) = (turns.key(1), oneshot::channel());
        let mut waiting = pin!(turns.run(client, receiver));
        let mut unpolled = pin!(turns.run(client, async {}));
        let mut dropped = Box::pin(turns.run(client, async {}));
        assert!(poll!(&mut waiting).is_pending() && poll!(&mut unpolled).is_pending());
        assert!(poll!(&mut dropped).is_pending());
        tokio::task::yield_now().await;
        drop(dropped);
        let panicking = AssertUnwindSafe(turns.run::<()>(client, async { panic!("a bug") }));
        assert!(panicking.catch_unwind().await.is_err());
        assert_eq!(turns.run(client, async { sender.send(7) }).await, Some(Ok(())));
        assert_eq!(waiting.await, Some(Ok(7)));
        assert_eq!(turns.state.lock().free, 1);
    }
}
