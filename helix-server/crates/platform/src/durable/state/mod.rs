//! The state of a node: its identity, how it last stopped, and which logs are suspect. This file does no IO;
//! [`mod@file`] does.

pub mod file;
pub mod start;
pub mod starts;
pub mod suspect;

use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::founded::Founding;
use super::log_dirs::directories::Directories;
use crate::durable::state::suspect::Recovering;
use crate::ids::{Incarnation, NodeId, ReplicaId};
use crate::versioned::PostcardError;

/// When a write counts as stored: `--write-durability`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum WriteMode {
    /// Once it is in the page cache of a majority.
    ReplicationOnly,
    /// Once a majority has synced it.
    Fsync,
}

/// The identity of a boot of the machine. As long as it stays the same, the page cache was not lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BootId(pub [u8; 16]);

/// A file system, as long as it stays mounted. It stays the same when a container or a service restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MountedFileSystem {
    /// A new number each time that the file system is mounted.
    pub instance: u64,
    /// How many errors it has recorded.
    pub errors: u64,
}

/// The contents of the state file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeState {
    /// The node that this disk belongs to.
    pub node: NodeId,
    /// The identity of this disk, chosen at random when the data directory was blank.
    pub replica: ReplicaId,
    /// How often the node has started on this disk.
    pub incarnation: Incarnation,
    /// The boot of the machine in which the node last started; `None` if unknown.
    pub boot: Option<BootId>,
    /// Whether everything in the WAL was synced when the node stopped. Never set while it runs.
    pub clean: bool,
    /// The mode in which data has been written since.
    pub written_in: WriteMode,
    /// The groups whose log is suspect.
    pub recovering: Recovering,
    /// The cluster.
    pub founding: Founding,
    /// The file system on which the node last started; `None` if unknown.
    #[serde(skip)]
    pub file_system: Option<MountedFileSystem>,
    /// Whether a write or a sync has failed since the node last started. [`NodeState::boot`] is then `None`,
    /// so that older versions distrust the page cache too.
    #[serde(skip)]
    pub disk_failed: bool,
    /// Counts the marks that running nodes leave on this disk from time to time. Other nodes remember the last
    /// one, and so recognise an older copy of the disk.
    #[serde(skip)]
    pub mark: u64,
}

/// Fields that follow the state in the file. Older versions ignore them.
#[derive(Default, Serialize, Deserialize)]
struct Addition {
    file_system: Option<MountedFileSystem>,
    disk_failed: bool,
}

/// Fields that follow the [`Addition`]. The first release ignores them.
#[derive(Default, Serialize, Deserialize)]
struct SecondAddition {
    mark: u64,
}

/// Follows the [`SecondAddition`]. A release without an inventory drops it when it starts.
const KEEPS_INVENTORY: bool = true;

const MAGIC: [u8; 8] = *b"HELIXND\0";
/// With it, [`Directories`] follow. Earlier releases would ignore them, and vote with empty logs.
const VERSION: u32 = 2;
const SINGLE_DIRECTORY_VERSION: u32 = 1;
/// Magic, version, length of the body, CRC32 of version, length and body.
const HEADER_BYTES: usize = 8 + 4 + 4 + 4;

/// Why a state file can't be read.
#[derive(Debug, Error, PartialEq, Eq)]
pub enum DecodeStateError {
    /// It is damaged, or not a state file.
    #[error("its contents are damaged ({0})")]
    Damaged(&'static str),
    /// A newer version wrote it.
    #[error(
        "it has format version {0}, and this version of Helix knows {VERSION}: start the version that wrote it"
    )]
    Version(u32),
}

impl NodeState {
    /// Encodes the state file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        self.encode_with(&Directories::default())
    }

    pub(super) fn encode_with(&self, directories: &Directories) -> Vec<u8> {
        let addition = Addition { file_system: self.file_system, disk_failed: self.disk_failed };
        let fields = (self, addition, SecondAddition { mark: self.mark }, KEEPS_INVENTORY);
        let (version, body) = match directories.is_single() {
            true => (SINGLE_DIRECTORY_VERSION, postcard::to_vec(&fields)),
            false => (VERSION, postcard::to_vec(&(fields, directories))),
        };
        let body = body.expect("numbers, texts and lists always encode");
        let length = u32::try_from(body.len()).expect("a list of groups fits into 4 GiB");
        let mut bytes = Vec::with_capacity(HEADER_BYTES + body.len());
        bytes.extend_from_slice(&MAGIC);
        bytes.extend_from_slice(&version.to_le_bytes());
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(&checksum(version, length, &body).to_le_bytes());
        bytes.extend_from_slice(&body);
        bytes
    }

    /// Decodes what [`NodeState::encode`] has written.
    ///
    /// # Errors
    /// If any bit is wrong, or if a newer version wrote it.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeStateError> {
        Self::decode_all(bytes).map(|(state, _)| state)
    }

    pub(super) fn decode_all(bytes: &[u8]) -> Result<(Self, Directories), DecodeStateError> {
        let (magic, rest) = bytes.split_first_chunk().ok_or(DecodeStateError::Damaged("too short"))?;
        if *magic != MAGIC {
            return Err(DecodeStateError::Damaged("not a Helix state file"));
        }
        let (words, body) = rest.split_first_chunk::<12>().ok_or(DecodeStateError::Damaged("too short"))?;
        let (words, _) = words.as_chunks::<4>();
        let [version, length, crc] = [0, 1, 2].map(|word| u32::from_le_bytes(words[word]));
        if body.len() != length as usize {
            return Err(DecodeStateError::Damaged("wrong length"));
        }
        if checksum(version, length, body) != crc {
            return Err(DecodeStateError::Damaged("wrong checksum"));
        }
        // Checked last: a version is only certain if the checksum is right.
        if !(SINGLE_DIRECTORY_VERSION..=VERSION).contains(&version) {
            return Err(DecodeStateError::Version(version));
        }
        let malformed = |_| DecodeStateError::Damaged("malformed body");
        let (state, rest) = postcard::take_from_bytes::<Self>(body).map_err(malformed)?;
        let (Addition { file_system, disk_failed }, rest) = addition(rest).map_err(malformed)?;
        let (SecondAddition { mark }, rest) = addition(rest).map_err(malformed)?;
        let (_, directories): (bool, _) = if version == VERSION {
            postcard::from_bytes(rest).map_err(malformed)?
        } else {
            Default::default()
        };
        Ok((Self { file_system, disk_failed, mark, ..state }, directories))
    }
}

/// Whether the process that wrote this state file kept the inventory of the log up to date.
pub(super) fn keeps_inventory(bytes: &[u8]) -> bool {
    let fields = |body| postcard::from_bytes::<(NodeState, Addition, SecondAddition, bool)>(body).ok();
    NodeState::decode(bytes).is_ok()
        && bytes.get(HEADER_BYTES..).and_then(fields).is_some_and(|(.., keeps)| keeps)
}

/// Decodes fields that an earlier release has not written.
fn addition<'a, T: Default + Deserialize<'a>>(rest: &'a [u8]) -> Result<(T, &'a [u8]), PostcardError> {
    if rest.is_empty() { Ok((T::default(), rest)) } else { postcard::take_from_bytes(rest) }
}

fn checksum(version: u32, length: u32, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&version.to_le_bytes());
    hasher.update(&length.to_le_bytes());
    hasher.update(body);
    hasher.finalize()
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::durable::founded::{FoundedCluster, FoundingMember};
    use crate::ids::{ClusterId, GroupId};

    pub(in crate::durable) fn example() -> NodeState {
        let members = [1, 2, 3].map(|node| FoundingMember {
            node: NodeId(node),
            replica: ReplicaId(1000 + u64::from(node.unsigned_abs())),
        });
        let founded = FoundedCluster { cluster: ClusterId::from_bytes([7; 16]), members: members.to_vec() };
        NodeState {
            node: NodeId(2),
            replica: ReplicaId(1002),
            incarnation: Incarnation(41),
            boot: Some(BootId([3; 16])),
            clean: false,
            written_in: WriteMode::ReplicationOnly,
            recovering: Recovering::Groups([GroupId(5), GroupId(9)].into()),
            founding: Founding::Founded(founded),
            file_system: Some(FILE_SYSTEM),
            disk_failed: false,
            mark: 5,
        }
    }

    pub(in crate::durable) const FILE_SYSTEM: MountedFileSystem =
        MountedFileSystem { instance: 18_878, errors: 0 };

    #[test]
    fn a_state_survives_encoding() {
        let state = example();
        assert_eq!(NodeState::decode(&state.encode()), Ok(state));
    }

    #[test]
    fn a_state_keeps_its_bytes() {
        let founded = FoundedCluster {
            cluster: ClusterId::from_bytes([7; 16]),
            members: vec![FoundingMember { node: NodeId(2), replica: ReplicaId(9) }],
        };
        let founded_bytes = [&[7; 16][..], &[1, 4, 9]].concat();
        let groups = || [GroupId(5)].into();
        let pinned = [
            (WriteMode::ReplicationOnly, Recovering::Nothing, Founding::Blank, vec![0, 0, 0]),
            (
                WriteMode::Fsync,
                Recovering::AllBut(groups()),
                Founding::Accepted(founded.clone()),
                [&[1, 1, 1, 5, 1], &founded_bytes[..]].concat(),
            ),
            (
                WriteMode::Fsync,
                Recovering::Groups(groups()),
                Founding::Founded(founded),
                [&[1, 2, 1, 5, 2], &founded_bytes[..]].concat(),
            ),
        ];
        for (written_in, recovering, founding, bytes) in pinned {
            let state = NodeState {
                replica: ReplicaId(9),
                boot: None,
                written_in,
                recovering,
                founding,
                ..example()
            };
            let expected = [&[4, 9, 41, 0, 0], &bytes[..]].concat();
            assert_eq!(state.encode()[HEADER_BYTES..][..expected.len()], expected);
        }
    }

    /// Older versions decode the body as a state and ignore the rest.
    #[test]
    fn older_versions_read_the_state_and_write_it_without_the_rest() {
        let mut state = NodeState { disk_failed: true, ..example() };
        let read: NodeState = postcard::from_bytes(&state.encode()[HEADER_BYTES..]).unwrap();
        (state.file_system, state.disk_failed, state.mark) = (None, false, 0);
        assert_eq!(read, state);
        let body = postcard::to_vec(&state).unwrap();
        let length = body.len() as u32;
        let header = [1, length, checksum(1, length, &body)].map(u32::to_le_bytes).concat();
        assert_eq!(NodeState::decode(&[&MAGIC[..], &header, &body].concat()), Ok(state));
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_detected() {
        let bytes = example().encode();
        for length in 0..bytes.len() {
            assert!(matches!(NodeState::decode(&bytes[..length]), Err(DecodeStateError::Damaged(_))));
        }
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(matches!(NodeState::decode(&damaged), Err(DecodeStateError::Damaged(_))), "bit {bit}");
        }
    }

    #[test]
    fn a_newer_version_is_reported() {
        let mut bytes = example().encode();
        bytes[8] = 9;
        let crc = checksum(9, (bytes.len() - HEADER_BYTES) as u32, &bytes[HEADER_BYTES..]);
        bytes[16..20].copy_from_slice(&crc.to_le_bytes());
        assert_eq!(NodeState::decode(&bytes), Err(DecodeStateError::Version(9)));
    }
}
