//! Looks after a secondary log directory: keeps its small files, takes it offline when it fails, and closes
//! it.

use std::io;
use std::sync::Arc;

use futures_util::future::{join, join_all};
use helix_platform::durable::ballast;
use helix_platform::durable::log_dirs::directories::{DirChange, Directories};
use helix_platform::durable::log_dirs::secondary;
use helix_platform::durable::log_dirs::secondary::Owner;
use helix_replication::log_dirs::{LogDir, LogDirs};
use helix_replication::shard::compaction::parts::CompactionParts;
use helix_wal::disk::is_out_of_space;
use tracing::{error, warn};

use super::dir_return;
use crate::node::disk::notes::INTERVAL;

const ROUNDS_PER_MARK: u64 = 6;

/// Runs until the directory with this number fails. The primary has [`crate::node::disk::notes`].
pub(crate) async fn run(parts: CompactionParts, number: usize, owner: Owner) {
    let (dirs, dir) = (&parts.dirs, parts.dirs.opened(number).await);
    if dir.is_primary() {
        return;
    }
    let notes = keep_notes(dirs, dir, owner, parts.config.started().broker.wal_segment_bytes);
    dir.until_failed(join(notes, dir_return::after_each_hang(&parts, dir))).await;
    let reason = dir.fatal.reported().await;
    error!(path = %dir.path.display(), id = %dir.id, reason, "a log directory is offline");
    dirs.take_offline(dir, &reason);
    parts.shards.close_offline_replicas().await;
}

async fn keep_notes(dirs: &LogDirs, dir: &Arc<LogDir>, owner: Owner, segment_bytes: u64) {
    let mut marked_bytes = 0;
    for round in 0_u64.. {
        let is_due = round.is_multiple_of(ROUNDS_PER_MARK);
        let (kept, written_bytes) = (Arc::clone(dir), dir.wal.written_bytes());
        let mark = (is_due && written_bytes != marked_bytes).then(|| dirs.mark_of(dir.id) + 1);
        let stored = dir.env.spawn_blocking(move || {
            let _or_next_time = is_due.then(|| ballast::fill(&*kept.root, segment_bytes));
            let _or_next_time = is_due.then(|| secondary::keep_owner(&*kept.root, kept.id, owner));
            store(&kept, mark)
        });
        match stored.await {
            Ok(Ok(Some(marked))) => match dirs.record(marked).await {
                Ok(()) => marked_bytes = written_bytes,
                Err(_is_stopping) => return,
            },
            Ok(Err(error)) => return dir.fatal.report(format!("it can't be written: {error}")),
            Ok(Ok(None)) | Err(_) => {}
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

/// A full disk is no error: outdated notes only notice less.
fn store(dir: &LogDir, mark: Option<u64>) -> io::Result<Option<DirChange>> {
    let leave = |mark| secondary::store_mark(&*dir.root, mark).map(|()| DirChange::Marked(dir.id, mark));
    let stored = dir.wal.store_inventory().and_then(|()| mark.map(leave).transpose());
    stored.or_else(|error| if is_out_of_space(&error) { Ok(None) } else { Err(error) })
}

/// Closes all secondary directories. Returns what the state file must say before the stop counts as clean.
pub(crate) async fn close(dirs: &LogDirs, stored: &Directories) -> Vec<DirChange> {
    let close = async |dir: Arc<LogDir>| {
        let (closing, mark) = (Arc::clone(&dir), stored.secondary[&dir.id].mark + 1);
        let closed = async {
            dir.env
                .spawn_blocking(move || {
                    closing.wal.close().map_err(io::Error::other).and_then(|()| store(&closing, Some(mark)))
                })
                .await
        };
        let Some(Ok(Ok(marked))) = dir.while_online(closed).await else {
            warn!(path = %dir.path.display(), "this log directory was not closed cleanly");
            return vec![DirChange::Failed(dir.id)];
        };
        let is_empty = !stored.groups_in(dir.id).any(|group| dir.has_entries(group));
        marked.into_iter().chain(is_empty.then_some(DirChange::ClosedEmpty(dir.id))).collect()
    };
    join_all(Vec::from_iter(dirs.all().skip(1).cloned().map(close))).await.concat()
}
