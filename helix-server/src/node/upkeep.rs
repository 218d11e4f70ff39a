//! What a node does for its cluster while it serves clients.

use std::future::Future;
use std::sync::Arc;

use futures_util::future::{join, join3, join5};

use super::catching_up::CatchingUp;
use super::cut_links;
use super::dev;
use super::engine::Engine;
use super::leader_return::LeaderReturn;
use super::mover::Mover;
use super::raise_levels::LevelRaiser;
use super::registration::Registration;
use super::steward::Steward;
use super::sweep;
use super::takeover;
use crate::api::Services;
use crate::monitor::unread;
use crate::node::parts::Parts;
use crate::tier::worker;
use crate::watch;

/// Publishes how many partitions are catching up, measures for how long the node has been ready, returns
/// leaderships, completes the node's registration, raises feature levels, asks about nodes that are out of
/// reach, takes over partitions, moves and tiers them. Runs until it is dropped.
pub(super) fn run(
    parts: &Parts,
    engine: &Engine,
    services: &Arc<Services>,
    registration: Registration,
    lagging: watch::Sender<Option<usize>>,
    leftovers: crate::log_dirs::Leftovers,
) -> impl Future<Output = ()> + Send + use<> {
    let (broker, asked) = (&services.broker, Arc::downgrade(services));
    // A node starts serving only once.
    let _set = engine.find_unread.set(Box::new(move |groups| Box::pin(unread::find(asked.clone(), groups))));
    let (config, progress) = (Arc::clone(&parts.config), lagging.subscribe());
    let catching_up = CatchingUp::new(parts, &engine.me, Arc::clone(&engine.tier.hosted)).run(lagging);
    let returning = LeaderReturn::new(Arc::clone(broker), engine.me.replica).run();
    let registration = registration.complete(Arc::clone(&parts.image), engine.metadata_applied.clone());
    let raising = LevelRaiser::new(parts, engine, broker).run();
    let ready = Arc::clone(&parts.ready);
    let asking = join(cut_links::ask(Arc::clone(broker)), super::announcements::compare(Arc::clone(broker)));
    let taking_over = takeover::automatic::run(Arc::clone(broker), engine.me.replica);
    let arbitrating = super::arbitration::run(Arc::clone(broker), Arc::clone(&engine.votes_due));
    let moving = Mover::new(engine, Arc::clone(broker)).run();
    let following_nodes = Steward::new(Arc::clone(broker)).run();
    let tiering = worker::run(Arc::clone(&engine.tier), parts.shards.clone(), engine.repairs.clone());
    let sweeping = sweep::run(Arc::clone(broker));
    let of_dirs =
        join(super::dir_moves::run(Arc::clone(broker), leftovers), super::refill::run(Arc::clone(broker)));
    let services = Arc::clone(services);
    async move {
        let own = join5(catching_up, ready.run(), returning, registration, raising);
        join5(
            join5(own, asking, join(taking_over, arbitrating), moving, following_nodes),
            join3(tiering, sweeping, of_dirs),
            services.broker.trim_while_full(),
            services.schemas.note_losses(),
            dev::announce(&config, &services.broker, progress),
        )
        .await;
    }
}
