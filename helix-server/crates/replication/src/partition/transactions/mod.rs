//! The transactions of one partition: which are open, which have ended, and which were aborted. Pure.
//!
//! As for [`super::producers`], there are two layers. The [`TransactionTable`] follows from the order of the
//! committed log alone. On top of it, the leader keeps what it has appended since.
//!
//! Each transaction has a number, which rises per producer. Permissions and markers carry it, and the
//! partition remembers the last one that has ended here. So a late permission opens nothing, and a late
//! marker ends nothing.

pub(crate) mod lost_markers;
pub(super) mod marker_windows;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use helix_kafka::batch::{BatchHeader, Marker, Producer};
use helix_raft::planted;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// For this long, a producer is remembered after its marker, whatever `producer.id.expiration.ms` says.
const ENDED_KEPT_MS: i64 = 86_400_000;
/// Above this number, the producers with the oldest markers go early. Flink has a new one for each checkpoint.
const MAX_PRODUCERS: usize = 10_000;
/// But not before this time, which outlasts every call between nodes.
const LEAST_KEPT_MS: i64 = 60_000;
/// An aborted transaction that spans more offsets stays listed, so that readers need not look far for markers.
/// Checkpoints rely on this number.
pub(super) const SHORT_OFFSETS: i64 = 4096;

/// The coordinator's answer that a partition may take records of a producer's current transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Permission {
    /// Who may write.
    pub producer: Producer,
    /// The number of the transaction.
    pub number: u64,
    /// The producer has a new epoch for each transaction, so its first batch has sequence 0.
    pub starts_at_zero: bool,
}

/// Why a batch does not fit the transactions of its producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error, Serialize, Deserialize)]
pub enum TransactionRefusal {
    /// The producer sends the batch again, and the leader then asks the coordinator.
    #[error("the coordinator has not confirmed the transaction yet: send the batch again")]
    Unconfirmed,
    /// The batch is not part of it.
    #[error("the producer has an open transaction in this partition: commit or abort it first")]
    OtherIsOpen,
    /// The coordinator has no such transaction.
    #[error("the partition is not part of an open transaction of this producer: abort, and begin a new one")]
    NotJoined,
    /// The coordinator has no such producer.
    #[error("the transactional id has another producer id, or has expired: start a new producer")]
    UnknownProducer,
    /// No coordinator can have it.
    #[error("the transactional id must not be empty")]
    EmptyId,
}

/// A transaction without a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Open {
    pub first_offset: i64,
    /// The first offset of the entry with its first record.
    entry_offset: i64,
    pub epoch: i16,
}

/// The last marker of a producer.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ended {
    pub(crate) number: u64,
    pub(super) offset: i64,
    pub epoch: i16,
    pub coordinator_epoch: i32,
}

/// What a partition knows of one producer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProducerTransactions {
    pub open: Option<Open>,
    pub ended: Option<Ended>,
    /// When either last changed, by this replica's clock, or when the replica was opened.
    #[serde(skip)]
    pub since_ms: i64,
}

impl ProducerTransactions {
    fn has_ended(&self, number: u64) -> bool {
        self.ended.is_some_and(|ended| number <= ended.number)
    }

    /// The number of the transaction that the last marker has ended. The marker of a hanging one has none.
    pub fn last_ended(&self) -> Option<u64> {
        self.ended.filter(|it| it.coordinator_epoch != Marker::NO_COORDINATOR).map(|it| it.number)
    }

    fn is_idle_for(&self, limit_ms: i64, now_ms: i64) -> bool {
        self.open.is_none() && now_ms.saturating_sub(self.since_ms) > limit_ms
    }

    fn after(self, marker: &Marker, offset: i64) -> Self {
        let (number, epoch) = self.ended.map_or((0, 0), |ended| (ended.number, ended.epoch));
        let (number, epoch) = (number.max(marker.number), epoch.max(marker.producer.epoch));
        let ended = Ended { number, offset, epoch, coordinator_epoch: marker.coordinator_epoch };
        Self { open: None, ended: Some(ended), ..self }
    }
}

/// An aborted transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Aborted {
    pub producer_id: i64,
    pub first_offset: i64,
    pub marker_offset: i64,
    /// The last stable offset after the marker. Transactions with later markers have no records below it.
    stable_offset: i64,
}

impl Aborted {
    /// The transaction that the marker at this offset aborts.
    pub(super) fn by(marker: &Marker, marker_offset: i64) -> Option<Self> {
        let first_offset = marker.first_offset.filter(|_| !marker.is_commit)?;
        Some(Self { producer_id: marker.producer.id, first_offset, marker_offset, stable_offset: 0 })
    }

    pub(super) const fn is_short(&self) -> bool {
        self.marker_offset.saturating_sub(self.first_offset) <= SHORT_OFFSETS
    }
}

/// The committed state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TransactionTable {
    pub(super) producers: BTreeMap<i64, ProducerTransactions>,
    /// In the order of their markers.
    pub(super) aborted: VecDeque<Aborted>,
    /// Of the markers below this offset, `aborted` lacks those of short transactions. Readers find them in the log.
    #[serde(skip)]
    pub(super) unlisted_below: i64,
}

impl TransactionTable {
    pub(super) fn is_empty(&self) -> bool {
        self.producers.is_empty() && self.aborted.is_empty()
    }

    /// All producers count as active at `now_ms`.
    pub(super) fn restored(mut self, now_ms: i64) -> Self {
        self.producers.values_mut().for_each(|standing| standing.since_ms = now_ms);
        self
    }

    /// The state for a log that begins at `next_offset`. It lacks the transactions that were open there and
    /// have ended since; their markers name their first offsets.
    pub(super) fn for_log_from(mut self, next_offset: i64) -> Self {
        if planted("as-of-knows-too-much") {
            return self;
        }
        self.producers.retain(|_, standing| {
            standing.open.take_if(|open| open.first_offset >= next_offset);
            standing.ended.take_if(|ended| ended.offset >= next_offset);
            standing.open.is_some() || standing.ended.is_some()
        });
        Self { aborted: VecDeque::new(), unlisted_below: 0, ..self }
    }
}

/// What the leader does with a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MarkerDecision {
    Append(Marker),
    /// It would end nothing. The answer waits for the entry at this index, if there is one.
    Skip(Option<u64>),
}

/// The committed state and, on a leader, the changes that are not committed yet.
#[derive(Debug, Default)]
pub struct Transactions {
    table: TransactionTable,
    /// The open transactions of the table: first offset, and that of its entry.
    open: BTreeSet<(i64, i64)>,
    /// Records below this offset may belong to aborted transactions that are forgotten.
    known_from: i64,
    /// Producers up to this id may have had batches that are forgotten.
    last_forgotten: Option<i64>,
    /// By producer id, with the index of the entry that has changed it last.
    overlay: HashMap<i64, (u64, ProducerTransactions)>,
    /// The numbers of the open transactions that this leader has permitted, by producer id. They show that a
    /// marker is late even if the producer was forgotten in between.
    permitted: HashMap<i64, u64>,
    /// The leader of this epoch may have lacked committed entries, and with them the ends of transactions.
    pub cut_epoch: Option<i32>,
    /// On a leader, the first offset of that epoch.
    pub(super) cut_at: i64,
}

impl Transactions {
    /// The state of a log whose records begin at `known_from` or later.
    pub(super) fn new(table: TransactionTable, known_from: i64) -> Self {
        let open = table.producers.values().filter_map(|standing| standing.open);
        let open = open.map(|open| (open.first_offset, open.entry_offset)).collect();
        Self { table, open, known_from, ..Self::default() }
    }

    /// A stored state doesn't say which producers it has forgotten, unless its log is empty.
    pub(super) fn restored_at(self, next_offset: i64) -> Self {
        Self { last_forgotten: (next_offset > 0).then_some(i64::MAX), ..self }
    }

    pub(crate) const fn table(&self) -> &TransactionTable {
        &self.table
    }

    /// The committed state of each producer.
    pub const fn producers(&self) -> &BTreeMap<i64, ProducerTransactions> {
        &self.table.producers
    }

    /// The first offset of the oldest open transaction.
    pub fn first_unstable(&self) -> Option<i64> {
        self.open.first().map(|(first_offset, _)| *first_offset)
    }

    /// The first offset of the entry in which that transaction begins.
    pub(super) fn first_unstable_entry(&self) -> Option<i64> {
        self.open.first().map(|(_, entry_offset)| *entry_offset)
    }

    /// The aborted transactions that may have records at these offsets, by first offset. `None` if that is
    /// not in memory any more: the records have left the log, or `reader::aborted` has to find the markers.
    pub fn aborted_in(&self, offsets: std::ops::Range<i64>) -> Option<Vec<Aborted>> {
        (offsets.start >= self.table.unlisted_below).then(|| self.listed_in(offsets))?
    }

    /// Keeps at least the newest `kept` aborted transactions in the list, and all long ones.
    pub(crate) fn unlist_aborted(&mut self, kept: usize) {
        let TransactionTable { aborted, unlisted_below, .. } = &mut self.table;
        let newer = aborted.len() - aborted.partition_point(|it| it.marker_offset < *unlisted_below);
        if newer > 2 * kept {
            let mut old = aborted.range(aborted.len() - newer..aborted.len() - kept);
            let Some(last) = old.rfind(|it| it.is_short()) else { return };
            *unlisted_below = last.marker_offset + 1;
            aborted.retain(|it| it.marker_offset >= *unlisted_below || !it.is_short());
            aborted.shrink_to_fit();
        }
    }

    /// The listed ones of [`Self::aborted_in`].
    pub(super) fn listed_in(&self, offsets: std::ops::Range<i64>) -> Option<Vec<Aborted>> {
        let first = self.table.aborted.partition_point(|aborted| aborted.marker_offset < offsets.start);
        let mut found = Vec::new();
        for aborted in self.table.aborted.range(first..) {
            found.extend((aborted.first_offset < offsets.end).then_some(*aborted));
            if aborted.stable_offset >= offsets.end {
                break;
            }
        }
        found.sort_unstable_by_key(|aborted| aborted.first_offset);
        (offsets.start >= self.known_from).then_some(found)
    }

    /// Whether a batch below the last stable offset is aborted; `None` as for [`Self::aborted_in`].
    pub fn is_aborted(&self, header: &BatchHeader) -> Option<bool> {
        if !header.needs_marker() {
            return Some(false);
        }
        let aborted = self.aborted_in(header.last_offset()..header.next_offset())?;
        Some(aborted.iter().any(|aborted| aborted.producer_id == header.producer_id))
    }

    fn newest(&self, producer_id: i64) -> ProducerTransactions {
        let pending = self.overlay.get(&producer_id).map(|(_, standing)| standing);
        pending.or_else(|| self.table.producers.get(&producer_id)).copied().unwrap_or_default()
    }

    /// Whether the producer's batches need no permission. A transaction of another epoch only waits for its
    /// marker.
    pub fn is_open(&self, producer: Producer) -> bool {
        let open = self.newest(producer.id).open;
        open.is_some_and(|open| open.epoch == producer.epoch || planted("any-epoch-goes-on"))
    }

    /// Whether a marker has a newer epoch of the producer.
    pub(super) fn is_fenced(&self, producer: Producer) -> bool {
        self.newest(producer.id).ended.is_some_and(|ended| producer.epoch < ended.epoch)
    }

    /// The highest epoch of the producer.
    pub fn epoch_of(&self, producer_id: i64) -> Option<i16> {
        let ProducerTransactions { open, ended, .. } = self.newest(producer_id);
        open.map(|open| open.epoch).max(ended.map(|ended| ended.epoch))
    }

    /// Whether the producer has a marker, and none of its batches can have been forgotten.
    pub(super) fn is_known_from_start(&self, producer_id: i64) -> bool {
        self.newest(producer_id).ended.is_some() && Some(producer_id) > self.last_forgotten
    }

    /// Checks a batch of a producer that is not fenced.
    pub(super) fn check(
        &self,
        header: &BatchHeader,
        permission: Option<Permission>,
    ) -> Result<(), TransactionRefusal> {
        let standing = self.newest(header.producer_id);
        let is_over =
            |permission: Permission| standing.has_ended(permission.number) && !planted("old-yes-counts");
        match (header.is_transactional(), standing.open) {
            (false, None) => Ok(()),
            (true, _) if permission.is_some_and(is_over) => Err(TransactionRefusal::Unconfirmed),
            // The batch may begin the next transaction, whose commit would then include aborted records.
            (true, Some(open)) if self.is_open(header.producer()) && open.first_offset < self.cut_at => {
                Err(TransactionRefusal::NotJoined)
            }
            (true, Some(_)) if self.is_open(header.producer()) => Ok(()),
            (true, None) if permission.is_some() => Ok(()),
            // With a permission, the open transaction has a marker. This leader may be deposed, and not know
            // of it.
            (true, _) => Err(TransactionRefusal::Unconfirmed),
            (false, Some(_)) => Err(TransactionRefusal::OtherIsOpen),
        }
    }

    /// The leader appends a batch with this permission.
    pub(super) fn permit(&mut self, permission: Permission) {
        self.permitted.insert(permission.producer.id, permission.number);
    }

    /// The leader has appended records of a transaction at `offset`, in the entry at `index`.
    pub(super) fn append_records(&mut self, index: u64, producer: Producer, offset: i64, entry_offset: i64) {
        let standing = self.newest(producer.id);
        if standing.open.is_none() {
            let open = Some(Open { first_offset: offset, entry_offset, epoch: producer.epoch });
            self.overlay.insert(producer.id, (index, ProducerTransactions { open, ..standing }));
        }
    }

    /// Decides on a marker that would be at `offset`, in the entry at `index`. It is appended even if nothing
    /// is open: only so does the next leader know that a late permission is late.
    pub(super) fn append_marker(&mut self, index: u64, marker: Marker, offset: i64) -> MarkerDecision {
        let standing = self.newest(marker.producer.id);
        let first_offset = standing.open.map(|open| open.first_offset);
        let is_late = match marker.number {
            Marker::BY_OPERATOR => marker.first_offset != first_offset,
            _ if planted("marker-written-twice") => false,
            number => {
                standing.has_ended(number)
                    || self.permitted.get(&marker.producer.id).is_some_and(|open| number < *open)
            }
        };
        if is_late {
            return MarkerDecision::Skip(self.overlay.get(&marker.producer.id).map(|(index, _)| *index));
        }
        self.permitted.remove(&marker.producer.id);
        self.overlay.insert(marker.producer.id, (index, standing.after(&marker, offset)));
        MarkerDecision::Append(Marker { first_offset, ..marker })
    }

    /// Applies committed records of a transaction.
    pub(super) fn commit_records(&mut self, header: &BatchHeader, entry_offset: i64, now_ms: i64) {
        let standing = self.table.producers.entry(header.producer_id).or_default();
        if standing.open.is_none() {
            let open = Open { first_offset: header.base_offset, entry_offset, epoch: header.producer_epoch };
            (standing.open, standing.since_ms) = (Some(open), now_ms);
            self.open.insert((open.first_offset, entry_offset));
        }
    }

    /// Applies the committed marker at `offset`.
    pub(super) fn commit_marker(&mut self, marker: &Marker, offset: i64, now_ms: i64) {
        let standing = self.table.producers.entry(marker.producer.id).or_default();
        if let Some(open) = standing.open {
            self.open.remove(&(open.first_offset, open.entry_offset));
        }
        *standing = ProducerTransactions { since_ms: now_ms, ..standing.after(marker, offset) };
        if let Some(aborted) = Aborted::by(marker, offset) {
            let stable_offset = self.first_unstable().unwrap_or(offset + 1);
            self.table.aborted.push_back(Aborted { stable_offset, ..aborted });
        }
    }

    /// The table has the entry at `index`, with a batch of this producer.
    pub(super) fn forget_pending(&mut self, producer_id: i64, index: u64) {
        if self.overlay.get(&producer_id).is_some_and(|(changed_at, _)| *changed_at <= index) {
            self.overlay.remove(&producer_id);
        }
    }

    /// A replica that loses its leadership may never commit what it has appended.
    pub(super) fn drop_overlay(&mut self) {
        self.overlay.clear();
        self.permitted.clear();
    }

    /// The log has no records below `offset` any more, and won't have after a restart.
    pub(crate) fn forget_below(&mut self, offset: i64) {
        let gone = self.table.aborted.partition_point(|aborted| aborted.marker_offset < offset);
        self.table.aborted.drain(..gone);
        self.known_from = self.known_from.max(offset);
    }

    /// Whether the producer may be removed as far as its transactions are concerned.
    pub(super) fn may_expire(&self, producer_id: i64, now_ms: i64) -> bool {
        let is_idle =
            self.table.producers.get(&producer_id).is_none_or(|it| it.is_idle_for(ENDED_KEPT_MS, now_ms));
        (is_idle && !self.overlay.contains_key(&producer_id)) || planted("expired-while-open")
    }

    /// The producers that go early because there are too many.
    pub(super) fn excess(&self, now_ms: i64) -> Vec<i64> {
        let excess = self.table.producers.len().saturating_sub(MAX_PRODUCERS);
        if excess == 0 {
            return Vec::new();
        }
        let idle = self.table.producers.iter().filter(|(id, standing)| {
            standing.is_idle_for(LEAST_KEPT_MS, now_ms) && !self.overlay.contains_key(id)
        });
        let mut idle: Vec<_> =
            idle.map(|(id, standing)| (standing.ended.map(|ended| ended.offset), *id)).collect();
        idle.sort_unstable();
        idle.into_iter().take(excess).map(|(_, id)| id).collect()
    }

    /// Applies the committed removal of these producers.
    pub(super) fn remove(&mut self, producer_ids: &[i64]) {
        self.last_forgotten = self.last_forgotten.max(producer_ids.iter().max().copied());
        for open in producer_ids.iter().filter_map(|id| self.table.producers.remove(id)?.open) {
            self.open.remove(&(open.first_offset, open.entry_offset));
        }
    }
}

#[cfg(test)]
mod tests;
