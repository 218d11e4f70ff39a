//! Applies committed entries to the state machines, and reads those that are not in memory.

use helix_platform::entry::{Command, EntryTag};
use helix_platform::env::Event;
use helix_platform::invariant::impossible;
use helix_raft::{Body, CommittedRange, Entry, GroupId, Index};
use helix_wal::ReadLimit;
use tracing::warn;

use crate::controller::commands::METADATA_GROUP;
use crate::shard::core::Shard;
use crate::shard::log::entries::{MAX_RECORDS_PER_READ, Unreadable, read_entries};
use crate::shard::mailbox::ShardMessage;
use crate::shard::replicas::life_cycle::ReplicaEvent;
use crate::shard::replicas::replica::{Machine, Replica};

/// Bytes read from the WAL at a time for committed entries that are not in memory.
const COMMITTED_READ_BYTES: u64 = 4 << 20;

impl Shard {
    /// The commit path: every committed entry of every group passes through here once, in order.
    pub(super) fn apply_all(&mut self, group: GroupId, entries: &[Entry<Command>]) {
        if entries.is_empty() {
            return;
        }
        let Some(replica) = self.replicas.get_mut(group) else {
            return impossible!("Raft has committed entries of group {group}, which is not open");
        };
        let now_ms = self.context.env.stamp_ms();
        let mut published = None;
        let mut new_log_start = None;
        for entry in entries {
            let (index, term) = (entry.index, entry.term);
            self.context.env.show(group, &Event::Applied { index, term, body: &entry.body });
            replica.track.commit(index);
            replica.applied_term = term;
            match (&mut replica.machine, &entry.body) {
                (Machine::Partition(partition), Body::Data(command)) => {
                    let applied = partition.apply(index, term, command, now_ms);
                    if applied.tail_bytes > 0 {
                        self.tails.push(group, applied.tail_bytes);
                    }
                    new_log_start = applied.new_log_start.or(new_log_start);
                }
                (Machine::Partition(partition), _) => partition.apply_bare(index, term),
                (Machine::Metadata(metadata), body) => {
                    let bytes = match body {
                        Body::Data(command)
                            if matches!(command.tag, EntryTag::Metadata | EntryTag::Extended) =>
                        {
                            Some(command.payload.to_bytes())
                        }
                        _ => None,
                    };
                    if let Err(unknown) = metadata.apply(index, term, bytes.as_deref()) {
                        let reason = format!("cannot apply the command at {index}: {unknown}");
                        return self.fail_group(group, &reason);
                    }
                    published = Some(index);
                }
            }
        }
        if let Some(index) = published {
            self.publish_metadata(index);
        }
        if let Some((log_start, replica)) = new_log_start.zip(self.replicas.get(group)) {
            self.move_log_start(group, replica, log_start);
        }
    }

    /// Publishes the metadata as of `index` to readers.
    fn publish_metadata(&mut self, index: Index) {
        if let Some(Machine::Metadata(metadata)) =
            self.replicas.get_mut(METADATA_GROUP).map(|replica| &mut replica.machine)
        {
            metadata.machine.publish(index);
        }
    }

    /// Reads committed entries that are not in memory, a part at a time, on a blocking thread. They are
    /// applied when they arrive. A damaged entry waits for its repair; any other error takes the group out of
    /// service, because it could never continue.
    pub(super) fn read_committed(&self, group: GroupId, range: CommittedRange) {
        let (wal, shards) = (self.context.dir(group).wal.clone(), self.context.shards.clone());
        let Some(generation) = self.replicas.get(group).map(|replica| replica.generation) else { return };
        let CommittedRange { from, through } = range;
        let limit = ReadLimit { max_bytes: COMMITTED_READ_BYTES, max_records: MAX_RECORDS_PER_READ };
        self.context.dir(group).env.spawn_blocking(move || {
            let entries = read_entries(&wal, group, from, through, limit);
            shards.send(group, ShardMessage::CommittedRead { group, generation, range, entries });
        });
    }

    /// Applies what [`Self::read_committed`] has read, and reads the rest.
    pub(super) fn on_committed_read(
        &mut self,
        group: GroupId,
        generation: u64,
        range: CommittedRange,
        entries: Result<Vec<Entry<Command>>, Unreadable>,
    ) {
        let CommittedRange { from, through } = range;
        let is_current = |replica: &Replica| {
            replica.generation == generation
                && replica.applied().next() == from
                && replica.starts_after < from
        };
        if !self.replicas.get(group).is_some_and(is_current) {
            // The log has been replaced since, or is being replaced, so the result of the read is obsolete.
            return;
        }
        let entries = match entries {
            Ok(entries) => entries,
            Err(unreadable @ (Unreadable::Damaged(index) | Unreadable::NotNow(index))) => {
                warn!(%group, %unreadable, "cannot read a committed entry: applying stops until it is readable");
                self.context.repairs.report(group, index);
                if let Some(replica) = self.replicas.get_mut(group) {
                    replica.stalled = Some(range);
                }
                return;
            }
            Err(Unreadable::Other(reason)) => return self.fail_group(group, &reason),
        };
        let Some(last) = entries.last().map(|entry| entry.index) else {
            return impossible!("a read of group {group} has succeeded without entries");
        };
        self.apply_all(group, &entries);
        if last < through {
            self.read_committed(group, CommittedRange { from: last.next(), through });
        } else {
            self.raft.committed_read(group, through);
        }
    }

    /// Continues after damaged entries have been repaired.
    pub(crate) fn on_repaired(&mut self, group: GroupId) {
        if let Some(range) = self.replicas.get_mut(group).and_then(|replica| replica.stalled.take()) {
            self.read_committed(group, range);
        }
        self.change_state(group, ReplicaEvent::Repaired);
    }
}
