//! Lets members swap partitions, so that more of them have a replica in the member's rack.

use std::collections::{BTreeMap, BTreeSet};

use super::{Racks, Unit};

/// How many units of a kind are tried for one swap. The first fits unless subscriptions differ.
const MAX_TRIES: usize = 32;

/// Units by the rack of their member and by their own racks. Those that move anyway come first.
type Kinds = BTreeMap<(Racks, Racks), BTreeSet<(bool, usize)>>;

/// Whether a member in `rack` has to read from another rack.
fn is_far(rack: Racks, replicas: Racks) -> bool {
    rack != 0 && rack & replicas == 0
}

/// Swaps `owners` for as long as that helps. `may_take` gets a member and a unit.
pub(super) fn bring_near(
    units: &[Unit],
    owners: &mut [usize],
    member_racks: &[Racks],
    may_take: impl Fn(usize, usize) -> bool,
) {
    let place = |unit: usize, owner: usize| {
        ((member_racks[owner], units[unit].racks), (units[unit].owner == Some(owner), unit))
    };
    let mut kinds = Kinds::new();
    for (kind, unit) in owners.iter().enumerate().map(|(unit, owner)| place(unit, *owner)) {
        kinds.entry(kind).or_default().insert(unit);
    }
    let mut has_swapped = true;
    while std::mem::take(&mut has_swapped) {
        let far = kinds
            .iter()
            .filter(|((rack, replicas), _)| is_far(*rack, *replicas))
            .flat_map(|(_, units)| units);
        for (_, unit) in far.copied().collect::<BTreeSet<_>>() {
            let fits = |other: usize| may_take(owners[unit], other) && may_take(owners[other], unit);
            let Some(other) = partner(&kinds, place(unit, owners[unit]).0, fits) else { continue };
            for (moved, to) in [(unit, owners[other]), (other, owners[unit])] {
                let ((kind, before), (next_kind, after)) = (place(moved, owners[moved]), place(moved, to));
                kinds.entry(kind).or_default().remove(&before);
                kinds.entry(next_kind).or_default().insert(after);
                owners[moved] = to;
            }
            has_swapped = true;
        }
    }
}

/// The unit with which a swap helps most.
fn partner(kinds: &Kinds, (rack, replicas): (Racks, Racks), fits: impl Fn(usize) -> bool) -> Option<usize> {
    let far =
        |pairs: [(Racks, Racks); 2]| pairs.iter().filter(|(rack, replicas)| is_far(*rack, *replicas)).count();
    let candidates = kinds.iter().filter_map(|(&(other_rack, other_replicas), units)| {
        let before = far([(rack, replicas), (other_rack, other_replicas)]);
        let gain = before
            .checked_sub(far([(other_rack, replicas), (rack, other_replicas)]))
            .filter(|gain| *gain > 0)?;
        let (stays, other) = units.iter().take(MAX_TRIES).find(|(_, other)| fits(*other))?;
        Some((gain, !stays, *other))
    });
    candidates.max().map(|(.., other)| other)
}
