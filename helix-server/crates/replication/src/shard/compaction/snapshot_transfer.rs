//! Snapshot transfer: copies the records of a clean section from other replicas, by offset. One task for each
//! node does that for followers that are behind the start of the leader's log, and for replicas with damage
//! that no repair of entries can undo.
//!
//! A replica keeps the sound beginning of its own clean section, and serves and votes with what it has until
//! the end, unless its disk is too small for both sections.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use helix_platform::backoff::Backoff;
use helix_platform::budget::Budget;
use helix_platform::entry::Command;
use helix_platform::ids::NodeId;
use helix_platform::ordered::OrderBy;
use helix_raft::{GroupId, Message, planted};
use helix_wal::{ReadError, SpaceClass};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, info, warn};

use super::copied::{Copied, Goal, kept_end};
use super::error::CompactionError;
use super::parts::CompactionParts;
use super::source;
use crate::cluster::ClusterLink;
use crate::cluster::call::Calls;
use crate::cluster::leaders::LeaderTable;
use crate::partition::compaction::clean_section::{CleanSection, CleanedSegment, SectionChange};
use crate::partition::compaction::status::Activity;
use crate::partition::reader::clean_section::CLEAN_SECTION_INDEX;
use crate::partition::view::PartitionView;
use crate::peers::ReceivePermit;
use crate::peers::codec::repair::{HeadPart, RepairMessage, WantedRecords};
use crate::shard::mailbox::{NewSection, SectionCause};
use crate::shard::moves::throttle::Throttle;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// A replica counts as a source for this long after a request.
const SOURCE_TIME: Duration = Duration::from_secs(10);
/// Each node is asked this often for a part, with this pause: a follower learns of commits a moment later.
const ROUNDS: u32 = 2;
const ROUND_PAUSE: Duration = Duration::from_millis(200);
/// The pause after a failed repair doubles within these limits, because each attempt reads the clean section.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(600));
/// A snapshot transfer gives up after starting again this often, so that the others get their turn.
const MAX_RESTARTS: u32 = 3;
/// This many moves run side by side, and as many other snapshot transfers, which never wait for a move.
const MAX_RUNNING: usize = 8;
/// More responses at once could overflow the queue of their sender.
const MAX_REQUESTS: usize = 2;
/// A replica that waits for the throttle or for space tells its source so this often.
const REMINDER_INTERVAL: Duration = Duration::from_secs(3);

/// Why a replica needs a snapshot transfer.
#[derive(Debug, Clone)]
pub(crate) enum Need {
    /// A page of its clean section is damaged.
    CleanSection,
    /// An entry of its log is damaged, and the other replicas have compacted theirs.
    Log,
    /// The leader has sent a snapshot with a clean section. The Raft core gets the message once the section
    /// is here.
    Install(Box<Message<Command>>, Goal),
}

impl Need {
    const fn is_move(&self) -> bool {
        matches!(self, Self::Install(_, Goal { is_move: true, .. }))
    }

    /// A need replaces those of a lower rank.
    const fn rank(&self) -> u8 {
        match self {
            Self::CleanSection => 0,
            Self::Log => 1,
            Self::Install(..) => 2,
        }
    }
}

struct Wanted {
    need: Need,
    due: Instant,
    backoff: Backoff,
    /// The node that has sent the last part.
    source: Option<NodeId>,
    /// The last attempt to repair the clean section found no replica with its records.
    is_beyond_repair: bool,
}

/// Takes requests for snapshot transfers, and responds to those of other nodes.
#[derive(Clone)]
pub struct SnapshotTransfers(Arc<Inner>);

struct Inner {
    parts: CompactionParts,
    cluster: ClusterLink,
    leaders: Arc<LeaderTable>,
    throttle: Arc<Throttle>,
    /// Includes the transfers that are running.
    wanted: Mutex<BTreeMap<GroupId, Wanted>>,
    added: Notify,
    requests: Budget,
    calls: Calls<(Option<HeadPart>, Option<ReceivePermit>)>,
    /// When other replicas last requested records.
    requested: Mutex<BTreeMap<GroupId, Instant>>,
}

impl SnapshotTransfers {
    pub fn new(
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
            requests: Budget::new(MAX_REQUESTS),
            calls,
            requested,
        }))
    }

    /// Queues a snapshot transfer.
    pub(crate) fn want(&self, group: GroupId, need: Need) {
        let mut wanted = self.0.wanted.lock();
        match wanted.get_mut(&group) {
            Some(known) if known.need.rank() > need.rank() => {}
            Some(known) if known.need.rank() == need.rank() => known.need = need,
            _ => {
                wanted.insert(
                    group,
                    Wanted {
                        need,
                        due: Instant::now(),
                        backoff: RETRY_BACKOFF,
                        source: None,
                        is_beyond_repair: false,
                    },
                );
                self.0.added.notify_one();
            }
        }
        self.show(group, true);
    }

    /// The damage of a clean section may be gone, so its repair makes no pause.
    pub(crate) fn retry(&self, group: GroupId) {
        if let Some(wanted) = self.0.wanted.lock().get_mut(&group) {
            wanted.due = Instant::now();
            self.0.added.notify_one();
        }
    }

    pub(super) fn parts(&self) -> &CompactionParts {
        &self.0.parts
    }

    pub(super) fn is_in_sync(&self, group: GroupId) -> bool {
        self.0.leaders.get(group).is_some_and(|it| it.in_sync.contains(&self.0.cluster.own_disk()))
    }

    fn lacks_segments(&self, group: GroupId) -> bool {
        self.0
            .parts
            .partitions
            .get(group)
            .is_some_and(|view| view.clean_section().segments.iter().any(|segment| segment.bytes == 0))
    }

    fn show(&self, group: GroupId, is_transferring: bool) {
        if let Some(view) = self.0.parts.partitions.get(group) {
            view.compaction_status().is_transferring = is_transferring;
        }
    }

    pub fn wanted(&self) -> Vec<GroupId> {
        self.0.wanted.lock().keys().copied().collect()
    }

    /// The groups with a damaged clean section that no reachable replica has supplied.
    pub fn beyond_repair(&self) -> Vec<GroupId> {
        self.0.wanted.lock().iter().filter(|(_, it)| it.is_beyond_repair).map(|(group, _)| *group).collect()
    }

    pub(super) fn is_wanted(&self, group: GroupId) -> bool {
        self.0.wanted.lock().contains_key(&group)
    }

    /// Whether another replica is copying the clean section of this one.
    pub(super) fn is_source(&self, group: GroupId) -> bool {
        let mut requested = self.0.requested.lock();
        requested.retain(|_, at| at.elapsed() < SOURCE_TIME);
        requested.contains_key(&group)
    }

    /// Responds to a request of another node.
    pub(crate) fn respond(&self, to: NodeId, id: u64, wanted: WantedRecords, permit: Option<ReceivePermit>) {
        if wanted.from == wanted.end {
            // A reminder.
            let group = self.0.parts.partitions.get(wanted.group).map(|view| view.group);
            return self.0.requested.lock().extend(group.map(|group| (group, Instant::now())));
        }
        let transfers = self.clone();
        self.0.parts.env.spawn_blocking(move || {
            let (_permit, group) = (permit, wanted.group);
            let part = source::read_part(&transfers.0.parts, wanted).unwrap_or_else(|error| {
                if matches!(error, ReadError::Damaged { index, .. } if index.0 == CLEAN_SECTION_INDEX.0) {
                    transfers.want(group, Need::CleanSection);
                }
                debug!(
                    %group,
                    %error,
                    "cannot read the records that another node requests"
                );
                None
            });
            if part.is_some() {
                transfers.0.requested.lock().insert(group, Instant::now());
            }
            transfers.0.cluster.send_repair(to, &RepairMessage::Records { id, part });
        });
    }

    /// Takes the response of another node.
    pub(crate) fn take(&self, from: NodeId, id: u64, part: Option<HeadPart>, permit: Option<ReceivePermit>) {
        self.0.calls.respond(from, id, (part, permit));
    }

    /// Runs the snapshot transfers until the task is aborted.
    pub async fn run(self) {
        let (mut running, mut is_move) = (FuturesUnordered::new(), BTreeMap::new());
        let mut remind_at = Instant::now();
        loop {
            let (due, next_at) = self.take_due(&mut is_move);
            running.extend(due.into_iter().map(|(group, need)| self.attempt(group, need)));
            tokio::select! {
                biased;
                Some(group) = running.next() => {
                    is_move.remove(&group);
                }
                () = self.0.added.notified() => {}
                () = sleep_until(next_at.unwrap_or(remind_at)), if next_at.is_some() => {}
                () = sleep_until(remind_at), if !is_move.is_empty() => {
                    self.remind_sources();
                    remind_at = Instant::now() + REMINDER_INTERVAL;
                }
            }
        }
    }

    /// Adds to the `running` transfers, each with whether it is a move. Also returns when the next pause
    /// ends.
    fn take_due(&self, running: &mut BTreeMap<GroupId, bool>) -> (Vec<(GroupId, Need)>, Option<Instant>) {
        let (wanted, now) = (self.0.wanted.lock(), Instant::now());
        let mut due = Vec::new();
        for is_move in [false, true] {
            while running.values().filter(|it| **it == is_move).count() < MAX_RUNNING {
                let waiting = wanted.iter().filter(|(group, it)| {
                    it.due <= now && it.need.is_move() == is_move && !running.contains_key(group)
                });
                let Some((group, next)) = waiting.min_by_key(|(_, it)| it.due) else { break };
                running.insert(*group, is_move);
                due.push((*group, next.need.clone()));
            }
        }
        (due, wanted.values().map(|it| it.due).filter(|due| *due > now).min())
    }

    /// Makes the sources keep their tombstones, with a request for no records.
    fn remind_sources(&self) {
        let sources =
            Vec::from_iter(self.0.wanted.lock().iter().filter_map(|(group, it)| Some((*group, it.source?))));
        for (group, source) in sources.into_iter().filter(|_| !planted("source-forgets-slow-fill")) {
            let wanted = WantedRecords { group, from: 0, end: 0, last_epoch: -1 };
            self.0.cluster.send_repair(source, &RepairMessage::AskRecords { id: 0, wanted });
        }
    }

    async fn attempt(&self, group: GroupId, need: Need) -> GroupId {
        let (rank, is_retried) = (need.rank(), matches!(need, Need::CleanSection));
        let outcome = self.transfer(group, need).await;
        if let Err(error) = &outcome {
            warn!(
                %group,
                %error,
                "cannot copy the compacted records from other replicas; trying again later"
            );
            if let Some(view) = self.0.parts.partitions.get(group).filter(|_| is_retried) {
                let reason = format!(
                    "its compacted records are damaged, and can't be copied: {error}. If no other \
                     replica has them, run `helix-server topics drop-damaged`"
                );
                view.compaction_status().begin(Activity::Failed(reason), self.0.parts.env.unix_ms());
            }
        }
        let mut wanted = self.0.wanted.lock();
        match wanted.get_mut(&group) {
            Some(known) if known.need.rank() > rank => {}
            // The failed transfer may have given up cleaned segments.
            Some(known) if outcome.is_err() && !is_retried && self.lacks_segments(group) => {
                (known.need, known.source) = (Need::CleanSection, None);
            }
            // Leaders and the repair of entries ask again by themselves.
            Some(known) if outcome.is_err() && is_retried => {
                (known.due, known.source) = (Instant::now() + known.backoff.failed(), None);
                known.is_beyond_repair = matches!(outcome, Err(CompactionError::NoSource));
            }
            _ => {
                wanted.remove(&group);
                self.show(group, false);
            }
        }
        group
    }

    async fn transfer(&self, group: GroupId, need: Need) -> Result<(), CompactionError> {
        let parts = &self.0.parts;
        let Some(view) = parts.partitions.get(group) else { return Ok(()) };
        let section = view.clean_section();
        let own_goal = |end| Goal::own(&view, end);
        let (mut goal, mut cause, is_checked) = match need {
            Need::CleanSection => (own_goal(section.end), SectionCause::Repair, true),
            Need::Log => (own_goal(view.stable_end()), SectionCause::Repair, false),
            Need::Install(message, goal) => (goal, SectionCause::Install(message), false),
        };
        let (wal, checked) =
            (parts.wal(&view).clone(), (Arc::clone(&view), Arc::clone(&section), goal.clone()));
        let kept =
            parts.step(checked, move |(view, section, goal)| kept_end(&wal, view, section, goal, is_checked));
        let (_, from) = kept.await?;
        if from.max(goal.start) >= goal.end && matches!(cause, SectionCause::Repair) {
            return Ok(());
        }
        let mut copied = Copied::after(parts, &view, &section, from, &goal);
        if matches!(cause, SectionCause::Repair) && planted("page-of-anybody") {
            copied.takes_any_part = true;
        }
        let mut own =
            Own { view, version: section.version, may_go: matches!(cause, SectionCause::Install(_)) };
        copied = self.copy(&mut own, &goal, copied).await?;
        // After a long copy, the snapshot is outdated, or that of an earlier leader.
        let newest = self.0.wanted.lock().get(&group).map(|it| it.need.clone());
        if let Some(Need::Install(message, newer)) = newest
            && own.may_go
            && newer.continues(&goal)
        {
            (goal, cause) = (newer, SectionCause::Install(message));
            copied = self.copy(&mut own, &goal, copied).await?;
        }
        let change = copied.finish(parts, own.version, goal.end).await?;
        let (view, from) = (own.view, change.from);
        parts.hand_over(NewSection { view, change, cause }).await?;
        info!(
            %group,
            from,
            to = goal.end,
            "copied the compacted records from other replicas"
        );
        Ok(())
    }

    async fn copy(&self, own: &mut Own, goal: &Goal, mut copied: Copied) -> Result<Copied, CompactionError> {
        let (parts, group) = (&self.0.parts, own.view.group);
        let last_epoch = goal.epochs.epoch_at(goal.end - 1).ok_or(CompactionError::NoSource)?;
        let mut nodes = self.0.cluster.nodes_leader_first(&self.0.leaders, group);
        let source = self.0.wanted.lock().get(&group).and_then(|it| it.source);
        nodes.order_by_key(|node| Some(*node) != source);
        let mut restarts = 0;
        while copied.next < goal.end {
            if own.is_gone(parts) {
                return Err(CompactionError::Overtaken);
            }
            // An install replaces a repair, and may need less space.
            if !own.may_go
                && self.0.wanted.lock().get(&group).is_some_and(|it| matches!(it.need, Need::Install(..)))
            {
                return Err(CompactionError::Overtaken);
            }
            own.make_room(parts, &copied).await?;
            let wanted = WantedRecords { group, from: copied.next, end: goal.end, last_epoch };
            let turn = if goal.is_move {
                tokio::select! {
                    biased;
                    turn = self.0.throttle.fetch_turn() => turn,
                    () = own.until_gone(parts) => return Err(CompactionError::Overtaken),
                }
            } else {
                None
            };
            let (part, _permit) = self.request(&mut nodes, wanted).await.ok_or(CompactionError::NoSource)?;
            if let Some(turn) = turn {
                turn.charge(part.batches.len());
            }
            self.0.wanted.lock().entry(group).and_modify(|it| it.source = Some(nodes[0]));
            if copied.may_continue_with(&part, goal) {
                copied = copied.with(parts, part, goal.end).await?;
            } else if restarts < MAX_RESTARTS {
                restarts += 1;
                copied = Copied::after(parts, &own.view, &CleanSection::default(), 0, goal);
            } else {
                return Err(CompactionError::Overtaken);
            }
        }
        Ok(copied)
    }

    /// `None` without a response.
    pub(super) async fn ask(
        &self,
        node: NodeId,
        wanted: WantedRecords,
    ) -> Option<(Option<HeadPart>, Option<ReceivePermit>)> {
        let _turn = self.0.requests.acquire(1).await;
        let send = |id| self.0.cluster.send_repair(node, &RepairMessage::AskRecords { id, wanted });
        self.0.calls.call(node, Instant::now() + RESPONSE_TIMEOUT, send).await
    }

    /// Asks one node after the other. The one that responds is the first afterwards.
    async fn request(
        &self,
        nodes: &mut [NodeId],
        wanted: WantedRecords,
    ) -> Option<(HeadPart, Option<ReceivePermit>)> {
        for _ in 0..ROUNDS {
            for _ in 0..nodes.len() {
                if let Some((Some(part), permit)) = self.ask(nodes[0], wanted).await {
                    return Some((part, permit));
                }
                nodes.rotate_left(1);
            }
            tokio::time::sleep(ROUND_PAUSE).await;
        }
        None
    }
}

/// The replica that receives the snapshot transfer.
struct Own {
    view: Arc<PartitionView>,
    /// The version of the replica's clean section.
    version: u64,
    /// The leader's clean section is newer, so this one is not the last copy of anything.
    may_go: bool,
}

impl Own {
    fn is_gone(&self, parts: &CompactionParts) -> bool {
        !parts.partitions.get(self.view.group).is_some_and(|now| Arc::ptr_eq(&now, &self.view))
    }

    async fn until_gone(&self, parts: &CompactionParts) {
        while !self.is_gone(parts) {
            tokio::time::sleep(REMINDER_INTERVAL).await;
        }
    }

    /// Gives up the cleaned segments that have been copied again, if producers would be refused otherwise.
    async fn make_room(&mut self, parts: &CompactionParts, copied: &Copied) -> Result<(), CompactionError> {
        if !self.may_go
            || parts.wal(&self.view).check_space(2 * parts.sizes.piece_bytes, SpaceClass::Normal).is_ok()
        {
            return Ok(());
        }
        let section = self.view.clean_section();
        let replaced = &section.segments[section.segment_at(copied.from)..section.segment_at(copied.next)];
        let Some(to) = replaced.iter().rfind(|segment| segment.bytes > 0).map(|segment| segment.end) else {
            return Ok(());
        };
        let (version, from, progress) = (self.version, copied.from, section.progress.clone());
        let change = SectionChange { version, from, to, segments: vec![CleanedSegment::lost(to)], progress };
        parts
            .hand_over(NewSection { view: Arc::clone(&self.view), change, cause: SectionCause::Repair })
            .await?;
        self.version += 1;
        parts.wait_for_space(&self.view).await;
        Ok(())
    }
}
