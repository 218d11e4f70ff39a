//! UpdateFeatures (key 57): raises feature levels, as `kafka-features.sh upgrade` asks for it.

use std::time::Duration;

use helix_broker::broker::Broker;
use helix_platform::levels::{HELIX_VERSION, Level, Levels};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::handlers::api_versions::KAFKA_FEATURES;
use crate::handlers::context::Context;
use crate::handlers::response::errors::{self, ApiError};

/// The value of `upgrade_type` for an upgrade. The others allow a downgrade.
const UPGRADE: i8 = 1;

/// Kafka's controller waits for its log however short the timeout is.
const LEAST_TIMEOUT: Duration = Duration::from_secs(1);

/// Answers a request. All its levels are raised together, or none is.
pub(crate) async fn handle(context: &mut Context, request: UpdateFeaturesRequest) -> UpdateFeaturesResponse {
    let outcome = update(context.broker(), &request).await;
    let (code, text) = match &outcome {
        Ok(()) => (errors::NONE, None),
        Err(error) => (error.code, error.text()),
    };
    let result = |update: &FeatureUpdateKey| {
        UpdatableFeatureResult::default()
            .with_feature(update.feature.clone())
            .with_error_code(code)
            .with_error_message(text.clone())
    };
    let response = UpdateFeaturesResponse::default().with_error_code(code).with_error_message(text.clone());
    // Version 2 has no results: there is one outcome for the whole request.
    if context.version >= 2 {
        return response;
    }
    response.with_results(request.feature_updates.iter().map(result).collect())
}

async fn update(broker: &Broker, request: &UpdateFeaturesRequest) -> Result<(), ApiError> {
    if request.feature_updates.is_empty() {
        return Err(ApiError::new(ResponseError::InvalidRequest, "the request names no feature"));
    }
    let raised = request.feature_updates.iter().map(|update| raised(broker, update));
    let mut raised: Vec<(String, Level)> = raised.collect::<Result<_, _>>()?;
    // Of several levels for one feature, the highest counts.
    raised.sort();
    let raised: Levels = raised.into_iter().collect();
    let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0)).max(LEAST_TIMEOUT);
    broker.raise_levels(raised, request.validate_only, timeout).await.map_err(|error| ApiError::from(&error))
}

/// The requested level of a feature, if it is one that this node could raise.
fn raised(broker: &Broker, update: &FeatureUpdateKey) -> Result<(String, Level), ApiError> {
    let feature = update.feature.as_str();
    let invalid = |reason: String| ApiError::new(ResponseError::InvalidUpdateVersion, reason);
    let is_upgrade = !update.allow_downgrade && update.upgrade_type == UPGRADE;
    if let Some((_, level)) = KAFKA_FEATURES.into_iter().find(|(name, _)| *name == feature) {
        return match is_upgrade && update.max_version_level == level {
            true => Ok((HELIX_VERSION.to_owned(), broker.image().levels().helix())),
            false => Err(invalid(format!("{feature} is always {level}: only {HELIX_VERSION} can be raised"))),
        };
    }
    let Some(range) = broker.supported_levels().of(feature) else {
        // The response repeats the message for each feature, so the name is cut short.
        let known: Vec<&str> = broker.supported_levels().iter().map(|(name, _)| name).collect();
        return Err(invalid(format!(
            "there is no feature '{feature:.50}'; this broker knows {}",
            known.join(", ")
        )));
    };
    let level = u16::try_from(update.max_version_level).map(Level).unwrap_or(Level(0));
    if !is_upgrade || level == Level(0) {
        return Err(invalid(format!(
            "{feature} can't be lowered: nodes store data in the formats of its level"
        )));
    }
    if !range.contains(level) {
        let (min, max) = (range.min, range.max);
        return Err(invalid(format!("this broker supports levels {min} to {max} of {feature}, not {level}")));
    }
    Ok((feature.to_owned(), level))
}
