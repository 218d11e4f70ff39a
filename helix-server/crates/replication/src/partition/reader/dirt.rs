//! How much of a replica is dirty, which means not compacted yet, and why. Never blocks.

use helix_platform::entry::ToWal;
use helix_platform::ops::reports::compaction::CompactionReport;
use helix_wal::Wal;

use crate::partition::compaction::clean_section::CleanSection;
use crate::partition::compaction::status::{Activity, CompactionStatus, KeptBatch};
use crate::partition::view::PartitionView;

const MILLION: u64 = 1_000_000;

/// The sizes of a replica's log and clean section.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Dirt {
    /// The first dirty offset.
    pub(crate) start: i64,
    log_offsets: u64,
    log_bytes: u64,
    clean_bytes: u64,
}

impl Dirt {
    /// `None` if the replica has no log here.
    pub(crate) fn of(wal: &Wal, view: &PartitionView, section: &CleanSection) -> Option<Self> {
        wal.bounds(view.group.to_wal()).map(|log| Self {
            start: section.end.max(view.log_start()),
            log_offsets: log.next_offset.0 - log.start_offset.0,
            log_bytes: log.bytes,
            clean_bytes: section.bytes(),
        })
    }

    /// The dirty bytes below `end`. Entries differ in size, so this is an estimate.
    pub(crate) fn bytes(&self, end: i64) -> u64 {
        let offsets = (end - self.start).max(0) as u128;
        (u128::from(self.log_bytes) * offsets / u128::from(self.log_offsets.max(1))) as u64
    }

    /// Their share of all bytes below `end`, in millionths.
    pub(crate) fn ppm(&self, end: i64) -> u64 {
        let bytes = u128::from(self.bytes(end));
        (bytes * u128::from(MILLION) / (bytes + u128::from(self.clean_bytes)).max(1)) as u64
    }
}

/// `None` unless the partition's policy is `compact`.
pub fn report(wal: &Wal, view: &PartitionView) -> Option<CompactionReport> {
    let section = view.config().compacts.then(|| view.clean_section())?;
    let (dirt, status) = (Dirt::of(wal, view, &section)?, view.compaction_status().clone());
    let (state, reason) = match &status.activity {
        Activity::Failed(reason) => ("failed", reason.clone()),
        _ => {
            let (state, reason) = state(view, &status, dirt);
            match status.kept_from(view.log_start()) {
                None => (state, reason.to_owned()),
                Some((KeptBatch { offsets, reason: why }, _)) => {
                    let kept = format!(
                        "the batch at offset {} stays whole, and so do all tombstones after it, until the \
                         records before offset {} are deleted: {why}",
                        offsets.start, offsets.end
                    );
                    if state == "clean" { ("batch_kept", kept) } else { (state, format!("{reason}; {kept}")) }
                }
            }
        }
    };
    Some(CompactionReport {
        dirty_ratio: dirt.ppm(view.high_watermark()) as f64 / MILLION as f64,
        last_pass_ms: status.last_pass_ms.or(section.progress.cleaned_ms()),
        due_since_ms: status.due_since_ms,
        freed_bytes: status.freed_bytes,
        keyless_records: status.keyless_records,
        state: state.to_owned(),
        reason,
    })
}

fn state(view: &PartitionView, status: &CompactionStatus, dirt: Dirt) -> (&'static str, &'static str) {
    let (rules, end) = (view.config().compaction, view.high_watermark());
    let allowed = view.compactable().map_or(0, |allowed| allowed.end);
    let is_too_little = |end| dirt.ppm(end) < rules.min_dirty_ppm || dirt.bytes(end) < rules.min_dirty_bytes;
    if view.segments().last().is_some() {
        ("tiered", "compaction begins once the records in the store are deleted")
    } else if status.is_transferring {
        ("filling", "copying the compacted records from another replica")
    } else if !rules.is_enabled {
        ("disabled", "log.cleaner.enable is false on some node")
    } else if status.activity == Activity::Running {
        ("running", "compacting")
    } else if status.activity == Activity::Waiting {
        ("waiting", "waiting for the passes of other partitions")
    } else if end <= dirt.start {
        ("clean", "everything is compacted")
    } else if allowed < end && allowed >= view.stable_end() {
        ("open_transaction", "an open transaction holds up the records after its first one")
    } else if rules.min_lag_ms > 0 && allowed < end && (allowed <= dirt.start || !is_too_little(end)) {
        ("too_young", "dirty records are younger than min.compaction.lag.ms")
    } else if dirt.bytes(end) < rules.min_dirty_bytes {
        ("too_little", "less than helix.coordinator.log.bytes is dirty")
    } else if is_too_little(end) {
        ("too_little", "the dirty share is below min.cleanable.dirty.ratio")
    } else if rules.spares_newest && allowed > dirt.start && (allowed >= end || !is_too_little(allowed)) {
        ("too_new", "compaction spares the newest segment.bytes until they are older than segment.ms")
    } else if allowed < end {
        ("not_allowed", "waiting for the leader's next check, which needs log.cleaner.enable there")
    } else {
        (
            "too_new",
            "if the next check starts no pass, the newest records stay for followers until segment.ms",
        )
    }
}
