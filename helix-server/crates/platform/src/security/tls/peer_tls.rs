//! The certificates that nodes show to each other. Their files are read again while the node runs.

use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::{ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, Error, ServerConfig};

use super::{Contents, Followed, TlsError, certificate_advice, client_config, pem, server_config};
use crate::config;
use crate::config::access::authorizer::PeerSecurity;
use crate::config::access::listeners::{ClientAuth, TlsFiles};
use crate::security::tls;

struct Configs {
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
    /// When the certificate expires, in seconds since 1970.
    expires_s: u64,
}

/// How this node encrypts connections to others.
#[derive(Debug)]
pub struct PeerTls {
    security: PeerSecurity,
    configs: Followed<Configs>,
}

impl PeerTls {
    /// Reads the files; `None` if nodes use no TLS. The certificate has to name `host`, under which others
    /// reach this node.
    ///
    /// # Errors
    /// If a file can't be read or used.
    pub(crate) fn open(
        config: &config::ServerConfig,
        host: Option<&str>,
        now_s: u64,
    ) -> Result<Option<Self>, TlsError> {
        let broker = &config.broker;
        let (Some(key_store), Some(trust_store)) = (&broker.peer_keystore, &broker.peer_truststore) else {
            return Ok(None);
        };
        let files = TlsFiles {
            trust_store: Some(trust_store.clone()),
            client_auth: ClientAuth::Required,
            only_tls13: true,
            ..TlsFiles::of(key_store.clone())
        };
        let name = host.and_then(|host| ServerName::try_from(host.to_owned()).ok());
        let configs = Followed::open(
            files,
            config.credentials.of_peers.clone(),
            now_s,
            move |files, contents, now_s| {
                let configs = make(files, contents, now_s)?;
                check_as_others_do(files, contents, name.as_ref(), now_s).map(|()| configs)
            },
        )?;
        Ok(Some(Self { security: broker.peer_security, configs }))
    }

    /// Whether connections without encryption are accepted and opened too.
    pub fn accepts_plain(&self) -> bool {
        self.security == PeerSecurity::Both
    }

    /// The configuration for accepted connections.
    pub fn server(&self) -> Arc<ServerConfig> {
        self.configs.get(|configs| Arc::clone(&configs.server))
    }

    /// The configuration for connections to other nodes.
    pub fn client(&self) -> Arc<ClientConfig> {
        self.configs.get(|configs| Arc::clone(&configs.client))
    }

    /// When the certificate expires, in seconds since 1970.
    pub(crate) fn expires_s(&self) -> u64 {
        self.configs.get(|configs| configs.expires_s)
    }

    /// Reads the files again. After an error, the earlier ones stay in force. Returns whether they changed.
    ///
    /// # Errors
    /// As [`Self::open`].
    pub(crate) fn reload(&self, now_s: u64) -> Result<bool, TlsError> {
        self.configs.reload(now_s)
    }
}

fn make(files: &TlsFiles, contents: &Contents, now_s: u64) -> Result<Configs, TlsError> {
    let (mut server, expires_s) = server_config(files, contents, now_s)?;
    // The client names one of them: its lane.
    server.alpn_protocols =
        [&b"helix-control"[..], b"helix-data", b"helix-bulk"].map(<[u8]>::to_vec).to_vec();
    let client = client_config(files, contents)?;
    Ok(Configs { server: Arc::new(server), client: Arc::new(client), expires_s })
}

/// Checks the node's certificate as the other nodes will: as that of a client and of a server. Open connections
/// hide a useless certificate until the next node restarts.
fn check_as_others_do(
    files: &TlsFiles,
    contents: &Contents,
    name: Option<&ServerName<'_>>,
    now_s: u64,
) -> Result<(), TlsError> {
    let unusable = |reason: &dyn std::fmt::Display| tls::unusable(&files.key_store, reason);
    let chain = pem::certificates(&contents.certificates);
    let own = tls::check_own(&files.key_store, &chain, now_s)?;
    let (certificate, issuers) = (&chain[0], &chain[1..]);
    let now = UnixTime::since_unix_epoch(Duration::from_secs(now_s.max(own.valid_s.start)));
    let mut store = tls::truststore(files, contents)?;
    if own.is_self_signed {
        // Only the other nodes have to trust such a certificate.
        store.add(certificate.clone()).map_err(|error| unusable(&error))?;
    }
    let as_client = store.clone().for_clients(true).map_err(|error| unusable(&error))?;
    let as_server = store.for_servers(true);
    let verified = as_client.verify_client_cert(certificate, issuers, now).and_then(|_| match name {
        Some(name) => as_server.verify_server_cert(certificate, issuers, name, &[], now).map(drop),
        None => Ok(()),
    });
    verified.map_err(|error| unusable(&format!("other nodes would refuse it: {}", advice(&error))))
}

fn advice(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature) => {
            "no authority of helix.peer.ssl.truststore.location has signed it; add a new authority there first, on \
             every node, and put intermediate certificates after the node's own"
                .to_owned()
        }
        Error::InvalidCertificate(CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. }) => {
            format!("{error}; its subjectAltName needs this node's host in --peers, as DNS:NAME or IP:ADDRESS")
        }
        _ => certificate_advice::explained(error),
    }
}
