//! Tells the other nodes, and this node's table of leaders, which groups a shard leads.

use std::collections::BTreeSet;

use helix_platform::ids::NodeId;
use helix_raft::GroupId;

use crate::cluster::leaders;
use crate::cluster::leaders::LeaderInfo;
use crate::shard::context::ShardContext;
use crate::shard::replicas::Replicas;

/// The news that a shard has yet to send.
#[derive(Default)]
pub(crate) struct Announcer {
    /// Leaderships that were won or lost in this round.
    changes: Vec<(GroupId, LeaderInfo)>,
    /// Nodes that get all leaderships at the next tick.
    uninformed: BTreeSet<NodeId>,
}

impl Announcer {
    pub(super) fn note_change(&mut self, group: GroupId, info: LeaderInfo) {
        self.changes.push((group, info));
    }

    /// A node may have missed some announcements.
    pub(crate) fn note_uninformed(&mut self, node: NodeId) {
        self.uninformed.insert(node);
    }

    /// Announces all changes since the last call in one go.
    pub(crate) fn announce_changes(&mut self, context: &ShardContext) {
        if !self.changes.is_empty() {
            announce(context, std::mem::take(&mut self.changes));
        }
    }

    /// Announces all groups that this node leads to the nodes that may have missed some.
    pub(crate) fn announce_again(&mut self, context: &ShardContext, replicas: &Replicas) {
        let nodes = std::mem::take(&mut self.uninformed);
        if nodes.is_empty() {
            return;
        }
        let info_of = |group| {
            let info = context.leaders.get(group)?;
            (info.leader == Some(context.me)).then_some((group, info))
        };
        // The nodes may have missed a resignation too.
        let vacant = context.leaders.with_leader(None).into_iter().filter(|it| replicas.contains(it.0));
        let led = Vec::from_iter(replicas.led().into_iter().filter_map(info_of).chain(vacant));
        for message in leaders::messages(&led) {
            nodes.iter().for_each(|node| context.cluster.send_control(*node, &message));
        }
    }
}

/// Tells all nodes at once.
pub(super) fn announce(context: &ShardContext, updates: Vec<(GroupId, LeaderInfo)>) {
    for message in leaders::messages(&updates) {
        context.cluster.broadcast(&message);
    }
    context.leaders.learn(updates);
}
