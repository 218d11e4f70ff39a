//! Finds entries that no segment has, although later ones exist. Only that shows a segment that is lost whole. Pure.

use std::collections::BTreeMap;

use crate::format::meta::{RunSummary, StateKind, StateMeta};
use crate::recovered::DamagedRange;
use crate::types::{GroupId, LogIndex, Lsn};

#[derive(Default)]
pub(crate) struct Gaps(BTreeMap<GroupId, Seen>);

#[derive(Default)]
struct Seen {
    /// First and last indexes. Neighbours are joined, so that a long history takes no more memory.
    spans: Vec<(LogIndex, LogIndex)>,
    /// The newest entry of the sealed segments.
    newest: (Lsn, LogIndex),
    /// From here on, a crash may have left gaps.
    first_unsealed: Option<LogIndex>,
    /// The newest snapshot, or the tombstone.
    state: Option<StateMeta>,
}

impl Gaps {
    pub(crate) fn add_run(&mut self, run: &RunSummary, is_sealed: bool) {
        let seen = self.0.entry(run.group).or_default();
        if !is_sealed {
            seen.first_unsealed = Some(seen.first_unsealed.unwrap_or(run.first).min(run.first));
            return;
        }
        seen.newest = seen.newest.max((run.last_lsn, run.last()));
        seen.spans.push((run.first, run.last()));
        seen.spans.sort_unstable();
        seen.spans.dedup_by(|next, (_, last)| {
            let touches = next.0 <= last.next();
            if touches {
                *last = next.1.max(*last);
            }
            touches
        });
    }

    pub(crate) fn add_state(&mut self, state: &StateMeta) {
        let known = &mut self.0.entry(state.group).or_default().state;
        if state.kind != StateKind::Checkpoint && known.is_none_or(|it| it.lsn < state.lsn) {
            *known = Some(*state);
        }
    }

    pub(crate) fn missing(&self) -> Vec<DamagedRange> {
        let mut missing = Vec::new();
        for (&group, Seen { spans, newest, first_unsealed, state }) in &self.0 {
            if state.is_some_and(|it| it.kind == StateKind::Delete || it.floor_lsn > newest.0) {
                continue;
            }
            let end = first_unsealed.unwrap_or(newest.1).min(newest.1);
            let mut first = state.map_or(LogIndex(0), |it| it.index).next();
            for (from, to) in spans.iter().take_while(|(from, _)| *from <= end) {
                missing.extend((first < *from).then(|| DamagedRange { group, first, last: from.previous() }));
                first = first.max(to.next());
            }
        }
        missing
    }
}
