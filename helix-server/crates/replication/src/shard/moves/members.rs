//! Changes the members of groups to those that the metadata assigns. Each group's leader derives the next step
//! from the configuration in force, so a new leader continues where the last one has stopped.

use helix_platform::ids::METADATA_GROUP;
use helix_platform::invariant::impossible;
use helix_raft::{ChangeError, GroupId, Membership, Position, ReplicaId, Status, Term};
use tracing::{debug, warn};

use super::attempt::{copies_left, waiting_stage};
use super::copying::{CopyTurns, bytes_of};
use super::member_steps::{Step, is_settled, next_step, next_step_keeping};
use super::stage::{Changing, Stage};
use crate::cluster::peer_rules::is_live;
use crate::controller::image::ClusterImage;
use crate::controller::moves::Move;
use crate::shard::core::Shard;
use crate::shard::replicas::replica::Replica;

/// Ticks between two attempts to change the members of groups.
pub(crate) const RECONCILE_TICKS: u64 = 4;
/// Ticks between two attempts for pairs that wait for a node. Thousands may do so for days.
const SILENT_TICKS: u64 = 5 * RECONCILE_TICKS;

impl Shard {
    /// The metadata assigns these replicas to a group, or has news of its move or takeover.
    pub(crate) fn set_target_replicas(&mut self, group: GroupId, replicas: Vec<ReplicaId>) {
        let Some(record) = self.replicas.find_mut(group) else { return };
        record.assignment.target_replicas = replicas;
        if record.replica().is_some() {
            self.raft.set_floor(group, self.floor_of(group));
            self.aim_anew(group);
            self.follow_takeover(group);
        }
    }

    pub(crate) fn floor_of(&self, group: GroupId) -> Position {
        self.context.image.load().moves().floor(group).unwrap_or_default()
    }

    /// Begins a new attempt to change the members of a group, because its target or its leader is new.
    pub(crate) fn aim_anew(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(group) {
            replica.attempt.restart(replica.track.last_index());
            self.work.reconfiguring.insert(group);
        }
    }

    /// The groups whose voters, as this replica knows them, have a disk that was replaced, and the one that
    /// `joining` would replace. Followers answer too: a group that is about to lose its majority may have no
    /// leader.
    pub(crate) fn changing_members(&self, joining: ReplicaId) -> Vec<GroupId> {
        let image = self.context.image.load();
        let node = self.context.cluster.node_of(joining);
        let old = node.and_then(|node| Some(image.broker(node)?.replica));
        if (node.is_some() && old.is_none()) || image.broker_of_replica(self.context.me).is_none() {
            // No disk is given up, or this one is waiting itself.
            return Vec::new();
        }
        let is_changing = |group: GroupId| {
            let Some(Status { membership, leader, .. }) = self.raft.status(group) else {
                impossible!("Raft lacks the open group {group}");
                return false;
            };
            let target = self.replicas.targets(group);
            let (me, moving) = (self.context.me, image.moves().of(group));
            if moving.is_some_and(|one| one.adds(me)) && leader.is_some_and(|leader| leader != me) {
                // This replica may still be copying entries with members of long ago. Its leader answers.
                return false;
            }
            let has_lost_voter =
                membership.all_voters().iter().any(|it| image.broker_of_replica(*it).is_none());
            let has_usual_learners = moving.is_some() || group == METADATA_GROUP;
            // A group whose learner is the lost disk would wait for it for ever.
            let voters = if membership.voters.is_empty() { target.to_vec() } else { membership.all_voters() };
            // With one or two replicas the change may wait for an operator. Another blank disk loses nothing then:
            // the last sound replica continues when its disk is back.
            target.len() > 2
                && old.is_none_or(|old| voters.contains(&old))
                && (has_lost_voter || !has_usual_learners)
                && !is_settled(&membership, target, joining)
        };
        self.replicas.groups().into_iter().filter(|group| is_changing(*group)).collect()
    }

    /// Takes the next step in every group that this node leads and whose members differ from those assigned.
    pub(crate) fn reconcile_members(&mut self) {
        let is_copying = |it: &&GroupId| {
            self.replicas.get(**it).is_some_and(|it| matches!(it.attempt.stage, Stage::Copying(_)))
        };
        let mut turns = CopyTurns::default();
        self.work.reconfiguring.iter().filter(is_copying).for_each(|group| turns.take(&self.context, *group));
        for group in self.work.reconfiguring.clone() {
            let is_silent =
                self.replicas.get(group).is_some_and(|it| matches!(it.attempt.stage, Stage::Silent(_)));
            if is_silent && !self.ticks.is_multiple_of(SILENT_TICKS) && self.pairs.contains(group) {
                continue;
            }
            self.guarded(group, |shard| {
                if !shard.reconcile_group(group, &mut turns) {
                    shard.work.reconfiguring.remove(&group);
                }
            });
        }
        self.context.metrics.groups_changing(self.reconfiguring_reported, self.work.reconfiguring.len());
        self.reconfiguring_reported = self.work.reconfiguring.len();
    }

    /// Returns whether the group needs another step.
    fn reconcile_group(&mut self, group: GroupId, turns: &mut CopyTurns) -> bool {
        if self.follow_takeover(group) {
            return true;
        }
        let image = self.context.image.load_full();
        if !self.replicas.get(group).is_some_and(Replica::leads) {
            // The leader checks for itself.
            return false;
        }
        let Some(status) = self.raft.status(group) else {
            impossible!("Raft lacks the open group {group}");
            return false;
        };
        if let Some(shrunk) = self.shrinking_step(group, &status.membership) {
            self.change_members(group, &shrunk);
            return true;
        }
        let is_current = group == METADATA_GROUP && !image.voters().is_empty();
        let voters = if is_current { image.voters() } else { self.replicas.targets(group) }.to_vec();
        let target = Membership { learners: learners_of(group, &image), ..Membership::of_voters(voters) };
        let counts = |member| is_live(&status, member) && !self.is_kept_out(group, &status, member);
        let mut before = image.moves().of(group).into_iter().flat_map(|one| &one.before).map(|it| it.replica);
        let former = before.find(|it| status.membership.learners.contains(it) && !target.contains(*it));
        let step = match status.membership.lone_voter().and(former) {
            Some(former) => next_step_keeping(former, &status.membership, target, counts),
            None => next_step(&status.membership, &target, counts),
        };
        let is_moving = image.moves().of(group).is_some();
        if step == Step::Done && !is_moving {
            return false;
        }
        let is_confirmed = self.replicas.get(group).is_some_and(|it| it.attempt.is_confirmed(status.term));
        let stage = if group == METADATA_GROUP || is_confirmed {
            self.take_step(group, step, &status, image.moves().of(group), turns)
        } else {
            Stage::Unconfirmed
        };
        if is_moving || stage == Stage::Unconfirmed {
            self.context.moves_due.notify_one();
        }
        if let Some(replica) = self.replicas.get_mut(group) {
            replica.attempt.stage = stage;
        }
        true
    }

    fn take_step(
        &mut self,
        group: GroupId,
        mut step: Step,
        status: &Status,
        moving: Option<&Move>,
        turns: &mut CopyTurns,
    ) -> Stage {
        if let (Step::ChangeVoters(candidates), Some(moving)) = (&mut step, moving)
            && !candidates.is_empty()
        {
            candidates.retain(|next| self.keeps_history(group, moving, &status.membership, next));
            if candidates.is_empty() {
                return Stage::UNPROVEN_STORE;
            }
        }
        match step {
            Step::Done => self.arrive(group, status),
            Step::InProgress => Stage::Switching,
            Step::SetLearners(next) => {
                let mut new = next.learners.clone();
                new.retain(|learner| !status.membership.contains(*learner));
                if !new.is_empty() && group != METADATA_GROUP {
                    if let Some(full) = new.iter().find(|disk| self.lacks_room(group, moving, **disk)) {
                        return Stage::NoRoom(*full);
                    } else if turns.is_full() {
                        return Stage::Queued;
                    }
                    turns.take(&self.context, group);
                }
                self.change_members(group, &next);
                Stage::Copying(new)
            }
            Step::ChangeVoters(candidates)
                if candidates.iter().any(|next| self.change_members(group, next)) =>
            {
                Stage::Switching
            }
            Step::ChangeVoters(_) => waiting_stage(
                status,
                |member| self.is_kept_out(group, status, member),
                |disk| self.lacks_room(group, moving, disk),
            ),
        }
    }

    /// Whether a move adds a disk that has no room for the group.
    fn lacks_room(&self, group: GroupId, moving: Option<&Move>, disk: ReplicaId) -> bool {
        moving.is_some_and(|one| one.adds(disk))
            && !self.copy_permits.allows(&self.context, &self.replicas, group, disk)
    }

    /// The group has the members of its move. That counts once they are committed in an entry of this attempt.
    fn arrive(&mut self, group: GroupId, status: &Status) -> Stage {
        if let Some(position) = self.replicas.get(group).and_then(|it| it.attempt.arrival(status)) {
            return Stage::Arrived(position);
        }
        if self.context.has_space_for_members(group)
            && let Err(refused) = self.raft.restate_membership(group)
        {
            debug!(%group, %refused, "cannot end a move now");
        }
        Stage::Switching
    }

    fn change_members(&mut self, group: GroupId, target: &Membership) -> bool {
        if !self.context.has_space_for_members(group) {
            return false;
        }
        let (voters, learners) = (&target.voters, &target.learners);
        match self.raft.change_membership(group, target) {
            // A drain or a restart changes thousands.
            Ok(index) if self.context.image.load().moves().of(group).is_some() || self.may_shrink(group) => {
                debug!(%group, %index, ?voters, ?learners, "changing the members of a group");
            }
            Ok(index) => {
                tracing::info!(%group, %index, ?voters, ?learners, "changing the members of a group");
            }
            Err(refused @ ChangeError::Invalid(_)) => {
                warn!(%group, %refused, ?target, "the metadata assigns members that the group cannot have");
                return false;
            }
            Err(refused) => {
                debug!(%group, %refused, "cannot change the members of a group now");
                return false;
            }
        }
        true
    }

    /// The groups that this node leads and that are changing their members.
    pub(crate) fn changing(&self) -> Vec<Changing> {
        let changing = |&group: &GroupId| {
            let replica = self.replicas.get(group)?;
            let (term, stage) = (replica.announced?, replica.attempt.stage.clone());
            let status = self.raft.status(group)?;
            let copies = copies_left(&status, self.replicas.targets(group));
            let bytes_left = (copies * bytes_of(&self.context, group) as f64) as u64;
            Some(Changing { group, term, stage, bytes_left })
        };
        self.work.reconfiguring.iter().filter_map(changing).collect()
    }

    /// This node's image has been current at some moment of these terms.
    pub(crate) fn on_image_confirmed(&mut self, groups: &[(GroupId, Term)]) {
        for (group, term) in groups {
            if let Some(replica) = self.replicas.get_mut(*group) {
                replica.attempt.confirm(*term);
            }
        }
    }
}

/// The nodes that don't vote follow the metadata as learners.
fn learners_of(group: GroupId, image: &ClusterImage) -> Vec<ReplicaId> {
    let learners = image.brokers().filter(|broker| group == METADATA_GROUP && !image.is_voter(broker.node));
    learners.map(|broker| broker.replica).collect()
}
