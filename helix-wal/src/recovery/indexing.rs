//! Builds the index from the catalog and the segments that it does not cover, or from all segments.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::io;

use parking_lot::RwLock;

use super::by_group::ByGroup;
use super::resolve::{Candidates, Evidence, Rejected, Resolved, SegmentView, resolve_group};
use super::{LoadedContents, LoadedSegment, failed, load, meta_at};
use crate::disk::{Disk, is_out_of_space};
use crate::entry_index::EntryIndex;
use crate::error::OpenError;
use crate::format::footer::{Directory, Extent};
use crate::format::meta::{EntryMeta, RunSummary};
use crate::format::segment::{FORMAT_VERSION, FileName, HeaderFound, Segment};
use crate::options::WalOptions;
use crate::paging::catalog::Catalog;
use crate::paging::page::PageFile;
use crate::paging::page_out::{Draft, PageWriter};
use crate::paging::settle::settle;
use crate::paging::{Covered, SEGMENT_WEIGHT, max_weight, share_bytes};
use crate::range::Range;
use crate::recovered::Recovered;
use crate::types::{GroupId, LogIndex, Lsn, SegmentId};

/// A rebuild logs its progress if it has this many segments.
const LONG_REBUILD_SEGMENTS: usize = 500;
const PROGRESS_LINES: usize = 20;

pub(super) struct Indexing<'a> {
    disk: &'a dyn Disk,
    options: &'a WalOptions,
    pub(super) loaded: BTreeMap<SegmentId, LoadedSegment>,
    sealed: ByGroup<'a>,
    index: EntryIndex,
    /// There is no catalog, so old segments are covered on the way.
    is_rebuild: bool,
    is_long: bool,
    weight: usize,
    /// The catalog does not fit the segments.
    is_refuted: Cell<bool>,
}

impl<'a> Indexing<'a> {
    /// Reads the directories of sealed segments that the catalog lacks, and all frames of the unsealed ones.
    pub(super) fn load(
        disk: &'a dyn Disk,
        options: &'a WalOptions,
        segments: &[SegmentId],
        catalog: Option<Catalog>,
    ) -> Result<Self, OpenError> {
        let is_rebuild = catalog.is_none();
        let Catalog { lsn, paging, file_bytes, states, unsorted } = catalog.unwrap_or_default();
        let mut this = Self {
            disk,
            options,
            loaded: BTreeMap::new(),
            sealed: ByGroup::new(disk, options),
            index: EntryIndex { paging, unsorted, ..EntryIndex::default() },
            is_rebuild,
            is_long: is_rebuild && segments.len() >= LONG_REBUILD_SEGMENTS,
            weight: 0,
            is_refuted: Cell::new(false),
        };
        for (done, id) in segments.iter().rev().enumerate() {
            this.show_progress("reading footers", done, segments.len());
            let one = this
                .load_one(*id)
                .map_err(|error| failed(format!("reading {}", FileName::Segment(*id)), error))?;
            if let HeaderFound::OtherVersion(found) = one.header {
                return Err(OpenError::Version { segment: *id, found, supported: FORMAT_VERSION });
            }
            *this.is_refuted.get_mut() |= file_bytes.get(id).is_some_and(|bytes| *bytes != one.file_bytes);
            this.loaded.insert(*id, one);
        }
        *this.is_refuted.get_mut() |=
            this.loaded.values().map(LoadedSegment::max_lsn).max().unwrap_or_default() < lsn;
        for state in states.into_iter().filter(|state| this.loaded.contains_key(&state.segment)) {
            this.sealed.in_memory.entry(state.meta.group).or_default().states.push(state);
        }
        for (group, pages) in &this.index.paging.pages {
            this.sealed
                .in_memory
                .entry(*group)
                .or_default()
                .runs
                .extend(pages.iter().map(|page| (page.range, false)));
        }
        Ok(this)
    }

    fn show_progress(&self, step: &str, done: usize, all: usize) {
        if self.is_long && done.is_multiple_of(all.div_ceil(PROGRESS_LINES)) {
            tracing::info!("rebuilding the index of the write-ahead log: {step}, {} %", 100 * done / all);
        }
    }

    fn load_one(&mut self, id: SegmentId) -> io::Result<LoadedSegment> {
        let segment = Segment::new(id, self.disk.open(&FileName::Segment(id).to_string())?);
        segment.close_when_idle();
        if let Some(covered) = self.index.paging.covered.get(&id) {
            let Extent { data_end, min_lsn, max_lsn } = covered.extent;
            let contents =
                LoadedContents::Sealed(Directory { data_end, min_lsn, max_lsn, ..Directory::default() });
            let (header, file_bytes) =
                (covered.header.map_or(HeaderFound::Invalid, HeaderFound::Valid), segment.file.len_bytes()?);
            return Ok(LoadedSegment {
                segment,
                header,
                file_bytes,
                contents,
                groups: None,
                is_durable: true,
            });
        }
        let mut one = load(segment)?;
        let repair = one.is_repair();
        let LoadedContents::Sealed(directory) = &mut one.contents else { return Ok(one) };
        let (groups, paging) = (directory.groups(), &mut self.index.paging);
        self.weight += groups.len() + SEGMENT_WEIGHT;
        if self.is_rebuild && self.weight > max_weight(self.options) && !repair && directory.damage.is_empty()
        {
            paging.mentions.add(id, &groups);
            paging.covered.insert(
                id,
                Covered { header: one.header.valid(), extent: directory.extent(), paged_bytes: 0 },
            );
            paging.is_outdated = true;
        } else {
            one.groups = Some(groups.into());
        }
        let (runs, states) = (std::mem::take(&mut directory.runs), std::mem::take(&mut directory.states));
        self.sealed.add(&SegmentView { id, scanned: false, repair, runs, states })?;
        Ok(one)
    }

    /// Determines the live records. Records that follow a lost one are dropped as if they had never been
    /// written: they supersede nothing and are left out of the footers, so the next recovery does not see
    /// them.
    pub(super) fn resolve(&mut self, evidence: Evidence, recovered: &mut Recovered) -> io::Result<()> {
        let mut scanned = self.scanned();
        let mut open = BTreeSet::from_iter(scanned.keys().chain(self.sealed.in_memory.keys()).copied());
        while !open.is_empty() {
            let (mut rejected, all) = (Vec::new(), open.len());
            for (done, group) in std::mem::take(&mut open).into_iter().enumerate() {
                self.show_progress("sorting them by partition", done, all);
                let (mut candidates, mut resolved) = (self.sealed.get(group)?, Resolved::default());
                candidates.extend(scanned.remove(&group).unwrap_or_default());
                resolve_group(
                    group,
                    candidates,
                    evidence,
                    &|segment, run, index| self.meta_at(segment, run, index),
                    &mut resolved,
                );
                if resolved.rejected.is_empty() {
                    self.accept(group, resolved, recovered)?;
                } else {
                    rejected.extend(resolved.rejected);
                    open.insert(group);
                }
            }
            self.leave_out(&rejected, recovered);
            scanned = self.scanned();
        }
        recovered.missing.sort_by_key(|range| range.group);
        recovered.inconsistent.sort_unstable();
        recovered.truncated.sort_unstable();
        recovered.truncated.dedup();
        Ok(())
    }

    fn scanned(&self) -> BTreeMap<GroupId, Candidates> {
        let mut all = BTreeMap::new();
        for (id, one) in &self.loaded {
            let LoadedContents::Classified(classified) = &one.contents else { continue };
            let groups = &classified.index.groups;
            let runs =
                groups.iter().flat_map(|(group, it)| it.runs.iter().map(|run| run.summary(*group))).collect();
            let states = groups.values().flat_map(|it| it.states.iter().copied()).collect();
            SegmentView { id: *id, scanned: true, repair: one.is_repair(), runs, states }.add_to(&mut all);
        }
        all
    }

    fn meta_at(&self, segment: SegmentId, run: &RunSummary, index: LogIndex) -> Option<EntryMeta> {
        if segment != Range::PAGED {
            return meta_at(self.loaded.get(&segment)?, run, index);
        }
        let page = self.index.paging.page_at(run.group, index).zip(self.index.paging.file.as_ref());
        let row = page.and_then(|(page, file)| page.range_at(file, index).ok());
        let meta = row.and_then(|row| self.meta_at(row.segment, &row.run, index));
        self.is_refuted.set(self.is_refuted.get() || meta.is_none());
        meta
    }

    fn accept(&mut self, group: GroupId, resolved: Resolved, recovered: &mut Recovered) -> io::Result<()> {
        recovered.missing.extend(resolved.missing);
        recovered.inconsistent.extend(resolved.inconsistent);
        self.index.groups.extend(resolved.groups);
        self.index.deleted.extend(resolved.deleted);
        // Without space, the ranges stay in memory until a reclaim has made some.
        self.page_out(group).or_else(|error| if is_out_of_space(&error) { Ok(()) } else { Err(error) })
    }

    fn page_out(&mut self, group: GroupId) -> io::Result<()> {
        let EntryIndex { groups, paging, .. } = &mut self.index;
        let ranges = groups.get(&group).into_iter().flat_map(|log| &log.ranges);
        let ranges = Vec::from_iter(ranges.filter(|it| paging.covered.contains_key(&it.segment)));
        if ranges.is_empty() {
            return Ok(());
        }
        let file = match &paging.file {
            Some(file) => file,
            None => paging.file.insert(PageFile::create(self.disk, 0)?),
        };
        let mut writer = PageWriter::new(self.disk, std::sync::Arc::clone(file), paging.end_row)?;
        let pages = writer.write(
            ranges.iter().map(|it| Draft::of_range(**it, &self.loaded[&it.segment].segment)).collect(),
            None,
        )?;
        paging.end_row = writer.end_row;
        paging.add_shares(ranges.iter().map(|it| (it.segment, share_bytes(it))));
        self.index.use_pages(group, pages, true);
        Ok(())
    }

    fn leave_out(&mut self, rejected: &[Rejected], recovered: &mut Recovered) {
        for (id, one) in &mut self.loaded {
            let LoadedContents::Classified(classified) = &mut one.contents else { continue };
            let mut lsns: HashSet<Lsn> = HashSet::new();
            for one in rejected {
                match *one {
                    Rejected::Checkpoint(segment, lsn) if segment == *id => lsns.extend([lsn]),
                    Rejected::Run(segment, group, first) if segment == *id => {
                        let Some(run) = classified.index.run_of(group, first) else { continue };
                        recovered.truncated.push(group);
                        recovered.truncated_bytes += run.bytes;
                        lsns.extend(run.entries.iter().map(|entry| entry.lsn));
                    }
                    _ => {}
                }
            }
            if !lsns.is_empty() {
                classified.leave_out(&lsns);
            }
        }
    }

    /// `None` if the catalog does not fit: it must, above all, need no segment that is gone.
    pub(super) fn finish(self) -> Option<(BTreeMap<SegmentId, LoadedSegment>, EntryIndex)> {
        let index = RwLock::new(self.index);
        settle(&index).ok()?;
        let index = index.into_inner();
        let has_all =
            index.paging.covered.iter().all(|(id, it)| it.paged_bytes == 0 || self.loaded.contains_key(id));
        (has_all && !self.is_refuted.get()).then_some((self.loaded, index))
    }
}
