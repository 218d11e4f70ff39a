//! Finds the node's cluster, or founds it, before the shards start.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use helix_platform::config::ServerConfig;
use helix_platform::durable::founded::{FoundedCluster, FoundingMember};
use helix_platform::durable::state::NodeState;
use helix_platform::durable::state::file::{StateFile, WriteStateError};
use helix_platform::env::{Env, Job, PeerListener};
use helix_platform::ids::{ClusterId, NodeId};
use helix_platform::security::tls::peer_tls::PeerTls;
use helix_replication::founding;
use helix_replication::peers::handshake::hello::{Abilities, Identity, Introduction, Protocol};
use helix_replication::peers::{HeartbeatTiming, PeerLimits, PeersHandle, PeersOptions};
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::expected_cluster;
use super::storage::Storage;
use crate::node::NodeError;
use crate::node::parts::Parts;
use crate::node::peers::events::NodeEvents;

/// Most founding events that may wait. Further ones are dropped, because statuses are repeated.
const FOUNDING_QUEUE: usize = 256;
const LEADER_NEWS_QUEUE: usize = 16_384;
/// The members of a cluster try to reach a missing node at least every two seconds.
const FOUNDING_PATIENCE: Duration = Duration::from_millis(2400);

/// The opened disk, the connections to the other nodes, and the cluster.
pub(crate) struct Joined {
    pub(crate) storage: Storage,
    pub(crate) events: Arc<NodeEvents>,
    pub(crate) peers: Option<Arc<PeersHandle>>,
    pub(crate) founded: Arc<FoundedCluster>,
}

/// Connects to the other nodes and finds, or founds, the cluster.
pub(crate) async fn join(
    parts: &Parts,
    mut storage: Storage,
    listener: Option<Box<dyn PeerListener>>,
    tls: Option<Arc<PeerTls>>,
) -> Result<Joined, NodeError> {
    let (founding, mut founding_events) = mpsc::channel(FOUNDING_QUEUE);
    let configured_nodes: Vec<NodeId> = parts.config.peers.iter().map(|peer| peer.node).collect();
    if let Some(record) = storage.state.state().founding.founded() {
        founding::check_peers(record, &configured_nodes)?;
    }
    let stored = storage.state.state().founding.record().map(|record| record.cluster);
    expected_cluster::check(&parts.config, stored)?;
    if let Some(advice) = expected_cluster::advice_for_blank(&parts.config).filter(|_| stored.is_none()) {
        warn!("{advice}");
    }
    // A new cluster would give the numbers of adopted logs to its own partitions.
    let has_adopted = storage.state.state().founding.founded().is_none()
        && !storage.state.directories().assigned.is_empty();
    let (leader_news, news) = mpsc::channel(LEADER_NEWS_QUEUE);
    let events = Arc::new(NodeEvents {
        leader_news,
        shards: parts.shards.clone(),
        leaders: Arc::clone(&parts.leaders),
        liveness: Arc::clone(&parts.liveness),
        founding,
        configured_nodes: configured_nodes.clone(),
        refuses_new_nodes: parts.config.refuses_new_nodes(),
        foreign_peers: Arc::clone(&parts.foreign_peers),
        has_left: parts.has_left.clone(),
        running: ArcSwapOption::empty(),
    });
    parts.env.start_job(Job::LeaderUpdates, NodeEvents::follow_leaders(Arc::downgrade(&events), news));
    let Some(listener) = listener else {
        if has_adopted {
            return Err(NodeError::Fatal(
                "the log directories have a cluster's replicas: name its nodes with --peers".to_owned(),
            ));
        }
        let founded = Arc::new(found_alone(&parts.env, &mut storage.state)?);
        storage.confirm_directories(&founded)?;
        expected_cluster::remember(&parts.config, founded.cluster);
        return Ok(Joined { storage, events, peers: None, founded });
    };
    let streams = parts.config.broker.peer_connections(parts.shards.cores());
    let marks = std::mem::take(&mut storage.peer_marks);
    let peers = Arc::new(helix_replication::peers::start(
        peer_options(parts, &storage, listener, tls),
        events.clone(),
        marks,
        streams,
    )?);
    parts.foreign_peers.watch(&peers);
    let mut search = founding::Search::new(&peers, &configured_nodes);
    search.only_joins =
        parts.config.only_joins || has_adopted || expected_cluster::forbids_founding(&parts.config);
    search.wanted = parts.config.cluster_id.or(storage.unconfirmed.cluster());
    search.obstacle = parts.obstacle.clone();
    search.patience = FOUNDING_PATIENCE;
    let founded = search.run(&parts.env, &mut storage.state, &mut founding_events).await?;
    storage.confirm_directories(&founded)?;
    expected_cluster::remember(&parts.config, founded.cluster);
    peers.join(&founded);
    Ok(Joined { storage, events, peers: Some(peers), founded: Arc::new(founded) })
}

/// What a node waits for that has heard of no cluster.
pub(crate) fn awaited(config: &ServerConfig) -> String {
    let only_joins = config.only_joins || expected_cluster::forbids_founding(config);
    let mut text = match config.peer_advertise.as_ref().filter(|_| only_joins) {
        Some(own) => format!(
            "waiting for a member of the cluster to invite it: this node founds none. They must reach it at the \
             address {own}"
        ),
        None => "waiting for the other nodes of --peers".to_owned(),
    };
    if config.refuses_new_nodes() {
        text += ". Without helix.peer.security=tls, a node must be at the address that their --peers names";
    }
    if let Some(advice) = expected_cluster::advice_for_blank(config) {
        text += &format!(". If that lasts: {advice}");
    }
    text
}

fn peer_options(
    parts: &Parts,
    storage: &Storage,
    listener: Box<dyn PeerListener>,
    tls: Option<Arc<PeerTls>>,
) -> PeersOptions {
    let broker = &parts.config.broker;
    let state = storage.state.state();
    PeersOptions {
        me: identity(state, state.founding.founded().map(|record| record.cluster)),
        about: Introduction {
            abilities: Abilities {
                highest: parts.config.highest_protocol.map_or(Protocol::NEWEST, Protocol),
                ..Abilities::with_levels(parts.config.levels.clone())
            },
            process: parts.process,
            mark: state.mark,
        },
        env: parts.env.clone(),
        listener,
        tls,
        peers: parts.config.peers.iter().map(|peer| (peer.node, peer.address.to_string())).collect(),
        address: parts
            .config
            .peer_advertise
            .as_ref()
            .filter(|own| !own.is_unspecified())
            .map(ToString::to_string),
        refuses_new_nodes: parts.config.refuses_new_nodes(),
        limits: PeerLimits {
            bulk_bytes: broker.peer_bulk_bytes,
            receive_budget_bytes: broker.memory().peer_bytes,
            data_queue_bytes: broker.memory().send_queue_bytes,
            // An entry is at most a full batch plus one request.
            max_data_frame_bytes: (broker.batch_max_bytes + broker.socket_request_max_bytes + (1 << 20))
                .max(PeerLimits::default().max_data_frame_bytes),
            ..PeerLimits::default()
        },
        heartbeats: HeartbeatTiming {
            interval: Duration::from_millis(broker.heartbeat_interval_ms),
            timeout: Duration::from_millis(broker.election_timeout_ms),
        },
        board: Arc::clone(&parts.board),
        data_runtime: tokio::runtime::Handle::current(),
    }
}

pub(super) fn identity(state: &NodeState, cluster: Option<ClusterId>) -> Identity {
    Identity { node: state.node, replica: state.replica, incarnation: state.incarnation, cluster }
}

/// Founds a cluster of this node alone, unless the disk has one already.
fn found_alone(env: &Env, state: &mut StateFile) -> Result<FoundedCluster, WriteStateError> {
    if let Some(record) = state.state().founding.record() {
        return Ok(record.clone());
    }
    let me = FoundingMember { node: state.state().node, replica: state.state().replica };
    let record = FoundedCluster { cluster: env.random_cluster_id(), members: vec![me] };
    state.complete_founding(&record)?;
    info!(cluster = %record.cluster, "founded a cluster of one node");
    Ok(record)
}
