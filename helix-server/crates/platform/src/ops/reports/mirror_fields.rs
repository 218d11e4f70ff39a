//! What a copier and a node tell each other, in a tagged field of Kafka's requests and responses.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::versioned;

/// A response has this field only if the request had it. `docs/internals/mirrors.md` lists its values.
pub(crate) const MIRROR_TAG: i32 = 0x485B;
pub const LOGINS_TAG: i32 = 0x4870;
/// No offset of a mirror is above this.
pub const MAX_OFFSET: i64 = 1 << 48;
pub const MAX_FACTS_BYTES: usize = 1024;

/// The tagged fields of a structure.
pub type Tags = BTreeMap<i32, Bytes>;

/// The copier's state for a partition. The mirror stores it, so the copier needs no files.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Note {
    /// The mirror compacts only below this offset, at which it has once ended.
    pub compactable_end: i64,
    /// Nodes don't read these.
    pub facts: Vec<u8>,
}

/// Makes a copy of a partition's records in Produce.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyHeader {
    pub expected_end: i64,
    pub expected_note: Option<Note>,
    pub note: Note,
    pub log_start: i64,
}

/// The committed state of a partition, in the response to ListOffsets.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorReport {
    pub log_start: i64,
    /// The offset after the last copied record.
    pub end: i64,
    pub note: Option<Note>,
    /// Its leader takes the records of producers.
    pub is_writable: bool,
}

/// Makes a copy of an offset in OffsetCommit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffsetCopy {
    /// The mirror's own id.
    pub topic_id: Uuid,
    /// The earlier copy that it replaces.
    pub expected: Option<i64>,
}

/// In the response to DescribeUserScramCredentials, under a tag of its own.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Logins {
    /// The user who asks. Only a super user gets the other fields.
    pub own: String,
    pub supers: BTreeSet<String>,
    /// With their salts, which change with each password.
    pub in_file: BTreeMap<String, Vec<u8>>,
}

/// In the response to DescribeQuorum. It shows whether the cluster has gone back in time.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Lineage {
    /// The index after the last entry of the metadata that this node has applied.
    pub end: u64,
    /// The last registration of each node.
    pub runs: Vec<Run>,
    /// Those of this node, oldest first.
    pub starts: Vec<Start>,
    /// The last entry before `end`, and the one whose index the request names, if the log still has them.
    pub last_entry: Option<Fingerprint>,
    pub asked_entry: Option<Fingerprint>,
}

/// Of a committed entry of the metadata. It is the same on every node, for ever.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    pub index: u64,
    pub term: u64,
    pub checksum: u32,
}

/// A process of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    pub disk: u64,
    pub incarnation: u64,
    /// A random number; 0 if it is unknown.
    pub process: u64,
}

/// A run, and how far the metadata had come once it was registered.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Start {
    pub run: Run,
    pub term: u64,
    pub end: u64,
}

pub fn tagged(value: &impl Serialize) -> Tags {
    Tags::from([(MIRROR_TAG, versioned::encode(value).into())])
}

pub fn is_tagged(tags: &Tags) -> bool {
    tags.contains_key(&MIRROR_TAG)
}

/// `None` if the field is missing or malformed.
pub fn tag_value<T: DeserializeOwned>(tags: &Tags) -> Option<T> {
    versioned::decode(tags.get(&MIRROR_TAG)?).ok()
}
