//! A small file that is overwritten in place, so that it needs no free space and no sync of its directory.
//!
//! It holds a CRC-32, a count, and that many numbers, each in 8 bytes. A crash may tear it, and then it says
//! nothing.

use std::io;
use std::sync::Arc;

use super::traits::{Disk, DiskFile, is_out_of_space};

const BLOCK_BYTES: u64 = 4096;

/// A list of numbers on disk. Writes must not overlap.
pub struct NoteFile(Arc<dyn DiskFile>);

impl NoteFile {
    /// Opens the file, or creates it.
    pub fn open(disk: &dyn Disk, name: &str) -> io::Result<Self> {
        match disk.open(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let file = disk.create(name, BLOCK_BYTES)?;
                disk.sync_dir().map(|()| Self(file))
            }
            opened => opened.map(Self),
        }
    }

    /// The numbers in a file; none if it is missing or torn.
    pub fn read(disk: &dyn Disk, name: &str) -> io::Result<Vec<u64>> {
        let file = match disk.open(name) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
            opened => opened?,
        };
        let mut bytes = vec![0; usize::try_from(file.len_bytes()?).map_err(io::Error::other)?];
        let count = file.read_at(&mut bytes, 0)?;
        Ok(decode(&bytes[..count]).unwrap_or_default())
    }

    /// Replaces the numbers, but doesn't sync. Without space for them it empties the file, so that the old
    /// ones never stay.
    pub fn write(&self, numbers: &[u64]) -> io::Result<()> {
        let body: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
        let head = [crc32fast::hash(&body).into(), numbers.len() as u64].map(u64::to_le_bytes);
        match self.0.write_at(&[head.as_flattened(), &body].concat(), 0) {
            Err(error) if is_out_of_space(&error) => self.0.set_len(0),
            written => written,
        }
    }

    /// Makes the last write durable.
    pub fn sync(&self) -> io::Result<()> {
        self.0.sync_data()
    }
}

fn decode(bytes: &[u8]) -> Option<Vec<u64>> {
    let ([checksum, count], rest) = bytes.as_chunks::<8>().0.split_first_chunk()?;
    let numbers = rest.get(..usize::try_from(u64::from_le_bytes(*count)).ok()?)?;
    let is_whole = u64::from(crc32fast::hash(numbers.as_flattened())) == u64::from_le_bytes(*checksum);
    is_whole.then(|| numbers.iter().copied().map(u64::from_le_bytes).collect())
}
