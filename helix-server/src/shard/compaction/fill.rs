//! Copies the records of a head from other replicas, by offset. One task for each node does that for followers
//! that are behind the start of the leader's log, and for replicas with damage that no repair of entries can undo.
//!
//! A replica keeps the sound beginning of its own head, and serves and votes with what it has until the end.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use helix_raft::{GroupId, Message, planted};
use helix_wal::Payload;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;
use tracing::{debug, info, warn};

use super::error::CompactionError;
use super::parts::CompactionParts;
use super::piece_writer::PieceWriter;
use super::source;
use crate::cluster::ClusterLink;
use crate::cluster::call::Calls;
use crate::cluster::leaders::LeaderTable;
use crate::entry::Command;
use crate::ids::NodeId;
use crate::partition::batch::BatchHeader;
use crate::partition::compaction_status::Activity;
use crate::partition::epochs::EpochCache;
use crate::partition::head::{Head, HeadChange, Progress};
use crate::partition::reader::head::{HEAD_INDEX, is_complete, is_sound};
use crate::partition::slices;
use crate::partition::view::PartitionView;
use crate::peers::ReceivePermit;
use crate::peers::codec::repair::{HeadPart, RepairMessage, WantedRecords};
use crate::shard::mailbox::{HeadCause, NewHead};
use crate::shard::throttle::Throttle;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A replica counts as a source for this long after a request.
const SOURCE_TIME: Duration = Duration::from_secs(10);
/// Each node is asked this often for a part, with this pause: a follower learns of commits a moment later.
const ROUNDS: u32 = 2;
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// The pause after a failed repair doubles within these limits, because each attempt reads the head.
const RETRY_PAUSE: std::ops::RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(600);
/// A fill gives up after starting again this often, so that the others get their turn.
const MAX_RESTARTS: u32 = 3;

/// The offsets that a head is to cover, and the leader epochs of its records.
#[derive(Debug, Clone)]
pub(crate) struct Goal {
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) epochs: Arc<EpochCache>,
    /// The partition is moving here, so the throttle applies.
    pub(crate) is_move: bool,
}

/// Why a replica needs a fill.
#[derive(Debug, Clone)]
pub(crate) enum Need {
    /// A page of its head is damaged.
    Head,
    /// An entry of its log is damaged, and the other replicas have compacted theirs.
    Log,
    /// The leader has sent a snapshot with a head. The Raft core gets the message once the head is here.
    Install(Box<Message<Command>>, Goal),
}

impl Need {
    /// A need replaces those of a lower rank.
    const fn rank(&self) -> u8 {
        match self {
            Self::Head => 0,
            Self::Log => 1,
            Self::Install(..) => 2,
        }
    }
}

struct Wanted {
    need: Need,
    due: Instant,
    pause: Duration,
}

/// Takes requests for fills, and responds to those of other nodes.
#[derive(Clone)]
pub(crate) struct Fills(Arc<Inner>);

struct Inner {
    parts: CompactionParts,
    cluster: ClusterLink,
    leaders: Arc<LeaderTable>,
    throttle: Arc<Throttle>,
    /// Includes the fill that runs.
    wanted: Mutex<BTreeMap<GroupId, Wanted>>,
    added: Notify,
    calls: Calls<(Option<HeadPart>, Option<ReceivePermit>)>,
    /// When other replicas last requested records.
    requested: Mutex<BTreeMap<GroupId, Instant>>,
}

impl Fills {
    pub(crate) fn new(
        parts: CompactionParts,
        cluster: ClusterLink,
        leaders: Arc<LeaderTable>,
        throttle: Arc<Throttle>,
    ) -> Self {
        let calls = Calls::new(&parts.env);
        let (wanted, requested) = (Mutex::default(), Mutex::default());
        Self(Arc::new(Inner {
            parts,
            cluster,
            leaders,
            throttle,
            wanted,
            added: Notify::new(),
            calls,
            requested,
        }))
    }

    /// Queues a fill.
    pub(crate) fn want(&self, group: GroupId, need: Need) {
        let mut wanted = self.0.wanted.lock();
        match wanted.get_mut(&group) {
            Some(known) if known.need.rank() > need.rank() => {}
            Some(known) if known.need.rank() == need.rank() => known.need = need,
            _ => {
                wanted.insert(group, Wanted { need, due: Instant::now(), pause: *RETRY_PAUSE.start() });
                self.0.added.notify_one();
            }
        }
        self.show(group, true);
    }

    fn show(&self, group: GroupId, is_filling: bool) {
        if let Some(view) = self.0.parts.partitions.get(group) {
            view.compaction_status().is_filling = is_filling;
        }
    }

    pub(super) fn is_wanted(&self, group: GroupId) -> bool {
        self.0.wanted.lock().contains_key(&group)
    }

    /// Whether another replica is copying the head of this one.
    pub(super) fn is_source(&self, group: GroupId) -> bool {
        let mut requested = self.0.requested.lock();
        let is_recent = requested.get(&group).is_some_and(|at| at.elapsed() < SOURCE_TIME);
        if !is_recent {
            requested.remove(&group);
        }
        is_recent
    }

    /// Responds to a request of another node.
    pub(crate) fn respond(&self, to: NodeId, id: u64, wanted: WantedRecords, permit: Option<ReceivePermit>) {
        let fills = self.clone();
        self.0.parts.env.spawn_blocking(move || {
            let (_permit, group) = (permit, wanted.group);
            let part = source::read_part(&fills.0.parts, wanted).unwrap_or_else(|error| {
                if matches!(error, helix_wal::ReadError::Damaged { index, .. } if index.0 == HEAD_INDEX.0) {
                    fills.want(group, Need::Head);
                }
                debug!(%group, %error, "cannot read the records that another node requests");
                None
            });
            if part.is_some() {
                fills.0.requested.lock().insert(group, Instant::now());
            }
            fills.0.cluster.send_repair(to, &RepairMessage::Records { id, part });
        });
    }

    /// Takes the response of another node.
    pub(crate) fn take(&self, from: NodeId, id: u64, part: Option<HeadPart>, permit: Option<ReceivePermit>) {
        self.0.calls.respond(from, id, (part, permit));
    }

    /// Runs the fills, one at a time, until the task is aborted.
    pub(crate) async fn run(self) {
        loop {
            let next = self
                .0
                .wanted
                .lock()
                .iter()
                .min_by_key(|(_, it)| it.due)
                .map(|(group, it)| (*group, it.due, it.need.clone()));
            let Some((group, due, need)) = next else {
                self.0.added.notified().await;
                continue;
            };
            if tokio::time::timeout_at(due, self.0.added.notified()).await.is_ok() {
                continue;
            }
            let (rank, is_retried) = (need.rank(), matches!(need, Need::Head));
            let outcome = self.fill(group, need).await;
            if let Err(error) = &outcome {
                warn!(%group, %error, "cannot copy the compacted records from other replicas; trying again later");
                if let Some(view) = self.0.parts.partitions.get(group).filter(|_| is_retried) {
                    let reason = format!("its compacted records are damaged, and can't be copied: {error}");
                    view.compaction_status().begin(Activity::Failed(reason), self.0.parts.env.unix_ms());
                }
            }
            let mut wanted = self.0.wanted.lock();
            match wanted.get_mut(&group) {
                Some(known) if known.need.rank() > rank => {}
                // Leaders and the repair of entries ask again by themselves.
                Some(known) if outcome.is_err() && is_retried => {
                    known.due = Instant::now() + known.pause;
                    known.pause = (2 * known.pause).min(*RETRY_PAUSE.end());
                }
                _ => {
                    wanted.remove(&group);
                    self.show(group, false);
                }
            }
        }
    }

    async fn fill(&self, group: GroupId, need: Need) -> Result<(), CompactionError> {
        let parts = &self.0.parts;
        let Some(view) = parts.partitions.get(group) else { return Ok(()) };
        let head = view.head();
        let own_goal = |end| Goal { start: view.log_start(), end, epochs: view.epochs(), is_move: false };
        let (goal, cause, is_checked) = match need {
            Need::Head => (own_goal(head.end), HeadCause::Repair, true),
            Need::Log => (own_goal(view.stable_end()), HeadCause::Repair, false),
            Need::Install(message, goal) => (goal, HeadCause::Install(message), false),
        };
        let (wal, checked) = (parts.wal.clone(), (Arc::clone(&view), Arc::clone(&head), goal.clone()));
        let kept =
            parts.step(checked, move |(view, head, goal)| kept_end(&wal, view, head, goal, is_checked));
        let (_, from) = kept.await?;
        if from.max(goal.start) >= goal.end && matches!(cause, HeadCause::Repair) {
            return Ok(());
        }
        let mut copied = Copied::after(parts, &head, from, &goal);
        if matches!(cause, HeadCause::Repair) && planted("page-of-anybody") {
            copied.takes_any_part = true;
        }
        let copied = self.copy(group, &goal, copied).await?;
        let (Copied { from, mut progress, .. }, pieces) =
            parts.step(copied, |it| it.writer.take_pieces()).await?;
        progress.stamp = parts.env.random_u64();
        let change = HeadChange { version: head.version, from, to: goal.end, pieces, progress };
        parts.hand_over(NewHead { view, change, cause }).await?;
        info!(%group, from, to = goal.end, "copied the compacted records from other replicas");
        Ok(())
    }

    async fn copy(&self, group: GroupId, goal: &Goal, mut copied: Copied) -> Result<Copied, CompactionError> {
        let parts = &self.0.parts;
        let last_epoch = goal.epochs.epoch_at(goal.end - 1).ok_or(CompactionError::NoSource)?;
        let mut nodes = self.0.cluster.nodes_leader_first(&self.0.leaders, group);
        let (mut restarts, mut last_bytes) = (0, 0);
        while copied.next < goal.end {
            let wanted = WantedRecords { group, from: copied.next, end: goal.end, last_epoch };
            if goal.is_move {
                self.0.throttle.fetched(last_bytes).await;
            }
            let (part, _permit) = self.request(&mut nodes, wanted).await.ok_or(CompactionError::NoSource)?;
            last_bytes = part.batches.len();
            if copied.may_continue_with(&part, goal) {
                let (end, piece_bytes, now_ms) = (goal.end, parts.sizes.piece_bytes, parts.env.unix_ms());
                (copied, ()) = parts.step(copied, move |it| it.add(part, end, piece_bytes, now_ms)).await?;
            } else if restarts < MAX_RESTARTS {
                restarts += 1;
                copied = Copied::after(parts, &Head::default(), 0, goal);
            } else {
                return Err(CompactionError::Overtaken);
            }
        }
        Ok(copied)
    }

    /// Asks one node after the other. The one that responds is the first afterwards.
    async fn request(
        &self,
        nodes: &mut [NodeId],
        wanted: WantedRecords,
    ) -> Option<(HeadPart, Option<ReceivePermit>)> {
        for _ in 0..ROUNDS {
            for _ in 0..nodes.len() {
                let node = nodes[0];
                let send = |id| self.0.cluster.send_repair(node, &RepairMessage::AskRecords { id, wanted });
                if let Some((Some(part), permit)) =
                    self.0.calls.call(node, Instant::now() + RESPONSE_TIMEOUT, send).await
                {
                    return Some((part, permit));
                }
                nodes.rotate_left(1);
            }
            tokio::time::sleep(ROUND_PAUSE).await;
        }
        None
    }
}

/// The offset up to which a replica keeps its own head; 0 for none of it. `is_checked` reads all pages.
fn kept_end(
    wal: &helix_wal::Wal,
    view: &PartitionView,
    head: &Head,
    goal: &Goal,
    is_checked: bool,
) -> Result<i64, CompactionError> {
    // After an unclean recovery, the leader may have other records at these offsets.
    let last = view.high_watermark() - 1;
    let is_same_history =
        goal.epochs.epoch_at(last).is_some_and(|epoch| view.epochs().epoch_at(last) == Some(epoch));
    if !is_same_history || head.end > goal.end || head.end <= goal.start {
        return Ok(0);
    }
    let mut end = 0;
    for piece in head.pieces_from(goal.start) {
        if !(if is_checked { is_sound(wal, piece)? } else { is_complete(wal, piece) }) {
            return Ok(end);
        }
        end = piece.end;
    }
    Ok(head.end)
}

/// What a fill has so far: its own head below `from`, and copies from there up to `next`.
struct Copied {
    from: i64,
    next: i64,
    /// That of the last part.
    stamp: Option<u64>,
    progress: Progress,
    writer: PieceWriter,
    /// Only with a planted bug.
    takes_any_part: bool,
}

impl Copied {
    fn after(parts: &CompactionParts, own: &Head, from: i64, goal: &Goal) -> Self {
        let (progress, writer) = (own.progress.below(from), PieceWriter::new(parts));
        Self {
            from,
            next: from.max(goal.start),
            stamp: None,
            progress,
            writer,
            takes_any_part: planted("head-of-two-sources"),
        }
    }

    /// The source must not have removed a tombstone whose older value is here already: the key would be back.
    fn may_continue_with(&self, part: &HeadPart, goal: &Goal) -> bool {
        self.next == goal.start
            || part.gone <= self.next
            || self.stamp == Some(part.stamp)
            || self.takes_any_part
    }

    fn add(
        &mut self,
        part: HeadPart,
        end: i64,
        piece_bytes: u64,
        now_ms: i64,
    ) -> Result<(), CompactionError> {
        self.progress.gone = self.progress.gone.max(part.gone);
        self.progress.through = self.progress.through.max(part.through);
        self.stamp = Some(part.stamp);
        let (is_rest_empty, before) = (part.batches.is_empty(), self.next);
        for batch in slices::batches(&Payload::from_chunks(vec![part.batches])) {
            let header = BatchHeader::parse(&batch)?;
            if header.record_count > 0 && header.base_offset < end && header.next_offset() > self.next {
                self.writer.add(
                    &batch,
                    if header.max_timestamp_ms >= 0 { header.max_timestamp_ms } else { now_ms },
                )?;
            }
            self.next = self.next.max(header.next_offset());
        }
        if is_rest_empty {
            self.next = end;
        }
        if self.writer.bytes() >= piece_bytes {
            self.writer.end_piece()?;
        }
        if self.next > before { Ok(()) } else { Err(CompactionError::NoSource) }
    }
}
