//! Opens the node's data on disk, in the order that recovery depends on.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use helix_raft::{GroupId, Index, ReplicaId};
use helix_wal::disk::{NoteFile, is_out_of_space};
use helix_wal::{DamageScope, Offset, OpenError, RecoveredGroup, Wal, WalOptions};
use thiserror::Error;
use tokio::time::Instant;
use tracing::{info, warn};

use super::own_directory::{self, DataElsewhere};
use crate::config::{ServerConfig, WriteDurability};
use crate::durable::layout::{DataDir, OpenDataDirError, PEER_MARKS_FILE};
use crate::durable::start::StartContext;
use crate::durable::state::WriteMode;
use crate::durable::state_file::{self, StartError, Starting, StateFile, SyncedChangeError};
use crate::durable::vote_writer::VoteWriter;
use crate::durable::votes::{LoadedVotes, OpenVotesError, VoteStore};
use crate::durable::{ballast, inventory};
use crate::entry::ToRaft;
use crate::env::Env;
use crate::ops::fatal::Fatal;
use crate::partition::head::PieceId;
use crate::partition::table::PartitionTable;
use crate::peers::PeerMarks;
use crate::shard::Shards;
use crate::shard::head::delete_unnamed;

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
    #[error("can't open {what} in the data directory: {source}")]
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

/// Everything on disk, open.
pub(super) struct Storage {
    /// Holds the lock of the directory.
    pub(super) directory: DataDir,
    pub(super) state: StateFile,
    pub(super) wal: Wal,
    pub(super) recovered: HashMap<GroupId, RecoveredGroup>,
    /// Entries that are known to be damaged.
    pub(super) damaged: Vec<(GroupId, Index)>,
    /// Groups whose log can't be used.
    pub(super) unusable: BTreeSet<GroupId>,
    pub(super) votes: Arc<VoteWriter>,
    pub(super) loaded_votes: Arc<LoadedVotes>,
    pub(super) peer_marks: PeerMarks,
}

/// Opens the data directory: first the state file, which tells whether a crash may have taken data, then the
/// votes and the WAL.
pub(super) fn open(
    env: &Env,
    config: &ServerConfig,
    shards: &Shards,
    partitions: &Arc<PartitionTable>,
    fatal: &Fatal,
) -> Result<Storage, OpenStorageError> {
    let io = |what| move |source| OpenStorageError::Io { what, source };
    own_directory::check_image(config)?;
    own_directory::check_complete(&config.data_dir)?;
    let directory = env.platform().open_data_dir(&config.data_dir)?.map_disks(|disk| env.metered(disk));
    let disk = directory.root();
    let mode = match config.write_durability {
        WriteDurability::ReplicationOnly => WriteMode::ReplicationOnly,
        WriteDurability::Fsync => WriteMode::Fsync,
    };
    // Without it, the steps that need space report that.
    let _released = ballast::release_if_needed(&**disk);
    let loss = inventory::check(&**disk, &**directory.wal()).map_err(io("the log"))?;
    let inventory = inventory::open(&**disk).map_err(io("the inventory"))?;
    own_directory::note_variables(config).map_err(io("a note"))?;
    let mut starting = start_state(env, config, &directory, mode)?;
    own_directory::note_choice(config).map_err(io("a note"))?;
    if let Some(loss) = loss {
        warn!("{loss}: all replicas of this node are recovering");
        starting.mark_all_recovering().map_err(StartError::from)?;
    }
    let writes_intact = starting.decision().writes_intact;
    let (store, loaded_votes) = VoteStore::open(&**disk)?;
    if loaded_votes.torn_writes() > 0 || loaded_votes.lost_pairs() > 0 {
        warn!(
            torn = loaded_votes.torn_writes(),
            lost = loaded_votes.lost_pairs(),
            "parts of the votes file cannot be read: a torn write is normal after a crash, a lost pair is damage"
        );
    }
    let votes = env.start_votes(store).map_err(io("the votes file"))?;
    let options = wal_options(env, config, writes_intact, shards, partitions, fatal);
    let (wal, mut recovered) = env.open_wal(Arc::clone(directory.wal()), options).inspect_err(|error| {
        if let OpenError::Io { source, .. } = error
            && !is_out_of_space(source)
            && let Err(error) = starting.mark_disk_failed()
        {
            warn!(%error, "can't record in the state file that the disk has failed");
        }
    })?;
    wal.keep_inventory(inventory)
        .and_then(|()| inventory::end_consent(&**disk))
        .map_err(io("the inventory"))?;
    report_damage(&recovered);
    let pieces = take_pieces(&mut recovered);
    let doubtful: Vec<GroupId> = recovered.possibly_truncated.iter().map(|group| group.to_raft()).collect();
    let (damaged, unusable) = (damaged_entries(&recovered), unusable(&recovered));
    let groups = recovered.groups.into_iter().map(|(group, found)| (GroupId(group.0), found)).collect();
    let mut state = starting.begin_writing(mode, || wal.sync_now())?;
    delete_unnamed(&wal, pieces, &groups);
    if !doubtful.is_empty() {
        state.mark_recovering(&doubtful).map_err(StartError::from)?;
    }
    let loaded_votes = Arc::new(loaded_votes);
    let peer_marks = PeerMarks::from_numbers(
        &NoteFile::read(&**disk, PEER_MARKS_FILE).map_err(io("the marks of other nodes"))?,
    );
    Ok(Storage {
        directory,
        state,
        wal,
        recovered: groups,
        damaged,
        unusable,
        votes,
        loaded_votes,
        peer_marks,
    })
}

fn start_state(
    env: &Env,
    config: &ServerConfig,
    directory: &DataDir,
    mode: WriteMode,
) -> Result<Starting, StartError> {
    let around = StartContext {
        node: config.node_id,
        mode,
        boot: env.platform().boot(),
        page_cache_outlives_process: directory.file_system().page_cache_outlives_process,
        file_system: directory.file_system().mounted,
        fresh_replica: ReplicaId(env.random_u64().max(1)),
    };
    let starting = state_file::start(Arc::clone(directory.root()), &around)?;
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
    let memory_bytes = env.memory_bytes();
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
        page_cache_bytes: config.broker.wal_page_cache_bytes.unwrap_or(memory_bytes / 4),
        footer_cache_bytes: config.broker.memory().index_cache_bytes as u64,
        read_cache_bytes: config.broker.memory().read_cache_bytes as u64,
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

/// Takes the pieces of heads out of what was recovered: they are no replicas, and their partitions check them.
fn take_pieces(recovered: &mut helix_wal::Recovered) -> BTreeSet<PieceId> {
    let pieces = recovered.groups.keys().copied().filter_map(PieceId::of).collect();
    let is_replica = |group: &helix_wal::GroupId| PieceId::of(*group).is_none();
    recovered.groups.retain(|group, _| is_replica(group));
    recovered.possibly_truncated.retain(is_replica);
    recovered.inconsistent.retain(is_replica);
    pieces
}

/// The entries that are known to be damaged.
fn damaged_entries(recovered: &helix_wal::Recovered) -> Vec<(GroupId, Index)> {
    let of_damage = recovered.damage.iter().flat_map(|damage| match &damage.scope {
        DamageScope::Entries(ranges) => &ranges[..],
        DamageScope::State(_) | DamageScope::Unknown { .. } => &[],
    });
    let ranges = of_damage.chain(&recovered.missing).filter(|range| PieceId::of(range.group).is_none());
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
