//! Lists the groups of a cluster, and copies their committed `offsets`.

pub(crate) mod offsets;

use std::collections::BTreeSet;

use helix_platform::ordered::{CollectOrdered, OrderBy};
use helix_replication::controller::image::internal_topics::GROUPS_TOPIC;
use kafka_protocol::messages::ListGroupsRequest;
use kafka_protocol::messages::list_groups_response::ListedGroup;

use super::site::Site;
use super::topics::listing::Listing;

/// The groups of the source with their coordinators. `errors` gets the reasons why some may be missing.
pub(crate) async fn list(
    site: &mut Site,
    source: &Listing,
    errors: &mut BTreeSet<String>,
) -> Vec<(i32, ListedGroup)> {
    if source.topics.get(GROUPS_TOPIC).is_some_and(|topic| topic.leaders.contains(&None)) {
        errors.insert(site.side.says("some groups have no coordinator"));
    }
    let mut groups = Vec::new();
    for (node, response) in site
        .each(source.nodes.keys().map(|node| (*node, ListGroupsRequest::default())).collect_map(), 4..=5)
        .await
    {
        match response.and_then(|it| site.side.check(it.error_code, None).map(|()| it.groups)) {
            Ok(listed) => groups.extend(listed.into_iter().map(|group| (node, group))),
            Err(error) => drop(errors.insert(format!("can't list the groups of {error}"))),
        }
    }
    groups.order_by(|(_, one), (_, other)| one.group_id.cmp(&other.group_id));
    groups
}
