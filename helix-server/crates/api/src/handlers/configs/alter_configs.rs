//! AlterConfigs (key 33): replaces the whole configuration of topics and brokers.

use helix_platform::ops::reports::mirror_fields::Tags;
use kafka_protocol::messages::alter_configs_request::AlterConfigsResource;
use kafka_protocol::messages::alter_configs_response::AlterConfigsResourceResponse;
use kafka_protocol::messages::{AlterConfigsRequest, AlterConfigsResponse};

use super::{AlteredResource, Operation, RequestedChange};
use crate::handlers::configs;
use crate::handlers::context::Context;
use crate::handlers::response::errors::ApiError;

pub(crate) async fn handle(context: &mut Context, request: AlterConfigsRequest) -> AlterConfigsResponse {
    let outcomes = configs::change(context, &request.resources, true, request.validate_only).await;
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
    AlterConfigsResponse::default().with_responses(responses.collect())
}

impl AlteredResource for AlterConfigsResource {
    fn key(&self) -> (i8, &str) {
        (self.resource_type, &self.resource_name)
    }

    fn tags(&self) -> &Tags {
        &self.unknown_tagged_fields
    }

    fn requested(&self) -> Result<Vec<RequestedChange>, ApiError> {
        let requested = self.configs.iter().map(|config| RequestedChange {
            name: config.name.to_string(),
            operation: Operation::Set,
            value: config.value.as_ref().map(ToString::to_string),
        });
        Ok(requested.collect())
    }
}
