//! Reaches the schema registry of a Helix cluster over Kafka's protocol.

use std::sync::Arc;

use helix_platform::versioned;
use helix_schemas::Registry;
use helix_schemas::rest::{REGISTRY_TAG, RestRequest, RestResponse};
use kafka_protocol::messages::DescribeClusterRequest;
use tokio::sync::Mutex;

use super::cluster::Cluster;
use super::connection::settings::Settings;
use super::error::ClientError;

/// It connects when it is first used.
pub(crate) fn built_in_registry(settings: Settings) -> Registry {
    let cluster = Arc::new(Mutex::new(None));
    Registry::built_in(Some(Box::new(move |request| {
        let (cluster, settings) = (Arc::clone(&cluster), settings.clone());
        Box::pin(async move {
            let response = send(&mut *cluster.lock().await, settings, &request)
                .await
                .map_err(|error| error.to_string())?;
            response.ok_or_else(|| {
                "the cluster has no built-in schema registry: upgrade it if it is Helix, or name one with --schema-registry".to_owned()
            })
        })
    })))
}

async fn send(
    open: &mut Option<Cluster>,
    settings: Settings,
    request: &RestRequest,
) -> Result<Option<RestResponse>, ClientError> {
    let cluster = match open {
        Some(cluster) => cluster,
        None => open.insert(Cluster::connect(settings).await?),
    };
    let request = DescribeClusterRequest::default()
        .with_unknown_tagged_field(REGISTRY_TAG, versioned::encode(request).into());
    let response = cluster.any(&request, 0..=2).await?;
    Ok(response.unknown_tagged_fields.get(&REGISTRY_TAG).and_then(|it| versioned::decode(it).ok()))
}
