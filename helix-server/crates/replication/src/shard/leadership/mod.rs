//! Leadership of groups: announces it to clients and the cluster, confirms it, and hands it over
//! (`hand_over`).

pub(super) mod announcer;
mod hand_over;
pub(super) mod wakes;

use std::sync::atomic::Ordering;

use helix_platform::env::Event;
use helix_platform::ids::METADATA_GROUP;
use helix_platform::invariant::impossible;
use helix_raft::{GroupId, ReplicaId, Role, RoleChange, Status, planted};
use tokio::sync::oneshot;
use tracing::{debug, info, warn};

use self::announcer::announce;
use crate::cluster::leaders::LeaderInfo;
use crate::controller::recovery::takeover_rules::last_possible_cut;
use crate::partition::view::Leadership;
use crate::shard::core::Shard;
use crate::shard::replicas::replica::Machine;

impl Shard {
    /// A replica's role has changed. If it no longer leads, it stops serving clients at once.
    pub(super) fn on_role_changed(&mut self, group: GroupId, change: RoleChange) {
        debug!(%group, role = ?change.role, term = %change.term, leader = ?change.leader, "role changed");
        self.context
            .env
            .show(group, &Event::Role { role: change.role, term: change.term, leader: change.leader });
        if change.role == Role::Candidate {
            self.context.metrics.election_started();
        }
        let follows = self.raft.follows(group);
        let Some(replica) = self.replicas.get_mut(group) else { return };
        // These callers asked about a leadership that has ended.
        replica.confirming.clear();
        if let Some(partition) = replica.partition() {
            partition.view().set_following(follows);
        }
        if change.role == Role::Leader {
            self.replicas.elected.insert(group);
            return;
        }
        replica.stop_serving(change.term);
        let announced = replica.announced.take();
        self.replicas.elected.remove(&group);
        if let Some(term) = announced {
            self.context.metrics.leadership_lost();
            self.replicas.set_led(group, false);
            self.announcer.note_change(group, LeaderInfo { leader: None, term, in_sync: Vec::new() });
        }
    }

    /// A replica has won an election that doesn't prove that it has every committed entry.
    pub(super) fn on_unclean_recovery(&mut self, group: GroupId) {
        warn!(%group, "unclean recovery: too few replicas were sound after machine crashes or lost disks; the one with the longest log leads");
        self.context.metrics.unclean_election();
        if let Some((partition, status)) = self.replicas.partition(group).zip(self.raft.status(group)) {
            partition.view().has_unnoted_loss.store(true, Ordering::Release);
            if !planted("unclean-winner-trusts-ends") {
                partition.note_cut(status.term);
            }
        }
        self.context.env.show(group, &Event::UncleanRecovery);
        if group == METADATA_GROUP {
            self.suspend_votes();
        }
    }

    /// A replica leads and has applied an entry of its own term: it starts to serve clients and is announced
    /// to the cluster.
    pub(super) fn on_leader_ready(&mut self, group: GroupId) {
        let Some(status) = self.raft.status(group) else { return };
        let in_sync = self.in_sync(group, &status);
        self.replicas.elected.remove(&group);
        self.work.newly_led.insert(group);
        self.aim_anew(group);
        self.show_in_sync(group, &status, in_sync.len());
        let Some(replica) = self.replicas.get_mut(group) else {
            return impossible!("Raft has group {group}, which is not open");
        };
        if !replica.leads() {
            self.context.metrics.leadership_won();
        }
        replica.announced = Some(status.term);
        self.context.env.show(group, &Event::Serving { term: status.term });
        if let Machine::Partition(partition) = &mut replica.machine {
            if let Some(term) = self.context.image.load().takeovers().of(group).and_then(last_possible_cut) {
                partition.note_cut(term);
            }
            partition.start_serving(status.term);
        } else {
            info!(term = %status.term, "this node leads the cluster's metadata");
            self.suspend_votes_if_due();
        }
        self.replicas.set_led(group, true);
        self.context.leaders.note_won(group);
        self.announcer
            .note_change(group, LeaderInfo { leader: Some(self.context.me), term: status.term, in_sync });
        self.leave_gap(group);
    }

    /// Updates the in-sync replicas, and which leaders are heard: for these groups, and for all that have
    /// been active.
    pub(super) fn publish_status(&mut self, mut groups: Vec<GroupId>) {
        groups.extend(self.raft.take_touched().into_iter().chain(std::mem::take(&mut self.work.newly_led)));
        groups.sort_unstable();
        groups.dedup();
        self.publish_in_sync(&groups);
        self.publish_following(&groups);
        self.waits.note_active(groups.iter().copied().filter(|it| self.pairs.contains(*it)));
        self.work.untrimmed.extend(groups);
        for group in self.replicas.elected.clone() {
            if let Some(status) = self.raft.status(group) {
                self.note_replication_wait(group, &status);
            }
        }
    }

    /// Updates the in-sync replicas of groups that this node has just started to lead. By now all reachable
    /// followers have responded.
    pub(super) fn publish_newly_led(&mut self) {
        let groups: Vec<GroupId> = std::mem::take(&mut self.work.newly_led).into_iter().collect();
        self.publish_in_sync(&groups);
    }

    fn publish_in_sync(&mut self, groups: &[GroupId]) {
        let mut updates = Vec::new();
        for &group in groups {
            let Some(term) = self.replicas.get(group).and_then(|replica| replica.announced) else {
                continue;
            };
            let Some(status) = self.raft.status(group) else {
                impossible!("Raft lacks the open group {group}");
                continue;
            };
            self.note_replication_wait(group, &status);
            let in_sync = self.in_sync(group, &status);
            self.show_in_sync(group, &status, in_sync.len());
            let info = LeaderInfo { leader: Some(self.context.me), term, in_sync };
            if self.context.leaders.get(group).as_ref() != Some(&info) {
                updates.push((group, info));
            }
        }
        announce(&self.context, updates);
    }

    /// Shows a partition how many of its replicas are in sync. Those that a move adds are not missing.
    fn show_in_sync(&mut self, group: GroupId, status: &Status, in_sync: usize) {
        let needs_partner = status.membership.lone_voter().is_some() && !self.may_acknowledge_alone(group);
        let before = self.context.image.load().moves().of(group).map_or(usize::MAX, |one| one.before.len());
        let replicas = self.replicas.targets(group).len().min(before);
        if let Some(partition) = self.replicas.partition(group) {
            partition.view().set_quorum_contact(status.quorum_contact, in_sync as u32);
            partition.view().set_replicas(replicas);
            partition.view().set_needs_partner(needs_partner);
        }
    }

    /// Publishes whether these replicas hear a leader.
    fn publish_following(&mut self, groups: &[GroupId]) {
        for &group in groups {
            if let Some(partition) = self.replicas.partition(group) {
                partition.view().set_following(self.raft.follows(group));
            }
        }
    }

    /// The in-sync replicas (ISR) of a group, this one first. As in Kafka, a replica joins the ISR once it
    /// has caught up, and leaves it when it is unreachable or has lagged for too long. A new leader continues
    /// with the ISR of the previous one.
    pub(super) fn in_sync(&self, group: GroupId, status: &Status) -> Vec<ReplicaId> {
        let max_lag_ticks = self.timing().max_lag_ticks;
        let before = self.context.leaders.get(group).map(|info| info.in_sync);
        // All replicas are in sync while a partition has no records.
        let is_new = || self.replicas.get(group).is_some_and(|replica| replica.track.next_offset().0 == 0);
        let was_in_sync = |replica| match &before {
            Some(in_sync) if !in_sync.is_empty() => in_sync.contains(&replica),
            _ => is_new(),
        };
        let followers = status
            .progress
            .iter()
            .filter(|p| self.peers.stays_in_sync(group, p, max_lag_ticks))
            .filter(|p| p.caught_up.unwrap_or_else(|| was_in_sync(p.replica)))
            .filter(|p| status.membership.is_voter(p.replica))
            .map(|p| p.replica);
        std::iter::once(self.context.me).chain(followers).collect()
    }

    /// Publishes the digests of this shard's leaderships for the heartbeats.
    pub(super) fn publish_digests(&mut self) {
        self.context.digests.publish(&self.raft, self.context.cluster.others());
    }

    /// Confirms that this replica still leads, if it serves in that epoch. Dropping `reply` says that it does
    /// not.
    pub(super) fn confirm(&mut self, group: GroupId, epoch: i32, reply: oneshot::Sender<()>) {
        self.guarded(group, |shard| {
            let Some(replica) = shard.replicas.get_mut(group) else { return };
            let expected = Leadership { epoch, serving: true };
            if replica.partition().is_some_and(|partition| partition.view().leadership() == expected)
                && let Ok(round) = shard.raft.confirm_leadership(group)
            {
                replica.confirming.push_back((round, reply));
            }
        });
    }

    /// A majority has confirmed that this replica led when `round` began.
    pub(super) fn on_confirmed(&mut self, group: GroupId, round: u64) {
        let Some(replica) = self.replicas.get_mut(group) else { return };
        while replica.confirming.front().is_some_and(|(needed, _)| *needed <= round)
            && let Some((_, reply)) = replica.confirming.pop_front()
        {
            // The caller may have given up.
            let _sent = reply.send(());
        }
    }
}
