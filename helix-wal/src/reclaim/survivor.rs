//! The live records of segments that are rewritten.

use std::collections::{BTreeMap, BTreeSet, HashSet, VecDeque};
use std::sync::Arc;

use crate::disk::is_out_of_files;
use crate::entry_index::StateRef;
use crate::error::ReadError;
use crate::format::meta::STATE_BYTES;
use crate::format::segment::Segment;
use crate::paging::lookup::ranges_within;
use crate::range::Range as LogRange;
use crate::reclaim::space_usage::{each_group, stored_bytes};
use crate::recovered::DamagedRange;
use crate::recovery::scan::directory_of;
use crate::shared::WalShared;
use crate::types::{GroupId, LogIndex, SegmentId};

pub(super) type Sources = BTreeMap<SegmentId, Arc<Segment>>;

/// A live record or range of entries in one of the sources.
pub(super) enum Survivor {
    State(StateRef),
    Entries(LogRange),
}

impl Survivor {
    pub(super) fn is_committed(&self, committed: &dyn Fn(GroupId) -> LogIndex) -> bool {
        !matches!(self, Self::Entries(range) if range.last > committed(range.run.group))
    }

    pub(super) fn segment(&self) -> SegmentId {
        match self {
            Self::State(state) => state.segment,
            Self::Entries(range) => range.segment,
        }
    }

    pub(super) fn stored_bytes(&self) -> u64 {
        match self {
            Self::State(state) => state.meta.frame_bytes() + STATE_BYTES as u64,
            Self::Entries(range) => stored_bytes(range),
        }
    }
}

/// The record that has ended the rewrite of a segment.
pub(crate) struct Obstacle {
    pub(super) record: Survivor,
    /// Otherwise it is not committed.
    pub(super) is_damaged: bool,
}

impl Obstacle {
    pub(crate) fn remains(&self, shared: &WalShared, committed: &dyn Fn(GroupId) -> LogIndex) -> bool {
        if !self.is_damaged && self.record.is_committed(committed) {
            return false;
        }
        let index = shared.index.read();
        match &self.record {
            Survivor::State(state) => {
                index.deleted.get(&state.meta.group) == Some(state)
                    || index
                        .groups
                        .get(&state.meta.group)
                        .is_some_and(|log| log.states().any(|it| it == state))
            }
            Survivor::Entries(LogRange { segment, first, last, run }) => {
                index.needs(*segment, &DamagedRange { group: run.group, first: *first, last: *last })
            }
        }
    }
}

/// The live records of the sources, by group and index.
pub(super) fn survivors_of(
    shared: &WalShared,
    sources: &Sources,
    expendable: &HashSet<GroupId>,
) -> Result<VecDeque<Survivor>, ReadError> {
    let (mut groups, mut survivors, mut listed) = (BTreeSet::new(), Vec::new(), HashSet::new());
    for (id, segment) in sources {
        if !shared.index.read().paging.covered.contains_key(id) {
            groups.extend(
                shared.index.read().segments.get(id).into_iter().flat_map(|it| it.sealed_groups()).copied(),
            );
            listed.insert(*id);
            continue;
        }
        let directory = match directory_of(segment) {
            Err(error) if !is_out_of_files(&error) => {
                tracing::warn!(%error, segment = %id, "a segment cannot be read, and keeps its disk space");
                continue;
            }
            other => other?,
        };
        groups.extend(directory.groups());
        for run in directory.runs {
            let live = ranges_within(shared, &LogRange::new(*id, run))?;
            survivors.extend(live.into_iter().filter(|range| range.segment == *id).map(Survivor::Entries));
        }
    }
    let needed = groups.iter().filter(|group| !expendable.contains(group));
    survivors.extend(
        needed.filter_map(|group| shared.index.read().deleted.get(group).copied()).map(Survivor::State),
    );
    each_group(shared, groups, |_, log| {
        survivors.extend(log.states().copied().map(Survivor::State));
        survivors.extend(
            log.ranges.iter().filter(|it| listed.contains(&it.segment)).copied().map(Survivor::Entries),
        );
    });
    survivors.retain(|survivor| sources.contains_key(&survivor.segment()));
    survivors.sort_by_key(|survivor| match survivor {
        Survivor::State(state) => (state.meta.group, None),
        Survivor::Entries(range) => (range.run.group, Some(range.first)),
    });
    Ok(survivors.into())
}
