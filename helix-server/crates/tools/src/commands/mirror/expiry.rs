//! Tells of the records that a promotion lets expire.

use std::collections::{BTreeMap, BTreeSet};

use crate::mirror::groups::offsets::Groups;
use crate::mirror::site::Site;
use crate::mirror::topics::expiry::{self, Cuts};
use crate::mirror::topics::listing::Listing;

/// Of those topics that are still mirrors, and why some may be missing.
pub(super) async fn of_mirrors(
    helix: &mut Site,
    listing: &Listing,
    names: &BTreeSet<String>,
) -> (Cuts, Option<String>) {
    let mirrors = names.iter().filter(|name| listing.topics.get(*name).is_some_and(|it| it.source.is_some()));
    let mut cuts = Cuts::new();
    let error = expiry::find(helix, listing, &Vec::from_iter(mirrors), &mut cuts).await.err();
    (cuts, error.map(|it| format!("can't tell all that retention deletes after the promotion: {it}")))
}

/// By topic.
pub(super) fn warnings(cuts: &Cuts) -> BTreeMap<&String, String> {
    let mut warnings = BTreeMap::new();
    for ((topic, index), cut) in cuts {
        warnings.entry(topic).or_insert_with(|| format!("once it is promoted, {} deletes records that the source has kept, in partition {index} up to about offset {}", cut.setting, cut.kept));
    }
    warnings
}

pub(super) fn unread(cuts: &Cuts, groups: &Groups) -> Vec<String> {
    let unread = cuts.iter().filter_map(|(key, cut)| {
        Some((&key.0, cut.setting, &groups.slowest.get(key).filter(|(offset, _)| *offset < cut.kept)?.1))
    });
    let lines = BTreeSet::from_iter(unread).into_iter().map(|(topic, setting, group)| format!("{topic}: {setting} would delete records that group {} has not read; keep them with `mirror run --once --topics {topic} --config {setting}=-1`", group.as_str()));
    lines.collect()
}
