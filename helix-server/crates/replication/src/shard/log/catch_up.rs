//! Reads entries from the WAL for followers that are behind.

use std::sync::Arc;

use helix_platform::entry::Command;
use helix_raft::{Entry, GroupId, Index, ReadRequest, ReplicaId, Term, planted};
use helix_wal::ReadLimit;
use tracing::warn;

use super::entries::{MAX_RECORDS_PER_READ, Unreadable, read_entries};
use crate::shard::core::Shard;
use crate::shard::mailbox::ShardMessage;

impl Shard {
    pub(crate) fn read_for_follower(&mut self, group: GroupId, request: ReadRequest) {
        let (wal, shards) = (self.context.dir(group).wal.clone(), self.context.shards.clone());
        let repairs = self.context.repairs.clone();
        let ReadRequest { to, from, through, max_bytes } = request;
        let is_moving = self.context.image.load().moves().of(group).is_some_and(|one| one.adds(to))
            && self.raft.status(group).is_some_and(|status| !status.membership.is_voter(to));
        let is_throttled = is_moving || self.is_refill_paced(group, to);
        if self.is_left_behind(group, to)
            || (is_moving && !self.copy_permits.allows(&self.context, &self.replicas, group, to))
            || (is_throttled && !self.begin_throttled_read(group, to))
        {
            // The disk may be full or no target any more, or an earlier read waits for the throttle. Without
            // entries, the core asks again later.
            let (prev_term, entries) = (Term::ZERO, Vec::new());
            return self.raft.entries_read(group, to, from, prev_term, entries);
        }
        let max_bytes =
            if is_throttled { max_bytes.min(self.context.throttle.read_bytes()) } else { max_bytes };
        let limit = ReadLimit { max_bytes: max_bytes as u64, max_records: MAX_RECORDS_PER_READ };
        let (env, throttle) = (self.context.env.clone(), Arc::clone(&self.context.throttle));
        self.context.dir(group).env.spawn_blocking(move || {
            // Without entries the core repeats the request later, or sends a snapshot. Entries damaged here
            // are repaired meanwhile from a follower that has them. If none has, no other leader could do
            // better.
            let entries = read_entries(&wal, group, from, through, limit).unwrap_or_else(|unreadable| {
                if let Unreadable::Damaged(index) | Unreadable::NotNow(index) = unreadable {
                    repairs.report(group, index);
                }
                warn!(%group, %to, %unreadable, "cannot read entries for a follower");
                Vec::new()
            });
            let entries = if planted("entry-left-out") { without_second(entries) } else { entries };
            let prev_term = entries.first().map_or(Term::ZERO, |entry| entry.prev_term);
            let bytes = entries.iter().map(Entry::len_bytes).sum();
            let message = ShardMessage::EntriesRead { group, to, from, prev_term, entries };
            if is_throttled {
                env.spawn(async move {
                    throttle.send(to, bytes).await;
                    shards.send(group, message);
                });
            } else {
                shards.send(group, message);
            }
        });
    }

    /// Returns false if an earlier read for this follower still waits for the throttle.
    fn begin_throttled_read(&mut self, group: GroupId, to: ReplicaId) -> bool {
        self.replicas.get_mut(group).is_some_and(|replica| replica.throttled.insert(to))
    }

    pub(crate) fn end_throttled_read(&mut self, group: GroupId, to: ReplicaId) {
        if let Some(replica) = self.replicas.get_mut(group) {
            replica.throttled.remove(&to);
        }
    }
}

/// A planted bug: catching up leaves an entry out, and the next one takes its place.
fn without_second(mut entries: Vec<Entry<Command>>) -> Vec<Entry<Command>> {
    if entries.len() > 2 {
        entries.remove(1);
        for (at, entry) in entries.iter_mut().enumerate().skip(1) {
            entry.index = Index(entry.index.0 - 1);
            entry.prev_term = if at == 1 { entry.term } else { entry.prev_term };
        }
    }
    entries
}
