//! `groups list`.

use std::collections::BTreeMap;

use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;

use crate::client::cluster::Cluster;
use crate::client::error::{ClientError, check};
use crate::commands::failure::Failure;
use crate::commands::output::Output;
use crate::commands::table::Table;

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
    Failure::of_all(&errors)
}

/// The groups of all nodes, by name, and the errors of nodes that don't answer.
pub(super) async fn all(cluster: &mut Cluster) -> (BTreeMap<String, ListedGroup>, Vec<ClientError>) {
    let (mut groups, mut errors) = (BTreeMap::new(), Vec::new());
    let nodes: Vec<i32> = cluster.nodes().keys().copied().collect();
    for node in nodes {
        let listed = match cluster.node(node, &ListGroupsRequest::default(), 0..=5).await {
            Ok(response) => {
                check(&format!("node {node}"), response.error_code, None).map(|()| response.groups)
            }
            Err(error) => Err(error),
        };
        match listed {
            Ok(listed) => {
                groups.extend(listed.into_iter().map(|group| (group.group_id.as_str().to_owned(), group)));
            }
            Err(error) => errors.push(error),
        }
    }
    (groups, errors)
}
