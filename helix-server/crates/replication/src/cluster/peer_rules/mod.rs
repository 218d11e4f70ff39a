//! Decides whether a peer may lead (`lead.rs`), counts for a group (`count.rs`), or may continue alone
//! (`alone.rs`), what the stop of this node would do (`stop.rs`), and when it may stop (`turn.rs`). Pure.
//!
//! A shard takes one snapshot of its peers at each tick, so all decisions of a tick have the same facts.

mod alone;
mod count;
mod lead;
pub mod stop;
#[cfg(test)]
pub(crate) mod tests;
pub mod turn;

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_platform::ops::conditions::Fitness;
use helix_raft::{GroupId, ReplicaId};

pub(crate) use self::count::{is_live, is_spare, voting_followers};
use super::health::HealthView;

/// What a shard has learned from its connections, by disk.
#[derive(Debug, Default)]
pub struct Reach {
    pub(crate) unreachable: BTreeSet<ReplicaId>,
    /// Processes that were unreachable a moment ago.
    pub(crate) just_returned: BTreeSet<ReplicaId>,
    /// Processes that have announced their stop, which may include this one.
    pub(crate) stopping: BTreeSet<ReplicaId>,
    /// Partners that have kept the writes of pairs waiting for long, although no node reports a fault.
    pub(crate) slow: BTreeSet<ReplicaId>,
}

/// All nodes at one moment, this one included.
#[derive(Debug)]
pub struct PeerSnapshot {
    me: ReplicaId,
    health: Arc<HealthView>,
    reach: Reach,
    /// The nodes with a full log directory. Each entry asks whether there are any.
    without_room: Vec<ReplicaId>,
}

impl PeerSnapshot {
    pub fn new(me: ReplicaId, health: Arc<HealthView>, reach: Reach) -> Self {
        let without_room =
            health.nodes.keys().copied().filter(|disk| health.has_full_replicas(*disk)).collect();
        Self { me, health, reach, without_room }
    }

    pub(crate) fn health(&self) -> &HealthView {
        &self.health
    }

    fn node_fitness(&self, disk: ReplicaId) -> Fitness {
        self.health.of(disk).fitness
    }

    fn replica_fitness(&self, disk: ReplicaId, group: GroupId) -> Fitness {
        self.health.of_replica(disk, group).fitness
    }
}

/// Whether the followers of such a leader may never catch up, or it may never read their responses.
const fn cannot_replicate(fitness: Fitness) -> bool {
    matches!(fitness, Fitness::Slow | Fitness::Stalled)
}

/// Whether a majority that needs such a replica has to wait for it.
const fn holds_up(fitness: Fitness) -> bool {
    cannot_replicate(fitness) || matches!(fitness, Fitness::Full)
}
