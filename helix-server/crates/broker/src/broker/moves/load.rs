//! What a node holds, how much more its disk takes, and how far its moves are.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_platform::config::live::LiveConfig;
use helix_platform::ids::NodeId;
use helix_platform::ordered::{CollectOrdered, OrderBy};
use helix_raft::GroupId;
use helix_replication::controller::image::ClusterImage;
use helix_replication::controller::moves::room::{Allotment, Room};
use helix_replication::log_dirs::LogDirs;
use helix_replication::partition::reader::stored_bytes;
use helix_replication::partition::table::PartitionTable;
use helix_replication::shard::Shards;
use helix_replication::shard::moves::stage::{Changing, Stage};
use helix_replication::shard::moves::throttle::Throttle;
use helix_replication::shard::repair::Repairs;
use serde::{Deserialize, Serialize};

/// The most partitions in a list, which has to fit into a control message.
const MAX_SIZES: usize = 80_000;
const MAX_CHANGING: usize = 10_000;

/// The list that a node adds to its sums.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Detail {
    /// None.
    Sums,
    /// The size of each replica.
    Sizes,
    /// The moves that it leads.
    Moves,
}

/// The load of one node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct NodeLoad {
    /// The size of its replicas.
    pub(crate) bytes: u64,
    /// How many more bytes moves may bring.
    pub(crate) room_bytes: u64,
    /// With [`Detail::Sizes`]; the largest first.
    pub(crate) sizes: Vec<(GroupId, u64)>,
    /// With [`Detail::Moves`]; those that wait for their turn last.
    pub(crate) changing: Vec<Changing>,
    /// With [`Detail::Moves`]: what it has yet to send.
    pub(crate) bytes_left: u64,
    /// Its recent speed of sending.
    pub(crate) bytes_per_s: u64,
}

/// The load, with the state of the disk. Its sizes include all moving partitions.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct DiskLoad {
    pub(crate) load: NodeLoad,
    pub(crate) room: Room,
    /// Moving partitions with records that it can't read or repair, and the offset after those if it is known.
    pub(crate) damaged: BTreeMap<GroupId, Option<i64>>,
}

/// The reports of the nodes that respond.
pub type Loads = BTreeMap<NodeId, DiskLoad>;

pub fn allot(image: &ClusterImage, loads: &Loads) -> Allotment {
    Allotment::of(image, loads.iter().map(|(node, it)| (*node, it.room, &it.load.sizes[..])))
}

/// Measures the load of this node.
pub struct LoadGauge {
    pub node: NodeId,
    pub dirs: Arc<LogDirs>,
    pub partitions: Arc<PartitionTable>,
    pub throttle: Arc<Throttle>,
    pub repairs: Repairs,
    pub config: Arc<LiveConfig>,
}

impl std::fmt::Debug for LoadGauge {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoadGauge").finish_non_exhaustive()
    }
}

impl LoadGauge {
    pub(crate) async fn measure(&self, shards: &Shards, image: &ClusterImage, detail: Detail) -> DiskLoad {
        let (views, config) = (self.partitions.all(), self.config.get());
        let mut sizes: Vec<(GroupId, u64)> = views
            .iter()
            .map(|view| (view.group, stored_bytes(self.dirs.wal(view), view).unwrap_or(0)))
            .collect();
        let bytes = sizes.iter().map(|(_, bytes)| bytes).sum();
        // The others are measured each second, on threads that may hang.
        let _or_no_room = self.dirs.measure(self.dirs.primary(), &config);
        let me = image.broker(self.node).map(|it| it.replica);
        let arriving = image.moves().iter().filter(|(_, one)| me.is_some_and(|me| one.adds(me)));
        let room =
            self.dirs.room(&config, arriving.map(|(group, _)| Some(self.partitions.get(group)?.dir())));
        let is_moving = |group: &GroupId| image.moves().of(*group).is_some();
        sizes.retain(|(group, _)| detail == Detail::Sizes || is_moving(group));
        sizes.sort_unstable_by_key(|(group, bytes)| (u64::MAX - bytes, *group));
        sizes.truncate(if detail == Detail::Moves { MAX_SIZES / 2 } else { MAX_SIZES });
        let mut changing = if detail == Detail::Moves { shards.changing().await } else { Vec::new() };
        let bytes_left = changing.iter().map(|one| one.bytes_left).sum();
        changing.order_by_key(|one| one.stage == Stage::Queued);
        changing.truncate(MAX_CHANGING);
        // A leader copies its clean section from others only if that is damaged.
        let in_transfer =
            views.iter().filter(|view| view.leadership().serving && view.compaction_status().is_transferring);
        let damaged = in_transfer
            .map(|view| (view.group, Some(view.clean_section().end)))
            .chain(self.repairs.beyond_repair());
        let damaged = damaged.filter(|(group, _)| is_moving(group)).take(MAX_CHANGING).collect_map();
        let (room_bytes, bytes_per_s) = (room.for_moves, self.throttle.bytes_per_s());
        DiskLoad {
            load: NodeLoad { bytes, room_bytes, sizes, changing, bytes_left, bytes_per_s },
            room,
            damaged,
        }
    }
}
