//! Asks a Kafka port whether a certain disk of a cluster serves there.

use std::sync::Arc;

use kafka_protocol::messages::{ApiVersionsResponse, MetadataRequest};
use rustls::ClientConfig;

use super::connection::Connection;
use super::settings::Settings;
use crate::config::HostPort;
use crate::ops::recovery_plan::{DISK_TAG, Port};
use crate::security::tls;
use crate::security::truststore::Truststore;

/// `given` are the operator's settings, which may have the certificate or the login that the port asks for.
pub(crate) async fn is_served(port: &Port, cluster_id: &str, given: Option<&Settings>) -> bool {
    let own = port.has_tls.then(trusting_all).flatten();
    let certified = given.and_then(|it| it.tls.clone()).filter(|_| port.has_tls);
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

async fn greet(port: &Port, settings: &Settings) -> Option<ApiVersionsResponse> {
    let question = [(DISK_TAG, bytes::Bytes::new())].into();
    Connection::greet(&HostPort::new(&port.host, port.port), settings, question).await.ok()
}

async fn cluster_at(port: &Port, settings: &Settings) -> Option<String> {
    let request =
        MetadataRequest::default().with_topics(Some(Vec::new())).with_allow_auto_topic_creation(false);
    let mut connection = Connection::open(&HostPort::new(&port.host, port.port), settings).await.ok()?;
    Some(connection.call(&request, 4..=9).await.ok()?.cluster_id?.to_string())
}

/// The probe sends no secret, and a forged response can only stop a recovery.
fn trusting_all() -> Option<Arc<ClientConfig>> {
    let builder =
        ClientConfig::builder_with_provider(tls::provider(&[])).with_safe_default_protocol_versions();
    let verifier = Truststore::for_any_server();
    Some(Arc::new(builder.ok()?.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()))
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::MetadataResponse;
    use kafka_protocol::protocol::StrBytes;
    use tokio::net::TcpListener;

    use super::*;
    use crate::client::cluster::tests::serve;
    use crate::ids::NodeId;

    #[tokio::test]
    async fn a_port_that_names_no_disk_counts_only_if_it_names_the_cluster() {
        for (named, expected) in [(Some("ours"), true), (Some("another"), false), (None, false)] {
            let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
            let port = Port {
                node: NodeId(2),
                host: "127.0.0.1".to_owned(),
                port: listener.local_addr().unwrap().port(),
                has_tls: false,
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
