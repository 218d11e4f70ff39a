//! Closes files and folders with records to other users of the machine. The owner and the group keep their
//! rights, because nodes that share a folder may have only a group in common.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use rustix::fs::Mode;
use rustix::process::umask;
use tracing::warn;

const OF_OTHERS: u32 = 0o007;

/// Other users get no right to what this process creates from now on. Call it before any thread starts.
pub fn close_new_files() {
    umask(umask(Mode::RWXO) | Mode::RWXO);
}

/// Takes all rights to a file or folder from other users. What doesn't exist needs nothing.
pub(crate) fn close(path: &Path) -> io::Result<()> {
    match fs::metadata(path).map(|about| about.permissions().mode()) {
        Ok(mode) if mode & OF_OTHERS != 0 => {
            fs::set_permissions(path, Permissions::from_mode(mode & !OF_OTHERS))
        }
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Closes some entries of a folder. The folder itself stays as it is, because it may have other uses.
pub(crate) fn close_within(folder: &Path, has_records: impl Fn(&Path) -> bool) {
    let paths = folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let failures: Vec<(PathBuf, io::Error)> = paths
        .filter(|path| has_records(path))
        .filter_map(|path| close(&path).err().map(|it| (path, it)))
        .collect();
    if let Some((path, error)) = failures.first() {
        warn_of(path, error);
    }
}

/// Only the owner may change the rights, and some file systems have none. Neither is a reason to stop.
pub(crate) fn warn_of(path: &Path, error: &io::Error) {
    warn!(
        path = %path.display(), %error,
        "can't close records to other users of this machine: run `chmod o-rwx` on this path as its owner, or \
         mount it without rights for others"
    );
}
