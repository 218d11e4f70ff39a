//! Carries out what the Raft core returns: entries go to the WAL, votes to their file, messages to peers, and
//! committed entries to the state machines. This is the only place where consensus, storage and the state
//! machines meet.

use std::sync::Arc;

use helix_platform::durable::state::suspect::SuspectLogUpdate;
use helix_platform::entry::{self, Command, EntryTag, OffsetTrack, ToRaft, ToWal};
use helix_platform::env::Event;
use helix_platform::env::relay::Gathering;
use helix_platform::invariant::impossible;
use helix_platform::ops::fatal::Fatal;
use helix_raft::{
    Body, CommittedRange, Durability, Entry, GroupId, HardState, Index, Message, ReadRequest, Ready,
    ReplicaId, Snapshot, Term, planted,
};
use helix_wal::ReadLimit;
use tokio::time::Instant;
use tracing::warn;

use crate::controller::commands::METADATA_GROUP;
use crate::log_dirs::LogDir;
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::compaction::clean_section::CleanSection;
use crate::shard::Shards;
use crate::shard::core::{Shard, TICK};
use crate::shard::log::checkpoint::{GroupCheckpoint, snapshot_with_section};
use crate::shard::log::entries::{MAX_RECORDS_PER_READ, Unreadable, read_entries, to_wal};
use crate::shard::log::wal_writes::{Positions, WalWrites};
use crate::shard::mailbox::ShardMessage;
use crate::shard::replicas::life_cycle::ReplicaEvent;
use crate::shard::replicas::replica::{Machine, Replica};

/// Bytes read from the WAL at a time for committed entries that are not in memory.
const COMMITTED_READ_BYTES: u64 = 4 << 20;

impl Shard {
    /// Carries out everything that the core returns, until it returns nothing more.
    pub(super) fn process_ready(&mut self) {
        self.remove_closed_tails();
        let gathering = Gathering::begin();
        let (mut ready, mut writes) = std::mem::take(&mut self.reused);
        let mut leadership_changed = false;
        while let Some(group) = self.raft.next_ready(&mut ready) {
            leadership_changed |= ready.role_changed.is_some();
            self.guarded(group, |shard| shard.process(group, &mut ready, &mut writes));
        }
        drop(gathering);
        self.write(&mut writes);
        self.reused = (ready, writes);
        self.announce_updates();
        self.trim_tails();
        if leadership_changed {
            self.publish_digests();
        }
    }

    /// Reports the commit index to the simulation, before anything acts on it.
    fn show_committed(&self, group: GroupId, ready: &Ready<Command>) {
        let has_committed = !ready.committed.is_empty() || ready.committed_to_read.is_some();
        if has_committed
            && self.context.env.is_observed()
            && let Some(through) = self.raft.committed(group)
            && let Some(status) = self.raft.status(group)
        {
            let with_incarnation = |voter: &ReplicaId| (*voter, self.raft.incarnation_of(*voter));
            let incarnations: Vec<_> = status.membership.all_voters().iter().map(with_incarnation).collect();
            self.context.env.show(group, &Event::Committed { through, incarnations: &incarnations });
        }
    }

    fn process(&mut self, group: GroupId, ready: &mut Ready<Command>, writes: &mut WalWrites) {
        self.show_committed(group, ready);
        if let Some(state) = ready.hard_state {
            self.persist_vote(group, state);
        }
        if !ready.append.is_empty() {
            self.append(group, &ready.append, ready.append_required, writes);
        }
        if let Some(position) = ready.sync {
            writes.syncs.entry(self.context.dir(group).number).or_default().push((
                group,
                position.index,
                position.term,
            ));
        }
        for message in ready.messages.drain(..) {
            self.send(message);
        }
        self.apply_all(group, &ready.committed);
        if let Some(range) = ready.committed_to_read {
            self.read_committed(group, range);
        }
        for request in ready.reads.drain(..) {
            self.read_for_follower(group, request);
        }
        for to in ready.needs_snapshot.drain(..) {
            self.provide_snapshot(group, to);
        }
        if let Some(snapshot) = ready.snapshot.take() {
            self.install(group, *snapshot);
        }
        if ready.unclean_recovery {
            self.on_unclean_recovery(group);
        }
        if ready.verified {
            self.assume_founders(group);
            self.context.env.show(group, &Event::Verified);
            if self.context.findings.send(SuspectLogUpdate::Verified(group)).is_err() {
                tracing::debug!(%group, "the node is stopping; the group is marked as verified after its next start");
            }
        }
        if let Some(committed) = &ready.membership {
            self.note_lone(group, &committed.membership);
            self.apply_durability(group);
            self.work.reconfiguring.insert(group);
            if self.may_shrink(group) {
                self.work.newly_led.insert(group);
            }
        }
        if let Some(change) = ready.role_changed {
            self.on_role_changed(group, change);
            self.assume_unchanged_founders(group);
        }
        if ready.leader_ready {
            self.on_leader_ready(group);
        }
        if let Some(round) = ready.confirmed {
            self.on_confirmed(group, round);
        }
        if let Some(position) = ready.diverged {
            self.reset_log(group, position);
        }
    }

    /// Sends a message, without the records that its receiver has downloaded.
    fn send(&mut self, message: Message<Command>) {
        let gaps = self.references.take_gaps(&message);
        if gaps.is_empty() {
            return self.context.cluster.send_raft(message);
        }
        self.context.env.show_path("reference_sent");
        let downloaded_bytes: usize = gaps.iter().map(|gap| gap.length()).sum();
        let saved_bytes = self.context.cluster.send_referring(message, gaps);
        let metrics = self.context.metrics.shared_objects();
        metrics.saved_bytes.inc_by(saved_bytes as u64);
        metrics.count_late(downloaded_bytes - saved_bytes);
    }

    fn persist_vote(&mut self, group: GroupId, state: HardState) {
        self.replicas.record_mut(group).hard_state = Some(state);
        let (shards, fatal) = (self.context.shards.clone(), self.context.fatal.clone());
        self.context.votes.persist(group, state, move |result| match result {
            Ok(()) => shards.send(group, ShardMessage::VotePersisted { group, state }),
            Err(error) => fatal.report_disk(format!("a vote could not be stored: {error}")),
        });
    }

    /// Adds entries to the writes of this round.
    fn append(
        &mut self,
        group: GroupId,
        entries: &[Entry<Command>],
        required: Durability,
        writes: &mut WalWrites,
    ) {
        let Some(replica) = self.replicas.get_mut(group) else {
            return impossible!("Raft has entries for group {group}, which is not open");
        };
        let records = entries.iter().map(offset_count).sum();
        let durability = replica.unsynced.add(records, required.max(replica.min_durability));
        let show = |part: &[Entry<Command>]| {
            if !part.is_empty() {
                self.context.env.show(group, &Event::Appended(part));
            }
        };
        let (dir, mut shown) = (self.context.dir(group), 0);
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
            writes.add(dir.number, record, (group, entry.index, entry.term), durability, is_large);
        }
        show(&entries[shown..]);
        let end = replica.track.next_offset().0 as i64;
        if let Some(partition) = replica.partition() {
            partition.view().set_log_end(end);
        }
    }

    /// Hands all of `writes` to the WAL.
    fn write(&mut self, writes: &mut WalWrites) {
        // The first run of each directory holds the permits, not the last, so that a slow sync does not stop
        // the peers.
        let are_held = !self.permits.is_empty() && !writes.runs.is_empty();
        let permits = are_held.then(|| Arc::<[_]>::from_iter(self.permits.drain(..)));
        self.permits.clear();
        let mut last_dir = None;
        writes.runs.sort_by_key(|run| run.dir);
        for run in writes.runs.drain(..) {
            let (shards, fatal) = (self.context.shards.clone(), self.context.dirs.get(run.dir).fatal.clone());
            let permits = (last_dir.replace(run.dir) != Some(run.dir)).then(|| permits.clone());
            let (positions, durability) = (run.positions, run.durability);
            let wal_durability = to_wal(durability);
            let shard_of = positions[0].0;
            // The response of a follower will wake the shard.
            let nap = positions
                .iter()
                .all(|(group, index, _)| self.awaits_follower(*group, *index))
                .then(|| self.nap.get_or_insert_default().clone());
            if planted("acknowledged-before-written") {
                self.context
                    .shards
                    .send(shard_of, ShardMessage::Stored { positions: positions.clone(), durability });
            }
            self.context.dirs.append_entries(run.dir, run.records, wal_durability, move |result| {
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
        for (dir, positions) in std::mem::take(&mut writes.syncs) {
            self.sync(self.context.dirs.get(dir), positions);
        }
        self.begin_due_syncs();
    }

    /// Begins the syncs for `flush.ms` that can't wait for the next tick.
    fn begin_due_syncs(&mut self) {
        if self.sync_deadlines.is_empty() {
            return;
        }
        for dir in self.sync_deadlines.take_through(Instant::now() + TICK) {
            // No write waits for this sync, and the WAL reports a failed one itself.
            self.context.dirs.get(dir).append(Vec::new(), helix_wal::Durability::Synced, drop);
        }
    }

    fn awaits_follower(&mut self, group: GroupId, index: Index) -> bool {
        self.replicas.partition(group).is_some_and(|it| it.awaits_follower(index))
    }

    /// Syncs everything handed to the WAL so far, with one sync for all groups that need it.
    fn sync(&self, dir: &LogDir, positions: Positions) {
        let Some(&(shard_of, ..)) = positions.first() else {
            return impossible!("no group has asked for this sync");
        };
        let (shards, fatal) = (self.context.shards.clone(), dir.fatal.clone());
        dir.append(Vec::new(), helix_wal::Durability::Synced, move |result| match result {
            Ok(()) => {
                shards.send(shard_of, ShardMessage::Stored { positions, durability: Durability::Synced });
            }
            Err(error) => fatal.report(format!("the WAL could not be synced: {error}")),
        });
    }

    /// The commit path: every committed entry of every group passes through here once, in order.
    fn apply_all(&mut self, group: GroupId, entries: &[Entry<Command>]) {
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
    fn read_committed(&self, group: GroupId, range: CommittedRange) {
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
    pub(super) fn on_repaired(&mut self, group: GroupId) {
        if let Some(range) = self.replicas.get_mut(group).and_then(|replica| replica.stalled.take()) {
            self.read_committed(group, range);
        }
        self.change_state(group, ReplicaEvent::Repaired);
    }

    fn read_for_follower(&mut self, group: GroupId, request: ReadRequest) {
        let (wal, shards) = (self.context.dir(group).wal.clone(), self.context.shards.clone());
        let repairs = self.context.repairs.clone();
        let ReadRequest { to, from, through, max_bytes } = request;
        let is_moving = self.context.image.load().moves().of(group).is_some_and(|one| one.adds(to))
            && self.raft.status(group).is_some_and(|status| !status.membership.is_voter(to));
        let is_throttled = is_moving || self.is_refill_paced(group, to);
        if self.is_left_behind(group, to)
            || (is_moving && !self.may_copy(group, to))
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

    pub(super) fn end_throttled_read(&mut self, group: GroupId, to: ReplicaId) {
        if let Some(replica) = self.replicas.get_mut(group) {
            replica.throttled.remove(&to);
        }
    }

    /// Provides a snapshot for a follower that needs entries from before the start of the log.
    fn provide_snapshot(&mut self, group: GroupId, to: ReplicaId) {
        let Some(replica) = self.replicas.get(group) else { return };
        let snapshot = match &replica.machine {
            // Clients may read everything from the start of the log, so a new replica needs all of it too.
            Machine::Partition(_) => {
                let Some(bounds) = self.context.dir(group).wal.bounds(group.to_wal()) else { return };
                let (index, term) = (bounds.start_index.to_raft(), bounds.start_term.to_raft());
                self.snapshot_at(group, index, term, bounds.start_offset)
            }
            Machine::Metadata(metadata) => {
                let Some(term) = self.raft.term_at(group, metadata.applied) else { return };
                self.snapshot_at(group, metadata.applied, term, replica.track.committed_offset())
            }
        };
        // Without a snapshot the core requests one again.
        if let Some(snapshot) = snapshot {
            self.raft.snapshot_provided(group, to, snapshot);
        }
    }

    /// Replaces a group's log with a snapshot, on disk first, then in memory.
    fn install(&mut self, group: GroupId, snapshot: Snapshot<Command>) {
        let section = self.section_to_install(group, snapshot.index);
        let obsolete = self.name_segments(group, &section);
        let Some(replica) = self.replicas.get_mut(group) else { return };
        (replica.starts_after, replica.start_offset) = (snapshot.index, snapshot.payload.base_offset);
        replica.checkpointed = snapshot.index;
        let record = snapshot_with_section(group, &snapshot, &section);
        self.context
            .env
            .show(group, &Event::InstallingSnapshot { index: snapshot.index, term: snapshot.term });
        let (shards, fatal) = (self.context.shards.clone(), self.context.dir(group).fatal.clone());
        self.context.dir(group).append(
            vec![record],
            helix_wal::Durability::Synced,
            move |result| match result {
                Ok(()) => {
                    shards
                        .send(group, ShardMessage::SnapshotInstalled { group, snapshot, section, obsolete });
                }
                Err(error) => fatal.report(format!("a snapshot could not be stored: {error}")),
            },
        );
    }

    /// The snapshot is on disk: installs it in the state machine and the core.
    pub(super) fn on_snapshot_installed(
        &mut self,
        group: GroupId,
        snapshot: &Snapshot<Command>,
        section: CleanSection,
    ) {
        let Some(replica) = self.replicas.get_mut(group) else { return };
        let next_offset = snapshot.payload.base_offset;
        let bytes = match GroupCheckpoint::decode(&snapshot.payload.payload.to_bytes()) {
            Ok(checkpoint) => checkpoint.state,
            Err(damage) => return self.fail_group(group, &damage.to_string()),
        };
        let restored = match &mut replica.machine {
            Machine::Partition(partition) => {
                PartitionCheckpoint::decode_state(&bytes, self.context.env.stamp_ms())
                    .map(|(checkpoint, extras)| {
                        partition.install(checkpoint, snapshot.term);
                        extras.publish(partition.view());
                        partition.view().set_clean_section(section);
                    })
                    .map_err(|error| error.to_string())
            }
            Machine::Metadata(metadata) => {
                metadata.applied = snapshot.index;
                metadata.machine.restore(snapshot.index, &bytes).map_err(|error| error.to_string())
            }
        };
        if let Err(reason) = restored {
            self.fail_group(group, &reason);
            return;
        }
        replica.track = OffsetTrack::new(snapshot.index, next_offset);
        replica.applied_term = snapshot.term;
        self.context
            .env
            .show(group, &Event::SnapshotInstalled { index: snapshot.index, term: snapshot.term });
        self.raft.snapshot_installed(group, snapshot.index, snapshot.term);
    }

    /// Removes the tails of groups that were taken out of service.
    fn remove_closed_tails(&mut self) {
        let closed = std::mem::take(&mut self.without_tail);
        if !closed.is_empty() {
            self.tails.remove(&closed);
        }
    }

    /// Drops the oldest entries from memory. Beyond what is always kept, they stay only for a consumer that is
    /// reading them.
    fn trim_tails(&mut self) {
        let (memory, shards) = (self.context.config.get().memory(), self.context.shards.count());
        while let Some((group, age_bytes)) = self.tails.oldest()
            && age_bytes > memory.kept_tail_bytes
        {
            if let Some(partition) = self.replicas.partition(group) {
                let has_room = age_bytes <= memory.tail_bytes;
                if has_room && partition.view().is_oldest_being_read(Instant::now()) {
                    break;
                }
                partition.view().drop_oldest();
            }
            self.tails.pop();
        }
        // Raft shares the memory of the same entries.
        let kept_bytes = memory.kept_tail_bytes;
        self.raft.set_max_tail_bytes(self.tails.bytes().clamp(kept_bytes / shards, kept_bytes));
        self.raft.trim_tails();
    }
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
