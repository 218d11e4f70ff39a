//! What a shard knows of the other copies of a damaged log. `rules.rs` decides by it.

use helix_platform::entry::Command;
use helix_platform::ids::{METADATA_GROUP, NodeId};
use helix_raft::{GroupId, HardState, Index, MultiRaft, ReplicaId, Status, planted};

use super::rules::{Answers, damage_at, votes_alone};
use crate::cluster::peer_rules::PeerSnapshot;
use crate::shard::context::ShardContext;
use crate::shard::mailbox::Damage;
use crate::shard::replicas::Replicas;
use crate::shard::replicas::life_cycle::State;

/// The copies of one group, as this node sees them.
pub(crate) struct Copies<'a> {
    pub(super) context: &'a ShardContext,
    pub(super) replicas: &'a Replicas,
    pub(super) raft: &'a MultiRaft<Command>,
    pub(super) group: GroupId,
}

impl Copies<'_> {
    /// Whether the leader, or all other replicas, are among the nodes that lack a damaged entry.
    pub(super) fn answers(&self, lacking: &[NodeId], is_metadata_current: bool) -> Answers {
        let lacks =
            |disk: ReplicaId| self.context.cluster.node_of(disk).is_some_and(|it| lacking.contains(&it));
        let hosted = self.context.hosted.get();
        let from_all = hosted.find(self.group).is_some_and(|(.., partition)| {
            hosted.image.holders(partition).all(|it| it.replica == self.context.me || lacks(it.replica))
        });
        Answers { from_leader: self.leader().is_some_and(lacks), from_all, is_metadata_current }
    }

    /// The damage that keeps the replica out of service, if any does.
    pub(crate) fn damage(&self) -> Option<Damage> {
        let State::AwaitsRepair(index) = self.replicas.state(self.group) else { return None };
        Some(damage_at(index, self.replicas.record(self.group).is_sole_voter || self.is_only_replica()))
    }

    pub(crate) fn is_only_replica(&self) -> bool {
        // The metadata group may have grown since it was founded, and a move leaves replicas behind.
        let has_further = match self.group {
            METADATA_GROUP => !self.context.cluster.nodes().is_empty(),
            partition => self.context.image.load().moves().of(partition).is_some(),
        };
        !has_further && self.replicas.targets(self.group).iter().all(|replica| *replica == self.context.me)
    }

    /// Whether no other live node leads the partition, so that none is known to have all its records.
    pub(crate) fn lacks_leader(&self, peers: &PeerSnapshot) -> bool {
        self.group != METADATA_GROUP
            && self.leader().is_none_or(|it| it == self.context.me || !peers.is_present(it))
    }

    /// Whether a damaged log has this replica as its only voter, but may have lost the entries that added
    /// others. Only metadata that `is_current` can rule that out.
    pub(crate) fn may_have_gained_voters(&self, is_current: bool) -> bool {
        self.group != METADATA_GROUP
            && !(is_current && self.is_only_replica())
            && self.raft.status(self.group).is_some_and(|it| votes_alone(&it.membership, self.context.me))
            && !planted("former-sole-voter-leads")
    }

    /// Whether a sole voter may have lost its newest entries. Only the operator may give them up.
    pub(crate) fn may_have_lost_end(&self) -> bool {
        let is_concerned = |status: Status| {
            status.recovering
                && votes_alone(&status.membership, self.context.me)
                && self.may_have_lost_after(status.last_index)
        };
        self.group != METADATA_GROUP
            && self.raft.status(self.group).is_some_and(is_concerned)
            && !planted("lost-end-ignored")
    }

    /// Whether corruption may have destroyed the whole log of a replica that has voted.
    pub(crate) fn may_have_lost_log(&self, promised: HardState) -> bool {
        promised.vote.is_some() && self.may_have_lost_after(Index::ZERO)
    }

    /// Whether the partition has one replica, or had one before its move.
    pub(crate) fn may_have_only_copy(&self) -> bool {
        let hosted = self.context.hosted.get();
        hosted.find(self.group).is_some_and(|(.., partition)| hosted.image.expected_in_sync(partition) == 1)
    }

    fn may_have_lost_after(&self, last: Index) -> bool {
        self.context.dir(self.group).lost_ends.concerns(self.group, last)
    }

    fn leader(&self) -> Option<ReplicaId> {
        self.context.leaders.get(self.group)?.leader
    }
}
