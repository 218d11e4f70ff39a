//! IncrementalAlterConfigs (key 44, KIP-339): changes single configurations of topics, brokers and
//! loggers.

use helix_platform::ops::reports::mirror_fields::Tags;
use kafka_protocol::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use super::{AlteredResource, Operation, RequestedChange, invalid_request};
use crate::handlers::configs;
use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;

pub(crate) async fn handle(
    context: &mut Context,
    request: IncrementalAlterConfigsRequest,
) -> IncrementalAlterConfigsResponse {
    let outcomes = configs::change(context, &request.resources, false, request.validate_only).await;
    let response = |(resource, outcome): (AlterConfigsResource, Result<(), ApiError>)| {
        let response = AlterConfigsResourceResponse::default()
            .with_resource_type(resource.resource_type)
            .with_resource_name(resource.resource_name);
        match outcome {
            Ok(()) => response.with_error_message(None),
            Err(error) => response.with_error_code(error.code).with_error_message(error.text()),
        }
    };
    let responses = request.resources.into_iter().zip(outcomes).map(response);
    IncrementalAlterConfigsResponse::default().with_responses(responses.collect())
}

impl AlteredResource for AlterConfigsResource {
    fn key(&self) -> (i8, &str) {
        (self.resource_type, &self.resource_name)
    }

    fn tags(&self) -> &Tags {
        &self.unknown_tagged_fields
    }

    fn requested(&self) -> Result<Vec<RequestedChange>, ApiError> {
        self.configs.iter().map(requested).collect()
    }
}

fn requested(config: &AlterableConfig) -> Result<RequestedChange, ApiError> {
    let operation = match config.config_operation {
        0 => Operation::Set,
        1 => Operation::Delete,
        2 => Operation::Append,
        3 => Operation::Subtract,
        other => {
            return Err(invalid_request(format!("Unknown operation type {other} for {}", &*config.name)));
        }
    };
    let value = config.value.as_ref().map(ToString::to_string);
    Ok(RequestedChange { name: config.name.to_string(), operation, value })
}
