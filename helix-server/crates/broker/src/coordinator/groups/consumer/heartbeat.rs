//! ConsumerGroupHeartbeat: a member joins, leaves, or takes its next step. Pure.

use std::time::Duration;

use super::call::{Beat, Cluster, ConsumerHeartbeat, JOINS, LEAVES, Matched, PAUSES};
use super::member::{Assignment, Subscription};
use super::members::{Member, Members};
use crate::coordinator::groups::call::GroupError;
use crate::coordinator::groups::space::Space;
use crate::coordinator::machine::Now;

/// A member that waits for a target or for partitions asks again after this time at the latest.
const WAITING_INTERVAL: Duration = Duration::from_secs(1);

impl Members {
    pub(super) fn heartbeat(
        &mut self,
        request: &ConsumerHeartbeat,
        matched: Option<Matched>,
        cluster: &Cluster,
        space: &Space<'_>,
        now: Now,
    ) -> Result<Beat, GroupError> {
        let (id, settings) = (request.member.as_str(), &cluster.settings);
        match request.epoch {
            LEAVES | PAUSES => return self.depart(request, cluster, now),
            JOINS => self.check_join(request, settings.max_size)?,
            _ => check_epoch(&self.own_sender(request)?.assignment, request)?,
        }
        if let Some(subscription) = self.changed_subscription(request) {
            let matched = matched.filter(|it| !self.has_pattern(&it.matching.pattern));
            if matched.as_ref().is_some_and(|it| !self.patterns.can_store(it)) {
                return Err(GroupError::TooManyMatches);
            }
            self.admit(id, &subscription, matched.as_ref().map_or(0, Matched::bytes), space)?;
            self.subscribe(id, subscription, now)?;
            if let Some(matched) = matched {
                self.set_matches(matched, true, now);
            }
        }
        self.refresh_target(cluster, space, now);
        let may_have_missed_response = is_full(request) || request.epoch != self.all[id].assignment.epoch;
        let assigned = |members: &Self| members.all[id].assignment.assigned.clone();
        let before = self.all[id].assignment.can_step(self.epochs.target, &self.held).then(|| assigned(self));
        if self.step(id, (request.epoch, request.owned.as_ref())) {
            // Each revocation has the whole timeout.
            self.renew(id, false, settings, now);
        }
        self.renew(id, !self.all[id].assignment.revoking.is_empty(), settings, now);
        let assignment = &self.all[id].assignment;
        let is_news = may_have_missed_response || before.is_some_and(|it| it != assignment.assigned);
        let is_settled = self.epochs.group == self.epochs.target
            && assignment.is_reconciled(self.epochs.target)
            && self.outdated_pattern(request).is_none();
        Ok(Beat {
            epoch: assignment.epoch,
            interval: settings.heartbeat_interval.min(if is_settled {
                Duration::MAX
            } else {
                WAITING_INTERVAL
            }),
            partitions: is_news.then(|| assignment.assigned.keys().copied().collect()),
        })
    }

    fn own_sender(&self, request: &ConsumerHeartbeat) -> Result<&Member, GroupError> {
        let member = self.sender(&request.member, request.instance.as_deref())?;
        if member.subscription.classic.is_some() { Err(GroupError::UnknownMemberId) } else { Ok(member) }
    }

    fn depart(
        &mut self,
        request: &ConsumerHeartbeat,
        cluster: &Cluster,
        now: Now,
    ) -> Result<Beat, GroupError> {
        self.own_sender(request)?;
        if request.epoch == PAUSES {
            self.pause(&request.member);
            self.renew(&request.member, false, &cluster.settings, now);
        } else {
            self.remove(&request.member, now);
        }
        Ok(Beat { epoch: request.epoch, interval: Duration::ZERO, partitions: None })
    }

    fn check_join(&self, request: &ConsumerHeartbeat, max_size: usize) -> Result<(), GroupError> {
        let predecessor =
            self.id_of_instance(request.instance.as_deref()).filter(|id| ***id != request.member);
        match predecessor.map(|id| &self.all[id]) {
            // A member of the classic protocol does not say that it stops.
            Some(it) if it.assignment.epoch == PAUSES || it.subscription.classic.is_some() => Ok(()),
            Some(_) => Err(GroupError::UnreleasedInstanceId),
            None => self.check_room(&request.member, max_size),
        }
    }

    pub(super) fn check_room(&self, id: &str, max_size: usize) -> Result<(), GroupError> {
        if self.all.contains_key(id) || self.len() < max_size {
            Ok(())
        } else {
            Err(GroupError::GroupMaxSizeReached)
        }
    }

    /// `None` for the usual heartbeat, which says nothing about it.
    fn changed_subscription(&self, request: &ConsumerHeartbeat) -> Option<Subscription> {
        let ConsumerHeartbeat { rack, rebalance_timeout_ms, topics, pattern, assignor, .. } = request;
        if let (None, None, None, None, None) = (rack, rebalance_timeout_ms, topics, pattern, assignor) {
            return None;
        }
        let before = self.all.get(request.member.as_str()).filter(|_| request.epoch != JOINS);
        let before = before.map(|member| member.subscription.clone()).unwrap_or_default();
        Some(Subscription {
            instance: before.instance.or_else(|| request.instance.clone()),
            rack: rack.clone().or(before.rack),
            client_id: request.client_id.clone(),
            client_host: request.client_host.clone(),
            rebalance_timeout_ms: rebalance_timeout_ms.unwrap_or(before.rebalance_timeout_ms),
            topics: topics.clone().unwrap_or(before.topics),
            pattern: pattern.clone().or(before.pattern).filter(|pattern| !pattern.text.is_empty()),
            assignor: assignor.or(before.assignor),
            classic: None,
        })
    }
}

/// The response with the current epoch may have been lost. That is harmless if the member claims no partition
/// that has gone to another.
fn check_epoch(assignment: &Assignment, request: &ConsumerHeartbeat) -> Result<(), GroupError> {
    let claims_its_own = || {
        request.owned.as_ref().is_some_and(|owned| owned.iter().all(|it| assignment.held_since(it).is_some()))
    };
    let has_missed_one = request.epoch == assignment.previous_epoch && request.epoch < assignment.epoch;
    if request.epoch == assignment.epoch || (has_missed_one && claims_its_own()) {
        Ok(())
    } else {
        Err(GroupError::FencedMemberEpoch)
    }
}

/// After an error, a client sends all fields again.
fn is_full(request: &ConsumerHeartbeat) -> bool {
    let has_subscription = request.topics.is_some() || request.pattern.is_some();
    has_subscription && request.rebalance_timeout_ms.is_some() && request.owned.is_some()
}
