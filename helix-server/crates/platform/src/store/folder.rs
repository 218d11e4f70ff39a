//! The folder of a store. The library would create one that is gone, list it as empty, and let every user of
//! the machine read it.

use std::ffi::OsStr;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Once;

use parking_lot::Mutex;

use crate::durable::private;

pub(super) struct Folder {
    pub(super) path: PathBuf,
    /// The device and inode that the path has led to.
    known: Mutex<(u64, u64)>,
    warned: Once,
}

impl Folder {
    pub(super) fn open(path: &Path) -> Result<Self, String> {
        let known = path.read_dir().and_then(|_| identity(path)).map_err(|error| unreadable(path, &error))?;
        Ok(Self { path: path.to_owned(), known: Mutex::new(known), warned: Once::new() })
    }

    /// Closes the topmost folder of an object to other users, and with it all that earlier releases put
    /// there.
    pub(super) fn close(&self, object: &str) {
        let top = self.path.join(object.split_once('/').map_or(object, |(top, _)| top));
        if let Err(error) = private::close(&top) {
            self.warned.call_once(|| private::warn_of(&top, &error));
        }
    }

    /// An unmount leaves another folder at the path, with at most hidden files. Any other is a new mount.
    pub(super) fn check(&self) -> Result<(), String> {
        let failed = |error| unreadable(&self.path, &error);
        let found = identity(&self.path).map_err(failed)?;
        let is_stray = |name: &OsStr| name == "lost+found" || name.as_encoded_bytes().starts_with(b".");
        let mut files = self
            .path
            .read_dir()
            .map_err(failed)?
            .filter(|it| !it.as_ref().is_ok_and(|it| is_stray(&it.file_name())));
        let is_other = *self.known.lock() != found;
        if is_other && files.next().transpose().map_err(failed)?.is_none() {
            return Err(format!(
                "an empty folder has replaced {}; mount the store again, or restart to use the empty one",
                self.path.display()
            ));
        }
        *self.known.lock() = found;
        Ok(())
    }
}

fn identity(path: &Path) -> io::Result<(u64, u64)> {
    path.metadata().map(|it| (it.dev(), it.ino()))
}

fn unreadable(path: &Path, error: &io::Error) -> String {
    format!("can't open the folder {}: {error}; create or mount it", path.display())
}
