//! Decides whether a node that was told to stop waits for another one first.
//!
//! Each node publishes its [`Turn`], and asks the others for theirs. A waiting node lets waiting nodes with
//! lower ids go first. Once it finds no reason to wait, it takes its turn and asks again. So of two nodes
//! that take their turns at the same moment, at least one sees the other, and goes back to waiting. No node
//! stores another one's turn, so a turn ends with its process.

use std::collections::BTreeSet;

use helix_platform::ids::NodeId;
use helix_platform::ops::readiness::Turn;
use helix_raft::{ReplicaId, planted};

/// Whether the groups can rely on a running node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The node is starting or catching up, or doesn't respond.
    Unready,
    /// The node is ready, but only just, or its disk stores no records.
    Doubtful,
    Ready,
}

/// Another node that runs.
#[derive(Clone, Copy, Debug)]
pub struct Peer {
    pub node: NodeId,
    pub disk: ReplicaId,
    pub turn: Turn,
    pub presence: Presence,
}

/// What a node has seen of the others since it was told to stop. The sets hold their disks.
#[derive(Debug)]
pub struct Queue {
    me: NodeId,
    running: BTreeSet<ReplicaId>,
    /// The ready nodes that stay while this one stops.
    staying: BTreeSet<ReplicaId>,
    /// The nodes that were stopping or starting at some time. A node that was down before is not awaited,
    /// because nothing suggests that it returns soon.
    awaited: BTreeSet<ReplicaId>,
    all_stop: bool,
}

impl Queue {
    /// `expected` are the nodes that ran when the operator decided on this stop.
    pub const fn new(me: NodeId, expected: BTreeSet<ReplicaId>) -> Self {
        Self { me, running: expected, staying: BTreeSet::new(), awaited: BTreeSet::new(), all_stop: false }
    }

    /// Takes the responses of all running nodes. This node had the turn `own` before it asked.
    pub fn update(&mut self, own: Turn, peers: &[Peer]) {
        let me = self.me;
        let goes_first = |peer: &Peer| match peer.turn {
            Turn::Stays => false,
            Turn::Waits => own == Turn::Waits && peer.node < me,
            Turn::Stops => true,
        };
        let disks = |is_meant: &dyn Fn(&Peer) -> bool| {
            BTreeSet::from_iter(peers.iter().filter(|it| is_meant(it)).map(|it| it.disk))
        };
        let running = disks(&|_| true);
        if planted("turn-ends-with-the-stop") {
            self.awaited.clear();
        } else {
            self.awaited.extend(self.running.difference(&running));
        }
        self.awaited.extend(disks(&|it| goes_first(it) || it.presence == Presence::Unready));
        self.staying = disks(&|it| !goes_first(it) && it.presence == Presence::Ready);
        self.running = running;
        self.all_stop = peers.iter().all(|it| it.turn != Turn::Stays);
    }

    /// Whether all running nodes were told to stop. The operator then wants the cluster down.
    pub const fn all_stop(&self) -> bool {
        self.all_stop
    }

    pub fn awaits_any(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// The nodes to wait for, so that a group keeps `needed` of its `other_voters` in sync. There are none if
    /// it keeps them already, or if waiting can't help.
    pub fn awaited_for(
        &self,
        other_voters: &[ReplicaId],
        in_sync: &[ReplicaId],
        needed: usize,
    ) -> Vec<ReplicaId> {
        let stays = |disk: &&ReplicaId| self.staying.contains(*disk) && in_sync.contains(*disk);
        let may_stay = |disk: &&ReplicaId| self.running.contains(*disk) || self.awaited.contains(*disk);
        let voters = || other_voters.iter();
        if voters().filter(stays).count() >= needed || voters().filter(may_stay).count() < needed {
            return Vec::new();
        }
        voters().filter(|disk| self.awaited.contains(*disk) && !stays(disk)).copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use Presence::{Doubtful, Ready, Unready};
    use Turn::{Stays, Stops, Waits};

    use super::*;

    fn disks(numbers: &[u64]) -> Vec<ReplicaId> {
        numbers.iter().copied().map(ReplicaId).collect()
    }

    /// The queue of node 2.
    fn queue(expected: &[u64]) -> Queue {
        Queue::new(NodeId(2), disks(expected).into_iter().collect())
    }

    fn see(queue: &mut Queue, own: Turn, peers: &[(u8, Turn, Presence)]) {
        let peer = |&(number, turn, presence): &(u8, Turn, Presence)| Peer {
            node: NodeId(number.into()),
            disk: ReplicaId(number.into()),
            turn,
            presence,
        };
        queue.update(own, &Vec::from_iter(peers.iter().map(peer)));
    }

    /// For a group on the nodes 1, 2 and 3.
    fn awaited(queue: &Queue, in_sync: &[u64]) -> Vec<u64> {
        Vec::from_iter(queue.awaited_for(&disks(&[1, 3]), &disks(in_sync), 2).iter().map(|it| it.0))
    }

    #[test]
    fn the_lower_id_goes_first_unless_the_other_node_has_its_turn() {
        for (own, first, third, expected) in [
            (Waits, Stays, Stays, &[][..]),
            (Waits, Waits, Stays, &[1]),
            (Waits, Stays, Waits, &[]),
            (Waits, Stays, Stops, &[3]),
            (Stops, Waits, Stays, &[]),
            (Stops, Stops, Stays, &[1]),
            (Stops, Stays, Stops, &[3]),
        ] {
            let mut queue = queue(&[]);
            see(&mut queue, own, &[(1, first, Ready), (3, third, Ready)]);
            assert_eq!(awaited(&queue, &[1, 2, 3]), expected, "{own:?} {first:?} {third:?}");
            assert!(!queue.all_stop());
        }
    }

    #[test]
    fn a_node_is_awaited_until_it_is_ready_and_in_sync_again() {
        let (mut queue, third) = (queue(&[1, 3]), (3, Stays, Ready));
        see(&mut queue, Waits, &[third]);
        assert_eq!(awaited(&queue, &[1, 2, 3]), [1]);
        for presence in [Unready, Doubtful] {
            see(&mut queue, Waits, &[(1, Stays, presence), third]);
            assert_eq!(awaited(&queue, &[1, 2, 3]), [1]);
        }
        see(&mut queue, Waits, &[(1, Stays, Ready), third]);
        assert_eq!(awaited(&queue, &[2, 3]), [1]);
        assert_eq!(awaited(&queue, &[]), [1], "an election is under way");
        assert!(awaited(&queue, &[1, 2, 3]).is_empty());
    }

    #[test]
    fn a_node_waits_only_if_that_helps() {
        let mut queue = queue(&[]);
        see(&mut queue, Waits, &[(3, Stays, Ready)]);
        assert!(awaited(&queue, &[2, 3]).is_empty(), "node 1 was down before");
        see(&mut queue, Waits, &[(3, Stops, Ready), (4, Stays, Ready), (5, Stays, Ready)]);
        assert!(awaited(&queue, &[2, 3]).is_empty(), "the return of node 3 gives no majority");
        let five = |in_sync| queue.awaited_for(&disks(&[3, 4, 5, 6]), &disks(in_sync), 3);
        assert_eq!(five(&[2, 3, 4, 5]), disks(&[3]));
        assert!(
            queue.awaited_for(&disks(&[4, 5]), &disks(&[2, 4, 5]), 2).is_empty(),
            "node 3 has no replica"
        );
        see(&mut queue, Waits, &[(4, Waits, Ready), (5, Stops, Unready)]);
        assert!(queue.all_stop());
    }
}
