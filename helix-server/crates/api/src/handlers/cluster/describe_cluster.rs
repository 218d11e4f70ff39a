//! DescribeCluster (key 60): the brokers and the controller, for admin clients.

use helix_broker::coordinator::schema_registry::Sender;
use helix_platform::versioned;
use helix_schemas::rest::{REGISTRY_TAG, RestRequest};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};
use kafka_protocol::protocol::StrBytes;

use crate::handlers::access::operations;
use crate::handlers::context::Context;

/// The endpoint type for brokers; the other one means KRaft controllers.
const ENDPOINT_BROKERS: i8 = 1;

pub(crate) async fn handle(
    context: &mut Context,
    request: DescribeClusterRequest,
) -> DescribeClusterResponse {
    if let Some(call) =
        request.unknown_tagged_fields.get(&REGISTRY_TAG).and_then(|it| versioned::decode(it).ok())
    {
        return ask_registry(context, call).await;
    }
    let (broker, version) = (context.broker(), context.version);
    if version >= 1 && request.endpoint_type != ENDPOINT_BROKERS {
        let (code, message) = if request.endpoint_type == 2 {
            (ResponseError::MismatchedEndpointType, "this endpoint serves brokers, not controllers")
        } else {
            (ResponseError::UnsupportedEndpointType, "unknown endpoint type")
        };
        return DescribeClusterResponse::default()
            .with_error_code(code.code())
            .with_error_message(Some(StrBytes::from_static_str(message)));
    }
    let image = broker.image();
    let brokers = image
        .brokers()
        .filter_map(|registered| {
            let fenced = !broker.is_running(registered.node);
            let (host, port) = broker.endpoint(&image, registered.node, &context.session.listener)?;
            (!fenced || request.include_fenced_brokers).then(|| {
                let out = DescribeClusterBroker::default()
                    .with_broker_id(BrokerId(registered.node.0))
                    .with_host(StrBytes::from_string(host.to_owned()))
                    .with_port(i32::from(port))
                    .with_rack(registered.rack.clone().map(StrBytes::from_string));
                if version >= 2 { out.with_is_fenced(fenced) } else { out }
            })
        })
        .collect();
    DescribeClusterResponse::default()
        .with_cluster_id(StrBytes::from_string(broker.cluster_id().to_string()))
        .with_controller_id(BrokerId(broker.controller_node().0))
        .with_cluster_authorized_operations(operations::on_cluster(
            request.include_cluster_authorized_operations,
        ))
        .with_brokers(brokers)
}

/// Helix's commands reach the schema registry this way, with their usual address and login.
async fn ask_registry(context: &mut Context, request: RestRequest) -> DescribeClusterResponse {
    let sender = Sender::user(&context.session.principal, &context.session.host);
    let response = versioned::encode(&context.services.schemas.ask(sender, request).await);
    DescribeClusterResponse::default().with_unknown_tagged_field(REGISTRY_TAG, response.into())
}
