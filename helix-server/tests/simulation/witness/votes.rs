//! Checks stored terms and votes: a replica votes once per term, and terms and votes survive crashes.

use std::collections::BTreeMap;

use helix_raft::{GroupId, HardState};

use super::{OfDisk, exchange};
use crate::network::Place;

/// The last stored term and vote of every replica.
#[derive(Default)]
pub(super) struct Votes {
    promised: BTreeMap<(Place, GroupId), HardState>,
}

impl Votes {
    /// A replica has stored a term and vote.
    pub(super) fn promise(&mut self, place: Place, group: GroupId, state: HardState) -> Result<(), String> {
        let known = self.promised.entry((place, group)).or_insert(state);
        let before = std::mem::replace(known, state);
        if agrees(before, state) {
            return Ok(());
        }
        Err(format!("node {}, group {group}: it has promised {before:?}, and then {state:?}", place + 1))
    }

    /// A replica was opened with this term and vote.
    pub(super) fn find(&self, place: Place, group: GroupId, found: HardState) -> Result<(), String> {
        match self.promised.get(&(place, group)) {
            Some(known) if !agrees(*known, found) => Err(format!(
                "node {}, group {group}: it has promised {known:?}, and came back with {found:?}",
                place + 1
            )),
            _ => Ok(()),
        }
    }

    /// Exchanges the promises of a machine's disk for those of another one.
    pub(super) fn replace_disk(&mut self, place: Place, other: OfDisk<HardState>) -> OfDisk<HardState> {
        exchange(&mut self.promised, place, other)
    }

    pub(super) fn has_stored(&self, place: Place, group: GroupId, state: HardState) -> bool {
        self.promised.get(&(place, group)).is_some_and(|known| known.covers(&state))
    }

    /// A replica was deleted.
    pub(super) fn forget(&mut self, place: Place, group: GroupId) {
        self.promised.remove(&(place, group));
    }
}

/// Whether a replica may store one after the other.
fn agrees(before: HardState, after: HardState) -> bool {
    let votes_twice = before.term == after.term && before.vote.is_some() && before.vote != after.vote;
    after.covers(&before) && !votes_twice
}
