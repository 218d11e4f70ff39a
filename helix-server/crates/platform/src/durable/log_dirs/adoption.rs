//! Chooses which logs count when a node adopts directories: after the loss of its primary, or when a directory
//! returns that was given up. Pure.
//!
//! An adopted log may be old, so it is recovering. It never replaces a log that a leader has verified.

use std::collections::BTreeMap;

use helix_raft::{GroupId, Index, Term};

use super::directories::{DirId, Directories};
use crate::durable::state::suspect::Recovering;

/// The last entry of a group's log in each open directory. `None` for the unfinished copy of a move, which
/// lacks the partition's state.
pub type Copies = BTreeMap<DirId, Option<(Term, Index)>>;

pub struct Adoption<'a> {
    pub adopted: &'a [DirId],
    pub open: &'a [DirId],
    /// The state file before the adoption.
    pub directories: &'a Directories,
    /// The logs that were emptied or damaged, and that no leader has verified since.
    pub damaged: &'a Recovering,
}

impl Adoption<'_> {
    /// The directory whose log counts from now on; `None` if nothing changes for the group.
    pub fn choose(&self, group: GroupId, copies: &Copies) -> Option<DirId> {
        let in_primary = copies.contains_key(&DirId::PRIMARY).then_some(DirId::PRIMARY);
        let current = self.directories.assigned.get(&group).copied().or(in_primary);
        let is_kept = |id: &DirId| {
            !self.adopted.contains(id)
                && (*id == DirId::PRIMARY || self.directories.secondary.contains_key(id))
        };
        let offered = copies.iter().filter(|(id, _)| self.adopted.contains(id));
        let Some((&best, &end)) = offered.max_by_key(|(id, end)| (**end, Some(**id) == current)) else {
            return current.filter(|id| self.adopted.contains(id)).map(|_| DirId::LOST);
        };
        let Some(current) = current.filter(is_kept) else {
            return Some(if end.is_some() { best } else { DirId::LOST });
        };
        let current_end = copies.get(&current).copied().flatten().unwrap_or_default();
        let is_empty = self.open.contains(&current) && current_end.1 == Index::ZERO;
        ((is_empty || self.damaged.contains(group)) && end > Some(current_end)).then_some(best)
    }
}

#[test]
fn the_longest_adopted_log_replaces_only_a_lost_or_shorter_unverified_one() {
    let group = GroupId(1);
    // Directories 1 and 2 are adopted, 3 is listed but may be offline, and 4 was given up.
    let chosen = |assigned: Option<u32>, is_damaged: bool, copies: &[(u32, Option<u64>)]| {
        let directories = Directories {
            secondary: [(DirId(3), Default::default())].into(),
            assigned: assigned.map(|id| (group, DirId(id))).into_iter().collect(),
            ..Directories::default()
        };
        let damaged = if is_damaged { Recovering::all() } else { Recovering::Nothing };
        let copies =
            copies.iter().map(|(id, end)| (DirId(*id), end.map(|end| (Term(1), Index(end))))).collect();
        Adoption {
            adopted: &[DirId(1), DirId(2)],
            open: &[DirId::PRIMARY],
            directories: &directories,
            damaged: &damaged,
        }
        .choose(group, &copies)
    };
    assert_eq!(chosen(None, false, &[(1, Some(9)), (2, Some(5))]), Some(DirId(1)));
    assert_eq!(chosen(None, false, &[(1, None), (2, Some(5))]), Some(DirId(2)));
    assert_eq!(chosen(None, false, &[(1, None)]), Some(DirId::LOST));
    assert_eq!(chosen(Some(0), false, &[(1, Some(9))]), Some(DirId(1)));
    assert_eq!(chosen(Some(3), false, &[(1, Some(9))]), None);
    assert_eq!(chosen(Some(1), false, &[]), Some(DirId::LOST));
    assert_eq!(chosen(Some(4), false, &[(1, Some(9))]), Some(DirId(1)));
    assert_eq!(chosen(Some(3), true, &[(1, Some(9)), (3, Some(0))]), Some(DirId(1)));
    assert_eq!(chosen(Some(3), true, &[(1, Some(9))]), Some(DirId(1)));
    assert_eq!(chosen(Some(3), true, &[(1, Some(9)), (3, Some(10))]), None);
    assert_eq!(chosen(Some(3), false, &[(1, Some(9)), (3, Some(2))]), None);
    assert_eq!(chosen(None, false, &[(0, Some(2)), (1, Some(9))]), None);
}
