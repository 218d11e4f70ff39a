//! One fetch of a member: takes records from its queues, or waits for some without locks and memory.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use helix_platform::budget::{Budget, Permit};
use helix_raft::planted;
use kafka_protocol::ResponseError;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until, timeout};

use super::reader::{Delivery, Reader};
use super::window::Demand;
use crate::coordinator::groups::consumer::member::Partition;

/// The least memory with which a fetch reads.
const SMALL_BYTES: usize = 64 << 10;
/// How long a fetch waits for memory, and for a leadership to be confirmed.
const PATIENCE: Duration = Duration::from_secs(5);

/// A partition of a fetch.
pub struct Source {
    pub partition: Partition,
    pub outcome: Result<Delivery, ResponseError>,
    reader: Arc<Reader>,
    /// No other leader had taken over when the request arrived. It might have confirmed the same records.
    is_confirmed: bool,
    has_woken: bool,
}

impl Source {
    pub fn new(partition: Partition, reader: Arc<Reader>, is_confirmed: bool) -> Self {
        Self { partition, outcome: Ok(Delivery::default()), reader, is_confirmed, has_woken: false }
    }

    async fn confirm(&mut self) {
        let queue = &self.reader.queue;
        let confirming = queue.broker.confirm_leadership(queue.view.group, queue.leader_epoch);
        self.is_confirmed = planted("old-leader-delivers") || timeout(PATIENCE, confirming).await == Ok(true);
        if !self.is_confirmed {
            self.outcome = Err(ResponseError::NotLeaderOrFollower);
        }
    }
}

pub struct Fetch {
    pub sources: Vec<Source>,
    pub demand: Demand,
    pub max_bytes: usize,
    pub until: Instant,
    pub budget: Budget,
}

impl Fetch {
    /// Sets the outcomes of the sources. Returns the memory of their records.
    ///
    /// `check_rights` fails the sources that the member may no longer read. It runs before each attempt, so
    /// that their records stay free for others, and at the end, because an attempt may wait too.
    pub async fn run(
        &mut self,
        interrupted: impl Future<Output = ()>,
        check_rights: impl Fn(&mut [Source]),
    ) -> Option<Permit> {
        let (mut interrupted, woken) = (std::pin::pin!(interrupted), Arc::new(Notify::new()));
        let permit = loop {
            check_rights(&mut self.sources);
            let permit = self.take().await;
            if permit.is_some() || self.sources.iter().any(|it| it.outcome.is_err()) {
                break permit;
            }
            self.sources.iter().for_each(|it| it.reader.wait(&woken));
            // Aborted records may go on for gigabytes.
            tokio::task::consume_budget().await;
            let is_over = tokio::select! {
                biased;
                () = &mut interrupted => true,
                () = sleep_until(self.until) => true,
                () = woken.notified() => false,
            };
            self.sources.iter_mut().for_each(|it| it.has_woken |= it.reader.stop_waiting(&woken));
            if is_over {
                break None;
            }
        };
        check_rights(&mut self.sources);
        // The records that this fetch has left go to the next one.
        self.sources.iter().filter(|it| it.has_woken).for_each(|it| it.reader.queue.update(|_| ()));
        permit
    }

    /// Waits for the first source with records, if only the store has those. Otherwise it would lose its
    /// turn.
    pub async fn load_history(&self, longest: Duration) {
        let first = self.sources.iter().find_map(|it| Some((&it.reader.queue, it.reader.offer().ok()??)));
        if let Some((queue, offsets)) = first {
            queue
                .broker
                .tier()
                .load(vec![(&queue.view, offsets.start.max(queue.view.log_start()))], longest)
                .await;
        }
    }

    /// Confirms and returns the first sources that have enough records together.
    pub async fn prepare(&mut self) -> Vec<&mut Source> {
        let (mut ready, mut missing) = (Vec::new(), self.demand.records);
        for source in self.sources.iter_mut().filter(|it| it.outcome.is_ok()) {
            match source.reader.offer() {
                Ok(None) => {}
                Ok(Some(offsets)) => {
                    missing -= offsets.end - offsets.start;
                    ready.push(source);
                }
                Err(error) => source.outcome = Err(error),
            }
            if missing <= 0 {
                break;
            }
        }
        let confirming: Vec<_> =
            ready.iter_mut().filter(|it| !it.is_confirmed).map(|it| it.confirm()).collect();
        join_all(confirming).await;
        ready.retain(|it| it.is_confirmed);
        ready
    }

    /// `None` if it has got no records.
    async fn take(&mut self) -> Option<Permit> {
        let (mut demand, max_bytes, budget) = (self.demand, self.max_bytes, self.budget.clone());
        let ready = Some(self.prepare().await).filter(|it| !it.is_empty())?;
        let (least_bytes, mut bytes) = (max_bytes.min(SMALL_BYTES), 0);
        let mut permit = match budget.try_share(least_bytes, max_bytes) {
            Some(permit) => permit,
            None => timeout(PATIENCE, budget.acquire(least_bytes)).await.ok()?,
        };
        for source in ready {
            source.outcome = source.reader.take(demand, permit.amount() - bytes, bytes == 0).await;
            let Ok(Delivery { records, acquired }) = &source.outcome else { continue };
            source.has_woken &= acquired.is_empty();
            bytes += records.bytes;
            demand.records -= acquired.iter().map(|(it, _)| it.end - it.start).sum::<i64>();
            if demand.records <= 0 || bytes >= permit.amount() || !source.reader.takes_more() {
                break;
            }
        }
        permit.resize(bytes);
        (bytes > 0).then_some(permit)
    }
}
