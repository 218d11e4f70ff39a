//! Founds a cluster: nodes that only know their `--peers` agree on a cluster, once.
//!
//! A cluster is founded only if all nodes of `--peers` respond and all are blank. A node that has lost its
//! disk looks blank, and two such nodes must never outvote a third one that still has the data. A blank node
//! that learns of a cluster in which it had another disk joins it as a new replica, which the other nodes
//! then fill.
//!
//! Every node announces its [`FoundingStatus`] to all others. When the node with the lowest id knows that all
//! are blank, it creates a record: a random cluster id, and the disk of each node. It accepts the record by
//! storing it, and announces that. A blank node whose disk is in the record accepts it in the same way. A
//! node that has accepted a record never accepts another one. Once a node knows that all members have
//! accepted the record, the cluster is founded. A crash at any point changes nothing, because nodes announce
//! again what they have accepted.
//!
//! From level 9 on, a member of a cluster invites any blank node that may join. That one takes the record once
//! its own `--peers` confirm the cluster.

mod confirmation;
mod driver;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use helix_platform::durable::founded::{FoundedCluster, Founding, FoundingMember};
use helix_platform::ids::{ClusterId, NodeId, ReplicaId};
use helix_raft::planted;
use thiserror::Error;

pub use self::driver::{FoundingEvent, Search, answer};
use crate::peers::codec::control::FoundingStatus;
use crate::peers::handshake::hello::Identity;

/// Why a cluster cannot be founded or joined until an operator acts.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// The nodes have different `--peers`.
    #[error(
        "node {node} was started with other --peers ({}) than this node ({}): \
         the list must be the same on every node",
        list(.theirs), list(.ours)
    )]
    DifferentPeers {
        /// The other node.
        node: NodeId,
        /// Its `--peers`.
        theirs: Vec<NodeId>,
        /// The `--peers` of this node.
        ours: Vec<NodeId>,
    },
    /// Another node never founds a cluster.
    #[error(
        "node {node} was started with --join or knows its cluster's id, so it founds no cluster: start a node of \
         its cluster. To found a new one, start it without --join and --cluster-id, and delete its \
         --cluster-id-file"
    )]
    OnlyJoins {
        /// The other node.
        node: NodeId,
    },
    /// The disk of this node was replaced while the cluster was being founded, and it is unknown whether the
    /// cluster exists.
    #[error(
        "node {node} reports that cluster {cluster} was being founded while this node had another disk: \
         put its old data directory back, or start all nodes with blank data directories \
         (nothing is stored yet)"
    )]
    DiskReplaced {
        /// The other node.
        node: NodeId,
        /// Its cluster.
        cluster: ClusterId,
    },
    /// The cluster was founded without this node.
    #[error(
        "node {node} belongs to cluster {cluster}, which takes no new nodes now. That needs level 9 of \
         helix.version and, if clients need a login or rights, helix.peer.security=tls on every node"
    )]
    NotAMember {
        /// The other node.
        node: NodeId,
        /// Its cluster.
        cluster: ClusterId,
    },
    /// The disk of the other node is not in the record that this node has accepted.
    #[error(
        "node {node} has another disk than when cluster {cluster} was being founded: \
         put its old data directory back, or start all nodes with blank data directories \
         (nothing is stored yet)"
    )]
    OtherDiskReplaced {
        /// The other node.
        node: NodeId,
        /// The cluster.
        cluster: ClusterId,
    },
    /// The nodes have accepted different records.
    #[error(
        "node {node} belongs to cluster {theirs}, not to {ours}: \
         check the addresses in --peers and --data-dir"
    )]
    OtherCluster {
        /// The other node.
        node: NodeId,
        /// Its cluster.
        theirs: ClusterId,
        /// The cluster of this node.
        ours: ClusterId,
    },
}

/// A conflict between the data directory and `--peers`.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum PeersConflict {
    /// The node belongs to a cluster of several nodes, but was started without a list.
    #[error(
        "this data directory belongs to cluster {cluster} of nodes {}, but this node was started without \
         the addresses of the others: start it with the same --peers",
        list(.members)
    )]
    WithoutPeers {
        /// The cluster.
        cluster: ClusterId,
        /// Its members.
        members: Vec<NodeId>,
    },
}

/// Checks that the nodes of `--peers` fit the cluster of the data directory.
pub fn check_peers(record: &FoundedCluster, listed: &[NodeId]) -> Result<(), PeersConflict> {
    let (cluster, members) = (record.cluster, record.members.iter().map(|member| member.node));
    let members: Vec<NodeId> = members.collect();
    if members.len() > 1 && listed.is_empty() {
        return Err(PeersConflict::WithoutPeers { cluster, members });
    }
    Ok(())
}

fn list(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
}

/// The progress of the founding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The cluster exists.
    Founded(FoundedCluster),
    /// These nodes have not responded, or have not accepted the record yet.
    WaitingFor(Vec<NodeId>),
    /// This node only joins, and no member of a cluster has invited it.
    Uninvited,
    /// It needs an operator.
    Blocked(Vec<Obstacle>),
}

#[derive(Clone, Debug)]
struct Report {
    replica: ReplicaId,
    status: FoundingStatus,
}

/// The state machine of one node. Pure: the caller passes in received statuses and stores the results.
#[derive(Clone, Debug)]
pub(crate) struct FoundingMachine {
    me: FoundingMember,
    peers: Vec<NodeId>,
    /// The stored state.
    founding: Founding,
    reports: BTreeMap<NodeId, Report>,
    only_joins: bool,
    invitation: Option<FoundedCluster>,
}

impl FoundingMachine {
    /// Starts from the stored state. `peers` are the nodes of `--peers`; this node is added if it is missing.
    #[must_use]
    pub(crate) fn new(me: FoundingMember, peers: impl IntoIterator<Item = NodeId>, stored: Founding) -> Self {
        let mut peers: Vec<NodeId> = peers.into_iter().chain([me.node]).collect();
        peers.sort_unstable();
        peers.dedup();
        Self { me, peers, founding: stored, reports: BTreeMap::new(), only_joins: false, invitation: None }
    }

    /// The same for a node that takes no part in founding a cluster.
    #[must_use]
    pub(crate) fn only_joining(self) -> Self {
        Self { only_joins: !planted("joiner-founds"), ..self }
    }

    /// A member of this cluster lets this node join.
    pub(crate) fn handle_invitation(&mut self, record: FoundedCluster) {
        self.invitation = Some(record);
    }

    /// The status that this node announces.
    #[must_use]
    pub(crate) fn status(&self) -> FoundingStatus {
        let is_aside = self.only_joins && self.founding == Founding::Blank;
        let peers = if is_aside { Vec::new() } else { self.peers.clone() };
        FoundingStatus { peers, founding: self.founding.clone() }
    }

    /// Handles the status of another node. Returns whether it is new.
    pub(crate) fn handle_status(&mut self, from: &Identity, status: FoundingStatus) -> bool {
        if from.node == self.me.node || !self.peers.contains(&from.node) {
            return false;
        }
        let report = Report { replica: from.replica, status };
        let known = self.reports.get(&from.node);
        let is_new =
            known.is_none_or(|known| known.replica != report.replica || known.status != report.status);
        // A disk never goes back to an earlier state, so this status was overtaken by a later one.
        let overtaken = known.is_some_and(|known| {
            known.replica == report.replica && rank(&known.status.founding) > rank(&report.status.founding)
        });
        if is_new && !overtaken {
            self.reports.insert(from.node, report);
        }
        is_new && !overtaken
    }

    /// The connection to a node is gone, so its last status may be out of date.
    pub(crate) fn disconnected(&mut self, node: NodeId) {
        self.reports.remove(&node);
    }

    /// The next state to store, if there is one. The caller passes it to [`Self::stored`] once it is durable,
    /// and asks again.
    #[must_use]
    pub(crate) fn next_step(&self, new_id: impl FnOnce() -> ClusterId) -> Option<Founding> {
        let may_take = |record: &FoundedCluster| {
            self.founding.founded().is_none() && self.founding.record().is_none_or(|own| own == record)
        };
        if let Some(record) = self.invitation.clone().filter(may_take) {
            return Some(Founding::Founded(record));
        }
        if !self.obstacles().is_empty() {
            return None;
        }
        match &self.founding {
            Founding::Founded(_) => None,
            Founding::Accepted(record) => {
                let complete = self.reports.values().any(|report| report.status.founding.founded().is_some())
                    || self.waiting_for().is_empty();
                complete.then(|| Founding::Founded(record.clone()))
            }
            Founding::Blank => {
                // All records are the same and include this node. Otherwise there would be an obstacle.
                if let Some(record) = self.reports.values().find_map(|report| report.status.founding.record())
                {
                    let record = record.clone();
                    return Some(if record.has_replica(self.me.replica) {
                        Founding::Accepted(record)
                    } else {
                        Founding::Founded(record)
                    });
                }
                let lowest = self.peers.first() == Some(&self.me.node) && !self.only_joins;
                (lowest && self.waiting_for().is_empty())
                    .then(|| Founding::Accepted(self.create_record(new_id())))
            }
        }
    }

    /// The state that [`Self::next_step`] returned is durable.
    pub(crate) fn stored(&mut self, founding: Founding) {
        self.founding = founding;
    }

    /// The current progress.
    #[must_use]
    pub(crate) fn progress(&self) -> Progress {
        if let Some(record) = self.founding.founded() {
            return Progress::Founded(record.clone());
        }
        let obstacles = self.obstacles();
        if !obstacles.is_empty() {
            Progress::Blocked(obstacles)
        } else if self.only_joins {
            Progress::Uninvited
        } else {
            Progress::WaitingFor(self.waiting_for())
        }
    }

    fn create_record(&self, cluster: ClusterId) -> FoundedCluster {
        let others =
            self.reports.iter().map(|(&node, report)| FoundingMember { node, replica: report.replica });
        let mut members: Vec<FoundingMember> = others.chain([self.me]).collect();
        members.sort_unstable_by_key(|member| member.node);
        FoundedCluster { cluster, members }
    }

    /// The other nodes that have not responded or, once there is a record, have not accepted it.
    fn waiting_for(&self) -> Vec<NodeId> {
        let others = self.peers.iter().copied().filter(|node| *node != self.me.node);
        let record = self.founding.record();
        let has_accepted = |report: &Report| record.is_none() || report.status.founding.record() == record;
        others.filter(|node| !self.reports.get(node).is_some_and(has_accepted)).collect()
    }

    fn obstacles(&self) -> Vec<Obstacle> {
        if self.founding.founded().is_some() {
            return Vec::new();
        }
        let mut obstacles = Vec::new();
        // A blank node compares with the first record that it has received, which is the one that it would
        // accept.
        let mut record = self.founding.record();
        for (&node, report) in &self.reports {
            let theirs = report.status.founding.record();
            let obstacle = match (record, theirs) {
                (_, None) if self.only_joins => None,
                _ if report.status.peers.is_empty() => Some(Obstacle::OnlyJoins { node }),
                _ if report.status.peers != self.peers && !self.only_joins => {
                    let (theirs, ours) = (report.status.peers.clone(), self.peers.clone());
                    Some(Obstacle::DifferentPeers { node, theirs, ours })
                }
                (Some(ours), Some(theirs)) if ours != theirs => {
                    Some(Obstacle::OtherCluster { node, theirs: theirs.cluster, ours: ours.cluster })
                }
                (None, Some(_)) => self.exclusion(node, &report.status.founding),
                (Some(ours), None)
                    if self.founding.record().is_some() && !ours.has_replica(report.replica) =>
                {
                    Some(Obstacle::OtherDiskReplaced { node, cluster: ours.cluster })
                }
                _ => None,
            };
            obstacles.extend(obstacle);
            record = record.or(theirs);
        }
        obstacles
    }

    /// Why this blank node cannot join the cluster of another node. A new disk can join an existing cluster.
    /// While the cluster is being founded, it holds no data yet, and a record without this disk is never
    /// completed.
    fn exclusion(&self, node: NodeId, theirs: &Founding) -> Option<Obstacle> {
        let record = theirs.record()?;
        let cluster = record.cluster;
        let exists = self.reports.values().any(|report| report.status.founding.founded() == Some(record));
        match record.replica_of(self.me.node) {
            Some(replica) if replica == self.me.replica => None,
            Some(_) if exists => None,
            Some(_) => Some(Obstacle::DiskReplaced { node, cluster }),
            None => Some(Obstacle::NotAMember { node, cluster }),
        }
    }
}

const fn rank(founding: &Founding) -> u8 {
    match founding {
        Founding::Blank => 0,
        Founding::Accepted(_) => 1,
        Founding::Founded(_) => 2,
    }
}
