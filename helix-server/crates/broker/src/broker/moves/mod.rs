//! Moves partitions, and asks the nodes for their loads.

pub mod load;
pub mod planning;
mod preferred_leader;
mod rebalance;
pub(super) mod report;

use std::time::Duration;

use futures_util::future::join_all;
use helix_platform::ids::NodeId;
use helix_platform::ops::conditions::Fitness;
use helix_platform::ordered::CollectOrdered;
use helix_replication::controller::commands::{BaseCommand, CommandOutcome};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::levels;
use helix_replication::controller::moves::healing::Outages;
use helix_replication::controller::moves::{Reason, Reassignment};
use tokio::time::Instant;

use self::load::{Detail, Loads};
use super::Broker;
use super::controller::SubmitError;

/// The most partitions in one command.
pub const PARTITIONS_PER_COMMAND: usize = 2000;
/// How long a node may take to report its load.
const LOAD_TIMEOUT: Duration = Duration::from_secs(2);

impl Broker {
    /// The number of nodes that stay in the cluster, with founders that have not registered yet.
    pub fn cluster_size(&self) -> usize {
        levels::cluster_size(&self.parts.founded, &self.image())
    }

    /// Gives partitions new targets. Returns the outcomes in order.
    pub async fn reassign(
        &self,
        reason: Reason,
        wanted: Vec<Reassignment>,
        deadline: Instant,
    ) -> Vec<Result<(), SubmitError>> {
        let mut outcomes = Vec::with_capacity(wanted.len());
        for part in wanted.chunks(PARTITIONS_PER_COMMAND) {
            let (first, command) = (outcomes.len(), BaseCommand::Move { reason, partitions: part.to_vec() });
            let outcome = self.controller().submit_until(command.into(), deadline).await;
            outcomes.resize(first + part.len(), outcome.as_ref().map(drop).map_err(Clone::clone));
            if let Ok(CommandOutcome::Reassigned { refused }) = outcome {
                for (place, error) in refused {
                    outcomes
                        .get_mut(first + place as usize)
                        .into_iter()
                        .for_each(|it| *it = Err(error.clone().into()));
                }
            }
        }
        outcomes
    }

    /// The loads of the nodes that respond.
    pub async fn loads(&self, image: &ClusterImage, detail: Detail) -> Loads {
        self.loads_within(image, detail, LOAD_TIMEOUT).await
    }

    pub(super) async fn loads_within(
        &self,
        image: &ClusterImage,
        detail: Detail,
        timeout: Duration,
    ) -> Loads {
        let (requests, until) = (&self.parts.leader_requests, Instant::now() + timeout);
        let alive = image
            .brokers()
            .map(|broker| broker.node)
            .filter(|node| self.is_alive(*node) && self.fitness(*node) != Fitness::Stalled);
        let ask = async |node: NodeId| Some((node, requests.load(node, detail, until).await?));
        join_all(alive.map(ask).collect::<Vec<_>>()).await.into_iter().flatten().collect_map()
    }

    /// A node with a stalled disk counts as down.
    pub fn outages(&self, image: &ClusterImage) -> Outages {
        let health = self.health().view();
        let down_for = |disk| self.liveness().down_for(disk).or(health.of(disk).stalled_for);
        image.brokers().filter_map(|it| Some((it.node, down_for(it.replica)?))).collect_map()
    }
}
