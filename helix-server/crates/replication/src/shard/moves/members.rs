//! Changes the members of groups to those that the metadata assigns. Each group's leader derives the next step
//! from the configuration in force, so a new leader continues where the last one has stopped.

use helix_platform::ids::METADATA_GROUP;
use helix_platform::invariant::impossible;
use helix_raft::{ChangeError, GroupId, Membership, Position, ReplicaId, Status, Term, planted};
use helix_wal::SpaceClass;
use tracing::{debug, warn};

use crate::cluster::peer_rules::is_live;
use crate::controller::image::ClusterImage;
use crate::controller::moves::Move;
use crate::partition::reader::stored_bytes;
use crate::shard::core::Shard;
use crate::shard::moves::member_steps::{Step, is_settled, next_step, next_step_keeping};
use crate::shard::moves::stage::{Changing, Stage};
use crate::shard::replicas::replica::Replica;

/// Ticks between two attempts to change the members of groups.
pub(crate) const RECONCILE_TICKS: u64 = 4;
/// Ticks between two attempts for pairs that wait for a node. Thousands may do so for days.
const SILENT_TICKS: u64 = 5 * RECONCILE_TICKS;
/// A shard copies eight large partitions at a time, or a thousand small ones. That bounds the memory for
/// entries on their way.
const COPYING_BYTES: u64 = 32 << 20;
const COUNTED_BYTES: (u64, u64) = (32 << 10, 4 << 20);
/// An upper bound for the size of a membership entry.
pub(crate) const ENTRY_BYTES: u64 = 4096;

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

    /// The target or the leader is new. Only an entry from now on shows that this replica has led the group to
    /// the target: it may have been deposed long ago.
    pub(crate) fn aim_anew(&mut self, group: GroupId) {
        if let Some(replica) = self.replicas.get_mut(group) {
            (replica.stage, replica.aimed_after) = (Stage::Queued, replica.track.last_index());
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

    /// The nodes that don't vote follow the metadata as learners.
    fn learners_of<'a>(
        &self,
        group: GroupId,
        image: &'a ClusterImage,
    ) -> impl Iterator<Item = ReplicaId> + use<'a> {
        let learners =
            image.brokers().filter(move |broker| group == METADATA_GROUP && !image.is_voter(broker.node));
        learners.map(|broker| broker.replica)
    }

    /// Takes the next step in every group that this node leads and whose members differ from those assigned.
    pub(crate) fn reconcile_members(&mut self) {
        let is_copying =
            |it: &&GroupId| self.replicas.get(**it).is_some_and(|it| matches!(it.stage, Stage::Copying(_)));
        let mut copying_bytes =
            self.work.reconfiguring.iter().filter(is_copying).map(|it| self.counted_bytes(*it)).sum();
        for group in self.work.reconfiguring.clone() {
            let is_silent = self.replicas.get(group).is_some_and(|it| matches!(it.stage, Stage::Silent(_)));
            if is_silent
                && !self.ticks.is_multiple_of(SILENT_TICKS)
                && self.pairs.enabled.contains_key(&group)
            {
                continue;
            }
            self.guarded(group, |shard| {
                if !shard.reconcile_group(group, &mut copying_bytes) {
                    shard.work.reconfiguring.remove(&group);
                }
            });
        }
        self.context.metrics.groups_changing(self.reconfiguring_reported, self.work.reconfiguring.len());
        self.reconfiguring_reported = self.work.reconfiguring.len();
    }

    /// Returns whether the group needs another step.
    fn reconcile_group(&mut self, group: GroupId, copying_bytes: &mut u64) -> bool {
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
        let target = Membership {
            learners: self.learners_of(group, &image).collect(),
            ..Membership::of_voters(voters)
        };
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
        let stage = if self.knows_enough(group, status.term) {
            self.take_step(group, step, &status, image.moves().of(group), copying_bytes)
        } else {
            Stage::Unconfirmed
        };
        if is_moving || stage == Stage::Unconfirmed {
            self.context.moves_due.notify_one();
        }
        if let Some(replica) = self.replicas.get_mut(group) {
            replica.stage = stage;
        }
        true
    }

    /// Whether the image is as new as any on which an earlier leader has acted. An older one would undo a move.
    fn knows_enough(&self, group: GroupId, term: Term) -> bool {
        let is_confirmed = self.replicas.get(group).is_some_and(|replica| replica.confirmed_in == term);
        group == METADATA_GROUP || is_confirmed || planted("old-image-steers")
    }

    fn take_step(
        &mut self,
        group: GroupId,
        mut step: Step,
        status: &Status,
        moving: Option<&Move>,
        copying_bytes: &mut u64,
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
                    let mut added = new.iter().filter(|disk| moving.is_some_and(|one| one.adds(**disk)));
                    if let Some(full) = added.find(|disk| !self.may_copy(group, **disk)) {
                        return Stage::NoRoom(*full);
                    } else if *copying_bytes >= COPYING_BYTES {
                        return Stage::Queued;
                    }
                    *copying_bytes += self.counted_bytes(group);
                }
                self.change_members(group, &next);
                Stage::Copying(new)
            }
            Step::ChangeVoters(candidates)
                if candidates.iter().any(|next| self.change_members(group, next)) =>
            {
                Stage::Switching
            }
            Step::ChangeVoters(_) => {
                let silent = status
                    .progress
                    .iter()
                    .filter(|it| !it.heard || self.is_kept_out(group, status, it.replica))
                    .map(|progress| progress.replica);
                let (mut learners, silent) = (status.membership.learners.clone(), silent.collect::<Vec<_>>());
                learners.retain(|learner| !silent.contains(learner));
                let has_caught_up = |learner: &ReplicaId| {
                    status.progress.iter().any(|it| it.replica == *learner && it.matched >= status.commit)
                };
                if learners.iter().all(has_caught_up) && !silent.is_empty() {
                    Stage::Silent(silent)
                } else if let Some(full) = learners
                    .iter()
                    .find(|it| !self.may_copy(group, **it) && moving.is_some_and(|one| one.adds(**it)))
                {
                    Stage::NoRoom(*full)
                } else {
                    Stage::Copying(learners)
                }
            }
        }
    }

    /// The group has the members of its move. That counts once they are committed in an entry of this attempt.
    fn arrive(&mut self, group: GroupId, status: &Status) -> Stage {
        let committed = &status.committed_membership;
        let is_recent = self.replicas.get(group).is_some_and(|replica| committed.index > replica.aimed_after);
        if is_recent && committed.membership == status.membership {
            return Stage::Arrived(Position::new(committed.index, status.term));
        }
        if self.has_space(group)
            && let Err(refused) = self.raft.restate_membership(group)
        {
            debug!(%group, %refused, "cannot end a move now");
        }
        Stage::Switching
    }

    /// Whether a disk is a target of the group's move, and has room for all that the group has by now.
    pub(crate) fn may_copy(&self, group: GroupId, to: ReplicaId) -> bool {
        let is_left = || !self.replicas.targets(group).contains(&to);
        self.copy_permits.get(&(group, to)).is_some_and(|max_bytes| self.bytes_of(group) <= *max_bytes)
            || (planted("left-target-is-filled") && is_left())
    }

    fn has_space(&self, group: GroupId) -> bool {
        self.context.dir(group).wal.check_space(ENTRY_BYTES, SpaceClass::Critical).is_ok()
    }

    /// Copies that wait at damage must not take the turns of all others.
    fn counted_bytes(&self, group: GroupId) -> u64 {
        let is_stuck = self.context.repairs.is_beyond_repair(group);
        if is_stuck { 0 } else { self.bytes_of(group).clamp(COUNTED_BYTES.0, COUNTED_BYTES.1) }
    }

    fn bytes_of(&self, group: GroupId) -> u64 {
        let view = self.context.partitions.get(group);
        view.and_then(|view| stored_bytes(&self.context.dir(group).wal, &view)).unwrap_or(0)
    }

    fn change_members(&mut self, group: GroupId, target: &Membership) -> bool {
        if !self.has_space(group) {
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
            let (term, stage) = (replica.announced?, replica.stage.clone());
            let status = self.raft.status(group)?;
            let entries = status.last_index.0.saturating_sub(status.start_index.0).max(1);
            let lacks = |disk: &ReplicaId| {
                let progress = status.progress.iter().find(|progress| progress.replica == *disk);
                let behind =
                    status.last_index.0.saturating_sub(progress.map_or(0, |progress| progress.matched.0));
                behind.min(entries) as f64 / entries as f64
            };
            let new = self.replicas.targets(group).iter().filter(|disk| !status.membership.is_voter(**disk));
            let bytes_left = (new.map(lacks).sum::<f64>() * self.bytes_of(group) as f64) as u64;
            Some(Changing { group, term, stage, bytes_left })
        };
        self.work.reconfiguring.iter().filter_map(changing).collect()
    }

    /// This node's image has been current at some moment of these terms.
    pub(crate) fn on_image_confirmed(&mut self, groups: &[(GroupId, Term)]) {
        for (group, term) in groups {
            if let Some(replica) = self.replicas.get_mut(*group) {
                replica.confirmed_in = *term;
            }
        }
    }
}
