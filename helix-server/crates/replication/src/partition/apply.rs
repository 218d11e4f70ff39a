//! The commit path of a partition: applies committed entries, on leader and followers alike.

use helix_kafka::batch::{BATCH_HEADER_BYTES, BatchHeader, Marker};
use helix_platform::entry::{Command, EntryTag};
use helix_platform::versioned;
use helix_raft::{Index, Term, planted};
use smallvec::SmallVec;
use tracing::error;

use super::compaction::compactable::Compactable;
use super::epochs::EpochCache;
use super::mirror::MirrorEntry;
use super::producers::ProducerBatch;
use super::reader::slices;
use super::tier::history::{ATTACHED, History};
use super::tier::segments::TIERED;
use super::transactions::Transactions;
use super::view::TailEntry;
use super::{Partition, retention};

/// What the shard must do after an entry has been applied.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Applied {
    /// Bytes that the entry has added to the partition's memory tail.
    pub(crate) tail_bytes: usize,
    /// The new log start, if the entry has moved it.
    pub(crate) new_log_start: Option<i64>,
}

impl Partition {
    /// Applies a committed command.
    pub(crate) fn apply(&mut self, index: Index, term: Term, command: &Command, now_ms: i64) -> Applied {
        let mut applied = Applied::default();
        match command.tag {
            EntryTag::Data => applied.tail_bytes = self.apply_data(index, term, command, now_ms),
            EntryTag::LogStart => applied.new_log_start = self.apply_log_start(command),
            EntryTag::ProducerExpiry => {
                let expired = retention::decode_expiry(&command.payload.to_bytes());
                self.producers.remove(index.0, &expired);
                self.view.transactions().remove(&expired);
            }
            EntryTag::Compactable => {
                let compactable = Compactable::decode(&command.payload.to_bytes());
                self.view.set_compactable(compactable.map(|it| it.up_to(self.view.high_watermark())));
            }
            EntryTag::Extended => {
                if let Err(error) = self.apply_extra(index, term, command) {
                    error!(group = %self.view.group, %index, %error, "skipping an unreadable entry");
                }
            }
            EntryTag::NoOp | EntryTag::Metadata | EntryTag::Membership => {
                error!(group = %self.view.group, %index, tag = ?command.tag, "skipping an entry of a type that partitions do not have");
            }
        }
        self.finish(index, term);
        applied
    }

    /// Applies an entry without content for the partition: the first one of a term, or a change of members.
    pub(crate) fn apply_bare(&mut self, index: Index, term: Term) {
        // As in Kafka, an epoch begins when its leader does, even before its first record.
        self.record_epoch(term, self.view.high_watermark());
        self.finish(index, term);
    }

    fn apply_extra(
        &mut self,
        index: Index,
        term: Term,
        command: &Command,
    ) -> Result<(), versioned::VersionedError> {
        let (view, bytes) = (&self.view, command.payload.to_bytes());
        match versioned::split(&bytes)? {
            (TIERED, segment) => {
                view.segments().add(versioned::decode_rest(segment)?, view.log_start());
                view.note_remote_change();
            }
            (ATTACHED, history) => {
                self.attach(versioned::decode_rest(history)?, term, command.next_offset().0 as i64);
            }
            _ => versioned::decode::<MirrorEntry>(&bytes)?.apply(
                &mut view.mirrored(),
                index,
                view.high_watermark(),
            ),
        }
        Ok(())
    }

    fn attach(&mut self, history: History, term: Term, end: i64) {
        let log_start = history.log_start.min(end).max(self.view.log_start());
        self.view.segments().attach(history.segments, log_start);
        self.view.segments().forget_below(log_start);
        // Consumers that know earlier epochs then continue where they are, at most at the end of the history.
        self.epochs = EpochCache::new();
        self.record_epoch(term, end);
        // The store has only decided transactions, and the producers have gone on since this log ended.
        let previous_end = self.view.high_watermark();
        if self.view.transactions().first_unstable().is_some() {
            *self.view.transactions() = Transactions::default().restored_at(end);
        }
        if previous_end > 0 {
            self.producers.note_loss(previous_end);
        }
        self.view.reset(log_start, end);
    }

    fn finish(&mut self, index: Index, term: Term) {
        self.applied = index;
        self.view.set_applied_index(index.0);
        while self.pending.front().is_some_and(|entry| entry.index <= index) {
            // If an entry of another term has taken this position, the proposed one is lost. Dropping it
            // tells the clients that another replica leads.
            if let Some(entry) =
                self.pending.pop_front().filter(|entry| entry.index == index && entry.term == term)
            {
                entry.respond();
            }
        }
        self.respond_log_starts(index, term);
        self.copying.respond(&self.view, (index, term));
    }

    fn apply_data(&mut self, index: Index, term: Term, command: &Command, now_ms: i64) -> usize {
        let (mut has_transactions, mut records, is_copy) = (false, 0, self.view.takes_copies());
        let batches: SmallVec<ProducerBatch, 4> = headers(command)
            .inspect(|header| records += u64::try_from(header.record_count).unwrap_or(0))
            // The producer ids of another cluster mean nothing here.
            .filter(|_| !is_copy)
            .inspect(|header| has_transactions |= header.is_transactional())
            .inspect(|header| {
                if header.record_count == 0 {
                    self.producers.note_loss(header.base_offset);
                }
            })
            .filter_map(|header| ProducerBatch::from_header(&header, header.base_offset))
            .collect();
        self.producers.commit(index.0, &batches, now_ms);
        let is_late = planted("stable-offset-late");
        if has_transactions && !is_late {
            self.apply_transactions(index, command, now_ms);
        }
        let base_offset = command.base_offset.0 as i64;
        self.record_epoch(term, base_offset);
        let tail = TailEntry {
            base_offset,
            next_offset: base_offset + i64::from(command.offset_count),
            payload: command.payload.clone(),
        };
        let bytes = tail.memory_bytes();
        self.view.commit(tail, records);
        if has_transactions && is_late {
            self.apply_transactions(index, command, now_ms);
        }
        bytes
    }

    fn apply_transactions(&self, index: Index, command: &Command, now_ms: i64) {
        let (mut transactions, mut markers) =
            (self.view.transactions(), slices::control_batches(&command.payload));
        for header in headers(command).filter(BatchHeader::is_transactional) {
            if !header.is_control() {
                transactions.commit_records(&header, command.base_offset.0 as i64, now_ms);
            } else if let Some(marker) = markers.next().as_ref().and_then(Marker::decode) {
                transactions.commit_marker(&marker, header.base_offset, now_ms);
            } else {
                error!(group = %self.view.group, %index, "cannot decode a marker: its transaction stays open");
            }
            transactions.forget_pending(header.producer_id, index.0);
        }
    }

    fn record_epoch(&mut self, term: Term, offset: i64) {
        if self.epochs.assign(self.numbering.epoch_of(term), offset) {
            self.view.set_epochs(self.epochs.clone());
        }
    }

    fn apply_log_start(&mut self, command: &Command) -> Option<i64> {
        self.raise_log_start(retention::decode_log_start(&command.payload.to_bytes())?)
    }

    /// Takes a committed log start. Returns the new one, if it has moved.
    pub(crate) fn raise_log_start(&mut self, requested: i64) -> Option<i64> {
        let log_start = requested.min(self.view.high_watermark());
        if log_start <= self.view.log_start() {
            return None;
        }
        self.epochs.truncate_from_start(log_start);
        self.view.set_epochs(self.epochs.clone());
        self.view.set_log_start(log_start);
        self.view.segments().forget_below(log_start);
        self.view.transactions().forget_below(log_start);
        Some(log_start)
    }
}

fn headers(command: &Command) -> impl Iterator<Item = BatchHeader> {
    slices::headers::<BATCH_HEADER_BYTES>(&command.payload)
        .filter_map(|bytes| BatchHeader::parse(&bytes).ok())
}
