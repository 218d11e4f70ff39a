//! Index entries of records, runs, states and damage, and their encoding in footers.

use crate::format::frame::{FrameHeader, frame_bytes, read_u32, read_u64};
use crate::types::{GroupId, LogIndex, Lsn, Offset, POSITION_END, Term, are_quantities};

pub(crate) const ENTRY_BYTES: usize = 48;
pub(crate) const RUN_BYTES: usize = 112;
pub(crate) const STATE_BYTES: usize = 72;
pub(crate) const DAMAGE_BYTES: usize = 40;

/// The position of an entry and its metadata, to answer lookups without reading the entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct EntryMeta {
    pub(crate) position: u64,
    pub(crate) term: Term,
    pub(crate) base_offset: Offset,
    pub(crate) max_timestamp_ms: i64,
    pub(crate) lsn: Lsn,
    pub(crate) offset_count: u32,
    pub(crate) payload_len: u32,
}

impl EntryMeta {
    pub(crate) fn of(header: &FrameHeader, position: u64) -> Self {
        Self {
            position,
            term: header.term,
            base_offset: header.base_offset,
            max_timestamp_ms: header.max_timestamp_ms,
            lsn: header.lsn,
            offset_count: header.offset_count,
            payload_len: header.payload_len,
        }
    }

    pub(crate) fn next_offset(&self) -> Offset {
        Offset(self.base_offset.0.saturating_add(u64::from(self.offset_count)))
    }

    pub(crate) fn frame_bytes(&self) -> u64 {
        frame_bytes(self.payload_len)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for number in [
            self.position,
            self.term.0,
            self.base_offset.0,
            self.max_timestamp_ms.cast_unsigned(),
            self.lsn.0,
        ] {
            out.extend(number.to_le_bytes());
        }
        out.extend(self.offset_count.to_le_bytes());
        out.extend(self.payload_len.to_le_bytes());
    }

    /// `None` if the numbers are impossible.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let entry = Self {
            position: read_u64(bytes, 0),
            term: Term(read_u64(bytes, 8)),
            base_offset: Offset(read_u64(bytes, 16)),
            max_timestamp_ms: read_u64(bytes, 24).cast_signed(),
            lsn: Lsn(read_u64(bytes, 32)),
            offset_count: read_u32(bytes, 40),
            payload_len: read_u32(bytes, 44),
        };
        (entry.position < POSITION_END && are_quantities(&[entry.term.0, entry.base_offset.0, entry.lsn.0]))
            .then_some(entry)
    }
}

/// The summary of a run in the directory of a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RunSummary {
    pub(crate) group: GroupId,
    pub(crate) first: LogIndex,
    /// At least one.
    pub(crate) count: u64,
    pub(crate) prev_term: Term,
    pub(crate) last_term: Term,
    pub(crate) first_lsn: Lsn,
    pub(crate) last_lsn: Lsn,
    pub(crate) base_offset: Offset,
    pub(crate) next_offset: Offset,
    /// Upper bound of the timestamps of entries with offsets; `i64::MIN` if there are none.
    pub(crate) max_timestamp_ms: i64,
    /// Bytes of the frames.
    pub(crate) bytes: u64,
    /// Position of the run's index entries in the footer; zero if they are only in memory.
    pub(crate) entries_position: u64,
    pub(crate) entries_crc: u32,
}

impl RunSummary {
    pub(crate) fn last(&self) -> LogIndex {
        LogIndex(self.first.0 + self.count - 1)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        for number in [
            self.group.0,
            self.first.0,
            self.count,
            self.prev_term.0,
            self.last_term.0,
            self.first_lsn.0,
            self.last_lsn.0,
            self.base_offset.0,
            self.next_offset.0,
            self.max_timestamp_ms.cast_unsigned(),
            self.bytes,
            self.entries_position,
            u64::from(self.entries_crc),
        ] {
            out.extend(number.to_le_bytes());
        }
        out.extend([0; RUN_BYTES - 13 * 8]);
    }

    /// `None` if the numbers are impossible.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let run = Self {
            group: GroupId(read_u64(bytes, 0)),
            first: LogIndex(read_u64(bytes, 8)),
            count: read_u64(bytes, 16),
            prev_term: Term(read_u64(bytes, 24)),
            last_term: Term(read_u64(bytes, 32)),
            first_lsn: Lsn(read_u64(bytes, 40)),
            last_lsn: Lsn(read_u64(bytes, 48)),
            base_offset: Offset(read_u64(bytes, 56)),
            next_offset: Offset(read_u64(bytes, 64)),
            max_timestamp_ms: read_u64(bytes, 72).cast_signed(),
            bytes: read_u64(bytes, 80),
            entries_position: read_u64(bytes, 88),
            entries_crc: u32::try_from(read_u64(bytes, 96)).ok()?,
        };
        let quantities = [
            run.first.0,
            run.prev_term.0,
            run.last_term.0,
            run.first_lsn.0,
            run.last_lsn.0,
            run.base_offset.0,
            run.next_offset.0,
        ];
        let credible = are_quantities(&quantities)
            && run.count > 0
            && run.count < u64::from(u32::MAX)
            && run.bytes < POSITION_END
            && run.entries_position < POSITION_END;
        credible.then_some(run)
    }
}

/// A snapshot, checkpoint or delete record in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StateMeta {
    pub(crate) group: GroupId,
    pub(crate) kind: StateKind,
    pub(crate) index: LogIndex,
    pub(crate) term: Term,
    pub(crate) base_offset: Offset,
    pub(crate) lsn: Lsn,
    pub(crate) floor_lsn: Lsn,
    pub(crate) position: u64,
    pub(crate) payload_len: u32,
}

/// The kinds of records that are not entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum StateKind {
    Snapshot,
    Checkpoint,
    Delete,
}

impl StateMeta {
    pub(crate) fn of(header: &FrameHeader, kind: StateKind, position: u64) -> Self {
        Self {
            group: header.group,
            kind,
            index: header.index,
            term: header.term,
            base_offset: header.base_offset,
            lsn: header.lsn,
            floor_lsn: header.floor_lsn,
            position,
            payload_len: header.payload_len,
        }
    }

    pub(crate) fn frame_bytes(&self) -> u64 {
        frame_bytes(self.payload_len)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let kind: u32 = match self.kind {
            StateKind::Snapshot => 2,
            StateKind::Checkpoint => 3,
            StateKind::Delete => 4,
        };
        out.extend(self.group.0.to_le_bytes());
        out.extend(kind.to_le_bytes());
        out.extend(self.payload_len.to_le_bytes());
        for number in
            [self.index.0, self.term.0, self.base_offset.0, self.lsn.0, self.floor_lsn.0, self.position]
        {
            out.extend(number.to_le_bytes());
        }
        out.extend([0; STATE_BYTES - 8 * 8]);
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let kind = match read_u32(bytes, 8) {
            2 => StateKind::Snapshot,
            3 => StateKind::Checkpoint,
            4 => StateKind::Delete,
            _ => return None,
        };
        let state = Self {
            group: GroupId(read_u64(bytes, 0)),
            kind,
            payload_len: read_u32(bytes, 12),
            index: LogIndex(read_u64(bytes, 16)),
            term: Term(read_u64(bytes, 24)),
            base_offset: Offset(read_u64(bytes, 32)),
            lsn: Lsn(read_u64(bytes, 40)),
            floor_lsn: Lsn(read_u64(bytes, 48)),
            position: read_u64(bytes, 56),
        };
        let quantities = [state.index.0, state.term.0, state.base_offset.0, state.lsn.0, state.floor_lsn.0];
        (state.position < POSITION_END && are_quantities(&quantities)).then_some(state)
    }
}

/// Damage found when the segment was scanned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DamageMeta {
    pub(crate) from: u64,
    pub(crate) to: u64,
    pub(crate) of: DamageOf,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DamageOf {
    /// Unknown: the header is damaged.
    Unknown,
    /// The payload of this entry.
    Entry(GroupId, LogIndex),
    /// The payload of a state of this group.
    State(GroupId),
}

impl DamageMeta {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        let (kind, group, index) = match self.of {
            DamageOf::Unknown => (0_u64, 0, 0),
            DamageOf::Entry(group, index) => (1, group.0, index.0),
            DamageOf::State(group) => (2, group.0, 0),
        };
        for number in [self.from, self.to, kind, group, index] {
            out.extend(number.to_le_bytes());
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let group = GroupId(read_u64(bytes, 24));
        let of = match read_u64(bytes, 16) {
            0 => DamageOf::Unknown,
            1 => DamageOf::Entry(group, LogIndex(read_u64(bytes, 32))),
            2 => DamageOf::State(group),
            _ => return None,
        };
        let (from, to) = (read_u64(bytes, 0), read_u64(bytes, 8));
        (from <= to && to < POSITION_END).then_some(Self { from, to, of })
    }
}
