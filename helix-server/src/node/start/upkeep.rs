//! Starts the jobs that a node runs for its cluster while it serves clients.

use std::sync::Arc;

use futures_util::future::join;
use helix_api::handlers::Services;
use helix_broker::broker::Broker;
use helix_broker::broker::via_store::share;
use helix_broker::coordinator::transactions::hanging;
use helix_broker::recovery::offset_notes;
use helix_platform::env::{Job, Task};
use helix_platform::watch;
use helix_replication::tier::worker;

use super::catching_up::CatchingUp;
use super::engine::Engine;
use super::registration::Registration;
use crate::node::leadership::announcements;
use crate::node::leadership::leader_return::LeaderReturn;
use crate::node::log_dirs::{dir_moves, refill};
use crate::node::moves::cluster_reconciler::ClusterReconciler;
use crate::node::moves::mover::Mover;
use crate::node::parts::Parts;
use crate::node::peers::{cut_links, introductions};
use crate::node::raise_levels::LevelRaiser;
use crate::node::recovery::takeover;
use crate::node::{dev, object_deletion, pairs};

/// Returns the tasks of the jobs, which the caller aborts when the shutdown begins.
pub(crate) fn start(
    parts: &Parts,
    engine: &Engine,
    services: &Arc<Services>,
    registration: Registration,
    lagging: watch::Sender<Option<usize>>,
) -> Vec<Task<()>> {
    let (env, broker) = (&parts.env, &services.broker);
    let announcing = (Arc::clone(&parts.config), Arc::clone(broker), lagging.subscribe());
    let mut tasks = Vec::new();
    tasks.extend(start_node_jobs(parts, engine, broker, registration, lagging));
    tasks.extend(start_replication_jobs(engine, broker));
    tasks.extend(start_storage_jobs(engine, broker));
    tasks.push(env.start_restarting_job(Job::SchemaLossCheck, Arc::clone(services), |services| async move {
        services.schemas.note_losses().await;
    }));
    tasks.push(env.start_restarting_job(
        Job::HangingTransactions,
        Arc::clone(services),
        |services| async move {
            hanging::run(&services.groups, &services.transactions).await;
        },
    ));
    tasks.push(env.start_restarting_job(
        Job::DevAnnouncement,
        announcing,
        |(config, broker, lagging)| async move { dev::announce(&config, &broker, lagging).await },
    ));
    tasks
}

/// Starts the jobs for the node's readiness, its preferred leaderships, its registration and feature levels.
fn start_node_jobs(
    parts: &Parts,
    engine: &Engine,
    broker: &Arc<Broker>,
    registration: Registration,
    lagging: watch::Sender<Option<usize>>,
) -> [Task<()>; 5] {
    let (env, me) = (&parts.env, engine.me.replica);
    let catching_up = CatchingUp::new(parts, &engine.me, Arc::clone(&engine.tier.hosted));
    let registering = (registration, Arc::clone(&parts.image), engine.metadata_applied.clone());
    let level_raiser = LevelRaiser::new(parts, engine, broker);
    [
        env.start_restarting_job(Job::CatchUpCheck, (catching_up, lagging), |(catching_up, lagging)| {
            catching_up.run(lagging)
        }),
        env.start_restarting_job(Job::ReadinessCheck, Arc::clone(&parts.ready), |ready| async move {
            ready.run().await;
        }),
        env.start_restarting_job(Job::LeaderRebalance, Arc::clone(broker), move |broker| {
            LeaderReturn::new(broker, me).run()
        }),
        env.start_restarting_job(Job::Registration, registering, |(registration, image, applied)| {
            registration.complete(image, applied)
        }),
        env.start_restarting_job(Job::FeatureUpgrade, level_raiser, LevelRaiser::run),
    ]
}

/// Starts the jobs that keep partitions available and replicated.
fn start_replication_jobs(engine: &Engine, broker: &Arc<Broker>) -> [Task<()>; 6] {
    let (env, me) = (broker.env(), engine.me.replica);
    let arbitrating = (Arc::clone(broker), Arc::clone(&engine.votes_due));
    [
        env.start_restarting_job(Job::ReachabilityCheck, Arc::clone(broker), |broker| async move {
            join(crate::node::peers::outages::learn(&broker), cut_links::ask(Arc::clone(&broker))).await;
        }),
        env.start_restarting_job(Job::LeaderAnnouncements, Arc::clone(broker), |broker| async move {
            join(announcements::compare(Arc::clone(&broker)), introductions::repeat(&broker)).await;
        }),
        env.start_restarting_job(Job::ReplicaRecovery, Arc::clone(broker), move |broker| async move {
            join(takeover::automatic::run(Arc::clone(&broker), me), offset_notes::run(&broker)).await;
        }),
        env.start_restarting_job(Job::IsrShrink, arbitrating, |(broker, due)| pairs::run(broker, due)),
        env.start_restarting_job(Job::Reassignments, Mover::new(engine, Arc::clone(broker)), Mover::run),
        env.start_restarting_job(Job::ClusterReconciler, Arc::clone(broker), |broker| {
            ClusterReconciler::new(broker).run()
        }),
    ]
}

/// Starts the jobs for tiered storage and the log directories.
fn start_storage_jobs(engine: &Engine, broker: &Arc<Broker>) -> [Task<()>; 7] {
    let env = broker.env();
    let tiering = (Arc::clone(&engine.tier), broker.parts.shards.clone(), engine.repairs.clone());
    [
        env.start_restarting_job(Job::TieredStorage, tiering, |(tier, shards, repairs)| {
            worker::run(tier, shards, repairs)
        }),
        env.start_restarting_job(Job::ObjectDeletion, Arc::clone(broker), object_deletion::run),
        env.start_job(Job::SharedObjects, share::run(Arc::clone(broker))),
        env.start_job(Job::LogDirMoves, dir_moves::run(Arc::clone(broker))),
        env.start_restarting_job(Job::LogDirRecovery, Arc::clone(broker), refill::run),
        env.start_restarting_job(
            Job::RecoveryFiles,
            Arc::clone(broker),
            crate::node::log_dirs::partition_names::run,
        ),
        env.start_restarting_job(Job::FullDiskRetention, Arc::clone(broker), |broker| async move {
            broker.trim_while_full().await;
        }),
    ]
}
