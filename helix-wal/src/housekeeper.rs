//! Background work on files: runs the jobs, and prepares and retires segments.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::cache::page_release::write_back;
use crate::concurrent::Schedule;
use crate::disk::{is_out_of_files, is_out_of_space};
use crate::entry_index::SegmentEntry;
use crate::error::FatalError;
use crate::format::segment::{BLOCK_BYTES, FileName, Segment};
use crate::sealer::seal_waiting;
use crate::segment_pool::SpareFile;
use crate::shared::{HousekeeperJob, WalShared};
use crate::types::SegmentId;

/// The threads that do the jobs. Under load a sync takes most of a second, so no job that syncs may delay
/// those of another thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Housekeeper {
    Sealer,
    Preparer,
    Flusher,
}

impl Housekeeper {
    pub(crate) fn does(self, job: &HousekeeperJob) -> bool {
        let thread = match job {
            HousekeeperJob::Seal | HousekeeperJob::SyncNames | HousekeeperJob::RefreshSpace => Self::Sealer,
            HousekeeperJob::Prepare | HousekeeperJob::ZeroFill => Self::Preparer,
            HousekeeperJob::Writeback { .. } => Self::Flusher,
        };
        self == thread
    }

    /// Does the jobs of this thread until told to stop.
    pub(crate) fn run(self, shared: &Arc<WalShared>) {
        while let Some(job) = shared.wait_job(|job| self.does(job)) {
            do_job(shared, job, Schedule::Concurrent);
        }
    }
}

/// Does one job of this thread, or of any, if there is one.
pub(crate) fn step(shared: &Arc<WalShared>, thread: Option<Housekeeper>) -> bool {
    let job = shared.take_job(|job| thread.is_none_or(|thread| thread.does(job)));
    job.map(|job| do_job(shared, job, Schedule::NewestFirst)).is_some()
}

fn do_job(shared: &Arc<WalShared>, job: HousekeeperJob, schedule: Schedule) {
    if shared.failure().is_some() {
        return;
    }
    match job {
        HousekeeperJob::Seal => seal_waiting(shared, schedule),
        HousekeeperJob::Prepare => prepare_ahead(shared),
        HousekeeperJob::ZeroFill => {
            // The segment is usable without its zeros, and its first sync reports a failing disk.
            if let Some(segment) = shared.pool.next_prepared()
                && let Err(error) = segment.zero_fill.write_piece(&*segment.file, &shared.options)
            {
                tracing::debug!(%error, segment = %segment.id, "writing zeros");
            }
        }
        HousekeeperJob::SyncNames => {
            if let Err(error) = shared.names.sync_all(&*shared.disk) {
                shared.fail(&FatalError::new("syncing the directory", error));
            }
        }
        HousekeeperJob::Writeback { segment, position, len } => {
            // Only hints; the following sync reports errors.
            if let Err(error) = write_back(shared, &segment, position, len) {
                tracing::debug!(%error, segment = %segment.id, "starting writeback");
            }
        }
        // Only another attempt shows whether files can be opened again.
        HousekeeperJob::RefreshSpace if shared.space.out_of_files.load(Ordering::Relaxed) => {
            prepare_ahead(shared);
        }
        HousekeeperJob::RefreshSpace => shared.space.refresh(&*shared.disk),
    }
}

/// Prepares as many segments as are wanted. The writer may use each of them at once.
fn prepare_ahead(shared: &WalShared) {
    shared.space.refresh(&*shared.disk);
    while shared.pool.begin_preparing(shared.is_short_of_space()) && prepare_next(shared) {
        shared.space.refresh(&*shared.disk);
    }
    shared.push_job(HousekeeperJob::SyncNames);
}

/// Prepares another segment. Without space it returns false, and the writer tries again when it needs one.
fn prepare_next(shared: &WalShared) -> bool {
    match prepare(shared) {
        Ok(segment) => {
            shared.pool.end_preparing(Some(segment));
            true
        }
        Err(error) => {
            shared.pool.end_preparing(None);
            if is_out_of_files(&error) {
                // `prepare` has logged it.
            } else if is_out_of_space(&error) {
                tracing::warn!("no disk space for another log segment; free space or lower the retention");
            } else {
                shared.fail(&FatalError::new("preparing a segment", error));
            }
            false
        }
    }
}

/// Creates a segment without valid content, from a retired file if there is one. Its name is not durable yet.
/// This syncs nothing, because the writer may wait for it.
pub(crate) fn prepare(shared: &WalShared) -> io::Result<Arc<Segment>> {
    let prepared = try_prepare(shared);
    let error = prepared.as_ref().err().filter(|error| is_out_of_files(error));
    let was_logged = shared.space.out_of_files.swap(error.is_some(), Ordering::Relaxed);
    if let Some(error) = error.filter(|_| !was_logged) {
        tracing::warn!(%error, "cannot prepare a log segment; raise the limit of open files (ulimit -n)");
    }
    prepared
}

/// Prepares a short segment on a disk without room for a whole one. The owner can then store what its start
/// needs.
pub(crate) fn prepare_short(shared: &WalShared) -> Option<Arc<Segment>> {
    const LEAST_BYTES: u64 = 64 << 10;
    let bytes =
        (shared.disk.free_bytes().ok()? / 2).min(shared.options.segment_bytes) / LEAST_BYTES * LEAST_BYTES;
    let id = (bytes > 0).then(|| shared.allocate_segment_id())?;
    let file = shared.disk.create(&FileName::Segment(id).to_string(), bytes).ok()?;
    shared.short_segment.set((id, bytes)).ok()?;
    shared.names.give(id);
    Some(Segment::new(id, file))
}

fn try_prepare(shared: &WalShared) -> io::Result<Arc<Segment>> {
    let id = shared.allocate_segment_id();
    let name = FileName::Segment(id).to_string();
    let spare = shared.pool.take_durable_spare();
    let gains_from_zeros = spare.is_none() && !shared.disk.copies_on_write();
    let file = match spare {
        Some(spare) => {
            let spare_name = FileName::Spare(spare.id).to_string();
            let opened = shared.disk.open(&spare_name);
            let allocated =
                opened.and_then(|file| file.allocate(shared.options.segment_bytes).map(|()| file));
            let file = match allocated {
                Ok(file) => file,
                Err(error) => {
                    shared.pool.add_spare(spare);
                    return Err(error);
                }
            };
            // Zeros mark the segment as unused. Write a whole block: for a part, the kernel would first read
            // the rest.
            let head_bytes = BLOCK_BYTES.min(shared.options.segment_bytes) as usize;
            file.write_at(&[0; BLOCK_BYTES as usize][..head_bytes], 0)?;
            shared.disk.rename(&spare_name, &name)?;
            file
        }
        None => shared.disk.create(&name, shared.options.segment_bytes)?,
    };
    shared.names.give(id);
    let segment = Segment::new(id, file);
    if gains_from_zeros {
        segment.zero_fill.allow();
    }
    Ok(segment)
}

/// Takes segments out of use. When this returns, their files have been removed or renamed; the next directory
/// sync makes that durable. Returns the bytes freed. After an error, the remaining segments stay in the
/// index.
pub(crate) fn retire(
    shared: &WalShared,
    segments: &[SegmentId],
    may_reuse: &dyn Fn(SegmentId) -> bool,
) -> io::Result<u64> {
    let mut retired = VecDeque::new();
    {
        let mut index = shared.index.write();
        retired.extend(segments.iter().filter_map(|segment| index.segments.remove(segment)));
    }
    let put_back = |left: VecDeque<SegmentEntry>| {
        shared.index.write().segments.extend(left.into_iter().map(|entry| (entry.segment.id, entry)));
    };
    if !retired.is_empty()
        && let Err(error) = shared.store_inventory()
    {
        put_back(retired);
        return Err(error);
    }
    let mut freed_bytes = 0;
    while let Some(entry) = retired.pop_front() {
        if let Err(error) = retire_file(shared, &entry, may_reuse(entry.segment.id)) {
            retired.push_front(entry);
            put_back(retired);
            return Err(error);
        }
        shared.index.write().unsorted.remove(&entry.segment.id);
        freed_bytes += entry.file_bytes;
        shared.stats.segments_retired.add(1);
    }
    Ok(freed_bytes)
}

/// Removes unused files until `wanted_bytes` are free or no such files are left. Returns the free bytes.
pub(crate) fn make_room(shared: &WalShared, wanted_bytes: u64) -> io::Result<u64> {
    loop {
        shared.space.refresh(&*shared.disk);
        let free_bytes = shared.space.free_bytes.get();
        if free_bytes >= wanted_bytes || (release_spare(shared)?.is_none() && !release_prepared(shared)?) {
            return Ok(free_bytes);
        }
    }
}

/// Removes a retired file. Returns the bytes freed.
pub(crate) fn release_spare(shared: &WalShared) -> io::Result<Option<u64>> {
    let Some(spare) = shared.pool.take_any_spare() else { return Ok(None) };
    shared.disk.remove(&FileName::Spare(spare.id).to_string())?;
    Ok(Some(spare.bytes))
}

/// Removes all unused files. Returns a number from which on no segment is a reused file, until the next one
/// is retired; `None` while a segment is being prepared.
pub(crate) fn release_all(shared: &WalShared) -> io::Result<Option<SegmentId>> {
    while release_spare(shared)?.is_some() {}
    let Some((prepared, first_fresh)) = shared.pool.take_all_prepared(|| shared.allocate_segment_id()) else {
        return Ok(None);
    };
    prepared.iter().try_for_each(|segment| shared.disk.remove(&segment.name()))?;
    shared.push_job(HousekeeperJob::Prepare);
    shared.disk.sync_dir()?;
    Ok(Some(first_fresh))
}

/// Removes a prepared segment. False if the log needs them all.
fn release_prepared(shared: &WalShared) -> io::Result<bool> {
    let needed = usize::from(shared.space.active_bytes.get() < shared.options.segment_bytes / 2);
    let Some(segment) = shared.pool.take_surplus(needed) else { return Ok(false) };
    shared.disk.remove(&segment.name())?;
    Ok(true)
}

fn retire_file(shared: &WalShared, entry: &SegmentEntry, may_reuse: bool) -> io::Result<()> {
    let SegmentEntry { segment, file_bytes, .. } = entry;
    let file_bytes = *file_bytes;
    shared.footers.forget(segment.id);
    shared.page_cache.forget(segment.id);
    let name = segment.name();
    // The segment is no longer in the index, so no new readers appear. While one is left, the file must keep
    // its bytes.
    let unused = Arc::strong_count(segment) == 1;
    // If space is short, free it instead of keeping the file for reuse.
    let wanted = !shared.is_short_of_space()
        && shared.pool.wants_spare()
        && file_bytes <= shared.options.segment_bytes
        && file_bytes >= shared.options.segment_bytes / 2;
    if unused && wanted && may_reuse {
        shared.disk.rename(&name, &FileName::Spare(segment.id).to_string())?;
        shared.pool.add_spare(SpareFile { id: segment.id, bytes: file_bytes, durable: false });
        Ok(())
    } else {
        if !unused {
            segment.file.keep_open()?;
        }
        shared.disk.remove(&name)
    }
}
