//! The payload of a checkpoint or snapshot record: the state machine and the configuration in force, both as
//! of the record's index.

use bytes::Bytes;
use helix_platform::entry::{Command, EntryTag, NO_TIMESTAMP, ToWal};
use helix_platform::versioned::{self, FORMAT_VERSION, VersionedError};
use helix_raft::{GroupId, Index, Membership, Snapshot, Term};
use helix_wal::{Offset, Payload, Record, RecordKind, RecoveredGroup};
use serde::Deserialize;

use crate::partition::compaction::clean_section::CleanSection;
use crate::shard::log::entries::snapshot_record;
use crate::shard::replicas::replica::Replica;

/// The version of a snapshot that a [`CleanSection`] follows. All others keep version 1.
const WITH_CLEAN_SECTION: u8 = 2;

/// The state of a group as of an applied index. It is read as one piece, and written from chunks.
#[derive(Debug, PartialEq, Eq, Deserialize)]
pub(crate) struct GroupCheckpoint<State = Vec<u8>> {
    /// The configuration at that index. The entry that set it may have been reclaimed by the next start.
    pub(crate) membership: Membership,
    /// The state machine, in its own encoding.
    pub(crate) state: State,
}

impl GroupCheckpoint<Vec<Bytes>> {
    fn encode(&self) -> Payload {
        Payload::from_chunks(versioned::encode_around(
            FORMAT_VERSION,
            &self.membership,
            self.state.clone(),
            &(),
        ))
    }

    /// Makes a snapshot of a checkpoint as of `index`. The log then begins after `index`, at offset
    /// `next_offset`.
    pub(crate) fn into_snapshot(self, index: Index, term: Term, next_offset: Offset) -> Snapshot<Command> {
        let payload = Command::without_offsets(EntryTag::LogStart, next_offset, self.encode());
        Snapshot { index, term, membership: self.membership, payload }
    }
}

impl GroupCheckpoint {
    /// # Errors
    /// If these bytes are not the payload of a checkpoint or snapshot.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, VersionedError> {
        Ok(versioned::decode_extended::<Self, CleanSection>(bytes, WITH_CLEAN_SECTION)?.0)
    }
}

/// The WAL record of a snapshot, with the clean section of this replica. Sections never travel, and
/// checkpoints lack them: a power failure may void a checkpoint, and the one before it would name cleaned
/// segments that are gone.
pub(crate) fn snapshot_with_section(
    group: GroupId,
    snapshot: &Snapshot<Command>,
    section: &CleanSection,
) -> Record {
    let record = snapshot_record(group, snapshot);
    if !section.exists() {
        return record;
    }
    let payload =
        Payload::from_chunks(versioned::extend(record.payload.chunks(), WITH_CLEAN_SECTION, section));
    Record { payload, ..record }
}

/// The clean section that the snapshot of a recovered group names; `None` if that snapshot is unreadable.
pub(crate) fn stored_section(recovered: &RecoveredGroup) -> Option<CleanSection> {
    let Some(snapshot) = &recovered.snapshot else {
        return (recovered.bounds.start_index.0 == 0).then(CleanSection::default);
    };
    let decoded = versioned::decode_extended::<GroupCheckpoint, CleanSection>(
        &snapshot.record.payload.to_bytes(),
        WITH_CLEAN_SECTION,
    );
    decoded.ok().map(|(_, section)| section.unwrap_or_default())
}

/// The WAL record of a checkpoint as of the last entry that the replica has applied.
pub(crate) fn checkpoint_record(
    group: GroupId,
    replica: &Replica,
    checkpoint: &GroupCheckpoint<Vec<Bytes>>,
) -> Record {
    Record {
        group: group.to_wal(),
        kind: RecordKind::Checkpoint,
        index: replica.applied().to_wal(),
        term: replica.applied_term.to_wal(),
        prev_term: replica.applied_term.to_wal(),
        base_offset: replica.track.committed_offset(),
        offset_count: 0,
        max_timestamp_ms: NO_TIMESTAMP,
        payload: checkpoint.encode(),
    }
}
