//! Compiles and matches the patterns of clients, on at most two threads that serve no requests.
//!
//! A search first gets a little time in one lane. If that is not enough, it starts again in the other, so
//! ordinary patterns never wait for the long runs of costly ones. In each lane, users take turns.

use std::sync::Arc;
use std::time::Duration;

use helix_kafka::pattern::{Expression, PatternError, Search};
use helix_platform::budget::Budget;
use helix_platform::cpu_time::cpu_time;
use helix_platform::env::Env;
use helix_platform::log_limit::LogLimit;
use tokio::sync::oneshot;

use super::groups::consumer::call::{Matched, Matching};

/// The CPU time of one search in each lane.
const LANES: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(2)];
/// Users are hashed to this many queues in each lane.
const QUEUES: usize = 16;
/// What the searches in one queue may hold, and the least that each counts.
const QUEUE_BYTES: usize = 1 << 20;
const SEARCH_BYTES: usize = 2 << 10;
/// A request waits this long for its search. Clients give up after 30 s.
const PATIENCE: Duration = Duration::from_secs(10);

pub struct Matcher {
    env: Env,
    lanes: [Lane; 2],
    failures: LogLimit,
}

struct Lane {
    cpu_time: Duration,
    thread: Budget,
    queues: [Queue; QUEUES],
}

struct Queue {
    bytes: Budget,
    /// Only its holder waits for the thread.
    front: Budget,
}

impl Matcher {
    pub fn new(env: Env) -> Self {
        let queue = |_| Queue { bytes: Budget::new(QUEUE_BYTES), front: Budget::new(1) };
        let lane = |cpu_time| Lane { cpu_time, thread: Budget::new(1), queues: std::array::from_fn(queue) };
        Self { env, lanes: LANES.map(lane), failures: LogLimit::default() }
    }

    /// Runs `select` for a user whose request holds `held_bytes` meanwhile. Dropping the future ends the
    /// work.
    pub async fn run<T: Send + 'static>(
        &self,
        user: &str,
        held_bytes: usize,
        expression: Arc<Expression>,
        select: impl Fn(&mut Search<'_>) -> Result<T, PatternError> + Send + Sync + 'static,
    ) -> Result<T, PatternError> {
        let work = Arc::new((expression, select));
        let attempts = async {
            for lane in &self.lanes {
                let queue = &lane.queues[crc32fast::hash(user.as_bytes()) as usize % QUEUES];
                let bytes = SEARCH_BYTES + held_bytes + work.0.bytes();
                let _held = queue.bytes.try_acquire(bytes).ok_or(PatternError::Busy)?;
                let turn = (queue.front.acquire(1).await, lane.thread.acquire(1).await);
                let (work, allowed, (sender, result)) =
                    (Arc::clone(&work), lane.cpu_time, oneshot::channel());
                self.env.spawn_blocking(move || {
                    let (_turn, (expression, select), until) = (turn, &*work, cpu_time() + allowed);
                    // The searches of the simulation are too short to ask.
                    let mut goes_on = || !sender.is_closed() && cpu_time() < until;
                    let selected = expression.search(&mut goes_on).and_then(|mut search| select(&mut search));
                    drop(sender.send(selected));
                });
                match result.await.unwrap_or(Err(PatternError::Busy)) {
                    Err(PatternError::TooSlow) => {}
                    result => return result,
                }
            }
            Err(PatternError::TooSlow)
        };
        let result = tokio::time::timeout(PATIENCE, attempts).await.unwrap_or(Err(PatternError::Busy));
        if let Err(error) = &result
            && let Some(suppressed) = self.failures.admit()
        {
            tracing::warn!(user, %error, suppressed, "cannot match a client's pattern");
        }
        result
    }

    /// Finds the topics of a subscription.
    pub async fn topics(&self, matching: Matching, held_bytes: usize) -> Matched {
        let (expression, copy) = (Arc::clone(&matching.expression), matching.clone());
        let held_bytes = held_bytes + 2 * (matching.group.len() + matching.pattern.text.len());
        let topics = self
            .run(&matching.pattern.principal, held_bytes, expression, move |search| copy.select(search))
            .await;
        Matched { matching, topics }
    }

    /// The same in a task that ends with the future. A busy coordinator polls no futures, and must not keep a
    /// turn meanwhile.
    pub(super) async fn topics_in_task(self: Arc<Self>, matching: Matching) -> Matched {
        let (matcher, copy, (mut sender, matched)) =
            (Arc::clone(&self), matching.clone(), oneshot::channel());
        self.env.spawn(async move {
            tokio::select! {
                biased;
                () = sender.closed() => {}
                matched = matcher.topics(copy, 0) => drop(sender.send(matched)),
            }
        });
        matched.await.unwrap_or(Matched { matching, topics: Err(PatternError::Busy) })
    }
}

#[cfg(test)]
mod tests {
    use helix_kafka::pattern::Alphabet;
    use tokio::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn an_endless_search_lets_others_pass_and_ends_with_its_caller() {
        let mut matcher = Matcher::new(Env::real());
        matcher.lanes[1].cpu_time = Duration::from_secs(1 << 30);
        let expression = || Arc::new(Expression::new("a", Alphabet::Ascii));
        let (started, mut starts) = mpsc::channel(2);
        let endless = matcher.run::<()>("user", 0, expression(), move |search| {
            started.try_send(()).unwrap();
            loop {
                search.selects("a", |_| true)?;
            }
        });
        let other = async {
            assert_eq!([starts.recv().await, starts.recv().await], [Some(()); 2]);
            matcher.run("user", 0, expression(), |search| search.selects("a", |_| true)).await
        };
        tokio::select! {
            biased;
            result = endless => panic!("{result:?}"),
            result = other => assert_eq!(result, Ok(true)),
        }
        assert_eq!(starts.recv().await, None);
    }
}
