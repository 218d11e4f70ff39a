//! The file system of the operating system.

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use rustix::fs::{Advice, FallocateFlags, FlockOperation, OFlags};

use super::direct::{CachedPages, DirectFile, DirectReads, append_from};
use super::directory::Directory;
use super::open_files::{FileHandle, OpenFile, OpenFiles, open, read_no_further};
use super::traits::{Disk, DiskFile, DiskLock};

/// Limit of slices per `pwritev` call.
const SLICES_PER_CALL: usize = 1024;
/// The kernel loads no more of an announced range than the disk takes in one request, and few take less.
const ANNOUNCED_BYTES: u64 = 256 << 10;
/// Default limit of open idle files.
const MAX_IDLE_FILES: usize = 64;

/// A directory of the file system.
#[derive(Debug)]
pub struct RealDisk {
    root: PathBuf,
    directory: Arc<Directory>,
    open_files: Arc<OpenFiles>,
    direct_reads: Arc<DirectReads>,
}

impl RealDisk {
    /// Uses the directory `root` and creates it if missing. New directory names are durable when this
    /// returns.
    pub fn new(root: impl AsRef<Path>) -> io::Result<Self> {
        Self::with_idle_files(root, MAX_IDLE_FILES)
    }

    /// Like [`RealDisk::new`], with a limit for open idle files, see [`DiskFile::close_when_idle`].
    pub fn with_idle_files(root: impl AsRef<Path>, max_idle_files: usize) -> io::Result<Self> {
        let root = root.as_ref();
        Ok(Self::of(root.to_path_buf(), Directory::at(root)?, OpenFiles::new(max_idle_files)))
    }

    /// A subdirectory. Both directories share the limit of open idle files.
    pub fn subdirectory(&self, name: &str) -> io::Result<Self> {
        Ok(Self::of(self.root.join(name), self.directory.subdirectory(name)?, Arc::clone(&self.open_files)))
    }

    fn of(root: PathBuf, directory: Directory, open_files: Arc<OpenFiles>) -> Self {
        Self { root, directory: Arc::new(directory), open_files, direct_reads: Arc::default() }
    }

    /// The path at which the directory was opened.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    fn file(&self, file: File) -> RealFile {
        RealFile {
            handle: FileHandle::new(&self.open_files, file),
            directory: Arc::clone(&self.directory),
            direct_reads: Arc::clone(&self.direct_reads),
        }
    }
}

impl Disk for RealDisk {
    fn create(&self, name: &str, len: u64) -> io::Result<Arc<dyn DiskFile>> {
        let create = || self.directory.open(name, OFlags::RDWR | OFlags::CREATE | OFlags::EXCL);
        let file = self.open_files.open(create)?;
        read_no_further(&file);
        let file = self.file(file);
        if let Err(error) = file.allocate(len) {
            // An incomplete file would only take up space, which is short.
            self.remove(name)?;
            return Err(error);
        }
        Ok(Arc::new(file))
    }

    fn open(&self, name: &str) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(self.file(self.open_files.open(|| open(&self.directory, name))?)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.directory.rename(from, to)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        self.directory.remove(name)
    }

    fn list(&self) -> io::Result<Vec<String>> {
        self.open_files.open(|| self.directory.list())
    }

    fn sync_dir(&self) -> io::Result<()> {
        self.directory.0.sync_all()
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let numbers = rustix::fs::fstatvfs(&self.directory.0)?;
        Ok(numbers.f_bavail.saturating_mul(numbers.f_frsize))
    }

    #[cfg(target_os = "linux")]
    fn copies_on_write(&self) -> bool {
        /// The magic numbers (`statfs(2)`) of btrfs, ZFS and bcachefs.
        const COPYING: [u32; 3] = [0x9123_683E, 0x2FC1_2FC1, 0xCA45_1A4E];
        rustix::fs::fstatfs(&self.directory.0).is_ok_and(|about| COPYING.contains(&(about.f_type as u32)))
    }

    fn total_bytes(&self) -> io::Result<u64> {
        let numbers = rustix::fs::fstatvfs(&self.directory.0)?;
        Ok(numbers.f_blocks.saturating_mul(numbers.f_frsize))
    }

    fn reserved_bytes(&self) -> io::Result<u64> {
        let numbers = rustix::fs::fstatvfs(&self.directory.0)?;
        Ok(numbers.f_bfree.saturating_sub(numbers.f_bavail).saturating_mul(numbers.f_frsize))
    }

    fn free_inodes(&self) -> Option<u64> {
        let numbers = rustix::fs::fstatvfs(&self.directory.0).ok()?;
        (numbers.f_files > 0).then_some(numbers.f_favail)
    }

    fn lock(&self, name: &str) -> io::Result<DiskLock> {
        let file = self.open_files.open(|| self.directory.open(name, OFlags::RDWR | OFlags::CREATE))?;
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        Ok(Box::new(file))
    }
}

#[derive(Debug)]
struct RealFile {
    handle: Arc<FileHandle>,
    directory: Arc<Directory>,
    direct_reads: Arc<DirectReads>,
}

impl RealFile {
    /// The file for a direct read of this range, if it suits one. Never while the file is written: the writer
    /// would wait for the read to end.
    fn direct<'a>(&self, file: &'a OpenFile, position: u64, len: u64) -> Option<&'a DirectFile> {
        if self.handle.is_idle() { self.direct_reads.suit(file, position, len) } else { None }
    }
}

impl DiskFile for RealFile {
    fn write_vectored_at(&self, slices: &[io::IoSlice<'_>], position: u64) -> io::Result<()> {
        let file = self.handle.keep()?;
        let mut position = position;
        for part in slices.chunks(SLICES_PER_CALL) {
            position = write_part(&file, part, position)?;
        }
        Ok(())
    }

    fn write_at(&self, bytes: &[u8], position: u64) -> io::Result<()> {
        self.handle.keep()?.write_all_at(bytes, position)
    }

    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let file = self.handle.get()?;
        let mut done = 0;
        while done < buffer.len() {
            match file.read_at(&mut buffer[done..], position + done as u64) {
                Ok(0) => break,
                Ok(count) => done += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(done)
    }

    fn read_new(&self, len: usize, position: u64) -> io::Result<Bytes> {
        let mut buffer = Vec::new();
        let read = self.read_into(&mut buffer, len, position)?;
        Ok(Bytes::from(buffer).slice(read))
    }

    fn read_into(&self, buffer: &mut Vec<u8>, len: usize, position: u64) -> io::Result<Range<usize>> {
        let file = self.handle.get()?;
        if let Some(direct) = self.direct(&file, position, len as u64)
            && let Some(read) = self.direct_reads.read(direct, buffer, position, len)
        {
            return Ok(read);
        }
        buffer.clear();
        buffer.reserve_exact(len);
        while buffer.len() < len
            && append_from(&file, buffer, len - buffer.len(), position + buffer.len() as u64)? > 0
        {}
        Ok(0..buffer.len())
    }

    fn is_cached(&self, position: u64, len: u64) -> bool {
        self.handle.get().is_ok_and(|file| match CachedPages::of(&file, position, len) {
            Some(pages) => pages.cached * rustix::param::page_size() as u64 >= len,
            None => reads_without_waiting(&file, position + len / 2),
        })
    }

    fn sync_data(&self) -> io::Result<()> {
        self.handle.get()?.sync_data()
    }

    fn start_writeback(&self, position: u64, len: u64) -> io::Result<()> {
        start_writeback(&*self.handle.get()?, position, len)
    }

    fn is_writing_back(&self, position: u64, len: u64) -> bool {
        let pages = self.handle.get().ok().and_then(|file| CachedPages::of(&file, position, len));
        pages.is_some_and(|pages| !pages.are_clean())
    }

    fn will_read(&self, position: u64, len: u64) -> io::Result<()> {
        let file = self.handle.get()?;
        if self.direct(&file, position, len).is_some() {
            return Ok(());
        }
        self.will_read_parts(position, len)
    }

    fn will_read_parts(&self, position: u64, len: u64) -> io::Result<()> {
        let (file, end) = (self.handle.get()?, position + len);
        for from in (position..end).step_by(ANNOUNCED_BYTES as usize) {
            rustix::fs::fadvise(
                &file,
                from,
                NonZeroU64::new(ANNOUNCED_BYTES.min(end - from)),
                Advice::WillNeed,
            )?;
        }
        Ok(())
    }

    fn drop_cached(&self, end: u64) -> io::Result<()> {
        // The kernel takes a length of zero as everything.
        let len = NonZeroU64::new(end).filter(|end| *end < NonZeroU64::MAX);
        Ok(rustix::fs::fadvise(&self.handle.get()?, 0, len, Advice::DontNeed)?)
    }

    fn len_bytes(&self) -> io::Result<u64> {
        Ok(self.handle.get()?.metadata()?.len())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.handle.keep()?.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        if len == 0 {
            return Ok(());
        }
        let file = self.handle.keep()?;
        match rustix::fs::fallocate(&file, FallocateFlags::empty(), 0, len) {
            Err(rustix::io::Errno::OPNOTSUPP | rustix::io::Errno::NOSYS) => {
                let now = file.metadata()?.len();
                if now < len { file.set_len(len) } else { Ok(()) }
            }
            other => Ok(other?),
        }
    }

    fn close_when_idle(&self, name: &str) {
        self.handle.close_when_idle(Arc::clone(&self.directory), name.to_owned());
    }

    fn keep_open(&self) -> io::Result<()> {
        self.handle.keep().map(drop)
    }
}

#[cfg(target_os = "linux")]
fn reads_without_waiting(file: &File, position: u64) -> bool {
    rustix::io::preadv2(
        file,
        &mut [io::IoSliceMut::new(&mut [0])],
        position,
        rustix::io::ReadWriteFlags::NOWAIT,
    )
    .is_ok()
}

#[cfg(not(target_os = "linux"))]
fn reads_without_waiting(_file: &File, _position: u64) -> bool {
    false
}

/// Writes at most [`SLICES_PER_CALL`] slices and returns the position after them.
fn write_part(file: &File, slices: &[io::IoSlice<'_>], position: u64) -> io::Result<u64> {
    let total: usize = slices.iter().map(|slice| slice.len()).sum();
    let mut written = 0;
    while written < total {
        let outcome = if written == 0 {
            rustix::io::pwritev(file, slices, position)
        } else {
            // After a short write, which is rare (a signal, a full disk), the rest goes slice by slice.
            write_rest(file, slices, written, position)
        };
        match outcome {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(count) => written += count,
            Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(position + total as u64)
}

fn write_rest(
    file: &File,
    slices: &[io::IoSlice<'_>],
    written: usize,
    position: u64,
) -> Result<usize, rustix::io::Errno> {
    let mut skip = written;
    for slice in slices {
        if skip < slice.len() {
            return rustix::io::pwrite(file, &slice[skip..], position + written as u64);
        }
        skip -= slice.len();
    }
    Ok(0)
}

#[cfg(target_os = "linux")]
#[allow(unsafe_code)] // Neither std nor rustix has this call.
fn start_writeback(file: &File, position: u64, len: u64) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let signed = |number: u64| i64::try_from(number).map_err(|_| io::ErrorKind::InvalidInput);
    // SAFETY: the descriptor belongs to `file`, which outlives the call; no memory is passed.
    let outcome = unsafe {
        libc::sync_file_range(file.as_raw_fd(), signed(position)?, signed(len)?, libc::SYNC_FILE_RANGE_WRITE)
    };
    if outcome == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(not(target_os = "linux"))]
fn start_writeback(_file: &File, _position: u64, _len: u64) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_vectored_write_of_many_slices_is_complete() {
        let directory = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(directory.path().join("log")).unwrap();
        let file = disk.create("a", 1 << 16).unwrap();
        assert_eq!(file.len_bytes().unwrap(), 1 << 16);
        let pieces: Vec<[u8; 3]> = (0..3000_u32).map(|n| [n as u8, (n >> 8) as u8, 7]).collect();
        let slices: Vec<_> = pieces.iter().map(|piece| io::IoSlice::new(piece)).collect();
        file.write_vectored_at(&slices, 5).unwrap();
        let mut back = vec![0; 9000];
        assert_eq!(file.read_at(&mut back, 5).unwrap(), 9000);
        assert_eq!(back, pieces.concat());
        file.start_writeback(0, 4096).unwrap();
        file.sync_data().unwrap();
        assert!(disk.free_bytes().unwrap() > 0);
        assert!(disk.total_bytes().unwrap() >= disk.free_bytes().unwrap());
    }

    #[test]
    fn a_name_is_created_once_and_a_lock_is_exclusive() {
        let directory = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(directory.path()).unwrap();
        disk.create("a", 0).unwrap();
        assert_eq!(disk.create("a", 0).err().unwrap().kind(), io::ErrorKind::AlreadyExists);
        let lock = disk.lock("lock").unwrap();
        assert_eq!(disk.lock("lock").err().unwrap().kind(), io::ErrorKind::WouldBlock);
        drop(lock);
        disk.lock("lock").unwrap();
        disk.rename("a", "b").unwrap();
        disk.sync_dir().unwrap();
        let mut names = disk.list().unwrap();
        names.sort();
        assert_eq!(names, ["b", "lock"]);
        disk.remove("b").unwrap();
        assert!(disk.open("b").is_err());
    }

    fn file() -> (tempfile::TempDir, RealFile) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("file");
        let file = File::options().read(true).write(true).create_new(true).open(path).unwrap();
        (directory, real_file(file))
    }

    fn real_file(file: File) -> RealFile {
        let handle = FileHandle::new(&OpenFiles::new(1), file);
        RealFile {
            handle,
            directory: Arc::new(Directory(File::open(".").unwrap())),
            direct_reads: Arc::default(),
        }
    }

    #[test]
    fn a_short_write_continues_where_it_ended() {
        let slices = [io::IoSlice::new(b"abc"), io::IoSlice::new(b"defg"), io::IoSlice::new(b"hi")];
        for (written, now) in [(1, "bc"), (3, "defg"), (5, "fg"), (7, "hi"), (8, "i"), (9, "")] {
            let (_directory, file) = file();
            let count = write_rest(&file.handle.get().unwrap(), &slices, written, 10).unwrap();
            assert_eq!(count, now.len(), "after {written}");
            let mut back = vec![0; 100];
            let len = file.read_at(&mut back, 0).unwrap();
            assert_eq!(len, if now.is_empty() { 0 } else { 10 + written + count });
            assert!(back[..len].ends_with(now.as_bytes()), "after {written}: {back:?}");
        }
    }

    #[test]
    fn a_read_ends_with_the_file_or_the_buffer() {
        let (_directory, file) = file();
        file.write_at(b"0123456789", 0).unwrap();
        let mut buffer = [0; 4];
        assert_eq!((file.read_at(&mut buffer, 8).unwrap(), &buffer[..2]), (2, &b"89"[..]));
        assert_eq!((file.read_at(&mut buffer, 3).unwrap(), &buffer), (4, b"3456"));
        assert_eq!(file.read_at(&mut buffer, 10).unwrap(), 0);
        file.will_read(0, 10).unwrap();
        let read_new = |len, position| file.read_new(len, position).unwrap();
        assert_eq!((&read_new(4, 8)[..], &read_new(4, 3)[..]), (&b"89"[..], &b"3456"[..]));
        assert_eq!((read_new(4, 10).len(), read_new(0, 3).len()), (0, 0));
        let (directory, _) = self::file();
        let directory = real_file(File::open(directory.path()).unwrap());
        assert!(directory.read_at(&mut buffer, 0).is_err(), "a directory cannot be read");
        assert!(directory.read_new(4, 0).is_err());
    }

    #[test]
    fn allocation_only_extends_a_file() {
        let (_directory, file) = file();
        file.allocate(0).unwrap();
        assert_eq!(file.len_bytes().unwrap(), 0);
        file.allocate(5000).unwrap();
        assert_eq!(file.len_bytes().unwrap(), 5000);
        file.allocate(100).unwrap();
        assert_eq!(file.len_bytes().unwrap(), 5000, "never shortened");
        file.set_len(70).unwrap();
        assert_eq!(file.len_bytes().unwrap(), 70);
        assert!(file.start_writeback(u64::MAX, 1).is_err(), "no file is that long");
    }

    #[test]
    fn free_space_comes_from_the_file_system() {
        let directory = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(directory.path()).unwrap();
        let blocks = rustix::fs::statvfs(directory.path()).unwrap().f_frsize;
        assert_eq!(disk.free_bytes().unwrap() % blocks, 0, "whole blocks");
    }

    /// A pipe cannot be synced, so an error shows that the system was called.
    #[test]
    fn a_sync_calls_the_system() {
        let (_reader, writer) = io::pipe().unwrap();
        let pipe = File::from(std::os::fd::OwnedFd::from(writer));
        assert!(real_file(pipe.try_clone().unwrap()).sync_data().is_err());
        let disk = RealDisk::of(PathBuf::new(), Directory(pipe), OpenFiles::new(1));
        assert!(disk.sync_dir().is_err());
    }

    /// Number of files in a directory that this process has open.
    fn open_files(directory: &Path) -> usize {
        let open = std::fs::read_dir("/proc/self/fd").unwrap();
        let targets = open.filter_map(|entry| std::fs::read_link(entry.unwrap().path()).ok());
        targets.filter(|target| target.parent() == Some(directory)).count()
    }

    fn first_byte(file: &dyn DiskFile) -> u8 {
        file.read_new(1, 0).unwrap()[0]
    }

    #[test]
    fn few_idle_files_stay_open_and_all_can_be_read() {
        let directory = tempfile::tempdir().unwrap();
        let disk = RealDisk::with_idle_files(directory.path(), 3).unwrap();
        let files: Vec<_> = (0..20_u8).map(|n| (n, disk.create(&n.to_string(), 1).unwrap())).collect();
        files.iter().for_each(|(n, file)| file.write_at(&[*n], 0).unwrap());
        assert_eq!(open_files(directory.path()), 20, "none may be closed yet");
        files.iter().for_each(|(n, file)| file.close_when_idle(&n.to_string()));
        for _ in 0..2 {
            assert!(files.iter().all(|(n, file)| first_byte(&**file) == *n));
            assert_eq!(open_files(directory.path()), 3);
        }
        let (_, first) = &files[0];
        first.write_at(b"x", 0).unwrap();
        files[1..].iter().for_each(|(n, file)| assert_eq!(first_byte(&**file), *n));
        assert_eq!(open_files(directory.path()), 4, "a written file stays open");
        drop(files);
        assert_eq!(open_files(directory.path()), 0);
    }

    #[test]
    fn a_file_is_read_directly_only_once_no_writes_follow() {
        const LEN: usize = 1 << 20;
        let directory = tempfile::tempdir().unwrap();
        let disk = RealDisk::new(directory.path()).unwrap();
        let file = disk.create("a", 0).unwrap();
        let read = || {
            file.sync_data().unwrap();
            file.drop_cached(u64::MAX).unwrap();
            assert_eq!(file.read_new(LEN, 0).unwrap(), vec![7; LEN]);
            open_files(directory.path())
        };
        file.write_at(&[7; LEN], 0).unwrap();
        assert_eq!(read(), 1);
        file.close_when_idle("a");
        let tells_what_is_cached =
            CachedPages::of(&File::open(directory.path().join("a")).unwrap(), 0, 1).is_some();
        assert_eq!(read(), if tells_what_is_cached { 2 } else { 1 }, "direct reads open it again");
        file.write_at(&[7; LEN], 0).unwrap();
        drop(file);
        assert_eq!(open_files(directory.path()), 0);
    }

    #[test]
    fn an_idle_file_is_reopened_by_its_new_name_and_a_kept_one_needs_none() {
        let directory = tempfile::tempdir().unwrap();
        let disk = RealDisk::with_idle_files(directory.path(), 0).unwrap();
        let [renamed, removed] = ["a", "b"].map(|name| disk.create(name, 1).unwrap());
        disk.rename("a", "c").unwrap();
        renamed.close_when_idle("c");
        removed.close_when_idle("b");
        assert_eq!(open_files(directory.path()), 0);
        removed.keep_open().unwrap();
        disk.remove("b").unwrap();
        assert_eq!((first_byte(&*renamed), first_byte(&*removed)), (0, 0));
        disk.remove("c").unwrap();
        assert_eq!(renamed.read_new(1, 0).unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn files_follow_the_open_directory_and_not_its_path() {
        let parent = tempfile::tempdir().unwrap();
        let [path, moved] = ["log", "moved"].map(|name| parent.path().join(name));
        let disk = RealDisk::with_idle_files(&path, 0).unwrap();
        let idle = disk.create("idle", 7).unwrap();
        idle.close_when_idle("idle");
        std::fs::rename(&path, &moved).unwrap();
        std::fs::create_dir(&path).unwrap();

        assert_eq!(idle.len_bytes().unwrap(), 7);
        disk.create("new", 1).unwrap();
        disk.rename("new", "renamed").unwrap();
        disk.remove("idle").unwrap();
        disk.subdirectory("inner").unwrap().lock("lock").unwrap();
        assert_eq!(disk.list().unwrap(), ["renamed"]);
        assert!(moved.join("inner/lock").exists());
        assert_eq!(std::fs::read_dir(&path).unwrap().count(), 0);
    }
}
