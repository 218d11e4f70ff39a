//! Runs one node: opens the disk, finds the cluster, starts the shards and serves clients. Before it stops,
//! the node hands over its leaderships.

mod can_stop;
mod dev;
mod disk;
mod health;
pub(crate) mod leadership;
pub(crate) mod log_dirs;
pub(crate) mod moves;
mod object_deletion;
mod pairs;
mod parts;
pub(crate) mod peers;
mod raise_levels;
pub(crate) mod reconcile;
pub(crate) mod recovery;
pub mod start;
mod supervisor;

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use helix_api::handlers::Services;
use helix_api::handlers::table::SERVED;
use helix_api::monitor::recorder::Recorder;
use helix_broker::broker::Broker;
use helix_broker::broker::producer_ids::ProducerIds;
use helix_console::{Console, OpenAddresses};
use helix_platform::config::live::LiveConfig;
use helix_platform::config::{ServerConfig, WriteDurability};
use helix_platform::durable::removed;
use helix_platform::durable::votes::writer::VoteWriter;
use helix_platform::env::{Env, Job, PeerListener, Task};
use helix_platform::ops::conditions::{Condition, Finding, Fitness, fitness_of};
use helix_platform::ops::fatal::Fatal;
use helix_platform::ops::http::HttpState;
use helix_platform::ops::metrics::Metrics;
use helix_platform::ops::readiness::{Readiness, ReadinessCheck, STOPPING, Turn};
use helix_platform::ops::reports::recovery_plan::REMOVED_DIRECTORY_ADVICE;
use helix_platform::security::listener::{Security, SecurityError};
use helix_platform::watch;
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::levels::migration;
use helix_replication::shard::Shards;
use helix_replication::shard::mailbox::Mailboxes;
use tracing::{error, info, warn};

use self::can_stop::CanStop;
use self::disk::DiskWatch;
use self::health::HealthWatch;
pub use self::parts::NodeError;
use self::parts::Parts;
use self::peers::events::Delivery;
use self::recovery::cluster_recovery::ClusterRecovery;
use self::recovery::force_election::Recovery;
use self::start::closed_start::ClosedStart;
use self::start::engine::Engine;
use self::start::joining::Joined;
pub use self::start::last_start::check_last_start;
use self::start::listeners::{ListenError, Listeners, TcpListeners};
pub use self::start::own_directory::check_directory;
pub(crate) use self::start::own_directory::check_log_dirs;
use self::start::registration::Registration;
use self::supervisor::NodeSupervisor;

/// How long a stopping node waits for a stalled disk.
const STALLED_STOP_LIMIT: Duration = Duration::from_secs(10);

/// The ports for clients and nodes, bound first so that a taken port fails the start.
struct Sockets {
    listeners: Box<dyn Listeners>,
    peers: Option<Box<dyn PeerListener>>,
}

/// Runs a node until `stop` becomes true or a failure ends it.
///
/// # Errors
/// If the node can't start, or if a failure stops it.
pub async fn run(env: Env, mut config: ServerConfig, stop: watch::Receiver<bool>) -> Result<(), NodeError> {
    let listeners = TcpListeners::open(&mut config).await?;
    run_with(env, Box::new(listeners), config, stop).await
}

/// Like [`run`], with listeners that may be simulated.
///
/// # Errors
/// Like [`run`].
pub async fn run_with(
    env: Env,
    listeners: Box<dyn Listeners>,
    config: ServerConfig,
    stop: watch::Receiver<bool>,
) -> Result<(), NodeError> {
    boxed_node(env, listeners, config, stop).await
}

/// Each program that awaits an `async fn` compiles it again. This plain function keeps the node in the library.
#[inline(never)]
fn boxed_node(
    env: Env,
    listeners: Box<dyn Listeners>,
    config: ServerConfig,
    stop: watch::Receiver<bool>,
) -> BoxFuture<'static, Result<(), NodeError>> {
    Box::pin(run_node(env, listeners, config, stop))
}

async fn run_node(
    env: Env,
    listeners: Box<dyn Listeners>,
    config: ServerConfig,
    mut stop: watch::Receiver<bool>,
) -> Result<(), NodeError> {
    let _directory = dev::TemporaryDirectory::of(&config)?;
    let env = env.of_node();
    env.clock().expect(usize::from(!config.peers.is_empty()), &[]);
    let sockets = Sockets { peers: listen_for_peers(&env, &config)?, listeners };
    let config = with_bound_ports(config, &sockets)?;
    let security = Arc::new(Security::open(&config, unix_s(&env))?);
    security.warnings().iter().for_each(|warning| warn!("{warning}"));
    let (shards, mailboxes) = new_shards(&config);
    let parts = new_parts(env, Arc::new(config), shards);
    parts.metrics.started(parts.env.unix_ms());
    let certificates = Arc::clone(&security);
    parts.metrics.watch_certificates(move || certificates.certificates());
    warn_about_durability(&parts.config);
    start::own_directory::check_cluster(&parts.config)?;
    let storage = start::storage::open(&parts)?;
    if storage.is_removed()? && !helix_raft::planted("removal-is-forgotten") {
        warn!(
            "if the node was given up by mistake, delete the file `{}` in its data directory",
            removed::FILE
        );
        return Err(NodeError::Removed(parts.config.node_id));
    }
    let storage = start::last_start::recall(&parts, storage).await?;
    let disk = DiskWatch::start(&parts, &storage.dirs);
    let Sockets { mut listeners, peers: peer_listener } = sockets;
    let phase = watch::Sender::new(Phase::Joining);
    let progress = Progress { phase: &phase, lagging: watch::Sender::new(None), disk: &disk };
    let open = OpenAddresses::of(&parts.config, |listener| listeners.kafka_addresses(listener));
    let console = Console::new(&parts.env, &parts.config, &security, &parts.metrics, open);
    console.announce();
    let (health, stop_health) = serve_health(&parts, &mut *listeners, &console, &progress);
    let reloading = (Arc::clone(&security), parts.env.clone());
    let files = parts.env.start_restarting_job(Job::CredentialReload, reloading, |(security, env)| {
        security.follow(move || unix_s(&env))
    });
    let result = async {
        let joined = tokio::select! {
            biased;
            joined = start::joining::join(&parts, storage, peer_listener, security.peers().cloned()) => joined?,
            reason = parts.supervisor.job_failed() => return Err(NodeError::Fatal(reason)),
            _ = stop.wait_for(|stop| *stop) => return Ok(()),
        };
        if !joined.founded.has_replica(joined.storage.state.state().replica) {
            security.drop_dormant_users(&parts.config);
        }
        let sockets = Doors { listeners: &mut *listeners, security, console };
        let stalled = give_up_if_stalled(&parts, stop.clone(), Arc::clone(&joined.storage.votes));
        tokio::select! {
            biased;
            served = serve(&parts, joined, mailboxes, sockets, progress, &mut stop) => served,
            error = stalled => Err(error),
        }
    }
    .await;
    files.abort();
    drop(stop_health);
    if let Err(error) = health.await {
        warn!(%error, "the HTTP server task failed");
    }
    result
}

fn new_parts(env: Env, config: Arc<ServerConfig>, shards: Shards) -> Parts {
    let fatal = Fatal::new();
    let metrics = Arc::new(Metrics::new(SERVED.iter().map(|api| api.key)));
    let supervisor = Arc::new(NodeSupervisor::new(&metrics, fatal.clone()));
    Parts {
        process: env.random_u64().max(1),
        env: env.supervised_by(Arc::<NodeSupervisor>::clone(&supervisor)),
        live: Arc::new(LiveConfig::new(Arc::clone(&config))),
        has_left: watch::Sender::new(false),
        saved_logs: watch::Sender::new(BTreeSet::new()),
        obstacle: watch::Sender::new(None),
        unmigrated_level: OnceLock::new(),
        foreign_peers: Arc::new(start::foreign_peers::ForeignPeers::new(&config)),
        leaders: Arc::default(),
        partitions: Arc::default(),
        liveness: Arc::default(),
        health: Arc::default(),
        image: Arc::new(ArcSwap::from_pointee(ClusterImage::empty())),
        board: Arc::default(),
        ready: Arc::default(),
        can_stop: CanStop::default(),
        recovery: Recovery::default(),
        cluster_recovery: ClusterRecovery::default(),
        denials: Arc::default(),
        fatal,
        supervisor,
        metrics,
        shards,
        config,
    }
}

/// Where clients come in.
struct Doors<'a> {
    listeners: &'a mut dyn Listeners,
    security: Arc<Security>,
    console: Arc<Console>,
}

/// The phase of the node, for `/health/ready`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Looks for the other nodes of its cluster.
    Joining,
    /// Registers, and opens its replicas once the feature level allows that.
    Registering,
    /// Serves clients.
    Serving,
    /// Hands over its leaderships and stops.
    Stopping,
}

/// Publishes the node's progress for `/health/ready`.
struct Progress<'a> {
    phase: &'a watch::Sender<Phase>,
    /// Number of partitions that are still catching up; `None` until it is known.
    lagging: watch::Sender<Option<usize>>,
    disk: &'a DiskWatch,
}

impl Progress<'_> {
    fn watch_health(&self, parts: &Parts, services: &Arc<Services>) -> HealthWatch {
        let phase = self.phase.subscribe();
        let supervisor = Arc::clone(&parts.supervisor);
        HealthWatch::start(services, supervisor, self.disk.reports(), move || phase.get() == Phase::Serving)
    }
}

fn listen_for_peers(env: &Env, config: &ServerConfig) -> Result<Option<Box<dyn PeerListener>>, ListenError> {
    match &config.peer_listen {
        Some(address) if !config.peers.is_empty() => {
            let refused =
                |source| ListenError { address: address.to_string(), what: "--peer-listen", source };
            env.platform().listen_for_peers(address).map(Some).map_err(refused)
        }
        _ => Ok(None),
    }
}

/// If a listener asks for any free port, clients are told the one that was bound.
fn with_bound_ports(mut config: ServerConfig, sockets: &Sockets) -> Result<ServerConfig, NodeError> {
    for (number, listener) in config.listeners.iter_mut().enumerate() {
        if listener.advertise.port == 0 {
            let address = listener.listen.to_string();
            let unknown = |source| ListenError { address, what: "--listen", source };
            listener.advertise.port = sockets.listeners.kafka_port(number).map_err(unknown)?;
        }
    }
    Ok(config)
}

/// Reads the certificates and the users file, as a start with this configuration does. Returns warnings.
///
/// # Errors
/// If the node would refuse to start with them.
pub fn check_files(env: &Env, config: &ServerConfig) -> Result<Vec<String>, SecurityError> {
    Security::open(config, unix_s(env)).map(|security| security.warnings())
}

/// Tries the store of tiered topics, if there is one. Blocks. A start doesn't need it.
///
/// # Errors
/// If an object can't be written, read, listed or deleted, or the store ignores conditional writes.
pub fn check_store(env: &Env, config: &ServerConfig) -> std::io::Result<()> {
    let Some(url) = &config.broker.remote_store else { return Ok(()) };
    helix_replication::tier::remote::check(env, &url.0)
        .map_err(|why| std::io::Error::other(format!("--remote-store: {why}")))
}

fn unix_s(env: &Env) -> u64 {
    env.unix_ms().max(0).unsigned_abs() / 1000
}

fn new_shards(config: &ServerConfig) -> (Shards, Mailboxes) {
    let cores = || std::thread::available_parallelism().map_or(1, |cores| cores.get());
    match config.broker.shards {
        0 => Shards::for_cores(cores().min(helix_raft::BUCKETS.into())),
        given => Shards::new(given),
    }
}

fn warn_about_durability(config: &ServerConfig) {
    let is_unsynced = config.named_durability() == Some(WriteDurability::ReplicationOnly);
    if is_unsynced && config.starts_alone() && !config.is_dev() {
        warn!(
            "--write-durability replication-only on a single node: acknowledged records survive a crash of the \
             process, but not a power loss or a crash of the machine; remove that setting, or add nodes"
        );
    }
}

fn serve_health(
    parts: &Parts,
    listeners: &mut dyn Listeners,
    console: &Arc<Console>,
    progress: &Progress<'_>,
) -> (Task<()>, watch::Sender<bool>) {
    let (stop, stopped) = watch::channel(false);
    let (phase, lagging, obstacle) =
        (progress.phase.subscribe(), progress.lagging.subscribe(), parts.obstacle.subscribe());
    let (leaders, fatal) = (Arc::clone(&parts.leaders), parts.fatal.clone());
    let (liveness, image) = (Arc::clone(&parts.liveness), Arc::clone(&parts.image));
    let (disk, disk_space) = (progress.disk.reports(), progress.disk.reports());
    parts.metrics.watch_disk(move || disk_space().space);
    let (awaited, foreign_peers) = (start::joining::awaited(&parts.config), Arc::clone(&parts.foreign_peers));
    let health = Arc::clone(&parts.health);
    let serving: Arc<ReadinessCheck> = Arc::new(move || {
        let mut reasons = Vec::new();
        match phase.get() {
            Phase::Joining => reasons.push(obstacle.get().unwrap_or_else(|| awaited.clone())),
            Phase::Registering => {
                reasons.push(obstacle.get().unwrap_or_else(|| "registering with the cluster".to_owned()));
            }
            Phase::Stopping => reasons.push(STOPPING.to_owned()),
            // A full node can't catch up, but it serves reads, and the deletions that free its disk.
            Phase::Serving if fitness_of(&health.view().own.findings) == Fitness::Full => {}
            Phase::Serving => reasons.extend(start::catching_up::reason(lagging.get())),
        }
        if leaders.get(METADATA_GROUP).is_none_or(|info| info.leader.is_none()) {
            reasons.push("no leader of the cluster's metadata is known".to_owned());
        }
        if liveness.is_cut_off(image.load().voting_disks(), &leaders) {
            reasons
                .push("this node reaches no majority of the nodes: check them, and the network".to_owned());
        }
        reasons.extend(foreign_peers.reason(&image.load()));
        reasons.extend(fatal.reason());
        Readiness { reasons, warnings: Vec::new() }
    });
    parts.ready.watch(Arc::clone(&serving));
    console.watch(&serving);
    // Conditions only warn. All nodes may have the same one, and must not be unpublished together.
    let conditions = watch_conditions(parts);
    let readiness: Arc<ReadinessCheck> = Arc::new(move || {
        let others =
            conditions().into_iter().filter(|it| !it.is(Condition::DiskFull) && !it.is(Condition::Unknown));
        let warnings =
            disk().trouble.iter().map(ToString::to_string).chain(others.map(|it| it.to_string())).collect();
        Readiness { warnings, ..serving() }
    });
    let can_stop = parts.can_stop.clone();
    let (recovery, cluster_recovery) = (parts.recovery.clone(), parts.cluster_recovery.clone());
    let state = HttpState {
        metrics: Arc::clone(&parts.metrics),
        readiness,
        can_stop: Arc::new(move || Box::pin(can_stop.clone().check())),
        disk_digest: Arc::new(move || cluster_recovery.disk_digest()),
        recovery: Arc::new(move |request| Box::pin(recovery.clone().answer(request))),
        denials: Arc::clone(&parts.denials),
        is_secured: parts.config.is_secured(),
        metrics_access: console.metrics_access(),
        console: console.without_banned(console.router()),
    };
    let registry = parts.config.broker.registry_listen.as_ref().map(|_| {
        let open = OpenAddresses::of_listeners(&parts.config, |listener| listeners.kafka_addresses(listener));
        listeners.serve_registry(console.registry_router(open), console.security(), stopped.clone())
    });
    listeners.set_cluster_handler(parts.cluster_recovery.handler());
    let http = listeners.serve_http(state, console.security(), stopped);
    let serving = async { drop(futures_util::future::join_all(registry.into_iter().chain([http])).await) };
    (parts.env.start_job(Job::HttpListener, serving), stop)
}

/// Returns a function that lists the conditions of this node.
fn watch_conditions(parts: &Parts) -> impl Fn() -> Vec<Finding> + use<> {
    let (foreign_peers, image) = (Arc::clone(&parts.foreign_peers), Arc::clone(&parts.image));
    parts.health.watch_stray(move || foreign_peers.is_stray(&image.load()));
    let (health, node) = (Arc::clone(&parts.health), parts.config.node_id);
    let own = move || Vec::from_iter(health.view().findings.iter().filter(|it| it.node == node).cloned());
    parts.metrics.watch_conditions(own.clone());
    own
}

/// Waits for a reason to stop serving.
async fn until_the_end(
    parts: &Parts,
    broker: &Broker,
    stop: &mut watch::Receiver<bool>,
) -> Result<(), NodeError> {
    let mut has_left = parts.has_left.subscribe();
    let own_turn = async {
        let _stopped_or_dropped = stop.wait_for(|stop| *stop).await;
        tokio::select! {
            biased;
            () = parts.can_stop.wait_for_turn(broker, &parts.ready) => {}
            _told_again = stop.changed() => {}
        }
    };
    tokio::select! {
        biased;
        reason = parts.fatal.reported() => Err(NodeError::Fatal(reason)),
        _ = has_left.wait_for(|has_left| *has_left) => {
            // The node's metadata would grow old, and with it the rights of clients.
            info!("this node has left the cluster, and stops");
            Ok(())
        }
        () = own_turn => Ok(()),
    }
}

/// Starts the shards, serves clients until the node stops, and shuts everything down.
async fn serve(
    parts: &Parts,
    joined: Joined,
    mailboxes: Mailboxes,
    Doors { listeners, security, console }: Doors<'_>,
    progress: Progress<'_>,
    stop: &mut watch::Receiver<bool>,
) -> Result<(), NodeError> {
    let phase = progress.phase;
    phase.send_replace(Phase::Registering);
    let Joined { mut storage, events, peers, founded } = joined;
    parts.live.join(founded.members.len(), founded.cluster.has_newer_defaults());
    let (locks, votes) = (std::mem::take(&mut storage.directories), Arc::clone(&storage.votes));
    let engine = start::engine::start(parts, storage, &founded, peers, mailboxes)?;
    parts.supervisor.require_essential_jobs(true);
    let (producer_ids, id_owner) = ProducerIds::start(&parts.env, engine.controller.clone(), &parts.image);
    let broker = Broker { parts: start::broker_parts::gather(parts, &engine, producer_ids, founded.clone()) };
    let services = start::broker_parts::services(Arc::new(broker), &security);
    let _delivery = Delivery::begin(&events, engine.running(&founded, &services));

    joined_cluster(parts, &console, &engine, &services);
    let health = progress.watch_health(parts, &services);
    let (stop_coordinators, coordinators_stop) = watch::channel(false);
    let coordinators =
        parts.env.start_job(Job::Coordinators, start::broker_parts::coordinate(&services, coordinators_stop));
    let registration = Registration::new(parts, &engine, &founded);
    let mut has_left = parts.has_left.subscribe();
    let outcome = async {
        tokio::select! {
            biased;
            _ = has_left.wait_for(|has_left| *has_left) => return Err(NodeError::Removed(engine.me.node)),
            opened = open(parts, &engine, &services.broker, &registration) => opened?,
            reason = parts.fatal.reported() => return Err(NodeError::Fatal(reason)),
            _ = stop.wait_for(|stop| *stop) => return Ok(()),
        }
        health.compare_clocks().await;
        console.caught_up();
        let _recorder = Recorder::start(&services);
        let (stop_clients, clients_stop) = watch::channel(false);
        let accepting = listeners.serve_kafka(Arc::clone(&services), &security, clients_stop)?;
        let clients = parts.env.start_job(Job::KafkaListener, accepting);
        phase.send_replace(Phase::Serving);
        let upkeep = start::upkeep::start(parts, &engine, &services, registration, progress.lagging);
        let (kafka, http) = (&parts.config.usual_listener().advertise, &parts.config.http_listen);
        info!("ready: Kafka on {kafka}, HTTP on {http}, cluster {}", founded.cluster);
        let outcome = until_the_end(parts, &services.broker, stop).await;
        begin_shutdown(parts, phase);
        upkeep.iter().for_each(Task::abort);
        services.broker.stop_sharing();
        engine.dirs.is_stopping.store(true, std::sync::atomic::Ordering::Relaxed);
        services.shares.note_closing();
        if engine.was_removed_while_away(parts) && !helix_raft::planted("given-up-node-serves") {
            // Together with other such nodes, it could acknowledge records that the cluster never gets.
            warn!("{REMOVED_DIRECTORY_ADVICE}");
            clients.abort();
        } else if outcome.is_ok() {
            leadership::hand_over::run(parts, &engine).await;
            // Group members may wait for each other much longer than the node waits for its connections.
            stop_coordinators.send_replace(true);
            stop_clients.send_replace(true);
            if let Err(error) = clients.await {
                warn!(%error, "the listener task failed");
            }
        } else {
            // Requests that wait for the log never finish, and other nodes take over only once this one is
            // gone.
            clients.abort();
        }
        outcome
    }
    .await;
    begin_shutdown(parts, phase);
    stop_coordinators.send_replace(true);
    if let Err(error) = coordinators.await {
        error!(%error, "the coordinator task failed");
    }
    if parts.has_left.get() {
        engine.prepare_for_removal(parts).await;
    }
    drop(services);
    id_owner.abort();
    let outcome = outcome.and(shut_down(parts, engine, &votes).await);
    drop(locks);
    outcome
}

/// Registers the node, and waits until it may serve.
async fn open(
    parts: &Parts,
    engine: &Engine,
    broker: &Broker,
    registration: &Registration,
) -> Result<(), NodeError> {
    start::replacing_disk::wait(parts, engine, broker).await;
    let advice = match parts.unmigrated_level.get() {
        Some(stored) => {
            Some(migration::advice_without_majority(*stored, parts.config.levels.lowest_served()))
        }
        None => start::replacing_disk::advice(parts, engine, broker),
    };
    registration.register(parts, engine, advice.as_deref()).await?;
    ClosedStart { parts, engine, broker }.wait().await?;
    registration.finish(parts, engine).await?;
    registration.note_start(broker).await;
    Ok(())
}

/// Makes the node unready, and lets its essential jobs return.
fn begin_shutdown(parts: &Parts, phase: &watch::Sender<Phase>) {
    phase.send_replace(Phase::Stopping);
    parts.ready.set_turn(Turn::Stops);
    parts.supervisor.require_essential_jobs(false);
}

/// Lets the HTTP routes answer for the cluster.
fn joined_cluster(parts: &Parts, console: &Console, engine: &Engine, services: &Arc<Services>) {
    start::broker_parts::watch_metrics(parts, services, &engine.cluster);
    parts.can_stop.join(engine.me, services);
    parts.recovery.join(engine.me.replica, services);
    parts.cluster_recovery.join(services);
    console.open(services);
}

/// Returns once the node should have ended, but its disk doesn't let it.
async fn give_up_if_stalled(
    parts: &Parts,
    mut stop: watch::Receiver<bool>,
    votes: Arc<VoteWriter>,
) -> NodeError {
    tokio::select! {
        biased;
        _ = parts.fatal.reported() => {}
        _ = stop.wait_for(|stop| *stop) => {}
    }
    tokio::time::sleep(STALLED_STOP_LIMIT).await;
    parts.health.stalled(|it| it.disk).await;
    // Dropping the vote writer would wait for its thread.
    std::mem::forget(votes);
    NodeError::Fatal("the disk doesn't respond, so the stop is not clean; check the disk".to_owned())
}

/// Stops the shards, the connections to other nodes and the WAL, and then marks the stop as clean.
async fn shut_down(parts: &Parts, engine: Engine, votes: &Arc<VoteWriter>) -> Result<(), NodeError> {
    parts.shards.stop().await;
    engine.reconciler.abort();
    engine.reclaimers.iter().chain(&engine.log_jobs).for_each(Task::abort);
    engine.note_keeper.abort();
    for shard in engine.shards {
        if let Err(error) = shard.await {
            error!(%error, "a shard task failed");
        }
    }
    engine.cluster.shutdown().await;
    let mut state = engine.suspect_log_keeper.await.map_err(|error| NodeError::Fatal(error.to_string()))?;
    let (wal, votes) = (engine.dirs.primary().wal.clone(), Arc::clone(votes));
    let others = log_dirs::dir_watch::close(&engine.dirs, state.directories()).await;
    let closing = move || {
        votes.close();
        state.record_directories(&others)?;
        let closed = state.stop_cleanly(|| wal.close());
        let _only_notices_less = engine.notes.store();
        closed
    };
    let closed = parts.env.spawn_blocking(closing).await;
    match closed {
        Ok(Ok(())) => {
            info!("stopped cleanly");
            Ok(())
        }
        Ok(Err(error)) => Err(NodeError::Fatal(error.to_string())),
        Err(error) => Err(NodeError::Fatal(error.to_string())),
    }
}
