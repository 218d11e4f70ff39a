//! Reuses the memory of large reads. For new memory, the kernel has to provide and clear each page.

use std::io;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use parking_lot::Mutex;

use crate::disk::DiskFile;

/// Direct reads need whole blocks in aligned memory.
const ALIGNMENT_BYTES: usize = 12 << 10;
/// Each doubling of the size has this many sizes of buffers.
const SIZES_PER_DOUBLING: usize = 4;

pub(crate) struct Buffers {
    max_bytes: usize,
    /// All are empty, so a reader can see only what it has read itself. The last one was returned last.
    free: Mutex<Vec<Vec<u8>>>,
}

/// Returns to its pool when the last slice of it is dropped.
struct Buffer {
    memory: Vec<u8>,
    pool: Weak<Buffers>,
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.memory
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        if let Some(pool) = self.pool.upgrade() {
            pool.put(std::mem::take(&mut self.memory));
        }
    }
}

impl Buffers {
    pub(crate) fn new(max_bytes: u64) -> Arc<Self> {
        Arc::new(Self { max_bytes: usize::try_from(max_bytes).unwrap_or(usize::MAX), free: Mutex::default() })
    }

    /// Like [`DiskFile::read_new`].
    pub(crate) fn read(
        self: &Arc<Self>,
        file: &dyn DiskFile,
        len: usize,
        position: u64,
    ) -> io::Result<Bytes> {
        let mut buffer = Buffer { memory: self.take(len), pool: Arc::downgrade(self) };
        let read = file.read_into(&mut buffer.memory, len, position)?;
        Ok(Bytes::from_owner(buffer).slice(read))
    }

    pub(crate) fn clear(&self) {
        self.free.lock().clear();
    }

    fn take(&self, len: usize) -> Vec<u8> {
        let step = len.next_power_of_two().div_ceil(2 * SIZES_PER_DOUBLING);
        let (capacity, mut free) = (len.next_multiple_of(step) + ALIGNMENT_BYTES, self.free.lock());
        let found = free.iter().rposition(|it| it.capacity() == capacity);
        found.map_or_else(|| Vec::with_capacity(capacity), |at| free.remove(at))
    }

    fn put(&self, mut memory: Vec<u8>) {
        memory.clear();
        let mut free = self.free.lock();
        free.push(memory);
        let mut bytes: usize = free.iter().map(Vec::capacity).sum();
        while bytes > self.max_bytes {
            bytes -= free.remove(0).capacity();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::{Disk, RealDisk};

    const LEN: usize = 200_000;

    #[test]
    fn a_reused_buffer_shows_nothing_of_an_earlier_read() {
        let (directory, buffers) = (tempfile::tempdir().unwrap(), Buffers::new(2 * LEN as u64));
        let disk = RealDisk::new(directory.path()).unwrap();
        let mut held = Vec::new();
        for (byte, len) in (1_u8..).zip([LEN, 5, LEN, 1, LEN, 4097, LEN, LEN].repeat(2)) {
            let file = disk.create(&byte.to_string(), 0).unwrap();
            file.write_at(&vec![byte; 7 + len], 0).unwrap();
            if byte > 8 {
                // It is then read directly.
                file.sync_data().and_then(|()| file.drop_cached(u64::MAX)).unwrap();
                file.close_when_idle(&byte.to_string());
            }
            let read = buffers.read(&*file, LEN, 7).unwrap();
            assert!(read == vec![byte; len] && buffers.free.lock().is_empty(), "read {byte}");
            held.extend((byte % 8 == 7).then(|| read.slice(..2)));
        }
        assert_eq!(held.concat(), [7, 7, 15, 15]);
        drop(held);
        assert_eq!(buffers.free.lock().len(), 1, "two would exceed the limit");
    }
}
