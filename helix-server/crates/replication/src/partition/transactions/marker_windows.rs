//! What readers of old records have found out about aborted transactions. With it, a reader that moves on has
//! each part of the log searched once. Pure.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use helix_kafka::batch::Marker;

use super::Aborted;

/// More readers of one partition's history take each other's windows.
const MAX_WINDOWS: usize = 8;
const MAX_IDLE_ROUNDS: u8 = 60;

/// The short aborted transactions with markers at these offsets, in their order.
#[derive(Debug, Default)]
pub(crate) struct Window {
    pub(crate) offsets: Range<i64>,
    pub(crate) aborted: VecDeque<Aborted>,
    /// By producer, commits included.
    last_markers: BTreeMap<i64, i64>,
    idle_rounds: u8,
}

impl Window {
    pub(crate) fn note(&mut self, marker: &Marker, offset: i64) {
        if offset >= self.offsets.end {
            self.aborted.extend(Aborted::by(marker, offset).filter(Aborted::is_short));
            self.last_markers.insert(marker.producer.id, offset);
        }
    }

    /// Whether it has the end of the producer's transaction at this offset.
    pub(crate) fn decides(&self, producer_id: i64, offset: i64) -> bool {
        self.last_markers.get(&producer_id) > Some(&offset)
    }
}

/// The one that was used last comes first.
#[derive(Debug, Default)]
pub(crate) struct MarkerWindows(VecDeque<Window>);

impl MarkerWindows {
    /// A window that begins at this offset; an empty one if none has got there.
    pub(crate) fn take(&mut self, offset: i64) -> Window {
        let fitting =
            self.0.iter().enumerate().filter(|(_, it)| (it.offsets.start..=it.offsets.end).contains(&offset));
        // One that begins earlier is of a reader behind this one.
        let found = fitting.max_by_key(|(_, it)| it.offsets.start).map(|(at, _)| at);
        let Window { offsets, mut aborted, mut last_markers, .. } =
            found.and_then(|at| self.0.remove(at)).unwrap_or_default();
        aborted.drain(..aborted.partition_point(|it| it.marker_offset < offset));
        last_markers.retain(|_, at| *at >= offset);
        Window { offsets: offset..offsets.end.max(offset), aborted, last_markers, idle_rounds: 0 }
    }

    pub(crate) fn put(&mut self, window: Window) {
        self.0.push_front(window);
        self.0.truncate(MAX_WINDOWS);
    }

    /// Drops the windows that nobody has used during the last calls. Returns whether any is left.
    pub(crate) fn expire(&mut self) -> bool {
        self.0.iter_mut().for_each(|it| it.idle_rounds += 1);
        self.0.retain(|it| it.idle_rounds <= MAX_IDLE_ROUNDS);
        !self.0.is_empty()
    }
}
