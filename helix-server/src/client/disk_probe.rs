//! Asks a Kafka port whether a certain disk of a cluster serves there. That needs no login.

use std::sync::Arc;

use kafka_protocol::messages::ApiVersionsRequest;
use kafka_protocol::protocol::StrBytes;
use rustls::ClientConfig;

use super::connection::Connection;
use super::settings::Settings;
use crate::config::HostPort;
use crate::ops::recovery_plan::{DISK_TAG, Port};
use crate::security::tls;
use crate::security::truststore::Truststore;

/// `given` are the operator's settings, which may have the certificate that the port asks for.
pub(crate) async fn is_served(port: &Port, given: Option<&Settings>) -> bool {
    let own = port.has_tls.then(trusting_all).flatten();
    let given = given.and_then(|it| it.tls.clone()).filter(|_| port.has_tls);
    for tls in [own].into_iter().chain(given.map(Some)) {
        if ask(port, &Settings { bootstrap: Vec::new(), tls, login: None }).await == Some(true) {
            return true;
        }
    }
    false
}

async fn ask(port: &Port, settings: &Settings) -> Option<bool> {
    let mut connection = Connection::open(&HostPort::new(&port.host, port.port), settings).await.ok()?;
    let request = ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("helix-server"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")))
        .with_unknown_tagged_field(DISK_TAG, bytes::Bytes::new());
    let response = connection.call(&request, 3..=3).await.ok()?;
    Some(response.unknown_tagged_fields.get(&DISK_TAG)? == port.disk_digest.as_bytes())
}

/// The probe sends no secret, and a forged response can only stop a recovery.
fn trusting_all() -> Option<Arc<ClientConfig>> {
    let builder =
        ClientConfig::builder_with_provider(tls::provider(&[])).with_safe_default_protocol_versions();
    let verifier = Truststore::for_any_server();
    Some(Arc::new(builder.ok()?.dangerous().with_custom_certificate_verifier(verifier).with_no_client_auth()))
}
