//! What committed offsets need to know of the members: who may commit, and which topics are read. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_platform::ordered::CollectOrdered;
use helix_replication::controller::image::ClusterImage;

use super::members::Members;
use crate::coordinator::groups::call::GroupError;
use crate::coordinator::groups::committed::{CommitOffsets, NewOffset};

impl Members {
    /// A member may not have heard of its newest epoch yet. It may then commit for the partitions that it has
    /// had since its own (KIP-1251).
    pub(in super::super) fn check_commit(
        &self,
        request: &CommitOffsets,
        image: &ClusterImage,
    ) -> Result<(), GroupError> {
        let is_member = request.generation >= 0 || !request.member.is_empty() || request.instance.is_some();
        // Older versions of TxnOffsetCommit don't name the member. The producer's epoch fences them.
        if (request.generation < 0 && self.is_empty()) || (!is_member && request.transaction.is_some()) {
            return Ok(());
        }
        let member = self.sender(&request.member, request.instance.as_deref())?;
        let has_had = |new: &NewOffset| {
            let topic = image.topic_named(&new.key.topic);
            let since =
                topic.and_then(|topic| member.assignment.held_since(&(topic.topic_id, new.key.partition)));
            since.is_some_and(|since| (since..=member.assignment.epoch).contains(&request.generation))
        };
        if request.generation == member.assignment.epoch || request.offsets.iter().all(has_had) {
            Ok(())
        } else if member.subscription.classic.is_some() {
            Err(GroupError::IllegalGeneration)
        } else {
            Err(GroupError::StaleMemberEpoch)
        }
    }

    /// Checks a member that asks for offsets. An earlier epoch does no harm.
    pub(in super::super) fn check_fetch(&self, id: &str, epoch: i32) -> Result<(), GroupError> {
        if epoch <= self.sender(id, None)?.assignment.epoch {
            Ok(())
        } else {
            Err(GroupError::StaleMemberEpoch)
        }
    }

    pub(in super::super) fn subscribed_topics(&self) -> impl Iterator<Item = &str> {
        let subscriptions = || self.all.values().map(|member| &member.subscription);
        // Members share lists and patterns, so each is visited once.
        let lists: BTreeMap<_, _> =
            subscriptions().map(|it| (Arc::as_ptr(&it.topics), &*it.topics)).collect_map();
        let patterns: BTreeSet<_> = subscriptions().filter_map(|it| it.pattern.as_ref()).collect_set();
        let matches = patterns.into_iter().filter_map(|pattern| self.patterns.matches.get(pattern));
        lists.into_values().chain(matches).flatten().map(String::as_str)
    }

    /// When members last came or went, in milliseconds since 1970.
    pub(in super::super) const fn since_ms(&self) -> i64 {
        self.epochs.since_ms
    }
}
