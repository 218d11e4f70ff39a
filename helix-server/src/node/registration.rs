//! Registers the node with its cluster, and again when the cluster can store more about it.

use std::time::Duration;

use tracing::{info, warn};

use super::NodeError;
use super::engine::Engine;
use super::parts::Parts;
use crate::broker::controller::{Controller, SubmitError};
use crate::config::ServerConfig;
use crate::controller::commands::{
    BrokerRegistration, ClientListener, CommandOutcome, MetadataCommand, NodeRegistration,
};
use crate::controller::image::ClusterImage;
use crate::durable::founded::FoundedCluster;
use crate::ids::{Index, NodeId};
use crate::levels::Level;
use crate::peers::hello::Identity;
use crate::watch;

/// How long one attempt may take.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause after a failed attempt to complete the registration.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// What the node says of itself.
pub(super) struct Registration {
    known: NodeRegistration,
    controller: Controller,
    /// What the cluster certainly has, even before this node has metadata.
    least_level: Level,
}

impl Registration {
    pub(super) fn new(parts: &Parts, engine: &Engine, founded: &FoundedCluster) -> Self {
        Self {
            least_level: if founded.replica_of(engine.me.node).is_some() {
                Level::FIRST
            } else {
                Level::MOVES
            },
            known: describe(&parts.config, &engine.me, parts.process),
            controller: engine.controller.clone(),
        }
    }

    /// Registers the node, and retries until the cluster accepts it. Then waits until the shards know the
    /// metadata up to that point: a replica that has missed a takeover must not get records from clients.
    ///
    /// # Errors
    /// If the cluster refuses the node.
    pub(super) async fn register(&self, parts: &Parts, engine: &Engine) -> Result<(), NodeError> {
        loop {
            match self.submit(parts.image.load().levels().helix().max(self.least_level)).await {
                Ok(_) => break,
                Err(SubmitError::Refused(refused)) => return Err(NodeError::Refused(refused)),
                Err(error) => info!(%error, "not registered with the cluster yet, trying again"),
            }
        }
        let current = engine.is_current.clone().wait_for(|is_current| *is_current).await;
        current.map(drop).map_err(|_| NodeError::Fatal("the metadata is no longer followed".to_owned()))
    }

    async fn submit(&self, level: Level) -> Result<CommandOutcome, SubmitError> {
        let command = if level < Level::SECOND {
            MetadataCommand::RegisterBroker(first(&self.known))
        } else {
            MetadataCommand::RegisterNode(self.known.clone())
        };
        self.controller.submit(command, REGISTER_TIMEOUT).await
    }

    /// Registers again once the cluster has been raised to a level at which it stores more about its nodes.
    pub(super) async fn complete(
        self,
        image: std::sync::Arc<arc_swap::ArcSwap<ClusterImage>>,
        mut applied: watch::Receiver<Index>,
    ) {
        loop {
            applied.mark_unchanged();
            let now = image.load_full();
            let level = now.levels().helix();
            if level >= Level::SECOND && now.details(self.node()).is_none() {
                if let Err(error) = self.submit(level).await {
                    warn!(%error, "the cluster does not know the abilities of this node yet; trying again");
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                continue;
            }
            if applied.changed().await.is_err() {
                return;
            }
        }
    }

    fn node(&self) -> NodeId {
        self.known.node
    }
}

fn describe(config: &ServerConfig, me: &Identity, process: u64) -> NodeRegistration {
    let listeners = config.listeners.iter().map(|listener| ClientListener {
        name: listener.name.clone(),
        protocol: listener.protocol.name().to_owned(),
        host: listener.advertise.host.clone(),
        port: listener.advertise.port,
    });
    NodeRegistration {
        node: config.node_id,
        disk: me.replica,
        incarnation: me.incarnation,
        process,
        peer: config.peer_advertise.as_ref().map(|own| (own.host.clone(), own.port)),
        listeners: listeners.collect(),
        rack: config.rack.clone(),
        release: env!("CARGO_PKG_VERSION").to_owned(),
        can: config.levels.clone(),
    }
}

/// The part that the first release knows.
fn first(known: &NodeRegistration) -> BrokerRegistration {
    let (host, port) = (known.listeners[0].host.clone(), known.listeners[0].port);
    let (node, replica, incarnation) = (known.node, known.disk, known.incarnation);
    BrokerRegistration { node, replica, incarnation, host, port, rack: known.rack.clone() }
}
