//! Makes mirrors writable, and ends a standby.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::ops::reports::losses::Gaps;
use helix_replication::controller::image::internal_topics::SCHEMAS_TOPIC;

use super::loss::{LastKnown, coverage};
use crate::client::retry::Retry;
use crate::client::schemas::built_in_registry;
use crate::commands::failure::Failure;
use crate::commands::output::table::Table;
use crate::commands::output::{Output, warn};
use crate::commands::schemas::api::Api;
use crate::mirror::lookups::{Bound, Lookup, Reports};
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::pins::{self, Pins};
use crate::mirror::{report, standby, topics};

const NOT_ADOPTED: &str = "Helix's registry takes no changes until you run `helix-server schemas adopt`";

/// Promotes those of the topics that are still mirrors.
pub(super) async fn promote(
    helix: &mut Site,
    listing: &Listing,
    names: &BTreeSet<String>,
    gaps: &BTreeMap<String, Gaps>,
    output: &mut Output,
) -> Result<(), Failure> {
    let mut mirrors = Vec::new();
    for name in names {
        let topic = listing
            .topics
            .get(name)
            .ok_or_else(|| format!("topic {name} was deleted meanwhile: run this again"))?;
        mirrors.extend(topic.source.is_some().then_some((name, topic.id)));
    }
    let pins = pins::of_mirrors(helix, listing, &Vec::from_iter(mirrors.iter().map(|(name, _)| *name)))
        .await
        .map_err(|error| format!("nothing was promoted: {error}"))?;
    topics::promote(helix, &mirrors, &pins, gaps, true)
        .await
        .map_err(|error| format!("nothing was promoted: {error}"))?;
    if let Some(cluster_id) = ended_source(helix, listing, names).await {
        standby::end(helix, &cluster_id).await.unwrap_or_else(|error| {
            warn(&format!("stop the copier now, because the promotion can't be noted in {error}"));
        });
    }
    hand_over_reports(helix, listing, names)
        .await
        .unwrap_or_else(|error| warn(&format!("the other mirrors lose the copier's last report: {error}")));
    topics::promote(helix, &mirrors, &pins, gaps, false)
        .await
        .map_err(|error| format!("{error}; run this again to promote the rest"))?;
    warn_of_pins(&pins);
    let shown = show_ends(helix, listing, names, output).await;
    let adopted = if names.contains(SCHEMAS_TOPIC) { adopt(helix).await } else { Ok(()) };
    shown.and(adopted)
}

/// One line for the topics that have the same pins.
pub(in crate::commands) fn warn_of_pins(pins: &BTreeMap<String, Pins>) {
    let mut alike = BTreeMap::<_, Vec<_>>::new();
    for (topic, pins) in pins.iter().filter(|(_, it)| !it.needed.is_empty()) {
        alike.entry(pins.needed.join(", ")).or_default().push(topic.as_str());
    }
    for (values, topics) in alike {
        warn(&format!(
            "pinned for {}: {values}. These were defaults of the source, and are not known to be those of this \
             cluster. Add them to any tool that manages topics, such as Terraform, or it will remove them",
            topics.join(", ")
        ));
    }
}

/// The cluster that the standby stops following with this promotion. If the login may not know, the copier
/// ends it.
pub(super) async fn ended_source(
    helix: &mut Site,
    listing: &Listing,
    names: &BTreeSet<String>,
) -> Option<String> {
    let mark = standby::mark(helix).await.ok()?.filter(|it| !it.is_promoted)?;
    names
        .iter()
        .filter_map(|name| listing.topics.get(name))
        .any(|it| it.mirrors(&mark.cluster_id))
        .then_some(mark.cluster_id)
}

async fn hand_over_reports(
    helix: &mut Site,
    listing: &Listing,
    names: &BTreeSet<String>,
) -> Result<(), String> {
    let others = listing.all_topics().map(|(name, _)| name.clone()).filter(|name| !names.contains(name));
    for (_, report) in LastKnown::of(helix, listing, others.collect())
        .await
        .reports
        .iter()
        .filter(|(holder, _)| names.contains(holder))
    {
        let covers = coverage(report, listing);
        report::store(helix, listing, report, &|name| covers(name) && !names.contains(name)).await?;
    }
    Ok(())
}

/// After a migration, another registry may use the topic.
async fn adopt(helix: &mut Site) -> Result<(), Failure> {
    let registry = Api(built_in_registry((*helix.settings).clone()));
    if standby::mark(helix).await.is_ok_and(|it| it.is_some()) {
        registry
            .call("POST", "/helix/adopt", "")
            .await
            .map_err(|error| format!("{error}\nThe topics are promoted, but {NOT_ADOPTED}"))?;
    } else if !registry.call("GET", "/helix/owned", "").await.is_ok_and(|it| it == true) {
        warn(NOT_ADOPTED);
    }
    Ok(())
}

/// Waits until all leaders take records.
async fn show_ends(
    helix: &mut Site,
    listing: &Listing,
    names: &BTreeSet<String>,
    output: &mut Output,
) -> Result<(), Failure> {
    let partitions = Vec::from_iter(names.iter().flat_map(|name| listing.topics[name].partitions(name)));
    let mut retry = Retry::new();
    loop {
        let listing = helix.listing().await?;
        let reports = Reports.at(helix, &listing, &partitions).await;
        let end = |partition| {
            reports.of(partition).ok().filter(|report| report.is_writable).map(|report| report.end)
        };
        let waiting = partitions.iter().find(|it| end(it).is_none());
        if waiting.is_none() || retry.is_over() {
            let nexts = Bound::HighWatermark.at(helix, &listing, &partitions).await;
            let mut table = Table::new(&["topic", "partition", "state", "end", "next_offset"]);
            for it in &partitions {
                let next = nexts.of(it).ok().copied();
                table.row([
                    it.0.as_str().into(),
                    it.1.into(),
                    "promoted".into(),
                    end(it).into(),
                    next.into(),
                ]);
            }
            output.table(&table)?;
            let waiting = waiting.map(|(topic, index)| {
                format!("{topic}-{index} has no leader: start the nodes that are down")
            });
            return Failure::because("the topics are promoted, but not all take records yet", waiting);
        }
        retry.pause().await;
    }
}
