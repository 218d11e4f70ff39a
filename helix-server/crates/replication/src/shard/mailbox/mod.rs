//! The interface of the shards: their mailboxes and the messages that they accept. It imports nothing of a
//! shard's internals.
//!
//! Mailboxes do not limit the number of messages, because byte budgets bound what can accumulate in them:
//! produce requests and peer messages hold permits until they have been processed.

pub(super) mod channel;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use bytes::Bytes;
use helix_platform::config::topic::TopicConfig;
use helix_platform::durable::log_dirs::directories::DirId;
use helix_platform::entry::Command;
use helix_platform::ids::NodeId;
use helix_platform::ops::reports::force_election::{Forced, ReplicaState};
use helix_raft::{
    Bucket, CommittedRange, Durability, Entry, GroupId, HardState, Incarnation, Index, Liveness, Position,
    ReplicaId, Takeover, Term,
};
use helix_wal::{Offset, RecoveredGroup};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;

use self::channel::{Nap, Receiver, Sender, channel};
use super::log::entries::Unreadable;
use super::log::wal_writes::Positions;
use super::recovery::diverged_file::DivergedFile;
use crate::controller::commands::METADATA_GROUP;
use crate::controller::commands::proposed::Proposed;
use crate::controller::pairs::VoteRequest;
use crate::controller::recovery::takeover_rules::Standing;
use crate::partition::append::log_start_request::LogStartRequest;
use crate::partition::append::request::{AppendReply, AppendRequest};
use crate::partition::compaction::clean_section::{CleanSection, CleanedSegmentId, SectionChange};
use crate::partition::epochs::EpochNumbering;
use crate::partition::mirror::copy::CheckedCopy;
use crate::partition::producers::ProducerTable;
use crate::partition::tier::history::History;
use crate::partition::tier::segments::Segment;
use crate::partition::view::{Leadership, PartitionView};
use crate::peers::Inbound;
use crate::shard::moves::stage::Changing;

/// Sends messages to all shards of this node.
#[derive(Debug, Clone)]
pub struct Shards {
    mailboxes: Arc<[Sender<ShardMessage>]>,
    cores: usize,
}

/// The receiving end of a shard's mailbox.
pub type Mailbox = Receiver<ShardMessage>;
/// The receiving ends of all mailboxes, in the order of the shards.
pub type Mailboxes = Vec<Mailbox>;

/// A message to a shard.
#[derive(Debug)]
pub enum ShardMessage {
    /// Raft messages from replicas on other nodes. Each permit is held until the entries of its message are
    /// stored.
    Peer(Vec<Inbound>),
    /// A batch to append.
    Append(AppendRequest),
    /// A copy for a mirror.
    Copy(GroupId, Box<CheckedCopy>, AppendReply),
    /// A metadata command to propose.
    ProposeMetadata { command: Bytes, reply: oneshot::Sender<Proposed> },
    /// Create a partition's replica on this node.
    CreatePartition(WantedPartition),
    /// The metadata assigns these replicas to a group.
    SetTargetReplicas { group: GroupId, replicas: Vec<ReplicaId> },
    /// The configuration of a group's topic, or of the broker, has changed.
    Configure { group: GroupId, config: Arc<TopicConfig> },
    /// The node's state file records that this node may acknowledge unsynced data.
    RelaxationRecorded,
    /// A committed command deleted a group.
    DeleteGroup(GroupId),
    /// The WAL has stored entries up to these positions, with this durability.
    Stored { positions: Positions, durability: Durability },
    /// The WAL did not store entries of a group, nor anything of that group that was handed to the WAL after
    /// them.
    AppendFailed { group: GroupId },
    /// A group's term and vote are on disk.
    VotePersisted { group: GroupId, state: HardState },
    /// Entries that a follower lacks have been read from the WAL.
    EntriesRead { group: GroupId, to: ReplicaId, from: Index, prev_term: Term, entries: Vec<Entry<Command>> },
    /// Committed entries that were not in memory have been read from the WAL: the first part of the range, or
    /// why the read failed.
    CommittedRead {
        group: GroupId,
        generation: u64,
        range: CommittedRange,
        entries: Result<Vec<Entry<Command>>, Unreadable>,
    },
    /// A snapshot is on disk, with this clean section and without the `obsolete` cleaned segments.
    SnapshotInstalled {
        group: GroupId,
        snapshot: helix_raft::Snapshot<Command>,
        section: CleanSection,
        obsolete: Vec<CleanedSegmentId>,
    },
    /// A node became reachable or unreachable.
    PeerLiveness { replica: ReplicaId, liveness: Liveness },
    /// This node may have missed announcements of leaders.
    AnnounceTo(NodeId),
    /// A node has started or restarted.
    PeerIncarnation { replica: ReplicaId, incarnation: Incarnation },
    /// This node and that of `replica` disagree about the leaders of groups in a bucket: wake the groups that
    /// both have.
    Wake { replica: ReplicaId, bucket: Bucket },
    /// Concerns the start of a partition's log.
    LogStart(GroupId, LogStartMessage),
    /// Concerns the clean section of a compacted partition.
    CleanSection(GroupId, SectionMessage),
    /// Concerns this replica of a tiered partition.
    Tier(Arc<PartitionView>, TierMessage),
    /// Concerns damage in the log of a group.
    Damage(GroupId, DamageMessage),
    /// The log of a group that is being reset has been deleted, and its term and vote are stored.
    LogDeleted { group: GroupId },
    /// A WAL segment with entries of these groups was sealed: write checkpoints of them.
    Sealed { groups: Vec<GroupId> },
    /// Drop `reply`, which shows that the earlier messages have been taken.
    CatchUp { reply: oneshot::Sender<Vec<()>> },
    /// Write a checkpoint of the metadata from `index` on. `done` is signalled once it is synced.
    CheckpointMetadata { index: Index, done: oneshot::Sender<()> },
    /// Report the status of groups, and force elections if requested.
    ReportStatus(StatusRequest),
    /// Continue the metadata group alone, at an operator's request. No metadata can record that.
    TakeOverMetadata(Takeover),
    /// Transfer leadership of a group to this replica. The reply says that the transfer has started, or why
    /// not.
    TransferLeadership { group: GroupId, to: ReplicaId, reply: oneshot::Sender<Result<(), String>> },
    /// Check that this replica still leads a group in this epoch. `reply` is sent once a majority has
    /// confirmed it, and dropped if the replica does not lead.
    ConfirmLeadership { group: GroupId, epoch: i32, reply: oneshot::Sender<()> },
    /// Report the replication status of a group that this node leads.
    Quorum { group: GroupId, reply: oneshot::Sender<Option<QuorumStatus>> },
    /// Report the state of this node's replica of a group, whoever leads it.
    Status { group: GroupId, reply: oneshot::Sender<Option<helix_raft::Status>> },
    /// List the groups that are changing their members, except those that only wait for this new disk.
    ChangingMembers { joining: ReplicaId, reply: oneshot::Sender<Vec<GroupId>> },
    /// Concerns partitions that move.
    Move(MoveMessage),
    /// Concerns partitions that may continue on one of two replicas.
    Pair(PairMessage),
    /// Concerns the log directories of replicas.
    Dir(DirMessage),
    /// List the producers that a partition remembers.
    Producers { group: GroupId, reply: oneshot::Sender<Option<ProducerTable>> },
    /// Transfer all leaderships to other nodes. `done` is signalled once this node leads nothing that another
    /// replica could lead.
    HandOver { done: oneshot::Sender<()> },
    /// Write checkpoints of all groups and stop. `done` is signalled once they are in the WAL.
    Stop { done: oneshot::Sender<()> },
}

/// What a shard is told about the start of a partition's log.
#[derive(Debug)]
pub enum LogStartMessage {
    /// A client deletes the records below an offset.
    DeleteRecords(LogStartRequest),
    /// Retention moves the log start of a partition that this node leads to this offset.
    Advance { log_start: i64 },
    /// The leader's epoch and log start, for a follower with a full disk.
    OfLeader { epoch: i32, log_start: i64 },
    /// The search for the first entry to keep has ended.
    FirstKeptFound(FirstKept),
    /// The WAL has stored the snapshot that begins the log. It lacks the `obsolete` cleaned segments.
    Recorded { index: Index, term: Term, obsolete: Vec<CleanedSegmentId> },
}

/// The first entry that a replica keeps once its log start has moved.
#[derive(Debug, Clone, Copy)]
pub struct FirstKept {
    pub(crate) generation: u64,
    pub(crate) index: Index,
    pub(crate) base_offset: Offset,
}

/// What a shard is told about damage in the log of a group.
#[derive(Debug)]
pub enum DamageMessage {
    /// The stored snapshot or checkpoint is unreadable.
    StateUnreadable,
    /// The damaged entries have been repaired.
    Repaired,
    /// No reachable node has the damaged entry at this index. The `lacking` nodes have said so.
    NotRepaired { index: Index, lacking: Vec<NodeId> },
    /// An operator lets the replica give up its log from the damaged entry at this index on.
    CutLog(Index),
    /// The node's state file records that the log is suspect. The log is to be reset, or truncated before a
    /// damaged entry.
    MarkedRecovering,
}

/// What a shard is told about moves. It ignores the groups of other shards.
#[derive(Debug)]
pub enum MoveMessage {
    /// List the groups that the shard leads and that are changing their members.
    ListChanging(oneshot::Sender<Vec<Changing>>),
    /// The node's image has been current at some moment of these terms.
    ImageConfirmed(Arc<[(GroupId, Term)]>),
    /// The replicas that moves may fill, each up to this size.
    Room(Arc<BTreeMap<(GroupId, ReplicaId), u64>>),
    /// The shard has been sent the configurations and targets of metadata that is newer than this process.
    Current,
    /// The records of a diverged replica are safe from leaders up to this term.
    Kept(GroupId, Term),
    /// The records of a replica that is being reset are safe in a file.
    KeptBeforeReset(GroupId),
    /// List the replicas that may be the last ones of their partitions.
    ListSole(oneshot::Sender<Vec<DivergedFile>>),
    /// These partitions have left this node, each with its floor. The reply has those that are released.
    Release(Arc<[(GroupId, Position)]>, oneshot::Sender<Vec<GroupId>>),
}

#[derive(Debug)]
pub enum PairMessage {
    /// This process has begun to stop.
    Stopping(ReplicaId, Incarnation),
    /// The image is current: begin the candidacies that are due, and list those that may ask.
    ListRequests(oneshot::Sender<Vec<VoteRequest>>),
    /// The image has the answers.
    Voted,
    /// An operator continues these groups on other nodes, which need the votes of the damaged replicas here.
    AllowVotes(Vec<GroupId>),
}

/// Directories are named by their numbers.
#[derive(Debug)]
pub enum DirMessage {
    /// A directory has gone offline. The sender is dropped once its replicas are closed.
    Failed(oneshot::Sender<Vec<()>>),
    /// An offline directory is about to return with these logs. The sender is dropped once the shard has them.
    Found(DirId, Arc<FoundLogs>, oneshot::Sender<Vec<()>>),
    /// A directory is online again.
    Returned,
    /// The state file has this directory for the group.
    Recorded(GroupId, usize),
    /// An offline replica may start empty in this directory.
    Refill(GroupId, usize),
    /// Whether the leader of this epoch can do without the log of a follower.
    Consent { group: GroupId, epoch: i32, follower: ReplicaId, reply: oneshot::Sender<bool> },
    /// Close this replica for the end of its move, if all its cleaned segments have `copies`.
    Close {
        view: Arc<PartitionView>,
        copies: BTreeMap<CleanedSegmentId, CleanedSegmentId>,
        reply: oneshot::Sender<ClosedReplica>,
    },
    /// Open a closed replica again in this directory, which has its whole log and this state, synced.
    Reopen(GroupId, usize, Vec<helix_wal::Record>, oneshot::Sender<()>),
}

#[derive(Debug)]
pub struct ClosedReplica {
    /// The replica's snapshot, if it has one, and its checkpoint: for the source, and for the target.
    pub states: [Vec<helix_wal::Record>; 2],
    /// The cleaned segments in the source directory.
    pub segments: BTreeSet<CleanedSegmentId>,
}

/// What a shard is told about the clean section of a group.
#[derive(Debug)]
pub enum SectionMessage {
    /// The WAL has not stored a snapshot with a clean section.
    StartRefused,
    /// The deletion of the group with these cleaned segments is durable.
    GroupDeleted { obsolete: Vec<CleanedSegmentId> },
    /// This node leads the group, whose records are old enough to be compacted below this offset.
    Allow { end: i64 },
    /// A pass or a snapshot transfer has new cleaned segments. `reply` tells whether they were taken.
    Change { new: Box<NewSection>, first_kept: Option<(Index, Offset)>, reply: oneshot::Sender<bool> },
}

#[derive(Debug)]
pub enum TierMessage {
    /// The partition is to continue after this history.
    Attach(History),
    /// The store has this segment, which was read from the log during this leadership.
    Uploaded { segment: Segment, leadership: Leadership },
    /// The log may begin at the end of a segment.
    Trim { end: i64 },
}

/// A change for the clean section of a replica.
#[derive(Debug)]
pub struct NewSection {
    /// Identifies the replica.
    pub(crate) view: Arc<PartitionView>,
    pub(crate) change: SectionChange,
    pub(crate) cause: SectionCause,
}

/// Where a change for a clean section comes from.
#[derive(Debug)]
pub(crate) enum SectionCause {
    Pass,
    /// With this change, the pass has been through the whole clean section.
    EndOfPass,
    /// A snapshot transfer, after damage.
    Repair,
    /// A snapshot transfer, for this snapshot from the leader.
    Install(Box<helix_raft::Message<Command>>),
}

/// A partition's replica that the metadata assigns to this node.
#[derive(Debug, Clone)]
pub struct WantedPartition {
    pub group: GroupId,
    /// The initial voters of the group.
    pub founders: Vec<ReplicaId>,
    /// The replicas that the metadata assigns to the group now.
    pub replicas: Vec<ReplicaId>,
    /// The topic's configuration, with the broker's values as defaults.
    pub config: Arc<TopicConfig>,
    /// How its leader epochs are numbered.
    pub numbering: EpochNumbering,
    /// Whether the group was created after this node started. Then no earlier crash can have lost any of its
    /// entries here.
    pub is_new: bool,
}

/// What the node has found in a log directory after the start.
#[derive(Debug, Default)]
pub struct FoundLogs {
    pub logs: HashMap<GroupId, RecoveredGroup>,
    pub recovering: Vec<GroupId>,
    /// Those of the recovering logs that may lack synced entries too.
    pub damaged: Vec<GroupId>,
    pub unusable: BTreeSet<GroupId>,
}

/// A request for the status of groups.
#[derive(Debug)]
pub struct StatusRequest {
    /// The groups; all if `None`.
    pub(crate) groups: Option<BTreeSet<GroupId>>,
    /// Whether to force elections in groups without a leader.
    pub(crate) force: bool,
    pub(crate) reply: oneshot::Sender<Vec<ReplicaStatus>>,
}

/// The status of a group, as seen by its replica on this node.
#[derive(Clone, Debug)]
pub struct ReplicaStatus {
    pub group: GroupId,
    /// The leader, if it serves clients.
    pub leader: Option<ReplicaId>,
    pub voters: usize,
    /// Voters that have stated in the current election whether they are verified, and how many of them are.
    pub answered: usize,
    pub sound: usize,
    pub replica: ReplicaState,
    /// `None` if the replica is out of service.
    pub standing: Option<Standing>,
    /// The outcome, if an election was to be forced.
    pub forced: Option<Forced>,
    pub damage: Option<Damage>,
}

/// The damage that keeps a replica from serving.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    /// Without a repair, the log ends before this entry, and a leader sends the rest.
    Entry(Index),
    /// No other replica votes, so the log must keep all but this entry.
    EntryOfOnlyCopy(Index),
    /// The log lacks the state with which it begins, or contradicts itself. There is no other replica.
    WholeLog,
    /// Corruption may have destroyed the newest entries. There is no other replica, so this one is open, but
    /// doesn't elect itself.
    LostEnd,
}

impl Damage {
    /// The index that a replica awaits while its whole log is unusable. No entry has it.
    pub const WHOLE_LOG: Index = Index::ZERO;
}

/// The replication status of a group, as seen by its leader.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuorumStatus {
    /// The leader's replica id.
    pub leader: ReplicaId,
    /// The leader's term.
    pub term: Term,
    /// The commit index.
    pub commit: Index,
    /// Voters and learners.
    pub members: Vec<MemberStatus>,
}

/// The progress of one member of a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The member's replica id.
    pub replica: ReplicaId,
    /// Whether it is a voter; otherwise it is a learner.
    pub is_voter: bool,
    /// The last entry known to match the leader's log.
    pub matched: Index,
    /// When the leader last heard from it, in milliseconds since 1970 by the leader's clock; `None` if the
    /// leader cannot reach it.
    pub heard_at_ms: Option<i64>,
    /// When it last had all entries; `None` if unknown.
    pub caught_up_at_ms: Option<i64>,
}

impl Shards {
    /// Creates the mailboxes of `count` shards.
    pub fn new(count: usize) -> (Self, Mailboxes) {
        let (senders, receivers): (Vec<_>, Vec<_>) = (0..count.max(1)).map(|_| channel()).unzip();
        (Self { cores: senders.len(), mailboxes: senders.into() }, receivers)
    }

    /// Creates a mailbox for every second core. Shards need under half of the CPU time, and a request costs
    /// a round in each shard that has one of its partitions.
    pub fn for_cores(cores: usize) -> (Self, Mailboxes) {
        let (shards, mailboxes) = Self::new(cores.div_ceil(2));
        (Self { cores, ..shards }, mailboxes)
    }

    /// The cores by which the node sizes its other work: `helix.shards`, if that is set.
    pub const fn cores(&self) -> usize {
        self.cores
    }

    /// The number of shards.
    pub fn count(&self) -> usize {
        self.mailboxes.len()
    }

    /// The shard that owns a group. All groups of a bucket belong to the same shard.
    pub fn shard_of(&self, group: GroupId) -> usize {
        self.shard_of_bucket(Bucket::of(group))
    }

    fn shard_of_bucket(&self, bucket: Bucket) -> usize {
        usize::from(bucket.0) % self.mailboxes.len()
    }

    /// Sends a message to the shard that owns a group. If the shard has stopped, the message is dropped with
    /// the replies and permits in it, so its callers fail instead of waiting.
    pub fn send(&self, group: GroupId, message: ShardMessage) {
        self.send_to(self.shard_of(group), message);
    }

    /// Like [`Self::send`], for a message that can wait for the end of this nap.
    pub(super) fn send_during(&self, nap: Option<&Nap>, group: GroupId, message: ShardMessage) {
        self.mailboxes[self.shard_of(group)].send(message, nap);
    }

    fn send_to(&self, shard: usize, message: ShardMessage) {
        if !self.mailboxes[shard].send(message, None) {
            tracing::debug!(shard, "dropping a message to a stopped shard");
        }
    }

    /// Hands a copy to the shard of its mirror.
    pub fn copy(&self, group: GroupId, copy: CheckedCopy, reply: AppendReply) {
        self.send(group, ShardMessage::Copy(group, Box::new(copy), reply));
    }

    /// Hands a batch to the shard of its partition.
    pub fn append(&self, request: AppendRequest) {
        self.send(request.group, ShardMessage::Append(request));
    }

    /// Deletes the records of a partition below an offset, for a client.
    pub fn delete_records(&self, group: GroupId, request: LogStartRequest) {
        self.send(group, ShardMessage::LogStart(group, LogStartMessage::DeleteRecords(request)));
    }

    /// Proposes a metadata command on this node. Returns when it has been applied, or when this node turns
    /// out not to lead.
    pub async fn propose_metadata(&self, command: Bytes) -> Proposed {
        let (reply, answer) = oneshot::channel();
        self.send(METADATA_GROUP, ShardMessage::ProposeMetadata { command, reply });
        answer.await.unwrap_or(Proposed::NotLeader)
    }

    /// Transfers leadership of a group to another replica.
    ///
    /// # Errors
    /// Says why the transfer has not started.
    pub async fn transfer_leadership(&self, group: GroupId, to: ReplicaId) -> Result<(), String> {
        let (reply, answer) = oneshot::channel();
        self.send(group, ShardMessage::TransferLeadership { group, to, reply });
        answer.await.unwrap_or_else(|_| Err("the node is stopping".to_owned()))
    }

    /// Whether this replica still leads a group in this epoch, and no other replica was elected before the
    /// call. This takes a round trip to a majority; concurrent calls share one.
    pub async fn confirm_leadership(&self, group: GroupId, epoch: i32) -> bool {
        let (reply, confirmed) = oneshot::channel();
        self.send(group, ShardMessage::ConfirmLeadership { group, epoch, reply });
        confirmed.await.is_ok()
    }

    /// The state of this node's replica of a group.
    pub async fn status(&self, group: GroupId) -> Option<helix_raft::Status> {
        let (reply, answer) = oneshot::channel();
        self.send(group, ShardMessage::Status { group, reply });
        answer.await.ok()?
    }

    /// The replication status of a group that this node leads.
    pub async fn quorum(&self, group: GroupId) -> Option<QuorumStatus> {
        let (reply, answer) = oneshot::channel();
        self.send(group, ShardMessage::Quorum { group, reply });
        answer.await.ok()?
    }

    /// The groups with a replica here that are changing their members, except those that only wait for this
    /// new disk.
    pub async fn changing_members(&self, joining: ReplicaId) -> Vec<GroupId> {
        self.ask_all(|reply| ShardMessage::ChangingMembers { joining, reply }).await
    }

    /// The groups that this node leads and that are changing their members.
    pub async fn changing(&self) -> Vec<Changing> {
        self.ask_all(|reply| ShardMessage::Move(MoveMessage::ListChanging(reply))).await
    }

    /// Releases the replicas of partitions that have left, where that is safe, and returns those.
    pub async fn release(&self, floors: Arc<[(GroupId, Position)]>) -> Vec<GroupId> {
        self.ask_all(|reply| ShardMessage::Move(MoveMessage::Release(Arc::clone(&floors), reply))).await
    }

    pub async fn sole_replicas(&self) -> Vec<DivergedFile> {
        self.ask_all(|reply| ShardMessage::Move(MoveMessage::ListSole(reply))).await
    }

    pub fn tell_all(&self, message: impl Fn() -> MoveMessage) {
        (0..self.count()).for_each(|shard| self.send_to(shard, ShardMessage::Move(message())));
    }

    pub async fn close_offline_replicas(&self) {
        self.ask_all(|done| ShardMessage::Dir(DirMessage::Failed(done))).await;
    }

    pub async fn offer_logs(&self, id: DirId, found: FoundLogs) {
        let found = Arc::new(found);
        self.ask_all(|done| ShardMessage::Dir(DirMessage::Found(id, Arc::clone(&found), done))).await;
    }

    pub fn reopen_replicas(&self) {
        (0..self.count()).for_each(|shard| self.send_to(shard, ShardMessage::Dir(DirMessage::Returned)));
    }

    pub async fn consent_to_refill(&self, group: GroupId, epoch: i32, follower: ReplicaId) -> bool {
        let (reply, answer) = oneshot::channel();
        self.send(group, ShardMessage::Dir(DirMessage::Consent { group, epoch, follower, reply }));
        answer.await.unwrap_or(false)
    }

    pub fn tell_pairs(&self, message: impl Fn() -> PairMessage) {
        (0..self.count()).for_each(|shard| self.send_to(shard, ShardMessage::Pair(message())));
    }

    pub async fn vote_requests(&self) -> Vec<VoteRequest> {
        self.ask_all(|reply| ShardMessage::Pair(PairMessage::ListRequests(reply))).await
    }

    /// Returns once all shards have taken the messages so far.
    pub async fn caught_up(&self) {
        self.ask_all(|reply| ShardMessage::CatchUp { reply }).await;
    }

    /// Asks all shards for lists, and joins them.
    async fn ask_all<T>(&self, message: impl Fn(oneshot::Sender<Vec<T>>) -> ShardMessage) -> Vec<T> {
        let mut answers = Vec::with_capacity(self.count());
        for shard in 0..self.count() {
            let (reply, answer) = oneshot::channel();
            self.send_to(shard, message(reply));
            answers.push(answer);
        }
        let mut all = Vec::new();
        for answer in answers {
            all.extend(answer.await.unwrap_or_default());
        }
        all
    }

    /// The producers that a partition remembers.
    pub async fn producers(&self, group: GroupId) -> Option<ProducerTable> {
        let (reply, answer) = oneshot::channel();
        self.send(group, ShardMessage::Producers { group, reply });
        answer.await.ok()?
    }

    /// Moves the log start of a group that this node leads to this offset.
    pub fn retire(&self, group: GroupId, log_start: i64) {
        self.send(group, ShardMessage::LogStart(group, LogStartMessage::Advance { log_start }));
    }

    /// Changes the clean section of a replica; see `Shard::change_clean_section`.
    pub(crate) async fn change_clean_section(
        &self,
        new: NewSection,
        first_kept: Option<(Index, Offset)>,
    ) -> bool {
        let (reply, answer) = oneshot::channel();
        let group = new.view.group;
        self.send(
            group,
            ShardMessage::CleanSection(
                group,
                SectionMessage::Change { new: Box::new(new), first_kept, reply },
            ),
        );
        answer.await.unwrap_or(false)
    }

    pub fn create_partition(&self, wanted: WantedPartition) {
        self.send(wanted.group, ShardMessage::CreatePartition(wanted));
    }

    pub fn desire(&self, group: GroupId, replicas: Vec<ReplicaId>) {
        self.send(group, ShardMessage::SetTargetReplicas { group, replicas });
    }

    pub fn configure(&self, group: GroupId, config: Arc<TopicConfig>) {
        self.send(group, ShardMessage::Configure { group, config });
    }

    /// The node's state file records that this node may acknowledge unsynced data.
    pub(crate) fn relaxation_recorded(&self, shard: usize) {
        self.send_to(shard, ShardMessage::RelaxationRecorded);
    }

    /// Writes a checkpoint of the metadata from `index` on. The receiver gets a value once that is synced.
    pub fn checkpoint_metadata(&self, index: Index) -> oneshot::Receiver<()> {
        let (done, synced) = oneshot::channel();
        self.send(METADATA_GROUP, ShardMessage::CheckpointMetadata { index, done });
        synced
    }

    /// Sends a node all leaderships of this one again.
    pub fn announce_to(&self, node: NodeId) {
        (0..self.count()).for_each(|shard| self.send_to(shard, ShardMessage::AnnounceTo(node)));
    }

    pub fn delete_group(&self, group: GroupId) {
        self.send(group, ShardMessage::DeleteGroup(group));
    }

    /// Distributes Raft messages of another node to the shards.
    pub fn peer_messages(&self, messages: Vec<Inbound>) {
        let shard_of = |inbound: &Inbound| self.shard_of(inbound.message.group);
        if let Some(shard) = messages.first().map(shard_of)
            && messages[1..].iter().all(|inbound| shard_of(inbound) == shard)
        {
            return self.send_to(shard, ShardMessage::Peer(messages));
        }
        let mut parts: Vec<Vec<Inbound>> = (0..self.count()).map(|_| Vec::new()).collect();
        for inbound in messages {
            parts[shard_of(&inbound)].push(inbound);
        }
        for (shard, messages) in parts.into_iter().enumerate().filter(|(_, part)| !part.is_empty()) {
            self.send_to(shard, ShardMessage::Peer(messages));
        }
    }

    pub fn peer_liveness(&self, replica: ReplicaId, liveness: Liveness) {
        for shard in 0..self.count() {
            self.send_to(shard, ShardMessage::PeerLiveness { replica, liveness });
        }
    }

    pub fn peer_incarnation(&self, replica: ReplicaId, incarnation: Incarnation) {
        for shard in 0..self.count() {
            self.send_to(shard, ShardMessage::PeerIncarnation { replica, incarnation });
        }
    }

    pub fn wake(&self, replica: ReplicaId, bucket: Bucket) {
        self.send_to(self.shard_of_bucket(bucket), ShardMessage::Wake { replica, bucket });
    }

    /// Tells all shards that a segment with entries of these groups was sealed.
    pub fn sealed(&self, groups: impl Iterator<Item = GroupId>) {
        let mut parts: Vec<Vec<GroupId>> = vec![Vec::new(); self.count()];
        for group in groups {
            parts[self.shard_of(group)].push(group);
        }
        for (shard, groups) in parts.into_iter().enumerate() {
            self.send_to(shard, ShardMessage::Sealed { groups });
        }
    }

    pub fn state_damaged(&self, group: GroupId) {
        self.send(group, ShardMessage::Damage(group, DamageMessage::StateUnreadable));
    }

    /// Damaged entries of a group have been repaired.
    pub fn repaired(&self, group: GroupId) {
        self.send(group, ShardMessage::Damage(group, DamageMessage::Repaired));
    }

    /// No reachable node has a damaged entry. A node that is down may still have it.
    pub(crate) fn not_repaired(&self, group: GroupId, index: Index, lacking: Vec<NodeId>) {
        self.send(group, ShardMessage::Damage(group, DamageMessage::NotRepaired { index, lacking }));
    }

    /// The status of these groups, or of all. With `force`, groups without a leader start elections.
    pub async fn standings(&self, groups: Option<&BTreeSet<GroupId>>, force: bool) -> Vec<ReplicaStatus> {
        let request = |reply| StatusRequest { groups: groups.cloned(), force, reply };
        self.ask_all(|reply| ShardMessage::ReportStatus(request(reply))).await
    }

    pub fn take_over_metadata(&self, takeover: Takeover) {
        self.send(METADATA_GROUP, ShardMessage::TakeOverMetadata(takeover));
    }

    /// Transfers all leaderships to other nodes. Returns when nothing is left to transfer.
    pub async fn hand_over(&self) {
        self.call_all(|done| ShardMessage::HandOver { done }).await;
    }

    /// Writes checkpoints of all groups and stops the shards.
    pub async fn stop(&self) {
        self.call_all(|done| ShardMessage::Stop { done }).await;
    }

    async fn call_all(&self, message: impl Fn(oneshot::Sender<()>) -> ShardMessage) {
        let mut answers = Vec::with_capacity(self.count());
        for shard in 0..self.count() {
            let (done, answer) = oneshot::channel();
            self.send_to(shard, message(done));
            answers.push(answer);
        }
        for answer in answers {
            if answer.await.is_err() {
                tracing::debug!("a shard stopped before it responded");
            }
        }
    }
}
