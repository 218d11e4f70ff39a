//! LeaveGroup: members leave, or an administrator removes them.

use crate::coordinator::groups::Groups;
use crate::coordinator::groups::call::{GroupError, LeaveGroup, LeavingMember, LeftMember};
use crate::coordinator::groups::continuation::Effects;
use crate::coordinator::groups::group::Group;
use crate::coordinator::machine::Now;

impl Groups {
    pub(in super::super) fn leave(
        &mut self,
        request: &LeaveGroup,
        now: Now,
        effects: &mut Effects,
    ) -> Result<Vec<LeftMember>, GroupError> {
        if request.group.is_empty() {
            return Err(GroupError::InvalidGroupId);
        }
        self.with(&request.group, |groups, group| groups.leave_group(group, &request.members, now, effects))
            .ok_or(GroupError::UnknownMemberId)
    }

    fn leave_group(
        &self,
        group: &mut Group,
        members: &[LeavingMember],
        now: Now,
        effects: &mut Effects,
    ) -> Vec<LeftMember> {
        let mut left = Vec::new();
        let mut pending_left = false;
        let results = members.iter().map(|leaving_member| {
            let result = match find_leaving(group, leaving_member) {
                Ok(Leaving::Pending) => {
                    group.classic.pending.remove(&leaving_member.member);
                    pending_left = true;
                    Ok(())
                }
                Ok(Leaving::Member(id)) => {
                    group.classic.remove_member(&id, &GroupError::UnknownMemberId);
                    left.push(id);
                    Ok(())
                }
                Err(error) => Err(error),
            };
            LeftMember { who: leaving_member.clone(), error: result.err() }
        });
        let results = results.collect();
        if !left.is_empty() {
            self.remove_members(group, &[], now, effects);
        } else if pending_left {
            self.maybe_complete_join(group, now, effects);
        }
        results
    }
}

enum Leaving {
    /// It has been given a member id, and has not joined with it yet.
    Pending,
    Member(String),
}

fn find_leaving(group: &Group, leaving_member: &LeavingMember) -> Result<Leaving, GroupError> {
    let Some(instance) = &leaving_member.instance else {
        return if group.classic.pending.contains_key(&leaving_member.member) {
            Ok(Leaving::Pending)
        } else if group.classic.members.contains_key(&leaving_member.member) {
            Ok(Leaving::Member(leaving_member.member.clone()))
        } else {
            Err(GroupError::UnknownMemberId)
        };
    };
    let known = group.classic.static_members.get(instance).ok_or(GroupError::UnknownMemberId)?;
    // Administrators name only the instance id.
    if leaving_member.member.is_empty() || leaving_member.member == *known {
        Ok(Leaving::Member(known.clone()))
    } else {
        Err(GroupError::FencedInstanceId)
    }
}
