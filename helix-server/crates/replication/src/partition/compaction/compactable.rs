//! What the leader of a compacted partition allows its replicas to remove. It is an entry in the log, so that a
//! replica with outdated metadata or other defaults compacts nothing that must stay.

use bytes::{Buf, Bytes};
use helix_platform::entry::{Command, EntryTag};
use helix_wal::{Offset, Payload};
use serde::{Deserialize, Serialize};

/// The leader's permission to compact.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compactable {
    /// Records below this offset may be compacted. An entry begins there.
    pub(crate) end: i64,
    /// The leader's `delete.retention.ms`.
    pub(crate) delete_retention_ms: i64,
}

impl Compactable {
    /// The entry that gives this permission.
    #[must_use]
    pub(crate) fn command(self, next_offset: Offset) -> Command {
        let bytes = [self.end.to_be_bytes(), self.delete_retention_ms.to_be_bytes()].concat();
        Command::without_offsets(
            EntryTag::Compactable,
            next_offset,
            Payload::from_chunks(vec![Bytes::from(bytes)]),
        )
    }

    pub(crate) fn decode(mut bytes: &[u8]) -> Option<Self> {
        Some(Self { end: bytes.try_get_i64().ok()?, delete_retention_ms: bytes.try_get_i64().ok()? })
    }

    /// The same for a log that ends at `next_offset`.
    pub(crate) fn up_to(self, next_offset: i64) -> Self {
        Self { end: self.end.min(next_offset), ..self }
    }
}
