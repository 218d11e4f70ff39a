//! Reads one partition window by window, forwards or backwards.
//!
//! A fetch only goes forwards. To go backwards, a cursor guesses from the size of the last batches how many
//! offsets fill a window, and fetches from there up to where it was.

use std::ops::Range;
use std::time::Duration;

use helix_raft::GroupId;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::{FetchRequest, TopicName};
use kafka_protocol::protocol::StrBytes;

use super::scan::Fetched;
use super::selection::Direction;
use crate::http::refusal::Refusal;
use crate::login::viewer::Viewer;
use crate::topics::offsets;

const FETCH_VERSION: i16 = 12;
/// Any rack: followers serve only clients that name one.
const RACK: &str = "helix-console";
/// The size that windows grow to. Scanning one takes a millisecond or two.
const WINDOW_BYTES: i64 = 1 << 20;
/// A list reads more partitions at a time, and needs little of each.
const LIST_WINDOW_BYTES: i64 = WINDOW_BYTES / 4;
/// A window that turns out this many times as large is given up for a smaller one.
const MAX_EXCESS: i64 = 2;
/// Each window has this many times the offsets of the last, until it has its size.
const GROWTH: i64 = 8;
/// The guess before the first fetch.
const BYTES_PER_OFFSET: i64 = 256;
/// The longest pause for a user who has used up a quota.
const MAX_THROTTLE: Duration = Duration::from_millis(500);

/// Without `min_bytes`, a fetch waits only for the store of a tiered topic.
const STORE_WAIT_MS: i32 = 3000;

/// What all cursors of a question have in common.
pub(super) struct Source<'a> {
    pub(super) viewer: &'a Viewer,
    pub(super) topic: &'a str,
    pub(super) direction: Direction,
    pub(super) is_committed_only: bool,
}

#[derive(Debug)]
pub(super) struct PartitionCursor {
    pub(super) number: i32,
    group: GroupId,
    /// The offsets that the partition had when the question came.
    pub(super) extent: Range<i64>,
    /// The edge at which reading began, and the one that it has reached.
    pub(super) began: i64,
    pub(super) edge: i64,
    /// The time that it has reached, rising in the order of reading.
    pub(super) time: Option<i64>,
    pub(super) searched: usize,
    /// The offsets of the next window.
    span: i64,
    bytes_per_offset: i64,
}

impl PartitionCursor {
    pub(super) fn new(number: i32, group: GroupId, extent: Range<i64>, edge: i64, span: i64) -> Self {
        let edge = edge.clamp(extent.start, extent.end);
        Self {
            number,
            group,
            extent,
            began: edge,
            edge,
            time: None,
            searched: 0,
            span,
            bytes_per_offset: BYTES_PER_OFFSET,
        }
    }

    /// The offsets that are left to read.
    pub(super) const fn left(&self, direction: Direction) -> i64 {
        match direction {
            Direction::Forwards => self.extent.end - self.edge,
            Direction::Backwards => self.edge - self.extent.start,
        }
    }

    /// The next offsets and their batches; `None` if the cursor has to try again. With `is_greedy`, the
    /// offsets include all that the batches hold.
    pub(super) async fn next_window(
        &mut self,
        source: &Source<'_>,
        is_greedy: bool,
    ) -> Result<Option<(Range<i64>, Vec<Fetched>)>, Refusal> {
        let is_forwards = source.direction == Direction::Forwards;
        let window_bytes = if is_greedy { WINDOW_BYTES } else { LIST_WINDOW_BYTES };
        let span = self.span.min(self.left(source.direction));
        let wanted = if is_forwards { self.edge..self.edge + span } else { self.edge - span..self.edge };
        let (mut parts, mut bytes, mut covered) = (Vec::new(), 0, wanted.start..wanted.start);
        let mut first = i64::MAX;
        while covered.end < wanted.end && (parts.is_empty() || !is_forwards) {
            if bytes > MAX_EXCESS * window_bytes {
                self.span = (span / GROWTH).min(wanted.end - covered.end).max(1);
                return Ok(None);
            }
            let guess = (wanted.end - covered.end).saturating_mul(self.bytes_per_offset).min(window_bytes);
            let Some(part) = self.fetch(source, covered.end, guess + guess / 8).await? else {
                return Ok(None);
            };
            let offsets = part.offsets().filter(|offsets| offsets.end > covered.end);
            let offsets = offsets.ok_or_else(|| Refusal::unavailable("the node returned no messages"))?;
            self.bytes_per_offset = (part.batches.len() as i64 / (offsets.end - offsets.start).max(1)).max(1);
            (first, covered.end) = (first.min(offsets.start), offsets.end);
            bytes += part.batches.len() as i64;
            parts.push(part);
        }
        // Compaction leaves gaps, which may be far wider than a window.
        let widest = if first >= wanted.end { i64::MAX } else { window_bytes / self.bytes_per_offset };
        self.span = span.saturating_mul(GROWTH).min(widest).max(1);
        let offsets = match source.direction {
            Direction::Forwards => wanted.start..covered.end.min(self.extent.end),
            Direction::Backwards if is_greedy => first.clamp(self.extent.start, wanted.start)..wanted.end,
            Direction::Backwards => wanted,
        };
        Ok(Some((offsets, parts)))
    }

    /// At least one batch; `None` after a pause for the user's quota.
    async fn fetch(&self, source: &Source<'_>, offset: i64, bytes: i64) -> Result<Option<Fetched>, Refusal> {
        let (viewer, bytes) = (source.viewer, i32::try_from(bytes).unwrap_or(i32::MAX));
        let node = offsets::source(viewer, self.group)?;
        let partition = FetchPartition::default()
            .with_partition(self.number)
            .with_fetch_offset(offset)
            .with_partition_max_bytes(bytes);
        let topic = FetchTopic::default()
            .with_topic(TopicName(source.topic.to_owned().into()))
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_max_bytes(bytes)
            .with_max_wait_ms(STORE_WAIT_MS)
            .with_isolation_level(source.is_committed_only.into())
            .with_session_epoch(-1)
            .with_rack_id(StrBytes::from_static_str(if node == viewer.node() { RACK } else { "" }))
            .with_topics(vec![topic]);
        let response = viewer.call_on(node, FETCH_VERSION, &request).await?;
        Refusal::check(response.error_code, None)?;
        let answered =
            response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default();
        Refusal::check(answered.error_code, None)?;
        let batches = answered.records.unwrap_or_default();
        if batches.is_empty() && response.throttle_time_ms > 0 {
            let pause = Duration::from_millis(response.throttle_time_ms.unsigned_abs().into());
            tokio::time::sleep(pause.min(MAX_THROTTLE)).await;
            return Ok(None);
        }
        let aborted = answered.aborted_transactions.iter().flatten();
        Ok(Some(Fetched {
            batches,
            aborted: aborted.map(|it| (it.first_offset, it.producer_id.0)).collect(),
        }))
    }
}
