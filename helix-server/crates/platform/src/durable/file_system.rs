//! The file system of the WAL: whether its page cache outlives the process, and whether it is still the one
//! that the last process wrote to.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fs, io};

use super::state::MountedFileSystem;

/// What the node knows of a file system.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileSystem {
    /// Whether data that a process has written is certainly still readable after that process was killed.
    ///
    /// True for known local file systems. Network file systems, file systems in user space and unknown ones
    /// may lose their cache without a reboot.
    pub page_cache_outlives_process: bool,
    /// The mounted file system, if known.
    pub mounted: Option<MountedFileSystem>,
}

const EXT4: u64 = 0xEF53;
const XFS: u64 = 0x5846_5342;
const F2FS: u64 = 0xF2F5_2010;
const TMPFS: u64 = 0x0102_1994;

/// Magic numbers (`statfs(2)`) of file systems that write to a local device, or to memory that lives as long
/// as the boot: ext2/3/4, xfs, btrfs, f2fs, zfs, bcachefs, jfs, overlayfs (its layers are local), tmpfs.
const LOCAL_FILE_SYSTEMS: [u64; 9] =
    [EXT4, XFS, 0x9123_683E, F2FS, 0x2FC1_2FC1, 0xCA45_1A4E, 0x3153_464A, 0x794C_7630, TMPFS];

impl FileSystem {
    /// The file system of a directory.
    #[must_use]
    pub fn of(directory: &Path) -> Self {
        let Ok(magic) = magic(directory) else {
            return Self { page_cache_outlives_process: false, mounted: None };
        };
        let device = fs::metadata(directory).map(|about| about.dev());
        Self {
            page_cache_outlives_process: LOCAL_FILE_SYSTEMS.contains(&magic),
            mounted: device.ok().and_then(|device| mounted(Path::new("/sys"), magic, device)),
        }
    }
}

/// Whether a directory is lost when the machine stops.
pub fn is_in_memory(directory: &Path) -> bool {
    magic(directory).is_ok_and(|magic| magic == TMPFS)
}

/// Identifies a mounted file system by its directory in sysfs, which some drivers have. The kernel creates
/// that directory when the file system is mounted, removes it at the unmount, and doesn't reuse its inode
/// number in the same boot. Mounting the same file system at another place or in another namespace, as
/// containers do, creates no second one.
fn mounted(sys: &Path, magic: u64, device: u64) -> Option<MountedFileSystem> {
    let driver = match magic {
        EXT4 => "ext4",
        XFS => "xfs",
        F2FS => "f2fs",
        _ => return None,
    };
    let (major, minor) = (rustix::fs::major(device), rustix::fs::minor(device));
    let block_device = fs::read_link(sys.join(format!("dev/block/{major}:{minor}"))).ok()?;
    let about = sys.join("fs").join(driver).join(block_device.file_name()?);
    let instance = fs::metadata(&about).ok()?.ino();
    // Only ext4 counts errors.
    let errors = fs::read_to_string(about.join("errors_count")).ok();
    let errors = errors.and_then(|count| count.trim().parse().ok()).unwrap_or(0);
    Some(MountedFileSystem { instance, errors })
}

#[cfg(target_os = "linux")]
fn magic(path: &Path) -> io::Result<u64> {
    // The type of the field differs between architectures; only 32 bits are used.
    Ok(rustix::fs::statfs(path)?.f_type as u64 & 0xFFFF_FFFF)
}

#[cfg(not(target_os = "linux"))]
fn magic(_path: &Path) -> io::Result<u64> {
    Err(io::Error::from(io::ErrorKind::Unsupported))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    const SDA1: u64 = 0x801;

    /// A sysfs with the device 8:1, on which ext4 is mounted.
    fn sysfs() -> tempfile::TempDir {
        let sys = tempfile::tempdir().unwrap();
        fs::create_dir_all(sys.path().join("dev/block")).unwrap();
        symlink("../../devices/pci/block/sda/sda1", sys.path().join("dev/block/8:1")).unwrap();
        fs::create_dir_all(sys.path().join("fs/ext4/sda1")).unwrap();
        sys
    }

    #[test]
    fn a_file_system_that_was_mounted_again_is_another_one() {
        let sys = sysfs();
        let query = || mounted(sys.path(), EXT4, SDA1);
        let before = query().unwrap();
        assert_eq!(query(), Some(before));
        let entry = sys.path().join("fs/ext4/sda1");
        // The old directory is kept under another name, so that its inode number is not reused.
        fs::rename(&entry, sys.path().join("fs/ext4/gone")).unwrap();
        assert_eq!(query(), None, "not mounted");
        fs::create_dir(&entry).unwrap();
        assert_ne!(query().unwrap().instance, before.instance);
    }

    #[test]
    fn errors_of_the_file_system_are_counted() {
        let sys = sysfs();
        fs::write(sys.path().join("fs/ext4/sda1/errors_count"), "3\n").unwrap();
        assert_eq!(mounted(sys.path(), EXT4, SDA1).unwrap().errors, 3);
    }

    #[test]
    fn a_file_system_without_sysfs_entry_is_unknown() {
        let sys = sysfs();
        assert_eq!(mounted(sys.path(), EXT4, SDA1 + 1), None, "no such device");
        assert_eq!(mounted(sys.path(), XFS, SDA1), None, "another kind of file system");
        assert_eq!(mounted(sys.path(), 0x0102_1994, SDA1), None, "tmpfs has no device");
        assert_eq!(mounted(Path::new("/nonexistent"), EXT4, SDA1), None, "no sysfs in this container");
    }

    #[test]
    fn a_file_system_is_the_same_as_long_as_it_is_mounted() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(FileSystem::of(directory.path()), FileSystem::of(directory.path()));
    }
}
