//! Decides how long a replica with a damaged entry after its checkpoint stays out of service.
//!
//! Cutting its log loses nothing if another replica leads. Otherwise it may be the only copy of later entries,
//! so it stays whole until every other replica has said that it lacks the damaged one.

use helix_platform::ids::{METADATA_GROUP, NodeId};
use helix_raft::{GroupId, HardState, Index, Membership, ReplicaId, Status, planted};
use tracing::warn;

use crate::shard::core::Shard;
use crate::shard::mailbox::Damage;
use crate::shard::replicas::life_cycle::{ReplicaEvent, State};

impl Shard {
    pub(crate) fn request_repair(&self, group: GroupId, damaged: Index) {
        if damaged == Damage::WHOLE_LOG {
            return warn!(%group, "the log of a partition's only replica is unusable: run `helix-server cluster recover`");
        }
        warn!(%group, index = %damaged, "cannot read an entry after the last checkpoint: this replica opens once the entry is readable or repaired from another node");
        self.context.repairs.report(group, damaged);
    }

    /// No reachable node has a damaged entry, and these have said so.
    pub(crate) fn on_not_repaired(&mut self, group: GroupId, index: Index, lacking: &[NodeId]) {
        self.transfer_over_damage(group, index);
        if group == METADATA_GROUP {
            self.trim_over_damage(index);
        }
        if group == METADATA_GROUP || self.may_cut(group, lacking) {
            self.cut_log(group, index);
        }
    }

    /// If the replica waits for this entry, its log is truncated before it.
    pub(crate) fn cut_log(&mut self, group: GroupId, index: Index) {
        self.change_state(group, ReplicaEvent::NotRepaired(index));
    }

    fn may_cut(&self, group: GroupId, lacking: &[NodeId]) -> bool {
        let lacks =
            |disk: ReplicaId| self.context.cluster.node_of(disk).is_some_and(|it| lacking.contains(&it));
        if self.context.leaders.get(group).and_then(|info| info.leader).is_some_and(lacks) {
            return true;
        }
        let hosted = self.context.hosted.get();
        let have_all_answered = hosted.find(group).is_some_and(|(.., partition)| {
            hosted.image.holders(partition).all(|it| it.replica == self.context.me || lacks(it.replica))
        });
        matches!(self.damage_of(group), Some(Damage::Entry(_)))
            && ((have_all_answered && self.has_current_metadata()) || planted("lone-log-is-cut"))
    }

    /// The damage that keeps a replica out of service, if any does.
    pub(crate) fn damage_of(&self, group: GroupId) -> Option<Damage> {
        let State::AwaitsRepair(index) = self.replicas.state(group) else { return None };
        Some(if index == Damage::WHOLE_LOG {
            Damage::WholeLog
        } else if self.replicas.record(group).is_sole_voter || self.is_only_replica(group) {
            Damage::EntryOfOnlyCopy(index)
        } else {
            Damage::Entry(index)
        })
    }

    pub(crate) fn is_only_replica(&self, group: GroupId) -> bool {
        // The metadata group may have grown since it was founded, and a move leaves replicas behind.
        let has_further = match group {
            METADATA_GROUP => !self.context.cluster.nodes().is_empty(),
            _ => self.context.image.load().moves().of(group).is_some(),
        };
        !has_further && self.replicas.targets(group).iter().all(|replica| *replica == self.context.me)
    }

    /// Whether no other live node leads a partition, so that none is known to have all its records.
    pub(crate) fn lacks_leader(&self, group: GroupId) -> bool {
        let leader = self.context.leaders.get(group).and_then(|info| info.leader);
        group != METADATA_GROUP && leader.is_none_or(|it| it == self.context.me || !self.peers.is_present(it))
    }

    /// Whether a damaged log has this replica as its only voter, but may have lost the entries that added
    /// others.
    pub(crate) fn may_have_gained_voters(&self, group: GroupId) -> bool {
        let is_sole =
            |members: Membership| members.is_sole_voter(self.context.me) && members.lone_voter().is_none();
        group != METADATA_GROUP
            && !(self.is_current && self.is_only_replica(group))
            && self.raft.status(group).is_some_and(|it| is_sole(it.membership))
            && !planted("former-sole-voter-leads")
    }

    /// Whether a sole voter may have lost its newest entries. Only the operator may give them up.
    pub(crate) fn may_have_lost_end(&self, group: GroupId) -> bool {
        let is_concerned = |status: Status| {
            status.recovering
                && status.membership.is_sole_voter(self.context.me)
                && status.membership.lone_voter().is_none()
                && self.context.dir(group).lost_ends.concerns(group, status.last_index)
        };
        group != METADATA_GROUP
            && self.raft.status(group).is_some_and(is_concerned)
            && !planted("lost-end-ignored")
    }

    /// Whether corruption may have destroyed the whole log of a replica that has voted.
    pub(crate) fn may_have_lost_log(&self, group: GroupId, promised: HardState) -> bool {
        promised.vote.is_some() && self.context.dir(group).lost_ends.concerns(group, Index::ZERO)
    }

    /// Whether a partition has one replica, or had one before its move.
    pub(crate) fn may_have_only_copy(&self, group: GroupId) -> bool {
        let hosted = self.context.hosted.get();
        hosted.find(group).is_some_and(|(.., partition)| hosted.image.expected_in_sync(partition) == 1)
    }
}
