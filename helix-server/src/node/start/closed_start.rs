//! Keeps a registered node closed until its cluster has a feature level at which the node serves. A new
//! cluster gets that level at once, and any other only with the operator's consent.
//!
//! A closed node takes part in the metadata group. It has no open partition and no Kafka listener.

use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::coordinator::node_call::Callee;
use helix_platform::ids::NodeId;
use helix_platform::levels::{HELIX_VERSION, Level, Levels};
use helix_raft::{Incarnation, planted};
use helix_replication::controller::commands::{BaseCommand, LevelChange, METADATA_GROUP};
use helix_replication::controller::image::{ClusterImage, TopicImage};
use helix_replication::controller::levels;
use helix_replication::controller::levels::migration;
use helix_replication::controller::levels::migration::{CONSENT, Consent};
use helix_replication::peers::handshake::hello::Protocol;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use super::engine::Engine;
use crate::node::parts::{NodeError, Parts};
use crate::node::raise_levels::SUBMIT_TIMEOUT;

/// Time between two looks at the connections, and the pause after a failed command.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A new cluster waits this long for founders that have yet to register. They then join like new nodes.
const FOUNDERS_PATIENCE: Duration = Duration::from_secs(10);

pub(crate) struct ClosedStart<'a> {
    pub(crate) parts: &'a Parts,
    pub(crate) engine: &'a Engine,
    pub(crate) broker: &'a Broker,
}

impl ClosedStart<'_> {
    /// Returns once the shards have been sent an image with a level at which the node serves. The node must
    /// be registered: metadata from its own disk may have missed a raise.
    ///
    /// # Errors
    /// If the cluster needs a migration that the operator has not allowed.
    pub(crate) async fn wait(&self) -> Result<(), NodeError> {
        let (config, began) = (&self.parts.config, Instant::now());
        let mut followed = self.engine.followed.clone();
        loop {
            let (_, image) = followed.get_and_update();
            if config.levels.serves(image.levels().helix()) {
                self.parts.obstacle.send_replace(None);
                return Ok(());
            }
            if levels::is_unused(&image) || self.has_just_founded() {
                self.begin_cluster(&image, began.elapsed() >= FOUNDERS_PATIENCE).await;
            } else if migration::is_allowed(config) || planted("migration-without-consent") {
                self.migrate(&image).await;
            } else {
                let refusal =
                    migration::refusal(&image, &self.parts.live.get(), config.levels.lowest_served());
                return Err(NodeError::NeedsMigration(refusal));
            }
            if let Ok(changed) = timeout(CHECK_INTERVAL, followed.changed()).await {
                changed.map_err(|_| NodeError::metadata_ended())?;
            }
        }
    }

    /// Founders that run 0.4.0 serve at level 1, so even a new cluster may have topics.
    fn has_just_founded(&self) -> bool {
        let me = &self.engine.me;
        me.incarnation == Incarnation(1) && self.broker.parts.founded.has_replica(me.replica)
    }

    /// The leader of the metadata gives a new cluster the highest levels that its connected founders support.
    async fn begin_cluster(&self, image: &ClusterImage, is_overdue: bool) {
        let nodes = levels::nodes(&self.broker.parts.founded, image);
        if let Some(late) = nodes.iter().find(|node| image.broker(**node).is_none())
            && (!is_overdue || planted("new-cluster-needs-all"))
        {
            let obstacle = format!("waiting for node {late} to register with the new cluster");
            return self.parts.obstacle.send_replace(Some(obstacle));
        }
        let leader = self.parts.leaders.get(METADATA_GROUP).and_then(|info| info.leader);
        if leader == Some(self.engine.me.replica) {
            let supported_by = |node| self.engine.cluster.supported_by(node);
            self.raise(image, levels::of_new_cluster(&nodes, &self.parts.config.levels, supported_by)).await;
        }
    }

    /// Any node with the operator's consent does this, because the leader may run 0.4.0.
    async fn migrate(&self, image: &ClusterImage) {
        let level = self.parts.config.levels.lowest_served();
        let nodes = levels::nodes(&self.broker.parts.founded, image);
        let consents = match self.ask_for_consents(&nodes, level).await {
            Ok(consents) => consents,
            Err(node) => {
                return self.show(format!(
                    "the migration to feature level {level} waits for node {node}: start it with this release and \
                     {CONSENT}={level}. If its disk is lost, start it with an empty data directory"
                ));
            }
        };
        let levels = Levels::from_iter([(HELIX_VERSION, level)]);
        if let Err(refused) = levels::check(image, &nodes, &levels, |it| self.engine.cluster.supported_by(it))
        {
            return self.show(format!("the migration to feature level {level} waits: {refused}"));
        }
        let others_compact =
            consents.iter().any(|it| it.compacts_by_default) && !planted("own-policy-counts");
        let topics = migration::topics_at_risk(image, &self.parts.live.get(), others_compact);
        if topics.is_empty() || planted("migration-compacts") {
            self.raise(image, levels).await;
        } else {
            self.postpone_compaction(&topics).await;
        }
    }

    /// Asks the other nodes. Their registrations tell nothing: a refused start leaves one too. A node of
    /// 0.4.0 can't be asked, and serves at both levels.
    ///
    /// # Errors
    /// The first node that is down, or lacks the consent.
    async fn ask_for_consents(&self, nodes: &[NodeId], level: Level) -> Result<Vec<Consent>, NodeId> {
        let mut consents = Vec::new();
        for &node in nodes.iter().filter(|node| **node != self.engine.me.node) {
            if self.engine.cluster.is_older(node, Protocol::MIGRATION) || planted("one-consent-suffices") {
                continue;
            }
            let consent = Callee::new(self.broker, node).consent().await;
            consents.push(consent.filter(|it| it.level == Some(level)).ok_or(node)?);
        }
        Ok(consents)
    }

    /// A later image shows the outcome.
    async fn postpone_compaction(&self, topics: &[&TopicImage]) {
        // A command may take effect although it fails, and only this advice has the topic's own lag.
        topics.iter().for_each(|topic| warn!("{}", migration::advice_after_postponing(topic)));
        let commands = Vec::from_iter(topics.iter().copied().map(migration::postpone_compaction));
        let outcomes = self.engine.controller.submit_all(commands, Instant::now() + SUBMIT_TIMEOUT).await;
        if let Some(error) = outcomes.into_iter().find_map(Result::err) {
            warn!(%error, "compaction is not postponed for all topics yet; trying again");
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    async fn raise(&self, image: &ClusterImage, levels: Levels) {
        info!("raising the feature level from {} to {}", image.levels().helix(), levels.helix());
        let mut voters = levels::metadata_replicas(&self.broker.parts.founded, image);
        // The image knows no disk of a founder that has yet to register.
        voters.retain(|disk| image.broker_of_replica(*disk).is_some());
        let command = BaseCommand::SetLevels(LevelChange { levels, voters });
        if let Err(error) = self.engine.controller.submit(command, SUBMIT_TIMEOUT).await {
            self.show(format!("the feature level was not raised, trying again: {error}"));
            // A refused command changes the index that ends the caller's pause.
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Tells the log, once, and `/health/ready`.
    fn show(&self, obstacle: String) {
        if self.parts.obstacle.get().as_ref() != Some(&obstacle) {
            warn!("{obstacle}");
            self.parts.obstacle.send_replace(Some(obstacle));
        }
    }
}
