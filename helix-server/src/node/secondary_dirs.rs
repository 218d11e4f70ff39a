//! Finds and locks the secondary log directories at a start, and judges what a crash may have taken from
//! each.

use std::io;
use std::path::{Path, PathBuf};

use helix_raft::planted;
use helix_wal::disk::Disk;
use tracing::{info, warn};

use crate::config::ServerConfig;
use crate::durable::directories::{DirChange, DirId, Directories, Listed};
use crate::durable::directory_match::{self, Matched, Offline};
use crate::durable::layout::DataDir;
use crate::durable::secondary::{self, Found};
use crate::durable::start::StartDecision;
use crate::durable::state::WriteMode;
use crate::durable::state_file::Starting;
use crate::env::Env;

pub(super) fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned()).components().collect()
}

/// Changes nothing. `primary` is `None` if that doesn't exist.
pub(super) fn find(env: &Env, config: &ServerConfig, primary: Option<&dyn Disk>) -> io::Result<Matched> {
    check_apart(config)?;
    let known = match primary.map(secondary::listed).transpose() {
        // Opening the state file says what is wrong with it.
        Err(error) if error.kind() == io::ErrorKind::InvalidData => return Ok(Matched::default()),
        known => known?.flatten(),
    };
    let look = |path: &PathBuf| {
        let found = env
            .platform()
            .look_at_dir(path)
            .and_then(|it| it.map_or(Ok(Found::Blank), |it| secondary::look(&*it)));
        (absolute(path), found.unwrap_or_else(|error| Found::Unusable(error.to_string())))
    };
    let mut found = Vec::from_iter(config.broker.secondary_dirs().iter().map(look));
    if known.is_none()
        && let Some(first @ Found::Secondary { .. }) = primary.map(secondary::look).transpose()?
    {
        found.push((absolute(&config.data_dir), first));
    }
    directory_match::matched(known.as_ref(), &found, config.broker.lost_dirs()).map_err(io::Error::other)
}

fn check_apart(config: &ServerConfig) -> io::Result<()> {
    let paths =
        Vec::from_iter(config.log_dirs().map(|it| it.canonicalize().unwrap_or_else(|_| absolute(it))));
    match paths.iter().find(|path| paths.iter().filter(|other| path.starts_with(other)).count() > 1) {
        Some(path) => {
            Err(io::Error::other(format!("{} is listed twice, or lies within another entry", path.display())))
        }
        None => Ok(()),
    }
}

/// A directory that this process has locked.
pub(super) struct Locked {
    pub(super) id: DirId,
    pub(super) env: Env,
    pub(super) directory: DataDir,
    /// See [`StartDecision::writes_intact`].
    pub(super) writes_intact: bool,
}

impl Locked {
    fn open(env: &Env, config: &ServerConfig, id: DirId, path: &Path) -> io::Result<Self> {
        let env = env.of_directory(path);
        let directory =
            env.platform().open_log_dir(path, config.log_dirs().count()).map_err(io::Error::other)?;
        Ok(Self { id, directory: directory.map_disks(|disk| env.metered(disk)), env, writes_intact: true })
    }

    fn listed(&self) -> Listed {
        Listed {
            path: self.directory.path().display().to_string(),
            file_system: self.directory.file_system().mounted,
            ..Listed::default()
        }
    }

    /// Leaves two marks, so that any copy from before this start differs from what a crash can leave.
    pub(super) fn mark(&self, state: &mut Starting) -> io::Result<()> {
        for _ in 0..2 {
            let mark = state.directories().secondary[&self.id].mark + 1;
            secondary::store_mark(&**self.directory.root(), mark)?;
            let record = |all: &mut Directories| {
                all.apply(DirChange::Marked(self.id, mark));
                all.secondary.entry(self.id).and_modify(|it| it.has_failed = false);
            };
            state.change_directories(&[], record).map_err(io::Error::other)?;
        }
        Ok(())
    }
}

pub(super) struct Secondaries {
    pub(super) locked: Vec<Locked>,
    pub(super) matched: Matched,
}

impl Secondaries {
    pub(super) fn lock(env: &Env, config: &ServerConfig, mut matched: Matched) -> Self {
        let mut locked = Vec::new();
        for (id, path) in std::mem::take(&mut matched.present) {
            match Locked::open(env, config, id, &path) {
                Ok(one) => locked.push(one),
                Err(error) => matched.offline.push(Offline { id, path, reason: error.to_string() }),
            }
        }
        Self { locked, matched }
    }

    pub(super) fn judge(&mut self, decision: &mut StartDecision, all: &mut Directories, was_clean: bool) {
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
    pub(super) fn add_new(
        &mut self,
        env: &Env,
        config: &ServerConfig,
        state: &mut Starting,
    ) -> io::Result<()> {
        for path in &self.matched.new {
            let one = Locked::open(env, config, DirId((env.random_u64() as u32).max(1)), path)?;
            if !one.directory.wal().list()?.is_empty() {
                return Err(io::Error::other(format!(
                    "{} has a log of unknown origin: empty it",
                    path.display()
                )));
            }
            secondary::store_identity(&**one.directory.root(), one.id, state.decision().state.replica)?;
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
