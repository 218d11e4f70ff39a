//! Small files that are read and replaced as a whole.

use std::io;

use helix_wal::disk::Disk;

/// `None` if there is no such file.
pub(super) fn read(disk: &dyn Disk, name: &str) -> io::Result<Option<Vec<u8>>> {
    let file = match disk.open(name) {
        Ok(file) => file,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let length = usize::try_from(file.len_bytes()?).map_err(io::Error::other)?;
    let mut bytes = vec![0; length];
    let read = file.read_at(&mut bytes, 0)?;
    bytes.truncate(read);
    Ok(Some(bytes))
}

/// Replaces the file atomically: a crash leaves the old or the new one.
pub(super) fn replace(disk: &dyn Disk, name: &str, temporary: &str, bytes: &[u8]) -> io::Result<()> {
    // A crash may have left this file. It was never renamed, so nothing depends on it.
    match disk.remove(temporary) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let file = disk.create(temporary, bytes.len() as u64)?;
    file.write_at(bytes, 0)?;
    file.sync_data()?;
    disk.rename(temporary, name)?;
    disk.sync_dir()
}
