//! A directory that is only read. Changes stay in memory, so a log can be recovered without touching its
//! disk.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::fs::{FlockOperation, flock};

use super::traits::{Disk, DiskFile, DiskLock};

const PAGE_BYTES: usize = 4096;

/// A directory whose files never change. Pages that the disk fails to read are zeros, so they count as
/// damage.
pub struct ReadOnlyDisk {
    root: PathBuf,
    takes_lock: bool,
    files: Mutex<BTreeMap<String, Arc<ShadowFile>>>,
}

impl ReadOnlyDisk {
    /// Lists the files of an existing directory.
    pub fn new(root: impl AsRef<Path>) -> io::Result<Self> {
        let mut files = BTreeMap::new();
        for entry in fs::read_dir(&root)? {
            let entry = entry?;
            let about = fs::metadata(entry.path()).ok().filter(fs::Metadata::is_file);
            if let (Some(about), Ok(name)) = (about, entry.file_name().into_string()) {
                files.insert(name, ShadowFile::new(Some(entry.path()), about.len()));
            }
        }
        Ok(Self { root: root.as_ref().to_owned(), takes_lock: true, files: Mutex::new(files) })
    }

    /// Also reads a directory that a process is writing. Its latest changes may be missing, or look like
    /// damage.
    #[must_use]
    pub fn without_lock(self) -> Self {
        Self { takes_lock: false, ..self }
    }
}

impl Disk for ReadOnlyDisk {
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let (mut files, file) = (self.files.lock(), ShadowFile::new(None, len));
        if files.contains_key(name) {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        files.insert(name.to_owned(), Arc::clone(&file));
        Ok(file)
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(self.files.lock().get(name).cloned().ok_or(io::ErrorKind::NotFound)?)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files.lock();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.files.lock().remove(name).map(drop).ok_or_else(|| io::ErrorKind::NotFound.into())
    }

    fn list(&self) -> io::Result<Vec<String>> {
        Ok(self.files.lock().keys().cloned().collect())
    }

    fn sync_dir(&self) -> io::Result<()> {
        Ok(())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        self.total_bytes()
    }

    fn total_bytes(&self) -> io::Result<u64> {
        Ok(1 << 50)
    }

    /// Readers share the lock, but not with a process that writes.
    fn lock(&self, name: &str) -> io::Result<DiskLock> {
        match File::open(self.root.join(name)) {
            _ if !self.takes_lock => Ok(Box::new(())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Box::new(())),
            file => {
                let file = file?;
                flock(&file, FlockOperation::NonBlockingLockShared)?;
                Ok(Box::new(file))
            }
        }
    }
}

/// A stored file, with the changes to it.
struct ShadowFile {
    /// `None` for a new file. The file is opened for each read, because a log has thousands.
    path: Option<PathBuf>,
    changes: Mutex<Changes>,
}

struct Changes {
    len: u64,
    /// The stored bytes count up to here.
    stored_len: u64,
    /// By position.
    pages: BTreeMap<u64, Vec<u8>>,
}

impl ShadowFile {
    fn new(path: Option<PathBuf>, len: u64) -> Arc<Self> {
        let stored_len = if path.is_some() { len } else { 0 };
        Arc::new(Self { path, changes: Mutex::new(Changes { len, stored_len, pages: BTreeMap::new() }) })
    }

    /// Fills the whole buffer, with zeros where nothing is stored.
    fn read(&self, changes: &Changes, buffer: &mut [u8], position: u64) -> io::Result<()> {
        buffer.fill(0);
        let stored = changes.stored_len.saturating_sub(position).min(buffer.len() as u64) as usize;
        if let Some(path) = self.path.as_ref().filter(|_| stored > 0) {
            read_what_is_readable(&File::open(path)?, &mut buffer[..stored], position);
        }
        let end = position + buffer.len() as u64;
        for (&start, page) in changes.pages.range(page_of(position)..end) {
            let (from, to) = (start.max(position), end.min(start + PAGE_BYTES as u64));
            buffer[(from - position) as usize..(to - position) as usize]
                .copy_from_slice(&page[(from - start) as usize..(to - start) as usize]);
        }
        Ok(())
    }

    fn write(&self, changes: &mut Changes, mut bytes: &[u8], mut position: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            let (start, mut page) = (page_of(position), vec![0; PAGE_BYTES]);
            let at = (position - start) as usize;
            let (part, rest) = bytes.split_at(bytes.len().min(PAGE_BYTES - at));
            self.read(changes, &mut page, start)?;
            // Recovery writes all unsynced bytes again, which must not fill the memory.
            if page[at..at + part.len()] != *part {
                page[at..at + part.len()].copy_from_slice(part);
                changes.pages.insert(start, page);
            }
            (bytes, position) = (rest, position + part.len() as u64);
            changes.len = changes.len.max(position);
        }
        Ok(())
    }
}

const fn page_of(position: u64) -> u64 {
    position - position % PAGE_BYTES as u64
}

fn read_what_is_readable(file: &File, buffer: &mut [u8], position: u64) {
    if file.read_exact_at(buffer, position).is_ok() {
        return;
    }
    let (first, rest) =
        buffer.split_at_mut(buffer.len().min(PAGE_BYTES - (position - page_of(position)) as usize));
    let mut position = position;
    for page in [first].into_iter().chain(rest.chunks_mut(PAGE_BYTES)) {
        if file.read_exact_at(page, position).is_err() {
            page.fill(0);
        }
        position += page.len() as u64;
    }
}

impl DiskFile for ShadowFile {
    fn write_vectored_at(&self, slices: &[io::IoSlice<'_>], mut position: u64) -> io::Result<()> {
        let changes = &mut self.changes.lock();
        for slice in slices {
            self.write(changes, slice, position)?;
            position += slice.len() as u64;
        }
        Ok(())
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let changes = self.changes.lock();
        let count = changes.len.saturating_sub(position).min(buffer.len() as u64) as usize;
        self.read(&changes, &mut buffer[..count], position).map(|()| count)
    }

    fn sync_data(&self) -> io::Result<()> {
        Ok(())
    }

    fn start_writeback(&self, _position: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }

    fn drop_cached(&self, _end: u64) -> io::Result<()> {
        Ok(())
    }

    fn len_bytes(&self) -> io::Result<u64> {
        Ok(self.changes.lock().len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let changes = &mut *self.changes.lock();
        (changes.len, changes.stored_len) = (len, changes.stored_len.min(len));
        changes.pages.retain(|start, _| *start < len);
        if let Some(page) = changes.pages.get_mut(&page_of(len)) {
            page[(len - page_of(len)) as usize..].fill(0);
        }
        Ok(())
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let changes = &mut *self.changes.lock();
        changes.len = changes.len.max(len);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_file_behaves_like_a_vector_and_stays_unchanged(
            steps in prop::collection::vec((0..20_000_usize, prop::option::of((0..9000_usize, any::<u8>()))), 0..8),
        ) {
            let (directory, stored) = (tempfile::tempdir().unwrap(), Vec::from_iter((0..=250).cycle().take(10_000)));
            fs::write(directory.path().join("a"), &stored).unwrap();
            let disk = ReadOnlyDisk::new(directory.path()).unwrap();
            disk.rename("a", "b").unwrap();
            let (file, mut model) = (disk.open("b").unwrap(), stored.clone());
            for (position, write) in steps {
                match write.filter(|(count, _)| *count > 0) {
                    Some((count, byte)) => {
                        file.write_at(&vec![byte; count], position as u64).unwrap();
                        model.resize(model.len().max(position + count), 0);
                        model[position..position + count].fill(byte);
                    }
                    None => {
                        file.set_len(position as u64).unwrap();
                        model.resize(position, 0);
                    }
                }
                prop_assert_eq!(file.read_new(40_000, 7).unwrap(), model.get(7..).unwrap_or_default());
            }
            prop_assert_eq!(fs::read(directory.path().join("a")).unwrap(), stored);
        }
    }
}
