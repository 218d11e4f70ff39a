//! Fills the machine's memory with page cache before a measurement, as on a machine that has run for a while.
//!
//! The host of a virtual machine often backs free memory only when it is used: the first write to such a page
//! costs ten times as much as later ones. With all memory in use, each new page replaces the oldest page of
//! the cache instead.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// This fraction of the memory may stay free. The kernel starts to reclaim memory at about a quarter of that.
const FREE_PARTS: u64 = 64;
const CHUNK_BYTES: usize = 16 << 20;
/// So many chunks in a row may leave the free memory as it was.
const MAX_FUTILE_CHUNKS: u32 = 32;
/// The size of a sparse file: reading it fills the page cache but needs no disk space.
const HOLES_BYTES: u64 = 4 << 40;

/// The sparse file whose pages fill the memory. It is already unlinked.
#[derive(Debug)]
pub(super) struct FullMemory {
    holes: File,
    position: u64,
    chunk: Vec<u8>,
}

impl FullMemory {
    pub(super) fn new(directory: &Path) -> io::Result<Self> {
        fs::create_dir_all(directory)?;
        let path = directory.join("holes");
        let holes = File::options().read(true).write(true).create(true).truncate(true).open(&path)?;
        holes.set_len(HOLES_BYTES)?;
        // The file exists as long as it is open.
        fs::remove_file(&path)?;
        Ok(Self { holes, position: 0, chunk: vec![0; CHUNK_BYTES] })
    }

    /// Reads the sparse file until little memory is free, or the system lets the page cache grow no further.
    pub(super) fn fill(&mut self) -> io::Result<()> {
        let (mut least_free, mut futile_chunks) = (u64::MAX, 0);
        loop {
            let info = fs::read_to_string("/proc/meminfo")?;
            let (free, total) = (kib(&info, "MemFree:")?, kib(&info, "MemTotal:")?);
            futile_chunks = if free < least_free { 0 } else { futile_chunks + 1 };
            least_free = least_free.min(free);
            if free < total / FREE_PARTS || futile_chunks > MAX_FUTILE_CHUNKS {
                return Ok(());
            }
            self.holes.read_exact_at(&mut self.chunk, self.position)?;
            self.position = (self.position + CHUNK_BYTES as u64) % HOLES_BYTES;
        }
    }
}

fn kib(meminfo: &str, name: &str) -> io::Result<u64> {
    let value = meminfo.lines().find_map(|line| line.strip_prefix(name));
    let number =
        value.and_then(|value| value.split_whitespace().next()).and_then(|number| number.parse().ok());
    number.ok_or_else(|| io::Error::other(format!("/proc/meminfo has no {name}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_meminfo_are_parsed() {
        let text = "MemTotal:       24683520 kB\nMemFree:          198764 kB\n";
        assert_eq!((kib(text, "MemTotal:").unwrap(), kib(text, "MemFree:").unwrap()), (24_683_520, 198_764));
        assert!(kib(text, "Dirty:").unwrap_err().to_string().contains("Dirty:"));
    }

    #[test]
    fn a_sparse_file_is_readable_and_unlinked() {
        let directory = tempfile::tempdir().unwrap();
        let memory = FullMemory::new(directory.path()).unwrap();
        let mut end = [1];
        memory.holes.read_exact_at(&mut end, HOLES_BYTES - 1).unwrap();
        assert_eq!((end, fs::read_dir(directory.path()).unwrap().count()), ([0], 0));
    }
}
