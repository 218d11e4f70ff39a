//! Releases replicas of partitions that have moved away: deletes their logs and clean sections, as a reset
//! does.
//!
//! The partition may move back. So term and vote stay, and the WAL gets no deletion, which would be final.

use helix_platform::env::Event;
use helix_raft::{GroupId, HardState, Position, planted};

use super::life_cycle::ReplicaEvent;
use crate::shard::core::Shard;

impl Shard {
    /// Releases the replicas that their floors have made needless, and returns their groups.
    pub(crate) fn release(&mut self, floors: &[(GroupId, Position)]) -> Vec<GroupId> {
        // What the core has yet to write must not follow the deletion.
        self.process_ready();
        let mut released = Vec::new();
        for &(group, floor) in floors {
            let may_release = self.raft.may_release(group, floor) && self.may_overwrite(group, floor.term);
            if may_release && self.context.has_space_for_members(group) {
                self.guarded(group, |shard| _ = shard.change_state(group, ReplicaEvent::MovedAway));
                released.push(group);
            }
        }
        released
    }

    pub(super) fn begin_release(&mut self, group: GroupId) {
        self.context.env.show(group, &Event::Released);
        if planted("vote-forgotten") {
            self.replicas.record_mut(group).hard_state = Some(HardState::default());
        }
        self.delete_log(group);
    }
}
