//! The logs of a directory whose newest entries corruption may have destroyed without a trace.
//!
//! The WAL forgets the corruption with its segment, so a file keeps the list. A log leaves the list when it
//! grows. Earlier releases ignore the file, so it needs no feature level.

use std::collections::BTreeMap;
use std::io;

use helix_raft::{GroupId, Index};
use helix_wal::disk::{Disk, is_out_of_space};
use helix_wal::{Recovered, Wal};

use super::inventory::ACCEPT_FILE;
use super::whole_file;
use crate::entry::ToRaft;
use crate::ids::METADATA_GROUP;

const FILE: &str = "lost-ends";
const TEMPORARY_FILE: &str = "lost-ends.tmp";

#[derive(Debug, Default)]
pub struct LostEnds {
    /// The index at which each log ends now.
    last: BTreeMap<GroupId, Index>,
    /// The corruption may also have destroyed whole logs.
    may_hide_logs: bool,
}

impl LostEnds {
    /// Updates the file after the WAL has opened. With the operator's `accept-loss`, the list is empty.
    pub fn settle(directory: &dyn Disk, wal: &Wal, recovered: &Recovered) -> io::Result<Self> {
        let stored = load(directory)?;
        let found = match directory.open(ACCEPT_FILE) {
            Ok(_) => Self::default(),
            Err(_) => Self::among(recovered, &stored, wal.lost_ends(recovered)?),
        };
        if found.last != stored {
            // A full disk must not stop the start. The next start finds the corruption again.
            store(directory, &found.last)
                .or_else(|error| if is_out_of_space(&error) { Ok(()) } else { Err(error) })?;
        }
        Ok(found)
    }

    fn among(
        recovered: &Recovered,
        stored: &BTreeMap<GroupId, Index>,
        found: Option<impl IntoIterator<Item = helix_wal::GroupId>>,
    ) -> Self {
        let last_of = |group: GroupId| {
            recovered.groups.get(&helix_wal::GroupId(group.0)).map(|log| log.bounds.last_index.to_raft())
        };
        let (mut last, may_hide_logs) = (stored.clone(), found.is_some());
        last.retain(|group, index| last_of(*group) == Some(*index));
        let partitions = found.into_iter().flatten().map(ToRaft::to_raft).filter(|it| *it != METADATA_GROUP);
        last.extend(partitions.filter_map(|group| Some((group, last_of(group)?))));
        Self { last, may_hide_logs }
    }

    /// Whether a log that ends at this index may have had later entries.
    pub fn concerns(&self, group: GroupId, last_index: Index) -> bool {
        self.last.get(&group) == Some(&last_index) || (self.may_hide_logs && last_index == Index::ZERO)
    }

    /// The logs that were concerned at the start.
    pub fn groups(&self) -> impl Iterator<Item = GroupId> {
        self.last.keys().copied()
    }
}

/// A wrong number matches no log, and the WAL's own evidence remains. So the file has no checksum.
fn load(directory: &dyn Disk) -> io::Result<BTreeMap<GroupId, Index>> {
    let bytes = whole_file::read(directory, FILE)?.unwrap_or_default();
    let pair = |[group, index]: &[[u8; 8]; 2]| {
        (GroupId(u64::from_le_bytes(*group)), Index(u64::from_le_bytes(*index)))
    };
    Ok(bytes.as_chunks().0.as_chunks().0.iter().map(pair).collect())
}

fn store(directory: &dyn Disk, last: &BTreeMap<GroupId, Index>) -> io::Result<()> {
    if last.is_empty() {
        return directory.remove(FILE).and_then(|()| directory.sync_dir());
    }
    let numbers = last.iter().flat_map(|(group, index)| [group.0, index.0]);
    whole_file::replace(directory, FILE, TEMPORARY_FILE, &Vec::from_iter(numbers.flat_map(u64::to_le_bytes)))
}
