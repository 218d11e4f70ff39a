//! ListConfigResources (key 74, KIP-1142): the resources whose configurations can be described.

use kafka_protocol::ResponseError;
use kafka_protocol::messages::list_config_resources_response::ConfigResource;
use kafka_protocol::messages::{ListConfigResourcesRequest, ListConfigResourcesResponse};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::configs;
use crate::handlers::context::Context;

pub(crate) async fn handle(
    context: &mut Context,
    request: ListConfigResourcesRequest,
) -> ListConfigResourcesResponse {
    let image = context.broker().image();
    context.reserve_for(image.topics().count() + image.group_configs().groups().count()).await;
    let (broker, version) = (context.broker(), context.version);
    let requested = &request.resource_types;
    if requested.iter().any(|one| !configs::TYPES.contains(one)) {
        return ListConfigResourcesResponse::default()
            .with_error_code(ResponseError::UnsupportedVersion.code());
    }
    // Version 0 lists only client metrics. Helix has no configurations of those.
    let wants = |kind: i8| version >= 1 && (requested.is_empty() || requested.contains(&kind));
    let resource = |kind: i8, name: String| {
        ConfigResource::default().with_resource_type(kind).with_resource_name(StrBytes::from_string(name))
    };
    let mut resources = Vec::new();
    for kind in [configs::BROKER_LOGGER, configs::BROKER].into_iter().filter(|kind| wants(*kind)) {
        let alive = image.brokers().filter(|registered| broker.is_alive(registered.node));
        resources.extend(alive.map(|registered| resource(kind, registered.node.to_string())));
    }
    if wants(configs::GROUP) {
        resources.extend(image.group_configs().groups().map(|id| resource(configs::GROUP, id.clone())));
    }
    if wants(configs::TOPIC) {
        resources.extend(image.topics().map(|topic| resource(configs::TOPIC, topic.name.clone())));
    }
    ListConfigResourcesResponse::default().with_config_resources(resources)
}
