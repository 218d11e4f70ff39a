//! Which settings a promotion removes. A mirror has all copied values as its own, so that no default of the
//! destination applies to its records. Those that its source inherits go if the default is the same.

use std::collections::BTreeMap;

use helix_platform::config::topic::{self, DefaultValue, MIRROR_OWN_CONFIGS, OnBrokers};
use helix_platform::ordered::CollectOrdered;
use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;

use super::listing::Listing;
use super::settings::{COPIED, DIFFERENCE, Values};
use super::{TOPICS_PER_REQUEST, Wanted};
use crate::client::cluster::text;
use crate::mirror::site::Site;
use crate::mirror::topics;

/// Begins the word of `helix.mirror.own.configs` that lists what is set for the source's topic itself.
const SOURCE_SETS: &str = "source.sets:";
/// Kafka's type of the resource.
const BROKER: i8 = 4;
/// These apply without `log.retention.ms`, with their units in ms.
const COARSE_RETENTION: [(&str, i64); 2] =
    [("log.retention.minutes", 60_000), ("log.retention.hours", 3_600_000)];

/// The values of a mirror that its source inherits.
#[derive(Debug, Default)]
pub(crate) struct Pins {
    /// They equal the destination's defaults.
    pub(crate) needless: Vec<&'static str>,
    /// As `NAME=VALUE`.
    pub(crate) needed: Vec<String>,
}

pub(super) fn source_sets(names: &[&str]) -> String {
    format!("{SOURCE_SETS}{}", names.join("+"))
}

/// The pins of each mirror.
pub(crate) async fn of_mirrors(
    helix: &mut Site,
    listing: &Listing,
    names: &[&String],
) -> Result<BTreeMap<String, Pins>, String> {
    let (nodes, mut found) = (settings_of_nodes(helix, listing).await, BTreeMap::new());
    for names in names.chunks(TOPICS_PER_REQUEST) {
        for (name, own) in names.iter().zip(topics::configs(helix, names, Wanted::Own).await?) {
            // Without its settings, a mirror keeps them all.
            found.insert((*name).clone(), own.map(|own| pins(&own, &nodes)).unwrap_or_default());
        }
    }
    Ok(found)
}

/// A mirror of an earlier release doesn't tell what its source sets, and stays as it is.
fn pins(own: &Values, nodes: &[Values]) -> Pins {
    let (words, mut pins) = (own.get(MIRROR_OWN_CONFIGS).map_or("", String::as_str), Pins::default());
    let Some(of_source) = words.split(',').find_map(|it| it.strip_prefix(SOURCE_SETS)) else { return pins };
    let is_chosen = |name: &str| words.split(',').chain(of_source.split('+')).any(|it| it == name);
    // It applies wherever the newer limits are not set.
    let has_difference = is_chosen(DIFFERENCE) || own.contains_key(DIFFERENCE);
    for (name, value) in COPIED.iter().filter_map(|name| Some((*name, own.get(*name)?))) {
        let is_limit = name.starts_with("message.timestamp.") && name.contains(".max.");
        if is_chosen(name) || (is_limit && has_difference) {
            continue;
        }
        if !nodes.is_empty() && nodes.iter().all(|node| default_of(name, node).as_ref() == Some(value)) {
            pins.needless.push(name);
        } else {
            pins.needed.push(format!("{name}={value}"));
        }
    }
    pins
}

/// The property of brokers that has a topic's default, and the default if that property is not set.
fn on_brokers(name: &str) -> Option<(&'static str, Option<&'static str>)> {
    match topic::find(name)?.default {
        DefaultValue::Broker(property) | DefaultValue::Literal { brokers: OnBrokers::Same(property), .. } => {
            Some((property, None))
        }
        DefaultValue::Literal { value, brokers: OnBrokers::NotSet(property) } => {
            Some((property, Some(value)))
        }
        _ => None,
    }
}

fn default_of(name: &str, node: &Values) -> Option<String> {
    let (property, otherwise) = on_brokers(name).filter(|_| !node.is_empty())?;
    let coarse =
        COARSE_RETENTION.iter().filter(|_| name == "retention.ms").find_map(|(property, unit_ms)| {
            Some(node.get(*property)?.parse::<i64>().ok()?.saturating_mul(*unit_ms).max(-1).to_string())
        });
    node.get(property).cloned().or(coarse).or(otherwise.map(str::to_owned))
}

/// They are empty for a node that doesn't tell them.
async fn settings_of_nodes(helix: &mut Site, listing: &Listing) -> Vec<Values> {
    let properties = COPIED.iter().filter_map(|name| Some(on_brokers(name)?.0));
    let keys = Vec::from_iter(properties.chain(COARSE_RETENTION.map(|(name, _)| name)).map(text));
    let requests = listing.nodes.keys().map(|node| {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER)
            .with_resource_name(text(&node.to_string()))
            .with_configuration_keys(Some(keys.clone()));
        (*node, DescribeConfigsRequest::default().with_resources(vec![resource]))
    });
    let responses = helix.each(requests.collect_map(), 1..=4).await;
    let settings = responses.into_iter().map(|(_, response)| {
        let configs = response.into_iter().flat_map(|it| it.results).flat_map(|it| it.configs);
        configs.filter_map(|it| Some((it.name.to_string(), it.value?.to_string()))).collect_map()
    });
    settings.collect()
}

#[test]
fn an_inherited_value_goes_only_if_every_node_has_it_as_its_default() {
    let values = |text: &str| {
        text.split(' ')
            .filter_map(|it| it.split_once('='))
            .map(|(a, b)| (a.to_owned(), b.to_owned()))
            .collect_map()
    };
    let needless = |words: &str, nodes: &[&str]| {
        let own = values(&format!("retention.ms=3600000 segment.ms=604800000 {MIRROR_OWN_CONFIGS}={words}"));
        pins(&own, &Vec::from_iter(nodes.iter().map(|it| values(it)))).needless.join(" ")
    };
    let hour = "log.retention.hours=1";
    assert_eq!(needless(SOURCE_SETS, &[hour, "log.retention.minutes=60"]), "retention.ms segment.ms");
    assert_eq!(needless(SOURCE_SETS, &[hour, "log.retention.hours=1 log.retention.ms=5"]), "segment.ms");
    assert_eq!(needless(SOURCE_SETS, &[hour, ""]), "");
    assert_eq!(needless("segment.ms,source.sets:cleanup.policy+retention.ms", &[hour]), "");
    assert_eq!(needless("", &[hour]), "");
}
