//! Fills the next segment with zeros while the writer waits for many short syncs.
//!
//! The first write to an allocated block changes the file's extents, so its sync needs further trips to the
//! disk. A block that has been written before needs none. The zeros cost as many bytes as the short writes.

use std::io;

use parking_lot::Mutex;

use crate::disk::DiskFile;

/// A longer write hides the trips for its extents.
const SHORT_WRITE_BYTES: u64 = 256 << 10;
/// Zeros are written in pieces, so that no sync waits long behind them.
const PIECE_BYTES: usize = 512 << 10;

/// The bytes of short synced writes for which no zeros have been ordered yet.
#[derive(Default)]
pub(super) struct ShortWrites {
    bytes: u64,
}

impl ShortWrites {
    /// Counts a write that waits for a sync. Returns whether another piece of zeros is due.
    pub(super) fn count(&mut self, bytes: u64) -> bool {
        if bytes < SHORT_WRITE_BYTES {
            self.bytes += bytes;
        }
        let is_due = self.bytes >= PIECE_BYTES as u64;
        self.bytes %= PIECE_BYTES as u64;
        is_due
    }
}

/// Where the next zeros of a segment go; `None` if it must get none.
#[derive(Default)]
pub(crate) struct ZeroFill(Mutex<Option<u64>>);

impl ZeroFill {
    /// The file is new.
    pub(crate) fn allow(&self) {
        *self.0.lock() = Some(0);
    }

    /// Once this returns, no zeros can overwrite a frame.
    pub(crate) fn end(&self) {
        *self.0.lock() = None;
    }

    /// Writes the next piece, if it lies within `file_bytes`.
    pub(crate) fn write_piece(&self, file: &dyn DiskFile, file_bytes: u64) -> io::Result<()> {
        static ZEROS: [u8; PIECE_BYTES] = [0; PIECE_BYTES];
        let mut next = self.0.lock();
        let Some(position) = next.filter(|position| position + PIECE_BYTES as u64 <= file_bytes) else {
            return Ok(());
        };
        file.write_at(&ZEROS, position)?;
        *next = Some(position + PIECE_BYTES as u64);
        drop(next);
        file.start_writeback(position, PIECE_BYTES as u64)
    }
}
