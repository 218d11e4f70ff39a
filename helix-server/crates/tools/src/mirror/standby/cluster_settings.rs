//! The settings of groups, and the dynamic ones of the cluster, as data.

use std::collections::{BTreeMap, BTreeSet};

use helix_platform::config::describe::ConfigSource;
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse, ListConfigResourcesRequest};
use serde::{Deserialize, Serialize};

use crate::client::cluster::text;
use crate::mirror::groups;
use crate::mirror::site::Site;
use crate::mirror::topics::listing::Listing;
use crate::mirror::topics::settings::Values;

/// Kafka's types of resources.
const BROKER: i8 = 4;
const GROUP: i8 = 32;
const GROUPS_PER_REQUEST: usize = 200;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Settings {
    pub(crate) cluster: Values,
    pub(crate) nodes: BTreeMap<i32, Values>,
    pub(crate) groups: BTreeMap<String, Values>,
}

fn request(kind: i8, names: &[&str]) -> DescribeConfigsRequest {
    let resource = DescribeConfigsResource::default().with_resource_type(kind).with_configuration_keys(None);
    DescribeConfigsRequest::default()
        .with_resources(names.iter().map(|it| resource.clone().with_resource_name(text(it))).collect())
}

fn values(site: &Site, result: &DescribeConfigsResult, source: ConfigSource) -> Result<Values, String> {
    site.side.check(result.error_code, result.error_message.as_ref())?;
    let set = result.configs.iter().filter(|it| it.config_source == source as i8);
    Ok(set.filter_map(|it| Some((it.name.to_string(), it.value.as_ref()?.to_string()))).collect_map())
}

/// Those that are set for all nodes.
pub(crate) async fn of_cluster(site: &mut Site) -> Result<Values, String> {
    let result = describe_cluster(site).await?;
    values(site, &result, ConfigSource::DynamicDefaultBroker)
}

/// The same, or none if this login may not read them.
pub(super) async fn of_cluster_if_allowed(site: &mut Site) -> Result<Values, String> {
    let result = describe_cluster(site).await?;
    if result.error_code == ResponseError::ClusterAuthorizationFailed.code() {
        return Ok(Values::new());
    }
    values(site, &result, ConfigSource::DynamicDefaultBroker)
}

async fn describe_cluster(site: &mut Site) -> Result<DescribeConfigsResult, String> {
    let mut response = site.any(&request(BROKER, &[""]), 1..=4).await?;
    response.results.pop().ok_or_else(|| "the cluster's settings are missing".to_owned())
}

/// All settings of each node.
pub(crate) async fn of_nodes(
    site: &mut Site,
    listing: &Listing,
) -> Vec<(i32, Result<DescribeConfigsResult, String>)> {
    let requests = listing
        .nodes
        .keys()
        .map(|node| (*node, request(BROKER, &[&node.to_string()]).with_include_synonyms(true)));
    let (side, responses) = (site.side, site.each(requests.collect_map(), 1..=4).await);
    let only = |mut response: DescribeConfigsResponse| {
        let result = response.results.pop().ok_or_else(|| side.says("a node's settings are missing"))?;
        side.check(result.error_code, result.error_message.as_ref()).map(|()| result)
    };
    responses.into_iter().map(|(node, response)| (node, response.and_then(only))).collect()
}

/// The groups that may have settings.
async fn group_ids(site: &mut Site, listing: &Listing) -> Result<Vec<String>, String> {
    let request = ListConfigResourcesRequest::default().with_resource_types(vec![GROUP]);
    if let Some(listed) = site.any_if_served(&request, 1..=1).await? {
        site.side.check(listed.error_code, None)?;
        return Ok(listed.config_resources.iter().map(|it| it.resource_name.to_string()).collect());
    }
    // Kafka 4.0 has such settings, but can't list them.
    let mut errors = BTreeSet::new();
    let groups = groups::list(site, listing, &mut errors).await.into_iter().map(|(_, it)| it);
    let groups = groups.filter(|it| ["consumer", "share"].contains(&&*it.group_type.to_lowercase()));
    errors.pop_first().map_or_else(|| Ok(groups.map(|it| it.group_id.to_string()).collect()), Err)
}

pub(crate) async fn of_groups(
    site: &mut Site,
    listing: &Listing,
    selects: &dyn Fn(&str) -> bool,
) -> Result<BTreeMap<String, Values>, String> {
    let (ids, mut groups) = (group_ids(site, listing).await?, BTreeMap::new());
    for ids in
        Vec::from_iter(ids.iter().map(String::as_str).filter(|id| selects(id))).chunks(GROUPS_PER_REQUEST)
    {
        for result in site.any(&request(GROUP, ids), 1..=4).await?.results {
            groups
                .insert(result.resource_name.to_string(), values(site, &result, ConfigSource::DynamicGroup)?);
        }
    }
    Ok(groups)
}

impl Settings {
    /// What can't be read keeps its last state.
    pub(crate) async fn update(&mut self, site: &mut Site, listing: &Listing) -> Result<(), String> {
        (self.cluster, self.groups) = (of_cluster(site).await?, of_groups(site, listing, &|_| true).await?);
        for (node, result) in of_nodes(site, listing).await {
            self.nodes.insert(node, values(site, &result?, ConfigSource::DynamicBroker)?);
        }
        Ok(())
    }
}
