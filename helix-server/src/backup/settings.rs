//! The settings of groups, and the dynamic ones of the cluster, as data.

use std::collections::BTreeMap;

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::{DescribeConfigsRequest, ListConfigResourcesRequest};
use serde::{Deserialize, Serialize};

use crate::client::cluster::text;
use crate::config::describe::ConfigSource;
use crate::mirror::listing::Listing;
use crate::mirror::settings::Values;
use crate::mirror::site::Site;
use crate::ordered::CollectOrdered;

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

/// Whether a setting is about nodes, listeners, stores, racks or numbers of replicas. Another cluster has its
/// own.
pub(crate) fn is_about_machines(name: &str) -> bool {
    const WORDS: &str = "node broker threads memory disk heal listener listeners connection connections ssl sasl \
                         remote url rack racks replica replicas replication isr dedupe io move wal local";
    name.split('.').any(|word| WORDS.split(' ').any(|it| it == word))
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
    let response = site.any(&request(BROKER, &[""]), 1..=4).await?;
    values(
        site,
        response.results.first().ok_or("the cluster's settings are missing")?,
        ConfigSource::DynamicDefaultBroker,
    )
}

pub(crate) async fn of_groups(site: &mut Site) -> Result<BTreeMap<String, Values>, String> {
    let listed =
        site.any(&ListConfigResourcesRequest::default().with_resource_types(vec![GROUP]), 1..=1).await?;
    site.side.check(listed.error_code, None)?;
    let (names, mut groups) =
        (Vec::from_iter(listed.config_resources.iter().map(|it| it.resource_name.as_str())), BTreeMap::new());
    for names in names.chunks(GROUPS_PER_REQUEST) {
        for result in site.any(&request(GROUP, names), 1..=4).await?.results {
            groups
                .insert(result.resource_name.to_string(), values(site, &result, ConfigSource::DynamicGroup)?);
        }
    }
    Ok(groups)
}

impl Settings {
    /// What can't be read keeps its last state.
    pub(super) async fn update(&mut self, site: &mut Site, listing: &Listing) -> Result<(), String> {
        (self.cluster, self.groups) = (of_cluster(site).await?, of_groups(site).await?);
        let requests = listing.nodes.keys().map(|node| (*node, request(BROKER, &[&node.to_string()])));
        for (node, response) in site.each(requests.collect_map(), 1..=4).await {
            for result in &response?.results {
                self.nodes.insert(node, values(site, result, ConfigSource::DynamicBroker)?);
            }
        }
        Ok(())
    }
}
