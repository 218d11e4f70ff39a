//! The loop of a shard: it takes messages, proposes gathered batches (`propose.rs`), and carries out what the
//! Raft core returns (`process_ready.rs`).

use std::collections::HashMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use helix_platform::entry::Command;
use helix_platform::env::{Env, Event};
use helix_platform::invariant::impossible;
use helix_raft::{Durability, GroupId, HardState, Message, MultiRaft, Ready, StepOutcome};
use helix_wal::RecoveredGroup;
use tokio::sync::oneshot;
use tokio::time::{Instant, MissedTickBehavior};
use tracing::error;

use crate::cluster::peer_rules::{PeerSnapshot, Reach};
use crate::peers::Inbound;
use crate::shard::compaction::named_segments::NamedSegments;
use crate::shard::context::ShardContext;
use crate::shard::leadership::announcer::Announcer;
use crate::shard::leadership::wakes::WakeLimit;
use crate::shard::log::checkpoint_queue::CheckpointQueue;
use crate::shard::log::durability::Relaxation;
use crate::shard::log::state_writes::StateWrites;
use crate::shard::log::tails::Tails;
use crate::shard::log::wal_writes::Positions;
use crate::shard::log::writer::LogWriter;
use crate::shard::log_dirs::refills::Refills;
use crate::shard::mailbox::{Mailbox, MoveMessage, ShardMessage};
use crate::shard::moves::copying::CopyPermits;
use crate::shard::pairs::list::Pairs;
use crate::shard::pairs::waits::Waits;
use crate::shard::peers::early::EarlyMessages;
use crate::shard::peers::news::PeerNews;
use crate::shard::recovery::rescue::{Rescue, mark_suspect};
use crate::shard::replicas::Replicas;
use crate::shard::replicas::life_cycle::ReplicaEvent;
use crate::shard::timing::{TICK, Timing};
use crate::shard::via_store::References;
use crate::shard::work::Work;

const MAX_TICK: Duration = Duration::from_millis(500);
/// After a round that takes this long, the connections get the thread.
const LONG_ROUND: Duration = Duration::from_millis(10);
/// Messages taken from the mailbox between two calls of `process_ready`.
const MESSAGES_PER_ROUND: usize = 1024;

/// The owner of a shard's groups.
pub struct Shard {
    pub(super) context: ShardContext,
    pub(super) raft: MultiRaft<Command>,
    pub(super) replicas: Replicas,
    pub(super) work: Work,
    /// The other nodes as of the last tick.
    pub(super) peers: PeerSnapshot,
    pub(super) peer_news: PeerNews,
    /// The number of replicas opened so far; gives each replica its generation.
    pub(super) generations: u64,
    /// What the WAL has recovered of groups that are not open yet.
    pub(super) recovered: HashMap<GroupId, RecoveredGroup>,
    pub(super) named_segments: NamedSegments,
    pub(super) tails: Tails,
    pub(super) references: References,
    pub(super) writer: LogWriter,
    pub(super) wakes: WakeLimit,
    /// Messages for replicas that this node does not have yet.
    pub(super) early: EarlyMessages,
    pub(super) announcer: Announcer,
    pub(super) copy_permits: CopyPermits,
    /// Whether the shard's replicas follow metadata that is newer than this process.
    pub(super) is_current: bool,
    pub(super) rescue: Rescue,
    /// The number of reconfiguring groups that the metrics have.
    pub(super) reconfiguring_reported: usize,
    /// Whether this node may acknowledge unsynced data.
    pub(super) relaxation: Relaxation,
    /// Set while the node stops, until no group needs this shard.
    pub(super) handing_over: Option<oneshot::Sender<()>>,
    pub(super) ticks: u64,
    pub(super) refills: Refills,
    pub(super) pairs: Pairs,
    pub(super) waits: Waits,
    /// This node has won a forced election of the metadata, with an image from below level 20.
    pub(super) is_suspension_due: bool,
    pub(super) checkpoints: CheckpointQueue,
    pub(super) state_writes: StateWrites,
    /// Empty between the rounds, which reuse its memory.
    pub(super) ready: Ready<Command>,
}

impl Shard {
    /// A shard without groups.
    pub fn new(
        context: ShardContext,
        raft: MultiRaft<Command>,
        recovered: HashMap<GroupId, RecoveredGroup>,
    ) -> Self {
        Self {
            tails: Tails::new(&context.added_to_tails),
            state_writes: StateWrites::new(context.config.get().wal_segment_bytes),
            peers: PeerSnapshot::new(context.me, Arc::default(), Reach::default()),
            context,
            raft,
            replicas: Replicas::default(),
            work: Work::default(),
            peer_news: PeerNews::default(),
            generations: 0,
            named_segments: NamedSegments::of_recovered(&recovered),
            recovered,
            references: References::default(),
            writer: LogWriter::default(),
            wakes: WakeLimit::default(),
            early: EarlyMessages::default(),
            announcer: Announcer::default(),
            copy_permits: CopyPermits::default(),
            is_current: false,
            rescue: Rescue::default(),
            reconfiguring_reported: 0,
            relaxation: Relaxation::default(),
            handing_over: None,
            ticks: 0,
            refills: Refills::default(),
            pairs: Pairs::default(),
            waits: Waits::default(),
            is_suspension_due: false,
            checkpoints: CheckpointQueue::default(),
            ready: Ready::default(),
        }
    }

    /// Runs until it receives `ShardMessage::Stop`.
    pub async fn run(mut self, mut mailbox: Mailbox) {
        let mut tick = tokio::time::interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut messages = Vec::with_capacity(MESSAGES_PER_ROUND);
        let mut round_started = Instant::now();
        // A tick waits for the messages that came before it: they may be the responses that its timers wait
        // for.
        let mut before_tick: Option<usize> = None;
        loop {
            // Process the input first: a partition can send its next entry as soon as the previous one is
            // committed.
            self.process_ready();
            let linger_ends = self.flush_gathered();
            if self.raft.has_ready() {
                self.process_ready();
            }
            let took = round_started.elapsed();
            self.context.metrics.shard_round(took);
            if took >= LONG_ROUND {
                tokio::task::yield_now().await;
            }
            if before_tick.is_none() {
                tokio::select! {
                    biased;
                    _ = tick.tick() => before_tick = Some(mailbox.len()),
                    () = mailbox.arrival() => {}
                    () = linger(&self.context.env, linger_ends) => {}
                }
            }
            round_started = Instant::now();
            if before_tick.take_if(|left| *left == 0).is_some() {
                self.on_tick();
                self.process_ready();
                // Ticks get a quarter of the time at most.
                let rest = (3 * round_started.elapsed()).min(MAX_TICK);
                if rest > TICK {
                    tick.reset_after(rest);
                }
                continue;
            }
            mailbox.take(self.writer.take_nap(), &mut messages, MESSAGES_PER_ROUND);
            before_tick = before_tick.map(|left| left.saturating_sub(MESSAGES_PER_ROUND));
            for message in messages.drain(..) {
                if let ShardMessage::Stop { done } = message {
                    return self.stop(done);
                }
                self.on_message(message);
            }
        }
    }

    fn on_message(&mut self, message: ShardMessage) {
        match message {
            ShardMessage::Peer(messages) => self.on_peer_messages(messages),
            ShardMessage::Append(request) => self.on_append(request),
            ShardMessage::Copy(group, copy, reply) => self.guarded(group, |it| it.copy(group, *copy, reply)),
            ShardMessage::ProposeMetadata { command, reply } => self.on_propose_metadata(command, reply),
            ShardMessage::CreatePartition(new) => self.guarded(new.group, |it| it.create_partition(new)),
            ShardMessage::SetTargetReplicas { group, replicas } => self.set_target_replicas(group, replicas),
            ShardMessage::Configure { group, config } => {
                self.guarded(group, |shard| shard.configure(group, &config));
            }
            ShardMessage::RelaxationRecorded => self.on_relaxation_recorded(),
            ShardMessage::DeleteGroup(group) => self.delete_group(group),
            ShardMessage::Stored { positions, durability } => self.on_stored(positions, durability),
            ShardMessage::VotePersisted { group, state } => {
                self.guarded(group, |shard| shard.on_vote_persisted(group, state));
            }
            ShardMessage::AppendFailed { group } => self.guarded(group, |it| it.raft.append_failed(group)),
            ShardMessage::EntriesRead { group, to, from, prev_term, entries } => {
                self.end_throttled_read(group, to);
                self.guarded(group, |shard| shard.raft.entries_read(group, to, from, prev_term, entries));
            }
            ShardMessage::CommittedRead { group, generation, range, entries } => {
                self.guarded(group, |shard| shard.on_committed_read(group, generation, range, entries));
            }
            ShardMessage::SnapshotInstalled { group, snapshot, section, obsolete } => {
                self.on_snapshot_stored(group, &snapshot, section, &obsolete);
            }
            ShardMessage::PeerLiveness { replica, liveness } => self.on_liveness(replica, liveness),
            ShardMessage::PeerIncarnation { replica, incarnation } => {
                self.raft.peer_incarnation(replica, incarnation);
            }
            ShardMessage::Wake { replica, bucket } => {
                self.wakes.admit(replica, bucket, self.ticks, || self.raft.wake(replica, bucket));
            }
            ShardMessage::AnnounceTo(node) => self.announcer.note_uninformed(node),
            ShardMessage::LogStart(group, what) => {
                self.guarded(group, |it| it.on_log_start_message(group, what));
            }
            ShardMessage::Damage(group, what) => self.guarded(group, |it| it.on_damage_message(group, what)),
            ShardMessage::LogDeleted { group } => self.guarded(group, |shard| shard.on_log_deleted(group)),
            ShardMessage::CleanSection(group, message) => self.on_section_message(group, message),
            ShardMessage::Tier(view, what) => self.guarded(view.group, |it| it.on_tier_message(&view, what)),
            ShardMessage::Sealed { groups } => self.checkpoint_in_turn(groups),
            ShardMessage::CatchUp { reply } => drop(reply),
            ShardMessage::CheckpointMetadata { index, done } => self.checkpoint_metadata(index, done),
            ShardMessage::ReportStatus(request) => self.report_status(request),
            ShardMessage::TakeOverMetadata(takeover) => self.take_over_metadata(takeover),
            // The caller may have given up.
            ShardMessage::TransferLeadership { group, to, reply } => {
                self.guarded(group, |shard| drop(reply.send(shard.transfer_leadership(group, to))));
            }
            ShardMessage::ConfirmLeadership { group, epoch, reply } => self.confirm(group, epoch, reply),
            ShardMessage::Quorum { group, reply } => drop(reply.send(self.quorum(group))),
            ShardMessage::Status { group, reply } => drop(reply.send(self.raft.status(group))),
            ShardMessage::ChangingMembers { joining: id, reply } => _ = reply.send(self.changing_members(id)),
            ShardMessage::Move(message) => self.on_move_message(message),
            ShardMessage::Dir(message) => self.on_dir_message(message),
            ShardMessage::Pair(message) => self.on_pair_message(message),
            ShardMessage::Producers { group, reply } => drop(reply.send(self.producers(group))),
            ShardMessage::HandOver { done } => self.hand_over(done),
            ShardMessage::Stop { .. } => impossible!("the loop has not handled a stop"),
        }
    }

    fn on_move_message(&mut self, message: MoveMessage) {
        match message {
            // The caller may have given up.
            MoveMessage::ListChanging(reply) => drop(reply.send(self.changing())),
            MoveMessage::Release(floors, reply) => drop(reply.send(self.release(&floors))),
            MoveMessage::ImageConfirmed(groups) => self.on_image_confirmed(&groups),
            MoveMessage::Kept(group, term) => self.on_kept(group, term),
            MoveMessage::KeptBeforeReset(group) => mark_suspect(&self.context, group),
            MoveMessage::ListSole(reply) => drop(reply.send(self.sole_replicas())),
            MoveMessage::Room(permits) => self.copy_permits = CopyPermits(permits),
            MoveMessage::Current => self.is_current = true,
        }
    }

    fn on_peer_messages(&mut self, messages: Vec<Inbound>) {
        for Inbound { message, permit } in messages {
            let group = message.group;
            self.guarded(group, |shard| shard.step(message));
            self.writer.hold(permit);
        }
    }

    pub(super) fn step(&mut self, message: Message<Command>) {
        let (group, kind) = (message.group, message.body.name());
        tracing::trace!(%group, kind, from = %message.from, term = %message.term, "message from a peer");
        if self.replicas.state(group).is_yet_to_open() {
            return self.early.keep(self.ticks, message);
        }
        if !self.may_overwrite(group, message.term) || !self.has_room_for(&message) {
            return;
        }
        let Some(message) = self.transfer_needs().hold_for_transfer(message) else { return };
        let outcome = self.raft.step(message);
        if outcome != StepOutcome::Handled {
            tracing::trace!(%group, kind, ?outcome, "dropped a message from a peer");
        }
    }

    fn on_vote_persisted(&mut self, group: GroupId, state: HardState) {
        self.context.env.show(group, &Event::VoteStored(state));
        self.raft.hard_state_persisted(group, state);
    }

    fn on_stored(&mut self, positions: Positions, durability: Durability) {
        for (group, index, term) in positions {
            self.guarded(group, |shard| {
                shard.context.env.show(group, &Event::Stored { index, term, durability });
                shard.raft.appended(group, index, term, durability);
                if let Some(partition) = shard.replicas.partition(group) {
                    partition.stored(index, term);
                }
            });
        }
    }

    /// Runs `work` for one group. A panic is a bug; it takes that group out of service on this node, not the
    /// whole node.
    pub(super) fn guarded(&mut self, group: GroupId, work: impl FnOnce(&mut Self)) {
        if let Err(panic) = catch_unwind(AssertUnwindSafe(|| work(self))) {
            self.context.metrics.panic_caught();
            let reason = panic_text(panic.as_ref());
            self.fail_group(group, &reason);
        }
    }

    /// Takes a group out of service on this node, after an error that an offline directory may have caused.
    /// Its other replicas continue without this one.
    pub(super) fn fail_group(&mut self, group: GroupId, reason: &str) {
        if self.context.dirs.is_offline(group) && self.replicas.contains(group) {
            self.take_offline(group);
        } else {
            self.put_out_of_service(group, reason);
        }
    }

    pub(super) fn put_out_of_service(&mut self, group: GroupId, reason: &str) {
        self.context.env.show(group, &Event::Failed(reason));
        error!(%group, reason, "this replica is out of service until the node restarts");
        self.change_state(group, ReplicaEvent::Failed);
        if group == crate::controller::commands::METADATA_GROUP {
            self.context.fatal.report(format!("the metadata group failed: {reason}"));
        }
    }

    fn on_tick(&mut self) {
        self.raft.tick();
        self.ticks += 1;
        self.early.expire(self.ticks);
        let direct_bytes = self.references.expire(Instant::now());
        self.context.metrics.shared_objects().count_late(direct_bytes);
        self.observe_peers();
        self.maintain();
    }

    pub(super) fn timing(&self) -> Timing {
        Timing {
            now_tick: self.ticks,
            timeout_ticks: self.raft.config().election_timeout_ticks.into(),
            max_lag_ticks: self.context.config.get().replica_lag_time_max_ms / TICK.as_millis() as u64,
        }
    }
}

/// Waits until gathered batches are due, if there are any.
async fn linger(env: &Env, until: Option<Instant>) {
    match until {
        Some(due) => env.sleep_until(due).await,
        None => std::future::pending().await,
    }
}

fn panic_text(panic: &(dyn std::any::Any + Send)) -> String {
    panic
        .downcast_ref::<&str>()
        .map(|text| (*text).to_owned())
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_else(|| "panic without a message".to_owned())
}
