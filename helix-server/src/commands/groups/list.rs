//! `groups list`.

use std::collections::BTreeMap;

use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;

use crate::client::cluster::Cluster;
use crate::client::error::{ClientError, check};
use crate::client::topics::{Topic, nearest};
use crate::commands::failure::Failure;
use crate::commands::output::{Output, warn};
use crate::commands::table::Table;
use crate::controller::internal_topics::GROUPS_TOPIC;

const PARTIAL: &str = "the list is partial; start the nodes that are down, or try again";

pub(super) async fn run(cluster: &mut Cluster, output: &mut Output) -> Result<(), Failure> {
    let (groups, errors) = all(cluster).await;
    let mut table = Table::new(&["group", "state", "protocol"]);
    for (name, group) in groups {
        let protocol = [&group.group_type, &group.protocol_type].map(|text| text.as_str());
        let mut protocol: Vec<&str> = protocol.into_iter().filter(|text| !text.is_empty()).collect();
        protocol.dedup();
        table.row([name.into(), group.group_state.as_str().into(), protocol.join(" ").into()]);
    }
    output.table(&table)?;
    Failure::because(PARTIAL, &errors)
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
pub(super) async fn all(cluster: &mut Cluster) -> (BTreeMap<String, ListedGroup>, Vec<ClientError>) {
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
                groups.extend(listed.into_iter().map(|group| (group.group_id.as_str().to_owned(), group)));
            }
            Err(error) => errors.push(error),
        }
    }
    (groups, errors)
}
