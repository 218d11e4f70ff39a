//! The plan for a cluster with offline partitions, and the messages of `helix-server cluster recover`. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display};
use std::ops::Range;

use helix_raft::{GroupId, ReplicaId, planted};
use serde::{Deserialize, Serialize};

use crate::config::agreement::Bequest;
use crate::ids::NodeId;

/// The path of [`ClusterRequest`].
pub const CLUSTER_PATH: &str = "/admin/cluster";
/// The field of ListPartitionReassignments for [`Plan::advice`].
pub const ADVICE_TAG: i32 = 0x4862;

/// The field of ApiVersions for a [`disk_digest`].
pub const DISK_TAG: i32 = 0x4871;
/// The HTTP route for the same.
pub const DISK_PATH: &str = "/health/disk";

/// What to do about the partitions in [`Plan::corrupt`].
pub const CORRUPT_ADVICE: &str =
    "Start the nodes that are down. Otherwise `helix-server topics drop-damaged` gives up their entries.";
/// A node that refuses its directory can't ask the other nodes, so it leaves the decision to the plan.
pub const REFUSED_DIRECTORY_ADVICE: &str = "Keep the old directory: `helix-server export` reads its records, \
     and `helix-server cluster recover` on any other node of the cluster shows whether a partition needs them";
/// No partition waits for a node that was given up, so no plan tells of its records.
pub const REMOVED_DIRECTORY_ADVICE: &str = "If the node was given up while it was away, its directory may have the only \
     copy of records: save them with `helix-server export` first";

/// What an administrator asks of one node, for the whole cluster.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum ClusterRequest {
    /// Responds with a [`Plan`] that gives up these nodes.
    Plan {
        lost: BTreeSet<NodeId>,
        /// The node need not remember it, so no script that polls displaces a plan that waits for its
        /// confirmation.
        #[serde(default)]
        is_only_shown: bool,
        #[serde(default, skip_serializing_if = "Gap::is_usual")]
        gap: Gap,
    },
    /// Takes the next steps of the plan with this id, and responds with the [`Progress`].
    Execute { plan: u64 },
    /// Responds with the files of a bug report, by name.
    Report,
    /// Removes the stored limits on connections, and responds with the commands that set them again.
    ResetConnectionLimits,
}

/// The gap that the operator wants after a loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Gap {
    /// With at least this margin above the known offsets.
    AtLeast(i64),
    Declined,
}

impl Default for Gap {
    fn default() -> Self {
        Self::AtLeast(0)
    }
}

impl Gap {
    fn is_usual(&self) -> bool {
        *self == Self::default()
    }
}

/// A port of a node that is to be given up.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Port {
    pub node: NodeId,
    pub host: String,
    pub port: u16,
    pub kind: PortKind,
    /// That of the disk that the node had.
    pub disk_digest: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PortKind {
    Kafka,
    KafkaWithTls,
    /// With or without TLS. It responds while the node waits for a majority, which a Kafka port doesn't.
    Http,
}

/// Names a disk of a cluster to clients without a login. The ids themselves would let them pose as a node.
pub fn disk_digest(cluster: impl Display, disk: ReplicaId) -> String {
    let digest =
        aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, format!("{cluster}/{disk}").as_bytes());
    uuid::Uuid::from_slice(&digest.as_ref()[..16]).unwrap_or_default().to_string()
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Plan {
    pub id: u64,
    /// The node that was asked, and the id of its cluster.
    pub made_by: Option<(NodeId, String)>,
    /// The nodes that the operator gives up, and that still belong to the cluster.
    pub lost: BTreeSet<NodeId>,
    /// Lost nodes that are running, each with a node that hears it.
    pub heard: BTreeMap<NodeId, NodeId>,
    /// The Kafka ports of the silent nodes. The command asks them, because it has the operator's certificate.
    pub ports: Vec<Port>,
    /// Those at which their nodes respond.
    pub serving: Vec<Port>,
    /// Whether the feature level lets the cluster leave gaps, restore replicas and hold retention.
    pub finishes_itself: bool,
    /// Whether some groups are unknown, because their coordinators are offline. Gaps may then still grow.
    pub lacks_groups: bool,
    /// Whether retention and compaction wait for the operator already.
    pub is_holding: bool,
    /// A running node with newer metadata, which the asked node's metadata doesn't know.
    pub unknown_node: Option<NodeId>,
    /// The running nodes whose disks the metadata doesn't have, although it has a leader.
    pub unregistered: BTreeSet<NodeId>,
    /// A lost node was heard within the last seconds.
    pub is_early: bool,
    /// `None` if the metadata has a leader.
    pub metadata: Option<GroupPlan>,
    /// The partitions without a leader, by topic and number.
    pub partitions: Vec<GroupPlan>,
    /// The partitions that have a leader, but also records that no running replica has intact.
    pub corrupt: BTreeSet<(String, i32)>,
    /// The topics that object storage has history of, although the metadata doesn't know of their creation.
    pub forgotten_topics: BTreeSet<String>,
    /// Whether new topics can't overwrite that history. Only a node below feature level 21 denies that.
    pub keeps_forgotten_topics: bool,
    /// Whether a transactional producer has ever used the cluster.
    pub has_transactions: bool,
    /// The running nodes that must stay in place of the lost ones, although they are being drained.
    pub cancelled_drains: BTreeSet<NodeId>,
    /// The settings that are in force only because of the lost nodes.
    pub settings: Bequest,
    /// The partitions that have a replica on a lost node.
    pub reassigned: usize,
    /// Those of them for which too few nodes remain.
    pub with_fewer_replicas: usize,
    /// The nodes with steps to take that accept none from other nodes, for lack of TLS.
    pub closed_nodes: BTreeSet<NodeId>,
}

/// The plan for one partition, or for the metadata. The offsets of the metadata are the indexes of its
/// entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupPlan {
    pub topic: String,
    pub partition: i32,
    pub group: GroupId,
    pub copies: Vec<Copy>,
    /// What loses nothing, and must be done or ruled out first.
    pub steps: Vec<Step>,
    /// The nodes whose earlier disks may have what would be lost. Only the operator knows if those still exist.
    pub former_disks: Vec<NodeId>,
    /// What happens if the missing copies stay missing.
    pub choice: Choice,
    pub loss: Loss,
    /// The offset after the gap that follows the loss; `None` without one.
    #[serde(default)]
    pub continues_at: Option<i64>,
    /// The consumer and share groups with an offset in it, if it loses records.
    #[serde(default)]
    pub groups: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Copy {
    /// `None` for the history in object storage.
    pub node: Option<NodeId>,
    pub state: CopyState,
    /// The term of the last entry, and the offsets. Both are `None` while they are unknown.
    pub term: Option<u64>,
    pub offsets: Option<Range<i64>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    Sound,
    /// The log may lack acknowledged records.
    Recovering,
    Corrupt,
    /// The replica's log directory is offline.
    Offline,
    /// The replica is about to open.
    Opening,
    /// The node runs with another disk.
    Replaced,
    /// The node or the store runs, but has not responded.
    Silent,
    Down,
    /// The operator has given up the node.
    Lost,
}

/// Something for the operator to do that loses nothing.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Step {
    StartNode(NodeId),
    RepairDirectory(NodeId),
    CheckNode(NodeId),
    AwaitReplica(NodeId),
    MountFormerDisk(NodeId),
    RepairStore,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Choice {
    /// The running replicas can elect this one without an operator.
    Election(NodeId),
    /// This replica continues without the missing ones.
    Replica(NodeId),
    /// This replica gives up its corrupt entries.
    DropCorrupt(NodeId),
    /// A replica continues after the history in object storage. `None` until a running node has one.
    History(Option<NodeId>),
    /// A replica starts empty. `None` until a running node has one.
    Empty(Option<NodeId>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Loss {
    None,
    /// Exactly these.
    Offsets(Vec<Range<i64>>),
    /// Whatever was acknowledged from this offset on.
    Unknown {
        from: i64,
        because: String,
        /// The chosen copy doesn't know that its records from here on were committed. Others may have been.
        doubtful_from: Option<i64>,
    },
}

/// The state after a round of steps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Progress {
    /// The partitions without a leader, and the metadata if it has none.
    pub offline: usize,
    /// Those of them that need a [`Step`].
    pub blocked: usize,
    /// Those of them that would now lose more than the plan has announced.
    pub unannounced: usize,
    pub is_metadata_offline: bool,
    /// The partitions that still have a replica on a lost node.
    pub reassigning: usize,
    /// The lost nodes that still belong to the cluster.
    pub lost: BTreeSet<NodeId>,
    /// The advice for the blocked partitions, and the first reasons why steps were refused.
    pub remarks: Vec<String>,
    /// The partitions whose losses this round has put on record.
    #[serde(default)]
    pub recorded: Vec<GroupPlan>,
    /// As in [`Plan`]. A node with an empty disk learns them only with the metadata.
    #[serde(default)]
    pub finishes_itself: bool,
    #[serde(default)]
    pub is_holding: bool,
}

impl Plan {
    /// The metadata comes first.
    pub fn groups(&self) -> impl Iterator<Item = &GroupPlan> {
        self.metadata.iter().chain(&self.partitions)
    }

    /// Those whose loss a confirmation accepts. For the others, the operator still expects a step to help.
    pub fn ready_groups(&self) -> impl Iterator<Item = &GroupPlan> {
        self.groups().filter(|it| it.steps.is_empty() || planted("waiting-loss-accepted"))
    }

    /// The steps that lose nothing, each with the number of groups that wait for it.
    pub fn steps(&self) -> Vec<String> {
        self.describe_steps(GroupPlan::all_steps)
    }

    /// Those of them that an execution waits for.
    pub fn blocking_steps(&self) -> Vec<String> {
        self.describe_steps(|it| it.steps.clone())
    }

    fn describe_steps(&self, steps_of: fn(&GroupPlan) -> Vec<Step>) -> Vec<String> {
        let mut counts = BTreeMap::<Step, (bool, usize)>::new();
        for step in self.metadata.iter().flat_map(steps_of) {
            counts.entry(step).or_default().0 = true;
        }
        for step in self.partitions.iter().flat_map(steps_of) {
            counts.entry(step).or_default().1 += 1;
        }
        let sentence = |(step, waiting): (Step, (bool, usize))| match waiting {
            (true, 0) => format!("{step} The metadata waits for it."),
            (false, 1) => format!("{step} 1 partition waits for it."),
            (false, count) => format!("{step} {count} partitions wait for it."),
            (true, 1) => format!("{step} The metadata and 1 partition wait for it."),
            (true, count) => format!("{step} The metadata and {count} partitions wait for it."),
        };
        let unregistered = self.unregistered.iter().map(|node| {
            format!("Node {node} has not registered its disk. If that lasts, see its /health/ready, or restart it.")
        });
        counts.into_iter().map(sentence).chain(unregistered).collect()
    }

    /// What to do next. It names no topic, and is empty if nothing is offline.
    pub fn advice(&self) -> Vec<String> {
        let mut advice = self.steps();
        let needs_operator = |it: &GroupPlan| !matches!(it.choice, Choice::Election(_));
        match (self.groups().any(needs_operator), advice.is_empty()) {
            (true, true) => advice.push(format!("{COMMAND} shows how to continue, and what that loses.")),
            (true, false) => {
                advice.push(format!("If that is impossible, {COMMAND} shows what it loses to continue."));
            }
            (false, true) => {
                advice.extend(self.groups().next().map(|_| "An election is under way.".to_owned()));
            }
            (false, false) => {}
        }
        advice
    }

    /// Why the plan must not be carried out.
    pub fn refusal(&self) -> Option<String> {
        if let Some(node) = self.unknown_node {
            return Some(format!(
                "node {node} has joined while this one was away, and has newer metadata: run this command there"
            ));
        }
        if let Some(Port { node, host, port, .. }) =
            self.serving.iter().find(|it| self.lost.contains(&it.node))
        {
            return Some(format!(
                "node {node} is not lost: it responds at {host}:{port} with its disk. Repair the network between the \
                 nodes, or switch node {node} off for good"
            ));
        }
        let (lost, by) = self.heard.first_key_value()?;
        Some(format!(
            "node {lost} is not lost: node {by} hears it. Repair the network, or switch node {lost} off for good. \
             If it runs with an empty disk, leave it out of --lost"
        ))
    }
}

const COMMAND: &str = "`helix-server cluster recover`";

impl GroupPlan {
    pub fn name(&self) -> String {
        if self.topic.is_empty() {
            "the metadata".to_owned()
        } else {
            format!("{}-{}", self.topic, self.partition)
        }
    }

    /// An election happens without an operator too.
    pub fn needs_consent(&self) -> bool {
        self.loss != Loss::None && !matches!(self.choice, Choice::Election(_))
    }

    /// The offsets without records that its loss leaves.
    pub fn gaps(&self) -> Vec<Range<i64>> {
        match self.loss {
            Loss::None => Vec::new(),
            Loss::Offsets(ref ranges) => ranges.clone(),
            Loss::Unknown { from, .. } => Vec::from_iter(Some(from..self.continues_at.unwrap_or(from))),
        }
    }

    /// The nodes whose damaged replicas may have to vote for the chosen one.
    pub fn recovering_voters(&self) -> impl Iterator<Item = NodeId> {
        let is_needed = |it: &&Copy| {
            it.state == CopyState::Recovering
                && matches!(self.choice, Choice::Replica(node) if it.node != Some(node))
        };
        self.copies.iter().filter(is_needed).filter_map(|it| it.node)
    }

    pub fn describe_loss(&self) -> String {
        match (self.choice, &self.loss) {
            (Choice::Empty(_), Loss::Unknown { because, .. }) => format!("everything, because {because}"),
            (_, loss) => loss.to_string(),
        }
    }

    /// Also the steps that only the operator can rule out.
    fn all_steps(&self) -> Vec<Step> {
        let former_disks = self.former_disks.iter().copied().map(Step::MountFormerDisk);
        let is_store_silent = self.copies.iter().any(|it| it.node.is_none() && it.state == CopyState::Silent);
        let needs_store = is_store_silent && !matches!(self.choice, Choice::Election(_));
        self.steps
            .iter()
            .cloned()
            .chain(former_disks)
            .chain(needs_store.then_some(Step::RepairStore))
            .collect()
    }

    pub fn describe_copies(&self) -> String {
        Vec::from_iter(self.copies.iter().map(ToString::to_string)).join("; ")
    }
}

impl Choice {
    /// The node that takes the step.
    pub const fn node(self) -> Option<NodeId> {
        match self {
            Self::Election(node) | Self::Replica(node) | Self::DropCorrupt(node) => Some(node),
            Self::History(node) | Self::Empty(node) => node,
        }
    }
}

impl Loss {
    /// Whether an operator who has accepted this loss has accepted that one too.
    pub fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (_, Self::None) => true,
            (Self::Unknown { from, .. }, Self::Unknown { from: other, .. }) => from <= other,
            (Self::Unknown { from, .. }, Self::Offsets(ranges)) => ranges.iter().all(|it| *from <= it.start),
            (Self::Offsets(accepted), Self::Offsets(ranges)) => ranges.iter().all(|it| accepted.contains(it)),
            (Self::None, _) | (Self::Offsets(_), Self::Unknown { .. }) => false,
        }
    }
}

impl Display for Copy {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node {
            Some(node) => write!(out, "node {node}: {}", self.state)?,
            None if self.state == CopyState::Sound => out.write_str("store")?,
            None => out.write_str("store: unknown")?,
        }
        match (&self.offsets, self.term) {
            (Some(offsets), _) if offsets.end == 0 => out.write_str(", empty"),
            (Some(offsets), Some(term)) => write!(out, ", {}..{} in term {term}", offsets.start, offsets.end),
            (Some(offsets), None) => write!(out, ", {}..{}", offsets.start, offsets.end),
            (None, _) => Ok(()),
        }
    }
}

impl Display for CopyState {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Sound => "sound",
            Self::Recovering => "recovering",
            Self::Corrupt => "corrupt",
            Self::Offline => "directory offline",
            Self::Opening => "not open",
            Self::Replaced => "disk replaced",
            Self::Silent => "no response",
            Self::Down => "down",
            Self::Lost => "lost",
        })
    }
}

impl Display for Step {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::StartNode(node) => write!(out, "Start node {node}, or repair its network."),
            Self::RepairDirectory(node) => {
                write!(
                    out,
                    "Mount or repair the offline log directory of node {node}, which `cluster health` names. If it is \
                     lost for good, add it to helix.log.dirs.lost."
                )
            }
            Self::CheckNode(node) => {
                write!(out, "Check the log of node {node}: it is stuck, or needs an upgrade.")
            }
            Self::RepairStore => out.write_str("Repair or mount object storage: its history is unknown."),
            Self::AwaitReplica(node) => write!(out, "Let node {node} open its replicas, or see its log."),
            Self::MountFormerDisk(node) => write!(
                out,
                "If the disk that node {node} had before still works, restart the node with it. To change disks \
                 later, first give its topics more replicas."
            ),
        }
    }
}

impl Display for Choice {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Election(node) => write!(out, "node {node} gets elected"),
            Self::Replica(node) => write!(out, "node {node} continues"),
            Self::DropCorrupt(node) => write!(out, "node {node} drops what is corrupt"),
            Self::History(_) => out.write_str("continues after the store"),
            Self::Empty(_) => out.write_str("starts empty"),
        }
    }
}

impl Display for Loss {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::None => out.write_str("none"),
            Self::Offsets(ranges) => {
                let ranges = Vec::from_iter(ranges.iter().map(|it| format!("{}..{}", it.start, it.end)));
                write!(out, "offsets {}", ranges.join(", "))
            }
            Self::Unknown { from, because, doubtful_from } => {
                write!(out, "unknown from {from} on, because {because}")?;
                doubtful_from.map_or(Ok(()), |first| {
                    write!(out, "; {first}..{from} stay, but other records may have been acknowledged there")
                })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_confirmation_covers_only_the_same_loss_or_a_smaller_one() {
        let from = |from| Loss::Unknown { from, because: String::new(), doubtful_from: None };
        let offsets = |start| Loss::Offsets(Vec::from_iter(std::iter::once(start..start + 2)));
        let losses = [Loss::None, offsets(5), offsets(9), from(7), from(0)];
        let covered =
            losses.each_ref().map(|accepted| losses.each_ref().map(|it| u8::from(accepted.covers(it))));
        assert_eq!(covered, [[1, 0, 0, 0, 0], [1, 1, 0, 0, 0], [1, 0, 1, 0, 0], [1, 0, 1, 1, 0], [1; 5]]);
    }
}
