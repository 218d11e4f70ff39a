//! Searches a partition backwards for its last record. Markers and aborted records may follow it, which no
//! consumer gets, so they are no lag. Pure: the caller reads, from its own log or over Kafka's protocol.

use std::ops::Range;

/// Enough for any marker. If the last batch is larger, it has records, and nobody needs to read them.
const PROBE_BYTES: usize = 1 << 10;
const READ_BYTES: usize = 1 << 20;
/// A search gives up after this much.
const MAX_BYTES: usize = 64 << 20;

/// What a read has returned.
#[derive(Debug, Clone, Copy)]
pub struct Batches {
    /// The offset after their last record that is not aborted, and is before the end of the search.
    pub record_end: Option<i64>,
    /// The offset after the last batch.
    pub next_offset: i64,
    pub bytes: usize,
}

/// A search among offsets whose transactions have all ended. It reads windows that double in size.
#[derive(Debug)]
pub struct Search {
    offsets: Range<i64>,
    /// No record follows it.
    window: Range<i64>,
    /// The next offset to read, if the search goes on.
    next: Option<i64>,
    /// The offset after the last record that the window has shown so far.
    found: Option<i64>,
    read_bytes: usize,
}

impl Search {
    pub fn new(offsets: Range<i64>) -> Self {
        let window = offsets.end - 1..offsets.end;
        let next = (!offsets.is_empty()).then_some(window.start);
        Self { offsets, window, next, found: None, read_bytes: 0 }
    }

    /// The offset after those that are searched.
    pub const fn end(&self) -> i64 {
        self.offsets.end
    }

    /// Whether the next read is the first, which needs no batch above its limit.
    pub const fn is_probing(&self) -> bool {
        self.read_bytes == 0
    }

    /// The offset and the most bytes of the next read; `None` if the search is over.
    pub fn wanted(&self) -> Option<(i64, usize)> {
        let max_bytes = if self.is_probing() { PROBE_BYTES } else { READ_BYTES };
        self.next.filter(|_| self.read_bytes < MAX_BYTES).map(|offset| (offset, max_bytes))
    }

    /// Takes the result of that read.
    pub fn take(&mut self, batches: Batches) {
        self.read_bytes += batches.bytes;
        self.found = batches.record_end.or(self.found);
        self.next = if batches.next_offset < self.window.end {
            Some(batches.next_offset)
        } else if let Some(found) = self.found {
            self.window.end = found;
            None
        } else {
            let start = self.window.start - (self.offsets.end - self.window.start);
            self.window = start.max(self.offsets.start)..self.window.start;
            (!self.window.is_empty()).then_some(self.window.start)
        };
    }

    /// No record is at or after this offset. A search that has ended early gives one that is too high.
    pub const fn records_end(&self) -> i64 {
        self.window.end
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Searches a log of batches, each with its offsets and whether a consumer gets it.
    fn search(log: &[(Range<i64>, bool)], from: i64, batches_per_read: usize, bytes: usize) -> i64 {
        let mut search = Search::new(from..log.last().unwrap().0.end);
        while let Some((offset, _)) = search.wanted() {
            let read = log.iter().skip_while(|(offsets, _)| offsets.end <= offset).take(batches_per_read);
            let record_end = read.clone().filter(|(_, is_shown)| *is_shown).last().map(|last| last.0.end);
            search.take(Batches { record_end, next_offset: read.last().unwrap().0.end, bytes });
        }
        search.records_end()
    }

    proptest! {
        #[test]
        fn the_search_finds_the_last_record(
            batches in prop::collection::vec((1..9_i64, prop::bool::weighted(0.15)), 1..40),
            skipped in 0..10_i64,
            batches_per_read in 1..5_usize,
        ) {
            let (mut log, mut end) = (Vec::new(), 0);
            for (count, is_shown) in batches {
                log.push((end..end + count, is_shown));
                end += count;
            }
            let from = skipped.min(end);
            let last = log.iter().rfind(|(_, is_shown)| *is_shown).map_or(0, |last| last.0.end);
            prop_assert_eq!(search(&log, from, batches_per_read, 100), last.max(from));
        }
    }

    #[test]
    fn a_search_that_gives_up_hides_no_record() {
        let log: Vec<_> = (0..1000).map(|offset| (offset..offset + 1, offset == 5)).collect();
        assert_eq!(search(&log, 0, 1, 100), 6);
        assert_eq!(search(&log, 0, 1, READ_BYTES), 1000 - 64);
    }
}
