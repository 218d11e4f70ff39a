//! What a shard needs from the rest of the node.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use arc_swap::ArcSwap;
use helix_platform::config::live::LiveConfig;
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::durable::state::suspect::SuspectLogUpdate;
use helix_platform::durable::votes::LoadedVotes;
use helix_platform::durable::votes::writer::VoteWriter;
use helix_platform::env::Env;
use helix_platform::ops::fatal::Fatal;
use helix_platform::ops::metrics::Metrics;
use helix_platform::watch;
use helix_raft::{Durability, GroupId, Incarnation, Index, ReplicaId};
use helix_wal::SpaceClass;
use tokio::sync::{Notify, mpsc};

use crate::cluster::ClusterLink;
use crate::cluster::leaders::LeaderTable;
use crate::controller::commands::METADATA_GROUP;
use crate::controller::image::ClusterImage;
use crate::controller::image::hosted::HostedIndex;
use crate::log_dirs::{LogDir, LogDirs};
use crate::partition::table::PartitionTable;
use crate::peers::heartbeats::board::ShardDigests;
use crate::shard::Shards;
use crate::shard::compaction::snapshot_transfer::SnapshotTransfers;
use crate::shard::moves::throttle::Throttle;
use crate::shard::repair::Repairs;

/// An upper bound for the size of a membership entry.
const MEMBERS_ENTRY_BYTES: u64 = 4096;

/// The handles with which a shard reaches the disks, the other nodes and the readers of its groups.
pub struct ShardContext {
    /// This node's replica id.
    pub me: ReplicaId,
    /// The incarnation of this process.
    pub incarnation: Incarnation,
    pub env: Env,
    pub config: Arc<LiveConfig>,
    /// The number of this shard.
    pub number: usize,
    /// The durability that data entries need before they count as stored, until their topic's applies.
    pub required: Durability,
    pub shards: Shards,
    pub dirs: Arc<LogDirs>,
    pub votes: Arc<VoteWriter>,
    pub loaded_votes: Arc<LoadedVotes>,
    pub cluster: ClusterLink,
    pub added_to_tails: Arc<AtomicUsize>,
    pub digests: ShardDigests,
    pub leaders: Arc<LeaderTable>,
    pub partitions: Arc<PartitionTable>,
    pub image: Arc<ArcSwap<ClusterImage>>,
    pub hosted: Arc<HostedIndex>,
    pub applied: watch::Sender<Index>,
    /// Groups whose local log may lack acknowledged entries after a machine crash.
    pub recovering: Arc<helix_platform::durable::state::suspect::Recovering>,
    /// Recovering groups whose local log may lack synced entries too.
    pub damaged: helix_platform::durable::state::suspect::Recovering,
    /// Records in the node's state file which logs are suspect, and which are verified again.
    pub findings: mpsc::UnboundedSender<SuspectLogUpdate>,
    /// Groups whose log in the WAL is unusable.
    pub unusable: BTreeSet<GroupId>,
    pub repairs: Repairs,
    pub snapshot_transfers: SnapshotTransfers,
    pub founded: Arc<FoundedCluster>,
    /// The data directory.
    pub directory: Arc<dyn helix_wal::disk::Disk>,
    pub throttle: Arc<Throttle>,
    /// Wakes the node's mover.
    pub moves_due: Arc<Notify>,
    /// Wakes the task that asks for the metadata's vote.
    pub votes_due: Arc<Notify>,
    pub metrics: Arc<Metrics>,
    pub fatal: Fatal,
}

impl ShardContext {
    pub(super) fn dir(&self, group: GroupId) -> &Arc<LogDir> {
        self.dirs.of_group(group)
    }

    /// Whether a group's disk has room for an entry that changes its members.
    pub(super) fn has_space_for_members(&self, group: GroupId) -> bool {
        self.dir(group).wal.check_space(MEMBERS_ENTRY_BYTES, SpaceClass::Critical).is_ok()
    }

    /// The durability that entries of a group need, before its topic's configuration is applied.
    pub(super) fn required_of(&self, group: GroupId) -> Durability {
        if group == METADATA_GROUP { Durability::Synced } else { self.required }
    }
}
