//! The gaps that a command leaves after a backup, a mirror or tiered history, and the flags for them.

use std::collections::BTreeMap;
use std::ops::Range;

use clap::Args;
use helix_broker::recovery::gap_rules::{Known, MAX_GAP, PERIODS_MS, Pace};
use helix_platform::ops::reports::losses::{Gaps, in_gaps, outside_gaps};
use helix_platform::ops::reports::mirror_fields::MAX_OFFSET;
use helix_platform::ops::reports::recovery_plan::Gap;

use super::output::warn;
use crate::mirror::lookups::{ByTime, Lookup, Reports};
use crate::mirror::shared::now_ms;
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::sizes::Sizes;

const REUSED: &str = "lost offsets are used again. Before producers start, move back the readers that had got \
    further, or they skip new records";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Args)]
pub(super) struct GapArgs {
    /// Leave at least this many offsets between the known ones and the next record of a partition with a loss
    #[arg(long, value_name = "OFFSETS", value_parser = clap::value_parser!(i64).range(1..=MAX_GAP))]
    gap: Option<i64>,
    /// Use the lost offsets again. Readers that had got further then skip new records
    #[arg(long, conflicts_with = "gap")]
    no_gap: bool,
}

impl GapArgs {
    pub(super) fn wanted(self) -> Gap {
        if self.no_gap { Gap::Declined } else { self.gap.map(Gap::AtLeast).unwrap_or_default() }
    }

    /// A topic that takes records already keeps its gap.
    pub(super) fn warn_if_unused(self, topic: &str) {
        if self.gap.is_some() {
            warn(&format!("--gap changes nothing in topic {topic}, which takes records already"));
        }
    }

    /// `None` if the cluster can't leave gaps yet.
    pub(super) async fn possible(self, site: &mut Site) -> Result<Option<Gap>, String> {
        if site.has_gaps().await? {
            return Ok(Some(self.wanted()));
        }
        let reason = "a gap needs feature level 26: see `helix-server cluster raise-level`";
        if self.gap.is_some() {
            return Err(reason.to_owned());
        }
        if !self.no_gap {
            warn(&format!("{reason}. Without one, {REUSED}"));
        }
        Ok(None)
    }
}

pub(super) fn after(known: &Known, wanted: Gap) -> Range<i64> {
    match wanted {
        Gap::AtLeast(margin) => known.from..known.continues_at(margin).min(MAX_OFFSET),
        Gap::Declined => known.from..known.from,
    }
}

/// What the mirrors of these topics tell of each partition. They have all records up to `complete_ms`, and
/// nothing is known of their sources since `heard_ms`.
pub(super) async fn of_mirrors(
    site: &mut Site,
    listing: &Listing,
    names: &[&String],
    complete_ms: Option<i64>,
    heard_ms: Option<i64>,
) -> BTreeMap<String, Result<Vec<Known>, String>> {
    let of_topic = |name: &String| listing.topics.get(name).map(|it| Vec::from_iter(it.partitions(name)));
    let partitions = Vec::from_iter(names.iter().filter_map(|name| of_topic(name)).flatten());
    let reports = Reports.at(site, listing, &partitions).await;
    let sizes = Sizes.at(site, listing, &partitions).await;
    let mut firsts = Vec::new();
    for start_ms in complete_ms.iter().flat_map(|end_ms| PERIODS_MS.map(|it| (end_ms - it).max(0))) {
        firsts.push(ByTime(start_ms).at(site, listing, &partitions).await);
    }
    let known = |partition: &(String, i32)| {
        let end = reports.of(partition).map_err(|error| format!("partition {}: {error}", partition.1))?.end;
        let extent = listing.topics[&partition.0].extent(partition.1);
        // A mirror of a compacted topic has offsets without bytes.
        let most = sizes.of(partition).map_or(i64::MAX, |bytes| bytes.cast_signed());
        let count =
            |first: &i64| if *first < 0 { 0 } else { outside_gaps(&extent.losses, *first..end).min(most) };
        let counts = Option::<Vec<i64>>::from_iter(firsts.iter().map(|it| it.of(partition).ok().map(count)));
        let pace = counts.and_then(|it| it.try_into().ok()).zip(complete_ms);
        let expected = pace.map(|(counts, ms)| {
            Pace { counts, idle_ms: 0, age_ms: now_ms() - heard_ms.unwrap_or(ms) }.expected()
        });
        let offsets = extent.losses.iter().map(|it| it.gap.end).chain([extent.end]).collect();
        // Only a mirror that has lost records itself may have been further than anybody has told it.
        let noted_end = if extent.losses.iter().any(|it| it.gap.is_empty()) { extent.end } else { 0 };
        let in_gaps = in_gaps(&extent.losses, &(0..i64::MAX));
        Ok(Known { from: end, offsets, noted_end, expected, in_gaps, ..Known::default() })
    };
    let all = names.iter().filter_map(|name| Some(((*name).clone(), of_topic(name)?)));
    all.map(|(name, partitions)| (name, partitions.iter().map(known).collect())).collect()
}

/// Says where the partitions of a topic continue; `None` if they leave no gap.
pub(super) fn describe(gaps: &Gaps) -> Option<String> {
    let widest = gaps.iter().filter(|it| !it.is_empty()).max_by_key(|it| it.end - it.start)?;
    Some(match gaps.len() {
        1 => format!("continues at offset {}, after a gap from {}", widest.end, widest.start),
        _ => format!("each partition continues after a gap of up to {} offsets", widest.end - widest.start),
    })
}
