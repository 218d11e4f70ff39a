//! How readers reach the head of a compacted partition and its pieces.

use std::collections::BTreeSet;
use std::sync::Arc;

use helix_raft::Index;
use helix_wal::{GroupId, LogIndex, Offset, ReadError, Wal};

use crate::entry::ToWal;
use crate::partition::head::{Head, Piece, PieceId};
use crate::partition::view::PartitionView;

/// The index under which damage in a head is reported. No entry has it.
pub(crate) const HEAD_INDEX: Index = Index::ZERO;

/// Reads with the current head, and again if that changes meanwhile: its pieces, or the log after it, may be gone.
pub(super) fn with_head<T>(view: &PartitionView, read: impl Fn(&Head) -> T) -> T {
    loop {
        let head = view.head();
        let result = read(&head);
        if Arc::ptr_eq(&head, &view.head()) {
            return result;
        }
    }
}

/// Whether the WAL has all pages of a piece. Reads none of them.
pub(crate) fn is_complete(wal: &Wal, piece: &Piece) -> bool {
    wal.bounds(piece.id.group()).is_some_and(|bounds| bounds.bytes == piece.bytes)
}

/// Whether the pages of a piece are readable from this offset on. Reads all of them.
pub(crate) fn is_sound(wal: &Wal, piece: &Piece, offset: i64) -> Result<bool, ReadError> {
    if !is_complete(wal, piece) {
        return Ok(false);
    }
    let first = page_at(wal, piece.id.group(), offset).unwrap_or(LogIndex(1));
    Ok(wal.find_unreadable(piece.id.group(), first)?.iter().all(|damaged| damaged.last < first))
}

/// The first page of a piece that ends above `offset`.
pub(super) fn page_at(wal: &Wal, piece: GroupId, offset: i64) -> Result<LogIndex, ReadError> {
    Ok(wal.index_at_offset(piece, Offset(offset as u64))?.unwrap_or(LogIndex(1)))
}

/// The number of pieces in the WAL that none of these replicas names.
pub(crate) fn loose_pieces(wal: &Wal, views: &[Arc<PartitionView>]) -> usize {
    let mut pieces: BTreeSet<PieceId> = wal.groups().into_iter().filter_map(PieceId::of).collect();
    for view in views {
        view.head().pieces.iter().for_each(|piece| _ = pieces.remove(&piece.id));
    }
    pieces.len()
}

/// Reads from the WAL group of a piece. Its damage becomes that of the partition's head.
pub(super) fn in_piece<T>(
    wal: &Wal,
    view: &PartitionView,
    piece: &Piece,
    read: impl FnOnce(GroupId) -> Result<T, ReadError>,
) -> Result<T, ReadError> {
    match is_complete(wal, piece).then(|| read(piece.id.group())) {
        None | Some(Err(ReadError::Damaged { .. } | ReadError::UnknownGroup(_))) => {
            Err(ReadError::Damaged { group: view.group.to_wal(), index: HEAD_INDEX.to_wal() })
        }
        Some(result) => result,
    }
}
