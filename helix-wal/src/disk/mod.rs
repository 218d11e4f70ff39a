//! All file system access of the log: one flat directory of files.
//!
//! `docs/internals/wal-format.md` lists what the log assumes of an implementation. Syncing a file keeps what was
//! written to it before, and syncing the directory keeps its names. Unsynced changes of names may be kept or
//! lost. Unsynced pages may be kept, lost, or torn at a sector boundary.

mod direct;
mod directory;
mod faulty;
mod note;
mod open_files;
mod read_only;
mod real;
mod sparse_file;
mod traits;

pub use faulty::{Crash, FaultyDisk};
pub use note::NoteFile;
pub use read_only::ReadOnlyDisk;
pub use real::RealDisk;
pub use traits::{Disk, DiskFile, DiskLock, is_out_of_files, is_out_of_space, is_unreadable};
