//! Collects what one round of a shard writes to the WAL.

use std::collections::BTreeMap;

use helix_raft::{Durability, GroupId, Index, Term};
use helix_wal::Record;
use smallvec::SmallVec;

/// The last entry of each group in a write.
pub(crate) type Positions = SmallVec<(GroupId, Index, Term), 4>;

#[derive(Default)]
pub(crate) struct WalWrites {
    /// Runs of records that need the same durability, in the order of each directory.
    pub(crate) runs: Vec<Run>,
    /// Positions up to which groups need their entries synced, including those of this round.
    pub(crate) syncs: BTreeMap<usize, Positions>,
}

pub(crate) struct Run {
    pub(crate) dir: usize,
    pub(crate) durability: Durability,
    /// A large record, alone: the WAL writes it in pieces, and other records need not wait for it.
    is_large: bool,
    pub(crate) records: Vec<Record>,
    pub(crate) positions: Positions,
}

impl WalWrites {
    pub(crate) fn add(
        &mut self,
        dir: usize,
        record: Record,
        (group, index, term): (GroupId, Index, Term),
        durability: Durability,
        is_large: bool,
    ) {
        let fits = |run: &Run| run.durability == durability && !run.is_large && !is_large;
        let last = self.runs.iter().rposition(|run| run.dir == dir);
        let at = last.filter(|at| fits(&self.runs[*at])).unwrap_or_else(|| {
            self.runs.push(Run {
                dir,
                durability,
                is_large,
                records: Vec::new(),
                positions: Positions::new(),
            });
            self.runs.len() - 1
        });
        let run = &mut self.runs[at];
        run.records.push(record);
        match run.positions.last_mut().filter(|(last, ..)| *last == group) {
            Some(position) => *position = (group, index, term),
            None => run.positions.push((group, index, term)),
        }
    }
}
