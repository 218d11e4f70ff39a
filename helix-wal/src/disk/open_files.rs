//! Limits the number of open files.
//!
//! A log can have more segments than a process may have open files. So idle files are closed when others need
//! their place, and opened again by name when they are used.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Deref;
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;
use rustix::fs::{Advice, OFlags};

use super::direct::DirectFile;
use super::directory::Directory;
use super::traits::is_out_of_files;

/// The idle files that are open. Shared by all files that compete for the limit.
#[derive(Debug)]
pub(super) struct OpenFiles {
    max_idle: usize,
    /// Ordered by the time of opening. Files used since then get a second chance.
    idle: Mutex<VecDeque<Weak<FileHandle>>>,
}

/// A file that is open or can be reopened.
#[derive(Debug)]
pub(super) struct FileHandle {
    open_files: Arc<OpenFiles>,
    place: Mutex<Place>,
    used: AtomicBool,
}

#[derive(Debug)]
enum Place {
    /// It stays open.
    Open(Arc<OpenFile>),
    /// It may be closed, and can be reopened by its name.
    Idle { directory: Arc<Directory>, name: String, file: Option<Arc<OpenFile>> },
}

/// An open file.
#[derive(Debug)]
pub(super) struct OpenFile {
    file: File,
    /// The same file for direct reads, opened by the first one.
    direct: OnceLock<Option<DirectFile>>,
}

impl OpenFile {
    pub(super) fn new(file: File) -> Arc<Self> {
        Arc::new(Self { file, direct: OnceLock::new() })
    }

    /// The file for direct reads, where these are possible.
    pub(super) fn direct(&self) -> Option<&DirectFile> {
        self.direct.get_or_init(|| DirectFile::open(&self.file)).as_ref()
    }
}

impl Deref for OpenFile {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl AsFd for OpenFile {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

impl OpenFiles {
    /// Keeps at most `max_idle` idle files open.
    pub(super) fn new(max_idle: usize) -> Arc<Self> {
        Arc::new(Self { max_idle, idle: Mutex::default() })
    }

    /// Calls `open`. If the process or the system has too many open files, closes idle ones and tries again.
    pub(super) fn open<T>(&self, open: impl Fn() -> io::Result<T>) -> io::Result<T> {
        loop {
            match open() {
                Err(error) if is_out_of_files(&error) && self.close_one(0) => {}
                outcome => return outcome,
            }
        }
    }

    /// An idle file was opened: closes others above the limit.
    fn opened(&self, handle: &Arc<FileHandle>) {
        self.idle.lock().push_back(Arc::downgrade(handle));
        while self.close_one(self.max_idle) {}
    }

    /// Closes roughly the least recently used idle file. False if there are at most `kept`.
    fn close_one(&self, kept: usize) -> bool {
        let mut idle = self.idle.lock();
        // After two rounds each file has used up its second chance.
        for _ in 0..2 * idle.len() {
            if idle.len() <= kept {
                break;
            }
            let Some(handle) = idle.pop_front().and_then(|handle| handle.upgrade()) else { continue };
            if handle.used.swap(false, Ordering::Relaxed) {
                idle.push_back(Arc::downgrade(&handle));
                continue;
            }
            // The holder of the lock is opening this file or closing another one.
            let Some(mut place) = handle.place.try_lock() else {
                idle.push_back(Arc::downgrade(&handle));
                continue;
            };
            if let Place::Idle { file, .. } = &mut *place
                && let Some(file) = file.take()
            {
                drop((place, idle));
                // Without a lock: closing the last handle of a removed file waits for the file system.
                drop(file);
                return true;
            }
        }
        false
    }
}

impl FileHandle {
    /// An open file, which stays open until [`FileHandle::close_when_idle`] is called.
    pub(super) fn new(open_files: &Arc<OpenFiles>, file: File) -> Arc<Self> {
        let place = Mutex::new(Place::Open(OpenFile::new(file)));
        Arc::new(Self { open_files: Arc::clone(open_files), place, used: AtomicBool::new(false) })
    }

    /// From now on the file may be closed between uses, and reopened by its name.
    pub(super) fn close_when_idle(self: &Arc<Self>, directory: Arc<Directory>, name: String) {
        {
            let mut place = self.place.lock();
            let file = match &mut *place {
                Place::Open(file) => Some(Arc::clone(file)),
                Place::Idle { file, .. } => file.take(),
            };
            *place = Place::Idle { directory, name, file };
        }
        self.open_files.opened(self);
    }

    /// Whether no writes follow for now.
    pub(super) fn is_idle(&self) -> bool {
        matches!(*self.place.lock(), Place::Idle { .. })
    }

    /// The file, for one use.
    pub(super) fn get(self: &Arc<Self>) -> io::Result<Arc<OpenFile>> {
        let file = match &mut *self.place.lock() {
            Place::Open(file) => return Ok(Arc::clone(file)),
            Place::Idle { file: Some(file), .. } => {
                self.used.store(true, Ordering::Relaxed);
                return Ok(Arc::clone(file));
            }
            Place::Idle { directory, name, file } => {
                let opened = OpenFile::new(self.open_files.open(|| open(directory, name))?);
                Arc::clone(file.insert(opened))
            }
        };
        self.open_files.opened(self);
        Ok(file)
    }

    /// The file, which stays open from now on, because it is written or loses its name.
    pub(super) fn keep(self: &Arc<Self>) -> io::Result<Arc<OpenFile>> {
        if let Place::Open(file) = &*self.place.lock() {
            return Ok(Arc::clone(file));
        }
        let file = self.get()?;
        *self.place.lock() = Place::Open(Arc::clone(&file));
        Ok(file)
    }
}

/// Opens a file for reading and writing.
///
/// Turns off the kernel's read-ahead. All partitions share the log, and the reader of one has no use for the
/// data of others: a third of all data read used to be wasted.
pub(super) fn open(directory: &Directory, name: &str) -> io::Result<File> {
    let file = directory.open(name, OFlags::RDWR)?;
    read_no_further(&file);
    Ok(file)
}

pub(super) fn read_no_further(file: &File) {
    // Only a hint.
    if let Err(error) = rustix::fs::fadvise(file, 0, None, Advice::Random) {
        tracing::debug!(%error, "turning off read-ahead");
    }
}
