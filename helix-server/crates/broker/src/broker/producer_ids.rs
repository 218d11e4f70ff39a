//! Allocates producer ids from blocks that the metadata group hands out, so that no two producers of the
//! cluster share one.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use helix_platform::env::{Env, Job, Task};
use helix_replication::controller::commands::{BaseCommand, CommandOutcome};
use helix_replication::controller::image::ClusterImage;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use crate::broker::controller::Controller;

/// The number of ids per block, which takes one command of the metadata group.
const BLOCK: u32 = 1000;
/// The most requests that wait for a block.
const MAX_WAITING: usize = 1024;
const TIMEOUT: Duration = Duration::from_secs(10);

/// Hands out producer ids.
#[derive(Debug, Clone)]
pub struct ProducerIds {
    requests: mpsc::Sender<Wanted>,
}

/// A request for an id.
#[derive(Debug)]
struct Wanted {
    answer: oneshot::Sender<i64>,
    /// Whether to ask for a new block if the last one is used up.
    may_wait: bool,
}

impl ProducerIds {
    /// Starts the task that owns this node's block. It ends when all handles are dropped.
    pub fn start(env: &Env, controller: Controller, image: &Arc<ArcSwap<ClusterImage>>) -> (Self, Task<()>) {
        let (requests, queue) = mpsc::channel(MAX_WAITING);
        (Self { requests }, env.start_job(Job::ProducerIds, hand_out(queue, controller, Arc::clone(image))))
    }

    /// Allocates an id; `None` if no block is available at the moment.
    pub async fn next(&self) -> Option<i64> {
        self.take(true).await
    }

    /// Allocates an id from the block that this node has, if there is one left.
    pub async fn next_at_hand(&self) -> Option<i64> {
        self.take(false).await
    }

    async fn take(&self, may_wait: bool) -> Option<i64> {
        let (answer, id) = oneshot::channel();
        self.requests.send(Wanted { answer, may_wait }).await.ok()?;
        id.await.ok()
    }
}

async fn hand_out(
    mut queue: mpsc::Receiver<Wanted>,
    controller: Controller,
    image: Arc<ArcSwap<ClusterImage>>,
) {
    let mut block = 0..0i64;
    while let Some(Wanted { answer, may_wait }) = queue.recv().await {
        block.start = block.start.max(image.load().first_producer_id());
        if block.is_empty() && may_wait {
            match controller.submit(BaseCommand::AllocateProducerIds { count: BLOCK }, TIMEOUT).await {
                Ok(CommandOutcome::ProducerIds { first, count }) => block = first..first + i64::from(count),
                Ok(other) => warn!(?other, "unexpected response to a request for producer ids"),
                Err(error) => warn!(%error, "cannot allocate producer ids; clients will retry"),
            }
        }
        // Dropping the sender makes the client retry. An id for a client that has disconnected is lost, which
        // does not matter with 2^63 of them.
        if let Some(id) = block.next()
            && answer.send(id).is_err()
        {
            tracing::debug!(id, "the client that requested a producer id has disconnected");
        }
    }
}
