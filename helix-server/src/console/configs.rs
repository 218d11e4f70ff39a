//! The configuration of a topic or a share group, with the source of each value.

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use super::refusal::Refusal;
use super::viewer::Viewer;
use crate::config::units::with_unit;

const VERSION: i16 = 4;
pub(super) const TOPIC: i8 = 2;
const GROUP: i8 = 32;
/// Of values that were set for the topic or the group itself.
const OWN_SOURCES: [i8; 2] = [1, 8];

#[derive(Debug, Serialize)]
pub(super) struct Config {
    name: String,
    value: Option<String>,
    /// The same as `7d` or `1GiB`, if it is a duration or a size.
    with_unit: Option<String>,
    /// It was set for this one. Others have the cluster's default.
    is_own: bool,
    about: String,
}

pub(super) async fn of_topic(viewer: &Viewer, topic: &str) -> Result<Vec<Config>, Refusal> {
    describe(viewer, TOPIC, topic).await
}

pub(super) async fn of_share_group(viewer: &Viewer, group: &str) -> Result<Vec<Config>, Refusal> {
    Ok(describe(viewer, GROUP, group)
        .await?
        .into_iter()
        .filter(|it| !it.name.starts_with("consumer."))
        .collect())
}

async fn describe(viewer: &Viewer, kind: i8, name: &str) -> Result<Vec<Config>, Refusal> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(kind)
        .with_resource_name(StrBytes::from_string(name.to_owned()))
        .with_configuration_keys(None);
    let request =
        DescribeConfigsRequest::default().with_resources(vec![resource]).with_include_documentation(true);
    let mut response = viewer.call(VERSION, &request).await?;
    let described = response.results.pop().ok_or_else(|| Refusal::unavailable("no configuration"))?;
    Refusal::check(described.error_code, described.error_message.as_deref())?;
    let configs = described.configs.into_iter().map(|config| Config {
        name: config.name.to_string(),
        with_unit: config.value.as_ref().and_then(|value| with_unit(&config.name, value)),
        value: config.value.map(|value| value.to_string()),
        is_own: OWN_SOURCES.contains(&config.config_source),
        about: config.documentation.map(|text| text.to_string()).unwrap_or_default(),
    });
    Ok(configs.collect())
}
