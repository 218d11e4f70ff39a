//! The state that only mirrors and tiered partitions have. It is stored before the checkpoint.

use bytes::Bytes;
use helix_platform::versioned::{self, VersionedError};
use helix_raft::Index;
use serde::de::DeserializeOwned;

use super::mirror::Mirrored;
use super::tier::segments::Segments;
use super::view::PartitionView;

/// The versions of a stored state that begin with one of these parts. A lower version follows each.
const MIRRORED: u8 = 5;
const SEGMENTS: u8 = 6;

#[derive(Debug, Default)]
pub(crate) struct Extras {
    segments: Segments,
    mirrored: Option<Mirrored>,
}

impl Extras {
    pub(crate) fn of(view: &PartitionView) -> Self {
        let segments = view.segments().clone();
        Self { segments, mirrored: view.mirrored().clone() }
    }

    pub(crate) fn up_to(self, index: Index, next_offset: i64) -> Self {
        Self {
            segments: self.segments.as_of(next_offset),
            mirrored: self.mirrored.map(|it| it.up_to(index, next_offset)),
        }
    }

    pub(crate) fn publish(self, view: &PartitionView) {
        *view.segments() = self.segments;
        *view.mirrored() = self.mirrored;
    }

    /// The whole stored state of a partition.
    pub(crate) fn join(self, checkpoint: Vec<Bytes>) -> Vec<Bytes> {
        let segments = self.segments.last().map(|_| versioned::encode_as(SEGMENTS, &self.segments));
        let mirrored = self.mirrored.map(|it| versioned::encode_as(MIRRORED, &it));
        [segments, mirrored].into_iter().flatten().map(Bytes::from).chain(checkpoint).collect()
    }

    /// Undoes [`Self::join`].
    pub(super) fn split(state: &[u8]) -> Result<(Self, &[u8]), VersionedError> {
        let (segments, state) = take(SEGMENTS, state)?;
        let (mirrored, state) = take(MIRRORED, state)?;
        Ok((Self { segments: segments.unwrap_or_default(), mirrored }, state))
    }
}

fn take<T: DeserializeOwned>(version: u8, state: &[u8]) -> Result<(Option<T>, &[u8]), VersionedError> {
    match versioned::split(state)? {
        (found, rest) if found == version => {
            Ok(postcard::take_from_bytes(rest).map(|(part, rest)| (Some(part), rest))?)
        }
        _ => Ok((None, state)),
    }
}
