//! Opens replicas, both new ones and those recovered from the WAL.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use helix_platform::durable::votes::StoredVote;
use helix_platform::entry::{OffsetTrack, ToWal};
use helix_platform::env::Event;
use helix_platform::invariant::impossible;
use helix_platform::ops::reports::recovery_plan::REFUSED_DIRECTORY_ADVICE;
use helix_raft::{GroupId, GroupOptions, HardState, Index, Membership, ReplicaId, Term, planted};
use helix_wal::{Offset, RecoveredGroup};
use tracing::{debug, warn};

use super::life_cycle::{AtDamage, Origin, ReplicaEvent};
use super::log_scan::{LogScan, newest_membership};
use super::record::{Assignment, Contents, Prepared};
use super::replica::{Machine, Replica};
use super::restore::Restorer;
use crate::controller::commands::METADATA_GROUP;
use crate::log_dirs::Location;
use crate::shard::context::ShardContext;
use crate::shard::core::Shard;
use crate::shard::log::entries::Unreadable;
use crate::shard::log::flush::Unsynced;
use crate::shard::log_dirs::choice::DirChoice;
use crate::shard::mailbox::{Damage, WantedPartition};
use crate::shard::moves::attempt::Attempt;
use crate::shard::recovery::rescue::mark_suspect;
use crate::shard::repair::rules::votes_alone;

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
        let event = ReplicaEvent::Assigned(DirChoice::of(&self.context, group).locate());
        if self.accepts(group, event) {
            self.replicas.assign(group, Assignment::of_partition(wanted));
            self.change_state(group, event);
        }
    }

    /// Opens a replica whose directory is online.
    pub(super) fn open_from(&mut self, group: GroupId, origin: Origin) -> Result<(), String> {
        if group != METADATA_GROUP {
            DirChoice::of(&self.context, group).avoid_cordoned();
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
            if at_damage == AtDamage::Wait && group != METADATA_GROUP && self.copies(group).is_only_replica()
            {
                return self.await_repair(group, recovered, Damage::WHOLE_LOG);
            }
            return self.reset_at_start(group);
        }
        let (mut prepared, applied) = self.restore(group, recovered.as_ref())?;
        let Prepared { options, track, .. } = &mut prepared;
        let damaged = match &recovered {
            Some(found) => {
                let log = LogScan { wal: &self.context.dir(group).wal, group, me: self.context.me };
                log.load(options, found.bounds, applied, track)
            }
            None => Ok(None),
        };
        let is_sole_voter = votes_alone(newest_membership(options), self.context.me);
        self.replicas.record_mut(group).is_sole_voter = is_sole_voter;
        let may_be_lost =
            recovered.is_none() && self.copies(group).may_have_lost_log(prepared.options.hard_state);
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
        let (resume, machine) = Restorer::new(&self.context, &self.replicas, group).restore(recovered)?;
        let membership = resume.membership.unwrap_or_else(|| assignment.initial_membership(self.context.me));
        let mut options = GroupOptions::new(membership, self.context.required_of(group));
        options.hard_state = self.hard_state(group)?;
        options.recovering = self.is_recovering(group) && !planted("recovering-votes");
        if options.recovering {
            warn!(%group, "this replica's log may lack entries after a machine crash: its vote does not count until a leader has confirmed the log");
        }
        let track = OffsetTrack::new(resume.applied, resume.next_offset);
        Ok((Prepared { options, track, machine }, resume.applied))
    }

    /// Opens a replica whose log ends before a damaged entry that no other replica has.
    fn truncate(&mut self, group: GroupId, mut prepared: Prepared, damaged: Index) -> Result<(), String> {
        let options = &mut prepared.options;
        let may_be_last = newest_membership(options).lone_voter() == Some(self.context.me)
            || self.may_be_lone(group)
            || (self.copies(group).lacks_leader(&self.peers) && !planted("leaderless-cut-erases"));
        let is_marked = options.recovering && self.context.damaged.contains(group);
        if is_marked && !may_be_last {
            return self.prepare(group, prepared, ReplicaEvent::Loaded);
        }
        // The replica's votes and acknowledgements must not count until a leader has confirmed its log, also
        // after a crash.
        warn!(%group, %damaged, "no other replica has the damaged entry: truncating the local log before it and marking this replica as recovering");
        options.recovering = true;
        self.prepare(group, prepared, ReplicaEvent::LoadedUpToDamage)?;
        self.rescue.give_up(&self.context, group, Some(damaged.prev()), may_be_last);
        Ok(())
    }

    /// Opens a replica whose whole log corruption may have destroyed, once it is recorded as recovering.
    fn open_without_log(&mut self, group: GroupId, mut prepared: Prepared) -> Result<(), String> {
        warn!(%group, "this replica has voted, but has no log, and the write-ahead log is corrupt: marking it as recovering");
        prepared.options.recovering = true;
        self.prepare(group, prepared, ReplicaEvent::LoadedUpToDamage)?;
        mark_suspect(&self.context, group);
        Ok(())
    }

    /// Opens a replica without entries and members. Its leader sends both.
    pub(super) fn open_empty(&mut self, group: GroupId, is_recovering: bool) -> Result<(), String> {
        let mut options = GroupOptions::new(Membership::default(), self.context.required_of(group));
        options.hard_state = self.hard_state(group)?;
        options.recovering = is_recovering;
        let track = OffsetTrack::new(Index::ZERO, Offset(0));
        let machine = Restorer::new(&self.context, &self.replicas, group).empty();
        self.prepare(group, Prepared { options, track, machine }, ReplicaEvent::Loaded)
    }

    fn prepare(&mut self, group: GroupId, prepared: Prepared, event: ReplicaEvent) -> Result<(), String> {
        self.replicas.record_mut(group).contents = Contents::Prepared(Box::new(prepared));
        self.try_change_state(group, event)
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
            attempt: Attempt::NEW,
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
        self.transfer_needs().check_clean_section(group);
        debug!(%group, %applied, "replica opened");
        Ok(())
    }
}

fn loaded_state(context: &ShardContext, group: GroupId) -> Result<HardState, String> {
    match context.loaded_votes.of(group) {
        StoredVote::Promised(state) => Ok(state),
        StoredVote::Nothing => Ok(HardState::default()),
        // The replica may have voted in a later term. Voting again as the same replica could elect two
        // leaders.
        StoredVote::Unknown => Err(format!(
            "the votes file does not show how this replica has voted, so it must not vote again \
             under its replica id; give the node a new data directory. {REFUSED_DIRECTORY_ADVICE}"
        )),
    }
}
