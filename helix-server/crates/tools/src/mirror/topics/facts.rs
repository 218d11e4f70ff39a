//! What the copier keeps in the note of a mirror. Pure.
//!
//! A note is stored before its records, which may never arrive. So each fact about records names its offset.
//! The manifests of backups store these too.

use helix_kafka::batch::BatchHeader;
use helix_platform::ops::reports::mirror_fields::MirrorReport;
use helix_platform::versioned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// With four bytes for each, a reason still fits in a note.
const MAX_REASON_CHARS: usize = 220;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Facts {
    /// Promotion deletes `helix.mirror`, but this stays.
    pub(crate) source_id: Uuid,
    /// The source's epoch of the last batch, if the mirror ends at `epoch_offset`, and if it ends later.
    pub(crate) epochs: [Option<i32>; 2],
    pub(crate) epoch_offset: i64,
    pub(crate) last_batch: Option<LastBatch>,
    /// Below this, only empty batches were copied since the mirror had no records.
    pub(crate) empty_end: i64,
    /// The mirror has what the source had at this time.
    pub(crate) mark_ms: i64,
    /// A tombstone below this offset may have been missed.
    pub(crate) doubt_end: i64,
    pub(crate) trouble: Option<Trouble>,
}

/// A source that restarts with less than it had may use its epoch again. Then only its batches tell.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastBatch {
    pub(crate) end: i64,
    records: i32,
    max_timestamp_ms: i64,
}

impl LastBatch {
    /// `None` if compaction has filtered it: another replica may have more of it.
    pub(crate) fn of(header: &BatchHeader) -> Option<Self> {
        let (end, records) = (header.next_offset(), header.record_count);
        (records > header.last_offset_delta).then_some(Self {
            end,
            records,
            max_timestamp_ms: header.max_timestamp_ms,
        })
    }

    /// Whether this is the same batch, or what compaction may leave of it.
    pub(crate) fn may_be(self, header: &BatchHeader) -> bool {
        let is_less = header.record_count < self.records && header.max_timestamp_ms <= self.max_timestamp_ms;
        header.record_count == 0
            || Self::of(header) == Some(self)
            || (is_less && header.next_offset() == self.end)
    }
}

/// Why a mirror has stopped.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trouble {
    pub(crate) reason: String,
    /// The histories differ. It is never checked again, because retention would hide it.
    pub(crate) is_final: bool,
}

impl Trouble {
    pub(crate) fn truncated(end: i64) -> Self {
        let reason = format!(
            "the source was truncated below offset {end}: delete the mirror, or promote it with --force"
        );
        Self { reason, is_final: true }
    }

    pub(crate) fn new(reason: &str) -> Self {
        Self { reason: reason.chars().take(MAX_REASON_CHARS).collect(), is_final: false }
    }
}

/// A mirror's partition as its leader has stored it.
#[derive(Debug, Clone, Default)]
pub(crate) struct Stored {
    pub(crate) report: MirrorReport,
    pub(crate) facts: Facts,
}

impl Stored {
    pub(crate) fn read(report: &MirrorReport) -> Result<Self, String> {
        let facts = report.note.as_ref().map(|note| versioned::decode(&note.facts)).transpose();
        let facts = facts.map_err(|_| "a newer copier has written to this mirror: upgrade this one")?;
        Ok(Self { report: report.clone(), facts: facts.unwrap_or_default() })
    }

    /// The source's epoch of the last batch.
    pub(crate) fn epoch(&self) -> Option<i32> {
        let (end, offset) = (self.report.end, self.facts.epoch_offset);
        self.facts.epochs[usize::from(end > offset)].filter(|_| end >= offset)
    }

    pub(crate) fn has_records(&self) -> bool {
        self.report.end > self.report.log_start.max(self.facts.empty_end)
    }

    pub(crate) const fn is_doubtful(&self) -> bool {
        self.report.log_start < self.facts.doubt_end
    }

    /// Compares the histories, given what the source says about the end of [`Self::epoch`].
    pub(crate) fn divergence(&self, epoch_end: Option<(i32, i64)>) -> Option<Trouble> {
        let end = self.report.end;
        let differs =
            epoch_end.is_some_and(|(epoch, epoch_end)| Some(epoch) != self.epoch() || epoch_end < end);
        let found = differs.then(|| Trouble::truncated(end));
        self.facts.trouble.clone().filter(|it| it.is_final).or(found)
    }

    /// Whether the source has deleted records that would follow those of the mirror.
    pub(crate) fn gap(&self, source_start: i64) -> Option<Trouble> {
        let end = self.report.end;
        (source_start > end && self.has_records()).then(|| {
            Trouble::new(&format!(
                "the source deleted the records from offset {end} before they were copied: \
             `mirror run --accept-gaps` drops the older ones too, and continues"
            ))
        })
    }
}
