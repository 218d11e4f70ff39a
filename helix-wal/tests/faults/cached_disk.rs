//! A disk with a model of the page cache, which counts what would reach the device.

use std::collections::HashSet;
use std::io::{self, IoSlice};
use std::ops::Range;

use helix_wal::disk::{DiskFile, DiskLock};

use super::*;

const PAGE_BYTES: u64 = 4096;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Traffic {
    pub(crate) requests: u64,
    pub(crate) read_bytes: u64,
    pub(crate) written_bytes: u64,
}

#[derive(Default)]
struct Cache {
    /// File and page.
    pages: HashSet<(usize, u64)>,
    files: usize,
    traffic: Traffic,
}

#[derive(Clone)]
pub(crate) struct CachedDisk {
    disk: FaultyDisk,
    cache: Arc<Mutex<Cache>>,
}

impl CachedDisk {
    pub(crate) fn new() -> Self {
        Self { disk: FaultyDisk::new(1), cache: Arc::default() }
    }

    /// The traffic since the last call.
    pub(crate) fn take_traffic(&self) -> Traffic {
        std::mem::take(&mut self.cache.lock().unwrap().traffic)
    }

    pub(crate) fn cached_bytes(&self) -> u64 {
        self.cache.lock().unwrap().pages.len() as u64 * PAGE_BYTES
    }

    pub(crate) fn empty_cache(&self) {
        self.cache.lock().unwrap().pages.clear();
    }

    fn cached(&self, file: Arc<dyn DiskFile>) -> Arc<dyn DiskFile> {
        let mut cache = self.cache.lock().unwrap();
        cache.files += 1;
        Arc::new(CachedFile { file, number: cache.files, cache: Arc::clone(&self.cache) })
    }
}

impl Disk for CachedDisk {
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.cached(self.disk.create(name, len)?))
    }
    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.cached(self.disk.open(name)?))
    }
    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.disk.rename(from, to)
    }
    fn remove(&self, name: &str) -> io::Result<()> {
        self.disk.remove(name)
    }
    fn list(&self) -> io::Result<Vec<String>> {
        self.disk.list()
    }
    fn sync_dir(&self) -> io::Result<()> {
        self.disk.sync_dir()
    }
    fn free_bytes(&self) -> io::Result<u64> {
        self.disk.free_bytes()
    }
    fn total_bytes(&self) -> io::Result<u64> {
        self.disk.total_bytes()
    }
    fn lock(&self, name: &str) -> io::Result<DiskLock> {
        self.disk.lock(name)
    }
}

struct CachedFile {
    file: Arc<dyn DiskFile>,
    number: usize,
    cache: Arc<Mutex<Cache>>,
}

fn pages(position: u64, len: u64) -> Range<u64> {
    position / PAGE_BYTES..(position + len).div_ceil(PAGE_BYTES)
}

impl DiskFile for CachedFile {
    fn write_vectored_at(&self, slices: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        let len = slices.iter().map(|slice| slice.len() as u64).sum();
        let mut cache = self.cache.lock().unwrap();
        cache.traffic.written_bytes += len;
        cache.pages.extend(pages(position, len).map(|page| (self.number, page)));
        self.file.write_vectored_at(slices, position)
    }
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        self.will_read(position, buffer.len() as u64)?;
        self.file.read_at(buffer, position)
    }
    /// Each stretch of missing pages is a request.
    fn will_read(&self, position: u64, len: u64) -> io::Result<()> {
        let (mut cache, mut was_missing) = (self.cache.lock().unwrap(), false);
        for page in pages(position, len) {
            let is_missing = cache.pages.insert((self.number, page));
            cache.traffic.requests += u64::from(is_missing && !was_missing);
            cache.traffic.read_bytes += u64::from(is_missing) * PAGE_BYTES;
            was_missing = is_missing;
        }
        Ok(())
    }
    fn drop_cached(&self, end: u64) -> io::Result<()> {
        self.cache
            .lock()
            .unwrap()
            .pages
            .retain(|(file, page)| *file != self.number || *page >= end / PAGE_BYTES);
        Ok(())
    }
    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }
    fn start_writeback(&self, position: u64, len: u64) -> io::Result<()> {
        self.file.start_writeback(position, len)
    }
    fn len_bytes(&self) -> io::Result<u64> {
        self.file.len_bytes()
    }
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }
    fn allocate(&self, len: u64) -> io::Result<()> {
        self.file.allocate(len)
    }
}
