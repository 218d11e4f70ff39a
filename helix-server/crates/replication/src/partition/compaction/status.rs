//! What the compaction of a replica is doing and has done since the node started, for operators. Pure.

use std::ops::Range;

use helix_kafka::batch::{BatchError, BatchHeader};

/// What the node's worker does with a replica.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) enum Activity {
    #[default]
    Idle,
    Waiting,
    Running,
    Failed(String),
}

/// A batch that passes can't read or filter. It may hold an old value of any key, so all later tombstones
/// stay.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct KeptBatch {
    pub(crate) offsets: Range<i64>,
    pub(crate) reason: String,
}

impl KeptBatch {
    pub(crate) fn new(header: &BatchHeader, error: &BatchError) -> Self {
        let reason = match error {
            BatchError::TooLarge { .. } => "it would grow if it were compressed again".to_owned(),
            error => error.to_string(),
        };
        Self { offsets: header.base_offset..header.next_offset(), reason }
    }
}

/// The part of a report that does not follow from the replica's log and clean section.
#[derive(Debug, Clone, Default)]
pub struct CompactionStatus {
    pub(crate) activity: Activity,
    /// The replica copies its clean section from others.
    pub is_transferring: bool,
    /// Records have died in the WAL since the last look for an erasure.
    pub has_removed: bool,
    /// Records below this offset may be much older than their arrival here says. `None` while this replica is
    /// catching up.
    pub(crate) copied_end: Option<i64>,
    /// The end of a clean section that may hold spared records, and since when it has.
    pub(crate) spares_section_since: Option<(i64, i64)>,
    /// The largest `segment.bytes` by which records are spared since the last pass began; 0 if none are.
    pub(crate) spared_bytes: u64,
    /// The clean section has no bytes of the records below this offset.
    pub(crate) purged_start: i64,
    /// The leader has found that its permission fits this `min.compaction.lag.ms`.
    pub(crate) checked_lag_ms: i64,
    /// Since when retention has found the disk full, and the `last_pass_ms` of all that time.
    pub(crate) full_since: Option<(tokio::time::Instant, Option<i64>)>,
    pub(crate) due_since_ms: Option<i64>,
    pub(crate) last_pass_ms: Option<i64>,
    pub(crate) freed_bytes: u64,
    pub(crate) keyless_records: u64,
    /// The first batch that the last pass kept whole, and the first tombstone that it left.
    pub(crate) kept: Option<(KeptBatch, Option<i64>)>,
}

impl CompactionStatus {
    /// [`Self::kept`], unless the batch has been deleted since.
    pub(crate) fn kept_from(&self, log_start: i64) -> Option<(KeptBatch, Option<i64>)> {
        self.kept.clone().filter(|(batch, _)| batch.offsets.end > log_start)
    }

    /// Records that a larger setting has spared stay until the next pass.
    pub(crate) fn note_spared(&mut self, bytes: u64) {
        self.spared_bytes = self.spared_bytes.max(bytes);
    }

    /// A pass stays due from the first time that it was, through failures and new attempts.
    pub(crate) fn begin(&mut self, activity: Activity, now_ms: i64) {
        self.due_since_ms = (activity != Activity::Idle).then(|| self.due_since_ms.unwrap_or(now_ms));
        self.activity = activity;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_is_due_until_one_has_succeeded() {
        let mut status = CompactionStatus::default();
        let steps =
            [Activity::Waiting, Activity::Running, Activity::Failed("disk".into()), Activity::Running];
        (10..).zip(steps).for_each(|(now_ms, activity)| status.begin(activity, now_ms));
        assert_eq!(status.due_since_ms, Some(10));
        status.begin(Activity::Idle, 20);
        assert_eq!(status.due_since_ms, None);
    }
}
