//! `groups list`.

use std::collections::{BTreeMap, BTreeSet};

use helix_kafka::wire::described::SHARE;
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;
use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;

use super::in_bulk;
use super::lag::{Extents, Group};
use super::members::GroupState;
use crate::client::cluster::Cluster;
use crate::client::error::{ClientError, check};
use crate::client::topics::{Topic, exists, nearest};
use crate::commands::failure::Failure;
use crate::commands::output::table::Table;
use crate::commands::output::{Output, warn};

const PARTIAL: &str = "the list is partial; start the nodes that are down, or try again";

/// A group, and the node that has listed it.
pub(super) struct Listed {
    node: i32,
    group: ListedGroup,
}

pub(super) async fn run(cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
    let (groups, errors) = all(cluster).await;
    let lags = lags(cluster, &groups).await;
    let mut table = Table::new(&["group", "state", "protocol", "lag"]);
    for (name, Listed { group, .. }) in groups {
        let protocol = [&group.group_type, &group.protocol_type].map(|text| text.as_str());
        let mut protocol: Vec<&str> = protocol.into_iter().filter(|text| !text.is_empty()).collect();
        protocol.dedup();
        let lag = lags.get(&name).copied();
        table.row([name.into(), group.group_state.as_str().into(), protocol.join(" ").into(), lag.into()]);
    }
    output.table(&table)?;
    Failure::because(PARTIAL, &errors)
}

/// The lag of each group that has one, if all of it is known. The list is whole without it, so failures only warn.
async fn lags(cluster: &mut Cluster, listed: &BTreeMap<String, Listed>) -> BTreeMap<String, i64> {
    let (mut sums, mut errors) = (BTreeMap::new(), Vec::new());
    let groups = read_all(cluster, listed, &mut errors).await;
    let topics = cluster.all_topics().await.map_err(|error| errors.push(error)).unwrap_or_default();
    let extents = Extents::find(cluster, &topics, &groups, &mut errors).await;
    for group in groups {
        let lags = extents.lags(&group);
        let read = group.partitions.iter().filter(|it| exists(&topics, it));
        let sum = read.map(|it| lags.get(it)).sum::<Option<i64>>().filter(|_| !lags.is_empty());
        sums.extend(sum.map(|sum| (group.name, sum)));
    }
    if let Some(error) = errors.first() {
        warn(&format!("the lag of some groups is unknown: {error}"));
    }
    sums
}

async fn read_all(
    cluster: &mut Cluster,
    listed: &BTreeMap<String, Listed>,
    errors: &mut Vec<ClientError>,
) -> Vec<Group> {
    let mut groups = Vec::new();
    for node in listed.values().map(|it| it.node).collect::<BTreeSet<i32>>() {
        let of_node = Vec::from_iter(listed.values().filter(|it| it.node == node).map(|it| &it.group));
        groups.extend(in_bulk::read(cluster, node, &of_node).await);
    }
    let known: BTreeSet<String> = groups.iter().map(|group| group.name.clone()).collect();
    for (name, Listed { group, .. }) in listed.iter().filter(|(name, _)| !known.contains(*name)) {
        let read = match group.group_state.as_str() {
            "Empty" if !group.group_type.eq_ignore_ascii_case(SHARE) => {
                Group::with_state(cluster, name.clone(), GroupState::default()).await
            }
            _ => Group::read(cluster, name.clone()).await,
        };
        match read {
            Ok(group) => groups.push(group),
            Err(error @ ClientError::Refused { .. }) if !error.is_retriable() => errors.push(error),
            // Each further group might wait as long.
            Err(error) => {
                errors.push(error);
                break;
            }
        }
    }
    groups
}

/// Warns if there is no such group, for commands that work without one.
pub(in crate::commands) async fn warn_if_unknown(cluster: &mut Cluster, group: &str) {
    let (groups, errors) = all(cluster).await;
    if !groups.contains_key(group) {
        let hint =
            nearest(group, groups.keys().map(String::as_str)).map(|it| format!("; did you mean `{it}`?"));
        let place = if errors.is_empty() { "yet" } else { "on the nodes that respond" };
        warn(&format!("there is no group `{group}` {place}{}", hint.unwrap_or_default()));
    }
}

/// The groups of all nodes, by name, and why some may be missing.
pub(super) async fn all(cluster: &mut Cluster) -> (BTreeMap<String, Listed>, Vec<ClientError>) {
    let (mut groups, mut errors) = (BTreeMap::new(), Vec::new());
    // Only then is it worth asking for a topic that the user may have no right to see.
    if let Some(down) = cluster.down_nodes().await {
        let metadata = cluster.metadata(Some(&[GROUPS_TOPIC.to_owned()])).await;
        let topics: Vec<Topic> = metadata.iter().flat_map(|it| &it.topics).map(Topic::from).collect();
        let missing = cluster.missing_coordinators(GROUPS_TOPIC, &topics);
        errors.extend(missing.map(|error| ClientError::Unavailable(format!("{error} while {down}"))));
    }
    let requests = cluster.nodes().keys().map(|node| (*node, ListGroupsRequest::default())).collect();
    for (node, response) in cluster.each(requests, 0..=5).await {
        let listed =
            response.and_then(|it| check(&format!("node {node}"), it.error_code, None).map(|()| it.groups));
        match listed {
            Ok(listed) => {
                groups.extend(
                    listed
                        .into_iter()
                        .map(|group| (group.group_id.as_str().to_owned(), Listed { node, group })),
                );
            }
            Err(error) => errors.push(error),
        }
    }
    (groups, errors)
}
