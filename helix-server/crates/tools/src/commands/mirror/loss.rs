//! What the copiers knew last about some mirrors.

use std::collections::{BTreeMap, BTreeSet};

use helix_broker::recovery::gap_rules::Known;
use helix_platform::ops::reports::losses::Gaps;
use helix_platform::ops::reports::recovery_plan::Gap;
use helix_platform::ordered::OrderBy;
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;

use crate::commands::gaps;
use crate::commands::input::selection::Selection;
use crate::commands::input::time::{self, now_ms};
use crate::commands::output::counted;
use crate::mirror::groups::offsets::highest_commits;
use crate::mirror::records::age::seconds_between;
use crate::mirror::report::{self, Report, Scope};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;

const NO_END: &str = "Start the nodes that are down, name other topics, or add --no-gap";

pub(super) struct LastKnown {
    /// The newest one of each mirror, with the topic that holds it.
    pub(super) reports: Vec<(String, Report)>,
    /// The mirrors without any.
    unknown: BTreeSet<String>,
}

/// Whether a report is about a topic.
pub(super) fn coverage(report: &Report, listing: &Listing) -> impl Fn(&str) -> bool {
    let selects = selection(&report.scope);
    move |name| {
        listing.any_named(name).is_some_and(|it| it.mirrors(&report.scope.cluster_id)) && selects(name)
    }
}

pub(super) fn selection(scope: &Scope) -> impl Fn(&str) -> bool {
    let [topics, excluded] = [&scope.topics, &scope.excluded]
        .map(|all| Vec::from_iter(all.iter().filter_map(|it| Selection::of_pattern(it))));
    move |name| Selection::any(&topics, name) && !Selection::any(&excluded, name)
}

impl LastKnown {
    pub(super) async fn of(helix: &mut Site, listing: &Listing, mut unknown: BTreeSet<String>) -> Self {
        unknown.retain(|name| listing.any_named(name).is_some_and(|it| it.source.is_some()));
        let mut reports = Vec::from_iter(report::load(helix, listing).await.unwrap_or_default());
        reports.order_by(|(_, one), (_, other)| other.checked_ms.cmp(&one.checked_ms));
        reports.retain(|(_, report)| {
            let (before, covers) = (unknown.len(), coverage(report, listing));
            unknown.retain(|name| !covers(name));
            unknown.len() < before
        });
        Self { reports, unknown }
    }

    /// All these mirrors have the records that their sources had at this time.
    pub(super) fn complete_ms(&self) -> Option<i64> {
        self.reports.iter().map(|(_, it)| it.complete_ms).min().flatten().filter(|_| self.unknown.is_empty())
    }

    /// The gaps of those topics that are still mirrors. Only the registry reads its topic.
    pub(super) async fn gaps(
        &self,
        helix: &mut Site,
        listing: &Listing,
        names: &BTreeSet<String>,
        wanted: Option<Gap>,
    ) -> Result<BTreeMap<String, Gaps>, String> {
        let Some(wanted) = wanted else { return Ok(BTreeMap::new()) };
        let is_due = |name: &&String| listing.topics[*name].source.is_some() && *name != SCHEMAS_TOPIC;
        let mirrors = Vec::from_iter(names.iter().filter(is_due));
        let (commits, mut all) = (highest_commits(helix, listing).await, BTreeMap::new());
        for (name, partitions) in gaps::of_mirrors(helix, listing, &mirrors, self.complete_ms(), None).await {
            let gap = |(index, mut known): (i32, Known)| {
                known.offsets.extend(commits.get(&(name.clone(), index)));
                gaps::after(&known, wanted)
            };
            match partitions {
                Ok(partitions) => drop(all.insert(name.clone(), (0..).zip(partitions).map(gap).collect())),
                Err(_) if wanted == Gap::Declined => {}
                Err(error) => {
                    return Err(format!(
                        "nothing was promoted, because the end of {name} is unknown: {error}. {NO_END}"
                    ));
                }
            }
        }
        Ok(all)
    }

    pub(super) fn lines(&self) -> Vec<String> {
        let ago = |ms| format!("{} ({} s ago)", time::format(ms), seconds_between(ms, now_ms()));
        let mut lines = Vec::new();
        for (_, report) in &self.reports {
            let lag = report
                .lag
                .map_or("an unknown lag".to_owned(), |it| format!("a lag of {}", counted(it, "offset")));
            lines.push(format!("the copier's last report is from {}, with {lag}", ago(report.checked_ms)));
            lines.push(report.complete_ms.map_or(
                "the age of the copy is unknown: it had not caught up".to_owned(),
                |ms| {
                    format!(
                        "the age of the copy: it has all records up to {}, and may lack later ones",
                        ago(ms)
                    )
                },
            ));
            lines.extend(report.differences.iter().cloned());
        }
        if !self.unknown.is_empty() {
            lines.push(format!(
                "no copier has left a report on {}, so the age of the copy is unknown",
                counted(self.unknown.len(), "mirror")
            ));
        }
        lines
    }
}
