//! Opens replicas, both new ones and those recovered from the WAL.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use helix_platform::durable::votes::StoredVote;
use helix_platform::entry::{Command, OffsetTrack, ToRaft, ToWal};
use helix_platform::env::{Event, relay};
use helix_platform::invariant::impossible;
use helix_platform::ops::reports::recovery_plan::REFUSED_DIRECTORY_ADVICE;
use helix_platform::versioned::VersionedError;
use helix_raft::{
    Body, Durability, Entry, GroupId, GroupOptions, HardState, Index, Membership, ReplicaId, Term, planted,
    term_runs,
};
use helix_wal::{Bounds, Offset, ReadLimit, RecoveredGroup, StoredRecord};
use tracing::{debug, warn};

use crate::controller::commands::METADATA_GROUP;
use crate::controller::machine::MetadataMachine;
use crate::log_dirs::Location;
use crate::partition::Partition;
use crate::partition::append::batcher::BatcherLimits;
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::extras::Extras;
use crate::shard::compaction::clean_section::opened_section;
use crate::shard::core::{Shard, ShardContext};
use crate::shard::log::checkpoint::GroupCheckpoint;
use crate::shard::log::entries::{MAX_RECORDS_PER_READ, Unreadable, read_entries};
use crate::shard::log::flush::Unsynced;
use crate::shard::mailbox::{Damage, WantedPartition};
use crate::shard::moves::stage::Stage;
use crate::shard::replicas::life_cycle::{AtDamage, Origin, ReplicaEvent};
use crate::shard::replicas::record::{Assignment, Contents, Prepared, TopicSettings};
use crate::shard::replicas::replica::{Machine, Replica};

/// The size of the newest entries of a recovered group that are kept in memory.
const RECOVERED_TAIL_BYTES: usize = 1 << 20;
/// Bytes read from the WAL at a time while scanning the entries after a checkpoint.
const SCAN_BYTES: u64 = 4 << 20;

/// Where a recovered replica continues to apply entries, according to its checkpoint and the bounds of its
/// log.
struct Resume {
    /// The last entry that the checkpoint includes.
    applied: Index,
    next_offset: Offset,
    /// The state of the metadata in the checkpoint, if there is one.
    state: Option<Vec<u8>>,
    /// The configuration in the checkpoint.
    membership: Option<Membership>,
}

/// The entries after a checkpoint.
#[derive(Default)]
struct AfterCheckpoint {
    /// The first damaged entry. Entries after it were not scanned.
    damaged: Option<Index>,
    /// The newest entries, to be kept in memory.
    tail: VecDeque<Entry<Command>>,
    tail_bytes: usize,
    /// The configurations among the entries, each with its index.
    memberships: Vec<(Index, Membership)>,
}

impl AfterCheckpoint {
    fn push(&mut self, entry: Entry<Command>) {
        if let Body::Membership(membership) = &entry.body {
            self.memberships.push((entry.index, membership.clone()));
        }
        self.tail_bytes += entry.len_bytes();
        self.tail.push_back(entry);
        while self.tail_bytes > RECOVERED_TAIL_BYTES
            && let Some(oldest) = self.tail.pop_front()
        {
            self.tail_bytes -= oldest.len_bytes();
        }
    }
}

impl Shard {
    /// Opens the metadata group.
    ///
    /// # Errors
    /// If its data on disk cannot be decoded.
    pub fn open_metadata(&mut self, founders: Vec<ReplicaId>) -> Result<(), String> {
        self.replicas.assign(METADATA_GROUP, Assignment::of_metadata(founders));
        let primary = Location::Online(self.context.dirs.primary().number);
        self.try_change_state(METADATA_GROUP, ReplicaEvent::Assigned(primary))
    }

    /// Opens the replica of a partition, with the data that the WAL has of it.
    pub(crate) fn create_partition(&mut self, wanted: WantedPartition) {
        let group = wanted.group;
        let event = ReplicaEvent::Assigned(self.locate(group));
        if self.accepts(group, event) {
            self.replicas.assign(group, Assignment::of_partition(wanted));
            self.change_state(group, event);
        }
    }

    /// Opens a replica whose directory is online.
    pub(super) fn open_from(&mut self, group: GroupId, origin: Origin) -> Result<(), String> {
        if group != METADATA_GROUP {
            self.avoid_cordoned_directory(group);
        }
        if origin == Origin::Release {
            self.recovered.remove(&group);
            self.open_empty(group, false)?;
        } else {
            self.load(group, AtDamage::Wait)?;
        }
        for message in self.early.take(group) {
            self.step(message);
        }
        // The replica may have led until its move. If another one leads, this changes nothing.
        if origin == Origin::Move && self.hard_state(group)?.vote == Some(self.context.me) {
            self.raft.campaign(group);
        }
        Ok(())
    }

    /// Reads a replica's log, and takes the replica to the state that the log allows.
    pub(super) fn load(&mut self, group: GroupId, at_damage: AtDamage) -> Result<(), String> {
        let recovered = match std::mem::take(&mut self.replicas.record_mut(group).contents) {
            Contents::Recovered(recovered) => Some(*recovered),
            _ => self.recovered.remove(&group),
        };
        if self.context.unusable.contains(&group) {
            if at_damage == AtDamage::Wait && group != METADATA_GROUP && self.is_only_replica(group) {
                return self.await_repair(group, recovered, Damage::WHOLE_LOG);
            }
            return self.reset_at_start(group);
        }
        let (mut prepared, applied) = self.restore(group, recovered.as_ref())?;
        let Prepared { options, track, .. } = &mut prepared;
        let damaged = match &recovered {
            Some(found) => self.load_log(group, options, found.bounds, applied, track),
            None => Ok(None),
        };
        let members = newest_membership(options);
        let is_sole_voter = members.is_sole_voter(self.context.me) && members.lone_voter().is_none();
        self.replicas.record_mut(group).is_sole_voter = is_sole_voter;
        let may_be_lost = recovered.is_none() && self.may_have_lost_log(group, prepared.options.hard_state);
        match damaged {
            Ok(None) if may_be_lost => self.open_without_log(group, prepared),
            Ok(None) => self.prepare(group, prepared, ReplicaEvent::Loaded),
            Ok(Some(index)) if is_sole_voter && group == METADATA_GROUP => Err(format!(
                "entry {index} is damaged and no other replica has it: nothing after it can be applied. Save the \
                 records of each log directory with `helix-server export --data-dir DIR --to FOLDER`, and start with an empty data \
                 directory. Then restore a backup, or produce the saved records"
            )),
            Err(Unreadable::NotNow(index)) => self.await_repair(group, recovered, index),
            Ok(Some(index)) if at_damage == AtDamage::Wait => self.await_repair(group, recovered, index),
            // With a part of its log, a former sole voter would elect itself.
            Ok(Some(_)) if is_sole_voter => self.reset_at_start(group),
            Ok(Some(index)) => self.truncate(group, prepared, index),
            Err(Unreadable::Damaged(index)) if at_damage == AtDamage::Wait && group != METADATA_GROUP => {
                self.await_repair(group, recovered, index)
            }
            Err(Unreadable::Damaged(index)) => {
                warn!(%group, %index, "the term of a damaged entry is unknown: resetting this replica");
                self.reset_at_start(group)
            }
            Err(Unreadable::Other(reason)) => Err(reason),
        }
    }

    fn await_repair(
        &mut self,
        group: GroupId,
        recovered: Option<RecoveredGroup>,
        index: Index,
    ) -> Result<(), String> {
        if let Some(recovered) = recovered {
            self.replicas.record_mut(group).contents = Contents::Recovered(Box::new(recovered));
        }
        // The metadata may still be too old to tell, and the log is unreadable.
        let may_be_lone = group != METADATA_GROUP && !planted("corrupt-lone-is-forgotten");
        self.context.partitions.set_lone(group, may_be_lone);
        self.try_change_state(group, ReplicaEvent::EntryUnreadable(index))
    }

    /// What the start of the node has found out about a log no longer holds once the replica has been open.
    fn is_recovering(&self, group: GroupId) -> bool {
        let record = self.replicas.record(group);
        let is_suspect = record.hard_state.is_none()
            && (!record.assignment.is_new || planted("young-is-suspect"))
            && self.context.recovering.contains(group);
        is_suspect || record.reopens_recovering
    }

    /// Returns a replica as of its checkpoint, and the last entry that the checkpoint includes.
    fn restore(
        &self,
        group: GroupId,
        recovered: Option<&RecoveredGroup>,
    ) -> Result<(Prepared, Index), String> {
        let assignment = &self.replicas.record(group).assignment;
        let (resume, machine) = match &assignment.topic {
            Some(topic) => self.restore_partition(group, topic, recovered)?,
            None => self.restore_metadata(recovered)?,
        };
        let membership = resume.membership.unwrap_or_else(|| assignment.initial_membership(self.context.me));
        let mut options = GroupOptions::new(membership, self.required_of(group));
        options.hard_state = self.hard_state(group)?;
        options.recovering = self.is_recovering(group) && !planted("recovering-votes");
        if options.recovering {
            warn!(%group, "this replica's log may lack entries after a machine crash: its vote does not count until a leader has confirmed the log");
        }
        let track = OffsetTrack::new(resume.applied, resume.next_offset);
        Ok((Prepared { options, track, machine }, resume.applied))
    }

    fn restore_metadata(&self, recovered: Option<&RecoveredGroup>) -> Result<(Resume, Machine), String> {
        let resume = resume_metadata(recovered)?;
        let mut machine = self.empty_metadata();
        if let Some(state) = &resume.state {
            machine.restore(resume.applied, state).map_err(|error| error.to_string())?;
        }
        let machine = Machine::metadata(machine, resume.applied);
        Ok((resume, machine))
    }

    fn restore_partition(
        &self,
        group: GroupId,
        topic: &TopicSettings,
        recovered: Option<&RecoveredGroup>,
    ) -> Result<(Resume, Machine), String> {
        let (resume, checkpoint, extras) = resume_partition(recovered, self.context.env.stamp_ms())?;
        let section = recovered.map(|recovered| opened_section(recovered, &checkpoint));
        let partition = self.partition_from(group, topic, checkpoint);
        partition.view().set_clean_section(section.unwrap_or_default());
        extras.publish(partition.view());
        Ok((resume, Machine::Partition(Box::new(partition))))
    }

    /// Opens a replica whose log ends before a damaged entry that no other replica has.
    fn truncate(&mut self, group: GroupId, mut prepared: Prepared, damaged: Index) -> Result<(), String> {
        let options = &mut prepared.options;
        let may_be_last = newest_membership(options).lone_voter() == Some(self.context.me)
            || self.may_be_lone(group)
            || (self.lacks_leader(group) && !planted("leaderless-cut-erases"));
        let is_marked = options.recovering && self.context.damaged.contains(group);
        if is_marked && !may_be_last {
            return self.prepare(group, prepared, ReplicaEvent::Loaded);
        }
        // The replica's votes and acknowledgements must not count until a leader has confirmed its log, also
        // after a crash.
        warn!(%group, %damaged, "no other replica has the damaged entry: truncating the local log before it and marking this replica as recovering");
        options.recovering = true;
        self.prepare(group, prepared, ReplicaEvent::LoadedUpToDamage)?;
        self.give_up(group, Some(damaged.prev()), may_be_last);
        Ok(())
    }

    /// Opens a replica whose whole log corruption may have destroyed, once it is recorded as recovering.
    fn open_without_log(&mut self, group: GroupId, mut prepared: Prepared) -> Result<(), String> {
        warn!(%group, "this replica has voted, but has no log, and the write-ahead log is corrupt: marking it as recovering");
        prepared.options.recovering = true;
        self.prepare(group, prepared, ReplicaEvent::LoadedUpToDamage)?;
        self.mark_suspect(group);
        Ok(())
    }

    /// Opens a replica without entries and members. Its leader sends both.
    pub(super) fn open_empty(&mut self, group: GroupId, is_recovering: bool) -> Result<(), String> {
        let mut options = GroupOptions::new(Membership::default(), self.required_of(group));
        options.hard_state = self.hard_state(group)?;
        options.recovering = is_recovering;
        let track = OffsetTrack::new(Index::ZERO, Offset(0));
        let machine = self.empty_machine(group);
        self.prepare(group, Prepared { options, track, machine }, ReplicaEvent::Loaded)
    }

    fn prepare(&mut self, group: GroupId, prepared: Prepared, event: ReplicaEvent) -> Result<(), String> {
        self.replicas.record_mut(group).contents = Contents::Prepared(Box::new(prepared));
        self.try_change_state(group, event)
    }

    /// The durability that entries of a group need, before its topic's configuration is applied.
    pub(super) fn required_of(&self, group: GroupId) -> Durability {
        if group == METADATA_GROUP { Durability::Synced } else { self.context.required }
    }

    /// The state of a group before its first entry.
    pub(super) fn empty_machine(&self, group: GroupId) -> Machine {
        match &self.replicas.record(group).assignment.topic {
            Some(topic) => {
                let partition = self.partition_from(group, topic, PartitionCheckpoint::default());
                Machine::Partition(Box::new(partition))
            }
            None => Machine::metadata(self.empty_metadata(), Index::ZERO),
        }
    }

    fn empty_metadata(&self) -> MetadataMachine {
        let levels = self.context.config.started().levels.clone();
        MetadataMachine::new(Arc::clone(&self.context.image), self.context.applied.clone(), levels)
    }

    fn partition_from(
        &self,
        group: GroupId,
        topic: &TopicSettings,
        checkpoint: PartitionCheckpoint,
    ) -> Partition {
        let broker = self.context.config.get();
        let limits = BatcherLimits {
            linger: broker.batch_linger(),
            max_bytes: broker.batch_max_bytes,
            max_requests: broker.batch_max_requests,
        };
        Partition::new(group, Arc::clone(&topic.config), limits, checkpoint).with_numbering(topic.numbering)
    }

    /// Sets the options that describe a group's log in the WAL. Returns the first damaged entry after the
    /// checkpoint, if there is one. The log then ends before it: entries after it cannot be applied, and the
    /// leader sends them again.
    fn load_log(
        &self,
        group: GroupId,
        options: &mut GroupOptions<Command>,
        bounds: Bounds,
        applied: Index,
        track: &mut OffsetTrack,
    ) -> Result<Option<Index>, Unreadable> {
        options.start_index = bounds.start_index.to_raft();
        options.start_term = bounds.start_term.to_raft();
        options.last_index = bounds.last_index.to_raft();
        options.last_term = bounds.last_term.to_raft();
        options.committed =
            if planted("applied-twice") { Index(applied.0.saturating_sub(1)) } else { applied };
        let after = self.scan(group, applied, options.last_index, track)?;
        options.memberships = after.memberships;
        options.tail = after.tail.into();
        let sole = newest_membership(options).is_sole_voter(self.context.me);
        if let Some(damaged) = after.damaged {
            options.last_index = damaged.prev();
            options.last_term = match options.tail.last() {
                Some(last) => last.term,
                None => self.term_at(group, options.last_index)?,
            };
        }
        let last_on_disk = options.tail.first().map_or(options.last_index, |first| first.index.prev());
        options.terms = self.terms(group, options.start_index.next(), last_on_disk, sole)?;
        Ok(after.damaged)
    }

    /// A replica's current term and vote.
    pub(crate) fn hard_state(&self, group: GroupId) -> Result<HardState, String> {
        self.replicas.record(group).hard_state.map_or_else(|| loaded_state(&self.context, group), Ok)
    }

    /// Puts a prepared replica in service.
    pub(super) fn serve(&mut self, group: GroupId) -> Result<(), String> {
        let record = self.replicas.record_mut(group);
        let Contents::Prepared(prepared) = std::mem::take(&mut record.contents) else {
            impossible!("group {group} opens before its log is read");
            return Err("its log has not been read".to_owned());
        };
        let Prepared { mut options, track, machine } = *prepared;
        record.hard_state = Some(options.hard_state);
        record.assignment.founders = Vec::new();
        options.floor = self.floor_of(group);
        self.generations += 1;
        let replica = Replica {
            generation: self.generations,
            track,
            machine,
            starts_after: options.start_index,
            start_offset: self
                .context
                .dir(group)
                .wal
                .bounds(group.to_wal())
                .map(|log| log.start_offset)
                .unwrap_or_default(),
            transferred: None,
            earlier_image: None,
            checkpointed: options.committed,
            applied_term: Term::ZERO,
            announced: None,
            confirming: VecDeque::new(),
            min_durability: self.context.required,
            unsynced: Unsynced::default(),
            stalled: None,
            stage: Stage::Queued,
            aimed_after: Index::ZERO,
            confirmed_in: Term::ZERO,
            kept_for: Term::ZERO,
            throttled: BTreeSet::new(),
        };
        let last = (options.last_index, options.last_term);
        let (start, applied, recovering) = (options.start_index, options.committed, options.recovering);
        let promised = options.hard_state;
        let me = self.context.me;
        let incarnation = self.raft.incarnation_of(me);
        let opened = Event::Opened { start, last, applied, recovering, promised, me, incarnation };
        self.context.env.show(group, &opened);
        self.note_lone(group, newest_membership(&options));
        self.raft.add_group(group, options).map_err(|error| error.to_string())?;
        if let Machine::Partition(partition) = &replica.machine {
            partition.view().set_dir(self.context.dir(group).number);
            self.context.partitions.insert(Arc::clone(partition.view()));
        }
        self.replicas.record_mut(group).contents = Contents::Open(Box::new(replica));
        if recovering && self.context.damaged.contains(group) {
            self.note_damage(group);
        }
        self.assume_founders(group);
        self.apply_durability(group);
        self.follow_takeover(group);
        self.check_clean_section(group);
        debug!(%group, %applied, "replica opened");
        Ok(())
    }

    /// Scans the entries after the checkpoint, up to the first damaged one.
    fn scan(
        &self,
        group: GroupId,
        applied: Index,
        last: Index,
        track: &mut OffsetTrack,
    ) -> Result<AfterCheckpoint, Unreadable> {
        relay::release();
        let mut after = AfterCheckpoint::default();
        let mut from = applied.next();
        while from <= last {
            let limit = ReadLimit { max_bytes: SCAN_BYTES, max_records: MAX_RECORDS_PER_READ };
            let entries = match read_entries(&self.context.dir(group).wal, group, from, last, limit) {
                Ok(entries) => entries,
                Err(Unreadable::Damaged(index)) => {
                    after.damaged = Some(index);
                    break;
                }
                Err(other) => return Err(other),
            };
            for entry in entries {
                track.append(&entry).map_err(|error| Unreadable::Other(error.to_string()))?;
                from = entry.index.next();
                after.push(entry);
            }
        }
        Ok(after)
    }

    fn term_at(&self, group: GroupId, index: Index) -> Result<Term, Unreadable> {
        let found = self.context.dir(group).wal.term_at(group.to_wal(), index.to_wal());
        match found.map_err(|error| Unreadable::from_read(&error, index))? {
            Some(term) => Ok(Term(term.0)),
            None => Err(Unreadable::Other(format!("entry {index} is missing in the WAL"))),
        }
    }

    /// The terms of the entries that are not in memory. If damage hides the term of an entry, a `sole` voter,
    /// which has no other replica to compare with, uses the term of the next entry.
    fn terms(
        &self,
        group: GroupId,
        first: Index,
        last: Index,
        sole: bool,
    ) -> Result<Vec<(Index, Term)>, Unreadable> {
        if first > last {
            return Ok(Vec::new());
        }
        let term_at = |index: Index| {
            let mut term = self.term_at(group, index);
            let mut next = index.next();
            while sole && next <= last && matches!(term, Err(Unreadable::Damaged(_))) {
                term = self.term_at(group, next);
                next = next.next();
            }
            term
        };
        // Terms never decrease along a log, so equal terms at both ends mean a single run.
        let (lowest, highest) = (term_at(first)?, term_at(last)?);
        if lowest == highest {
            return Ok(vec![(first, lowest)]);
        }
        term_runs(first, last, term_at)
    }
}

fn newest_membership(options: &GroupOptions<Command>) -> &Membership {
    options.memberships.last().map_or(&options.membership, |(_, members)| members)
}

fn loaded_state(context: &ShardContext, group: GroupId) -> Result<HardState, String> {
    match context.loaded_votes.of(group) {
        StoredVote::Promised(state) => Ok(state),
        StoredVote::Nothing => Ok(HardState::default()),
        // The replica may have voted in a later term. Voting again as the same replica could elect two leaders.
        StoredVote::Unknown => Err(format!(
            "the votes file does not show how this replica has voted, so it must not vote again \
             under its replica id; give the node a new data directory. {REFUSED_DIRECTORY_ADVICE}"
        )),
    }
}

/// The newest checkpoint of a group in the WAL.
fn newest_checkpoint(recovered: &RecoveredGroup) -> Result<Option<(Index, GroupCheckpoint)>, String> {
    let decode = |stored: &StoredRecord| {
        let checkpoint = GroupCheckpoint::decode(&stored.record.payload.to_bytes())?;
        Ok((stored.record.index.to_raft(), checkpoint))
    };
    recovered.checkpoint.as_ref().map(decode).transpose().map_err(|damage: VersionedError| damage.to_string())
}

fn resume_metadata(recovered: Option<&RecoveredGroup>) -> Result<Resume, String> {
    let next_offset = Offset(0);
    let without_checkpoint = |applied| Resume { applied, next_offset, state: None, membership: None };
    let Some(recovered) = recovered else { return Ok(without_checkpoint(Index::ZERO)) };
    Ok(match newest_checkpoint(recovered)? {
        None => without_checkpoint(recovered.bounds.start_index.to_raft()),
        Some((applied, GroupCheckpoint { membership, state })) => {
            Resume { applied, next_offset, state: Some(state), membership: Some(membership) }
        }
    })
}

/// The state of a partition before the first entry of its log.
fn initial_checkpoint(bounds: &Bounds) -> PartitionCheckpoint {
    let next_offset = bounds.start_offset.0 as i64;
    PartitionCheckpoint {
        applied: bounds.start_index.to_raft(),
        next_offset,
        ..PartitionCheckpoint::default()
    }
}

fn resume_partition(
    recovered: Option<&RecoveredGroup>,
    now_ms: i64,
) -> Result<(Resume, PartitionCheckpoint, Extras), String> {
    let Some(recovered) = recovered else {
        let next_offset = Offset(0);
        let resume = Resume { applied: Index::ZERO, next_offset, state: None, membership: None };
        return Ok((resume, PartitionCheckpoint::default(), Extras::default()));
    };
    let (checkpoint, extras, membership) = match newest_checkpoint(recovered)? {
        Some((index, GroupCheckpoint { membership, state })) => {
            let (checkpoint, extras) =
                PartitionCheckpoint::decode_state(&state, now_ms).map_err(|error| error.to_string())?;
            if checkpoint.applied != index {
                return Err(format!(
                    "the checkpoint record at {index} holds the state as of {}",
                    checkpoint.applied
                ));
            }
            (checkpoint, extras, Some(membership))
        }
        None => (initial_checkpoint(&recovered.bounds), Extras::default(), None),
    };
    let resume = Resume {
        applied: checkpoint.applied,
        next_offset: Offset(checkpoint.next_offset as u64),
        state: None,
        membership,
    };
    Ok((resume, checkpoint, extras))
}
