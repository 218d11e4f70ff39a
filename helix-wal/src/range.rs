//! The live part of a run: the unit of the index.

use crate::format::fields::{Fields, put};
use crate::format::meta::{RUN_BYTES, RunSummary};
use crate::types::{LogIndex, Lsn, SegmentId};

pub(crate) const RANGE_BYTES: usize = 24 + RUN_BYTES;

/// The live part of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Range {
    pub(crate) segment: SegmentId,
    pub(crate) first: LogIndex,
    pub(crate) last: LogIndex,
    /// The whole run; `first..=last` of it is live.
    pub(crate) run: RunSummary,
}

impl Range {
    /// The segment of a range that stands for the ranges of a page. Its run sums up theirs.
    pub(crate) const PAGED: SegmentId = SegmentId(u64::MAX);

    pub(crate) fn is_paged(&self) -> bool {
        self.segment == Self::PAGED
    }

    /// The part at the indexes of another range.
    pub(crate) fn within(&self, other: &Self) -> Option<Self> {
        let (first, last) = (self.first.max(other.first), self.last.min(other.last));
        (first <= last).then_some(Self { first, last, ..*self })
    }

    /// Later ones supersede earlier ones, and a copy its source.
    pub(crate) fn replay_order(&self) -> (Lsn, LogIndex, SegmentId) {
        (self.run.last_lsn, self.first, self.segment)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put(out, &[self.segment.0, self.first.0, self.last.0]);
        self.run.encode(out);
    }

    pub(crate) fn decode(fields: &mut Fields<'_>) -> Option<Self> {
        let (segment, first, last) =
            (SegmentId(fields.number()?), LogIndex(fields.number()?), LogIndex(fields.number()?));
        let run = RunSummary::decode(fields.bytes(RUN_BYTES)?)?;
        [run.first, first, last, run.last()].is_sorted().then_some(Self { segment, first, last, run })
    }

    pub(crate) fn new(segment: SegmentId, run: RunSummary) -> Self {
        Self { segment, first: run.first, last: run.last(), run }
    }

    pub(crate) fn count(&self) -> u64 {
        self.last.0 - self.first.0 + 1
    }

    /// Bytes of the live frames; a proportional estimate if only a part of the run is live.
    pub(crate) fn live_bytes(&self) -> u64 {
        if self.count() >= self.run.count {
            return self.run.bytes;
        }
        let share = u128::from(self.run.bytes) * u128::from(self.count()) / u128::from(self.run.count.max(1));
        u64::try_from(share).unwrap_or(u64::MAX)
    }
}
