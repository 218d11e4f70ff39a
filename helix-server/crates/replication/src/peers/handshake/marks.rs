//! What a node remembers of the others' disks across its restarts, to refuse an older copy of one.

use std::collections::BTreeMap;

use helix_platform::levels::Level;
use helix_platform::ordered::CollectOrdered;
use helix_raft::{Incarnation, ReplicaId};

use super::hello::EarlierRun;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct PeerMarks {
    /// The first release forgets its marks, and it can't run above the first level.
    pub(crate) is_above_first_level: bool,
    pub(crate) runs: BTreeMap<ReplicaId, EarlierRun>,
}

impl PeerMarks {
    pub(crate) const fn least_level(&self) -> Level {
        if self.is_above_first_level { Level::SECOND } else { Level::FIRST }
    }

    pub fn to_numbers(&self) -> Vec<u64> {
        let runs =
            self.runs.iter().flat_map(|(disk, run)| [disk.0, run.incarnation.0, run.process, run.mark]);
        std::iter::once(self.is_above_first_level.into()).chain(runs).collect()
    }

    pub fn from_numbers(numbers: &[u64]) -> Self {
        let [is_above, runs @ ..] = numbers else { return Self::default() };
        let run = |&[disk, incarnation, process, mark]: &[u64; 4]| {
            (ReplicaId(disk), EarlierRun { incarnation: Incarnation(incarnation), process, mark })
        };
        Self { is_above_first_level: *is_above == 1, runs: runs.as_chunks().0.iter().map(run).collect_map() }
    }
}
