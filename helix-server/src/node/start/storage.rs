//! Opens the node's data on disk, in the order that recovery depends on.

use std::sync::Arc;

use helix_platform::config::log_dirs::cordons;
use helix_platform::config::{ServerConfig, WriteDurability};
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::durable::layout::{DataDir, OpenDataDirError, PEER_MARKS_FILE};
use helix_platform::durable::log_dirs::directories::{DirChange, DirId};
use helix_platform::durable::log_dirs::directory_match::Trust;
use helix_platform::durable::log_dirs::secondary;
use helix_platform::durable::state::WriteMode;
use helix_platform::durable::state::file::{self, StartError, Starting, StateFile, SyncedChangeError};
use helix_platform::durable::state::start::StartContext;
use helix_platform::durable::votes::writer::VoteWriter;
use helix_platform::durable::votes::{LoadedVotes, OpenVotesError, VoteStore};
use helix_platform::durable::{ballast, inventory, removed};
use helix_platform::env::Env;
use helix_raft::ReplicaId;
use helix_replication::log_dirs::{DirUpdate, LogDir, LogDirs};
use helix_replication::peers::PeerMarks;
use helix_wal::OpenError;
use helix_wal::disk::{NoteFile, is_out_of_space};
use thiserror::Error;
use tokio::sync::mpsc;
use tracing::{info, warn};

use super::own_directory::{self, DataElsewhere};
use super::stored_logs::Logs;
use super::wal_opener::{Opened, WalOpener};
use crate::node::log_dirs::adopted_dirs::{self, Unconfirmed};
use crate::node::log_dirs::secondary_dirs::{self, Locked, Secondaries, Survey};
use crate::node::parts::Parts;

/// Why the node can't use its data. It then does not start: it never falls back to keeping data in memory.
#[derive(Debug, Error)]
pub enum OpenStorageError {
    /// The directory can't be opened.
    #[error(transparent)]
    Directory(#[from] OpenDataDirError),
    /// The data is in another directory.
    #[error(transparent)]
    Elsewhere(#[from] DataElsewhere),
    /// A file system call failed.
    #[error("can't open {what}{}: {source}", if *.what == LOG_DIRS { "" } else { " in the data directory" })]
    Io {
        /// What the node tried to open.
        what: &'static str,
        /// The system's error.
        source: std::io::Error,
    },
    /// The state file can't be used.
    #[error(transparent)]
    State(#[from] StartError),
    /// The votes file can't be used.
    #[error(transparent)]
    Votes(#[from] OpenVotesError),
    /// The WAL can't be opened.
    #[error("can't open the write-ahead log: {0}")]
    Wal(#[from] OpenError),
    /// The change of the durability mode failed.
    #[error(transparent)]
    Mode(#[from] SyncedChangeError<helix_wal::AppendError>),
}

pub(super) const LOG_DIRS: &str = "the log directories";

/// Everything on disk, open.
pub(crate) struct Storage {
    /// These handles hold the locks of the log directories.
    pub(crate) directories: Vec<Arc<DataDir>>,
    pub(super) unconfirmed: Unconfirmed,
    pub(crate) state: StateFile,
    pub(crate) dirs: Arc<LogDirs>,
    pub(super) dir_updates: mpsc::UnboundedReceiver<DirUpdate>,
    pub(super) logs: Logs,
    pub(crate) votes: Arc<VoteWriter>,
    pub(super) loaded_votes: Arc<LoadedVotes>,
    pub(super) peer_marks: PeerMarks,
}

impl Storage {
    pub(crate) fn is_removed(&self) -> Result<bool, OpenStorageError> {
        removed::is_noted(&*self.dirs.primary().root, self.state.state().replica).map_err(io("a note"))
    }

    /// The node has found its cluster.
    pub(super) fn confirm_directories(&mut self, founded: &FoundedCluster) -> Result<(), OpenStorageError> {
        self.unconfirmed.confirm(founded, &self.dirs, &mut self.state).map_err(io(LOG_DIRS))
    }
}

fn io(what: &'static str) -> impl Fn(std::io::Error) -> OpenStorageError {
    move |source| OpenStorageError::Io { what, source }
}

/// Opens the directories: first the state file, which tells whether a crash may have taken data, then the votes
/// and the WALs.
pub(crate) fn open(parts: &Parts) -> Result<Storage, OpenStorageError> {
    let Parts { env, config, .. } = parts;
    let (directory, mut others) = lock(env, config)?;
    let disk = Arc::clone(directory.root());
    let mode = match config.initial_durability() {
        WriteDurability::ReplicationOnly => WriteMode::ReplicationOnly,
        WriteDurability::Fsync => WriteMode::Fsync,
    };
    // Without it, the steps that need space report that.
    let _released = ballast::release_if_needed(&*disk);
    let loss = inventory::check(&*disk, &**directory.wal()).map_err(io("the log"))?;
    let inventory = inventory::open(&*disk).map_err(io("the inventory"))?;
    own_directory::note_first_start(config).map_err(io("a note"))?;
    // Without the note, their return needs the operator's word.
    let _noted = secondary::note_retired(&*disk, &others.matched.retired);
    let mut starting = start_state(env, config, &directory, mode, &mut others)?;
    own_directory::note_choice(config).map_err(io("a note"))?;
    if let Some(loss) = loss {
        warn!("{loss}: all replicas of this node are recovering");
        starting.mark_all_recovering().map_err(StartError::from)?;
    }
    others.add_new(env, config, &mut starting).map_err(io(LOG_DIRS))?;
    let (votes, loaded_votes) = open_votes(env, &*disk)?;

    let primary = Locked {
        writes_intact: starting.decision().writes_intact,
        ..Locked::of(env, DirId::PRIMARY, directory)
    };
    let opened = open_wals(parts, &primary, inventory, &mut others, &mut starting)?;
    adopted_dirs::list(&others, &opened, &mut starting).map_err(StartError::from)?;
    let unconfirmed = Unconfirmed::among(&others, starting.decision().state.replica);
    let mut state =
        starting.begin_writing(mode, || opened.iter().try_for_each(|(dir, _)| dir.wal.sync_now()))?;
    let (mut logs, mut open) = (Logs::default(), Vec::new());
    for (number, (dir, recovered)) in opened.into_iter().enumerate() {
        let dir = LogDir { number, ..dir };
        logs.add(&dir, recovered, &mut state).map_err(StartError::from)?;
        open.push(dir);
    }
    let (dirs, dir_updates) = LogDirs::new(open, others.matched.offline, state.directories().clone());
    *dirs.leftovers.lock() = std::mem::take(&mut logs.leftovers);
    dirs.measure_all(&config.broker);
    let marks = NoteFile::read(&*disk, PEER_MARKS_FILE).map_err(io("the marks of other nodes"))?;
    let directories = [primary].into_iter().chain(others.locked).map(|it| it.directory).collect();
    let peer_marks = PeerMarks::from_numbers(&marks);
    Ok(Storage { directories, unconfirmed, state, dirs, dir_updates, logs, votes, loaded_votes, peer_marks })
}

fn lock(env: &Env, config: &ServerConfig) -> Result<(DataDir, Secondaries), OpenStorageError> {
    let (count, mut survey) = (config.log_dirs().count(), Survey::new(env, config));
    // If the primary hangs, this line is the last one.
    info!("opening the data directory {}", config.data_dir.display());
    if let Err(problem) = cordons::check_own(config) {
        warn!("{problem}");
    }
    own_directory::check_image(config)?;
    own_directory::check_complete(&config.data_dir)?;
    // A refused start must leave nothing at the mount point of the primary.
    if count > 1 {
        survey.find_unlocked().map_err(io(LOG_DIRS))?;
    }
    let directory = env.platform().open_log_dir(&config.data_dir, count)?.map_disks(|disk| env.metered(disk));
    let matched = survey.find(Some(&**directory.root())).map_err(io(LOG_DIRS))?;
    Ok((directory, Secondaries::lock(env, config, matched).map_err(io(LOG_DIRS))?))
}

/// The primary comes first. A secondary directory that fails or hangs stays offline.
fn open_wals(
    parts: &Parts,
    primary: &Locked,
    inventory: NoteFile,
    others: &mut Secondaries,
    state: &mut Starting,
) -> Result<Vec<Opened>, OpenStorageError> {
    let opener = parts.wal_opener();
    let devices = Vec::from_iter(others.locked.iter().chain([primary]).filter_map(|it| it.device));
    let sharing = |one: &Locked| devices.iter().filter(|it| Some(**it) == one.device).count().max(1);
    let first =
        opener.open(primary, sharing(primary), inventory, parts.fatal.clone()).inspect_err(|error| {
            if let OpenError::Io { source, .. } = error
                && !is_out_of_space(source)
                && let Err(error) = state.mark_disk_failed()
            {
                warn!(%error, "can't record in the state file that the disk has failed");
            }
        })?;
    let mut opened = vec![first];
    for one in std::mem::take(&mut others.locked) {
        match open_secondary(&opener, one.clone(), sharing(&one), others, state) {
            Ok(found) => {
                opened.push(found);
                others.locked.push(one);
            }
            Err(error) => {
                one.env.close_dir();
                state
                    .change_directories(&[], |all| all.apply(DirChange::Failed(one.id)))
                    .map_err(StartError::from)?;
                others.leave_offline(one.id, one.directory.path(), &error).map_err(io(LOG_DIRS))?;
            }
        }
    }
    others.matched.offline.iter().for_each(|it| tracing::error!("the log directory {it}"));
    Ok(opened)
}

fn open_secondary(
    opener: &WalOpener,
    mut one: Locked,
    sharing: usize,
    others: &Secondaries,
    state: &mut Starting,
) -> std::io::Result<Opened> {
    let (id, trust, directory) = (one.id, others.trust(one.id), Arc::clone(&one.directory));
    let mark = state.directories().secondary.get(&id).map(|listed| listed.mark);
    let lacks_files = one.env.unless_hung(move |_| {
        // Without it, the steps that need space report that.
        let _released = ballast::release_if_needed(&**directory.root());
        Ok(mark != Some(0) && inventory::check_secondary(&**directory.root(), &**directory.wal())?)
    })?;
    if lacks_files || trust == Trust::Older {
        let groups = Vec::from_iter(state.directories().groups_in(id));
        state.change_directories(&groups, |_| {}).map_err(std::io::Error::other)?;
        one.writes_intact = false;
    }
    let opener = opener.clone();
    let opened = one.env.clone().unless_hung(move |_| opener.open_secondary(&one, sharing))?;
    if let Some(mark) = mark.filter(|_| !others.is_unconfirmed(id, state.decision().state.replica)) {
        secondary_dirs::leave_marks(&opened.0, mark, |marked| {
            state.change_directories(&[], |all| {
                all.apply(marked);
                all.secondary.entry(id).and_modify(|it| it.has_failed = false);
            })
        })?;
    }
    Ok(opened)
}

fn open_votes(
    env: &Env,
    disk: &dyn helix_wal::disk::Disk,
) -> Result<(Arc<VoteWriter>, Arc<LoadedVotes>), OpenStorageError> {
    let (store, loaded) = VoteStore::open(disk)?;
    if loaded.torn_writes() > 0 || loaded.lost_pairs() > 0 {
        warn!(
            torn = loaded.torn_writes(),
            lost = loaded.lost_pairs(),
            "parts of the votes file cannot be read: a torn write is normal after a crash, a lost pair is damage"
        );
    }
    Ok((env.start_votes(store).map_err(io("the votes file"))?, Arc::new(loaded)))
}

fn start_state(
    env: &Env,
    config: &ServerConfig,
    directory: &DataDir,
    mode: WriteMode,
    others: &mut Secondaries,
) -> Result<Starting, StartError> {
    let around = StartContext {
        node: config.node_id,
        mode,
        boot: env.platform().boot(),
        page_cache_outlives_process: directory.file_system().page_cache_outlives_process,
        file_system: directory.file_system().mounted,
        fresh_replica: ReplicaId(env.random_u64().max(1)),
    };
    let starting = file::start(Arc::clone(directory.root()), &around, |decision, all, was_clean| {
        others.judge(decision, all, was_clean);
    })?;
    let decision = starting.decision();
    info!(
        node = %decision.state.node,
        replica = %decision.state.replica,
        incarnation = decision.state.incarnation.get(),
        blank = decision.blank,
        "opened the data directory {}", directory.path().display()
    );
    if let Some(reason) = decision.suspect {
        warn!(
            ?reason,
            "acknowledged records may be missing on this disk: its replicas are recovering, and \
             don't vote until their leaders have confirmed their logs"
        );
    }
    Ok(starting)
}
