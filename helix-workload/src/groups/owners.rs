//! Checks what the members of one group own, as they see it themselves. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap};

/// What a member has, and what has happened to it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemberState {
    /// Its epoch; 0 until it has joined.
    pub epoch: i32,
    /// The partitions that it owns.
    pub partitions: BTreeSet<i32>,
    /// How often it has given up or lost a partition.
    pub revoked: usize,
    /// How often it had to join again.
    pub fenced: usize,
}

/// The members of a group, by their numbers.
pub type MemberStates = BTreeMap<usize, MemberState>;

#[derive(Debug)]
pub(super) struct Owners {
    partitions: usize,
    pub(super) members: MemberStates,
    /// By partition.
    owners: HashMap<i32, usize>,
    /// The first thing that went wrong.
    pub(super) fault: Option<String>,
}

impl Owners {
    pub(super) fn new(members: usize, partitions: usize) -> Self {
        let members = (0..members).map(|number| (number, MemberState::default())).collect();
        Self { partitions, members, owners: HashMap::new(), fault: None }
    }

    /// Call this before the member acknowledges the assignment.
    pub(super) fn owns(&mut self, number: usize, epoch: i32, partitions: BTreeSet<i32>) {
        let member = self.members.entry(number).or_default();
        for partition in member.partitions.difference(&partitions) {
            self.owners.remove(partition);
            member.revoked += 1;
        }
        for partition in partitions.difference(&member.partitions) {
            if let Some(other) = self.owners.insert(*partition, number) {
                self.fault.get_or_insert(format!("members {other} and {number} own partition {partition}"));
            }
        }
        (member.epoch, member.partitions) = (epoch, partitions);
    }

    pub(super) fn fenced(&mut self, number: usize) {
        self.members.entry(number).or_default().fenced += 1;
    }

    pub(super) fn leaves(&mut self, number: usize) {
        self.owns(number, 0, BTreeSet::new());
        self.members.remove(&number);
    }

    /// Why the group is not stable, if so. Equal epochs are not enough: members that join between two
    /// assignments get the epoch of the earlier one, and no partitions.
    pub(super) fn unstable(&self) -> Option<String> {
        let (members, owned) = (self.members.len(), self.owners.len());
        let newest = self.members.values().map(|member| member.epoch).max().unwrap_or_default();
        let even = self.partitions / members.max(1)..=self.partitions.div_ceil(members.max(1));
        let is_done = |it: &&MemberState| it.epoch == newest && even.contains(&it.partitions.len());
        let done = self.members.values().filter(is_done).count();
        (done < members || owned != self.partitions).then(|| {
            format!(
                "{done} of {members} members have {even:?} partitions in epoch {newest}; {owned} are owned"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_stable_with_even_assignments_of_one_epoch() {
        let mut owners = Owners::new(2, 3);
        owners.owns(0, 2, [0, 1, 2].into());
        owners.owns(1, 2, [].into());
        assert!(owners.unstable().is_some(), "uneven");
        owners.owns(0, 2, [0].into());
        owners.owns(1, 3, [1, 2].into());
        assert!(owners.unstable().is_some(), "two epochs");
        owners.owns(0, 3, [0].into());
        assert_eq!((owners.unstable(), owners.members[&0].revoked), (None, 2));
        owners.leaves(0);
        assert!(owners.unstable().is_some(), "a partition has no owner");
        owners.owns(1, 4, [0, 1, 2].into());
        assert_eq!((owners.unstable(), owners.fault), (None, None));
    }

    #[test]
    fn a_second_owner_is_found() {
        let mut owners = Owners::new(2, 1);
        owners.owns(0, 2, [0].into());
        owners.owns(1, 3, [0].into());
        assert_eq!(owners.fault.as_deref(), Some("members 0 and 1 own partition 0"));
    }
}
