//! Submits commands to the metadata group (group 0) from any node: to the local shard if this node leads the
//! group, else to the leader.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use helix_platform::env::Env;
use helix_platform::ids::NodeId;
use helix_platform::watch;
use helix_raft::{Index, ReplicaId, planted};
use helix_replication::cluster::ClusterLink;
use helix_replication::cluster::call::Calls;
use helix_replication::cluster::leaders::LeaderTable;
use helix_replication::controller::commands::proposed::Proposed;
use helix_replication::controller::commands::{
    BaseCommand, Command, CommandError, CommandOutcome, CommandResult, METADATA_GROUP,
};
use helix_replication::peers::codec::control::ControlMessage;
use helix_replication::shard::Shards;
use thiserror::Error;
use tokio::time::Instant;

/// How long one attempt waits for the leader's response before the leader is looked up again.
const ATTEMPT_TIMEOUT: Duration = Duration::from_millis(1500);
/// Commands of one request that are submitted concurrently. They share messages, writes and syncs.
/// Records wait while a shard applies them.
pub(crate) const MAX_SUBMITTED: usize = 128;
/// How long to wait for a leadership change before the next attempt.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Why a command has failed.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum SubmitError {
    /// The metadata group refused it; nothing changed.
    #[error(transparent)]
    Refused(#[from] CommandError),
    /// No leader of the metadata group applied it in time. It may still be applied.
    #[error("the cluster's metadata could not be changed in time: is a majority of the nodes up?")]
    Timeout,
    /// The node is stopping.
    #[error("this broker is shutting down")]
    ShuttingDown,
}

/// Submits commands to the metadata group from any node.
#[derive(Debug, Clone)]
pub struct Controller {
    shared: Arc<ControllerContext>,
}

#[derive(Debug)]
struct ControllerContext {
    env: Env,
    me: ReplicaId,
    leaders: Arc<LeaderTable>,
    shards: Shards,
    cluster: ClusterLink,
    applied: watch::Receiver<Index>,
    calls: Calls<Proposed>,
    /// The numbers of the last barriers that have begun and ended.
    barrier_begun: AtomicU64,
    barrier_ended: tokio::sync::Mutex<u64>,
}

impl Controller {
    /// Creates the client of this node.
    pub fn new(
        env: Env,
        me: ReplicaId,
        leaders: Arc<LeaderTable>,
        shards: Shards,
        cluster: ClusterLink,
        applied: watch::Receiver<Index>,
    ) -> Self {
        let calls = Calls::new(&env);
        let (barrier_begun, barrier_ended) = Default::default();
        let shared = ControllerContext {
            env,
            me,
            leaders,
            shards,
            cluster,
            applied,
            calls,
            barrier_begun,
            barrier_ended,
        };
        Self { shared: Arc::new(shared) }
    }

    /// Submits a command and waits until this node's own image includes it.
    ///
    /// # Errors
    /// If the command is refused, or no leader applies it within `timeout`.
    pub async fn submit(
        &self,
        command: BaseCommand,
        timeout: Duration,
    ) -> Result<CommandOutcome, SubmitError> {
        self.submit_until(command.into(), Instant::now() + timeout).await
    }

    /// Submits independent commands concurrently. Returns their outcomes in order.
    pub async fn submit_all(
        &self,
        commands: impl IntoIterator<Item = impl Into<Command>>,
        deadline: Instant,
    ) -> Vec<Result<CommandOutcome, SubmitError>> {
        let commands: Vec<Command> = commands.into_iter().map(Into::into).collect();
        stream::iter(commands)
            .map(|command| self.submit_until(command, deadline))
            .buffered(MAX_SUBMITTED)
            .collect()
            .await
    }

    /// Like [`Self::submit`], with a deadline.
    pub async fn submit_until(
        &self,
        command: Command,
        deadline: Instant,
    ) -> Result<CommandOutcome, SubmitError> {
        let payload = Bytes::from(command.encode());
        let mut uncertain = false;
        loop {
            match self.attempt(payload.clone(), deadline).await {
                Some(Proposed::Applied { index, result }) => {
                    // Producer ids are valid without the image.
                    let needs_image = !matches!(result, Ok(CommandOutcome::ProducerIds { .. }));
                    if self.is_stuck_before(index, deadline).await && needs_image {
                        return Err(SubmitError::Timeout);
                    }
                    let (Command::Base(command) | Command::ByHand(command)) = &command else {
                        return Ok(result?);
                    };
                    return forgive_repetition(command, result, uncertain).map_err(SubmitError::from);
                }
                Some(Proposed::NotLeader) | None => uncertain = true,
            }
            if Instant::now() >= deadline {
                return Err(SubmitError::Timeout);
            }
        }
    }

    /// Waits until the image includes `index`. Returns true early if this node can't apply metadata.
    async fn is_stuck_before(&self, index: Index, deadline: Instant) -> bool {
        let mut applied = self.shared.applied.clone();
        // A late image is not an error: the command is committed.
        let seen = tokio::time::timeout_at(deadline, applied.wait_for(|seen| *seen >= index));
        tokio::select! {
            biased;
            // The shard has ended, as after a failure of the disk.
            seen = seen => matches!(seen, Ok(Err(_))) && !planted("ended-shard-is-current"),
            () = self.shared.cluster.health().stalled(|it| it.metadata) => {
                // Callers try again, and each attempt is another entry.
                tokio::time::sleep_until(deadline.min(Instant::now() + ATTEMPT_TIMEOUT)).await;
                self.shared.applied.get() < index
            }
        }
    }

    /// Waits until the image has every command that was confirmed before this call. Concurrent callers share
    /// a barrier, which is a command without effect.
    pub async fn catch_up(&self) -> Result<(), SubmitError> {
        let ControllerContext { barrier_begun, barrier_ended, applied, .. } = &*self.shared;
        let (too_early, barrier) = (barrier_begun.load(Ordering::SeqCst), Command::Release(Vec::new()));
        let mut ended = barrier_ended.lock().await;
        while *ended <= too_early {
            let (number, until) =
                (barrier_begun.fetch_add(1, Ordering::SeqCst) + 1, Instant::now() + ATTEMPT_TIMEOUT);
            if let Some(Proposed::Applied { index, result }) =
                self.attempt(barrier.encode().into(), until).await
            {
                result?;
                applied
                    .clone()
                    .wait_for(|seen| *seen >= index)
                    .await
                    .map_err(|_| SubmitError::ShuttingDown)?;
                *ended = number;
            }
        }
        Ok(())
    }

    /// Tries once with the current leader. Returns `None` without a response.
    async fn attempt(&self, payload: Bytes, deadline: Instant) -> Option<Proposed> {
        let mut changes = self.shared.leaders.watch();
        changes.mark_unchanged();
        let leader = self.shared.leaders.get(METADATA_GROUP).and_then(|info| info.leader);
        let until = deadline.min(Instant::now() + ATTEMPT_TIMEOUT);
        let answer = match leader {
            Some(leader) if leader == self.shared.me => {
                tokio::time::timeout_at(until, self.shared.shards.propose_metadata(payload)).await.ok()
            }
            Some(leader) => self.forward(leader, payload, until).await,
            None => None,
        };
        if !matches!(answer, Some(Proposed::Applied { .. })) {
            let pause = deadline.min(Instant::now() + RETRY_INTERVAL);
            // Retry after a leadership change or the pause.
            let _change_or_pause = tokio::time::timeout_at(pause, changes.changed()).await;
        }
        answer
    }

    async fn forward(&self, leader: ReplicaId, command: Bytes, until: Instant) -> Option<Proposed> {
        let node =
            self.shared.cluster.node_of(leader).filter(|node| self.shared.cluster.is_connected(*node))?;
        let send = |id| {
            self.shared
                .cluster
                .send_control(node, &ControlMessage::Request { id, command: command.to_vec() });
            true
        };
        self.shared.calls.call(node, until, send).await
    }

    /// Handles a command that another node has forwarded, and responds to it with the outcome.
    pub fn handle_forwarded(&self, from: NodeId, request: u64, command: Vec<u8>) {
        let controller = self.clone();
        self.shared.env.spawn(async move {
            let proposed = controller.shared.shards.propose_metadata(Bytes::from(command)).await;
            let reply = ControlMessage::Reply { id: request, outcome: proposed.encode() };
            controller.shared.cluster.send_control(from, &reply);
        });
    }

    /// Handles the response to a command that this node has forwarded.
    pub fn handle_response(&self, from: NodeId, request: u64, answer: &[u8]) {
        match Proposed::decode(answer) {
            Ok(proposed) => self.shared.calls.respond(from, request, proposed),
            Err(damage) => {
                tracing::warn!(%from, %damage, "cannot decode the response to a forwarded command");
            }
        }
    }
}

/// Turns an error into success if an earlier attempt may have applied the command and so caused the error.
fn forgive_repetition(command: &BaseCommand, result: CommandResult, uncertain: bool) -> CommandResult {
    match (command, &result) {
        (BaseCommand::DeleteTopic { .. }, Err(CommandError::UnknownTopic)) if uncertain => {
            Ok(CommandOutcome::Done)
        }
        (BaseCommand::CreatePartitions { total, .. }, Err(CommandError::NotAnIncrease { current, .. }))
            if uncertain && current == total =>
        {
            Ok(CommandOutcome::Done)
        }
        _ => result,
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn only_errors_of_repeated_commands_are_forgiven() {
        let delete = BaseCommand::DeleteTopic { topic_id: Uuid::nil() };
        let refused = Err(CommandError::UnknownTopic);
        assert_eq!(forgive_repetition(&delete, refused.clone(), true), Ok(CommandOutcome::Done));
        assert_eq!(forgive_repetition(&delete, refused.clone(), false), refused);
        let grow = BaseCommand::CreatePartitions { topic_id: Uuid::nil(), total: 4, assignments: None };
        let same = Err(CommandError::NotAnIncrease { current: 4, requested: 4 });
        let more = Err(CommandError::NotAnIncrease { current: 5, requested: 4 });
        assert_eq!(forgive_repetition(&grow, same, true), Ok(CommandOutcome::Done));
        assert_eq!(forgive_repetition(&grow, more.clone(), true), more);
    }
}
