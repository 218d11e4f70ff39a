//! ApiVersions (key 18): the APIs and versions that this broker serves.

use helix_broker::broker::Broker;
use helix_platform::levels::Level;
use helix_platform::ops::reports::recovery_plan::DISK_TAG;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey, SupportedFeatureKey};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

use super::context::Context;
use super::request::{Outcome, Reply};
use super::response::errors;
use super::table::{SERVED, ServedApi};

/// Kafka's features from which clients learn what they may use, each with its level.
pub(super) const KAFKA_FEATURES: [(&str, i16); 3] =
    [("group.version", 1), ("share.version", 2), ("transaction.version", 2)];

/// Answers a request of a served version.
pub(super) async fn handle(context: &mut Context, request: ApiVersionsRequest) -> ApiVersionsResponse {
    let (response, broker) = (answer(&request, context.version), context.broker());
    if response.error_code == errors::NONE
        && let Err(error) = check_expected_node(&request, broker)
    {
        return ApiVersionsResponse::default().with_error_code(error.code());
    }
    if response.error_code == errors::NONE && context.version >= 3 {
        let mut response = with_kafka_features(with_features(response, broker));
        if request.unknown_tagged_fields.contains_key(&DISK_TAG) {
            response.unknown_tagged_fields.insert(DISK_TAG, broker.disk_digest().into());
        }
        response
    } else {
        response
    }
}

/// A client that finds another node at an address than its metadata name has to bootstrap again (KIP-1242).
fn check_expected_node(request: &ApiVersionsRequest, broker: &Broker) -> Result<(), ResponseError> {
    match (&request.cluster_id, Some(request.node_id).filter(|id| *id != -1)) {
        (None, None) => Ok(()),
        (Some(cluster), Some(node)) => {
            let is_expected = node == broker.node().0 && cluster.as_str() == broker.cluster_id().to_string();
            is_expected.then_some(()).ok_or(ResponseError::RebootstrapRequired)
        }
        _ => Err(ResponseError::InvalidRequest),
    }
}

/// They are always in force, and can't be changed.
fn with_kafka_features(mut response: ApiVersionsResponse) -> ApiVersionsResponse {
    for (name, level) in KAFKA_FEATURES {
        let supported = SupportedFeatureKey::default().with_name(name.into());
        response.supported_features.push(supported.with_min_version(level).with_max_version(level));
        let finalized = FinalizedFeatureKey::default().with_name(name.into());
        response
            .finalized_features
            .push(finalized.with_min_version_level(level).with_max_version_level(level));
    }
    response
}

/// Adds the feature levels that this broker supports, and those in force (KIP-584).
fn with_features(response: ApiVersionsResponse, broker: &Broker) -> ApiVersionsResponse {
    let name = |name: &str| StrBytes::from_string(name.to_owned());
    let number = |level: Level| i16::try_from(level.0).unwrap_or(i16::MAX);
    let supported = broker.supported_levels().iter().map(|(feature, range)| {
        SupportedFeatureKey::default()
            .with_name(name(feature))
            .with_min_version(number(range.min))
            .with_max_version(number(range.max))
    });
    let image = broker.image();
    let finalized = image.levels().iter().map(|(feature, level)| {
        FinalizedFeatureKey::default()
            .with_name(name(feature))
            .with_min_version_level(number(level))
            .with_max_version_level(number(level))
    });
    // Clients keep the levels with the highest epoch.
    let epoch = broker.metadata_applied().get().0.cast_signed();
    response
        .with_supported_features(supported.collect())
        .with_finalized_features_epoch(epoch)
        .with_finalized_features(finalized.collect())
}

fn answer(request: &ApiVersionsRequest, version: i16) -> ApiVersionsResponse {
    // KIP-511: from version 3 on, clients send their software name and version. Invalid ones are refused.
    if version >= 3
        && !(is_valid_name(&request.client_software_name) && is_valid_name(&request.client_software_version))
    {
        return ApiVersionsResponse::default().with_error_code(ResponseError::InvalidRequest.code());
    }
    with_table(errors::NONE)
}

/// The response to an unknown version. It uses the encoding of version 0, so that any client can read it
/// (KIP-511).
pub(crate) fn unsupported(correlation_id: i32) -> Outcome {
    let response = with_table(ResponseError::UnsupportedVersion.code());
    Reply::new(ApiKey::ApiVersions, 0, correlation_id).whole(&response)
}

fn with_table(error_code: i16) -> ApiVersionsResponse {
    ApiVersionsResponse::default()
        .with_error_code(error_code)
        .with_api_keys(SERVED.iter().map(versions_of).collect())
}

fn versions_of(api: &ServedApi) -> ApiVersion {
    ApiVersion::default()
        .with_api_key(api.key as i16)
        .with_min_version(api.advertised_min)
        .with_max_version(api.max)
}

fn is_valid_name(name: &str) -> bool {
    let inner = |c: char| c.is_ascii_alphanumeric() || c == '.' || c == '-';
    let edge = |c: char| c.is_ascii_alphanumeric();
    name.starts_with(edge) && name.ends_with(edge) && name.chars().all(inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_without_a_name_are_refused_from_version_three_on() {
        let nameless = ApiVersionsRequest::default();
        assert_eq!(answer(&nameless, 2).error_code, 0);
        assert_eq!(answer(&nameless, 3).error_code, 42);
        let complete = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("apache-kafka-java"))
            .with_client_software_version(StrBytes::from_static_str("4.1.0"));
        assert_eq!(answer(&complete, 3).error_code, 0);
        assert_eq!(answer(&complete, 4).api_keys.len(), SERVED.len());
    }
}
