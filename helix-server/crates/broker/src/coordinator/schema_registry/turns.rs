//! Shares the leader's CPU time among requests, so that a costly one holds up no others.

use std::sync::Arc;
use std::time::Duration;

use helix_platform::budget::Permit;
use helix_platform::cpu_time::CpuDeadline;
use helix_raft::planted;
use helix_schemas::rest::RestError;
use tokio::time::timeout;

use super::sender::{Sender, SenderRights};
use super::service::{PATIENCE, SchemaRegistry};
use crate::coordinator::subjects::errors::{Outcome, unavailable};
use crate::coordinator::subjects::machine::{Call, Revision};
use crate::coordinator::subjects::question::{Decision, Parsed, Question};
use crate::coordinator::subjects::routes::{self, MAX_CPU_TIME, Work};
use crate::coordinator::subjects::state::State;

/// A request that needs more gives up its turn.
const USUAL_CPU_TIME: Duration = Duration::from_millis(100);

/// Parsing can't be interrupted, so a longer request counts as costly at once.
const USUAL_BYTES: usize = 256 << 10;

pub(super) struct Decided {
    pub(super) decision: Decision,
    pub(super) revision: Revision,
    /// The leader has written its opening records.
    pub(super) is_open: bool,
    pub(super) turn: Option<Permit>,
}

/// Where the state comes from.
pub(super) enum Origin {
    NoTopic,
    Mirror(Arc<State>),
    Coordinator,
}

enum Undecided {
    NotLeader,
    Late(RestError),
}

impl SchemaRegistry {
    /// `None` if the request should be repeated.
    pub(super) async fn decide(
        &self,
        sender: &Sender,
        request: &Arc<Parsed>,
        work: Work,
        origin: &Origin,
    ) -> Outcome<Option<Decided>> {
        let attempt = |turn, time| self.decide_within(sender, request, origin, turn, time);
        if request.body.len() <= USUAL_BYTES {
            match attempt(self.turn(work).await, USUAL_CPU_TIME).await? {
                Err(Undecided::Late(_)) => {}
                done => return Ok(done.ok()),
            }
        }
        let busy = |_| unavailable("other requests with large schemas are waiting: try again");
        let turn = timeout(2 * PATIENCE, self.costly.acquire(1)).await.map_err(busy)?;
        match attempt(Some(turn), MAX_CPU_TIME).await? {
            Err(Undecided::Late(error)) if error.status() != 503 => return Err(error),
            Ok(change) if !change.decision.records.is_empty() => {}
            done => return Ok(done.ok()),
        }
        // The state may have changed meanwhile. What is parsed and compared by now takes no time again.
        Ok(attempt(self.turn(work).await, USUAL_CPU_TIME).await?.ok())
    }

    async fn turn(&self, work: Work) -> Option<Permit> {
        let turns = match work {
            Work::Slow => &self.slow_reads,
            Work::Check => &self.checks,
            Work::Change if !planted("two-changes-at-once") => &self.changes,
            _ => return None,
        };
        Some(turns.acquire(1).await)
    }

    /// With a turn, on a thread that keeps it even if the caller leaves.
    async fn decide_within(
        &self,
        sender: &Sender,
        request: &Arc<Parsed>,
        origin: &Origin,
        turn: Option<Permit>,
        time: Duration,
    ) -> Outcome<Result<Decided, Undecided>> {
        let snapshot = match origin {
            Origin::NoTopic => Some(Default::default()),
            Origin::Mirror(state) => Some((Arc::clone(state), Revision::default())),
            Origin::Coordinator => self.snapshot().await,
        };
        let Some((state, revision)) = snapshot else { return Ok(Err(Undecided::NotLeader)) };
        let (broker, request, is_quick) = (self.broker(), Arc::clone(request), turn.is_none());
        let (rights, limit) = (SenderRights::new(broker, sender), broker.config().registry_limit());
        let is_open = self.is_open(&state, revision);
        let decide = move || {
            let deadline = CpuDeadline::after(time);
            match routes::decide(&Question::new(&request, &state, &rights, limit, deadline)) {
                Err(error) if deadline.has_passed() => Ok(Err(Undecided::Late(error))),
                decided => Ok(Ok(Decided { decision: decided?, revision, is_open, turn })),
            }
        };
        if is_quick {
            return decide();
        }
        let decided = broker.env().spawn_blocking(decide).await;
        decided
            .map_err(|error| RestError::new(422, format_args!("Helix can't handle this request: {error}")))?
    }

    pub(super) async fn snapshot(&self) -> Option<(Arc<State>, Revision)> {
        self.coordinators.call("", Call::Snapshot).await.ok()
    }

    fn is_open(&self, state: &State, revision: Revision) -> bool {
        revision.writes > 0
            && self.with_unnoted_loss().is_none()
            && self.topic().and_then(|it| it.registry_gaps()).is_some_and(|due| state.gaps >= Some(due))
    }
}
