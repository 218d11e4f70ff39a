//! A replica of a Kafka partition: the state machine that a shard owns.
//!
//! `append` checks sequences and assigns offsets, `apply` applies committed entries, and `view` publishes the
//! state to readers. `reader` reads what is stored. Nothing else does these things.

pub mod append;
pub(crate) mod apply;
pub mod checkpoint;
pub mod compaction;
pub mod epochs;
pub(crate) mod extras;
pub mod mirror;
pub mod news;
pub mod producers;
pub mod reader;
pub(crate) mod retention;
pub(crate) mod substitute;
pub mod table;
pub mod tier;
pub mod transactions;
pub mod view;

use std::collections::VecDeque;
use std::sync::Arc;

use helix_platform::config::topic::TopicConfig;
use helix_platform::entry::Command;
use helix_platform::ids::Offset;
use helix_raft::{GroupId, Index, Term, planted};
use tokio::time::Instant;

use self::append::PendingReply;
use self::append::request::AppendReply;
use self::checkpoint::PartitionCheckpoint;
use self::epochs::{EpochCache, EpochNumbering};
use self::mirror::copy::{CheckedCopy, Copying};
use self::producers::{ProducerTable, Producers};
use self::retention::PendingLogStart;
use self::transactions::Transactions;
use self::view::{Leadership, PartitionView};
use crate::partition::append::batcher::{Batcher, BatcherLimits, Gather};
use crate::partition::append::request::{AppendError, AppendRequest};

/// A partition replica.
#[derive(Debug)]
pub(crate) struct Partition {
    view: Arc<PartitionView>,
    producers: Producers,
    epochs: EpochCache,
    numbering: EpochNumbering,
    batcher: Batcher<AppendRequest>,
    /// Entries that this replica has proposed as leader and whose outcome is open, by index.
    pending: VecDeque<PendingEntry>,
    /// Log start changes that clients wait for, by index.
    pending_log_starts: VecDeque<PendingLogStart>,
    /// What this replica has proposed as the leader of a mirror.
    copying: Copying,
    /// What this leader has last proposed for old records, and the index of that entry.
    proposed_fate: Option<(Fate, Index)>,
    /// The term in which this replica leads and may answer clients.
    serving: Option<Term>,
    applied: Index,
}

/// What becomes of the records before the log. A replica would take tiered ones for a lost clean section.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Fate {
    Compacted,
    Tiered,
}

/// A proposed entry, and the requests that wait for it.
#[derive(Debug)]
struct PendingEntry {
    index: Index,
    term: Term,
    waiting: Vec<PendingReply>,
}

impl Partition {
    /// A replica that continues from a checkpoint.
    pub(crate) fn new(
        group: GroupId,
        config: Arc<TopicConfig>,
        limits: BatcherLimits,
        checkpoint: PartitionCheckpoint,
    ) -> Self {
        let view = Arc::new(PartitionView::new(
            group,
            config,
            checkpoint.log_start,
            checkpoint.next_offset,
            checkpoint.epochs.clone(),
        ));
        view.set_compactable(checkpoint.compactable);
        view.set_applied_index(checkpoint.applied.0);
        view.set_producer_bytes(checkpoint.producers.memory_bytes());
        *view.transactions() =
            Transactions::new(checkpoint.transactions, 0).restored_at(checkpoint.next_offset);
        Self {
            view,
            producers: Producers::new(checkpoint.producers),
            epochs: checkpoint.epochs,
            numbering: EpochNumbering::FromOne,
            batcher: Batcher::new(limits),
            pending: VecDeque::new(),
            pending_log_starts: VecDeque::new(),
            copying: Copying::default(),
            proposed_fate: None,
            serving: None,
            applied: checkpoint.applied,
        }
    }

    /// Sets how the leader epochs are numbered. That never changes while the partition exists.
    #[must_use]
    pub(crate) fn with_numbering(mut self, numbering: EpochNumbering) -> Self {
        self.numbering = numbering;
        self
    }

    /// How the leader epochs are numbered.
    pub(crate) fn numbering(&self) -> EpochNumbering {
        self.numbering
    }

    /// The published state.
    pub(crate) fn view(&self) -> &Arc<PartitionView> {
        &self.view
    }

    /// Applies a changed configuration of the topic or the broker to all later requests.
    pub(crate) fn configure(&self, config: Arc<TopicConfig>) {
        self.view.set_config(config);
    }

    /// The index of the last applied entry.
    pub(crate) fn applied(&self) -> Index {
        self.applied
    }

    /// The producers that the partition remembers.
    pub(crate) fn producers(&self) -> &ProducerTable {
        self.producers.table()
    }

    /// Packs the producers that have become idle, and returns their number.
    pub(crate) fn pack_idle_producers(&mut self, now_ms: i64) -> usize {
        let packed = self.producers.pack_idle(now_ms);
        self.view.set_producer_bytes(self.producers.table().memory_bytes());
        packed
    }

    /// Starts to serve clients: this replica leads and has applied an entry of its own term.
    pub(crate) fn start_serving(&mut self, term: Term) {
        self.serving = Some(term);
        if !planted("refusals-forgotten") {
            self.view.refusals().start_leadership(Instant::now());
        }
        if planted("producers-forgotten") {
            self.producers = Producers::default();
        }
        self.locate_cut();
        self.view.set_leadership(Leadership { epoch: self.numbering.epoch_of(term), serving: true });
    }

    /// The leader of this term was forced, or has won an unclean election. It may have lacked committed
    /// entries.
    pub(crate) fn note_cut(&self, term: Term) {
        let mut transactions = self.view.transactions();
        transactions.cut_epoch = transactions.cut_epoch.max(Some(self.numbering.epoch_of(term)));
    }

    fn locate_cut(&self) {
        let Some(epoch) = self.view.transactions().cut_epoch else { return };
        let epochs = self.view.epochs();
        let first_later = epochs.entries().iter().find(|it| it.epoch >= epoch);
        self.view.transactions().cut_at =
            first_later.map_or(self.view.high_watermark(), |it| it.start_offset);
    }

    /// Stops serving clients: this replica does not lead. Waiting requests fail; their batches may or may not
    /// commit.
    pub(crate) fn stop_serving(&mut self, term: Term) {
        self.view.set_leadership(Leadership { epoch: self.numbering.epoch_of(term), serving: false });
        self.serving = None;
        self.producers.drop_overlay();
        self.view.transactions().drop_overlay();
        // Dropping a reply without a result tells the client that another replica leads.
        self.pending.clear();
        self.pending_log_starts.clear();
        self.copying = Copying::default();
        self.proposed_fate = None;
        drop(self.batcher.drain());
    }

    /// The term in which this replica leads and may answer clients.
    pub(crate) fn serving_term(&self) -> Option<Term> {
        self.serving
    }

    /// Adds a batch from a connection to the next entry.
    pub(crate) fn gather(&mut self, request: AppendRequest, now: Instant) {
        if self.serving.is_none() {
            request.reply.send(Err(AppendError::NotLeader));
            return;
        }
        let bytes = request.batch.total_bytes();
        self.batcher.push(request, bytes, now);
    }

    /// Whether the gathered batches should become an entry now.
    pub(crate) fn poll(&self, now: Instant) -> Gather {
        self.batcher.poll(!self.pending.is_empty(), now)
    }

    /// This replica has stored everything up to (`index`, `term`), which satisfies `acks=1`.
    pub(crate) fn stored(&mut self, index: Index, term: Term) {
        let stored = |entry: &&mut PendingEntry| entry.index <= index && entry.term == term;
        for entry in self.pending.iter_mut().take_while(stored) {
            entry.respond_acks_one();
        }
    }

    /// Whether only the entry at `index` is pending, and storing it here neither commits nor answers anything.
    pub(crate) fn awaits_follower(&self, index: Index) -> bool {
        let is_it = |entry: &PendingEntry| entry.index == index && entry.needs_commit();
        self.view.in_sync() > 1 && self.pending.front().is_some_and(is_it)
    }

    /// The entries of a copy, if it continues the log, which ends at `next_offset`. The caller must propose
    /// them, and call [`Self::copy_proposed`].
    pub(crate) fn admit_copy(
        &self,
        copy: CheckedCopy,
        next_offset: Offset,
    ) -> Result<Vec<Command>, AppendError> {
        self.copying.admit(&self.view, copy, next_offset)
    }

    /// The reply waits for the entry at this position.
    pub(crate) fn copy_proposed(&mut self, position: (Index, Term), reply: AppendReply) {
        self.copying.pending = Some((position, reply));
    }

    /// The seal that must precede the first local record of a promoted mirror. The caller must propose it.
    pub(crate) fn take_seal(&mut self, next_offset: Offset) -> Option<Command> {
        self.serving?;
        self.copying.take_seal(&self.view, next_offset)
    }

    /// Whether the next entry may give records this fate. Settings can race, so only the log decides.
    pub(crate) fn may_become(&self, fate: Fate) -> bool {
        let has_other = match fate {
            Fate::Compacted => self.view.segments().last().is_some(),
            Fate::Tiered => self.view.compactable().is_some(),
        };
        let awaits_other = self.proposed_fate.is_some_and(|(other, at)| other != fate && at > self.applied);
        self.serving.is_some() && !has_other && !awaits_other
    }

    pub(crate) fn fate_proposed(&mut self, fate: Fate, index: Index) {
        self.proposed_fate = Some((fate, index));
    }

    /// The number of batches gathered but not appended.
    pub(crate) fn gathered(&self) -> usize {
        self.batcher.len()
    }
}
