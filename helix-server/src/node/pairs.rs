//! Asks the metadata for its vote, for replicas whose only partner has failed. `shard/pairs/arbitration.rs`
//! finds those, and `controller/pairs.rs` decides.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join_all};
use helix_broker::broker::Broker;
use helix_raft::{GroupId, Term};
use helix_replication::controller::commands::Command;
use helix_replication::shard::mailbox::PairMessage;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use tracing::{debug, warn};

const PARTITIONS_PER_COMMAND: usize = 1000;
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(3);
const RESUME_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub(super) async fn run(broker: Arc<Broker>, due: Arc<Notify>) {
    join(ask(&broker, &due), resume(&broker)).await;
}

async fn ask(broker: &Broker, due: &Notify) {
    loop {
        due.notified().await;
        // A candidacy deposes the leader, so none begins without an arbiter or against its last vote.
        if broker.controller().catch_up().await.is_err() {
            continue;
        }
        let requests = broker.parts.shards.vote_requests().await;
        if !requests.is_empty() {
            warn!(count = requests.len(), "asking to continue partitions without their second replica");
            submit(broker, &requests, Command::Vote).await;
            broker.parts.shards.tell_pairs(|| PairMessage::Voted);
        }
    }
}

/// After a forced recovery of the metadata, reports the partitions that have two voters again.
async fn resume(broker: &Broker) {
    loop {
        sleep(RESUME_INTERVAL).await;
        let image = broker.image();
        let led = join_all(image.arbiter().suspended().iter().map(|it| confirmed_term(broker, *it))).await;
        submit(broker, &Vec::from_iter(led.into_iter().flatten()), Command::ResumeVotes).await;
    }
}

async fn confirmed_term(broker: &Broker, group: GroupId) -> Option<(GroupId, Term)> {
    let (shards, leadership) = (&broker.parts.shards, broker.partition(group)?.leadership());
    let quorum = shards.quorum(group).await?;
    let is_whole = quorum.members.len() == 1 || quorum.members.iter().filter(|it| it.is_voter).count() > 1;
    (is_whole && shards.confirm_leadership(group, leadership.epoch).await).then_some((group, quorum.term))
}

async fn submit<T: Clone>(broker: &Broker, items: &[T], command: fn(Vec<T>) -> Command) {
    let commands = Vec::from_iter(items.chunks(PARTITIONS_PER_COMMAND).map(|part| command(part.to_vec())));
    let outcomes = broker.controller().submit_all(commands, Instant::now() + SUBMIT_TIMEOUT).await;
    if let Some(error) = outcomes.into_iter().find_map(Result::err) {
        debug!(%error, "the metadata has not answered; asking again");
    }
}
