//! The last starts of this node. A restored copy of the directory lacks those that came after it, which
//! tells a standby that the cluster has gone back. Only copiers read them, so they need no feature level.

use std::io;

use helix_wal::disk::Disk;

use crate::durable::whole_file;
use crate::ops::reports::mirror_fields::Start;
use crate::versioned;

const FILE: &str = "starts";
const TEMPORARY_FILE: &str = "starts.tmp";
const KEPT: usize = 64;

/// Adds a start. Returns all, oldest first, and whether they are stored.
pub fn add(directory: &dyn Disk, start: Start) -> (Vec<Start>, io::Result<()>) {
    let bytes = whole_file::read(directory, FILE).ok().flatten().unwrap_or_default();
    let mut starts: Vec<Start> = versioned::decode(&bytes).unwrap_or_default();
    starts.push(start);
    starts.drain(..starts.len().saturating_sub(KEPT));
    let stored = whole_file::replace(directory, FILE, TEMPORARY_FILE, &versioned::encode(&starts));
    (starts, stored)
}
