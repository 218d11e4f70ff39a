//! The files that tie a secondary log directory to its node.
//!
//! ```text
//! DIR/directory       its id, and that of the node's disk
//! DIR/owner           the same, with the ids of the node and its cluster
//! DIR/mark-0, mark-1  a rising number that the primary has too, written in turn
//! ```

use std::io;
use std::path::PathBuf;

use helix_raft::ReplicaId;
use helix_wal::disk::{Disk, NoteFile, RealDisk};

use super::directories::{DirId, Directories};
use crate::durable::founded::FoundedCluster;
use crate::durable::inventory::ACCEPT_FILE;
use crate::durable::layout::{IDENTITY_FILE, LOCK_FILE, OWNER_FILE, STATE_FILE};
use crate::durable::state::NodeState;
use crate::durable::whole_file;
use crate::ids::{ClusterId, NodeId};

const MARK_FILES: [&str; 2] = ["mark-0", "mark-1"];
/// This file is in the primary directory.
const RETIRED_FILE: &str = "retired";

/// What is at a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    Blank,
    /// The primary directory of some node.
    Primary,
    Secondary(Label),
    Hung,
    /// With the reason.
    Unusable(String),
}

/// What a secondary directory says of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Label {
    pub id: DirId,
    pub replica: ReplicaId,
    pub mark: u64,
    /// The file that would have the next mark is damaged.
    pub(crate) may_have_next_mark: bool,
    /// `None` if only releases up to 0.3.0 have used it.
    pub owner: Option<Owner>,
    /// The operator has created `accept-loss` in it.
    pub(crate) is_accepted: bool,
}

/// The node of a secondary directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner {
    pub node: NodeId,
    pub replica: ReplicaId,
    pub cluster: ClusterId,
}

/// What a primary directory says of the secondary ones.
#[derive(Clone, Debug)]
pub struct Known {
    pub(crate) replica: ReplicaId,
    pub(crate) founded: Option<FoundedCluster>,
    pub(crate) directories: Directories,
    pub(crate) retired: Vec<DirId>,
}

impl Label {
    /// Checks that an earlier primary of this node has used the directory, as far as its cluster is known.
    /// Another cluster's groups have the same numbers, so their records would appear in this one's topics.
    pub fn check_origin(&self, node: NodeId, founded: Option<&FoundedCluster>) -> Result<(), String> {
        match (self.owner, founded) {
            (Some(owner), _) if owner.node != node => {
                Err(format!("belongs to another node ({}): check the mounts", owner.node))
            }
            (Some(owner), Some(founded)) if owner.cluster != founded.cluster => {
                Err(format!("belongs to another node, in cluster {}: check the mounts", owner.cluster))
            }
            (None, Some(founded)) if founded.replica_of(node) != Some(self.replica) && !self.is_accepted => {
                Err(format!(
                    "may belong to another node: check the mounts. If this node has used it in this cluster, create \
                     the file `{ACCEPT_FILE}` in it"
                ))
            }
            _ => Ok(()),
        }
    }
}

/// Changes nothing.
pub fn look(directory: &dyn Disk) -> io::Result<Found> {
    let names = directory.list()?;
    if names.iter().any(|name| name == STATE_FILE) {
        return Ok(Found::Primary);
    }
    // A crash while it was added leaves no more than these.
    let is_harmless = |name: &str| name.starts_with('.') || [LOCK_FILE, IDENTITY_FILE].contains(&name);
    let other = names.iter().filter(|name| !is_harmless(name)).min();
    let owner = read_owner(directory)?;
    let (id, replica) = match (&NoteFile::read(directory, IDENTITY_FILE)?[..], owner, other) {
        (&[id, replica], ..) => (DirId(id as u32), ReplicaId(replica)),
        (_, Some((id, owner)), _) => (id, owner.replica),
        (_, None, None) => return Ok(Found::Blank),
        (_, None, Some(name)) => {
            return Ok(Found::Unusable(format!("it has files such as {name:?}, but no id")));
        }
    };
    let marks = match MARK_FILES.map(|name| NoteFile::read(directory, name)) {
        [Err(error), Err(_)] => return Err(error),
        // One unreadable mark counts as a damaged one.
        marks => marks.map(Result::unwrap_or_default).concat(),
    };
    Ok(Found::Secondary(Label {
        id,
        replica,
        mark: marks.iter().copied().max().unwrap_or(0),
        may_have_next_mark: marks.len() == 1,
        owner: owner.map(|(_, owner)| owner),
        is_accepted: names.iter().any(|name| name == ACCEPT_FILE),
    }))
}

/// Whether this is a secondary log directory of some node.
#[must_use]
pub fn is_secondary(directory: &dyn Disk) -> bool {
    matches!(look(directory), Ok(Found::Secondary(_)))
}

fn read_owner(directory: &dyn Disk) -> io::Result<Option<(DirId, Owner)>> {
    let &[id, replica, node, high, low] = &NoteFile::read(directory, OWNER_FILE)?[..] else {
        return Ok(None);
    };
    let cluster = ClusterId::from_bytes((u128::from(high) << 64 | u128::from(low)).to_be_bytes());
    Ok(Some((DirId(id as u32), Owner { node: NodeId(node as i32), replica: ReplicaId(replica), cluster })))
}

/// Writes the two files with the directory's identity, where they are damaged, missing or out of date.
pub fn keep_owner(directory: &dyn Disk, id: DirId, owner: Owner) -> io::Result<()> {
    let cluster = u128::from_be_bytes(*owner.cluster.as_bytes());
    let numbers =
        [id.0.into(), owner.replica.0, owner.node.get() as u64, (cluster >> 64) as u64, cluster as u64];
    for (name, numbers) in [(OWNER_FILE, &numbers[..]), (IDENTITY_FILE, &numbers[..2])] {
        if NoteFile::read(directory, name)? != numbers {
            store(directory, name, numbers)?;
        }
    }
    Ok(())
}

/// Notes directories that leave the list. Otherwise their return would look like an older copy of the primary.
pub fn note_retired(primary: &dyn Disk, ids: &[DirId]) -> io::Result<()> {
    if ids.is_empty() {
        return Ok(());
    }
    let mut all = NoteFile::read(primary, RETIRED_FILE)?;
    all.extend(ids.iter().map(|id| u64::from(id.0)));
    store(primary, RETIRED_FILE, &all)
}

pub fn store_identity(directory: &dyn Disk, id: DirId, replica: ReplicaId) -> io::Result<()> {
    store(directory, IDENTITY_FILE, &[id.0.into(), replica.0])
}

pub fn store_mark(directory: &dyn Disk, mark: u64) -> io::Result<()> {
    store(directory, MARK_FILES[(mark % 2) as usize], &[mark])
}

fn store(directory: &dyn Disk, name: &str, numbers: &[u64]) -> io::Result<()> {
    let file = NoteFile::open(directory, name)?;
    file.write(numbers).and_then(|()| file.sync()).and_then(|()| directory.sync_dir())?;
    // A full disk empties a note.
    if NoteFile::read(directory, name)? == numbers { Ok(()) } else { Err(rustix::io::Errno::NOSPC.into()) }
}

/// `None` if the primary is blank.
pub fn listed(primary: &dyn Disk) -> io::Result<Option<Known>> {
    let stored = whole_file::read(primary, STATE_FILE)?.map(|bytes| NodeState::decode_all(&bytes));
    let stored = stored.transpose().map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    let Some((state, directories)) = stored else { return Ok(None) };
    let retired = NoteFile::read(primary, RETIRED_FILE)?.into_iter().map(|id| DirId(id as u32)).collect();
    Ok(Some(Known {
        replica: state.replica,
        founded: state.founding.founded().cloned(),
        directories,
        retired,
    }))
}

/// Where the node of a data directory has last seen its other log directories, each with what is wrong with
/// it.
pub fn survey(primary: &dyn Disk) -> Vec<(PathBuf, Option<String>)> {
    let all = listed(primary).into_iter().flatten().flat_map(|it| it.directories.secondary);
    all.map(|(wanted, listed)| {
        let path = PathBuf::from(listed.path);
        let problem = match path.metadata().and_then(|_| RealDisk::new(&path)).and_then(|it| look(&it)) {
            Ok(Found::Secondary(label)) if label.id == wanted => {
                (label.mark + u64::from(label.may_have_next_mark) < listed.mark)
                    .then(|| "an older copy".to_owned())
            }
            Err(error) if error.kind() != io::ErrorKind::NotFound => Some(format!("not readable: {error}")),
            _ => Some("not there".to_owned()),
        };
        (path, problem.map(|it| format!("the log directory {wanted} is {it}")))
    })
    .collect()
}
