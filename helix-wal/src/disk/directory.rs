//! An open directory. Its files are reached through its descriptor, so they stay on the same disk when that is
//! unmounted, renamed, or covered by another mount.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{AtFlags, Dir, FileType, Mode, OFlags};
use rustix::io::{Errno, retry_on_intr};

/// The modes of new files and directories, before the umask. Other users must not read records.
const FILE_MODE: Mode = Mode::from_raw_mode(0o660);
const DIRECTORY_MODE: Mode = Mode::from_raw_mode(0o770);

#[derive(Debug)]
pub(super) struct Directory(pub(super) File);

impl Directory {
    /// Opens a directory, which is created if missing. Its name is durable afterwards.
    pub(super) fn at(path: &Path) -> io::Result<Self> {
        let is_new = !path.is_dir();
        std::fs::create_dir_all(path)?;
        match path.parent().filter(|parent| !parent.as_os_str().is_empty()).map(File::open) {
            // This user may only pass through the parent, so another one has created the directory.
            Some(Err(error)) if error.kind() == io::ErrorKind::PermissionDenied && !is_new => {}
            Some(parent) => parent?.sync_all()?,
            None => {}
        }
        File::open(path).map(Self)
    }

    /// Like [`Self::at`], for a path within this directory.
    pub(super) fn subdirectory(&self, name: &str) -> io::Result<Self> {
        let mut current = Self(self.0.try_clone()?);
        for part in Path::new(name) {
            match rustix::fs::mkdirat(&current.0, part, DIRECTORY_MODE) {
                Ok(()) | Err(Errno::EXIST) => current.0.sync_all()?,
                Err(error) => return Err(error.into()),
            }
            current = Self(current.open(part, OFlags::RDONLY | OFlags::DIRECTORY)?);
        }
        Ok(current)
    }

    pub(super) fn open(&self, name: impl AsRef<Path>, flags: OFlags) -> io::Result<File> {
        let open = || rustix::fs::openat(&self.0, name.as_ref(), flags | OFlags::CLOEXEC, FILE_MODE);
        Ok(retry_on_intr(open)?.into())
    }

    pub(super) fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        Ok(rustix::fs::renameat(&self.0, from, &self.0, to)?)
    }

    pub(super) fn remove(&self, name: &str) -> io::Result<()> {
        Ok(rustix::fs::unlinkat(&self.0, name, AtFlags::empty())?)
    }

    /// The names of its regular files.
    pub(super) fn list(&self) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in Dir::new(self.open(".", OFlags::RDONLY | OFlags::DIRECTORY)?)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().to_str() else { continue };
            let kind = match entry.file_type() {
                // Some file systems keep no types in their directories.
                FileType::Unknown => self.type_of(name)?,
                known => known,
            };
            if kind == FileType::RegularFile {
                names.push(name.to_owned());
            }
        }
        Ok(names)
    }

    fn type_of(&self, name: &str) -> io::Result<FileType> {
        Ok(FileType::from_raw_mode(rustix::fs::statat(&self.0, name, AtFlags::SYMLINK_NOFOLLOW)?.st_mode))
    }
}
