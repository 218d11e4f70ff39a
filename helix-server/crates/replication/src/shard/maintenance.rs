//! Periodic work of a shard: checkpoints, retention and the expiry of idle producers; and stopping the shard.

use std::collections::BTreeMap;
use std::sync::Arc;

use helix_platform::durable::log_dirs::directories::DirChange;
use helix_platform::entry::{Command, ToRaft, ToWal};
use helix_platform::env::Event;
use helix_platform::ids::Offset;
use helix_platform::invariant::impossible;
use helix_platform::ops::reports::losses::start_before_gap;
use helix_raft::{GroupId, Index, Term, planted};
use helix_wal::{AppendError, Durability, Record};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::{debug, warn};

use crate::controller::commands::METADATA_GROUP;
use crate::partition::append::log_start_request::LogStartRequest;
use crate::partition::compaction::clean_section::CleanSection;
use crate::partition::reader::limits;
use crate::partition::view::PartitionView;
use crate::partition::{Fate, Partition};
use crate::shard::core::{Shard, TICK};
use crate::shard::log::checkpoint::checkpoint_record;
use crate::shard::log::checkpoint_queue::CHECKPOINT_PARTS;
use crate::shard::log::entries::delete_record;
use crate::shard::mailbox::{SectionMessage, ShardMessage};
use crate::shard::moves::members::RECONCILE_TICKS;
use crate::shard::replicas::life_cycle::ReplicaEvent;
use crate::shard::replicas::replica::Replica;

/// Ticks between two updates of the in-sync replicas.
const STATUS_TICKS: u64 = 1000 / TICK.as_millis() as u64;
/// Idle replicas update their in-sync replicas in turn, so many at a time.
const IDLE_PER_STATUS: usize = 100;
/// Ticks between two looks for producers and leaders to forget.
const FORGET_TICKS: u64 = 15_000 / TICK.as_millis() as u64;
/// Waiting checkpoints get a round after so many ticks, so that a quiet node catches up.
const CHECKPOINT_TICKS: u64 = 60_000 / TICK.as_millis() as u64;

/// Retention takes only so many blocking threads, because fetches need the same pool.
const RETENTION_THREADS: usize = 4;

type Limited = (Arc<PartitionView>, limits::Limits);

impl Shard {
    /// Does the periodic work that is due at this tick.
    pub(super) fn maintain(&mut self) {
        self.list_pairs();
        self.announce_again();
        if self.ticks.is_multiple_of(STATUS_TICKS) {
            let idle = self.replicas.next_in_turn(IDLE_PER_STATUS);
            self.forget_ended_refills();
            self.publish_status(idle);
            self.publish_digests();
            self.write_refused_starts();
            self.context.throttle.observe();
            self.trim_history();
            self.delete_disabled_history();
            self.leave_gaps();
        } else if !self.work.newly_led.is_empty() {
            self.publish_newly_led();
        }
        let check_every = self.context.config.get().log_retention_check_interval_ms / TICK.as_millis() as u64;
        if self.ticks.is_multiple_of(check_every.max(1)) {
            self.apply_retention();
            self.expire_repeats();
        }
        let allow_every = self.context.config.get().cleaner_backoff().as_millis() / TICK.as_millis();
        if self.ticks.is_multiple_of((allow_every as u64).max(1)) {
            self.seal_promoted();
            self.allow_compaction();
        }
        if self.ticks.is_multiple_of(FORGET_TICKS) {
            self.remove_excess_producers();
            self.forget_deleted_leaders();
        }
        if self.ticks.is_multiple_of(CHECKPOINT_TICKS) {
            self.checkpoints.tick();
            self.checkpoint_in_turn(Vec::new());
        }
        if self.ticks.is_multiple_of(RECONCILE_TICKS) {
            self.reconcile_members();
            self.watch_pairs();
        }
        self.continue_hand_over();
    }

    /// Queues the groups of a full segment, and writes the checkpoints that are due.
    pub(super) fn checkpoint_in_turn(&mut self, groups: Vec<GroupId>) {
        let mut records = Vec::from_iter(
            groups.contains(&METADATA_GROUP).then(|| self.next_checkpoint(METADATA_GROUP)).flatten(),
        );
        let parts = CHECKPOINT_PARTS * self.context.shards.count() as u64;
        self.checkpoints.begin_round(groups, self.context.config.get().wal_segment_bytes / parts);
        while let Some(group) = self.checkpoints.take_due() {
            let record = self.next_checkpoint(group);
            records.extend(record.inspect(|it| self.checkpoints.spend(it.payload.len() as u64)));
        }
        self.write_checkpoints(records);
    }

    /// Writes checkpoints of those groups that have applied entries since their last one.
    pub(super) fn checkpoint_groups(&mut self, groups: &[GroupId]) {
        let records = groups.iter().filter_map(|group| self.next_checkpoint(*group)).collect();
        self.write_checkpoints(records);
    }

    fn next_checkpoint(&mut self, group: GroupId) -> Option<Record> {
        self.replicas.get(group).filter(|replica| replica.applied() > replica.checkpointed)?;
        let checkpoint = self.checkpoint_of(group)?;
        let replica = self.replicas.get_mut(group)?;
        replica.checkpointed = replica.applied();
        Some(checkpoint_record(group, replica, &checkpoint))
    }

    fn write_checkpoints(&self, records: Vec<Record>) {
        let mut by_dir = BTreeMap::<_, Vec<_>>::new();
        for record in records {
            by_dir.entry(self.context.dir(record.group.to_raft()).number).or_default().push(record);
        }
        for (dir, records) in by_dir {
            // A missing checkpoint only makes the next start slower. A WAL that has failed reports that
            // itself.
            self.context.dirs.get(dir).append(records, Durability::PageCache, |result| {
                if let Err(error) = result {
                    warn!(%error, "checkpoints were not written");
                }
            });
        }
    }

    /// Replaces a damaged snapshot or checkpoint, while the state is still in memory.
    pub(super) fn rewrite_state(&mut self, group: GroupId) {
        // During an installation, a new snapshot is on its way already.
        let Some(replica) = self.replicas.get_mut(group).filter(|it| it.starts_after <= it.applied()) else {
            return;
        };
        warn!(%group, "found a damaged state in an old part of the log: writing it again");
        if replica.starts_after == Index::ZERO {
            replica.checkpointed = Index::ZERO;
            self.checkpoint_groups(&[group]);
        } else if group == METADATA_GROUP {
            self.trim_metadata_log();
        } else {
            self.work.refused_starts.insert(group);
        }
    }

    /// Signals `done` once a checkpoint of the metadata from `index` on is synced. Dropping it reports a
    /// failure.
    pub(super) fn checkpoint_metadata(&mut self, index: Index, done: oneshot::Sender<()>) {
        let is_ready = |it: &&mut Replica| it.applied() >= index.max(it.starts_after);
        let Some(replica) = self.replicas.get_mut(METADATA_GROUP).filter(is_ready) else { return };
        // The WAL may have refused any checkpoint but the one from which the replica was opened.
        let has_changed = replica.applied_term != Term::ZERO;
        if has_changed {
            replica.checkpointed = Index::ZERO;
        }
        let records = Vec::from_iter(self.next_checkpoint(METADATA_GROUP));
        if has_changed && records.is_empty() {
            return;
        }
        if planted("deleted-before-checkpoint") {
            let _sent = done.send(());
            return;
        }
        self.context.dirs.primary().append(records, Durability::Synced, move |result| match result {
            // The caller is gone if the node is stopping.
            Ok(()) => _ = done.send(()),
            Err(error) => {
                warn!(%error, "a checkpoint of the metadata was not written; deletions wait for one");
            }
        });
    }

    /// Deletes a group's data: a committed command has deleted its topic.
    pub(super) fn delete_group(&mut self, group: GroupId) {
        self.context.env.show(group, &Event::Deleted);
        self.change_state(group, ReplicaEvent::Deleted);
        self.context.partitions.set_lone(group, false);
        self.recovered.remove(&group);
        self.context.leaders.forget(group);
        let (shards, obsolete) =
            (self.context.shards.clone(), self.name_segments(group, &CleanSection::default()));
        let votes = Arc::clone(&self.context.votes);
        // An offline directory deletes its copy when it is back.
        let dirs = Arc::clone(&self.context.dirs);
        let own = Some(self.context.dir(group))
            .filter(|it| !it.is_offline())
            .unwrap_or(self.context.dirs.primary());
        for other in dirs.online().filter(|it| it.number != own.number) {
            other.wal.delete_eventually(vec![delete_record(group.to_wal())]);
        }
        // A crash must not bring the log back without its cleaned segments or its vote.
        own.append(vec![delete_record(group.to_wal())], Durability::Synced, move |result| {
            // The WAL refuses a second deletion: a crash after the first has left the vote.
            if let Some(error) = result.err().filter(|it| !matches!(it, AppendError::Invalid { .. })) {
                return warn!(%group, %error, "the deletion was not recorded; the next start repeats it");
            }
            if !obsolete.is_empty() {
                shards.send(
                    group,
                    ShardMessage::CleanSection(group, SectionMessage::GroupDeleted { obsolete }),
                );
            }
            if !dirs.is_single() {
                dirs.change(DirChange::Deleted(group), || {});
            }
            votes.remove(group, move |result| {
                if let Err(error) = result {
                    warn!(%group, %error, "the vote of a deleted group was not removed");
                }
            });
        });
    }

    /// Whether the local metadata is newer than the start of this process. Metadata from disk may be long out
    /// of date.
    pub(super) fn has_current_metadata(&self) -> bool {
        let image = self.context.image.load();
        let known = image.broker_of_replica(self.context.me).map(|broker| broker.incarnation);
        self.is_current && known == Some(self.context.incarnation)
    }

    /// As leader, moves log starts according to retention and expires idle producers. With outdated metadata,
    /// outdated limits could delete data for good that is to be kept now.
    fn apply_retention(&mut self) {
        if !self.has_current_metadata() {
            return;
        }
        let (now_ms, producers_ms) = (self.context.env.expiry_ms(), self.expiry_of_producers_ms());
        let mut limited = Vec::new();
        for group in self.replicas.led() {
            self.guarded(group, |shard| limited.extend(shard.expire(group, now_ms, producers_ms)));
        }
        for part in limited.chunks(limited.len().div_ceil(RETENTION_THREADS).max(1)) {
            self.find_log_starts(part.to_vec());
        }
    }

    /// Followers have steered producers too.
    fn expire_repeats(&mut self) {
        let now = Instant::now();
        for partition in self.replicas.iter_mut().filter_map(|replica| replica.partition()) {
            partition.view().repeats().expire(now);
        }
    }

    /// Replicas open before the nodes have compared their clocks, and then note their producers as active.
    fn expiry_of_producers_ms(&self) -> i64 {
        let (env, expiration_ms) = (&self.context.env, self.context.config.get().producer_id_expiration_ms);
        if env.clock().has_early_stamps(expiration_ms.into()) { 0 } else { env.expiry_ms().max(0) }
    }

    /// Expires the idle producers of a partition, and returns it if retention limits it.
    fn expire(&mut self, group: GroupId, now_ms: i64, producers_ms: i64) -> Option<Limited> {
        let expiration_ms = i64::from(self.context.config.get().producer_id_expiration_ms);
        let replica = self.replicas.get_mut(group)?;
        let next_offset = replica.track.next_offset();
        let partition = replica.partition()?;
        let (view, (retention_ms, retention_bytes)) =
            (Arc::clone(partition.view()), partition.retention_limits());
        view.refusals().expire(Instant::now());
        if let Some(command) = partition.expiry_command(producers_ms, expiration_ms, next_offset) {
            self.propose_maintenance(group, command);
        }
        (retention_ms >= 0 || retention_bytes >= 0)
            .then_some((view, limits::Limits { retention_ms, retention_bytes, now_ms }))
    }

    /// Reading segment footers is IO, so it runs on a blocking thread.
    fn find_log_starts(&self, partitions: Vec<Limited>) {
        let (dirs, shards) = (Arc::clone(&self.context.dirs), self.context.shards.clone());
        let repairs = self.context.repairs.clone();
        let configs = Vec::from_iter(partitions.iter().map(|(view, _)| view.config()));
        let image = self.context.image.load_full();
        self.context.env.spawn_blocking(move || {
            for ((view, limits), config) in partitions.into_iter().zip(configs) {
                let before_gap = |start| {
                    let start = start_before_gap(image.recoveries().losses_of(view.group), start);
                    (start > view.log_start()).then_some(start)
                };
                match limits::log_start(dirs.wal(&view), &view, limits).map(|it| it.and_then(before_gap)) {
                    // The limits may have been raised while the earlier partitions were read.
                    Ok(Some(log_start)) if view.config() == config => shards.retire(view.group, log_start),
                    Ok(_) => {}
                    Err(error) => {
                        repairs.report_failed_read(&error);
                        warn!(group = %view.group, %error, "retention could not read the log");
                    }
                }
            }
        });
    }

    fn remove_excess_producers(&mut self) {
        let now_ms = self.expiry_of_producers_ms();
        for group in self.replicas.led() {
            let Some(replica) = self.replicas.get_mut(group) else {
                impossible!("group {group} is led, but not open");
                continue;
            };
            let next_offset = replica.track.next_offset();
            if let Some(command) = replica.partition().and_then(|it| it.excess_command(now_ms, next_offset)) {
                self.propose_maintenance(group, command);
            }
        }
    }

    /// As leader, moves the log start to the offset that retention has found.
    pub(super) fn advance_log_start(&mut self, group: GroupId, log_start: i64) {
        let Some(replica) = self.replicas.get(group).filter(|replica| replica.leads()) else { return };
        let command = Partition::log_start_command(log_start, replica.track.next_offset());
        self.propose_maintenance(group, command);
    }

    /// Deletes records for a client. If this replica does not lead, dropping the request tells the client so.
    pub(super) fn on_delete_records(&mut self, group: GroupId, request: LogStartRequest) {
        let Some(replica) = self.replicas.get_mut(group) else { return };
        let next_offset = replica.track.next_offset();
        let Some(partition) = replica.partition().filter(|p| p.serving_term().is_some()) else { return };
        let log_start = match partition.wanted_start(request.offset) {
            Ok(Some(log_start)) => log_start,
            Ok(None) => return request.respond(Ok(partition.view().log_start())),
            Err(error) => return request.respond(Err(error)),
        };
        let command = Partition::log_start_command(log_start, next_offset);
        match self.propose(group, command) {
            Ok((index, term)) => {
                if let Some(partition) = self.replicas.partition(group) {
                    partition.start_proposed(index, term, request);
                }
            }
            Err(refused) => debug!(%group, %refused, "lost leadership before records were deleted"),
        }
    }

    /// Proposes an entry that compacts or tiers records, unless the log has decided for the other.
    pub(super) fn propose_fate(
        &mut self,
        group: GroupId,
        fate: Fate,
        command: impl FnOnce(Offset) -> Command,
    ) {
        let Some(replica) = self.replicas.get_mut(group) else { return };
        let next_offset = replica.track.next_offset();
        if replica.partition().is_some_and(|it| it.may_become(fate))
            && let Ok((index, _)) = self.propose(group, command(next_offset))
            && let Some(partition) = self.replicas.partition(group)
        {
            partition.fate_proposed(fate, index);
        }
    }

    pub(super) fn propose_maintenance(&mut self, group: GroupId, command: Command) {
        if let Err(refused) = self.propose(group, command) {
            debug!(%group, %refused, "lost leadership; maintenance is left to the next leader");
        }
    }

    /// Writes checkpoints of all groups, so that the next start is fast, and stops the shard.
    pub(super) fn stop(&mut self, done: oneshot::Sender<()>) {
        self.process_ready();
        // The metadata gets another checkpoint, because its stored copies may be months old.
        if let Some(metadata) = self
            .replicas
            .get_mut(METADATA_GROUP)
            .filter(|it| it.starts_after > Index::ZERO && it.starts_after <= it.applied())
        {
            metadata.checkpointed = Index::ZERO;
        }
        let groups = self.replicas.groups();
        self.checkpoint_groups(&groups);
        for replica in self.replicas.iter_mut() {
            replica.stop_serving(replica.applied_term);
        }
        let syncs = Vec::from_iter(self.context.dirs.online().map(|dir| dir.sync()));
        self.context.env.spawn(async move {
            for sync in syncs {
                if let Err(error) = sync.await {
                    warn!(%error, "a WAL could not be synced while stopping");
                }
            }
            // The node may have given up waiting.
            let _sent = done.send(());
        });
    }
}
