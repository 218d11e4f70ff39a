//! Heartbeat, and the deadlines of a group: expired sessions and rebalance timeouts.

use super::membership::State;
use crate::coordinator::groups::Groups;
use crate::coordinator::groups::call::{GroupError, Heartbeat};
use crate::coordinator::groups::continuation::Effects;
use crate::coordinator::groups::group::Group;
use crate::coordinator::machine::Now;

impl Groups {
    pub(in super::super) fn heartbeat(&mut self, request: &Heartbeat, now: Now) -> Result<(), GroupError> {
        if request.group.is_empty() {
            return Err(GroupError::InvalidGroupId);
        }
        let beat = |group: &mut Group| {
            group.classic.check_generation(
                &request.member,
                request.instance.as_deref(),
                request.generation,
            )?;
            if let Some(member) = group.classic.members.get_mut(&request.member) {
                member.renew_session(now);
            }
            match group.classic.state {
                State::Empty => Err(GroupError::UnknownMemberId),
                State::PreparingRebalance => Err(GroupError::RebalanceInProgress),
                // Consumers send heartbeats before they have their assignment.
                State::CompletingRebalance | State::Stable => Ok(()),
            }
        };
        self.with(&request.group, |_, group| beat(group)).unwrap_or(Err(GroupError::UnknownMemberId))
    }

    /// Handles the deadlines of a group that have passed.
    pub(in super::super) fn handle_deadlines(&self, group: &mut Group, now: Now, effects: &mut Effects) {
        let due = |at: tokio::time::Instant| at <= now.instant;
        let before = group.classic.pending.len();
        group.classic.pending.retain(|_, until| !due(*until));
        if group.classic.pending.len() < before {
            self.maybe_complete_join(group, now, effects);
        }
        let expired = group.classic.members.values().filter(|member| member.expires_at().is_some_and(due));
        let expired: Vec<String> = expired.map(|member| member.id.clone()).collect();
        if !expired.is_empty() {
            self.remove_members(group, &expired, now, effects);
        }
        if group.classic.rebalance.as_ref().is_some_and(|rebalance| due(rebalance.deadline)) {
            self.join_timed_out(group, now, effects);
        }
        if group.classic.sync_deadline.is_some_and(due) {
            self.sync_timed_out(group, now, effects);
        }
    }

    /// Removes members and starts a rebalance, so that the others take over their partitions.
    pub(in super::super) fn remove_members(
        &self,
        group: &mut Group,
        ids: &[String],
        now: Now,
        effects: &mut Effects,
    ) {
        for id in ids {
            group.classic.remove_member(id, &GroupError::UnknownMemberId);
        }
        match group.classic.state {
            State::Empty => {}
            State::PreparingRebalance => self.maybe_complete_join(group, now, effects),
            State::CompletingRebalance | State::Stable => self.prepare_rebalance(group, now, effects),
        }
    }
}
