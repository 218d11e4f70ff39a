//! Fills the next segment with zeros while callers wait for the syncs of short writes.
//!
//! The first write to an allocated block changes the file's extents, so its sync takes further trips to the
//! disk. A block that has been written before needs none. The zeros cost at most as many bytes as the short
//! writes, and a recycled file gets none.

use std::io;

use parking_lot::Mutex;

use crate::disk::DiskFile;
use crate::options::WalOptions;

/// Zeros are written in small pieces, so that no sync waits long behind them.
fn piece_bytes(options: &WalOptions) -> u64 {
    (options.writeback_bytes / 16).max(1)
}

/// The bytes of short synced writes that no piece of zeros has followed yet.
#[derive(Default)]
pub(crate) struct ShortWrites {
    bytes: u64,
}

impl ShortWrites {
    /// Counts a write that a sync follows. Returns whether another piece is due.
    pub(crate) fn count(&mut self, write_bytes: u64, options: &WalOptions) -> bool {
        let piece_bytes = piece_bytes(options);
        // A longer write takes more time than the trips for its extents.
        if write_bytes < piece_bytes / 2 {
            self.bytes += write_bytes;
        }
        let is_due = self.bytes >= piece_bytes;
        self.bytes %= piece_bytes;
        is_due
    }
}

/// Where the next zeros of a segment go; `None` if it must get none.
#[derive(Default)]
pub(crate) struct ZeroFill(Mutex<Option<u64>>);

impl ZeroFill {
    /// No block of the file has been written yet.
    pub(crate) fn allow(&self) {
        *self.0.lock() = Some(0);
    }

    /// Once this returns, no zeros can overwrite a frame.
    pub(crate) fn end(&self) {
        *self.0.lock() = None;
    }

    /// Writes the next piece, if the segment has room for it.
    pub(crate) fn write_piece(&self, file: &dyn DiskFile, options: &WalOptions) -> io::Result<()> {
        let (bytes, mut next) = (piece_bytes(options), self.0.lock());
        let Some(position) = next.filter(|position| position + bytes <= options.segment_bytes) else {
            return Ok(());
        };
        file.write_at(&vec![0; bytes as usize], position)?;
        *next = Some(position + bytes);
        drop(next);
        file.start_writeback(position, bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, FaultyDisk};

    fn options() -> WalOptions {
        WalOptions { segment_bytes: 250, writeback_bytes: 1600, ..WalOptions::default() }
    }

    #[test]
    fn as_many_zeros_are_due_as_short_writes_had_bytes() {
        let pieces = |write_bytes| {
            let mut writes = ShortWrites::default();
            (0..100).filter(|_| writes.count(write_bytes, &options())).count()
        };
        assert_eq!([1, 30, 49, 50, 5000].map(pieces), [1, 30, 49, 0, 0]);
    }

    #[test]
    fn zeros_go_only_into_an_unused_file_and_never_beyond_its_end() {
        let disk = FaultyDisk::new(1);
        let (file, fill) = (disk.create("a", 0).unwrap(), ZeroFill::default());
        let zeros_after = |pieces| {
            file.write_at(&[1; 250], 0).unwrap();
            (0..pieces).for_each(|_| fill.write_piece(&*file, &options()).unwrap());
            disk.contents("a").unwrap().iter().filter(|byte| **byte == 0).count()
        };
        assert_eq!(zeros_after(1), 0);
        fill.allow();
        assert_eq!(zeros_after(9), 200);
        fill.allow();
        assert_eq!(zeros_after(1), 100);
        fill.end();
        assert_eq!(zeros_after(1), 0);
    }
}
