//! UpdateFeatures.

use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{ApiVersionsRequest, UpdateFeaturesRequest};
use kafka_protocol::protocol::StrBytes;

use super::super::case::{Case, call, call_with};
use super::common::{Timestamps, text};

/// A feature of each broker: Helix has only the first one, Apache Kafka only the second.
const FEATURES: [&str; 2] = ["helix.version", "eligible.leader.replicas.version"];
/// The first version that names the kind of a change and can only validate it.
const KINDS_FROM: i16 = 1;
/// The kind of a downgrade that loses no metadata.
const SAFE_DOWNGRADE: i8 = 2;

pub(super) fn update_features(version: i16, _: &Timestamps) -> Vec<Case> {
    let known = |what: &str, change: fn(FeatureUpdateKey) -> UpdateFeaturesRequest| {
        call_with(what, version, move |vars| {
            Ok(change(to_level(vars.text("a feature")?, vars.number("its level")?)))
        })
    };
    let mut cases = vec![
        levels(),
        known("level in force", |one| request(vec![one])),
        known("the same feature twice", |one| request(vec![one.clone(), one])),
        known("known and unknown feature", |one| request(vec![one, to_level(text("no.such"), 1)])),
        known("far level", |one| request(vec![one.with_max_version_level(99)])),
        known("lower level", |one| request(vec![one.with_max_version_level(0)])),
        known("negative level", |one| request(vec![one.with_max_version_level(-1)])),
        call("group.version in force", version, request(vec![to_level(text("group.version"), 1)])),
        call("unknown feature", version, request(vec![to_level(text("no.such"), 1)])),
        call("empty name", version, request(vec![to_level(text(""), 1)])),
        call("no features", version, request(Vec::new())),
    ];
    if version < KINDS_FROM {
        cases.push(known("downgrade to the level in force", |one| {
            request(vec![one.with_allow_downgrade(true)])
        }));
        return cases;
    }
    let unknown = request(vec![to_level(text("no.such"), 1)]).with_validate_only(true);
    cases.extend([
        known("downgrade to the level in force", |one| request(vec![one.with_upgrade_type(SAFE_DOWNGRADE)])),
        known("unknown kind of change", |one| request(vec![one.with_upgrade_type(9)])),
        known("level in force, validated only", |one| request(vec![one]).with_validate_only(true)),
        call("unknown feature, validated only", version, unknown),
    ]);
    cases
}

/// Saves the name and the level of the broker's feature.
fn levels() -> Case {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("differential"))
        .with_client_software_version(text("1"));
    FEATURES.iter().fold(call("levels", 3, request), |case, feature| {
        case.save("a feature", &format!("finalized_features[{feature}].name"))
            .save("its level", &format!("finalized_features[{feature}].max_version_level"))
    })
}

fn to_level(feature: StrBytes, level: i16) -> FeatureUpdateKey {
    FeatureUpdateKey::default().with_feature(feature).with_max_version_level(level)
}

fn request(updates: Vec<FeatureUpdateKey>) -> UpdateFeaturesRequest {
    UpdateFeaturesRequest::default().with_timeout_ms(30_000).with_feature_updates(updates)
}
