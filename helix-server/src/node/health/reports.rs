//! Asks the other nodes for their conditions and clocks. They answer on their control threads, without a
//! disk.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use helix_broker::broker::Broker;
use helix_platform::ids::NodeId;
use helix_platform::watch;
use helix_raft::ReplicaId;
use helix_replication::cluster::health::HealthReport;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Also the timeout, which bounds the error of a clock's reading.
const INTERVAL: Duration = Duration::from_secs(1);
/// After a start, and until enough clocks are known.
const EAGER_INTERVAL: Duration = Duration::from_millis(200);
const EAGER_FOR: Duration = Duration::from_secs(3);
/// The metadata has no more voters, and a cluster works with most of those.
const MAX_CLOCKS: usize = 5;

/// The last report from each disk, with the time of its arrival.
pub(super) type Received = BTreeMap<ReplicaId, (Instant, Arc<HealthReport>)>;

/// Runs until it is dropped.
pub(super) async fn gather(broker: &Broker, received: &Mutex<Received>, knows_time: &watch::Sender<bool>) {
    let (cluster, clock, begun) = (&broker.parts.cluster, broker.env().clock(), Instant::now());
    loop {
        let (asked, nodes) = (Instant::now(), cluster.nodes());
        clock.expect(broker.cluster_size().min(MAX_CLOCKS) / 2, &nodes);
        let ask = async |node: NodeId| {
            let (disk, _) = cluster.process_on(node)?;
            let (report, reading) = broker.parts.leader_requests.health(node, asked + INTERVAL).await?;
            // This process may have been paused since the answer came.
            if asked.elapsed() <= INTERVAL {
                clock.learn(node, reading);
            }
            knows_time.send_replace(clock.now().is_known());
            received.lock().insert(disk, (Instant::now(), Arc::new(report)))
        };
        join_all(nodes.into_iter().map(ask).collect::<Vec<_>>()).await;
        knows_time.send_replace(clock.now().is_known());
        let is_eager = begun.elapsed() < EAGER_FOR || !knows_time.get();
        tokio::time::sleep_until(asked + if is_eager { EAGER_INTERVAL } else { INTERVAL }).await;
    }
}
