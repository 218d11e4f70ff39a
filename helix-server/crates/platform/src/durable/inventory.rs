//! Notices that the log has lost files, or its end. Such a disk must not count as sound: it could elect a
//! leader that lacks committed records.

use std::io;

use helix_wal::disk::{Disk, NoteFile};
use helix_wal::{Loss, inspect};

use super::layout::{IDENTITY_FILE, OWNER_FILE, STATE_FILE};
use super::{state, whole_file};

const FILE: &str = "inventory";
/// Above zero if only this node has some records. The log that says so may be among the lost files.
pub const SOLE_FILE: &str = "sole-replicas";
/// The operator creates this file to start the node with the remaining segments.
pub(super) const ACCEPT_FILE: &str = "accept-loss";

/// What the log of a stopped node lacks. Changes nothing.
///
/// # Errors
///
/// If the disk can't be read.
pub fn find_loss(directory: &dyn Disk, wal: &dyn Disk) -> io::Result<Option<Loss>> {
    if !is_kept(directory)? || helix_raft::planted("lost-segments-unnoticed") {
        return Ok(None);
    }
    inspect::find_loss(wal, &NoteFile::read(directory, FILE)?)
}

/// Like [`find_loss`], but it also trusts an inventory whose state file is missing or corrupt.
pub fn find_possible_loss(directory: &dyn Disk, wal: &dyn Disk) -> io::Result<Option<Loss>> {
    match whole_file::read(directory, STATE_FILE) {
        Ok(Some(stored)) if state::NodeState::decode(&stored).is_ok() && !state::keeps_inventory(&stored) => {
            Ok(None)
        }
        _ => match NoteFile::read(directory, FILE)? {
            note if note.is_empty() => Err(io::Error::other("the inventory is missing or corrupt")),
            note => inspect::find_loss(wal, &note),
        },
    }
}

/// An earlier release may have run since the inventory was written.
fn is_kept(directory: &dyn Disk) -> io::Result<bool> {
    match whole_file::read(directory, STATE_FILE)? {
        Some(stored) => Ok(state::keeps_inventory(&stored)),
        None => Ok(whole_file::read(directory, IDENTITY_FILE)?.is_some()
            || whole_file::read(directory, OWNER_FILE)?.is_some()),
    }
}

/// Like [`check`], for a secondary directory that has been used. It stays offline without the operator's
/// consent.
pub fn check_secondary(directory: &dyn Disk, wal: &dyn Disk) -> io::Result<bool> {
    let loss = match directory.open(FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Some("its inventory is missing".to_owned()),
        _ => find_loss(directory, wal)?.map(|loss| loss.to_string()),
    };
    match loss {
        Some(loss) if directory.open(ACCEPT_FILE).is_err() => {
            Err(io::Error::other(format!("{loss}. To use the rest, create the file `{ACCEPT_FILE}` in it")))
        }
        loss => Ok(loss.is_some()),
    }
}

/// Returns a loss with which the node may start, because other nodes can repair it. Fails for any other: once
/// the node has started, no file can be put back.
pub fn check(directory: &dyn Disk, wal: &dyn Disk) -> io::Result<Option<Loss>> {
    let Some(loss) = find_loss(directory, wal)? else { return Ok(None) };
    if NoteFile::read(directory, SOLE_FILE)? == [0] || directory.open(ACCEPT_FILE).is_ok() {
        return Ok(Some(loss));
    }
    let advice = format!(
        "{loss}, and this node may have the only replica of a partition. Put back what was taken from wal/. If that \
         is lost or corrupt, create the file `{ACCEPT_FILE}` in the data directory and start again: records that only this node \
         had are then LOST"
    );
    Err(io::Error::new(io::ErrorKind::NotFound, advice))
}

/// Must precede the first write of the state file, which declares the inventory valid.
pub fn open(directory: &dyn Disk) -> io::Result<NoteFile> {
    let file = NoteFile::open(directory, FILE)?;
    if !is_kept(directory)? {
        file.write(&[])?;
        file.sync()?;
    }
    Ok(file)
}

/// The operator's consent holds for one start.
pub fn end_consent(directory: &dyn Disk) -> io::Result<()> {
    match directory.open(ACCEPT_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        _ => directory.remove(ACCEPT_FILE).and_then(|()| directory.sync_dir()),
    }
}
