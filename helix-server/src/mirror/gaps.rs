//! Tells mirrors which of their offsets lie in gaps of their sources, so that lags and counts leave them out.

use uuid::Uuid;

use super::listing::{Listed, Listing};
use super::site::Site;
use super::survey::Survey;
use super::topics;
use crate::ops::losses::{CopiedGaps, RECOVERIES_TAG, gaps_before};
use crate::versioned;

/// Copies the gaps that mirrors have passed, and don't know yet.
pub(crate) async fn follow(
    helix: &mut Site,
    [source, mirrors]: [&Listing; 2],
    survey: &Survey,
) -> Result<(), String> {
    for (name, original, mirror) in source.pairs(mirrors) {
        copy(helix, name, mirror.id, &missing(name, original, mirror, survey)).await?;
    }
    Ok(())
}

/// A mirror with another history may have records where its source has a gap.
fn missing(name: &str, original: &Listed, mirror: &Listed, survey: &Survey) -> CopiedGaps {
    let of_partition = |index: &i32| {
        let end = survey.get(&(name.to_owned(), *index)).filter(|it| it.has_same_history)?.end?;
        let gaps = gaps_before(original.losses_of(*index), end);
        let is_new = !gaps.is_empty() && gaps != gaps_before(mirror.losses_of(*index), end);
        is_new.then_some((index.cast_unsigned(), gaps))
    };
    original.losses.keys().filter_map(of_partition).collect()
}

/// Does nothing below the feature level with gaps.
pub(crate) async fn copy(
    helix: &mut Site,
    name: &str,
    mirror_id: Uuid,
    gaps: &CopiedGaps,
) -> Result<(), String> {
    if gaps.is_empty() || !helix.has_gaps().await? {
        return Ok(());
    }
    let resource = topics::alteration(name, mirror_id, Vec::new())
        .with_unknown_tagged_field(RECOVERIES_TAG, versioned::encode(gaps).into());
    topics::send(helix, resource)
        .await
        .map_err(|error| format!("can't copy the gaps of topic {name}: {error}"))
}
