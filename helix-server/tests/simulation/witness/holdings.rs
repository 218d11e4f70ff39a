//! Tracks every entry that was ever appended, and which nodes have stored it how durably.

use std::collections::{BTreeMap, HashMap};

use helix_platform::entry::Command;
use helix_raft::{Body, Durability, Entry, GroupId, Incarnation, Index, ReplicaId, Term};

use super::shadow::{Digest, Logged, Shadow};
use crate::network::Place;

/// One entry, on any node.
struct Known {
    digest: Digest,
    prev_term: Term,
    /// What an operator has put in its place.
    substitute: Option<Digest>,
    /// The nodes that have stored it, one bit each: in the page cache, and synced.
    cached: u32,
    synced: u32,
}

/// The node and replica that lost an entry, and the incarnation that noticed.
type Loss = (Place, ReplicaId, Incarnation);
type Key = (GroupId, Index, Term);

/// The entries of all groups.
#[derive(Default)]
pub(super) struct Holdings {
    entries: HashMap<Key, Known>,
    /// The replicas that have lost an entry after storing it.
    lost: HashMap<Key, Vec<Loss>>,
    /// The replica and incarnation on each node.
    identities: BTreeMap<Place, (ReplicaId, Incarnation)>,
}

impl Holdings {
    /// A process has started.
    pub(super) fn runs(&mut self, place: Place, replica: ReplicaId, incarnation: Incarnation) {
        self.identities.insert(place, (replica, incarnation));
    }

    /// The disk on which a node has last run.
    pub(super) fn disk(&self, place: Place) -> Option<ReplicaId> {
        self.identities.get(&place).map(|(replica, _)| *replica)
    }

    /// The disks of these nodes, which have one bit each.
    pub(super) fn disks(&self, nodes: u32) -> Vec<ReplicaId> {
        let named = self.identities.iter().filter(|(place, _)| nodes & (1 << **place) != 0);
        named.map(|(_, (replica, _))| *replica).collect()
    }

    /// Records an appended entry. Returns false if a different one with its index and term exists.
    pub(super) fn record(&mut self, group: GroupId, entry: &Entry<Command>) -> (Logged, bool) {
        let digest = self.digest_of(group, entry.index, entry.term, &entry.body);
        let fresh = || Known { digest, prev_term: entry.prev_term, substitute: None, cached: 0, synced: 0 };
        let known = self.entries.entry((group, entry.index, entry.term)).or_insert_with(fresh);
        let is_the_same = known.digest == digest && known.prev_term == entry.prev_term;
        (Logged { term: entry.term, digest }, is_the_same)
    }

    pub(super) fn allow_substitute(&mut self, group: GroupId, entry: &Entry<Command>) {
        if let Some(known) = self.entries.get_mut(&(group, entry.index, entry.term)) {
            known.substitute = Some(Digest::of(&entry.body));
        }
    }

    /// A substitute counts as the entry that it replaces.
    pub(super) fn digest_of(&self, group: GroupId, index: Index, term: Term, body: &Body<Command>) -> Digest {
        let (digest, known) = (Digest::of(body), self.entries.get(&(group, index, term)));
        known.filter(|known| known.substitute == Some(digest)).map_or(digest, |known| known.digest)
    }

    /// Whether any node has appended the entry.
    pub(super) fn knows(&self, group: GroupId, index: Index, term: Term) -> bool {
        self.entries.contains_key(&(group, index, term))
    }

    /// Whether any node has synced the entry, or may have done so before its log became suspect.
    pub(super) fn was_synced(&self, group: GroupId, index: Index, term: Term) -> bool {
        let key = (group, index, term);
        self.entries.get(&key).is_some_and(|known| known.synced != 0) || self.lost.contains_key(&key)
    }

    /// A node has stored an entry.
    pub(super) fn mark(
        &mut self,
        place: Place,
        group: GroupId,
        index: Index,
        term: Term,
        durability: Durability,
    ) {
        if let Some(known) = self.entries.get_mut(&(group, index, term)) {
            match durability {
                Durability::PageCache => known.cached |= 1 << place,
                Durability::Synced => known.synced |= 1 << place,
            }
        }
    }

    /// A node has stored everything in its log.
    pub(super) fn mark_all(&mut self, place: Place, group: GroupId, log: &Shadow) {
        for (durability, held) in log.held() {
            for (index, logged) in held {
                self.mark(place, group, index, logged.term, durability);
            }
        }
    }

    /// Entries that a node has lost no longer count as stored there.
    pub(super) fn unmark_lost(
        &mut self,
        place: Place,
        group: GroupId,
        before: Vec<(Index, Logged)>,
        holds: impl Fn(Index, Logged) -> bool,
    ) {
        let Some((replica, incarnation)) = self.identities.get(&place).copied() else { return };
        for (index, logged) in before {
            let key = (group, index, logged.term);
            if !holds(index, logged)
                && let Some(known) = self.entries.get_mut(&key)
                && (known.cached | known.synced) & (1 << place) != 0
            {
                known.cached &= !(1 << place);
                known.synced &= !(1 << place);
                self.lost.entry(key).or_default().push((place, replica, incarnation));
            }
        }
    }

    /// The nodes that count as holders of an entry, one bit each, for a leader that knows these incarnations;
    /// `None` if the entry was never appended.
    ///
    /// A replica that has lost an entry still counts until the leader learns that it has restarted: it may
    /// have acknowledged the entry just before it lost it.
    pub(super) fn holders(
        &self,
        group: GroupId,
        (index, term): (Index, Term),
        must_be_synced: bool,
        known_incarnations: &[(ReplicaId, Incarnation)],
    ) -> Option<u32> {
        let key = (group, index, term);
        let known = self.entries.get(&key)?;
        let held_by = if must_be_synced { known.synced } else { known.cached | known.synced };
        let lost_unnoticed = |at: &&Loss| {
            known_incarnations.iter().any(|(replica, incarnation)| *replica == at.1 && *incarnation < at.2)
        };
        let lost = self.lost.get(&key).into_iter().flatten();
        Some(lost.filter(lost_unnoticed).fold(held_by, |held_by, (at, ..)| held_by | 1 << at))
    }
}
