//! The state of a partition that is, or was, a mirror. Pure.
//!
//! A note precedes its first record, apart from attached history. All records up to the seal are copies, and
//! those after it are local.

pub mod copy;

use helix_platform::entry::{Command, EntryTag};
use helix_platform::ids::{Index, Offset};
use helix_platform::ops::reports::mirror_fields::Note;
use helix_platform::versioned;
use helix_wal::Payload;
use serde::{Deserialize, Serialize};

/// An entry of a mirror. New variants are appended.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum MirrorEntry {
    Note(Note),
    Seal,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirrored {
    pub note: Note,
    /// The index of the seal, and the offset after the last copy.
    pub seal: Option<(Index, i64)>,
}

impl MirrorEntry {
    pub(super) fn command(&self, next_offset: Offset) -> Command {
        let payload = Payload::from_chunks(vec![versioned::encode(self).into()]);
        Command::without_offsets(EntryTag::Extended, next_offset, payload)
    }

    pub(super) fn apply(self, state: &mut Option<Mirrored>, index: Index, next_offset: i64) {
        match (self, state) {
            (Self::Note(note), state) => *state = Some(Mirrored { note, seal: None }),
            (Self::Seal, Some(state)) => state.seal = state.seal.or(Some((index, next_offset))),
            (Self::Seal, None) => {}
        }
    }
}

impl Mirrored {
    /// The state as of an earlier entry. The note stays, because each of its facts names an offset.
    pub(crate) fn up_to(mut self, index: Index, next_offset: i64) -> Self {
        self.note.compactable_end = self.note.compactable_end.min(next_offset);
        self.seal = self.seal.filter(|(sealed_at, _)| *sealed_at <= index);
        self
    }
}
