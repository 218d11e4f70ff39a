//! Says which periodic work of a shard is due at each tick, and stops the shard.

use helix_raft::Index;
use tokio::sync::oneshot;
use tracing::warn;

use crate::controller::commands::METADATA_GROUP;
use crate::shard::core::Shard;
use crate::shard::moves::members::RECONCILE_TICKS;
use crate::shard::timing::TICK;

/// Ticks between two updates of the in-sync replicas.
const STATUS_TICKS: u64 = 1000 / TICK.as_millis() as u64;
/// Idle replicas update their in-sync replicas in turn, so many at a time.
const IDLE_PER_STATUS: usize = 100;
/// Ticks between two looks for producers and leaders to forget.
const FORGET_TICKS: u64 = 15_000 / TICK.as_millis() as u64;
/// Waiting checkpoints get a round after so many ticks, so that a quiet node catches up.
const CHECKPOINT_TICKS: u64 = 60_000 / TICK.as_millis() as u64;

impl Shard {
    /// Does the periodic work that is due at this tick.
    pub(super) fn maintain(&mut self) {
        self.list_pairs();
        self.write_waiting_states();
        self.announcer.announce_again(&self.context, &self.replicas);
        if self.ticks.is_multiple_of(STATUS_TICKS) {
            let idle = self.replicas.next_in_turn(IDLE_PER_STATUS);
            self.refills.forget_ended(|group| Some(self.raft.status(group)?.progress));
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
            self.pack_idle_producers();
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

    /// Whether the local metadata is newer than the start of this process. Metadata from disk may be long out
    /// of date.
    pub(super) fn has_current_metadata(&self) -> bool {
        let image = self.context.image.load();
        let known = image.broker_of_replica(self.context.me).map(|broker| broker.incarnation);
        self.is_current && known == Some(self.context.incarnation)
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
