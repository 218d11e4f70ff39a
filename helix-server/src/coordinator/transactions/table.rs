//! The transactional ids of one partition, and the order in which they expire. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::state::Transaction;

#[derive(Debug, Default)]
pub(super) struct Table {
    states: BTreeMap<Arc<str>, Transaction>,
    /// The ids without an open transaction, by the time of their last change.
    idle: BTreeSet<(i64, Arc<str>)>,
}

impl Table {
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
