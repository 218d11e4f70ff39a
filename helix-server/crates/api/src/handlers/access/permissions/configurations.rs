//! Rights for configurations, which depend on what they belong to.

use helix_platform::security::acl::Operation;
use kafka_protocol::ResponseError::{
    self, ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
};
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::describe_configs_response::DescribeConfigsResult;
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse as IncrementalResult;
use kafka_protocol::messages::{
    AlterConfigsRequest, AlterConfigsResponse, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    IncrementalAlterConfigsResponse,
};

use super::super::rights::Rights;
use super::{Checked, Restricted, message};
use crate::handlers::configs;
use crate::handlers::configs::descriptions::Descriptions;

/// Whether the client may do this with a configuration, and the error if not.
fn of_configuration(
    rights: &Rights,
    operation: Operation,
    kind: i8,
    name: &str,
) -> Result<(), ResponseError> {
    let (allowed, error) = match kind {
        configs::TOPIC => (rights.topic(operation, name), TopicAuthorizationFailed),
        configs::GROUP => (rights.group(operation, name), GroupAuthorizationFailed),
        _ => (rights.cluster(operation), ClusterAuthorizationFailed),
    };
    if allowed { Ok(()) } else { Err(error) }
}

macro_rules! of_configurations {
    ($($request:ident => $response:ident, $operation:ident, $field:ident: $result:ident;)+) => {$(
        impl Restricted for $request {
            type Response = $response;

            fn check(&mut self, rights: &Rights, _: i16) -> Checked<Self::Response> {
                let mut denied = Vec::new();
                self.resources.retain(|one| {
                    let (kind, name) = (one.resource_type, &one.resource_name);
                    let checked = of_configuration(rights, Operation::$operation, kind, name);
                    denied.extend(checked.err().map(|error| {
                        $result::default()
                            .with_resource_type(kind)
                            .with_resource_name(name.clone())
                            .with_error_code(error.code())
                            .with_error_message(message())
                    }));
                    checked.is_ok()
                });
                Checked::with(denied, |response: &mut Self::Response, denied| response.$field.extend(denied))
            }
        }
    )+};
}

of_configurations! {
    DescribeConfigsRequest => Descriptions, DescribeConfigs, denied: DescribeConfigsResult;
    AlterConfigsRequest => AlterConfigsResponse, AlterConfigs, responses: AlterConfigsResourceResponse;
    IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse, AlterConfigs, responses: IncrementalResult;
}
