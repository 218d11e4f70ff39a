//! Tracks the committed entries and the members of every group.

use std::collections::BTreeMap;

use helix_platform::entry::Command;
use helix_raft::{Body, GroupId, Index, Membership, Term};

use super::shadow::{Logged, Shadow};

/// The committed logs of all groups. The first replica that applies an entry defines it.
#[derive(Default)]
pub(super) struct Committed {
    logs: BTreeMap<GroupId, BTreeMap<Index, Logged>>,
    /// The highest index that any replica has considered committed.
    counted: BTreeMap<GroupId, Index>,
    /// The first index that each term has committed, with the entries of earlier terms before its own.
    firsts: BTreeMap<(GroupId, Term), Index>,
    /// The newest configuration, and the term of its entry.
    memberships: BTreeMap<GroupId, (Term, Membership)>,
    /// The first offset that unclean recoveries have taken, by group.
    losses: BTreeMap<GroupId, u64>,
}

impl Committed {
    pub(super) fn last(&self, group: GroupId) -> Index {
        self.logs.get(&group).and_then(|log| log.keys().next_back().copied()).unwrap_or(Index::ZERO)
    }

    /// The last entry that an earlier term than `term` has committed. A paused candidate may win its term after a
    /// later one has committed more.
    pub(super) fn last_before(&self, group: GroupId, term: Term) -> Option<(Index, Logged)> {
        let later = self.firsts.range((group, term)..=(group, Term(u64::MAX))).map(|(_, first)| *first);
        let mut newest_first = self.logs.get(&group)?.range(..later.min().unwrap_or(Index(u64::MAX))).rev();
        newest_first.find(|(_, logged)| logged.term < term).map(|(index, logged)| (*index, *logged))
    }

    /// A replica considers its log committed up to `through`. Returns the entries for which it is the first
    /// to do so.
    pub(super) fn count(&mut self, group: GroupId, through: Index, log: &Shadow) -> Vec<(Index, Logged)> {
        let counted = self.counted.entry(group).or_default();
        let news = log.between(*counted, through);
        *counted = through.max(*counted);
        if let (Some((first, _)), Some((_, last))) = (news.first(), news.last()) {
            self.firsts.entry((group, last.term)).or_insert(*first);
        }
        news
    }

    /// A replica applies an entry. Returns `Ok(true)` if it is the first to do so, or the committed entry if
    /// that differs.
    pub(super) fn apply(&mut self, group: GroupId, index: Index, logged: Logged) -> Result<bool, Logged> {
        match self.logs.entry(group).or_default().entry(index) {
            std::collections::btree_map::Entry::Occupied(other) if *other.get() != logged => {
                Err(*other.get())
            }
            std::collections::btree_map::Entry::Occupied(_) => Ok(false),
            std::collections::btree_map::Entry::Vacant(free) => {
                free.insert(logged);
                Ok(true)
            }
        }
    }

    /// Records a committed configuration, or that of a takeover. Returns whether `body` is one.
    pub(super) fn learn_members(&mut self, group: GroupId, term: Term, body: &Body<Command>) -> bool {
        let Body::Membership(membership) = body else { return false };
        if self.memberships.get(&group).is_none_or(|(known, _)| *known <= term) {
            self.memberships.insert(group, (term, membership.clone()));
        }
        true
    }

    /// The newest configuration of a group; `None` while it has that of its founders.
    pub(super) fn members(&self, group: GroupId) -> Option<&Membership> {
        self.memberships.get(&group).map(|(_, membership)| membership)
    }

    /// `winner` has won an election of all voters. Entries that it lacks are no longer committed; returns
    /// them.
    pub(super) fn take_back(&mut self, group: GroupId, winner: &Shadow) -> Vec<(Index, Logged)> {
        let log = self.logs.entry(group).or_default();
        let lost: Vec<(Index, Logged)> = log
            .iter()
            .filter(|(index, logged)| !winner.holds(**index, **logged))
            .map(|(index, logged)| (*index, *logged))
            .collect();
        for (index, _) in &lost {
            log.remove(index);
        }
        if let (Some((first, _)), Some(counted)) = (lost.first(), self.counted.get_mut(&group)) {
            *counted = first.prev().min(*counted);
        }
        lost
    }

    pub(super) fn note_loss(&mut self, group: GroupId, offset: u64) {
        let known = self.losses.entry(group).or_insert(offset);
        *known = offset.min(*known);
    }

    /// The first offset of a group that unclean recoveries have taken.
    pub(super) fn lost_from(&self, group: GroupId) -> Option<u64> {
        self.losses.get(&group).copied()
    }
}
