//! Tells replicas of the takeovers that the metadata records.

use helix_platform::ids::METADATA_GROUP;
use helix_raft::{GroupId, Takeover};

use crate::shard::core::Shard;

impl Shard {
    /// Applies the last takeover of a group. Returns whether this replica has yet to store it, and then keeps
    /// the group among those that change their members, so that a failed write is tried again.
    pub(crate) fn follow_takeover(&mut self, group: GroupId) -> bool {
        let takeover = self.context.image.load().takeovers().of(group);
        let is_under_way = takeover.is_some_and(|takeover| self.raft.follow_takeover(group, takeover));
        if is_under_way {
            self.work.reconfiguring.insert(group);
        }
        is_under_way
    }

    /// If this fails, the operator sees that the group still has no leader, and asks again.
    pub(crate) fn take_over_metadata(&mut self, takeover: Takeover) {
        self.raft.follow_takeover(METADATA_GROUP, takeover);
    }
}
