//! The page file, and searches in one page. The system's page cache is the only cache of its rows.

use std::sync::Arc;
use std::{io, ops};

use crate::disk::{Disk, DiskFile};
use crate::format::fields::{CHECKSUM_BYTES, Fields, damaged, end_block, put};
use crate::range::{RANGE_BYTES, Range};

use crate::format::meta::RunSummary;
use crate::types::{LogIndex, POSITION_END, Term};

pub(crate) const ROW_BYTES: u64 = (RANGE_BYTES + 8 + CHECKSUM_BYTES) as u64;
pub(crate) const SUFFIX: &str = ".pages";
/// A linear search reads this many rows at a time.
const ROWS_PER_READ: u64 = 256;

/// Rows are only added. When most are dead, the others move to the next generation.
pub(crate) struct PageFile {
    pub(crate) generation: u64,
    pub(crate) file: Arc<dyn DiskFile>,
}

struct Row {
    range: Range,
    /// Of the rows that were written with it.
    bytes_before: u64,
}

impl PageFile {
    pub(crate) fn name(generation: u64) -> String {
        format!("{generation}{SUFFIX}")
    }

    pub(crate) fn create(disk: &dyn Disk, generation: u64) -> io::Result<Arc<Self>> {
        Ok(Arc::new(Self { generation, file: disk.create(&Self::name(generation), 0)? }))
    }

    fn seed(&self, row: u64) -> u64 {
        self.generation << 24 ^ row
    }

    pub(crate) fn write(&self, first_row: u64, ranges: &[Range]) -> io::Result<()> {
        let (mut bytes, mut bytes_before) = (Vec::new(), 0);
        for (row, range) in (first_row..).zip(ranges) {
            let from = bytes.len();
            range.encode(&mut bytes);
            put(&mut bytes, &[bytes_before]);
            end_block(&mut bytes, from, self.seed(row));
            bytes_before += range.live_bytes();
        }
        self.file.write_at(&bytes, first_row * ROW_BYTES)
    }

    fn read(&self, rows: ops::Range<u64>) -> io::Result<Vec<Row>> {
        let mut bytes = vec![0; (rows.end.saturating_sub(rows.start) * ROW_BYTES) as usize];
        self.file
            .read_at(&mut bytes, rows.start * ROW_BYTES)
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        let decode = |(row, block)| {
            let mut fields = Fields::of(block, self.seed(row))?;
            Some(Row {
                range: Range::decode(&mut fields).filter(|it| !it.is_paged())?,
                bytes_before: fields.quantity()?,
            })
        };
        rows.zip(bytes.chunks(ROW_BYTES as usize)).map(decode).collect::<Option<_>>().ok_or_else(damaged)
    }

    /// The first of these rows from which on `is_reached` holds.
    fn search(
        &self,
        mut rows: ops::Range<u64>,
        is_reached: impl Fn(&Row) -> bool,
    ) -> io::Result<Option<(u64, Row)>> {
        let mut found = None;
        while !rows.is_empty() {
            let middle = rows.start.midpoint(rows.end);
            match self.read(middle..middle + 1)?.pop().filter(&is_reached) {
                Some(row) => (found, rows.end) = (Some((middle, row)), middle),
                None => rows.start = middle + 1,
            }
        }
        Ok(found)
    }
}

/// Which ranges a search wants. It must accept a paged range if it accepts one of its rows.
#[derive(Clone, Copy)]
pub(crate) enum Wanted<'a> {
    /// All from some range on. It may also accept a few earlier ones.
    From(&'a dyn Fn(&Range) -> bool),
    Any(&'a dyn Fn(&Range) -> bool),
}

impl Wanted<'_> {
    pub(crate) const ALL: Self = Self::From(&|_| true);
}

/// The indexes at which terms begin. `None` if the index entries were unreadable.
pub(crate) type Terms = Vec<(LogIndex, Option<Term>)>;

/// Consecutive ranges of a group, without a gap.
#[derive(Debug)]
pub(crate) struct Page {
    /// The first and the last row may reach beyond it.
    pub(crate) range: Range,
    pub(crate) rows: ops::Range<u64>,
    /// Raft needs all of them at a start.
    pub(crate) terms: Terms,
}

/// The paged range from one range through another, with `live_bytes` in all.
pub(crate) fn spanning(front: &Range, back: &Range, live_bytes: u64) -> Range {
    let RunSummary { first, prev_term, first_lsn, base_offset, .. } = front.run;
    let (count, live_count) = (back.run.last().0 - first.0 + 1, back.last.0 - front.first.0 + 1);
    let bytes = (u128::from(live_bytes) * u128::from(count))
        .div_ceil(live_count.into())
        .min((POSITION_END - 1).into()) as u64;
    let max_timestamp_ms = front.run.max_timestamp_ms.max(back.run.max_timestamp_ms);
    let run =
        RunSummary { first, count, prev_term, first_lsn, base_offset, max_timestamp_ms, bytes, ..back.run };
    Range { segment: Range::PAGED, first: front.first, last: back.last, run }
}

impl Page {
    pub(crate) fn row_count(&self) -> u64 {
        self.rows.end - self.rows.start
    }

    pub(crate) fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.terms[..self.terms.partition_point(|(first, _)| *first <= index)].last()?.1
    }

    fn row_at(&self, file: &PageFile, index: LogIndex) -> io::Result<(u64, Row)> {
        let found = file.search(self.rows.clone(), |row| row.range.last >= index)?;
        found
            .filter(|(_, row)| row.range.first <= index && row.range.run.group == self.range.run.group)
            .ok_or_else(damaged)
    }

    pub(crate) fn range_at(&self, file: &PageFile, index: LogIndex) -> io::Result<Range> {
        Ok(self.row_at(file, index)?.1.range)
    }

    /// The ranges that `part` stands for.
    pub(crate) fn ranges(&self, file: &PageFile, part: &Range) -> io::Result<Vec<Range>> {
        let start =
            if part.first == self.range.first { self.rows.start } else { self.row_at(file, part.first)?.0 };
        let end =
            if part.last == self.range.last { self.rows.end } else { self.row_at(file, part.last)?.0 + 1 };
        let ranges = Vec::from_iter(file.read(start..end)?.iter().filter_map(|row| row.range.within(part)));
        let next = ranges.iter().try_fold(part.first, |next, it| (it.first == next).then(|| it.last.next()));
        if next == Some(part.last.next()) { Ok(ranges) } else { Err(damaged()) }
    }

    /// The first wanted range that ends at or above `from`.
    pub(crate) fn find(
        &self,
        file: &PageFile,
        from: LogIndex,
        wanted: Wanted<'_>,
    ) -> io::Result<Option<Range>> {
        match wanted {
            Wanted::From(accepts) => Ok(file
                .search(self.rows.clone(), |row| row.range.last >= from && accepts(&row.range))?
                .map(|(_, row)| row.range)),
            Wanted::Any(accepts) => {
                for start in (self.row_at(file, from)?.0..self.rows.end).step_by(ROWS_PER_READ as usize) {
                    let rows = file.read(start..self.rows.end.min(start + ROWS_PER_READ))?;
                    if let Some(row) = rows.iter().find(|row| row.range.last >= from && accepts(&row.range)) {
                        return Ok(Some(row.range));
                    }
                }
                Ok(None)
            }
        }
    }

    /// The range of `part` with which its last `bytes` begin, and the bytes after that range.
    pub(crate) fn range_keeping(
        &self,
        file: &PageFile,
        part: &Range,
        bytes: u64,
    ) -> io::Result<(Range, u64)> {
        let (last, back) = self.row_at(file, part.last)?;
        let after_bytes =
            |row: &Row| back.bytes_through(part.last).saturating_sub(row.bytes_through(part.last));
        let found = file.search(self.rows.start..last + 1, |row| {
            row.range.last >= part.first && after_bytes(row) < bytes.max(1)
        })?;
        found.and_then(|(_, row)| Some((row.range.within(part)?, after_bytes(&row)))).ok_or_else(damaged)
    }

    /// What is left if only `part` stays.
    pub(crate) fn narrowed(&self, file: &PageFile, part: &Range) -> io::Result<Self> {
        let ((start, front), (last, back)) = (self.row_at(file, part.first)?, self.row_at(file, part.last)?);
        let live_bytes = back.bytes_through(part.last).saturating_sub(front.bytes_through(part.last))
            + front.range.within(part).map_or(0, |it| it.live_bytes());
        let mut range = spanning(
            &Range { first: part.first, ..front.range },
            &Range { last: part.last, ..back.range },
            live_bytes,
        );
        range.run.max_timestamp_ms = self.range.run.max_timestamp_ms;
        let later =
            self.terms.iter().copied().filter(|(first, _)| part.first < *first && *first <= part.last);
        Ok(Self {
            range,
            rows: start..last + 1,
            terms: [(part.first, self.term_at(part.first))].into_iter().chain(later).collect(),
        })
    }
}

impl Row {
    fn bytes_through(&self, last: LogIndex) -> u64 {
        self.bytes_before + self.range.within(&Range { last, ..self.range }).map_or(0, |it| it.live_bytes())
    }
}
