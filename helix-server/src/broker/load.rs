//! What a node holds, how much more its disk takes, and how far its moves are.

use std::sync::Arc;

use helix_raft::GroupId;
use helix_wal::Wal;
use serde::{Deserialize, Serialize};

use crate::partition::reader::stored_bytes;
use crate::partition::table::PartitionTable;
use crate::shard::Shards;
use crate::shard::stage::{Changing, Stage};
use crate::shard::throttle::Throttle;

/// Moves leave this share of a disk free. Other programs' files don't count as part of the disk.
const FREE_SHARE: f64 = 0.15;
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
pub struct NodeLoad {
    /// The size of its replicas.
    pub bytes: u64,
    /// How many more bytes moves may bring.
    pub room_bytes: u64,
    /// With [`Detail::Sizes`]; the largest first.
    pub sizes: Vec<(GroupId, u64)>,
    /// With [`Detail::Moves`]; those that wait for their turn last.
    pub changing: Vec<Changing>,
    /// With [`Detail::Moves`]: what it has yet to send.
    pub bytes_left: u64,
    /// Its recent speed of sending.
    pub bytes_per_s: u64,
}

/// Measures the load of this node.
pub(crate) struct LoadGauge {
    pub(crate) wal: Wal,
    pub(crate) partitions: Arc<PartitionTable>,
    pub(crate) throttle: Arc<Throttle>,
}

impl std::fmt::Debug for LoadGauge {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoadGauge").finish_non_exhaustive()
    }
}

impl LoadGauge {
    pub(super) async fn measure(&self, shards: &Shards, detail: Detail) -> NodeLoad {
        let views = self.partitions.all();
        let mut sizes: Vec<(GroupId, u64)> =
            views.iter().map(|view| (view.group, stored_bytes(&self.wal, view).unwrap_or(0))).collect();
        let bytes = sizes.iter().map(|(_, bytes)| bytes).sum();
        let free_bytes = self.wal.disk_space().map_or(0, |space| space.free_bytes);
        let bytes_per_s = self.throttle.bytes_per_s();
        let room_bytes = room_bytes(bytes, free_bytes);
        let sums = NodeLoad { bytes, room_bytes, bytes_per_s, ..NodeLoad::default() };
        match detail {
            Detail::Sums => sums,
            Detail::Sizes => {
                sizes.sort_unstable_by_key(|(group, bytes)| (u64::MAX - bytes, *group));
                sizes.truncate(MAX_SIZES);
                NodeLoad { sizes, ..sums }
            }
            Detail::Moves => {
                let mut changing = shards.changing().await;
                let bytes_left = changing.iter().map(|one| one.bytes_left).sum();
                changing.sort_by_key(|one| one.stage == Stage::Queued);
                changing.truncate(MAX_CHANGING);
                NodeLoad { changing, bytes_left, ..sums }
            }
        }
    }
}

fn room_bytes(stored_bytes: u64, free_bytes: u64) -> u64 {
    free_bytes.saturating_sub(((stored_bytes as f64 + free_bytes as f64) * FREE_SHARE) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn moves_fill_a_disk_up_to_85_percent() {
        assert_eq!(
            [(0, 1000), (800, 200), (900, 100)].map(|(stored, free)| room_bytes(stored, free)),
            [850, 50, 0]
        );
    }
}
