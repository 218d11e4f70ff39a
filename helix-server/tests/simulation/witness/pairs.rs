//! Checks partitions that continue on one of two replicas.

use helix_raft::{GroupId, Membership};

use super::{Inner, Path};

impl Inner {
    pub(super) fn is_shrunk(&self, group: GroupId) -> bool {
        self.committed.members(group).is_some_and(|it| it.lone_voter().is_some() && !it.is_joint())
    }

    /// A leader appends this configuration.
    pub(super) fn judge_shrinking(&mut self, group: GroupId, members: &Membership) {
        if members.lone_voter().is_none() {
            return;
        }
        self.changed_pairs.insert(group);
        if members.is_joint() {
            self.seen.reach(Path::ShrunkForStop);
        }
        if !self.promises.may_shrink {
            self.report_violation(format!("group {group}: it has promised two copies, and shrinks"));
        }
    }
}
