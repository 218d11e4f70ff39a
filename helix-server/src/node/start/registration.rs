//! Registers the node with its cluster, and again when the cluster can store more about it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use helix_broker::broker::Broker;
use helix_broker::broker::controller::{Controller, SubmitError};
use helix_platform::config::ServerConfig;
use helix_platform::config::agreement::Declared;
use helix_platform::config::live::LiveConfig;
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::durable::state::starts;
use helix_platform::ids::{GroupId, Index};
use helix_platform::levels::Level;
use helix_platform::ops::reports::mirror_fields::{Run, Start};
use helix_platform::watch;
use helix_replication::controller::commands::{
    BaseCommand, BrokerRegistration, ClientListener, Command, CommandError, CommandOutcome, NodeRegistration,
};
use helix_replication::controller::image::ClusterImage;
use helix_replication::peers::handshake::hello::Identity;
use tokio::time::{Instant, timeout};
use tracing::{info, warn};

use super::engine::Engine;
use crate::node::NodeError;
use crate::node::parts::Parts;

/// How long one attempt may take.
const REGISTER_TIMEOUT: Duration = Duration::from_secs(5);
/// If the node has not seen its accepted registration after this time, it registers again.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(15);
/// Pause after a failed attempt to complete the registration.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// Pause after the records of an unknown topic could not be saved.
const SAVE_PAUSE: Duration = Duration::from_secs(30);

/// Saves the logs of topics whose creation the metadata has lost, so that they can be deleted. Returns their
/// groups.
async fn save_unknown_logs(parts: &Parts, last_stored: GroupId) -> BTreeSet<GroupId> {
    let (image, mut saved) = (parts.image.load_full(), BTreeSet::new());
    if image.was_allocated(last_stored) && image.forgotten_groups().is_empty() {
        return saved;
    }
    let files = parts.shards.sole_replicas().await;
    for file in files.into_iter().filter(|file| !image.knows_creation_of(file.group())).map(Arc::new) {
        loop {
            let file = Arc::clone(&file);
            if parts.env.spawn_blocking(move || file.write()).await.unwrap_or(false) {
                break;
            }
            tokio::time::sleep(SAVE_PAUSE).await;
        }
        saved.insert(file.group());
    }
    saved
}

/// What the node says of itself.
#[derive(Clone)]
pub(crate) struct Registration {
    known: NodeRegistration,
    config: Arc<LiveConfig>,
    controller: Controller,
    /// What the cluster certainly has, even before this node has metadata.
    least_level: Level,
    last_stored: GroupId,
}

impl Registration {
    pub(crate) fn new(parts: &Parts, engine: &Engine, founded: &FoundedCluster) -> Self {
        Self {
            least_level: if founded.replica_of(engine.me.node).is_some() {
                Level::FIRST
            } else {
                Level::MOVES
            },
            known: describe(&parts.config, &engine.me, parts.process),
            config: Arc::clone(&parts.live),
            controller: engine.controller.clone(),
            last_stored: engine.last_stored,
        }
    }

    /// Registers the node, and retries until its own metadata shows that. The log and the readiness show
    /// `advice` once an attempt has failed.
    ///
    /// # Errors
    /// If the cluster refuses the node.
    pub(crate) async fn register(
        &self,
        parts: &Parts,
        engine: &Engine,
        advice: Option<&str>,
    ) -> Result<(), NodeError> {
        let mut followed = engine.followed.clone();
        let is_registered = |(_, image): &(Index, Arc<ClusterImage>)| {
            image
                .broker_of_replica(self.known.disk)
                .is_some_and(|it| it.incarnation == self.known.incarnation)
        };
        loop {
            self.submit_until_accepted(parts, advice).await?;
            parts.obstacle.send_replace(None);
            // A forced recovery can lose the entry before it has reached this node.
            if let Ok(arrived) = timeout(ARRIVAL_TIMEOUT, followed.wait_for(is_registered)).await {
                return arrived.map(drop).map_err(|_| NodeError::metadata_ended());
            }
        }
    }

    /// Adds what the cluster lacks about a node that may open. Then waits until the shards know the metadata
    /// up to that point: a replica that has missed a takeover must not get records from clients.
    ///
    /// # Errors
    /// If the node is ending.
    pub(crate) async fn finish(&self, parts: &Parts, engine: &Engine) -> Result<(), NodeError> {
        parts.saved_logs.send_replace(save_unknown_logs(parts, self.last_stored).await);
        while let Some(command) = self.missing(&parts.image.load_full()) {
            self.add(command).await;
        }
        let index = engine.metadata_applied.get();
        let followed = engine.followed.clone().wait_for(|(followed, _)| *followed >= index).await;
        followed.map(drop).map_err(|_| NodeError::metadata_ended())
    }

    /// Adds this process to the node's starts, once it is registered.
    pub(crate) async fn note_start(&self, broker: &Broker) {
        let NodeRegistration { disk, incarnation, process, .. } = self.known;
        let run = Run { disk: disk.0, incarnation: incarnation.0, process };
        let start = Start { run, term: broker.image().term(), end: broker.metadata_applied().get().next().0 };
        let directory = Arc::clone(&broker.parts.dirs.primary().root);
        if let Ok((all, stored)) = broker.env().spawn_blocking(move || starts::add(&*directory, start)).await
        {
            stored.unwrap_or_else(|error| info!(%error, "this start is not noted in the data directory"));
            broker.parts.starts.get_or_init(|| all);
        }
    }

    async fn submit_until_accepted(&self, parts: &Parts, advice: Option<&str>) -> Result<(), NodeError> {
        let mut least_level = self.least_level;
        loop {
            match self.submit(parts.image.load().levels().helix().max(least_level)).await {
                Ok(_) => return Ok(()),
                Err(SubmitError::Refused(CommandError::LevelNotSupported { level, .. }))
                    if level > least_level && level <= self.known.can.newest() =>
                {
                    least_level = level;
                }
                // The leader has yet to apply the level that this node knows.
                Err(SubmitError::Refused(CommandError::AboveLevel { needed, .. }))
                    if needed <= parts.image.load().levels().helix() =>
                {
                    tokio::time::sleep(RETRY_PAUSE).await;
                }
                Err(SubmitError::Refused(refused)) => return Err(NodeError::Refused(refused)),
                Err(error) => {
                    info!(%error, "not registered with the cluster yet, trying again");
                    if let Some(advice) = advice {
                        warn!("{advice}");
                        parts.obstacle.send_replace(Some(advice.to_owned()));
                    }
                }
            }
        }
    }

    async fn submit(&self, level: Level) -> Result<CommandOutcome, SubmitError> {
        self.controller.submit_until(self.command(level), Instant::now() + REGISTER_TIMEOUT).await
    }

    fn command(&self, level: Level) -> Command {
        match level {
            Level::FIRST => Command::Base(BaseCommand::RegisterBroker(first(&self.known))),
            _ if level < Level::HEALING => Command::Base(BaseCommand::RegisterNode(self.known.clone())),
            _ => Command::Register(self.known.clone(), Declared::clone(&self.config.declared())),
        }
    }

    /// What the cluster could store about this node, and lacks.
    fn missing(&self, image: &ClusterImage) -> Option<Command> {
        let (node, level) = (image.broker_of_replica(self.known.disk)?.node, image.levels().helix());
        if level >= Level::DEMOTIONS && !image.was_allocated(self.last_stored) {
            return Some(Command::SkipGroups(self.last_stored));
        }
        let settings = image.settings_of(node);
        if let Some(settings) = settings {
            self.config.revise(settings, |name| image.is_altered(node, name));
        }
        if (level >= Level::SECOND && image.details(node).is_none())
            || (level >= Level::HEALING && settings.is_none_or(|it| it.declared != *self.config.declared()))
        {
            return Some(self.command(level));
        }
        let all = settings?.inherited.is_none().then(|| image.all_settings())?;
        // The others may be about to register their settings.
        let is_known =
            all.len() == image.brokers().count() || all.values().any(|(it, _)| it.inherited.is_some());
        let inherited = is_known.then(|| self.config.inheritance(&all))?;
        for (name, (value, origin)) in &inherited {
            info!("this node inherits {name}={value} from node {origin}");
        }
        Some(Command::Inherit(node, inherited))
    }

    async fn add(&self, command: Command) {
        if let Err(error) = self.controller.submit_until(command, Instant::now() + REGISTER_TIMEOUT).await {
            warn!(%error, "the cluster does not know the abilities and settings of this node yet; trying again");
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Inherits settings once the other nodes have registered theirs, and registers again once a value that
    /// the node has kept is altered.
    pub(super) async fn complete(
        self,
        image: Arc<arc_swap::ArcSwap<ClusterImage>>,
        mut applied: watch::Receiver<Index>,
    ) {
        loop {
            applied.mark_unchanged();
            if let Some(command) = self.missing(&image.load_full()) {
                self.add(command).await;
            } else if applied.changed().await.is_err() {
                return;
            }
        }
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
