//! The gaps that a command sends with a topic that it attaches, restores or promotes by force.

use super::configs::invalid_request;
use super::errors::ApiError;
use crate::broker::Broker;
use crate::levels::Level;
use crate::ops::losses::{GAPS_TAG, Gaps, Lost};
use crate::ops::mirror_fields::{MAX_OFFSET, Tags};
use crate::versioned;

/// The loss of each of so many partitions; `None` if the request names none. The caller has checked that it
/// comes from a copier.
pub(super) fn losses(broker: &Broker, tags: &Tags, partitions: usize) -> Result<Option<Vec<Lost>>, ApiError> {
    let Some(bytes) = tags.get(&GAPS_TAG) else { return Ok(None) };
    if broker.image().levels().helix() < Level::RECOVERIES {
        return Err(invalid_request("a gap needs feature level 26: see `helix-server cluster raise-level`"));
    }
    let is_valid = |gaps: &Gaps| {
        gaps.len() == partitions
            && gaps.iter().all(|it| (0..=it.end).contains(&it.start) && it.end <= MAX_OFFSET)
    };
    let gaps = versioned::decode(bytes).ok().filter(is_valid);
    let gaps =
        gaps.ok_or_else(|| invalid_request("the gaps don't fit the topic's partitions: run this again"))?;
    let at_ms = broker.env().unix_ms();
    Ok(Some(gaps.into_iter().map(|gap| Lost { gap, at_ms }).collect()))
}
