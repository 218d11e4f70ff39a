//! Finds out whether a promotion would lose anything.

use std::collections::BTreeSet;

use helix_kafka::coordinator_hash::partition_of;
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;
use kafka_protocol::ResponseError;

use super::differences::Comparison;
use super::watch::Watch;
use crate::commands::groups::members;
use crate::commands::output::{Warnings, counted, warn};
use crate::mirror::groups::offsets::{self, GroupLine, Groups, Purpose, Round};
use crate::mirror::lookups::{Bound, Lookup};
use crate::mirror::shared::Shared;
use crate::mirror::site::{Listings, Site, Sites};
use crate::mirror::standby::guard::Guard;
use crate::mirror::standby::holdings::Kind;
use crate::mirror::survey::{Line, State, Survey};
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::{self, Choices, gaps};
use crate::mirror::{Side, groups, report, standby};

/// What must stay unchanged for a while: the ends, and the offsets of each group.
#[derive(PartialEq, Eq)]
pub(super) struct Standstill(Vec<Option<i64>>, Vec<u64>);

/// The mirrors have all records and offsets.
pub(super) struct Ready {
    pub(super) listings: Listings,
    survey: Survey,
    pub(super) groups: Groups,
}

impl Ready {
    /// A standby follows once more. What still differs gets a warning.
    pub(super) async fn follow_or_warn(&self, sites: &mut Sites, watch: &mut Watch) -> Result<(), String> {
        if self.survey.is_empty() {
            return Ok(());
        }
        let listings = [self.listings.source()?, &self.listings.helix];
        let is_standby = standby::follows(&mut sites.helix, &listings[0].cluster_id).await
            && standby::check_login(&mut sites.helix).await.is_ok();
        watch
            .compare(
                sites,
                &Comparison {
                    listings,
                    survey: &self.survey,
                    groups: &self.groups,
                    selects_group: &|_| true,
                    is_standby,
                    purpose: Purpose::Promote,
                    caveats: &[],
                },
            )
            .await;
        watch.changes.iter().for_each(|it| warn(&format!("{}: {}, as in the source", it.name, it.text)));
        let lines = watch
            .differences()
            .filter(|(kind, it)| *kind != Kind::Records && !it.is_expected)
            .map(|(kind, it)| it.line(kind));
        report::shortened(lines.collect()).iter().for_each(|it| warn(it));
        Ok(())
    }
}

pub(super) async fn check_sees_groups(source: &mut Site) -> Result<(), String> {
    // Only this topic shows that some groups have no coordinator, and so are not listed.
    if source.hides(GROUPS_TOPIC).await? {
        return Err(format!("give this login the right Describe on the topic {GROUPS_TOPIC} of the source"));
    }
    check_lists_groups(source).await
}

/// Kafka lists only the groups that a login may describe, unless it may describe the cluster.
pub(super) async fn check_lists_groups(source: &mut Site) -> Result<(), String> {
    match source.may_describe().await? {
        true => Ok(()),
        false => {
            Err("this login may not see all groups of the source: give it the right Describe on that cluster"
                .to_owned())
        }
    }
}

/// Copies the settings and offsets once more. Fails with the first thing that stands in the way.
pub(super) async fn check(
    sites: &mut Sites,
    guard: &mut Guard,
    allows_doubt: bool,
    warnings: &mut Warnings,
) -> Result<(Ready, Standstill), String> {
    let listings = sites.listings().await?;
    let (source, helix) = (listings.source()?, &listings.helix);
    let mut survey = Box::pin(guard.survey(sites, &listings, None)).await?;
    guard.objection().map_or(Ok(()), Err)?;
    survey.retain(|_, line| line.state != State::Promoted);
    for ((topic, index), line) in &survey {
        check_partition(line, allows_doubt).map_err(|reason| format!("{topic}-{index}: {reason}"))?;
    }
    check_first_offsets(&mut sites.source, [source, helix]).await?;
    let shared = Shared::default();
    topics::follow(sites, [source, helix], (&mut *guard, &survey), &Choices::default(), &shared).await?;
    gaps::follow(&mut sites.helix, [source, helix], &survey).await?;
    let groups = Round { source, helix, survey: &survey, selects: &|_| true, purpose: Purpose::Promote }
        .run(sites, guard)
        .await;
    shared.errors.take().into_iter().chain(groups.errors.clone()).next().map_or(Ok(()), Err)?;
    for group in &groups.lines {
        let id = group.listed.group_id.as_str();
        if group.repeats {
            warnings.once(
                id,
                format!(
                    "group {id} has committed here, but is further in the source: it will read records again"
                ),
            );
        }
        let checked = check_group(&mut sites.source, group, &survey).await;
        checked.map_err(|reason| format!("group {id}: {reason}"))?;
    }
    let digests = groups.lines.iter().filter(|it| it.equal + it.moved > 0).map(|it| it.digest);
    let standstill = Standstill(survey.values().map(|line| line.end).collect(), digests.collect());
    Ok((Ready { listings, survey, groups }, standstill))
}

/// A first offset in an open transaction shows only to those who name its partition.
async fn check_first_offsets(site: &mut Site, [source, helix]: [&Listing; 2]) -> Result<(), String> {
    let logs = Vec::from_iter(
        source.topics.get(GROUPS_TOPIC).into_iter().flat_map(|it| it.partitions(GROUPS_TOPIC)),
    );
    let topics = Vec::from_iter(source.pairs(helix).map(|(name, it, _)| (name.as_str(), it.leaders.len())));
    if logs.is_empty() || topics.is_empty() {
        return Ok(());
    }
    let (ends, stable_ends) =
        (Bound::HighWatermark.at(site, source, &logs).await, Bound::LastStable.at(site, source, &logs).await);
    let mut errors = BTreeSet::new();
    for (node, group) in groups::list(site, source, &mut errors).await {
        let log = &logs[partition_of(&group.group_id, logs.len())];
        if offsets::is_shared(&group)
            || ends.of(log).is_ok_and(|end| stable_ends.of(log).is_ok_and(|it| it >= end))
        {
            continue;
        }
        for (id, found) in offsets::fetch_of(site, [(group.group_id, node)].into(), Some(&topics), true).await
        {
            if found?.values().any(|it| it.error_code == ResponseError::UnstableOffsetCommit.code()) {
                return Err(format!(
                    "group {}: a transaction with its offsets is open in the source: stop its application there",
                    id.as_str()
                ));
            }
        }
    }
    errors.pop_first().map_or(Ok(()), Err)
}

fn check_partition(line: &Line, allows_doubt: bool) -> Result<(), String> {
    let reason = line.reason.clone().unwrap_or_default();
    match (line.state, line.source.zip(line.end)) {
        (State::Doubtful, _) if !allows_doubt => Err(format!("{reason}, then add --allow-doubtful")),
        (State::Blocked | State::Stopped, _) | (_, None) => Err(reason),
        (_, Some((source, end))) if end < source.end => Err(format!(
            "it is {} behind: stop its producers, and keep `mirror run` running",
            counted(line.lag().unwrap_or(0).max(1), "offset")
        )),
        (_, Some((source, _))) if !line.has_begun || line.start < Some(source.start) => {
            Err("it is not up to date: keep `mirror run` running".to_owned())
        }
        _ => Ok(()),
    }
}

async fn check_group(source: &mut Site, group: &GroupLine, survey: &Survey) -> Result<(), String> {
    let state = group.listed.group_state.as_str();
    if !["Empty", "Dead"].contains(&state) {
        let described = members::describe(source.cluster().await?, &group.listed.group_id).await;
        let readers = described
            .map_err(|error| {
                Side::Source
                    .says(format!("{error} This login needs Describe on all topics that the group reads"))
            })?
            .readers;
        // While a group rebalances, only its offsets tell what it reads.
        let may_read =
            (state != "Stable" || readers.is_empty()) && group.equal + group.behind + group.moved > 0;
        if may_read || readers.keys().any(|partition| survey.contains_key(partition)) {
            return Err("it still reads in the source: stop its consumers there".to_owned());
        }
    }
    if group.behind == 0 {
        Ok(())
    } else {
        Err("its offsets are changing in the source: stop its consumers there".to_owned())
    }
}
