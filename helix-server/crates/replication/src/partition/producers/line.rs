//! Keeps the order of the batches without idempotence that a steered producer sends over one connection.
//!
//! A leader that fails a batch fails the later ones too. A follower may reach its leader again a moment
//! later, and nothing tells a batch that was already on its way from a retry. So after a failure, the
//! connection takes no more batches of that partition. It ends when one comes, and the producer starts again
//! from its oldest.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use helix_raft::{GroupId, planted};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

/// An error waits at most this long for those of later batches.
const HOLD_TIME: Duration = Duration::from_secs(1);
/// A producer has surely seen an error after this time.
const SEEN_TIME: Duration = Duration::from_secs(30);

/// The place of a batch among those of its connection and partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Link {
    /// The number of its request.
    pub number: u64,
    /// The batch before it, if that was undecided. The leader must have appended it.
    pub after: Option<u64>,
}

/// What has become of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Appended,
    /// It has failed on its way, so that a later one could succeed.
    Failed,
    /// The partition has refused it, as that of any topic would.
    Refused,
}

/// The batches of one partition. It is forgotten when all are decided, unless one has failed.
#[derive(Debug, Default)]
struct Lane {
    last: Option<u64>,
    /// The numbers of the undecided batches, the oldest first.
    undecided: Vec<u64>,
    has_failed: bool,
    /// The number of the first batch that has failed after it had joined.
    first_failed: Option<u64>,
    /// When the response with the failure was ready.
    reported: Option<Instant>,
}

impl Lane {
    fn fail(&mut self) {
        self.has_failed = true;
        self.reported.take_if(|it| it.elapsed() >= HOLD_TIME);
    }

    fn is_blocked(&self) -> bool {
        self.has_failed && self.reported.is_none_or(|it| it.elapsed() < SEEN_TIME)
    }
}

#[derive(Debug)]
struct State {
    lanes: BTreeMap<GroupId, Lane>,
    confirmed: Instant,
    must_end: bool,
}

/// The batches of one connection.
#[derive(Debug)]
pub struct Line {
    state: Mutex<State>,
    decided: Notify,
}

impl Default for Line {
    fn default() -> Self {
        let state = State { lanes: BTreeMap::new(), confirmed: Instant::now(), must_end: false };
        Self { state: Mutex::new(state), decided: Notify::new() }
    }
}

impl Line {
    /// Adds a batch whose producer was waiting at `since`. `None` if it must be refused.
    pub fn join(self: &Arc<Self>, group: GroupId, number: u64, since: Instant) -> Option<Turn> {
        let state = &mut *self.state.lock();
        let lane = state.lanes.entry(group).or_default();
        if lane.is_blocked() && !planted("batch-overtakes-failed-one") {
            state.must_end = true;
            return None;
        }
        let link = Link { number, after: lane.last };
        *lane =
            Lane { last: Some(number), undecided: std::mem::take(&mut lane.undecided), ..Lane::default() };
        lane.undecided.push(number);
        Some(Turn { line: Arc::clone(self), group, since, link })
    }

    /// Notes a batch that has failed before it could join.
    pub fn fail(&self, group: GroupId) {
        let mut state = self.state.lock();
        state.lanes.entry(group).or_default().fail();
    }

    /// Whether the connection ends after the responses to the requests that it has read.
    pub fn must_end(&self) -> bool {
        self.state.lock().must_end
    }

    /// Waits until an error may be reported. The producer repeats that batch and goes on with new ones, so it
    /// needs the errors of the batches in between at the same time.
    pub async fn until_reportable(&self, group: GroupId) {
        loop {
            let decided = self.decided.notified();
            let Some(until) = self.report(group) else { return };
            if timeout_at(until, decided).await.is_err() {
                return;
            }
        }
    }

    /// Returns until when the error waits, if it does.
    fn report(&self, group: GroupId) -> Option<Instant> {
        let mut state = self.state.lock();
        let lane = state.lanes.get_mut(&group).filter(|it| it.has_failed)?;
        let reported = *lane.reported.get_or_insert_with(Instant::now);
        (!lane.undecided.is_empty()).then(|| reported + HOLD_TIME)
    }
}

/// An undecided batch of a [`Line`].
#[derive(Debug)]
pub struct Turn {
    line: Arc<Line>,
    group: GroupId,
    since: Instant,
    pub(crate) link: Link,
}

impl Turn {
    /// When the producer was last known to use the connection: it opened it, or sent a batch that succeeded.
    pub fn confirmed(&self) -> Instant {
        self.line.state.lock().confirmed.min(self.since)
    }

    /// Waits for the earlier batches, and tells whether one has failed. The leader may have appended it, and
    /// only its response was lost. The producer repeats it, so it must repeat this one too.
    pub async fn follows_failure(&self) -> bool {
        loop {
            let decided = self.line.decided.notified();
            if let Some(has_failed) = self.has_earlier_failed() {
                return has_failed && !planted("success-follows-lost-response");
            }
            decided.await;
        }
    }

    /// `None` while an earlier batch is undecided.
    fn has_earlier_failed(&self) -> Option<bool> {
        let state = self.line.state.lock();
        let Some(lane) = state.lanes.get(&self.group) else { return Some(false) };
        let is_earlier = |number: &u64| *number < self.link.number;
        (!lane.undecided.iter().any(is_earlier)).then(|| lane.first_failed.iter().any(is_earlier))
    }

    pub(crate) fn end(self, fate: Fate) {
        let (state, number) = (&mut *self.line.state.lock(), self.link.number);
        let Some(lane) = state.lanes.get_mut(&self.group) else { return };
        if let Some(at) = lane.undecided.iter().position(|it| *it == number) {
            lane.undecided.remove(at);
        }
        match fate {
            Fate::Appended => state.confirmed = state.confirmed.max(self.since),
            Fate::Failed => {
                lane.first_failed = Some(lane.first_failed.map_or(number, |it| it.min(number)));
                lane.fail();
            }
            Fate::Refused => {}
        }
        match lane.undecided.len() {
            0 if lane.has_failed => lane.last = None,
            0 => drop(state.lanes.remove(&self.group)),
            _ => {}
        }
        self.line.decided.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::time::advance;

    use super::*;

    const GROUP: GroupId = GroupId(7);

    fn join(line: &Arc<Line>, number: u64) -> Option<Turn> {
        line.join(GROUP, number, Instant::now())
    }

    #[test]
    fn a_batch_names_the_one_before_it_while_that_is_undecided() {
        let line = Arc::new(Line::default());
        let turns = [1, 2].map(|number| join(&line, number).unwrap());
        assert_eq!(turns.each_ref().map(|it| it.link.after), [None, Some(1)]);
        for (turn, fate) in turns.into_iter().zip([Fate::Appended, Fate::Refused]) {
            turn.end(fate);
        }
        assert_eq!(join(&line, 3).unwrap().link.after, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_failure_blocks_its_partition_until_the_producer_has_surely_seen_it() {
        let line = Arc::new(Line::default());
        join(&line, 1).unwrap().end(Fate::Failed);
        assert!(line.join(GroupId(8), 2, Instant::now()).is_some() && !line.must_end());
        advance(SEEN_TIME).await;
        assert!(join(&line, 3).is_none() && line.must_end());
        line.until_reportable(GROUP).await;
        advance(SEEN_TIME).await;
        assert_eq!(join(&line, 4).unwrap().link.after, None);
    }

    #[tokio::test(start_paused = true)]
    async fn an_error_waits_for_those_of_later_batches_but_not_for_ever() {
        let line = Arc::new(Line::default());
        let [first, second] = [1, 2].map(|number| join(&line, number).unwrap());
        first.end(Fate::Failed);
        let mut waiting = Box::pin(line.until_reportable(GROUP));
        assert!(waiting.as_mut().now_or_never().is_none());
        second.end(Fate::Failed);
        assert!(waiting.now_or_never().is_some());

        let line = Arc::new(Line::default());
        let _stuck = join(&line, 1);
        line.fail(GROUP);
        line.until_reportable(GROUP).await;
    }
}
