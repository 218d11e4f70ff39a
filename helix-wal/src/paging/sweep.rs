//! Shortens the mentions of deleted groups, until their tombstones can go.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::Arc;

use super::mentions::Spans;
use crate::recovery::scan::directory_of;
use crate::shared::WalShared;
use crate::types::{GroupId, SegmentId};

/// The next sweep continues where one has stopped.
const FOOTERS_PER_SWEEP: usize = 256;

/// Forgets the deleted groups of which no covered segment has a record any more.
#[derive(Default)]
pub(super) struct Sweeper {
    /// The segments that are known to have one.
    found: BTreeMap<GroupId, SegmentId>,
}

impl Sweeper {
    pub(super) fn sweep(&mut self, shared: &WalShared) {
        let deleted: Vec<(GroupId, Spans)> = {
            let index = shared.index.read();
            self.found.retain(|_, segment| index.segments.contains_key(segment));
            let is_due = |group| {
                !(index.groups.contains_key(group)
                    || index.paging.pages.contains_key(group)
                    || self.found.contains_key(group))
            };
            index
                .paging
                .mentions
                .0
                .iter()
                .filter(|(group, _)| is_due(*group))
                .map(|(group, spans)| (*group, spans.clone()))
                .collect()
        };
        let mut footers = BTreeMap::new();
        for (group, mut spans) in deleted {
            self.shorten(shared, group, &mut spans, &mut footers);
            let mentions = &mut shared.index.write().paging.mentions.0;
            if spans.is_empty() {
                mentions.remove(&group)
            } else {
                mentions.insert(group, spans)
            };
        }
    }

    fn shorten(
        &mut self,
        shared: &WalShared,
        group: GroupId,
        spans: &mut Spans,
        footers: &mut BTreeMap<SegmentId, Option<Vec<GroupId>>>,
    ) {
        while let Some((first, last)) = spans.first_mut() {
            let next = {
                let index = shared.index.read();
                let own = index.deleted.get(&group).map(|tombstone| tombstone.segment);
                let possible =
                    index.paging.covered.range(*first..).map(|(id, _)| *id).take_while(|id| id <= last);
                possible
                    .filter(|id| Some(*id) != own)
                    .find_map(|id| Some(Arc::clone(&index.segments.get(&id)?.segment)))
            };
            let Some(segment) = next else {
                spans.remove(0);
                continue;
            };
            let is_spent = footers.len() >= FOOTERS_PER_SWEEP;
            let groups = match footers.entry(segment.id) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(_) if is_spent => break,
                Entry::Vacant(new) => new.insert(directory_of(&segment).ok().map(|it| it.groups())),
            };
            // An unreadable segment may have any group.
            if groups.as_ref().is_none_or(|groups| groups.binary_search(&group).is_ok()) {
                self.found.insert(group, segment.id);
                break;
            }
            *first = SegmentId(segment.id.0 + 1);
        }
    }
}
