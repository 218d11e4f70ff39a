//! ConsumerGroupDescribe, and the state of a group.

use std::sync::Arc;

use super::call::DescribedConsumers;
use super::members::Members;
use crate::coordinator::groups::Groups;
use crate::coordinator::groups::call::GroupError;
use crate::coordinator::groups::group::Group;

impl Members {
    /// Its name in Kafka.
    pub(in super::super) fn state(&self) -> &'static str {
        if self.is_empty() {
            "Empty"
        } else if self.are_sharing {
            "Stable"
        } else if self.epochs.group != self.epochs.target || self.freshness.lacks_room {
            "Assigning"
        } else if self.all.values().all(|member| member.assignment.is_reconciled(self.epochs.target)) {
            "Stable"
        } else {
            "Reconciling"
        }
    }
}

impl Groups {
    pub(in super::super) fn describe_consumers(&self, id: &str) -> Result<DescribedConsumers, GroupError> {
        if id.is_empty() {
            return Err(GroupError::InvalidGroupId);
        }
        let group =
            self.groups.get(id).filter(|group| group.is_visible()).ok_or(GroupError::GroupIdNotFound)?;
        if group.is_share_group() {
            Err(GroupError::OtherType("a share group"))
        } else {
            self.describe_members(group)
        }
    }

    pub(in super::super) fn describe_members(&self, group: &Group) -> Result<DescribedConsumers, GroupError> {
        let members = group.consumers.members.as_ref().ok_or(GroupError::ClassicGroup)?;
        let all = members
            .all
            .iter()
            .map(|(id, it)| (Arc::clone(id), it.subscription.clone(), it.assignment.clone()));
        Ok(DescribedConsumers {
            state: members.state(),
            epoch: members.epochs.group,
            target_epoch: if members.is_empty() { members.epochs.group } else { members.epochs.target },
            assignor: members.assignor(&(self.cluster)(&group.id).settings),
            members: all.collect(),
            bytes: members.bytes(),
        })
    }
}
