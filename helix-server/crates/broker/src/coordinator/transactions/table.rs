//! The transactional ids of one partition, and the order in which they expire. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use helix_platform::budget::Permit;

use super::space::{Limits, open_bytes};
use super::state::Transaction;

#[derive(Debug)]
pub(super) struct Table {
    states: BTreeMap<Arc<str>, Transaction>,
    /// The ids without an open transaction, by the time of their last change.
    idle: BTreeSet<(i64, Arc<str>)>,
    id_bytes: Permit,
    open_bytes: Permit,
}

impl Table {
    pub(super) fn new(limits: &Limits) -> Self {
        let (states, idle) = Default::default();
        Self { states, idle, id_bytes: limits.ids.hold(0), open_bytes: limits.open.hold(0) }
    }

    pub(super) fn get(&self, id: &str) -> Option<&Transaction> {
        self.states.get(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        self.states.iter()
    }

    /// The number of ids, and of those with an open transaction.
    pub(super) fn count(&self) -> (usize, usize) {
        (self.states.len(), self.states.len() - self.idle.len())
    }

    /// `None` removes the id.
    pub(super) fn set(&mut self, id: Arc<str>, state: Option<Transaction>) {
        let bytes = |state: Option<&Transaction>| state.map_or((0, 0), |it| (id.len(), open_bytes(&id, it)));
        let ((old_id, old_open), (new_id, new_open)) = (bytes(self.get(&id)), bytes(state.as_ref()));
        self.id_bytes.resize(self.id_bytes.amount() + new_id - old_id);
        self.open_bytes.resize(self.open_bytes.amount() + new_open - old_open);
        if let Some((id, before)) = self.states.remove_entry(&id) {
            self.idle.remove(&(before.updated_ms, id));
        }
        let Some(state) = state else { return };
        if !state.phase.is_open() {
            self.idle.insert((state.updated_ms, Arc::clone(&id)));
        }
        self.states.insert(id, state);
    }

    /// The idle ids that have not changed since `before_ms`, and the oldest of those above `max_ids`.
    pub(super) fn expired(&self, before_ms: i64, max_ids: usize) -> impl Iterator<Item = &Arc<str>> {
        let excess = self.states.len().saturating_sub(max_ids);
        let oldest = self.idle.iter().enumerate();
        oldest
            .take_while(move |(rank, (updated_ms, _))| *rank < excess || *updated_ms < before_ms)
            .map(|(_, (_, id))| id)
    }
}
