//! Repeats the announcements of leaderships to nodes that have missed some.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(15);
const TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until it is dropped.
pub(crate) async fn compare(broker: Arc<Broker>) {
    let (parts, me) = (&broker.parts, broker.parts.cluster.own_disk());
    let compare = async |node| {
        let differs = |theirs| theirs != parts.leaders.digest_of(me);
        if parts.leader_requests.leaders_digest(node, Instant::now() + TIMEOUT).await.is_some_and(differs) {
            parts.shards.announce_to(node);
        }
    };
    loop {
        tokio::time::sleep(INTERVAL).await;
        join_all(parts.cluster.nodes().into_iter().map(compare).collect::<Vec<_>>()).await;
    }
}
