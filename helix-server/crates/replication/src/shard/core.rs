//! The loop of a shard: it takes messages, turns gathered batches into entries, and carries out what the Raft
//! core returns.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::Bound::{Excluded, Unbounded};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use helix_platform::config::live::LiveConfig;
use helix_platform::durable::founded::FoundedCluster;
use helix_platform::durable::state::suspect::SuspectLogUpdate;
use helix_platform::durable::votes::LoadedVotes;
use helix_platform::durable::votes::writer::VoteWriter;
use helix_platform::entry::Command;
use helix_platform::env::{Env, Event};
use helix_platform::ids::NodeId;
use helix_platform::invariant::impossible;
use helix_platform::ops::fatal::Fatal;
use helix_platform::ops::metrics::Metrics;
use helix_platform::watch;
use helix_raft::{
    Durability, GroupId, HardState, Incarnation, Index, Message, MultiRaft, ProposeError, Ready, ReplicaId,
    StepOutcome, Term, planted,
};
use helix_wal::{Payload, RecoveredGroup, SpaceClass};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, MissedTickBehavior};
use tracing::error;

use crate::cluster::ClusterLink;
use crate::cluster::leaders::{LeaderInfo, LeaderTable};
use crate::cluster::peer_rules::{PeerSnapshot, Reach};
use crate::controller::commands::proposed::Proposed;
use crate::controller::image::ClusterImage;
use crate::controller::image::hosted::HostedIndex;
use crate::log_dirs::{LogDir, LogDirs};
use crate::partition::append::batcher::Gather;
use crate::partition::append::request::{AppendError, AppendRequest};
use crate::partition::table::PartitionTable;
use crate::peers::heartbeats::board::ShardDigests;
use crate::peers::{Inbound, ReceivePermit};
use crate::shard::Shards;
use crate::shard::channel::Nap;
use crate::shard::compaction::clean_section::{NamedSegments, named_segments};
use crate::shard::compaction::snapshot_transfer::SnapshotTransfers;
use crate::shard::early::EarlyMessages;
use crate::shard::log::checkpoint_queue::CheckpointQueue;
use crate::shard::log::flush::SyncDeadlines;
use crate::shard::log::tails::Tails;
use crate::shard::log::wal_writes::{Positions, WalWrites};
use crate::shard::mailbox::{Mailbox, MoveMessage, ShardMessage};
use crate::shard::moves::throttle::Throttle;
use crate::shard::pairs::state::{Arbitration, Pairs};
use crate::shard::peer_watch::PeerNews;
use crate::shard::references::References;
use crate::shard::repair::Repairs;
use crate::shard::replicas::Replicas;
use crate::shard::replicas::life_cycle::ReplicaEvent;
use crate::shard::replicas::replica::{Machine, PendingCommand, Relaxation, Replica};
use crate::shard::work::Work;

/// The interval at which a shard advances the Raft timers and does maintenance.
pub const TICK: Duration = Duration::from_millis(50);
const MAX_TICK: Duration = Duration::from_millis(500);
/// After a round that takes this long, the connections get the thread.
const LONG_ROUND: Duration = Duration::from_millis(10);
/// Messages taken from the mailbox between two calls of `process_ready`.
const MESSAGES_PER_ROUND: usize = 1024;

/// What a shard needs from the rest of the node.
pub struct ShardContext {
    /// This node's replica id.
    pub me: ReplicaId,
    /// The incarnation of this process.
    pub incarnation: Incarnation,
    pub env: Env,
    pub config: Arc<LiveConfig>,
    /// The number of this shard.
    pub number: usize,
    /// The durability that data entries need before they count as stored, until their topic's applies.
    pub required: Durability,
    pub shards: Shards,
    pub dirs: Arc<LogDirs>,
    pub votes: Arc<VoteWriter>,
    pub loaded_votes: Arc<LoadedVotes>,
    pub cluster: ClusterLink,
    pub added_to_tails: Arc<AtomicUsize>,
    pub digests: ShardDigests,
    pub leaders: Arc<LeaderTable>,
    pub partitions: Arc<PartitionTable>,
    pub image: Arc<ArcSwap<ClusterImage>>,
    pub hosted: Arc<HostedIndex>,
    pub applied: watch::Sender<Index>,
    /// Groups whose local log may lack acknowledged entries after a machine crash.
    pub recovering: Arc<helix_platform::durable::state::suspect::Recovering>,
    /// Recovering groups whose local log may lack synced entries too.
    pub damaged: helix_platform::durable::state::suspect::Recovering,
    /// Records in the node's state file which logs are suspect, and which are verified again.
    pub findings: mpsc::UnboundedSender<SuspectLogUpdate>,
    /// Groups whose log in the WAL is unusable.
    pub unusable: BTreeSet<GroupId>,
    pub repairs: Repairs,
    pub snapshot_transfers: SnapshotTransfers,
    pub founded: Arc<FoundedCluster>,
    /// The data directory.
    pub directory: Arc<dyn helix_wal::disk::Disk>,
    pub throttle: Arc<Throttle>,
    /// Wakes the node's mover.
    pub moves_due: Arc<Notify>,
    /// Wakes the task that asks for the metadata's vote.
    pub votes_due: Arc<Notify>,
    pub metrics: Arc<Metrics>,
    pub fatal: Fatal,
}

impl ShardContext {
    pub(super) fn dir(&self, group: GroupId) -> &Arc<LogDir> {
        self.dirs.of_group(group)
    }
}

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
    /// A replica's cleaned segments outlast its record, until its deletion is durable.
    pub(super) named_segments: NamedSegments,
    pub(super) tails: Tails,
    pub(super) references: References,
    /// Closed groups that `tails` still lists. They are removed together, in one pass.
    pub(super) without_tail: BTreeSet<GroupId>,
    /// Permits of messages whose entries are not stored yet. The next WAL append takes them over.
    pub(super) permits: Vec<ReceivePermit>,
    /// Nodes that get all leaderships at the next tick.
    pub(super) uninformed: BTreeSet<NodeId>,
    /// The tick from which a bucket may be woken again.
    pub(super) next_wake: BTreeMap<(ReplicaId, helix_raft::Bucket), u64>,
    /// Messages for replicas that this node does not have yet.
    pub(super) early: EarlyMessages,
    /// Leaderships won and lost that have not been announced yet.
    pub(super) leader_updates: Vec<(GroupId, LeaderInfo)>,
    /// The replicas that moves may fill, each up to this size.
    pub(super) copy_permits: Arc<BTreeMap<(GroupId, ReplicaId), u64>>,
    /// Whether the shard's replicas follow metadata that is newer than this process.
    pub(super) is_current: bool,
    /// Replicas take turns to save their records in files.
    pub(super) saving_turn: Arc<tokio::sync::Mutex<()>>,
    /// The number of reconfiguring groups that the metrics have.
    pub(super) reconfiguring_reported: usize,
    /// Whether this node may acknowledge unsynced data.
    pub(super) relaxation: Relaxation,
    pub(super) sync_deadlines: SyncDeadlines,
    /// Set while the node stops, until no group needs this shard.
    pub(super) handing_over: Option<oneshot::Sender<()>>,
    pub(super) ticks: u64,
    pub(super) pairs: Pairs,
    pub(super) arbitration: Arbitration,
    pub(super) checkpoints: CheckpointQueue,
    /// Set while the shard has slept since it handed entries to the WAL.
    pub(super) nap: Option<Nap>,
    /// Empty between the rounds, which reuse their memory.
    pub(super) reused: (Ready<Command>, WalWrites),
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
            peers: PeerSnapshot::new(context.me, Arc::default(), Reach::default()),
            context,
            raft,
            replicas: Replicas::default(),
            work: Work::default(),
            peer_news: PeerNews::default(),
            generations: 0,
            named_segments: named_segments(&recovered),
            recovered,
            references: References::default(),
            without_tail: BTreeSet::new(),
            permits: Vec::new(),
            uninformed: BTreeSet::new(),
            next_wake: BTreeMap::new(),
            early: EarlyMessages::default(),
            leader_updates: Vec::new(),
            copy_permits: Arc::default(),
            is_current: false,
            saving_turn: Arc::default(),
            reconfiguring_reported: 0,
            relaxation: Relaxation::default(),
            sync_deadlines: SyncDeadlines::default(),
            handing_over: None,
            ticks: 0,
            pairs: Pairs::default(),
            arbitration: Arbitration::default(),
            checkpoints: CheckpointQueue::default(),
            nap: None,
            reused: Default::default(),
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
            mailbox.take(self.nap.take(), &mut messages, MESSAGES_PER_ROUND);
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
            ShardMessage::StateDamaged(group) => self.guarded(group, |shard| shard.rewrite_state(group)),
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
                self.guarded(group, |shard| shard.on_snapshot_installed(group, &snapshot, section));
                self.delete_obsolete(group, &obsolete);
            }
            ShardMessage::PeerLiveness { replica, liveness } => self.on_liveness(replica, liveness),
            ShardMessage::PeerIncarnation { replica, incarnation } => {
                self.raft.peer_incarnation(replica, incarnation);
            }
            ShardMessage::Wake { replica, bucket } => self.on_wake(replica, bucket),
            ShardMessage::AnnounceTo(node) => _ = self.uninformed.insert(node),
            ShardMessage::DeleteRecords { group, request } => {
                self.guarded(group, |shard| shard.on_delete_records(group, request));
            }
            ShardMessage::AdvanceLogStart { group, log_start } => {
                self.guarded(group, |shard| shard.advance_log_start(group, log_start));
            }
            ShardMessage::LeaderLogStart(group, epoch, start) => {
                self.guarded(group, |it| it.follow_log_start(group, epoch, start));
            }
            ShardMessage::FirstKeptFound { group, generation, index, base_offset } => {
                self.guarded(group, |shard| shard.on_first_kept_found(group, generation, index, base_offset));
            }
            ShardMessage::Repaired { group } => self.guarded(group, |shard| shard.on_repaired(group)),
            ShardMessage::NotRepaired { group, index, lacking } => {
                self.guarded(group, |shard| shard.on_not_repaired(group, index, &lacking));
            }
            ShardMessage::CutLog(group, index) => self.guarded(group, |shard| shard.cut_log(group, index)),
            ShardMessage::MarkedRecovering { group } => {
                self.guarded(group, |shard| shard.on_marked_recovering(group));
            }
            ShardMessage::LogDeleted { group } => self.guarded(group, |shard| shard.on_log_deleted(group)),
            ShardMessage::LogStartRecorded { group, index, term, obsolete } => {
                self.guarded(group, |shard| shard.on_log_start_recorded(group, index, term, &obsolete));
            }
            ShardMessage::CleanSection(group, message) => self.on_section_message(group, message),
            ShardMessage::Tier(view, what) => self.guarded(view.group, |it| it.on_tier_message(&view, what)),
            ShardMessage::Sealed { groups } => self.checkpoint_in_turn(groups),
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
            MoveMessage::KeptBeforeReset(group) => self.mark_suspect(group),
            MoveMessage::ListSole(reply) => drop(reply.send(self.sole_replicas())),
            MoveMessage::Room(permits) => self.copy_permits = permits,
            MoveMessage::Current => self.is_current = true,
        }
    }

    fn on_peer_messages(&mut self, messages: Vec<Inbound>) {
        for Inbound { message, permit } in messages {
            let group = message.group;
            self.guarded(group, |shard| shard.step(message));
            self.permits.extend(permit);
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
        let Some(message) = self.hold_for_transfer(message) else { return };
        let outcome = self.raft.step(message);
        if outcome != StepOutcome::Handled {
            tracing::trace!(%group, kind, ?outcome, "dropped a message from a peer");
        }
    }

    fn on_append(&mut self, request: AppendRequest) {
        let group = request.group;
        self.guarded(group, |shard| {
            // Without a replica the request is dropped, which tells the client that another node leads.
            if let Some(partition) = shard.replicas.partition(group) {
                partition.gather(request, Instant::now());
                shard.work.gathering.insert(group);
            }
        });
    }

    fn on_propose_metadata(&mut self, command: Bytes, reply: oneshot::Sender<Proposed>) {
        let group = crate::controller::commands::METADATA_GROUP;
        self.guarded(group, |shard| {
            let Some(replica) = shard.replicas.get_mut(group) else { return };
            let Machine::Metadata(metadata) = &replica.machine else {
                return impossible!("the metadata group has the state of a partition");
            };
            if !replica.leads() {
                // Only a serving leader knows every committed command, and can judge this one.
                // Dropping the reply makes the caller retry.
                return;
            }
            let (tag, address) = match shard.context.admit(&metadata.machine, &command) {
                // The caller retries, and is then compared with the earlier registration.
                Ok((_, address @ Some(_))) if metadata.pending.iter().any(|it| it.address == address) => {
                    return;
                }
                Ok(admitted) => admitted,
                Err(refused) => {
                    // The caller may have given up.
                    drop(reply.send(Proposed::Applied { index: Index::ZERO, result: Err(refused) }));
                    return;
                }
            };
            let payload = Payload::from_chunks(vec![command]);
            if shard.context.dir(group).wal.check_space(payload.len() as u64, SpaceClass::Critical).is_err() {
                // Dropping the reply makes the caller retry until its deadline.
                return;
            }
            let command = Command::without_offsets(tag, replica.track.next_offset(), payload);
            // On an error the reply is dropped: this node does not lead.
            if let Ok((index, term)) = shard.propose(group, command)
                && let Some(replica) = shard.replicas.get_mut(group)
                && let Machine::Metadata(metadata) = &mut replica.machine
            {
                metadata.pending.push_back(PendingCommand { index, term, address, reply });
            }
        });
    }

    /// Makes entries of the gathered batches that are due. Returns when the next ones are.
    fn flush_gathered(&mut self) -> Option<Instant> {
        let mut waiting = self.work.gathering.first().copied();
        let now = waiting.map(|_| Instant::now())?;
        let mut next: Option<Instant> = None;
        while let Some(group) = waiting {
            self.work.gathering.remove(&group);
            self.guarded(group, |shard| {
                if shard.poll_gathered(group, now) == Gather::Flush {
                    shard.flush(group, now);
                }
                // Batches that did not fit into the entry wait for the next one.
                let due = match shard.poll_gathered(group, now) {
                    Gather::Empty => return,
                    Gather::Until(due) => due,
                    Gather::Flush => now,
                };
                next = Some(next.map_or(due, |n| n.min(due)));
                shard.work.gathering.insert(group);
            });
            waiting = self.work.gathering.range((Excluded(group), Unbounded)).next().copied();
        }
        next
    }

    /// Proposes all gathered batches of a group, because a leadership transfer would refuse them.
    pub(super) fn flush_before_transfer(&mut self, group: GroupId) {
        let now = Instant::now();
        while self.poll_gathered(group, now) != Gather::Empty {
            self.flush(group, now);
        }
    }

    fn poll_gathered(&mut self, group: GroupId, now: Instant) -> Gather {
        let partition = self.replicas.partition(group);
        partition.map_or(Gather::Empty, |partition| partition.poll(now))
    }

    /// Makes one entry of a partition's gathered batches and proposes it.
    fn flush(&mut self, group: GroupId, now: Instant) {
        let others_lack_space = self.peers.has_full_disks_elsewhere() && self.needs_full_disk(group);
        let Some(partition) = self.replicas.partition(group) else {
            return impossible!("group {group} has batches, but no open partition");
        };
        let max_bytes = self.context.config.get().max_entry_bytes();
        let lacks_space = |class| self.context.dir(group).wal.check_space(max_bytes, class).is_err();
        if lacks_space(SpaceClass::Normal) || others_lack_space {
            partition.refuse_uncritical(&AppendError::DiskFull, now);
            if partition.gathered() == 0 || lacks_space(SpaceClass::Critical) {
                return partition.refuse_gathered(&AppendError::DiskFull, now);
            }
        }
        let is_outvoted = self.context.cluster.split().is_some_and(|it| it.majority().is_some());
        if partition.view().tier_status().refuses_writes || is_outvoted {
            partition.refuse_uncritical(&AppendError::Overloaded, now);
        }
        let Some(term) = partition.serving_term() else {
            partition.refuse_gathered(&AppendError::NotLeader, now);
            return;
        };
        // During a leadership transfer nothing new is appended. Batches appended earlier still get their own
        // outcome: if they were refused, clients would resend data that is about to commit. If the transfer
        // fails, this replica continues to serve.
        if self.raft.transferring_to(group).is_some() && !planted("transfer-ends-serving") {
            partition.refuse_gathered(&AppendError::NotLeader, now);
            return;
        }
        // Only a node that knows of the promotion lets a batch get here.
        self.seal(group);
        self.propose_gathered(group, term, now);
    }

    fn propose_gathered(&mut self, group: GroupId, term: Term, now: Instant) {
        let Some(Replica { track, machine: Machine::Partition(partition), .. }) =
            self.replicas.get_mut(group)
        else {
            return impossible!("group {group} has batches, but no open partition");
        };
        let (index, next_offset) = (track.last_index().next(), track.next_offset());
        let Some(mut prepared) = partition.prepare(index, term, next_offset, now) else { return };
        let (batches, downloaded) = (prepared.batches, std::mem::take(&mut prepared.downloaded));
        let (command, waiting) = prepared.into_parts();
        let command = command.appended_at(self.context.env.stamp_ms());
        self.context.metrics.entry_proposed(command.payload.len(), batches);
        let proposed = self.propose(group, command);
        let Some(partition) = self.replicas.partition(group) else {
            return impossible!("a proposal has closed group {group}");
        };
        match proposed {
            Ok(at) => {
                assert_eq!(
                    at,
                    (index, term),
                    "an entry must be at the index and term for which its offsets were assigned"
                );
                partition.proposed(index, term, waiting);
                self.references.add(group, term, index, downloaded);
            }
            Err(refused) => {
                tracing::debug!(%group, %refused, "lost leadership while preparing an entry");
                partition.stop_serving(term);
            }
        }
    }

    /// Proposes a command to a group that this node leads, and advances the offsets for the next proposal.
    pub(super) fn propose(
        &mut self,
        group: GroupId,
        command: Command,
    ) -> Result<(Index, Term), ProposeError> {
        let next_offset = command.next_offset();
        let (index, term) = self.raft.propose(group, command)?;
        if let Some(replica) = self.replicas.get_mut(group) {
            replica.track.propose(index, next_offset);
        }
        Ok((index, term))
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
