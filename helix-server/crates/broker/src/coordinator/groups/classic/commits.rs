//! What committed offsets need to know of the members: who may commit, and which topics are read.

use helix_kafka::wire::consumer::Decoder;

use super::membership::{Membership, State};
use crate::coordinator::groups::call::GroupError;
use crate::coordinator::groups::committed::CommitOffsets;
use crate::coordinator::machine::Now;

/// The protocol type of consumers.
const CONSUMER_PROTOCOL_TYPE: &str = "consumer";

impl Membership {
    /// Checks whether the client may commit. A commit of a member also restarts its session.
    pub(in super::super) fn check_commit(
        &mut self,
        request: &CommitOffsets,
        now: Now,
    ) -> Result<(), GroupError> {
        if request.generation < 0 && self.state == State::Empty {
            return Ok(());
        }
        let is_member = request.generation >= 0 || !request.member.is_empty() || request.instance.is_some();
        if request.transaction.is_some() {
            // Older versions don't name the member. The producer's epoch fences them.
            let instance = request.instance.as_deref();
            return if is_member {
                self.check_generation(&request.member, instance, request.generation)
            } else {
                Ok(())
            };
        }
        if !is_member {
            // It would overwrite the offsets of the members.
            return Err(GroupError::UnknownMemberId);
        }
        self.check_generation(&request.member, request.instance.as_deref(), request.generation)?;
        if self.state == State::CompletingRebalance {
            return Err(GroupError::RebalanceInProgress);
        }
        if let Some(member) = self.members.get_mut(&request.member) {
            member.renew_session(now);
        }
        Ok(())
    }

    /// Visits the topics that each member reads; `None` if they are not consumers, or a subscription cannot be
    /// decoded.
    pub(in super::super) fn for_each_topic(&self, mut visit: impl FnMut(&str)) -> Option<()> {
        if self.protocol_type.as_deref() != Some(CONSUMER_PROTOCOL_TYPE) || self.protocol.is_none() {
            return None;
        }
        for member in self.members.values() {
            let subscription = member.metadata_for(self.protocol.as_deref());
            for topic in Decoder::new(&subscription).ok()?.topics().ok()? {
                visit(topic.ok()?);
            }
        }
        Some(())
    }
}
