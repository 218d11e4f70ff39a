//! Starts the shards from the data found on disk, together with the tasks that support them.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use helix_api::handlers::Services;
use helix_broker::broker::calls::leader_request::LeaderRequests;
use helix_broker::broker::controller::Controller;
use helix_broker::broker::moves::load::LoadGauge;
use helix_platform::config::{ReplicaSelector, ServerConfig, WriteDurability};
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::durable::log_dirs::secondary::Owner;
use helix_platform::durable::removed;
use helix_platform::durable::state::file::StateFile;
use helix_platform::durable::state::suspect::SuspectLogUpdate;
use helix_platform::env::{Job, Task};
use helix_platform::watch;
use helix_raft::{Durability, GroupId, Index, MultiRaft, MultiRaftConfig};
use helix_replication::cluster::{ClusterLink, Member};
use helix_replication::controller::commands::METADATA_GROUP;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::image::hosted::HostedIndex;
use helix_replication::log_dirs::LogDirs;
use helix_replication::peers::PeersHandle;
use helix_replication::peers::handshake::hello::Identity;
use helix_replication::peers::heartbeats::board::ShardDigests;
use helix_replication::shard::compaction::parts::CompactionParts;
use helix_replication::shard::compaction::snapshot_transfer::SnapshotTransfers;
use helix_replication::shard::mailbox::{Mailbox, Mailboxes};
use helix_replication::shard::moves::throttle::Throttle;
use helix_replication::shard::repair::{RepairParts, Repairs};
use helix_replication::shard::{Shard, ShardContext, Shards, TICK};
use helix_replication::tier::Tier;
use helix_replication::tier::read::Reader;
use helix_replication::tier::remote::Remote;
use helix_replication::tier::via_store::Sharing;
use helix_wal::RecoveredGroup;
use tokio::sync::{Notify, mpsc};

use super::joining;
use super::log_jobs::LogJobs;
use super::storage::Storage;
use crate::node::NodeError;
use crate::node::disk::erasure::Erasures;
use crate::node::disk::notes::Notes;
use crate::node::disk::reclaim;
use crate::node::disk::suspect_log_keeper::Marker;
use crate::node::parts::Parts;
use crate::node::peers::events::Running;
use crate::node::reconcile::{self, Reconciler};

/// The running shards and the tasks that support them.
pub(crate) struct Engine {
    pub(crate) me: Identity,
    pub(crate) cluster: ClusterLink,
    pub(crate) controller: Controller,
    pub(super) metadata_applied: watch::Receiver<Index>,
    /// The last image that the shards have been sent, and an index that it includes.
    pub(crate) followed: watch::Receiver<(Index, Arc<ClusterImage>)>,
    pub(crate) throttle: Arc<Throttle>,
    /// Notified while a shard needs the mover.
    pub(crate) moves_due: Arc<Notify>,
    /// Notified while a shard needs the metadata's vote.
    pub(super) votes_due: Arc<Notify>,
    pub(crate) shards: Vec<Task<()>>,
    pub(crate) reconciler: Task<()>,
    /// One for each log directory.
    pub(crate) reclaimers: Vec<Task<()>>,
    pub(crate) suspect_log_keeper: Task<StateFile>,
    /// The highest group that the disk had at the start.
    pub(super) last_stored: GroupId,
    pub(crate) notes: Arc<Notes>,
    pub(crate) note_keeper: Task<()>,
    pub(super) repairs: Repairs,
    /// The jobs that scrub, repair and compact the logs, and watch their directories.
    pub(crate) log_jobs: Vec<Task<()>>,
    pub(crate) leader_requests: LeaderRequests,
    pub(super) tier: Arc<Tier>,
    pub(crate) dirs: Arc<LogDirs>,
}

impl Engine {
    /// A node that has seen its own removal in the metadata has released everything.
    pub(crate) fn was_removed_while_away(&self, parts: &Parts) -> bool {
        parts.has_left.get() && !parts.image.load().removed_disks().contains_key(&self.me.replica)
    }

    /// If the node was removed while it was away, it saves its partitions with one or two replicas, which force
    /// may have given up. Then it notes its removal.
    pub(crate) async fn prepare_for_removal(&self, parts: &Parts) {
        let opened = self.followed.clone().wait_for(|(_, image)| image.was_allocated(METADATA_GROUP)).await;
        if opened.is_ok() && self.was_removed_while_away(parts) {
            for file in parts.shards.sole_replicas().await {
                let _has_logged = parts.env.spawn_blocking(move || file.write()).await;
            }
            let (directory, disk) = (Arc::clone(&self.dirs.primary().root), self.me.replica);
            if let Ok(Err(error)) = parts.env.spawn_blocking(move || removed::note(&*directory, disk)).await {
                tracing::warn!(%error, "can't note that this node has left the cluster: keep it stopped");
            }
        }
    }

    /// The parts that handle messages from other nodes.
    pub(crate) fn running(&self, founded: &Arc<FoundedCluster>, services: &Arc<Services>) -> Running {
        Running {
            me: self.me,
            founded: Arc::clone(founded),
            cluster: self.cluster.clone(),
            controller: self.controller.clone(),
            repairs: self.repairs.clone(),
            leader_requests: self.leader_requests.clone(),
            services: Arc::downgrade(services),
        }
    }
}

/// Starts the shards with their stored groups, and the tasks that support them.
pub(crate) fn start(
    parts: &Parts,
    disk: Storage,
    founded: &Arc<FoundedCluster>,
    peers: Option<Arc<PeersHandle>>,
    mailboxes: Mailboxes,
) -> Result<Engine, NodeError> {
    let (dirs, votes, state) = (&disk.dirs, &disk.votes, disk.state.state());
    let me = joining::identity(state, Some(founded.cluster));
    let recovering = Arc::new(state.recovering.clone());
    let damaged = helix_platform::durable::state::file::damaged(&*dirs.primary().root);
    let cluster = cluster_link(parts, &me, peers);
    let (applied, metadata_applied) = watch::channel(Index::ZERO);
    let controller = controller(parts, &cluster, metadata_applied.clone());
    let throttle = throttle(parts, &cluster);
    let tier = tier(parts, dirs, founded, &cluster);
    let added_to_tails = Arc::default();
    let (repairs, transfers, jobs) = repair_and_compaction(parts, &disk, &cluster, &throttle);
    let [moves_due, votes_due] = <[Arc<Notify>; 2]>::default();
    let (suspect_log_updates, received_updates) = mpsc::unbounded_channel();

    let context = |number| ShardContext {
        added_to_tails: Arc::clone(&added_to_tails),
        me: me.replica,
        incarnation: me.incarnation,
        env: parts.env.clone(),
        number,
        config: Arc::clone(&parts.live),
        required: required_durability(&parts.config),
        shards: parts.shards.clone(),
        dirs: Arc::clone(dirs),
        votes: Arc::clone(votes),
        loaded_votes: Arc::clone(&disk.loaded_votes),
        cluster: cluster.clone(),
        digests: ShardDigests::new(Arc::clone(&parts.board)),
        leaders: Arc::clone(&parts.leaders),
        partitions: Arc::clone(&parts.partitions),
        image: Arc::clone(&parts.image),
        hosted: Arc::clone(&tier.hosted),
        applied: applied.clone(),
        recovering: Arc::clone(&recovering),
        damaged: damaged.clone(),
        findings: suspect_log_updates.clone(),
        unusable: disk.logs.unusable.clone(),
        repairs: repairs.clone(),
        directory: Arc::clone(&dirs.primary().root),
        snapshot_transfers: transfers.clone(),
        founded: Arc::clone(founded),
        throttle: Arc::clone(&throttle),
        moves_due: Arc::clone(&moves_due),
        votes_due: Arc::clone(&votes_due),
        metrics: Arc::clone(&parts.metrics),
        fatal: parts.fatal.clone(),
    };
    let stored = stored_groups(&disk);
    let last_stored = stored.iter().map(|(group, _)| *group).max().unwrap_or(METADATA_GROUP);
    let recovered = split_by_shard(disk.logs.recovered, &parts.shards);
    let shards = start_shards(parts, &me, founded, mailboxes.into_iter().zip(recovered), context)?;
    let reconciler = reconciler(parts, &me, founded, &cluster, suspect_log_updates);
    let (is_current, followed) = (reconciler.is_current.subscribe(), reconciler.followed.subscribe());
    let reconciler =
        parts.env.start_job(Job::Reconciler, reconcile::run(reconciler, metadata_applied.clone(), stored));
    let marker = Marker { dirs: Arc::clone(dirs), cluster: cluster.clone(), is_accepted: is_current.clone() };

    let (notes, note_keeper) = Notes::start(parts, dirs, &cluster, &is_current);
    Ok(Engine {
        me,
        dirs: Arc::clone(dirs),
        last_stored,
        notes,
        note_keeper,
        leader_requests: leader_requests(parts, &cluster, &tier, &throttle, &repairs),
        tier,
        cluster,
        controller,
        shards,
        reconciler,
        reclaimers: start_reclaimers(parts, dirs, &metadata_applied),
        suspect_log_keeper: marker.start(parts, disk.state, received_updates, disk.dir_updates),
        log_jobs: jobs.start(parts, Owner { node: me.node, replica: me.replica, cluster: founded.cluster }),
        repairs,
        metadata_applied,
        followed,
        throttle,
        moves_due,
        votes_due,
    })
}

fn throttle(parts: &Parts, cluster: &ClusterLink) -> Arc<Throttle> {
    Arc::new(Throttle::new(Arc::clone(&parts.live), cluster.clone(), Arc::clone(&parts.metrics)))
}

fn cluster_link(parts: &Parts, me: &Identity, peers: Option<Arc<PeersHandle>>) -> ClusterLink {
    let member = Member { node: me.node, disk: me.replica, supported: parts.config.levels.clone() };
    ClusterLink::new(peers, member).with_health(Arc::clone(&parts.health))
}

fn controller(parts: &Parts, cluster: &ClusterLink, applied: watch::Receiver<Index>) -> Controller {
    let (env, leaders) = (parts.env.clone(), Arc::clone(&parts.leaders));
    Controller::new(env, cluster.own_disk(), leaders, parts.shards.clone(), cluster.clone(), applied)
}

/// The groups with a log, a vote or a directory here, and whether each may have entries.
fn stored_groups(disk: &Storage) -> Vec<(GroupId, bool)> {
    let (recovered, assigned) = (&disk.logs.recovered, &disk.state.directories().assigned);
    let hung = Vec::from_iter(disk.dirs.offline().into_iter().filter(|dir| dir.hangs).map(|dir| dir.id));
    let logs = recovered.iter().map(|(group, found)| (*group, found.bounds.last_index.0 > 0));
    let others = disk
        .loaded_votes
        .states()
        .keys()
        .chain(assigned.keys())
        .filter(|group| !recovered.contains_key(group));
    logs.chain(others.map(|group| (*group, assigned.get(group).is_some_and(|id| hung.contains(id)))))
        .collect()
}

fn reconciler(
    parts: &Parts,
    me: &Identity,
    founded: &Arc<FoundedCluster>,
    cluster: &ClusterLink,
    suspect_log_updates: mpsc::UnboundedSender<SuspectLogUpdate>,
) -> Reconciler {
    Reconciler {
        me: me.replica,
        incarnation: me.incarnation,
        suspect_log_updates,
        founded: Arc::clone(founded),
        image: Arc::clone(&parts.image),
        shards: parts.shards.clone(),
        cluster: cluster.clone(),
        config: Arc::clone(&parts.live),
        node: me.node,
        is_current: watch::Sender::new(false),
        followed: watch::Sender::new((Index::ZERO, Arc::default())),
        has_left: parts.has_left.clone(),
        saved_logs: parts.saved_logs.clone(),
    }
}

fn tier(parts: &Parts, dirs: &Arc<LogDirs>, founded: &FoundedCluster, cluster: &ClusterLink) -> Arc<Tier> {
    let (env, config) = (parts.env.clone(), &parts.config.broker);
    let remote = Remote::new(
        env.clone(),
        config.remote_store.clone().map(|url| url.0),
        founded.cluster,
        Arc::clone(&parts.image),
    );
    Arc::new(Tier {
        reader: Reader::new(env.clone(), Arc::clone(&remote), config.tier_memory_bytes()),
        config: Arc::clone(&parts.live),
        image: Arc::clone(&parts.image),
        partitions: Arc::clone(&parts.partitions),
        dirs: Arc::clone(dirs),
        hosted: HostedIndex::new(&parts.image, cluster.own_disk()),
        deletion_error: Default::default(),
        cluster: cluster.clone(),
        probe: Default::default(),
        shared: Sharing::new(config.shared_object_memory_bytes()),
        shared_metrics: Arc::clone(parts.metrics.shared_objects()),
        env,
        remote,
    })
}

fn leader_requests(
    parts: &Parts,
    cluster: &ClusterLink,
    tier: &Arc<Tier>,
    throttle: &Arc<Throttle>,
    repairs: &Repairs,
) -> LeaderRequests {
    let (tier, node, shards) = (Arc::clone(tier), parts.config.node_id, parts.shards.clone());
    let (leaders, partitions) = (Arc::clone(&parts.leaders), Arc::clone(&parts.partitions));
    let gauge = LoadGauge {
        node: parts.config.node_id,
        dirs: Arc::clone(&tier.dirs),
        partitions,
        throttle: Arc::clone(throttle),
        repairs: repairs.clone(),
        config: Arc::clone(&parts.live),
    };
    LeaderRequests::new(tier, node, shards, cluster.clone(), leaders, gauge, Arc::clone(&parts.ready))
}

fn start_shards(
    parts: &Parts,
    me: &Identity,
    founded: &FoundedCluster,
    shards: impl Iterator<Item = (Mailbox, HashMap<GroupId, RecoveredGroup>)>,
    context: impl Fn(usize) -> ShardContext,
) -> Result<Vec<Task<()>>, NodeError> {
    let founders: Vec<_> = founded.members.iter().map(|member| member.replica).collect();
    let mut running = Vec::new();
    for (number, (mailbox, recovered)) in shards.enumerate() {
        let mut raft = MultiRaft::new(raft_config(parts, me));
        if parts.config.broker.replica_selector_class == ReplicaSelector::Leader {
            raft.defer_commits_except(METADATA_GROUP);
        }
        let mut shard = Shard::new(context(number), raft, recovered);
        if number == parts.shards.shard_of(METADATA_GROUP) {
            shard.open_metadata(founders.clone()).map_err(NodeError::Metadata)?;
        }
        running.push(parts.env.start_job(Job::Shard, parts.env.relayed(shard.run(mailbox))));
    }
    Ok(running)
}

fn start_reclaimers(
    parts: &Parts,
    dirs: &Arc<LogDirs>,
    metadata_applied: &watch::Receiver<Index>,
) -> Vec<Task<()>> {
    let threads = parts.shards.cores().div_ceil(2 * dirs.numbers().len());
    let interval = parts.config.broker.wal_reclaim_interval();
    let segment_bytes = parts.config.broker.wal_segment_bytes;
    let start = |number| {
        let state = (Arc::clone(dirs), Arc::clone(&parts.partitions), metadata_applied.clone());
        parts.env.start_restarting_job(Job::Reclaimer, state, move |(dirs, partitions, applied)| async move {
            let dir = dirs.opened(number).await;
            dir.wal.set_copy_threads(threads.min(reclaim::MAX_THREADS));
            let reclaiming = async {
                let log = (dir.wal.clone(), Erasures::load(Arc::clone(dir)));
                let (env, fatal) = (dir.env.clone(), dir.fatal.clone());
                reclaim::run(env, interval, segment_bytes, log, partitions, applied, fatal).await;
            };
            dir.until_failed(reclaiming).await;
        })
    };
    dirs.numbers().map(start).collect()
}

fn repair_and_compaction(
    parts: &Parts,
    disk: &Storage,
    cluster: &ClusterLink,
    throttle: &Arc<Throttle>,
) -> (Repairs, SnapshotTransfers, LogJobs) {
    let (dirs, damaged) = (&disk.dirs, &disk.logs.damaged);
    let compaction = CompactionParts {
        ages: dirs.numbers().map(|_| OnceLock::new()).collect(),
        env: parts.env.clone(),
        dirs: Arc::clone(dirs),
        partitions: Arc::clone(&parts.partitions),
        shards: parts.shards.clone(),
        config: Arc::clone(&parts.live),
        sizes: parts.config.head_sizes,
    };
    dirs.all().for_each(|dir| _ = compaction.ages(dir.number));
    let snapshot_transfers = SnapshotTransfers::new(
        compaction.clone(),
        cluster.clone(),
        Arc::clone(&parts.leaders),
        Arc::clone(throttle),
    );
    let repairs = Repairs::new(RepairParts {
        env: parts.env.clone(),
        dirs: Arc::clone(dirs),
        cluster: cluster.clone(),
        leaders: Arc::clone(&parts.leaders),
        shards: parts.shards.clone(),
        snapshot_transfers: snapshot_transfers.clone(),
        metrics: Arc::clone(&parts.metrics),
    });
    for (group, index) in damaged {
        repairs.report(*group, *index);
    }
    (repairs.clone(), snapshot_transfers.clone(), LogJobs { compaction, repairs, snapshot_transfers })
}

fn split_by_shard(
    recovered: HashMap<GroupId, RecoveredGroup>,
    shards: &Shards,
) -> Vec<HashMap<GroupId, RecoveredGroup>> {
    let mut parts: Vec<HashMap<GroupId, RecoveredGroup>> = vec![HashMap::new(); shards.count()];
    for (group, found) in recovered {
        parts[shards.shard_of(group)].insert(group, found);
    }
    parts
}

fn required_durability(config: &ServerConfig) -> Durability {
    match config.initial_durability() {
        WriteDurability::ReplicationOnly => Durability::PageCache,
        WriteDurability::Fsync => Durability::Synced,
    }
}

fn raft_config(parts: &Parts, me: &Identity) -> MultiRaftConfig {
    let broker = &parts.config.broker;
    let ticks = broker.election_timeout_ms.div_ceil(TICK.as_millis() as u64);
    MultiRaftConfig {
        election_timeout_ticks: (ticks as u32).max(2),

        max_append_bytes: broker.batch_max_bytes,
        reads_for_learners: true,
        ..MultiRaftConfig::new(me.replica, me.incarnation, parts.env.random_u64())
    }
}
