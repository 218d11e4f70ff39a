//! Notes that the cluster has given up this disk. Without the note, such disks could form a second cluster
//! whenever they don't reach the first.

use std::io;

use helix_raft::ReplicaId;
use helix_wal::disk::Disk;

use super::whole_file;

pub const FILE: &str = "removed";

pub fn note(directory: &dyn Disk, disk: ReplicaId) -> io::Result<()> {
    whole_file::replace(directory, FILE, "removed.new", text(disk).as_bytes())
}

/// A note of another disk is left over from before the directory was emptied.
pub fn is_noted(directory: &dyn Disk, disk: ReplicaId) -> io::Result<bool> {
    Ok(whole_file::read(directory, FILE)?.is_some_and(|stored| stored == text(disk).as_bytes()))
}

fn text(disk: ReplicaId) -> String {
    format!("{}\n", disk.0)
}
