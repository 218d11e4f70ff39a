//! Temporary files for what does not fit into memory. The next start removes those that a crash leaves.

use std::io;
use std::sync::Arc;

use crate::disk::DiskFile;
use crate::error::ImportError;
use crate::format::segment::FileName;
use crate::import::ensure_room;
use crate::shared::WalShared;

const CHECKSUM_BYTES: usize = 4;
/// Room is made, and the disk is waited for, once for this many bytes.
const STEP_BYTES: u64 = 4 << 20;

/// A temporary file of blocks with checksums. Dropping it removes the file. All calls block on the disk.
pub struct Scratch {
    shared: Arc<WalShared>,
    name: String,
    file: Arc<dyn DiskFile>,
    end: u64,
}

impl Scratch {
    pub(crate) fn create(shared: &Arc<WalShared>) -> Result<Self, ImportError> {
        ensure_room(shared, STEP_BYTES)?;
        let name = FileName::Temporary(shared.allocate_segment_id()).to_string();
        let file = shared.disk.create(&name, 0)?;
        Ok(Self { shared: Arc::clone(shared), name, file, end: 0 })
    }

    /// The position of the next block.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.end
    }

    /// Adds a block.
    pub fn append(&mut self, block: &[u8]) -> Result<(), ImportError> {
        let checksum = crc32fast::hash(block).to_le_bytes();
        self.file.write_vectored_at(&[io::IoSlice::new(block), io::IoSlice::new(&checksum)], self.end)?;
        let before = self.end;
        self.end += (block.len() + CHECKSUM_BYTES) as u64;
        if self.end / STEP_BYTES > before / STEP_BYTES {
            // Otherwise a sync of the log might have to wait for gigabytes of this file.
            self.file.sync_data()?;
            ensure_room(&self.shared, STEP_BYTES)?;
        }
        Ok(())
    }

    /// Reads the block of `len` bytes at `position`, and moves that to the next block.
    pub fn read(&self, position: &mut u64, len: usize) -> Result<Vec<u8>, ImportError> {
        let mut block = vec![0; len + CHECKSUM_BYTES];
        let count = self.file.read_at(&mut block, *position)?;
        let checksum = block.split_off(len);
        if count != len + CHECKSUM_BYTES || checksum != crc32fast::hash(&block).to_le_bytes() {
            return Err(
                io::Error::new(io::ErrorKind::InvalidData, format!("{} is damaged", self.name)).into()
            );
        }
        *position += count as u64;
        Ok(block)
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if !self.shared.is_closed()
            && let Err(error) = self.shared.disk.remove(&self.name)
        {
            tracing::debug!(%error, self.name, "could not remove a temporary file; the next start removes it");
        }
    }
}
