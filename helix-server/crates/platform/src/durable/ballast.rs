//! Space that the node keeps for its next start. Another program may fill the disk, and a start has to write.

use std::io;

use helix_wal::disk::Disk;

const FILE: &str = "ballast";

const fn wanted_bytes(segment_bytes: u64) -> u64 {
    if segment_bytes > 128 << 20 { 8 << 20 } else { segment_bytes / 16 }
}

/// Frees half of it if the disk is full. The rest is for further starts.
pub fn release_if_needed(directory: &dyn Disk) -> io::Result<()> {
    let file = directory.open(FILE)?;
    let half_bytes = file.len_bytes()? / 2;
    if directory.free_bytes()? < half_bytes {
        file.set_len(half_bytes)?;
        file.sync_data()?;
    }
    Ok(())
}

/// Creates or completes it, if the disk has room.
pub fn fill(directory: &dyn Disk, segment_bytes: u64) -> io::Result<()> {
    let bytes = wanted_bytes(segment_bytes);
    match directory.open(FILE) {
        _ if directory.free_bytes()? < 4 * bytes => Ok(()),
        Ok(file) if file.len_bytes()? >= bytes => Ok(()),
        Ok(file) => file.allocate(bytes),
        Err(_) => directory.create(FILE, bytes).map(drop),
    }
}
