//! What operators are told about nodes that join or leave, and partitions that move.

use serde::{Deserialize, Serialize};

/// The tagged field of ListPartitionReassignments in which Helix's commands request a [`MoveReport`], and that
/// of UnregisterBroker in which they send a [`NodeAction`]. Kafka ignores it, and would unregister the
/// broker.
pub const MOVES_TAG: i32 = 0x4858;

/// The tagged field of ListPartitionReassignments in which Helix's commands request the [`Warning`]s.
pub const WARNINGS_TAG: i32 = 0x4859;
/// That of DescribeConfigs in which they ask from which node a value is inherited.
pub const ORIGIN_TAG: i32 = 0x485A;
/// In DescribeLogDirs: a value that is equal for the directories of one file system.
pub const DEVICE_TAG: i32 = 0x485F;
/// In DescribeLogDirs: asks for sizes without the blocks that are reserved for root, which Kafka includes.
pub const USABLE_SIZE_TAG: i32 = 0x4861;

/// What an AlterPartitionReassignments request of Helix's commands is for, in the field [`MOVES_TAG`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MoveAction {
    /// The operator has chosen the number of replicas, and not their nodes.
    Resize,
    /// The response has a [`RebalancePlan`].
    Rebalance(Rebalance),
    /// Ends the hold that began with a recovery of the metadata.
    #[serde(rename = "release_hold")]
    ReleaseHold,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Rebalance {
    pub dry_run: bool,
    /// Topics that no longer count as placed by hand.
    pub release: Vec<String>,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct RebalancePlan {
    /// The number of partitions that get other replicas or another preferred leader.
    pub partitions: usize,
    /// What is copied for that.
    pub bytes: u64,
    /// Some of them.
    pub moves: Vec<MoveLine>,
    pub placed_by_hand: usize,
}

/// A risk that stops nothing now.
#[derive(Debug, Serialize, Deserialize)]
pub struct Warning {
    pub title: String,
    pub advice: String,
}

/// What to do instead of removing an empty node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeAction {
    /// Of a drain.
    Begin,
    Cancel,
    Demote,
    CancelDemotion,
    AcceptClock,
}

/// The nodes and the moves of a cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveReport {
    /// All nodes, by id.
    pub nodes: Vec<NodeReport>,
    /// The number of partitions that are moving.
    pub moving: usize,
    /// Some of them, beginning with those that need an operator.
    pub moves: Vec<MoveLine>,
    /// What remains to be copied; unknown while a moving partition has no leader that responds.
    pub bytes_left: Option<u64>,
    /// At the recent speed; unknown while nothing is being copied.
    pub seconds_left: Option<u64>,
}

/// One node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// Its id.
    pub node: i32,
    /// `joining`, `active`, `healing` or `draining`.
    pub state: String,
    /// Its rack.
    pub rack: Option<String>,
    /// Whether it should vote in the metadata group.
    pub votes: bool,
    /// The partitions that it has, or is to get.
    pub replicas: usize,
    /// The partitions that it leads.
    pub leaders: usize,
    /// The size of its replicas; unknown if it does not respond.
    pub bytes: Option<u64>,
    /// What its join, drain or healing waits for, besides moves.
    pub waits_for: Option<String>,
}

/// One moving partition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveLine {
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: u32,
    /// Its nodes before the move.
    pub from: Vec<i32>,
    /// Its nodes afterwards.
    pub to: Vec<i32>,
    /// What remains to be copied.
    pub bytes_left: Option<u64>,
    /// What it waits for.
    pub waits_for: String,
    /// Whether that takes an operator, or a node's return.
    pub is_stuck: bool,
}
