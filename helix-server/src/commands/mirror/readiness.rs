//! Finds out whether a promotion would lose anything.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::DescribeClusterRequest;

use crate::commands::groups::members;
use crate::commands::output::{Warnings, counted};
use crate::controller::internal_topics::GROUPS_TOPIC;
use crate::mirror::Side;
use crate::mirror::offsets::{GroupLine, Round};
use crate::mirror::shared::Shared;
use crate::mirror::site::{Listings, Site, Sites};
use crate::mirror::survey::{Line, State, Survey, survey};
use crate::mirror::topics::{self, Choices};
use crate::security::acl::Operation;

/// What must stay unchanged for a while: the ends, and the offsets of each group.
#[derive(PartialEq, Eq)]
pub(super) struct Standstill(Vec<Option<i64>>, Vec<u64>);

pub(super) async fn check_sees_groups(source: &mut Site) -> Result<(), String> {
    // Only this topic shows that some groups have no coordinator, and so are not listed.
    let metadata = source.cluster().await?.metadata(Some(&[GROUPS_TOPIC.to_owned()])).await;
    if metadata
        .map_err(|error| Side::Source.says(error))?
        .topics
        .iter()
        .any(|it| it.error_code == ResponseError::TopicAuthorizationFailed.code())
    {
        return Err(format!("give this login the right Describe on the topic {GROUPS_TOPIC} of the source"));
    }
    check_lists_groups(source).await
}

/// Kafka lists only the groups that a login may describe, unless it may describe the cluster.
pub(super) async fn check_lists_groups(source: &mut Site) -> Result<(), String> {
    let response = source
        .any(&DescribeClusterRequest::default().with_include_cluster_authorized_operations(true), 0..=1)
        .await?;
    match response.error_code == 0
        && response.cluster_authorized_operations & (1 << Operation::Describe.code()) != 0
    {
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
    allows_doubt: bool,
    warnings: &mut Warnings,
) -> Result<(Listings, Standstill), String> {
    let listings = sites.listings().await?;
    let (source, helix) = (listings.source()?, &listings.helix);
    let mut survey = survey(sites, &listings).await;
    survey.retain(|_, line| line.state != State::Promoted);
    for ((topic, index), line) in &survey {
        check_partition(line, allows_doubt).map_err(|reason| format!("{topic}-{index}: {reason}"))?;
    }
    let shared = Shared::default();
    topics::follow(sites, [source, helix], &Choices::default(), &shared).await?;
    let groups = Round { source, helix, survey: &survey, selects: &|_| true, copies: true }.run(sites).await;
    shared.errors.take().into_iter().chain(groups.errors).next().map_or(Ok(()), Err)?;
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
    Ok((listings, Standstill(survey.values().map(|line| line.end).collect(), digests.collect())))
}

fn check_partition(line: &Line, allows_doubt: bool) -> Result<(), String> {
    let reason = line.reason.clone().unwrap_or_default();
    match (line.state, line.source.zip(line.end)) {
        (State::Doubtful, _) if !allows_doubt => Err(format!("{reason}, then add --allow-doubtful")),
        (State::Blocked | State::Stopped, _) | (_, None) => Err(reason),
        (_, Some((source, end))) if end < source.end => Err(format!(
            "it is {} behind: stop its producers, and keep `mirror run` running",
            counted(source.end - end, "offset")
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
