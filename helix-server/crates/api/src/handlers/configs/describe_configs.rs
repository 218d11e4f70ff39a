//! DescribeConfigs (key 32): the configurations in force for topics, groups, brokers and loggers.

use std::collections::HashSet;

use helix_broker::broker::Broker;
use helix_platform::config::describe::{ConfigEntry, ConfigSource, ConfigSynonym};
use helix_platform::ops::reports::moves::ORIGIN_TAG;
use helix_platform::secrets;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult, DescribeConfigsSynonym,
};
use kafka_protocol::messages::{ApiKey, DescribeConfigsRequest};
use kafka_protocol::protocol::StrBytes;

use super::descriptions::{Descriptions, Encoded, encode_result};
use super::long_texts::Listing;
use super::{group_configs, logger_configs};
use crate::handlers::configs;
use crate::handlers::context::Context;
use crate::handlers::response::budget::RESPONSE_TOO_LARGE;
use crate::handlers::response::errors::ApiError;
use crate::handlers::topics::mirrors;

/// Properties that also exist in hours, and the default under that name. A node reads both into the first.
const IN_HOURS: [(&str, &str, &str); 2] =
    [("log.roll.ms", "log.roll.hours", "168"), ("log.roll.jitter.ms", "log.roll.jitter.hours", "0")];

/// What the response contains besides the values.
#[derive(Debug, Clone, Copy)]
struct Detail {
    synonyms: bool,
    documentation: bool,
    version: i16,
    listing: Listing,
    /// The description of all brokers has only what was altered.
    has_defaults: bool,
}

pub(crate) async fn handle(context: &mut Context, request: DescribeConfigsRequest) -> Descriptions {
    let shows_reports = mirrors::by_copier(context, &request.unknown_tagged_fields).unwrap_or(false);
    let listing = Listing::of(context, ApiKey::DescribeConfigs);
    let Context { services, version, response_budget, .. } = context;
    let (broker, version) = (&*services.broker, *version);
    // One resource of an unknown type fails the whole request, as in Kafka.
    let unknown = request.resources.iter().find(|resource| !configs::TYPES.contains(&resource.resource_type));
    let unknown = unknown.map(|resource| configs::unknown_type(resource.resource_type));
    let detail = Detail {
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
        version,
        listing,
        has_defaults: true,
    };
    let mut descriptions = Descriptions::new(version);
    for resource in &request.resources {
        let result = async {
            let configs = unknown.clone().map_or_else(|| requested(broker, resource, detail), Err);
            let report = shows_reports.then(|| mirrors::last_report(broker, &resource.resource_name));
            let tags = report.flatten().unwrap_or_default();
            encode_result(&described(resource, configs).with_unknown_tagged_fields(tags), version)
        };
        let result = response_budget.hold(result, bytes).await;
        descriptions.encoded.push(result.unwrap_or_else(|| encode_result(&too_large(resource), version)));
        // Many small results take long together.
        tokio::task::consume_budget().await;
    }
    descriptions
}

fn too_large(resource: &DescribeConfigsResource) -> DescribeConfigsResult {
    result_of(resource)
        .with_error_code(ResponseError::InvalidRequest.code())
        .with_error_message(Some(StrBytes::from_static_str(RESPONSE_TOO_LARGE)))
}

fn result_of(resource: &DescribeConfigsResource) -> DescribeConfigsResult {
    DescribeConfigsResult::default()
        .with_resource_type(resource.resource_type)
        .with_resource_name(resource.resource_name.clone())
}

fn bytes(result: &Encoded) -> usize {
    size_of::<Encoded>() + result.as_ref().map_or(0, bytes::Bytes::len)
}

fn described(
    resource: &DescribeConfigsResource,
    configs: Result<Vec<DescribeConfigsResourceResult>, ApiError>,
) -> DescribeConfigsResult {
    match configs {
        Ok(configs) => result_of(resource).with_configs(configs),
        Err(error) => result_of(resource).with_error_code(error.code).with_error_message(error.text()),
    }
}

/// The requested configurations of a resource.
fn requested(
    broker: &Broker,
    resource: &DescribeConfigsResource,
    detail: Detail,
) -> Result<Vec<DescribeConfigsResourceResult>, ApiError> {
    let detail = Detail { has_defaults: !resource.resource_name.is_empty(), ..detail };
    let mut configs: Vec<_> = match resource.resource_type {
        configs::BROKER_LOGGER => logger_configs::entries(broker, &resource.resource_name)?,
        _ => entries(broker, resource)?.into_iter().map(|entry| shape(entry, detail)).collect(),
    };
    if let Some(keys) = resource.configuration_keys.as_ref().filter(|keys| !keys.is_empty()) {
        let keys: HashSet<&str> = keys.iter().map(StrBytes::as_str).collect();
        configs.retain(|config| keys.contains(config.name.as_str()));
    }
    if resource.resource_type == configs::BROKER && resource.unknown_tagged_fields.contains_key(&ORIGIN_TAG) {
        let inherited = broker.live_config().inherited();
        for config in configs.iter_mut().filter(|it| it.config_source == ConfigSource::StaticBroker as i8) {
            let origin =
                inherited.get(config.name.as_str()).map(|(_, node)| (ORIGIN_TAG, node.to_string().into()));
            config.unknown_tagged_fields.extend(origin);
        }
    }
    Ok(configs)
}

fn entries(broker: &Broker, resource: &DescribeConfigsResource) -> Result<Vec<ConfigEntry>, ApiError> {
    if resource.resource_type == configs::TOPIC && resource.resource_name.is_empty() {
        // Kafka uses another error here than for altering: an invalid topic name instead of an invalid
        // request.
        let reason = "the empty string is not allowed: name a topic";
        return Err(ApiError::new(ResponseError::InvalidTopicException, reason));
    }
    if resource.resource_type == configs::GROUP {
        return group_configs::entries(broker, &resource.resource_name);
    }
    let image = broker.image();
    let subject = configs::subject(broker, &image, resource.resource_type, &resource.resource_name)?;
    Ok(configs::entries(broker, &image, &subject))
}

fn shape(entry: ConfigEntry, detail: Detail) -> DescribeConfigsResourceResult {
    let text = StrBytes::from_static_str;
    let shown = |value: &str| detail.listing.text(&secrets::value_without_user_info(value));
    let mut out = DescribeConfigsResourceResult::default()
        .with_name(text(entry.name))
        .with_value(entry.value.as_deref().map(shown))
        .with_read_only(entry.read_only)
        .with_config_source(entry.source as i8);
    if detail.synonyms {
        let synonym = |synonym: ConfigSynonym| {
            DescribeConfigsSynonym::default()
                .with_name(text(synonym.name))
                .with_value(Some(shown(&synonym.value)))
                .with_source(synonym.source as i8)
        };
        let last = entry.synonyms.last().map(|it| it.name).filter(|_| detail.has_defaults);
        let in_hours = IN_HOURS.iter().find(|(name, ..)| last == Some(name)).map(|(_, name, value)| {
            ConfigSynonym { name, value: (*value).to_owned(), source: ConfigSource::Default }
        });
        out.synonyms = entry.synonyms.into_iter().chain(in_hours).map(synonym).collect();
    }
    if detail.version >= 3 {
        out.config_type = entry.kind.code();
        out.documentation = detail.documentation.then(|| text(entry.doc));
    }
    out
}
