//! The interface between the log and a file system.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

/// Holds a lock until it is dropped.
pub type DiskLock = Box<dyn Send + Sync>;

/// One directory.
pub trait Disk: Send + Sync + 'static {
    /// Creates a file with `len` bytes of preallocated zeros. Fails if the name exists.
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>>;

    /// Renames a file, replacing any file with the new name. Open files stay valid.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Removes a file. Open files stay readable.
    fn remove(&self, name: &str) -> io::Result<()>;

    /// The names of all files, in no particular order.
    fn list(&self) -> io::Result<Vec<String>>;

    /// Makes all changes of names durable.
    fn sync_dir(&self) -> io::Result<()>;

    /// Free bytes.
    fn free_bytes(&self) -> io::Result<u64>;

    /// Whether a write into an existing file may need new space, as on btrfs and ZFS.
    fn copies_on_write(&self) -> bool {
        false
    }

    /// Total size in bytes.
    fn total_bytes(&self) -> io::Result<u64>;

    /// The free bytes that only root may use. [`Self::total_bytes`] includes them, but `df` leaves them out of
    /// its share.
    fn reserved_bytes(&self) -> io::Result<u64> {
        Ok(0)
    }

    /// How many more files the file system takes. `None` if it has no fixed number, or doesn't tell.
    fn free_inodes(&self) -> Option<u64> {
        None
    }

    /// Takes an exclusive lock on the file `name`, which is created if missing. Fails with
    /// [`io::ErrorKind::WouldBlock`] if the lock is held.
    fn lock(&self, name: &str) -> io::Result<DiskLock>;
}

/// One open file. All methods may be called concurrently.
pub trait DiskFile: Send + Sync {
    /// Writes all slices, one after the other, at `position`.
    fn write_vectored_at(&self, slices: &[io::IoSlice<'_>], position: u64) -> io::Result<()>;

    /// Writes all of `bytes` at `position`.
    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.write_vectored_at(&[io::IoSlice::new(bytes)], position)
    }

    /// Reads up to `buffer.len()` bytes; fewer only at the end of the file.
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize>;

    /// Reads `len` bytes into new memory; fewer only at the end of the file. Real files avoid filling the
    /// memory with zeros first, and may read past the page cache.
    fn read_new(&self, len: usize, position: u64) -> io::Result<Bytes> {
        let mut buffer = vec![0; len];
        let count = self.read_at(&mut buffer, position)?;
        buffer.truncate(count);
        Ok(buffer.into())
    }

    /// Like [`DiskFile::read_new`], but replaces the contents of `buffer`. Returns where the bytes are in it.
    fn read_into(&self, buffer: &mut Vec<u8>, len: usize, position: u64) -> io::Result<Range<usize>> {
        buffer.clear();
        buffer.extend_from_slice(&self.read_new(len, position)?);
        Ok(0..buffer.len())
    }

    /// Whether a read of the range needs no disk. False if the system doesn't tell.
    fn is_cached(&self, _position: u64, _len: u64) -> bool {
        false
    }

    /// Returns once everything written before the call is durable.
    fn sync_data(&self) -> io::Result<()>;

    /// Asks the system to write the range soon. Only a hint.
    fn start_writeback(&self, position: u64, len: u64) -> io::Result<()>;

    /// Whether pages of the range still wait for the disk, so that they can't leave the cache. False if the
    /// system doesn't tell. Says nothing about durability.
    fn is_writing_back(&self, _position: u64, _len: u64) -> bool {
        false
    }

    /// Announces that the range will be read soon. Only a hint.
    fn will_read(&self, _position: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }

    /// Announces many small reads within the range, which only the cache can serve together. Only a hint.
    fn will_read_parts(&self, position: u64, len: u64) -> io::Result<()> {
        self.will_read(position, len)
    }

    /// Asks the system to drop the file's clean pages before `end` from its cache. Only a hint.
    fn drop_cached(&self, end: u64) -> io::Result<()>;

    /// The size of the file.
    fn len_bytes(&self) -> io::Result<u64>;

    /// Truncates the file or extends it with zeros, without preallocation.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Allocates blocks for the first `len` bytes, so that writing there cannot run out of space.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// No writes follow for now: the file may be closed between uses, and is reopened as `name`. Everything
    /// that has to be durable must have been synced.
    fn close_when_idle(&self, _name: &str) {}

    /// Keeps the file open from now on, so that it can be read after its name is gone.
    fn keep_open(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether a resource is exhausted that may be available again later (disk space or open files). Other errors
/// mean that the disk is broken.
#[must_use]
pub fn is_out_of_space(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
        || is_out_of_files(error)
}

/// Whether this process or the system has too many files open.
#[must_use]
pub fn is_out_of_files(error: &io::Error) -> bool {
    matches!(
        rustix::io::Errno::from_io_error(error),
        Some(rustix::io::Errno::MFILE | rustix::io::Errno::NFILE)
    )
}

/// Whether a read has failed because the system can't deliver the bytes. That may pass, so it proves no
/// damage.
pub fn is_unreadable(error: &io::Error) -> bool {
    error.raw_os_error().is_some() && !is_out_of_files(error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exhausted_resources_are_no_disk_failure() {
        let is_full = |kind: io::ErrorKind| is_out_of_space(&kind.into());
        assert!(is_full(io::ErrorKind::StorageFull) && is_full(io::ErrorKind::QuotaExceeded));
        assert!(!is_full(io::ErrorKind::Other) && !is_full(io::ErrorKind::PermissionDenied));
        let of_files = [rustix::io::Errno::MFILE, rustix::io::Errno::NFILE].map(io::Error::from);
        assert!(of_files.iter().all(|error| is_out_of_space(error) && is_out_of_files(error)));
        assert!(!is_out_of_files(&io::ErrorKind::StorageFull.into()));
        assert!(!is_out_of_space(&rustix::io::Errno::IO.into()));
    }
}
