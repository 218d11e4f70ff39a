//! The secondary log directories of a machine. Each is on a disk of its own.

use std::path::{Path, PathBuf};

use helix_platform::config::{DiskReplacement, ServerConfig};
use helix_wal::disk::{Crash, Disk, NoteFile};

use super::{Machine, Volume};
use crate::fleet::dir_path;

/// What can happen to one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum DirFault {
    /// It fails, and loses what was not synced.
    Unplugged,
    FailedSyncs,
    Hung,
    /// The process is killed, and then it loses what was not synced.
    Remounted,
    /// The process is killed, and the next one finds an empty mount point.
    Missing,
    /// The same with a copy from before the last start.
    Older,
    /// The same with a new disk. The operator gives up the old one.
    Lost,
}

impl DirFault {
    pub(crate) const ALL: [Self; 7] = [
        Self::Unplugged,
        Self::FailedSyncs,
        Self::Hung,
        Self::Remounted,
        Self::Missing,
        Self::Older,
        Self::Lost,
    ];
}

#[derive(Clone)]
pub(crate) struct Dir {
    pub(super) mounted: Volume,
    pub(super) mounts: u64,
    /// While something else is mounted in its place.
    unmounted: Option<Volume>,
    before_start: Option<Volume>,
    is_unplugged: bool,
}

impl Dir {
    pub(super) const fn new(mounted: Volume) -> Self {
        Self { mounted, mounts: 0, unmounted: None, before_start: None, is_unplugged: false }
    }

    pub(super) fn crash(&mut self, crash: Crash) {
        let is_unplugged = std::mem::take(&mut self.is_unplugged);
        self.mounts += u64::from(is_unplugged);
        self.mounted.crash(if is_unplugged { Crash::Machine } else { crash });
        self.unmounted.iter_mut().for_each(|it| it.crash(crash));
    }

    pub(super) fn keep_copy(&mut self) {
        let Volume { root, wal, .. } = &self.mounted;
        if self.unmounted.is_none() {
            self.before_start =
                Some(Volume { root: root.duplicate(0), wal: wal.duplicate(0), dirs: Vec::new() });
        }
    }
}

/// Its place among the secondary ones.
pub(super) fn index_of(path: &Path) -> Option<usize> {
    path.file_name()?.to_str()?.parse::<usize>().ok()?.checked_sub(1)
}

impl Machine {
    /// With the primary, which has the number 0.
    pub(crate) fn dir_count(&self) -> usize {
        self.hardware.volume.lock().dirs.len() + 1
    }

    fn with_dir<T>(&self, number: usize, work: impl FnOnce(&mut Dir) -> T) -> T {
        work(&mut self.hardware.volume.lock().dirs[number - 1])
    }

    /// Returns the id of the directory.
    pub(crate) fn harm_dir(&mut self, number: usize, fault: DirFault) -> u64 {
        let blank = Volume::blank(&mut self.hardware.random.lock());
        let id =
            self.with_dir(number, |dir| NoteFile::read(&dir.mounted.root, "directory")).map_or(0, |it| it[0]);
        self.has_bad_dir = true;
        self.witness.dir_failed(self.place());
        if fault == DirFault::Lost {
            self.given_up = Some((id, self.with_dir(number, |dir| dir.clone())));
        }
        self.with_dir(number, |dir| match fault {
            DirFault::Unplugged | DirFault::Remounted => {
                dir.is_unplugged = true;
                dir.mounted.wal.stop_after(0);
            }
            DirFault::FailedSyncs => dir.mounted.wal.fail_syncs(true),
            DirFault::Hung => *self.delays.hung_dir.lock() = Some(PathBuf::from(dir_path(number))),
            DirFault::Missing | DirFault::Older => {
                let other = dir.before_start.take().filter(|_| fault == DirFault::Older).unwrap_or(blank);
                dir.unmounted = Some(std::mem::replace(&mut dir.mounted, other));
            }
            DirFault::Lost => *dir = Dir::new(blank),
        });
        if !matches!(fault, DirFault::Unplugged | DirFault::FailedSyncs | DirFault::Hung) {
            self.kill_process();
        }
        id
    }

    /// Kills the process if it may have given up a directory.
    pub(crate) fn repair_dirs(&mut self) {
        if !std::mem::take(&mut self.has_bad_dir) {
            return;
        }
        self.witness.dir_failed(self.place());
        self.kill_process();
        self.end_hang();
        for dir in &mut self.hardware.volume.lock().dirs {
            if let Some(own) = dir.unmounted.take() {
                dir.mounted = own;
            }
        }
    }

    /// The operator makes do with the copy that is mounted there.
    #[allow(dead_code, reason = "only scripted schedules need it, which the program lacks")]
    pub(crate) fn accept_dir(&self, number: usize) {
        self.witness.disk_damaged(self.place());
        self.with_dir(number, |dir| {
            dir.unmounted = None;
            dir.mounted.root.create("accept-loss", 0).expect("the disk works");
        });
    }

    pub(crate) fn end_hang(&self) {
        *self.delays.hung_dir.lock() = None;
    }

    /// Kills the process, and mounts the directory that it has given up last after the others. Returns its id.
    pub(crate) fn return_dir(&mut self) -> Option<u64> {
        let (id, mut dir) = self.given_up.take().filter(|_| self.endpoint().get().is_some())?;
        self.witness.dir_failed(self.place());
        self.kill_process();
        dir.crash(Crash::Machine);
        self.hardware.volume.lock().dirs.push(dir);
        Some(id)
    }

    /// Kills the process.
    pub(crate) fn take_secondaries(&mut self) -> Vec<Dir> {
        self.kill_process();
        self.repair_disks();
        std::mem::take(&mut self.hardware.volume.lock().dirs)
    }

    pub(crate) fn adopt(&mut self, secondaries: Vec<Dir>) {
        self.hardware.volume.lock().dirs = secondaries;
        self.set_replace_disk(DiskReplacement::Now);
    }

    /// Leaves only this many bytes.
    pub(crate) fn fill_dir(&self, number: usize, left_bytes: u64) {
        self.witness.let_fail(self.place());
        self.with_dir(number, |dir| {
            dir.mounted.wal.set_capacity_bytes(dir.mounted.wal.used_bytes() + left_bytes);
        });
    }

    /// Kills the process, and mounts each at the path of another.
    pub(crate) fn swap_dirs(&mut self) {
        self.kill_process();
        self.hardware.volume.lock().dirs.reverse();
    }

    /// For its next process.
    pub(crate) fn take_properties(&mut self, of: ServerConfig) {
        self.config.broker = of.broker;
        self.config.secondary_dirs = of.secondary_dirs;
        self.sizes.configure(&mut self.config.broker);
    }
}
