//! The decision point of the write path: checks sequences and assigns offsets and the leader epoch, once,
//! before anything is replicated.
//!
//! No batch can fail after this step. A bad batch gets its own error and does not affect the others.

use bytes::Bytes;
use helix_raft::{Index, Term, planted};
use helix_wal::{Offset, Payload};
use tokio::time::Instant;

use super::producers::{Decision, ProducerBatch, SentBatch, SequenceClaim, SequenceError};
use super::{Partition, PendingEntry, slices};
use crate::entry::{Command, EntryTag};
use crate::partition::append_request::{Acks, AppendError, AppendReply, AppendRequest, Appended};
use crate::partition::batch::{BatchHeader, ValidBatch};
use crate::partition::view::PendingBytes;

/// The reply for a batch whose entry has been proposed.
#[derive(Debug)]
pub struct PendingReply {
    reply: AppendReply,
    acks: Acks,
    appended: Appended,
    _pending: PendingBytes,
}

/// An entry that is ready to be proposed, and the replies that wait for it.
#[derive(Debug)]
pub struct Prepared {
    /// The entry's content.
    pub command: Command,
    waiting: Vec<PendingReply>,
    /// The number of produce batches in the entry.
    pub batches: usize,
}

/// An entry under construction.
struct EntryBuilder {
    index: Index,
    leader_epoch: i32,
    base_offset: i64,
    next_offset: i64,
    max_timestamp_ms: i64,
    chunks: Vec<Bytes>,
    hasher: crc32fast::Hasher,
    waiting: Vec<PendingReply>,
    batches: usize,
}

impl Partition {
    /// Makes one entry of the gathered batches, to be proposed at `index` in `term` with its first record at
    /// `next_offset`. Returns `None` if no batch is to be appended. Every request that is not in the entry
    /// has got its response or waits for an earlier entry.
    ///
    /// The caller must propose the entry at exactly this position and then call [`Self::proposed`].
    pub fn prepare(
        &mut self,
        index: Index,
        term: Term,
        next_offset: Offset,
        now: Instant,
    ) -> Option<Prepared> {
        let requests = self.batcher.take(|request| request.batch.total_bytes(), now);
        let mut entry = EntryBuilder {
            index,
            leader_epoch: self.numbering.epoch_of(term),
            base_offset: next_offset.0 as i64,
            next_offset: next_offset.0 as i64,
            max_timestamp_ms: -1,
            chunks: Vec::with_capacity(requests.len() * 2),
            hasher: crc32fast::Hasher::new(),
            waiting: Vec::with_capacity(requests.len()),
            batches: 0,
        };
        for request in requests {
            match self.refusal(request.acks) {
                Some(error) => self.refuse(request, error, now),
                None => self.decide(request, &mut entry, now),
            }
        }
        (entry.batches > 0).then(|| entry.finish())
    }

    /// Registers the replies of a prepared entry that has been proposed.
    pub fn proposed(&mut self, index: Index, term: Term, waiting: Vec<PendingReply>) {
        self.pending.push_back(PendingEntry { index, term, waiting });
    }

    /// Fails all gathered batches with an error; none has been appended.
    pub fn refuse_gathered(&mut self, error: &AppendError, now: Instant) {
        for request in self.batcher.drain() {
            self.refuse(request, error.clone(), now);
        }
    }

    /// Refuses a batch that its producer will send again.
    fn refuse(&self, request: AppendRequest, error: AppendError, now: Instant) {
        if let Some(batch) = SentBatch::of(request.batch.header()) {
            self.view.refusals().note(batch, now);
        }
        request.reply.send(Err(error));
    }

    /// As in Kafka, only `acks=all` requires a minimum of in-sync replicas.
    fn refusal(&self, acks: Acks) -> Option<AppendError> {
        if self.serving.is_none() {
            return Some(AppendError::NotLeader);
        }
        if acks != Acks::All {
            return None;
        }
        let (in_sync, required) = (self.view.in_sync(), self.view.config().min_insync_replicas);
        (in_sync < required).then_some(AppendError::NotEnoughReplicas { in_sync, required })
    }

    fn decide(&mut self, request: AppendRequest, entry: &mut EntryBuilder, now: Instant) {
        let header = *request.batch.header();
        if request.leader_epoch.is_some_and(|epoch| epoch != entry.leader_epoch) {
            request.reply.send(Err(AppendError::NotLeader));
            return;
        }
        if !entry.has_room_for(&header) {
            // Only batches that claim absurd numbers of records can exceed the offset count. The producer can
            // send this one again.
            self.refuse(request, AppendError::Overloaded, now);
            return;
        }
        let Some(batch) = SentBatch::of(&header) else {
            self.append(request, &header, entry);
            return;
        };
        let claim = SequenceClaim {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            first_sequence: header.base_sequence,
            record_count: header.record_count,
            after_rejection: self.view.refusals().blocks(&batch, now),
        };
        match self.producers.decide(&claim) {
            Decision::Append => {
                self.view.refusals().clear(batch.producer_id);
                if let Some(batch) = ProducerBatch::from_header(&header, entry.next_offset) {
                    self.producers.append_pending(entry.index.0, batch);
                }
                self.append(request, &header, entry);
            }
            Decision::DuplicateCommitted { base_offset, timestamp_ms } => {
                request.reply.send(Ok(self.appended(&header, base_offset, timestamp_ms)));
            }
            Decision::DuplicatePending { index, base_offset, timestamp_ms } => {
                let appended = self.appended(&header, base_offset, timestamp_ms);
                let reply = pending_reply(request, appended);
                if index == entry.index.0 {
                    entry.waiting.push(reply);
                } else if let Some(pending) = self.pending.iter_mut().find(|p| p.index.0 == index) {
                    pending.waiting.push(reply);
                }
                // Otherwise the entry belongs to another leadership. Dropping the reply says so.
            }
            Decision::Reject(error @ SequenceError::AfterRejection) => {
                self.refuse(request, AppendError::Sequence(error), now);
            }
            Decision::Reject(error) => request.reply.send(Err(AppendError::Sequence(error))),
        }
    }

    fn append(&self, request: AppendRequest, header: &BatchHeader, entry: &mut EntryBuilder) {
        let appended = self.appended(header, entry.next_offset, header.max_timestamp_ms);
        entry.push(&request.batch);
        entry.waiting.push(pending_reply(request, appended));
    }

    fn appended(&self, header: &BatchHeader, base_offset: i64, timestamp_ms: i64) -> Appended {
        Appended {
            base_offset,
            log_append_time_ms: if header.has_log_append_time() { timestamp_ms } else { -1 },
            log_start_offset: self.view.log_start(),
        }
    }
}

fn pending_reply(request: AppendRequest, appended: Appended) -> PendingReply {
    PendingReply { reply: request.reply, acks: request.acks, appended, _pending: request.pending }
}

impl EntryBuilder {
    /// Whether the entry's offset count can still include this batch.
    fn has_room_for(&self, header: &BatchHeader) -> bool {
        let next_offset = self.next_offset + i64::from(header.last_offset_delta) + 1;
        u32::try_from(next_offset - self.base_offset).is_ok()
    }

    fn push(&mut self, batch: &ValidBatch) {
        let header = batch.header();
        let epoch = if planted("epoch-not-patched") { -1 } else { self.leader_epoch };
        let chunks = batch.chunks(self.next_offset, epoch);
        batch.hash(&chunks, &mut self.hasher);
        self.chunks.extend(chunks);
        self.next_offset += i64::from(header.last_offset_delta) + 1;
        self.max_timestamp_ms = self.max_timestamp_ms.max(header.max_timestamp_ms);
        self.batches += 1;
    }

    fn finish(self) -> Prepared {
        let command = Command {
            tag: EntryTag::Data,
            base_offset: Offset(self.base_offset as u64),
            offset_count: (self.next_offset - self.base_offset) as u32,
            max_timestamp_ms: self.max_timestamp_ms,
            payload: Payload::from_parts_verified(slices::gather(&self.chunks), self.hasher.finalize()),
        };
        Prepared { command, waiting: self.waiting, batches: self.batches }
    }
}

impl Prepared {
    /// Separates the entry from the replies that wait for it.
    pub fn into_parts(self) -> (Command, Vec<PendingReply>) {
        (self.command, self.waiting)
    }
}

impl PendingEntry {
    /// Responds to all remaining requests: the entry is committed.
    pub(super) fn respond(self) {
        for waiting in self.waiting {
            waiting.reply.send(Ok(waiting.appended));
        }
    }

    /// Responds to requests with `acks` of 0 or 1: the leader has stored the entry.
    pub(super) fn respond_acks_one(&mut self) {
        for waiting in self.waiting.extract_if(.., |waiting| waiting.acks != Acks::All) {
            waiting.reply.send(Ok(waiting.appended));
        }
    }
}

#[cfg(test)]
mod tests;
