//! The configuration of a topic, with the source of each value.

use kafka_protocol::messages::DescribeConfigsRequest;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::protocol::StrBytes;
use serde::Serialize;

use super::refusal::Refusal;
use super::viewer::Viewer;
use crate::config::units::with_unit;

const VERSION: i16 = 4;
pub(super) const TOPIC: i8 = 2;
/// The source of values that were set for the topic itself.
const OF_TOPIC: i8 = 1;

#[derive(Debug, Serialize)]
pub(super) struct Config {
    name: String,
    value: Option<String>,
    /// The same as `7d` or `1GiB`, if it is a duration or a size.
    with_unit: Option<String>,
    /// It was set for this topic. Others have the cluster's default.
    is_own: bool,
    about: String,
}

pub(super) async fn of_topic(viewer: &Viewer, topic: &str) -> Result<Vec<Config>, Refusal> {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC)
        .with_resource_name(StrBytes::from_string(topic.to_owned()))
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
        is_own: config.config_source == OF_TOPIC,
        about: config.documentation.map(|text| text.to_string()).unwrap_or_default(),
    });
    Ok(configs.collect())
}
