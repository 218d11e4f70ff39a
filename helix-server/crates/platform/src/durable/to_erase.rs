//! The groups whose removed records must be erased. A deleted topic leaves no other trace of its deadline.
//!
//! A wrong id only costs an erasure, so the file has no checksum and needs no feature level.

use std::collections::BTreeSet;
use std::io;

use helix_raft::GroupId;
use helix_wal::disk::Disk;

use super::whole_file;

const FILE: &str = "to-erase";
const TEMPORARY_FILE: &str = "to-erase.tmp";

pub fn load(directory: &dyn Disk) -> io::Result<BTreeSet<GroupId>> {
    let bytes = whole_file::read(directory, FILE)?.unwrap_or_default();
    Ok(bytes.as_chunks().0.iter().map(|id| GroupId(u64::from_le_bytes(*id))).collect())
}

pub fn store(directory: &dyn Disk, groups: &BTreeSet<GroupId>) -> io::Result<()> {
    let bytes = Vec::from_iter(groups.iter().flat_map(|group| group.0.to_le_bytes()));
    whole_file::replace(directory, FILE, TEMPORARY_FILE, &bytes)
}
