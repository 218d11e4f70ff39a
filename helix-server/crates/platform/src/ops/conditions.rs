//! What can be wrong with a node that runs, and what operators are told about it.

use serde::{Deserialize, Serialize};

use crate::ids::NodeId;

/// The tagged field of ListPartitionReassignments in which Helix's commands request the [`Finding`]s of all
/// nodes.
pub const CONDITIONS_TAG: i32 = 0x485C;
/// The tagged field of Metadata that asks whether the node's metadata is stuck. A response has it if so.
pub const STUCK_TAG: i32 = 0x485D;

/// How well a node can lead, from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Fitness {
    #[default]
    Fit,
    /// The node keeps its leaderships, but none return to it. All worse nodes hand theirs over.
    Recovered,
    Demoted,
    /// The node may refuse logins.
    WrongClock,
    Slow,
    Unreadable,
    /// The node stores metadata and votes, but no records.
    Full,
    /// The node stores nothing.
    Stalled,
}

impl Fitness {
    pub fn is_sick(self) -> bool {
        self > Self::Demoted
    }

    pub fn stores_records(self) -> bool {
        self < Self::Full
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    DiskStalled,
    DiskFull,
    DiskUnreadable,
    DiskSlow,
    LogDirOffline,
    LogDirFull,
    LinkSlow,
    ClockWrong,
    RecordsDamaged,
    RecordsLost,
    LoneReplicaWaits,
    ClockStepped,
    StoreUnusable,
    StoreNotOwned,
    StoreBypassed,
    LimitReached,
    JobPanicked,
    OtherCluster,
    OutdatedPeer,
    SplitCluster,
    Demoted,
    Recovered,
    Unknown,
}

impl Condition {
    pub(crate) const ALL: [Self; 23] = [
        Self::DiskStalled,
        Self::DiskFull,
        Self::DiskUnreadable,
        Self::DiskSlow,
        Self::LogDirOffline,
        Self::LogDirFull,
        Self::LinkSlow,
        Self::ClockWrong,
        Self::RecordsDamaged,
        Self::RecordsLost,
        Self::LoneReplicaWaits,
        Self::ClockStepped,
        Self::StoreUnusable,
        Self::StoreNotOwned,
        Self::StoreBypassed,
        Self::LimitReached,
        Self::JobPanicked,
        Self::OtherCluster,
        Self::OutdatedPeer,
        Self::SplitCluster,
        Self::Demoted,
        Self::Recovered,
        Self::Unknown,
    ];

    pub(crate) const fn name(self) -> &'static str {
        self.facts().0
    }

    /// The condition's name, its effect, and the rest of a sentence about the node.
    const fn facts(self) -> (&'static str, Fitness, &'static str) {
        match self {
            Self::DiskStalled => ("disk_stalled", Fitness::Stalled, "has a disk that doesn't respond"),
            Self::DiskFull => ("disk_full", Fitness::Full, "has a full disk"),
            Self::DiskUnreadable => ("disk_unreadable", Fitness::Unreadable, "can't read its disk"),
            Self::DiskSlow => ("disk_slow", Fitness::Slow, "has a slow disk"),
            // These two concern only the replicas in that directory.
            Self::LogDirOffline => ("log_dir_offline", Fitness::Fit, "has a log directory that is offline"),
            Self::LogDirFull => ("log_dir_full", Fitness::Fit, "has a full log directory"),
            Self::LinkSlow => ("link_slow", Fitness::Slow, "has a slow network link"),
            Self::ClockWrong => {
                ("clock_wrong", Fitness::WrongClock, "has a clock that differs from most others")
            }
            Self::RecordsDamaged => ("records_damaged", Fitness::Fit, "has damaged records"),
            Self::RecordsLost => ("records_lost", Fitness::Fit, "has records that the cluster may have lost"),
            Self::LoneReplicaWaits => ("lone_replica_waits", Fitness::Fit, "refuses writes to lone replicas"),
            Self::ClockStepped => ("clock_stepped", Fitness::Fit, "has a clock that has jumped"),
            // An unusable store costs the node only its tiered partitions.
            Self::StoreUnusable => ("store_unusable", Fitness::Fit, "can't use the object store"),
            Self::StoreNotOwned => ("store_not_owned", Fitness::Fit, "may not delete in the store"),
            Self::StoreBypassed => ("store_bypassed", Fitness::Fit, "sends records to other racks directly"),
            Self::LimitReached => ("limit_reached", Fitness::Fit, "refuses clients at one of its limits"),
            Self::JobPanicked => ("job_panicked", Fitness::Fit, "has background jobs that panicked"),
            Self::OtherCluster => ("other_cluster", Fitness::Fit, "is in contact with another cluster"),
            Self::OutdatedPeer => ("outdated_peer", Fitness::Fit, "refuses a node of an old release"),
            Self::SplitCluster => {
                ("split_cluster", Fitness::Fit, "is in a cluster that a recovery has split")
            }
            Self::Demoted => ("demoted", Fitness::Demoted, "is demoted"),
            Self::Recovered => ("recovered", Fitness::Recovered, "gets no leaderships back yet"),
            Self::Unknown => ("unknown", Fitness::Fit, "is in an unknown condition"),
        }
    }

    pub fn found(self, node: NodeId, advice: impl Into<String>) -> Finding {
        let (name, fitness, state) = self.facts();
        Finding {
            node,
            condition: name.to_owned(),
            title: format!("Node {node} {state}"),
            advice: advice.into(),
            fitness,
            is_fault: fitness.is_sick()
                || matches!(
                    self,
                    Self::RecordsDamaged
                        | Self::OtherCluster
                        | Self::SplitCluster
                        | Self::LoneReplicaWaits
                        | Self::LimitReached
                        | Self::LogDirOffline
                        | Self::LogDirFull
                ),
        }
    }
}

/// A condition of a node. It travels as text, so that every release can show those of later ones.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    pub node: NodeId,
    pub condition: String,
    pub title: String,
    /// The details and the next step.
    pub advice: String,
    pub fitness: Fitness,
    /// Otherwise it is a warning, and the cluster counts as healthy.
    pub is_fault: bool,
}

impl Finding {
    pub fn is_of_log_dir(&self) -> bool {
        self.is(Condition::LogDirOffline) || self.is(Condition::LogDirFull)
    }

    pub fn is(&self, condition: Condition) -> bool {
        self.condition == condition.name()
    }
}

impl std::fmt::Display for Finding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}. {}", self.title, self.advice)
    }
}

/// The fitness of the worst finding.
pub fn fitness_of<'a>(findings: impl IntoIterator<Item = &'a Finding>) -> Fitness {
    findings.into_iter().map(|finding| finding.fitness).max().unwrap_or_default()
}
