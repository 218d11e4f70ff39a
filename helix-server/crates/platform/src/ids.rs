//! Ids of nodes and clusters, and re-exports of the ids of Raft and the WAL.

use std::fmt;
use std::str::FromStr;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
pub use helix_raft::{GroupId, Incarnation, Index, ReplicaId, Term};
pub use helix_wal::Offset;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use uuid::{Uuid, Version};

/// The id of the metadata group.
pub const METADATA_GROUP: GroupId = GroupId(0);

/// The number of a node: the value of `--node-id`, and the broker id that Kafka clients see.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(pub i32);

impl NodeId {
    /// The plain number.
    #[must_use]
    pub const fn get(self) -> i32 {
        self.0
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The identity of a cluster, chosen at random when it is founded.
///
/// Written as Kafka writes it: the 16 bytes of a UUID in unpadded URL-safe base64, 22 characters.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId([u8; 16]);

impl ClusterId {
    /// A random id. It never starts with `-`, so that it can be passed to command-line tools.
    #[must_use]
    pub fn random(mut draw: impl FnMut() -> Uuid) -> Self {
        loop {
            let id = Self(*draw().as_bytes());
            if !id.to_string().starts_with('-') {
                return id;
            }
        }
    }

    /// The id with these bytes.
    #[must_use]
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Whether the id is a UUID of version 8. Releases before feature level 5 chose version 4. The version is
    /// the only fact about its founding that a cluster has on every node from its first request on.
    #[must_use]
    pub const fn has_newer_defaults(&self) -> bool {
        Uuid::from_bytes(self.0).get_version_num() == Version::Custom as usize
    }

    /// The 16 bytes of the id.
    #[must_use]
    pub const fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&URL_SAFE_NO_PAD.encode(self.0))
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ClusterId({self})")
    }
}

/// A text is not a cluster id.
#[derive(Debug, Error, PartialEq, Eq)]
#[error(
    "{text:?} is not a cluster id: expected 22 characters of URL-safe base64 (a UUID as Kafka writes it)"
)]
pub struct ParseClusterIdError {
    text: String,
}

impl FromStr for ClusterId {
    type Err = ParseClusterIdError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok().and_then(|bytes| bytes.try_into().ok());
        bytes.map(Self).ok_or_else(|| ParseClusterIdError { text: text.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cluster_id_is_written_as_kafka_writes_it() {
        let bytes = *Uuid::parse_str("6d6b3a5e-3f0c-4b61-9f0a-1c2d3e4f5061").unwrap().as_bytes();
        assert_eq!(ClusterId::from_bytes(bytes).to_string(), "bWs6Xj8MS2GfChwtPk9QYQ");
        assert_eq!(ClusterId::from_bytes([0xff; 16]).to_string(), "_____________________w");
    }

    #[test]
    fn cluster_ids_survive_a_round_trip() {
        for _ in 0..200 {
            let id = ClusterId::random(Uuid::new_v4);
            let text = id.to_string();
            assert_eq!(text.len(), 22);
            assert!(!text.starts_with('-'));
            assert_eq!(text.parse::<ClusterId>(), Ok(id));
        }
    }

    #[test]
    fn invalid_cluster_ids_are_rejected() {
        for text in [
            "",
            "short",
            "bWs6Xj8MS2GfChwtPk9QY+",
            "bWs6Xj8MS2GfChwtPk9QYR",
            "bWs6Xj8MS2GfChwtPk9QYQQ",
            "bWs6Xj8MS2GfChwtPk9QYQ==",
        ] {
            let error = text.parse::<ClusterId>().unwrap_err();
            assert!(error.to_string().contains("22 characters"), "{error}");
        }
    }
}
