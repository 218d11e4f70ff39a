//! The first half of a pass: finds the records that survive. It writes nothing but temporary files.
//!
//! Sorting all records by the hash of their key brings the newest of each key to light; sorting those by offset
//! gives the order in which the second half meets them.

use std::ops::Range;

use helix_kafka::batch::thin::{KeyedRecord, for_each_key};
use helix_kafka::batch::{Allowance, BatchError, BatchHeader, Effort};
use helix_raft::planted;
use helix_wal::{ImportError, Wal};
use siphasher::sip128::{Hasher128, SipHasher13};

use super::due::PassPlan;
use super::error::CompactionError;
use super::parts::{CompactionParts, STEP_UNPACKED_BYTES, Steps};
use super::sorter::{Sorted, Sorter};
use crate::partition::compaction::status::KeptBatch;
use crate::partition::reader::records::{self, Wanted};
use crate::partition::reader::{aborted, slices};

/// A record takes three numbers among the keys, and one among the survivors.
const RECORD_BYTES: usize = 4 * size_of::<u64>();
/// A batch with more records is read twice, so that they need not wait in memory for its end.
const MAX_WAITING_RECORDS: i32 = 16 << 10;

/// How many records a cleaned segment has, and how many of them survive.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Count {
    pub(super) records: u64,
    pub(super) survivors: u64,
}

/// The records that survive a pass.
pub(super) struct Survivors {
    /// Each offset, doubled. A batch that can't be read has only its last offset, plus 1.
    pub(super) offsets: Sorted<1>,
    /// The first of the batches that stay whole.
    pub(super) kept: Option<KeptBatch>,
    /// For each segment of the clean section, and then for the log.
    pub(super) counts: Vec<Count>,
    pub(super) first_tombstone: Option<i64>,
    /// The offset after the last tombstone that goes; 0 if none does.
    pub(super) gone: i64,
    /// The size of the batches that the pass takes from the log.
    pub(super) log_bytes: u64,
    pub(super) keyless_records: u64,
}

/// A selection in progress.
pub(super) struct Selection {
    wal: Wal,
    plan: PassPlan,
    step_bytes: usize,
    /// 128 bits with a secret key, so that neither chance nor a client makes two keys collide.
    hasher: SipHasher13,
    /// The keys are divided by their hash. This reading of the partition takes the first of these shares.
    shares: Range<u64>,
    /// The next offset to read.
    position: i64,
    /// The hash of each key, then its offset, doubled, plus 1 for a tombstone.
    keys: Sorter<3>,
    newest: Option<Sorted<3>>,
    survivors: Sorter<1>,
    kept: Option<KeptBatch>,
    counts: Vec<Count>,
    first_tombstone: Option<i64>,
    gone: i64,
    read_bytes: u64,
    log_bytes: u64,
    keyless_records: u64,
}

impl Selection {
    pub(super) fn new(parts: &CompactionParts, plan: PassPlan, shares: u64) -> Self {
        let capacity = (parts.config.get().memory().key_bytes / parts.max_passes() / RECORD_BYTES)
            .min((plan.end - plan.start) as usize);
        let mut counts = vec![Count::default(); plan.section.segments.len() + 1];
        counts[plan.section.segment_at(plan.start)].records = plan.purges.into();
        Self {
            wal: parts.wal(&plan.view).clone(),
            step_bytes: parts.sizes.step_bytes(),
            hasher: SipHasher13::new_with_keys(parts.env.random_u64(), parts.env.random_u64()),
            shares: 0..shares,
            position: plan.start,
            keys: Sorter::new(parts.wal(&plan.view), capacity).sparing(),
            newest: None,
            kept: None,
            survivors: Sorter::new(parts.wal(&plan.view), capacity),
            counts,
            first_tombstone: None,
            gone: 0,
            read_bytes: 0,
            log_bytes: 0,
            keyless_records: 0,
            plan,
        }
    }

    fn read_keys(&mut self) -> Result<(), CompactionError> {
        let PassPlan { view, section, end, .. } = &self.plan;
        let wanted =
            Wanted { group: view.group, offset: self.position, end: *end, max_bytes: self.step_bytes };
        let (entries, next) =
            records::scan(&self.wal, view, section, wanted)?.ok_or(CompactionError::Overtaken)?;
        let segment = section.segment_at(self.position);
        let is_log = segment == section.segments.len();
        let allowance = Allowance::new(Effort::Full);
        for batch in entries.iter().flat_map(|entry| slices::batches(&entry.payload)) {
            let header = BatchHeader::parse(&batch)?;
            if header.next_offset() <= self.position {
                continue;
            }
            if allowance.spent_bytes() > STEP_UNPACKED_BYTES {
                self.position = header.base_offset;
                return Ok(());
            }
            self.read_bytes += batch.len() as u64;
            self.log_bytes += if is_log && self.is_first_share() { batch.len() as u64 } else { 0 };
            self.note_batch(segment, &header, &batch, &allowance)?;
        }
        self.position = next;
        Ok(())
    }

    fn note_batch(
        &mut self,
        segment: usize,
        header: &BatchHeader,
        batch: &[u8],
        allowance: &Allowance,
    ) -> Result<(), CompactionError> {
        if header.is_control() && !self.is_first_share() {
            return Ok(());
        }
        if header.is_control() {
            self.counts[segment].records += 1;
            return if self.is_last(header.base_offset) {
                self.judge(header.base_offset, false)
            } else {
                Ok(())
            };
        }
        let is_aborted =
            aborted::is_aborted(&self.wal, &self.plan.view, header)?.ok_or(CompactionError::Overtaken)?;
        if is_aborted {
            return Ok(());
        }
        // Consumers may get no record of a malformed batch, so none of them replaces an older value.
        let (hasher, may_wait, mut waiting) =
            (self.hasher, header.record_count <= MAX_WAITING_RECORDS, Vec::new());
        let checked = for_each_key(batch, allowance, &hasher, |record| {
            waiting.extend(may_wait.then_some(record));
            Ok::<(), BatchError>(())
        });
        match checked {
            Ok(()) if may_wait => waiting.iter().try_for_each(|record| self.note(segment, record)),
            Ok(()) => for_each_key(batch, allowance, &hasher, |record| self.note(segment, &record)),
            Err(_) if !self.is_first_share() => Ok(()),
            Err(error) => self.keep_whole(segment, KeptBatch::new(header, &error)),
        }
    }

    fn keep_whole(&mut self, segment: usize, batch: KeptBatch) -> Result<(), CompactionError> {
        self.counts[segment].records += 1;
        self.counts[segment].survivors += 1;
        self.survivors.push([(batch.offsets.end - 1) as u64 * 2 + 1])?;
        if !planted("kept-batch-revives") {
            self.plan.expired_end = self.plan.expired_end.min(batch.offsets.start);
        }
        self.kept.get_or_insert(batch);
        Ok(())
    }

    fn note(&mut self, segment: usize, record: &KeyedRecord<SipHasher13>) -> Result<(), CompactionError> {
        if record.offset < self.plan.start {
            return Ok(());
        }
        self.counts[segment].records += u64::from(self.is_first_share());
        match record.key.map(|key| key.finish128().as_u64()) {
            Some((_, low)) if low % self.shares.end != self.shares.start => Ok(()),
            Some((high, low)) => self
                .keys
                .push([high, low, record.offset as u64 * 2 + u64::from(record.is_tombstone)])
                .map_err(of_keys),
            None if !self.is_first_share() => Ok(()),
            None if self.is_last(record.offset) => self.judge(record.offset, false),
            // As in Kafka. It is from before the topic was compacted.
            None => {
                self.keyless_records += 1;
                Ok(())
            }
        }
    }

    /// The first share also has everything without a key.
    const fn is_first_share(&self) -> bool {
        self.shares.start == 0
    }

    /// The last record always stays: clients wait for the end of a partition, and only a record gets them there.
    const fn is_last(&self, offset: i64) -> bool {
        offset == self.plan.end - 1
    }

    /// Decides on the newest record of a key.
    fn judge(&mut self, offset: i64, is_tombstone: bool) -> Result<(), CompactionError> {
        let is_expired = offset < self.plan.expired_end || planted("tombstone-at-once");
        if is_tombstone && is_expired && !self.is_last(offset) {
            self.gone = self.gone.max(offset + 1);
            return Ok(());
        }
        if is_tombstone {
            self.first_tombstone = Some(self.first_tombstone.map_or(offset, |first| first.min(offset)));
        }
        self.counts[self.plan.section.segment_at(offset)].survivors += 1;
        Ok(self.survivors.push([offset as u64 * 2])?)
    }
}

impl Steps for Selection {
    type Result = Survivors;

    fn step(&mut self) -> Result<Option<Survivors>, CompactionError> {
        if self.position < self.plan.end {
            self.read_keys()?;
            return Ok(None);
        }
        let mut newest = self.newest.take().map_or_else(|| self.keys.finish().map_err(of_keys), Ok)?;
        for _ in 0..self.step_bytes.div_ceil(RECORD_BYTES) {
            let Some([.., record]) = newest.next()? else {
                self.shares.start += 1;
                if !self.shares.is_empty() {
                    self.position = self.plan.start;
                    return Ok(None);
                }
                let Self { first_tombstone, gone, log_bytes, keyless_records, .. } = *self;
                let (offsets, counts) = (self.survivors.finish()?, std::mem::take(&mut self.counts));
                return Ok(Some(Survivors {
                    offsets,
                    kept: self.kept.take(),
                    counts,
                    first_tombstone,
                    gone,
                    log_bytes,
                    keyless_records,
                }));
            };
            self.judge((record / 2) as i64, record % 2 == 1)?;
        }
        self.newest = Some(newest);
        Ok(None)
    }

    fn moved_bytes(&self) -> u64 {
        self.read_bytes
    }
}

fn of_keys(error: ImportError) -> CompactionError {
    if matches!(error, ImportError::DiskFull) { CompactionError::TooManyKeys } else { error.into() }
}
