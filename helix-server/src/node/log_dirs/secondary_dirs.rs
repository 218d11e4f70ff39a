//! Finds and locks the secondary log directories at a start, and judges what a crash may have taken from
//! each.

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use helix_platform::config::{DiskReplacement, ServerConfig};
use helix_platform::durable::layout::{DataDir, OpenDataDirError};
use helix_platform::durable::log_dirs::directories::{DirChange, DirId, Directories, Listed};
use helix_platform::durable::log_dirs::directory_match::{self, Matched, Offline, Settings, Trust};
use helix_platform::durable::log_dirs::secondary::{self, Found};
use helix_platform::durable::state::WriteMode;
use helix_platform::durable::state::file::{Starting, WriteStateError};
use helix_platform::durable::state::start::StartDecision;
use helix_platform::env::Env;
use helix_platform::env::hung_disk::{is_hang, unless_hung};
use helix_raft::{ReplicaId, planted};
use helix_replication::log_dirs::LogDir;
use helix_wal::disk::Disk;
use tracing::{info, warn};

/// Any copy from before a start then differs from what a crash can leave.
pub(super) const MARKS_PER_START: u64 = 2;

pub(crate) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).components().collect()
}

/// Blocks on the disk.
pub(super) fn look_at(env: &Env, path: &Path) -> io::Result<Found> {
    env.platform().look_at_dir(path)?.map_or(Ok(Found::Blank), |it| secondary::look(&*it))
}

fn real_path(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| absolute(path))
}

/// Looks at the paths of `log.dirs`. Changes nothing.
pub(crate) struct Survey<'a> {
    env: &'a Env,
    config: &'a ServerConfig,
    /// A second look doesn't wait for these again.
    hung: Vec<PathBuf>,
}

impl<'a> Survey<'a> {
    pub(crate) const fn new(env: &'a Env, config: &'a ServerConfig) -> Self {
        Self { env, config, hung: Vec::new() }
    }

    /// Like [`Self::find`], before the primary is locked or created.
    pub(crate) fn find_unlocked(&mut self) -> io::Result<Matched> {
        self.find(self.env.platform().look_at_dir(&self.config.data_dir)?.as_deref())
    }

    /// `primary` is `None` if that doesn't exist.
    pub(crate) fn find(&mut self, primary: Option<&dyn Disk>) -> io::Result<Matched> {
        let (config, mut found) = (self.config, self.look()?);
        let known = match primary.map(secondary::listed).transpose() {
            // Opening the state file says what is wrong with it.
            Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(Matched::default()),
            known => known?.flatten(),
        };
        let mut settings = Settings {
            node: config.node_id,
            lost: &config.broker.lost_dirs.0,
            replaces_disk: config.replace_disk == DiskReplacement::Now,
            has_peers: config.peers.iter().any(|peer| peer.node != config.node_id),
        };
        // A secondary directory can't become the primary.
        if known.is_none()
            && let Some(first @ Found::Secondary(_)) = primary.map(secondary::look).transpose()?
        {
            found.push((absolute(&config.data_dir), first));
            settings.replaces_disk = false;
        }
        directory_match::matched(known.as_ref(), &found, settings).map_err(io::Error::other)
    }

    fn look(&mut self) -> io::Result<Vec<(PathBuf, Found)>> {
        let paths = self.config.secondary_dirs.iter().map(|path| absolute(path));
        let paths = Vec::from_iter(paths.filter(|path| !self.hung.contains(path)));
        let looks = unless_hung(paths.iter().cloned().map(|path| {
            (self.env.of_directory(&path), move |env: &Env| {
                env.as_one_operation(|| Ok((real_path(&path), look_at(env, &path)?)))
            })
        }));
        let (mut found, mut real_paths) = (Vec::new(), vec![real_path(&self.config.data_dir)]);
        for (path, look) in paths.into_iter().zip(looks) {
            match look {
                Ok((real, there)) => {
                    real_paths.push(real);
                    found.push((path, there));
                }
                Err(error) if is_hang(&error) => self.hung.push(path),
                Err(error) => found.push((path, Found::Unusable(error.to_string()))),
            }
        }
        found.extend(self.hung.iter().map(|path| (path.clone(), Found::Hung)));
        check_apart(&real_paths).map(|()| found)
    }
}

fn check_apart(paths: &[PathBuf]) -> io::Result<()> {
    match paths.iter().find(|path| paths.iter().filter(|other| path.starts_with(other)).count() > 1) {
        Some(path) => {
            Err(io::Error::other(format!("{} is listed twice, or lies within another entry", path.display())))
        }
        None => Ok(()),
    }
}

/// A directory that this process has locked.
#[derive(Clone)]
pub(crate) struct Locked {
    pub(crate) id: DirId,
    pub(crate) env: Env,
    pub(crate) directory: Arc<DataDir>,
    /// Equal for the directories of one file system.
    pub(crate) device: Option<u64>,
    /// See [`StartDecision::writes_intact`].
    pub(crate) writes_intact: bool,
}

impl Locked {
    /// Blocks on the disk. `env` is that of the directory, which is one of `count`.
    pub(super) fn open(env: &Env, id: DirId, path: &Path, count: usize) -> io::Result<Self> {
        env.as_one_operation(|| match env.platform().open_log_dir(path, count) {
            Ok(directory) => Ok(Self::of(env, id, directory.map_disks(|disk| env.metered(disk)))),
            Err(error @ OpenDataDirError::InUse { .. }) => {
                Err(io::Error::new(io::ErrorKind::WouldBlock, error))
            }
            Err(error) => Err(io::Error::other(error)),
        })
    }

    pub(crate) fn of(env: &Env, id: DirId, directory: DataDir) -> Self {
        let device = directory.path().metadata().ok().map(|it| it.dev());
        Self { id, env: env.clone(), directory: Arc::new(directory), device, writes_intact: true }
    }

    pub(super) fn listed(&self) -> Listed {
        Listed {
            path: self.directory.path().display().to_string(),
            file_system: self.directory.file_system().mounted,
            ..Listed::default()
        }
    }
}

/// Leaves the marks of a start, which follow `last`. Each is recorded before the next.
pub(crate) fn leave_marks(
    dir: &LogDir,
    last: u64,
    mut record: impl FnMut(DirChange) -> Result<(), WriteStateError>,
) -> io::Result<()> {
    for mark in last + 1..=last + MARKS_PER_START {
        let root = Arc::clone(&dir.root);
        dir.env.unless_hung(move |_| secondary::store_mark(&*root, mark))?;
        record(DirChange::Marked(dir.id, mark)).map_err(io::Error::other)?;
    }
    Ok(())
}

pub(crate) struct Secondaries {
    pub(crate) locked: Vec<Locked>,
    pub(crate) matched: Matched,
}

impl Secondaries {
    pub(crate) fn lock(env: &Env, config: &ServerConfig, matched: Matched) -> io::Result<Self> {
        let count = config.log_dirs().count();
        let present = Vec::from_iter(matched.present.iter().map(|(id, (path, ..))| (*id, path.clone())));
        let outcomes = unless_hung(present.iter().cloned().map(|(id, path)| {
            (env.of_directory(&path), move |env: &Env| Locked::open(env, id, &path, count))
        }));
        let mut all = Self { locked: Vec::new(), matched };
        for ((id, path), outcome) in present.into_iter().zip(outcomes) {
            match outcome {
                Ok(one) => all.locked.push(one),
                Err(error) => all.leave_offline(id, &path, &error)?,
            }
        }
        Ok(all)
    }

    /// Fails for a directory that is being adopted: the node wouldn't know which replicas are offline.
    pub(crate) fn leave_offline(&mut self, id: DirId, path: &Path, error: &io::Error) -> io::Result<()> {
        if self.trust(id) == Trust::Adopted {
            return Err(io::Error::other(format!(
                "{}: {error}. Or take it out of log.dirs until it works",
                path.display()
            )));
        }
        self.matched.offline.push(if is_hang(error) {
            Offline::hung(id, path)
        } else {
            Offline::failed(id, path, error.to_string())
        });
        Ok(())
    }

    pub(crate) fn trust(&self, id: DirId) -> Trust {
        self.matched.present.get(&id).map_or(Trust::Current, |(.., trust)| *trust)
    }

    /// Whether the directory gets its marks only once the node has found its cluster.
    pub(crate) fn is_unconfirmed(&self, id: DirId, own: ReplicaId) -> bool {
        self.matched
            .present
            .get(&id)
            .is_some_and(|(_, label, trust)| *trust == Trust::Adopted || label.replica != own)
    }

    pub(crate) fn judge(&mut self, decision: &mut StartDecision, all: &mut Directories, was_clean: bool) {
        for (id, listed) in self.matched.retired.iter().filter_map(|id| all.secondary.remove_entry(id)) {
            if listed.is_empty || !all.assigned.values().any(|it| *it == id) {
                info!(%id, listed.path, "removed an empty log directory");
            } else {
                warn!(%id, listed.path, "giving up a log directory: records that only it has are lost");
            }
        }
        // This start overwrites what is known of the last stop.
        for offline in self.matched.offline.iter().filter(|_| !was_clean) {
            all.apply(DirChange::Failed(offline.id));
        }
        for one in &mut self.locked {
            let (.., trust) = self.matched.present[&one.id];
            if trust == Trust::Adopted {
                one.writes_intact = false;
                continue;
            }
            if trust != Trust::Current {
                all.apply(DirChange::Failed(one.id));
            }
            let (Listed { mark, has_failed, file_system, .. }, now) =
                (all.secondary[&one.id].clone(), one.directory.file_system());
            let is_same = file_system.zip(now.mounted).is_none_or(|(then, now)| then == now);
            let has_cache = decision.writes_intact && now.page_cache_outlives_process && is_same;
            one.writes_intact = !has_failed && (was_clean || has_cache);
            let is_suspect =
                has_failed || (!one.writes_intact && decision.state.written_in == WriteMode::ReplicationOnly);
            if is_suspect && !planted("directory-is-trusted") {
                warn!(path = %one.directory.path().display(), "this directory may lack records: its replicas are recovering");
                decision.state.recovering.mark(all.groups_in(one.id));
            }
            all.secondary.insert(one.id, Listed { mark, has_failed, ..one.listed() });
        }
    }

    /// Gives each blank directory its id, and then lists it.
    pub(crate) fn add_new(
        &mut self,
        env: &Env,
        config: &ServerConfig,
        state: &mut Starting,
    ) -> io::Result<()> {
        for path in &self.matched.new {
            let id = DirId((env.random_u64() as u32).clamp(1, DirId::LOST.0 - 1));
            let (new, count, replica) =
                (path.clone(), config.log_dirs().count(), state.decision().state.replica);
            let added = env.of_directory(path).unless_hung(move |env| {
                let one = Locked::open(env, id, &new, count)?;
                if !one.directory.wal().list()?.is_empty() {
                    return Err(io::Error::other("it has a log of unknown origin; list an empty one"));
                }
                secondary::store_identity(&**one.directory.root(), id, replica).map(|()| one)
            });
            let one = added.map_err(|error| {
                io::Error::other(format!("{} can't become a log directory: {error}", path.display()))
            })?;
            state
                .change_directories(&[], |all| _ = all.secondary.insert(one.id, one.listed()))
                .map_err(io::Error::other)?;
            info!(id = %one.id, path = %path.display(), "added a log directory");
            self.locked.push(one);
        }
        self.locked.sort_by(|one, other| one.directory.path().cmp(other.directory.path()));
        Ok(())
    }
}
