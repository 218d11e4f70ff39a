//! Finds the records that retention would delete once a mirror is promoted.

use std::collections::BTreeMap;

use super::listing::Listing;
use super::settings::Values;
use super::sizes::Sizes;
use super::{TOPICS_PER_REQUEST, Wanted};
use crate::client::topics::TopicPartition;
use crate::mirror::lookups::{Bound, ByTime, Found, Lookup};
use crate::mirror::shared::now_ms;
use crate::mirror::site::Site;
use crate::mirror::topics;

pub(crate) struct Cut {
    pub(crate) setting: &'static str,
    /// The first offset that stays. For a size, it is an estimate.
    pub(crate) kept: i64,
}

pub(crate) type Cuts = BTreeMap<TopicPartition, Cut>;
/// `retention.ms` and `retention.bytes`.
type Limits = [Option<u64>; 2];

fn limits(configs: &Values) -> Limits {
    let deletes = configs.get("cleanup.policy").is_none_or(|it| it.contains("delete"));
    ["retention.ms", "retention.bytes"].map(|key| configs.get(key)?.parse().ok().filter(|_| deletes))
}

pub(crate) async fn cuts(site: &mut Site, listing: &Listing, names: &[&String]) -> Result<Cuts, String> {
    let mut cuts = Cuts::new();
    find(site, listing, names, &mut cuts).await.map(|()| cuts)
}

/// A partition that doesn't answer fails this, but hides no other.
pub(crate) async fn find(
    site: &mut Site,
    listing: &Listing,
    names: &[&String],
    cuts: &mut Cuts,
) -> Result<(), String> {
    let (mut alike, mut outcome) = (BTreeMap::<_, Vec<_>>::new(), Ok(()));
    for names in names.chunks(TOPICS_PER_REQUEST) {
        for (name, configs) in names.iter().zip(topics::configs(site, names, Wanted::Copied).await?) {
            let partitions = listing.topics.get(*name).into_iter().flat_map(|it| it.partitions(name));
            alike.entry(limits(&configs?)).or_default().extend(partitions);
        }
    }
    for (limits, mut partitions) in alike.into_iter().filter(|(limits, _)| *limits != [None; 2]) {
        let ends = Bound::HighWatermark.at(site, listing, &partitions).await;
        partitions.retain(|it| ends.of(it).map_err(|error| outcome = Err(error)).is_ok());
        outcome =
            outcome.and(beyond(site, listing, &partitions, &ends, limits).await.map(|it| cuts.extend(it)));
    }
    outcome
}

async fn beyond(
    site: &mut Site,
    listing: &Listing,
    partitions: &[TopicPartition],
    ends: &Found<i64>,
    [kept_ms, kept_bytes]: Limits,
) -> Result<Cuts, String> {
    let mut cuts = Cuts::new();
    if let Some(kept_ms) = kept_ms {
        let first = ByTime(0).at(site, listing, partitions).await;
        let kept =
            ByTime(now_ms().saturating_sub_unsigned(kept_ms).max(0)).at(site, listing, partitions).await;
        for partition in partitions {
            let (first, kept) = (*first.of(partition)?, *kept.of(partition)?);
            if first >= 0 && first != kept {
                let kept = if kept < 0 { *ends.of(partition)? } else { kept };
                cuts.insert(partition.clone(), Cut { setting: "retention.ms", kept });
            }
        }
    }
    if let Some(kept_bytes) = kept_bytes {
        let (starts, sizes) =
            (Bound::LogStart.at(site, listing, partitions).await, Sizes.at(site, listing, partitions).await);
        for partition in partitions {
            let (start, end, bytes) = (*starts.of(partition)?, *ends.of(partition)?, *sizes.of(partition)?);
            let kept = end.saturating_sub(((end - start) as f64 * kept_bytes as f64 / bytes as f64) as i64);
            if bytes > kept_bytes && cuts.get(partition).is_none_or(|it| it.kept < kept) {
                cuts.insert(partition.clone(), Cut { setting: "retention.bytes", kept });
            }
        }
    }
    Ok(cuts)
}
