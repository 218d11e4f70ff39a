//! The feature levels that clients see and raise.

use helix_platform::levels::Level;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    ApiVersionsRequest, ApiVersionsResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};

use super::*;

const INVALID_UPDATE_VERSION: i16 = 95;
const FEATURE: &str = "helix.version";
const UPGRADE: i8 = 1;
const SAFE_DOWNGRADE: i8 = 2;

/// The lowest and the highest supported level, and the one in force.
async fn levels(connection: &mut TcpStream) -> (i16, i16, Option<i16>) {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(text("test"))
        .with_client_software_version(text("1"));
    let response: ApiVersionsResponse = call(connection, ApiKey::ApiVersions, 3, &request).await;
    let supported = response.supported_features.iter().find(|feature| &*feature.name == FEATURE).unwrap();
    let finalized = response.finalized_features.iter().find(|feature| &*feature.name == FEATURE);
    (supported.min_version, supported.max_version, finalized.map(|feature| feature.max_version_level))
}

/// Asks for a level; returns the code, and the message.
async fn update(connection: &mut TcpStream, feature: &str, level: i16, kind: i8) -> (i16, String) {
    let update = FeatureUpdateKey::default()
        .with_feature(text(feature))
        .with_max_version_level(level)
        .with_upgrade_type(kind);
    let request = UpdateFeaturesRequest::default().with_timeout_ms(30_000).with_feature_updates(vec![update]);
    let response: UpdateFeaturesResponse = call(connection, ApiKey::UpdateFeatures, 1, &request).await;
    assert_eq!(response.results[0].error_code, response.error_code);
    (response.error_code, response.error_message.map(|text| text.to_string()).unwrap_or_default())
}

#[tokio::test]
async fn a_new_cluster_uses_the_newest_level_and_never_lowers_it() {
    let node = Node::alone(&[]);
    let mut connection = node.connect().await;
    let (_, newest, _) = levels(&mut connection).await;
    until("the newest level", async || {
        (levels(&mut connection).await == (1, newest, Some(newest))).then_some(())
    })
    .await;
    assert_eq!(update(&mut connection, FEATURE, newest, UPGRADE).await, (NONE, String::new()));
    assert_eq!(update(&mut connection, "group.version", 1, UPGRADE).await, (NONE, String::new()));
    for (feature, level, kind, reason) in [
        ("group.version", 0, SAFE_DOWNGRADE, "group.version is always 1"),
        (FEATURE, newest - 1, SAFE_DOWNGRADE, "can't be lowered"),
        (FEATURE, newest - 1, UPGRADE, "can't be lowered"),
        (FEATURE, newest + 1, UPGRADE, "this broker supports levels 1 to"),
        ("metadata.version", 25, UPGRADE, "there is no feature 'metadata.version'"),
    ] {
        let (code, message) = update(&mut connection, feature, level, kind).await;
        assert!(code == INVALID_UPDATE_VERSION && message.contains(reason), "{code} {message}");
    }
    node.end().await;
}

#[tokio::test]
async fn an_upgraded_cluster_keeps_its_level_until_somebody_raises_it() {
    let directory = tempfile::tempdir().unwrap();
    let start = |newest| Node::of_release(newest, directory.path(), [&free_address(), &free_address()], &[]);
    let earlier = start(Level::SHARED_OBJECTS);
    drop(earlier.connect_to("t").await);
    earlier.end().await;
    let node = start(Level::NEWEST);
    let mut connection = node.connect_to("t").await;
    let (_, newest, in_force) = levels(&mut connection).await;
    assert_eq!(in_force, Some(24), "the node can still go back to its earlier release");
    assert_eq!(update(&mut connection, FEATURE, 24, UPGRADE).await, (NONE, String::new()));
    assert_eq!(levels(&mut connection).await.2, Some(24));
    assert_eq!(update(&mut connection, FEATURE, newest, UPGRADE).await, (NONE, String::new()));
    assert_eq!(levels(&mut connection).await, (1, newest, Some(newest)));
    node.end().await;
    // The earlier release refuses the data.
    assert!(start(Level::SHARED_OBJECTS).fails().await.contains("upgrade this node"));
}
