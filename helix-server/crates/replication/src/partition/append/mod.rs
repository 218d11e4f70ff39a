//! The decision point of the write path: checks sequences and assigns offsets and the leader epoch, once,
//! before anything is replicated.
//!
//! No batch can fail after this step. A bad batch gets its own error and does not affect the others.

pub(crate) mod batcher;
pub mod log_start_request;
pub mod request;

use std::sync::Arc;

use bytes::Bytes;
use helix_kafka::batch::reference::DownloadedPart;
use helix_kafka::batch::{BatchHeader, Marker, ValidBatch};
use helix_platform::entry::{Command, EntryTag};
use helix_raft::{Index, Term, planted};
use helix_wal::Offset;
use smallvec::SmallVec;
use tokio::time::Instant;

use super::producers::{
    Decision, Origin, ProducerBatch, SentBatch, SequenceClaim, SequenceError, reject_gap,
};
use super::reader::slices;
use super::transactions::{MarkerDecision, Permission};
use super::{Partition, PendingEntry};
use crate::partition::append::request::{Acks, AppendError, AppendReply, AppendRequest, Appended, Role};
use crate::partition::view::PendingBytes;

/// The reply for a batch whose entry has been proposed.
#[derive(Debug)]
pub(crate) struct PendingReply {
    reply: AppendReply,
    acks: Acks,
    appended: Appended,
    _pending: PendingBytes,
}

/// An entry that is ready to be proposed, and the replies that wait for it.
#[derive(Debug)]
pub(crate) struct Prepared {
    /// The entry's content.
    pub(crate) command: Command,
    waiting: Vec<PendingReply>,
    /// The number of produce batches in the entry.
    pub(crate) batches: usize,
    /// The parts of the payload that followers have already.
    pub(crate) downloaded: Vec<DownloadedPart>,
}

/// An entry under construction.
struct EntryBuilder {
    index: Index,
    leader_epoch: i32,
    base_offset: i64,
    next_offset: i64,
    max_timestamp_ms: i64,
    chunks: SmallVec<Bytes, 4>,
    payload_bytes: usize,
    downloaded: Vec<DownloadedPart>,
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
    pub(crate) fn prepare(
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
            chunks: SmallVec::with_capacity(requests.len() * 2),
            payload_bytes: 0,
            downloaded: Vec::new(),
            hasher: crc32fast::Hasher::new(),
            waiting: Vec::with_capacity(requests.len()),
            batches: 0,
        };
        for request in requests {
            match self.refusal(&request) {
                Some(error) => self.refuse(request, error, now),
                None if self.is_late(&request, now) => self.refuse(request, AppendError::NotLeader, now),
                None => self.decide(request, &mut entry, now),
            }
        }
        (entry.batches > 0).then(|| entry.finish())
    }

    /// Registers the replies of a prepared entry that has been proposed.
    pub(crate) fn proposed(&mut self, index: Index, term: Term, waiting: Vec<PendingReply>) {
        self.pending.push_back(PendingEntry { index, term, waiting });
    }

    /// Fails all gathered batches with an error; none has been appended.
    pub(crate) fn refuse_gathered(&mut self, error: &AppendError, now: Instant) {
        for request in self.batcher.drain() {
            self.refuse(request, error.clone(), now);
        }
    }

    /// The same for all but those that end transactions.
    pub(crate) fn refuse_uncritical(&mut self, error: &AppendError, now: Instant) {
        let size_of = |request: &AppendRequest| request.batch.total_bytes();
        for request in self.batcher.take_if(|request| !request.role.is_critical(), size_of) {
            self.refuse(request, error.clone(), now);
        }
    }

    /// Refuses a batch that its producer will send again.
    fn refuse(&self, request: AppendRequest, error: AppendError, now: Instant) {
        if let Some(batch) = SentBatch::of(request.batch.header()).filter(|_| leader_decides(&request.reply))
        {
            self.view.refusals().note(batch, request.reply.arrival(), now);
        }
        request.reply.send(Err(error));
    }

    /// As in Kafka, only `acks=all` requires a minimum of in-sync replicas.
    fn refusal(&self, request: &AppendRequest) -> Option<AppendError> {
        if self.serving.is_none() {
            return Some(AppendError::NotLeader);
        }
        if request.acks != Acks::All || request.role.is_critical() {
            return None;
        }
        let (in_sync, required) = (self.view.in_sync(), self.view.min_in_sync());
        (in_sync < required).then_some(AppendError::NotEnoughReplicas { in_sync, required })
    }

    /// Whether a steered producer may have given a batch up, and written later ones, or must first repeat an
    /// earlier one.
    fn is_late(&mut self, request: &AppendRequest, now: Instant) -> bool {
        let transit = request.reply.transit().filter(|_| !planted("forwarded-at-any-age"));
        let Some(transit) = transit else { return false };
        // Sequences keep the order of other batches. With `acks=0`, a refusal would lose the batch.
        let may_overtake = !request.batch.header().has_producer_id() && request.acks != Acks::None;
        transit.call.is_some_and(|it| it.expires <= now)
            || request.reply.link().is_some_and(|link| self.producers.routes.has_gap(transit.route, link))
            || (may_overtake && self.producers.routes.is_overtaken(transit, now))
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
        match request.role {
            Role::Marker(marker) => self.decide_marker(request, marker, entry),
            _ if header.has_producer_id() => self.decide_of_producer(request, &header, entry, now),
            _ => {
                if let Some((transit, link)) = request.reply.transit().zip(request.reply.link()) {
                    self.producers.routes.note_appended(transit.route, link);
                }
                self.append(request, &header, entry);
            }
        }
    }

    fn decide_of_producer(
        &mut self,
        request: AppendRequest,
        header: &BatchHeader,
        entry: &mut EntryBuilder,
        now: Instant,
    ) {
        let permission = match request.role {
            Role::Permitted(permission) if permission.producer == header.producer() => Some(permission),
            _ => None,
        };
        match self.check_sequence(header, permission, &request.reply, now) {
            Decision::Append => {
                let checked = self.view.transactions().check(header, permission);
                match checked {
                    Ok(()) => {
                        if let Some(permission) = permission.filter(|_| header.is_transactional()) {
                            self.view.transactions().permit(permission);
                        }
                        self.append_of_producer(request, header, entry);
                    }
                    Err(refusal) => self.refuse(request, refusal.into(), now),
                }
            }
            Decision::DuplicateCommitted { base_offset, timestamp_ms } => {
                request.reply.send(Ok(self.appended(header, base_offset, timestamp_ms)));
            }
            Decision::DuplicatePending { index, base_offset, timestamp_ms } => {
                let appended = self.appended(header, base_offset, timestamp_ms);
                self.respond_with_entry(index, pending_reply(request, appended), entry);
            }
            Decision::Reject(error @ SequenceError::AfterRejection) => {
                self.refuse(request, AppendError::Sequence(error), now);
            }
            Decision::Reject(error) => request.reply.send(Err(AppendError::Sequence(error))),
        }
    }

    fn check_sequence(
        &self,
        header: &BatchHeader,
        permission: Option<Permission>,
        reply: &AppendReply,
        now: Instant,
    ) -> Decision {
        let transactions = self.view.transactions();
        if transactions.is_fenced(header.producer()) {
            return Decision::Reject(SequenceError::InvalidProducerEpoch);
        }
        let Some(batch) = SentBatch::of(header) else { return Decision::Append };
        let claim = SequenceClaim {
            producer_id: header.producer_id,
            epoch: header.producer_epoch,
            first_sequence: header.base_sequence,
            record_count: header.record_count,
            after_rejection: self.may_have_overtaken(&batch, reply, now),
        };
        // Other unknown producers may begin anywhere. These would commit without their first batch.
        let starts_at_zero = permission
            .is_some_and(|it| it.starts_at_zero || transactions.is_known_from_start(it.producer.id));
        if starts_at_zero && claim.first_sequence != 0 && !self.producers.has_batches(claim.producer_id) {
            return reject_gap(&claim);
        }
        self.producers.decide(&claim)
    }

    /// Whether the producer may still have to send a batch that belongs before this one.
    fn may_have_overtaken(&self, batch: &SentBatch, reply: &AppendReply, now: Instant) -> bool {
        match reply.origin() {
            Origin::Steered { is_repeat } if !leader_decides(reply) => {
                batch.first_sequence != 0 && !is_repeat && !planted("forwarded-begins-anywhere")
            }
            _ => self.view.refusals().blocks(batch, reply.arrival(), now),
        }
    }

    fn append_of_producer(&mut self, request: AppendRequest, header: &BatchHeader, entry: &mut EntryBuilder) {
        if let Some(batch) = ProducerBatch::from_header(header, entry.next_offset) {
            self.view.refusals().note_appended(&batch);
            self.producers.append_pending(entry.index.0, batch);
        }
        if header.is_transactional() {
            let (offset, entry_offset) = (entry.next_offset, entry.base_offset);
            self.view.transactions().append_records(entry.index.0, header.producer(), offset, entry_offset);
        }
        self.append(request, header, entry);
    }

    fn decide_marker(&mut self, request: AppendRequest, marker: Marker, entry: &mut EntryBuilder) {
        let header = *request.batch.header();
        let decision = self.view.transactions().append_marker(entry.index.0, marker, entry.next_offset);
        let skipped = self.appended(&header, -1, -1);
        match decision {
            MarkerDecision::Append(marker) => {
                let batch = marker.batch(header.max_timestamp_ms);
                self.append(AppendRequest { batch, ..request }, &header, entry);
            }
            MarkerDecision::Skip(Some(index)) => {
                self.respond_with_entry(index, pending_reply(request, skipped), entry);
            }
            MarkerDecision::Skip(None) => request.reply.send(Ok(skipped)),
        }
    }

    /// Responds once the entry at `index` is committed.
    fn respond_with_entry(&mut self, index: u64, reply: PendingReply, entry: &mut EntryBuilder) {
        if index == entry.index.0 {
            entry.waiting.push(reply);
        } else if let Some(pending) = self.pending.iter_mut().find(|p| p.index.0 == index) {
            pending.waiting.push(reply);
        }
        // Otherwise the entry belongs to another leadership. Dropping the reply says so.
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

/// Whether this node has seen all earlier batches of the producer's connection, so that its refusals count.
fn leader_decides(reply: &AppendReply) -> bool {
    reply.origin() == Origin::Direct || planted("leader-counts-repeats")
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
        if let Some(records) = batch.downloaded() {
            let position = self.payload_bytes + chunks[0].len();
            self.downloaded.push(DownloadedPart { position, records: Arc::clone(records) });
        }
        self.payload_bytes += batch.total_bytes();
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
            payload: slices::gather_payload(&self.chunks, self.hasher.finalize()),
        };
        Prepared { command, waiting: self.waiting, batches: self.batches, downloaded: self.downloaded }
    }
}

impl Prepared {
    /// Separates the entry from the replies that wait for it.
    pub(crate) fn into_parts(self) -> (Command, Vec<PendingReply>) {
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

    pub(super) fn needs_commit(&self) -> bool {
        self.waiting.iter().all(|it| it.acks == Acks::All)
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
