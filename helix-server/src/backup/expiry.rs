//! Finds out whether retention would delete records of a restored mirror once it is promoted.

use super::sizes::Sizes;
use crate::mirror::listing::Listing;
use crate::mirror::lookups::{ByTime, Lookup};
use crate::mirror::shared::now_ms;
use crate::mirror::site::Site;
use crate::mirror::topics::{self, Wanted};

/// The setting that would do so.
pub(crate) async fn cause(
    site: &mut Site,
    listing: &Listing,
    name: &String,
) -> Result<Option<&'static str>, String> {
    let configs = topics::configs(site, &[name], Wanted::Copied).await?.remove(0)?;
    let deletes = configs.get("cleanup.policy").is_none_or(|it| it.contains("delete"));
    let limit = |key: &str| configs.get(key)?.parse::<u64>().ok().filter(|_| deletes);
    let partitions = Vec::from_iter(listing.topics.get(name).into_iter().flat_map(|it| it.partitions(name)));
    if let Some(kept_ms) = limit("retention.ms") {
        let first = ByTime(0).at(site, listing, &partitions).await;
        let kept =
            ByTime(now_ms().saturating_sub_unsigned(kept_ms).max(0)).at(site, listing, &partitions).await;
        for partition in &partitions {
            if first.of(partition)? != kept.of(partition)? {
                return Ok(Some("retention.ms"));
            }
        }
    }
    if let Some(kept_bytes) = limit("retention.bytes") {
        let sizes = Sizes.at(site, listing, &partitions).await;
        for partition in &partitions {
            if *sizes.of(partition)? > kept_bytes {
                return Ok(Some("retention.bytes"));
            }
        }
    }
    Ok(None)
}
