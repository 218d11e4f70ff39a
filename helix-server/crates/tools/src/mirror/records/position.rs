//! Decides on the next copy for one partition. Pure.

use helix_kafka::batch::codec::FetchedBatch;
use helix_kafka::batch::settle::{self, MAX_SPAN};
use helix_kafka::batch::thin::empty_at;
use helix_kafka::batch::{BatchError, BatchHeader};
use helix_platform::ops::reports::mirror_fields::{CopyHeader, MAX_OFFSET, MirrorReport, Note};
use helix_platform::versioned;
use kafka_protocol::messages::fetch_response::PartitionData;
use uuid::Uuid;

use super::marks::Marks;
use crate::client::records::consumer::each_batch;
use crate::mirror::topics::facts::{Facts, LastBatch, Stored, Trouble};
use crate::mirror::topics::settings::Rules;

/// An idle mirror stores its mark this often in `delete.retention.ms`, unless that is very short.
const MARKS_PER_RETENTION: i64 = 10;
const MIN_MARK_INTERVAL_MS: i64 = 5_000;

/// A mirror whose history has been compared with that of its source.
pub(crate) struct Position {
    pub(crate) stored: Stored,
    source_id: Uuid,
    pub(super) source_start: i64,
    /// The mirror keeps its records from this offset on, whatever the source has deleted.
    pub(super) max_start: i64,
    /// The last stable offset and the high watermark, once a fetch has succeeded.
    pub(super) source_ends: Option<(i64, i64)>,
    /// Checked batches that continue the mirror.
    batches: Vec<FetchedBatch>,
    pub(crate) trouble: Option<Trouble>,
    /// The source has yet to show this batch again.
    pub(crate) unconfirmed: Option<LastBatch>,
    /// The last fetch began after the end of the mirror.
    has_skipped: bool,
    /// The next copy takes no records if it moves the log start: only so does a full disk get room again.
    pub(super) frees_first: bool,
}

/// A copy, and the mirror after it.
pub(crate) struct Step {
    pub(crate) header: CopyHeader,
    pub(crate) batches: Vec<u8>,
    pub(crate) after: Stored,
}

impl Position {
    pub(crate) fn new(
        stored: Stored,
        source_id: Uuid,
        source_start: i64,
        epoch_end: Option<(i32, i64)>,
    ) -> Self {
        let trouble = stored.divergence(epoch_end);
        Self {
            stored,
            source_id,
            source_start,
            max_start: i64::MAX,
            source_ends: None,
            batches: Vec::new(),
            trouble,
            unconfirmed: None,
            has_skipped: false,
            frees_first: false,
        }
    }

    /// The next fetch begins with the last batch, if the source still has that.
    pub(crate) fn confirm(&mut self) {
        self.unconfirmed =
            self.stored.facts.last_batch.filter(|it| it.end == self.end() && it.end > self.source_start);
    }

    /// Whether the source has later records, but has not sent any.
    pub(super) fn is_starved(&self) -> bool {
        self.batches.is_empty()
            && self.source_ends.is_some_and(|(end, _)| end > self.end().max(self.source_start))
    }

    pub(super) fn is_truncated(&self) -> bool {
        self.trouble.as_ref().is_some_and(|it| it.is_final)
    }

    /// Whether the records before a gap may not go yet.
    pub(super) fn waits_at_gap(&self) -> bool {
        self.max_start < self.end() && self.stored.gap(self.source_start).is_some()
    }

    /// The next fetch gets them again.
    pub(super) fn drop_batches(&mut self) {
        self.batches.clear();
    }

    pub(crate) const fn end(&self) -> i64 {
        self.stored.report.end
    }

    pub(crate) fn fetch_offset(&self) -> Option<i64> {
        self.trouble
            .is_none()
            .then(|| (self.end() - i64::from(self.unconfirmed.is_some())).max(self.source_start))
    }

    /// Whether the next copy needs no records of the source.
    pub(super) fn is_filling(&self) -> bool {
        self.source_start.min(MAX_OFFSET) > self.end()
            && self.source_ends.is_some_and(|(_, end)| end == self.source_start)
    }

    /// Takes the batches up to the first bad one, and fails if that comes first. A response may end inside a
    /// batch, unless it `is_first`.
    pub(crate) fn take(&mut self, data: PartitionData, is_first: bool) -> Result<(), String> {
        let (start, ends) = (data.log_start_offset, (data.last_stable_offset, data.high_watermark));
        let has_bytes = data.records.as_ref().is_some_and(|records| !records.is_empty());
        self.batches.clear();
        self.has_skipped = self.source_start > self.end();
        let mut batches = each_batch(data).peekable();
        let last = self.unconfirmed.take_if(|_| batches.peek().is_some());
        let repeated = batches
            .next_if(|it| last.is_some() && it.as_ref().is_ok_and(|it| it.header.base_offset < self.end()));
        if let (Some(last), Some(Ok(batch))) = (last, &repeated)
            && !last.may_be(&batch.header)
            && settle::check(&batch.header, &batch.bytes).is_ok()
        {
            self.trouble = Some(Trouble::truncated(last.end));
            return Ok(());
        }
        let taken = batches.try_for_each(|batch| self.push(batch.map_err(describe)?, ends.0));
        if self.batches.is_empty() {
            let taken = taken.and(if has_bytes && is_first && repeated.is_none() {
                Err("its length or offset is wrong".to_owned())
            } else {
                Ok(())
            });
            taken.map_err(|reason| {
                format!("the source's batch at offset {} can't be copied: {reason}", self.end().max(start))
            })?;
        }
        (self.source_start, self.source_ends) = (self.source_start.max(start.min(ends.1)), Some(ends));
        Ok(())
    }

    /// No checksum covers the offset of a batch, so its neighbours and the source's end must confirm it.
    fn push(&mut self, batch: FetchedBatch, stable_end: i64) -> Result<(), String> {
        settle::check(&batch.header, &batch.bytes).map_err(describe)?;
        let from = self.batches.last().map_or(self.end(), |last| last.header.next_offset());
        if batch.header.base_offset < from {
            let before = self.batches.iter().nth_back(1).map_or(self.end(), |it| it.header.next_offset());
            self.batches.pop_if(|last| last.header.base_offset > before);
            return Err("its offsets overlap those of another".to_owned());
        }
        if batch.header.next_offset() > stable_end.min(MAX_OFFSET) {
            return Err("its offsets are too high".to_owned());
        }
        self.batches.push(batch);
        Ok(())
    }

    /// `None` if the mirror needs no change.
    pub(crate) fn step(&mut self, rules: &Rules, marks: &Marks, now_ms: i64) -> Option<Step> {
        // Only a fetch names the topic's id. Until then, the start may be that of a new topic of the same name.
        if self.source_ends.is_none() && self.trouble.is_none() {
            return None;
        }
        let fetched = std::mem::take(&mut self.batches);
        let continues =
            !self.has_skipped && fetched.first().is_some_and(|first| first.header.base_offset == self.end());
        let gap = self.stored.gap(self.source_start).filter(|_| !continues);
        self.trouble = self.trouble.take().or_else(|| gap.clone().filter(|_| !rules.accepts_gaps));
        let before = &self.stored.report;
        let mut facts =
            Facts { source_id: self.source_id, trouble: self.trouble.clone(), ..self.stored.facts.clone() };

        let frees = std::mem::take(&mut self.frees_first)
            && (before.log_start + 1..=before.end).contains(&self.source_start);
        // Records before a gap go in a copy of their own, so that none outlives a skipped tombstone.
        let (batches, end) = match self.trouble.is_some() || gap.is_some() || frees {
            true => (Vec::new(), before.end),
            false => self.records(
                &fetched,
                &mut facts,
                rules.may_have_missed(marks.reached_ms.max(self.stored.facts.mark_ms), now_ms),
            ),
        };
        let is_lost = self.source_start > end && self.stored.has_records() && gap.is_none();
        let log_start = if self.trouble.is_some() || is_lost {
            before.log_start
        } else {
            let max_start = if self.stored.has_records() { self.max_start.min(end) } else { end };
            self.source_start.min(max_start).max(before.log_start)
        };
        let stored_end = before.note.as_ref().map_or(0, |note| note.compactable_end);
        let compactable_end = Some(marks.compactable_end)
            .filter(|it| (stored_end..=before.end).contains(it))
            .unwrap_or(stored_end);
        let is_mark_due = |kept_ms: i64| {
            marks.reached_ms.saturating_sub(facts.mark_ms)
                > MIN_MARK_INTERVAL_MS.max(kept_ms / MARKS_PER_RETENTION)
        };
        if end > before.end && !self.stored.has_records() {
            facts.mark_ms = now_ms;
        } else if compactable_end > stored_end || rules.delete_retention_ms.is_some_and(is_mark_due) {
            facts.mark_ms = facts.mark_ms.max(marks.reached_ms);
        }
        if (end, log_start, compactable_end, &facts)
            == (before.end, before.log_start, stored_end, &self.stored.facts)
        {
            return None;
        }
        let note = Note { compactable_end, facts: versioned::encode(&facts) };
        let report = MirrorReport { log_start, end, note: Some(note.clone()), is_writable: false };
        let header =
            CopyHeader { expected_end: before.end, expected_note: before.note.clone(), note, log_start };
        Some(Step { header, batches, after: Stored { report, facts } })
    }

    /// The batches of the next copy, and its end. Notes what they mean in `facts`.
    fn records(&self, fetched: &[FetchedBatch], facts: &mut Facts, may_have_missed: bool) -> (Vec<u8>, i64) {
        let (from, limit) = (self.end(), self.end().saturating_add(MAX_SPAN).min(MAX_OFFSET));
        let taken = &fetched[..fetched.partition_point(|it| it.header.next_offset() <= limit)];
        // Only a later batch or log start proves a gap, never an empty response.
        let gap_end = fetched
            .first()
            .map(|first| first.header.base_offset)
            .or(self.is_filling().then_some(self.source_start));
        let (batches, end, epoch) = match (taken.last(), gap_end.map(|end| end.min(limit))) {
            (Some(FetchedBatch { header, .. }), _) => {
                (settle::settle(taken), header.next_offset(), Some(header.leader_epoch).filter(|it| *it >= 0))
            }
            (None, Some(end)) if end > from => (empty_at(end - 1, -1).to_vec(), end, None),
            (None, _) => return (Vec::new(), from),
        };
        if facts.epochs[1] != epoch || facts.epoch_offset > from {
            (facts.epochs, facts.epoch_offset) = ([self.stored.epoch(), epoch], from);
        }
        facts.last_batch = taken.last().and_then(|it| LastBatch::of(&it.header));
        let records: i64 = taken.iter().map(|it| i64::from(it.header.record_count)).sum();
        if !self.stored.has_records() {
            facts.empty_end = if taken.is_empty() { end } else { from };
        } else if may_have_missed && records < end - from {
            facts.doubt_end = end;
        }
        (batches, end)
    }
}

/// Whether these records begin with a whole batch.
pub(crate) fn has_whole_batch(data: &PartitionData) -> bool {
    let records = data.records.as_deref().unwrap_or_default();
    BatchHeader::parse(records).is_ok_and(|header| header.total_bytes() <= records.len())
}

fn describe(error: BatchError) -> String {
    match error {
        BatchError::Magic { magic: 0 | 1 } => {
            "it has a format from before Kafka 0.11; raise message.format.version there, and wait until those records expire".to_owned()
        }
        error => error.to_string(),
    }
}
