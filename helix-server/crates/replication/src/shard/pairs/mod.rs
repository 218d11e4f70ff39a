//! Lets partitions with two replicas continue on one (`helix.isr.shrink.enable`). Their voters are their ISR:
//! the leader makes the replica of a stopping node a learner, and promotes it after the restart.

mod arbitration;
pub(super) mod list;
pub(super) mod waits;

use helix_raft::{GroupId, Incarnation, Membership, ReplicaId, Status};

use crate::shard::core::Shard;
use crate::shard::mailbox::PairMessage;
use crate::shard::replicas::replica::Replica;

impl Shard {
    pub(super) fn on_pair_message(&mut self, message: PairMessage) {
        self.list_pairs();
        match message {
            PairMessage::Stopping(disk, process) => self.on_stopping(disk, process),
            // The caller may have given up.
            PairMessage::ListRequests(reply) => drop(reply.send(self.vote_requests())),
            PairMessage::Voted => self.use_votes(),
            PairMessage::AllowVotes(groups) => groups.into_iter().for_each(|it| self.allow_vote(it)),
        }
    }

    /// Updates the list of pairs from the image.
    pub(crate) fn list_pairs(&mut self) {
        let is_of_shard = |group| self.context.shards.shard_of(group) == self.context.number;
        let changed = self
            .pairs
            .update(self.context.image.load_full(), is_of_shard, |group| self.replicas.contains(group));
        self.work.newly_led.extend(changed);
    }

    /// Whether an open replica belongs to a pair that may continue on one replica.
    pub(super) fn may_shrink(&self, group: GroupId) -> bool {
        self.pairs.contains(group)
            && self.pairs.has_two_replicas(group, self.replicas.targets(group))
            && self.context.partitions.get(group).is_some_and(|it| it.config().min_insync_replicas < 2)
    }

    /// A lone replica that can't read its directory could never pass new records on to its partner.
    pub(super) fn may_acknowledge_alone(&self, group: GroupId) -> bool {
        self.pairs.contains(group)
            && !self.peers.health().unreadable_dirs.contains(&self.context.dir(group).number)
    }

    /// Tells the node whether only this replica has the partition's newest records.
    pub(super) fn note_lone(&self, group: GroupId, members: &Membership) {
        self.context.partitions.set_lone(group, members.lone_voter() == Some(self.context.me));
    }

    /// Whether a replica that is not open may have continued alone. The setting may have been turned off
    /// since.
    pub(super) fn may_be_lone(&mut self, group: GroupId) -> bool {
        self.list_pairs();
        self.pairs.may_have_shrunk(group, self.replicas.targets(group))
    }

    fn on_stopping(&mut self, disk: ReplicaId, process: Incarnation) {
        self.peer_news.note_stop(disk, process);
        let is_led = |group: &GroupId| self.replicas.get(*group).is_some_and(Replica::leads);
        let led = self.pairs.groups().filter(is_led);
        self.work.reconfiguring.extend(led);
    }

    /// The configuration for a leader whose only other voter is stopping, or was lost in a takeover.
    pub(super) fn shrinking_step(&self, group: GroupId, members: &Membership) -> Option<Membership> {
        let me = self.context.me;
        let is_due = partner(members, me).is_some_and(|other| self.peers.outlasts(group, other));
        let wants_copies = self.replicas.targets(group).len() > 1;
        let is_survivor = members.voters == [me]
            && !members.is_joint()
            && self.pairs.replicas_before_move(group).is_none_or(|count| count > 1 && wants_copies);
        ((is_due || is_survivor) && self.may_shrink(group) && self.has_current_metadata())
            .then(|| members.shrunk_to(me))
    }

    /// Whether a lone leader would soon have to drop this learner again.
    pub(super) fn is_kept_out(&self, group: GroupId, status: &Status, learner: ReplicaId) -> bool {
        status.membership.lone_voter().is_some_and(|lone| lone != learner)
            && !self.peers.may_rejoin(group, learner)
            && self.may_shrink(group)
    }

    /// Whether this stopping node still has a vote that another replica is about to take.
    pub(super) fn awaits_shrinking(&self) -> bool {
        let waits = |(group, status): (GroupId, Status)| {
            let is_able = |other| self.peers.can_outlast_me(group, other);
            [&status.membership, &status.committed_membership.membership]
                .into_iter()
                .any(|members| partner(members, self.context.me).is_some_and(is_able))
        };
        self.pairs
            .groups()
            .filter(|it| self.may_shrink(*it))
            .filter_map(|it| Some((it, self.raft.status(it)?)))
            .any(waits)
    }
}

/// The other one of two voters.
fn partner(members: &Membership, me: ReplicaId) -> Option<ReplicaId> {
    match members.all_voters()[..] {
        [one, other] | [other, one] if one == me => Some(other),
        _ => None,
    }
}
