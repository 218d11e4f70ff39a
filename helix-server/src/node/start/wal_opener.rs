//! Opens the WAL of a locked log directory.

use std::io;
use std::sync::Arc;

use helix_platform::config::ServerConfig;
use helix_platform::durable::inventory;
use helix_platform::durable::lost_ends::LostEnds;
use helix_platform::entry::ToRaft;
use helix_platform::env::Env;
use helix_platform::ops::fatal::Fatal;
use helix_platform::watch;
use helix_raft::GroupId;
use helix_replication::log_dirs::LogDir;
use helix_replication::partition::table::PartitionTable;
use helix_replication::shard::Shards;
use helix_wal::disk::NoteFile;
use helix_wal::{Offset, OpenError, Recovered, WalOptions};
use tokio::time::Instant;
use tracing::{info, warn};

use crate::node::log_dirs::secondary_dirs::{Locked, absolute};

/// A directory has the number 0 until it gets its place among the others.
pub(crate) type Opened = (LogDir, Recovered);

/// What each WAL needs from the node.
#[derive(Clone)]
pub(crate) struct WalOpener {
    pub(crate) config: Arc<ServerConfig>,
    pub(crate) shards: Shards,
    pub(crate) partitions: Arc<PartitionTable>,
}

impl WalOpener {
    /// `sharing` is the number of directories on its file system.
    pub(super) fn open(
        &self,
        one: &Locked,
        sharing: usize,
        inventory: NoteFile,
        fatal: Fatal,
    ) -> Result<Opened, OpenError> {
        let (env, root) = (one.env.clone(), Arc::clone(one.directory.root()));
        let mut options =
            wal_options(&env, &self.config, one.writes_intact, &self.shards, &self.partitions, &fatal);
        options.reserve_bytes = options.reserve_bytes.saturating_mul(sharing as u64);
        let (wal, recovered) = env.open_wal(Arc::clone(one.directory.wal()), options)?;
        let lost_ends = LostEnds::settle(&*root, &wal, &recovered)
            .map_err(|source| OpenError::Io { operation: "examining the corruption".to_owned(), source })?;
        wal.keep_inventory(inventory)
            .and_then(|()| inventory::end_consent(&*root))
            .map_err(|source| OpenError::Io { operation: "writing the inventory".to_owned(), source })?;
        report_damage(&recovered);
        let dir = LogDir {
            number: 0,
            id: one.id,
            path: absolute(one.directory.path()),
            device: one.device.unwrap_or(u64::MAX - u64::from(one.id.0)),
            env,
            root,
            wal,
            lost_ends,
            fatal,
            hangs: watch::Sender::new(false),
            usage: Default::default(),
            pending: Arc::default(),
        };
        Ok((dir, recovered))
    }

    pub(crate) fn open_secondary(&self, one: &Locked, sharing: usize) -> io::Result<Opened> {
        let inventory = inventory::open(&**one.directory.root())?;
        self.open(one, sharing, inventory, Fatal::of_directory()).map_err(|error| match error {
            OpenError::Locked => io::Error::new(io::ErrorKind::WouldBlock, error),
            _ => io::Error::other(error),
        })
    }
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
        background_sync_ms: config.broker.wal_background_sync_ms,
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
fn report_damage(recovered: &Recovered) {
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
