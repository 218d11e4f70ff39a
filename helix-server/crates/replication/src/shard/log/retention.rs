//! Deletes records for retention and for clients, and expires idle producers. The leader decides for all
//! replicas.

use std::sync::Arc;

use helix_platform::invariant::impossible;
use helix_platform::ops::reports::losses::start_before_gap;
use helix_raft::GroupId;
use tokio::time::Instant;
use tracing::{debug, warn};

use crate::partition::Partition;
use crate::partition::append::log_start_request::LogStartRequest;
use crate::partition::reader::limits;
use crate::partition::view::PartitionView;
use crate::shard::context::ShardContext;
use crate::shard::core::Shard;

/// Retention takes only so many blocking threads, because fetches need the same pool.
const RETENTION_THREADS: usize = 4;

/// A shard packs about so many idle producers in one step, which takes a few milliseconds.
const PACKED_AT_ONCE: usize = 20_000;

type Limited = (Arc<PartitionView>, limits::Limits);

impl Shard {
    /// As leader, moves log starts according to retention and expires idle producers. With outdated metadata,
    /// outdated limits could delete data for good that is to be kept now.
    pub(crate) fn apply_retention(&mut self) {
        if !self.has_current_metadata() {
            return;
        }
        let (now_ms, producers_ms) = (self.context.env.expiry_ms(), expiry_of_producers_ms(&self.context));
        let mut limited = Vec::new();
        for group in self.replicas.led() {
            self.guarded(group, |shard| limited.extend(shard.expire(group, now_ms, producers_ms)));
        }
        for part in limited.chunks(limited.len().div_ceil(RETENTION_THREADS).max(1)) {
            find_log_starts(&self.context, part.to_vec());
        }
    }

    /// Followers have steered producers too.
    pub(crate) fn expire_repeats(&mut self) {
        let now = Instant::now();
        for partition in self.replicas.iter_mut().filter_map(|replica| replica.partition()) {
            partition.view().repeats().expire(now);
        }
    }

    /// Shrinks the state of producers that have stopped writing, on leaders and followers alike.
    pub(crate) fn pack_idle_producers(&mut self) {
        let (now_ms, mut packed) = (self.context.env.stamp_ms(), 0);
        for partition in self.replicas.iter_mut().filter_map(|replica| replica.partition()) {
            // No producer counts as idle at time 0, and the partition still reports its memory.
            packed += partition.pack_idle_producers(if packed < PACKED_AT_ONCE { now_ms } else { 0 });
        }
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

    pub(crate) fn remove_excess_producers(&mut self) {
        let now_ms = expiry_of_producers_ms(&self.context);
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
    pub(crate) fn advance_log_start(&mut self, group: GroupId, log_start: i64) {
        let Some(replica) = self.replicas.get(group).filter(|replica| replica.leads()) else { return };
        let command = Partition::log_start_command(log_start, replica.track.next_offset());
        self.propose_maintenance(group, command);
    }

    /// Deletes records for a client. If this replica does not lead, dropping the request tells the client so.
    pub(crate) fn on_delete_records(&mut self, group: GroupId, request: LogStartRequest) {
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
}

/// Replicas open before the nodes have compared their clocks, and then note their producers as active.
fn expiry_of_producers_ms(context: &ShardContext) -> i64 {
    let (env, expiration_ms) = (&context.env, context.config.get().producer_id_expiration_ms);
    if env.clock().has_early_stamps(expiration_ms.into()) { 0 } else { env.expiry_ms().max(0) }
}

/// Reading segment footers is IO, so it runs on a blocking thread.
fn find_log_starts(context: &ShardContext, partitions: Vec<Limited>) {
    let (dirs, shards) = (Arc::clone(&context.dirs), context.shards.clone());
    let repairs = context.repairs.clone();
    let configs = Vec::from_iter(partitions.iter().map(|(view, _)| view.config()));
    let image = context.image.load_full();
    context.env.spawn_blocking(move || {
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
