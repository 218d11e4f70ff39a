//! Decides what the stop of this node would do to a group.

use std::collections::BTreeSet;

use helix_raft::{Membership, ReplicaId, quorum};

use crate::cluster::leaders::LeaderInfo;

/// The nodes as `/health/can-stop` counts them.
#[derive(Debug)]
pub struct Nodes {
    /// The disk of this node.
    pub me: ReplicaId,
    /// The disks of the other nodes that are alive and ready.
    pub ready: BTreeSet<ReplicaId>,
}

/// What the stop of this node would do to a group, from harmless to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// This node has no replica of the group.
    NoReplica,
    /// A majority of the group's replicas continues.
    Continues,
    /// The group stops whenever one of its replicas does, because it has only one or two.
    Pauses,
    /// The group has no leader now that could say which replicas are in sync.
    NoLeader,
    /// The group would stop until this node is back: too few of its other replicas are in sync.
    Stops,
}

impl Nodes {
    /// The replicas that would stay in sync.
    pub fn left_in_sync(&self, info: Option<&LeaderInfo>) -> usize {
        info.map_or(0, |info| info.in_sync.iter().filter(|replica| self.ready.contains(replica)).count())
    }

    /// The effect on a partition that may continue on one of its two replicas. `leaving_to` judges the other
    /// one.
    pub fn effect_on_pair(
        &self,
        info: Option<&LeaderInfo>,
        leaving_to: impl Fn(ReplicaId) -> Effect,
    ) -> Effect {
        let has_leader =
            |info: &&LeaderInfo| info.leader.is_some_and(|it| it == self.me || self.ready.contains(&it));
        let Some(info) = info.filter(has_leader) else { return Effect::NoLeader };
        let left = info.in_sync.iter().copied().filter(|replica| self.ready.contains(replica));
        left.map(leaving_to).min().unwrap_or(Effect::Stops)
    }

    /// The effect on a group that is changing its voters. Both halves of a joint configuration need a majority.
    pub fn effect_on(&self, members: &Membership, info: Option<&LeaderInfo>) -> Effect {
        let halves = [&members.voters, &members.outgoing].into_iter().filter(|half| half.contains(&self.me));
        halves.map(|half| self.effect(half, info)).max().unwrap_or(Effect::NoReplica)
    }

    /// The effect on a group that should have these replicas. `info` is what its leader has announced. Only
    /// verified voters are in sync, so a replica that is still being filled doesn't count.
    pub fn effect(&self, replicas: &[ReplicaId], info: Option<&LeaderInfo>) -> Effect {
        // While replicas change, one that is to be removed still votes.
        let votes = info.is_some_and(|info| info.in_sync.contains(&self.me));
        if !votes && !replicas.contains(&self.me) {
            return Effect::NoReplica;
        }
        if replicas.len() <= 2 {
            return Effect::Pauses;
        }
        let has_leader = |info: &&LeaderInfo| {
            info.leader.is_some_and(|leader| leader == self.me || self.ready.contains(&leader))
        };
        let Some(info) = info.filter(has_leader) else { return Effect::NoLeader };
        let continues = |replica: &&ReplicaId| {
            **replica != self.me && info.in_sync.contains(replica) && self.ready.contains(replica)
        };
        let left = replicas.iter().filter(continues).count();
        if left >= quorum::majority(replicas.len()) { Effect::Continues } else { Effect::Stops }
    }
}

#[cfg(test)]
mod tests {
    use helix_raft::Term;

    use super::*;

    /// The effect of stopping node 1 while these others are ready. `leader` 0 stands for none.
    fn effect(ready: &[u64], replicas: &[u64], leader: u64, in_sync: &[u64]) -> Effect {
        let disks = |numbers: &[u64]| numbers.iter().copied().map(ReplicaId).collect::<Vec<_>>();
        let nodes = Nodes { me: ReplicaId(1), ready: disks(ready).into_iter().collect() };
        let leader = (leader > 0).then_some(ReplicaId(leader));
        nodes.effect(&disks(replicas), Some(&LeaderInfo { leader, term: Term(1), in_sync: disks(in_sync) }))
    }

    #[test]
    fn a_majority_of_the_other_replicas_must_be_in_sync_on_nodes_that_are_ready() {
        use Effect::{Continues, NoLeader, NoReplica, Pauses, Stops};
        for (ready, replicas, leader, in_sync, expected) in [
            // All replicas are in sync: it does not matter which one leads.
            (&[2, 3][..], &[1, 2, 3][..], 1, &[1, 2, 3][..], Continues),
            (&[2, 3], &[1, 2, 3], 2, &[2, 1, 3], Continues),
            // This replica lags: the others don't need it.
            (&[2, 3], &[1, 2, 3], 2, &[2, 3], Continues),
            // Another replica lags, is recovering, or has just restarted.
            (&[2, 3], &[1, 2, 3], 1, &[1, 2], Stops),
            // Another node is down, though its leader has not noticed yet.
            (&[2], &[1, 2, 3], 2, &[2, 1, 3], Stops),
            (&[], &[1, 2, 3], 1, &[1, 2, 3], Stops),
            // The leader has stepped down, or has just died.
            (&[2, 3], &[1, 2, 3], 0, &[1, 2, 3], NoLeader),
            (&[3], &[1, 2, 3], 2, &[2, 1, 3], NoLeader),
            // Five replicas can do without two, four without one.
            (&[2, 3, 4], &[1, 2, 3, 4, 5], 4, &[4, 1, 2, 3], Continues),
            (&[2, 3], &[1, 2, 3, 4, 5], 3, &[3, 1, 2], Stops),
            (&[2, 3, 4], &[1, 2, 3, 4], 3, &[3, 1, 2, 4], Continues),
            (&[2, 3], &[1, 2, 3, 4], 3, &[3, 1, 2], Stops),
            // One or two replicas.
            (&[2, 3], &[1], 1, &[1], Pauses),
            (&[2, 3], &[1, 2], 2, &[2, 1], Pauses),
            // Other nodes' groups, also if these are in trouble.
            (&[2, 3], &[2, 3, 4], 2, &[2, 3], NoReplica),
            (&[], &[2, 3, 4], 0, &[], NoReplica),
            // The disk of node 3 was replaced, and the new one is still being filled.
            (&[2, 4], &[1, 2, 4], 2, &[2, 1], Stops),
            // The group is moving away from this node.
            (&[2, 3, 4], &[2, 3, 4], 2, &[2, 1, 3], Continues),
            (&[2, 3, 4, 5], &[3, 4, 5], 2, &[2, 1, 3], Stops),
        ] {
            let found = effect(ready, replicas, leader, in_sync);
            assert_eq!(found, expected, "{ready:?} are ready, {replicas:?}, led by {leader}: {in_sync:?}");
        }
        let nodes = Nodes { me: ReplicaId(1), ready: BTreeSet::new() };
        assert_eq!(nodes.effect(&[1, 2, 3].map(ReplicaId), None), NoLeader);
    }

    #[test]
    fn the_voters_of_a_moving_group_count_and_not_its_target() {
        let disks = |numbers: &[u64]| numbers.iter().copied().map(ReplicaId).collect::<Vec<_>>();
        let nodes = Nodes { me: ReplicaId(1), ready: disks(&[2, 3]).into_iter().collect() };
        let info = LeaderInfo { leader: Some(ReplicaId(2)), term: Term(1), in_sync: disks(&[2, 1, 3]) };
        let effect = |voters: &[u64], outgoing: &[u64]| {
            let members = Membership { outgoing: disks(outgoing), ..Membership::of_voters(disks(voters)) };
            nodes.effect_on(&members, Some(&info))
        };
        assert_eq!(effect(&[1, 2, 3, 4, 5], &[]), Effect::Stops, "the two that leave are down");
        assert_eq!(effect(&[1, 2, 3], &[1, 2, 3, 4, 5]), Effect::Stops);
        assert_eq!(effect(&[1, 2, 3], &[]), Effect::Continues);
        assert_eq!(effect(&[2, 3, 4], &[]), Effect::NoReplica);
    }

    #[test]
    fn a_pair_lets_a_node_stop_only_if_the_other_is_in_sync_and_ready() {
        let (me, other) = (ReplicaId(1), ReplicaId(2));
        let effect = |in_sync: &[ReplicaId], ready: &[ReplicaId]| {
            let info =
                LeaderInfo { leader: in_sync.first().copied(), term: Term(1), in_sync: in_sync.to_vec() };
            Nodes { me, ready: ready.iter().copied().collect() }
                .effect_on_pair(Some(&info), |_| Effect::Continues)
        };
        assert_eq!([effect(&[me, other], &[other]), effect(&[other], &[other])], [Effect::Continues; 2]);
        assert_eq!([effect(&[me], &[other]), effect(&[me, other], &[])], [Effect::Stops; 2]);
        assert_eq!(effect(&[other, me], &[]), Effect::NoLeader);
        let info = LeaderInfo { leader: Some(me), term: Term(1), in_sync: vec![me, other] };
        assert_eq!(
            Nodes { me, ready: [other].into() }.effect_on_pair(Some(&info), |_| Effect::Stops),
            Effect::Stops
        );
    }
}
