//! Tells whose newest entries may have been in damage of unknown scope.
//!
//! The LSNs around such damage show how many frames it has destroyed. If the holes in the logs account for
//! all
//! of them, no log has lost its end.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use crate::entry_index::GroupLog;
use crate::format::frame::FRAME_HEADER_BYTES;
use crate::recovered::{Damage, DamageScope, Recovered};
use crate::recovery::scan::{Scan, scan};
use crate::shared::WalShared;
use crate::types::{GroupId, Lsn, SegmentId};

/// Destroyed frames, between two intact ones.
#[derive(Clone, Copy)]
struct Gap {
    lsn_before: Lsn,
    lsn_after: Lsn,
}

impl Gap {
    /// `None` if the segment doesn't tell.
    fn of(damage: &Damage, scan: &Scan) -> Option<Self> {
        let header = scan.valid_header().filter(|header| !header.rewritten)?;
        let before = scan.frames().take_while(|frame| frame.position < damage.from_position).last();
        let after = scan.frames().find(|frame| frame.position >= damage.to_position)?;
        let lsn_before = before.map_or(header.first_lsn.previous(), |frame| frame.header.lsn);
        Some(Self { lsn_before, lsn_after: after.header.lsn })
    }

    fn frames(self) -> u64 {
        self.lsn_after.0.saturating_sub(self.lsn_before.0 + 1)
    }

    fn lies_within(self, hole: &HoleAround) -> bool {
        hole.lsn_before <= self.lsn_before && self.lsn_after <= hole.lsn_after
    }
}

/// Missing entries of a log, with the LSNs of their neighbours.
struct HoleAround {
    entries: u64,
    lsn_before: Lsn,
    lsn_after: Lsn,
}

/// See [`Wal::lost_ends`](crate::Wal::lost_ends).
pub(crate) fn find(shared: &WalShared, recovered: &Recovered) -> io::Result<Option<BTreeSet<GroupId>>> {
    let Some(gaps) = gaps(shared, recovered)? else {
        return Ok(Some(recovered.possibly_truncated.iter().copied().collect()));
    };
    if gaps.is_empty() {
        return Ok(None);
    }
    let index = shared.index.read();
    let mut holes = Vec::from_iter(index.groups.values().flat_map(holes_of));
    // It is unknown how the entries of such a hole are spread over its gaps.
    holes.retain(|hole| gaps.iter().filter(|gap| gap.lies_within(hole)).count() == 1);
    let is_explained = |gap: &&Gap| {
        holes.iter().filter(|hole| gap.lies_within(hole)).map(|hole| hole.entries).sum::<u64>()
            >= gap.frames()
    };
    let newest_gap = gaps.iter().filter(|gap| !is_explained(gap)).map(|gap| gap.lsn_after).max();
    Ok(newest_gap.map(|lsn_after| {
        let ends_earlier =
            |group: &GroupId| index.groups.get(group).is_some_and(|it| it.newest_lsn() < lsn_after);
        recovered.possibly_truncated.iter().copied().filter(ends_earlier).collect()
    }))
}

/// The gaps that may have had records. `None` if the extent of one is unknown.
fn gaps(shared: &WalShared, recovered: &Recovered) -> io::Result<Option<Vec<Gap>>> {
    let mut by_segment = BTreeMap::<SegmentId, Vec<&Damage>>::new();
    for damage in &recovered.damage {
        let has_payload = damage.to_position - damage.from_position > FRAME_HEADER_BYTES as u64;
        if has_payload && matches!(damage.scope, DamageScope::Unknown { .. }) {
            by_segment.entry(damage.segment).or_default().push(damage);
        }
    }
    let mut gaps = Vec::new();
    for (id, damage) in by_segment {
        let segment = shared.index.read().segments.get(&id).map(|entry| Arc::clone(&entry.segment));
        let Some(segment) = segment else { return Ok(None) };
        let scan = scan(&segment)?;
        gaps.extend(damage.into_iter().map(|damage| Gap::of(damage, &scan)));
    }
    Ok(gaps.into_iter().collect())
}

fn holes_of(log: &GroupLog) -> impl Iterator<Item = HoleAround> {
    let neighbours = log.ranges.iter().zip(log.ranges.iter().skip(1));
    neighbours.filter(|(before, after)| before.last.next() < after.first).map(|(before, after)| HoleAround {
        entries: after.first.0 - before.last.next().0,
        lsn_before: before.run.last_lsn,
        lsn_after: after.run.first_lsn,
    })
}
