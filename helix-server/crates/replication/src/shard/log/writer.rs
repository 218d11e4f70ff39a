//! Writes the entries of a shard's groups to the WAL, all those of one round together.

use std::sync::Arc;

use helix_platform::entry;
use helix_platform::entry::Command;
use helix_platform::env::Event;
use helix_platform::invariant::impossible;
use helix_platform::ops::fatal::Fatal;
use helix_raft::{Body, Durability, Entry, GroupId, Position, planted};
use tokio::time::Instant;
use tracing::warn;

use super::entries::to_wal;
use super::flush::SyncDeadlines;
use super::wal_writes::{Positions, WalWrites};
use crate::log_dirs::LogDir;
use crate::peers::ReceivePermit;
use crate::shard::Shards;
use crate::shard::context::ShardContext;
use crate::shard::mailbox::ShardMessage;
use crate::shard::mailbox::channel::Nap;
use crate::shard::replicas::Replicas;
use crate::shard::replicas::replica::Replica;
use crate::shard::timing::TICK;

/// What a shard has yet to hand to the WAL.
#[derive(Default)]
pub(crate) struct LogWriter {
    /// Empty between the rounds, which reuse its memory.
    writes: WalWrites,
    /// Permits of messages whose entries are not stored yet. The next write takes them over.
    permits: Vec<ReceivePermit>,
    sync_deadlines: SyncDeadlines,
    /// Set while the shard has slept since it handed entries to the WAL.
    nap: Option<Nap>,
}

impl LogWriter {
    /// Keeps a peer's permit until the WAL has taken the entries of its message.
    pub(crate) fn hold(&mut self, permit: Option<ReceivePermit>) {
        self.permits.extend(permit);
    }

    /// The shard wakes up. Returns the nap of the last writes, for the mailbox to end.
    pub(crate) const fn take_nap(&mut self) -> Option<Nap> {
        self.nap.take()
    }

    /// Adds a sync of a group's log, up to `position`, to this round.
    pub(crate) fn request_sync(&mut self, dir: &LogDir, group: GroupId, position: Position) {
        self.writes.syncs.entry(dir.number).or_default().push((group, position.index, position.term));
    }

    /// Adds entries to the writes of this round.
    pub(crate) fn append(
        &mut self,
        context: &ShardContext,
        replica: &mut Replica,
        group: GroupId,
        entries: &[Entry<Command>],
        required: Durability,
    ) {
        let records = entries.iter().map(offset_count).sum();
        let durability = replica.unsynced.add(records, required.max(replica.min_durability));
        let show = |part: &[Entry<Command>]| {
            if !part.is_empty() {
                context.env.show(group, &Event::Appended(part));
            }
        };
        let (dir, mut shown) = (context.dir(group), 0);
        if let Some(limit) = replica.unsynced.limits.time.filter(|_| durability == Durability::PageCache) {
            self.sync_deadlines.add(dir.number, Instant::now(), limit);
        }
        for (at, entry) in entries.iter().enumerate() {
            let base_offset = match replica.track.append(entry) {
                Ok(base_offset) => base_offset,
                Err(error) => panic!("an appended entry does not fit the log: {error}"),
            };
            let record = entry::to_record(group, entry, base_offset);
            let is_large = dir.wal.is_large(&record);
            if is_large {
                // The WAL stores a large entry apart from the others.
                show(&entries[shown..at]);
                show(&entries[at..=at]);
                shown = at + 1;
            }
            self.writes.add(dir.number, record, (group, entry.index, entry.term), durability, is_large);
        }
        show(&entries[shown..]);
        let end = replica.track.next_offset().0 as i64;
        if let Some(partition) = replica.partition() {
            partition.view().set_log_end(end);
        }
    }

    /// Hands the writes of this round to the WAL.
    pub(crate) fn write(&mut self, context: &ShardContext, replicas: &mut Replicas) {
        // The first run of each directory holds the permits, not the last, so that a slow sync does not stop
        // the peers.
        let are_held = !self.permits.is_empty() && !self.writes.runs.is_empty();
        let permits = are_held.then(|| Arc::<[_]>::from_iter(self.permits.drain(..)));
        self.permits.clear();
        // After a panic, no later round may report these entries as synced.
        let syncs = std::mem::take(&mut self.writes.syncs);
        let mut last_dir = None;
        self.writes.runs.sort_by_key(|run| run.dir);
        for run in self.writes.runs.drain(..) {
            let (shards, fatal) = (context.shards.clone(), context.dirs.get(run.dir).fatal.clone());
            let permits = (last_dir.replace(run.dir) != Some(run.dir)).then(|| permits.clone());
            let (positions, durability) = (run.positions, run.durability);
            let wal_durability = to_wal(durability);
            let shard_of = positions[0].0;
            // The response of a follower will wake the shard.
            let nap = positions
                .iter()
                .all(|(group, index, _)| {
                    replicas.partition(*group).is_some_and(|it| it.awaits_follower(*index))
                })
                .then(|| self.nap.get_or_insert_default().clone());
            if planted("acknowledged-before-written") {
                context
                    .shards
                    .send(shard_of, ShardMessage::Stored { positions: positions.clone(), durability });
            }
            context.dirs.append_entries(run.dir, run.records, wal_durability, move |result| {
                drop(permits);
                match result {
                    Ok(()) => shards.send_during(
                        nap.as_ref(),
                        shard_of,
                        ShardMessage::Stored { positions, durability },
                    ),
                    Err(error) => on_append_error(&shards, &fatal, positions, &error),
                }
            });
        }
        for (dir, positions) in syncs {
            sync(context, context.dirs.get(dir), positions);
        }
        self.begin_due_syncs(context);
    }

    /// Begins the syncs for `flush.ms` that can't wait for the next tick.
    fn begin_due_syncs(&mut self, context: &ShardContext) {
        if self.sync_deadlines.is_empty() {
            return;
        }
        for dir in self.sync_deadlines.take_through(Instant::now() + TICK) {
            // No write waits for this sync, and the WAL reports a failed one itself.
            context.dirs.get(dir).append(Vec::new(), helix_wal::Durability::Synced, drop);
        }
    }
}

/// Syncs everything handed to the WAL so far, with one sync for all groups that need it.
fn sync(context: &ShardContext, dir: &LogDir, positions: Positions) {
    let Some(&(shard_of, ..)) = positions.first() else {
        return impossible!("no group has asked for this sync");
    };
    let (shards, fatal) = (context.shards.clone(), dir.fatal.clone());
    dir.append(Vec::new(), helix_wal::Durability::Synced, move |result| match result {
        Ok(()) => {
            shards.send(shard_of, ShardMessage::Stored { positions, durability: Durability::Synced });
        }
        Err(error) => fatal.report(format!("the WAL could not be synced: {error}")),
    });
}

fn offset_count(entry: &Entry<Command>) -> u64 {
    match &entry.body {
        Body::Data(command) => command.offset_count.into(),
        _ => 0,
    }
}

fn on_append_error(shards: &Shards, fatal: &Fatal, positions: Positions, error: &helix_wal::AppendError) {
    match error {
        helix_wal::AppendError::DiskFull | helix_wal::AppendError::Invalid { .. } => {
            // The log itself is intact. The leaders among these groups step down, and their entries leave the
            // log.
            warn!(%error, groups = positions.len(), "the WAL did not store entries");
            for (group, _, _) in positions {
                shards.send(group, ShardMessage::AppendFailed { group });
            }
        }
        _ => fatal.report(format!("the WAL cannot be written: {error}")),
    }
}
