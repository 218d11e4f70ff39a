//! Asks a port of a node whether a certain disk of a cluster serves there.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use helix_platform::config::HostPort;
use helix_platform::ops::reports::recovery_plan::{DISK_PATH, DISK_TAG, Port, PortKind};
use helix_platform::security::http_transport::{self, Limits};
use helix_platform::security::tls::truststore::Truststore;
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse, MetadataRequest};
use kafka_protocol::protocol::StrBytes;
use rustls::ClientConfig;
use tokio::time::timeout;

use super::connection::Connection;
use super::connection::settings::Settings;

/// The attempt in the wrong protocol may get no response, and must end before the command gives up.
const HTTP_LIMITS: Limits =
    Limits { patience: Duration::from_secs(2), max_bytes: 100, reads_any_body: false };

/// `given` are the operator's settings, which may have the certificate or the login that the port asks for.
pub(crate) async fn is_served(port: &Port, cluster_id: &str, given: Option<&Settings>) -> bool {
    match port.kind {
        PortKind::Kafka => has_kafka(port, None, cluster_id, given).await,
        PortKind::KafkaWithTls => has_kafka(port, Some(trusting_all().into()), cluster_id, given).await,
        PortKind::Http => {
            let digests = join_all(["http", "https"].map(|scheme| digest_over_http(port, scheme))).await;
            digests.into_iter().flatten().any(|it| it == port.disk_digest.as_bytes())
        }
    }
}

async fn has_kafka(
    port: &Port,
    own: Option<Arc<ClientConfig>>,
    cluster_id: &str,
    given: Option<&Settings>,
) -> bool {
    let certified = given.and_then(|it| it.tls.clone()).filter(|_| own.is_some());
    for tls in [own].into_iter().chain(certified.map(Some)) {
        let settings = Settings { bootstrap: Vec::new(), tls, login: None };
        let Some(response) = greet(port, &settings).await else { continue };
        if let Some(digest) = response.unknown_tagged_fields.get(&DISK_TAG) {
            return digest == port.disk_digest.as_bytes();
        }
        // A node of 0.4.0 names only its cluster. A blank disk that no node hears can't know that.
        for settings in [&settings].into_iter().chain(given) {
            if cluster_at(port, settings).await.is_some_and(|it| it == cluster_id) {
                return true;
            }
        }
    }
    false
}

async fn open(port: &Port, settings: &Settings) -> Option<Connection> {
    Connection::open(&HostPort::new(&port.host, port.port), settings).await.ok()
}

async fn greet(port: &Port, settings: &Settings) -> Option<ApiVersionsResponse> {
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("helix-server"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")))
        .with_unknown_tagged_field(DISK_TAG, Bytes::new());
    open(port, settings).await?.call(&request, 3..=3).await.ok()
}

async fn cluster_at(port: &Port, settings: &Settings) -> Option<String> {
    let request =
        MetadataRequest::default().with_topics(Some(Vec::new())).with_allow_auto_topic_creation(false);
    Some(open(port, settings).await?.call(&request, 4..=9).await.ok()?.cluster_id?.to_string())
}

async fn digest_over_http(port: &Port, scheme: &str) -> Option<Bytes> {
    let url = format!("{scheme}://{}{DISK_PATH}", HostPort::new(&port.host, port.port));
    let client = http_transport::builder(&[]).tls_backend_preconfigured(trusting_all()).build().ok()?;
    let exchange = http_transport::send(&client, client.get(url).build().ok()?, HTTP_LIMITS);
    Some(timeout(HTTP_LIMITS.patience, exchange).await.ok()?.ok()?.into_body())
}

/// The probe sends no secret, and a forged response can only stop a recovery.
fn trusting_all() -> ClientConfig {
    http_transport::tls_config(Truststore::for_any_server())
}

#[cfg(test)]
mod tests {
    use helix_platform::ids::NodeId;
    use kafka_protocol::messages::MetadataResponse;
    use tokio::net::TcpListener;

    use super::*;
    use crate::client::cluster::tests::serve;

    #[tokio::test]
    async fn a_port_that_names_no_disk_counts_only_if_it_names_the_cluster() {
        for (named, expected) in [(Some("ours"), true), (Some("another"), false), (None, false)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = Port {
                node: NodeId(2),
                host: "127.0.0.1".to_owned(),
                port: listener.local_addr().unwrap().port(),
                kind: PortKind::Kafka,
                disk_digest: "a disk".to_owned(),
            };
            tokio::spawn(serve(
                listener,
                MetadataResponse::default().with_cluster_id(named.map(StrBytes::from_static_str)),
            ));
            assert_eq!(is_served(&port, "ours", None).await, expected, "{named:?}");
        }
    }
}
