//! Which covered segments may have records of a group, live or dead. Its tombstone must outlast them.

use std::collections::BTreeMap;

use crate::types::{GroupId, SegmentId};

const SPANS_PER_GROUP: usize = 4;

/// The first and the last segment of some stretches, in order.
pub(crate) type Spans = Vec<(SegmentId, SegmentId)>;

#[derive(Default)]
pub(crate) struct Mentions(pub(crate) BTreeMap<GroupId, Spans>);

impl Mentions {
    pub(crate) fn add(&mut self, segment: SegmentId, groups: &[GroupId]) {
        for group in groups {
            let spans = self.0.entry(*group).or_default();
            let at = spans.partition_point(|(_, last)| *last < segment);
            if spans.get(at).is_none_or(|(first, _)| *first > segment) {
                spans.insert(at, (segment, segment));
            }
            if spans.len() > SPANS_PER_GROUP
                && let Some(at) = (1..spans.len()).min_by_key(|at| spans[*at].0.0.abs_diff(spans[at - 1].1.0))
            {
                spans[at - 1].1 = spans.remove(at).1;
            }
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.0.values().map(|spans| size_of::<(GroupId, Spans)>() + size_of_val(&spans[..])).sum()
    }
}
