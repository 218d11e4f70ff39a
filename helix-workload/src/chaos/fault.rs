//! The kinds of faults.

use std::fmt;
use std::str::FromStr;

use serde::{Serialize, Serializer};

/// A fault that can be injected into a cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fault {
    /// SIGKILL of the nodes that lead the most partitions.
    LeaderKilled,
    /// SIGKILL of the nodes that lead the fewest partitions.
    FollowerKilled,
    /// SIGSTOP: the node's connections stay open, but it does not respond.
    NodePaused,
    /// No data passes between a node and the others, in either direction.
    NodeCutOff,
    /// No data passes between a node and the others in one direction; the other one works.
    OneWayCut,
    /// A node's links have high latency and low bandwidth.
    SlowLinks,
    /// A node's links are cut and restored again and again, at intervals of up to 1.5 seconds.
    FlappingLinks,
    /// A node's file system is full. Before the first fault, it also hangs once.
    DiskFull,
    /// Every fsync and fdatasync of a node fails.
    SyncFails,
    /// SIGKILL of a node and the loss of all its data; it restarts with an empty disk.
    DiskWiped,
    /// SIGKILL of all nodes at once.
    AllKilled,
    /// The machine of a node restarts: data that the node had not synced may be missing, and it can't know
    /// which.
    MachineRestarted,
    /// The machines of all nodes restart at once, so that no node can be sure of its unsynced data.
    AllMachinesRestarted,
    /// SIGTERM and restart of one node after the other.
    RollingRestart,
    /// SIGKILL of a node that a partition is leaving.
    SourceKilled,
    /// SIGKILL of a node that a partition is moving to.
    TargetKilled,
    /// SIGKILL of the leader of the metadata while a partition moves.
    MetadataLeaderKilled,
}

/// The part that a node plays in a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Role {
    /// The partition is leaving it.
    Source,
    /// The partition is moving to it.
    Target,
    /// It leads the metadata.
    MetadataLeader,
}

/// The nodes that a fault affects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Victims {
    /// Those that lead the most partitions.
    Leaders,
    /// Those that lead the fewest partitions.
    Followers,
    /// Any minority.
    Any,
    /// The node whose file system can be filled.
    SmallDisk,
    /// One node with this role in a move.
    Moving(Role),
    /// All nodes.
    All,
}

impl Fault {
    /// All kinds of faults that need no moves.
    pub const ALL: [Self; 14] = [
        Self::LeaderKilled,
        Self::FollowerKilled,
        Self::NodePaused,
        Self::NodeCutOff,
        Self::OneWayCut,
        Self::SlowLinks,
        Self::FlappingLinks,
        Self::DiskFull,
        Self::SyncFails,
        Self::DiskWiped,
        Self::AllKilled,
        Self::MachineRestarted,
        Self::AllMachinesRestarted,
        Self::RollingRestart,
    ];

    /// The kinds of faults that need moves.
    pub const OF_MOVES: [Self; 3] = [Self::SourceKilled, Self::TargetKilled, Self::MetadataLeaderKilled];

    fn every() -> impl Iterator<Item = Self> {
        Self::ALL.into_iter().chain(Self::OF_MOVES)
    }

    /// The name on the command line and in reports.
    pub const fn name(self) -> &'static str {
        match self {
            Self::LeaderKilled => "leader-killed",
            Self::FollowerKilled => "follower-killed",
            Self::NodePaused => "node-paused",
            Self::NodeCutOff => "node-cut-off",
            Self::OneWayCut => "one-way-cut",
            Self::SlowLinks => "slow-links",
            Self::FlappingLinks => "flapping-links",
            Self::DiskFull => "disk-full",
            Self::SyncFails => "sync-fails",
            Self::DiskWiped => "disk-wiped",
            Self::AllKilled => "all-killed",
            Self::MachineRestarted => "machine-restarted",
            Self::AllMachinesRestarted => "all-machines-restarted",
            Self::RollingRestart => "rolling-restart",
            Self::SourceKilled => "source-killed",
            Self::TargetKilled => "target-killed",
            Self::MetadataLeaderKilled => "metadata-leader-killed",
        }
    }

    /// The nodes that this fault affects.
    pub const fn victims(self) -> Victims {
        match self {
            Self::LeaderKilled => Victims::Leaders,
            Self::FollowerKilled => Victims::Followers,
            Self::NodePaused
            | Self::NodeCutOff
            | Self::OneWayCut
            | Self::SlowLinks
            | Self::FlappingLinks
            | Self::SyncFails
            | Self::DiskWiped
            | Self::MachineRestarted => Victims::Any,
            Self::DiskFull => Victims::SmallDisk,
            Self::AllKilled | Self::AllMachinesRestarted | Self::RollingRestart => Victims::All,
            Self::SourceKilled => Victims::Moving(Role::Source),
            Self::TargetKilled => Victims::Moving(Role::Target),
            Self::MetadataLeaderKilled => Victims::Moving(Role::MetadataLeader),
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl Serialize for Fault {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// A fault with this name does not exist.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown fault {name:?}; expected one of {}", Vec::from_iter(Fault::every().map(Fault::name)).join(", "))]
pub struct UnknownFault {
    name: String,
}

impl FromStr for Fault {
    type Err = UnknownFault;

    fn from_str(name: &str) -> Result<Self, UnknownFault> {
        Self::every().find(|fault| fault.name() == name).ok_or_else(|| UnknownFault { name: name.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_parsed_by_their_exact_names() {
        for fault in Fault::every() {
            assert_eq!(fault.name().parse(), Ok(fault));
        }
        let error = "leader-kiled".parse::<Fault>().unwrap_err().to_string();
        assert!(
            error.contains("leader-kiled") && error.contains("leader-killed, follower-killed"),
            "{error}"
        );
    }
}
