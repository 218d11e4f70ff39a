//! Fills one new segment with live records, in steps. Several of these may work at the same time.

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use crate::cache::page_release::release_copy;
use crate::copies::CopyWriter;
use crate::disk::is_out_of_files;
use crate::entry_index::StateRef;
use crate::error::{ReadError, ReclaimError};
use crate::format::frame::FrameHeader;
use crate::format::meta::EntryMeta;
use crate::format::segment::Segment;
use crate::range::Range as LogRange;
use crate::reader;
use crate::reclaim::survivor::{Obstacle, Sources, Survivor};
use crate::record::StoredRecord;
use crate::segment_reader::{Loaded, ReadMode, read_entries, read_frame};
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, Lsn, SegmentId};

/// Bytes read at once, unless a single record is longer.
const READ_BYTES: u64 = 1 << 20;
/// The records of a read hold the memory of all that lies between them.
const READ_MODE: ReadMode<'static> =
    ReadMode { chunks: None, max_foreign_bytes: 4 * READ_BYTES, loaded: None };

/// The part of a range that has not been copied yet.
struct Remainder {
    group: GroupId,
    next: LogIndex,
    /// All entries of the run in the source, ...
    run: Arc<[EntryMeta]>,
    /// ... and which of them are left.
    left: Range<usize>,
}

pub(super) struct Copier {
    sources: Arc<Sources>,
    repair: bool,
    survivors: VecDeque<Survivor>,
    /// What is left of the first survivor, if part of it has been copied.
    rest: Option<Remainder>,
    target: Option<CopyWriter>,
    /// Sources that it could not read, and the bytes that it has copied. The rewrite takes both after each step.
    pub(super) blocked: HashMap<SegmentId, Obstacle>,
    pub(super) copied_bytes: u64,
}

impl Copier {
    pub(super) fn new(sources: Arc<Sources>, repair: bool, survivors: VecDeque<Survivor>) -> Self {
        Self {
            sources,
            repair,
            survivors,
            rest: None,
            target: None,
            blocked: HashMap::new(),
            copied_bytes: 0,
        }
    }

    pub(super) fn is_done(&self) -> bool {
        self.survivors.is_empty() && self.target.is_none()
    }

    pub(super) fn abandon(&mut self, shared: &WalShared) -> Result<(), ReclaimError> {
        self.target.take().map_or(Ok(()), |target| target.abandon(shared))
    }

    pub(super) fn copy_some(&mut self, shared: &WalShared, allowed_bytes: u64) -> Result<(), ReclaimError> {
        while self.copied_bytes < allowed_bytes {
            if self.survivors.is_empty() {
                return self.install(shared);
            }
            if self.target.is_none() {
                self.target = Some(CopyWriter::create(shared)?);
            }
            match self.copy_first(shared, allowed_bytes - self.copied_bytes) {
                // It may be possible to open files again later.
                Err(ReclaimError::Read(ReadError::Io(error))) if is_out_of_files(&error) => {
                    return Err(ReadError::Io(error).into());
                }
                Err(ReclaimError::Read(error)) => self.leave_source(&error),
                other => other?,
            }
        }
        self.target.as_mut().map_or(Ok(()), CopyWriter::wait_for_disk)
    }

    /// Copies the first survivor or a part of it.
    fn copy_first(&mut self, shared: &WalShared, allowed_bytes: u64) -> Result<(), ReclaimError> {
        let (Some(survivor), Some(target)) = (self.survivors.front(), &mut self.target) else {
            return Ok(());
        };
        let complete = match (survivor, self.sources.get(&survivor.segment())) {
            (Survivor::State(StateRef { meta, .. }), Some(source)) => {
                let damaged = ReadError::Damaged { group: meta.group, index: meta.index };
                let frame = read_frame(source, meta.position, meta.payload_len)?;
                let (header, record) = frame.ok_or(damaged)?;
                target.add(&header, &record)?;
                self.copied_bytes += header.frame_bytes();
                true
            }
            (Survivor::Entries(range), Some(source)) => {
                let rest = match &mut self.rest {
                    Some(rest) => rest,
                    None => {
                        self.rest.insert(Remainder::of(range, reader::stored_run(shared, source, range)?))
                    }
                };
                for stored in rest.read(source, allowed_bytes.min(READ_BYTES))? {
                    let header = FrameHeader::of(&stored.record, stored.lsn, Lsn(0), Lsn(0));
                    target.add(&header, &stored)?;
                    self.copied_bytes += header.frame_bytes();
                }
                rest.left.is_empty()
            }
            (_, None) => true,
        };
        if complete {
            self.rest = None;
            self.survivors.pop_front();
        }
        Ok(())
    }

    /// The first survivor is unreadable. Its segment has to stay, so copying more of it gains nothing.
    fn leave_source(&mut self, error: &ReadError) {
        self.rest = None;
        let Some(mut survivor) = self.survivors.pop_front() else { return };
        if let (Survivor::Entries(range), ReadError::Damaged { index, .. }) = (&mut survivor, error)
            && (range.first..=range.last).contains(index)
        {
            range.last = *index;
        }
        let segment = survivor.segment();
        tracing::warn!(%error, %segment, "a segment keeps its disk space until it is repaired");
        self.survivors.retain(|survivor| survivor.segment() != segment);
        self.blocked.insert(segment, Obstacle { record: survivor, is_damaged: true });
    }

    /// Completes the copy and points the index to it.
    fn install(&mut self, shared: &WalShared) -> Result<(), ReclaimError> {
        let Some(target) = &mut self.target else { return Ok(()) };
        if target.is_empty() {
            return self.abandon(shared);
        }
        let copy = target.finish(shared, self.repair)?;
        self.target = None;

        let mut index = shared.index.write();
        let (id, directory) = copy.enter(&mut index);
        index.move_survivors(&|segment| self.sources.contains_key(&segment), id, &directory);
        drop(index);
        release_copy(shared, id);
        Ok(())
    }
}

impl Remainder {
    fn of(range: &LogRange, run: Arc<[EntryMeta]>) -> Self {
        let at = |index: LogIndex| usize::try_from(index.0 - range.run.first.0).unwrap_or(usize::MAX);
        let end = at(range.last.next()).min(run.len());
        Self { group: range.run.group, next: range.first, run, left: at(range.first).min(end)..end }
    }

    /// Reads the next entries, up to `allowed_bytes` but at least one.
    fn read(&mut self, source: &Segment, allowed_bytes: u64) -> Result<Vec<StoredRecord>, ReadError> {
        let left = &self.run[self.left.clone()];
        let mut bytes = 0;
        let fit = left.iter().take_while(|entry| {
            let first = bytes == 0;
            bytes += entry.frame_bytes();
            first || bytes <= allowed_bytes
        });
        let some = &left[..fit.count()];
        let mut records = Vec::with_capacity(some.len());
        // Sorting keeps the pages of its sources, so announcing each piece would only double the calls.
        let is_cached = [some.first(), some.last()]
            .iter()
            .flatten()
            .all(|it| source.file.is_cached(it.position, it.frame_bytes()));
        let nothing = Loaded::new();
        read_entries(
            source,
            self.group,
            self.next,
            some,
            ReadMode { loaded: is_cached.then_some(&nothing), ..READ_MODE },
            &mut records,
        )?;
        self.next = LogIndex(self.next.0 + records.len() as u64);
        self.left.start += records.len();
        Ok(records)
    }
}
