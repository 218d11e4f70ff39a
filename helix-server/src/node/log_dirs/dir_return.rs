//! Brings a secondary log directory back after a hang. Its WAL has only waited, so it has every entry that its
//! replicas have acknowledged. They open again as after a crash of the process.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::sync::Arc;
use std::time::Duration;

use helix_platform::durable::log_dirs::directories::DirChange;
use helix_platform::entry::{ToRaft, ToWal};
use helix_raft::GroupId;
use helix_replication::log_dirs::{Location, LogDir, LogDirs};
use helix_replication::partition::compaction::clean_section::CleanedSegmentId;
use helix_replication::shard::compaction::named_segments::{delete_unnamed, named_segments};
use helix_replication::shard::compaction::parts::CompactionParts;
use helix_replication::shard::log::entries::delete_record;
use helix_replication::shard::mailbox::FoundLogs;
use helix_wal::disk::is_out_of_space;
use helix_wal::{ReadError, RecoveredGroup};
use tracing::{error, info, warn};

use crate::node::start::stored_logs::is_stateless;

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const RETRY_PAUSE: Duration = Duration::from_secs(10);

/// What a WAL has.
#[derive(Default)]
struct Contents {
    logs: HashMap<GroupId, RecoveredGroup>,
    cleaned_segments: BTreeSet<CleanedSegmentId>,
}

/// Runs until it is dropped, or the node stops.
pub(super) async fn after_each_hang(parts: &CompactionParts, dir: &Arc<LogDir>) {
    let (CompactionParts { dirs, shards, .. }, path) = (parts, dir.path.display());
    loop {
        dir.hung().await;
        // A directory that hung at the start has been named then.
        if dir.env.disk_meter().is_waiting() {
            error!(%path, id = %dir.id, reason = "it doesn't respond", "a log directory is offline");
        }
        shards.close_offline_replicas().await;
        let contents = await_response(dir).await;
        // The state file must name the directory of a replica before that opens.
        if dirs.record(DirChange::Barrier).await.is_err() {
            return;
        }
        let unusable =
            contents.logs.iter().filter(|(_, log)| is_stateless(log)).map(|(group, _)| *group).collect();
        shards
            .offer_logs(dir.id, FoundLogs { logs: contents.logs.clone(), unusable, ..FoundLogs::default() })
            .await;
        clean_up(dirs, dir, contents);
        parts.ages(dir.number);
        dir.hangs.send_replace(false);
        shards.reopen_replicas();
        info!(%path, id = %dir.id, "a log directory responds again, and is online");
    }
}

async fn await_response(dir: &Arc<LogDir>) -> Contents {
    loop {
        // Reads may hang while writes work.
        while dir.env.disk_meter().is_waiting() {
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        let read = Arc::clone(dir);
        let outcome = dir.env.spawn_blocking(move || read_contents(&read)).await;
        match outcome.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Ok(contents) => return contents,
            Err(error) => warn!(path = %dir.path.display(), %error, "a log directory can't return yet"),
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
}

/// Waits for the writes that the hang has held up.
fn read_contents(dir: &LogDir) -> io::Result<Contents> {
    dir.wal.sync_now().map_err(io::Error::other)?;
    dir.wal.store_inventory().or_else(|error| if is_out_of_space(&error) { Ok(()) } else { Err(error) })?;
    let mut contents = Contents::default();
    for group in BTreeSet::from_iter(dir.wal.groups()) {
        if let Some(segment) = CleanedSegmentId::of(group) {
            contents.cleaned_segments.insert(segment);
            continue;
        }
        match dir.wal.read_group(group) {
            Err(ReadError::UnknownGroup(_)) => {}
            log => _ = contents.logs.insert(group.to_raft(), log.map_err(io::Error::other)?),
        }
    }
    Ok(contents)
}

/// Deals with the logs whose topics were deleted meanwhile, or whose replicas were filled elsewhere.
fn clean_up(dirs: &LogDirs, dir: &LogDir, Contents { mut logs, cleaned_segments }: Contents) {
    let deleted = logs.extract_if(|group, _| dirs.locate(*group) == Location::Nowhere);
    let deleted = BTreeSet::from_iter(deleted.map(|(group, _)| group.to_wal()));
    dir.wal.delete_eventually(deleted.into_iter().map(delete_record).collect());
    delete_unnamed(&dir.wal, cleaned_segments, &logs);
    logs.retain(|group, log| log.bounds.last_index.0 > 0 && dirs.locate(*group) != Location::Offline(dir.id));
    let mut named = named_segments(&logs);
    let leftovers = logs.keys().map(|group| ((*group, dir.number), named.remove(group).unwrap_or_default()));
    dirs.leftovers.lock().extend(leftovers);
}
