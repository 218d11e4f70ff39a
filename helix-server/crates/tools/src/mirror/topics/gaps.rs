//! Tells mirrors the gaps of their sources, which lags and counts leave out, and the ends that a forced
//! promotion must exceed.

use helix_platform::ops::reports::losses::{Extent, Extents, RECOVERIES_TAG, with_gaps};
use helix_platform::ops::reports::mirror_fields::MAX_OFFSET;
use helix_platform::versioned;
use uuid::Uuid;

use super::listing::Listing;
use crate::mirror::site::Site;
use crate::mirror::survey::{Line, Survey};
use crate::mirror::topics;

/// A quarter of the least margin of a gap.
const UNNOTED_OFFSETS: i64 = 250_000;

/// Tells each mirror what it doesn't know yet.
pub(crate) async fn follow(
    helix: &mut Site,
    [source, mirrors]: [&Listing; 2],
    survey: &Survey,
) -> Result<(), String> {
    for (name, original, mirror) in source.pairs(mirrors) {
        let news = mirror.partitions(name).filter_map(|partition| {
            let (index, line) = (partition.1, survey.get(&partition)?);
            Some((index.cast_unsigned(), news(line, original.extent(index), mirror.extent(index))?))
        });
        copy(helix, name, mirror.id, &news.collect()).await?;
    }
    Ok(())
}

fn news(line: &Line, original: &Extent, known: &Extent) -> Option<Extent> {
    let end = line.source?.end.max(original.end).clamp(0, MAX_OFFSET);
    // A mirror with another history may have records where its source has a gap.
    let losses = with_gaps(if line.has_same_history { &original.losses } else { &known.losses });
    let is_new = end - known.end.max(line.end?) > UNNOTED_OFFSETS || losses != with_gaps(&known.losses);
    is_new.then_some(Extent { end, losses })
}

/// Does nothing below the feature level with gaps.
pub(crate) async fn copy(
    helix: &mut Site,
    name: &str,
    mirror_id: Uuid,
    extents: &Extents,
) -> Result<(), String> {
    if extents.is_empty() || !helix.has_gaps().await? {
        return Ok(());
    }
    let resource = topics::alteration(name, mirror_id, Vec::new())
        .with_unknown_tagged_field(RECOVERIES_TAG, versioned::encode(extents).into());
    topics::send(helix, resource)
        .await
        .map_err(|error| format!("can't copy the gaps of topic {name}: {error}"))
}

#[cfg(test)]
mod tests {
    use helix_platform::ops::reports::losses::Lost;

    use super::*;
    use crate::mirror::survey::SourceBounds;

    #[test]
    fn a_mirror_learns_a_far_end_once_and_gaps_only_of_its_own_history() {
        let line = |end, has_same_history| Line {
            end: Some(20),
            source: Some(SourceBounds { start: 0, stable_end: 20, end }),
            has_same_history,
            ..Line::default()
        };
        let (none, far) = (Extent::default(), Extent { end: 900_000, losses: Vec::new() });
        assert_eq!(news(&line(9000, true), &none, &none), None);
        assert_eq!(news(&line(900_000, true), &none, &none).as_ref(), Some(&far));
        assert_eq!(news(&line(901_000, true), &none, &far), None);

        let gapped = Extent { end: 900_000, losses: vec![Lost { gap: 10..900_000, at_ms: 0 }] };
        assert_eq!(news(&line(900_000, true), &gapped, &far).as_ref(), Some(&gapped));
        assert_eq!(news(&line(900_000, false), &gapped, &none), Some(far));
    }
}
