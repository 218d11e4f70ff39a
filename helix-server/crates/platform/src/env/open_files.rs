//! The limit of open files and sockets of this process, and how clients and segments share it.
//!
//! Shells and service managers start programs with a soft limit of 1024 and a much higher hard limit. Every
//! connection needs one file, and so does every segment that is being read.

use std::io;

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// At most this many files are reserved for segments, and as many again for everything else except clients.
const MAX_RESERVED: u64 = 1024;

/// Raises the soft limit of this process to the hard limit, and returns the resulting limit.
///
/// # Errors
/// If the system refuses it; the old limit then stays in force.
pub fn raise_limit() -> io::Result<u64> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    if current != maximum {
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    }
    Ok(limit())
}

/// How many files and sockets this process may have open.
#[must_use]
pub fn limit() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// How many files and sockets this process has open.
///
/// # Errors
/// If the system doesn't tell.
pub(crate) fn open_now() -> io::Result<u64> {
    const DIRECTORY: &str = "/proc/self/fd";
    // Newer kernels report the number as the size of the directory.
    let count = std::fs::metadata(DIRECTORY)?.len();
    if count > 0 { Ok(count) } else { Ok(std::fs::read_dir(DIRECTORY)?.count() as u64) }
}

/// How many client connections fit under `limit`: all files except those reserved for segments, other nodes,
/// scrapers and the node's own files.
#[must_use]
pub fn max_connections(limit: u64) -> usize {
    usize::try_from(limit - 2 * reserved(limit)).unwrap_or(usize::MAX).max(1)
}

/// How many HTTP connections fit under `limit`: half of the files reserved for everything except segments and
/// clients.
#[must_use]
pub fn max_http_connections(limit: u64) -> usize {
    (reserved(limit) / 2).max(1) as usize
}

/// How many sealed segments may be kept open for reading under `limit`. Reads from disk open a segment twice.
#[must_use]
pub(crate) fn max_open_segments(limit: u64) -> usize {
    (reserved(limit) / 2).max(1) as usize
}

fn reserved(limit: u64) -> u64 {
    (limit / 8).min(MAX_RESERVED)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_soft_limit_is_raised_to_the_hard_limit() {
        let maximum = getrlimit(Resource::Nofile).maximum;
        let lower = Rlimit { current: maximum.map(|most| most - 1), maximum };
        setrlimit(Resource::Nofile, lower).unwrap();
        assert_eq!(raise_limit().unwrap(), maximum.unwrap_or(u64::MAX));
        assert_eq!(getrlimit(Resource::Nofile).current, maximum);
    }

    #[test]
    fn open_files_are_counted() {
        let before = open_now().unwrap();
        let files: Vec<_> = (0..100).map(|_| std::fs::File::open("/proc/self/status").unwrap()).collect();
        // Other tests open and close files too.
        assert!(open_now().unwrap() > before + 50);
        drop(files);
    }

    #[test]
    fn clients_get_the_files_that_are_not_reserved() {
        assert_eq!((max_connections(1024), max_open_segments(1024)), (768, 64));
        assert_eq!((max_connections(1 << 20), max_open_segments(1 << 20)), ((1 << 20) - 2048, 512));
        assert_eq!((max_connections(4), max_open_segments(4)), (4, 1));
        assert_eq!(max_connections(u64::MAX), usize::MAX - 2048);
    }
}
