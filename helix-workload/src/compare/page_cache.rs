//! Removes the brokers' files from the page cache, or reads them into it.

use std::fs::{self, File};
use std::io::{self, BufReader};
use std::path::Path;

use rustix::fs::{Advice, fadvise};

use super::error::CompareError;

const READ_BYTES: usize = 1 << 20;

/// Removes every file below `directory` from the page cache. `before` is called on each file first, because
/// only pages that are on disk can be removed.
pub(super) fn drop_page_cache(
    directory: &Path,
    before: impl Fn(&File) -> io::Result<()>,
) -> Result<(), CompareError> {
    for_each_file(directory, "emptying the page cache of", &mut |file| {
        before(file)?;
        Ok(fadvise(file, 0, None, Advice::DontNeed)?)
    })
}

/// Reads every file below `directory` into the page cache. It syncs each first, to end its writeback.
pub(super) fn load_page_cache(directory: &Path) -> Result<(), CompareError> {
    for_each_file(directory, "filling the page cache with", &mut |file| {
        file.sync_data()?;
        io::copy(&mut BufReader::with_capacity(READ_BYTES, file), &mut io::sink()).map(drop)
    })
}

fn for_each_file(
    directory: &Path,
    operation: &str,
    visit: &mut impl FnMut(&File) -> io::Result<()>,
) -> Result<(), CompareError> {
    let reading = || CompareError::io(format!("reading the directory {}", directory.display()));
    for entry in fs::read_dir(directory).map_err(reading())? {
        let path = entry.map_err(reading())?.path();
        if path.is_dir() {
            for_each_file(&path, operation, visit)?;
        } else if path.is_file() {
            // A running node deletes and renames files at any time, so a missing file is not an error.
            match File::open(&path).and_then(|file| visit(&file)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                outcome => outcome.map_err(CompareError::io(format!("{operation} {}", path.display())))?,
            }
        }
    }
    Ok(())
}
