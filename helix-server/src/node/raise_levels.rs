//! Raises the feature levels once every node has supported higher ones for long enough. Until then, each node
//! can go back to its previous release.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use helix_broker::broker::Broker;
use helix_broker::broker::controller::Controller;
use helix_platform::config::ServerConfig;
use helix_platform::config::live::LiveConfig;
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::ids::ReplicaId;
use helix_platform::levels::Levels;
use helix_replication::cluster::ClusterLink;
use helix_replication::cluster::leaders::LeaderTable;
use helix_replication::controller::commands::{BaseCommand, LevelChange, METADATA_GROUP};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::levels;
use tokio::time::Instant;
use tracing::{info, warn};

use super::parts::Parts;
use super::start::engine::Engine;

/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long one attempt may take.
pub(super) const SUBMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs on every node, so that the time counts on when the leadership of the metadata moves.
#[derive(Clone)]
pub(super) struct LevelRaiser {
    me: ReplicaId,
    config: Arc<ServerConfig>,
    live: Arc<LiveConfig>,
    image: Arc<ArcSwap<ClusterImage>>,
    leaders: Arc<LeaderTable>,
    cluster: ClusterLink,
    controller: Controller,
    founded: Arc<FoundedCluster>,
}

impl LevelRaiser {
    pub(super) fn new(parts: &Parts, engine: &Engine, broker: &Broker) -> Self {
        Self {
            me: engine.me.replica,
            config: Arc::clone(&parts.config),
            live: Arc::clone(&parts.live),
            image: Arc::clone(&parts.image),
            leaders: Arc::clone(&parts.leaders),
            cluster: engine.cluster.clone(),
            controller: engine.controller.clone(),
            founded: Arc::clone(&broker.parts.founded),
        }
    }

    /// Runs until it is aborted.
    pub(super) async fn run(self) {
        let mut possible: Option<(Levels, Instant)> = None;
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        loop {
            checks.tick().await;
            let image = self.image.load_full();
            let nodes = levels::nodes(&self.founded, &image);
            let supported_by = |node| self.cluster.supported_by(node);
            let Some(highest) = levels::highest(&image, &nodes, &self.config.levels, supported_by) else {
                possible = None;
                continue;
            };
            let (levels, since) = possible
                .take_if(|(levels, _)| *levels == highest)
                .unwrap_or_else(|| (highest, Instant::now()));
            let leads = self.leaders.get(METADATA_GROUP).is_some_and(|info| info.leader == Some(self.me));
            if leads && self.is_due(since) && levels::check(&image, &nodes, &levels, supported_by).is_ok() {
                self.raise(&image, levels.clone()).await;
            }
            possible = Some((levels, since));
        }
    }

    fn is_due(&self, since: Instant) -> bool {
        // A negative value means never.
        let after = u64::try_from(self.live.get().levels_raise_after_ms).ok().map(Duration::from_millis);
        after.is_some_and(|after| since.elapsed() >= after)
    }

    async fn raise(&self, image: &ClusterImage, levels: Levels) {
        info!(?levels, "every node supports these feature levels: raising them");
        let voters = levels::metadata_replicas(&self.founded, image);
        let command = BaseCommand::SetLevels(LevelChange { levels, voters });
        if let Err(error) = self.controller.submit(command, SUBMIT_TIMEOUT).await {
            warn!(%error, "the feature levels were not raised; trying again");
        }
    }
}
