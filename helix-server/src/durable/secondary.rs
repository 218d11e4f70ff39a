//! The files that tie a secondary log directory to its node.
//!
//! ```text
//! DIR/directory       its id, and that of the node's disk
//! DIR/mark-0, mark-1  a rising number that the primary has too, written in turn
//! ```

use std::io;
use std::path::PathBuf;

use helix_raft::ReplicaId;
use helix_wal::disk::{Disk, NoteFile, RealDisk};

use super::directories::{DirId, Directories};
use super::layout::{IDENTITY_FILE, LOCK_FILE, STATE_FILE};
use super::state::NodeState;
use super::whole_file;

const MARK_FILES: [&str; 2] = ["mark-0", "mark-1"];

/// What is at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    Blank,
    /// The primary directory of some node.
    Primary,
    Secondary {
        id: DirId,
        replica: ReplicaId,
        mark: u64,
    },
    /// With the reason.
    Unusable(String),
}

/// Changes nothing.
pub(crate) fn look(directory: &dyn Disk) -> io::Result<Found> {
    let names = directory.list()?;
    if names.iter().any(|name| name == STATE_FILE) {
        return Ok(Found::Primary);
    }
    // A crash while it was added leaves no more than these.
    let is_harmless = |name: &str| name.starts_with('.') || [LOCK_FILE, IDENTITY_FILE].contains(&name);
    let other = names.iter().filter(|name| !is_harmless(name)).min();
    Ok(match (&NoteFile::read(directory, IDENTITY_FILE)?[..], other) {
        (&[id, replica], _) => {
            Found::Secondary { id: DirId(id as u32), replica: ReplicaId(replica), mark: mark(directory)? }
        }
        (_, None) => Found::Blank,
        (_, Some(name)) => Found::Unusable(format!("it has files such as {name:?}, but no id")),
    })
}

/// Whether this is a secondary log directory of some node.
#[must_use]
pub fn is_secondary(directory: &dyn Disk) -> bool {
    matches!(look(directory), Ok(Found::Secondary { .. }))
}

fn mark(directory: &dyn Disk) -> io::Result<u64> {
    let [even, odd] = MARK_FILES.map(|name| NoteFile::read(directory, name));
    Ok(even?.into_iter().chain(odd?).max().unwrap_or(0))
}

pub(crate) fn store_identity(directory: &dyn Disk, id: DirId, replica: ReplicaId) -> io::Result<()> {
    store(directory, IDENTITY_FILE, &[id.0.into(), replica.0])
}

pub(crate) fn store_mark(directory: &dyn Disk, mark: u64) -> io::Result<()> {
    store(directory, MARK_FILES[(mark % 2) as usize], &[mark])
}

fn store(directory: &dyn Disk, name: &str, numbers: &[u64]) -> io::Result<()> {
    let file = NoteFile::open(directory, name)?;
    file.write(numbers).and_then(|()| file.sync()).and_then(|()| directory.sync_dir())?;
    // A full disk empties a note.
    if NoteFile::read(directory, name)? == numbers { Ok(()) } else { Err(rustix::io::Errno::NOSPC.into()) }
}

/// The node's disk and its directories; `None` if the primary is blank.
pub(crate) fn listed(primary: &dyn Disk) -> io::Result<Option<(ReplicaId, Directories)>> {
    let stored = whole_file::read(primary, STATE_FILE)?.map(|bytes| NodeState::decode_all(&bytes));
    let stored = stored.transpose().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    Ok(stored.map(|(state, directories)| (state.replica, directories)))
}

/// Where the node of a data directory has last seen its other log directories, each with what is wrong with
/// it.
pub fn survey(primary: &dyn Disk) -> Vec<(PathBuf, Option<String>)> {
    let all = listed(primary).into_iter().flatten().flat_map(|(_, it)| it.secondary);
    all.map(|(wanted, listed)| {
        let path = PathBuf::from(listed.path);
        let problem = match path.metadata().and_then(|_| RealDisk::new(&path)).and_then(|it| look(&it)) {
            Ok(Found::Secondary { id, mark, .. }) if id == wanted => {
                (mark < listed.mark).then(|| "an older copy".to_owned())
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => Some(format!("not readable: {error}")),
            _ => Some("not there".to_owned()),
        };
        (path, problem.map(|it| format!("the log directory {wanted} is {it}")))
    })
    .collect()
}
