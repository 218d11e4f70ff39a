//! Keeps the code of the program in memory.
//!
//! The kernel loads code when it first runs, and evicts code that rarely does, such as that of retention. If
//! the disk is busy with the log, a shard then waits up to a second for each page, and so do its producers.

use std::io;
use std::ops::Range;

/// Loads and locks the code and the constants of the program and its libraries. Reads from the disk.
pub(crate) fn lock() -> io::Result<()> {
    std::fs::read_to_string("/proc/self/maps")?.lines().filter_map(read_only_file).try_for_each(lock_range)
}

/// The addresses in a line of `/proc/self/maps`, if they show a file and can't be written.
fn read_only_file(line: &str) -> Option<Range<usize>> {
    let mut fields = line.split_ascii_whitespace();
    let ((start, end), rights, path) = (fields.next()?.split_once('-')?, fields.next()?, fields.nth(3)?);
    let address = |text| usize::from_str_radix(text, 16).ok();
    (rights.starts_with("r-") && path.starts_with('/')).then_some(address(start)?..address(end)?)
}

#[allow(unsafe_code)] // Std lacks this call.
fn lock_range(range: Range<usize>) -> io::Result<()> {
    // SAFETY: The call changes no memory, and fails if the range is not mapped.
    let outcome = unsafe { libc::mlock(std::ptr::without_provenance(range.start), range.len()) };
    if outcome == 0 { Ok(()) } else { Err(io::Error::last_os_error()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn code_and_constants_are_locked_but_no_data() {
        let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
        let is_locked =
            |address| maps.lines().filter_map(read_only_file).any(|range| range.contains(&address));
        let (code, constant) = ((lock as *const ()).addr(), "a constant".as_ptr().addr());
        let (heap, stack) = (maps.as_ptr().addr(), (&raw const maps).addr());
        assert_eq!([code, constant, heap, stack].map(is_locked), [true, true, false, false]);
    }
}
