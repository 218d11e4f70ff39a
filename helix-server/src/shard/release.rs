//! Releases replicas of partitions that have moved away: deletes their logs and heads, as a reset does.
//!
//! The partition may move back. So term and vote stay, and the WAL gets no deletion, which would be final.

use helix_raft::{GroupId, HardState, Position, planted};
use helix_wal::SpaceClass;

use crate::env::Event;
use crate::shard::core::Shard;
use crate::shard::mailbox::WantedPartition;
use crate::shard::members::ENTRY_BYTES;
use crate::shard::replica::Replica;
use crate::shard::slots::{AfterReset, Resetting, Slot};

impl Shard {
    /// Releases those of these replicas that their floors have made needless, and returns them.
    pub(super) fn release(&mut self, floors: &[(GroupId, Position)]) -> Vec<GroupId> {
        // What the core has yet to write must not follow the deletion.
        self.process_ready();
        let mut released = Vec::new();
        for &(group, floor) in floors {
            let may_release = self.raft.may_release(group, floor) && self.may_overwrite(group, floor.term);
            if may_release
                && self.context.dir(group).wal.check_space(ENTRY_BYTES, SpaceClass::Critical).is_ok()
            {
                self.guarded(group, |shard| shard.begin_release(group));
                released.push(group);
            }
        }
        released
    }

    fn begin_release(&mut self, group: GroupId) {
        let Some(Replica { machine, hard_state, target_replicas, .. }) = self.remove_replica(group) else {
            return;
        };
        self.context.env.show(group, &Event::Released);
        let machine = self.initial_machine(group, &machine);
        let hard_state = if planted("vote-forgotten") { HardState::default() } else { hard_state };
        let resetting = Resetting { machine, hard_state, target_replicas, after: AfterReset::Close };
        self.delete_log(group, &resetting);
        self.replicas.insert(group, Slot::Resetting(Box::new(resetting)));
    }

    /// A partition moves back while its log is still being deleted.
    pub(super) fn reopen_after_release(&mut self, wanted: WantedPartition) {
        let group = wanted.group;
        if let Some(Slot::Closed(closed)) = self.replicas.slot_mut(group) {
            closed.wanted = wanted;
        } else if let Some(Slot::Resetting(resetting)) = self.replicas.slot_mut(group)
            && resetting.after == AfterReset::Close
        {
            (resetting.after, resetting.target_replicas) = (AfterReset::Open, wanted.replicas);
            self.configure(group, &wanted.config);
        }
    }
}
