//! Estimates how much can still be written, without asking the file system each time.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::disk::Disk;
use crate::error::OutOfSpace;
use crate::options::{SpaceClass, WalOptions};
use crate::segment_pool::SegmentPool;
use crate::stats::Counter;

/// With fewer free inodes, the log takes only critical records. The rest is for freeing space, and for the
/// small files that are replaced beside the log.
const LEAST_INODES: u64 = 16;

/// Counters that the writer and the housekeeper keep up to date.
#[derive(Default)]
pub(crate) struct Space {
    /// Free bytes of the file system when last asked.
    pub(crate) free_bytes: Counter,
    /// Free bytes in the active segment.
    pub(crate) active_bytes: Counter,
    /// Queued bytes not yet written.
    pub(crate) queued_bytes: Counter,
    /// The last attempt to prepare a segment failed because too many files were open.
    pub(crate) out_of_files: AtomicBool,
    /// The file system had too few inodes when last asked.
    pub(crate) out_of_inodes: AtomicBool,
    /// The files of the log reserve nothing: every write may need free space.
    copies_on_write: AtomicBool,
}

impl Space {
    /// Asks the file system.
    pub(crate) fn refresh(&self, disk: &dyn Disk) {
        self.copies_on_write.store(disk.copies_on_write(), Ordering::Relaxed);
        if let Ok(free_bytes) = disk.free_bytes() {
            self.free_bytes.set(free_bytes);
        }
        self.note_inodes(disk.free_inodes());
    }

    pub(crate) fn note_inodes(&self, free_inodes: Option<u64>) {
        self.out_of_inodes.store(free_inodes.is_some_and(|free| free < LEAST_INODES), Ordering::Relaxed);
    }

    pub(crate) fn check(
        &self,
        requested: u64,
        class: SpaceClass,
        pool: &SegmentPool,
        options: &WalOptions,
    ) -> Result<(), OutOfSpace> {
        let WalOptions { segment_bytes, reserve_bytes, .. } = *options;
        // The log grows by whole segments, so less than one is useless.
        let out_of_files = self.out_of_files.load(Ordering::Relaxed);
        let unopened = (self.free_bytes.get() / segment_bytes).saturating_add(pool.spare_count() as u64);
        let segments = if out_of_files { 0 } else { unopened }.saturating_add(pool.prepared_count() as u64);
        let whole = segments.saturating_mul(segment_bytes);
        let mut total = whole.saturating_add(self.active_bytes.get());
        if self.copies_on_write.load(Ordering::Relaxed) {
            // The file system is asked once per segment, so that much may be gone already.
            let uncounted = if matches!(class, SpaceClass::Normal) { segment_bytes } else { 0 };
            total = total.min(self.free_bytes.get().saturating_sub(uncounted));
        }
        let total = total.saturating_sub(self.queued_bytes.get());
        let reserve = match class {
            SpaceClass::Normal => reserve_bytes,
            SpaceClass::Critical => 0,
        };
        let lacks_inodes = matches!(class, SpaceClass::Normal) && self.out_of_inodes.load(Ordering::Relaxed);
        let available = if lacks_inodes { 0 } else { total.saturating_sub(reserve) };
        if requested <= available {
            return Ok(());
        }
        Err(OutOfSpace { requested, available, reserve, out_of_files })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::FaultyDisk;
    use crate::segment_pool::SpareFile;
    use crate::types::SegmentId;

    /// With segments of 100 bytes.
    fn check(
        space: &Space,
        bytes: u64,
        class: SpaceClass,
        spares: u64,
        reserve_bytes: u64,
    ) -> Result<(), OutOfSpace> {
        let options = WalOptions { segment_bytes: 100, reserve_bytes, ..WalOptions::default() };
        let spares = (0..spares).map(|id| SpareFile { id: SegmentId(id), bytes: 100, durable: true });
        space.check(bytes, class, &SegmentPool::new(&options, spares.collect()), &options)
    }

    #[test]
    fn the_last_inodes_are_for_critical_records() {
        let space = Space::default();
        space.free_bytes.set(1000);
        for (free_inodes, takes_all) in
            [(Some(LEAST_INODES), true), (Some(LEAST_INODES - 1), false), (None, true)]
        {
            space.note_inodes(free_inodes);
            assert_eq!(check(&space, 1, SpaceClass::Normal, 0, 0).is_ok(), takes_all, "{free_inodes:?}");
            check(&space, 1, SpaceClass::Critical, 0, 0).unwrap();
        }
    }

    #[test]
    fn spare_and_active_segments_count_and_only_critical_requests_use_the_reserve() {
        let disk = FaultyDisk::new(1);
        disk.set_capacity_bytes(250);
        let space = Space::default();
        space.refresh(&disk);
        space.active_bytes.set(50);
        space.queued_bytes.set(10);
        let check = |bytes, class| check(&space, bytes, class, 1, 60);
        assert_eq!(check(280, SpaceClass::Normal), Ok(()));
        let refused = check(281, SpaceClass::Normal).unwrap_err();
        assert_eq!((refused.available, refused.reserve), (280, 60));
        assert_eq!(check(340, SpaceClass::Critical), Ok(()));
        assert!(check(341, SpaceClass::Critical).is_err());
    }

    #[test]
    fn free_space_counts_in_whole_segments() {
        let disk = FaultyDisk::new(1);
        let space = Space::default();
        space.active_bytes.set(10);
        let check = |bytes| check(&space, bytes, SpaceClass::Critical, 0, 0).is_ok();
        assert!(check(10) && !check(11), "the free space is not known yet");
        disk.set_capacity_bytes(199);
        space.refresh(&disk);
        assert!(check(110) && !check(111));
        space.queued_bytes.set(1000);
        assert!(check(0) && !check(1), "more is queued than fits");
    }

    #[test]
    fn existing_files_are_no_free_space_where_writes_make_copies() {
        let space = Space { copies_on_write: true.into(), ..Space::default() };
        space.free_bytes.set(170);
        space.active_bytes.set(50);
        let available = |class| check(&space, u64::MAX, class, 5, 60).unwrap_err().available;
        assert_eq!([SpaceClass::Normal, SpaceClass::Critical].map(available), [10, 170]);
    }
}
