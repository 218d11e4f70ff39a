//! Chooses the messages of one page from many partitions. Pure.
//!
//! A page holds the first messages in the order of reading: by time, forwards or backwards. Within a
//! partition the offsets decide, whatever the timestamps say. So a page takes an unbroken range of each
//! partition, and the next page continues at its edge without a gap or a repetition.

use std::collections::BTreeMap;

use super::found::Found;

/// A page is full with this many bytes, unless it is empty.
pub(super) const MAX_PAGE_BYTES: usize = 4 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Direction {
    Forwards,
    Backwards,
}

impl Direction {
    /// A number that rises in the order of reading.
    pub(super) const fn rising(self, number: i64) -> i64 {
        match self {
            Self::Forwards => number,
            Self::Backwards => number.saturating_neg(),
        }
    }

    /// The edge at which reading begins with this offset. Backwards, an edge is above the offsets to read.
    pub(super) const fn edge_before(self, offset: i64) -> i64 {
        match self {
            Self::Forwards => offset,
            Self::Backwards => offset + 1,
        }
    }

    /// The place of a message in the order of reading. `time` rises in that order, and never falls within a
    /// partition.
    pub(super) fn rank(self, time: i64, partition: i32, edge: i64) -> Rank {
        (time, self.rising(partition.into()), self.rising(edge))
    }
}

pub(super) type Rank = (i64, i64, i64);

/// The best messages so far.
#[derive(Debug)]
pub(super) struct Selection {
    direction: Direction,
    limit: usize,
    kept: BTreeMap<Rank, (i32, Found)>,
    bytes: usize,
    /// The first message that didn't fit. Nothing after it may be kept.
    cutoff: Option<Rank>,
    /// By partition, the edge before its first message that didn't fit.
    pub(super) left_over: BTreeMap<i32, i64>,
}

impl Selection {
    pub(super) const fn new(direction: Direction, limit: usize) -> Self {
        Self { direction, limit, kept: BTreeMap::new(), bytes: 0, cutoff: None, left_over: BTreeMap::new() }
    }

    /// Whether a message at this place would be on the page.
    pub(super) fn wants(&self, rank: Rank) -> bool {
        let last = self.kept.keys().next_back().filter(|_| self.kept.len() >= self.limit);
        last.or(self.cutoff.as_ref()).is_none_or(|bound| rank < *bound)
    }

    pub(super) fn offer(&mut self, time: i64, partition: i32, found: Found) {
        let direction = self.direction;
        let rank = direction.rank(time, partition, direction.edge_before(found.offset));
        self.bytes += found.bytes;
        self.kept.insert(rank, (partition, found));
        while let Some((rank, (partition, found))) = self.pop_excess() {
            self.bytes -= found.bytes;
            self.cutoff = Some(self.cutoff.map_or(rank, |cutoff| cutoff.min(rank)));
            let edge = direction.edge_before(found.offset);
            let known = self.left_over.entry(partition).or_insert(edge);
            *known = std::cmp::min_by_key(*known, edge, |edge| direction.rising(*edge));
        }
    }

    fn pop_excess(&mut self) -> Option<(Rank, (i32, Found))> {
        let is_late =
            self.cutoff.zip(self.kept.keys().next_back()).is_some_and(|(cutoff, last)| *last > cutoff);
        let is_full = self.kept.len() > self.limit || (self.bytes > MAX_PAGE_BYTES && self.kept.len() > 1);
        if is_late || is_full { self.kept.pop_last() } else { None }
    }

    /// The page, the oldest first.
    pub(super) fn into_messages(self) -> Vec<(i32, Found)> {
        match self.direction {
            Direction::Forwards => self.kept.into_values().collect(),
            Direction::Backwards => self.kept.into_values().rev().collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offer(page: &mut Selection, partition: i32, offset: i64, time_ms: i64, bytes: usize) {
        let found = Found { bytes, ..Found::too_large(offset, time_ms) };
        page.offer(page.direction.rising(time_ms), partition, found);
    }

    fn places(page: Selection) -> Vec<(i32, i64)> {
        page.into_messages().into_iter().map(|(partition, found)| (partition, found.offset)).collect()
    }

    #[test]
    fn one_partition_may_have_all_of_the_newest_messages() {
        let mut page = Selection::new(Direction::Backwards, 3);
        for (partition, offset, time_ms) in [(0, 9, 5), (0, 8, 4), (1, 7, 9), (1, 6, 8), (1, 5, 7), (1, 4, 7)]
        {
            offer(&mut page, partition, offset, time_ms, 0);
        }
        assert!(page.wants(Direction::Backwards.rank(-8, 2, 0)));
        assert!(!page.wants(Direction::Backwards.rank(-6, 2, 0)));
        assert_eq!(page.left_over, [(0, 10), (1, 5)].into());
        assert_eq!(places(page), [(1, 5), (1, 6), (1, 7)]);
    }

    #[test]
    fn nothing_follows_a_message_that_was_too_large() {
        let mut page = Selection::new(Direction::Forwards, 9);
        for (offset, bytes) in [(0, 1), (1, MAX_PAGE_BYTES), (2, 1)] {
            offer(&mut page, 0, offset, 0, bytes);
        }
        assert_eq!(page.left_over, [(0, 1)].into());
        assert_eq!(places(page), [(0, 0)]);
    }
}
