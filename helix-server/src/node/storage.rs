//! Opens the node's data on disk, in the order that recovery depends on.

use std::collections::{BTreeSet, HashMap};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use helix_raft::{GroupId, Index, ReplicaId};
use helix_wal::disk::{NoteFile, is_out_of_space};
use helix_wal::{DamageScope, Offset, OpenError, RecoveredGroup, WalOptions};
use thiserror::Error;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::{info, warn};

use super::own_directory::{self, DataElsewhere};
use super::secondary_dirs::{self, Locked, Secondaries};
use crate::config::{ServerConfig, WriteDurability};
use crate::durable::directories::{DirChange, DirId, Directories};
use crate::durable::directory_match::Offline;
use crate::durable::layout::{DataDir, OpenDataDirError, PEER_MARKS_FILE};
use crate::durable::start::StartContext;
use crate::durable::state::WriteMode;
use crate::durable::state_file::{self, StartError, Starting, StateFile, SyncedChangeError};
use crate::durable::vote_writer::VoteWriter;
use crate::durable::votes::{LoadedVotes, OpenVotesError, VoteStore};
use crate::durable::{ballast, inventory};
use crate::entry::ToRaft;
use crate::env::Env;
use crate::log_dirs::{DirUpdate, Leftovers, LogDir, LogDirs};
use crate::ops::fatal::Fatal;
use crate::partition::clean_section::CleanedSegmentId;
use crate::partition::table::PartitionTable;
use crate::peers::PeerMarks;
use crate::shard::Shards;
use crate::shard::clean_section::delete_unnamed;
use crate::shard::clean_section::named_segments;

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
pub(super) struct Storage {
    /// These handles hold the locks of the log directories.
    pub(super) directories: Vec<DataDir>,
    pub(super) state: StateFile,
    pub(super) dirs: Arc<LogDirs>,
    pub(super) dir_updates: mpsc::UnboundedReceiver<DirUpdate>,
    pub(super) logs: Logs,
    pub(super) votes: Arc<VoteWriter>,
    pub(super) loaded_votes: Arc<LoadedVotes>,
    pub(super) peer_marks: PeerMarks,
}

/// What the WALs hold.
#[derive(Default)]
pub(super) struct Logs {
    pub(super) recovered: HashMap<GroupId, RecoveredGroup>,
    /// Entries that are known to be damaged.
    pub(super) damaged: Vec<(GroupId, Index)>,
    /// Groups whose log can't be used.
    pub(super) unusable: BTreeSet<GroupId>,
    pub(super) leftovers: Leftovers,
}

/// What each WAL needs from the node.
pub(super) struct Opener<'a> {
    pub(super) env: &'a Env,
    pub(super) config: &'a ServerConfig,
    pub(super) shards: &'a Shards,
    pub(super) partitions: &'a Arc<PartitionTable>,
    pub(super) fatal: &'a Fatal,
}

type Opened = (LogDir, helix_wal::Recovered);

fn io(what: &'static str) -> impl Fn(std::io::Error) -> OpenStorageError {
    move |source| OpenStorageError::Io { what, source }
}

impl Opener<'_> {
    /// Opens the directories: first the state file, which tells whether a crash may have taken data, then the
    /// votes and the WALs.
    pub(super) fn open(&self) -> Result<Storage, OpenStorageError> {
        let Self { env, config, .. } = *self;
        let (directory, mut others) = self.lock()?;
        let disk = Arc::clone(directory.root());
        let mode = match config.write_durability {
            WriteDurability::ReplicationOnly => WriteMode::ReplicationOnly,
            WriteDurability::Fsync => WriteMode::Fsync,
        };
        // Without it, the steps that need space report that.
        let _released = ballast::release_if_needed(&*disk);
        let loss = inventory::check(&*disk, &**directory.wal()).map_err(io("the log"))?;
        let inventory = inventory::open(&*disk).map_err(io("the inventory"))?;
        own_directory::note_variables(config).map_err(io("a note"))?;
        let mut starting = start_state(env, config, &directory, mode, &mut others)?;
        own_directory::note_choice(config).map_err(io("a note"))?;
        if let Some(loss) = loss {
            warn!("{loss}: all replicas of this node are recovering");
            starting.mark_all_recovering().map_err(StartError::from)?;
        }
        others.add_new(env, config, &mut starting).map_err(io(LOG_DIRS))?;
        let (votes, loaded_votes) = open_votes(env, &*disk)?;
        let primary = Locked {
            id: DirId::PRIMARY,
            env: env.clone(),
            directory,
            writes_intact: starting.decision().writes_intact,
        };
        let opened = self.open_wal(&primary, 0, inventory).inspect_err(|error| {
            if let OpenStorageError::Wal(OpenError::Io { source, .. }) = error
                && !is_out_of_space(source)
                && let Err(error) = starting.mark_disk_failed()
            {
                warn!(%error, "can't record in the state file that the disk has failed");
            }
        })?;
        let opened = self.open_others(opened, &mut others, &mut starting).map_err(StartError::from)?;
        let mut state =
            starting.begin_writing(mode, || opened.iter().try_for_each(|(dir, _)| dir.wal.sync_now()))?;
        let (mut logs, mut open) = (Logs::default(), Vec::new());
        for (dir, recovered) in opened {
            logs.add(&dir, recovered, &mut state).map_err(StartError::from)?;
            open.push(dir);
        }
        let (dirs, dir_updates) = LogDirs::new(open, others.matched.offline, state.directories().clone());
        dirs.measure_all(&config.broker);
        let marks = NoteFile::read(&*disk, PEER_MARKS_FILE).map_err(io("the marks of other nodes"))?;
        let directories = [primary].into_iter().chain(others.locked).map(|it| it.directory).collect();
        let peer_marks = PeerMarks::from_numbers(&marks);
        Ok(Storage { directories, state, dirs, dir_updates, logs, votes, loaded_votes, peer_marks })
    }

    fn lock(&self) -> Result<(DataDir, Secondaries), OpenStorageError> {
        let (Self { env, config, .. }, count) = (self, self.config.log_dirs().count());
        own_directory::check_image(config)?;
        own_directory::check_complete(&config.data_dir)?;
        // A refused start must leave nothing at the mount point of the primary.
        if count > 1 {
            own_directory::check_log_dirs(env, config).map_err(io(LOG_DIRS))?;
        }
        let directory =
            env.platform().open_log_dir(&config.data_dir, count)?.map_disks(|disk| env.metered(disk));
        let matched = secondary_dirs::find(env, config, Some(&**directory.root())).map_err(io(LOG_DIRS))?;
        Ok((directory, Secondaries::lock(env, config, matched)))
    }

    /// A secondary directory that fails stays offline.
    fn open_others(
        &self,
        primary: Opened,
        others: &mut Secondaries,
        state: &mut Starting,
    ) -> Result<Vec<Opened>, state_file::WriteStateError> {
        let mut opened = vec![primary];
        for one in &mut others.locked {
            match self.open_secondary(one, opened.len(), state) {
                Ok(found) => opened.push(found),
                Err(error) => {
                    one.env.close_dir();
                    state.change_directories(&[], |all| all.apply(DirChange::Failed(one.id)))?;
                    others.matched.offline.push(Offline {
                        id: one.id,
                        path: one.directory.path().to_owned(),
                        reason: error.to_string(),
                    });
                }
            }
        }
        others.matched.offline.iter().for_each(|it| tracing::error!("the log directory {it}"));
        Ok(opened)
    }

    fn open_secondary(
        &self,
        one: &mut Locked,
        number: usize,
        state: &mut Starting,
    ) -> std::io::Result<Opened> {
        let (root, is_used) = (&**one.directory.root(), state.directories().secondary[&one.id].mark > 0);
        let _released = ballast::release_if_needed(root);
        if is_used && inventory::check_secondary(root, &**one.directory.wal())? {
            let groups = Vec::from_iter(state.directories().groups_in(one.id));
            state.change_directories(&groups, |_| {}).map_err(std::io::Error::other)?;
            one.writes_intact = false;
        }
        let opened = self.open_wal(one, number, inventory::open(root)?).map_err(std::io::Error::other)?;
        one.mark(state)?;
        Ok(opened)
    }

    fn open_wal(&self, one: &Locked, number: usize, inventory: NoteFile) -> Result<Opened, OpenStorageError> {
        let (env, root, path) = (
            one.env.clone(),
            Arc::clone(one.directory.root()),
            secondary_dirs::absolute(one.directory.path()),
        );
        let fatal = if number == 0 { self.fatal.clone() } else { Fatal::of_directory() };
        let device_of = |path: &Path| path.metadata().ok().map(|it| it.dev());
        let device = device_of(&path).unwrap_or(u64::MAX - number as u64);
        let sharing = self.config.log_dirs().filter(|it| device_of(it) == Some(device)).count().max(1);
        let mut options =
            wal_options(&env, self.config, one.writes_intact, self.shards, self.partitions, &fatal);
        options.reserve_bytes = options.reserve_bytes.saturating_mul(sharing as u64);
        let (wal, recovered) = env.open_wal(Arc::clone(one.directory.wal()), options)?;
        wal.keep_inventory(inventory)
            .and_then(|()| inventory::end_consent(&*root))
            .map_err(io("the inventory"))?;
        report_damage(&recovered);
        let (usage, pending) = Default::default();
        Ok((LogDir { number, id: one.id, path, device, env, root, wal, fatal, usage, pending }, recovered))
    }
}

impl Logs {
    /// Takes the replicas that count in a directory. The primary must come first.
    fn add(
        &mut self,
        dir: &LogDir,
        mut found: helix_wal::Recovered,
        state: &mut StateFile,
    ) -> Result<(), state_file::WriteStateError> {
        let cleaned_segments = take_cleaned_segments(&mut found);
        let (damaged, unusable) = (damaged_entries(&found), unusable(&found));
        let groups: HashMap<_, _> =
            found.groups.into_iter().map(|(group, it)| (group.to_raft(), it)).collect();
        if !dir.is_primary() {
            // A stray log's topic was deleted while its directory was offline, as the metadata will show.
            let is_stray = |it: &&GroupId| {
                !state.directories().assigned.contains_key(it) && !self.recovered.contains_key(it)
            };
            let strays =
                Vec::from_iter(groups.keys().filter(is_stray).map(|it| DirChange::Emptied(*it, dir.id)));
            state.record_directories(&strays)?;
        }
        delete_unnamed(&dir.wal, cleaned_segments, &groups);
        let (Directories { assigned, .. }, mut named) = (state.directories(), named_segments(&groups));
        let counts = |group: &GroupId| assigned.get(group).unwrap_or(&DirId::PRIMARY) == &dir.id;
        self.damaged.extend(damaged.into_iter().filter(|(group, _)| counts(group)));
        self.unusable.extend(unusable.into_iter().filter(counts));
        for (group, log) in groups {
            if counts(&group) {
                self.recovered.insert(group, log);
            } else if log.bounds.last_index.0 > 0 {
                self.leftovers.insert((group, dir.number), named.remove(&group).unwrap_or_default());
            }
        }
        let doubtful = Vec::from_iter(found.possibly_truncated.iter().map(|it| it.to_raft()).filter(counts));
        if doubtful.is_empty() { Ok(()) } else { state.mark_recovering(&doubtful) }
    }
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
    let starting =
        state_file::start_with(Arc::clone(directory.root()), &around, |decision, all, was_clean| {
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

fn wal_options(
    env: &Env,
    config: &ServerConfig,
    writes_intact: bool,
    shards: &Shards,
    partitions: &Arc<PartitionTable>,
    fatal: &Fatal,
) -> WalOptions {
    let wals = config.log_dirs().count() as u64;
    let memory_bytes = env.memory_bytes() / wals;
    let (env, fatal, shards) = (env.clone(), fatal.clone(), shards.clone());
    let partitions = Arc::clone(partitions);
    let first_unread = move |group: helix_wal::GroupId| {
        let offset = partitions.get(group.to_raft())?.consumers().first_unread(Instant::now())?;
        u64::try_from(offset).ok().map(Offset)
    };
    WalOptions {
        segment_bytes: config.broker.wal_segment_bytes,
        background_sync_ms: config.broker.background_sync_ms(),
        background_sync_bytes: config.broker.wal_background_sync_bytes,
        throttle_bytes: config.broker.throttle_bytes(memory_bytes),
        // The rest is for other programs, and for old records that readers load from disk.
        page_cache_bytes: config.broker.wal_page_cache_bytes.map_or(memory_bytes / 4, |bytes| bytes / wals),
        footer_cache_bytes: config.broker.memory().index_cache_bytes as u64 / wals,
        read_cache_bytes: config.broker.memory().read_cache_bytes as u64 / wals,
        keep_unread_pages: config.broker.wal_page_cache_bytes.is_some(),
        first_unread: Arc::new(first_unread),
        sort_below_bytes: config.broker.wal_sort_below_bytes,
        skipped_numbers: Arc::new(move || env.random_u64() as u32),
        reserve_bytes: config.broker.disk_reserve_bytes,
        trust_unsynced: writes_intact,
        on_fatal: Arc::new(move |error| fatal.report_disk(error.to_string())),
        on_seal: Arc::new(move |sealed| {
            shards.sealed(sealed.groups.iter().map(|(group, _)| GroupId(group.0)));
        }),
        ..WalOptions::default()
    }
}

/// Logs the damage that recovery found in the WAL.
fn report_damage(recovered: &helix_wal::Recovered) {
    if recovered.truncated_bytes > 0 {
        info!(
            bytes = recovered.truncated_bytes,
            "truncated an unfinished write at the end of the write-ahead log"
        );
    }
    for damage in &recovered.damage {
        warn!(?damage, "damage in the write-ahead log: this range is not served from this disk");
    }
    if !recovered.possibly_truncated.is_empty() {
        let groups = recovered.possibly_truncated.len();
        warn!(
            groups,
            "can't tell which groups have lost records to the damage: replicas that may have lost the end of \
             their log are recovering"
        );
    }
}

/// Takes the cleaned segments out of what was recovered: they are no replicas, and their partitions check
/// them.
fn take_cleaned_segments(recovered: &mut helix_wal::Recovered) -> BTreeSet<CleanedSegmentId> {
    let cleaned_segments = recovered.groups.keys().copied().filter_map(CleanedSegmentId::of).collect();
    let is_replica = |group: &helix_wal::GroupId| CleanedSegmentId::of(*group).is_none();
    recovered.groups.retain(|group, _| is_replica(group));
    recovered.possibly_truncated.retain(is_replica);
    recovered.inconsistent.retain(is_replica);
    cleaned_segments
}

/// The entries that are known to be damaged.
fn damaged_entries(recovered: &helix_wal::Recovered) -> Vec<(GroupId, Index)> {
    let of_damage = recovered.damage.iter().flat_map(|damage| match &damage.scope {
        DamageScope::Entries(ranges) => &ranges[..],
        DamageScope::State(_) | DamageScope::Unknown { .. } => &[],
    });
    let ranges =
        of_damage.chain(&recovered.missing).filter(|range| CleanedSegmentId::of(range.group).is_none());
    ranges.map(|range| (range.group.to_raft(), range.first.to_raft())).collect()
}

/// The groups whose log can't be used: an entry contradicts the one before it, or the snapshot with which the
/// log begins is missing.
fn unusable(recovered: &helix_wal::Recovered) -> BTreeSet<GroupId> {
    let stateless = recovered
        .groups
        .iter()
        .filter(|(_, found)| found.bounds.start_index > helix_wal::LogIndex(0) && found.checkpoint.is_none());
    let contradictory = recovered.inconsistent.iter();
    contradictory.chain(stateless.map(|(group, _)| group)).map(|group| group.to_raft()).collect()
}
