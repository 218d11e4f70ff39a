//! The file that a start reads in place of the footers of covered segments.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use super::mentions::Mentions;
use super::page::{Page, PageFile, ROW_BYTES, SUFFIX};
use super::{Covered, Pages, Paging};
use crate::disk::Disk;
use crate::entry_index::{EntryIndex, GroupLog, StateRef};
use crate::format::fields::{Fields, damaged, end_block, put};
use crate::format::footer::Extent;
use crate::range::Range;

use crate::format::segment::{CATALOG_NAME, SEGMENT_HEADER_BYTES, SegmentHeader};
use crate::types::{GroupId, LogIndex, Lsn, QUANTITY_END, SegmentId, Term};

/// The next catalog, or the notes of a start.
pub(crate) const TEMPORARY_NAME: &str = "index.tmp";
/// A catalog of another layout is rebuilt like a damaged one.
const MAGIC: &[u8; 8] = b"HELIXIX1";

#[derive(Default)]
pub(crate) struct Catalog {
    /// The log has reached at least this LSN.
    pub(crate) lsn: Lsn,
    pub(crate) paging: Paging,
    /// Of the covered segments, the sizes, ...
    pub(crate) file_bytes: BTreeMap<SegmentId, u64>,
    /// ... and the live states.
    pub(crate) states: Vec<StateRef>,
    pub(crate) unsorted: BTreeSet<SegmentId>,
}

impl Catalog {
    pub(crate) fn load(disk: &dyn Disk) -> io::Result<Self> {
        let file = disk.open(CATALOG_NAME)?;
        let bytes = file.read_new(file.len_bytes()? as usize, 0)?;
        let (mut catalog, generation) = Self::decode(&bytes).ok_or_else(damaged)?;
        let file = disk.open(&PageFile::name(generation))?;
        if file.len_bytes()? / ROW_BYTES < catalog.paging.end_row {
            return Err(damaged());
        }
        catalog.paging.file = Some(Arc::new(PageFile { generation, file }));
        Ok(catalog)
    }

    fn decode(bytes: &[u8]) -> Option<(Self, u64)> {
        let mut fields = Fields::of(bytes, 0)?;
        fields.bytes(MAGIC.len()).filter(|magic| magic == MAGIC)?;
        let (lsn, generation, end_row) = (Lsn(fields.quantity()?), fields.quantity()?, fields.quantity()?);
        let (covered, file_bytes) = fields.list(|it| {
            let (id, file_bytes, paged_bytes) = (SegmentId(it.quantity()?), it.quantity()?, it.quantity()?);
            let extent = Extent {
                data_end: it.quantity()?,
                min_lsn: Lsn(it.quantity()?),
                max_lsn: Lsn(it.quantity()?),
            };
            let header = SegmentHeader::decode(it.bytes(SEGMENT_HEADER_BYTES as usize)?, id).valid();
            Some(((id, Covered { header, extent, paged_bytes }), (id, file_bytes)))
        })?;
        let states = fields.list(StateRef::decode)?;
        let pages = fields.list(|it| decode_pages(it, end_row))?;
        let mentions = Mentions(fields.list(|it| {
            Some((
                GroupId(it.number()?),
                it.list(|it| Some((SegmentId(it.quantity()?), SegmentId(it.quantity()?))))?,
            ))
        })?);
        let unsorted = fields.list(|it| it.number().map(SegmentId))?;
        let paging = Paging { end_row, pages, covered, mentions, ..Paging::default() };
        Some((Self { lsn, paging, file_bytes, states, unsorted }, generation))
    }
}

fn decode_pages(fields: &mut Fields<'_>, end_row: u64) -> Option<(GroupId, Pages)> {
    let pages: Pages = fields.list(|it| {
        let (range, rows) = (Range::decode(it).filter(Range::is_paged)?, it.quantity()?..it.quantity()?);
        let terms = it.list(|it| {
            Some((LogIndex(it.quantity()?), Some(Term(it.number()?)).filter(|term| term.0 < QUANTITY_END)))
        })?;
        (!rows.is_empty() && rows.end <= end_row).then(|| Arc::new(Page { range, rows, terms }))
    })?;
    let group = pages.first()?.range.run.group;
    pages
        .is_sorted_by(|one, next| one.range.last < next.range.first && next.range.run.group == group)
        .then_some((group, pages))
}

/// All live ranges of covered segments must be in the pages.
pub(super) fn encode(index: &EntryIndex, lsn: Lsn) -> Vec<u8> {
    let (paging, mut bytes) = (&index.paging, MAGIC.to_vec());
    let (out, generation) = (&mut bytes, paging.file.as_ref().map_or(0, |it| it.generation));
    put(out, &[lsn.0, generation, paging.end_row, paging.covered.len() as u64]);
    for (id, Covered { header, extent, paged_bytes }) in &paging.covered {
        let file_bytes = index.segments.get(id).map_or(0, |entry| entry.file_bytes);
        put(out, &[id.0, file_bytes, *paged_bytes, extent.data_end, extent.min_lsn.0, extent.max_lsn.0]);
        out.extend(header.map_or([0; SEGMENT_HEADER_BYTES as usize], |it| it.encode()));
    }
    let states = index.groups.values().flat_map(GroupLog::states).chain(index.deleted.values());
    let mut states = Vec::from_iter(states.filter(|state| paging.covered.contains_key(&state.segment)));
    states.sort_unstable_by_key(|state| state.meta.lsn);
    put(out, &[states.len() as u64]);
    states.iter().for_each(|state| state.encode(out));
    put(out, &[paging.pages.len() as u64]);
    paging.pages.values().for_each(|pages| encode_pages(pages, out));
    put(out, &[paging.mentions.0.len() as u64]);
    for (group, spans) in &paging.mentions.0 {
        put(out, &[group.0, spans.len() as u64]);
        spans.iter().for_each(|(first, last)| put(out, &[first.0, last.0]));
    }
    put(out, &[index.unsorted.len() as u64]);
    index.unsorted.iter().for_each(|id| put(out, &[id.0]));
    end_block(out, 0, 0);
    bytes
}

fn encode_pages(pages: &Pages, out: &mut Vec<u8>) {
    put(out, &[pages.len() as u64]);
    for page in pages {
        page.range.encode(out);
        put(out, &[page.rows.start, page.rows.end, page.terms.len() as u64]);
        page.terms.iter().for_each(|(first, term)| put(out, &[first.0, term.map_or(u64::MAX, |it| it.0)]));
    }
}

pub(super) fn store(disk: &dyn Disk, bytes: &[u8]) -> io::Result<()> {
    let file = disk.create(TEMPORARY_NAME, 0)?;
    file.write_at(bytes, 0)?;
    file.sync_data()?;
    disk.rename(TEMPORARY_NAME, CATALOG_NAME)?;
    disk.sync_dir()
}

/// Removes the files of the index, except for this page file and the catalog that comes with it.
pub(crate) fn remove_unused(disk: &dyn Disk, used: Option<&PageFile>) -> io::Result<()> {
    let used = used.map(|it| PageFile::name(it.generation));
    let mut names = disk.list()?;
    if used.is_none() && names.iter().any(|name| name == CATALOG_NAME) {
        disk.remove(CATALOG_NAME)?;
        // It must not meet a new page file with the old name.
        disk.sync_dir()?;
    }
    names.retain(|name| name == TEMPORARY_NAME || name.ends_with(SUFFIX) && Some(name) != used.as_ref());
    names.sort_unstable();
    names.iter().try_for_each(|name| disk.remove(name))
}
