//! A disk that tells a [`DiskMeter`] of each operation.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use helix_wal::disk::{Disk, DiskFile, DiskLock, is_unreadable};

use super::disk_meter::{DiskMeter, Operation};

/// A directory or a file.
pub(super) struct Metered<T: ?Sized> {
    pub(super) inner: Arc<T>,
    pub(super) meter: Arc<DiskMeter>,
}

impl<T: ?Sized> Metered<T> {
    fn timed<R>(
        &self,
        operation: Operation,
        bytes: usize,
        work: impl FnOnce(&T) -> io::Result<R>,
    ) -> io::Result<R> {
        if self.meter.is_closed() {
            return Err(rustix::io::Errno::IO.into());
        }
        let _pending = self.meter.begin(operation, bytes);
        work(&self.inner)
    }

    /// Tries twice, because one error is no reason to move leaderships.
    fn read<R>(&self, bytes: usize, mut read: impl FnMut(&T) -> io::Result<R>) -> io::Result<R> {
        let mut attempt = || self.timed(Operation::Read, bytes, &mut read);
        let result = attempt().or_else(|error| if is_unreadable(&error) { attempt() } else { Err(error) });
        if result.as_ref().is_err_and(is_unreadable) {
            self.meter.note_failed_read();
        }
        result
    }

    fn file(&self, inner: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        Arc::new(Metered { inner, meter: Arc::clone(&self.meter) })
    }
}

impl Disk for Metered<dyn Disk> {
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.timed(Operation::Other, 0, |it| it.create(name, len))?))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.file(self.timed(Operation::Other, 0, |it| it.open(name))?))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.timed(Operation::Other, 0, |it| it.rename(from, to))
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.timed(Operation::Other, 0, |it| it.remove(name))
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.inner.list()
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.timed(Operation::Other, 0, |it| it.sync_dir())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.inner.free_bytes()
    }

    fn copies_on_write(&self) -> bool {
        self.inner.copies_on_write()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        self.inner.total_bytes()
    }

    fn reserved_bytes(&self) -> io::Result<u64> {
        self.inner.reserved_bytes()
    }

    fn free_inodes(&self) -> Option<u64> {
        self.inner.free_inodes()
    }

    fn lock(&self, name: &str) -> io::Result<DiskLock> {
        self.inner.lock(name)
    }
}

impl DiskFile for Metered<dyn DiskFile> {
    fn write_vectored_at(&self, slices: &[io::IoSlice<'_>], position: u64) -> io::Result<()> {
        let bytes = slices.iter().map(|slice| slice.len()).sum();
        self.timed(Operation::Write, bytes, |it| it.write_vectored_at(slices, position))
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.timed(Operation::Write, bytes.len(), |it| it.write_at(bytes, position))
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.read(buffer.len(), |it| it.read_at(buffer, position))
    }

    fn read_new(&self, len: usize, position: u64) -> io::Result<Bytes> {
        self.read(len, |it| it.read_new(len, position))
    }

    fn read_into(&self, buffer: &mut Vec<u8>, len: usize, position: u64) -> io::Result<Range<usize>> {
        self.read(len, |it| it.read_into(buffer, len, position))
    }

    fn is_cached(&self, position: u64, len: u64) -> bool {
        self.inner.is_cached(position, len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.timed(Operation::Sync, 0, |it| it.sync_data())
    }

    fn start_writeback(&self, position: u64, len: u64) -> io::Result<()> {
        self.timed(Operation::Other, 0, |it| it.start_writeback(position, len))
    }

    fn is_writing_back(&self, position: u64, len: u64) -> bool {
        self.inner.is_writing_back(position, len)
    }

    fn will_read(&self, position: u64, len: u64) -> io::Result<()> {
        self.inner.will_read(position, len)
    }

    fn will_read_parts(&self, position: u64, len: u64) -> io::Result<()> {
        self.inner.will_read_parts(position, len)
    }

    fn drop_cached(&self, end: u64) -> io::Result<()> {
        self.inner.drop_cached(end)
    }

    fn len_bytes(&self) -> io::Result<u64> {
        self.inner.len_bytes()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.timed(Operation::Other, 0, |it| it.set_len(len))
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        self.timed(Operation::Other, 0, |it| it.allocate(len))
    }

    fn close_when_idle(&self, name: &str) {
        self.inner.close_when_idle(name);
    }

    fn keep_open(&self) -> io::Result<()> {
        self.inner.keep_open()
    }
}
