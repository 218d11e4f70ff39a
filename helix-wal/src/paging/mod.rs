//! Keeps the old part of the index on disk, so that neither memory nor a start grows with the history.
//!
//! The ranges of old segments become rows of the page file. In a group's log, one *paged* range stands for a
//! *page* of consecutive rows. The catalog lists the pages and the segments that they *cover*, whose footers a
//! start then skips. The log rebuilds a lost page or catalog from the footers.
//!
//! Only reclaims and recovery write pages. Everybody else just cuts paged ranges, as they cut other ranges.

pub(crate) mod catalog;
pub(crate) mod lookup;
pub(crate) mod mentions;
pub(crate) mod page;
pub(crate) mod page_out;
pub(crate) mod settle;
mod sweep;
pub(crate) mod upkeep;

use std::collections::BTreeMap;
use std::sync::Arc;

use self::mentions::Mentions;
use self::page::{Page, PageFile};
use crate::format::footer::Extent;
use crate::format::meta::{ENTRY_BYTES, RUN_BYTES};
use crate::format::segment::SegmentHeader;
use crate::options::WalOptions;
use crate::range::Range;
use crate::types::{GroupId, LogIndex, SegmentId};

/// For a start, one more footer costs as much as this many ranges in it.
pub(crate) const SEGMENT_WEIGHT: usize = 128;
/// More would slow down a start, whatever the memory.
const MAX_WEIGHT: u64 = 32 << 10;

/// How many ranges may stay in memory.
pub(crate) fn max_weight(options: &WalOptions) -> usize {
    (options.footer_cache_bytes / 4 / size_of::<Range>() as u64).min(MAX_WEIGHT) as usize
}

/// The pages of one group, in order.
pub(crate) type Pages = Vec<Arc<Page>>;

/// What stays in memory of the index on disk.
#[derive(Default)]
pub(crate) struct Paging {
    pub(crate) file: Option<Arc<PageFile>>,
    pub(crate) end_row: u64,
    /// They keep dead ranges until the next settling.
    pub(crate) pages: BTreeMap<GroupId, Pages>,
    pub(crate) covered: BTreeMap<SegmentId, Covered>,
    pub(crate) mentions: Mentions,
    /// The catalog must be written before the next segment is retired, or a start would reject it.
    pub(crate) is_outdated: bool,
}

/// A sealed segment without damage, whose live ranges belong in pages.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Covered {
    pub(crate) header: Option<SegmentHeader>,
    pub(crate) extent: Extent,
    /// The [`share_bytes`] of its ranges in the pages. It may be retired only at zero.
    pub(crate) paged_bytes: u64,
}

/// About the bytes that a range takes in its segment. The shares of its parts add up exactly.
pub(crate) fn share_bytes(range: &Range) -> u64 {
    range.count() * ((range.run.bytes + RUN_BYTES as u64) / range.run.count + ENTRY_BYTES as u64)
}

impl Paging {
    pub(crate) fn page_at(&self, group: GroupId, index: LogIndex) -> Option<&Arc<Page>> {
        page_at(self.pages.get(&group)?, index)
    }

    pub(crate) fn is_used(&self, segment: SegmentId) -> bool {
        self.covered.get(&segment).is_some_and(|it| it.paged_bytes > 0)
    }

    pub(crate) fn set_pages(&mut self, group: GroupId, pages: Pages) {
        if pages.is_empty() {
            self.pages.remove(&group)
        } else {
            self.pages.insert(group, pages)
        };
    }

    pub(crate) fn add_shares(&mut self, shares: impl IntoIterator<Item = (SegmentId, u64)>) {
        for (segment, bytes) in shares {
            self.covered.entry(segment).and_modify(|it| it.paged_bytes += bytes);
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        let pages =
            self.pages.values().flatten().map(|page| size_of::<Page>() + size_of_val(&page.terms[..]));
        pages.sum::<usize>() + self.covered.len() * size_of::<Covered>() + self.mentions.memory_bytes()
    }
}

pub(crate) fn page_at(pages: &[Arc<Page>], index: LogIndex) -> Option<&Arc<Page>> {
    pages.get(pages.partition_point(|page| page.range.last < index)).filter(|page| page.range.first <= index)
}
