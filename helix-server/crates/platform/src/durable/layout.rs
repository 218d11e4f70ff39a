//! The data directory: its files and its lock.
//!
//! ```text
//! DIR/lock        locked by the running node
//! DIR/state       the node's identity, how it stopped, which logs are suspect
//! DIR/damaged     which of those logs may lack synced entries too
//! DIR/lost-ends   the logs whose newest entries corruption may have destroyed
//! DIR/votes       term and vote of every group
//! DIR/wal/        the segments of the log
//! DIR/inventory   which segments the log must have
//! DIR/sole-replicas  whether only this node has some records
//! DIR/partitions  the topic and number of each log, for `helix-server export`
//! DIR/peer-marks  how far the disks of the other nodes have come
//! DIR/starts      the node's last starts, by which a standby notices a restored copy
//! DIR/retired     the ids of the log directories that were given up or removed
//! DIR/removed     the cluster has given up this disk
//! DIR/ballast     space for a start on a full disk
//! DIR/admin.sock  reaches the running node, for its own user
//! ```

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use helix_wal::disk::{Disk, DiskLock, RealDisk};
use rustix::fs::{FlockOperation, flock};
use thiserror::Error;

use super::file_system::FileSystem;
use super::private;
use super::state::BootId;
use crate::env::open_files;
use crate::ops::reports::recovery_plan::REFUSED_DIRECTORY_ADVICE;

/// Name of the state file.
pub const STATE_FILE: &str = "state";
/// Name of the term and vote file.
pub const VOTES_FILE: &str = "votes";
/// Name of the directory of the WAL.
pub const WAL_DIRECTORY: &str = "wal";
pub const PEER_MARKS_FILE: &str = "peer-marks";
/// A secondary log directory has it in place of the state file.
pub(crate) const IDENTITY_FILE: &str = "directory";
/// It repeats the identity of a secondary log directory, and names its node and cluster.
pub(super) const OWNER_FILE: &str = "owner";
pub(super) const LOCK_FILE: &str = "lock";

/// A data directory, locked by this process until the value is dropped.
pub struct DataDir {
    path: PathBuf,
    root: Arc<dyn Disk>,
    wal: Arc<dyn Disk>,
    file_system: FileSystem,
    /// The lock is released when this is dropped.
    _lock: DiskLock,
}

/// Why a data directory can't be used. The node then does not start.
#[derive(Debug, Error)]
pub enum OpenDataDirError {
    /// A file system call failed.
    #[error("can't {action} {path}: {source}; check --data-dir and its permissions")]
    Io {
        /// The failed action.
        action: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// Another process uses it.
    #[error(
        "the data directory {path} is in use by another process{}: \
         stop that one, or give this node its own --data-dir",
        .owner.map(|pid| format!(" ({pid})")).unwrap_or_default()
    )]
    InUse {
        /// The directory.
        path: PathBuf,
        /// The owner's process id, if it can be read.
        owner: Option<u32>,
    },
    /// There is data, but no state file that tells to which node it belongs.
    #[error(
        "the data directory {path} holds {found} but no state file, so it is unknown whose it is: \
         put the state file back, or move the directory away to start with a blank disk. {REFUSED_DIRECTORY_ADVICE}"
    )]
    StateMissing {
        /// The directory.
        path: PathBuf,
        /// The data that was found.
        found: &'static str,
    },
}

impl DataDir {
    /// Opens and locks a log directory, and creates its missing parts. The directory gets one of `count` equal
    /// shares of the node's limit on open files.
    ///
    /// # Errors
    /// If it can't be created, written or locked, or if it has data but no state file.
    pub(crate) fn open(path: &Path, count: usize) -> Result<Self, OpenDataDirError> {
        let wal = path.join(WAL_DIRECTORY);
        create_directories(&wal)?;
        let lock = Box::new(lock(path)?);
        close_records(path, &wal);
        for created in [path, &wal] {
            sync_directory(created)?;
        }
        // The WAL may be on a file system of its own.
        let file_system = FileSystem::of(&wal);
        let max_open_segments = open_files::max_open_segments(open_files::limit()).div_ceil(count);
        let root = RealDisk::with_idle_files(path, max_open_segments)
            .map_err(io_error("open the directory", path))?;
        let wal = root.subdirectory(WAL_DIRECTORY).map_err(io_error("open the directory", &wal))?;
        Self::on_disks(path, Arc::new(root), Arc::new(wal), file_system, lock)
    }

    /// A data directory on the given disks. `lock` is held until the value is dropped.
    ///
    /// # Errors
    /// If there is data but no state file, or if the disks can't be read.
    pub fn on_disks(
        path: &Path,
        root: Arc<dyn Disk>,
        wal: Arc<dyn Disk>,
        file_system: FileSystem,
        lock: DiskLock,
    ) -> Result<Self, OpenDataDirError> {
        let directory = Self { path: path.to_owned(), root, wal, file_system, _lock: lock };
        directory.check_state_exists()?;
        Ok(directory)
    }

    pub fn map_disks(self, wrap: impl Fn(Arc<dyn Disk>) -> Arc<dyn Disk>) -> Self {
        Self { root: wrap(self.root), wal: wrap(self.wal), ..self }
    }

    /// Its path.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory itself, with state and votes.
    #[must_use]
    pub const fn root(&self) -> &Arc<dyn Disk> {
        &self.root
    }

    /// The directory of the WAL.
    #[must_use]
    pub const fn wal(&self) -> &Arc<dyn Disk> {
        &self.wal
    }

    /// The file system of the WAL.
    #[must_use]
    pub const fn file_system(&self) -> FileSystem {
        self.file_system
    }

    fn check_state_exists(&self) -> Result<(), OpenDataDirError> {
        let names = self.root.list().map_err(io_error("list", &self.path))?;
        let has = |wanted: &str| names.iter().any(|name| name == wanted);
        if has(STATE_FILE) || has(IDENTITY_FILE) || has(OWNER_FILE) {
            return Ok(());
        }
        let segments = self.wal.list().map_err(io_error("list the log in", &self.path))?;
        let found = if has(VOTES_FILE) {
            "votes"
        } else if !segments.is_empty() {
            "a log"
        } else {
            return Ok(());
        };
        Err(OpenDataDirError::StateMissing { path: self.path.clone(), found })
    }
}

/// The current boot of the machine, if known.
#[must_use]
pub(crate) fn current_boot() -> Option<BootId> {
    let text = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    let id = uuid::Uuid::try_parse(text.trim()).ok()?;
    (!id.is_nil()).then(|| BootId(*id.as_bytes()))
}

fn io_error<'a>(action: &'static str, path: &'a Path) -> impl FnOnce(io::Error) -> OpenDataDirError + 'a {
    move |source| OpenDataDirError::Io { action, path: path.to_owned(), source }
}

/// Creates a directory and its missing parents, and makes them durable.
fn create_directories(path: &Path) -> Result<(), OpenDataDirError> {
    let missing: Vec<&Path> =
        path.ancestors().take_while(|part| !part.as_os_str().is_empty() && !part.exists()).collect();
    for part in missing.into_iter().rev() {
        match DirBuilder::new().mode(0o750).create(part) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) => return Err(io_error("create the directory", part)(error)),
        }
        let parent = part.parent().filter(|parent| !parent.as_os_str().is_empty());
        sync_directory(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

/// Earlier releases and operators may have left records open to other users.
fn close_records(directory: &Path, wal: &Path) {
    // The folder may be a mount point that belongs to another user.
    if private::close(wal).is_err() {
        private::close_within(wal, Path::is_file);
    }
    private::close_within(directory, |path| {
        path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"given-up-"))
    });
}

fn sync_directory(path: &Path) -> Result<(), OpenDataDirError> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(io_error("sync the directory", path))
}

fn lock(directory: &Path) -> Result<File, OpenDataDirError> {
    let path = directory.join(LOCK_FILE);
    let mut file = OpenOptions::new()
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .open(&path)
        .map_err(io_error("create", &path))?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => {}
        Err(rustix::io::Errno::WOULDBLOCK) => {
            let mut owner = String::new();
            // The process id is only a hint in the message.
            let _ = file.take(16).read_to_string(&mut owner);
            let owner = owner.trim().parse().ok();
            return Err(OpenDataDirError::InUse { path: directory.to_owned(), owner });
        }
        Err(error) => return Err(io_error("lock", &path)(error.into())),
    }
    // A full disk may have no room for the hint.
    let _hint = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
    Ok(file)
}

#[cfg(test)]
mod tests {
    use tempfile::tempdir;

    use super::*;

    #[test]
    fn a_blank_directory_is_created_and_locked() {
        let parent = tempdir().unwrap();
        let path = parent.path().join("a/b");
        let first = DataDir::open(&path, 1).unwrap();
        assert!(path.join(WAL_DIRECTORY).is_dir());
        let error = DataDir::open(&path, 1).err().unwrap().to_string();
        assert!(error.contains("in use by another process") && error.contains("--data-dir"), "{error}");
        assert!(error.contains(&std::process::id().to_string()), "{error}");
        drop(first);
        DataDir::open(&path, 1).unwrap();
    }

    #[test]
    fn data_without_a_state_file_is_refused() {
        let parent = tempdir().unwrap();
        drop(DataDir::open(parent.path(), 1).unwrap());
        fs::write(parent.path().join("wal/segment"), b"x").unwrap();
        let error = DataDir::open(parent.path(), 1).err().unwrap().to_string();
        assert!(error.contains("holds a log but no state file"), "{error}");
        fs::write(parent.path().join(STATE_FILE), b"x").unwrap();
        DataDir::open(parent.path(), 1).unwrap();
    }

    #[test]
    fn a_path_that_is_not_a_directory_is_refused() {
        let parent = tempdir().unwrap();
        let path = parent.path().join("file");
        fs::write(&path, b"x").unwrap();
        let error = DataDir::open(&path, 1).err().unwrap().to_string();
        assert!(error.contains("file") && error.contains("--data-dir"), "{error}");
    }

    #[test]
    fn the_boot_is_the_same_as_long_as_the_machine_runs() {
        assert_eq!(current_boot(), current_boot());
    }

    #[test]
    fn old_and_new_records_are_closed_to_other_users() {
        use std::os::unix::fs::PermissionsExt;

        let parent = tempdir().unwrap();
        let paths = ["", "wal", "given-up-t-0.jsonl", "notes"].map(|name| parent.path().join(name));
        fs::create_dir(&paths[1]).unwrap();
        paths[2..].iter().for_each(|file| fs::write(file, "").unwrap());
        paths.iter().for_each(|path| fs::set_permissions(path, PermissionsExt::from_mode(0o775)).unwrap());
        DataDir::open(parent.path(), 1).unwrap().root().create("new", 0).unwrap();
        let mode = |path: PathBuf| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!(paths.map(mode), [0o775, 0o770, 0o770, 0o775]);
        assert_eq!(mode(parent.path().join("new")) & 0o007, 0);
    }
}
