//! Decides whether a group may grow. Pure.
//!
//! Sizes are estimates of memory, with all copies. The last part of each limit is kept for those who are
//! there already, and a request that adds nothing is never refused.

use helix_platform::config::BrokerConfig;

use super::call::GroupError;
use crate::coordinator::room::Room;

/// The least that a member counts. Ordinary ones can change their subscriptions within it.
pub(super) const MEMBER_BYTES: usize = 4 << 10;
/// What a text in a collection takes besides its bytes.
pub(super) const TEXT_BYTES: usize = 64;

/// The limits of one group, and of all groups of this node.
#[derive(Debug, Clone)]
pub(in super::super) struct Limits {
    pub(super) group: Room,
    pub(super) node: Room,
}

impl Limits {
    pub(in super::super) fn of(config: &BrokerConfig) -> Self {
        Self { group: Room::new(config.group_limit()), node: Room::new(config.all_groups_limit()) }
    }

    pub(in super::super) fn rooms(&self) -> Vec<(&'static str, Room)> {
        vec![("groups", self.node.clone())]
    }
}

/// The room of one group during one call.
pub(super) struct Space<'a> {
    pub(super) limits: &'a Limits,
    pub(super) group: String,
    pub(super) used_bytes: usize,
    pub(super) is_new: bool,
    /// It has members, or has given out ids for some.
    pub(super) has_members: bool,
    pub(super) offsets: usize,
}

impl Space<'_> {
    /// Checks a member that joins. A known group always has room for an ordinary first one, so that its
    /// application can restart on a full node.
    pub(super) fn admit_joining(&self, growth: usize, is_member: bool) -> Result<(), GroupError> {
        let is_first = !self.is_new && !self.has_members;
        if is_first && growth <= MEMBER_BYTES { Ok(()) } else { self.admit(growth, is_member) }
    }

    /// Checks growth for a member of the group, or for another client.
    pub(super) fn admit(&self, growth: usize, is_member: bool) -> Result<(), GroupError> {
        let Limits { group, node } = self.limits;
        let eighths = if is_member { 8 } else { 7 };
        if !group.admits_above(self.used_bytes, &self.group, growth, eighths) {
            return Err(GroupError::NoRoom { property: group.property, is_final: !is_member });
        }
        let (growth, eighths) = if self.is_new { (self.used_bytes + growth, 6) } else { (growth, eighths) };
        if !node.admits(&self.group, growth, eighths) {
            return Err(GroupError::NoRoom { property: node.property, is_final: false });
        }
        Ok(())
    }
}
