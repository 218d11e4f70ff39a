//! What JoinGroup and SyncGroup add to a group. Pure.

use super::membership::{member_bytes, pending_bytes};
use crate::coordinator::groups::Groups;
use crate::coordinator::groups::call::{GroupError, JoinGroup};
use crate::coordinator::groups::group::Group;
use crate::coordinator::groups::records::StoredGroup;
use crate::coordinator::groups::space::MEMBER_BYTES;

/// A restored member has one protocol, and joins again with all of its own: at most four in Kafka's clients.
const RESTORED_GROWTH: usize = 4;

impl Groups {
    pub(in super::super) fn admit_join(&self, group: &Group, request: &JoinGroup) -> Result<(), GroupError> {
        let classic = &group.classic;
        let predecessor = request.instance.as_ref().and_then(|instance| classic.static_members.get(instance));
        let known = classic.members.get(predecessor.unwrap_or(&request.member));
        let had = match known {
            Some(member) if member.is_restored => RESTORED_GROWTH * member.bytes(),
            Some(member) => member.bytes(),
            None if classic.pending.contains_key(&request.member) => pending_bytes(&request.member),
            None => 0,
        };
        // A member that joins again keeps its names.
        let wanted = match known.filter(|member| member.id == request.member) {
            Some(member) => member_bytes(&member.client_id, member.instance.as_deref(), &request.protocols),
            None => member_bytes(&request.client_id, request.instance.as_deref(), &request.protocols),
        };
        // The first member names the group's protocol type. The minimum covers an ordinary one.
        let wanted =
            if classic.members.is_empty() { wanted.max(2 * request.protocol_type.len()) } else { wanted };
        // Each restart of a static member writes the whole group.
        let adds_write = predecessor.is_some() && request.member.is_empty() && group.undecided.has_group();
        let growth = wanted.saturating_sub(had) + if adds_write { group.stored_bytes } else { 0 };
        group.space(&self.config.limits).admit_joining(growth, known.is_some())
    }

    /// A group of ordinary members can always complete its rebalance.
    pub(super) fn admit_record(&self, group: &Group, record: &StoredGroup) -> Result<(), GroupError> {
        if record.bytes() <= record.members.len() * MEMBER_BYTES {
            return Ok(());
        }
        group.space(&self.config.limits).admit(record.bytes().saturating_sub(group.stored_bytes), true)
    }
}
