//! Measures what the node's disk is doing, so that a check can tell its state without waiting for it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    Read,
    Write,
    /// It waits for earlier writes, so it may take long on a busy disk.
    Sync,
    /// It may wait for the journal in the same way, but its end doesn't show that the device works.
    Other,
}

/// What the disk has done since the last sample. Waits are counted in samples, so that a pause of the process
/// adds nothing to them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSample {
    /// The longest waits among the operations that are under way.
    pub read_wait: u32,
    pub write_wait: u32,
    pub other_wait: u32,
    pub since_sync: u32,
    /// The longest operation that has ended.
    pub longest: Duration,
    pub bytes: u64,
    pub has_failed_read: bool,
}

impl DiskSample {
    /// A long sync doesn't count while others end.
    pub fn storing_wait(&self) -> u32 {
        self.write_wait.max(self.other_wait.min(self.since_sync))
    }

    /// The worse of two disks.
    pub fn worse(self, other: Self) -> Self {
        let slower = std::cmp::max_by_key(self, other, |it| (it.storing_wait(), it.other_wait, it.longest));
        Self {
            read_wait: self.read_wait.max(other.read_wait),
            has_failed_read: self.has_failed_read || other.has_failed_read,
            bytes: self.bytes + other.bytes,
            ..slower
        }
    }
}

#[derive(Debug, Default)]
struct Measured {
    /// Each with its wait. Free places are reused.
    pending: Vec<Option<(Operation, u32)>>,
    sample: DiskSample,
    reads: u64,
}

#[derive(Debug, Default)]
pub struct DiskMeter {
    measured: Mutex<Measured>,
    is_closed: AtomicBool,
}

/// An operation that is under way until this is dropped.
pub(super) struct Pending<'a> {
    meter: &'a DiskMeter,
    place: usize,
    begun: Instant,
}

impl DiskMeter {
    pub(super) fn begin(&self, operation: Operation, bytes: usize) -> Pending<'_> {
        let (begun, mut measured) = (Instant::now(), self.measured.lock());
        let Measured { pending, sample, reads } = &mut *measured;
        *reads += u64::from(operation == Operation::Read);
        sample.bytes += bytes as u64;
        let place = pending.iter().position(Option::is_none).unwrap_or(pending.len());
        pending.resize(pending.len().max(place + 1), None);
        pending[place] = Some((operation, 0));
        Pending { meter: self, place, begun }
    }

    /// Further operations fail at once, so that no more threads wait for a disk that was given up.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Whether an operation that a sample has seen is still under way.
    pub fn is_waiting(&self) -> bool {
        self.measured.lock().pending.iter().flatten().any(|(_, wait)| *wait > 0)
    }

    pub fn reads(&self) -> u64 {
        self.measured.lock().reads
    }

    pub(super) fn note_failed_read(&self) {
        self.measured.lock().sample.has_failed_read = true;
    }

    /// Only one task may take samples, at a steady pace.
    pub fn sample(&self) -> DiskSample {
        let mut measured = self.measured.lock();
        let mut sample = std::mem::take(&mut measured.sample);
        measured.sample.since_sync = sample.since_sync.saturating_add(1);
        for (operation, wait) in measured.pending.iter_mut().flatten() {
            let longest = match operation {
                Operation::Read => &mut sample.read_wait,
                Operation::Write => &mut sample.write_wait,
                Operation::Sync | Operation::Other => &mut sample.other_wait,
            };
            (*longest, *wait) = ((*longest).max(*wait), wait.saturating_add(1));
        }
        sample
    }
}

impl Drop for Pending<'_> {
    fn drop(&mut self) {
        let (took, mut measured) = (self.begun.elapsed(), self.meter.measured.lock());
        measured.sample.longest = measured.sample.longest.max(took);
        if let Some((Operation::Sync, _)) = measured.pending[self.place].take() {
            measured.sample.since_sync = 0;
        }
    }
}
