//! Reads past the page cache.
//!
//! The kernel takes twice as long to load pages into its cache and copy them as to let the disk write into the
//! reader's memory. So long reads of what is not cached are direct ones. There are two exceptions: a slow disk,
//! since the cache loads several ranges at once, and a file that is read again and again.

use std::fs::{File, OpenOptions};
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::sync::Once;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::open_files::OpenFile;

/// Disks transfer whole blocks, from and to aligned memory. Few disks have larger ones.
const BLOCK_BYTES: u64 = 4096;
/// A shorter read gains little.
const MIN_BYTES: u64 = 64 << 10;

#[cfg(target_os = "linux")]
const DIRECT: libc::c_int = libc::O_DIRECT;
#[cfg(not(target_os = "linux"))]
const DIRECT: libc::c_int = 0;

/// A fast disk starts to answer within this time,
const FAST_LATENCY: Duration = Duration::from_millis(2);
/// and reads at least that much per second.
const FAST_BYTES_PER_S: u64 = 50_000_000;
/// The disk counts as slow when so many more reads were slow than fast. Any disk pauses now and then.
const MAX_SLOW_READS: u32 = 16;
/// How long a slow disk is read through the page cache before it gets another chance.
const SLOW_FOR: Duration = Duration::from_secs(1);

/// Decides which reads of a disk are direct ones. Shared by all its files.
#[derive(Debug, Default)]
pub(super) struct DirectReads {
    pace: Mutex<Pace>,
}

impl DirectReads {
    /// The file for a direct read, if this range suits one.
    pub(super) fn suit<'a>(&self, file: &'a OpenFile, position: u64, len: u64) -> Option<&'a DirectFile> {
        self.suit_with(file, len, || CachedPages::of(file, position, len))
    }

    fn suit_with<'a>(
        &self,
        file: &'a OpenFile,
        len: u64,
        pages: impl FnOnce() -> Option<CachedPages>,
    ) -> Option<&'a DirectFile> {
        let suits = len >= MIN_BYTES
            && self.pace.lock().is_fast(Instant::now())
            && pages().is_some_and(|pages| pages.are_few(len, rustix::param::page_size() as u64));
        let direct = if suits { file.direct() } else { None };
        direct.filter(|direct| direct.left_bytes.load(Ordering::Relaxed) > 0)
    }

    /// Reads `len` bytes into aligned memory; fewer only at the end of the file. `None` if the file has to be
    /// read through the page cache from now on: a disk with larger blocks refuses such reads.
    pub(super) fn read(
        &self,
        direct: &DirectFile,
        memory: &mut Vec<u8>,
        position: u64,
        len: usize,
    ) -> Option<Range<usize>> {
        let started = Instant::now();
        let give_up = |error: &io::Error| {
            direct.left_bytes.store(0, Ordering::Relaxed);
            explain_once(error);
        };
        let bytes = read_blocks(&direct.file, memory, position, len).inspect_err(give_up).ok()?;
        direct.left_bytes.fetch_sub(bytes.len() as i64, Ordering::Relaxed);
        self.pace.lock().note(bytes.len() as u64, started.elapsed(), Instant::now());
        Some(bytes)
    }
}

/// Tells the operator why old records cost more CPU time than they could.
fn explain_once(reason: &dyn std::fmt::Display) {
    static EXPLAINED: Once = Once::new();
    EXPLAINED
        .call_once(|| tracing::info!(%reason, "old records are read through the page cache, not directly"));
}

/// Whether the disk is fast enough.
#[derive(Debug, Default)]
struct Pace {
    /// How many more of the last reads were slow than fast.
    slow_reads: u32,
    slow_until: Option<Instant>,
}

impl Pace {
    fn is_fast(&self, now: Instant) -> bool {
        self.slow_until.is_none_or(|until| until <= now)
    }

    fn note(&mut self, bytes: u64, took: Duration, now: Instant) {
        let fast = FAST_LATENCY + Duration::from_nanos(bytes * 1_000_000_000 / FAST_BYTES_PER_S);
        self.slow_reads = if took > fast { self.slow_reads + 1 } else { self.slow_reads.saturating_sub(1) };
        if self.slow_reads == MAX_SLOW_READS {
            *self = Self { slow_reads: 0, slow_until: Some(now + SLOW_FOR) };
        }
    }
}

/// A file that was opened a second time, for direct reads.
#[derive(Debug)]
pub(super) struct DirectFile {
    file: File,
    /// Once as many bytes were read as the file has, several readers want the same ones.
    left_bytes: AtomicI64,
}

impl DirectFile {
    /// `None` if the system or the file system has no direct reads.
    pub(super) fn open(file: &File) -> Option<Self> {
        // By its descriptor, because it may have another name by now, or none.
        let path = format!("/proc/self/fd/{}", file.as_raw_fd());
        let opened = OpenOptions::new().read(true).custom_flags(DIRECT).open(path);
        let opened = opened.and_then(|file| Ok((file.metadata()?.len(), file)));
        let (len, file) = opened.inspect_err(|error| explain_once(error)).ok()?;
        Some(Self { file, left_bytes: AtomicI64::new(len as i64) })
    }
}

/// Appends up to `len` bytes with one read, without clearing the memory first. The vector must have room.
#[allow(unsafe_code)] // Rust can't see how much a system call has written.
pub(super) fn append_from(file: &File, memory: &mut Vec<u8>, len: usize, position: u64) -> io::Result<usize> {
    let count = rustix::io::retry_on_intr(|| {
        rustix::io::pread(file, &mut memory.spare_capacity_mut()[..len], position)
            .map(|(filled, _)| filled.len())
    })?;
    // SAFETY: the call has filled the bytes that follow the vector's length.
    unsafe { memory.set_len(memory.len() + count) };
    Ok(count)
}

fn read_blocks(file: &File, memory: &mut Vec<u8>, position: u64, len: usize) -> io::Result<Range<usize>> {
    let first = position - position % BLOCK_BYTES;
    let before = (position - first) as usize;
    let total = (before + len).next_multiple_of(BLOCK_BYTES as usize);
    memory.clear();
    memory.reserve_exact(total + BLOCK_BYTES as usize);
    let skipped = memory.as_ptr().align_offset(BLOCK_BYTES as usize);
    memory.resize(skipped, 0);
    let mut read = 0;
    while read < before + len {
        let count = append_from(file, memory, total - read, first + read as u64)?;
        read += count;
        // Only the end of the file is no whole block.
        if count == 0 || !count.is_multiple_of(BLOCK_BYTES as usize) {
            break;
        }
    }
    let from = skipped + before.min(read);
    Ok(from..(from + len).min(skipped + read))
}

/// How much of a range is in the page cache, in pages.
#[derive(Debug, Default)]
#[repr(C)]
pub(super) struct CachedPages {
    pub(super) cached: u64,
    dirty: u64,
    in_writeback: u64,
    evicted: u64,
    recently_evicted: u64,
}

impl CachedPages {
    /// `None` if the system can't tell: Linux before 6.5, and some containers.
    #[cfg(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64")))]
    #[allow(unsafe_code)] // Neither std, rustix nor libc has this call.
    pub(super) fn of(file: &File, position: u64, len: u64) -> Option<Self> {
        const CACHESTAT: libc::c_long = 451;
        let (range, mut pages) = ([position, len], Self::default());
        // SAFETY: the call reads an offset and a length, and writes five numbers.
        let outcome =
            unsafe { libc::syscall(CACHESTAT, file.as_raw_fd(), range.as_ptr(), &raw mut pages, 0) };
        if outcome != 0 {
            let error = io::Error::last_os_error();
            explain_once(&format_args!(
                "cachestat needs Linux 6.5, and no filter of system calls may block it: {error}"
            ));
        }
        (outcome == 0).then_some(pages)
    }

    #[cfg(not(all(target_os = "linux", any(target_arch = "x86_64", target_arch = "aarch64"))))]
    pub(super) fn of(_file: &File, _position: u64, _len: u64) -> Option<Self> {
        None
    }

    /// Whether none wait to be written.
    pub(super) const fn are_clean(&self) -> bool {
        self.dirty + self.in_writeback == 0
    }

    /// Whether hardly any of `len` bytes are cached, and none wait to be written.
    const fn are_few(&self, len: u64, page_bytes: u64) -> bool {
        self.are_clean() && self.cached * page_bytes * 4 <= len
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[test]
    fn the_large_pages_of_arm_count_with_their_size() {
        let pages = CachedPages { cached: 16, ..CachedPages::default() };
        assert_eq!([4 << 10, 64 << 10].map(|page_bytes| pages.are_few(1 << 20, page_bytes)), [true, false]);
    }

    #[test]
    fn a_disk_is_slow_for_a_while_after_many_slow_reads() {
        let (mut pace, now) = (Pace::default(), Instant::now());
        let ms = Duration::from_millis;
        let mut read = |count, took, now| {
            (0..count).for_each(|_| pace.note(1_000_000, took, now));
            [ms(0), ms(999), ms(1000)].map(|later| pace.is_fast(now + later))
        };
        assert_eq!(read(100, ms(22), now), [true; 3], "a fast disk needs up to 22 ms for a megabyte");
        assert_eq!(read(15, ms(5000), now), [true; 3], "it has only paused");
        assert_eq!(read(14, ms(22), now), [true; 3]);
        assert_eq!(read(14, ms(23), now), [true; 3]);
        assert_eq!(read(1, ms(23), now), [false, false, true], "it gets another chance after a second");
        assert_eq!(read(15, ms(23), now + ms(1000)), [true; 3]);
        assert_eq!(read(1, ms(23), now + ms(1000)), [false, false, true]);
    }

    /// A file with these bytes, which has lost its name.
    fn file(bytes: &[u8]) -> Arc<OpenFile> {
        let path = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&path, bytes).unwrap();
        OpenFile::new(File::open(&path).unwrap())
    }

    #[test]
    fn a_direct_read_returns_the_same_bytes_as_any_other() {
        let bytes: Vec<u8> = (0..300_000_u32).map(|at| (at % 251) as u8).collect();
        let file = file(&bytes);
        let read = |position, len| {
            let mut memory = vec![9; 5];
            let read =
                DirectReads::default().read(file.direct().unwrap(), &mut memory, position, len).unwrap();
            memory[read].to_vec()
        };
        for (position, len) in [(0, 300_000), (1, 4095), (4095, 2), (4096, 4096), (70_001, 130_000), (5, 0)] {
            assert!(read(position, len) == bytes[position as usize..][..len], "{len} bytes at {position}");
        }
        assert_eq!(read(299_999, 9_000), bytes[299_999..]);
        assert_eq!((read(300_000, 10).len(), read(400_000, 10).len()), (0, 0));
    }

    #[test]
    fn only_long_ranges_that_are_not_cached_suit() {
        const LEN: u64 = 4 * MIN_BYTES;
        let (file, reads) = (file(&[1; LEN as usize]), DirectReads::default());
        let suits = |position, len| reads.suit(&file, position, len).is_some();
        assert!(!suits(0, LEN), "its pages wait to be written");
        file.sync_data().unwrap();
        assert!(!suits(0, LEN), "its pages are cached");
        rustix::fs::fadvise(&file, 0, None, rustix::fs::Advice::DontNeed).unwrap();
        assert!(!suits(0, MIN_BYTES - 1), "too short");
        let system_tells = CachedPages::of(&file, 0, 1).is_some();
        assert_eq!([suits(0, LEN), suits(5, MIN_BYTES)], [system_tells; 2]);
    }

    #[test]
    fn an_uncached_range_suits_unless_the_disk_is_slow_or_it_is_read_often() {
        const LEN: u64 = 4 * MIN_BYTES;
        let (file, reads) = (file(&[1; LEN as usize]), DirectReads::default());
        assert!(reads.suit_with(&file, LEN, || None).is_none(), "the system can't tell what is cached");
        let suits = |len| reads.suit_with(&file, len, || Some(CachedPages::default())).is_some();
        assert_eq!([MIN_BYTES - 1, MIN_BYTES, LEN].map(suits), [false, true, true]);
        reads.pace.lock().slow_until = Some(Instant::now() + SLOW_FOR);
        assert!(!suits(LEN), "the disk is slow");
        *reads.pace.lock() = Pace::default();
        let read = |position| {
            reads.read(file.direct().unwrap(), &mut Vec::new(), position, LEN as usize / 2).unwrap()
        };
        read(0);
        assert!(suits(LEN));
        read(0);
        assert!(!suits(LEN), "it is read again and again");
    }

    #[test]
    fn a_file_whose_direct_read_is_refused_is_not_read_directly_again() {
        let directory = tempfile::tempdir().unwrap();
        let file = File::create(directory.path().join("only for writing")).unwrap();
        let direct = DirectFile { file, left_bytes: AtomicI64::new(1 << 20) };
        assert_eq!(DirectReads::default().read(&direct, &mut Vec::new(), 0, 1 << 16), None);
        assert_eq!(direct.left_bytes.into_inner(), 0);
    }
}
