//! The groups of this node that may have lost acknowledged entries in a machine crash.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ids::GroupId;

/// The groups whose log on this node is suspect, until a leader confirms it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Recovering {
    /// No log is suspect.
    #[default]
    Nothing,
    /// Every group is suspect except these, whose logs were confirmed since. That includes groups of which
    /// this disk has no trace.
    AllBut(BTreeSet<GroupId>),
    /// These groups are suspect.
    Groups(BTreeSet<GroupId>),
}

/// News about suspect logs, which the state file has to record.
pub enum SuspectLogUpdate {
    /// A leader has confirmed the log of this group.
    Verified(GroupId),
    /// The log of this group is about to be discarded.
    Suspect {
        /// The group.
        group: GroupId,
        /// Called once this is durable.
        recorded: Box<dyn FnOnce() + Send>,
    },
    /// From now on this node acknowledges data that is not synced, so a crash of the machine may take some.
    Relaxed {
        /// Called once this is durable.
        recorded: Box<dyn FnOnce() + Send>,
    },
    /// All groups of which this node may have had a replica before it started. Later groups are new.
    Hosted(BTreeSet<GroupId>),
}

impl std::fmt::Debug for SuspectLogUpdate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Verified(group) => f.debug_tuple("Sound").field(group).finish(),
            Self::Suspect { group, .. } => f.debug_tuple("Suspect").field(group).finish(),
            Self::Relaxed { .. } => f.write_str("Relaxed"),
            Self::Hosted(groups) => f.debug_tuple("Hosted").field(groups).finish(),
        }
    }
}

impl SuspectLogUpdate {
    /// Calls `recorded` once the update is durable.
    pub(crate) fn notify_recorded(self) {
        match self {
            Self::Suspect { recorded, .. } | Self::Relaxed { recorded } => recorded(),
            Self::Verified(_) | Self::Hosted(_) => {}
        }
    }
}

impl Recovering {
    /// Applies updates in their order.
    pub(crate) fn apply(&mut self, updates: &[SuspectLogUpdate]) {
        for update in updates {
            match update {
                SuspectLogUpdate::Verified(group) => self.mark_verified([*group]),
                SuspectLogUpdate::Suspect { group, .. } => self.mark([*group]),
                SuspectLogUpdate::Relaxed { .. } => {}
                SuspectLogUpdate::Hosted(groups) => self.narrow_to(groups.iter().copied()),
            }
        }
    }

    /// Every group is suspect.
    #[must_use]
    pub(crate) const fn all() -> Self {
        Self::AllBut(BTreeSet::new())
    }

    /// Whether this group is suspect.
    #[must_use]
    pub fn contains(&self, group: GroupId) -> bool {
        match self {
            Self::Nothing => false,
            Self::AllBut(sound) => !sound.contains(&group),
            Self::Groups(groups) => groups.contains(&group),
        }
    }

    /// Whether no group is suspect.
    #[must_use]
    pub const fn is_nothing(&self) -> bool {
        matches!(self, Self::Nothing)
    }

    /// Marks further groups as suspect.
    pub fn mark(&mut self, groups: impl IntoIterator<Item = GroupId>) {
        match self {
            Self::AllBut(sound) => {
                for group in groups {
                    sound.remove(&group);
                }
            }
            Self::Groups(suspect) => suspect.extend(groups),
            Self::Nothing => {
                let suspect: BTreeSet<_> = groups.into_iter().collect();
                if !suspect.is_empty() {
                    *self = Self::Groups(suspect);
                }
            }
        }
    }

    /// Marks groups as sound: a leader has confirmed their logs, or they have just been created.
    pub(crate) fn mark_verified(&mut self, groups: impl IntoIterator<Item = GroupId>) {
        match self {
            Self::Nothing => {}
            Self::AllBut(sound) => sound.extend(groups),
            Self::Groups(suspect) => {
                for group in groups {
                    suspect.remove(&group);
                }
                self.shrink();
            }
        }
    }

    /// Limits the suspect groups to those that this node hosts. From then on they are counted, and the node
    /// is no longer recovering once the last one was confirmed.
    ///
    /// The list must come from a source that can't have lost anything in the crash: group 0 itself, once it
    /// is sound.
    pub(crate) fn narrow_to(&mut self, hosted: impl IntoIterator<Item = GroupId>) {
        let suspect = hosted.into_iter().filter(|&group| self.contains(group)).collect();
        *self = Self::Groups(suspect);
        self.shrink();
    }

    /// Keeps only the groups that `other` has too.
    pub(super) fn intersect(&mut self, other: &Self) {
        match other {
            Self::Nothing => *self = Self::Nothing,
            Self::AllBut(sound) => self.mark_verified(sound.iter().copied()),
            Self::Groups(suspect) => self.narrow_to(suspect.iter().copied()),
        }
    }

    /// The content of a file, with a checksum.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let body = postcard::to_vec(self).expect("lists of numbers always encode");
        [&crc32c::crc32c(&body).to_le_bytes()[..], &body].concat()
    }

    /// If the file is damaged, every group is suspect.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Self {
        let whole =
            bytes.split_first_chunk().filter(|(sum, body)| crc32c::crc32c(body).to_le_bytes() == **sum);
        whole.and_then(|(_, body)| postcard::from_bytes(body).ok()).unwrap_or_else(Self::all)
    }

    fn shrink(&mut self) {
        if matches!(self, Self::Groups(suspect) if suspect.is_empty()) {
            *self = Self::Nothing;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: GroupId = GroupId(1);
    const B: GroupId = GroupId(2);

    #[test]
    fn groups_are_marked_and_confirmed_one_by_one() {
        let mut recovering = Recovering::Nothing;
        recovering.mark([]);
        assert!(recovering.is_nothing());
        recovering.mark([A]);
        recovering.mark([B]);
        assert!(recovering.contains(A) && recovering.contains(B) && !recovering.contains(GroupId(3)));
        recovering.mark_verified([A]);
        assert!(!recovering.contains(A) && recovering.contains(B));
        recovering.mark_verified([B]);
        assert!(recovering.is_nothing());
    }

    #[test]
    fn all_groups_are_suspect_until_the_hosted_ones_are_known() {
        let mut recovering = Recovering::all();
        assert!(recovering.contains(A));
        recovering.mark_verified([A]);
        assert!(!recovering.contains(A) && recovering.contains(B) && !recovering.is_nothing());
        recovering.mark([A]);
        assert!(recovering.contains(A));
        recovering.mark_verified([A]);
        recovering.narrow_to([A, B]);
        assert_eq!(recovering, Recovering::Groups([B].into()));
        recovering.mark_verified([B]);
        assert!(recovering.is_nothing());
    }

    #[test]
    fn the_last_update_of_a_group_counts() {
        let mut recovering = Recovering::Nothing;
        let suspect = |group| SuspectLogUpdate::Suspect { group, recorded: Box::new(|| {}) };
        recovering.apply(&[
            SuspectLogUpdate::Verified(A),
            suspect(A),
            suspect(B),
            SuspectLogUpdate::Verified(B),
        ]);
        assert_eq!(recovering, Recovering::Groups([A].into()));
    }

    #[test]
    fn a_node_that_hosts_nothing_has_nothing_to_recover() {
        let mut recovering = Recovering::all();
        recovering.narrow_to([]);
        assert!(recovering.is_nothing());
    }
}
