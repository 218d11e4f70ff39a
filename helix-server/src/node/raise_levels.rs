//! Raises the feature levels once every node has supported higher ones for long enough. Until then, each node
//! can go back to its previous release.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use tokio::time::Instant;
use tracing::{info, warn};

use super::engine::Engine;
use super::parts::Parts;
use crate::broker::Broker;
use crate::broker::controller::Controller;
use crate::cluster::ClusterLink;
use crate::cluster::leaders::LeaderTable;
use crate::config::ServerConfig;
use crate::config::live::LiveConfig;
use crate::config::topic::TopicConfig;
use crate::controller::commands::{LevelChange, METADATA_GROUP, MetadataCommand};
use crate::controller::image::ClusterImage;
use crate::controller::{internal_topics, levels};
use crate::durable::founded::FoundedCluster;
use crate::ids::{Index, ReplicaId};
use crate::levels::{Level, Levels};
use crate::watch;

/// Time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long one attempt may take.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(5);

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
    applied: watch::Receiver<Index>,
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
            applied: engine.metadata_applied.clone(),
        }
    }

    /// Runs until it is aborted.
    pub(super) async fn run(self) {
        let mut possible: Option<(Levels, Instant)> = None;
        let mut checks = tokio::time::interval(CHECK_INTERVAL);
        let mut applied = self.applied.clone();
        loop {
            // A new cluster raises its level as soon as its last node registers.
            let is_first = self.image.load().levels().helix() == Level::FIRST;
            tokio::select! {
                biased;
                _ = checks.tick() => {}
                Ok(()) = applied.changed(), if is_first => {}
            }
            let image = self.image.load_full();
            let nodes = levels::nodes(&self.founded, &image);
            let supported_by = |node| self.cluster.supported_by(node);
            let Some(highest) = levels::highest(&image, &nodes, &self.config.levels, supported_by) else {
                possible = None;
                continue;
            };
            let (levels, since) = possible.take_if(|(levels, _)| *levels == highest).unwrap_or_else(|| {
                self.warn_of_compaction(&image, &highest);
                (highest, Instant::now())
            });
            let leads = self.leaders.get(METADATA_GROUP).is_some_and(|info| info.leader == Some(self.me));
            if leads
                && self.is_due(&image, since)
                && levels::check(&image, &nodes, &levels, supported_by).is_ok()
            {
                self.raise(&image, levels.clone()).await;
            }
            possible = Some((levels, since));
        }
    }

    /// Until the level is raised, operators can still save the old values by changing the policy.
    fn warn_of_compaction(&self, image: &ClusterImage, next: &Levels) {
        if image.levels().helix() >= Level::COMPACTION || next.helix() < Level::COMPACTION {
            return;
        }
        let broker = self.live.get();
        let topics: Vec<&str> = image
            .topics()
            .filter(|topic| !internal_topics::is_internal(topic))
            .filter(|topic| TopicConfig::resolve(&topic.configs, &broker).is_compacted())
            .map(|topic| topic.name.as_str())
            .collect();
        if !topics.is_empty() {
            warn!(
                ?topics,
                "once the feature level is raised to 6, these topics are compacted and lose their old values; \
                 to keep them, set min.compaction.lag.ms, or first retention.ms=-1 and then cleanup.policy=delete"
            );
        }
    }

    fn is_due(&self, image: &ClusterImage, since: Instant) -> bool {
        // A negative value means never.
        let after = u64::try_from(self.live.get().levels_raise_after_ms).ok().map(Duration::from_millis);
        levels::is_new_cluster(image, &self.founded) || after.is_some_and(|after| since.elapsed() >= after)
    }

    async fn raise(&self, image: &ClusterImage, levels: Levels) {
        info!(?levels, "every node supports these feature levels: raising them");
        let voters = levels::metadata_replicas(&self.founded, image);
        let command = MetadataCommand::SetLevels(LevelChange { levels, voters });
        if let Err(error) = self.controller.submit(command, SUBMIT_TIMEOUT).await {
            warn!(%error, "the feature levels were not raised; trying again");
            // The refused command has changed the index that wakes this task.
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }
}
