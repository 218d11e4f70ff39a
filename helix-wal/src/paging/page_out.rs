//! Writes the ranges of a group as pages, and merges its pages so that they stay few.

use std::io;
use std::sync::Arc;

use super::Pages;
use super::page::{Page, PageFile, ROW_BYTES, Terms, spanning};
use crate::disk::Disk;
use crate::format::fields::damaged;
use crate::format::footer::load_entries;
use crate::range::Range;

use crate::format::segment::Segment;
use crate::types::{LogIndex, POSITION_END};

/// With fewer, merges would write each row more often.
const PAGES_PER_GROUP: usize = 8;
/// The summary of a page must be a credible run.
const MAX_ENTRIES: u64 = 1 << 31;

/// Adds rows to a page file. Nothing refers to them yet.
pub(crate) struct PageWriter {
    pub(crate) file: Arc<PageFile>,
    pub(crate) end_row: u64,
    max_row: u64,
}

/// How many rows may be written at once. Most of the free space stays for the log.
pub(crate) fn room_rows(disk: &dyn Disk) -> io::Result<u64> {
    Ok(disk.free_bytes()? / 2 / ROW_BYTES)
}

enum Source {
    Page(Arc<Page>),
    Range(Range),
}

/// A future page.
pub(crate) struct Draft {
    range: Range,
    live_bytes: u64,
    rows: u64,
    terms: Terms,
    sources: Vec<Source>,
}

impl Draft {
    pub(crate) fn of_page(page: Arc<Page>) -> Self {
        Self {
            range: page.range,
            live_bytes: page.range.live_bytes(),
            rows: page.row_count(),
            terms: page.terms.clone(),
            sources: vec![Source::Page(page)],
        }
    }

    /// Reads the footer only if a term begins in the run.
    pub(crate) fn of_range(range: Range, segment: &Segment) -> Self {
        let run = &range.run;
        let mut terms =
            vec![(range.first, (run.prev_term == run.last_term || run.count == 1).then_some(run.last_term))];
        if terms[0].1.is_none()
            && let Ok(Some(entries)) =
                load_entries(&*segment.file, run.entries_position, run.count, run.entries_crc)
        {
            let all = (run.first.0..).map(LogIndex).zip(entries.iter().map(|entry| Some(entry.term)));
            terms = all.filter(|(index, _)| (range.first..=range.last).contains(index)).collect();
            terms.dedup_by_key(|(_, term)| *term);
            terms.shrink_to_fit();
        }
        Self {
            range: Range { segment: Range::PAGED, ..range },
            live_bytes: range.live_bytes(),
            rows: 1,
            terms,
            sources: vec![Source::Range(range)],
        }
    }

    fn is_new(&self) -> bool {
        matches!(self.sources[0], Source::Range(_))
    }

    /// A start must still see each hole and each contradiction.
    fn may_join(&self, next: &Self) -> bool {
        let (front, back) = (&self.range, &next.range);
        front.last.next() == back.first
            && (back.first != back.run.first
                || self.terms.last().and_then(|it| it.1) == Some(back.run.prev_term))
            && front.run.count + back.run.count < MAX_ENTRIES
            && self.live_bytes + next.live_bytes < POSITION_END / 2
    }

    fn join(&mut self, next: Self) {
        self.live_bytes += next.live_bytes;
        self.range = spanning(&self.range, &next.range, self.live_bytes);
        self.rows += next.rows;
        let last_term = self.terms.last().map(|it| it.1);
        self.terms.extend(next.terms.into_iter().skip_while(|it| Some(it.1) == last_term));
        self.sources.extend(next.sources);
    }
}

/// Joins new ranges, and then the neighbours that are most alike in size: large pages are seldom written again.
fn joined(mut drafts: Vec<Draft>) -> Vec<Draft> {
    drafts.sort_by_key(|draft| draft.range.first);
    let mut joined: Vec<Draft> = Vec::new();
    for draft in drafts {
        match joined.last_mut() {
            Some(last) if last.is_new() && draft.is_new() && last.may_join(&draft) => last.join(draft),
            _ => joined.push(draft),
        }
    }
    loop {
        let pairs = joined.windows(2).enumerate().filter(|(_, pair)| pair[0].may_join(&pair[1]));
        let is_over = pairs.clone().count() >= PAGES_PER_GROUP;
        let best = pairs.min_by_key(|(_, pair)| {
            let rows = pair[0].rows + pair[1].rows;
            (rows / pair[0].rows.min(pair[1].rows), rows)
        });
        let Some((at, _)) = best.filter(|_| is_over) else { return joined };
        let next = joined.remove(at + 1);
        joined[at].join(next);
    }
}

impl PageWriter {
    pub(crate) fn new(disk: &dyn Disk, file: Arc<PageFile>, end_row: u64) -> io::Result<Self> {
        Ok(Self { file, end_row, max_row: end_row + room_rows(disk)? })
    }

    /// Returns all pages of a group. Those that it has so far are in `from`.
    pub(crate) fn write(&mut self, drafts: Vec<Draft>, from: Option<&PageFile>) -> io::Result<Pages> {
        joined(drafts).into_iter().map(|draft| self.write_one(draft, from)).collect()
    }

    fn write_one(&mut self, draft: Draft, from: Option<&PageFile>) -> io::Result<Arc<Page>> {
        if let [Source::Page(page)] = &draft.sources[..]
            && from.is_some_and(|it| it.generation == self.file.generation)
        {
            return Ok(Arc::clone(page));
        }
        if self.end_row + draft.rows > self.max_row {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut ranges = Vec::new();
        for source in draft.sources {
            match source {
                Source::Page(page) => ranges.extend(page.ranges(from.ok_or_else(damaged)?, &page.range)?),
                Source::Range(range) => ranges.push(range),
            }
        }
        let rows = self.end_row..self.end_row + ranges.len() as u64;
        self.file.write(rows.start, &ranges)?;
        self.end_row = rows.end;
        Ok(Arc::new(Page { range: draft.range, rows, terms: draft.terms }))
    }
}
