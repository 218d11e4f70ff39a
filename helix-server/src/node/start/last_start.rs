//! Compares the configuration with that of the node's last start, so that a missing line neither deletes
//! records nor opens the cluster.
//!
//! A node serves only after its own log of the metadata has its registration. So that log has its last
//! settings, whichever release wrote it, and no other node need be running.

use std::io;
use std::sync::Arc;

use helix_platform::config::ServerConfig;
use helix_platform::config::access::listeners::SecurityProtocol;
use helix_platform::config::access::peer_port;
use helix_platform::config::agreement::{Declared, login_guard};
use helix_platform::config::restart::{kept, lost_guards};
use helix_platform::durable::layout::STATE_FILE;
use helix_platform::ids::{METADATA_GROUP, NodeId};
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::levels::migration;
use helix_replication::shard::log_dirs::stopped_dir;
use tracing::warn;

use super::storage::Storage;
use crate::node::log_dirs::dir_watch;
use crate::node::parts::{NodeError, Parts};

/// A running node may delete a segment while it is read.
const READ_ATTEMPTS: usize = 3;

/// Tells the node which values it keeps, or refuses the start.
pub(crate) async fn recall(parts: &Parts, storage: Storage) -> Result<Storage, NodeError> {
    let (config, state) = (&parts.config, storage.state.state());
    let log = storage.logs.recovered.get(&METADATA_GROUP);
    let image = stopped_dir::metadata(&storage.dirs.primary().wal, log);
    let is_founder = state.founding.record().is_some_and(|it| it.has_replica(state.replica));
    if let Err(refusal) = check_guards(config, &image) {
        close(parts, storage).await;
        return Err(refusal);
    }
    let declared = match image.settings_of(config.node_id) {
        // This image may be old, so values that were altered in it don't count yet.
        Some(earlier) => Declared::after(config, earlier, |_| false),
        None if is_founder || config.peers.is_empty() => Declared::of(config),
        None => Declared::of_blank_disk(config),
    };
    warnings(&declared).for_each(|warning| warn!("{warning}"));
    parts.live.declare(declared);
    if migration::is_needed(&image, config) {
        parts.unmigrated_level.get_or_init(|| image.levels().helix());
    }
    Ok(storage)
}

/// The same for a directory that a node may be using. Changes nothing. Returns warnings.
///
/// # Errors
/// If the node would refuse to start.
pub fn check_last_start(config: &ServerConfig) -> Result<Vec<String>, NodeError> {
    let image = match read_metadata(config) {
        Ok(image) => image,
        Err(error) => {
            return Ok(vec![format!("it is unknown whether a line of the last start is missing: {error}")]);
        }
    };
    check_guards(config, &image)?;
    if migration::is_needed(&image, config) && !migration::is_allowed(config) {
        let refusal = migration::refusal(&image, &config.broker, config.levels.lowest_served());
        return Err(NodeError::NeedsMigration(format!(
            "{refusal}\nIf the level was raised while this node was down, it needs neither: start it."
        )));
    }
    let node = config.node_id;
    let Some(earlier) = image.settings_of(node) else { return Ok(Vec::new()) };
    Ok(warnings(&Declared::after(config, earlier, |name| image.is_altered(node, name))).collect())
}

fn read_metadata(config: &ServerConfig) -> io::Result<ClusterImage> {
    if !config.data_dir.join(STATE_FILE).try_exists()? {
        return Ok(ClusterImage::empty());
    }
    let read = || stopped_dir::metadata_beside_node(&config.data_dir);
    (1..READ_ATTEMPTS).fold(read(), |earlier, _| earlier.or_else(|_| read()))
}

fn warnings(declared: &Declared) -> impl Iterator<Item = String> {
    declared.kept().map(|(name, value)| {
        format!("this node keeps {name}={value}, whose line is missing. {}", kept::advice(name))
    })
}

fn check_guards(config: &ServerConfig, image: &ClusterImage) -> Result<(), NodeError> {
    let node = config.node_id;
    let mut refusals = match image.settings_of(node) {
        Some(earlier) => lost_guards::refusals(config, &earlier.declared, image.enforces_acls(node)),
        None => {
            let has_acls = image.broker(node).is_some() && image.access().acls.iter().next().is_some();
            lost_guards::refusals(config, &guards_of_listeners(image, node), has_acls)
        }
    };
    if peer_port::is_closed(config) && image.brokers().any(|it| it.node != node) {
        refusals.push(peer_port::UNNAMED.to_owned());
    }
    if refusals.is_empty() { Ok(()) } else { Err(NodeError::WouldOpen(refusals.join("\n  Also, "))) }
}

/// Below level 10, the metadata has a node's listeners, but not its settings.
fn guards_of_listeners(image: &ClusterImage, node: NodeId) -> Declared {
    let listeners = image.details(node).into_iter().flat_map(|it| &it.listeners);
    let closed =
        listeners.filter(|it| SecurityProtocol::named(&it.protocol).is_some_and(SecurityProtocol::has_login));
    Declared { guards: closed.map(|it| login_guard(&it.name)).collect(), ..Declared::default() }
}

/// Without a clean stop, the next start after a reboot would take the refused one for a crash.
async fn close(parts: &Parts, storage: Storage) {
    let Storage { directories: _locks, mut state, dirs, votes, .. } = storage;
    let others = dir_watch::close(&dirs, state.directories()).await;
    let primary = Arc::clone(dirs.primary());
    let closing = move || {
        votes.close();
        state.record_directories(&others)?;
        state.stop_cleanly(|| primary.wal.close())
    };
    if let Ok(Err(error)) = parts.env.spawn_blocking(closing).await {
        warn!(%error, "the data directory was not closed cleanly");
    }
}
