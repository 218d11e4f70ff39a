//! The first step of each reclaim: settles the pages and, if that is due, pages out and writes the catalog.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use super::page::{PageFile, ROW_BYTES};
use super::page_out::{Draft, PageWriter, room_rows};
use super::settle::{recount, settle};
use super::sweep::Sweeper;
use super::{Covered, SEGMENT_WEIGHT, catalog, max_weight, page_at, share_bytes};
use crate::entry_index::{EntryIndex, SealedContents, SegmentContents};
use crate::error::AppendError;
use crate::recovery::scan::read_header;
use crate::shared::WalShared;
use crate::types::{GroupId, SegmentId};

/// The catalog is written again once one in this many of its segments is gone.
const RETIRED_PARTS: usize = 16;
const PAUSED_CALLS: u32 = 8;

#[derive(Default)]
pub(crate) struct Upkeep {
    sweeper: Sweeper,
    /// Since the last catalog. A start has to read their rows.
    dead_ranges: usize,
    retired_segments: usize,
    needs_recount: bool,
    /// After a failure: the free bytes then, and the calls until the next attempt without more of them.
    pause: Option<(u64, u32)>,
}

/// The segments that can be covered, newest first, each with the weight up to it.
fn uncovered(index: &EntryIndex) -> impl Iterator<Item = (SegmentId, &SealedContents, usize)> {
    let mut weight = 0;
    index.segments.iter().rev().filter_map(move |(id, entry)| match &entry.contents {
        SegmentContents::Sealed(sealed) if !sealed.damaged && !sealed.repair => {
            weight += sealed.groups.as_ref()?.len() + SEGMENT_WEIGHT;
            Some((*id, sealed, weight))
        }
        _ => None,
    })
}

pub(crate) fn is_too_heavy(shared: &WalShared) -> bool {
    uncovered(&shared.index.read()).any(|(.., weight)| weight > max_weight(&shared.options))
}

impl Upkeep {
    /// A failure only costs memory and a longer start, so the reclaim goes on.
    pub(crate) fn run(&mut self, shared: &WalShared, sync: &dyn Fn() -> Result<(), AppendError>) {
        let outcome = self.try_run(shared, sync);
        if let Err(error) = &outcome {
            self.needs_recount |= error.kind() == io::ErrorKind::InvalidData;
            if self.pause.replace((shared.space.free_bytes.get(), PAUSED_CALLS)).is_none() {
                tracing::warn!(%error, "cannot write the index to disk; it grows in memory until the disk has space and works");
            }
        }
        let index_bytes = shared.index.read().memory_bytes();
        shared.stats.index_bytes.set(index_bytes);
        shared.footers.leave_room(index_bytes);
    }

    fn try_run(&mut self, shared: &WalShared, sync: &dyn Fn() -> Result<(), AppendError>) -> io::Result<()> {
        // In this order, the settling sees all that the covered segments have superseded.
        if is_too_heavy(shared) {
            cover_oldest(shared);
        }
        match settle(&shared.index) {
            Ok(dead_ranges) if !self.needs_recount => self.dead_ranges += dead_ranges,
            _ => {
                self.needs_recount = true;
                recount(shared)?;
                (self.needs_recount, self.pause) = (false, None);
            }
        }
        if self.is_paused(shared) || !self.is_catalog_due(shared) {
            return Ok(());
        }
        let stored = self.store(shared, sync);
        let (file, end_row) = {
            let paging = &mut shared.index.write().paging;
            paging.is_outdated |= stored.is_err();
            (paging.file.clone(), paging.end_row)
        };
        catalog::remove_unused(&*shared.disk, file.as_deref())?;
        if let Some(pages) = file.filter(|_| stored.is_err()) {
            pages.file.set_len(end_row * ROW_BYTES)?;
        }
        stored.inspect(|()| self.pause = None)
    }

    /// An attempt that runs out of space takes it from producers for a moment.
    fn is_paused(&mut self, shared: &WalShared) -> bool {
        self.pause.as_mut().is_some_and(|(free_bytes, calls)| {
            *calls = calls.saturating_sub(1);
            *calls > 0 && shared.space.free_bytes.get() / 2 <= *free_bytes
        })
    }

    fn is_catalog_due(&mut self, shared: &WalShared) -> bool {
        let EntryIndex { segments, paging, .. } = &mut *shared.index.write();
        let before = paging.covered.len();
        paging.covered.retain(|id, it| it.paged_bytes > 0 || segments.contains_key(id));
        self.retired_segments += before - paging.covered.len();
        std::mem::take(&mut paging.is_outdated)
            || self.dead_ranges > max_weight(&shared.options)
            || self.retired_segments > before / RETIRED_PARTS
    }

    fn store(&mut self, shared: &WalShared, sync: &dyn Fn() -> Result<(), AppendError>) -> io::Result<()> {
        (self.dead_ranges, self.retired_segments) = (0, 0);
        self.sweeper.sweep(shared);
        page_out(shared)?;
        let lsn = shared.written_lsn();
        let bytes = catalog::encode(&shared.index.read(), lsn);
        // The catalog leaves out dead records, so those that supersede them must be durable first.
        sync().map_err(io::Error::other)?;
        catalog::store(&*shared.disk, &bytes)
    }
}

fn cover_oldest(shared: &WalShared) {
    let chosen: Vec<_> = {
        let index = shared.index.read();
        let oldest = uncovered(&index).filter(|(.., weight)| *weight > max_weight(&shared.options) / 2);
        oldest.map(|(id, sealed, _)| (Arc::clone(&index.segments[&id].segment), sealed.extent)).collect()
    };
    for (segment, extent) in chosen {
        let header = read_header(&segment).ok().and_then(|found| found.valid());
        let EntryIndex { segments, paging, .. } = &mut *shared.index.write();
        if let Some(SegmentContents::Sealed(sealed)) =
            segments.get_mut(&segment.id).map(|it| &mut it.contents)
        {
            paging.mentions.add(segment.id, &sealed.groups.take().unwrap_or_default());
            paging.covered.insert(segment.id, Covered { header, extent, paged_bytes: 0 });
            paging.is_outdated = true;
        }
    }
}

/// Pages out all ranges of covered segments. The index changes only at the end, so a failure
/// leaves it as it is.
fn page_out(shared: &WalShared) -> io::Result<()> {
    let (from, groups) = {
        let paging = &shared.index.read().paging;
        (paging.file.clone(), Vec::from_iter(paging.mentions.0.keys().copied()))
    };
    let mut writer = open_writer(shared)?;
    let (mut written, mut shares) = (Vec::new(), BTreeMap::new());
    for group in groups {
        written.push((group, writer.write(drafts_of(shared, group, &mut shares), from.as_deref())?));
    }
    writer.file.file.sync_data()?;
    let mut index = shared.index.write();
    (index.paging.file, index.paging.end_row) = (Some(writer.file), writer.end_row);
    index.paging.add_shares(shares);
    written.into_iter().for_each(|(group, pages)| index.use_pages(group, pages, true));
    Ok(())
}

/// Begins the next page file if most of this one is dead.
fn open_writer(shared: &WalShared) -> io::Result<PageWriter> {
    let (file, end_row, live_rows) = {
        let paging = &shared.index.read().paging;
        (
            paging.file.clone(),
            paging.end_row,
            paging.pages.values().flatten().map(|it| it.row_count()).sum::<u64>(),
        )
    };
    let disk = &*shared.disk;
    match file {
        Some(file) if end_row <= 3 * live_rows || 2 * live_rows > room_rows(disk)? => {
            PageWriter::new(disk, file, end_row)
        }
        old => PageWriter::new(disk, PageFile::create(disk, old.map_or(0, |it| it.generation + 1))?, 0),
    }
}

fn drafts_of(shared: &WalShared, group: GroupId, shares: &mut BTreeMap<SegmentId, u64>) -> Vec<Draft> {
    let index = shared.index.read();
    let pages = index.paging.pages.get(&group).cloned().unwrap_or_default();
    let ranges = index.groups.get(&group).into_iter().flat_map(|log| &log.ranges);
    // A page that has just been restored still counts until the next settling.
    let new = ranges
        .filter(|it| index.paging.covered.contains_key(&it.segment) && page_at(&pages, it.first).is_none());
    let new = Vec::from_iter(
        new.filter_map(|it| Some((*it, Arc::clone(&index.segments.get(&it.segment)?.segment)))),
    );
    drop(index);
    let mut drafts = Vec::from_iter(pages.into_iter().map(Draft::of_page));
    for (range, segment) in new {
        *shares.entry(range.segment).or_default() += share_bytes(&range);
        drafts.push(Draft::of_range(range, &segment));
    }
    drafts
}
