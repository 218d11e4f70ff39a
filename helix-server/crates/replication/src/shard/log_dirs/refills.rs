//! The followers that get their logs again at the pace of moves, as their leaders know them. Pure.

use std::collections::BTreeSet;

use helix_raft::{GroupId, ReplicaId, ReplicaProgress};

#[derive(Default)]
pub(crate) struct Refills(BTreeSet<(GroupId, ReplicaId)>);

impl Refills {
    pub(super) fn begin(&mut self, group: GroupId, follower: ReplicaId) {
        self.0.insert((group, follower));
    }

    pub(super) fn contains(&self, group: GroupId, follower: ReplicaId) -> bool {
        self.0.contains(&(group, follower))
    }

    /// Forgets the followers that are no longer recovering, by the progress that their leader reports.
    pub(crate) fn forget_ended(&mut self, progress_of: impl Fn(GroupId) -> Option<Vec<ReplicaProgress>>) {
        self.0.retain(|&(group, follower)| {
            progress_of(group).is_some_and(|all| all.iter().any(|it| it.replica == follower && it.recovering))
        });
    }

    /// Forgets the followers of a replica that has left service.
    pub(crate) fn forget(&mut self, group: GroupId) {
        let followers = (group, ReplicaId(0))..=(group, ReplicaId(u64::MAX));
        self.0.extract_if(followers, |_| true).for_each(drop);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::peer_rules::tests::follower;

    #[test]
    fn a_refill_ends_with_its_followers_recovery_or_with_its_group() {
        let mut refills = Refills::default();
        for (group, disk) in [(1, 2), (1, 3), (2, 2), (3, 2)] {
            refills.begin(GroupId(group), ReplicaId(disk));
        }
        refills.forget(GroupId(2));
        let progress =
            vec![ReplicaProgress { recovering: true, ..follower(ReplicaId(2)) }, follower(ReplicaId(3))];
        refills.forget_ended(|group| (group != GroupId(3)).then(|| progress.clone()));
        assert_eq!(refills.0, [(GroupId(1), ReplicaId(2))].into());
    }
}
