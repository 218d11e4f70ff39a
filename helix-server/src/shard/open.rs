//! Opens replicas, both new ones and those recovered from the WAL.

use std::collections::VecDeque;
use std::sync::Arc;

use helix_raft::{
    Body, Durability, Entry, GroupId, GroupOptions, HardState, Index, Membership, ReplicaId, Term, planted,
    term_runs,
};
use helix_wal::{Bounds, ReadLimit, RecoveredGroup, StoredRecord};
use tracing::{debug, warn};

use crate::config::topic::TopicConfig;
use crate::controller::commands::METADATA_GROUP;
use crate::controller::machine::MetadataMachine;
use crate::durable::votes::StoredVote;
use crate::entry::{Command, OffsetTrack, ToRaft, ToWal};
use crate::env::{Event, relay};
use crate::partition::Partition;
use crate::partition::batcher::BatcherLimits;
use crate::partition::checkpoint::PartitionCheckpoint;
use crate::partition::extras::Extras;
use crate::shard::checkpoint::GroupCheckpoint;
use crate::shard::core::{Shard, ShardContext};
use crate::shard::entries::{MAX_RECORDS_PER_READ, Unreadable, read_entries};
use crate::shard::head::opened_head;
use crate::shard::mailbox::WantedPartition;
use crate::shard::replica::{Machine, Replica};
use crate::shard::slots::{AfterReset, AwaitsRepair, Marking, Members, Opening, Resetting, Slot};
use crate::shard::stage::Stage;
use crate::versioned::VersionedError;

/// The size of the newest entries of a recovered group that are kept in memory.
const RECOVERED_TAIL_BYTES: usize = 1 << 20;
/// Bytes read from the WAL at a time while scanning the entries after a checkpoint.
const SCAN_BYTES: u64 = 4 << 20;

/// Where a recovered replica continues to apply entries, according to its checkpoint and the bounds of its
/// log.
struct Resume {
    /// The last entry that the checkpoint includes.
    applied: Index,
    next_offset: helix_wal::Offset,
    /// The state of the metadata in the checkpoint, if there is one.
    state: Option<Vec<u8>>,
    /// The configuration in the checkpoint.
    membership: Option<Membership>,
}

/// What to do about a damaged entry after the checkpoint.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum AtDamage {
    /// Open the replica once the entry has been repaired.
    Wait,
    /// Truncate the log before the entry.
    Truncate,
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
        while self.tail_bytes > RECOVERED_TAIL_BYTES {
            let Some(oldest) = self.tail.pop_front() else { break };
            self.tail_bytes -= oldest.len_bytes();
        }
    }
}

impl Shard {
    /// Opens the metadata group.
    ///
    /// # Errors
    /// If its data on disk cannot be decoded.
    pub(crate) fn open_metadata(&mut self, founders: Vec<ReplicaId>) -> Result<(), String> {
        let members = Members { target_replicas: founders.clone(), founders, is_new: false };
        self.open_metadata_of(members, AtDamage::Wait)
    }

    fn open_metadata_of(&mut self, members: Members, at_damage: AtDamage) -> Result<(), String> {
        let recovered = self.recovered.remove(&METADATA_GROUP);
        let mut machine = self.empty_metadata();
        if self.context.unusable.contains(&METADATA_GROUP) {
            let machine = Machine::metadata(machine, Index::ZERO);
            return self.reset_at_start(METADATA_GROUP, members.target_replicas, machine);
        }
        let resume = resume_metadata(recovered.as_ref())?;
        if let Some(state) = &resume.state {
            machine.restore(resume.applied, state).map_err(|error| error.to_string())?;
        }
        let machine = Machine::metadata(machine, resume.applied);
        let found = recovered.as_ref();
        if let Some(damaged) =
            self.open(METADATA_GROUP, members.clone(), found, &resume, machine, at_damage)?
        {
            self.await_repair(
                METADATA_GROUP,
                AwaitsRepair { opening: Opening::Metadata(members), recovered, damaged },
            );
        }
        Ok(())
    }

    /// Opens the replica of a partition, with the data that the WAL has of it.
    pub(super) fn create_partition(&mut self, wanted: WantedPartition) {
        let group = wanted.group;
        if self.replicas.contains(group) {
            return self.reopen_after_release(wanted);
        }
        let Some(wanted) = self.find_directory(wanted) else { return };
        if let Err(reason) = self.open_partition(wanted, AtDamage::Wait) {
            return self.fail_group(group, &reason);
        }
        for message in self.early.take(group) {
            self.step(message);
        }
    }

    fn open_partition(&mut self, wanted: WantedPartition, at_damage: AtDamage) -> Result<(), String> {
        let WantedPartition { group, founders, replicas: target_replicas, config, numbering, is_new } =
            wanted.clone();
        let recovered = self.recovered.remove(&group);
        let released = self.released.remove(&group);
        if released.is_some()
            || (self.context.unusable.contains(&group) && !self.reopening.contains_key(&group))
        {
            let partition = self.partition_from(group, config, PartitionCheckpoint::default());
            let machine = Machine::Partition(Box::new(partition.with_numbering(numbering)));
            return match released {
                Some(hard_state) => self.add_empty(
                    group,
                    Resetting { machine, hard_state, target_replicas, after: AfterReset::Open },
                ),
                None => self.reset_at_start(group, target_replicas, machine),
            };
        }
        let (resume, checkpoint, extras) = resume_partition(recovered.as_ref(), self.context.env.stamp_ms())?;
        let head = recovered.as_ref().map(|recovered| opened_head(recovered, &checkpoint));
        let partition = self.partition_from(group, config, checkpoint).with_numbering(numbering);
        partition.view().set_head(head.unwrap_or_default());
        extras.publish(partition.view());
        let machine = Machine::Partition(Box::new(partition));
        let members = Members { founders, target_replicas, is_new };
        if let Some(damaged) = self.open(group, members, recovered.as_ref(), &resume, machine, at_damage)? {
            self.await_repair(
                group,
                AwaitsRepair { opening: Opening::Partition(wanted), recovered, damaged },
            );
        }
        Ok(())
    }

    /// Keeps a replica with a damaged entry after its checkpoint out of service until the entry has been
    /// repaired, or no reachable node has it.
    fn await_repair(&mut self, group: GroupId, waiting: AwaitsRepair) {
        let damaged = waiting.damaged;
        warn!(%group, index = %damaged, "cannot read an entry after the last checkpoint: this replica opens once the entry is readable or repaired from another node");
        self.replicas.insert(group, Slot::AwaitsRepair(Box::new(waiting)));
        self.context.repairs.report(group, damaged);
    }

    /// No reachable node has a damaged entry. If the replica waits for this entry, its log is truncated
    /// before it.
    pub(super) fn on_not_repaired(&mut self, group: GroupId, index: Index) {
        self.fill_over_damage(group, index);
        if group == METADATA_GROUP {
            self.trim_over_damage(index);
        }
        let (health, is_enabled) =
            (self.context.cluster.health().view(), self.pairs.enabled.contains_key(&group));
        // This may be the only copy of later entries, and the absent replica may have the damaged one.
        let awaits = |it: &[ReplicaId]| {
            is_enabled && it.len() == 2 && it.iter().any(|it| !health.nodes.contains_key(it))
        };
        if let Some(Slot::AwaitsRepair(waiting)) =
            self.replicas.slot_mut(group).filter(|it| !awaits(it.target_replicas()))
            && waiting.damaged == index
        {
            self.open_waiting(group, AtDamage::Truncate);
        }
    }

    /// Opens a replica that has been waiting for a repair.
    pub(super) fn open_waiting(&mut self, group: GroupId, at_damage: AtDamage) {
        if !matches!(self.replicas.slot_mut(group), Some(Slot::AwaitsRepair(_))) {
            return;
        }
        let Some(Slot::AwaitsRepair(waiting)) = self.replicas.remove(group) else { return };
        let AwaitsRepair { opening, recovered, .. } = *waiting;
        self.recovered.extend(recovered.map(|recovered| (group, recovered)));
        let opened = match opening {
            Opening::Metadata(members) => self.open_metadata_of(members, at_damage),
            Opening::Partition(wanted) => self.open_partition(wanted, at_damage),
        };
        if let Err(reason) = opened {
            self.fail_group(group, &reason);
        }
    }

    /// The durability that entries of a group need, before its topic's configuration is applied.
    pub(super) fn required_of(&self, group: GroupId) -> Durability {
        if group == METADATA_GROUP { Durability::Synced } else { self.context.required }
    }

    /// The initial state of the cluster's metadata.
    pub(super) fn empty_metadata(&self) -> MetadataMachine {
        let levels = self.context.config.started().levels.clone();
        MetadataMachine::new(Arc::clone(&self.context.image), self.context.applied.clone(), levels)
    }

    pub(super) fn partition_from(
        &self,
        group: GroupId,
        config: Arc<TopicConfig>,
        checkpoint: PartitionCheckpoint,
    ) -> Partition {
        let broker = self.context.config.get();
        let limits = BatcherLimits {
            linger: broker.batch_linger(),
            max_bytes: broker.batch_max_bytes,
            max_requests: broker.batch_max_requests,
        };
        Partition::new(group, config, limits, checkpoint)
    }

    /// Opens a replica, or returns the damaged entry that prevents it.
    fn open(
        &mut self,
        group: GroupId,
        members: Members,
        recovered: Option<&RecoveredGroup>,
        resume: &Resume,
        machine: Machine,
        at_damage: AtDamage,
    ) -> Result<Option<Index>, String> {
        let membership =
            resume.membership.clone().unwrap_or_else(|| members.initial_membership(self.context.me));
        let mut options = GroupOptions::new(membership, self.required_of(group));
        options.hard_state = self.hard_state(group)?;
        options.recovering = (!members.is_new || planted("young-is-suspect"))
            && self.context.recovering.contains(group)
            && !self.reopening.contains_key(&group)
            && !planted("recovering-votes");
        if options.recovering {
            warn!(%group, "this replica's log may lack entries after a machine crash: its vote does not count until a leader has confirmed the log");
        }
        let mut track = OffsetTrack::new(resume.applied, resume.next_offset);
        let target_replicas = members.target_replicas;
        let damaged = match recovered {
            Some(found) => self.load_log(group, &mut options, found.bounds, resume.applied, &mut track),
            None => Ok(None),
        };
        let newest = options.memberships.last().map_or(&options.membership, |(_, it)| it);
        let may_be_lone = matches!(damaged, Ok(Some(_)))
            && (newest.lone_voter() == Some(self.context.me) || self.may_be_lone(group, &target_replicas));
        match damaged {
            Ok(None) => self.add(group, Marking { options, track, machine, target_replicas })?,
            Ok(Some(damaged)) if at_damage == AtDamage::Wait => return Ok(Some(damaged)),
            Ok(Some(_)) if options.recovering && self.context.damaged.contains(group) && !may_be_lone => {
                self.add(group, Marking { options, track, machine, target_replicas })?;
            }
            Ok(Some(damaged)) => {
                // Its votes and acknowledgements must not count until a leader has confirmed its log, also
                // after a crash.
                warn!(%group, %damaged, "no other replica has the damaged entry: truncating the local log before it and marking this replica as recovering");
                options.recovering = true;
                let marking = Marking { options, track, machine, target_replicas };
                self.replicas.insert(group, Slot::Marking(Box::new(marking)));
                self.give_up(group, Some(damaged.prev()), may_be_lone);
            }
            Err(Unreadable::Other(reason)) => return Err(reason),
            Err(Unreadable::NotNow(index)) => return Ok(Some(index)),
            Err(Unreadable::Damaged(index)) => {
                warn!(%group, %index, "the term of a damaged entry is unknown: resetting this replica");
                let machine = self.initial_machine(group, &machine);
                self.reset_at_start(group, target_replicas, machine)?;
            }
        }
        Ok(None)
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
        let membership = options.memberships.last().map_or(&options.membership, |(_, membership)| membership);
        let sole = membership.is_sole_voter(self.context.me);
        if let Some(damaged) = after.damaged {
            if sole && membership.lone_voter().is_none() {
                return Err(Unreadable::Other(format!(
                    "entry {damaged} is damaged and no other replica has it: nothing after it can be applied"
                )));
            }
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

    pub(super) fn hard_state(&self, group: GroupId) -> Result<HardState, String> {
        self.reopening.get(&group).map_or_else(|| loaded_state(&self.context, group), |it| Ok(*it))
    }

    /// Puts a replica in service.
    pub(super) fn add(&mut self, group: GroupId, replica: Marking) -> Result<(), String> {
        let Marking { mut options, track, machine, target_replicas } = replica;
        options.floor = self.floor_of(group);
        self.generations += 1;
        self.reopening.remove(&group);
        let replica = Replica {
            generation: self.generations,
            hard_state: options.hard_state,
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
            filled: None,
            checkpointed: options.committed,
            applied_term: Term::ZERO,
            announced: None,
            confirming: VecDeque::new(),
            min_durability: self.context.required,
            stalled: None,
            target_replicas,
            stage: Stage::Queued,
            aimed_after: Index::ZERO,
            confirmed_in: Term::ZERO,
            kept_for: Term::ZERO,
        };
        let last = (options.last_index, options.last_term);
        let (start, applied, recovering) = (options.start_index, options.committed, options.recovering);
        let promised = options.hard_state;
        let me = self.context.me;
        let incarnation = self.raft.incarnation_of(me);
        let opened = Event::Opened { start, last, applied, recovering, promised, me, incarnation };
        self.context.env.show(group, &opened);
        self.raft.add_group(group, options).map_err(|error| error.to_string())?;
        if let Machine::Partition(partition) = &replica.machine {
            partition.view().set_dir(self.context.dir(group).number);
            self.context.partitions.insert(Arc::clone(partition.view()));
        }
        self.replicas.insert(group, Slot::Open(Box::new(replica)));
        if recovering && self.context.damaged.contains(group) {
            self.note_damage(group);
        }
        self.assume_founders(group);
        self.apply_durability(group);
        self.follow_takeover(group);
        self.check_head(group);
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

fn loaded_state(context: &ShardContext, group: GroupId) -> Result<HardState, String> {
    match context.loaded_votes.of(group) {
        StoredVote::Promised(state) => Ok(state),
        StoredVote::Nothing => Ok(HardState::default()),
        // It may have voted in a later term. Voting again as the same replica could elect two leaders.
        StoredVote::Unknown => {
            Err("the votes file does not show how this replica has voted, so it must not vote again \
             under its replica id; give the node an empty data directory"
                .to_owned())
        }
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
    let next_offset = helix_wal::Offset(0);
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
        let next_offset = helix_wal::Offset(0);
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
        next_offset: helix_wal::Offset(checkpoint.next_offset as u64),
        state: None,
        membership,
    };
    Ok((resume, checkpoint, extras))
}
