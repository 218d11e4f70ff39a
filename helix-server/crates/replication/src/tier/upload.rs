//! A leader uploads the stable part of its log, one segment at a time.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use helix_kafka::batch::BatchHeader;
use helix_kafka::batch::codec::FetchedBatch;
use helix_platform::budget::Permit;
use helix_wal::{ReadError, Wal};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};

use super::RETRY_ROUNDS;
use super::object::Builder;
use super::remote::{PATIENCE, watched};
use super::replica::Replica;
use crate::partition::compaction::clean_section::CleanSection;
use crate::partition::reader::records::{self, Wanted};
use crate::partition::reader::{aborted, slices};
use crate::partition::tier::segments::Segment;
use crate::partition::view::{Leadership, PartitionView};
use crate::shard::mailbox::TierMessage;

/// After this time, or on a crowded disk, an eighth of a segment is enough.
const SMALL_AFTER_MS: u64 = 3_600_000;
const STEP_BYTES: usize = 1 << 20;
const MAX_UPLOADS: usize = 16;

struct Uploader<'a> {
    replica: &'a Replica,
    began_ms: i64,
    /// The committed bytes, and the size of a segment, for which the log had too little.
    too_little: Option<(u64, u64)>,
    /// The last upload's leadership, start and id. A repeated one has the same name, and leaves no orphan.
    attempt: Option<(Leadership, i64, u64)>,
}

pub(super) async fn run(replica: &Replica) {
    let mut uploader =
        Uploader { replica, began_ms: replica.tier.env.stamp_ms(), too_little: None, attempt: None };
    loop {
        let outcome = uploader.step().await;
        let rounds = outcome.as_ref().map_or(RETRY_ROUNDS, |has_more| u32::from(!has_more));
        replica.note(|it| &mut it.upload_error, outcome.err());
        sleep(rounds * replica.shared.round).await;
    }
}

impl Uploader<'_> {
    /// Returns whether another segment may be due at once.
    async fn step(&mut self) -> Result<bool, String> {
        let (replica, view) = (self.replica, &self.replica.view);
        let (leadership, start) = (view.leadership(), replica.tiered_end());
        if replica.config.is_paused
            || !leadership.serving
            || start >= view.stable_end()
            || !replica.tier.may_write()
            || !self.is_due(start).await?
        {
            return Ok(false);
        }
        let repeated = self.attempt.filter(|it| (it.0, it.1) == (leadership, start));
        let id = repeated.map_or_else(|| replica.tier.env.random_u64(), |it| it.2);
        self.attempt = Some((leadership, start, id));
        let wanted = Segment { id, start, end: i64::MAX, ..Segment::default() };
        let Some(segment) = Box::pin(put(replica, leadership, wanted)).await? else { return Ok(false) };
        self.attempt = None;
        let (changed, deadline) = (Arc::new(Notify::new()), Instant::now() + PATIENCE);
        let _watch = view.watch(&changed);
        replica.tell_shard(TierMessage::Uploaded { segment, leadership });
        while replica.tiered_end() < segment.end
            && view.leadership() == leadership
            && Instant::now() < deadline
        {
            let _is_late = timeout_at(deadline, changed.notified()).await;
        }
        Ok(segment.bytes >= replica.config.segment_bytes / 2)
    }

    async fn is_due(&mut self, start: i64) -> Result<bool, String> {
        let Replica { view, config, tier, .. } = self.replica;
        let age_ms =
            tier.env.stamp_ms().abs_diff(view.segments().last().map_or(self.began_ms, |it| it.uploaded_ms));
        if age_ms >= config.segment_ms {
            return Ok(true);
        }
        let is_small = age_ms >= SMALL_AFTER_MS || self.replica.is_disk_crowded();
        let state = (view.committed_bytes(), config.segment_bytes / if is_small { 8 } else { 1 });
        let is_due = self.too_little != Some(state) && self.replica.first_of_newest(state.1).await? >= start;
        self.too_little = (!is_due).then_some(state);
        Ok(is_due)
    }
}

/// Uploads a new segment, or again one that has `bytes`. `None` if log, leader or settings have changed.
pub(super) async fn put(
    replica: &Replica,
    leadership: Leadership,
    wanted: Segment,
) -> Result<Option<Segment>, String> {
    let Replica { shared, tier, view, config, .. } = replica;
    let offsets = wanted.start..wanted.end.min(view.stable_end());
    let _memory = match wanted.bytes {
        0 => reserve(replica, waiting_bytes(replica, wanted.start).await?).await,
        bytes => reserve(replica, bytes).await,
    };
    if !tier.may_write() {
        return Ok(None);
    }

    let builder = Builder::new(wanted.id, wanted.start, 4 * tier.config.started().head_sizes.page_bytes);
    let max_bytes = if wanted.bytes == 0 { config.segment_bytes } else { u64::MAX };
    let built = replica.read_log(move |wal, view| build(wal, view, builder, offsets, max_bytes)).await?;
    let Some(built) = built.filter(|_| view.leadership() == leadership) else { return Ok(None) };
    let name = tier.remote.name(view.group, &built.segment);
    let (segment, chunks) = built.finish(&name);
    throttle(replica, segment.bytes).await;
    if !replica.has_current_settings() {
        return Ok(None);
    }
    let note = |error| replica.note(|it| &mut it.upload_error, Some(error));
    if let Err(error) = watched(tier.remote.put(name, chunks), note).await {
        // Still with the memory, so that thousands of partitions don't fail as fast as they can.
        note(error.to_string());
        sleep(shared.round).await;
        return Err(error.into());
    }
    Ok(Some(Segment { uploaded_ms: tier.env.stamp_ms(), ..segment }))
}

/// An upper bound for the next segment.
async fn waiting_bytes(replica: &Replica, start: i64) -> Result<u64, String> {
    let most = replica.config.segment_bytes;
    for bytes in [most / 128, most / 16, most / 4] {
        if replica.first_of_newest(bytes).await? < start {
            return Ok(bytes);
        }
    }
    Ok(most)
}

async fn reserve(Replica { shared, .. }: &Replica, bytes: u64) -> Permit {
    let is_small = bytes as usize <= shared.small_upload_bytes.limit() / 2;
    let budget = if is_small { &shared.small_upload_bytes } else { &shared.upload_bytes };
    budget.acquire((bytes as usize).max(budget.limit() / MAX_UPLOADS)).await
}

/// Waits for the time that the previous upload takes at the current limit.
async fn throttle(replica: &Replica, bytes: u64) {
    let mut last = replica.shared.throttle.lock().await;
    while let Ok(rate @ 1..) = u64::try_from(replica.tier.config.get().upload_rate)
        && let left = Duration::from_millis(last.1 * 1000 / rate).saturating_sub(last.0.elapsed())
        && !left.is_zero()
    {
        sleep(left.min(replica.shared.round)).await;
    }
    *last = (Instant::now(), bytes);
}

/// Takes whole entries until they have `max_bytes`. `None` if retention has overtaken it.
fn build(
    wal: &Wal,
    view: &PartitionView,
    mut builder: Builder,
    offsets: Range<i64>,
    max_bytes: u64,
) -> Result<Option<Builder>, ReadError> {
    let mut wanted =
        Wanted { group: view.group, offset: offsets.start, end: offsets.end, max_bytes: STEP_BYTES };
    while wanted.offset < wanted.end {
        let Some((entries, next)) = records::scan(wal, view, &CleanSection::default(), wanted)? else {
            return Ok(None);
        };
        for entry in entries {
            for bytes in slices::batches(&entry.payload) {
                let header = BatchHeader::parse(&bytes).map_err(std::io::Error::other)?;
                if header.next_offset() > offsets.start {
                    let Some(is_aborted) = aborted::is_aborted(wal, view, &header)? else { return Ok(None) };
                    builder.add(FetchedBatch { header, bytes, is_aborted }, entry.written_ms());
                }
            }
            if builder.read_bytes >= max_bytes {
                return Ok(Some(builder));
            }
        }
        wanted.offset = next;
    }
    Ok(Some(builder).filter(|it| it.read_bytes > 0))
}
