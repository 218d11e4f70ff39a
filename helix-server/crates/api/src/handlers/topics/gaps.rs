//! The gaps that a command sends with a topic that it attaches, restores, mirrors or promotes by force.

use std::ops::Range;

use bytes::Bytes;
use helix_broker::broker::Broker;
use helix_platform::levels::Level;
use helix_platform::ops::reports::losses::{Extent, Extents, GAPS_TAG, Gaps, Lost, RECOVERIES_TAG};
use helix_platform::ops::reports::mirror_fields::{MAX_OFFSET, Tags};
use helix_platform::versioned;

use crate::handlers::configs::invalid_request;
use crate::handlers::response::errors::ApiError;

/// Every node keeps them in memory, and goes through them for each lag.
const MAX_COPIED_GAPS: usize = 1000;
const UNFIT: &str = "the gaps don't fit the topic's partitions: run this again";

/// The loss of each of so many partitions; `None` if the request names none. The caller has checked that it
/// comes from a copier.
pub(crate) fn losses(broker: &Broker, tags: &Tags, partitions: usize) -> Result<Option<Vec<Lost>>, ApiError> {
    let Some(bytes) = field(broker, tags, GAPS_TAG)? else { return Ok(None) };
    let fits = |gaps: &Gaps| gaps.len() == partitions && gaps.iter().all(is_valid);
    let gaps = versioned::decode(bytes).ok().filter(fits).ok_or_else(|| invalid_request(UNFIT))?;
    let at_ms = broker.env().unix_ms();
    Ok(Some(gaps.into_iter().map(|gap| Lost { gap, at_ms }).collect()))
}

/// The same for what the source of a mirror or of an attached history had.
pub(crate) fn extents(broker: &Broker, tags: &Tags, partitions: usize) -> Result<Option<Extents>, ApiError> {
    let Some(bytes) = field(broker, tags, RECOVERIES_TAG)? else { return Ok(None) };
    let fits = |(number, Extent { end, losses }): &(u32, Extent)| {
        (*number as usize) < partitions
            && is_valid(&(0..*end))
            && losses.len() <= MAX_COPIED_GAPS
            && losses.iter().all(|it| is_valid(&it.gap) && !it.gap.is_empty())
            && losses.is_sorted_by(|one, next| one.gap.end <= next.gap.start)
    };
    let all_fit = |all: &Extents| all.len() <= partitions && all.iter().all(fits);
    versioned::decode(bytes).ok().filter(all_fit).map(Some).ok_or_else(|| invalid_request(UNFIT))
}

fn field<'a>(broker: &Broker, tags: &'a Tags, tag: i32) -> Result<Option<&'a Bytes>, ApiError> {
    if tags.contains_key(&tag) && broker.image().levels().helix() < Level::RECOVERIES {
        return Err(invalid_request("a gap needs feature level 26: see `helix-server cluster raise-level`"));
    }
    Ok(tags.get(&tag))
}

fn is_valid(gap: &Range<i64>) -> bool {
    (0..=gap.end).contains(&gap.start) && gap.end <= MAX_OFFSET
}
